//! Checks that each known defect in `known.toml` has a schedule in `testdata/waiting` that still
//! fails.

use std::{fs, path::Path};

use crate::cli_run::run;

#[test]
fn what_waits_for_its_mending_still_breaks() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let known = fs::read_to_string(here.join("../known.toml")).unwrap();
    let known: Vec<&str> =
        known.lines().filter_map(|line| Some(line.split_once(" = ")?.0)).collect();
    let waiting = fs::read_dir(here.join("testdata/waiting")).into_iter().flatten();
    let paths: Vec<_> = waiting.map(|entry| entry.unwrap().path()).collect();
    assert_eq!(known.len(), paths.len(), "a schedule for each line, a line for each schedule");
    for path in paths {
        let ran = run(here, &format!("replay {}", path.display()));
        let told = format!("{}{}", ran.out, ran.err);
        assert!(
            known.iter().any(|fingerprint| told.contains(&format!("[{fingerprint}]"))),
            "{} breaks no longer: move it to corpus/regress, and take its line out of known.toml. \
             {told}",
            path.display()
        );
    }
}
