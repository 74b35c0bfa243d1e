//! Checks that `--set` accepts every plan field in `docs/FORMATS.md`, for any seed.

use std::{fs, path::PathBuf};

use raft_sim::{
    fuzz::recipe::{Recipe, RecipeError, Setting},
    outcome::{RunOptions, Verdict},
    process::core::Core,
    schedule::{axes::AxisChoice, plan::Plan, swarm},
    system::System,
};
use serde_json::Value;

/// Returns the field paths in the first column of the plan table. In a row that lists `a.b` and
/// `c`, the second path is `a.c`.
fn documented() -> Vec<String> {
    let page = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs/FORMATS.md");
    let text = fs::read_to_string(page).unwrap();
    let (_, rest) = text.split_once("\n## 9. Plan\n").unwrap();
    let (section, _) = rest.split_once("\n## ").unwrap();
    let mut fields = Vec::new();
    for row in section.lines().filter_map(|line| line.strip_prefix("| `")) {
        let names = row.split(" |").next().unwrap();
        let mut group = "";
        for name in names.split('`').step_by(2) {
            let of = name.split_once('.').map(|(group, _)| group);
            group = of.unwrap_or(group);
            let whole = of.is_some() || group.is_empty();
            fields.push(if whole { name.to_owned() } else { format!("{group}.{name}") });
        }
    }
    // These fields belong to the header of a standalone plan file.
    fields.retain(|field| !["format", "version"].contains(&field.as_str()));
    fields
}

fn recipe(path: &str, value: &str) -> Recipe {
    Recipe {
        system: System::of::<Core>(),
        profile: "smoke".to_owned(),
        axes: AxisChoice::default(),
        settings: vec![Setting { path: path.to_owned(), value: value.to_owned() }],
    }
}

/// Returns a valid value for the field, taken from the example in the error message.
fn proposed(path: &str) -> String {
    match recipe(path, "?").plan(0) {
        Ok(_) => "calm".to_owned(),
        Err(RecipeError::Value { expected, .. }) => {
            let (_, example) = expected.split_once("such as ").unwrap_or(("", "true"));
            example.split([' ', ',']).next().unwrap().to_owned()
        }
        Err(other) => panic!("{path}: {other}"),
    }
}

#[test]
fn every_documented_field_can_be_set_with_every_seed() {
    let fields = documented();
    assert!(fields.len() > 90, "{fields:?}");
    for field in &fields {
        let value = proposed(field);
        let mut taken: Option<Value> = None;
        for seed in 0..25 {
            let schedule = recipe(field, &value).schedule(seed).unwrap_or_else(|error| {
                panic!("seed {seed}: {error}");
            });
            assert_eq!(schedule.check(), Ok(()), "{field}={value}, seed {seed}");
            let plan = serde_json::to_value(&schedule.plan).unwrap();
            let place = plan.pointer(&format!("/{}", field.replace('.', "/"))).cloned();
            let place = place.unwrap_or_else(|| panic!("{field}={value}, seed {seed}: not there"));
            assert_eq!(*taken.get_or_insert(place.clone()), place, "{field}={value}, seed {seed}");
        }
    }
}

#[test]
fn a_number_out_of_range_is_refused_with_its_limits_and_one_that_fits() {
    let mut refused = 0;
    for field in documented() {
        for value in ["0", "18446744073709551615"] {
            for seed in [0, 3] {
                let Err(error) = recipe(&field, value).plan(seed) else { continue };
                let RecipeError::Range { path, value: given, low, high, example } = &error else {
                    assert!(matches!(error, RecipeError::Value { .. }), "{field}: {error}");
                    continue;
                };
                assert_eq!((path, given.as_str()), (&field, value));
                assert!(low <= example && example <= high, "{error}");
                let told = error.to_string();
                assert!(
                    told.contains(&format!("expected a number from {low} to {high}")),
                    "{told}"
                );
                let fits = recipe(&field, &example.to_string()).plan(seed);
                assert!(fits.is_ok(), "{told}: {fits:?}");
                refused += 1;
            }
        }
    }
    assert!(refused > 150, "{refused}");
}

#[test]
fn nobody_is_blamed_for_what_a_setting_took_away() {
    // In this run the membership has changed, so the healed nodes are no longer a majority.
    let recipe = recipe("heal_quorum_only", "true");
    let outcome = recipe.system.run(&recipe.schedule(10).unwrap(), &RunOptions::default());
    assert!(matches!(outcome.verdict, Verdict::Excused(_)), "{:?}", outcome.verdict);
}

/// Users may construct `Plan` with a struct literal, so adding a field would break them. Add new
/// settings as a fault at time 0 instead.
#[test]
fn a_plan_has_no_more_fields_than_programs_know() {
    let of = swarm::plan("smoke", 1).unwrap();
    let again = Plan {
        profile: of.profile.clone(),
        voters: of.voters,
        stratum: of.stratum.clone(),
        axes: of.axes.clone(),
        chaos_ns: of.chaos_ns,
        events_max: of.events_max,
        heal_quorum_only: of.heal_quorum_only,
        chaos_from_start: of.chaos_from_start,
        knobs: of.knobs.clone(),
        net: of.net.clone(),
        disk: of.disk.clone(),
        timed: of.timed.clone(),
        work: of.work.clone(),
        snapshots: of.snapshots.clone(),
        operate: of.operate.clone(),
        versions: of.versions.clone(),
        poison: of.poison.clone(),
        replace: of.replace.clone(),
        recovery: of.recovery.clone(),
        admission: of.admission.clone(),
        pressure: of.pressure.clone(),
        unreachable: of.unreachable.clone(),
        disable: of.disable.clone(),
        policy: of.policy.clone(),
        conditions: of.conditions.clone(),
        founding: of.founding.clone(),
    };
    assert_eq!(again, of);
}
