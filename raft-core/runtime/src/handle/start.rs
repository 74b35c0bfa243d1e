//! Creating an engine together with its handles.

use std::sync::Arc;

use raft_core::rsm::Format;

use super::{Handle, Runtime};
use crate::{
    Replicated, Result,
    engine::{Engine, Entropy, ServerSettings, Settings},
    request::link::Link,
    store::Storage,
};

impl Engine {
    /// Creates a server and its handle. This reads the data directory and loads the newest snapshot.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid or the data directory cannot be used.
    pub fn server<M, F>(
        settings: Settings,
        server: ServerSettings,
        storage: Storage,
        machine: F,
        entropy: Entropy,
    ) -> Result<(Self, Handle<M>)>
    where
        M: Replicated,
        F: Format<Command = M::Command, Reply = M::Reply, Query = M::Query, Answer = M::Answer>,
        F: Send + 'static,
    {
        let (engine, link) = Self::new_server(settings, server, storage, machine, entropy)?;
        Ok((engine, Handle::new(link)))
    }

    /// Creates a client and its handle. The client connects when the first call needs a server.
    #[must_use]
    pub fn client<M: Replicated>(settings: Settings, entropy: Entropy) -> (Self, Handle<M>) {
        let (engine, link) = Self::new_client(&settings, entropy);
        (engine, Handle::new(link))
    }

    /// Creates a host for named groups, and its handle. This reads the data directory.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid or the data directory cannot be used.
    pub fn runtime(
        settings: Settings,
        server: ServerSettings,
        storage: Storage,
        entropy: Entropy,
    ) -> Result<(Self, Runtime)> {
        let (engine, hosts) = Self::new_host(settings, server, storage, entropy)?;
        let (engine, _, runtime) = engine.with_runtime(hosts);
        Ok((engine, runtime))
    }

    /// Creates a client of hosts with named groups, and its handle for the group of all hosts.
    #[must_use]
    pub fn client_with_groups<M: Replicated>(
        settings: Settings,
        entropy: Entropy,
    ) -> (Self, Handle<M>, Runtime) {
        let (engine, hosts) = Self::new_client_of_hosts(settings, entropy);
        engine.with_runtime(hosts)
    }

    fn with_runtime<M: Replicated>(mut self, hosts: Link<M>) -> (Self, Handle<M>, Runtime) {
        // A `Runtime` only administers the group of all hosts, so nothing reads the queues of this link.
        let administration = Link::new(&Arc::default(), hosts.port.clone(), hosts.server.clone());
        let runtime = Runtime::new(Handle::new(administration), self.accept_runtime_requests());
        (self, Handle::new(hosts), runtime)
    }
}
