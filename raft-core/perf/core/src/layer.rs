//! Benchmarks for the overhead of the state machine layer: a `Replica` compared with a bare node,
//! and sessions and the key-value store compared with plain maps.

use std::{
    collections::{BTreeMap, VecDeque},
    hint::black_box,
};

use bytes::Bytes;
use raft_core::{
    Boot, BootId, ClusterId, Configuration, Entries, Envelope, GroupId, HardState, Incarnation,
    Input, Instant, LogIndex, NodeId, Output, Role,
    client::{Answer, Peers, RequestHandler, SessionAction, SessionClient, Tag},
    rsm::{
        self, Applying, Codec, Event, Plain, Reader, Replica, Response, SessionId, Write,
        machines::{Kv, KvCommand},
    },
    wire::CursorError,
};

use super::{
    cell::{Machine, payloads},
    clock,
    costs::{Cost, cost},
    ours, scaling,
};

const ENTRIES: usize = 200_000;
const PER_ROUND: usize = 64;
const BYTES: usize = 16;
const NODES: usize = 3;
/// The number of distinct keys that are written.
const KEYS: usize = 10_000;

/// Runs a piece of work, and returns its CPU time in nanoseconds.
type Timer = fn(&mut dyn FnMut()) -> u64;
const TIMED: Timer = |work| clock::nanos(work);

/// Runs all benchmarks of the state machine layer.
pub(crate) fn all(rounds: usize) -> Vec<Cost> {
    let mut costs = replication(rounds);
    costs.extend(data_structures(rounds));
    costs.extend(scaling::all(rounds));
    costs
}

/// Converts the nanoseconds of a whole run into picoseconds per entry.
const fn per_entry(nanos: u64) -> u64 {
    nanos * 1_000 / ENTRIES as u64
}

/// Measures the same writes through more and more of the layer.
fn replication(rounds: usize) -> Vec<Cost> {
    let bare = cost("64 at a time through a node alone, an entry", None, rounds, || {
        let mut cluster = ours::Cluster::elected(NODES, ours::LOG_BOUND, ours::Shared);
        let payloads = payloads(ENTRIES, BYTES);
        per_entry(clock::nanos(|| cluster.run(payloads, PER_ROUND, 1)))
    });
    let bytes = cost("the same, with commands made into bytes", None, rounds, || {
        let mut cluster = ours::Cluster::elected(NODES, ours::LOG_BOUND, ours::Shared);
        let commands = commands(&payloads(ENTRIES, BYTES));
        let payloads = commands.into_iter().map(|word| Bytes::copy_from_slice(&word.to_le_bytes()));
        per_entry(clock::nanos(|| cluster.run(payloads, PER_ROUND, 1)))
    });

    // The target is that a replica adds less than the cost of a bare node to the time with encoded
    // commands.
    let median = |cost: &Cost| {
        let mut sorted = cost.picos.clone();
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied().unwrap_or_default()
    };
    let goal = Some(median(&bytes) + median(&bare));
    let replica = cost("the same through `Replica`", goal, rounds, || {
        per_entry(Group::elected().measure(TIMED, Write::Run))
    });

    let goal = Some(2 * median(&replica));
    let sessions = cost("the same in a session", goal, rounds, || per_entry(in_session(TIMED)));
    let clients = [PER_ROUND, 4_096].map(|callers| {
        let name =
            format!("the same from {callers} callers through `SessionClient` and `RequestHandler`");
        cost(&name, None, rounds, || per_entry(Group::elected().measure_clients(TIMED, callers)))
    });

    [bare, bytes, replica, sessions].into_iter().chain(clients).collect()
}

/// Measures the key-value store, and the plain maps that it and the sessions are compared with.
fn data_structures(rounds: usize) -> [Cost; 3] {
    let cached = cost("remembering its reply in plain maps", None, rounds, || {
        per_entry(clock::nanos(|| cache_replies(ENTRIES as u64)))
    });

    let keys: Vec<Bytes> = payloads(KEYS, BYTES);
    let values = payloads(ENTRIES, BYTES);
    let kv = cost("a key written in `Kv`", None, rounds, || {
        let mut kv = Kv::default();
        let put = |(at, value): (usize, &Bytes)| {
            let command = KvCommand::put(keys[at % KEYS].clone(), value.clone());
            let index = LogIndex(at as u64 + 1);
            black_box(rsm::Machine::apply(&mut kv, &Applying::at(index, 0), command));
        };
        per_entry(clock::nanos(|| values.iter().enumerate().for_each(put)))
    });
    let map = cost("the same in a `BTreeMap`", None, rounds, || {
        let mut map = BTreeMap::new();
        let put = |(at, value): (usize, &Bytes)| {
            black_box(map.insert(keys[at % KEYS].clone(), value.clone()));
        };
        per_entry(clock::nanos(|| values.iter().enumerate().for_each(put)))
    });

    [cached, kv, map]
}

/// Performs the writes of one benchmark and nothing else, for a profiler.
pub(crate) fn profile_writes(benchmark: &str) -> Result<(), String> {
    // Reading the clock crashes under valgrind, which does not map the vDSO.
    let untimed: Timer = |work| {
        work();
        0
    };

    match (benchmark, benchmark.parse()) {
        ("plain", _) => Group::elected().measure(untimed, Write::Run),
        ("session", _) => in_session(untimed),
        (_, Ok(callers @ 1..)) => Group::elected().measure_clients(untimed, callers),
        _ => {
            return Err(format!("expected plain, session or a number of callers, not {benchmark}"));
        }
    };
    println!("{ENTRIES} writes");
    Ok(())
}

fn in_session(time: Timer) -> u64 {
    let mut group = Group::elected();
    let session = group.open();
    let mut serial = 0;
    group.measure(time, |command| {
        serial += 1;
        // Acknowledge the replies of all earlier rounds.
        let acknowledged = (serial - 1) / PER_ROUND as u64 * PER_ROUND as u64;
        Write::InSession { session, serial, acknowledged, command }
    })
}

/// Converts each payload into a command by reading its first 16 bytes as an integer.
fn commands(payloads: &[Bytes]) -> Vec<u128> {
    let word = |payload: &Bytes| payload.first_chunk().map_or(0, |all| u128::from_le_bytes(*all));
    payloads.iter().map(word).collect()
}

/// Performs a session's per-write bookkeeping on plain maps, as a baseline.
fn cache_replies(writes: u64) {
    let mut sessions: BTreeMap<u64, BTreeMap<u64, Bytes>> = BTreeMap::new();
    for serial in 1..=writes {
        let replies = black_box(&mut sessions).entry(7).or_default();
        if replies.contains_key(&serial) {
            continue;
        }

        let acknowledged = (serial - 1) / PER_ROUND as u64 * PER_ROUND as u64;
        while replies.first_key_value().is_some_and(|(first, _)| *first <= acknowledged) {
            replies.pop_first();
        }
        replies.insert(serial, Bytes::copy_from_slice(&serial.to_le_bytes()));
    }
}

/// The checksum state machine of the other benchmarks, adapted to run in a `Replica`.
#[derive(Default)]
struct Checksum(Machine);

impl rsm::Machine for Checksum {
    type Command = u128;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, command: u128) -> u64 {
        self.0.apply(&command.to_le_bytes());
        self.0.applied
    }

    fn query(&self, (): ()) -> u64 {
        self.0.applied
    }
}

impl Codec for Checksum {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.applied.write(out);
        self.0.checksum.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        Ok(Self(Machine { applied: from.read()?, checksum: from.read()? }))
    }
}

struct Server {
    replica: Replica<Plain<Checksum>>,
    /// The most recent writes, limited to a bounded number of entries.
    disk: VecDeque<Entries>,
    disk_len: u64,
}

/// A group of replicas in one thread, driven in the same way as [`ours::Cluster`].
struct Group {
    servers: Vec<Server>,
    now: Instant,
    inboxes: Vec<VecDeque<Box<Envelope>>>,
    opened: Option<SessionId>,
    /// The leader's request handler, in the benchmarks with clients.
    handler: Option<RequestHandler<Plain<Checksum>, (usize, Tag)>>,
}

impl Group {
    fn elected() -> Self {
        let server = |id| {
            let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(id), Incarnation(1));
            let voters = Configuration::new((1..=NODES as u64).map(NodeId)).expect("three");
            let boot = Boot::new(BootId(1), id, hard_state, voters);
            let options = ours::options(ours::LOG_BOUND);
            let machine = Plain(Checksum::default());
            let replica = Replica::boot(options, boot, machine, None, Instant(0));
            let replica = replica.expect("a fresh disk");
            Server { replica, disk: VecDeque::new(), disk_len: 0 }
        };
        let mut group = Self {
            servers: (1..=NODES as u64).map(server).collect(),
            now: Instant(0),
            inboxes: (0..NODES).map(|_| VecDeque::new()).collect(),
            opened: None,
            handler: None,
        };

        while group.servers[0].replica.node().role() != Role::Leader {
            group.tick();
        }
        group.finish();
        group
    }

    fn open(&mut self) -> SessionId {
        let open = Write::Open { nonce: 7, ttl_ns: u64::MAX };
        self.servers[0].replica.write(self.now, &open).expect("it leads");
        self.drain(0);
        self.deliver();
        self.opened.expect("it is open")
    }

    /// Commits and applies all commands, each wrapped by `write`. Returns the CPU time in
    /// nanoseconds.
    fn measure(mut self, time: Timer, mut write: impl FnMut(u128) -> Write<u128>) -> u64 {
        let payloads = payloads(ENTRIES, BYTES);
        let expected = Machine::expected(&payloads);
        let commands = commands(&payloads);
        let mut commands = commands.into_iter();

        let nanos = time(&mut || {
            while commands.len() > 0 {
                for command in commands.by_ref().take(PER_ROUND) {
                    let write = write(command);
                    self.servers[0].replica.write(self.now, &write).expect("it has room");
                }
                self.drain(0);
                self.deliver();
            }
            self.finish();
        });

        let same = |server: &Server| server.replica.machine().0.0 == expected;
        assert!(self.servers.iter().all(same), "a replica did not apply exactly the commands");
        nanos
    }

    /// Commits and applies commands from concurrent `callers`, which share one session for every
    /// [`PER_ROUND`] of them. Returns the CPU time in nanoseconds.
    fn measure_clients(mut self, time: Timer, callers: usize) -> u64 {
        const SECOND: u64 = 1_000_000_000;

        self.handler = Some(RequestHandler::new(&ours::options(ours::LOG_BOUND)));
        let client = |nonce| {
            let peers = Peers::new([NodeId(1)], SECOND).expect("one server");
            SessionClient::<Plain<Checksum>, ()>::new(peers, SECOND, (nonce, 10 * SECOND), SECOND)
        };
        let mut clients: Vec<_> = (0..callers.div_ceil(PER_ROUND) as u128).map(client).collect();
        let mut commands = 0..ENTRIES as u128;
        let mut done = 0;

        time(&mut || {
            for (caller, command) in (0..callers).zip(&mut commands) {
                clients[caller / PER_ROUND].write((), command, Some(self.now.plus(SECOND)));
            }

            while done < ENTRIES {
                self.now = self.now.plus(1_000);
                let now = self.now;
                let handler = self.handler.as_mut().expect("it was set");
                while let Some(((at, tag), answer)) = handler.poll() {
                    clients[at].answer(now, tag, answer);
                }

                for (at, client) in clients.iter_mut().enumerate() {
                    while let Some(action) = client.poll(now) {
                        match action {
                            SessionAction::Send { tag, request, .. } => {
                                handler.ask(now, &mut self.servers[0].replica, (at, tag), request);
                            }
                            SessionAction::Done { result, .. } => {
                                assert!(matches!(result, Ok(Answer::Written(Response::Reply(_)))));
                                done += 1;
                                if let Some(command) = commands.next() {
                                    client.write((), command, Some(now.plus(SECOND)));
                                }
                            }
                            _ => {}
                        }
                    }
                    black_box(client.deadline());
                }

                self.drain(0);
                self.deliver();
            }
        })
    }

    /// Advances time until every replica has applied the leader's whole log.
    fn finish(&mut self) {
        let last = self.servers[0].replica.node().last().index;
        while self.servers.iter().any(|server| server.replica.applied() < last) {
            self.tick();
        }
    }

    fn tick(&mut self) {
        self.now = self.servers[0].replica.deadline().unwrap_or(self.now).max(self.now);
        self.servers[0].replica.step(self.now, Input::Tick).expect("time passes");
        self.drain(0);
        self.deliver();
    }

    fn deliver(&mut self) {
        while self.inboxes.iter().any(|inbox| !inbox.is_empty()) {
            for at in (1..NODES).chain([0]) {
                while let Some(envelope) = self.inboxes[at].pop_front() {
                    // Responses that arrive after an election has been decided are rejected as
                    // stale.
                    let _stale = self.servers[at].replica.step(self.now, Input::Receive(envelope));
                }
                self.drain(at);
            }
        }
    }

    fn drain(&mut self, at: usize) {
        let Some(server) = self.servers.get_mut(at) else { return };
        while let Some(mut event) = server.replica.poll() {
            if at == 0
                && let Some(handler) = &mut self.handler
            {
                let Some(unhandled) = handler.pass(event) else { continue };
                event = unhandled;
            }

            match event {
                Event::Output(Output::Persist(write)) => {
                    server.disk_len += write.entries.len();
                    server.disk.push_back(write.entries);
                    while server.disk_len > ours::LOG_BOUND {
                        let oldest = server.disk.pop_front().unwrap_or_default();
                        server.disk_len -= oldest.len();
                    }
                    let written = server.replica.step(self.now, Input::Persisted(write.ack));
                    written.expect("it was asked for");
                }
                Event::Output(Output::Send(envelope)) => {
                    let to = usize::try_from(envelope.to.0).unwrap_or(0) - 1;
                    self.inboxes[to].push_back(envelope);
                }
                Event::Written { response: Response::Opened { session, .. }, .. } => {
                    self.opened = Some(session);
                }
                Event::Written { response, .. } => {
                    assert!(matches!(response, Response::Reply(_)), "it runs once");
                }
                Event::Output(Output::RoleChanged { .. } | Output::ConfigChanged(_)) => {}
                other => panic!("nothing else happens here: {other:?}"),
            }
        }
    }
}
