//! Tests of state machines that panic. Waiting callers must get a response, and the group must be
//! able to continue.

use std::{
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
};

use bytes::Bytes;
use raft_core::{
    BootId, Configuration, Input, Instant, NodeId, Options, Output, ProposeError, Role,
    driver::MemoryLog,
    rsm::{
        Applying, Codec, Event, Machine, Plain, Reader, Replica, SessionId, Stop, WatchId, Write,
        WriteError,
    },
    wire::CursorError,
};

use crate::rig::{SECOND, hard_state, with};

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

/// A driver for a single-node group that catches panics from the state machine.
struct SingleNode {
    replica: Replica<Plain<PanickingMachine>>,
    log: MemoryLog,
    /// The data of the newest snapshot.
    image: Option<Bytes>,
    boots: u64,
    now: Instant,
    options: Options,
    /// The events that the replica has emitted, except storage requests and halts.
    events: Vec<String>,
    saved: u32,
}

impl SingleNode {
    /// Creates the group and runs it until its node is leader.
    fn new(options: Options) -> Self {
        let voters = Configuration::new([NodeId(1)]).unwrap();
        let mut log = MemoryLog::new(hard_state(1), voters);
        let replica = Self::boot(&options, &mut log, None, 1, Instant(0));
        let mut driver = Self {
            replica,
            log,
            image: None,
            boots: 1,
            now: Instant(0),
            options,
            events: Vec::new(),
            saved: 0,
        };
        driver.run_until_leader();
        driver
    }

    fn boot(
        options: &Options,
        log: &mut MemoryLog,
        image: Option<Bytes>,
        boots: u64,
        now: Instant,
    ) -> Replica<Plain<PanickingMachine>> {
        let boot = log.boot(BootId(boots), boots);
        Replica::boot(options.clone(), boot, Plain(PanickingMachine::default()), image, now)
            .unwrap()
    }

    fn restart(&mut self) {
        self.boots += 1;
        let image = self.image.clone();
        self.replica = Self::boot(&self.options, &mut self.log, image, self.boots, self.now);
    }

    fn run_until_leader(&mut self) {
        while self.replica.node().role() != Role::Leader || self.replica.applied().0 == 0 {
            self.turn();
        }
    }

    fn machine(&self) -> &PanickingMachine {
        &self.replica.machine().0
    }

    fn write(&mut self, write: &Write<u64>) {
        self.replica.write(self.now, write).unwrap();
        self.drain();
    }

    fn open(&mut self, nonce: u128, ttl_ns: u64) -> SessionId {
        self.write(&Write::Open { nonce, ttl_ns });
        SessionId(self.replica.applied().0)
    }

    fn in_session(&mut self, session: SessionId, command: u64) {
        self.write(&Write::InSession { session, serial: 1, acknowledged: 0, command });
    }

    fn turn(&mut self) {
        self.now = self.replica.deadline().unwrap_or(self.now).max(self.now);
        self.replica.step(self.now, Input::Tick).unwrap();
        self.drain();
    }

    fn drain(&mut self) {
        loop {
            match catch_unwind(AssertUnwindSafe(|| self.replica.poll())) {
                Ok(None) => return,
                Ok(Some(Event::Output(Output::Persist(write)))) => {
                    self.log.write(&write).unwrap();
                    let _halted = self.replica.step(self.now, Input::Persisted(write.ack));
                }
                Ok(Some(Event::Output(Output::ReadEntries(request)))) => {
                    self.replica.step(self.now, self.log.answer(&request)).unwrap();
                }
                Ok(Some(Event::Output(Output::Halted(_)))) => self.restart(),
                Ok(Some(Event::Save(save))) => {
                    let (image, meta, taken) = save.finish();
                    self.image = Some(image);
                    self.log.snapshot_taken(meta).unwrap();
                    self.replica.step(self.now, Input::SnapshotTaken(taken)).unwrap();
                    self.saved += 1;
                }
                Ok(Some(event)) => self.events.push(format!("{event:?}")),
                Err(_) => self.events.push("caught".to_owned()),
            }
        }
    }

    /// Runs for `nanos`, acting as an operator who skips every entry on which the state machine
    /// fails. Returns the number of skips.
    fn skip_for(&mut self, nanos: u64) -> u32 {
        let until = self.now.plus(nanos);
        let mut skipped = 0;
        while self.now < until {
            if let Some(failed) = self.replica.node().apply_halted() {
                let boots = self.boots;
                self.replica.skip_entry(self.now, failed.index, failed.digest.unwrap()).unwrap();
                while self.boots == boots {
                    self.turn();
                }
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
    let tickets = writes.map(|write| driver.replica.write(driver.now, &write).unwrap());
    driver.turn();

    let Some(Stop::Panicked { index }) = driver.replica.stopped().cloned() else {
        panic!("expected a panic, got {:?}", driver.replica.stopped())
    };
    let failed = driver.replica.node().apply_halted().unwrap();
    assert_eq!(failed.index, index);

    let events = &driver.events;
    assert!(events.contains(&format!("Written({} at 3: Reply(1))", tickets[0])), "{events:?}");
    let unknown =
        format!("Outcome {{ first: {:?}, count: 2, outcome: Unknown(Halted) }}", tickets[1]);
    assert!(events.contains(&unknown), "{events:?}");
    assert!(matches!(
        driver.replica.propose(driver.now, 7),
        Err(WriteError::Node(ProposeError::ApplyHalted { .. }))
    ));

    driver.replica.skip_entry(driver.now, index, failed.digest.unwrap()).unwrap();
    while driver.boots == 1 || driver.replica.applied() < index.next() {
        driver.turn();
    }
    assert_eq!(driver.machine().count, 2, "only 5 and 6 were applied, once each");
    assert_eq!(driver.replica.stopped(), None);

    // A retry of the skipped command gets the response `Skipped` and is not executed.
    while driver.replica.write(driver.now, &poison()).is_err() {
        driver.turn();
    }
    driver.turn();
    let last_event = driver.events.last().unwrap();
    assert!(last_event.ends_with("Skipped)"), "{last_event}");
    assert_eq!(driver.machine().count, 2);
    assert_eq!(driver.replica.stopped(), None);
}

/// A session expiry has no client command that could be removed, and would recur at later entries,
/// so one skip must end the session without calling the state machine.
#[test]
fn a_session_whose_expiry_panics_ends_after_one_skip() {
    let mut driver = SingleNode::new(Options::default());
    let session = driver.open(1, 2 * SECOND);
    driver.in_session(session, POISON_AT_END);

    assert_eq!(driver.skip_for(9 * SECOND), 1);
    assert_eq!(driver.replica.stopped(), None);
    assert!(driver.machine().ended.is_empty());

    driver.write(&Write::Close { session });
    assert!(driver.events.last().unwrap().ends_with("Closed { was_live: false })"));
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
    assert_eq!(driver.replica.stopped(), None);
}

#[test]
fn a_session_whose_close_panics_ends_after_one_skip() {
    let mut driver = SingleNode::new(Options::default());
    let session = driver.open(1, 3_000 * SECOND);
    driver.in_session(session, POISON_AT_END);
    driver.write(&Write::Close { session });
    assert_eq!(driver.skip_for(9 * SECOND), 1);

    driver.write(&Write::Close { session });
    assert!(driver.events.last().unwrap().ends_with("Closed { was_live: false })"));
}

/// A session that expires at a skipped entry must end at a later entry, because its resources would
/// otherwise never be released.
#[test]
fn a_session_that_expires_at_a_skipped_command_ends_at_a_later_entry() {
    let mut driver = SingleNode::new(Options::default());
    let session = driver.open(1, 2 * SECOND);
    let expiry = driver.now.plus(2 * SECOND);
    while driver.replica.deadline().unwrap() < expiry {
        driver.turn();
    }

    driver.now = driver.replica.deadline().unwrap();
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
    let bad = [
        driver.replica.read(driver.now, POISON).unwrap(),
        driver.replica.watch(driver.now, watch, POISON).unwrap(),
    ];
    let good = driver.replica.read(driver.now, 1).unwrap();

    driver.events.clear();
    driver.turn();
    for ticket in bad {
        let expected = format!("ReadFailed {{ ticket: {ticket:?}, reason: Panicked }}");
        assert!(driver.events.contains(&expected), "{expected}: {:?}", driver.events);
    }
    assert!(driver.events.iter().any(|event| event.starts_with(&format!("Answered({good}"))));

    driver.write(&Write::Run(1));
    assert!(!driver.events.iter().any(|event| event.starts_with("Fired")), "{:?}", driver.events);
    assert_eq!(driver.replica.stopped(), None);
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

    assert_eq!(driver.events.iter().filter(|event| *event == "caught").count(), 2);
    assert!(driver.saved > 5, "{}", driver.saved);
}

#[test]
fn a_tick_that_panics_is_skipped_once_and_stays_off_after_a_snapshot() {
    let mut driver = SingleNode::new(Options::default());
    driver.write(&Write::Run(POISON_AT_TICK));
    assert_eq!(driver.skip_for(5 * SECOND), 1);

    driver.write(&Write::Run(1));
    driver.replica.take_snapshot(driver.now).unwrap();
    assert_eq!(driver.skip_for(SECOND), 0);
    assert_eq!(driver.saved, 1);

    driver.restart();
    driver.run_until_leader();
    assert_eq!(driver.skip_for(SECOND), 0);
    let last = driver.replica.node().last();
    assert_eq!(driver.skip_for(5 * SECOND), 0);
    assert_eq!(driver.replica.node().last(), last, "no entry is appended for the tick");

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
        driver.replica.propose(driver.now, command).unwrap();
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
