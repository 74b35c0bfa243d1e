//! Tests that each legal but unusual behaviour that an implementation can declare (`Liberties`)
//! suppresses its false alarms, and that unsafe behaviour is still detected.

use raft_core::{LogIndex, LogPosition, NodeId, Role, Term};

use super::{
    Observation, Rule,
    testkit::{Kit, Outcome, entry, hard},
};
use crate::process::{Claim, EntryId, Liberties, MessageLabel};

/// Runs the test `scenario` with the checks set to tolerate the behaviours in `liberties`,
/// and returns their verdict.
fn run_with(mut kit: Kit, liberties: Liberties, scenario: impl Fn(&mut Kit) -> Outcome) -> Outcome {
    kit.oracles = kit.oracles.with_liberties(liberties);
    scenario(&mut kit)
}

/// Asserts that the `scenario` violates `oracle` by default, and passes once `declare` has
/// declared a deviation.
#[track_caller]
fn assert_tolerated_only_with(
    kit: fn() -> Kit,
    declare: impl Fn(&mut Liberties),
    oracle: Rule,
    scenario: impl Fn(&mut Kit) -> Outcome,
) {
    let alarm = run_with(kit(), Liberties::default(), &scenario)
        .expect_err("the default rules forbid this");
    assert_eq!(alarm.rule.group(), oracle, "{}", alarm.reason);

    let mut liberties = Liberties::default();
    declare(&mut liberties);
    run_with(kit(), liberties, scenario).expect("the declared deviation allows this");
}

fn three_voters() -> Kit {
    Kit::new(3)
}

/// Makes n3 vote for n2 in term 4, and n1 win that term.
fn elect_n1_against_n3(kit: &mut Kit) -> Outcome {
    kit.vote(3, 4, 2)?;
    kit.elect(1, 4, &[2])
}

fn vote_again(kit: &mut Kit, vote: u64) -> Outcome {
    kit.view(3, |view| view.vote = Some(NodeId(vote)))?;
    kit.write(3, Some(hard(4, vote)), None, &[])
}

#[test]
fn a_leader_may_be_recorded_as_the_vote() {
    let declare = |liberties: &mut Liberties| liberties.votes_for_leader = true;
    assert_tolerated_only_with(three_voters, declare, Rule::OneVotePerTerm, |kit| {
        elect_n1_against_n3(kit)?;
        vote_again(kit, 1)
    });

    let mut liberties = Liberties::default();
    declare(&mut liberties);
    let other = run_with(three_voters(), liberties, |kit| {
        elect_n1_against_n3(kit)?;
        vote_again(kit, 3)
    });
    assert_eq!(other.unwrap_err().rule.group(), Rule::OneVotePerTerm, "n3 is not the leader");

    let early = run_with(three_voters(), liberties, |kit| {
        kit.vote(3, 4, 2)?;
        vote_again(kit, 1)
    });
    assert_eq!(early.unwrap_err().rule.group(), Rule::OneVotePerTerm, "n1 does not lead yet");
}

#[test]
fn a_vote_may_be_written_after_its_term() {
    let declare = |liberties: &mut Liberties| liberties.two_hard_writes = true;
    assert_tolerated_only_with(three_voters, declare, Rule::OneVotePerTerm, |kit| {
        kit.vote(1, 4, 2)?;
        kit.vote_in_memory(1, 5, 0)?;
        kit.write(1, Some(hard(5, 2)), None, &[])?;
        kit.write(1, Some(hard(5, 0)), None, &[])?;
        kit.view(1, |view| view.vote = Some(NodeId(3)))?;
        kit.write(1, Some(hard(5, 3)), None, &[])
    });

    let mut liberties = Liberties::default();
    declare(&mut liberties);
    let erased = run_with(three_voters(), liberties, |kit| {
        kit.vote(1, 4, 2)?;
        kit.write(1, Some(hard(4, 0)), None, &[])
    });
    assert_eq!(erased.unwrap_err().rule.group(), Rule::OneVotePerTerm, "the vote is of this term");
}

#[test]
fn the_next_index_may_fall_below_the_match_index_but_the_match_index_may_not_fall() {
    let declare = |liberties: &mut Liberties| liberties.next_is_a_guess = true;
    let set_progress = |kit: &mut Kit, matched, next| kit.peer_progress(1, 0, matched, next);
    assert_tolerated_only_with(
        || Kit::settled(3),
        declare,
        Rule::Monotone,
        |kit| set_progress(kit, 3, 2),
    );

    let mut liberties = Liberties::default();
    declare(&mut liberties);
    let fell = run_with(Kit::settled(3), liberties, |kit| {
        set_progress(kit, 3, 4)?;
        set_progress(kit, 2, 4)
    });
    assert_eq!(fell.unwrap_err().rule.group(), Rule::Monotone);
}

#[test]
fn a_vote_request_may_be_sent_after_its_term_has_a_leader() {
    let last = LogPosition::new(Term(1), LogIndex(2));
    let declare = |liberties: &mut Liberties| liberties.late_votes = true;
    let candidate = |kit: &mut Kit| {
        kit.replicate(1, 1, 2)?;
        kit.vote(1, 2, 1)
    };
    assert_tolerated_only_with(three_voters, declare, Rule::PersistBeforeSend, |kit| {
        candidate(kit)?;
        kit.elect(2, 2, &[3])?;
        kit.view(1, |view| view.role = Role::Follower)?;
        kit.log(1, 1, &[entry(2, 1)])?;
        kit.store(1)?;
        kit.send(1, 3, Claim::Candidacy(last))
    });

    let mut liberties = Liberties::default();
    declare(&mut liberties);
    let undecided = run_with(three_voters(), liberties, |kit| {
        candidate(kit)?;
        kit.send(1, 3, Claim::Candidacy(LogPosition::new(Term(1), LogIndex(3))))
    });
    assert_eq!(
        undecided.unwrap_err().rule.group(),
        Rule::PersistBeforeSend,
        "term 2 has no leader yet"
    );
}

#[test]
fn a_vote_request_may_be_sent_after_the_leader_is_recorded_as_the_vote() {
    let declare = |liberties: &mut Liberties| {
        liberties.votes_for_leader = true;
        liberties.late_votes = true;
    };
    assert_tolerated_only_with(three_voters, declare, Rule::OneVotePerTerm, |kit| {
        kit.vote(3, 4, 3)?;
        kit.elect(1, 4, &[2])?;
        vote_again(kit, 1)?;
        kit.send(3, 2, Claim::Candidacy(LogPosition::ZERO))
    });
}

#[test]
fn a_leader_that_waits_for_its_disk_may_ignore_a_later_term() {
    let mut kit = Kit::settled(3);
    let liberties = Liberties { waits_for_disk: true, ..Liberties::default() };
    kit.oracles = kit.oracles.with_liberties(liberties);
    kit.replicate(1, 1, 1).unwrap();
    kit.replicate(2, 1, 1).unwrap();

    let label = &MessageLabel::request_vote(Term(2), LogPosition::ZERO);
    kit.observe(Observation::Delivered { node: NodeId(1), from: NodeId(3), label }).unwrap();
    kit.commit(1, 4).unwrap();
}

#[test]
fn an_unpersisted_vote_may_count_if_the_voter_has_persisted_a_later_term() {
    let declare = |liberties: &mut Liberties| liberties.late_votes = true;
    let elected = |kit: &mut Kit, voter_at: u64| {
        kit.vote(1, 4, 1)?;
        kit.deliver_reply(2, 1, Claim::Vote(NodeId(1)))?;
        kit.vote(2, voter_at, 0)?;
        kit.lead_without_votes(1)
    };
    assert_tolerated_only_with(three_voters, declare, Rule::LeaderHoldsDurableQuorum, |kit| {
        elected(kit, 5)
    });

    let mut liberties = Liberties::default();
    declare(&mut liberties);
    let undecided = run_with(three_voters(), liberties, |kit| elected(kit, 4));
    let undecided = undecided.expect_err("after a crash, n2 could vote again in term 4");
    assert_eq!(undecided.rule.group(), Rule::LeaderHoldsDurableQuorum);
}

#[test]
fn only_a_restarted_leader_may_resume_its_term() {
    let restart_and_lead = |kit: &mut Kit, node| {
        kit.elect(1, 5, &[2])?;
        kit.crash(node)?;
        kit.boot(node)?;
        kit.lead(node)
    };
    let declare = |liberties: &mut Liberties| liberties.resumes_term = true;
    assert_tolerated_only_with(three_voters, declare, Rule::ElectionSafety, |kit| {
        restart_and_lead(kit, 1)
    });

    let liberties = Liberties { resumes_term: true, ..Liberties::default() };
    let other = run_with(three_voters(), liberties, |kit| restart_and_lead(kit, 2));
    assert_eq!(other.unwrap_err().rule.group(), Rule::ElectionSafety);
}

/// Lets a leader that has committed nothing in its term leave a joint configuration for `voters`.
fn leave_joint_early(kit: &mut Kit, voters: &[u64]) -> Outcome {
    let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
    kit.view(1, |view| {
        view.voters = nodes(&[1, 2]);
        view.outgoing = nodes(&[1, 3]);
    })?;
    kit.elect(1, 2, &[2, 3])?;

    kit.append(1, 2, 1)?;
    kit.view(1, |view| {
        view.configuration = LogIndex(1);
        view.voters = nodes(voters);
        view.outgoing.clear();
    })
}

#[test]
fn only_a_joint_change_that_keeps_the_newest_voters_may_precede_a_commit() {
    let declare = |liberties: &mut Liberties| liberties.joint_changes = true;
    assert_tolerated_only_with(three_voters, declare, Rule::ConfigurationSafety, |kit| {
        leave_joint_early(kit, &[1, 2])
    });

    let liberties = Liberties { joint_changes: true, ..Liberties::default() };
    let reverted = run_with(three_voters(), liberties, |kit| leave_joint_early(kit, &[1, 3]));
    assert_eq!(reverted.unwrap_err().rule.group(), Rule::ConfigurationSafety);
}

#[test]
fn a_resumed_leader_may_replace_only_an_entry_that_no_other_node_has() {
    let liberties = Liberties { resumes_term: true, ..Liberties::default() };
    let replace = |was_sent: bool| {
        run_with(Kit::settled(1), liberties, |kit| {
            kit.append(1, 1, 1)?;
            if was_sent {
                kit.append(2, 1, 1)?;
            }

            kit.crash(1)?;
            kit.boot(1)?;
            kit.lead(1)?;
            kit.log(1, 2, &[EntryId { hash: 77, ..entry(1, 2) }])
        })
    };

    replace(false).unwrap();
    assert_eq!(replace(true).unwrap_err().rule.group(), Rule::LogMatching);
}

#[test]
fn a_new_leader_may_inherit_only_what_is_committed() {
    let commit_alone = |kit: &mut Kit, index| {
        kit.elect(1, 1, &[2])?;
        kit.replicate(1, 1, 2)?;
        kit.replicate(2, 1, 2)?;
        kit.commit(1, 1)?;
        kit.elect(2, 2, &[3])?;
        kit.commit_without_acks(2, index)
    };
    let declare = |liberties: &mut Liberties| liberties.inherits_commit = true;
    assert_tolerated_only_with(three_voters, declare, Rule::OnlyVotersCount, |kit| {
        commit_alone(kit, 1)
    });

    let liberties = Liberties { inherits_commit: true, ..Liberties::default() };
    let beyond = run_with(three_voters(), liberties, |kit| commit_alone(kit, 2));
    assert_eq!(beyond.unwrap_err().rule.group(), Rule::OnlyVotersCount);
}

#[test]
fn tasks_may_send_an_acknowledgement_that_was_true_when_its_term_ended() {
    let acknowledge = |kit: &mut Kit, index| {
        kit.elect(1, 1, &[2])?;
        kit.replicate(1, 1, 2)?;
        kit.replicate(2, 1, 1)?;
        kit.vote(2, 2, 3)?;
        kit.write(2, None, Some(1), &[])?;

        let label = MessageLabel::append_reply(Term(1), Some(LogIndex(index)));
        kit.observe(Observation::Sent { node: NodeId(2), to: NodeId(1), label: &label })
    };
    let declare = |liberties: &mut Liberties| liberties.runs_tasks = true;
    assert_tolerated_only_with(three_voters, declare, Rule::PersistBeforeSend, |kit| {
        acknowledge(kit, 1)
    });

    let liberties = Liberties { runs_tasks: true, ..Liberties::default() };
    let untrue = run_with(three_voters(), liberties, |kit| acknowledge(kit, 2));
    assert_eq!(untrue.unwrap_err().rule.group(), Rule::PersistBeforeSend);
}

#[test]
fn a_late_acknowledgement_must_have_matched_the_log_of_its_leader() {
    let liberties = Liberties { runs_tasks: true, ..Liberties::default() };
    let conflicting = run_with(three_voters(), liberties, |kit| {
        kit.elect(2, 1, &[3])?;
        kit.replicate(2, 1, 1)?;
        kit.elect(1, 2, &[3])?;
        kit.replicate(1, 2, 1)?;
        kit.vote(2, 2, 2)?;
        kit.vote(2, 3, 2)?;

        let label = MessageLabel::append_reply(Term(2), Some(LogIndex(1)));
        kit.observe(Observation::Sent { node: NodeId(2), to: NodeId(1), label: &label })
    });
    assert_eq!(conflicting.unwrap_err().rule.group(), Rule::PersistBeforeSend);
}
