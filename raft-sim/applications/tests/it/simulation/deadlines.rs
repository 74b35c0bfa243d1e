//! Deadlines that are too distant for a simulated cluster.

use super::*;

/// The first command starts a timer that fires `limit` times.
#[derive(Serialize, Deserialize)]
struct Timer {
    period_ns: u64,
    limit: u64,
    due_ns: Option<u64>,
    fired: u64,
    writes_after_firing: u64,
}

machine!(
    Timer,
    |timer, at, _| {
        if timer.fired > 0 {
            timer.writes_after_firing += 1;
        }
        *timer.due_ns.get_or_insert(at.now_ns.saturating_add(timer.period_ns))
    },
    fn replicated_deadline_ns(&self) -> Option<u64> {
        if self.fired < self.limit { self.due_ns } else { None }
    },
    fn replicated_tick(&mut self, at: &Applying) {
        self.fired += 1;
        self.due_ns = Some(at.now_ns + self.period_ns);
    }
);

fn timer(period_ns: u64, limit: u64) -> Simulation<Timer> {
    let new = move || Timer { period_ns, limit, due_ns: None, fired: 0, writes_after_firing: 0 };
    Simulation::new(new).commands(Just(0))
}

#[test]
fn a_deadline_of_minutes_days_or_years_is_reached_and_can_be_replayed() {
    let periods = [(900 * SECOND_NS, "15 min"), (3 * DAY_NS, "3 days"), (3_650 * DAY_NS, "3650")];
    for (period_ns, shown) in sample(periods) {
        let simulation = timer(period_ns, 1).invariant(|timer| timer.fired == 0);
        let text = panic_of(|| simulation.check(0..1));
        assert_has(&text, &["2. until index", shown, "each deadline Then the invariant"]);
        assert_has(&panic_of(|| simulation.replay(file_in(&text))), &["the invariant at"]);
    }
}

#[test]
fn the_end_of_a_long_chain_of_deadlines_is_reached() {
    let simulation = timer(DAY_NS, 1_000).invariant(|timer| timer.fired < 1_000);
    assert_has(&panic_of(|| simulation.check(0..1)), &["1000 days", "the invariant at"]);
}

#[test]
fn commands_follow_a_distant_deadline() {
    let simulation = timer(DAY_NS, 1).invariant(|timer| timer.writes_after_firing == 0);
    assert_has(&panic_of(|| simulation.check(0..1)), &["24 h", "writes 0 Then the invariant"]);
}

#[test]
fn a_timer_that_repeats_forever_or_is_never_due_passes() {
    let never_due = timer(u64::MAX, 1).invariant(|timer| timer.fired == 0);
    for simulation in sample([timer(60 * SECOND_NS, u64::MAX), never_due]) {
        simulation.check(PASSING_SEEDS);
    }
}

#[test]
fn a_deadline_that_the_snapshot_omits_is_found() {
    let text = panic_of(|| Simulation::new(Forgetful::default).commands(Just(HOLD)).check(0..1));
    assert_has(&text, &["does not restore", "their deadlines differ"]);
}
