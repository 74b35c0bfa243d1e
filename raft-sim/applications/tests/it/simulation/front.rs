//! State machines that emit events or use the calendar, and generators that see replies.

use raft_runtime::Emits;

use super::*;

const WEEK_MS: u64 = 7 * 86_400_000;

/// The first command sets an alarm for the same time next week.
#[derive(Default, Serialize, Deserialize)]
struct Alarm {
    unix_ms: u64,
    due_ms: Option<u64>,
    has_rung: bool,
}

machine!(
    Alarm,
    |alarm, _, _| {
        assert!(alarm.unix_ms > 0, "the time precedes the first command");
        *alarm.due_ms.get_or_insert(alarm.unix_ms + WEEK_MS)
    },
    fn calendar_since(&self) -> Option<u32> {
        Some(1)
    },
    fn calendar_tick(&mut self, _: &Applying, unix_ms: u64) {
        self.unix_ms = unix_ms;
        self.has_rung = self.due_ms.is_some_and(|due_ms| due_ms <= unix_ms);
    },
    fn calendar_deadline_ms(&self) -> Option<u64> {
        self.due_ms.filter(|_| !self.has_rung)
    }
);

#[test]
fn a_distant_date_is_reached_and_can_be_replayed() {
    let simulation =
        Simulation::new(Alarm::default).commands(Just(0)).invariant(|alarm| !alarm.has_rung);
    let text = panic_of(|| simulation.check(0..1));
    assert_has(&text, &["`calendar_tick` gets the time", "Then the invariant"]);
    assert_has(&panic_of(|| simulation.replay(file_in(&text))), &["the invariant at"]);
}

/// Replies with the time, which version 2 gets from the version `SINCE` on.
#[derive(Default, Serialize, Deserialize)]
struct Clock<const VERSION: u32, const SINCE: u32> {
    unix_ms: u64,
}

impl<const VERSION: u32, const SINCE: u32> Machine for Clock<VERSION, SINCE> {
    type Command = ();
    type Reply = u64;
    type Query = ();
    type Answer = ();

    const VERSION: u32 = VERSION;

    fn apply(&mut self, at: &Applying, (): ()) -> u64 {
        assert!(at.version < 2 || self.unix_ms > 0, "the time precedes the first command");
        self.unix_ms
    }

    fn query(&self, (): ()) {}

    fn calendar_since(&self) -> Option<u32> {
        (VERSION == 2).then_some(SINCE)
    }

    fn calendar_tick(&mut self, _: &Applying, unix_ms: u64) {
        if VERSION == 2 {
            self.unix_ms = unix_ms;
        }
    }
}

#[test]
fn an_upgrade_may_add_the_calendar_only_at_its_own_version() {
    let old = Clock::<1, 0>::default;
    Simulation::new(Clock::<2, 2>::default).upgrade_from(old).commands(Just(())).check(0..3);

    let early = Simulation::new(Clock::<2, 1>::default).upgrade_from(old).commands(Just(()));
    assert_has(&panic_of(|| early.check(0..3)), &["`calendar_tick` gets the time"]);
}

/// Announces all its members at each command, in the order of a hash table.
#[derive(Default, Serialize, Deserialize)]
struct Roll(HashSet<u64>);

impl Emits for Roll {
    type Event = u64;
}

machine!(Roll, |roll, at, member| {
    roll.0.insert(member);
    Vec::from_iter(&roll.0).into_iter().for_each(|member| Self::emit(at, member));
    0
});

#[test]
fn events_in_the_order_of_a_hash_table_are_found() {
    let text = panic_of(|| Simulation::new(Roll::default).commands(0..20_u64).check(0..1));
    assert_has(&text, &["their events differ"]);
}

/// The command 0 claims a job, and replies with a token that no generator could guess. Any other command
/// acknowledges the job with that token.
#[derive(Default, Serialize, Deserialize)]
struct Claims {
    tokens: Vec<u64>,
    acknowledged: u64,
}

machine!(Claims, |claims, at, token| {
    if token == 0 {
        return *claims.tokens.push_mut(at.now_ns * 1_000 + at.index.0);
    }
    claims.acknowledged += u64::from(claims.tokens.contains(&token));
    0
});

#[test]
fn a_generator_acknowledges_the_job_that_it_has_claimed() {
    let simulation = Simulation::new(Claims::default)
        .commands_from_replies(|_, replies| replies.last().copied().unwrap_or(0))
        .invariant(|claims| claims.acknowledged == 0);
    let text = panic_of(|| simulation.check(0..1));
    assert_has(&text, &["writes 0 2.", "Then the invariant"]);
    assert_has(&panic_of(|| simulation.replay(file_in(&text))), &["the invariant at"]);
}
