//! Tests that each legal but unusual behaviour that an implementation can declare (`Liberties`)
//! suppresses exactly one false alarm, and that unsafe behaviour is still detected.

use raft_core::{LogIndex, LogPosition, NodeId, Role, Term};

use super::{
    Observation, OracleId,
    testkit::{Kit, Seen, entry, hard},
};
use crate::process::{Claim, EntryId, Liberties, MessageLabel};

/// Runs the test scenario `story` with the checks set to tolerate the behaviours in `liberties`,
/// and returns their verdict.
fn free(mut kit: Kit, liberties: Liberties, story: impl Fn(&mut Kit) -> Seen) -> Seen {
    kit.oracles = kit.oracles.with_liberties(liberties);
    story(&mut kit)
}

/// Asserts that the scenario `story` violates `oracle` by default, and passes once `take` has
/// declared a deviation.
#[track_caller]
fn ends_alarm(
    kit: fn() -> Kit,
    take: impl Fn(&mut Liberties),
    oracle: OracleId,
    story: impl Fn(&mut Kit) -> Seen,
) {
    let alarm = free(kit(), Liberties::default(), &story).expect_err("it is an alarm for others");
    assert_eq!(alarm.oracle, oracle, "{}", alarm.reason);
    let mut liberties = Liberties::default();
    take(&mut liberties);
    free(kit(), liberties, story).expect("none is left");
}

fn three() -> Kit {
    Kit::new(3)
}

/// Makes n3 vote for n2 in term 4, and n1 win that term.
fn decided(kit: &mut Kit) -> Seen {
    kit.vote(3, 4, 2)?;
    kit.elect(1, 4, &[2])
}

fn vote_again(kit: &mut Kit, vote: u64) -> Seen {
    kit.view(3, |v| v.vote = Some(NodeId(vote)))?;
    kit.write(3, Some(hard(4, vote)), None, &[])
}

#[test]
fn a_leader_may_be_recorded_as_the_vote() {
    let take = |liberties: &mut Liberties| liberties.votes_for_leader = true;
    ends_alarm(three, take, OracleId::OneVotePerTerm, |kit| {
        decided(kit)?;
        vote_again(kit, 1)
    });
    let mut liberties = Liberties::default();
    take(&mut liberties);
    let other = free(three(), liberties, |kit| {
        decided(kit)?;
        vote_again(kit, 3)
    });
    assert_eq!(other.unwrap_err().oracle, OracleId::OneVotePerTerm, "n3 leads nothing");
    let early = free(three(), liberties, |kit| {
        kit.vote(3, 4, 2)?;
        vote_again(kit, 1)
    });
    assert_eq!(early.unwrap_err().oracle, OracleId::OneVotePerTerm, "n1 does not lead yet");
}

#[test]
fn a_vote_may_be_written_after_its_term() {
    let take = |liberties: &mut Liberties| liberties.two_hard_writes = true;
    ends_alarm(three, take, OracleId::OneVotePerTerm, |kit| {
        kit.vote(1, 4, 2)?;
        kit.view(1, |v| (v.term, v.vote) = (Term(5), None))?;
        kit.write(1, Some(hard(5, 2)), None, &[])?;
        kit.write(1, Some(hard(5, 0)), None, &[])?;
        kit.view(1, |v| v.vote = Some(NodeId(3)))?;
        kit.write(1, Some(hard(5, 3)), None, &[])
    });
    let mut liberties = Liberties::default();
    take(&mut liberties);
    let erased = free(three(), liberties, |kit| {
        kit.vote(1, 4, 2)?;
        kit.write(1, Some(hard(4, 0)), None, &[])
    });
    assert_eq!(erased.unwrap_err().oracle, OracleId::OneVotePerTerm, "it is of this very term");
}

#[test]
fn a_next_index_may_be_a_guess_and_a_match_may_not() {
    let take = |liberties: &mut Liberties| liberties.next_is_a_guess = true;
    let known = |kit: &mut Kit, matched: u64, next: u64| {
        kit.view(1, |v| {
            (v.peers[0].matched, v.peers[0].next) = (LogIndex(matched), LogIndex(next));
        })
    };
    ends_alarm(|| Kit::settled(3), take, OracleId::Monotone, |kit| known(kit, 3, 2));
    let mut liberties = Liberties::default();
    take(&mut liberties);
    let fell = free(Kit::settled(3), liberties, |kit| {
        known(kit, 3, 4)?;
        known(kit, 2, 4)
    });
    assert_eq!(fell.unwrap_err().oracle, OracleId::Monotone);
}

#[test]
fn a_candidacy_may_leave_when_its_term_is_decided() {
    let last = LogPosition::new(Term(1), LogIndex(2));
    let take = |liberties: &mut Liberties| liberties.late_votes = true;
    let candidate = |kit: &mut Kit| {
        kit.replicate(1, 1, 2)?;
        kit.vote(1, 2, 1)
    };
    ends_alarm(three, take, OracleId::PersistBeforeSend, |kit| {
        candidate(kit)?;
        kit.elect(2, 2, &[3])?;
        kit.view(1, |v| v.role = Role::Follower)?;
        kit.log(1, 1, &[entry(2, 1)])?;
        kit.store(1)?;
        kit.send(1, 3, Claim::Candidacy(last))
    });
    let mut liberties = Liberties::default();
    take(&mut liberties);
    let open = free(three(), liberties, |kit| {
        candidate(kit)?;
        kit.send(1, 3, Claim::Candidacy(LogPosition::new(Term(1), LogIndex(3))))
    });
    assert_eq!(open.unwrap_err().oracle, OracleId::PersistBeforeSend, "nobody has won yet");
}

#[test]
fn a_candidacy_may_leave_when_its_leader_is_recorded() {
    let take = |liberties: &mut Liberties| {
        (liberties.votes_for_leader, liberties.late_votes) = (true, true);
    };
    ends_alarm(three, take, OracleId::OneVotePerTerm, |kit| {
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
    kit.see(Observation::Delivered { node: NodeId(1), from: NodeId(3), label }).unwrap();
    kit.commit(1, 4).unwrap();
}

#[test]
fn a_vote_may_count_whose_voter_is_in_a_later_term_for_good() {
    let take = |liberties: &mut Liberties| liberties.late_votes = true;
    let elected = |kit: &mut Kit, voter_at: u64| {
        kit.vote(1, 4, 1)?;
        kit.tell(2, 1, Claim::Vote(NodeId(1)))?;
        kit.vote(2, voter_at, 0)?;
        kit.lead_untold(1)
    };
    ends_alarm(three, take, OracleId::LeaderHoldsDurableQuorum, |kit| elected(kit, 5));
    let mut liberties = Liberties::default();
    take(&mut liberties);
    let open = free(three(), liberties, |kit| elected(kit, 4));
    let open = open.expect_err("after a crash it may vote for another in this very term");
    assert_eq!(open.oracle, OracleId::LeaderHoldsDurableQuorum);
}

#[test]
fn only_a_restarted_leader_may_resume_its_term() {
    let restart_and_lead = |kit: &mut Kit, node| {
        kit.elect(1, 5, &[2])?;
        kit.crash(node)?;
        kit.boot(node)?;
        kit.lead(node)
    };
    let take = |liberties: &mut Liberties| liberties.resumes_term = true;
    ends_alarm(three, take, OracleId::ElectionSafety, |kit| restart_and_lead(kit, 1));

    let liberties = Liberties { resumes_term: true, ..Liberties::default() };
    let other = free(three(), liberties, |kit| restart_and_lead(kit, 2));
    assert_eq!(other.unwrap_err().oracle, OracleId::ElectionSafety);
}

/// Lets a leader that has committed nothing in its term leave a joint configuration for `voters`.
fn leave_joint_early(kit: &mut Kit, voters: &[u64]) -> Seen {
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
    let take = |liberties: &mut Liberties| liberties.joint_changes = true;
    ends_alarm(three, take, OracleId::ConfigurationSafety, |kit| leave_joint_early(kit, &[1, 2]));

    let liberties = Liberties { joint_changes: true, ..Liberties::default() };
    let reverted = free(three(), liberties, |kit| leave_joint_early(kit, &[1, 3]));
    assert_eq!(reverted.unwrap_err().oracle, OracleId::ConfigurationSafety);
}

#[test]
fn a_resumed_leader_may_replace_only_an_entry_that_nobody_has() {
    let liberties = Liberties { resumes_term: true, ..Liberties::default() };
    let replace = |was_sent: bool| {
        free(Kit::settled(1), liberties, |kit| {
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
    assert_eq!(replace(true).unwrap_err().oracle, OracleId::LogMatching);
}

#[test]
fn a_new_leader_may_inherit_only_what_is_committed() {
    let commit_alone = |kit: &mut Kit, index| {
        kit.elect(1, 1, &[2])?;
        kit.replicate(1, 1, 2)?;
        kit.replicate(2, 1, 2)?;
        kit.commit(1, 1)?;
        kit.elect(2, 2, &[3])?;
        kit.commit_untold(2, index)
    };
    let take = |liberties: &mut Liberties| liberties.inherits_commit = true;
    ends_alarm(three, take, OracleId::OnlyVotersCount, |kit| commit_alone(kit, 1));

    let liberties = Liberties { inherits_commit: true, ..Liberties::default() };
    let beyond = free(three(), liberties, |kit| commit_alone(kit, 2));
    assert_eq!(beyond.unwrap_err().oracle, OracleId::OnlyVotersCount);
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
        kit.see(Observation::Sent { node: NodeId(2), to: NodeId(1), label: &label })
    };
    let take = |liberties: &mut Liberties| liberties.runs_tasks = true;
    ends_alarm(three, take, OracleId::PersistBeforeSend, |kit| acknowledge(kit, 1));

    let liberties = Liberties { runs_tasks: true, ..Liberties::default() };
    let untrue = free(three(), liberties, |kit| acknowledge(kit, 2));
    assert_eq!(untrue.unwrap_err().oracle, OracleId::PersistBeforeSend);
}

#[test]
fn a_late_acknowledgement_must_have_matched_the_log_of_its_leader() {
    let liberties = Liberties { runs_tasks: true, ..Liberties::default() };
    let conflicting = free(three(), liberties, |kit| {
        kit.elect(2, 1, &[3])?;
        kit.replicate(2, 1, 1)?;
        kit.elect(1, 2, &[3])?;
        kit.replicate(1, 2, 1)?;
        kit.vote(2, 2, 2)?;
        kit.vote(2, 3, 2)?;

        let label = MessageLabel::append_reply(Term(2), Some(LogIndex(1)));
        kit.see(Observation::Sent { node: NodeId(2), to: NodeId(1), label: &label })
    });
    assert_eq!(conflicting.unwrap_err().oracle, OracleId::PersistBeforeSend);
}
