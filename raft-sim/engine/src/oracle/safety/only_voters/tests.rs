//! Tests the `only-voters-count` oracle with each way of counting an invalid or missing reply, and
//! with valid behaviour.

use raft_core::{LogIndex, NodeId, Term};

use crate::{
    oracle::{
        Observation,
        Rule::OnlyVotersCount,
        testkit::{ALL, Kit},
    },
    process::{Claim, MessageKind, MessageLabel},
};

/// Returns a cluster in which all three nodes have persisted a vote for n1 in term 1, but no vote
/// has been delivered.
fn voted() -> Kit {
    let mut kit = Kit::new(3);
    for voter in [1, 2, 3] {
        kit.vote(voter, 1, 1).unwrap();
    }
    kit
}

/// Returns a cluster in which n1 leads term 1 and all three nodes have stored two entries.
fn stored() -> Kit {
    let mut kit = voted();
    kit.lead(1).unwrap();
    for node in [1, 2, 3] {
        kit.replicate(node, 1, 2).unwrap();
    }
    kit
}

#[test]
fn votes_that_never_arrived_do_not_count() {
    let mut kit = voted();
    let outcome = kit.lead_without_votes(1);
    kit.assert_violation(outcome, OnlyVotersCount, 1, "of 3 voters only n1 voted for it");
}

#[test]
fn a_delivered_vote_counts() {
    let mut kit = voted();
    kit.deliver_reply(3, 1, Claim::Vote(NodeId(1))).unwrap();
    kit.lead_without_votes(1).unwrap();
    assert_eq!(kit.checks(OnlyVotersCount), 1);
}

#[test]
fn a_vote_of_an_earlier_term_does_not_count() {
    let mut kit = voted();
    kit.deliver_reply(2, 1, Claim::Vote(NodeId(1))).unwrap();
    for voter in [1, 2, 3] {
        kit.vote(voter, 2, 1).unwrap();
    }
    let outcome = kit.lead_without_votes(1);
    kit.assert_violation(outcome, OnlyVotersCount, 1, "leads term 2, but");
}

#[test]
fn a_vote_that_arrived_before_a_restart_does_not_count() {
    let mut kit = voted();
    kit.deliver_reply(2, 1, Claim::Vote(NodeId(1))).unwrap();
    kit.crash(1).unwrap();
    kit.boot(1).unwrap();
    let outcome = kit.lead_without_votes(1);
    kit.assert_violation(outcome, OnlyVotersCount, 1, "only n1 voted for it");
}

#[test]
fn the_vote_of_a_non_voter_does_not_count() {
    let mut kit = voted();
    kit.deliver_reply(2, 1, Claim::Vote(NodeId(1))).unwrap();
    kit.view(1, |view| {
        view.voters = vec![NodeId(1), NodeId(3), NodeId(9)];
        view.configuration = LogIndex(1);
    })
    .unwrap();
    for voter in [1, 3] {
        assert_eq!(kit.node(voter).view.term, Term(1), "the term of n{voter}");
    }

    let outcome = kit.lead_without_votes(1);
    kit.assert_violation(
        outcome,
        OnlyVotersCount,
        1,
        "only n1 voted for it; n2 also replied, but does not count",
    );
}

#[test]
fn a_joint_configuration_needs_a_majority_of_both_voter_sets() {
    let mut kit = stored();
    kit.view(1, |view| {
        view.voters = vec![NodeId(1), NodeId(2), NodeId(3)];
        view.outgoing = vec![NodeId(1), NodeId(3)];
    })
    .unwrap();
    // Run a separate step, so that the commit is checked only against the new configuration.
    kit.view(1, |view| view.applied = LogIndex(0)).unwrap();
    settle(&mut kit);

    kit.deliver_reply(2, 1, Claim::Match(LogIndex(2))).unwrap();
    let outcome = kit.commit_without_acks(1, 2);
    kit.assert_violation(
        outcome,
        OnlyVotersCount,
        1,
        "of 3 voters only n1, n2 acknowledged that index",
    );
}

/// Reports a step of n1 that does not change its configuration.
fn settle(kit: &mut Kit) {
    let view = kit.node(1).view.clone();
    let changed = crate::process::Changed::APPLIED;
    let node = NodeId(1);
    kit.observe(Observation::View { node, boot: 1, changed, before: &view, after: &view }).unwrap();
}

#[test]
fn stored_but_unacknowledged_entries_do_not_commit() {
    let mut kit = stored();
    let outcome = kit.commit_without_acks(1, 2);
    kit.assert_violation(
        outcome,
        OnlyVotersCount,
        1,
        "of 3 voters only n1 acknowledged that index",
    );
}

#[test]
fn one_acknowledgement_of_the_index_completes_a_majority_of_three() {
    let mut kit = stored();
    kit.deliver_reply(2, 1, Claim::Match(LogIndex(1))).unwrap();
    kit.deliver_reply(3, 1, Claim::Match(LogIndex(2))).unwrap();
    kit.commit_without_acks(1, 2).unwrap();
}

#[test]
fn an_acknowledgement_of_an_earlier_term_commits_nothing() {
    let mut kit = stored();
    let label = MessageLabel {
        claim: Claim::Match(LogIndex(2)),
        ..MessageLabel::plain(MessageKind::APPEND_REPLY, Term(0))
    };
    let late = Observation::Delivered { node: NodeId(1), from: NodeId(2), label: &label };
    kit.observe(late).unwrap();

    let outcome = kit.commit_without_acks(1, 2);
    kit.assert_violation(outcome, OnlyVotersCount, 1, "only n1 acknowledged that index");
}

#[test]
fn a_follower_that_commits_before_any_leader_is_detected() {
    let mut kit = stored();
    let outcome = kit.commit_without_acks(2, 2);
    kit.assert_violation(
        outcome,
        OnlyVotersCount,
        2,
        "as a Follower, but no leader has committed beyond 0",
    );
}

#[test]
fn a_follower_may_commit_after_its_leader() {
    let mut kit = stored();
    kit.commit(1, 2).unwrap();
    kit.commit_without_acks(2, 2).unwrap();
}

#[test]
fn a_leader_may_commit_and_step_down_in_one_step() {
    let mut kit = stored();
    kit.deliver_reply(2, 1, Claim::Match(LogIndex(2))).unwrap();
    kit.view(1, |view| {
        view.role = raft_core::Role::Follower;
        view.commit = LogIndex(2);
    })
    .unwrap();
}

#[test]
fn no_other_oracle_detects_an_unacknowledged_but_durable_commit() {
    let mut kit = Kit::with(3, ALL, &[OnlyVotersCount]);
    kit.elect(1, 1, &[2, 3]).unwrap();
    for node in [1, 2, 3] {
        kit.replicate(node, 1, 2).unwrap();
    }
    kit.commit_without_acks(1, 2).unwrap();
}

#[test]
fn an_acknowledgement_of_another_incarnation_does_not_count() {
    let acknowledge = |kit: &mut Kit, life, upto| {
        let plain = MessageLabel::plain(MessageKind::APPEND_REPLY, Term(1));
        let label = MessageLabel { claim: Claim::Match(LogIndex(upto)), life, ..plain };
        kit.observe(Observation::Delivered { node: NodeId(1), from: NodeId(2), label: &label })
            .unwrap();
    };

    let mut kit = stored();
    acknowledge(&mut kit, 1, 2);
    acknowledge(&mut kit, 2, 0);
    let outcome = kit.commit_without_acks(1, 2);
    kit.assert_violation(outcome, OnlyVotersCount, 1, "only n1 acknowledged that index");

    let mut kit = stored();
    acknowledge(&mut kit, 1, 2);
    acknowledge(&mut kit, 1, 0);
    kit.commit_without_acks(1, 2).unwrap();
}

/// Returns the cluster of [`stored`], in which entry 2 is a configuration with these `voters`.
fn stored_configuration(voters: &[u64]) -> Kit {
    let voters: Vec<NodeId> = voters.iter().copied().map(NodeId).collect();
    let entry = crate::oracle::testkit::entry(1, 2);
    let written =
        Observation::ConfigurationWritten { entry, voters: &voters, outgoing: &[], lives: &[] };

    let mut kit = stored();
    kit.observe(written).unwrap();
    kit
}

#[test]
fn a_leader_that_ignores_the_newest_configuration_in_its_log_is_detected() {
    let mut kit = stored_configuration(&[1, 2]);
    kit.deliver_reply(2, 1, Claim::Match(LogIndex(2))).unwrap();
    let outcome = kit.commit_without_acks(1, 2);
    let reason = "n1 uses the voters n1, n2, n3, but the newest configuration in its log, at 1/2, has n1, n2";
    kit.assert_violation(outcome, OnlyVotersCount, 1, reason);
}

#[test]
fn a_leader_may_commit_with_the_newest_configuration_in_its_log() {
    let mut kit = stored_configuration(&[1, 2, 3]);
    kit.commit(1, 2).unwrap();
}

#[test]
fn a_configuration_that_is_not_yet_emitted_for_writing_is_not_compared() {
    let mut kit = stored_configuration(&[1, 2]);
    kit.view(1, |view| view.configuration = LogIndex(3)).unwrap();
    kit.commit(1, 2).unwrap();
}

#[test]
fn after_a_disk_loss_only_the_old_incarnation_counts() {
    for (life, counts) in [(1, true), (2, false)] {
        let mut kit = stored();
        kit.crash(3).unwrap();
        kit.observe(Observation::DiskLost { node: NodeId(3) }).unwrap();
        let plain = MessageLabel::plain(MessageKind::APPEND_REPLY, Term(1));
        let label = &MessageLabel { claim: Claim::Match(LogIndex(2)), life, ..plain };
        kit.observe(Observation::Delivered { node: NodeId(1), from: NodeId(3), label }).unwrap();

        let outcome = kit.commit_without_acks(1, 2);
        if counts {
            outcome.unwrap();
        } else {
            kit.assert_violation(
                outcome,
                OnlyVotersCount,
                1,
                "n3 also replied, but does not count",
            );
        }
    }
}
