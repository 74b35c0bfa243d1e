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

use crate::rig::{MS, hard_state, with};

const SECOND: u64 = 1_000 * MS;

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
    unwritable: Cell<u32>,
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
        if let Some(left) = self.unwritable.get().checked_sub(1) {
            self.unwritable.set(left);
            panic();
        }
        self.count.write(out);
        self.poisoned.write(out);
        self.ended.write(out);
        self.timer.write(out);
    }
    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let (count, poisoned, ended) = (from.read()?, from.read()?, from.read()?);
        Ok(Self { count, poisoned, ended, timer: from.read()?, unwritable: Cell::default() })
    }
}

/// A driver for a single-node group that catches panics from the state machine.
struct Single {
    replica: Replica<Plain<PanickingMachine>>,
    log: MemoryLog,
    /// The data of the newest snapshot.
    image: Option<Bytes>,
    boots: u64,
    now: Instant,
    options: Options,
    /// The events that the replica has emitted, except storage requests.
    events: Vec<String>,
    saved: u32,
}

impl Single {
    /// Creates the group and runs it until its node is leader.
    fn new(options: Options) -> Self {
        let voters = Configuration::new([NodeId(1)]).unwrap();
        let mut log = MemoryLog::new(hard_state(1), voters);
        let replica = Self::boot(&options, &mut log, None, 1, Instant(0));
        let (events, saved) = (Vec::new(), 0);
        let mut sut =
            Self { replica, log, image: None, boots: 1, now: Instant(0), options, events, saved };
        sut.until_it_leads();
        sut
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

    fn until_it_leads(&mut self) {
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
                Ok(Some(Event::Output(Output::ReadEntries(ask)))) => {
                    self.replica.step(self.now, self.log.answer(&ask)).unwrap();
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
        let (until, mut skipped) = (self.now.plus(nanos), 0);
        while self.now < until {
            if let Some(failed) = self.replica.node().apply_halted() {
                let boots = self.boots;
                self.replica.skip_entry(self.now, failed.index, failed.digest.unwrap()).unwrap();
                while self.boots == boots {
                    self.turn();
                }
                self.until_it_leads();
                skipped += 1;
                assert!(skipped < 9, "it does not help");
            }
            self.turn();
        }
        skipped
    }
}

#[test]
fn a_poisonous_command_stops_the_machine_and_is_skipped_by_agreement() {
    let mut sut = Single::new(Options::default());
    let session = sut.open(1, u64::MAX);
    let poison = || Write::InSession { session, serial: 1, acknowledged: 0, command: POISON };
    let writes = [Write::Run(5), poison(), Write::Run(6)];
    let tickets = writes.map(|write| sut.replica.write(sut.now, &write).unwrap());
    sut.turn();
    let Some(Stop::Panicked { index }) = sut.replica.stopped().cloned() else { panic!("it stops") };
    let failed = sut.replica.node().apply_halted().unwrap();
    assert_eq!(failed.index, index);
    let told = &sut.events;
    assert!(told.contains(&format!("Written({} at 3: Reply(1))", tickets[0])), "{told:?}");
    let unknown =
        format!("Outcome {{ first: {:?}, count: 2, outcome: Unknown(Halted) }}", tickets[1]);
    assert!(told.contains(&unknown), "{told:?}");
    assert!(matches!(
        sut.replica.propose(sut.now, 7),
        Err(WriteError::Node(ProposeError::ApplyHalted { .. }))
    ));

    sut.replica.skip_entry(sut.now, index, failed.digest.unwrap()).unwrap();
    while sut.boots == 1 || sut.replica.applied() < index.next() {
        sut.turn();
    }
    assert_eq!(sut.machine().count, 2, "5 and 6 ran, each once, and nothing half");
    assert_eq!(sut.replica.stopped(), None);
    // A retry of the skipped command gets the response `Skipped` and is not executed.
    while sut.replica.write(sut.now, &poison()).is_err() {
        sut.turn();
    }
    sut.turn();
    let told = sut.events.last().unwrap();
    assert!(told.ends_with("Skipped)"), "{told}");
    assert_eq!((sut.machine().count, sut.replica.stopped()), (2, None));
}

/// A session expiry has no client command that could be removed, and would recur at later entries,
/// so one skip must end the session without calling the state machine.
#[test]
fn a_session_at_whose_end_the_machine_panics_ends_without_it() {
    let mut sut = Single::new(Options::default());
    let session = sut.open(1, 2 * SECOND);
    sut.in_session(session, POISON_AT_END);
    assert_eq!(sut.skip_for(9 * SECOND), 1);
    assert_eq!((sut.replica.stopped(), sut.machine().ended.len()), (None, 0));
    sut.write(&Write::Close { session });
    assert!(sut.events.last().unwrap().ends_with("Closed { was_live: false })"));
}

#[test]
fn it_takes_no_other_session_along() {
    let mut sut = Single::new(Options::default());
    // All four sessions expire at the same entry, and the third one causes the panic.
    let sessions = [1, 2, 3, 4].map(|nonce| sut.open(nonce, 2 * SECOND));
    sut.in_session(sessions[2], POISON_AT_END);
    for session in sessions {
        sut.write(&Write::KeepAlive { session, acknowledged: 0 });
    }
    assert_eq!(sut.skip_for(9 * SECOND), 2);
    assert_eq!(sut.machine().ended, [sessions[0], sessions[1], sessions[3]]);
    assert_eq!(sut.replica.stopped(), None);
}

#[test]
fn a_session_that_is_closed_can_be_to_blame_too() {
    let mut sut = Single::new(Options::default());
    let session = sut.open(1, 3_000 * SECOND);
    sut.in_session(session, POISON_AT_END);
    sut.write(&Write::Close { session });
    assert_eq!(sut.skip_for(9 * SECOND), 1);
    sut.write(&Write::Close { session });
    assert!(sut.events.last().unwrap().ends_with("Closed { was_live: false })"));
}

/// A session that expires at a skipped entry must end at a later entry, because its resources would
/// otherwise never be released.
#[test]
fn a_session_that_is_over_at_a_skipped_command_ends_behind_it() {
    let mut sut = Single::new(Options::default());
    let session = sut.open(1, 2 * SECOND);
    let over = sut.now.plus(2 * SECOND);
    while sut.replica.deadline().unwrap() < over {
        sut.turn();
    }
    sut.now = sut.replica.deadline().unwrap();
    sut.write(&Write::Run(POISON));
    assert_eq!((sut.machine().count, &sut.machine().ended[..]), (1, &[session][..]), "both here");
    assert_eq!(sut.skip_for(SECOND), 1);
    assert_eq!((sut.machine().count, &sut.machine().ended[..]), (0, &[session][..]));
}

#[test]
fn whoever_asked_a_question_at_which_it_panics_is_told() {
    let mut sut = Single::new(Options::default());
    let session = sut.open(1, 3_000 * SECOND);
    let watch = WatchId { session, number: 1 };
    let bad = [
        sut.replica.read(sut.now, POISON).unwrap(),
        sut.replica.watch(sut.now, watch, POISON).unwrap(),
    ];
    let good = sut.replica.read(sut.now, 1).unwrap();
    sut.events.clear();
    sut.turn();
    for ticket in bad {
        let told = format!("ReadFailed {{ ticket: {ticket:?}, reason: Panicked }}");
        assert!(sut.events.contains(&told), "{told}: {:?}", sut.events);
    }
    assert!(sut.events.iter().any(|event| event.starts_with(&format!("Answered({good}"))));
    sut.write(&Write::Run(1));
    assert!(!sut.events.iter().any(|event| event.starts_with("Fired")), "{:?}", sut.events);
    assert_eq!(sut.replica.stopped(), None);
}

#[test]
fn a_snapshot_over_which_it_panics_is_tried_again() {
    let options = with(|o| {
        (o.snapshot_entries, o.snapshot_keep_entries, o.retained_entries_max) = (5, 0, 5);
    });
    let mut sut = Single::new(options);
    sut.machine().unwritable.set(2);
    for _ in 0..100 {
        sut.write(&Write::Run(1));
        sut.turn();
    }
    assert_eq!(sut.events.iter().filter(|event| *event == "caught").count(), 2);
    assert!(sut.saved > 5, "{}", sut.saved);
}

#[test]
fn a_tick_that_panics_is_skipped_once_and_stays_off_after_a_snapshot() {
    let mut sut = Single::new(Options::default());
    sut.write(&Write::Run(POISON_AT_TICK));
    assert_eq!(sut.skip_for(5 * SECOND), 1);
    sut.write(&Write::Run(1));
    sut.replica.take_snapshot(sut.now).unwrap();
    assert_eq!((sut.skip_for(SECOND), sut.saved), (0, 1));
    sut.restart();
    sut.until_it_leads();
    assert_eq!(sut.skip_for(SECOND), 0);
    let last = sut.replica.node().last();
    assert_eq!((sut.skip_for(5 * SECOND), sut.replica.node().last()), (0, last), "it is idle");

    sut.write(&Write::RaiseVersion(1));
    assert_eq!(sut.skip_for(5 * SECOND), 1, "raising the version tries the tick again");
    sut.write(&Write::Run(TICK));
    assert_eq!((sut.skip_for(5 * SECOND), sut.machine().count), (0, 103), "a new deadline works");
}

/// Commits `commands` together, so that the tick that the first one asks for falls on the second.
/// Returns the number of skips and the final count.
fn tick_among(commands: [u64; 4]) -> (u32, u64) {
    let mut sut = Single::new(Options::default());
    for command in commands {
        sut.replica.propose(sut.now, command).unwrap();
    }
    sut.drain();
    (sut.skip_for(5 * SECOND), sut.machine().count)
}

#[test]
fn a_tick_that_panics_costs_at_most_one_command() {
    assert_eq!(tick_among([POISON_AT_TICK, 1, 2, 3]), (2, 3));
}

#[test]
fn an_innocent_tick_runs_although_its_entry_is_skipped() {
    assert_eq!(tick_among([TICK, POISON, POISON, 3]), (2, 102));
}

#[test]
fn a_session_that_ends_with_a_panicking_tick_is_still_released() {
    let mut sut = Single::new(Options::default());
    let session = sut.open(1, SECOND);
    sut.in_session(session, POISON_AT_TICK);
    assert_eq!(sut.skip_for(5 * SECOND), 2);
    assert_eq!(sut.machine().ended, [session]);
}
