//! What the world reports to the [`Monitors`](super::Monitors).
//!
//! An [`Observation`](super::Observation) is all that its checks need, so a recording of a real
//! cluster can supply it. A fact only tells the monitors when to inspect the simulated cluster.

use raft_core::{Configuration, LogIndex, NodeId, SnapshotMeta};

use super::RequestKind;
use crate::{
    process::{Changed, Entry, MessageLabel},
    schedule::Operation,
    units::Ns,
};

/// Something that happened at one node. A peer of type `usize` is a position, like the node itself.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fact<'a> {
    /// The process is about to start from its disk.
    Starting,
    /// The process has started and its first outputs have been executed.
    Started,
    /// The node lost its disk, or a script wiped it.
    DiskLost,
    /// The node took a step that was chosen for periodic checks. Only reported in strict runs.
    Sampled,
    /// The node's view changed. Only reported in strict runs.
    ViewChanged(Changed),
    /// The world stopped polling after this many outputs of one step.
    OutputsCutOff(usize),
    /// The node halted as instructed; `applying` of its proposals are in the apply queue.
    Halted { applying: usize },
    /// The node is still running after a shutdown request or a failed write.
    SurvivedHalt { write_failed: bool },
    /// The node was told that its state machine failed.
    MachineFailed,

    /// The node is about to send a message to another node.
    Sending(&'a MessageLabel),
    /// The node sent a message. Only reported in strict runs.
    Sent { to: usize, label: &'a MessageLabel },
    /// The node encoded the first message between itself and `to`, in `version`, although both
    /// support up to `common`.
    FirstContact { to: usize, label: &'a MessageLabel, version: u8, common: u8 },
    /// The reply to an append is about to be delivered. Only reported in strict runs.
    ReplyArriving { from: usize, label: &'a MessageLabel },
    /// The node handled a heartbeat of the sender's current term.
    HeartbeatHandled { from: usize },
    /// The driver is about to report `peer` as unreachable.
    PeerUnreachable { peer: usize },

    /// The node accepted a write, or appended one that it had deferred.
    WriteAccepted,
    /// The node rejected a write for this reason.
    WriteRejected(&'static str),
    /// The node gave a new request this id, which a pending request already has.
    TicketReissued(u64),
    /// The node reported a result for this request id, but no such request is pending.
    UnknownTicketCompleted(RequestKind, u64),
    /// The node released a read; `staleness` is what it reported for a local read.
    ReadReleased { index: LogIndex, staleness: Option<Ns>, too_stale: bool },
    /// An operator is about to make this request.
    OperationRequested(&'a Operation),
    /// The node responded to the operator's request.
    OperationAnswered { what: &'a Operation, accepted: bool },
    /// The node started the operation, and will report its result later.
    OperationStarted(&'a Operation),
    /// The leader agreed to skip entry `index`, although `peer` had reported applying it.
    SkipAccepted { index: LogIndex, peer: NodeId },

    /// The node emitted a write with entries from `first` on and a snapshot at `snapshot`.
    WriteWithSnapshot { first: LogIndex, snapshot: LogIndex },
    /// The disk could not execute a write, for this reason.
    WriteImpossible(&'a str),
    /// A write became durable.
    WriteDurable,
    /// The node is about to write a configuration entry.
    ConfigurationWritten { index: LogIndex, configuration: &'a Configuration },
    /// The node asked its disk for entries; `applying` is the last entry in its apply queue.
    DiskRead { id: u64, first: LogIndex, last: LogIndex, applying: Option<LogIndex> },
    /// The disk returned the entries.
    DiskReadDone { id: u64 },
    /// The node asked its disk to compact the log up to this index.
    Compacting(LogIndex),
    /// The disk could not compact the log up to this index.
    CompactionImpossible(LogIndex),
    /// The node emitted entries to apply while the snapshot at `install` waits to be installed.
    ApplyDuringInstall { first: LogIndex, install: LogIndex },
    /// The state machine is about to apply `entry`. `level` is the node's protocol version if the
    /// run mixes versions.
    Applying { entry: &'a Entry, level: Option<u8> },

    /// The node asked for a snapshot of its state machine.
    SnapshotRequested,
    /// The request for a snapshot at this index reached the head of the apply queue.
    SnapshotDue(LogIndex),
    /// A snapshot that the node took is now the newest on its disk.
    SnapshotStored,
    /// The node emitted a write that publishes a snapshot, which it `received` or made itself.
    SnapshotPublished { meta: &'a SnapshotMeta, received: bool },
    /// The node tried to make the received snapshot with this storage id its current one, but that
    /// snapshot is not on its disk.
    StageMissing(u64),
    /// The node asked to install a snapshot at this index that is not on its disk.
    SnapshotMissing(LogIndex),
    /// The node published a snapshot from a message, and no node has taken that snapshot.
    SnapshotUnknown(&'a SnapshotMeta),
    /// The state machine was restored from a snapshot.
    SnapshotInstalled(&'a SnapshotMeta),

    /// The node asked for its snapshot at `index` to be sent to `to`.
    TransferRequested { id: u64, to: NodeId, index: LogIndex },
    /// The driver started to send that snapshot in chunks.
    ChunkingStarted { id: u64 },
    /// The driver is about to send a message of a transfer, whose receiver has confirmed
    /// `confirmed` bytes so far.
    ChunkSent { id: u64, to: NodeId, confirmed: u64 },
    /// The driver is about to report the result of a transfer.
    TransferEnded { id: u64, delivered: bool },
    /// The node started to receive a snapshot from its first byte.
    ReceiveStarted(&'a SnapshotMeta),
    /// The node discarded a received snapshot without installing it. If the transfer was
    /// incomplete, this holds the metadata and the number of bytes received.
    ReceiveDiscarded(Option<(&'a SnapshotMeta, usize)>),
    /// The node declared a transfer complete, and the bytes match no snapshot that was sent.
    ReceiveMismatched { meta: &'a SnapshotMeta, from: NodeId },

    /// The node reported success for a write that it has not applied.
    SucceededUnapplied { op: u64 },
    /// The idle node reported other voters than those in its log.
    OtherVoters { voters: &'a [NodeId], outgoing: &'a [NodeId] },
    /// The node passed work to another thread.
    ThreadUsed,

    /// An operator could not make a second plan for an interrupted recovery, for this reason.
    ReplanFailed(&'a str),
    /// A copy of the node's disk ran as a group of its own, and failed for this reason.
    ForkFailed(&'a str),
}
