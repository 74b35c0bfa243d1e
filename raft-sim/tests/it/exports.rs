//! Tests that exported runs satisfy the format requirements of the target tools.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    panic::catch_unwind,
};

use clojure_reader::edn::{self, Edn};
use raft_json::Value;
use raft_sim::{check, naive::Bug};

use crate::cli_run::run;

/// Runs `export` with the given arguments and returns its stdout.
fn exported(args: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(dir.path(), &format!("export {args}"));
    assert_eq!(ran.code, Some(0), "{}", ran.err);
    ran.out
}

#[test]
fn perfetto_can_nest_the_slices_and_bind_the_arrows() {
    let text = exported("--system naive+vote-without-log --seed 3 --to perfetto");
    let file: Value = raft_json::from_str(&text).unwrap();
    let number = |event: &Value, field: &str| event[field].as_f64().unwrap();

    let mut slices: BTreeMap<u64, Vec<(f64, f64)>> = BTreeMap::new();
    let mut arrows: BTreeMap<u64, Vec<&Value>> = BTreeMap::new();
    let mut track_names = BTreeSet::new();
    for event in file["traceEvents"].as_array().unwrap() {
        let track = event["tid"].as_u64().unwrap();
        assert!(event["pid"].is_u64() && event["name"].is_string(), "{event}");
        match event["ph"].as_str().unwrap() {
            "X" => {
                let start = number(event, "ts");
                let end = start + number(event, "dur");
                slices.entry(track).or_default().push((start, end));
            }
            "s" | "f" => arrows.entry(event["id"].as_u64().unwrap()).or_default().push(event),
            "b" | "e" => assert!(event["id"].is_u64() && event["cat"] == "fault"),
            "M" => {
                track_names.insert(event["args"]["name"].as_str().unwrap().to_owned());
            }
            other => panic!("{other}"),
        }
    }

    for slices in slices.values_mut() {
        slices.sort_by(|left, right| left.partial_cmp(right).unwrap());
        for pair in slices.windows(2) {
            // Times are floating-point microseconds, so allow an error of half a nanosecond.
            assert!(pair[0].1 <= pair[1].0 + 0.0005, "slices overlap: {pair:?}");
        }
    }

    assert!(arrows.len() > 50, "{} arrows", arrows.len());
    for arrow in arrows.values() {
        assert_eq!(arrow.len(), 2);
        assert_eq!((&arrow[0]["ph"], &arrow[1]["ph"]), (&"s".into(), &"f".into()));
        assert!(number(arrow[0], "ts") <= number(arrow[1], "ts"), "{arrow:?}");
        for end in arrow {
            let at = number(end, "ts");
            let track_slices = &slices[&end["tid"].as_u64().unwrap()];
            assert!(
                track_slices.iter().any(|(from, to)| (*from..=*to).contains(&at)),
                "no slice at {end}"
            );
        }
    }
    assert!(track_names.contains("n1") && track_names.contains("clients"), "{track_names:?}");
}

#[test]
fn shiviz_finds_clocks_that_it_accepts() {
    let text = exported("--system naive+vote-without-log --seed 3 --to shiviz");
    let mut lines = text.lines();
    assert_eq!(lines.next(), Some(r"(?<time>\S+) (?<event>.*)\n(?<host>\S+) (?<clock>\{.*\})"));
    assert_eq!(lines.next(), Some(""), "one run needs no separator");

    let mut entries: BTreeMap<&str, Vec<BTreeMap<String, u64>>> = BTreeMap::new();
    let mut received = 0;
    while let Some(event) = lines.next() {
        assert!(event.split_once(' ').is_some_and(|(time, _)| time.ends_with("ms")), "{event}");
        let (host, clock) = lines.next().unwrap().split_once(' ').unwrap();
        let clock: BTreeMap<String, u64> = raft_json::from_str(clock).unwrap();

        let own = entries.entry(host).or_default();
        assert_eq!(clock[host], own.len() as u64 + 1, "clocks rise by 1 from 1");
        let is_receipt = own.last().is_some_and(|before| {
            clock.iter().any(|(other, at)| other != host && before.get(other) != Some(at))
        });
        if is_receipt {
            received += 1;
        }
        own.push(clock);
    }
    assert!(received > 50, "{received} messages");

    // Every event that a vector clock refers to must exist, and its own clock must not be ahead in
    // any component.
    for clock in entries.values().flatten() {
        for (other, at) in clock {
            let theirs = &entries[other.as_str()][usize::try_from(*at).unwrap() - 1];
            assert!(theirs.iter().all(|(host, at)| clock[host.as_str()] >= *at), "{clock:?}");
        }
    }
}

#[test]
fn an_independent_edn_parser_reads_a_register_history_in_jepsen_form() {
    let dir = tempfile::tempdir().unwrap();
    let ran = run(
        dir.path(),
        "export --system naive --profile smoke --seed 1 --to edn --out history.edn",
    );
    assert_eq!(ran.out.trim(), "history.edn", "{ran:?}");

    let text = fs::read_to_string(dir.path().join("history.edn")).unwrap();
    let mut pending = BTreeMap::new();
    let mut last = 0;
    let mut seen = BTreeSet::new();
    for (index, line) in text.lines().enumerate() {
        let event = edn::read_string(line).unwrap();
        let field = |name: &'static str| event.get(&Edn::key(name)).unwrap();
        assert_eq!(*field("index"), Edn::Int(index as i64));
        let Edn::Int(time) = *field("time") else { panic!("{line}") };
        assert!(time >= last, "{line}");
        last = time;

        // Each completion must match the process's pending invocation in function and key, and
        // precede its next invocation.
        let Edn::Tagged(tag, value) = field("value") else { panic!("{line}") };
        assert_eq!(tag, "clojure.lang.MapEntry");
        let Edn::Vector(value) = &**value else { panic!("{line}") };
        let call = (field("f").to_string(), value[0].to_string());
        let process = field("process").to_string();
        let kind = field("type").to_string();
        if kind == ":invoke" {
            assert_eq!(pending.insert(process, call.clone()), None, "{line}");
        } else {
            assert_eq!(pending.remove(&process).as_ref(), Some(&call), "{line}");
        }
        assert!(call.0 != ":cas" || matches!(&value[1], Edn::Vector(pair) if pair.len() == 2));
        seen.extend([call.0, kind]);
    }

    assert!(pending.is_empty() && last > 1_000_000_000, "nanoseconds: {last}");
    let known = [":cas", ":fail", ":info", ":invoke", ":ok", ":read", ":write"];
    assert!(seen.iter().all(|word| known.contains(&word.as_str())), "{seen:?}");
    assert!(seen.len() >= 6, "{seen:?}");

    // An integer beyond the signed 64-bit range needs the `N` suffix in EDN.
    assert!(
        exported("--system naive --profile default --seed 4 --to edn")
            .contains(" 9223372036854775890N],")
    );
    let checked = run(dir.path(), "check history.edn");
    assert_eq!(checked.code, Some(0), "{checked:?}");
}

#[test]
fn the_rust_test_fails_as_long_as_the_bug_is_there() {
    // `.ci/nightly/exports` compiles and runs the exported test in a separate crate.
    let text = exported("--system naive+vote-cleared --seed 5 --to rust-test");
    assert!(text.contains("fn one_vote_per_term() {"), "{text}");
    let system = "System::variant::<raft_sim::naive::Naive>(\"naive+vote-cleared\", 2)";
    assert!(text.contains(system), "{text}");

    let schedule = text.split_once("r#\"").unwrap().1.split_once("\"#;").unwrap().0;
    let fails = |bug: Bug| {
        let caught = catch_unwind(|| check::replay(&bug.as_system(), schedule, &[]));
        caught.map_err(|panic| *panic.downcast::<String>().unwrap())
    };
    let explanation = fails(Bug::VoteCleared).unwrap_err();
    assert!(explanation.contains("BROKEN: a node voted twice in one term."), "{explanation}");
    assert_eq!(fails(Bug::None), Ok(()));
}

#[test]
fn an_impossible_export_is_rejected_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    for (args, expected) in [
        ("--seed 1 --to pdf", "expected one of perfetto, shiviz, edn, rust-test, script"),
        ("--system naive --seed 1 --to script", "--system core"),
        ("--system naive+panics --profile default --seed 0 --to edn", "ended in a panic"),
        ("nowhere.json --to edn", "cannot read"),
    ] {
        let ran = run(dir.path(), &format!("export {args}"));
        assert_eq!(ran.code, Some(2), "{ran:?}");
        assert!(ran.err.contains(expected), "{ran:?}");
    }
}

#[test]
fn itf_names_the_steps_of_an_election() {
    // `.ci/extra/model` validates such traces with Quint.
    let dir = tempfile::tempdir().unwrap();
    fs::write(
        dir.path().join("s.txt"),
        "cluster nodes=(1,2) disk=auto; mute all; elect n1\n----\n",
    )
    .unwrap();
    assert_eq!(run(dir.path(), "run s.txt --out ran").code, Some(0));
    let ran = run(dir.path(), "export ran/trace.jsonl --to itf");

    let file: Value = raft_json::from_str(&ran.out).unwrap();
    let states = file["states"].as_array().unwrap();
    let steps = states.iter().flat_map(|state| state["steps"].as_array().unwrap());
    let tags: Vec<&str> = steps.take(13).map(|step| step["tag"].as_str().unwrap()).collect();
    assert_eq!(
        tags.join(" "),
        "Start Restart Use Restart Use Campaign Sync Send Receive AdoptTerm Grant Sync Send"
    );
}

#[test]
fn a_trace_of_the_model_becomes_a_script() {
    let dir = tempfile::tempdir().unwrap();
    let import = |states: &str| {
        fs::write(dir.path().join("t.itf.json"), format!(r#"{{"states":[{states}]}}"#)).unwrap();
        run(dir.path(), "import t.itf.json")
    };
    let begin = r##"{"m::move":{"tag":"Begin","value":{"nodes":{"#set":[{"#bigint":"1"}]}}}}"##;
    let query =
        r##"{"m::move":{"tag":"Query","value":{"n":{"#bigint":"1"},"peer":{"#bigint":"0"}}}}"##;

    assert_eq!(import(&format!("{begin},{query}")).code, Some(0));
    let script = fs::read_to_string(dir.path().join("script.txt")).unwrap();
    assert!(script.contains("cluster nodes=(1) ") && script.contains("try read n1"), "{script}");
    assert_eq!(run(dir.path(), "run script.txt").code, Some(0));

    for (states, cause) in [("", "no states"), (query, "`Begin`"), ("{}", "no variable `move`")] {
        let ran = import(states);
        assert!(ran.code != Some(0) && ran.err.contains(cause), "{ran:?}");
    }
}
