//! Tests of leadership transfer (thesis §3.10).
//!
//! The tests use the default options, so a transfer must work with both Pre-Vote and check-quorum
//! enabled.

use raft_cluster::Random;
use raft_core::{
    Configuration, ConfigurationParts, Input, LogIndex, Message, NodeId, OperationFailure,
    OperationTicket, Options, ProposeError, ReadError, ReadFailure, Rejected, RequestVote, Role,
    Term, TimeoutNow, TransferError, TransferRefusal, TransferRefused, TransferRequest,
    UnknownReason,
};

use crate::{membership::changes::remove, rig::*};

/// Returns a group of `n` nodes with default options in which n1 leads term 1, all followers have
/// replied, and no message is in flight.
fn idle_group(n: u64) -> Rig {
    let mut rig = Rig::with(n, Options::default());
    rig.elect(1);
    rig.run(60 * MS);
    rig.lose_all();
    rig
}

fn to(node: u64) -> TransferRequest {
    TransferRequest { to: Some(NodeId(node)), replace: false }
}

/// Requests a leadership transfer at node `id` and executes the resulting outputs.
fn hand_over(
    rig: &mut Rig,
    id: u64,
    request: TransferRequest,
) -> Result<OperationTicket, TransferError> {
    let now = rig.now;
    let result = rig.at(id).node.transfer(now, request);
    rig.drain(id);
    result
}

fn cancel(rig: &mut Rig, id: u64) -> Result<(), TransferError> {
    let now = rig.now;
    let result = rig.at(id).node.cancel_transfer(now);
    rig.drain(id);
    result
}

fn set_eligibility(rig: &mut Rig, id: u64, priority: u8, can_lead: bool) {
    rig.step(id, Input::SetEligibility { priority, can_lead }).unwrap();
}

fn is_timeout_now(envelope: &raft_core::Envelope) -> bool {
    matches!(envelope.message, Message::TimeoutNow(_))
}

/// Removes the in-flight `TimeoutNow` messages from the network and returns them.
fn take_timeout_nows(rig: &mut Rig) -> Vec<raft_core::Envelope> {
    rig.take(is_timeout_now)
}

fn unknown() -> Result<LogIndex, OperationFailure> {
    Err(OperationFailure::Unknown(UnknownReason::LeadershipLost))
}

/// Builds a vote request from an up-to-date candidate whose campaign may be authorised by the
/// leader of the term `authorised_by`.
fn vote_request(authorised_by: Option<Term>) -> Message {
    Message::RequestVote(RequestVote { last: at(1, 1), authorised_by })
}

/// Tests a rule from §3.10 of the Raft thesis.
#[test]
fn a_leader_rejects_requests_during_a_transfer() {
    // Requests are rejected as soon as the transfer starts, even before `TimeoutNow` is sent.
    let mut rig = idle_group(3);
    rig.crash(2, 0);
    rig.propose(1, "before");
    hand_over(&mut rig, 1, to(2)).unwrap();
    assert_eq!(take_timeout_nows(&mut rig).len(), 0, "the target is behind");

    let now = rig.now;
    let node = &mut rig.at(1).node;
    let to = NodeId(2);
    assert_eq!(node.propose(now, "x".into()), Err(ProposeError::Transferring { to: Some(to) }));
    assert_eq!(node.read(now), Err(ReadError::Transferring { to: Some(to) }));

    rig.deliver_all();
    assert_eq!(rig.commit(1), 2, "replication goes on");
    rig.tick(1);
    assert!(rig.sent_by(1).iter().any(is_append), "and so do heartbeats");
}

/// Tests a rule from §3.10 of the Raft thesis.
#[test]
fn a_transfer_succeeds_when_the_target_is_seen_leading() {
    let mut rig = idle_group(3);
    let ticket = hand_over(&mut rig, 1, to(2)).unwrap();
    rig.deliver(is_timeout_now);
    rig.deliver(is_request);
    assert_eq!(rig.election_state(1), follower_in_term(2).voted_for(2));
    assert_eq!(rig.at(1).operations, [], "a higher term is not success yet");

    rig.deliver_all();
    assert_eq!(rig.node(2).role(), Role::Leader);
    assert_eq!(rig.at(1).operations, [(ticket, Ok(LogIndex(2)))], "the target's first entry");

    rig.run(500 * MS);
    assert_eq!(rig.at(1).operations.len(), 1, "the transfer completes only once");
}

/// Tests a rule from §3.10 of the Raft thesis.
#[test]
fn a_transfer_that_takes_too_long_is_aborted() {
    let mut rig = idle_group(3);
    rig.crash(2, 0);
    let start = rig.now;
    let ticket = hand_over(&mut rig, 1, to(2)).unwrap();

    rig.run(rig.options.transfer_timeout_ns - 1);
    assert_eq!(rig.at(1).operations, []);

    rig.run(1);
    assert_eq!(rig.at(1).operations, [(ticket, Err(OperationFailure::TimedOut))]);
    assert_eq!(rig.now.since(start), rig.options.transfer_timeout_ns);
    assert_eq!(rig.election_state(1), leader_in_term(1).voted_for(1));

    rig.propose(1, "served again");
    rig.read(1);
    rig.deliver_all();
    assert_eq!(rig.commit(1), 2);
    assert_eq!(rig.at(1).ready.len(), 1);
}

/// Tests a rule from §3.10 of the Raft thesis.
#[test]
fn a_late_timeout_now_does_no_harm() {
    // If the target has learned that the transfer was aborted, a late `TimeoutNow` starts no
    // election. Otherwise it starts at most one.
    for knows_of_abort in [true, false] {
        let mut rig = idle_group(3);
        hand_over(&mut rig, 1, to(2)).unwrap();
        let late = take_timeout_nows(&mut rig);

        while rig.at(1).operations.is_empty() {
            rig.tick(1);
            take_timeout_nows(&mut rig);
            if knows_of_abort {
                rig.deliver_all();
            } else {
                rig.deliver_among(&[1, 3]);
            }
        }
        if knows_of_abort {
            rig.deliver_all();
        }

        let result = rig.receive(late[0].clone());
        rig.run(1_000 * MS);
        let term = rig.election_state(1).term;
        if knows_of_abort {
            assert_eq!(result, Err(Rejected::Stale));
            assert_eq!(term, 1);
        } else {
            assert!(term <= 2, "one election at most: {term}");
        }

        assert_eq!(rig.leader_ids().len(), 1);
    }
}

/// Tests a rule from §3.10 of the Raft thesis.
#[test]
fn a_transfer_to_an_unsuitable_target_is_rejected() {
    // Each reason has its own error, and a rejected request changes nothing.
    let mut rig = Rig::with(5, Options::default());
    let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
    rig.voters = Configuration::from_parts(ConfigurationParts {
        voters: nodes(&[1, 2, 3]),
        learners: nodes(&[4]),
        witnesses: nodes(&[3]),
        ..ConfigurationParts::default()
    })
    .unwrap();
    for id in rig.ids() {
        rig.restart(id);
    }

    assert_eq!(hand_over(&mut rig, 1, to(2)), Err(TransferError::NotLeader { hint: None }));
    assert_eq!(rig.step(1, Input::CancelTransfer), Err(Rejected::NotLeader));

    rig.expire(1);
    rig.deliver_all();
    assert_eq!(rig.node(1).role(), Role::Leader);
    rig.run(60 * MS);

    let mut before = rig.node(1).status();
    assert_eq!(hand_over(&mut rig, 1, to(5)), Err(TransferError::NotMember));
    assert_eq!(hand_over(&mut rig, 1, to(9)), Err(TransferError::NotMember));
    assert_eq!(hand_over(&mut rig, 1, to(4)), Err(TransferError::TargetIsLearner));
    assert_eq!(hand_over(&mut rig, 1, to(3)), Err(TransferError::TargetIsWitness));
    assert_eq!(cancel(&mut rig, 1), Err(TransferError::NoTransfer));
    assert_eq!(rig.step(1, Input::TransferLeader(to(4))), Err(Rejected::TransferRefused));

    let mut after = rig.node(1).status();
    before.rejections.clear();
    after.rejections.clear();
    before.now = after.now;
    before.lease = after.lease;
    assert_eq!(before, after);

    let hint = Some(NodeId(1));
    assert_eq!(hand_over(&mut rig, 2, to(2)), Err(TransferError::NotLeader { hint }));

    rig.crash(2, 0);
    for _ in 0..12 {
        rig.tick(1);
        rig.deliver_all();
    }
    assert_eq!(hand_over(&mut rig, 1, to(2)), Err(TransferError::TargetUnresponsive));
    assert_eq!(
        hand_over(&mut rig, 1, TransferRequest::default()),
        Err(TransferError::NoCandidate),
        "a witness and a learner are left"
    );

    rig.step(1, Input::Shutdown).unwrap();
    assert_eq!(hand_over(&mut rig, 1, to(2)), Err(TransferError::Halted));
    assert_eq!(cancel(&mut rig, 1), Err(TransferError::Halted));
}

/// Tests a rule from §3.10 of the Raft thesis. The scenario comes from another Raft implementation:
/// WARaft.
#[test]
fn a_target_that_is_far_behind_is_not_chosen() {
    // The target can lag in its log or in its state machine (WARaft 997740f).
    let mut rig = Rig::with(3, with(|o| o.ready_lag_max = 2));
    rig.elect(1);
    rig.run(60 * MS);
    rig.at(2).slow_apply = true;
    for payload in ["a", "b", "c"] {
        rig.propose(1, payload);
    }
    rig.run(60 * MS);
    assert_eq!(rig.progress(1, 2).matched, 4);

    assert_eq!(hand_over(&mut rig, 1, to(2)), Err(TransferError::TargetLagging { behind: 3 }));
    hand_over(&mut rig, 1, TransferRequest::default()).unwrap();
    assert_eq!(rig.node(1).transfer_status().unwrap().to, NodeId(3), "only n3 is ready");
}

/// Tests a rule from §3.10 of the Raft thesis.
#[test]
fn an_ineligible_target_refuses_the_transfer() {
    // After the target rejects the transfer, the old leader immediately accepts requests again.
    for (priority, can_lead) in [(10, false), (0, true)] {
        let mut rig = idle_group(3);
        set_eligibility(&mut rig, 2, priority, can_lead);
        let ticket = hand_over(&mut rig, 1, to(2)).unwrap();
        rig.deliver_all();
        let refused = OperationFailure::Refused(TransferRefusal::Ineligible);
        assert_eq!(rig.at(1).operations, [(ticket, Err(refused))]);

        rig.propose(1, "served again");
        rig.deliver_all();
        assert_eq!(rig.node(2).role(), Role::Follower);
        assert_eq!(rig.election_state(1).term, 1);
        assert_eq!(rig.commit(1), 2);
    }
}

#[test]
fn a_target_refuses_a_timeout_now_that_does_not_match_its_log() {
    // If the target's log does not end where `TimeoutNow` says, the message is outdated and is
    // rejected. A duplicate is rejected again, in case the first reply was lost.
    let mut rig = idle_group(3);
    let request = TimeoutNow { transfer: 3, last: at(1, 7) };
    let refusal = TransferRefused { transfer: 3, reason: TransferRefusal::LogDiffers };
    for _ in 0..2 {
        rig.forge(1, 2, 1, Message::TimeoutNow(request)).unwrap();
        assert_eq!(rig.only_reply(2), Message::TransferRefused(refusal));
    }

    let older = TimeoutNow { transfer: 2, last: at(1, 1) };
    assert_eq!(rig.forge(1, 2, 1, Message::TimeoutNow(older)), Err(Rejected::Stale));
    assert_eq!(rig.election_state(2), follower_in_term(1).voted_for(1));
    assert_eq!(rig.net.len(), 0);
}

#[test]
fn only_the_leader_of_the_present_term_can_make_a_follower_campaign() {
    let mut rig = idle_group(3);
    let request = Message::TimeoutNow(TimeoutNow { transfer: 1, last: at(1, 1) });
    assert_eq!(rig.forge(3, 2, 1, request.clone()), Err(Rejected::Malformed), "n1 leads term 1");
    assert_eq!(rig.forge(3, 2, 0, request.clone()), Err(Rejected::Malformed));

    rig.forge(2, 3, 2, append((1, 1), &[2], 1, 1)).unwrap();
    rig.lose_all();
    assert_eq!(rig.forge(1, 3, 1, request.clone()), Err(Rejected::Stale), "n3 is in term 2");
    assert_eq!(rig.forge(2, 1, 1, request), Err(Rejected::Malformed), "n1 leads itself");
    let none = Message::TimeoutNow(TimeoutNow { transfer: 0, last: at(1, 1) });
    assert_eq!(rig.forge(1, 2, 1, none), Err(Rejected::Malformed));
}

#[test]
fn a_lost_timeout_now_is_sent_again() {
    let mut rig = idle_group(3);
    let ticket = hand_over(&mut rig, 1, to(2)).unwrap();
    assert_eq!(take_timeout_nows(&mut rig).len(), 1);

    rig.tick(1);
    assert_eq!(take_timeout_nows(&mut rig).len(), 1, "with the next heartbeat");
    rig.step(1, Input::Tick).unwrap();
    assert_eq!(take_timeout_nows(&mut rig).len(), 0, "and not with every step");

    rig.tick(1);
    rig.deliver_all();
    assert_eq!(rig.election_state(2), leader_in_term(2).voted_for(2));
    assert_eq!(rig.at(1).operations, [(ticket, Ok(LogIndex(2)))]);
}

#[test]
fn a_transfer_cannot_be_cancelled_after_timeout_now_is_sent() {
    let mut rig = idle_group(3);
    hand_over(&mut rig, 1, to(2)).unwrap();
    assert_eq!(take_timeout_nows(&mut rig).len(), 1);
    assert_eq!(cancel(&mut rig, 1), Err(TransferError::TooLate));
    assert_eq!(rig.step(1, Input::CancelTransfer), Err(Rejected::TransferRefused));
    assert_eq!(rig.at(1).operations, []);
}

#[test]
fn a_second_transfer_replaces_the_first_only_if_asked_to() {
    // RaftedValue replaces a running transfer and WARaft rejects the new one. Here the caller
    // chooses.
    let mut rig = idle_group(3);
    rig.crash(2, 0);
    rig.propose(1, "x");
    rig.deliver_all();

    let first = hand_over(&mut rig, 1, to(2)).unwrap();
    let busy = Err(TransferError::TransferInProgress { to: NodeId(2) });
    assert_eq!(hand_over(&mut rig, 1, to(3)), busy);
    assert_eq!(hand_over(&mut rig, 1, TransferRequest::default()), busy);

    let second = hand_over(&mut rig, 1, TransferRequest { replace: true, ..to(3) }).unwrap();
    rig.deliver_all();
    assert_eq!(rig.node(3).role(), Role::Leader);
    let cancelled = Err(OperationFailure::Cancelled);
    assert_eq!(rig.at(1).operations, [(first, cancelled), (second, Ok(LogIndex(3)))]);
}

#[test]
fn the_best_target_is_the_most_caught_up_one() {
    let mut rig = idle_group(5);
    for payload in ["a", "b"] {
        rig.propose(1, payload);
        rig.deliver(|e| e.to.0 == 4);
        rig.deliver(|e| e.to.0 == 1);
        rig.lose_all();
    }

    hand_over(&mut rig, 1, TransferRequest::default()).unwrap();
    let status = rig.node(1).transfer_status().unwrap();
    assert_eq!(status.to, NodeId(4));
    assert!(status.told);
    assert_eq!(rig.node(1).status().transfer, Some(status));
}

#[test]
fn the_best_of_equally_caught_up_targets_has_the_lowest_id() {
    let mut rig = idle_group(5);
    hand_over(&mut rig, 1, TransferRequest::default()).unwrap();
    assert_eq!(rig.node(1).transfer_status().unwrap().to, NodeId(2));
}

#[test]
fn a_transfer_has_an_unknown_outcome_if_another_node_becomes_leader() {
    // The transfer ends when the leader loses leadership, and is not resumed afterwards.
    let mut rig = idle_group(3);
    let ticket = hand_over(&mut rig, 1, to(2)).unwrap();
    rig.lose_all();
    rig.forge(3, 1, 2, append((1, 1), &[2], 1, 1)).unwrap();
    assert_eq!(rig.at(1).operations, [(ticket, unknown())]);

    rig.lose_all();
    rig.forge(2, 1, 1, matched(1, 1)).unwrap_err();
    assert_eq!(take_timeout_nows(&mut rig).len(), 0);
}

#[test]
fn a_transfer_has_an_unknown_outcome_if_no_new_leader_is_seen() {
    let mut rig = idle_group(3);
    let ticket = hand_over(&mut rig, 1, to(2)).unwrap();
    rig.forge(3, 1, 5, vote(false)).unwrap();
    rig.lose_all();
    assert_eq!(rig.at(1).operations, []);

    rig.advance_clock(rig.options.transfer_timeout_ns);
    rig.step(1, Input::Tick).unwrap();
    assert_eq!(rig.at(1).operations, [(ticket, unknown())]);
}

#[test]
fn a_transfer_has_an_unknown_outcome_after_a_shutdown() {
    let mut rig = idle_group(3);
    let ticket = hand_over(&mut rig, 1, to(2)).unwrap();
    rig.step(1, Input::Shutdown).unwrap();
    let shutdown = Err(OperationFailure::Unknown(UnknownReason::Shutdown));
    assert_eq!(rig.at(1).operations, [(ticket, shutdown)]);
}

/// The scenario comes from another Raft implementation: raft-rs #221.
#[test]
fn a_transfer_is_rejected_until_the_configuration_is_committed() {
    let mut rig = idle_group(4);
    rig.begin_change(1, remove(4));
    for request in [to(2), TransferRequest::default(), TransferRequest { replace: true, ..to(3) }] {
        assert_eq!(hand_over(&mut rig, 1, request), Err(TransferError::ChangeInProgress));
    }

    rig.run(60 * MS);
    assert!(hand_over(&mut rig, 1, to(2)).is_ok());
}

/// The scenario comes from another Raft implementation: openraft #1749.
#[test]
fn reads_that_wait_fail_when_a_transfer_begins() {
    // The leader also starts no confirmation round for the failed reads (see openraft #1749).
    let mut rig = idle_group(3);
    let read = rig.read(1);
    rig.lose_all();
    rig.tick(1);
    let rounds_before = as_append(&rig.sent_by(1).remove(0).message).round;

    hand_over(&mut rig, 1, to(2)).unwrap();
    let transferring = ReadFailure::Transferring { to: NodeId(2) };
    assert_eq!(rig.at(1).failed_reads, [(read, transferring)]);
    for _ in 0..10 {
        assert_eq!(rig.step(1, Input::Read), Err(Rejected::Transferring));
    }

    rig.tick(1);
    let sent = rig.sent_by(1);
    let round = as_append(&sent.iter().find(|e| is_append(e)).unwrap().message).round;
    assert_eq!(round, rounds_before + 1, "only the heartbeat starts a round");
}

#[test]
fn voters_disregard_a_live_leader_only_for_the_campaign_that_it_authorised() {
    // The request must be authorised by the leader of the voter's current term, and must be for the
    // next term.
    let try_vote = |term: u64, by: Option<u64>| {
        let mut rig = idle_group(3);
        rig.tick(1);
        rig.deliver_all();
        rig.forge(2, 3, term, vote_request(by.map(Term)))
    };

    assert!(try_vote(2, Some(1)).is_ok());
    assert_eq!(try_vote(2, None), Err(Rejected::LeaderAlive));
    assert_eq!(try_vote(3, Some(2)), Err(Rejected::LeaderAlive), "the voter is in term 1");
    assert_eq!(try_vote(3, Some(1)), Err(Rejected::Malformed), "for one campaign only");
    assert_eq!(try_vote(2, Some(2)), Err(Rejected::Malformed));
}

#[test]
fn a_leader_votes_in_the_campaign_that_it_authorised() {
    let mut rig = idle_group(3);
    rig.forge(2, 1, 2, vote_request(Some(Term(1)))).unwrap();
    assert_eq!(rig.election_state(1), follower_in_term(2).voted_for(2));
}

#[test]
fn an_authorised_campaign_overrides_a_persisted_vote_promise() {
    let mut rig = idle_group(3);
    rig.crash(3, 0);
    rig.restart(3);
    assert_eq!(rig.forge(2, 3, 2, vote_request(None)), Err(Rejected::LeaderAlive));
    rig.forge(2, 3, 2, vote_request(Some(Term(1)))).unwrap();
    assert_eq!(rig.election_state(3), follower_in_term(2).voted_for(2));
}

#[test]
fn the_authorisation_of_a_campaign_lasts_for_one_term() {
    let mut rig = idle_group(5);
    hand_over(&mut rig, 1, to(2)).unwrap();
    rig.deliver(is_timeout_now);

    let mut seen = Vec::new();
    let mut record_requests = |rig: &mut Rig| {
        for envelope in rig.sent_by(2) {
            if let Message::RequestVote(request) = envelope.message {
                seen.push((envelope.term.0, request.authorised_by));
            }
        }
        rig.lose_all();
    };
    for _ in 0..8 {
        record_requests(&mut rig);
        rig.tick(2);
    }

    // The next election of n2 starts with Pre-Vote, so grant its pre-votes.
    for _ in 0..20 {
        let sent = rig.take(|e| e.from.0 == 2);
        for envelope in sent {
            match envelope.message {
                Message::PreVote(request) => {
                    let _late = rig.forge(envelope.to.0, 2, 0, pre_vote_reply(request.round, true));
                }
                _ => rig.net.push(envelope),
            }
        }
        record_requests(&mut rig);
        rig.tick(2);
    }

    assert!(seen.iter().filter(|(term, _)| *term == 2).count() > 4, "no retry: {seen:?}");
    assert!(seen.iter().all(|(term, by)| (*term == 2) == (*by == Some(Term(1)))), "{seen:?}");
    assert!(seen.iter().any(|(term, _)| *term > 2));
}

#[test]
fn a_restarted_target_campaigns_despite_its_vote_promise() {
    // This is the sequence of a rolling restart: restart the followers, then transfer leadership to
    // one of them.
    let mut rig = idle_group(3);
    rig.crash(2, 0);
    rig.restart(2);
    rig.tick(1);
    rig.deliver_all();

    hand_over(&mut rig, 1, to(2)).unwrap();
    rig.deliver_all();
    assert_eq!(rig.election_state(2), leader_in_term(2).voted_for(2));
}

#[test]
fn transfers_in_every_order_of_loss_and_delay_leave_one_leader() {
    transfer_under_faults(10);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn transfers_under_faults_leave_one_leader_with_many_seeds() {
    transfer_under_faults(60);
}

fn transfer_under_faults(seeds: u64) {
    // Messages are randomly lost, delayed or duplicated. Each transfer must complete exactly once,
    // and the group must keep making progress.
    for seed in 1..=seeds {
        let mut rig = idle_group(3);
        let mut random = Random::new(seed);
        let mut started = [0_u64; 4];
        let mut held = Vec::new();

        for _ in 0..120 {
            rig.advance_clock(random.below(12) * MS);
            for id in rig.ids() {
                rig.step(id, Input::Tick).unwrap();
            }

            if random.below(6) == 0 {
                let target = to(1 + random.below(3));
                for id in rig.ids() {
                    let replace = random.below(2) == 0;
                    let request = TransferRequest { replace, ..target };
                    started[id as usize] += u64::from(hand_over(&mut rig, id, request).is_ok());
                }
            }

            for envelope in rig.take(|_| true) {
                match random.below(8) {
                    0 => {}
                    1 => held.push(envelope),
                    2 => {
                        let _refused = rig.receive(envelope.clone());
                        held.push(envelope);
                    }
                    _ => {
                        let _refused = rig.receive(envelope);
                    }
                }
            }
            if random.below(3) == 0 && !held.is_empty() {
                let envelope = held.remove(random.below(held.len() as u64) as usize);
                let _refused = rig.receive(envelope);
            }
        }

        rig.run(3_000 * MS);
        let leaders = rig.leader_ids();
        assert_eq!(leaders.len(), 1, "seed {seed}");

        rig.propose(leaders[0], "x");
        rig.run(100 * MS);
        assert!(rig.ids().iter().all(|id| rig.commit(*id) == rig.commit(leaders[0])));

        for id in rig.ids() {
            let ended: Vec<_> = rig.at(id).operations.iter().map(|(ticket, _)| ticket.0).collect();
            let mut distinct = ended.clone();
            distinct.sort_unstable();
            distinct.dedup();
            assert_eq!(distinct.len(), ended.len(), "seed {seed}: a transfer completed twice");
            assert_eq!(ended.len() as u64, started[id as usize], "seed {seed}");
        }
    }
}
