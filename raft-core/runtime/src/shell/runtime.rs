//! Starts a host or a client with many groups.

use std::{num::NonZero, thread::available_parallelism};

use super::{UntilSignal, launch, launch_client};
use crate::{ClientConfig, Config, Result, Runtime, engine::Engine, replicated::Stateless};

/// The default size of the pool on a small host, where a few slow groups must not occupy all threads.
const MACHINE_THREADS_MIN: usize = 4;

impl Runtime {
    /// Starts a host without any open groups. The hosts bootstrap or join their cluster like the
    /// servers of [`start`](crate::start) do, but the two kinds cannot share a cluster or a data
    /// directory.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`start`](crate::start).
    pub fn start(mut config: Config) -> Result<Self> {
        config.run_client_command_for_groups();
        if let Some(task) = config.task.take() {
            task.run_for_groups(config)?;
            std::process::exit(0);
        }

        let processors = || available_parallelism().map_or(1, NonZero::get);
        let threads =
            config.machine_threads.unwrap_or_else(|| processors().max(MACHINE_THREADS_MIN));
        launch(config, threads, Engine::runtime)
    }

    /// Returns a client of the hosts at these addresses, like [`connect`](crate::connect). Address a
    /// group with [`Runtime::handle`].
    ///
    /// # Errors
    /// Returns an error in the same cases as [`connect`](crate::connect).
    pub fn connect(addresses: impl IntoIterator<Item = impl Into<String>>) -> Result<Self> {
        Self::connect_with(ClientConfig::new(addresses))
    }

    /// Returns a client like [`Runtime::connect`], with a configuration of your choice.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`connect_with`](crate::connect_with).
    pub fn connect_with(config: ClientConfig) -> Result<Self> {
        launch_client(config, |settings, entropy| {
            let (engine, _, runtime) = Engine::client_with_groups::<Stateless>(settings, entropy);
            (engine, runtime)
        })
    }

    /// Runs until the process receives a signal, like
    /// [`Handle::run_until_signal`](crate::Handle::run_until_signal).
    pub fn run_until_signal(&self) -> UntilSignal {
        self.hosts.run_until_signal()
    }
}
