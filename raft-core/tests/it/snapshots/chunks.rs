//! Tests of chunked snapshot transfer over an unreliable network, with crashes of either side.
//!
//! Despite lost, duplicated, corrupt or reordered chunks, the receiver must report a snapshot once,
//! and only if every byte is correct. Without faults, the transfer must complete. This extends
//! thesis §5.1, in that chunks of different snapshots are never mixed.

use bytes::Bytes;
use raft_cluster::Random;
use raft_core::{
    BootId, Instant, LogIndex, LogPosition, NodeId, ReceivedSnapshot, SendFailure, SendSnapshot,
    StageId, Term,
    chunk::{
        ChunkMessage, ChunkOptions, ChunkOptionsError, ChunkReceiver, ChunkRefusal, ChunkSender,
        Partial, ReceiverInput, ReceiverOutput, SenderInput, SenderOutput, SnapshotDigest,
        StreamId,
    },
};

use crate::rig::*;

const DATA_BYTES: usize = 1_000;

fn data() -> Vec<u8> {
    (0..DATA_BYTES as u64).map(|at| (at.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8).collect()
}

fn options() -> ChunkOptions {
    ChunkOptions { chunk_bytes: 64, window: 4, resend_ns: 10 * MS, ..ChunkOptions::default() }
}

/// Returns a leader's request to send a snapshot whose contents are [`data`].
fn request(term: u64) -> SendSnapshot {
    let mut rig = Rig::with(3, crate::snapshots::setup::eager());
    rig.elect(1);
    rig.slow_parcels = true;
    for _ in 0..8 {
        rig.propose(1, "x");
        rig.deliver_among(&[1, 2]);
    }
    rig.run(100 * MS);

    let mut send = rig.at(1).sends.remove(0);
    send.term = Term(term);
    send.meta.digest = SnapshotDigest::of(&data());
    send.meta.size_bytes = DATA_BYTES as u64;
    send
}

/// A sender and a receiver, the messages in flight between them, and the receiver's disk.
struct Pair {
    sender: ChunkSender,
    receiver: ChunkReceiver,
    send: SendSnapshot,
    now: Instant,
    to_receiver: Vec<ChunkMessage>,
    to_sender: Vec<ChunkMessage>,
    /// The sender's pending reads, as offset and length.
    reads: Vec<(u64, u32)>,
    /// The receiver's pending writes, as stage, offset and bytes.
    writes: Vec<(StageId, u64, Bytes)>,
    /// Whether the receiver's store is stalled, so that `run` completes no writes.
    store_hangs: bool,
    finishes: Vec<StageId>,
    stage: Option<(StageId, Vec<u8>)>,
    staged_meta: Option<raft_core::SnapshotMeta>,
    received: Vec<ReceivedSnapshot>,
    discarded: usize,
    ended: Vec<Result<(), SendFailure>>,
    boots: u64,
    /// The total size of the writes that have reached the stage.
    written_bytes: usize,
}

impl Pair {
    fn new() -> Self {
        let now = Instant(1_000 * MS);
        let send = request(1);
        Self {
            sender: ChunkSender::new(options(), NodeId(1), send.clone(), now),
            receiver: ChunkReceiver::new(options(), BootId(1), 0, None),
            send,
            now,
            to_receiver: Vec::new(),
            to_sender: Vec::new(),
            reads: Vec::new(),
            writes: Vec::new(),
            store_hangs: false,
            finishes: Vec::new(),
            stage: None,
            staged_meta: None,
            received: Vec::new(),
            discarded: 0,
            ended: Vec::new(),
            boots: 1,
            written_bytes: 0,
        }
    }

    fn drain(&mut self) {
        self.drain_sender();
        self.drain_receiver();
    }

    fn drain_sender(&mut self) {
        while let Some(output) = self.sender.poll() {
            match output {
                SenderOutput::Read { offset, len } => self.reads.push((offset, len)),
                SenderOutput::Send(message) => self.to_receiver.push(message),
                SenderOutput::Sent(id) => {
                    assert_eq!(id, self.send.id);
                    self.ended.push(Ok(()));
                }
                SenderOutput::Failed(_, failure) => self.ended.push(Err(failure)),
                other => panic!("{other:?}"),
            }
        }
        assert!(self.reads.len() <= 4, "one window of reads");
    }

    fn drain_receiver(&mut self) {
        while let Some(output) = self.receiver.poll() {
            match output {
                ReceiverOutput::Send { to, message } => {
                    assert_eq!(to, NodeId(1));
                    self.to_sender.push(message);
                }
                ReceiverOutput::Open { stage, meta } => {
                    self.stage = Some((stage, Vec::new()));
                    self.staged_meta = Some(*meta);
                }
                ReceiverOutput::Write { stage, offset, bytes } => {
                    self.writes.push((stage, offset, bytes));
                }
                ReceiverOutput::Finish { stage } => self.finishes.push(stage),
                ReceiverOutput::Discard(stage) => {
                    let held = self.stage.take().map(|(held, _)| held);
                    assert_eq!(held, Some(stage));
                    self.writes.retain(|(of, ..)| *of != stage);
                    self.discarded += 1;
                }
                ReceiverOutput::Received(received) => {
                    let (stage, bytes) = self.stage.clone().unwrap();
                    assert_eq!(received.stage, stage);
                    assert_eq!(bytes, data(), "the staged data is complete and correct");
                    self.received.push(*received);
                }
                other => panic!("{other:?}"),
            }
        }
        assert!(self.writes.len() <= 16, "two windows of writes");
    }

    fn step_sender(&mut self, input: SenderInput) {
        self.sender.step(self.now, input);
        self.drain();
    }

    fn step_receiver(&mut self, input: ReceiverInput) {
        self.receiver.step(self.now, input);
        self.drain();
    }

    fn read_one(&mut self) {
        let (offset, len) = self.reads.remove(0);
        let bytes = Bytes::copy_from_slice(&data()[offset as usize..][..len as usize]);
        self.step_sender(SenderInput::Read { offset, bytes });
    }

    fn write_one(&mut self) {
        let (stage, offset, bytes) = self.writes.remove(0);
        let Some((held, file)) = self.stage.as_mut().filter(|(held, _)| *held == stage) else {
            return;
        };

        assert_eq!(file.len() as u64, offset, "chunks are written in order");
        file.extend_from_slice(&bytes);
        self.written_bytes += bytes.len();
        let input = ReceiverInput::Written { stage: *held, upto: file.len() as u64 };
        self.step_receiver(input);
    }

    fn deliver(&mut self, message: ChunkMessage) {
        self.step_receiver(ReceiverInput::Message { from: NodeId(1), message });
    }

    /// Delivers the sender's offer, and returns the reason for which the receiver rejects it.
    fn expect_refusal(&mut self) -> ChunkRefusal {
        self.drain();
        let offer = self.to_receiver.remove(0);
        self.deliver(offer);
        match self.to_sender.pop() {
            Some(ChunkMessage::Refuse { why, .. }) => why,
            other => panic!("expected a refusal, found {other:?}"),
        }
    }

    /// Completes all pending work and delivers all messages until the transfer ends. Time advances
    /// only when nothing else is pending.
    fn run(&mut self) {
        self.drain();
        for _ in 0..10_000 {
            if !self.reads.is_empty() {
                self.read_one();
            } else if !self.writes.is_empty() && !self.store_hangs {
                self.write_one();
            } else if let Some(stage) = self.finishes.pop() {
                self.step_receiver(ReceiverInput::Finished { stage });
            } else if !self.to_receiver.is_empty() {
                let message = self.to_receiver.remove(0);
                self.deliver(message);
            } else if !self.to_sender.is_empty() {
                let message = self.to_sender.remove(0);
                self.step_sender(SenderInput::Message(message));
            } else if let Some(at) = self.sender.deadline() {
                self.now = self.now.max(at);
                self.step_sender(SenderInput::Tick);
            } else {
                return;
            }
        }
        panic!("the transfer never ends");
    }

    /// Crashes and restarts the receiver. The last `lost` bytes that it wrote are lost.
    fn restart_receiver(&mut self, lost: usize) {
        self.boots += 1;
        self.writes.clear();
        self.finishes.clear();
        let part = self.stage.as_mut().map(|(stage, file)| {
            file.truncate(file.len().saturating_sub(lost));
            let mut digest = SnapshotDigest::new();
            digest.update(file);
            Partial { stage: *stage, meta: self.staged_meta.clone().unwrap(), digest }
        });

        let boot = BootId(self.boots);
        let stages = self.boots * 100;
        self.receiver = ChunkReceiver::new(options(), boot, stages, part);
    }
}

#[test]
fn a_snapshot_arrives_intact_and_is_reported_once() {
    let mut pair = Pair::new();
    pair.run();

    assert_eq!(pair.received.len(), 1);
    assert_eq!(pair.ended, [Ok(())]);
    let received = &pair.received[0];
    assert_eq!(received.from, NodeId(1));
    assert_eq!(received.term, Term(1));
    assert_eq!(received.meta, pair.send.meta);
    assert_eq!(pair.sender.confirmed(), 1_000);
    assert!(pair.sender.has_ended());
}

#[test]
fn a_snapshot_that_the_node_discarded_is_transferred_again() {
    // Regression test: the node discarded this snapshot because another one was waiting to be
    // written, but the receiver answered every later offer as if the snapshot had been delivered.
    let mut pair = Pair::new();
    pair.run();

    let origin = pair.send.origin;
    let known = |commit| ReceiverInput::Known { origin, term: Term(1), commit: LogIndex(commit) };
    pair.step_receiver(known(0));
    pair.stage = None;
    pair.sender = ChunkSender::new(options(), NodeId(1), pair.send.clone(), pair.now);
    pair.run();
    assert_eq!(pair.received.len(), 2);
    assert_eq!(pair.ended.len(), 2);

    pair.step_receiver(known(pair.send.meta.index().0));
    pair.sender = ChunkSender::new(options(), NodeId(1), pair.send.clone(), pair.now);
    pair.run();
    assert_eq!(pair.received.len(), 2, "a committed snapshot is not transferred again");
    assert_eq!(pair.ended.len(), 3);
}

#[test]
fn network_faults_delay_a_transfer_but_never_corrupt_it() {
    let mut completed = 0;
    let mut corrupted = 0;
    let mut crashed = 0;
    let mut resumed = 0;

    for seed in 1..=300_u64 {
        let mut random = Random::new(seed);
        let mut pair = Pair::new();
        pair.drain();
        for _ in 0..1_500 {
            match random.below(12) {
                0..4 if !pair.to_receiver.is_empty() => {
                    let at = random.below(pair.to_receiver.len() as u64) as usize;
                    let mut message = pair.to_receiver.swap_remove(at);
                    match random.below(8) {
                        0 => continue,
                        1 => pair.to_receiver.push(message.clone()),
                        2 => {
                            if let ChunkMessage::Data { bytes, .. } = &mut message {
                                let mut bad = bytes.to_vec();
                                let at = random.below(bad.len() as u64) as usize;
                                bad[at] ^= 1 << random.below(8);
                                *bytes = bad.into();
                                corrupted += 1;
                            }
                        }
                        _ => {}
                    }
                    pair.deliver(message);
                }
                4..6 if !pair.to_sender.is_empty() => {
                    let at = random.below(pair.to_sender.len() as u64) as usize;
                    let message = pair.to_sender.swap_remove(at);
                    if random.below(4) > 0 {
                        pair.step_sender(SenderInput::Message(message));
                    }
                }
                6..8 if !pair.reads.is_empty() => pair.read_one(),
                8..10 if !pair.writes.is_empty() => pair.write_one(),
                10 => {
                    pair.now = pair.now.plus(random.below(6 * MS));
                    pair.step_sender(SenderInput::Tick);
                }
                11 if random.below(40) == 0 && pair.received.is_empty() => {
                    let held = pair.stage.as_ref().map_or(0, |(_, file)| file.len());
                    pair.restart_receiver(random.below(100) as usize);
                    crashed += 1;
                    resumed += usize::from(held > 100);
                }
                _ => {}
            }
        }

        pair.run();
        assert!(pair.received.len() <= 1, "seed {seed}: the snapshot was reported twice");
        if pair.ended == [Ok(())] {
            assert_eq!(pair.received.len(), 1, "seed {seed}");
            completed += 1;
        }
    }

    assert!(completed > 200, "only {completed} transfers completed");
    assert!(corrupted > 300, "only {corrupted} chunks were corrupted");
    assert!(crashed > 50, "only {crashed} receivers crashed");
    assert!(resumed > 10, "only {resumed} transfers were resumed");
}

/// The scenario comes from another Raft implementation: NATS #6459.
#[test]
fn a_restarted_receiver_resumes_from_the_data_on_its_disk() {
    let mut pair = Pair::new();
    pair.drain();
    while pair.stage.as_ref().is_none_or(|(_, file)| file.len() < 500) {
        for message in std::mem::take(&mut pair.to_receiver) {
            pair.deliver(message);
        }
        for message in std::mem::take(&mut pair.to_sender) {
            pair.step_sender(SenderInput::Message(message));
        }
        while !pair.reads.is_empty() {
            pair.read_one();
        }
        while !pair.writes.is_empty() {
            pair.write_one();
        }
    }

    let (stage, _) = pair.stage.clone().unwrap();
    pair.restart_receiver(30);
    pair.to_sender.clear();
    pair.run();

    assert_eq!(pair.received.len(), 1);
    assert_eq!(pair.received[0].stage, stage);
    assert_eq!(pair.written_bytes, DATA_BYTES + 30, "only the lost bytes are written again");
    assert_eq!(pair.discarded, 0);
}

/// Chunks are still being written when the term ends, as is normal during a transfer. They must not
/// be lost.
#[test]
fn pending_writes_survive_a_leader_change() {
    let mut pair = Pair::new();
    pair.drain();
    while pair.writes.len() < 2 || pair.stage.as_ref().is_none_or(|(_, file)| file.len() < 500) {
        if !pair.reads.is_empty() {
            pair.read_one();
        } else if pair.writes.len() > 2 {
            pair.write_one();
        } else if !pair.to_receiver.is_empty() {
            let message = pair.to_receiver.remove(0);
            pair.deliver(message);
        } else {
            let message = pair.to_sender.remove(0);
            pair.step_sender(SenderInput::Message(message));
        }
    }

    let (stage, file) = pair.stage.clone().unwrap();
    pair.to_receiver.clear();
    pair.to_sender.clear();
    pair.reads.clear();
    let send = SendSnapshot { term: Term(2), ..pair.send.clone() };
    pair.sender = ChunkSender::new(options(), NodeId(1), send, pair.now);
    pair.drain();

    let offer = pair.to_receiver.remove(0);
    pair.deliver(offer);
    let written = pair.receiver.progress().map(|(_, written)| written);
    assert_eq!(written, Some(file.len() as u64), "the transfer resumes after the written bytes");

    pair.run();
    assert_eq!(pair.received.len(), 1);
    assert_eq!(pair.received[0].stage, stage);
    assert_eq!(pair.discarded, 0);
}

#[test]
fn bytes_of_another_snapshot_are_never_mixed_in() {
    // A later leader offers a snapshot at the same position, first with the same bytes and then
    // with different bytes.
    let mut pair = Pair::new();
    pair.drain();
    let stream = pair.sender.stream();
    let offer = pair.to_receiver.remove(0);
    pair.deliver(offer);

    let chunk = |stream, offset: usize| {
        let bytes = Bytes::copy_from_slice(&data()[offset..offset + 64]);
        let checksum = SnapshotDigest::of_chunk(offset as u64, &bytes);
        ChunkMessage::Data { stream, offset: offset as u64, checksum, bytes }
    };
    pair.deliver(chunk(stream, 0));
    pair.write_one();

    let newer = StreamId { term: Term(2), ..stream };
    let mut meta = pair.send.meta.clone();
    pair.deliver(ChunkMessage::Offer { stream: newer, meta: Box::new(meta.clone()) });
    assert_eq!(pair.receiver.progress(), Some((newer, 64)), "an identical snapshot is resumed");
    pair.deliver(chunk(stream, 64));
    assert_eq!(pair.writes.len(), 0, "a chunk of the old stream is ignored");

    meta.digest ^= 1;
    let newest = StreamId { term: Term(3), ..newer };
    pair.deliver(ChunkMessage::Offer { stream: newest, meta: Box::new(meta.clone()) });
    assert_eq!(pair.receiver.progress(), Some((newest, 0)));
    assert_eq!(pair.discarded, 1);

    // A newer leader may offer an older snapshot than the one in progress.
    let position = LogPosition::new(meta.position.term, meta.position.index.prev());
    meta.position = position;
    let lower = StreamId { term: Term(4), position, ..newest };
    pair.deliver(ChunkMessage::Offer { stream: lower, meta: Box::new(meta) });
    assert_eq!(pair.receiver.progress(), Some((lower, 0)));
    assert_eq!(pair.discarded, 2);
}

/// The scenario comes from another Raft implementation: openraft 2eccb9e1.
#[test]
fn a_late_chunk_starts_no_transfer() {
    let mut pair = Pair::new();
    pair.run();

    let stream = pair.sender.stream();
    let bytes = Bytes::copy_from_slice(&data()[960..]);
    let checksum = SnapshotDigest::of_chunk(960, &bytes);
    let late = ChunkMessage::Data { stream, offset: 960, checksum, bytes };
    pair.deliver(late.clone());
    assert_eq!(pair.to_sender.pop(), Some(ChunkMessage::Done { stream }));

    pair.restart_receiver(0);
    pair.deliver(late);
    let why = ChunkRefusal::Unknown;
    assert_eq!(pair.to_sender.pop(), Some(ChunkMessage::Refuse { stream, why }));
    assert_eq!(pair.receiver.progress(), None);
    assert_eq!(pair.writes.len(), 0);
    assert_eq!(pair.received.len(), 1);
}

#[test]
fn a_snapshot_with_the_wrong_digest_is_discarded() {
    // Every chunk has a valid checksum, but the digest of the whole snapshot does not match.
    let mut pair = Pair::new();
    pair.send.meta.digest ^= 1;
    pair.sender = ChunkSender::new(options(), NodeId(1), pair.send.clone(), pair.now);
    pair.run();
    assert_eq!(pair.received.len(), 0);
    assert_eq!(pair.discarded, 1);
    assert_eq!(pair.ended, [Err(SendFailure::Failed)]);
}

#[test]
fn a_busy_receiver_rejects_an_offer() {
    let mut pair = Pair::new();
    pair.step_receiver(ReceiverInput::Busy(true));
    assert_eq!(pair.expect_refusal(), ChunkRefusal::Overloaded);

    let stream = pair.sender.stream();
    let why = ChunkRefusal::Overloaded;
    pair.step_sender(SenderInput::Message(ChunkMessage::Refuse { stream, why }));
    assert_eq!(pair.ended, [Err(SendFailure::Overloaded)]);
}

#[test]
fn a_receiver_rejects_an_offer_from_an_older_term() {
    let mut pair = Pair::new();
    let origin = pair.send.origin;
    pair.step_receiver(ReceiverInput::Known { origin, term: Term(2), commit: LogIndex(0) });
    assert_eq!(pair.expect_refusal(), ChunkRefusal::StaleTerm);
}

#[test]
fn a_receiver_rejects_a_snapshot_that_is_too_large() {
    let mut pair = Pair::new();
    let small = ChunkOptions { size_bytes_max: 999, ..options() };
    pair.receiver = ChunkReceiver::new(small, BootId(1), 0, None);
    assert_eq!(pair.expect_refusal(), ChunkRefusal::TooLarge);
}

#[test]
fn no_data_is_transferred_if_the_receiver_has_committed_the_snapshots_index() {
    let mut pair = Pair::new();
    let origin = pair.send.origin;
    pair.step_receiver(ReceiverInput::Known { origin, term: Term(1), commit: LogIndex(9) });
    pair.run();
    assert_eq!(pair.ended, [Ok(())]);
    assert_eq!(pair.received.len(), 0);
}

#[test]
fn a_second_leader_waits_until_the_first_has_been_silent_for_the_idle_timeout() {
    let mut pair = Pair::new();
    pair.drain();
    let offer = pair.to_receiver.remove(0);
    pair.deliver(offer);

    let stream = StreamId { leader: NodeId(2), ..pair.sender.stream() };
    let meta = Box::new(pair.send.meta.clone());
    let offer = || ReceiverInput::Message {
        from: NodeId(2),
        message: ChunkMessage::Offer { stream, meta: meta.clone() },
    };

    pair.receiver.step(pair.now, offer());
    let mut last = None;
    while let Some(output) = pair.receiver.poll() {
        last = Some(output);
    }
    let message = ChunkMessage::Refuse { stream, why: ChunkRefusal::Overloaded };
    assert_eq!(last, Some(ReceiverOutput::Send { to: NodeId(2), message }));

    pair.now = pair.receiver.deadline().unwrap();
    pair.receiver.step(pair.now, ReceiverInput::Tick);
    pair.receiver.step(pair.now, offer());
    assert_eq!(pair.receiver.progress(), Some((stream, 0)));
}

#[test]
fn a_sender_fails_if_the_receiver_never_replies() {
    let mut pair = Pair::new();
    for _ in 0..11 {
        pair.now = pair.sender.deadline().unwrap();
        pair.sender.step(pair.now, SenderInput::Tick);
        pair.drain();
        pair.to_receiver.clear();
    }
    assert_eq!(pair.ended, [Err(SendFailure::Failed)]);
    assert_eq!(pair.sender.deadline(), None);
}

#[test]
fn a_sender_cancels_the_transfer_on_a_new_term_a_request_or_a_failed_read() {
    for input in [SenderInput::Term(Term(2)), SenderInput::Cancel, SenderInput::ReadFailed] {
        let mut pair = Pair::new();
        pair.drain();
        pair.step_sender(SenderInput::Term(Term(1)));
        assert!(!pair.sender.has_ended());
        pair.step_sender(input);
        assert_eq!(pair.ended, [Err(SendFailure::Failed)]);
        let stream = pair.sender.stream();
        assert_eq!(pair.to_receiver.pop(), Some(ChunkMessage::Cancel { stream }));
    }
}

#[test]
fn a_sender_fails_if_its_disk_returns_too_few_bytes() {
    let mut pair = Pair::new();
    pair.drain();
    let stream = pair.sender.stream();
    let session = 1;
    pair.step_sender(SenderInput::Message(ChunkMessage::Want { stream, session, offset: 0 }));
    pair.step_sender(SenderInput::Read { offset: 0, bytes: Bytes::from_static(b"short") });
    assert_eq!(pair.ended, [Err(SendFailure::Failed)]);
}

#[test]
fn a_sender_fails_if_the_receiver_replies_but_makes_no_progress() {
    // Either the receiver's store is stalled, or the sender's chunks exceed the receiver's limit.
    for (store_hangs, chunk_bytes) in [(true, 64), (false, 128)] {
        let mut pair = Pair::new();
        pair.store_hangs = store_hangs;
        let options = ChunkOptions { chunk_bytes, idle_ns: 100 * MS, ..options() };
        pair.sender = ChunkSender::new(options, NodeId(1), pair.send.clone(), pair.now);
        pair.run();
        assert_eq!(pair.ended, [Err(SendFailure::Failed)]);
        assert_eq!(pair.sender.confirmed(), 0);
    }
}

#[test]
fn a_new_session_at_the_same_offset_is_not_progress() {
    let mut pair = Pair::new();
    let options = ChunkOptions { idle_ns: 100 * MS, ..options() };
    let mut sender = ChunkSender::new(options, NodeId(1), pair.send.clone(), pair.now);
    for session in 0..30 {
        pair.now = pair.now.plus(options.resend_ns.max(50 * MS));
        let want = ChunkMessage::Want { stream: sender.stream(), session, offset: 0 };
        sender.step(pair.now, SenderInput::Message(want));
        while let Some(output) = sender.poll() {
            if let SenderOutput::Read { offset, len } = output {
                let bytes = Bytes::from(vec![7; len as usize]);
                sender.step(pair.now, SenderInput::Read { offset, bytes });
            }
        }
        pair.now = sender.deadline().unwrap_or(pair.now);
        sender.step(pair.now, SenderInput::Tick);
    }

    assert!(sender.has_ended());
}

#[test]
fn chunks_that_were_lost_with_their_connection_are_sent_again_at_the_next_reply() {
    let mut pair = Pair::new();
    let stream = pair.sender.stream();
    let want = |offset| SenderInput::Message(ChunkMessage::Want { stream, session: 1, offset });
    pair.step_sender(want(0));
    for (offset, len) in std::mem::take(&mut pair.reads) {
        pair.step_sender(SenderInput::Read { offset, bytes: vec![7; len as usize].into() });
    }

    // Only the first chunk has arrived before the outage.
    pair.step_sender(SenderInput::ConnectionLost);
    pair.now = pair.now.plus(3_000 * MS);
    pair.step_sender(want(64));

    assert_eq!(pair.reads, [(64, 64), (128, 64), (192, 64), (256, 64)]);
}

/// Returns a pair whose receiver has accepted the offer, and the id of the offered stream.
fn with_accepted_offer() -> (Pair, StreamId) {
    let mut pair = Pair::new();
    pair.drain();
    let stream = pair.sender.stream();
    let offer = pair.to_receiver.remove(0);
    pair.deliver(offer);
    assert_eq!(pair.receiver.progress(), Some((stream, 0)));
    (pair, stream)
}

/// Builds a chunk of `len` arbitrary bytes with a correct checksum.
fn forged_chunk(stream: StreamId, offset: u64, len: usize) -> ChunkMessage {
    let bytes = Bytes::from(vec![7; len]);
    let checksum = SnapshotDigest::of_chunk(offset, &bytes);
    ChunkMessage::Data { stream, offset, checksum, bytes }
}

#[test]
fn invalid_chunks_change_nothing() {
    let (mut pair, stream) = with_accepted_offer();
    let assert_ignored = |pair: &mut Pair, case: &str, offset: u64, len: usize| {
        // Advance the clock, so that even a restart of the idle timer changes the receiver.
        pair.now = pair.now.plus(MS);
        let before = pair.receiver.clone();
        pair.deliver(forged_chunk(stream, offset, len));
        assert_eq!(pair.receiver, before, "{case}");
    };

    assert_ignored(&mut pair, "an empty chunk", 0, 0);
    assert_ignored(&mut pair, "a chunk longer than `chunk_bytes`", 0, 65);
    assert_ignored(&mut pair, "a chunk more than two windows ahead", 640, 64);
    assert_ignored(&mut pair, "a chunk whose end overflows", u64::MAX, 10);
    assert_ignored(&mut pair, "a chunk that ends at the maximum offset", u64::MAX - 3, 3);

    // With 512 bytes written, two windows reach offset 1,024, which is past the snapshot's end.
    for offset in (0..512).step_by(64) {
        pair.deliver(forged_chunk(stream, offset, 64));
        pair.write_one();
    }
    assert_eq!(pair.receiver.progress(), Some((stream, 512)));
    assert_ignored(&mut pair, "a chunk that ends after the snapshot", 990, 20);
}

#[test]
fn a_node_cannot_cancel_the_stream_of_another_leader() {
    let (mut pair, stream) = with_accepted_offer();
    let stream_of_n3 = StreamId { leader: NodeId(3), ..stream };
    let before = pair.receiver.clone();

    for (from, stream) in [(3, stream), (3, stream_of_n3), (1, stream_of_n3)] {
        let message = ChunkMessage::Cancel { stream };
        pair.step_receiver(ReceiverInput::Message { from: NodeId(from), message });
        assert_eq!(pair.receiver, before, "n{from} cancels {stream:?}");
    }

    pair.deliver(ChunkMessage::Cancel { stream });
    assert_eq!(pair.receiver.progress(), None, "the sender itself can cancel");
}

#[test]
fn at_most_one_window_of_chunks_is_buffered_after_a_gap() {
    let (mut pair, stream) = with_accepted_offer();
    for offset in 1..200 {
        pair.deliver(forged_chunk(stream, offset, 1));
    }
    assert_eq!(pair.writes.len(), 0, "chunks that follow a gap are not written");

    // Filling the gap writes every buffered chunk, which shows that the receiver kept only four.
    pair.deliver(forged_chunk(stream, 0, 1));
    let offsets: Vec<u64> = pair.writes.iter().map(|(_, offset, _)| *offset).collect();
    assert_eq!(offsets, [0, 1, 2, 3, 4]);
}

#[test]
fn limits_are_checked() {
    assert_eq!(ChunkOptions::default().validate(), Ok(()));
    let none = ChunkOptions { window: 0, ..ChunkOptions::default() };
    assert_eq!(none.validate(), Err(ChunkOptionsError::Zero("window")));
}

/// Transfers the snapshot over an ordered link that needs three resend timeouts for each chunk, and
/// loses the chunks whose numbers are in `lost`. Returns how many chunks were sent.
fn chunks_sent_over_a_slow_link(write_ns: u64, lost: &[usize]) -> usize {
    let mut pair = Pair::new();
    let mut link = std::collections::VecDeque::new();
    let mut free_at = pair.now;
    let mut written_at = None;
    let mut sent = 0;

    pair.drain();
    while pair.ended.is_empty() {
        for message in std::mem::take(&mut pair.to_receiver) {
            let is_chunk = matches!(message, ChunkMessage::Data { .. });
            sent += usize::from(is_chunk);
            free_at = Instant(free_at.max(pair.now).0 + if is_chunk { 30 * MS } else { 0 });
            if !(is_chunk && lost.contains(&sent)) {
                link.push_back((free_at, message));
            }
        }
        if !pair.writes.is_empty() {
            written_at.get_or_insert(Instant(pair.now.0 + write_ns));
        }

        if !pair.reads.is_empty() {
            pair.read_one();
        } else if let Some(stage) = pair.finishes.pop() {
            pair.step_receiver(ReceiverInput::Finished { stage });
        } else if !pair.to_sender.is_empty() {
            let message = pair.to_sender.remove(0);
            pair.step_sender(SenderInput::Message(message));
        } else if written_at.take_if(|at| *at <= pair.now).is_some() {
            pair.write_one();
        } else if let Some((_, message)) = link.pop_front_if(|(at, _)| *at <= pair.now) {
            pair.deliver(message);
        } else {
            let due = [pair.sender.deadline(), written_at, link.front().map(|(at, _)| *at)];
            pair.now = due.into_iter().flatten().min().unwrap();
            pair.step_sender(SenderInput::Tick);
        }
    }

    assert_eq!(pair.ended, [Ok(())]);
    sent
}

#[test]
fn a_slow_link_carries_one_extra_window_for_each_lost_chunk() {
    for write_ns in [0, 5 * MS] {
        for lost in [&[][..], &[1], &[6], &[3, 14]] {
            let sent = chunks_sent_over_a_slow_link(write_ns, lost);
            let needed = DATA_BYTES.div_ceil(64) + 4 * lost.len();
            assert!(sent <= needed, "{sent} chunks with {lost:?} lost and writes of {write_ns} ns");
        }
    }
}
