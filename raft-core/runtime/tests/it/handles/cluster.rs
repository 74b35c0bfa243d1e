//! Servers that each replicate one state machine.

use std::ops::{Deref, DerefMut};

use raft_runtime::{Config, Handle, Health, NodeId, Replicated, Result};

use crate::{
    harness::{Network, Servers, Site, quick_elections, quick_links, until},
    machines::ledger::Ledger,
};

/// Servers on sockets, and the function that starts one.
pub(crate) struct Cluster<M: Replicated> {
    servers: Servers<Handle<M>>,
    start: fn(Config, M) -> Result<Handle<M>>,
}

impl Cluster<Ledger> {
    pub(crate) fn ledger(size: u64) -> Self {
        Self::start(size, raft_runtime::start)
    }
}

impl<M: Replicated + Default> Cluster<M> {
    pub(crate) fn start(size: u64, start: fn(Config, M) -> Result<Handle<M>>) -> Self {
        let mut cluster = Self::stopped(size, start);
        (1..=size).for_each(|id| cluster.run(id));
        cluster
    }

    pub(crate) fn stopped(size: u64, start: fn(Config, M) -> Result<Handle<M>>) -> Self {
        let site = Site::new(size, Network::Sockets).with(quick_elections).with(quick_links);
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

    pub(crate) fn server(&self, id: u64) -> Handle<M> {
        self.servers[id].clone()
    }

    /// Returns a client that knows only the address of the server `id`.
    pub(crate) fn client(&self, id: u64) -> Handle<M> {
        raft_runtime::connect_with(self.client_config(id)).unwrap()
    }

    pub(crate) fn members(&self) -> Vec<NodeId> {
        self.first().admin().members().wait().unwrap()
    }

    pub(crate) fn leader(&self) -> u64 {
        self.members()[0].0
    }

    #[track_caller]
    pub(crate) fn await_health(&self, id: u64, health: Health) {
        until(|| self.server(id).health().wait().unwrap() == health);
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
