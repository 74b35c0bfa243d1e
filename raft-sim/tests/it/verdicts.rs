//! Checks that a typing mistake never passes, that irrelevant input never hides a verdict, and that
//! the promised files and commands exist under every option.

use std::{fs, path::Path};

use raft_json::{Value, json};
use tempfile::TempDir;

use crate::{
    cli_run::{CommandOutput, at, program, run},
    python,
};

const SECOND: u64 = 1_000_000_000;
const STALE_READ: &str = "write 1 1; write 2 2; read nil 1";

fn directory(files: &[(&str, &str)]) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    root
}

/// Runs `command`, which is split as a shell would, and checks its exit code and its output.
#[track_caller]
fn expect(root: &Path, command: &str, code: i32, text: &str) -> CommandOutput {
    let ran =
        CommandOutput::of(&program(root).args(shlex::split(command).unwrap()).output().unwrap());
    assert_eq!(ran.code, Some(code), "{command}: {ran:?}");
    assert!(ran.out.contains(text) || ran.err.contains(text), "{command}: no {text} in {ran:?}");
    ran
}

fn schedule(at_ns: u64, fault: &Value) -> String {
    let faults = json!([{ "at_ns": at_ns, "fault": fault }]);
    json!({ "heal_at_ns": 2 * SECOND, "ops": [], "faults": faults }).to_string()
}

/// Returns a sequential history. Each step is `OPERATION ARGUMENT RESULT`, and optionally a key.
fn history(steps: &str) -> String {
    let mut text = String::new();
    for step in steps.split("; ") {
        let words: Vec<&str> = step.split(' ').collect();
        let key = words.get(3).unwrap_or(&"nil");
        for (kind, value) in [("invoke", words[1]), ("ok", words[2])] {
            text += &format!(
                "{{:process 0 :type :{kind} :f :{} :key {key} :value {value}}}\n",
                words[0]
            );
        }
    }
    text
}

#[test]
fn a_mistake_in_a_hand_written_schedule_is_an_error() {
    let remove = json!({ "kind": "operate", "what": { "op": "remove", "member": 22 } });
    for (text, named) in [
        (schedule(SECOND, &json!({ "kind": "kil", "node": 1 })), "`kil`"),
        (schedule(SECOND, &json!({ "kind": "kill", "node": 1, "down": 5 })), "fault.down`"),
        (schedule(SECOND, &json!({ "kind": "clog", "from": 1, "to": 1 })), "to itself"),
        (schedule(SECOND, &json!({ "kind": "cut", "links": [[1, 2], [2, 2]] })), "to itself"),
        (schedule(SECOND, &remove), "node 22"),
        (r#"{"plan": {"nodes": 5}}"#.to_owned(), "nodes"),
        (r#"{"plan": {"nodes": 5}, "heal_at_ns": 5, "seed": 1}"#.to_owned(), "nodes"),
        (r#"{"plan": {"nodes": 5}, "script": {"lines": []}}"#.to_owned(), "s.json"),
        (r#"{"plan": {"votres": 5}, "owner": "x"}"#.to_owned(), "`plan.votres`"),
        (r#"{"plan": {}, "fualts": []}"#.to_owned(), "`fualts`"),
        (r#"{"fualts": []}"#.to_owned(), "s.json"),
        (r#"{"faults": [],}"#.to_owned(), "s.json"),
        ("{'plan': {'voters': 5}}".to_owned(), "s.json"),
        ("{plan: {voters: 5}}".to_owned(), "s.json"),
        (r#"{"paln": {"voters": 5}, "heal_at_ns": 5}"#.to_owned(), "s.json"),
        (r#"{"Plan": {"voters": 5}}"#.to_owned(), "s.json"),
        (r#"{"format": "schedule", "plan": {"voters": 5}}"#.to_owned(), "s.json"),
        (r#"{"name": "five nodes", "plan": {"nodes": 5}}"#.to_owned(), "nodes"),
        (r#"{"plan": {}, "faults": [], "faults": []}"#.to_owned(), "twice"),
        (r#"{"plan": {"axes": ["los"]}}"#.to_owned(), r#""los""#),
        (r#"{"ops": [], "exceptions": [{"kind": "manul"}]}"#.to_owned(), "`manul`"),
    ] {
        let root = directory(&[("tests/s.json", &text)]);
        for command in ["replay tests", "shrink tests/s.json", "fuzz --runs 1 --corpus tests"] {
            expect(root.path(), command, 2, named);
        }
    }
}

#[test]
fn the_plan_of_another_tool_is_not_a_schedule() {
    for foreign in [
        r#"{"plan": {"name": "pro"}, "ops": ["ann"], "owner": "x"}"#,
        r#"{"plan": {"name": "pro", "disk": "20GB"}, "owner": "x"}"#,
        r#"{"version": 2, "plan": {"name": "pro"}}"#,
        r#"{"vaults": ["a"], "owner": "x"}"#,
        "// The plan of the owner\n{}",
    ] {
        let root = directory(&[
            ("s.json", r#"{"ops": [], "heal_at_ns": 1000}"#),
            ("billing.json", foreign),
        ]);
        expect(root.path(), "replay .", 0, "billing.json`: not a schedule");
    }
}

#[test]
fn a_schedule_with_a_header_may_have_unknown_names() {
    let text = r#"{"format": "raft-sim-schedule", "ops": [], "heal_at_ns": 1000, "seasons": 4}"#;
    let root = directory(&[("s.json", text), ("notes.json", "[]")]);
    expect(root.path(), "replay .", 0, "`seasons` is ignored");
    expect(root.path(), "replay . --strict", 2, "`seasons` is ignored");
    assert_eq!(run(root.path(), "replay s.json --until 1 --json").json()["until"], 1);
}

#[test]
fn a_run_does_not_pass_if_its_fault_is_never_injected() {
    let kill = json!({ "kind": "kill", "node": "leader" });
    let request = json!({ "kind": "operate", "what": { "op": "step-down" } });
    let trigger =
        |moment| json!({ "kind": "at-moment", "moment": moment, "node": 0, "strike": "kill" });
    for (text, code, message) in [
        (schedule(SECOND, &kill), 0, "passed"),
        (schedule(SECOND, &request), 0, "passed"),
        (schedule(0, &trigger("elected")), 0, "passed"),
        (schedule(1_000, &kill), 4, "no leader"),
        (schedule(1_000, &request), 4, "no leader"),
        (schedule(20 * SECOND, &kill), 4, "after healing"),
        (schedule(0, &trigger("tail-cut")), 4, "never occurred"),
        (schedule(1_000, &json!({ "kind": "cut" })), 4, "could not be applied"),
    ] {
        let root = directory(&[("s.json", &text)]);
        expect(root.path(), "replay s.json", code, message);
        if cfg!(feature = "runtime") {
            expect(root.path(), "replay s.json --system runtime", code, message);
        }
    }
}

#[test]
fn a_link_from_the_leader_to_its_own_id_is_not_injected() {
    let cut = json!({ "kind": "cut", "links": [["leader", 1]] });
    let clog = json!({ "kind": "clog", "from": "leader", "to": 1 });
    for fault in [cut, clog] {
        let faults = json!([{ "at_ns": SECOND, "fault": fault }]);
        let text = json!({ "plan": { "voters": 1 }, "ops": [], "faults": faults }).to_string();
        let root = directory(&[("s.json", &text)]);

        expect(root.path(), "replay s.json", 4, "could not be applied");
        if cfg!(feature = "runtime") {
            expect(root.path(), "replay s.json --system runtime", 4, "could not be applied");
        }
    }
}

#[test]
fn a_request_after_healing_needs_a_strict_run() {
    let upkeep = json!({ "fault": { "kind": "upkeep", "node": 0, "what": { "op": "step-down" } } });
    let strict = json!({ "fault": { "kind": "strict" } });
    let with = |faults: Value| json!({ "heal_at_ns": SECOND, "ops": [], "faults": faults });
    let root = directory(&[
        ("lax.json", &with(json!([upkeep])).to_string()),
        ("strict.json", &with(json!([upkeep, strict])).to_string()),
    ]);

    expect(root.path(), "replay lax.json", 4, "needs a fault `strict`");
    expect(root.path(), "replay strict.json", 0, "passed");
}

#[test]
fn a_fuzz_campaign_without_an_end_stops_at_the_last_seed() {
    let root = directory(&[]);
    let fuzz = format!("fuzz --system naive --profile smoke --seed {} --time 1h", u64::MAX - 2);
    expect(root.path(), &fuzz, 0, "Simulated 2 runs");
}

#[test]
fn a_setting_that_fits_only_some_scenarios_is_an_error() {
    let root = directory(&[]);
    expect(root.path(), "scenarios --set drift_ppb=0+0+0+0+0+0+0", 2, "figure8");
}

#[test]
fn the_summary_of_a_panic_has_no_counts_that_were_lost() {
    let root =
        directory(&[("s.txt", include_str!("../../scenarios/openraft-898-wiped-follower.txt"))]);
    let ran = expect(root.path(), "run s.txt --system naive+lost-log-panics", 1, " events in ");
    assert!(!ran.out.contains("0 commits"), "{ran:?}");
}

#[test]
fn a_name_that_matches_nothing_is_reported() {
    let root = directory(&[("known.toml", "0123abcd = 'fixed'"), ("out/report-ci.json", "{}")]);
    let fuzz = "fuzz --system naive --profile smoke --runs 1 --quiet";
    expect(root.path(), &format!("{fuzz} --out out"), 0, "0123abcd matched no");
    expect(root.path(), "merge out", 0, "0123abcd matched no");
    expect(root.path(), "selftest vote-without-log nonsense", 4, "`nonsense`");
}

#[test]
fn a_kind_of_fault_that_cannot_occur_is_reported() {
    let root = directory(&[]);
    let fuzz = "fuzz --system naive --profile smoke --runs 1 --quiet";
    expect(root.path(), &format!("{fuzz} --only loss,corruption"), 0, "has no effect");

    let unsupported = "fuzz --system naive --runs 5 --only membership";
    expect(root.path(), unsupported, 0, "the runs had no faults");
    let prevented = format!("{fuzz} --only crash --set timed.crash_gap_ns=0");
    expect(root.path(), &prevented, 0, "the runs had no faults");
    for idle in ["corruption", "poison", "loss --without loss", "loss --set axis.loss=0"] {
        expect(root.path(), &format!("{fuzz} --only {idle}"), 2, "has no effect");
    }
}

#[test]
fn aborted_runs_and_unrelated_files_do_not_hide_a_verdict() {
    let root = directory(&[
        ("store/1/jepsen.log", "INFO [runner] jepsen.core: Running test\n{:type :invoke}\n"),
        ("store/2/history.edn", "{:process :nemesis, :type :info, :f :start}"),
        ("store/3/history.jsonl", ""),
        ("store/4/history.edn", "[]"),
        ("store/4/history.txt", "0\t:invoke\t:read\tnil\n0\t:ok\t:read\t1\n"),
        ("store/notes.txt", "to do"),
        ("store/config.json", r#"{"nodes": 3, "f": 1}"#),
    ]);
    expect(root.path(), "check store", 1, "jepsen.log`: no client operations");
    expect(root.path(), "check store/1", 4, "found no history");
    expect(root.path(), "check store/notes.txt", 2, "cannot detect");

    fs::write(root.path().join("store/cut.edn"), &history(STALE_READ)[5..]).unwrap();
    expect(root.path(), "check store", 2, "cut.edn");

    for (name, text) in [("history-2.edn", "{:process 0 :ty"), ("b.edn", "{:typ :invok :f :read}")]
    {
        let root = directory(&[("a.edn", &history("write 1 1")), (name, text)]);
        expect(root.path(), "check .", 2, name);
    }
}

#[test]
fn an_odd_value_is_an_error_only_where_it_is_used() {
    let json =
        r#"{"process": 0, "type": "invoke", "f": "write", "value": USED, "debug": [IGNORED]}"#;
    let whole =
        r#"{"Input": {"Op": "put", "Value": USED, "debug": IGNORED}, "Call": 1, "Return": 2}"#;
    let edn = "{:process :nemesis :type :info :f :bump :value IGNORED}\n\
               {:process 0 :type :invoke :f :write :value [USED] :error {:at IGNORED}}";
    let odd_json = ["1.5e20", "1e999", "NaN", r#"{"a": 1, "a": 2}"#];
    let odd_edn = ["1.5E20", "10.0.0.1", r#""\d""#, "#big 1e20"];

    for (template, values) in [(json, odd_json), (whole, odd_json), (edn, odd_edn)] {
        for value in values {
            let ignored = template.replace("USED", "1").replace("IGNORED", value);
            let used = template.replace("USED", value).replace("IGNORED", "1");
            let root = directory(&[("ignored", &ignored), ("used", &used)]);
            expect(root.path(), "check ignored", 0, "linearizable");
            expect(root.path(), "check used", 2, "line");
        }
    }
}

#[test]
fn the_suggested_initial_state_makes_the_history_valid() {
    for (flags, steps) in [
        ("register", "read nil 0; write 1 1"),
        ("cas-register", "cas [1,2] [1,2]; cas [2,3] [2,3]"),
        ("kv", "append 1 1 :a; get nil [7,1] :a; get nil nil :b"),
        ("kv-string", r#"get nil "x" "a"; put "y" "y" "a""#),
        ("counter", "add 1 1 :a; read nil 5 :a; read nil 0 :b"),
        ("rw-register", "txn [[:r,:x],[:r,:y]] [[:r,:x,1],[:r,:y,2]]"),
    ] {
        let root = directory(&[("h.edn", &history(steps))]);
        let command = format!("check h.edn --whole --json --model {flags}");
        let report = expect(root.path(), &command, 1, "pass --initial").json();
        let hint = at(&report, "/files/0/hints/0").as_str().unwrap();
        let (_, suggested) = hint.split_once("pass ").unwrap();
        expect(root.path(), &format!("{command} {suggested}"), 0, "");
    }
}

#[test]
fn no_initial_state_is_suggested_for_a_real_violation() {
    for steps in [
        STALE_READ,
        "enqueue 1 1; dequeue nil 1; dequeue nil 1",
        "read nil []; add 1 1; read nil [1,7]",
        "acquire nil nil; acquire nil nil",
    ] {
        let root = directory(&[("h.edn", &history(steps))]);
        let ran = expect(root.path(), "check h.edn --whole", 1, "NOT LINEARIZABLE");
        assert!(!ran.out.contains("--initial"), "{ran:?}");
    }
}

/// Runs `command`, and then the command that its report gives for the first finding.
#[track_caller]
fn expect_reproducible(root: &Path, command: &str) {
    let report = expect(root, &format!("{command} --json"), 1, "").json();
    let reproduction = shlex::split(at(&report, "/findings/0/command").as_str().unwrap()).unwrap();
    let ran = CommandOutput::of(&program(root).args(&reproduction[1..]).output().unwrap());
    assert_eq!(ran.code, Some(1), "{reproduction:?}: {ran:?}");
}

#[test]
fn a_finding_from_the_corpus_of_another_system_is_reproducible() {
    let root = directory(&[]);
    expect(root.path(), "run --system naive --seed 0 --out corpus", 0, "");
    let flags = "--system naive+vote-without-log --shrink-events 0";
    expect_reproducible(root.path(), &format!("fuzz {flags} --runs 0 --corpus corpus"));

    expect(root.path(), &format!("shrink corpus {flags} --out small"), 0, "");
    expect(root.path(), "replay small", 1, "VIOLATION");
}

#[test]
fn a_merged_finding_of_a_child_process_is_reproducible() {
    if !python::is_available() {
        return;
    }

    let root = directory(&[("toy.py", include_str!("../../examples/toy.py"))]);
    let fuzz = "fuzz --command 'python3 toy.py --careless' --seed rs1:smoke:00000003 --runs 1";
    expect(root.path(), &format!("{fuzz} --shrink-events 0 --out part"), 1, "");
    expect_reproducible(root.path(), "merge part --out whole");

    fs::remove_dir_all(root.path().join("part/findings")).unwrap();
    expect_reproducible(root.path(), "merge part");
}

#[test]
fn the_json_verdict_of_a_script_reports_different_output() {
    let script =
        "cluster nodes=(1,2,3) disk=auto; mute all\nelect n1; probe 1s\n----\ncommitted=no\n";
    let with_failed_command = format!("{script}\ndeliver n2->n3\n----\n");
    for script in [script, &with_failed_command] {
        let root = directory(&[("s.txt", script)]);
        expect(root.path(), "run s.txt --json", 1, r#""verdict": "OUTPUT DIFFERS: line 4"#);
    }
}

#[test]
fn merging_does_not_group_findings_that_were_not_shrunk() {
    let root = directory(&[]);
    let fuzz = "fuzz --system naive+half-is-majority --profile smoke --runs 12 --shrink-events 0";
    let mut report = expect(root.path(), &format!("{fuzz} --json"), 1, "").json();

    // Findings of this rule are grouped by their messages once they are shrunk.
    let mut first = at(&report, "/findings/0").clone();
    first["rule"] = json!("election-safety");
    let mut second = first.clone();
    second["fingerprint"] = json!("0123abcd");
    report["findings"] = json!([first, second]);
    fs::write(root.path().join("report.json"), report.to_string()).unwrap();

    let merged = expect(root.path(), "merge report.json --json", 1, "").json();
    assert_eq!(at(&merged, "/findings").as_array().unwrap().len(), 2);
}
