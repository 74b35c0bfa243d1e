//! The state of one node's chunked snapshot transfers: its receiver, its senders and its writes.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::{
    Instant, LogIndex, NodeId, Origin, StageId, Term,
    chunk::{
        ChunkMessage, ChunkOptions, ChunkReceiver, ChunkSender, Partial, ReceiverInput,
        ReceiverOutput, SenderInput, SenderOutput, SnapshotDigest,
    },
};

use crate::{
    schedule::{Fault, Schedule},
    units::Ns,
    world::{clock::Clock, disk::PartialSnapshot},
};

/// The number of storage ids for received snapshots that are reserved for each start of a node. It
/// is more than any node uses.
const STAGES_PER_BOOT: u64 = 1 << 32;

/// A chunked snapshot transfer that a node is sending.
#[derive(Debug)]
struct OutgoingTransfer {
    id: u64,
    sender: ChunkSender,
    /// The encoded snapshot.
    bytes: Bytes,
}

/// The state of a node by which its chunk receiver decides whether to accept a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KnownState {
    origin: Origin,
    term: Term,
    /// The index that a snapshot must exceed, which is normally the commit index.
    commit: LogIndex,
}

/// The chunked transfers of one node during one boot.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    receiver: Option<ChunkReceiver>,
    sending: Vec<OutgoingTransfer>,
    /// The state of the node that was last passed to the receiver.
    known: Option<KnownState>,
    /// The time of the next tick of the receiver and the senders, if one is scheduled.
    wakes_at: Option<Ns>,
    /// The time at which the last submitted chunk write completes.
    written_at: Ns,
    /// The submitted writes, which take effect in this order. A pause can reorder their events.
    writes: VecDeque<ChunkWrite>,
    /// The number of `writes` that are due, but wait for a hanging disk.
    held: usize,
    /// Whether a partial snapshot was on disk at boot, and no chunk has been requested since.
    has_partial: bool,
}

/// A write of a snapshot that a node is receiving.
#[derive(Debug)]
pub(super) enum ChunkWrite {
    /// Stores one chunk.
    Data { stage: StageId, offset: u64, bytes: Bytes },
    /// Makes the whole snapshot durable.
    Finish(StageId),
}

/// A local event that a node's driver waits for during a chunked transfer.
#[derive(Debug)]
pub(crate) enum TransferEvent {
    /// The oldest submitted write has completed.
    Written,
    /// A timer of the receiver or of a sender has expired.
    Due,
}

/// An output of the receiver, or of the sender with the given index.
pub(super) enum TransferOutput {
    Receive(ReceiverOutput),
    Send(usize, SenderOutput),
}

impl Transfers {
    /// Returns whether transfer `id` is in progress, in which case a repeated send request is
    /// ignored.
    pub(crate) fn is_sending(&self, id: u64) -> bool {
        self.sending.iter().any(|sending| sending.id == id)
    }

    /// Takes the next output of the receiver or, if it has none, of a sender. Drops the senders that
    /// have ended once no output is left.
    pub(super) fn poll(&mut self) -> Option<TransferOutput> {
        if let Some(receiver) = &mut self.receiver
            && let Some(output) = receiver.poll()
        {
            return Some(TransferOutput::Receive(output));
        }

        for (at, sending) in self.sending.iter_mut().enumerate() {
            if let Some(output) = sending.sender.poll() {
                return Some(TransferOutput::Send(at, output));
            }
        }

        self.sending.retain(|sending| !sending.sender.has_ended());
        None
    }

    /// Creates the receiver for the node's start number `boot`, which resumes the partial snapshot
    /// `part` on its disk.
    pub(super) fn new(options: ChunkOptions, boot: u64, part: Option<&PartialSnapshot>) -> Self {
        let part = part.map(|part| {
            let mut digest = SnapshotDigest::new();
            digest.update(&part.bytes);
            Partial { stage: part.stage, meta: part.meta.clone(), digest }
        });

        let has_partial = part.is_some();
        let receiver =
            ChunkReceiver::new(options, raft_core::BootId(boot), boot * STAGES_PER_BOOT, part);
        Self { receiver: Some(receiver), has_partial, ..Self::default() }
    }

    /// Returns whether the node is running and transfers snapshots in chunks.
    pub(super) const fn is_enabled(&self) -> bool {
        self.receiver.is_some()
    }

    /// Passes the state of the node to the receiver and the senders, if the state has changed. Returns
    /// whether it has. A snapshot must exceed the index `commit`.
    pub(super) fn follow_node(
        &mut self,
        now: Instant,
        origin: Origin,
        term: Term,
        commit: LogIndex,
    ) -> bool {
        let Some(receiver) = &mut self.receiver else { return false };
        let known = Some(KnownState { origin, term, commit });
        if self.known == known {
            return false;
        }
        self.known = known;

        receiver.step(now, ReceiverInput::Known { origin, term, commit });
        for sending in &mut self.sending {
            sending.sender.step(now, SenderInput::Term(term));
        }
        true
    }

    /// Makes the next call of [`Transfers::follow_node`] pass the state on even if it is unchanged.
    pub(super) const fn forget_node(&mut self) {
        self.known = None;
    }

    /// Starts transfer `id`, in which `sender` sends the encoded snapshot `bytes`.
    pub(super) fn start_sending(&mut self, id: u64, sender: ChunkSender, bytes: Bytes) {
        self.sending.push(OutgoingTransfer { id, sender, bytes });
    }

    /// Returns the sender with the index `at`, and the id of its transfer.
    pub(super) fn sender(&self, at: usize) -> (u64, &ChunkSender) {
        (self.sending[at].id, &self.sending[at].sender)
    }

    /// Gives the sender with the index `at` the `len` bytes of its snapshot from `offset` on.
    pub(super) fn read(&mut self, at: usize, now: Instant, offset: u64, len: u32) {
        let sending = &mut self.sending[at];
        let end = offset + u64::from(len);
        let bytes = sending.bytes.slice(offset as usize..end as usize);
        sending.sender.step(now, SenderInput::Read { offset, bytes });
    }

    /// Passes `message` to the receiver, which rejects an offer if it is `busy`, or to the senders.
    pub(super) fn receive(
        &mut self,
        now: Instant,
        from: NodeId,
        message: ChunkMessage,
        busy: bool,
    ) {
        match message {
            ChunkMessage::Offer { .. }
            | ChunkMessage::Data { .. }
            | ChunkMessage::Cancel { .. } => {
                if let Some(receiver) = &mut self.receiver {
                    receiver.step(now, ReceiverInput::Busy(busy));
                    receiver.step(now, ReceiverInput::Message { from, message });
                }
            }
            reply => {
                let sending = self.sending.iter_mut();
                for sending in sending.filter(|sending| sending.sender.to() == from) {
                    sending.sender.step(now, SenderInput::Message(reply.clone()));
                }
            }
        }
    }

    /// Records that the receiver asks for the chunk at `offset`. Returns whether that resumes a partial
    /// snapshot from an earlier boot.
    pub(super) fn on_request(&mut self, offset: u64) -> bool {
        core::mem::take(&mut self.has_partial) && offset > 0
    }

    /// Queues `write`, and returns the time at which it completes: `at`, or after the earlier writes.
    pub(super) fn submit(&mut self, write: ChunkWrite, at: Ns) -> Ns {
        self.written_at = at.max(self.written_at.saturating_add(1));
        self.writes.push_back(write);
        self.written_at
    }

    /// Records that a write is due, but has to wait if the disk hangs.
    pub(super) const fn hold_write(&mut self) {
        self.held += 1;
    }

    /// Ends the wait of one write. Returns `false` if no write is waiting.
    pub(super) const fn release_write(&mut self) -> bool {
        if self.held == 0 {
            return false;
        }

        self.held -= 1;
        true
    }

    /// Applies the oldest write to the partial snapshot `part`, and notifies the receiver. Returns
    /// `false` if there is no write, or if its snapshot has been discarded.
    pub(super) fn complete_write(
        &mut self,
        now: Instant,
        part: Option<&mut PartialSnapshot>,
    ) -> bool {
        let input = match self.writes.pop_front() {
            Some(ChunkWrite::Data { stage, offset, bytes }) => {
                let Some(part) = part.filter(|part| part.stage == stage) else { return false };
                part.bytes.truncate(offset as usize);
                part.bytes.extend_from_slice(&bytes);
                ReceiverInput::Written { stage, upto: part.bytes.len() as u64 }
            }
            Some(ChunkWrite::Finish(stage)) => ReceiverInput::Finished { stage },
            None => return false,
        };

        if let Some(receiver) = &mut self.receiver {
            receiver.step(now, input);
        }
        true
    }

    /// Ticks the senders and the receiver, because their timer has fired.
    pub(super) fn tick(&mut self, now: Instant) {
        self.wakes_at = None;
        for sending in &mut self.sending {
            sending.sender.step(now, SenderInput::Tick);
        }
        if let Some(receiver) = &mut self.receiver {
            receiver.step(now, ReceiverInput::Tick);
        }
    }

    /// Returns the time of a new timer event, if the earliest deadline needs one. Writes that wait for
    /// the disk are retried at `retry_at`.
    pub(super) fn arm_timer(&mut self, clock: &Clock, now: Ns, retry_at: Ns) -> Option<Ns> {
        let sending = self.sending.iter().filter_map(|sending| sending.sender.deadline());
        let receiver = self.receiver.iter().filter_map(ChunkReceiver::deadline);
        let due = sending.chain(receiver).min().map(|due| clock.world(due.0));
        let retry = (self.held > 0).then_some(retry_at);

        let at = due.into_iter().chain(retry).min()?.max(now + 1);
        if self.wakes_at.is_some_and(|armed| armed <= at) {
            return None;
        }
        self.wakes_at = Some(at);
        self.wakes_at
    }
}

/// Returns the options of chunked transfers, if `schedule` uses them.
pub(crate) fn chunk_options(schedule: &Schedule) -> Option<ChunkOptions> {
    let election = schedule.plan.knobs.election_ns.max(1);
    schedule.faults.iter().find_map(|timed| {
        let Fault::Chunks { bytes, window } = timed.fault else { return None };
        Some(ChunkOptions {
            chunk_bytes: bytes.max(1),
            window: window.max(1),
            resend_ns: election.max(2) / 2,
            idle_ns: election.saturating_mul(4),
            ..ChunkOptions::default()
        })
    })
}
