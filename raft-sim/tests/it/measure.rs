//! Checks `raft-sim measure` against clusters whose figures can be computed by hand.

use std::{collections::BTreeMap, fs};

use raft_json::{Value, json};

use crate::cli_run::{CommandOutput, run};

const MS: u64 = 1_000_000;

/// Returns a schedule in which every message takes exactly 1 ms, every write takes exactly 2 ms,
/// and node 1 is elected at the start. `faults` and the operations' `calls` have times in ms.
fn exact(faults: &[(u64, Value)], calls: &[(u64, &str)]) -> Value {
    let elect = (1, json!({ "kind": "operate", "node": 1, "what": { "op": "campaign" } }));
    let all_faults = [&elect].into_iter().chain(faults);
    let timed = |(at, fault): &(u64, Value)| json!({ "at_ns": at * MS, "fault": fault });
    let op = |(think, f): &(u64, &str)| json!({ "think_ns": think * MS, "call": { "f": f } });

    json!({
        "plan": {
            "knobs": { "pre_vote": false, "check_quorum": false },
            "net": { "delay_min_ns": MS, "delay_mean_ns": 0 },
            "disk": { "latency_min_ns": 2 * MS, "latency_mean_ns": 0 },
        },
        "faults": all_faults.map(timed).collect::<Value>(),
        "ops": calls.iter().map(op).collect::<Value>(),
    })
}

type Row = BTreeMap<String, String>;

struct Measured {
    ran: CommandOutput,
    dir: tempfile::TempDir,
}

impl Measured {
    /// Measures `schedule` from 1 s to 3 s.
    fn of(schedule: &Value, flags: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("s.json"), schedule.to_string()).unwrap();
        let command = format!("measure s.json --runs 2 --warmup 1s --duration 3s --out m {flags}");
        Self { ran: run(dir.path(), &command), dir }
    }

    fn file(&self, name: &str) -> String {
        let text = fs::read_to_string(self.dir.path().join("m").join(name));
        text.unwrap_or_else(|error| panic!("{name}: {error}: {:?}", self.ran))
    }

    fn rows(&self, name: &str) -> Vec<Row> {
        let text = self.file(name);
        csv::Reader::from_reader(text.as_bytes()).deserialize().map(Result::unwrap).collect()
    }

    /// Returns the cells of `columns` in the summary of `metric`, with `|` between the points.
    fn summary(&self, metric: &str, columns: &str) -> String {
        let rows = self.rows("summary.csv").into_iter().filter(|row| row["metric"] == metric);
        let cells =
            |row: Row| columns.split(' ').map(|column| &*row[column]).collect::<Vec<_>>().join(" ");
        rows.map(cells).collect::<Vec<_>>().join("|")
    }
}

/// A write that finds the leader during the warm-up, and then two writes and a read.
const CALLS: [(u64, &str); 4] = [(100, "put"), (1_000, "put"), (100, "put"), (100, "get")];

#[test]
fn latencies_are_the_sums_of_their_steps() {
    let measured = Measured::of(&exact(&[], &CALLS), "");
    assert_eq!(measured.ran.code, Some(0), "{:?}", measured.ran);

    // Request 1, append 1, write 2, acknowledgement 1, response 1.
    assert_eq!(measured.summary("commit", "samples min max unfinished"), "4 6 6 0");
    // A round of heartbeats takes the place of the append, and nothing is written.
    assert_eq!(measured.summary("read", "samples min max"), "2 4 4");
    assert_eq!(measured.summary("availability", "min"), "100");
    assert_eq!(measured.summary("leaderless", "max"), "0");
    assert_eq!(measured.summary("downtime", "samples"), "0");
}

#[test]
fn regions_add_their_latency_and_the_time_to_transmit() {
    let flags = "--set regions.nodes=a+b+c --sweep regions.clients=a,c --sweep \
                 regions.links=a:b:5ms+a:c:9ms+b:c:1ms,a:b:5ms:112kB/s+a:c:9ms+b:c:1ms";
    let measured = Measured::of(&exact(&[], &[(100, "put"), (1_025, "put")]), flags);

    // The nearest follower adds 2 * 5 ms, and a distant client 2 * 9 ms. At 112 kB/s, the append of
    // 112 bytes takes 1 ms and its acknowledgement of 64 bytes takes 0.571428 ms.
    assert_eq!(measured.summary("commit", "min"), "16|17.571428|34|35.571428");
}

#[test]
fn failover_lasts_from_the_crash_until_the_next_election_is_won() {
    let kill = json!({ "kind": "kill", "node": "leader" });
    let elect = json!({ "kind": "operate", "node": 2, "what": { "op": "campaign" } });
    let measured = Measured::of(&exact(&[(2_000, kill), (2_020, elect)], &[]), "");

    // After 20 ms: own vote 2, request 1, other vote 2, reply 1.
    for metric in ["failover", "downtime", "leaderless"] {
        assert_eq!(measured.summary(metric, "samples min max"), "2 26 26", "{metric}");
    }
}

#[test]
fn a_leader_without_a_quorum_does_not_count_and_nothing_unfinished_vanishes() {
    let loss = json!({ "kind": "power-loss", "nodes": [2, 3] });
    let mut schedule = exact(&[(1_500, loss)], &[(1_000, "put"), (994, "put")]);
    schedule["plan"]["work"] = json!({ "timeout_ns": 9_000 * MS });
    let measured = Measured::of(&schedule, "");

    assert_eq!(measured.summary("leaderless", "min max"), "1500 1500");
    // The run continues for the deadline of 250 ms after the window.
    assert_eq!(measured.summary("downtime", "samples unfinished p50"), "2 2 1750");
    assert_eq!(measured.summary("downtime", "lower_bounds"), "mean min p5 p50 p95 p99 max");
    assert_eq!(measured.summary("failover", "samples"), "0");
    assert_eq!(measured.summary("commit", "samples unfinished"), "4 2");
    assert_eq!(measured.summary("commit", "lower_bounds"), "mean p95 p99 max");
    assert!(measured.ran.out.contains("≥1750"), "{:?}", measured.ran);
    assert!(measured.file("downtime-cdf.svg").contains("(2 of 2 unfinished)"));
}

#[test]
fn availability_omits_the_waits_that_exceed_the_deadline() {
    let pause = json!({ "kind": "pause", "node": "leader", "for_ns": 600 * MS });
    let mut schedule = exact(&[(1_500, pause)], &[(1_603, "put")]);
    schedule["plan"]["voters"] = json!(1);

    // The write waits for 497 ms, and then for the disk and the response: 500 of 2000 ms.
    let measured = Measured::of(&schedule, "");
    assert_eq!(measured.summary("commit", "max"), "500");
    assert_eq!(measured.summary("availability", "min max"), "75 75");
    assert_eq!(measured.summary("downtime", "min max"), "600 600");
    assert_eq!(Measured::of(&schedule, "--deadline 500ms").summary("availability", "min"), "100");
}

#[test]
fn messages_are_counted_in_the_window_and_divided_by_its_entries() {
    // In 2 s, two followers each get and answer 40 heartbeats. No entry is committed.
    let idle = Measured::of(&exact(&[], &[]), "--system naive");
    assert_eq!(idle.summary("messages", "min max unfinished"), "160 160 2");

    // Each of two entries adds an append and an acknowledgement for each follower.
    let busy = Measured::of(&exact(&[], &[(1_000, "put"), (100, "put")]), "--system naive");
    assert_eq!(busy.summary("messages", "min max unfinished"), "84 84 0");
}

#[test]
fn without_random_timeouts_the_votes_split_until_the_run_ends() {
    let flags = "--system naive --without-oracle live --set voters=5,work.ops=0,heartbeat=50% --set \
                 knobs.pre_vote=false,net.delay_min_ns=7ms,head_start=75ms,kill_leader=1s \
                 --sweep election=150-150ms,150-300ms";
    let measured = Measured::of(&json!({ "plan": {} }), flags);
    assert_eq!(measured.ran.code, Some(0), "{:?}", measured.ran);
    assert_eq!(measured.summary("failover", "samples unfinished"), "2 2|2 0");
}

#[test]
fn the_files_do_not_depend_on_the_number_of_jobs() {
    let flags =
        "--set kill_leader=2s --sweep election=50-100ms,150-300ms --sweep voters=3,5 --jobs";
    let [serial, parallel] =
        [1, 3].map(|jobs| Measured::of(&json!({ "plan": {} }), &format!("{flags} {jobs}")));

    assert_eq!(serial.summary("failover", "samples"), "2|2|2|2");
    assert_eq!(serial.ran.out, parallel.ran.out);
    for name in ["summary.csv", "samples.csv", "runs.csv", "commit.svg", "failover-cdf.svg"] {
        assert_eq!(serial.file(name), parallel.file(name), "{name}");
    }
}

#[test]
fn a_violation_is_reported_with_a_schedule_that_repeats_it() {
    let measured =
        Measured::of(&json!({ "plan": {} }), "--sweep system=naive,naive+ack-before-fsync");
    assert_eq!(measured.ran.code, Some(1), "{:?}", measured.ran);

    let verdicts: Vec<_> =
        measured.rows("runs.csv").iter().map(|row| row["verdict"].clone()).collect();
    assert_eq!(verdicts, ["clean", "clean", "violation", "violation"]);
    assert!(measured.file("commit.svg").contains("Failed runs: 2."));

    let file = "m/failures/point-2-seed-0.json";
    assert!(measured.ran.out.contains(file), "{:?}", measured.ran);
    assert_eq!(run(measured.dir.path(), &format!("replay {file}")).code, Some(1));
}

#[test]
fn a_parameter_that_is_misspelt_or_has_no_effect_is_an_error() {
    for (flags, message) in [
        ("--sweep voter=3,5", "the nearest is `voters`"),
        ("--set pre_vote=false", "the nearest is `knobs.pre_vote`"),
        ("--sweep admission.proposals=1,2 --system naive", "no difference to any event"),
        ("--set admission.proposals=1 --system naive", "no difference to any event"),
        ("--set voters=5 --sweep voters=3,5", "given twice"),
        ("--sweep election=300-150ms", "such as 150-300ms"),
        ("--set regions.nodes=us+ue+eu,regions.links=us:eu:1ms", "\"ue\""),
        ("--sweep voters=3,3", "twice"),
        ("--sweep profile=calm,harsh", "selects no faults"),
    ] {
        let Measured { ran, dir } = Measured::of(&json!({ "ops": [] }), flags);
        assert!(ran.code == Some(2) && ran.err.contains(message), "{flags}: {ran:?}");
        assert!(!dir.path().join("m").exists());
    }
}

#[test]
fn figures_that_describe_another_experiment_come_with_a_warning() {
    let warnings = |schedule: Value, flags: &str| {
        let Measured { ran, .. } = Measured::of(&schedule, &format!("-q --metric read {flags}"));
        assert_eq!(ran.code, Some(0), "{flags}: {ran:?}");
        ran.err
    };

    let regions = "--set regions.nodes=a+b+a+b+b,regions.links=a:b:1ms";
    for (flags, warning) in [
        ("--set work.ops=6", "in 2 of 2 runs a client had no operations left"),
        ("--set election=1500-1600ms", "in 2 of 2 runs the first leader was not elected"),
        ("--set kill_leader=3100ms", "the fault at 3.1 s is not measured"),
        (regions, "places 5 nodes, but only the first 3 exist"),
        (&format!("{regions},regions.clients=b+b+b+a"), "places 4 clients, but only the first 3"),
    ] {
        let printed = warnings(json!({ "plan": {} }), flags);
        assert!(printed.contains(warning), "{flags}: {printed}");
    }

    let late = exact(&[(9_000, json!({ "kind": "kill", "node": 1 }))], &[]);
    assert!(warnings(late, "").contains("the fault at 9.0 s is not measured"));
    assert_eq!(warnings(json!({ "plan": {} }), &format!("{regions} --sweep voters=3,5")), "");
    assert_eq!(warnings(exact(&[], &CALLS), ""), "");
}

#[test]
fn names_stay_text_in_tables_and_plots() {
    let flags = "--set regions.links==A1:<b>&\":2ms --sweep regions.nodes==A1,=A1+<b>&\"";
    let measured = Measured::of(&json!({ "plan": {} }), flags);
    assert_eq!(measured.summary("commit", "regions.nodes"), "'=A1|'=A1+<b>&\"");
    for plot in ["commit.svg", "commit-cdf.svg"] {
        assert!(measured.file(plot).contains("=A1+&lt;b&gt;&amp;&quot;"));
    }
}
