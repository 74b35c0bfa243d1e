//! Cargo unites the features of a dependency, so a feature that one of our libraries enables also
//! applies to the application. Such a feature may add items, but must not change any behaviour.

use std::process::Command;

const LIBRARIES: &str = "raft-core raft-runtime raft-sim raft-sim-tokio raft-lin raft-proptest";

/// The widely used dependencies that have features which change their behaviour, each with the
/// features that are known to be harmless or are among its defaults.
const HARMLESS: &[(&str, &str)] = &[
    ("clap", "color default derive env error-context help std suggestions usage"),
    ("flate2", "any_impl miniz_oxide rust_backend"),
    ("log", "std"),
    ("quick-xml", "default"),
    ("serde", "alloc default derive rc serde_derive std"),
    ("serde_json", "alloc default std"),
    ("time", "alloc default formatting macros parsing std"),
    ("toml", "parse serde std"),
    ("tracing", "std"),
    ("tracing-subscriber", "alloc fmt registry sharded-slab std thread_local"),
];

#[test]
fn no_library_changes_the_behaviour_of_a_shared_dependency() {
    let output = Command::new(env!("CARGO"))
        .args("tree --locked --all-features --edges normal --prefix none --format".split(' '))
        .arg("{p}|{f}|")
        .args(LIBRARIES.split(' ').flat_map(|library| ["--package", library]))
        .output()
        .unwrap();
    let tree = String::from_utf8(output.stdout).unwrap();
    assert!(tree.contains("serde_json v"), "{}", String::from_utf8_lossy(&output.stderr));

    for (name, harmless) in HARMLESS {
        let lines = tree.lines().filter(|line| line.starts_with(&format!("{name} v")));
        let features = lines.flat_map(|line| line.split('|').nth(1).unwrap().split_terminator(','));
        for feature in features {
            let is_harmless = harmless.split(' ').any(|known| known == feature);
            assert!(
                is_harmless,
                "check whether the feature `{feature}` changes how {name} behaves"
            );
        }
    }
}
