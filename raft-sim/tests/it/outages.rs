//! Tests of how explanations describe the periods in which no write could commit.

use std::fs;

use raft_json::json;
use raft_sim::{
    outcome::RunOptions,
    schedule::swarm,
    story::{self, Detail},
    trace::{read::read_trace, record::Trace},
};

use crate::{cli_run::run, truth::pictures::page_data};

/// Only n2 reaches a quorum, and its log is outdated.
pub(crate) const OUTDATED_HUB: &str = "\
cluster nodes=(1,2,3,4,5) disk=auto pre-vote=on check-quorum=on; mute all; elect n1
isolate n2; propose n1 x; stabilize; heal
isolate n1; cut n3->n4,n5; cut n4->n3,n5; cut n5->n3,n4; run 2s";

const THREE_VOTERS: &str =
    "cluster nodes=(1,2,3) disk=auto pre-vote=off check-quorum=off; mute all; elect n1";

/// Runs `script`, and returns its trace and the output of `run` without line breaks.
pub(crate) fn play(script: &str) -> (Trace, String) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("s.txt"), format!("{script}\n----\n")).unwrap();
    let ran = run(dir.path(), "run s.txt --out out");

    let trace = fs::read(dir.path().join("out/trace.jsonl")).expect(&ran.err);
    (read_trace(&trace).unwrap(), ran.out.split_whitespace().collect::<Vec<_>>().join(" "))
}

fn assert_mentions(text: &str, phrases: &[&str]) {
    for phrase in phrases {
        assert!(text.contains(phrase), "`{phrase}` is missing in: {text}");
    }
}

#[test]
fn an_outage_has_a_length_a_network_and_a_reason_for_each_candidate() {
    let (trace, output) = play(OUTDATED_HUB);
    let phrases = [
        "no write could commit for 2.0 s",
        "n2 exchanges messages with n3, n4 and n5",
        "its log is more up to date",
        "the request does not arrive, because the link is cut",
    ];

    assert_mentions(&output, &phrases);
    assert_mentions(&story::explain(&trace, Detail::Short).unwrap(), &phrases);
    assert_eq!(page_data(&trace)["outages"][0]["text"], phrases[0]);
}

#[test]
fn a_leader_that_receives_nothing_has_an_outage_without_any_request() {
    let (_, output) = play(&format!("{THREE_VOTERS}; cut n2->n1; cut n3->n1; run 1s"));
    assert_mentions(
        &output,
        &["for 1.0 s", "n1 can send to, but not receive from, n2 and n3", "it reaches no quorum"],
    );
}

#[test]
fn random_loss_is_an_outage_only_if_no_message_arrives() {
    let output_with = |options: &str| {
        play(&format!("cluster nodes=(1,2,3) disk=auto {options}; mute all; elect n1; run 2s")).1
    };

    // The outage begins with the first lost heartbeat, and not with the last arrival.
    for options in ["pre-vote=on net.loss=100%", "pre-vote=off net.loss=100%"] {
        assert_mentions(
            &output_with(options),
            &[
                "no write could commit for 1.9 s",
                "every message on n1->n2",
                "no message of n1 reaches it from",
            ],
        );
    }

    let lossy = output_with("pre-vote=on net.loss=10%");
    assert!(!lossy.contains("OUTAGE"), "{lossy}");
}

#[test]
fn a_link_that_loses_every_message_does_not_count_as_working() {
    let cluster = "cluster nodes=(1,2,3) disk=auto net.loss=100%; mute all; elect n1";
    let (_, output) = play(&format!("{cluster}; isolate n3; run 2s"));

    assert_mentions(&output, &["every message on n1->n2"]);
    assert!(!output.contains("reach only each other"), "{output}");
}

#[test]
fn a_wiped_majority_is_an_outage_without_any_request() {
    let (_, output) = play(&format!("{THREE_VOTERS}; boot n2 wiped; boot n3 wiped; run 5s"));
    assert_mentions(&output, &["no write could commit for 5.0 s"]);
}

#[test]
fn time_without_events_is_an_outage_only_if_no_quorum_works() {
    let (_, broken) =
        play(&format!("{THREE_VOTERS}; power-loss n1; power-loss n2; power-loss n3; run 20s"));
    assert_mentions(&broken, &["no write could commit for 20.0 s", "n3 is down"]);

    let (_, idle) = play(&format!("{THREE_VOTERS}; power-loss n3; run 1s"));
    assert!(!idle.contains("OUTAGE"), "{idle}");
}

#[test]
fn a_vote_that_is_granted_but_never_arrives_is_reported() {
    let (_, output) = play(&format!("{THREE_VOTERS}; cut n1->n2; cut n2->n3; cut n3->n1; run 3s"));
    assert_mentions(&output, &["grants the request, but the response does not arrive"]);
}

#[test]
fn leaders_that_depose_each_other_are_reported() {
    let duel = "; run 100ms; elect n2; run 100ms; elect n1".repeat(3);
    let (_, output) = play(&format!("{THREE_VOTERS}{duel}"));
    assert_mentions(&output, &["UNSTABLE: 7 elections", "steps down 3 times"]);
}

#[test]
fn hanging_disks_are_named_as_the_reason() {
    let core = raft_sim::systems()[0];
    let mut schedule = swarm::schedule(swarm::plan("calm", 0).unwrap(), 0, core.name);
    let election_ns = schedule.plan.knobs.election_ns;
    schedule.ops.retain(|op| op.number < 12);
    for node in 1..=schedule.plan.voters {
        let fault =
            json!({"kind": "hang", "node": node, "what": "disk", "for_ns": 6 * election_ns});
        let timed = json!({"id": 900 + node, "at_ns": 3 * election_ns, "fault": fault});
        schedule.faults.push(raft_json::from_value(timed).unwrap());
    }

    let outcome = core.run(&schedule, &RunOptions { trace: true, ..RunOptions::default() });
    assert_mentions(&story::tell(&schedule, &outcome), &["OUTAGE", "the disk of n1 hangs (since"]);
}

#[test]
fn a_stall_in_a_named_group_is_explained_with_the_steps_of_that_group() {
    let runtime = raft_sim::systems().into_iter().find(|system| system.name == "runtime").unwrap();
    let mut schedule = swarm::schedule(swarm::plan("groups", 0).unwrap(), 0, runtime.name);
    schedule.faults.clear();
    schedule.ops.clear();
    schedule.plan.events_max = 300;
    let options = RunOptions { trace: true, ..RunOptions::default() };
    let mut trace = Trace::of_run(&runtime, &schedule, &options, &runtime.run(&schedule, &options));

    // The message names another group first, as the list of all groups in a real message does.
    let overdue = json!({"overdue": {"group": "g1", "node": 1, "text": "n1 had to go idle"}});
    let evidence = &mut trace.lines.last_mut().unwrap().rest["evidence"];
    *evidence = format!("{}\n{overdue}", evidence.as_str().unwrap()).into();
    trace.footer.verdict = "violation".to_owned();
    trace.footer.why = Some(json!({"oracle": "converges", "reason": "group g0: idle"}));

    let account = story::account(&trace, Detail::Long).unwrap();
    assert_mentions(&account.conclusion, &["the replicas of group g1", "n1 had to go idle"]);

    let win =
        account.sentences.iter().find(|sentence| sentence.text.contains(" wins term ")).unwrap();
    let mut facts = trace.lines[win.events[0]].rest["evidence"].as_str().unwrap().lines();
    assert!(
        facts.any(|fact| fact.contains(r#""group":"g1""#) && fact.contains(r#""role":"Leader""#))
    );
}

#[test]
fn an_outage_names_the_setting_that_causes_it() {
    let ineligible = "eligibility n2 priority=0 lead=off; eligibility n3 priority=0 lead=off";
    for (commands, cause) in [
        ("capacity n1 none", "(stall: "),
        ("disable n2; disable n3", "it reaches no quorum of working voters"),
        (&format!("{ineligible}; power-loss n1"), "eligibility as leader: switched off"),
    ] {
        let (_, output) = play(&format!("{THREE_VOTERS}; {commands}; run 2s"));
        let (_, outage) = output.split_once("OUTAGE").expect(&output);
        assert_mentions(outage, &[cause]);
    }
}
