//! Tests that a node's memory usage stays within the bound that its options imply, even in
//! worst-case scenarios.
//!
//! The tests measure allocations instead of the queue lengths in the status, so they also catch
//! collections that the status does not report. Most scenarios run for thousands of rounds and then
//! for four times as many, and the peak must not grow.

use allocation_counter::measure;
use bytes::Bytes;
use raft_cluster::{Checks, Cluster, Contents, Disk, Server};
use raft_core::{
    AppendEntries, AppendReply, AppendResult, BootId, ClusterId, ConfigAction, ConfigChange,
    Configuration, DiskId, Entries, Entry, EntryKind, Envelope, GroupId, HardState, Incarnation,
    Input, InstallMeta, Instant, LogIndex, LogPosition, Message, Node, NodeId, Options, Origin,
    Priority, Proposal, ReadLevel, ReadRequest, ReceivedSnapshot, RecoveryEpoch, Role,
    SnapshotMeta, StageId, Term, TransferRequest, VoteReply,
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
    let mut options = Options::default();
    options.pre_vote = false;
    options.check_quorum = false;
    options.buffer_while_candidate = true;
    options.notes = true;

    options.tail_entries_max = 512;
    options.tail_bytes_max = 64 << 10;
    options.term_runs_max = 1_024;
    options.snapshot_entries = 64;
    options.retained_entries_max = 256;

    options.entry_bytes_max = 4 << 10;
    options.append_entries_max = 64;
    options.append_bytes_max = 16 << 10;
    options.inflight_messages_max = 8;
    options.inflight_bytes_max = 32 << 10;

    options.apply_inflight_entries_max = 128;
    options.apply_inflight_bytes_max = 16 << 10;
    options.apply_queue_entries_max = 256;
    options.apply_queue_bytes_max = 32 << 10;

    options.proposals_max = 256;
    options.reads_max = 128;
    options.deferred_max = 64;
    options.deferred_bytes_max = 16 << 10;
    options
}

/// Returns the maximum number of bytes that a node with `options` may allocate. Each collection
/// may have up to twice the capacity that it needs.
fn bound(options: &Options) -> u64 {
    let list = |count: u64, item_bytes: u64| 2 * count * item_bytes;

    // An empty in-memory log always accepts one entry, and one append is held while it is being
    // processed.
    let log = options.tail_bytes_max + options.entry_bytes_max + options.append_bytes_max;
    let entries = list(options.tail_entries_max, size_of::<Entry>() as u64 + 16);
    let terms = list(u64::from(options.term_runs_max), 16);
    let peers = (MEMBERS + 8) * (1_024 + list(u64::from(options.inflight_messages_max), 16));
    let reads = list(u64::from(options.reads_max), 128);
    let tickets = list(options.proposals_max, 64);
    let deferred = options.deferred_bytes_max
        + options.entry_bytes_max
        + list(u64::from(options.deferred_max), 96);
    let applying = list(options.apply_inflight_entries_max, 16);

    // The final 64 KiB cover the node itself, its pending writes, one batch of outputs, snapshot
    // metadata, configurations, counters and notes.
    log + entries + terms + peers + reads + tickets + deferred + applying + (64 << 10)
}

/// A cluster of which only n1 exists. The test plays its peers.
struct World {
    cluster: Cluster,
    /// Whether the peers acknowledge every append.
    peers_acknowledge: bool,
    round: u64,
    accepted: u64,
}

impl World {
    fn new(options: &Options) -> Self {
        let hard_state = HardState::new(ClusterId(7), GroupId(3), NodeId(1), Incarnation(1));
        let voters = Configuration::new((1..=MEMBERS).map(NodeId)).unwrap();
        let disk = Disk::storing(Contents::HardStateOnly, hard_state);
        let mut server = Server::new(disk, voters, options.clone()).unwrap();
        server.slow_reads = true;
        server.slow_takes = true;
        server.late_polls = true;
        server.next_boot = 1;

        let mut cluster = Cluster::new(Checks::Node);
        cluster.add(server);
        cluster.restart(1).unwrap();
        Self { cluster, peers_acknowledge: true, round: 0, accepted: 0 }
    }

    fn server(&mut self) -> &mut Server {
        &mut self.cluster.servers[0]
    }

    fn node(&self) -> &Node {
        &self.cluster.servers[0].node
    }

    /// Creates the cluster and makes n1 leader with the votes of all peers.
    fn with_leader(options: &Options) -> Self {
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

    fn step(&mut self, input: Input) -> bool {
        let is_accepted = self.cluster.step_only(1, input).unwrap().is_ok();
        self.accepted += u64::from(is_accepted);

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
        is_accepted
    }

    fn reply_as_peers(&mut self) {
        for envelope in self.cluster.net.take(|_| true) {
            if self.peers_acknowledge
                && let Message::AppendEntries(append) = &envelope.message
            {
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
        self.step(Input::Receive(Box::new(envelope_from(from, term, message))))
    }

    fn tick(&mut self) {
        let now = self.cluster.now;
        self.cluster.now = now.max(self.node().deadline().unwrap_or(now));
        self.step(Input::Tick);
    }

    fn propose(&mut self, priority: Priority) {
        let payload = Bytes::from(vec![7; PAYLOAD as usize]);
        let proposal = Proposal { payload, priority, deadline: None, label: 0 };
        self.step(Input::ProposeWith(Box::new(proposal)));
    }

    fn read(&mut self) {
        let levels = [ReadLevel::Linearizable, ReadLevel::ThroughLog, ReadLevel::Local];
        let level = levels[self.round as usize % 3];
        self.step(Input::ReadWith(ReadRequest { level, ..ReadRequest::default() }));
    }

    /// Delivers an append from the leader n2 that matches the end of the follower's log, and
    /// returns whether the follower accepted the message.
    fn append(&mut self, term: u64) -> bool {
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
        self.receive(2, term, Message::AppendEntries(append))
    }
}

fn envelope_from(from: u64, term: u64, message: Message) -> Envelope {
    Envelope {
        cluster: ClusterId(7),
        group: GroupId(3),
        epoch: RecoveryEpoch::default(),
        from: NodeId(from),
        from_incarnation: Incarnation(1),
        from_disk: DiskId::NONE,
        to: NodeId(1),
        to_incarnation: Incarnation(0),
        term: Term(term),
        message,
    }
}

/// Calls `play_round` `rounds` times and returns the peak allocation in bytes, including the
/// construction of the node.
fn peak(
    options: &Options,
    rounds: u64,
    start: fn(&Options) -> World,
    play_round: fn(&mut World),
) -> u64 {
    let mut accepted = 0;
    let info = measure(|| {
        let mut world = start(options);
        let before = world.accepted;
        for round in 1..=rounds {
            world.round = round;
            play_round(&mut world);
        }
        accepted = world.accepted - before;
    });

    assert!(accepted > 0, "the node accepted no input, so the scenario proves nothing");
    assert_eq!(info.bytes_current, 0, "memory was leaked");
    info.bytes_max
}

#[track_caller]
fn assert_bounded(start: fn(&Options) -> World, play_round: fn(&mut World)) {
    let options = options();
    let short = peak(&options, ROUNDS, start, play_round);
    let long = peak(&options, 4 * ROUNDS, start, play_round);

    let bound = bound(&options);
    assert!(long <= bound, "the peak is {long} bytes, expected at most {bound}");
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
    assert_bounded(World::new, flood);
}

#[test]
fn a_leader_flooded_with_every_kind_of_message() {
    assert_bounded(World::with_leader, |world| {
        flood(world);
        if world.node().role() == Role::Leader {
            world.propose(Priority::High);
        }
    });
}

#[test]
fn messages_from_ever_new_senders_with_rising_terms() {
    assert_bounded(World::with_leader, |world| {
        let term = world.node().term().0 + 1;
        let from = 1_000 + world.round;
        let bytes = choices(12, world.round, 160);
        let last = LogPosition::ZERO;
        let around = Around { term, last, round: 1, boot: world.round };
        let message = arbitrary::message(&mut Source::new(&bytes), &around);

        world.receive(from, term, message);
        world.tick();
    });
}

#[test]
fn endless_requests_while_all_peers_are_down() {
    assert_bounded(World::with_leader, |world| {
        world.peers_acknowledge = false;
        world.propose(Priority::High);
        world.propose(Priority::Low);
        world.read();
        if world.round.is_multiple_of(8) {
            world.tick();
        }
    });
}

#[test]
fn followers_that_reject_every_append() {
    assert_bounded(World::with_leader, |world| {
        world.peers_acknowledge = false;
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
fn elections_without_responses() {
    assert_bounded(World::new, |world| {
        world.peers_acknowledge = false;
        world.propose(Priority::High);
        world.read();
        world.tick();
    });
}

// Scenarios with a stalled disk or state machine.

#[test]
fn a_leader_whose_disk_never_acknowledges() {
    assert_bounded(World::with_leader, |world| {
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
    assert_bounded(World::new, |world| {
        world.server().slow_disk = world.round >= 3;
        // The leader starts a new term every 50 rounds, which needs a write of the hard state.
        let term = 1 + world.round / 50;
        assert!(world.append(term), "the append of round {} was rejected", world.round);
        assert_eq!(world.node().term(), Term(term), "the append was stale");
        world.read();

        if world.round >= 50 {
            let cached = world.node().queues().tail_bytes;
            let limit = world.node().options().tail_bytes_max;
            assert!(cached + PAYLOAD > limit, "only {cached} of {limit} bytes are cached");
        }
    });
}

#[test]
fn a_machine_that_never_applies() {
    assert_bounded(World::with_leader, |world| {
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
    assert_bounded(World::with_leader, |world| {
        let payload = Bytes::from(vec![7; PAYLOAD as usize]);
        let proposed = world.cluster.call(1, |node, now| node.propose(now, payload));
        world.accepted += u64::from(proposed.unwrap().is_ok());
        let _full = world.cluster.call(1, Node::read).unwrap();

        world.cluster.now = world.cluster.now.plus(MS);
        let _due = world.cluster.step_only(1, Input::Tick).unwrap();

        let pre_vote = Message::PreVote(raft_core::PreVote {
            round: raft_core::RoundId { boot: BootId(1), number: world.round },
            campaign_term: Term(2),
            last: LogPosition::ZERO,
        });
        let from = 2 + world.round % 40;
        let _any = world
            .cluster
            .step_only(1, Input::Receive(Box::new(envelope_from(from, 1, pre_vote))))
            .unwrap();
    });
}

// Scenarios with snapshots and operations.

/// A restored state machine must not share memory with the snapshot buffer, because one surviving
/// key would keep the whole buffer alive.
#[test]
fn a_restored_machine_does_not_retain_the_snapshot_buffer() {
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
    meta.configuration_index = LogIndex::ZERO;
    meta.size_bytes = size_bytes;
    meta
}

#[test]
fn endless_snapshots_that_never_become_durable() {
    assert_bounded(World::new, |world| {
        world.server().slow_disk = true;
        let term = Term(1);
        let received = ReceivedSnapshot {
            stage: StageId(world.round),
            meta: meta(10 * world.round, 9),
            from: NodeId(2),
            term,
            origin: world.node().origin(),
            from_disk: None,
        };
        world.step(Input::SnapshotReceived(Box::new(received)));

        let install =
            InstallMeta { meta: Box::new(meta(10 * world.round + 5, 0)), round: world.round };
        world.receive(2, 1, Message::InstallMeta(install));
        world.append(1);
    });
}

#[test]
fn endless_administrative_operations() {
    assert_bounded(World::with_leader, |world| {
        world.peers_acknowledge = world.round.is_multiple_of(7);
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

        world.step(Input::ChangeConfig(Box::new(change)));
        world.step(Input::TransferLeader(TransferRequest { to: None, replace: true }));
        world.step(Input::TakeSnapshot);
        world.step(Input::SkipEntry { index: LogIndex(world.round), digest: 1 });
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
                StreamId {
                    leader: NodeId(2 + n % 3),
                    term: Term(1),
                    position,
                    origin,
                    from_disk: None,
                }
            };

            for round in 0..rounds {
                let now = Instant(round * MS);
                let stream = stream(round / 500);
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

    let short = run(2_000);
    let long = run(20_000);
    assert!(long <= bound, "the peak is {long} bytes, expected at most {bound}");
    assert!(long <= short + 1_024, "the peak grew from {short} to {long} bytes");
    assert!(long > 4 * 1_024, "{long}: the window was never full");
}
