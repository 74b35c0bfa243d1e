//! Chunked snapshot transfers, using the `ChunkSender` and `ChunkReceiver` of `raft-core` as a
//! driver would.
//!
//! Each chunk message is subject to network faults, and each chunk write has a disk latency. A
//! partially received snapshot survives a restart, and the next offer of that snapshot resumes it.
//! Thesis §5.1.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::{
    Incarnation, Instant, LogIndex, NodeId, Origin, ReceivedSnapshot, SendFailure, SendSnapshot,
    StageId, Term,
    chunk::{
        ChunkMessage, ChunkOptions, ChunkReceiver, ChunkSender, Partial, ReceiverInput,
        ReceiverOutput, SenderInput, SenderOutput, SnapshotDigest,
    },
};

use crate::{
    explain::evidence::{Evidence, messages::of_chunk},
    oracle::{Fact, Observation, coverage::Point},
    process::{Input, MessageKind, MessageLabel, Snapshot},
    schedule::{
        Fault, Schedule,
        strike::{Demand, Hanging},
    },
    units::Ns,
    world::{
        Event, World,
        disk::{PartialSnapshot, latency},
        event::{Flight, LATEST_MESSAGE},
        faults::network::MessageKey,
        queue::Class,
    },
};

/// The key domain of the random choice of how much of a partial snapshot survives a power loss.
const CHOOSE_SURVIVING_BYTES: u64 = 0x32;
/// The number of storage ids for received snapshots that are reserved for each start of a node. It
/// is more than any node uses.
const STAGES_PER_BOOT: u64 = 1 << 32;
/// The tie-breaking key of the local events of a transfer.
const TIE_TRANSFER: u64 = 9;

/// The limits of a chunked snapshot transfer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ChunkLimits {
    /// The size of a chunk.
    bytes: u32,
    /// The number of chunks that may be in flight.
    window: u32,
}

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

impl Transfers {
    /// Returns whether transfer `id` is in progress, in which case a repeated send request is
    /// ignored.
    pub(crate) fn is_sending(&self, id: u64) -> bool {
        self.sending.iter().any(|sending| sending.id == id)
    }

    /// Takes the next output of the receiver or, if it has none, of a sender.
    fn poll(&mut self) -> Option<TransferOutput> {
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
        None
    }
}

/// A write of a snapshot that a node is receiving.
#[derive(Debug)]
enum ChunkWrite {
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
enum TransferOutput {
    Receive(ReceiverOutput),
    Send(usize, SenderOutput),
}

/// Returns the limits of chunked transfers, if `schedule` uses them.
pub(crate) fn sizes(schedule: &Schedule) -> Option<ChunkLimits> {
    schedule.faults.iter().find_map(|timed| match timed.fault {
        Fault::Chunks { bytes, window } => Some(ChunkLimits { bytes, window }),
        _ => None,
    })
}

impl World<'_> {
    /// Returns whether node `n` transfers snapshots in chunks.
    pub(crate) fn uses_chunks(&self, n: usize) -> bool {
        let origin = self.hosts[n].process.as_ref().and_then(|process| process.origin());
        self.chunks.is_some() && origin.is_some()
    }

    fn chunk_options(&self) -> ChunkOptions {
        let ChunkLimits { bytes, window } = self.chunks.unwrap_or_default();
        let election = self.election();
        ChunkOptions {
            chunk_bytes: bytes.max(1),
            window: window.max(1),
            resend_ns: election.max(2) / 2,
            idle_ns: election.saturating_mul(4),
            ..ChunkOptions::default()
        }
    }

    /// Creates the chunk receiver of node `n` after a boot, resuming from any partial snapshot on
    /// its disk.
    pub(crate) fn begin_transfers(&mut self, n: usize) {
        if !self.uses_chunks(n) {
            return;
        }

        let options = self.chunk_options();
        let host = &mut self.hosts[n];
        let part = host.disk.part.as_ref().map(|part| {
            let mut digest = SnapshotDigest::new();
            digest.update(&part.bytes);
            Partial { stage: part.stage, meta: part.meta.clone(), digest }
        });

        let has_partial = part.is_some();
        let boot = raft_core::BootId(host.boot);
        let receiver = ChunkReceiver::new(options, boot, host.boot * STAGES_PER_BOOT, part);
        host.transfers =
            Transfers { receiver: Some(receiver), has_partial, ..Transfers::default() };
        self.update_transfers(n);
    }

    /// Ends the transfers of node `n` when it crashes. A power loss truncates its partial snapshot
    /// at a random length.
    pub(crate) fn end_transfers(&mut self, n: usize, power_loss: bool) {
        let host = &mut self.hosts[n];
        host.transfers = Transfers::default();
        if power_loss && let Some(part) = &mut host.disk.part {
            let key = (host.id.0 << 32) ^ host.boot;
            let surviving =
                self.fates.choose(CHOOSE_SURVIVING_BYTES, key, part.bytes.len() as u64 + 1);
            part.bytes.truncate(surviving as usize);
        }
    }

    /// Updates the chunk receiver and senders of node `n`, if its origin, its term or the index that
    /// a snapshot must exceed has changed.
    pub(crate) fn update_transfers(&mut self, n: usize) {
        let host = &mut self.hosts[n];
        let Some(receiver) = &mut host.transfers.receiver else { return };
        let Some(process) = &host.process else { return };
        let Some(origin) = process.origin() else { return };

        let term = host.view.term;
        let commit = process.snapshot_above().unwrap_or(host.view.commit);
        let known = Some(KnownState { origin, term, commit });
        if host.transfers.known == known {
            return;
        }
        host.transfers.known = known;

        let now = Instant(host.clock.local(self.watch.now));
        receiver.step(now, ReceiverInput::Known { origin, term, commit });
        for sending in &mut host.transfers.sending {
            sending.sender.step(now, SenderInput::Term(term));
        }
        self.drive_transfers(n);
    }

    /// Starts sending `snapshot` in chunks. Returns `false` if this snapshot is not sent in chunks.
    pub(crate) fn send_in_chunks(
        &mut self,
        n: usize,
        id: u64,
        to: NodeId,
        term: Term,
        origin: Origin,
        snapshot: &Snapshot,
    ) -> bool {
        let snapshot_id =
            self.hosts[n].process.as_ref().and_then(|process| process.snapshot_id(id));
        let Some(id) = snapshot_id else { return false };
        if !self.uses_chunks(n) || snapshot.meta.lacks_data() {
            return false;
        }

        let send = SendSnapshot {
            id,
            to,
            to_incarnation: Incarnation::default(),
            term,
            origin,
            meta: snapshot.meta.clone(),
        };
        let options = self.chunk_options();
        if !self.known_snapshots.iter().any(|known| known.meta == snapshot.meta) {
            self.known_snapshots.push(snapshot.clone());
        }

        let host = &mut self.hosts[n];
        let now = Instant(host.clock.local(self.watch.now));
        let sender = ChunkSender::new(options, host.id, send, now);
        let bytes = snapshot.machine.encode();
        host.transfers.sending.push(OutgoingTransfer { id: id.number(), sender, bytes });

        self.report(n, Fact::ChunkingStarted { id: id.number() });
        self.drive_transfers(n);
        true
    }

    /// Executes all outputs of the chunk receiver and senders of node `n`.
    fn drive_transfers(&mut self, n: usize) {
        while let Some(output) = self.hosts[n].transfers.poll() {
            match output {
                TransferOutput::Receive(output) => self.execute_receiver_output(n, output),
                TransferOutput::Send(at, output) => self.execute_sender_output(n, at, output),
            }
        }

        self.hosts[n].transfers.sending.retain(|sending| !sending.sender.has_ended());
        self.arm_transfer_timer(n);
    }

    fn execute_sender_output(&mut self, n: usize, at: usize, output: SenderOutput) {
        let host = &mut self.hosts[n];
        let sending = &mut host.transfers.sending[at];
        match output {
            SenderOutput::Read { offset, len } => {
                let end = offset + u64::from(len);
                let bytes = sending.bytes.slice(offset as usize..end as usize);
                let now = Instant(host.clock.local(self.watch.now));
                sending.sender.step(now, SenderInput::Read { offset, bytes });
            }
            SenderOutput::Send(message) => {
                let id = sending.id;
                let to = sending.sender.to();
                let confirmed = sending.sender.confirmed();
                self.report(n, Fact::ChunkSent { id, to, confirmed });
                self.send_chunk(n, to, message);
            }
            SenderOutput::Sent(id) => {
                self.report_sent(n, id.number());
            }
            SenderOutput::Failed(id, failure) => {
                self.report_send_failure(n, id.number(), failure == SendFailure::Overloaded);
            }
            _ => {}
        }
    }

    fn execute_receiver_output(&mut self, n: usize, output: ReceiverOutput) {
        match output {
            ReceiverOutput::Send { to, message } => self.send_chunk(n, to, message),
            ReceiverOutput::Open { stage, meta } => {
                self.report(n, Fact::ReceiveStarted(&meta));
                self.hosts[n].disk.part =
                    Some(PartialSnapshot { stage, meta: *meta, bytes: Vec::new() });
            }
            ReceiverOutput::Write { stage, offset, bytes } => {
                self.submit_chunk_write(n, ChunkWrite::Data { stage, offset, bytes });
            }
            ReceiverOutput::Finish { stage } => {
                self.submit_chunk_write(n, ChunkWrite::Finish(stage))
            }
            ReceiverOutput::Discard(stage) => {
                let part = self.hosts[n].disk.part.take_if(|part| part.stage == stage);
                let part = part.as_ref().map(|part| (&part.meta, part.bytes.len()));
                self.report(n, Fact::ReceiveDiscarded(part));
            }
            ReceiverOutput::Received(received) => self.on_transfer_complete(n, *received),
            _ => {}
        }
    }

    /// Submits a chunk write to the disk of node `n`. Chunk writes complete in order.
    fn submit_chunk_write(&mut self, n: usize, write: ChunkWrite) {
        let host = &mut self.hosts[n];
        let op = host.disk.identify(host.id.0, host.boot, latency::SNAPSHOT, 0, 0);
        let at = self.watch.now.saturating_add(self.disk_time(&op));

        let host = &mut self.hosts[n];
        let at = at.max(host.transfers.written_at.saturating_add(1));
        host.transfers.written_at = at;
        host.transfers.writes.push_back(write);
        let event = Event::Transfer {
            node: n as u8,
            boot: host.boot,
            transfer_event: TransferEvent::Written,
        };
        self.push(at, Class::Storage, n as u64, TIE_TRANSFER, event);
    }

    /// Handles a completed chunk write or an expired transfer timer on node `n`. Returns whether
    /// the event was processed now.
    pub(crate) fn on_transfer_event(
        &mut self,
        n: usize,
        boot: u64,
        transfer_event: TransferEvent,
    ) -> bool {
        if !self.is_current_boot(n, boot) {
            return false;
        }
        if let Some(at) = self.paused_until(n) {
            let event = Event::Transfer { node: n as u8, boot, transfer_event };
            self.push(at, Class::Storage, n as u64, TIE_TRANSFER, event);
            return false;
        }
        if self.strict.demands(Demand::Reasons) {
            return self.on_transfer_event_in_order(n, transfer_event);
        }

        // Unless the schedule enables the stricter checks, a hanging disk also delays the transfer
        // timers.
        let event = Event::Transfer { node: n as u8, boot, transfer_event };
        let Some(Event::Transfer { transfer_event, .. }) =
            self.defer_if_hanging(n, Hanging::Disk, event)
        else {
            return false;
        };

        self.begin("piece", n);
        self.handle_transfer_event(n, transfer_event);
        true
    }

    /// Handles a transfer event such that a hanging disk delays chunk writes, in order, but not
    /// timers.
    fn on_transfer_event_in_order(&mut self, n: usize, transfer_event: TransferEvent) -> bool {
        self.begin("piece", n);
        match transfer_event {
            TransferEvent::Due => self.handle_transfer_event(n, transfer_event),
            TransferEvent::Written => self.hosts[n].transfers.held += 1,
        }

        while !self.hosts[n].condition.disk_hangs(self.watch.now)
            && self.hosts[n].transfers.held > 0
        {
            self.hosts[n].transfers.held -= 1;
            self.handle_transfer_event(n, TransferEvent::Written);
        }
        self.arm_transfer_timer(n);
        true
    }

    fn handle_transfer_event(&mut self, n: usize, transfer_event: TransferEvent) {
        let host = &mut self.hosts[n];
        let now = Instant(host.clock.local(self.watch.now));
        let input = match transfer_event {
            TransferEvent::Written => match host.transfers.writes.pop_front() {
                Some(ChunkWrite::Data { stage, offset, bytes }) => {
                    let part = host.disk.part.as_mut().filter(|part| part.stage == stage);
                    let Some(part) = part else { return };
                    part.bytes.truncate(offset as usize);
                    part.bytes.extend_from_slice(&bytes);
                    ReceiverInput::Written { stage, upto: part.bytes.len() as u64 }
                }
                Some(ChunkWrite::Finish(stage)) => ReceiverInput::Finished { stage },
                None => return,
            },
            TransferEvent::Due => {
                host.transfers.wakes_at = None;
                for sending in &mut host.transfers.sending {
                    sending.sender.step(now, SenderInput::Tick);
                }
                ReceiverInput::Tick
            }
        };

        if let Some(receiver) = &mut host.transfers.receiver {
            receiver.step(now, input);
        }
        self.drive_transfers(n);
    }

    /// Schedules a tick for the earliest deadline of a transfer, or to retry the held writes.
    fn arm_transfer_timer(&mut self, n: usize) {
        let retry_at = self.watch.now.saturating_add(self.election());
        let host = &mut self.hosts[n];
        let Transfers { receiver, sending, wakes_at, held, .. } = &mut host.transfers;
        let sending = sending.iter().filter_map(|sending| sending.sender.deadline());
        let receiver = receiver.iter().filter_map(ChunkReceiver::deadline);
        let due = sending.chain(receiver).min().map(|due| host.clock.world(due.0));
        let retry = (*held > 0).then_some(retry_at);
        let Some(at) = due.into_iter().chain(retry).min() else { return };

        let at = at.max(self.watch.now + 1);
        if wakes_at.is_none_or(|before| at < before) {
            *wakes_at = Some(at);
            let event = Event::Transfer {
                node: n as u8,
                boot: host.boot,
                transfer_event: TransferEvent::Due,
            };
            self.push(at, Class::Timer, n as u64, TIE_TRANSFER, event);
        }
    }

    /// Sends a message of a chunked transfer from node `n` to node `to`.
    fn send_chunk(&mut self, n: usize, to: NodeId, message: ChunkMessage) {
        let Some(target) = self.host_index(to) else { return };
        let stream = message.stream();
        let first = match &message {
            ChunkMessage::Data { offset, .. } => *offset,
            ChunkMessage::Want { offset, .. } => {
                self.note_resumed(n, *offset);
                *offset
            }
            _ => 0,
        };
        let key = MessageKey {
            kind: MessageKind::CHUNK,
            term: stream.term,
            first,
            last: stream.position.index.0,
        };

        self.watch.record_evidence(|| {
            [Evidence::Sent { n: self.hosts[n].id.0, peer: to.0, message: of_chunk(&message) }]
        });
        let bytes = if let ChunkMessage::Data { bytes, .. } = &message { bytes.len() } else { 0 };
        self.post(n, target, key, bytes as u64, message, Event::chunk);
    }

    /// Records coverage if the receiver of node `n` resumes, at `offset`, a partial snapshot from
    /// an earlier boot.
    fn note_resumed(&mut self, n: usize, offset: u64) {
        let had_partial = core::mem::take(&mut self.hosts[n].transfers.has_partial);
        if had_partial && offset > 0 {
            self.watch.see(Observation::Met { mark: Point::SnapshotResumed });
        }
    }

    /// Delivers a message of a chunked transfer. Returns whether a running node received it.
    pub(crate) fn on_chunk(&mut self, flight: Flight<ChunkMessage>) -> bool {
        let Some(flight) = self.arrives(flight, Event::chunk) else { return false };
        let n = usize::from(flight.to);
        self.begin("chunk", n);
        self.watch.digest.word(flight.digest_word());

        let busy =
            matches!(flight.message, ChunkMessage::Offer { .. }) && self.is_busy(n, flight.number);
        let host = &mut self.hosts[n];
        let now = Instant(host.clock.local(self.watch.now));
        let from = NodeId(u64::from(flight.from) + 1);
        let message = flight.message;
        self.watch.record_evidence(|| {
            [Evidence::Received { n: host.id.0, peer: from.0, message: of_chunk(&message) }]
        });

        match message {
            ChunkMessage::Offer { .. }
            | ChunkMessage::Data { .. }
            | ChunkMessage::Cancel { .. } => {
                if let Some(receiver) = &mut host.transfers.receiver {
                    receiver.step(now, ReceiverInput::Busy(busy));
                    receiver.step(now, ReceiverInput::Message { from, message });
                }
            }
            reply => {
                let sending = host.transfers.sending.iter_mut();
                for sending in sending.filter(|sending| sending.sender.to() == from) {
                    sending.sender.step(now, SenderInput::Message(reply.clone()));
                }
            }
        }

        self.drive_transfers(n);
        true
    }

    /// Checks a completely received and durable snapshot against the one that was sent, and reports
    /// it to node `n`.
    fn on_transfer_complete(&mut self, n: usize, received: ReceivedSnapshot) {
        let ReceivedSnapshot { stage, meta, from, term, origin } = received;
        let host = &mut self.hosts[n];
        let node = host.id;
        let part = host.disk.part.take().filter(|part| part.stage == stage);
        let is_original = |known: &&Snapshot| {
            let has_same_bytes = |part: &PartialSnapshot| known.machine.encode() == part.bytes;
            known.meta == meta && part.as_ref().is_some_and(has_same_bytes)
        };
        let Some(snapshot) = self.known_snapshots.iter().find(is_original).cloned() else {
            self.report(n, Fact::ReceiveMismatched { meta: &meta, from });
            return;
        };

        self.watch.see(Observation::Met { mark: Point::SnapshotInChunks });
        let sender = self.host_index(from).map_or(n, usize::from);
        if !self.note_epoch_crossing(sender, n, LATEST_MESSAGE) {
            let label = MessageLabel::plain(MessageKind::SNAPSHOT, term);
            self.watch.see(Observation::Delivered { node, from, label: &label });
        }

        self.hosts[n].disk.staged.push((stage.0, snapshot));
        let input =
            Input::SnapshotReceived { stage: stage.0, meta: Box::new(meta), from, term, origin };
        let rejected = self.step(n, input, None);
        if rejected {
            self.discard_stage(n, stage.0);
            self.update_transfers(n);
        }
    }

    /// Discards a received snapshot that node `n` will not install, and makes sure that its chunk
    /// receiver is updated with the node's state again.
    pub(crate) fn discard_stage(&mut self, n: usize, stage: u64) {
        let host = &mut self.hosts[n];
        host.disk.unstage(stage);
        host.transfers.known = None;
    }

    /// Sets the digest and size in the metadata of `snapshot` from its encoded bytes, if node `n`
    /// uses chunked transfers.
    pub(crate) fn describe_data(&self, n: usize, snapshot: &mut Snapshot) {
        if self.uses_chunks(n) {
            let bytes = snapshot.machine.encode();
            snapshot.meta.digest = SnapshotDigest::of(&bytes);
            snapshot.meta.size_bytes = bytes.len() as u64;
        }
    }
}
