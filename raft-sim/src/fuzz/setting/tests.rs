//! Tests of how `--set` overrides change a plan.

use super::*;
use crate::{
    fuzz::recipe::Recipe,
    naive::Bug,
    outcome::RunOptions,
    schedule::{
        Schedule,
        axes::{AxisChoice, AxisFilter},
    },
    trace::{
        document::{read_schedule, write_schedule},
        record::Trace,
    },
};

fn plan(seed: u64, settings: &[(&str, &str)]) -> Result<Plan, RecipeError> {
    let settings = settings
        .iter()
        .map(|(path, value)| Setting { path: (*path).to_owned(), value: (*value).to_owned() });
    let recipe = Recipe {
        system: Bug::None.as_system(),
        profile: "default".to_owned(),
        axes: AxisChoice::default(),
        settings: settings.collect(),
    };
    recipe.plan(seed)
}

#[test]
fn chances_are_read_without_floats() {
    assert_eq!(chance("0"), Some(0));
    assert_eq!(chance("0.5"), Some(1 << 31));
    assert_eq!(chance("50%"), Some(1 << 31));
    assert_eq!(chance("0.1%"), Some(4_294_967));
    assert_eq!(chance("1"), Some(u32::MAX));
    for bad in ["", ".", "-1", "1.1", "101%", "x", "0.1x", "0.00000000000000001"] {
        assert_eq!(chance(bad), None, "{bad}");
    }
}

#[test]
fn leases_count_with_the_clocks_that_were_set() {
    for seed in 0..20 {
        let bound = |settings| plan(seed, settings).unwrap().knobs.clock_error();
        assert_eq!(bound(&[("timed.drift_ppb", "1000000")]), 1_000);
        assert_eq!(bound(&[("timed.drift_ppb", "500000000")]), 499_999);
        let exact = plan(seed, &[("knobs.clock_error_ppm", "7")]).unwrap();
        assert!(exact.timed.drift_ppb <= 7_000);
        // If the user sets both fields, the contradiction may be intentional, so keep it.
        let both = [("knobs.clock_error_ppm", "7"), ("timed.drift_ppb", "1000000")];
        assert_eq!(bound(&both), 7);
    }
}

#[test]
fn what_was_drawn_follows_what_was_set() {
    for seed in 0..100 {
        let fast = plan(seed, &[("knobs.election_ns", "10ms")]).unwrap();
        assert_eq!(fast.knobs.election_ns, 10_000_000, "seed {seed}");
        assert!(fast.knobs.heartbeat_ns < 10_000_000, "seed {seed}");
        let slow = plan(seed, &[("knobs.heartbeat_ns", "1s")]).unwrap();
        assert_eq!(slow.knobs.heartbeat_ns, 1_000_000_000, "seed {seed}");
        assert!(slow.knobs.election_ns > 1_000_000_000, "seed {seed}");
        let one = plan(seed, &[("voters", "1")]).unwrap();
        assert!(one.disk.slow_node <= 1, "seed {seed}");
    }
}

#[test]
fn a_field_brings_along_the_axis_that_gives_it_a_meaning() {
    for seed in 0..40 {
        let often = plan(seed, &[("snapshots.every_entries", "10")]).unwrap();
        assert!(often.is_on(AxisId::Snapshots) && often.snapshots.keep_entries > 0, "seed {seed}");
        let drawn = plan(seed, &[]).unwrap();
        let never = plan(seed, &[("pressure.gap_ns", "0")]).unwrap();
        assert_eq!(never.axes, drawn.axes, "seed {seed}");
        let lost = plan(seed, &[("replace.gap_ns", "1s")]).unwrap();
        assert!(lost.is_on(AxisId::Replace) && !lost.members_change(), "seed {seed}");
    }
}

/// `AxisId::Example` is a placeholder for a kind of fault that a later release adds.
#[test]
fn a_new_axis_and_its_setting_reach_the_schedule_and_the_trace() {
    let system = Bug::None.as_system();
    let (profile, axes) = ("smoke".to_owned(), AxisChoice::default());
    let mut recipe = Recipe { system, profile, axes, settings: Vec::new() };
    let trace_lists_it = |schedule: &Schedule| {
        let options = RunOptions::default();
        let trace = Trace::of_run(&system, schedule, &options, &system.run(schedule, &options));
        trace.footer.counts["axes"].get("example").is_some()
    };
    let plain = recipe.schedule(3).unwrap();
    assert!(plain.unknown.is_empty() && !trace_lists_it(&plain));

    recipe.set_axes(&AxisFilter { only: vec![AxisId::Example], without: Vec::new() });
    let forced = recipe.schedule(3).unwrap();
    assert_eq!(forced.plan.axes, ["example"]);
    assert_ne!(forced.plan_extension().unwrap().example, 0);
    assert!(trace_lists_it(&forced));

    recipe.settings = vec![Setting { path: "example".to_owned(), value: "7".to_owned() }];
    let file = write_schedule(&recipe.schedule(3).unwrap());
    let read = read_schedule(file.as_bytes()).unwrap();
    assert!(read.plan.is_on(AxisId::Example));
    assert_eq!(read.plan_extension().unwrap().example, 7);

    for (bad, field) in [("10", "plan_extension.example: 10"), ("true", "plan_extension: invalid")]
    {
        let file = file.replace("\"example\": 7", &format!("\"example\": {bad}"));
        let error = read_schedule(file.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(field), "{error}");
    }
    recipe.settings[0].value = "10".to_owned();
    assert!(matches!(recipe.schedule(3), Err(RecipeError::Range { high: 9, .. })));
}
