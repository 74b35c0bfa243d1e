//! Tests that a node's memory usage stays within the bound that its options imply, even in
//! worst-case scenarios.
//!
//! The tests measure allocations instead of the queue lengths in the status, so they also catch
//! collections that the status does not report. Each scenario runs for thousands of rounds and then
//! for four times as many, and the peak must not grow. This is a separate test binary because it
//! installs a counting allocator.

use allocation_counter::measure;
use bytes::Bytes;
use raft_cluster::{Checks, Cluster, Contents, Disk, Server};
use raft_core::{
    AppendEntries, AppendReply, AppendResult, BootId, ClusterId, ConfigAction, ConfigChange,
    Configuration, Entries, Entry, EntryKind, Envelope, GroupId, HardState, Incarnation, Input,
    InstallMeta, Instant, LogIndex, LogPosition, Message, Node, NodeId, Options, Origin, Priority,
    Proposal, ReadLevel, ReadRequest, ReceivedSnapshot, RecoveryEpoch, Role, SnapshotMeta, StageId,
    Term, TransferRequest, VoteReply,
    chunk::{ChunkMessage, ChunkOptions, ChunkReceiver, ReceiverInput, SnapshotDigest, StreamId},
    rsm::{
        Applying, Format, Machine, Reader,
        machines::{Kv, KvCommand},
    },
};
use raft_proptest::bytes::{
    arbitrary::{self, Around},
    mutate::choices,
    source::Source,
};

const MS: u64 = 1_000_000;
const MEMBERS: u64 = 5;
const ROUNDS: u64 = 2_000;
const PAYLOAD: u64 = 200;

/// Returns options whose limits are all reached within a few hundred rounds.
fn options() -> Options {
    let mut o = Options::default();
    (o.pre_vote, o.check_quorum) = (false, false);
    (o.tail_entries_max, o.tail_bytes_max) = (512, 64 << 10);
    (o.entry_bytes_max, o.append_entries_max, o.append_bytes_max) = (4 << 10, 64, 16 << 10);
    (o.inflight_messages_max, o.inflight_bytes_max) = (8, 32 << 10);
    (o.apply_inflight_entries_max, o.apply_inflight_bytes_max) = (128, 16 << 10);
    (o.apply_queue_entries_max, o.apply_queue_bytes_max) = (256, 32 << 10);
    (o.proposals_max, o.reads_max, o.term_runs_max) = (256, 128, 1_024);
    (o.deferred_max, o.deferred_bytes_max) = (64, 16 << 10);
    (o.snapshot_entries, o.retained_entries_max) = (64, 256);
    (o.buffer_while_candidate, o.notes) = (true, true);
    o
}

/// Returns the maximum number of bytes that a node with options `o` may allocate. Each collection
/// may have up to twice the capacity that it needs.
fn bound(o: &Options) -> u64 {
    let list = |count: u64, each: u64| 2 * count * each;
    // An empty in-memory log always accepts one entry, and one append is held while it is being
    // processed.
    let log = o.tail_bytes_max + o.entry_bytes_max + o.append_bytes_max;
    let entries = list(o.tail_entries_max, size_of::<Entry>() as u64 + 16);
    let terms = list(u64::from(o.term_runs_max), 16);
    let peers = (MEMBERS + 8) * (1_024 + list(u64::from(o.inflight_messages_max), 16));
    let reads = list(u64::from(o.reads_max), 128);
    let tickets = list(o.proposals_max, 64);
    let deferred = o.deferred_bytes_max + o.entry_bytes_max + list(u64::from(o.deferred_max), 96);
    let applying = list(o.apply_inflight_entries_max, 16);
    // The final 64 KiB cover the node itself, its pending writes, one batch of outputs, snapshot
    // metadata, configurations, counters and notes.
    log + entries + terms + peers + reads + tickets + deferred + applying + (64 << 10)
}

/// A cluster of which only n1 exists. The test plays its peers.
struct World {
    cluster: Cluster,
    /// Whether the peers acknowledge every append.
    peers: bool,
    round: u64,
    accepted: u64,
}

impl World {
    fn new(options: &Options) -> Self {
        let hard = HardState::new(ClusterId(7), GroupId(3), NodeId(1), Incarnation(1));
        let voters = Configuration::new((1..=MEMBERS).map(NodeId)).unwrap();
        let disk = Disk::storing(Contents::HardStateOnly, hard);
        let mut server = Server::new(disk, voters, options.clone()).unwrap();
        (server.slow_reads, server.slow_takes, server.late_polls) = (true, true, true);
        server.next_boot = 1;
        let mut cluster = Cluster::new(Checks::Node);
        cluster.add(server);
        cluster.restart(1).unwrap();
        Self { cluster, peers: true, round: 0, accepted: 0 }
    }

    fn server(&mut self) -> &mut Server {
        &mut self.cluster.servers[0]
    }

    fn node(&self) -> &Node {
        &self.cluster.servers[0].node
    }

    /// Creates the cluster and makes n1 leader with the votes of all peers.
    fn led(options: &Options) -> Self {
        let mut world = Self::new(options);
        world.tick();
        for peer in 2..=MEMBERS {
            world.receive(
                peer,
                world.node().term().0,
                Message::VoteReply(VoteReply { granted: true }),
            );
        }
        assert_eq!(world.node().role(), Role::Leader);
        world
    }

    fn give(&mut self, input: Input) -> bool {
        let taken = self.cluster.step_only(1, input).unwrap().is_ok();
        self.accepted += u64::from(taken);
        while self.cluster.poll_one(1).unwrap() {
            self.reply_as_peers();
            // Unfinished work is the driver's memory and not the node's, so it is dropped.
            let server = self.server();
            server.disk.pending.clear();
            server.lane.clear();
            server.takes.clear();
            server.fetches.clear();
            self.cluster.parcels.clear();
        }
        self.node().check().unwrap();
        taken
    }

    fn reply_as_peers(&mut self) {
        for envelope in self.cluster.net.take(|_| true) {
            if let (true, Message::AppendEntries(append)) = (self.peers, &envelope.message) {
                let upto = append.entries.last().unwrap_or(append.previous).index;
                let reply = AppendReply {
                    round: append.round,
                    result: AppendResult::Matched { matched: upto },
                    ..AppendReply::default()
                };
                let reply =
                    envelope_from(envelope.to.0, envelope.term.0, Message::AppendReply(reply));
                let _rejected = self.cluster.step_only(1, Input::Receive(Box::new(reply))).unwrap();
            }
        }
    }

    fn receive(&mut self, from: u64, term: u64, message: Message) -> bool {
        self.give(Input::Receive(Box::new(envelope_from(from, term, message))))
    }

    fn tick(&mut self) {
        let now = self.cluster.now;
        self.cluster.now = now.max(self.node().deadline().unwrap_or(now));
        self.give(Input::Tick);
    }

    fn propose(&mut self, priority: Priority) {
        let payload = Bytes::from(vec![7; PAYLOAD as usize]);
        let proposal = Proposal { payload, priority, deadline: None, label: 0 };
        self.give(Input::ProposeWith(Box::new(proposal)));
    }

    fn read(&mut self) {
        let levels = [ReadLevel::Linearizable, ReadLevel::ThroughLog, ReadLevel::Local];
        let level = levels[self.round as usize % 3];
        self.give(Input::ReadWith(ReadRequest { level, ..ReadRequest::default() }));
    }

    /// Delivers an append from the leader n2 that matches the end of the follower's log.
    fn append(&mut self, term: u64) {
        let previous = self.node().last();
        let entry = || Entry {
            kind: EntryKind::COMMAND,
            payload: Bytes::from(vec![7; PAYLOAD as usize]),
            ..Entry::default()
        };
        let at = |n| LogPosition::new(Term(term), LogIndex(previous.index.0 + n));
        let append = AppendEntries {
            previous,
            entries: Entries::collect((1..=8).map(|n| (at(n), entry()))).unwrap(),
            commit: previous.index,
            round: self.round,
            void_transfer: 0,
        };
        self.receive(2, term, Message::AppendEntries(append));
    }
}

fn envelope_from(from: u64, term: u64, message: Message) -> Envelope {
    Envelope {
        cluster: ClusterId(7),
        group: GroupId(3),
        epoch: RecoveryEpoch::default(),
        from: NodeId(from),
        from_incarnation: Incarnation(1),
        to: NodeId(1),
        to_incarnation: Incarnation(0),
        term: Term(term),
        message,
    }
}

/// Runs `one` for `rounds` rounds and returns the peak allocation in bytes, including the
/// construction of the node.
fn peak(options: &Options, rounds: u64, start: fn(&Options) -> World, one: fn(&mut World)) -> u64 {
    let mut accepted = 0;
    let info = measure(|| {
        let mut world = start(options);
        let before = world.accepted;
        for round in 1..=rounds {
            world.round = round;
            one(&mut world);
        }
        accepted = world.accepted - before;
    });
    assert!(accepted > 0, "nothing was taken, so nothing was shown");
    assert_eq!(info.bytes_current, 0, "all of it is given back");
    info.bytes_max
}

#[track_caller]
fn stays_bounded(start: fn(&Options) -> World, one: fn(&mut World)) {
    let options = options();
    let short = peak(&options, ROUNDS, start, one);
    let long = peak(&options, 4 * ROUNDS, start, one);
    let bound = bound(&options);
    assert!(long <= bound, "{long} bytes held, {bound} stated");
    // Allow for one last capacity doubling of some collection.
    assert!(long <= short + short / 8 + 4_096, "{short} bytes at first, {long} in the long run");
}

// Scenarios with misbehaving peers.

/// Delivers a random message from a member or a non-member, with fields close to the receiver's
/// state.
fn flood(world: &mut World) {
    let bytes = choices(11, world.round, 160);
    let last = world.node().last();
    let around = Around { term: world.node().term().0, last, round: world.round, boot: 1 };
    let mut source = Source::new(&bytes);
    let message = arbitrary::message(&mut source, &around);
    let from =
        if world.round.is_multiple_of(3) { 1_000 + world.round } else { 2 + world.round % 4 };
    // Keep the term constant, because ever-increasing terms are tested separately.
    let term = world.node().term().0.max(1);
    world.receive(from, term, message);
    if world.round.is_multiple_of(16) {
        world.tick();
    }
    if world.node().halted().is_some() {
        // The message contradicted a committed entry, so continue with a new node.
        *world = World { round: world.round, accepted: world.accepted, ..World::new(&options()) };
    }
}

#[test]
fn a_follower_flooded_with_every_kind_of_message() {
    stays_bounded(World::new, flood);
}

#[test]
fn a_leader_flooded_with_every_kind_of_message() {
    stays_bounded(World::led, |world| {
        flood(world);
        if world.node().role() == Role::Leader {
            world.propose(Priority::High);
        }
    });
}

#[test]
fn strangers_without_end_that_ask_boast_and_teach_new_terms() {
    stays_bounded(World::led, |world| {
        let (term, from) = (world.node().term().0 + 1, 1_000 + world.round);
        let bytes = choices(12, world.round, 160);
        let last = LogPosition::ZERO;
        let around = Around { term, last, round: 1, boot: world.round };
        let message = arbitrary::message(&mut Source::new(&bytes), &around);
        world.receive(from, term, message);
        world.tick();
    });
}

#[test]
fn peers_that_are_dead_while_proposals_and_reads_come_for_ever() {
    stays_bounded(World::led, |world| {
        world.peers = false;
        world.propose(Priority::High);
        world.propose(Priority::Low);
        world.read();
        if world.round.is_multiple_of(8) {
            world.tick();
        }
    });
}

#[test]
fn followers_that_hear_all_and_refuse_all() {
    stays_bounded(World::led, |world| {
        world.peers = false;
        world.propose(Priority::High);
        let result = match world.round % 3 {
            0 => AppendResult::NeedSnapshot,
            1 => AppendResult::Matched { matched: LogIndex::ZERO },
            _ => AppendResult::Refused {
                previous: LogIndex(world.node().last().index.0 % 7),
                hint: LogPosition::ZERO,
            },
        };
        let reply = AppendReply { round: 1, result, ..AppendReply::default() };
        let term = world.node().term().0;
        world.receive(2 + world.round % 4, term, Message::AppendReply(reply));
        if world.round.is_multiple_of(8) {
            world.tick();
        }
    });
}

#[test]
fn elections_that_nobody_ever_answers() {
    stays_bounded(World::new, |world| {
        world.peers = false;
        world.propose(Priority::High);
        world.read();
        world.tick();
    });
}

// Scenarios with a stalled disk or state machine.

#[test]
fn a_leader_whose_disk_never_acknowledges() {
    stays_bounded(World::led, |world| {
        world.server().slow_disk = true;
        world.propose(Priority::High);
        world.propose(Priority::Low);
        world.read();
        if world.round.is_multiple_of(8) {
            world.tick();
        }
    });
}

#[test]
fn a_follower_whose_disk_never_acknowledges() {
    stays_bounded(World::new, |world| {
        world.server().slow_disk = world.round >= 3;
        world.append(1);
        world.read();
        if world.round.is_multiple_of(50) {
            // A new leader truncates the log and appends entries of a new term.
            world.append(1 + world.round / 50);
        }
    });
}

#[test]
fn a_machine_that_never_applies() {
    stays_bounded(World::led, |world| {
        world.server().slow_apply = true;
        world.propose(Priority::High);
        world.propose(Priority::Low);
        world.read();
        if world.round.is_multiple_of(8) {
            world.tick();
        }
    });
}

#[test]
fn a_driver_that_never_polls() {
    stays_bounded(World::led, |world| {
        let payload = Bytes::from(vec![7; PAYLOAD as usize]);
        let proposed = world.cluster.call(1, |node, now| node.propose(now, payload));
        world.accepted += u64::from(proposed.unwrap().is_ok());
        let _full = world.cluster.call(1, Node::read).unwrap();
        world.cluster.now = world.cluster.now.plus(MS);
        let _due = world.cluster.step_only(1, Input::Tick).unwrap();
        let ask = Message::PreVote(raft_core::PreVote {
            round: raft_core::RoundId { boot: BootId(1), number: world.round },
            campaign_term: Term(2),
            last: LogPosition::ZERO,
        });
        let from = 2 + world.round % 40;
        let _any = world
            .cluster
            .step_only(1, Input::Receive(Box::new(envelope_from(from, 1, ask))))
            .unwrap();
    });
}

// Scenarios with snapshots and operations.

/// A restored state machine must not share memory with the snapshot buffer, because one surviving
/// key would keep the whole buffer alive.
#[test]
fn a_restored_machine_holds_what_is_left_of_it() {
    let put = |kv: &mut Kv, key: u64, bytes: usize| {
        let command = KvCommand::put(key.to_string(), vec![7; bytes]);
        kv.apply(&Applying::at(LogIndex(key + 1), 0), command);
    };
    let mut kept = Kv::default();
    let info = measure(|| {
        let mut before = Kv::default();
        (0..1_000).for_each(|key| put(&mut before, key, 2_000));
        let image: Bytes = before.capture().unwrap().collect::<Vec<_>>().concat().into();
        kept.restore(1, image).unwrap();
        for key in 1..1_000 {
            kept.apply(&Applying::at(LogIndex(key), 0), KvCommand::delete(key.to_string()));
        }
    });
    assert!(info.bytes_current < 100_000, "{}", info.bytes_current);
    // Likewise, a key must not keep alive the payload of the command that first stored it.
    let info = measure(|| {
        for bytes in [100_000, 1] {
            let mut payload = Vec::new();
            Kv::write_command(&KvCommand::put("0", vec![7; bytes]), &mut payload).unwrap();
            let command = Kv::read_command(&mut Reader::new(&payload.into())).unwrap();
            kept.apply(&Applying::at(LogIndex(1), 0), command);
        }
    });
    assert!(info.bytes_current < 50_000, "{}", info.bytes_current);
}

fn meta(index: u64, size_bytes: u64) -> SnapshotMeta {
    let voters = Configuration::new((1..=MEMBERS).map(NodeId)).unwrap();
    let position = LogPosition::new(Term(1), LogIndex(index));
    let mut meta = SnapshotMeta::empty(position, voters, Options::default().settings(), 0);
    (meta.configuration_index, meta.size_bytes) = (LogIndex::ZERO, size_bytes);
    meta
}

#[test]
fn snapshots_reported_and_sent_for_ever_and_never_durable() {
    stays_bounded(World::new, |world| {
        world.server().slow_disk = true;
        let term = Term(1);
        let received = ReceivedSnapshot {
            stage: StageId(world.round),
            meta: meta(10 * world.round, 9),
            from: NodeId(2),
            term,
            origin: world.node().origin(),
        };
        world.give(Input::SnapshotReceived(Box::new(received)));
        let install =
            InstallMeta { meta: Box::new(meta(10 * world.round + 5, 0)), round: world.round };
        world.receive(2, 1, Message::InstallMeta(install));
        world.append(1);
    });
}

#[test]
fn operations_asked_for_without_end() {
    stays_bounded(World::led, |world| {
        world.peers = world.round.is_multiple_of(7);
        let node = NodeId(2 + world.round % 40);
        let incarnation = Incarnation(1);
        let action = match world.round % 4 {
            0 => ConfigAction::AddLearner { node, incarnation, witness: false },
            1 => ConfigAction::Remove { node },
            2 => ConfigAction::ReplaceVoters {
                voters: (1..=4).map(NodeId).collect(),
                explicit_leave: world.round.is_multiple_of(8),
            },
            _ => ConfigAction::LeaveJoint,
        };
        let change = ConfigChange { expect: None, action, force: true };
        world.give(Input::ChangeConfig(Box::new(change)));
        world.give(Input::TransferLeader(TransferRequest { to: None, replace: true }));
        world.give(Input::TakeSnapshot);
        world.give(Input::SkipEntry { index: LogIndex(world.round), digest: 1 });
        world.tick();
    });
}

// Scenarios with chunked snapshot transfers.

#[test]
fn a_receiver_of_chunks_holds_a_window_and_no_more() {
    let options = ChunkOptions { chunk_bytes: 1 << 10, window: 4, ..ChunkOptions::default() };
    let bound = 4 * 1_024 * 2 + (8 << 10);
    let run = |rounds: u64| {
        let info = measure(|| {
            let mut receiver = ChunkReceiver::new(options, BootId(1), 0, None);
            let stream = |n: u64| {
                let position = LogPosition::new(Term(1), LogIndex(10 + n));
                let origin = Origin::default();
                StreamId { leader: NodeId(2 + n % 3), term: Term(1), position, origin }
            };
            for round in 0..rounds {
                let (now, stream) = (Instant(round * MS), stream(round / 500));
                let meta = meta(stream.position.index.0, 1 << 30);
                let offer = ChunkMessage::Offer { stream, meta: Box::new(meta) };
                // Send chunks after a gap that is never filled, and never report any write as
                // complete.
                let offset = 1_024 * (1 + round % 64);
                let bytes = Bytes::from(vec![7; 1_024]);
                let checksum = SnapshotDigest::of_chunk(offset, &bytes);
                let data = ChunkMessage::Data { stream, offset, checksum, bytes };
                for message in [offer, data] {
                    let from = stream.leader;
                    receiver.step(now, ReceiverInput::Message { from, message });
                    while receiver.poll().is_some() {}
                }
            }
        });
        info.bytes_max
    };
    let (short, long) = (run(2_000), run(20_000));
    assert!(long <= bound && long <= short + 1_024, "{short} then {long} bytes, {bound} stated");
    assert!(long > 4 * 1_024, "{long}: the window was never full");
}
