//! The events in the simulator's queue.
//!
//! An event identifies its node and the boot, write or attempt that it belongs to, so that an
//! outdated event can be recognised and dropped.

use raft_core::{Term, chunk::ChunkMessage};

use super::node::{snapshots::SnapshotTransfer, transfers::TransferEvent};
use crate::{
    process::{Snapshot, erased::AnyMessage},
    units::Ns,
    world::clients::history::{Request, Response},
};

/// The tie-breaking keys of the simulator's own events. Changing one changes the order of
/// simultaneous events, and with it the digests of runs.
pub(super) mod tie {
    pub(crate) const FAULT: u64 = 1 << 32;
    pub(crate) const PARTITION_END: u64 = 2 << 32;
    pub(crate) const OPERATOR: u64 = 3 << 32;
    pub(crate) const RECOVERY: u64 = 4 << 32;
    pub(crate) const BOOTSTRAP: u64 = 5 << 32;
    pub(crate) const ISOLATION_END: u64 = 6 << 32;
    pub(crate) const INSPECTION: u64 = 7 << 32;
    pub(crate) const SURVEY: u64 = 8 << 32;
}

/// A sequence number above that of every message of the run. A message with this number counts as
/// sent after every partition and recovery so far.
pub(super) const LATEST_MESSAGE: u64 = u64::MAX;

/// Returns a number that identifies the directed link between two host indexes.
pub(super) fn link_number(from: u8, to: u8) -> u64 {
    (u64::from(from) << 8) | u64::from(to)
}

/// A message in flight between two nodes.
#[derive(Clone, Debug)]
pub(crate) struct Flight<M> {
    /// The host index of the sender.
    pub(crate) from: u8,
    /// The host index of the receiver.
    pub(crate) to: u8,
    /// Whether this is a duplicate injected by the network.
    pub(crate) copy: bool,
    /// Whether a clogged link is holding the message, so that it counts towards that link's
    /// capacity.
    pub(crate) held: bool,
    /// The boot number of the sender when it sent the message.
    pub(crate) boot: u64,
    /// The sender's term.
    pub(crate) term: Term,
    /// The sequence number of the message among all messages of the run.
    pub(crate) number: u64,
    /// The message itself.
    pub(crate) message: M,
}

impl<M> Flight<M> {
    /// Returns a number that identifies the directed link from the sender to the receiver.
    pub(crate) fn link(&self) -> u64 {
        link_number(self.from, self.to)
    }

    /// Returns the word that represents the arrival of this message in the run digest.
    pub(crate) fn digest_word(&self) -> u64 {
        (self.link() << 8) | u64::from(self.copy)
    }
}

/// An event in the simulator's queue. Large payloads are boxed, because events are moved often.
#[derive(Debug)]
pub(crate) enum Event {
    /// A message arrives at a node.
    Deliver(Flight<AnyMessage>),
    /// A node's timer fires, unless a newer timer has replaced it.
    Timer { node: u8, generation: u32 },
    /// A write completes on a node's disk.
    WriteDone { node: u8, boot: u64, sequence: u64 },
    /// A node that was paused when a write completed is notified of the completion.
    WriteAck { node: u8, boot: u64, ack: u64 },
    /// A read of log entries from a node's disk completes.
    ReadDone { node: u8, boot: u64, id: u64, first: u64, last: u64, bytes_max: u64 },
    /// A node's state machine finishes the batch at the head of its apply queue.
    ApplyDone { node: u8, boot: u64, batch: u64 },
    /// A node boots from its disk. Unless `again_after` is 0 or the faults have ended, the node is
    /// killed that much later and stays down for `down`.
    Boot { node: u8, again_after: Ns, down: Ns },
    /// A node is killed shortly after it has restarted, or after one of its writes has failed.
    KillAgain { node: u8, boot: u64, down: Ns },
    /// The fault at index `at` of the schedule starts.
    Fault { at: u32 },
    /// The explicit step at index `at` of the schedule's exceptions is due.
    Step { at: u32 },
    /// The network partition with this number ends.
    CutEnds { number: u32 },
    /// A client wakes up to start its next operation or its next attempt.
    ClientWakes { client: u32, attempt: u64 },
    /// A client's attempt times out.
    ClientTimeout { client: u32, attempt: u64 },
    /// A client request arrives at a node.
    Request(Box<Request>),
    /// A response arrives at a client.
    Response(Box<Response>),
    /// The deadline of a phase expires.
    PhaseLimit { phase: u8 },
    /// A snapshot that a node was writing in the background completes.
    SnapshotDone { node: u8, boot: u64, id: u64, snapshot: Box<Snapshot> },
    /// A snapshot arrives at its receiver.
    SnapshotArrives(Box<SnapshotTransfer>),
    /// The sender of a snapshot learns that the transfer failed.
    TransferFailed { node: u8, boot: u64, id: u64 },
    /// The simulated operator attends to failed state machines and lost disks.
    Operator,
    /// The operator starts an unsafe recovery or, if `back` is set, the lost nodes return.
    Recovery { back: bool },
    /// The operator bootstraps the group on a node.
    Bootstrap { node: u8, boot: u64 },
    /// The operator inspects the group's health during the maintenance phase.
    Inspection,
    /// A periodic check that the group makes progress while faults are active.
    Survey,
    /// A message of a chunked snapshot transfer arrives.
    Chunk(Box<Flight<ChunkMessage>>),
    /// A disk write or timer of a chunked snapshot transfer completes on a node.
    Transfer { node: u8, boot: u64, transfer_event: TransferEvent },
}

impl Event {
    pub(super) fn chunk(flight: Flight<ChunkMessage>) -> Self {
        Self::Chunk(Box::new(flight))
    }

    /// Returns the number that represents this kind of event in run digests. These numbers must
    /// never change.
    pub(crate) const fn code(&self) -> u64 {
        match self {
            Self::Deliver(_) => 1,
            Self::Timer { .. } => 2,
            Self::WriteDone { .. } => 3,
            Self::WriteAck { .. } => 4,
            Self::ReadDone { .. } => 5,
            Self::ApplyDone { .. } => 6,
            Self::Boot { .. } => 7,
            Self::KillAgain { .. } => 8,
            Self::Fault { .. } => 9,
            Self::CutEnds { .. } => 10,
            Self::ClientWakes { .. } => 11,
            Self::ClientTimeout { .. } => 12,
            Self::Request(_) => 13,
            Self::Response(_) => 14,
            Self::PhaseLimit { .. } => 15,
            Self::SnapshotArrives(_) => 16,
            Self::TransferFailed { .. } => 17,
            Self::SnapshotDone { .. } => 18,
            Self::Operator => 19,
            Self::Recovery { .. } => 20,
            Self::Bootstrap { .. } => 21,
            Self::Inspection => 22,
            Self::Survey => 23,
            Self::Chunk(_) => 24,
            Self::Transfer { .. } => 25,
            Self::Step { .. } => 26,
        }
    }
}
