//! Rule ids reach every output, while the oracle ids and fingerprints that users have stored keep
//! their meaning.

use std::fs;

use raft_sim::oracle::Rule;

use crate::cli_run::{at, run};

const TICKET_TWICE: &str = "--system naive+ticket-twice";
/// The fingerprint that this bug had while it was reported as `lane-order`.
const FINGERPRINT: &str = "ff457ad4";

fn fuzz(flags: &str) -> String {
    format!(
        "fuzz {TICKET_TWICE} --seeds 6..7 --no-vacuity-gate --shrink-events 0 --out out {flags}"
    )
}

#[test]
fn a_finding_names_its_rule_and_keeps_its_oracle_and_fingerprint() {
    let folder = tempfile::tempdir().unwrap();
    let ran = run(folder.path(), &fuzz("--json"));
    assert!(ran.err.contains(&format!("FOUND request-completion [{FINGERPRINT}]")), "{}", ran.err);
    let report = ran.json();
    assert_eq!(at(&report, "/findings/0/rule"), "request-completion");
    assert_eq!(at(&report, "/findings/0/oracle"), "lane-order");
    for command in ["replay", "explain"] {
        let ran = run(folder.path(), &format!("{command} out/findings/{FINGERPRINT}/trace.jsonl"));
        assert!(ran.out.contains("request-completion"), "{command}: {}", ran.out);
        assert!(!ran.out.contains("lane-order"), "{command}: {}", ran.out);
    }
}

#[test]
fn a_stored_fingerprint_still_mutes_its_finding() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("known.toml"), format!("{FINGERPRINT} = \"not fixed\"")).unwrap();
    let report = run(folder.path(), &fuzz("--json")).json();
    assert_eq!(at(&report, "/muted/0/count"), 1);
}

#[test]
fn a_rule_is_disabled_by_its_own_id_and_by_that_of_its_oracle() {
    let folder = tempfile::tempdir().unwrap();
    for (id, found) in
        [("request-completion", false), ("lane-order", false), ("flow-control", true)]
    {
        let ran = run(folder.path(), &format!("run {TICKET_TWICE} --seed 6 --without-oracle {id}"));
        assert_ne!(ran.code, Some(2), "{id}: {}", ran.err);
        assert_eq!(ran.out.contains("invalid ticket"), found, "{id}: {}", ran.out);
    }
}

#[test]
fn a_disabled_rule_is_recorded_for_replay() {
    let folder = tempfile::tempdir().unwrap();
    let report = run(folder.path(), &fuzz("--json --without-oracle flow-control")).json();
    let command = at(&report, "/findings/0/command").as_str().unwrap();
    assert!(command.ends_with("--without-oracle flow-control"), "{command}");
    assert_eq!(at(&report, "/plan/without_oracle/0"), "flow-control");
    let trace = folder.path().join(format!("out/findings/{FINGERPRINT}/trace.jsonl"));
    assert!(fs::read_to_string(trace).unwrap().contains(r#""without":["flow-control"]"#));
}

#[test]
fn the_manual_states_every_rule() {
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/INVARIANTS.md"));
    let page = page.unwrap();
    for rule in Rule::ALL {
        assert!(page.contains(&format!("| `{rule}` | {} |", rule.statement())), "{rule}");
    }
}
