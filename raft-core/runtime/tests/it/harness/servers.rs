//! The running servers of a site.

use std::{
    collections::BTreeMap,
    ops::{Deref, Index},
    time::Duration,
};

use raft_runtime::{Call, Handle, Health, NodeId, NodeStatus, Replicated, Result, Runtime};

use super::{Site, Task, wait_until};

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// A handle that can stop its server.
pub(crate) trait Server {
    fn stop(&self) -> Call<()>;
}

impl<M: Replicated> Server for Handle<M> {
    fn stop(&self) -> Call<()> {
        self.shutdown()
    }
}

impl Server for Runtime {
    fn stop(&self) -> Call<()> {
        self.shutdown()
    }
}

/// A server that replicates one state machine.
pub(crate) trait Replica: Server {
    type Machine: Replicated;

    fn handle(&self) -> &Handle<Self::Machine>;
}

impl<M: Replicated> Replica for Handle<M> {
    type Machine = M;

    fn handle(&self) -> &Self {
        self
    }
}

struct Running<S: Server>(BTreeMap<u64, S>);

impl<S: Server> Drop for Running<S> {
    /// Does not wait, because a server that has lost its quorum takes seconds to shut down.
    fn drop(&mut self) {
        for server in self.0.values() {
            Task::spawn(server.stop());
        }
    }
}

/// A site and the servers that run on it, which are indexed by their ids.
pub(crate) struct Servers<S: Server> {
    /// Is dropped first, because a shutdown creates files that would keep the directories from being
    /// deleted.
    site: Site,
    running: Running<S>,
}

impl<S: Server> Servers<S> {
    /// Takes over a site on which no server is running.
    pub(crate) fn on(site: Site) -> Self {
        Self { site, running: Running(BTreeMap::new()) }
    }

    pub(crate) fn into_site(self) -> Site {
        assert!(self.running.0.is_empty(), "a server is still running");
        self.site
    }

    /// Adds a server that the caller has started.
    pub(crate) fn insert(&mut self, id: u64, server: S) {
        self.running.0.insert(id, server);
    }

    /// Returns the ids of the running servers in ascending order.
    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> {
        self.running.0.keys().copied()
    }

    /// Returns the running server with the lowest id.
    pub(crate) fn first(&self) -> &S {
        self.running.0.values().next().expect("no server is running")
    }

    #[track_caller]
    pub(crate) fn stop(&mut self, id: u64) {
        self.try_stop(&[id]).unwrap();
    }

    /// Stops servers, and returns an error that had already stopped one of them, if any.
    ///
    /// The servers stop concurrently, because each may wait for peers that are already down.
    pub(crate) fn try_stop(&mut self, ids: &[u64]) -> Result<()> {
        let servers: Vec<_> = ids.iter().map(|id| self.running.0.remove(id).unwrap()).collect();
        let stops: Vec<_> = servers.iter().map(Server::stop).map(Task::spawn).collect();

        let results: Vec<_> = stops.into_iter().map(Task::join).collect();
        results.into_iter().collect()
    }
}

impl<S: Replica> Servers<S> {
    /// Returns the handle of the replica on the server `id`.
    pub(crate) fn server(&self, id: u64) -> Handle<S::Machine> {
        self[id].handle().clone()
    }

    /// Returns the voters and learners, with the leader first.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        self.first().handle().admin().members().wait().unwrap()
    }

    pub(crate) fn leader(&self) -> u64 {
        self.members()[0].0
    }

    /// Returns the report of the replica on the server `id`, if the replica responds.
    pub(crate) fn status(&self, id: u64) -> Option<NodeStatus> {
        let servers = self.server(id).admin().status().timeout(STATUS_TIMEOUT).wait().ok()?;
        servers.into_iter().find(|server| server.id == NodeId(id))?.status.ok()
    }

    #[track_caller]
    pub(crate) fn await_health(&self, id: u64, health: Health) {
        wait_until(&format!("the health of n{id} was {health:?}"), || {
            self.server(id).health().wait().is_ok_and(|found| found == health)
        });
    }
}

impl<S: Server> Deref for Servers<S> {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

impl<S: Server> Index<u64> for Servers<S> {
    type Output = S;

    fn index(&self, id: u64) -> &S {
        &self.running.0[&id]
    }
}
