//! The cluster: its servers, and the checked way to call a node.

use raft_core::{
    Accepted, Configuration, Input, Instant, Issued, LogIndex, Node, NodeId, Options, ReadLevel,
    ReadRequest, Rejected, Role,
};

use crate::{
    Error,
    disk::{Disk, hard_state},
    driver::Parcel,
    invariants::{self, NodeState, Safety},
    network::Network,
    server::Server,
};

/// The invariants that a [`Cluster`] checks. Each level includes the levels before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Checks {
    /// Invariants that a single node keeps whatever its peers send: `Node::check` passes, term and
    /// commit index never decrease, and every write fits the disk.
    Node,
    /// A rejected input also leaves the node unchanged. This check clones the node for each input.
    Rejections,
    /// Raft's safety properties also hold across nodes, and every request ends exactly once. The
    /// test must make all requests through the cluster, and must not forge messages or disks.
    All,
}

/// Servers, the network between them, and true time.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The servers, in order of their ids.
    pub servers: Vec<Server>,
    /// The messages in flight.
    pub net: Network,
    /// The snapshots in flight.
    pub parcels: Vec<Parcel>,
    /// If set, [`Cluster::deliver_all`] leaves snapshots in flight.
    pub slow_parcels: bool,
    /// True time. Each server reads it through its own clock.
    pub now: Instant,
    /// Whether each server records its outputs in its `History`.
    pub records_history: bool,
    pub(crate) checks: Checks,
    pub(crate) safety: Safety,
    /// The number of storage ids for snapshot data allocated so far, on any server.
    pub(crate) stages: u64,
}

impl Cluster {
    /// Creates a cluster without servers. Its time is one second.
    #[must_use]
    pub fn new(checks: Checks) -> Self {
        Self {
            servers: Vec::new(),
            net: Network::default(),
            parcels: Vec::new(),
            slow_parcels: false,
            now: Instant(1_000_000_000),
            records_history: false,
            checks,
            safety: Safety::default(),
            stages: 0,
        }
    }

    /// Creates and boots the voters `1..=voters`, followed by `spares` servers that know the
    /// configuration but are not members.
    ///
    /// # Errors
    /// Fails if the options are invalid.
    pub fn with_voters(
        voters: u64,
        spares: u64,
        options: &Options,
        checks: Checks,
    ) -> Result<Self, Error> {
        let initial = Configuration::new((1..=voters).map(NodeId)).unwrap_or_default();
        let mut cluster = Self::new(checks);
        for id in 1..=voters + spares {
            let disk = Disk::empty(hard_state(id));
            cluster.add(Server::new(disk, initial.clone(), options.clone())?);
            cluster.restart(id)?;
        }

        Ok(cluster)
    }

    /// Adds a server, replacing any server with the same id.
    pub fn add(&mut self, server: Server) {
        self.servers.retain(|other| other.id != server.id);
        let at = self.servers.partition_point(|other| other.id < server.id);
        self.servers.insert(at, server);
    }

    /// Boots server `id` from its disk.
    ///
    /// # Errors
    /// Fails if the node rejects its disk or its options.
    pub fn restart(&mut self, id: u64) -> Result<(), Error> {
        let now = self.now;
        let booted = self.server_mut(id)?.boot(now, |_| ());
        booted.map_err(|error| format!("n{id} cannot boot from its own disk: {error}").into())
    }

    /// Makes the safety checks forget the votes and the state of server `id`. Call it when the test
    /// replaces or edits that server's disk.
    pub fn forget_disk(&mut self, id: u64) {
        self.safety.forget(id);
    }

    /// Returns the ids of all servers in ascending order.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.servers.iter().map(|server| server.id).collect()
    }

    /// Returns the ids of the running servers in ascending order.
    #[must_use]
    pub fn up(&self) -> Vec<u64> {
        self.servers.iter().filter(|server| server.up).map(|server| server.id).collect()
    }

    /// Returns the running leader with the highest term.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        let leaders =
            self.servers.iter().filter(|server| server.up && server.node.role() == Role::Leader);
        leaders.max_by_key(|server| server.node.term()).map(|server| server.id)
    }

    pub(crate) fn position(&self, id: u64) -> Result<usize, Error> {
        self.servers.iter().position(|server| server.id == id).ok_or_else(|| {
            format!("there is no n{id}; the cluster has the nodes {:?}", self.ids()).into()
        })
    }

    /// Returns server `id`.
    ///
    /// # Errors
    /// Fails if there is no such server.
    pub fn server(&self, id: u64) -> Result<&Server, Error> {
        self.position(id).map(|at| &self.servers[at])
    }

    /// Returns server `id` for modification.
    ///
    /// # Errors
    /// Fails if there is no such server.
    pub fn server_mut(&mut self, id: u64) -> Result<&mut Server, Error> {
        self.position(id).map(|at| &mut self.servers[at])
    }

    /// Returns the time on the clock of server `id`.
    ///
    /// # Errors
    /// Fails if there is no such server.
    pub fn clock(&self, id: u64) -> Result<Instant, Error> {
        Ok(self.server(id)?.clock.read(self.now))
    }

    /// Calls a method of node `id` with the time on its clock, and returns the method's result.
    ///
    /// # Errors
    /// Returns the invariant that the call violated.
    pub fn call<T, E>(
        &mut self,
        id: u64,
        method: impl FnOnce(&mut Node, Instant) -> Result<T, E>,
    ) -> Result<Result<T, E>, Error> {
        let at = self.position(id)?;
        let server = &mut self.servers[at];
        let now = server.clock.read(self.now);
        let state = NodeState::of(server);
        let before = (self.checks >= Checks::Rejections).then(|| server.node.clone());

        let result = method(&mut server.node, now);

        if result.is_err()
            && let Some(before) = before
        {
            invariants::unchanged(&before, &server.node, now)?;
        }
        invariants::consistent(&server.node)?;
        self.safety.filter(state.check_successor(&NodeState::of(server)))?;
        if self.checks == Checks::All {
            let verdict = self.safety.observe(server);
            self.safety.filter(verdict)?;
        }

        Ok(result)
    }

    /// Gives node `id` one input without polling it, and returns the node's response.
    ///
    /// # Errors
    /// Returns the invariant that the step violated.
    pub fn step_only(
        &mut self,
        id: u64,
        input: Input,
    ) -> Result<Result<Accepted, Rejected>, Error> {
        let read = if let Input::ReadWith(request) = &input { Some(*request) } else { None };
        let before = self.safety.last_observed(id);
        let result = self.call(id, |node, now| node.step(now, input))?;

        if self.checks == Checks::All
            && let Ok(accepted) = &result
        {
            if let (Some(before), Some(after)) = (before, self.safety.last_observed(id)) {
                before.check_reported(&after, accepted.changed)?;
            }
            self.track(id, accepted.issued, read)?;
        }

        Ok(result)
    }

    /// Starts tracking a request that node `id` has accepted, by the handle in `issued`. `read` is
    /// the request, if it is a read with options.
    pub(crate) fn track(
        &mut self,
        id: u64,
        issued: Issued,
        read: Option<ReadRequest>,
    ) -> Result<(), Error> {
        let read = read.unwrap_or_default();
        // A local read may be stale, so only its own minimum index binds it.
        let local = read.level == ReadLevel::Local;
        let committed = if local { LogIndex::ZERO } else { self.safety.committed() };
        self.server_mut(id)?.requests.issue(id, issued, committed.max(read.min_index))
    }

    /// Checks every running node against the safety properties. [`Cluster::call`] does this for one
    /// node, but a node also changes while it is polled.
    ///
    /// # Errors
    /// Returns the violated invariant.
    pub fn check_nodes(&mut self) -> Result<(), Error> {
        for server in self.servers.iter().filter(|server| server.up) {
            let verdict = self.safety.observe(server);
            self.safety.filter(verdict)?;
        }
        Ok(())
    }

    /// Compares the durable votes and the logs of all servers. The cost is quadratic in the number
    /// of servers and linear in the length of the log.
    ///
    /// # Errors
    /// Returns the violated invariant.
    pub fn check_logs(&mut self) -> Result<(), Error> {
        let verdict = self.safety.compare_servers(&self.servers);
        self.safety.filter(verdict)
    }

    /// Checks that no request to server `id` is still waiting for its result.
    ///
    /// # Errors
    /// Returns a message that lists the handles of the pending requests.
    pub fn check_requests_ended(&self, id: u64) -> Result<(), Error> {
        self.server(id)?.requests.check_none_pending(id)
    }
}
