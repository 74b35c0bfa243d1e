//! Tests that sessions execute each write exactly once, despite lost, repeated and late messages.

use raft_core::{
    Options, ReadLevel, ReadRequest,
    chunk::SnapshotDigest,
    rsm::{
        Applying, Codec, Limits, LimitsError, Machine, Plain, Reader, Refusal, Response, SessionId,
        Write, WriteError,
    },
    wire::CursorError,
};

use crate::{
    rig::{SECOND, with},
    rsm::replica::Sum,
    rsm::world::World,
};

type Counter = World<Plain<Sum>>;

fn counter(nodes: u64, options: Options) -> Counter {
    World::new(nodes, options, || Plain(Sum(0)))
}

fn open(world: &mut Counter, nonce: u128) -> SessionId {
    match world.write(&Write::Open { nonce, ttl_ns: 10 * SECOND }) {
        Response::Opened { session, .. } => session,
        other => panic!("{other:?}"),
    }
}

fn add(session: SessionId, serial: u64, acknowledged: u64) -> Write<u64> {
    Write::InSession { session, serial, acknowledged, command: 1 }
}

fn refused(refusal: Refusal) -> Response<u64> {
    Response::Refused(refusal)
}

/// Includes a single-node group, in which the restarted node itself must have the cached reply.
#[test]
fn a_write_whose_answer_was_lost_is_replayed_by_the_next_leader() {
    for nodes in [1, 3, 5] {
        let mut world = counter(nodes, Options::default());
        let session = open(&mut world, 7);
        // This is the session's first write, so it acknowledges no earlier reply.
        assert_eq!(world.write(&add(session, 1, 0)), Response::Reply(1));

        let first = world.leader();
        world.restart(first).unwrap();
        assert_eq!(world.write(&add(session, 1, 0)), Response::Replayed(1), "{nodes} nodes");
        assert_eq!(world.read(|| ()), 1);
        assert_eq!(world.write(&add(session, 2, 1)), Response::Reply(2));
        world.assert_equal();
    }
}

#[test]
fn a_late_copy_of_an_acknowledged_write_does_nothing() {
    let mut world = counter(3, Options::default());
    let session = open(&mut world, 7);
    world.write(&add(session, 1, 0));
    world.write(&add(session, 2, 1));
    assert_eq!(world.write(&add(session, 1, 0)), refused(Refusal::AlreadyAcknowledged));

    world.write(&Write::KeepAlive { session, acknowledged: 2 });
    assert_eq!(world.write(&add(session, 2, 1)), refused(Refusal::AlreadyAcknowledged));
    assert_eq!(world.read(|| ()), 2);
}

#[test]
fn serials_may_come_in_any_order_within_the_window() {
    let mut world = counter(1, Options::default());
    let session = open(&mut world, 7);
    for serial in [3, 1, 64, 2] {
        assert!(matches!(world.write(&add(session, serial, 0)), Response::Reply(_)), "{serial}");
    }

    let highest = 64;
    assert_eq!(world.write(&add(session, 65, 0)), refused(Refusal::WindowExceeded { highest }));
    assert_eq!(world.write(&add(session, 0, 0)), refused(Refusal::InvalidSerial));
    assert_eq!(world.write(&add(session, 65, 65)), refused(Refusal::InvalidSerial));

    assert_eq!(world.write(&add(session, 65, 3)), Response::Reply(5));
    assert_eq!(world.write(&add(session, 64, 3)), Response::Replayed(3), "the gap changed nothing");
    assert_eq!(world.read(|| ()), 5);
}

#[test]
fn a_repeated_open_finds_its_session_and_keeps_its_replies() {
    let mut world = counter(3, Options::default());
    let session = open(&mut world, 7);
    world.write(&add(session, 1, 0));
    assert_eq!(open(&mut world, 7), session);
    assert_eq!(world.write(&add(session, 1, 0)), Response::Replayed(1));
    assert_ne!(open(&mut world, 8), session);
}

#[test]
fn a_retry_after_ten_thousand_other_commands_a_snapshot_and_a_new_leader_is_replayed() {
    let options = with(|o| {
        o.snapshot_entries = 500;
        o.snapshot_keep_entries = 0;
    });
    let mut world = counter(3, options);
    let session = open(&mut world, 7);
    let other = open(&mut world, 8);
    assert_eq!(world.write(&add(session, 1, 0)), Response::Reply(1));

    for serial in 1..=10_000 {
        let at = world.leader();
        let write = if serial % 2 == 0 { Write::Run(1) } else { add(other, serial, serial - 1) };
        world.propose(at, &write).unwrap();
        if serial % 100 == 0 {
            world.assert_equal();
        }
    }

    let first = world.leader();
    world.hosts[first].up = false;
    assert_eq!(world.write(&add(session, 1, 0)), Response::Replayed(1));

    world.hosts[first].up = true;
    assert!(
        world.hosts.iter().all(|host| host.disk.log.first().0 > 5_000),
        "the logs are compacted"
    );
    for at in 0..3 {
        world.restart(at).unwrap();
    }
    assert_eq!(world.write(&add(session, 1, 0)), Response::Replayed(1));
    assert_eq!(world.read(|| ()), 10_001);
}

#[test]
fn retries_over_a_lossy_network_apply_each_write_once() {
    let options = with(|o| {
        o.snapshot_entries = 40;
        o.snapshot_keep_entries = 0;
    });
    let mut world = counter(3, options);
    let session = open(&mut world, 7);

    world.loss = 20;
    let mut replayed = 0;
    for serial in 1..=200 {
        // Send each write to the leader three times, with message loss and occasional restarts.
        for _ in 0..3 {
            let at = world.leader();
            let _refused = world.propose(at, &add(session, serial, serial - 1));
            if world.random.below(10) == 0 {
                world.restart(at).unwrap();
            }
        }

        let response = world.write(&add(session, serial, serial - 1));
        replayed += u64::from(matches!(response, Response::Replayed(_)));
        assert_eq!(response.reply(), Some(serial));
    }
    assert!(replayed > 100, "otherwise nothing was repeated: {replayed}");

    world.loss = 0;
    assert_eq!(world.read(|| ()), 200);
    world.assert_equal();
}

#[test]
fn a_session_in_an_idle_group_expires_only_after_its_ttl() {
    let mut world = counter(3, Options::default());
    let session = open(&mut world, 7);
    world.wait(9 * SECOND);
    assert_eq!(world.write(&add(session, 1, 0)), Response::Reply(1), "nine of ten seconds");

    world.wait(9 * SECOND);
    world.write(&Write::KeepAlive { session, acknowledged: 1 });
    world.wait(9 * SECOND);

    assert_eq!(world.write(&Write::Close { session }), Response::Closed { was_live: true });
    assert_eq!(world.write(&Write::Close { session }), Response::Closed { was_live: false });
    assert_eq!(world.write(&add(session, 2, 1)), refused(Refusal::SessionEnded));

    let session = open(&mut world, 8);
    let leader = world.leader();
    let last = world.hosts[leader].replica.node().last().index;
    // Without client writes, the leader itself appends an entry to advance the replicated time.
    world.wait(11 * SECOND);
    let after = world.hosts[leader].replica.node().last().index;
    assert_eq!(after.since(last), 1, "one entry, when it was due");
    assert_eq!(world.write(&add(session, 1, 0)), refused(Refusal::SessionEnded));

    let never = SessionId(1_000_000);
    assert_eq!(world.write(&add(never, 1, 0)), refused(Refusal::NoSuchSession));
}

#[test]
fn reads_through_the_log_keep_no_session_alive() {
    let mut world = counter(3, Options::default());
    let session = open(&mut world, 7);
    for _ in 0..30 {
        let at = world.leader();
        let level = ReadLevel::ThroughLog;
        let request = ReadRequest { level, ..ReadRequest::default() };
        world.hosts[at].replica.read_with(world.now, request, ()).unwrap();
        world.drain(at);
        world.wait(SECOND / 2);
    }

    assert!(world.answered.len() > 20);
    assert_eq!(world.ended, 1, "nothing was written meanwhile");
    assert_eq!(world.write(&Write::Close { session }), Response::Closed { was_live: false });
}

#[test]
fn a_leader_without_a_quorum_appends_only_one_entry_to_advance_time() {
    let mut world = counter(3, with(|o| o.check_quorum = false));
    open(&mut world, 7);
    let leader = world.leader();
    for at in (0..3).filter(|at| *at != leader) {
        world.hosts[at].up = false;
    }

    let last = world.hosts[leader].replica.node().last().index;
    world.wait(60 * SECOND);
    assert_eq!(world.hosts[leader].replica.node().last().index.since(last), 1);
}

/// Clocks differ by hours and leaders change. Only time under a working leader counts towards
/// session expiry.
#[test]
fn clock_skew_expires_no_session() {
    let mut world = counter(3, Options::default());
    for (at, skew) in [3_600 * SECOND, 0, 7_200 * SECOND].into_iter().enumerate() {
        world.hosts[at].skew_ns = skew;
    }

    // The nodes observe the clock jump and elect a leader before the session is opened.
    world.wait(2 * SECOND);
    let session = open(&mut world, 7);
    for serial in 1..=6 {
        let leader = world.leader();
        world.hosts[leader].up = false;
        world.wait(5 * SECOND);
        assert_eq!(world.write(&add(session, serial, serial - 1)), Response::Reply(serial));
        world.hosts[leader].up = true;
    }

    // A day-long outage without a leader does not expire the session either.
    for host in &mut world.hosts[..2] {
        host.up = false;
    }
    for _ in 0..24 {
        world.wait(SECOND);
        world.now = world.now.plus(3_600 * SECOND);
    }
    for host in &mut world.hosts[..2] {
        host.up = true;
    }
    assert_eq!(world.write(&add(session, 7, 6)), Response::Reply(7));
    world.assert_equal();
}

#[test]
fn session_limits_are_replicated_and_survive_a_snapshot() {
    let options = with(|o| {
        o.snapshot_entries = 4;
        o.snapshot_keep_entries = 0;
        o.retained_entries_max = 4;
    });
    let mut world = counter(3, options);
    let behind = (world.leader() + 1) % 3;
    world.hosts[behind].up = false;

    let mut limits = Limits::default();
    limits.sessions_max = 2;
    limits.window = 3;
    limits.replies_bytes_max = 1;
    limits.ttl_min_ns = 2 * SECOND;
    limits.ttl_max_ns = 4 * SECOND;
    assert_eq!(world.write(&Write::SetLimits(limits)), Response::Set);

    let opened = world.write(&Write::Open { nonce: 1, ttl_ns: 1 });
    let Response::Opened { session, ttl_ns, window: 3 } = opened else { panic!("{opened:?}") };
    assert_eq!(ttl_ns, 2 * SECOND);
    let long = world.write(&Write::Open { nonce: 2, ttl_ns: u64::MAX });
    assert!(matches!(long, Response::Opened { ttl_ns, .. } if ttl_ns == 4 * SECOND));
    assert_eq!(
        world.write(&Write::Open { nonce: 3, ttl_ns: 1 }),
        refused(Refusal::TooManySessions)
    );

    assert_eq!(world.write(&add(session, 1, 0)), Response::Reply(1));
    // The reply cache holds only one byte, which the first reply has used.
    assert_eq!(world.write(&add(session, 2, 0)), Response::Reply(2));
    let digest = SnapshotDigest::of(&[2]);
    assert_eq!(world.write(&add(session, 2, 0)), Response::ReplyLost { digest });
    assert_eq!(world.write(&add(session, 1, 0)), Response::Replayed(1));

    world.hosts[behind].up = true;
    world.assert_equal();
    assert!(world.loaded > 0);

    let first = world.leader();
    world.hosts[first].up = false;
    let highest = 3;
    assert_eq!(world.write(&add(session, 4, 0)), refused(Refusal::WindowExceeded { highest }));

    let at = world.leader();
    // The minimum session lifetime must be longer than an election timeout.
    let election = Options::default().election_max_ns;
    for (window, ttl_min_ns, refused) in [
        (0, SECOND, Some(WriteError::Limits(LimitsError::Zero))),
        (1, election, Some(WriteError::Limits(LimitsError::Election))),
        (1, election + 1, None),
    ] {
        limits.window = window;
        limits.ttl_min_ns = ttl_min_ns;
        assert_eq!(world.propose(at, &Write::SetLimits(limits)).err(), refused);
    }
}

/// A state machine whose commands are valid only if they are odd numbers.
struct OddOnlyMachine;

#[derive(Clone, Copy)]
struct OddNumber(u64);

impl Codec for OddNumber {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let number = from.read()?;
        if number % 2 == 1 { Ok(Self(number)) } else { Err(CursorError::Value) }
    }
}

impl Codec for OddOnlyMachine {
    fn write(&self, out: &mut Vec<u8>) {
        ().write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        from.read::<()>().map(|()| Self)
    }
}

impl Machine for OddOnlyMachine {
    type Command = OddNumber;
    type Reply = u64;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, command: OddNumber) -> u64 {
        command.0
    }

    fn query(&self, (): ()) {}
}

#[test]
fn a_refusal_is_replayed_even_after_a_snapshot() {
    let options = with(|o| {
        o.snapshot_entries = 4;
        o.snapshot_keep_entries = 0;
        o.retained_entries_max = 4;
    });
    let mut world = World::new(1, options, || Plain(OddOnlyMachine));
    let open = Write::Open { nonce: 7, ttl_ns: 3_000 * SECOND };
    let Response::Opened { session, .. } = world.write(&open) else { panic!("it opens") };

    let write = Write::InSession { session, serial: 1, acknowledged: 0, command: OddNumber(2) };
    let malformed = Response::Refused(Refusal::Malformed);
    assert_eq!(world.write(&write), malformed);
    assert_eq!(world.write(&write), malformed);

    for _ in 0..20 {
        world.write(&Write::Run(OddNumber(1)));
    }
    world.restart(0).unwrap();
    assert!(world.hosts[0].disk.log.first().0 > 9);
    assert_eq!(world.write(&write), malformed);
}
