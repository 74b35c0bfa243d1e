//! Benchmarks for operations whose cost must not grow with the size of the state: expiring a
//! session and capturing a snapshot.

use raft_core::{
    Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant,
    NodeId, Output, Role,
    rsm::{
        Event, Limits, Replica, Response, SessionId, Write,
        machines::{Change, Kv, KvCommand},
    },
};

use super::{
    clock,
    costs::{Cost, cost},
    ours,
};

/// The number of sessions that expire together. Each owns one key.
const EXPIRING: u64 = 1_000;
const SECOND: u64 = 1_000_000_000;
/// The default heartbeat interval in picoseconds, within which a follower should hear from its
/// leader.
const HEARTBEAT_PICOS: u64 = 50_000_000_000;

/// Runs the session expiry and snapshot capture benchmarks.
pub(crate) fn all(rounds: usize) -> Vec<Cost> {
    let mut costs = Vec::new();
    costs.extend([1_000, 100_000].map(|others| session_expiry(others, rounds)));
    costs.extend([1_000, 1_000_000].map(|keys| snapshot_capture(keys, rounds)));
    costs
}

/// Measures how long a snapshot of `keys` keys blocks the state machine.
fn snapshot_capture(keys: u64, rounds: usize) -> Cost {
    let name = format!("a snapshot of {keys} keys, until the machine goes on");
    let mut group = SingleNode::elected();
    group.write_all((0..keys).map(|key| Write::Run(put(key))));

    cost(&name, Some(HEARTBEAT_PICOS), rounds, || group.capture() * 1_000)
}

/// Measures the time to expire one session while `others` other sessions stay open.
fn session_expiry(others: u64, rounds: usize) -> Cost {
    let name = format!("a session with a key ends by itself, beside {others} others");
    let mut group = SingleNode::elected();
    let mut limits = Limits::default();
    limits.sessions_max = others + EXPIRING;
    group.write_all([Write::SetLimits(limits)]);
    group.open(0..others, limits.ttl_max_ns);

    let mut next_nonce = others;
    cost(&name, None, rounds, || {
        let sessions = group.open(next_nonce..next_nonce + EXPIRING, SECOND);
        next_nonce += EXPIRING;
        group.write_all(sessions.into_iter().map(|session| {
            let key = session.0.to_be_bytes().to_vec();
            let command = KvCommand::Set(Change::put_ephemeral(key, &b"here"[..]));
            Write::InSession { session, serial: 1, acknowledged: 0, command }
        }));

        let ended = group.ended + EXPIRING;
        let mut nanos = 0;
        while group.ended < ended {
            nanos += clock::nanos(|| group.tick());
        }
        nanos * 1_000 / EXPIRING
    })
}

fn put(key: u64) -> KvCommand {
    KvCommand::put(key.to_be_bytes().to_vec(), &b"a value"[..])
}

/// A single-node group without any background activity.
struct SingleNode {
    replica: Replica<Kv>,
    now: Instant,
    opened: Vec<SessionId>,
    /// The number of sessions that have ended so far.
    ended: u64,
}

impl SingleNode {
    fn elected() -> Self {
        let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new([NodeId(1)]).expect("one");
        let boot = Boot::new(BootId(1), 1, hard_state, voters);
        let machine = Kv::default();
        let options = ours::options(ours::LOG_BOUND);
        let replica = Replica::boot(options, boot, machine, None, Instant(0)).expect("a new disk");

        let mut group = Self { replica, now: Instant(0), opened: Vec::new(), ended: 0 };
        while group.replica.node().role() != Role::Leader {
            group.tick();
        }
        group
    }

    fn tick(&mut self) {
        self.now = self.replica.deadline().unwrap_or(self.now).max(self.now);
        self.replica.step(self.now, Input::Tick).expect("time passes");
        self.drain();
    }

    fn write_all(&mut self, writes: impl IntoIterator<Item = Write<KvCommand>>) {
        for write in writes {
            self.replica.write(self.now, &write).expect("it leads and has room");
            self.drain();
        }
    }

    fn open(&mut self, nonces: core::ops::Range<u64>, ttl_ns: u64) -> Vec<SessionId> {
        self.write_all(nonces.map(|nonce| Write::Open { nonce: nonce.into(), ttl_ns }));
        core::mem::take(&mut self.opened)
    }

    /// Returns the nanoseconds from requesting a snapshot until the state machine can continue.
    /// Serializing the snapshot data is not included, because that can happen later on any thread.
    fn capture(&mut self) -> u64 {
        // Write one more entry, because otherwise there would be nothing new to snapshot.
        self.write_all([Write::Run(put(0))]);

        let mut save = None;
        let nanos = clock::nanos(|| {
            self.replica.take_snapshot(self.now).expect("none is under way");
            while let Some(event) = self.replica.poll() {
                if let Event::Save(taken) = event {
                    save = Some(taken);
                }
            }
        });

        let (_, _, taken) = save.expect("it was asked for").finish();
        self.replica.step(self.now, Input::SnapshotTaken(taken)).expect("it was asked for");
        self.drain();
        nanos
    }

    fn drain(&mut self) {
        while let Some(event) = self.replica.poll() {
            match event {
                Event::Output(Output::Persist(write)) => {
                    let written = self.replica.step(self.now, Input::Persisted(write.ack));
                    written.expect("it was asked for");
                }
                Event::Written { response: Response::Opened { session, .. }, .. } => {
                    self.opened.push(session);
                }
                Event::SessionEnded { .. } => self.ended += 1,
                Event::Written { .. } | Event::Output(_) => {}
                other => panic!("nothing else happens here: {other:?}"),
            }
        }
    }
}
