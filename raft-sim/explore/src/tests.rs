//! Tests of the search on small worlds, and of the rules on made-up views.

use std::collections::BTreeSet;

use raft_cluster::script::{self, Verdict};
use raft_core::{NodeId, Term};

use super::{
    Bounds, End, Merge, Search, Violation,
    safety::{Leadership, Record, View},
    world::State,
};

fn bounds(nodes: u8, terms: u8) -> Bounds {
    Bounds { nodes, terms, elections: terms, ..Bounds::default() }
}

fn complete(bounds: Bounds, merge: Merge) -> Search {
    let mut search = Search::new(bounds, merge).unwrap();
    let end = std::iter::repeat_with(|| search.advance()).flatten().next();
    assert_eq!(end, Some(End::Complete), "{bounds:?}");
    search
}

fn records(search: &Search) -> &[Record] {
    &search.world.safety.records.values
}

#[test]
fn a_sole_voter_has_the_states_that_can_be_counted_by_hand() {
    // The follower, and the leader with 0, 1 and 2 commands.
    let size = complete(Bounds { entries: 2, ..bounds(1, 1) }, Merge::Digest).size();
    assert_eq!(size.states, 4);
    assert_eq!(size.transitions, 3);
    assert_eq!(size.depth, 3);
    assert_eq!(size.queued, 0);
}

#[test]
fn the_search_reaches_a_second_leader_that_keeps_or_replaces_the_first_entry() {
    let search = complete(bounds(3, 2), Merge::Digest);
    let leaders = [
        Leadership { term: Term(1), node: NodeId(1) },
        Leadership { term: Term(2), node: NodeId(2) },
    ];

    let led_twice = records(&search).iter().filter(|record| record.leaders == leaders);
    let logs: BTreeSet<Vec<u64>> = led_twice
        .map(|record| record.committed.iter().map(|commit| commit.term.0).collect())
        .collect();
    assert_eq!(logs, BTreeSet::from([vec![], vec![1], vec![1, 2], vec![2]]));
}

#[test]
fn every_bound_adds_states() {
    let base = Bounds { entries: 1, ..bounds(2, 2) };
    let states = |bounds| complete(bounds, Merge::Digest).size().states;
    let fewest = states(base);

    for larger in [
        Bounds { elections: 3, ..base },
        Bounds { entries: 2, ..base },
        Bounds { heartbeats: 1, ..base },
        Bounds { crashes: 1, ..base },
        Bounds { lost: 1, ..base },
        Bounds { duplicated: 1, ..base },
        Bounds { reordered: 1, ..base },
        Bounds { stalls: 1, ..base },
    ] {
        assert!(states(larger) > fewest, "{larger:?}");
    }
}

/// The rules read only records, so merging hides no violation if it hides no record. `Merge::Equal`
/// also fails if two states with equal digests respond differently to an event.
fn assert_merging_hides_nothing(bounds: Bounds) {
    let [merged, full] = [Merge::Digest, Merge::Equal].map(|merge| complete(bounds, merge));
    assert!(merged.size().states < full.size().states, "nothing was merged in {bounds:?}");
    // Both searches are breadth-first, so they also meet the records in the same order.
    assert!(records(&merged) == records(&full), "{bounds:?}");
}

#[test]
fn merging_by_digest_hides_nothing() {
    assert_merging_hides_nothing(Bounds { entries: 1, crashes: 1, stalls: 1, ..bounds(2, 2) });
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn merging_by_digest_hides_nothing_with_three_nodes_or_network_faults() {
    assert_merging_hides_nothing(bounds(3, 2));
    assert_merging_hides_nothing(Bounds { heartbeats: 1, lost: 1, duplicated: 1, ..bounds(2, 2) });
}

#[test]
fn scripts_replay_to_the_state_that_the_search_reached() {
    let faults =
        Bounds { crashes: 1, lost: 1, duplicated: 1, reordered: 1, stalls: 1, ..bounds(2, 2) };
    let mut search =
        Search::new(Bounds { entries: 1, heartbeats: 1, ..faults }, Merge::Digest).unwrap();

    let mut all_scripts = String::new();
    let mut steps = Vec::new();
    let mut next = State::default();
    for round in 0..60 {
        assert_eq!(search.advance(), None);
        let state = search.next_state();
        search.world.steps(&state, &mut steps);
        let Some(&last) = steps.get(round % steps.len().max(1)) else { continue };
        search.world.apply(&state, last, &mut next).unwrap();

        let mut text =
            search.counterexample(last, Violation::new("election-safety", "None.")).script;
        for View { node, term, commit, .. } in &search.world.safety.records[next.record].views {
            text +=
                &format!("\nshow {node} term commit\n----\n{node} term={term} commit={commit}\n");
        }

        let verdict = script::run("explore/path", &text, false);
        assert!(matches!(verdict, Verdict::Passed), "{verdict:?}\n{text}");
        all_scripts += &text;
    }

    for part in ["drop", "duplicate", "again", "nth=2", "power-loss", "stalled", "propose"] {
        assert!(all_scripts.contains(part), "no script contains `{part}`");
    }
}

/// Returns the view of a follower whose `log` is also on disk, and that has committed nothing.
fn follower(node: u64, term: u64, log: &[u64]) -> View {
    let log: Vec<Term> = log.iter().copied().map(Term).collect();
    View { node: NodeId(node), term: Term(term), leads: false, commit: 0, disk: log.clone(), log }
}

fn leader(node: u64, term: u64, log: &[u64]) -> View {
    View { leads: true, ..follower(node, term, log) }
}

/// Returns the rule that `view` violates in a cluster of three. Node 1 leads term 1, has two
/// entries, and has committed the first one, which node 2 also has.
fn violated_rule(view: View) -> Option<String> {
    let mut record = Record::new((1..=3).map(|id| follower(id, 0, &[])).collect());
    record.observe(&follower(2, 1, &[1])).unwrap();
    record.observe(&View { commit: 1, ..leader(1, 1, &[1, 1]) }).unwrap();

    record.observe(&view).err().map(|violation| violation.rule)
}

#[test]
fn a_new_leader_may_replace_an_uncommitted_entry() {
    assert_eq!(violated_rule(View { commit: 1, ..leader(2, 2, &[1, 2]) }), None);
}

#[test]
fn every_rule_fires() {
    for (view, rule) in [
        (leader(2, 1, &[1]), "election-safety"),
        (leader(3, 2, &[2]), "leader-completeness"),
        (View { commit: 1, ..follower(3, 2, &[2]) }, "committed-immutable"),
        (View { commit: 2, ..leader(1, 1, &[1, 1]) }, "committed-durable"),
        (follower(3, 2, &[2, 1]), "log-matching"),
    ] {
        assert_eq!(violated_rule(view).as_deref(), Some(rule));
    }
}
