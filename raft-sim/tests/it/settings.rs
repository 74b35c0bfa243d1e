//! Checks that `--set` accepts every plan field in `docs/reference/plans.md`, for any seed.

use std::{fs, path::PathBuf};

use raft_json::Value;
use raft_sim::{
    fuzz::recipe::{Recipe, RecipeError, Setting},
    outcome::{RunOptions, Verdict},
    process::core::Core,
    schedule::axes::AxisFilter,
    system::System,
};

/// Returns the field paths in the first column of the plan table. In a row that lists `a.b` and
/// `c`, the second path is `a.c`.
fn documented_fields() -> Vec<String> {
    let page = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/plans.md");
    let text = fs::read_to_string(page).unwrap();
    let (_, rest) = text.split_once("\n## Plan\n").unwrap();
    let (section, _) = rest.split_once("\n## ").unwrap();

    let mut fields = Vec::new();
    for row in section.lines().filter_map(|line| line.strip_prefix("| `")) {
        let names = row.split(" |").next().unwrap();
        let mut group = "";
        for name in names.split('`').step_by(2) {
            let prefix = name.split_once('.').map(|(group, _)| group);
            group = prefix.unwrap_or(group);
            let is_full_path = prefix.is_some() || group.is_empty();
            fields.push(if is_full_path { name.to_owned() } else { format!("{group}.{name}") });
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
        axes: AxisFilter::default(),
        settings: vec![Setting { path: path.to_owned(), value: value.to_owned() }],
        script: None,
    }
}

/// Returns a valid value for the field, taken from the example in the error message.
fn example_value(path: &str) -> String {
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
fn every_documented_field_can_be_set() {
    set_every_documented_field(4);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn every_documented_field_can_be_set_with_many_seeds() {
    set_every_documented_field(25);
}

fn set_every_documented_field(seeds: u64) {
    let fields = documented_fields();
    assert!(fields.len() > 90, "{fields:?}");

    for field in &fields {
        let value = example_value(field);
        let mut first_value: Option<Value> = None;
        for seed in 0..seeds {
            let schedule = recipe(field, &value).schedule(seed).unwrap_or_else(|error| {
                panic!("seed {seed}: {error}");
            });
            assert_eq!(schedule.check(), Ok(()), "{field}={value}, seed {seed}");

            let plan = raft_json::to_value(&schedule.plan).unwrap();
            let Some(actual) = plan.pointer(&format!("/{}", field.replace('.', "/"))) else {
                panic!("{field}={value}, seed {seed}: the plan lacks the field");
            };
            match &first_value {
                Some(first) => assert_eq!(first, actual, "{field}={value}, seed {seed}"),
                None => first_value = Some(actual.clone()),
            }
        }
    }
}

#[test]
fn a_number_out_of_range_is_rejected_with_its_limits_and_a_valid_example() {
    let mut rejected = 0;
    for field in documented_fields() {
        for value in ["0", "18446744073709551615"] {
            for seed in [0, 3] {
                let Err(error) = recipe(&field, value).plan(seed) else { continue };
                let RecipeError::Range { path, value: given, low, high, example } = &error else {
                    assert!(matches!(error, RecipeError::Value { .. }), "{field}: {error}");
                    continue;
                };
                assert_eq!((path, given.as_str()), (&field, value));
                assert!(low <= example && example <= high, "{error}");

                let message = error.to_string();
                assert!(
                    message.contains(&format!("expected a number from {low} to {high}")),
                    "{message}"
                );

                let fits = recipe(&field, &example.to_string()).plan(seed);
                assert!(fits.is_ok(), "{message}: {fits:?}");
                rejected += 1;
            }
        }
    }
    assert!(rejected > 150, "{rejected}");
}

#[test]
fn a_run_is_excused_if_a_setting_leaves_no_quorum() {
    // In this run the membership has changed, so the healed nodes are no longer a majority.
    let quorum_only = recipe("heal_quorum_only", "true");
    let outcome =
        quorum_only.system.run(&quorum_only.schedule(10).unwrap(), &RunOptions::default());
    assert!(matches!(outcome.verdict, Verdict::Excused(_)), "{:?}", outcome.verdict);
}
