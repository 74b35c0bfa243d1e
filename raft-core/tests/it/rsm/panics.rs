//! Tests of state machines that panic. Waiting callers must get a response, and the group must be
//! able to continue.

use std::{
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
};

use raft_core::{
    Input, Options, Outcome, ProposeError, ReadFailure, Role, Ticket, UnknownReason,
    rsm::{
        Applying, Codec, Machine, Plain, Reader, Replica, Response, SessionId, Stop, WatchId,
        Write, WriteError,
    },
    wire::CursorError,
};

use crate::{
    rig::{SECOND, with},
    rsm::world::{Disk, Ended, World},
};

/// The command or query on which the state machine panics.
const POISON: u64 = 13;
/// A command that makes the state machine panic later, when the command's session ends.
const POISON_AT_END: u64 = 14;
/// A command that sets the timer, whose tick panics. The delay is 1 s in a session, otherwise 0.
const POISON_AT_TICK: u64 = 15;
/// A command that sets the timer likewise, whose tick adds 100 to the count.
const TICK: u64 = 16;

/// A state machine that counts commands and records which sessions have ended.
#[derive(Default)]
struct PanickingMachine {
    count: u64,
    poisoned: Vec<SessionId>,
    ended: Vec<SessionId>,
    /// The deadline, and the command that set it.
    timer: Option<(u64, u64)>,
    /// The number of snapshot attempts that will still panic. This is not part of the replicated
    /// state.
    snapshot_panics: Cell<u32>,
}

/// Panics without printing a message.
fn panic() -> ! {
    resume_unwind(Box::new(()))
}

impl Machine for PanickingMachine {
    type Command = u64;
    type Reply = u64;
    type Query = u64;
    type Answer = u64;

    fn apply(&mut self, at: &Applying, command: u64) -> u64 {
        self.count += 1;
        match command {
            POISON => panic(),
            POISON_AT_END => self.poisoned.extend(at.session),
            POISON_AT_TICK | TICK => {
                self.timer = Some((at.now_ns + at.session.map_or(0, |_| SECOND), command))
            }
            _ => {}
        }
        self.count
    }

    fn query(&self, query: u64) -> u64 {
        if query == POISON { panic() } else { self.count }
    }

    fn session_ended(&mut self, _: &Applying, session: SessionId) {
        if self.poisoned.contains(&session) {
            panic();
        }
        self.ended.push(session);
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.timer.map(|(deadline, _)| deadline)
    }

    fn replicated_tick(&mut self, _: &Applying) {
        if let Some((_, POISON_AT_TICK)) = self.timer.take() {
            panic();
        }
        self.count += 100;
    }
}

impl Codec for PanickingMachine {
    fn write(&self, out: &mut Vec<u8>) {
        if let Some(left) = self.snapshot_panics.get().checked_sub(1) {
            self.snapshot_panics.set(left);
            panic();
        }

        self.count.write(out);
        self.poisoned.write(out);
        self.ended.write(out);
        self.timer.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        Ok(Self {
            count: from.read()?,
            poisoned: from.read()?,
            ended: from.read()?,
            timer: from.read()?,
            snapshot_panics: Cell::default(),
        })
    }
}

/// A single-node group whose driver catches the panics of the state machine.
struct SingleNode {
    world: World<Plain<PanickingMachine>>,
    caught: u32,
}

impl SingleNode {
    /// Creates the group and runs it until its node is leader.
    fn new(options: Options) -> Self {
        let world = World::new(1, options, || Plain(PanickingMachine::default()));
        let mut driver = Self { world, caught: 0 };
        driver.run_until_leader();
        driver
    }

    fn run_until_leader(&mut self) {
        while self.replica().node().role() != Role::Leader || self.replica().applied().0 == 0 {
            self.turn();
        }
    }

    fn replica(&mut self) -> &mut Replica<Plain<PanickingMachine>> {
        &mut self.world.hosts[0].replica
    }

    fn machine(&self) -> &PanickingMachine {
        &self.world.hosts[0].replica.machine().0
    }

    fn disk(&self) -> &Disk {
        &self.world.hosts[0].disk
    }

    /// Submits `write` without polling the replica.
    fn submit(&mut self, write: &Write<u64>) -> Result<Ticket, WriteError> {
        let now = self.world.now;
        self.replica().write(now, write)
    }

    fn write(&mut self, write: &Write<u64>) -> Ticket {
        let ticket = self.submit(write).unwrap();
        self.drain();
        ticket
    }

    /// Returns the response to the write `ticket` of this boot.
    #[track_caller]
    fn response(&self, ticket: Ticket) -> &Response<u64> {
        match self.world.written.get(&(0, ticket)) {
            Some(Ended::Response(response)) => response,
            _ => panic!("{ticket} got no response"),
        }
    }

    fn open(&mut self, nonce: u128, ttl_ns: u64) -> SessionId {
        self.write(&Write::Open { nonce, ttl_ns });
        SessionId(self.replica().applied().0)
    }

    fn in_session(&mut self, session: SessionId, command: u64) {
        self.write(&Write::InSession { session, serial: 1, acknowledged: 0, command });
    }

    fn turn(&mut self) {
        let now = self.world.due().unwrap_or(self.world.now).max(self.world.now);
        self.world.now = now;
        self.replica().step(now, Input::Tick).unwrap();
        self.drain();
    }

    fn drain(&mut self) {
        while let Err(payload) = catch_unwind(AssertUnwindSafe(|| self.world.drain(0))) {
            // Only the state machine panics without a message.
            if !payload.is::<()>() {
                resume_unwind(payload);
            }
            self.caught += 1;
        }
    }

    /// Asks the group to skip the entry on which the state machine has failed, and runs until the
    /// node has restarted.
    fn skip(&mut self) {
        let failed = self.replica().node().apply_halted().unwrap();
        let now = self.world.now;
        self.replica().skip_entry(now, failed.index, failed.digest.unwrap()).unwrap();

        let boots = self.disk().boots;
        while self.disk().boots == boots {
            self.turn();
        }
    }

    /// Runs for `nanos`, acting as an operator who skips every entry on which the state machine
    /// fails. Returns the number of skips.
    fn skip_for(&mut self, nanos: u64) -> u32 {
        let until = self.world.now.plus(nanos);
        let mut skipped = 0;
        while self.world.now < until {
            if self.replica().node().apply_halted().is_some() {
                self.skip();
                self.run_until_leader();
                skipped += 1;
                assert!(skipped < 9, "the state machine keeps failing");
            }
            self.turn();
        }
        skipped
    }
}

#[test]
fn a_poisonous_command_stops_the_machine_and_is_skipped_by_agreement() {
    let mut driver = SingleNode::new(Options::default());
    let session = driver.open(1, u64::MAX);
    let poison = || Write::InSession { session, serial: 1, acknowledged: 0, command: POISON };
    let writes = [Write::Run(5), poison(), Write::Run(6)];
    let tickets = writes.map(|write| driver.submit(&write).unwrap());
    driver.turn();

    let Some(Stop::Panicked { index }) = driver.replica().stopped().cloned() else {
        panic!("expected a panic, got {:?}", driver.replica().stopped())
    };
    let failed = driver.replica().node().apply_halted().unwrap();
    assert_eq!(failed.index, index);

    assert_eq!(driver.response(tickets[0]), &Response::Reply(1));
    let unknown = Outcome::Unknown(UnknownReason::Halted);
    for ticket in &tickets[1..] {
        let ended = &driver.world.written[&(0, *ticket)];
        assert!(matches!(ended, Ended::Outcome(outcome) if *outcome == unknown), "{ticket}");
    }
    assert!(matches!(
        driver.submit(&Write::Run(7)),
        Err(WriteError::Node(ProposeError::ApplyHalted { .. }))
    ));

    driver.skip();
    while driver.replica().applied() < index.next() {
        driver.turn();
    }
    assert_eq!(driver.machine().count, 2, "only 5 and 6 were applied, once each");
    assert_eq!(driver.replica().stopped(), None);

    // A retry of the skipped command gets the response `Skipped` and is not executed.
    driver.run_until_leader();
    let retry = driver.write(&poison());
    assert_eq!(driver.response(retry), &Response::Skipped);
    assert_eq!(driver.machine().count, 2);
    assert_eq!(driver.replica().stopped(), None);
}

/// A session expiry has no client command that could be removed, and would recur at later entries,
/// so one skip must end the session without calling the state machine.
#[test]
fn a_session_whose_expiry_panics_ends_after_one_skip() {
    let mut driver = SingleNode::new(Options::default());
    let session = driver.open(1, 2 * SECOND);
    driver.in_session(session, POISON_AT_END);

    assert_eq!(driver.skip_for(9 * SECOND), 1);
    assert_eq!(driver.replica().stopped(), None);
    assert!(driver.machine().ended.is_empty());

    let close = driver.write(&Write::Close { session });
    assert_eq!(driver.response(close), &Response::Closed { was_live: false });
}

#[test]
fn skipping_one_sessions_expiry_still_releases_the_other_sessions() {
    let mut driver = SingleNode::new(Options::default());
    // All four sessions expire at the same entry, and the third one causes the panic.
    let sessions = [1, 2, 3, 4].map(|nonce| driver.open(nonce, 2 * SECOND));
    driver.in_session(sessions[2], POISON_AT_END);
    for session in sessions {
        driver.write(&Write::KeepAlive { session, acknowledged: 0 });
    }

    assert_eq!(driver.skip_for(9 * SECOND), 2);
    assert_eq!(driver.machine().ended, [sessions[0], sessions[1], sessions[3]]);
    assert_eq!(driver.replica().stopped(), None);
}

#[test]
fn a_session_whose_close_panics_ends_after_one_skip() {
    let mut driver = SingleNode::new(Options::default());
    let session = driver.open(1, 3_000 * SECOND);
    driver.in_session(session, POISON_AT_END);
    driver.write(&Write::Close { session });
    assert_eq!(driver.skip_for(9 * SECOND), 1);

    let close = driver.write(&Write::Close { session });
    assert_eq!(driver.response(close), &Response::Closed { was_live: false });
}

/// A session that expires at a skipped entry must end at a later entry, because its resources would
/// otherwise never be released.
#[test]
fn a_session_that_expires_at_a_skipped_command_ends_at_a_later_entry() {
    let mut driver = SingleNode::new(Options::default());
    let session = driver.open(1, 2 * SECOND);
    let expiry = driver.world.now.plus(2 * SECOND);
    while driver.replica().deadline().unwrap() < expiry {
        driver.turn();
    }

    driver.world.now = driver.replica().deadline().unwrap();
    driver.write(&Write::Run(POISON));
    assert_eq!(driver.machine().count, 1);
    assert_eq!(driver.machine().ended, [session], "the session expires at the failing entry");

    assert_eq!(driver.skip_for(SECOND), 1);
    assert_eq!(driver.machine().count, 0);
    assert_eq!(driver.machine().ended, [session]);
}

#[test]
fn a_query_that_panics_fails_without_stopping_the_replica() {
    let mut driver = SingleNode::new(Options::default());
    let session = driver.open(1, 3_000 * SECOND);
    let watch = WatchId { session, number: 1 };
    let now = driver.world.now;
    let bad = [
        driver.replica().read(now, POISON).unwrap(),
        driver.replica().watch(now, watch, POISON).unwrap(),
    ];
    let good = driver.replica().read(now, 1).unwrap();

    driver.turn();
    for ticket in bad {
        assert_eq!(driver.world.failed_reads.get(&(0, ticket)), Some(&ReadFailure::Panicked));
    }
    assert!(driver.world.answered.contains_key(&(0, good)));

    driver.write(&Write::Run(1));
    assert_eq!(driver.world.fired, 0);
    assert_eq!(driver.replica().stopped(), None);
}

#[test]
fn a_snapshot_that_panics_is_retried() {
    let options = with(|o| {
        o.snapshot_entries = 5;
        o.snapshot_keep_entries = 0;
        o.retained_entries_max = 5;
    });
    let mut driver = SingleNode::new(options);
    driver.machine().snapshot_panics.set(2);

    for _ in 0..100 {
        driver.write(&Write::Run(1));
        driver.turn();
    }

    assert_eq!(driver.caught, 2);
    let saved = driver.disk().images.len();
    assert!(saved > 5, "{saved}");
}

#[test]
fn a_tick_that_panics_is_skipped_once_and_stays_off_after_a_snapshot() {
    let mut driver = SingleNode::new(Options::default());
    driver.write(&Write::Run(POISON_AT_TICK));
    assert_eq!(driver.skip_for(5 * SECOND), 1);

    driver.write(&Write::Run(1));
    let now = driver.world.now;
    driver.replica().take_snapshot(now).unwrap();
    assert_eq!(driver.skip_for(SECOND), 0);
    assert_eq!(driver.disk().images.len(), 1);

    driver.world.restart(0).unwrap();
    driver.run_until_leader();
    assert_eq!(driver.skip_for(SECOND), 0);
    let last = driver.replica().node().last();
    assert_eq!(driver.skip_for(5 * SECOND), 0);
    assert_eq!(driver.replica().node().last(), last, "no entry is appended for the tick");

    driver.write(&Write::RaiseVersion(1));
    assert_eq!(driver.skip_for(5 * SECOND), 1, "raising the version tries the tick again");
    driver.write(&Write::Run(TICK));
    assert_eq!(driver.skip_for(5 * SECOND), 0);
    assert_eq!(driver.machine().count, 103, "the tick of a new deadline runs");
}

/// The number of skips that a run needed, and the final count of the state machine.
#[derive(Debug, PartialEq)]
struct Totals {
    skips: u32,
    count: u64,
}

/// Commits `commands` together, so that the tick that the first one asks for falls on the second.
fn tick_among(commands: [u64; 4]) -> Totals {
    let mut driver = SingleNode::new(Options::default());
    for command in commands {
        driver.submit(&Write::Run(command)).unwrap();
    }
    driver.drain();
    let skips = driver.skip_for(5 * SECOND);
    Totals { skips, count: driver.machine().count }
}

#[test]
fn a_tick_that_panics_costs_at_most_one_command() {
    assert_eq!(tick_among([POISON_AT_TICK, 1, 2, 3]), Totals { skips: 2, count: 3 });
}

#[test]
fn an_innocent_tick_runs_although_its_entry_is_skipped() {
    assert_eq!(tick_among([TICK, POISON, POISON, 3]), Totals { skips: 2, count: 102 });
}

#[test]
fn a_session_that_ends_with_a_panicking_tick_is_still_released() {
    let mut driver = SingleNode::new(Options::default());
    let session = driver.open(1, SECOND);
    driver.in_session(session, POISON_AT_TICK);
    assert_eq!(driver.skip_for(5 * SECOND), 2);
    assert_eq!(driver.machine().ended, [session]);
}
