//! Tests of `run SCRIPT` and `fuzz --from SCRIPT`, and of the scenarios that ship.

use std::fs;

use tempfile::TempDir;

use crate::{
    cli_run::{CommandOutput, at, program, run},
    python,
};

const SCENARIOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios");
pub(crate) const START: &str = "cluster nodes=(1,2,3) disk=auto; mute all";

/// Returns a directory with a copy of every shipped scenario.
fn shipped() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for file in fs::read_dir(SCENARIOS).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), dir.path().join(file.file_name())).unwrap();
    }
    dir
}

/// Runs a script with the contents `text`.
pub(crate) fn play(text: impl AsRef<[u8]>, flags: &str) -> CommandOutput {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("s.txt"), text).unwrap();
    run(dir.path(), &format!("run s.txt {flags}"))
}

#[track_caller]
pub(crate) fn assert_ends(ran: &CommandOutput, code: i32, text: &str) {
    let printed = format!("{}{}", ran.out, ran.err);
    assert!(ran.code == Some(code) && printed.contains(text), "{code} {text:?}: {ran:?}");
}

#[test]
fn every_shipped_scenario_passes_on_the_correct_systems() {
    let dir = shipped();
    let count = fs::read_dir(SCENARIOS).unwrap().count();

    // The naive Raft has no membership changes.
    for (system, count) in [("core", count), ("naive", count - 1)] {
        let ran = run(dir.path(), &format!("scenarios --system {system}"));
        assert_ends(&ran, 0, &format!("{count} of the {count} supported scenarios passed"));
    }
}

#[test]
fn scenarios_reject_an_unknown_option_and_a_system_without_scripts() {
    let dir = tempfile::tempdir().unwrap();
    assert_ends(&run(dir.path(), "scenarios --set pre-vot=off"), 2, "unknown option");
    assert_ends(&run(dir.path(), "scenarios --system runtime"), 2, "bare Raft nodes");
}

#[test]
fn every_scenario_shows_its_failure_with_the_flags_that_it_names() {
    const STALL: &str = "expected `committed=yes`, but got `committed=no`";
    const CHURN: &str = "expected `elected=none`, but got `elected=n";
    let failures = [
        ("cloudflare-2020", CHURN),
        ("disruptive-server", CHURN),
        ("etcd-1203", "VIOLATION of committed-immutable"),
        ("etcd-14370", "VIOLATION of committed-durable"),
        ("etcd-2461", "VIOLATION of one-vote-per-term"),
        ("etcd-7331", "VIOLATION of read-freshness"),
        ("etcd-9586", STALL),
        ("figure7", "VIOLATION of log-matching"),
        ("figure8", "VIOLATION of leader-completeness after"),
        ("hashicorp-113", "VIOLATION of committed-immutable"),
        ("hashicorp-503", STALL),
        ("omni-paxos-chained", CHURN),
        ("omni-paxos-quorum-loss", STALL),
        ("openraft-1796", STALL),
        ("openraft-2080", STALL),
        ("openraft-898", "n3 has lost entries"),
        ("stale-read", "VIOLATION of read-freshness (read-index)"),
    ];

    let manual = include_str!("../../../docs/simulate/scenarios.md");
    let mut seen = 0;
    for file in fs::read_dir(SCENARIOS).unwrap().map(Result::unwrap) {
        let text = fs::read_to_string(file.path()).unwrap();
        let name = file.file_name().into_string().unwrap();
        let Some(flags) = text.lines().find_map(|line| line.strip_prefix("# Fails with: ")) else {
            continue;
        };

        let (start, failure) = failures.iter().find(|(start, _)| name.starts_with(start)).unwrap();
        assert_ends(&play(&text, &format!("-q {flags}")), 1, failure);

        let row = manual.lines().find(|row| row.starts_with(&format!("| `{start}"))).unwrap();
        let quoted: Vec<&str> = row.split('`').skip(3).step_by(2).collect();
        let values: Vec<&str> = flags.split(' ').skip(1).step_by(2).collect();
        assert_eq!(quoted, values, "the manual's row for {name}");
        seen += 1;
    }
    assert_eq!(seen, failures.len());
}

#[test]
fn the_first_commands_of_the_manual_show_the_overwrite_of_figure_8() {
    let manual = include_str!("../../../docs/simulate/scenarios.md");
    let (_, block) = manual.split_once("```sh\n").unwrap();
    let commands = block.lines().map_while(|line| line.strip_prefix("raft-sim "));

    let dir = shipped();
    let ran: Vec<CommandOutput> =
        commands.map(|args| run(dir.path(), &args.replace("raft-sim/scenarios/", ""))).collect();
    assert_ends(&ran[0], 0, "the output is as expected");
    assert_ends(&ran[1], 1, "(leader-completeness;");

    let page = fs::read_to_string(dir.path().join("figure8/view.html")).unwrap();
    assert!(page.contains("breaks <b>leader-completeness</b>") && page.contains("(d) "));
    for command in ["explain figure8", "replay figure8/schedule.json", "shrink figure8 --out small"]
    {
        let again = run(dir.path(), command);
        assert!(again.out.contains("(leader-completeness;"), "{again:?}");
    }
}

#[test]
fn the_classic_scenarios_decide_on_a_raft_in_another_language() {
    if !python::is_available() {
        return;
    }

    let run_toy = |file: &str, flags: &str| {
        let toy = format!("python3 '{}/examples/toy.py' {flags}", env!("CARGO_MANIFEST_DIR"));
        CommandOutput::of(
            &program(SCENARIOS.as_ref()).args(["run", file, "--command", &toy]).output().unwrap(),
        )
    };

    for file in ["figure7.txt", "figure8.txt", "stale-read.txt"] {
        assert_ends(&run_toy(file, ""), 0, "the output is as expected");
        assert_ends(&run_toy(file, "--textbook"), 0, "the output is as expected");
    }
    assert_ends(&run_toy("figure8.txt", "--textbook --old-terms"), 1, "commit-own-term");
}

#[test]
fn the_files_of_a_scripted_run_are_ordinary() {
    let dir = shipped();
    let sim = |args: &str| run(dir.path(), args);
    let bad = sim("run figure8.txt --system naive+old-term-commit --out bad --json").json();
    assert_eq!(at(&bad, "/exit/code"), 1);

    let flags = "--system naive+old-term-commit --without-oracle commit-own-term --json";
    let continued = sim(&format!("run figure8.txt {flags}")).json();
    assert!(at(&continued, "/differences/0").as_str().unwrap().contains("n1 commit=2"));
    assert_ends(&sim("run figure8.txt --out good"), 0, "");

    // The files contain the script.
    let script = fs::read_to_string(dir.path().join("figure8.txt")).unwrap();
    fs::remove_file(dir.path().join("figure8.txt")).unwrap();
    assert_ends(&sim("replay good/trace.jsonl --strict"), 0, "matches the trace");
    assert_ends(&sim("replay bad/schedule.json"), 1, "commit-own-term");
    assert_ends(&sim("replay bad/schedule.json --system core"), 0, "");
    assert_ends(&sim("explain bad"), 0, "commit-own-term");
    assert_ends(&sim("view bad"), 0, "view.html");
    assert_ends(&sim("diff good/trace.jsonl bad/trace.jsonl"), 1, "");
    assert_eq!(sim("export bad/trace.jsonl --to script").out.trim_end(), script.trim_end());
}

#[test]
fn mistakes_are_rejected_with_their_line_before_anything_runs() {
    for (command, flags, why) in [
        ("delivr n1->n2", "", "unknown command \"delivr\""),
        ("deliver n1->n2 Vote", "", "unknown message \"Vote\""),
        ("deliver n1->n4", "", "there is no n4"),
        ("tick n0", "", "there is no n0"),
        ("tick n1 now", "", "usage: tick n1"),
        ("wait 18446744073709551615ns", "", "at most 86400s"),
        ("read n1 count=max", "", "at most 1000"),
        ("cluster nodes=(1)", "", "only once"),
        ("forge n2->n1 VoteReply granted", "--system naive", "only the test runner"),
        ("fault kil node=n1", "", "unknown variant `kil`"),
        ("try fault kill node=n1 dwon=1s", "", "`dwon=1s` has no meaning"),
        ("fault pause node=n1 for=5", "", "a duration needs a unit"),
        ("fault pause node=n4", "", "4"),
        ("call n1 put vaule=1", "", "missing field `value`"),
        ("ignore inv:lve", "", "there is no rule `lve`"),
        ("restart n1 pre-vot=on", "", "unknown option"),
        ("change n1 add-voter n4", "", "there is no n4"),
        ("change n1 remove n22", "", "there is no n22"),
        ("change n1 demote n22", "", "there is no n22"),
        ("change n1 remove n3", "--system naive", "does not support requests of an operator"),
        ("show n1 queues.reads", "--system naive", "only raft-core has the field `queues.reads`"),
    ] {
        let ran = play(format!("{START}\n----\n\nelect n1\n{command}\n----\n"), flags);
        assert_ends(&ran, 2, &format!("line 5: `{command}`: "));
        assert_ends(&ran, 2, why);
        assert_eq!(ran.out, "");
    }
}

#[test]
fn an_invalid_cluster_command_is_rejected_with_its_line() {
    for (cluster, flags, why) in [
        ("elect n1", "", "must be `cluster`"),
        ("cluster nodes=(1,3)", "--system naive", "without gaps"),
        ("cluster nodes=(1) net.los=1%", "", "net.los"),
        ("cluster nodes=(1,2,3,4,5,6,7,8,9,10)", "", "at most 9"),
        ("cluster nodes=(1) heartbeat=9s", "", "heartbeat"),
        ("cluster nodes=(1) commit-notice=1s", "--system naive", "the option `commit-notice`"),
    ] {
        let ran = play(format!("{cluster}\n----\n"), flags);
        assert_ends(&ran, 2, "line 1: ");
        assert_ends(&ran, 2, why);
    }
}

#[test]
fn a_step_that_does_nothing_and_output_that_differs_fail_the_run() {
    for system in ["--system core", "--system naive"] {
        let run_script = |block: &str| play(format!("{START}\n----\n\n{block}\n"), system);
        assert_ends(
            &run_script("drop n1->n2\n----"),
            3,
            "line 4: `drop n1->n2`: no message in flight",
        );
        assert_ends(&run_script("sync n1\n----"), 3, "no pending write");
        assert_ends(&run_script("power-loss n1; tick n1\n----"), 3, "n1 is down");
        assert_ends(&run_script("isolate n1; elect n1\n----"), 3, "did not become leader");
        assert_ends(&run_script("elect n1; log n2\n----\nn2 log 1"), 0, "ran 4 of 4 commands");
        assert_ends(
            &run_script("elect n1; log n2\n----\nn2 log 2"),
            1,
            "line 6: expected `n2 log 2`",
        );
        assert_ends(
            &run_script("elect n1; log n2\n----"),
            1,
            "expected nothing, but got `n2 log 1`",
        );
    }
}

#[test]
fn the_output_is_compared_in_full_only_for_the_core() {
    let text = format!("{START}\n----\nn1 persist term=9\n");
    assert_ends(&play(&text, ""), 1, "expected `n1 persist term=9`, but got nothing");
    assert_ends(&play(&text, "--system naive"), 0, "`show`; the script expects 1 lines");
}

#[test]
fn a_mistake_in_the_script_is_not_blamed_on_the_system() {
    let run_script = |commands: &str, flags| play(format!("{START}; {commands}\n----\n"), flags);
    for system in ["--system core", "--system naive"] {
        assert_ends(&run_script("boot n1 log=1,2", system), 3, "use term=2 or higher");
        assert_ends(&run_script("boot n1 term=1 log=0", system), 3, "terms start at 1");
        assert_ends(&run_script("elect n1; boot n2 term=0", system), 3, "use term=1 or higher");
    }
    for command in ["show n1 trem", "rejected n1 foo", "progress n1"] {
        assert_ends(
            &run_script(command, ""),
            3,
            &format!("NOT PERFORMED: s.txt, line 1: `{command}`"),
        );
    }
    assert_ends(&run_script("progress n1", "--system naive"), 0, "`progress n1`: skipped");
}

#[test]
fn fuzzing_does_not_continue_with_a_timeout_that_no_message_can_meet() {
    let dir = tempfile::tempdir().unwrap();
    let script = "cluster nodes=(1) election-min=15ns election-max=15ns heartbeat=5ns\n----\n";
    fs::write(dir.path().join("s.txt"), script).unwrap();
    assert_ends(&run(dir.path(), "fuzz --from s.txt --runs 1"), 2, "use 1ms or more");
}

#[test]
fn the_operator_does_not_rely_on_a_disk_that_the_script_has_wiped() {
    let dir = shipped();

    // These seeds would make the wiped node the only survivor, one of two voters by a removal and
    // by an addition, and the only support of a leader whose other follower loses its disk. Seed
    // 123 replaces the wiped disk, which makes the node usable again.
    for seed in [67, 71, 123, 206, 818] {
        let fuzz = format!("fuzz --from openraft-898-wiped-follower.txt --seed {seed} --runs 1");
        assert_ends(&run(dir.path(), &fuzz), 0, "Result: clean");
    }
}

#[test]
fn a_wiped_node_need_not_catch_up() {
    let wiped_earlier = "elect n1; probe 1s; boot n3 wiped; boot n3";
    let wiped_while_empty = "boot n3 wiped; elect n1 with=n2";

    for script in [wiped_earlier, wiped_while_empty] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("s.txt"), format!("{START}; {script}\n----\n")).unwrap();
        let blessed = run(dir.path(), "run s.txt --bless");
        assert_eq!(blessed.code, Some(0), "{blessed:?}");

        let fuzz = "fuzz --from s.txt --profile smoke --runs 10";
        assert_ends(&run(dir.path(), fuzz), 0, "Result: clean");
    }
}

#[test]
fn only_the_loss_of_a_majority_of_the_logs_excuses_a_stall() {
    let fuzz = |wipes: &str, flags: &str| {
        let dir = tempfile::tempdir().unwrap();
        let script = format!("{START}; elect n1; stabilize; {wipes}\n----\n");
        fs::write(dir.path().join("s.txt"), script).unwrap();
        run(dir.path(), &format!("fuzz --from s.txt --profile smoke --shrink-events 0 {flags}"))
    };

    assert_ends(&fuzz("boot n2 wiped; boot n3 wiped", "--runs 5"), 0, "Excused    5 runs");
    let bug = "--system naive+candidate-gives-up --runs 50 --fail-fast";
    assert_ends(&fuzz("boot n3 wiped", bug), 1, "FOUND live");

    // A log that a leader truncates after a `boot` is not lost.
    let truncated = "propose n1 a; propose n1 b; propose n1 c; drop n1->n2; drop n1->n3; boot n1; \
                     elect n2 with=n3; run 1s; boot n3 wiped";
    assert_ends(&fuzz(truncated, bug), 1, "FOUND live");
}

#[test]
fn a_file_of_the_wrong_kind_gets_advice() {
    let dir = shipped();
    fs::write(dir.path().join("s.json"), r#"{"voters": 5}"#).unwrap();
    assert_ends(&run(dir.path(), "run s.json"), 2, "`replay`");
    for command in ["replay", "view"] {
        let run_on = |file| run(dir.path(), &format!("{command} {file}"));
        assert_ends(&run_on("figure8.txt"), 2, "this is a scenario script");
        assert_ends(&run_on("s.json"), 2, "one of the fields `plan`");
    }
}

/// `run` compares these lines with both the test runner's output and the simulated run's.
#[test]
fn the_simulator_and_the_test_runner_agree_on_the_details_of_commands() {
    for (commands, shown) in [
        ("campaign n2 min-term=1; show n2 term", "n2 term=1"),
        ("campaign n2 min-term=5; show n2 term", "n2 term=5"),
        ("propose n1 a b; deliver n1->n2 nth=1; show n2 last", "n2 last=1/3"),
        ("read n2 level=linearizable; drop n2->n1 ReadIndex; show n2 term", "n2 term=1"),
        ("clock n2 ahead=1s; tick n2; tick n3; show n2 role", "n2 role=Candidate"),
        (
            "drive n1 disk=slow; propose n1 a; power-loss n1 keep=1; restart n1; log n1",
            "n1 log 1,1",
        ),
        ("drive n1 disk=slow; propose n1 a; power-loss n1; restart n1; log n1", "n1 log 1"),
    ] {
        let ran = play(format!("{START}; elect n1; {commands}\n----\n{shown}\n"), "");
        assert_ends(&ran, 0, "the output is as expected");
    }
}

#[test]
fn a_script_reads_the_same_in_every_encoding() {
    let text = fs::read_to_string(format!("{SCENARIOS}/stale-read.txt")).unwrap();
    let windows = format!("\u{feff}{}", text.replace("\n\n", "\n  \n").replace('\n', "\r\n"));
    let wide: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let plain = play(text, "");
    assert_ends(&plain, 0, "digest");
    assert_eq!(play(windows, "").out, plain.out);
    assert_eq!(play(wide, "").out, plain.out);
}

#[test]
fn blessing_completes_the_example_of_the_manual() {
    let page = include_str!("../../../docs/simulate/scenarios.md");
    let example = page.split("```text\n").nth(1).unwrap().split("```").next().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("lost.txt");
    fs::write(&file, example).unwrap();

    assert_ends(&run(dir.path(), "run lost.txt"), 1, "--bless");
    assert_ends(&run(dir.path(), "run lost.txt --bless --system naive"), 2, "`core`");
    assert_ends(&run(dir.path(), "run lost.txt --bless"), 0, "");
    let output = "n1 log 1,2\nn2 log 1,2\nn3 log 1,2\n";
    assert_eq!(fs::read_to_string(&file).unwrap(), format!("{example}{output}"));
}

#[test]
fn a_finding_after_a_script_replays_and_shrinks() {
    let dir = tempfile::tempdir().unwrap();
    let sim = |args: &str| run(dir.path(), args);
    let script = "elect n1; isolate n1; propose n1 x; expire n2 election; power-loss n3";
    fs::write(dir.path().join("s.txt"), format!("{START}; {script}\n----\n")).unwrap();
    let fuzz = "fuzz --from s.txt --profile smoke --jobs 1 --out found";
    assert_ends(&sim(&format!("{fuzz} --runs 5")), 0, "Result: clean");
    assert_ends(&sim(&format!("{fuzz} --set voters=5")), 2, "the script determines it");

    let bug = "--system naive+vote-without-log --runs 50 --fail-fast --shrink-events 0";
    assert_ends(&sim(&format!("{fuzz} {bug}")), 1, "vote-up-to-date");
    let mut findings = fs::read_dir(dir.path().join("found/findings")).unwrap();
    let finding = findings.next().unwrap().unwrap().file_name();
    let schedule = format!("found/findings/{}/schedule.json", finding.display());
    assert_ends(&sim(&format!("shrink {schedule} -j 1 --shrink-events 20000 --out small")), 0, "");
    assert_ends(&sim("replay small/trace.jsonl --strict"), 1, "vote-up-to-date");
    let read = |file: &str| fs::read_to_string(dir.path().join(file)).unwrap();
    assert!(read("small/schedule.json").len() < read(&schedule).len());
    assert!(read("small/trace.jsonl").contains(r#""step":"power-loss n3""#));

    fs::write(dir.path().join("s.txt"), format!("{START}; drop *\n----\n")).unwrap();
    assert_ends(&sim(fuzz), 2, "line 1: `drop *`");
}
