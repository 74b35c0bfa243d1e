//! Servers that each replicate one state machine.

use std::ops::{Deref, DerefMut};

use raft_runtime::{Config, Handle, Replicated, Result};

use crate::{
    harness::{Network, Servers, Site, quick_elections, quick_links},
    machines::ledger::Ledger,
};

/// A function that starts a server.
pub(crate) type Start<M> = fn(Config, M) -> Result<Handle<M>>;

/// Servers, and the function that starts one. They run in virtual time by default.
pub(crate) struct Cluster<M: Replicated> {
    servers: Servers<Handle<M>>,
    start: Start<M>,
}

impl Cluster<Ledger> {
    pub(crate) fn ledger(size: u64) -> Self {
        Self::start(size, raft_runtime::start)
    }
}

impl<M: Replicated + Default> Cluster<M> {
    pub(crate) fn start(size: u64, start: Start<M>) -> Self {
        Self::start_in(Network::VirtualSockets, size, start)
    }

    pub(crate) fn start_in(network: Network, size: u64, start: Start<M>) -> Self {
        let mut cluster = Self::stopped_in(network, size, start);
        (1..=size).for_each(|id| cluster.run(id));
        cluster
    }

    pub(crate) fn stopped(size: u64, start: Start<M>) -> Self {
        Self::stopped_in(Network::VirtualSockets, size, start)
    }

    fn stopped_in(network: Network, size: u64, start: Start<M>) -> Self {
        let site = Site::new(size, network).with(quick_elections).with(quick_links);
        Self { servers: Servers::on(site), start }
    }

    /// Starts an initial member, or a later one that joins through node 1.
    pub(crate) fn run(&mut self, id: u64) {
        self.launch(id, self.config(id));
    }

    /// Starts a server whose peers are left to `configure`.
    pub(crate) fn run_with(&mut self, id: u64, configure: impl FnOnce(Config) -> Config) {
        self.launch(id, configure(self.bare_config(id).data(self.data(id))));
    }

    fn launch(&mut self, id: u64, config: Config) {
        self.servers.insert(id, (self.start)(config, M::default()).unwrap());
    }

    /// Returns a client that knows only the address of the server `id`.
    pub(crate) fn client(&self, id: u64) -> Handle<M> {
        raft_runtime::connect_with(self.client_config(id)).unwrap()
    }
}

impl<M: Replicated> Deref for Cluster<M> {
    type Target = Servers<Handle<M>>;

    fn deref(&self) -> &Self::Target {
        &self.servers
    }
}

impl<M: Replicated> DerefMut for Cluster<M> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.servers
    }
}
