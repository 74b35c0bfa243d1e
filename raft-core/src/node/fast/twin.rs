//! Differential tests of the fast path against the slow path.
//!
//! Each test server consists of two nodes that receive the same inputs. One uses the fast path when
//! it can, and the other is forced onto the slow path before every call. Their outputs and states
//! must stay equal through proposals, message loss, delayed writes and elections.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use bytes::Bytes;

use crate::{
    base::rng::mix,
    input::Input,
    log::{Entries, Entry},
    membership::configuration::Configuration,
    message::Envelope,
    node::Node,
    options::Options,
    output::Output,
    peer::{Peer, progress::ProgressState},
    requests::read::ReadRequest,
    snapshot::SnapshotTaken,
    storage::{Boot, HardState, write_queue::PersistAck},
    types::{
        BootId, ClusterId, GroupId, Incarnation, Instant, LogIndex, LogPosition, NodeId, Role,
    },
};

struct Server {
    /// The node that uses the fast path when it can.
    node: Node,
    /// The node that is kept on the slow path.
    reference: Node,
    disk: Vec<(LogPosition, Entry)>,
    writes: Vec<PersistAck>,
    applied: Option<LogIndex>,
    inbox: VecDeque<Box<Envelope>>,
    /// The number of steps at which the unrestricted node was on the fast path.
    fast_steps: u32,
    /// The number of `ReadEntries` requests so far.
    fetches: u32,
    /// Whether a snapshot that the node requests is ever finished.
    takes_snapshots: bool,
}

impl Server {
    fn new(id: u64, options: &Options) -> Self {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(id), Incarnation(1));
        let voters = Configuration::new((1..=3).map(NodeId)).expect("three");
        let boot = Boot::new(BootId(1), id, hard, voters);
        let node = Node::boot(options.clone(), boot, Instant(0)).expect("an empty disk");
        Self {
            reference: node.clone(),
            node,
            disk: Vec::new(),
            writes: Vec::new(),
            applied: None,
            inbox: VecDeque::new(),
            fast_steps: 0,
            fetches: 0,
            takes_snapshots: true,
        }
    }

    fn step(&mut self, now: Instant, input: Input) {
        self.fast_steps += u32::from(self.node.fast);
        self.reference.leave_fast_path();

        let description = alloc::format!("{input:?}");
        let actual = self.node.step(now, input.clone());
        let expected = self.reference.step(now, input);
        assert_eq!(actual, expected, "{description}");
    }

    /// Polls both nodes, compares their outputs, and returns the messages sent. Writes and applies
    /// are recorded but not yet acknowledged.
    fn drain(&mut self, now: Instant) -> VecDeque<Box<Envelope>> {
        let mut sent = VecDeque::new();
        loop {
            self.reference.leave_fast_path();
            let actual = self.node.poll();
            let expected = self.reference.poll();
            assert_eq!(actual, expected);

            match actual {
                None => break,
                Some(Output::Persist(write)) => {
                    if let Some(from) = write.truncate_from() {
                        self.disk.retain(|(at, _)| at.index < from);
                    }
                    self.disk.extend(
                        write.entries.iter().map(|entry| (entry.position, entry.entry.clone())),
                    );
                    self.writes.push(write.ack);
                }
                Some(Output::Apply(apply)) => {
                    self.applied = apply.entries.last().map(|at| at.index)
                }
                Some(Output::Send(envelope)) => sent.push_back(envelope),
                Some(Output::TakeSnapshot { id, .. }) if self.takes_snapshots => {
                    let taken = SnapshotTaken { id, digest: 7, size_bytes: 9 };
                    self.step(now, Input::SnapshotTaken(taken));
                }
                Some(Output::ReadEntries(request)) => {
                    self.fetches += 1;
                    if self.fetches.is_multiple_of(4) {
                        // Drop this request, so that the node has to retry it.
                        continue;
                    }
                    let wanted =
                        |at: &LogPosition| at.index >= request.first && at.index <= request.last;
                    let found = self.disk.iter().filter(|(at, _)| wanted(at)).cloned();
                    let entries = Entries::collect(found).expect("a log");
                    self.step(now, Input::EntriesRead { id: request.id, entries });
                }
                Some(_) => {}
            }
        }

        let mut actual = self.node.clone();
        let mut expected = self.reference.clone();
        actual.leave_fast_path();
        expected.leave_fast_path();
        assert_eq!(actual, expected);
        assert_eq!(actual.deadline(), expected.deadline());
        sent
    }
}

/// Returns options whose limits and features vary with `seed`.
fn options_for(seed: u64) -> Options {
    let small = seed.is_multiple_of(3);
    Options {
        tail_entries_max: if small { 12 } else { 1_000 },
        append_entries_max: if small { 5 } else { 1_000 },
        inflight_messages_max: if small { 2 } else { 64 },
        persist_inflight_max: 1 + (seed % 4) as u32,
        commit_notice_ns: if seed.is_multiple_of(5) { 0 } else { 1_000_000 },
        lease: seed.is_multiple_of(2),
        snapshot_entries: 0,
        ..Options::default()
    }
}

/// Runs `steps` random actions and faults generated from `seed`. Returns the number of fast-path
/// steps and the highest commit index.
fn run(seed: u64, steps: u64) -> (u32, LogIndex) {
    let options = options_for(seed);
    let mut servers: Vec<Server> = (1..=3).map(|id| Server::new(id, &options)).collect();
    let mut now = Instant(0);

    for step in 0..steps {
        let sample = |purpose: u64, below: u64| mix(seed, step << 8 | purpose) % below;
        let at = sample(0, 3) as usize;
        let due = servers.iter().filter_map(|server| server.node.deadline()).min();
        let server = &mut servers[at];
        match sample(1, 16) {
            0..=3 if server.node.role() == Role::Leader => {
                for number in 0..=sample(2, 4) {
                    let payload = Bytes::from(alloc::vec![number as u8; sample(3, 20) as usize]);
                    server.step(now, Input::Propose(payload));
                }
            }
            0..=8 => {
                for _ in 0..=sample(4, 3) {
                    // Occasionally drop or duplicate a message.
                    let Some(envelope) = server.inbox.pop_front() else { break };
                    match sample(5, 40) {
                        0 => continue,
                        1 => server.inbox.push_back(envelope.clone()),
                        _ => {}
                    }
                    server.step(now, Input::Receive(envelope));
                }
            }
            9..=12 if !server.writes.is_empty() => {
                let which = sample(6, server.writes.len() as u64) as usize;
                let ack = server.writes.remove(which);
                server.step(now, Input::Persisted(ack));
            }
            13 | 14 => {
                if let Some(upto) = server.applied.take() {
                    server.step(now, Input::Applied(upto));
                }
            }
            15 if sample(7, 4) == 0 => {
                now = due.unwrap_or(now).max(now);
                servers.iter_mut().for_each(|server| server.step(now, Input::Tick));
            }
            _ => now = now.plus(sample(8, 2) * 1_000),
        }

        for at in 0..3 {
            for envelope in servers[at].drain(now) {
                let to = envelope.to.0 as usize - 1;
                servers[to].inbox.push_back(envelope);
            }
        }
    }

    let committed = servers.iter().map(|server| server.node.commit()).max();
    (servers.iter().map(|server| server.fast_steps).sum(), committed.unwrap_or_default())
}

/// Three servers with instant message delivery. Messages to servers that are down are dropped.
struct Group {
    servers: Vec<Server>,
    down: Vec<usize>,
    now: Instant,
}

impl Group {
    /// Creates a group in which the first server is the leader.
    fn with_leader(options: &Options) -> Self {
        let servers = (1..=3).map(|id| Server::new(id, options)).collect();
        let mut group = Self { servers, down: Vec::new(), now: Instant(0) };
        while group.servers[0].node.role() != Role::Leader {
            group.now = group.servers[0].node.deadline().expect("it is up").max(group.now);
            group.step(0, Input::Tick);
        }
        group
    }

    /// Passes `input` to server `at`, and runs the group until all resulting work is done.
    fn step(&mut self, at: usize, input: Input) {
        let mut inputs = VecDeque::from([(at, input)]);
        while let Some((at, input)) = inputs.pop_front() {
            let server = &mut self.servers[at];
            server.step(self.now, input);
            for envelope in server.drain(self.now) {
                let to = envelope.to.0 as usize - 1;
                if !self.down.contains(&to) {
                    inputs.push_back((to, Input::Receive(envelope)));
                }
            }
            inputs.extend(server.writes.drain(..).map(|ack| (at, Input::Persisted(ack))));
            inputs.extend(server.applied.take().map(|upto| (at, Input::Applied(upto))));
        }
    }

    /// Advances the clock by `time` nanoseconds, proposing every 5 ms. Returns the number of
    /// proposals that missed the fast path, and the total number.
    fn write_for(&mut self, time: u64) -> (u32, u32) {
        let end = self.now.plus(time);
        let mut slow = 0;
        let mut total = 0;
        while self.now < end {
            self.now = self.now.plus(5_000_000);
            for at in (0..3).filter(|at| !self.down.contains(at)).collect::<Vec<_>>() {
                self.step(at, Input::Tick);
            }

            let fast_steps = self.servers[0].fast_steps;
            self.step(0, Input::Propose(Bytes::from_static(b"x")));
            slow += u32::from(self.servers[0].fast_steps == fast_steps);
            total += 1;
        }
        (slow, total)
    }
}

#[test]
fn proposals_return_to_the_fast_path_after_a_read() {
    let mut group = Group::with_leader(&Options::default());
    let deadline = Some(Instant(u64::MAX / 2));
    for at in [0, 1] {
        let request = ReadRequest { deadline, ..ReadRequest::default() };
        group.step(at, Input::ReadWith(request));
        let (slow, total) = group.write_for(1_000_000_000);
        assert_eq!((slow, total), (0, 200), "after a read at {at}");
    }
}

#[test]
fn a_dead_member_that_needs_a_snapshot_keeps_proposals_on_the_fast_path() {
    let options = Options {
        snapshot_entries: 20,
        snapshot_keep_entries: 0,
        retained_entries_max: 0,
        ..Options::default()
    };
    let mut group = Group::with_leader(&options);
    group.down.push(2);

    group.write_for(1_000_000_000);
    let needs_snapshot = |peer: &Peer| peer.progress.state == ProgressState::Snapshot;
    assert!(group.servers[0].node.peers.iter().any(needs_snapshot));

    let (slow, total) = group.write_for(1_000_000_000);
    assert!(slow == 0 && total == 200, "{slow} of {total} proposals found it off the fast path");
}

#[test]
fn both_paths_record_the_growth_of_the_log_while_a_snapshot_is_being_taken() {
    let mut group = Group::with_leader(&Options { snapshot_bytes: 80, ..Options::default() });
    group.servers.iter_mut().for_each(|server| server.takes_snapshots = false);

    group.write_for(1_000_000_000);
    let leader = &group.servers[0].node;
    assert!(leader.snapshots.taking().is_some());
    assert!(leader.hard.grown_bytes > 150, "{} bytes", leader.hard.grown_bytes);
}

#[test]
fn both_paths_produce_the_same_outputs_and_state() {
    let mut fast_steps = 0;
    let mut committed = 0;
    for seed in 0..60 {
        let (steps, upto) = run(seed, 1_500);
        fast_steps += steps;
        committed += upto.0;
    }

    assert!(
        fast_steps > 10_000 && committed > 2_000,
        "{fast_steps} fast steps, {committed} committed"
    );
}
