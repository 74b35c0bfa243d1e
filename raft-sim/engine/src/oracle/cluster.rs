//! Read-only access to a simulated cluster, for rules that depend on more than one observation.
//!
//! Nodes are addressed by position: the node at position `n` has the id `n + 1`.

use raft_core::{LogIndex, NodeId, PeerStatus, Role};

use super::{Rule, Strictness};
use crate::{
    process::{DiskImage, EntryId, NodeView, Standing},
    schedule::{
        Schedule,
        plan::Plan,
        strike::{Demand, LogBytes, Tuning},
    },
    units::Ns,
    workload::kv::Machine,
};

/// The state of one node and of its host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeState<'a> {
    pub(crate) id: NodeId,
    /// Whether the process is running.
    pub(crate) up: bool,
    /// How often the process has been started.
    pub(crate) boot: u64,
    /// The incarnation of the disk, starting at 1.
    pub(crate) incarnation: u64,
    /// The protocol level, if the run mixes versions.
    pub(crate) level: Option<u8>,
    pub(crate) view: &'a NodeView,
    /// The view before its most recent refresh.
    pub(crate) before: &'a NodeView,
    /// The durable contents of the disk.
    pub(crate) disk: &'a DiskImage,
    /// The ids of all durable entries, including those that a snapshot has replaced.
    pub(crate) durable_ids: &'a [EntryId],
    pub(crate) machine: &'a Machine,
    /// The plan that the process was started with, which may differ from the schedule's plan.
    pub(crate) plan: &'a Plan,
    pub(crate) tuning: &'a Tuning,
    pub(crate) log_bytes: Option<LogBytes>,
    /// Whether the driver omits the configuration and settings entries when it starts the process.
    pub(crate) omits_marks: bool,
    pub(crate) faults: NodeFaults,
}

impl NodeState<'_> {
    pub(crate) fn is_leader(&self) -> bool {
        self.view.role == Role::Leader
    }

    /// The index of the newest snapshot on disk, or zero.
    pub(crate) fn snapshot_index(&self) -> LogIndex {
        self.disk.snapshot.as_ref().map_or(LogIndex::ZERO, |snapshot| snapshot.index())
    }

    /// Whether the disk holds a log together with the data of its entries.
    pub(crate) fn stores_data(&self) -> bool {
        self.disk.last() > LogIndex::ZERO && !self.disk.is_hollow()
    }
}

/// What faults and operators have done to a node, independently of what the node reports about itself.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NodeFaults {
    /// The process is paused until this time.
    pub(crate) paused_until: Ns,
    /// The total time for which the disk or the state machine has been made to hang.
    pub(crate) total_hang: Ns,
    /// The disk or the state machine hangs now, or the next write will fail.
    pub(crate) io_impaired: bool,
    /// The driver has reported that the store accepts no commands.
    pub(crate) store_full: bool,
    /// The state machine has stopped at an entry that it cannot apply.
    pub(crate) machine_failed: bool,
    /// The state machine has a fault that the other members do not share.
    pub(crate) machine_broken: bool,
    /// The state machine was restored from a snapshot without data.
    pub(crate) machine_lacks_data: bool,
    /// An operator has disabled the node since it started.
    pub(crate) disabled: bool,
    /// An operator has enabled the node again, which its disk may not record yet.
    pub(crate) reenabled: bool,
    /// An operator has set the node's election priority to zero.
    pub(crate) passive: bool,
    /// An operator has forbidden the node to lead.
    pub(crate) barred: bool,
    /// The disk was wiped without a new incarnation.
    pub(crate) wiped: bool,
    /// The node runs on a new disk while its old incarnation is still a member.
    pub(crate) unannounced: bool,
    /// That new disk claims the old incarnation, and cannot know that it is not the first.
    pub(crate) disguised: bool,
    /// The node stays partitioned from the others after healing.
    pub(crate) excluded: bool,
    /// The node's disk or state machine stays faulty after healing.
    pub(crate) unrepaired: bool,
}

/// The kinds of request to which a node assigns an id (a ticket) in order to report the result
/// later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Proposal,
    Read,
    /// A membership change, a change of settings or a leadership transfer.
    Operation,
}

impl RequestKind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Proposal => "proposal",
            Self::Read => "read",
            Self::Operation => "operator request",
        }
    }
}

/// A client request that a node has accepted and not completed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingRequest {
    pub(crate) ticket: u64,
    /// When the request arrived or, if it was deferred, when it was appended.
    pub(crate) since: Ns,
    /// For a local read, the index that the state machine must reach first.
    pub(crate) local_read_at: Option<LogIndex>,
}

/// A running cluster as oracles see it.
pub(crate) trait Cluster {
    fn schedule(&self) -> &Schedule;
    fn strictness(&self) -> &Strictness;
    /// The true time, which no node can see.
    fn now(&self) -> Ns;
    /// The number of nodes, including spare nodes.
    fn size(&self) -> usize;
    fn node(&self, n: usize) -> NodeState<'_>;
    /// The time on the clock of node `n`.
    fn local_time(&self, n: usize) -> Ns;

    /// The status that node `n` reports, if it is running and reports one.
    fn status(&self, n: usize) -> Option<Standing>;
    /// What node `n` reports about its peers, if it is the leader.
    fn peers(&self, n: usize) -> Vec<PeerStatus>;
    /// Whether node `n` can vote, or could when it went down.
    fn can_vote(&self, n: usize) -> bool;
    /// Whether node `n` would reject a request that needs `peer` because that peer lags.
    fn reports_lagging(&self, n: usize, peer: NodeId) -> bool;
    /// The local time at which the next timer of node `n` fires.
    fn next_timer(&self, n: usize) -> Option<Ns>;
    fn pending_proposals(&self, n: usize) -> impl Iterator<Item = PendingRequest>;
    fn pending_reads(&self, n: usize) -> impl Iterator<Item = PendingRequest>;
    fn pending_operations(&self, n: usize) -> usize;

    /// The running leader with the highest term.
    fn leader(&self) -> Option<usize>;
    /// The number of terms that have had a leader.
    fn terms(&self) -> u64;
    /// Whether messages currently pass between nodes `a` and `b` in both directions.
    fn connected(&self, a: usize, b: usize) -> bool;
    /// Whether any client is waiting for the result of a write.
    fn write_pending(&self) -> bool;
    /// The size of the largest command that a client can propose.
    fn command_bytes_max(&self) -> u64;
    /// Whether all nodes that can still take part run the newest protocol version.
    fn all_upgraded(&self) -> bool;
    /// Whether a majority has been lost in this run.
    fn majority_lost(&self) -> bool;
    /// Whether an operator is replacing a disk or dealing with a failed state machine.
    fn under_repair(&self) -> bool;
    /// Whether an operator has requested a skip that it considers safe.
    fn skip_requested(&self) -> bool;
    /// The indexes of the commands that no state machine can apply.
    fn poisoned(&self) -> &[LogIndex];
    /// Whether `rule` was disabled by its own id.
    fn ignores(&self, rule: Rule) -> bool;

    fn demands(&self, demand: Demand) -> bool {
        self.strictness().demands(demand)
    }

    /// The election timeout of the schedule's plan.
    fn election_timeout(&self) -> Ns {
        self.schedule().plan.knobs.election_ns.max(1)
    }

    /// Returns the position of the node `id`, if it exists.
    fn position(&self, id: NodeId) -> Option<usize> {
        usize::try_from(id.0.checked_sub(1)?).ok().filter(|n| *n < self.size())
    }

    fn find(&self, id: NodeId) -> Option<NodeState<'_>> {
        self.position(id).map(|n| self.node(n))
    }

    fn nodes(&self) -> impl Iterator<Item = NodeState<'_>> + Clone {
        (0..self.size()).map(|n| self.node(n))
    }
}
