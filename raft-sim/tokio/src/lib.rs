//! Runs a Raft library that is built from tokio's tasks and timers under `raft-sim`.
//!
//! Each node gets a tokio runtime of its own, with one thread and a clock that only the simulator
//! moves. An adapter implements [`AsyncRaft`], and gives the library the node's [`Storage`] and
//! [`Network`]. The library itself stays as it is. `docs/simulate/async.md` has a tutorial.

mod delay;
mod executor;
mod log;
mod machine;
mod members;
mod network;
mod node;
mod operator;
mod process;
mod server;
mod snapshot;
mod state;
mod storage;
mod writes;

use std::{any::type_name, fmt::Debug};

pub use raft_sim::host::{
    Bytes, Entry, Liberties, LogIndex, LogPosition, MessageKind, MessageLabel, NodeId, Promises,
    Role, Save, Status, Term,
};
use raft_sim::{host::PROMISES, process::Kind, schedule::plan::Plan, system::System};

pub use self::{
    executor::random,
    members::Members,
    network::Network,
    operator::OperatorRequest,
    snapshot::Snapshot,
    state::Completion,
    storage::{HardState, Storage},
};
use self::{process::TaskHost, server::Starter};

/// The adapter of a Raft library, and one running node of it.
///
/// Each call runs in a task of its own, so calls overlap. A crash drops all tasks. A panic in any of
/// them fails the run.
pub trait AsyncRaft: Sized + 'static {
    /// The requests between nodes. Their `Debug` output is compared to detect nondeterminism.
    type Request: Clone + Debug + Send + Sync + 'static;
    /// The replies to those requests.
    type Reply: Clone + Debug + Send + Sync + 'static;

    /// The version of the library, which is recorded in traces.
    const VERSION: &'static str = "";
    /// The guarantees that the simulator checks.
    const PROMISES: Promises = PROMISES;
    /// Whether [`read`](Self::read) is called on every node, and not only on leaders.
    const FOLLOWERS_READ: bool = false;
    /// Whether [`operate`](Self::operate) is called.
    const HAS_OPERATOR: bool = false;

    /// Declares the lawful ways in which the library departs from the simulator's rules.
    fn declare(liberties: &mut Liberties) {
        let _ = liberties;
    }

    /// Starts the library from the contents of `node.storage`. Requests are lost until it has started.
    ///
    /// # Errors
    /// Returns the reason why the library cannot start, which fails the run.
    fn start(node: Node<Self::Request, Self::Reply>) -> impl Future<Output = Result<Self, String>>;

    /// Handles a request of the node `from`. Returns the reply with its label, if there is one.
    fn serve(
        &self,
        from: NodeId,
        request: Self::Request,
    ) -> impl Future<Output = Option<(MessageLabel, Self::Reply)>>;

    /// Replicates a client's command. It is called only while the status shows a leader.
    fn write(&self, command: Bytes) -> impl Future<Output = Outcome>;

    /// Waits until a read of this node's state machine is linearizable. Returns `false` to reject the
    /// read. Without [`FOLLOWERS_READ`](Self::FOLLOWERS_READ), it is called only while the status shows a
    /// leader.
    fn read(&self) -> impl Future<Output = bool>;

    /// Tries to make exactly `voters` the voters. It is called only on a leader, and only if the adapter
    /// declares [`Liberties::members_only`].
    fn reconfigure(&self, voters: Vec<NodeId>) -> impl Future<Output = ()> {
        let _ = voters;
        async {}
    }

    /// Passes an operator's `request` to the library, if the adapter sets
    /// [`HAS_OPERATOR`](Self::HAS_OPERATOR). The requests about members also need
    /// [`Liberties::members_only`], and go only to leaders.
    fn operate(&self, request: OperatorRequest) -> impl Future<Output = ()> {
        let _ = request;
        async {}
    }

    /// Returns the state of the node. It is called whenever all tasks wait, so it must not block.
    ///
    /// `role` and `term` are required. Without `commit`, an entry counts as committed when it is
    /// applied. `voters` and `outgoing`, if given, must agree with the log whenever no storage call is
    /// pending.
    fn status(&self) -> Status;
}

/// Everything that a node starts with.
#[non_exhaustive]
pub struct Node<Request, Reply> {
    /// The id of this node. Ids start at 1.
    pub id: NodeId,
    /// The initial voters, in ascending order. Any other node waits until it is added.
    pub voters: Vec<NodeId>,
    /// The settings of the run, such as the timeouts in `plan.knobs`.
    pub plan: Plan,
    /// The node's disk and state machine.
    pub storage: Storage,
    /// The connections to the other nodes.
    pub network: Network<Request, Reply>,
}

/// The result of a write, as the library reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The state machine of this node has applied the command.
    Applied,
    /// The command will never take effect, so the client may repeat it.
    Rejected,
    /// The command may or may not take effect.
    Unknown,
}

/// Returns the system that runs the library `R` under the name `name`.
///
/// Pass it to [`raft_sim::cli::main`] for a program with all commands of `raft-sim`, or to
/// [`raft_sim::check()`] in a test.
#[must_use]
pub fn system<R: AsyncRaft>(name: &'static str) -> System {
    let mut liberties = Liberties::default();
    liberties.runs_tasks = true;
    liberties.no_leases = true;
    liberties.carries_snapshots = true;
    liberties.hides_progress = true;
    // A message may wait in a channel, on its way into the library or out of it.
    liberties.late_votes = true;
    liberties.ignores_newer_terms = true;
    R::declare(&mut liberties);

    let starter: &'static Starter = const { &Starter::of::<R>() };
    let kind = Kind { variant: 0, promises: R::PROMISES, liberties, maker: Some(starter) };
    let mut system = System::of_kind::<TaskHost>(name, kind);
    system.version = R::VERSION;
    system
        .constructed_by(|name| format!("raft_sim_tokio::system::<{}>({name:?})", type_name::<R>()))
}
