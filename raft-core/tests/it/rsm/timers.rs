//! Timers inside the state machine. `log.rs` covers batching, and `panics.rs` covers skips.

use raft_core::{
    Options,
    rsm::{Applying, Fired, Machine, Serde, Write},
};
use serde::{Deserialize, Serialize};

use crate::{
    rig::{MS, SECOND, with},
    rsm::{
        service::{Firing, Service},
        world::World,
    },
};

#[derive(Default, Serialize, Deserialize)]
struct Alarm {
    deadline: Option<u64>,
    /// The amount that a tick adds to the deadline, or `None` if a tick clears the deadline.
    period: Option<u64>,
    ticks: Vec<Tick>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Tick {
    deadline: u64,
    now: u64,
}

/// The command that sets an [`Alarm`].
#[derive(Clone, Serialize, Deserialize)]
struct SetAlarm {
    delay: u64,
    period: Option<u64>,
}

fn once_after(delay: u64) -> SetAlarm {
    SetAlarm { delay, period: None }
}

fn every(period: u64) -> SetAlarm {
    SetAlarm { delay: 0, period: Some(period) }
}

impl Machine for Alarm {
    type Command = SetAlarm;
    type Reply = ();
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, at: &Applying, command: SetAlarm) {
        self.deadline = Some(at.now_ns + command.delay);
        self.period = command.period;
    }

    fn query(&self, (): ()) -> usize {
        self.ticks.len()
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.deadline
    }

    fn replicated_tick(&mut self, at: &Applying) {
        let deadline = self.deadline.unwrap();
        self.ticks.push(Tick { deadline, now: at.now_ns });
        self.deadline = self.period.map(|period| deadline + period);
    }
}

fn alarm() -> Serde<Alarm> {
    Serde(Alarm::default())
}

/// Sets the alarm in an idle group of three and waits. Returns the ticks and the number of entries
/// that were appended meanwhile.
fn idle(command: SetAlarm, wait_ns: u64) -> (Vec<Tick>, u64) {
    let mut world = World::new(3, Options::default(), alarm);
    world.write(&Write::Run(command));

    let last = |world: &World<_>| world.hosts[0].replica.node().last().index.0;
    let before = last(&world);
    world.wait(wait_ns);
    let entries = last(&world) - before;
    (world.hosts[0].replica.machine().0.ticks.clone(), entries)
}

#[test]
fn a_timer_fires_on_time_in_an_idle_group_with_one_entry() {
    for delay in [0, 2 * SECOND] {
        let (ticks, entries) = idle(once_after(delay), 9 * SECOND);
        let [Tick { deadline, now }] = ticks[..] else { panic!("{ticks:?}") };
        assert!((deadline..=deadline + MS).contains(&now), "{deadline} {now}");
        assert_eq!(entries, 1);
    }
}

#[test]
fn a_quiet_log_gets_one_entry_in_ten_seconds() {
    let (ticks, entries) = idle(once_after(3_600 * SECOND), 65 * SECOND);
    assert_eq!((ticks.len(), entries), (0, 6));
}

#[test]
fn a_tick_that_keeps_its_deadline_costs_one_entry_per_second() {
    let (ticks, entries) = idle(every(0), 9_500 * MS);
    assert_eq!(ticks.len(), 10);
    assert_eq!(entries, 10);
}

#[test]
fn a_tiny_period_is_bounded_in_entries_and_in_ticks_per_entry() {
    let (ticks, entries) = idle(every(1), 20 * MS);
    assert!((10..=21).contains(&entries), "{entries}");
    assert_eq!(ticks.iter().filter(|tick| tick.now == ticks[0].now).count(), 1_024);
}

#[test]
fn a_timer_survives_snapshots_restarts_and_a_new_leader() {
    let options = with(|o| {
        o.snapshot_entries = 8;
        o.snapshot_keep_entries = 0;
    });
    let mut world = World::new(3, options, alarm);
    world.write(&Write::Run(once_after(60 * SECOND)));
    for _ in 0..40 {
        world.write(&Write::RaiseVersion(1));
    }

    world.join(4);
    assert!(world.loaded > 0);

    (0..3).for_each(|at| world.restart(at).unwrap());
    assert_eq!(world.read(|| ()), 0);

    world.wait(70 * SECOND);
    assert_eq!(world.read(|| ()), 1);
    world.assert_equal();
}

#[test]
fn a_tick_fires_watches() {
    let mut service = Service::new(Options::default(), 1, alarm);
    service.open();
    service.call(0, once_after(2 * SECOND));
    let (_, ticks) = service.watch(0, ());
    assert_eq!(ticks, 0);

    service.wait(SECOND);
    assert_eq!(service.fired, []);

    service.wait(2 * SECOND);
    assert!(
        matches!(service.fired[..], [Firing { client: 0, event: Fired::Changed { .. }, .. }]),
        "{:?}",
        service.fired
    );
}
