//! The events of a run, as the simulator reports them to the oracles.

use raft_core::{
    Incarnation, LogIndex, LogPosition, NodeId, RecoveryPlan, Role, SnapshotMeta, Term,
};

use super::{Rule, coverage};
use crate::{
    process::{EntryId, HardRecord, MessageLabel, NodeView, view::Changed},
    schedule::Operation,
    units::Ns,
    workload::reads::Level,
};

/// The phases of a run, in order. The system `runtime` runs `FinalReads` before `Quiesce`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// Faults are injected while clients run their operations.
    Chaos,
    /// The faults have healed. A leader must be elected and commit a probe write.
    Settle,
    /// The pending client operations must complete.
    Drain,
    /// All members must catch up.
    Quiesce,
    /// Every key is read once.
    FinalReads,
}

/// A snapshot that a write publishes.
#[derive(Clone, Copy, Debug)]
pub struct Published<'a> {
    /// The index of the last entry that the snapshot covers.
    pub index: LogIndex,
    /// The ids of the entries that the snapshot covers.
    pub ids: &'a [EntryId],
    /// Whether the log entries after the snapshot are kept.
    pub keep_log: bool,
}

/// One event of a run, as reported to the oracles. Nodes are identified by [`NodeId`], and `boot`
/// counts the starts of a node.
///
/// The observations for one step of a node are reported in this order: its log, its view, and then
/// its outputs in the order in which they were polled. Writes that survive a crash are reported as
/// durable just before the crash, in the same event.
#[derive(Clone, Copy, Debug)]
pub enum Observation<'a> {
    /// A node booted from its disk.
    Booted {
        /// The node that this observation concerns.
        node: NodeId,
        /// The number of the node's current boot.
        boot: u64,
        /// The hard state on the node's disk.
        hard: HardRecord,
        /// The log on the node's disk.
        log: &'a [EntryId],
        /// The node's view immediately after the boot.
        view: &'a NodeView,
    },
    /// A node crashed, leaving `hard` and `log` on its disk.
    Crashed {
        /// The node that this observation concerns.
        node: NodeId,
        /// The hard state that remains on the disk.
        hard: HardRecord,
        /// The log that remains on the disk.
        log: &'a [EntryId],
        /// The number of emitted writes that did not survive.
        writes_lost: u64,
        /// Whether the crash counts as a power loss, as a failed write does too, rather than as a
        /// killed process.
        power_loss: bool,
    },
    /// A power loss discarded writes that had been acknowledged while an earlier write was
    /// incomplete. The driver contract allows this, so recovery must tolerate it. Reported after
    /// `Crashed`, and only if `count` is not 0.
    AckedWritesLost {
        /// The node that this observation concerns.
        node: NodeId,
        /// The number of acknowledged writes that were lost.
        count: u64,
    },
    /// A node's view, which is its externally visible state, changed.
    View {
        /// The node that this observation concerns.
        node: NodeId,
        /// The number of the node's current boot.
        boot: u64,
        /// The fields that may have changed.
        changed: Changed,
        /// The view before the step.
        before: &'a NodeView,
        /// The view after the step.
        after: &'a NodeView,
    },
    /// A node's in-memory log was replaced by `entries` from index `from` on. Reported before the
    /// `View` of the same step.
    Log {
        /// The node that this observation concerns.
        node: NodeId,
        /// The lowest index that changed.
        from: LogIndex,
        /// All entries from that index to the end of the log.
        entries: &'a [EntryId],
        /// Whether the node was leader of the same term before and after the step.
        leading: bool,
    },
    /// A node emitted a write.
    PersistHanded {
        /// The node that this observation concerns.
        node: NodeId,
        /// The number of the write within the node's boot, starting at 1.
        sequence: u64,
        /// The new hard state, if the write contains one.
        hard: Option<HardRecord>,
        /// The index from which the write truncates the log, if it does.
        truncate_from: Option<LogIndex>,
        /// The entries that the write appends.
        entries: &'a [EntryId],
        /// The snapshot that the write publishes before it changes the log, if any.
        snapshot: Option<Published<'a>>,
    },
    /// A write became durable, because it and all earlier writes have completed. It now survives
    /// any crash.
    PersistDurable {
        /// The node that this observation concerns.
        node: NodeId,
        /// The number of the write within the node's boot, starting at 1.
        sequence: u64,
        /// The new hard state, if the write contains one.
        hard: Option<HardRecord>,
        /// The index from which the write truncates the log, if it does.
        truncate_from: Option<LogIndex>,
        /// The entries that the write appends.
        entries: &'a [EntryId],
        /// The snapshot that the write publishes before it changes the log, if any.
        snapshot: Option<Published<'a>>,
    },
    /// A node sent a message.
    Sent {
        /// The sending node.
        node: NodeId,
        /// The node to which the message is addressed.
        to: NodeId,
        /// A summary of the message's contents.
        label: &'a MessageLabel,
    },
    /// A node received a duplicated message, or a message whose sender has crashed since sending
    /// it. Other deliveries are not reported with this variant.
    LateDelivery {
        /// The receiving node.
        node: NodeId,
        /// The sending node.
        from: NodeId,
        /// The sender's term when it sent the message.
        term: Term,
        /// Whether the message is a duplicate injected by the network.
        copy: bool,
        /// Whether the sender has crashed since it sent the message.
        sender_gone: bool,
    },
    /// A message reached a node, which processes it next.
    Delivered {
        /// The receiving node.
        node: NodeId,
        /// The sending node.
        from: NodeId,
        /// A summary of the message's contents.
        label: &'a MessageLabel,
    },
    /// A node emitted entries for apply.
    ApplyHanded {
        /// The node that this observation concerns.
        node: NodeId,
        /// The index of the first entry.
        first: LogIndex,
        /// The index of the last entry.
        last: LogIndex,
    },
    /// A node's state machine applied an entry.
    Applied {
        /// The node that this observation concerns.
        node: NodeId,
        /// The id of the entry.
        entry: EntryId,
        /// The digest of the state machine after applying the entry, or 0 for a recorded node.
        machine: u64,
    },
    /// The start of a node's in-memory log moved, because of a compaction or a snapshot.
    Based {
        /// The node that this observation concerns.
        node: NodeId,
        /// The position after which the log now starts.
        base: LogPosition,
        /// The ids of the entries up to `base`, from the node's snapshot or else from the committed
        /// log.
        ids: &'a [EntryId],
    },
    /// The group is bootstrapped during this run. Its log starts after `ids`, which count as
    /// committed.
    Founded {
        /// The placeholder entries up to the bootstrap position.
        ids: &'a [EntryId],
        /// The digest of the initial state machine.
        machine: u64,
    },
    /// A node's state machine was captured for a snapshot.
    SnapshotCaptured {
        /// The node that this observation concerns.
        node: NodeId,
        /// The metadata that the node specified for the snapshot.
        meta: &'a SnapshotMeta,
        /// The digest of the captured state machine.
        machine: u64,
    },
    /// A node emitted a snapshot for installation in its state machine.
    InstallHanded {
        /// The node that this observation concerns.
        node: NodeId,
        /// The index of the snapshot.
        index: LogIndex,
    },
    /// A node's state machine was restored from a snapshot.
    Installed {
        /// The node that this observation concerns.
        node: NodeId,
        /// The index of the snapshot.
        index: LogIndex,
        /// The digest of the restored state machine, or `None` if that is unknown or the snapshot has
        /// no data.
        machine: Option<u64>,
    },
    /// A node emitted a write with a configuration entry. Reported before the `View` of the same
    /// step.
    ConfigurationWritten {
        /// The id of the entry.
        entry: EntryId,
        /// The voters of the configuration, or its incoming voters if it is joint.
        voters: &'a [NodeId],
        /// The outgoing voters if the configuration is joint, and otherwise empty.
        outgoing: &'a [NodeId],
        /// The incarnations that the configuration lists for its members.
        lives: &'a [(NodeId, Incarnation)],
    },
    /// A node requested entries from its durable log.
    ReadEntries {
        /// The node that this observation concerns.
        node: NodeId,
        /// The index of the first entry.
        first: LogIndex,
        /// The index of the last entry.
        last: LogIndex,
    },
    /// A node reported a role change, in order with its applies.
    RoleChanged {
        /// The node that this observation concerns.
        node: NodeId,
        /// The node's new role.
        role: Role,
        /// The term in which the node has that role.
        term: Term,
    },
    /// A client invoked an operation.
    OpInvoked {
        /// The number of the client operation, which is unique in the run.
        op: u64,
        /// Whether the operation is a read.
        read: bool,
    },
    /// A node accepted the proposal or read of an operation.
    OpAccepted {
        /// The number of the client operation, which is unique in the run.
        op: u64,
        /// The node that handled the request.
        node: NodeId,
    },
    /// A node rejected an operation, so this attempt will definitely never take effect.
    OpDeclined {
        /// The number of the client operation, which is unique in the run.
        op: u64,
        /// The node that handled the request.
        node: NodeId,
        /// The reason for the rejection, as a short stable name.
        why: &'static str,
    },
    /// A leader accepted a read on the basis of its lease.
    LeaseRead {
        /// The number of the client operation, which is unique in the run.
        op: u64,
        /// The node that handled the request.
        node: NodeId,
    },
    /// A node reported that a read may be served.
    ReadReady {
        /// The number of the client operation, which is unique in the run.
        op: u64,
        /// The node that handled the request.
        node: NodeId,
        /// The read consistency that the client requested.
        level: Level,
        /// The applied index from which the read may be served.
        index: LogIndex,
        /// The minimum index that the client requested.
        least: LogIndex,
        /// The maximum staleness of its state that the node reports, measured by its own clock.
        staleness: Option<Ns>,
        /// Whether the read is rejected because that staleness exceeds the client's limit.
        refused: bool,
    },
    /// A node applied the command of an operation.
    OpApplied {
        /// The number of the client operation, which is unique in the run.
        op: u64,
        /// The index of the operation's entry.
        index: LogIndex,
    },
    /// A client received the result of an operation.
    OpReturned {
        /// The number of the client operation, which is unique in the run.
        op: u64,
        /// Whether the operation is a read.
        read: bool,
        /// The index of a write's entry, or the applied index at which a read was served.
        index: LogIndex,
    },
    /// A client learned that its operation definitely had no effect.
    OpRefused {
        /// The number of the client operation, which is unique in the run.
        op: u64,
    },
    /// A client gave up on an operation without learning its outcome.
    OpUnknown {
        /// The number of the client operation, which is unique in the run.
        op: u64,
    },
    /// A node failed a read that it had accepted.
    ReadFailed {
        /// The number of the client operation, which is unique in the run.
        op: u64,
        /// The node that handled the request.
        node: NodeId,
    },
    /// A compare-and-set completed without effect, because the key did not have the expected value.
    CasFailed {
        /// The number of the client operation, which is unique in the run.
        op: u64,
    },
    /// An operator sent a request to a node.
    Operated {
        /// The operator's request.
        what: &'a Operation,
        /// Whether the node accepted the request.
        accepted: bool,
        /// Whether the request ended a leadership transfer that was in progress on that node.
        displaced: bool,
    },
    /// A custom host saw a node break the driver contract. This is reported as
    /// [`Rule::DriverContract`].
    ContractBroken {
        /// The node that this observation concerns.
        node: NodeId,
        /// A description of how the contract was broken.
        how: &'a str,
    },
    /// A node has behaved exactly like a second instance that receives the same inputs (its shadow)
    /// since the previous report.
    ShadowAgreed {
        /// The node that this observation concerns.
        node: NodeId,
        /// The number of steps in which the two instances matched.
        steps: u64,
    },
    /// A node behaved differently from a second instance that receives the same inputs (its
    /// shadow), so it is not deterministic.
    ShadowDiffered {
        /// The node that this observation concerns.
        node: NodeId,
        /// The field or output that differed.
        what: &'a str,
    },
    /// A node halted, failed to boot or rejected its recovery plan although its disk is intact.
    Stopped {
        /// The node that this observation concerns.
        node: NodeId,
        /// A description of the failure.
        why: &'a str,
    },
    /// The disk of a removed node was wiped, and the node will restart with the same incarnation.
    DiskEmptied {
        /// The node that this observation concerns.
        node: NodeId,
    },
    /// The disk of a node that is down is permanently lost. A node that returns with its id is a
    /// new incarnation, which the oracles treat as a different node.
    DiskLost {
        /// The node that this observation concerns.
        node: NodeId,
    },
    /// An operator started an unsafe recovery, and with it a new epoch, while all survivors were
    /// down. The other nodes must be checked by a copy of the oracles from before this observation.
    Recovered {
        /// The recovery plan that the survivors follow.
        plan: &'a RecoveryPlan,
    },
    /// The simulator checked an invariant itself, outside the oracles.
    Judged {
        /// The rule that was checked.
        rule: Rule,
        /// The node that was checked, if the check concerns a single node.
        node: Option<NodeId>,
        /// A description of the violation, or `None` if the check passed.
        broken: Option<&'a str>,
    },
    /// The run reached a coverage point that the oracles cannot detect themselves.
    Met {
        /// The coverage point that was reached.
        mark: coverage::Point,
    },
    /// A phase ended, either by reaching its goal or by timing out.
    PhaseEnded {
        /// The phase that ended.
        phase: Phase,
        /// Whether the phase reached its goal.
        reached: bool,
        /// Whether the healed cluster was able to reach the goal. For example, it needs a quorum with
        /// intact logs.
        recoverable: bool,
        /// A human-readable description of what was missing.
        missing: &'a str,
    },
    /// The final state of a member of the healed cluster at the end of the run.
    Final {
        /// The node that this observation concerns.
        node: NodeId,
        /// The index of the last entry that the node's state machine applied.
        applied: LogIndex,
        /// The digest of the node's state machine.
        machine: u64,
        /// The node's final view.
        view: &'a NodeView,
    },
}
