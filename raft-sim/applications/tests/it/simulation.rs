//! `Simulation`, with correct state machines and with the mistakes that it must explain.
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "these state machines are wrong on purpose"
)]

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Mutex,
        atomic::{AtomicU8, Ordering::SeqCst},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use proptest::prelude::*;
use raft_core::rsm::{Encoding, FormatError, Reader};
use raft_runtime::{Applying, Format, Machine, SessionId};
use raft_sim::Simulation;
use serde::{Deserialize, Serialize};

/// Implements `Machine` with commands, replies and answers of type `u64`.
macro_rules! machine {
    ($name:ident, |$state:ident, $at:pat_param, $command:pat_param| $apply:expr $(, $more:item)*) => {
        impl Machine for $name {
            type Command = u64;
            type Reply = u64;
            type Query = ();
            type Answer = u64;
            fn apply(&mut self, $at: &Applying, $command: u64) -> u64 {
                let $state = self;
                $apply
            }
            fn query(&self, (): ()) -> u64 {
                0
            }
            $($more)*
        }
    };
}

mod callbacks;
#[cfg(feature = "slow-tests")]
mod clusters;
mod deadlines;
#[cfg(feature = "slow-tests")]
mod encodings;
mod front;
mod hash_tables;
mod on_disk;
#[cfg(feature = "slow-tests")]
mod upgrades;

const SECOND_NS: u64 = 1_000_000_000;
const DAY_NS: u64 = 24 * 3_600 * SECOND_NS;

/// The seeds on which a correct state machine must pass. Each takes seconds without optimisation.
const PASSING_SEEDS: Range<u64> = if cfg!(feature = "slow-tests") { 0..4 } else { 0..1 };

/// Returns all `cases` with the feature `slow-tests`, and otherwise the first, because each case runs a
/// cluster.
fn sample<T>(cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    cases.into_iter().take(if cfg!(feature = "slow-tests") { usize::MAX } else { 1 })
}

/// Returns the message with which `test` panics, on one line.
fn panic_of(test: impl FnOnce()) -> String {
    let payload = catch_unwind(AssertUnwindSafe(test)).expect_err("the test should fail");
    let formatted = payload.downcast_ref::<String>().map(String::as_str);
    let text = formatted.or(payload.downcast_ref::<&str>().copied()).unwrap();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in: {text}");
    }
}

/// Returns the path of the file that the failure message `text` suggests to replay.
fn file_in(text: &str) -> &str {
    text.split_once(".replay(\"").unwrap().1.trim_end_matches("\")")
}

/// Leases that end with their session or at their time.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Leases(BTreeMap<u64, (Option<SessionId>, u64)>);

impl Machine for Leases {
    type Command = (u64, String);
    type Reply = bool;
    type Query = u64;
    type Answer = Option<u64>;

    fn apply(&mut self, at: &Applying, (key, _): (u64, String)) -> bool {
        let (owner, _) = self.0.entry(key).or_insert((at.session, at.now_ns + 300_000_000));
        *owner == at.session
    }

    fn query(&self, key: u64) -> Option<u64> {
        self.0.get(&key).map(|(_, end)| *end)
    }

    fn session_ended(&mut self, _: &Applying, session: SessionId) {
        self.0.retain(|_, (owner, _)| *owner != Some(session));
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.0.values().map(|(_, end)| *end).min()
    }

    fn replicated_tick(&mut self, at: &Applying) {
        self.0.retain(|_, (_, end)| *end > at.now_ns);
    }
}

#[test]
fn a_correct_state_machine_passes() {
    let simulation = Simulation::new(Leases::default).queries(0..4_u64);
    let simulation = simulation.invariant(|leases| leases.0.len() <= 4);
    simulation.commands((0..4_u64, "[a-z]{0,3}")).check(PASSING_SEEDS);
}

#[test]
#[cfg(feature = "slow-tests")]
fn large_commands_pass() {
    let command = |random: &mut raft_sim::Random| (1, "x".repeat(random.random_range(0..20_000)));
    Simulation::new(Leases::default).commands_with(command).check(PASSING_SEEDS);
}

/// The reason why an [`Unpredictable`] is not deterministic.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
enum Cause {
    /// Replies with the first key of `waiting`.
    #[default]
    MapInState,
    /// Stores the first item of a temporary set in `picked`.
    TemporarySet,
    /// Stores the time in this unit in `written_at`.
    Clock(Duration),
    /// Lists `known` in `queue`.
    ListOfSet,
}

#[derive(Default, Serialize, Deserialize)]
struct Unpredictable {
    cause: Cause,
    waiting: HashMap<u64, u64>,
    picked: u64,
    written_at: u64,
    known: HashSet<u64>,
    queue: Vec<u64>,
}

machine!(Unpredictable, |state, at, number| {
    match state.cause {
        Cause::MapInState => {
            state.waiting.insert(number, at.index.0);
            return state.waiting.keys().copied().next().unwrap();
        }
        Cause::TemporarySet => {
            state.picked = HashSet::from([state.picked, number]).into_iter().next().unwrap();
        }
        Cause::Clock(unit) => {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            state.written_at = (now.as_nanos() / unit.as_nanos()) as u64;
        }
        Cause::ListOfSet => {
            state.known.insert(number);
            state.queue = state.known.iter().copied().collect();
        }
    }
    0
});

fn unpredictable(cause: Cause) -> Simulation<Unpredictable> {
    Simulation::new(move || Unpredictable { cause, ..Unpredictable::default() })
}

#[test]
fn iterating_over_a_hash_map_in_the_state_is_explained() {
    let simulation = unpredictable(Cause::MapInState).commands(any::<u64>());
    let text = panic_of(|| simulation.check(0..4));
    assert_has(&text, &["not deterministic", "their replies differ", "`HashMap`", "`BTreeMap`"]);
    assert_has(&text, &[" 2. at "]);
    assert!(!text.contains(" 3. at "), "the failure should shrink to two steps: {text}");
    assert_has(&panic_of(|| simulation.replay(file_in(&text))), &["`HashMap`"]);
}

#[test]
fn a_temporary_hash_set_is_explained() {
    let text = panic_of(|| unpredictable(Cause::TemporarySet).commands(0..9_u64).check(0..4));
    assert_has(&text, &["not deterministic", "most likely iterates over a `HashMap`"]);
}

#[test]
fn a_clock_of_any_resolution_is_explained() {
    for unit in [1, 1_000_000, 1_000_000_000].map(Duration::from_nanos) {
        let simulation = unpredictable(Cause::Clock(unit));
        let text = panic_of(|| simulation.commands(Just(0)).check(0..1));
        assert_has(&text, &["not deterministic", "at `written_at`", "most likely reads the clock"]);
    }
}

/// The command that makes a [`Forgetful`] fill its hash set.
const VISIT: u64 = 1_000_001;
/// The command that makes a [`Forgetful`] set its deadline, and nothing else.
const HOLD: u64 = 1_000_002;

/// Issues numbered tickets. Its snapshots omit two fields.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Forgetful {
    last: u64,
    pages: HashSet<u64>,
    #[serde(skip)]
    issued: u64,
    #[serde(skip)]
    until_ns: Option<u64>,
}

machine!(
    Forgetful,
    |state, at, command| {
        match command {
            HOLD => {
                state.until_ns = Some(at.now_ns + DAY_NS);
                return 0;
            }
            VISIT => state.pages.extend(0..20),
            owner => state.last = owner,
        }
        state.issued += 1;
        state.issued
    },
    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.until_ns
    },
    fn replicated_tick(&mut self, _: &Applying) {
        self.until_ns = None;
    }
);

#[test]
fn a_field_that_the_snapshot_omits_is_named_and_its_replay_passes_after_the_fix() {
    let simulation = Simulation::new(Forgetful::default).commands(any::<u64>());
    let text = panic_of(|| simulation.check(0..1));
    assert_has(
        &text,
        &["does not restore", "2. B restarts", r#"is {"last":0,"pages":[]}"#, "`#[serde(skip)]`"],
    );

    let again = panic_of(|| simulation.debug_state().replay(file_in(&text)));
    assert_has(&again, &["turns `issued: 1` into `issued: 0`"]);

    Simulation::new(Sum::default).replay(file_in(&text));
    let other_types = panic_of(|| Simulation::new(Leases::default).replay(file_in(&text)));
    assert_has(&other_types, &["cannot replay", "the types have changed"]);
}

#[derive(Default, Serialize, Deserialize)]
struct Sum(u64);
machine!(Sum, |sum, _, more| {
    assert_ne!(more, 1_000, "too much");
    sum.0 += more;
    sum.0
});

#[test]
fn a_violated_invariant_is_shrunk_to_one_command() {
    let simulation = Simulation::new(Sum::default).commands(0..99_u64).invariant(|sum| sum.0 < 1);
    let text = panic_of(|| simulation.check(0..4));
    assert_has(&text, &["writes 1 Then the invariant at", "simulation.rs"]);
}

#[test]
fn a_panic_is_shrunk_to_one_command() {
    let simulation = Simulation::new(Sum::default).commands(990..1_001_u64);
    assert_has(&panic_of(|| simulation.check(0..4)), &["1. at", "writes 1000 Then", "too much"]);
}

#[test]
fn a_mistake_in_the_test_is_named() {
    assert_has(&panic_of(|| Simulation::new(Sum::default).check(0..1)), &["no commands"]);
    let simulation = Simulation::new(Sum::default).commands(Just(1));
    assert_has(&panic_of(|| simulation.check(0..0)), &["nothing was tested"]);
    assert_has(&panic_of(|| simulation.replay("Cargo.toml")), &["not a failure"]);
}

/// Version 2 of `Sum`, in which large commands count double. [`FLAW`] selects a mistake.
#[derive(Default, Serialize, Deserialize)]
struct Doubling {
    doubled: u64,
    sum: u64,
}

const CORRECT: u8 = 0;
const NO_ROLLBACK: u8 = 1;
const IGNORES_VERSION: u8 = 2;
const LOSES_SUM: u8 = 3;
const PANICS_IN_TO_OLDER: u8 = 4;

/// Is no field, because `from_older` has no state, and no parameter, because each type compiles the
/// simulator again.
static FLAW: AtomicU8 = AtomicU8::new(CORRECT);
/// Held by the test that uses [`FLAW`].
static FLAW_OWNER: Mutex<()> = Mutex::new(());

impl Machine for Doubling {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;
    const VERSION: u32 = 2;

    fn apply(&mut self, at: &Applying, more: u64) -> u64 {
        let doubles = more > 5 && (at.version >= 2 || FLAW.load(SeqCst) == IGNORES_VERSION);
        if doubles {
            self.doubled += 1;
            self.sum += 2 * more;
        } else {
            self.sum += more;
        }
        self.sum
    }

    fn query(&self, (): ()) -> u64 {
        0
    }

    fn from_older(_: u32, state: &[u8]) -> Option<Self> {
        let sum =
            if FLAW.load(SeqCst) == LOSES_SUM { 0 } else { Encoding::Cbor.decode(state).ok()? };
        Some(Self { doubled: 0, sum })
    }

    fn to_older(&self, _: u32) -> Option<Vec<u8>> {
        assert!(FLAW.load(SeqCst) != PANICS_IN_TO_OLDER || self.sum == 0, "planted");
        if FLAW.load(SeqCst) != CORRECT {
            return None;
        }
        Encoding::Cbor.encode(&self.sum).ok()
    }
}

fn upgrade(flaw: u8, seeds: Range<u64>) {
    let _turn = FLAW_OWNER.lock();
    FLAW.store(flaw, SeqCst);

    let simulation = Simulation::new(Doubling::default).upgrade_from(Sum::default);
    simulation.commands(0..9_u64).queries(Just(())).check(seeds);
}

#[test]
fn a_correct_upgrade_passes_with_and_without_rollback() {
    for flaw in sample([CORRECT, NO_ROLLBACK]) {
        upgrade(flaw, PASSING_SEEDS);
    }
}

#[test]
fn an_unsafe_upgrade_is_explained() {
    let text = panic_of(|| upgrade(IGNORES_VERSION, 0..4));
    assert_has(&text, &["not safe", "writes 6 Then their replies differ", "`Applying::version`"]);
    assert_has(
        &panic_of(|| upgrade(LOSES_SUM, 0..4)),
        &["not safe", "at `sum`", "`Machine::from_older`"],
    );
}
