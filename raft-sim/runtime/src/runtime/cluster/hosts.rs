//! A [`Cluster`] of hosts with named groups.

use raft_core::NodeId;
use raft_runtime::{Applying, GroupMachine, Machine, Result, Runtime, engine::Engine};

use super::{Cluster, ClusterBuilder, processes::Access};

/// The type parameter of a [`Cluster`] whose servers are hosts of named groups. Such a cluster has
/// [`Cluster::runtime`] and [`Cluster::runtime_of`] in place of `handle` and `handle_of`.
#[derive(Debug)]
#[non_exhaustive]
pub struct NamedGroups;

impl Machine for NamedGroups {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, (): ()) {}

    fn query(&self, (): ()) {}
}

impl ClusterBuilder {
    /// Starts a cluster of hosts. Every start of a host calls `open`, which opens that host's groups.
    #[track_caller]
    pub fn start_with_groups(
        self,
        open: impl Fn(&Runtime) -> Result<()> + 'static,
    ) -> Cluster<NamedGroups> {
        self.start_servers(Box::new(move |settings, server, storage, entropy| {
            let (engine, host) = Engine::runtime(settings, server, storage, entropy)?;
            open(&host)?;
            Ok((engine, Access::Host(host)))
        }))
    }

    /// Starts a cluster of hosts for [`Runtime::create_group`]. `machine` takes the place of
    /// `Config::group_machines`.
    #[track_caller]
    pub fn start_with_group_machines(
        self,
        machine: impl Fn(&str, NodeId) -> Result<GroupMachine> + Send + Sync + 'static,
    ) -> Cluster<NamedGroups> {
        let machines = GroupMachine::for_engine(machine);
        self.start_servers(Box::new(move |settings, mut server, storage, entropy| {
            server.group_machines = Some(machines.clone());
            let (engine, host) = Engine::runtime(settings, server, storage, entropy)?;
            Ok((engine, Access::Host(host)))
        }))
    }
}

impl Cluster<NamedGroups> {
    /// Starts a new client process, as `Runtime::connect` does. A client outlives hosts and can reach
    /// all of them, even during a partition.
    #[must_use]
    pub fn runtime(&self) -> Runtime {
        self.processes.borrow_mut().start_client(|settings, entropy| {
            let (engine, _, runtime) = Engine::client_with_groups::<NamedGroups>(settings, entropy);
            (engine, runtime)
        })
    }

    /// Returns the `Runtime` in the process of `node`. It ends with that process, so get a new one after
    /// a restart.
    #[must_use]
    #[track_caller]
    pub fn runtime_of(&self, node: NodeId) -> Runtime {
        self.expect_known(node);
        match self.processes.borrow().access_to(node) {
            Some(Access::Host(host)) => host.clone(),
            _ => panic!("{node} is down, so it has no runtime; call `restart` first"),
        }
    }
}
