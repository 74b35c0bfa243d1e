//! Checks the sentences of explanations against the runs that they describe.
//!
//! The checks read only the views, deliveries and notes of a trace, and share no code with the
//! module that writes the sentences.

pub(crate) mod pictures;

use std::{collections::BTreeMap, fs};

use raft_json::{Value, json};
use raft_sim::{
    naive::Bug,
    outcome::{Line, RunOptions, Verdict},
    pipe,
    schedule::swarm,
    story::{self, Detail, Sentence},
    system::System,
    trace::{document::read_schedule, record::Trace},
    workload::reads::Level,
};

use crate::{cli_run::run, outages, python};

fn traced(system: &System, profile: &str, seed: u64) -> (Trace, Verdict) {
    let schedule = swarm::schedule(swarm::plan(profile, seed).unwrap(), seed, system.name);
    let options = RunOptions { trace: true, ..RunOptions::default() };
    let outcome = system.run(&schedule, &options);
    (Trace::of_run(system, &schedule, &options, &outcome), outcome.verdict)
}

/// Returns the view of `node` that `line` reports, as its own or as that of another node.
fn view_in(line: &Line, node: u64) -> Option<Value> {
    if line.n == node {
        return line.rest.get("view").cloned();
    }

    let facts = line.rest.get("evidence")?.as_str()?.lines();
    let start = format!(r#"{{"view":{{"n":{node},"#);
    let fact = facts.rev().find(|fact| fact.starts_with(&start))?;
    Some(raft_json::from_str::<Value>(fact).unwrap()["view"]["view"].take())
}

fn view_after(lines: &[Line], node: u64) -> Value {
    lines.iter().rev().find_map(|line| view_in(line, node)).unwrap_or_default()
}

/// Returns the term and the index of the last entry in `view`.
fn last_of(view: &Value) -> (u64, u64) {
    let (term, index) = view["last"].as_str().unwrap_or("0/0").split_once('/').unwrap();
    (term.parse().unwrap(), index.parse().unwrap())
}

/// Returns whether `line` has a fact of this `kind` that satisfies `predicate`.
fn has_fact(line: &Line, kind: &str, predicate: impl Fn(&Value) -> bool) -> bool {
    let all = line.rest.get("evidence").and_then(Value::as_str).unwrap_or_default().lines();
    let mut facts = all.map(|fact| raft_json::from_str::<Value>(fact).unwrap());
    facts.any(|fact| fact.get(kind).is_some_and(&predicate))
}

fn numbers(text: &str) -> Vec<u64> {
    text.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok()).collect()
}

/// Returns the numbers of the clause of `text` that follows `start`.
fn clause(text: &str, start: &str) -> Option<Vec<u64>> {
    let rest = text.split_once(start)?.1;
    let mut clause = rest.split([';', '(', ':']).next()?;
    for conjunction in [", which", ", but", ", although"] {
        clause = clause.split(conjunction).next()?;
    }
    Some(numbers(clause))
}

/// Checks a sentence about one node in the last of `lines`. Returns the kind of each claim in it,
/// and whether the claim is true.
fn claims(text: &str, node: u64, lines: &[Line]) -> Vec<(&'static str, bool)> {
    let (line, earlier) = lines.split_last().unwrap();
    let before = &view_after(earlier, node);
    let now = &view_after(lines, node);
    let is_delivery = |line: &Line, from: u64, term: u64| {
        line.n == node && line.rest.get("from") == Some(&from.into()) && line.rest["term"] == term
    };

    let mut found = Vec::new();
    let mut check = |start: &'static str, is_true: &dyn Fn(&[u64]) -> bool| {
        if let Some(args) = clause(text, start) {
            found.push((start, is_true(&args)));
        }
    };

    check("leader n", &|args| args[0] != node || before["role"] == "Leader");
    check(" wins term ", &|args| {
        let has_voted = |voter: &u64| {
            lines
                .iter()
                .any(|line| is_delivery(line, *voter, args[0]) && line.rest["kind"] == "vote-reply")
                && lines
                    .iter()
                    .filter_map(|line| view_in(line, *voter))
                    .any(|view| view["vote"] == node && view["term"] == args[0])
        };
        now["role"] == "Leader" && now["term"] == args[0] && args[1..].iter().all(has_voted)
    });
    check(" votes for n", &|args| now["vote"] == args[0] && now["term"] == args[1]);
    check(" steps down as leader of term ", &|args| {
        before["term"] == args[0] && now["role"] != "Leader"
    });
    check(", because a message from n", &|args| {
        is_delivery(line, args[0], args[1]) && now["term"] == args[1]
    });
    check(" starts an election in term ", &|args| {
        now["role"] == "Candidate" && now["term"] == args[0]
    });
    check(" follows n", &|args| now["leader"] == args[0] && now["term"] == args[1]);

    check(" receives from n", &|args| line.ev == "chunk" || line.rest["from"] == args[0]);
    check(" sends to n", &|args| {
        text.contains("of the snapshot") || has_fact(line, "send", |fact| fact["peer"] == args[0])
    });
    check(" restarts from its disk in term ", &|args| {
        line.ev == "boot"
            && now["term"] == args[0]
            && last_of(now).1 == args[1]
            && now["applied"] == args[2]
    });

    for verb in [" appends entr", " stores entr"] {
        check(verb, &|args| {
            text.contains("terms") || args.ends_with(&[last_of(now).1, last_of(now).0])
        });
    }
    check(" truncates entr", &|args| {
        args.contains(&last_of(before).1) && last_of(before) != last_of(now)
    });

    for verb in [" commits entr", " has committed entr"] {
        check(verb, &|args| {
            before["commit"] == args[0] - 1 && args.iter().any(|last| now["commit"] == *last)
        });
    }
    check(" was persisted by ", &|args| {
        let commit = now["commit"].as_u64().unwrap_or(0);
        let has_entry = |view: Value| last_of(&view).1 >= commit;
        args.iter()
            .all(|holder| lines.iter().filter_map(|line| view_in(line, *holder)).any(has_entry))
    });
    check(" has applied entr", &|args| {
        before["applied"] == args[0] - 1 && now["applied"] == args[args.len() - 1]
    });
    check(" stops before it has persisted ", &|_| has_fact(line, "down", |fact| fact["n"] == node));

    found
}

/// Checks all sentences of an explanation, and counts the claims of each kind in `checked`.
fn check_sentences(trace: &Trace, name: &str, checked: &mut BTreeMap<&'static str, u64>) {
    let account = story::account(trace, Detail::Long).unwrap();
    let texts =
        account.sentences.iter().map(|sentence| &sentence.text).chain([&account.conclusion]);
    for text in texts {
        let is_dump =
            [" { ", "Some(", "NodeId(", "Term(", "{\""].iter().any(|marker| text.contains(marker));
        assert!(!is_dump, "{name}: {text}");
    }

    for Sentence { text, events, at, .. } in &account.sentences {
        let ([event], Some(at)) = (events.as_slice(), at) else { continue };
        let next = trace.lines.get(event + 1).map_or(u64::MAX, |line| line.t);
        assert!((trace.lines[*event].t..=next).contains(at), "{name}: {text}");

        let subject = text.strip_prefix("leader ").unwrap_or(text).split(' ').next().unwrap();
        let Some(Ok(node)) = subject.strip_prefix('n').map(str::parse) else { continue };
        for (kind, is_true) in claims(text, node, &trace.lines[..=*event]) {
            assert!(is_true, "{name}, event {event}: `{kind}` is false in: {text}");
            *checked.entry(kind).or_default() += 1;
        }
    }
}

#[test]
fn every_sentence_is_true_and_a_correct_system_is_never_blamed() {
    check_explanations(1, 1);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_kinds_of_sentence_are_true() {
    let checked = check_explanations(5, 2);
    assert!(checked.len() >= 14, "too few kinds of claims occurred: {checked:?}");
}

/// Checks the explanations of the first seeds of the correct systems, and those of [`MISTAKES`].
/// Returns the number of claims of each kind.
fn check_explanations(core_seeds: u64, naive_seeds: u64) -> BTreeMap<&'static str, u64> {
    let mut checked = BTreeMap::new();
    let systems = [(raft_sim::systems()[0], core_seeds), (Bug::None.as_system(), naive_seeds)];
    for (system, seeds) in systems {
        for seed in 0..seeds {
            let (trace, _) = traced(&system, "smoke", seed);
            let name = format!("{} seed {seed}", system.name);
            check_sentences(&trace, &name, &mut checked);
            let schedule = trace.header.schedule.as_ref().unwrap();
            assert_eq!(story::first_wrong_step(schedule, &trace.lines), None, "{name}");
        }
    }

    for (bug, seed, _) in MISTAKES {
        check_sentences(&traced(&bug.as_system(), "smoke", *seed).0, bug.system(), &mut checked);
    }
    checked
}

/// Checks the page of `trace`, and counts the claims of each kind in `checked`.
fn check_page(trace: &Trace, name: &str, checked: &mut BTreeMap<&'static str, u64>) {
    for claim in pictures::claims(&pictures::page_data(trace), &trace.lines) {
        assert!(claim.is_true, "{name}: the {} is false: {}", claim.kind, claim.text);
        *checked.entry(claim.kind).or_default() += 1;
    }
}

/// Runs `system` with several kinds of lasting fault, which are planned to outlast the healing.
fn with_overlong_faults(system: &System) -> Trace {
    let mut plans = (0..).map(|seed| swarm::plan("calm", seed).unwrap());
    let mut schedule =
        swarm::schedule(plans.find(|plan| plan.voters == 3).unwrap(), 0, system.name);
    let election_ns = schedule.plan.knobs.election_ns;
    let long = 12 * election_ns;
    let faults = [
        json!({"kind": "power-loss", "nodes": [1, 2], "down_ns": [long, 6_000_000]}),
        json!({"kind": "kill", "node": 1, "down_ns": long, "again_after_ns": 0}),
        json!({"kind": "cut", "shape": "listed", "links": [[2, 3]], "for_ns": long, "drop_inflight": false}),
        json!({"kind": "hang", "node": 2, "what": "disk", "for_ns": 0}),
        json!({"kind": "pause", "node": 3, "for_ns": long}),
    ];

    for (id, fault) in (1..).zip(faults) {
        let timed = json!({"id": 900 + id, "at_ns": id * election_ns, "fault": fault});
        schedule.faults.push(raft_json::from_value(timed).unwrap());
    }
    schedule.ops.retain(|op| op.number < 8);
    schedule.heal_at_ns = 7 * election_ns;

    let options = RunOptions { trace: true, ..RunOptions::default() };
    Trace::of_run(system, &schedule, &options, &system.run(&schedule, &options))
}

#[test]
fn every_picture_is_true_for_seeds_scripts_and_piped_systems() {
    let core = raft_sim::systems()[0];
    let mut traces: Vec<Trace> = (0..2).map(|seed| traced(&core, "smoke", seed).0).collect();
    traces.push(with_overlong_faults(&core));
    traces.push(outages::play(outages::OUTDATED_HUB).0);
    if python::is_available() {
        let toy = concat!("python3 '", env!("CARGO_MANIFEST_DIR"), "/examples/toy.py'");
        traces.push(with_overlong_faults(&pipe::system(toy).unwrap()));
    }

    let mut checked = BTreeMap::new();
    for (number, trace) in traces.iter().enumerate() {
        check_sentences(trace, &format!("trace {number}"), &mut checked);
        check_page(trace, &format!("trace {number}"), &mut checked);
    }
    for kind in ["crash", "pause", "hang", "partition", "outage", "heading", "candidate", "log"] {
        assert!(checked.contains_key(kind), "no {kind} was checked: {checked:?}");
    }
}

#[test]
fn a_false_picture_is_noticed() {
    let trace = with_overlong_faults(&raft_sim::systems()[0]);
    let page = pictures::page_data(&trace);
    let end = trace.lines.last().unwrap().t;
    let faults = page["faults"].as_array().unwrap();
    let fault = |words: &str| {
        let index = faults.iter().position(|fault| fault["text"].as_str().unwrap().contains(words));
        format!("/faults/{}", index.unwrap())
    };

    for (kind, pointer, lie) in [
        (
            "duration",
            fault("n2 loses power for 6.0 ms") + "/text",
            json!("n2 loses power for 290 ms"),
        ),
        ("crash", fault("n1 loses power") + "/times/1", json!(end)),
        ("pause", fault("is paused") + "/times/1", json!(end)),
        ("outage", "/outages/0/times/1".to_owned(), json!(end)),
        ("state", "/changes/0/term".to_owned(), json!(23)),
    ] {
        let mut false_page = page.clone();
        *false_page.pointer_mut(&pointer).unwrap() = lie;
        let claims = pictures::claims(&false_page, &trace.lines);
        assert!(claims.iter().any(|claim| claim.kind == kind && !claim.is_true), "{kind}");
    }
}

#[test]
fn the_last_entry_of_a_restored_backup_has_its_real_term() {
    let runtime = raft_sim::systems().into_iter().find(|system| system.name == "runtime").unwrap();
    let schedule =
        read_schedule(include_bytes!("../../testdata/restore-from-backup.json")).unwrap();
    let options = RunOptions { trace: true, ..RunOptions::default() };
    let mut trace = Trace::of_run(&runtime, &schedule, &options, &runtime.run(&schedule, &options));
    check_page(&trace, "restore", &mut BTreeMap::new());

    // Without this fact, the page shows the placeholder term that the oracles use.
    for evidence in trace.lines.iter_mut().filter_map(|line| line.rest.get_mut("evidence")) {
        *evidence = evidence.as_str().unwrap().replace("inherited", "unknown").into();
    }
    let claims = pictures::claims(&pictures::page_data(&trace), &trace.lines);
    assert!(claims.iter().any(|claim| claim.kind == "log" && !claim.is_true));
}

/// Planted bugs, a seed of the profile `smoke` that shows each, and the words for its mistake.
const MISTAKES: &[(Bug, u64, &str)] = &[
    (Bug::VoteWithoutLog, 16, "although the candidate's log"),
    (Bug::VoteCleared, 5, "has forgotten that vote"),
    (Bug::VoteNotWritten, 0, "no write contains it"),
    (Bug::AckBeforeFsync, 0, "although its disk"),
    (Bug::OwnMatchEarly, 4, "its own write is not durable yet"),
    (Bug::TruncateOnStale, 2, "so there is no conflict"),
    (Bug::CommitByLast, 13, "and that of leader"),
    (Bug::ApplyEarly, 0, "although its commit index is"),
];

#[test]
fn the_first_wrong_step_is_the_planted_mistake() {
    for (bug, seed, words) in MISTAKES {
        let (trace, verdict) = traced(&bug.as_system(), "smoke", *seed);
        assert!(matches!(verdict, Verdict::Violation(_)), "{bug:?}");

        let account = story::account(&trace, Detail::Short).unwrap();
        let first = account.sentences.iter().find(|sentence| sentence.faulty).unwrap();
        assert!(first.text.contains(words), "{bug:?}: {}", first.text);
        assert!(account.conclusion.contains(&first.text), "{}", account.conclusion);
    }
}

fn wrong_step(trace: &Trace) -> Option<(usize, String)> {
    story::first_wrong_step(trace.header.schedule.as_ref().unwrap(), &trace.lines)
}

#[test]
fn a_step_in_an_event_of_the_operator_belongs_to_the_node_that_took_it() {
    let (mut trace, _) = traced(&raft_sim::systems()[0], "harsh", 211);
    let applies = |line: &Line| line.n == 0 && has_fact(line, "apply", |_| true);
    let at = trace.lines.iter().position(applies).expect("the seed should have such an event");
    trace.lines.truncate(at + 200);
    assert_eq!(wrong_step(&trace), None);
}

#[test]
fn a_declared_deviation_is_not_a_wrong_step() {
    if !python::is_available() {
        return;
    }

    let follows = r#"self.role, self.leader = "Follower", leader"#;
    let records = "if leader and self.vote != leader: self.vote = leader; self.save_vote()";
    let toy = include_str!("../../examples/toy.py")
        .replace(follows, &format!("{follows}\n        {records}"));

    let dir = tempfile::tempdir().unwrap();
    let is_blamed = |name: &str, liberties: &str| {
        let file = dir.path().join(name);
        fs::write(&file, toy.replace(r#""whole-appends""#, liberties)).unwrap();
        let system = pipe::system(&format!("python3 '{}'", file.display())).unwrap();
        wrong_step(&traced(&system, "smoke", 5).0).is_some()
    };

    assert!(is_blamed("silent.py", r#""whole-appends""#));
    assert!(!is_blamed("declared.py", r#""whole-appends", "votes-for-leader""#));
}

#[test]
fn the_operations_of_a_script_are_described_as_they_were_made() {
    let dir = tempfile::tempdir().unwrap();
    let script = include_str!("../../scenarios/stale-read.txt");
    fs::write(dir.path().join("s.txt"), script).unwrap();
    run(dir.path(), "run s.txt --out out");

    let text = run(dir.path(), "explain --verbose out/trace.jsonl").out;
    assert!(
        text.contains("writes 1099511627776 to key 0") && text.contains("reads key 0"),
        "{text}"
    );
    assert!(!text.contains("probe client"), "{text}");
}

/// Describes a trace that consists of one event at n1 with the given `field`.
fn describe_event(field: &str, value: Value) -> String {
    let schedule = swarm::schedule(swarm::plan("smoke", 0).unwrap(), 0, "core");
    let line = json!({"i": 0, "t": 0, "n": 1, "ev": "timer", "d": "", field: value});
    story::one_event(&schedule, &[raft_json::from_value(line).unwrap()], 0)
}

#[test]
fn an_absurd_log_index_in_a_trace_does_not_exhaust_memory() {
    let shown = describe_event("view", json!({"role": "Follower", "last": "1/4000000000000000"}));
    assert!(shown.contains("handles an expired timer"), "{shown}");
}

#[test]
fn a_read_through_the_log_is_not_counted_as_a_configuration_change() {
    let core = raft_sim::systems()[0];
    let calm = |level| {
        let mut schedule = swarm::schedule(swarm::plan("calm", 0).unwrap(), 0, core.name);
        schedule.ops.retain(|op| op.number < 12);
        for op in schedule.ops.iter_mut().filter(|op| op.call.is_read()) {
            op.how.level = level;
        }
        core.run(&schedule, &RunOptions { trace: true, ..RunOptions::default() })
    };

    let [plain, logged] = [Level::Linearizable, Level::ThroughLog].map(calm);
    assert!(raft_json::to_string(&logged.trace).unwrap().contains("a read through the log"));
    assert_eq!(logged.stats.config_changes, plain.stats.config_changes);

    let changing = swarm::schedule(swarm::plan("harsh", 211).unwrap(), 134, core.name);
    let changes = core.run(&changing, &RunOptions::default()).stats.config_changes;
    assert!(changes > plain.stats.config_changes);
}
