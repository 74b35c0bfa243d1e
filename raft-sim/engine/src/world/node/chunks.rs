//! Chunked snapshot transfers, using the `ChunkSender` and `ChunkReceiver` of `raft-core` as a
//! driver would.
//!
//! Each chunk message is subject to network faults, and each chunk write has a disk latency. A
//! partially received snapshot survives a restart, and the next offer of that snapshot resumes it.
//! Thesis §5.1.

use raft_core::{
    Incarnation, Instant, NodeId, ReceivedSnapshot, SendFailure, SendSnapshot,
    chunk::{
        ChunkMessage, ChunkOptions, ChunkSender, ReceiverOutput, SenderOutput, SnapshotDigest,
    },
};

use crate::{
    evidence::{Evidence, messages::of_chunk},
    oracle::{Fact, Observation, coverage::Point},
    process::{Input, MessageKind, MessageLabel, Snapshot},
    schedule::strike::{Demand, Hanging},
    world::{
        Event, World,
        disk::{PartialSnapshot, latency},
        event::{Flight, LATEST_MESSAGE},
        faults::network::MessageKey,
        node::{
            snapshots::Provenance,
            transfers::{ChunkWrite, TransferEvent, TransferOutput, Transfers},
        },
        queue::Class,
    },
};

/// The key domain of the random choice of how much of a partial snapshot survives a power loss.
const CHOOSE_SURVIVING_BYTES: u64 = 0x32;
/// The tie-breaking key of the local events of a transfer.
const TIE_TRANSFER: u64 = 9;

impl World<'_> {
    /// Returns the options with which node `n` transfers snapshots in chunks, if it does.
    fn chunks_of(&self, n: usize) -> Option<ChunkOptions> {
        self.hosts[n].process.as_ref()?.origin().and(self.chunks)
    }

    /// Creates the chunk receiver of node `n` after a boot, resuming from any partial snapshot on
    /// its disk.
    pub(crate) fn begin_transfers(&mut self, n: usize) {
        let Some(options) = self.chunks_of(n) else { return };
        let host = &mut self.hosts[n];
        host.transfers = Transfers::new(options, host.boot, host.disk.part.as_ref());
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
        if !host.transfers.is_enabled() {
            return;
        }
        let Some(process) = &host.process else { return };
        let Some(origin) = process.origin() else { return };

        let commit = process.snapshot_above().unwrap_or(host.view.commit);
        let now = Instant(host.clock.local(self.watch.now));
        if host.transfers.follow_node(now, origin, host.view.term, commit) {
            self.drive_transfers(n);
        }
    }

    /// Starts sending `snapshot` in chunks. Returns `false` if this snapshot is not sent in chunks.
    pub(crate) fn send_in_chunks(
        &mut self,
        n: usize,
        id: u64,
        to: NodeId,
        Provenance { term, origin, from_disk }: Provenance,
        snapshot: &Snapshot,
    ) -> bool {
        let snapshot_id =
            self.hosts[n].process.as_ref().and_then(|process| process.snapshot_id(id));
        let Some(id) = snapshot_id else { return false };
        let Some(options) = self.chunks_of(n) else { return false };
        if snapshot.meta.lacks_data() {
            return false;
        }

        let send = SendSnapshot {
            id,
            to,
            to_incarnation: Incarnation::default(),
            term,
            origin,
            from_disk,
            meta: snapshot.meta.clone(),
        };
        self.known_snapshots.on_sent(snapshot);

        let host = &mut self.hosts[n];
        let now = Instant(host.clock.local(self.watch.now));
        let sender = ChunkSender::new(options, host.id, send, now);
        host.transfers.start_sending(id.number(), sender, snapshot.machine.encode());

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

        self.arm_transfer_timer(n);
    }

    fn execute_sender_output(&mut self, n: usize, at: usize, output: SenderOutput) {
        match output {
            SenderOutput::Read { offset, len } => {
                let host = &mut self.hosts[n];
                host.transfers.read(at, Instant(host.clock.local(self.watch.now)), offset, len);
            }
            SenderOutput::Send(message) => {
                let (id, sender) = self.hosts[n].transfers.sender(at);
                let to = sender.to();
                let confirmed = sender.confirmed();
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
        let at = host.transfers.submit(write, at);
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
            TransferEvent::Written => self.hosts[n].transfers.hold_write(),
        }

        while !self.hosts[n].condition.disk_hangs(self.watch.now)
            && self.hosts[n].transfers.release_write()
        {
            self.handle_transfer_event(n, TransferEvent::Written);
        }
        self.arm_transfer_timer(n);
        true
    }

    fn handle_transfer_event(&mut self, n: usize, transfer_event: TransferEvent) {
        let host = &mut self.hosts[n];
        let now = Instant(host.clock.local(self.watch.now));
        match transfer_event {
            TransferEvent::Written => {
                if !host.transfers.complete_write(now, host.disk.part.as_mut()) {
                    return;
                }
            }
            TransferEvent::Due => host.transfers.tick(now),
        }
        self.drive_transfers(n);
    }

    /// Schedules a tick for the earliest deadline of a transfer, or to retry the held writes.
    fn arm_transfer_timer(&mut self, n: usize) {
        let retry_at = self.watch.now.saturating_add(self.election());
        let host = &mut self.hosts[n];
        if let Some(at) = host.transfers.arm_timer(&host.clock, self.watch.now, retry_at) {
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
        let Some(target) = self.hosts.index_of(to) else { return };
        let stream = message.stream();
        let first = match &message {
            ChunkMessage::Data { offset, .. } => *offset,
            ChunkMessage::Want { offset, .. } => {
                if self.hosts[n].transfers.on_request(*offset) {
                    self.watch.see(Observation::Met { mark: Point::SnapshotResumed });
                }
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

        host.transfers.receive(now, from, message, busy);
        self.drive_transfers(n);
        true
    }

    /// Checks a completely received and durable snapshot against the one that was sent, and reports
    /// it to node `n`.
    fn on_transfer_complete(&mut self, n: usize, received: ReceivedSnapshot) {
        let ReceivedSnapshot { stage, meta, from, term, origin, from_disk } = received;
        let host = &mut self.hosts[n];
        let node = host.id;
        let part = host.disk.part.take().filter(|part| part.stage == stage);
        let Some(snapshot) =
            part.and_then(|part| self.known_snapshots.encoded_as(&meta, &part.bytes))
        else {
            self.report(n, Fact::ReceiveMismatched { meta: &meta, from });
            return;
        };

        self.watch.see(Observation::Met { mark: Point::SnapshotInChunks });
        let sender = self.hosts.index_of(from).map_or(n, usize::from);
        if !self.note_epoch_crossing(sender, n, LATEST_MESSAGE) {
            let label = MessageLabel::plain(MessageKind::SNAPSHOT, term);
            self.watch.see(Observation::Delivered { node, from, label: &label });
        }

        self.hosts[n].disk.staged.push((stage.0, snapshot));
        let input = Input::SnapshotReceived {
            stage: stage.0,
            meta: Box::new(meta),
            from,
            term,
            origin,
            from_disk,
        };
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
        host.transfers.forget_node();
    }

    /// Sets the digest and size in the metadata of `snapshot` from its encoded bytes, if node `n`
    /// uses chunked transfers.
    pub(crate) fn describe_data(&self, n: usize, snapshot: &mut Snapshot) {
        if self.chunks_of(n).is_some() {
            let bytes = snapshot.machine.encode();
            snapshot.meta.digest = SnapshotDigest::of(&bytes);
            snapshot.meta.size_bytes = bytes.len() as u64;
        }
    }
}
