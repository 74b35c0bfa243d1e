//! Tests of how `--set` overrides change a plan.

use super::*;
use crate::{fuzz::recipe::Recipe, naive::Bug, schedule::axes::AxisFilter};

fn plan(seed: u64, settings: &[(&str, &str)]) -> Result<Plan, RecipeError> {
    let settings = settings
        .iter()
        .map(|(path, value)| Setting { path: (*path).to_owned(), value: (*value).to_owned() });
    let recipe = Recipe {
        system: Bug::None.as_system(),
        profile: "default".to_owned(),
        axes: AxisFilter::default(),
        settings: settings.collect(),
        script: None,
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
fn the_clock_error_bound_and_the_drift_follow_each_other() {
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
fn generated_fields_are_adjusted_to_overrides() {
    for seed in 0..100 {
        let fast = plan(seed, &[("knobs.election_ns", "10ms")]).unwrap();
        assert_eq!(fast.knobs.election_ns, 10_000_000, "seed {seed}");
        assert!(fast.knobs.heartbeat_ns < 10_000_000, "seed {seed}");

        let slow = plan(seed, &[("knobs.heartbeat_ns", "1s")]).unwrap();
        assert_eq!(slow.knobs.heartbeat_ns, 1_000_000_000, "seed {seed}");
        assert!(slow.knobs.election_ns > 1_000_000_000, "seed {seed}");

        let single = plan(seed, &[("voters", "1")]).unwrap();
        assert!(single.disk.slow_node <= 1, "seed {seed}");
    }
}

#[test]
fn setting_a_field_enables_its_axis() {
    for seed in 0..40 {
        let often = plan(seed, &[("snapshots.every_entries", "10")]).unwrap();
        assert!(often.has(AxisId::Snapshots) && often.snapshots.keep_entries > 0, "seed {seed}");

        let generated = plan(seed, &[]).unwrap();
        let never = plan(seed, &[("pressure.gap_ns", "0")]).unwrap();
        assert_eq!(never.axes, generated.axes, "seed {seed}");

        let lost = plan(seed, &[("replace.gap_ns", "1s")]).unwrap();
        assert!(lost.has(AxisId::Replace) && !lost.members_change(), "seed {seed}");
    }
}

#[test]
fn a_probability_of_zero_disables_its_axis() {
    for seed in 0..20 {
        let settings = [("axis.loss", "0"), ("net.duplicate", "0%"), ("axis.delay", "0")];
        let reliable = plan(seed, &settings).unwrap();
        assert!(!reliable.has(AxisId::Loss) && !reliable.has(AxisId::Duplicate), "seed {seed}");
        assert!(reliable.has(AxisId::Delay), "seed {seed}");
    }
}

#[test]
fn a_later_probability_overrides_zero() {
    for seed in 0..20 {
        let overridden = plan(seed, &[("net.hold", "0"), ("net.hold", "5%")]).unwrap();
        let direct = plan(seed, &[("net.hold", "5%")]).unwrap();
        assert_eq!(overridden.axes, direct.axes, "seed {seed}");
    }
}
