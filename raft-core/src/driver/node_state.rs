//! The state of a node that accompanies each recorded step.

use alloc::{sync::Arc, vec::Vec};

use crate::{
    ApplyFailure, Configuration, DisableReason, HaltReason, Incarnation, Lifecycle, LogIndex,
    LogPosition, Membership, NoLease, Node, NodeId, Options, Origin, PeerStatus, ProgressState,
    Role, Settings, Stall, Term, TransferStatus,
};

/// The parts of a node's visible state that are needed to check and to explain its steps.
///
/// Unlike a [`Status`](crate::Status), it has no counters and shares the options with the node, so
/// it is cheap enough to take after every step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeState {
    /// The node's id.
    pub id: NodeId,
    /// The incarnation of the node's disk.
    pub incarnation: Incarnation,
    /// The node's cluster, group and recovery epoch.
    pub origin: Origin,
    /// The node's role.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// The candidate that the node voted for in the current term.
    pub vote: Option<NodeId>,
    /// The current leader, if the node knows it.
    pub leader: Option<NodeId>,
    /// The nodes that have granted a vote or pre-vote in the current election.
    pub votes: Vec<NodeId>,
    /// Whether the node may vote.
    pub can_vote: bool,
    /// Whether the node has a deadline.
    pub has_timer: bool,

    /// The position before the first entry of the log.
    pub base: LogPosition,
    /// The position of the last entry, whether or not it is durable.
    pub last: LogPosition,
    /// The label of the last entry, if it is known.
    pub last_label: Option<u64>,
    /// The highest durable index.
    pub durable: LogIndex,
    /// The commit index.
    pub commit: LogIndex,
    /// The highest commit index that the node knows of, which may be beyond its log.
    pub known_commit: LogIndex,
    /// The highest index that the state machine has applied.
    pub applied: LogIndex,
    /// The index of the newest durable snapshot, or 0.
    pub snapshot: LogIndex,

    /// The active configuration.
    pub configuration: Configuration,
    /// The log index of the active configuration.
    pub configuration_index: LogIndex,
    /// The node's place in the active configuration.
    pub membership: Membership,
    /// The group's settings as of the commit index.
    pub settings: Settings,
    /// The node's effective options.
    pub options: Arc<Options>,

    /// The node's lifecycle state.
    pub lifecycle: Lifecycle,
    /// The reason why the node is disabled, if it is.
    pub disabled: Option<DisableReason>,
    /// The reason why the node has halted, if it has.
    pub halted: Option<HaltReason>,
    /// The entry at which the state machine has failed, if it has.
    pub apply_halted: Option<ApplyFailure>,
    /// The cause of the current stall, if there is one.
    pub stall: Option<Stall>,

    /// On a leader, the replication progress of each peer.
    pub peers: Vec<PeerState>,
    /// The leadership transfer in progress.
    pub transfer: Option<TransferStatus>,
    /// The reason why the node has no lease, or `None` if it has one.
    pub no_lease: Option<NoLease>,

    /// The number of pending reads.
    pub reads: u64,
    /// The number of pending proposals that are in the log.
    pub proposals: u64,
    /// The number of proposals that wait to be appended.
    pub waiting_proposals: u64,
    /// The number of pending operations, such as configuration changes.
    pub operations: u64,
    /// The number of writes in flight.
    pub writes: u64,
    /// The number of entries that were emitted but are not applied yet.
    pub applying: u64,
}

/// The replication progress of one peer in a [`NodeState`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerState {
    /// The peer's id.
    pub peer: NodeId,
    /// The way in which the leader replicates to the peer.
    pub state: ProgressState,
    /// Whether the peer has stopped responding.
    pub silent: bool,
    /// Whether a disk that the configuration does not list has replied in the peer's place.
    pub is_replaced: bool,
    /// The highest index that the peer has acknowledged.
    pub matched: LogIndex,
    /// The index of the next entry to send.
    pub next: LogIndex,
    /// The applied index that the peer has reported.
    pub applied: LogIndex,
    /// The number of appends in flight.
    pub inflight: u64,
    /// The payload bytes of those appends.
    pub inflight_bytes: u64,
}

impl NodeState {
    /// Returns the current state of `node`.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        let queues = node.queues();
        Self {
            id: node.id(),
            incarnation: node.own_incarnation(),
            origin: node.origin(),
            role: node.role(),
            term: node.term(),
            vote: node.vote(),
            leader: node.leader_hint(),
            votes: node.votes(),
            can_vote: node.can_vote(),
            has_timer: node.deadline().is_some(),
            base: node.log_base(),
            last: node.last(),
            last_label: node.last_label(),
            durable: node.durable(),
            commit: node.commit(),
            known_commit: node.known_commit(),
            applied: node.applied(),
            snapshot: node.snapshot().map_or(LogIndex::ZERO, |meta| meta.index()),
            configuration: node.configuration_in_force_ref().clone(),
            configuration_index: node.configuration_index(),
            membership: node.membership(),
            settings: *node.settings(),
            options: node.shared_options(),
            lifecycle: node.lifecycle(),
            disabled: node.disabled(),
            halted: node.halted(),
            apply_halted: node.apply_halted(),
            stall: node.stall(),
            peers: node.peers().map(PeerState::of).collect(),
            transfer: node.transfer_status(),
            no_lease: node.lease().err(),
            reads: queues.reads,
            proposals: queues.proposals,
            waiting_proposals: queues.buffered.saturating_add(queues.deferred),
            operations: queues.operations,
            writes: queues.persists,
            applying: queues.applying,
        }
    }
}

impl PeerState {
    const fn of(status: PeerStatus) -> Self {
        let PeerStatus {
            peer,
            state,
            silent,
            matched,
            next,
            applied,
            inflight,
            inflight_bytes,
            ..
        } = status;
        let is_replaced = status.replaced_by.is_some();
        Self { peer, state, silent, is_replaced, matched, next, applied, inflight, inflight_bytes }
    }
}
