//! Checks what makes schedules easy to write: defaults, "the leader", regions and warnings.

use std::fs;

use raft_json::{Value, json};
use raft_sim::{
    fuzz::recipe::{Recipe, Setting},
    outcome::{RunOptions, RunOutcome, Verdict},
    process::core::Core,
    schedule::{Schedule, axes::AxisFilter, plan::AxisId, swarm},
    system::System,
    trace::{
        document::{read_schedule, write_schedule},
        spelling::warnings,
    },
};

use crate::cli_run::run;

const SECOND: u64 = 1_000_000_000;

fn read(file: &Value) -> Schedule {
    read_schedule(file.to_string().as_bytes()).unwrap()
}

fn traced(schedule: &Schedule) -> RunOutcome {
    System::of::<Core>().run(schedule, &RunOptions { trace: true, ..RunOptions::default() })
}

fn with_fault(at_ns: u64, fault: &Value) -> Value {
    json!({ "heal_at_ns": 2 * SECOND, "ops": [], "faults": [{ "at_ns": at_ns, "fault": fault }] })
}

#[test]
fn a_fault_hits_the_leader_wherever_it_names_it() {
    for fault in [
        json!({ "kind": "kill", "node": "leader" }),
        json!({ "kind": "power-loss", "nodes": ["leader"] }),
        json!({ "kind": "hang", "node": "leader", "what": "disk" }),
        json!({ "kind": "clog", "from": "leader", "to": 2 }),
        json!({ "kind": "cut", "links": [["leader", 1], [2, "leader"]] }),
        json!({ "kind": "operate", "what": { "op": "demote", "member": "leader" } }),
    ] {
        let schedule = read(&with_fault(SECOND, &fault));
        assert_eq!(read_schedule(write_schedule(&schedule).as_bytes()).unwrap(), schedule);
        let outcome = traced(&schedule);
        assert_eq!(outcome.verdict, Verdict::Clean, "{fault}");

        let leads = |view: &Value| view["role"] == "Leader";
        let leader = outcome.trace.iter().find(|line| line.rest.get("view").is_some_and(leads));
        let fault_by_id = fault.to_string().replace("\"leader\"", &leader.unwrap().n.to_string());
        let by_id = traced(&read(&with_fault(SECOND, &fault_by_id.parse().unwrap())));
        assert!(outcome.trace.iter().any(|line| line.ev == "fault"));
        assert_eq!(outcome.trace, by_id.trace, "{fault}");
    }
}

#[test]
fn healing_acknowledges_the_writes_that_a_long_pause_has_postponed() {
    // The disk is slow, so that a write is in flight when the pause starts.
    let pause = json!({ "kind": "pause", "node": 1, "for_ns": 1000 * SECOND });
    let outcome = traced(&read(&json!({
        "plan": {
            "voters": 1,
            "disk": { "latency_min_ns": SECOND / 20 },
            "work": { "think_mean_ns": SECOND / 1000 },
        },
        "heal_at_ns": 2 * SECOND,
        "faults": [{ "at_ns": SECOND, "fault": pause }],
    })));

    assert_eq!(outcome.verdict, Verdict::Clean);
    assert!(outcome.trace.iter().any(|line| line.ev == "write-told"));
}

#[test]
fn without_a_leader_the_fault_is_counted_as_not_applied() {
    let outcome = traced(&read(&with_fault(1, &json!({ "kind": "pause", "node": "leader" }))));
    let pauses = outcome.stats.axes[AxisId::Pause as usize];
    assert_eq!((pauses.injected, pauses.refused), (0, 1));
}

#[test]
fn defaults_follow_from_what_is_written() {
    let schedule = read(&json!({
        "plan": { "voters": 5, "knobs": { "election_ns": 3 * SECOND }, "snapshots": { "every_entries": 9 } },
        "ops": [{ "call": { "f": "put" } }, { "call": { "f": "put" } }, { "client": 1, "call": { "f": "get" } }],
        "faults": [
            { "at_ns": 20 * SECOND, "fault": { "kind": "kill", "node": 5 } },
            { "id": 1, "fault": { "kind": "strict" } },
        ],
    }));
    assert_eq!((schedule.core.len(), schedule.plan.knobs.heartbeat_ns), (5, SECOND));
    assert_eq!((schedule.heal_at_ns, schedule.plan.work.clients), (25 * SECOND, 2));
    assert_ne!(schedule.ops[0].call, schedule.ops[1].call);

    let outcome = traced(&schedule);
    assert_eq!(outcome.verdict, Verdict::Clean);
    assert_eq!(outcome.stats.axes[AxisId::Crash as usize].injected, 1, "after the last operation");
}

#[test]
fn mistakes_in_a_short_schedule_are_named() {
    for (file, message) in [
        (json!({ "plan": { "net": {}, "voters": "five" } }), "plan.voters: invalid type"),
        (json!({ "plan": { "voters": 4_000_000_000_u64 } }), "plan.voters"),
        (json!({ "plan": 3 }), "invalid type"),
        (json!({ "ops": [3], "faults": [[]] }), "invalid"),
        (with_fault(1, &json!({ "kind": "kill" })), "missing field `node`"),
        (with_fault(1, &json!({ "kind": "kill", "node": "boss" })), "a node id or \"leader\""),
        (json!({ "plan": { "regions": { "nodes": ["a", "b"] } } }), "no link between"),
    ] {
        let error = read_schedule(file.to_string().as_bytes()).unwrap_err().to_string();
        assert!(error.contains(message), "{file}: {error}");
    }
}

#[test]
fn a_misspelt_field_gets_a_warning_at_any_depth() {
    let file = json!({
        "heal_at": 5,
        "note": "notes and default values are no mistakes",
        "plan": {
            "knobs": { "leese": true, "clock_error_ppm": 0 },
            "poison": { "gap": 0 },
            "regions": { "nodes": ["a"], "links": [{ "from": "a", "to": "a", "bytes_per_sec": 1 }] },
        },
        "faults": [
            { "fault": { "kind": "relevel", "node": 1, "level": 1, "hostil": true } },
            { "fault": { "kind": "kil" } },
        ],
        "ops": [{ "call": { "f": "get" }, "how": { "levl": "lease" } }],
    });

    let found = warnings(&read(&file));
    let expected = [
        "`heal_at`",
        "`plan.knobs.leese`",
        "`plan.poison.gap`",
        "`plan.regions.links[0].bytes_per_sec`",
        "`faults[0].fault.hostil`",
        "`kil`",
        "`ops[0].how.levl`",
    ];
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for name in expected {
        assert!(found.iter().any(|warning| warning.contains(name)), "{name}: {found:#?}");
    }
    assert_eq!(read_schedule(write_schedule(&read(&file)).as_bytes()).unwrap(), read(&file));

    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("s.json"), file.to_string()).unwrap();
    for command in ["replay s.json", "explain s.json"] {
        let ran = run(dir.path(), command);
        assert_eq!(ran.err.matches("`plan.knobs.leese`").count(), 1, "{ran:?}");
    }

    let generated = swarm::schedule(swarm::plan("harsh", 3).unwrap(), 3, "core");
    assert_eq!(warnings(&generated), [""; 0]);
}

#[test]
fn distant_regions_and_thin_links_cause_no_false_alarm() {
    for links in ["a:b:9ms", "a:b:400ms", "a:b:5ms:1kB/s"] {
        let setting = |path: &str, value: &str| Setting { path: path.into(), value: value.into() };
        let settings = vec![setting("regions.nodes", "a+b"), setting("regions.links", links)];
        let system = System::of::<Core>();
        let axes = AxisFilter::default();
        let recipe = Recipe { system, profile: "smoke".to_owned(), axes, settings, script: None };

        for seed in 0..3 {
            let outcome = system.run(&recipe.schedule(seed).unwrap(), &RunOptions::default());
            assert_eq!(outcome.verdict, Verdict::Clean, "{links}, seed {seed}");
        }
    }
}
