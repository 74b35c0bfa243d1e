//! Tests of leader leases (thesis §6.4.1) and of the vote promises on which they are based.

use raft_core::{
    AppendReply, AppendResult, CampaignError, ConfigAction, Configuration, ConfigurationParts,
    Entry, EntryKind, Envelope, Input, Instant, LogIndex, Message, NoLease, NodeId, Options,
    ReadError, ReadLevel, ReadRequest, Rejected, Role, Term, TransferRequest,
};

use crate::rig::*;

const LEASE: ReadRequest =
    ReadRequest { level: ReadLevel::Lease, min_index: LogIndex::ZERO, deadline: None };

/// Returns options with leases enabled and no allowance for clock drift, so that a lease lasts as
/// long as the vote promise.
fn leased() -> Options {
    with(|o| {
        o.lease = true;
        o.clock_error_ppm = 0;
    })
}

/// Returns a three-node group with leases in which n1 leads and no messages are in flight.
fn leased_group() -> Rig {
    let mut rig = Rig::with(3, leased());
    rig.elect(1);
    rig.run(60 * MS);
    rig.lose_all();
    rig
}

fn lease(rig: &Rig, id: u64) -> Result<Instant, NoLease> {
    rig.node(id).lease()
}

/// Builds a successful append reply for `round` that carries a vote promise of `promise_ns`
/// nanoseconds.
fn promised(matched: u64, round: u64, promise_ns: u64) -> Message {
    let result = AppendResult::Matched { matched: LogIndex(matched) };
    Message::AppendReply(AppendReply { round, result, promise_ns, ..AppendReply::default() })
}

/// Starts a heartbeat round at n1 without delivering it, and returns the round's number and start
/// time.
fn begin_round(rig: &mut Rig) -> (u64, Instant) {
    rig.tick(1);
    let sent = rig.sent_by(1);
    let append = sent.iter().find(|e| is_append(e)).expect("a heartbeat");
    (as_append(&append.message).round, rig.now)
}

#[test]
fn the_sole_remaining_voter_keeps_its_promise_to_the_outgoing_leader() {
    // Regression test: the sole remaining voter considered itself free to campaign, while the
    // outgoing leader held a lease based on that voter's promise alone.
    let mut rig = leased_group();
    let voters = vec![NodeId(2)];
    rig.begin_change(1, ConfigAction::ReplaceVoters { voters, explicit_leave: false });
    while rig.voters_at(1) != Voters::simple(&[2]) {
        rig.deliver(|_| true);
    }
    rig.deliver(|e| e.to.0 == 2);
    assert_eq!(rig.voters_at(2), Voters::simple(&[2]), "n1 does not know that n2 has this entry");

    let now = rig.now;
    let until = lease(&rig, 1).unwrap();
    let held = rig.at(2).node.campaign(now, Term(0));
    assert_eq!(held, Err(CampaignError::LeaseHeld { until: now.plus(150 * MS) }));
    assert!(until <= now.plus(150 * MS));
    assert!(matches!(rig.at(2).node.forget_leader(now), Err(CampaignError::LeaseHeld { .. })));

    // Once the change is committed, no other node relies on the promise.
    rig.deliver_all();
    assert_eq!(rig.node(1).role(), Role::Follower);
    rig.at(2).node.campaign(now, Term(0)).unwrap();
}

/// Tests a rule from §6.4.1 of the Raft thesis.
#[test]
fn a_lease_ends_exactly_at_its_bound() {
    // Expiry is checked when the read arrives, not at the next tick.
    let mut rig = leased_group();
    let (round, began) = begin_round(&mut rig);
    rig.advance_clock(30 * MS);
    rig.forge(2, 1, 1, promised(1, round, 150 * MS)).unwrap();
    let until = began.plus(150 * MS);
    assert_eq!(lease(&rig, 1), Ok(until));

    rig.now = Instant(until.0 - 1);
    rig.step(1, Input::ReadWith(LEASE)).unwrap();
    assert_eq!(rig.at(1).ready.len(), 1);
    assert_eq!(rig.at(1).freshness, [(ReadLevel::Lease, Some(0))]);
    assert_eq!(rig.sent_by(1), [], "a lease read needs no heartbeat round");

    rig.now = until;
    assert_eq!(rig.step(1, Input::ReadWith(LEASE)), Err(Rejected::LeaseUnavailable));
    let now = rig.now;
    let expired = ReadError::LeaseUnavailable(NoLease::Expired { at: until });
    assert_eq!(rig.at(1).node.read_with(now, LEASE), Err(expired));
    assert_eq!(rig.node(1).status().lease, Err(NoLease::Expired { at: until }));
}

/// Tests a rule from §6.4.1 of the Raft thesis.
#[test]
fn a_late_reply_does_not_extend_a_lease() {
    // The lease is measured from when the heartbeat was sent, not from when the reply arrived.
    let mut rig = leased_group();
    let (round, began) = begin_round(&mut rig);
    rig.advance_clock(151 * MS);
    rig.forge(2, 1, 1, promised(1, round, 150 * MS)).unwrap();
    assert_eq!(lease(&rig, 1), Err(NoLease::Expired { at: began.plus(150 * MS) }));
}

#[test]
fn a_reply_of_another_term_does_not_extend_a_lease() {
    let mut rig = leased_group();
    let (round, _) = begin_round(&mut rig);
    let before = lease(&rig, 1);
    assert_eq!(rig.forge(2, 1, 0, promised(1, round, 150 * MS)), Err(Rejected::Malformed));
    assert_eq!(lease(&rig, 1), before);
}

#[test]
fn leases_are_off_by_default() {
    let mut rig = Rig::with(3, Options::default());
    rig.elect(1);
    rig.run(60 * MS);
    assert_eq!(lease(&rig, 1), Err(NoLease::SwitchedOff));
    assert_eq!(rig.step(1, Input::ReadWith(LEASE)), Err(Rejected::LeaseUnavailable));
    assert_eq!(lease(&rig, 2), Err(NoLease::NotLeader));
    assert_eq!(rig.step(2, Input::ReadWith(LEASE)), Err(Rejected::NotLeader));

    // With leases disabled, followers send no vote promise, because an operator could make them
    // break it.
    rig.tick(1);
    rig.deliver(|e| e.from.0 == 1);
    for envelope in rig.take(|e| e.to.0 == 1) {
        assert_eq!(as_reply(&envelope.message).promise_ns, 0);
    }
}

#[test]
fn a_lease_needs_a_committed_entry_of_the_leaders_term() {
    // A reply that rejects an append carries a vote promise too, but there is no lease until an
    // entry of the leader's term commits.
    let mut rig = Rig::with(3, leased());
    rig.boot_with_log(1, 3, None, &[1, 3]);
    rig.expire(1);
    let requests = rig.take(|e| matches!(e.message, Message::PreVote(_)));
    let Message::PreVote(request) = requests[0].message else { unreachable!("just filtered") };
    rig.forge(2, 1, 3, pre_vote_reply(request.round, true)).unwrap();
    rig.forge(2, 1, 4, vote(true)).unwrap();
    rig.lose_all();

    let result = AppendResult::Refused { previous: LogIndex(2), hint: at(1, 1) };
    let reply = AppendReply { round: 1, result, promise_ns: 150 * MS, ..AppendReply::default() };
    rig.forge(2, 1, 4, Message::AppendReply(reply)).unwrap();
    assert_eq!(lease(&rig, 1), Err(NoLease::NothingCommitted));

    rig.forge(2, 1, 4, promised(3, 1, 150 * MS)).unwrap();
    assert!(lease(&rig, 1).is_ok());
}

#[test]
fn the_quorums_shortest_promise_counts_and_clock_errors_shorten_it() {
    // Only the leader applies the margin for clock drift.
    let mut rig = Rig::with(
        5,
        with(|o| {
            o.lease = true;
            o.clock_error_ppm = 100_000;
        }),
    );
    rig.elect(1);
    rig.run(400 * MS);
    rig.lose_all();

    rig.advance_clock(140 * MS);
    rig.step(1, Input::Tick).unwrap();
    let round = as_append(&rig.take(is_append)[0].message).round;
    let began = rig.now;

    rig.forge(2, 1, 1, promised(1, round, 220 * MS)).unwrap();
    assert!(lease(&rig, 1).is_err(), "two of five");
    rig.forge(3, 1, 1, promised(1, round, 110 * MS)).unwrap();
    assert_eq!(lease(&rig, 1), Ok(began.plus(90 * MS)), "110 * 0.9 / 1.1");
    rig.forge(4, 1, 1, promised(1, round, 165 * MS)).unwrap();
    assert_eq!(lease(&rig, 1), Ok(began.plus(135 * MS)), "the quorum no longer needs n3");
    rig.forge(5, 1, 1, promised(1, round, 0)).unwrap();
    assert_eq!(lease(&rig, 1), Ok(began.plus(135 * MS)), "a zero promise changes nothing");
}

#[test]
fn while_joint_both_halves_must_have_promised() {
    // Promises from learners never count.
    let mut rig = Rig::with(6, leased());
    let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
    rig.voters = Configuration::from_parts(ConfigurationParts {
        voters: nodes(&[1, 2, 3]),
        outgoing: nodes(&[1, 4, 5]),
        learners: nodes(&[6]),
        explicit_leave: true,
        ..ConfigurationParts::default()
    })
    .unwrap();
    for id in rig.ids() {
        rig.restart(id);
    }
    rig.elect(1);

    rig.lose_all();
    rig.advance_clock(150 * MS);
    rig.step(1, Input::Tick).unwrap();
    let round = as_append(&rig.take(is_append)[0].message).round;
    let began = rig.now;

    for peer in [2, 3, 6] {
        rig.forge(peer, 1, 1, promised(1, round, 150 * MS)).unwrap();
        assert!(lease(&rig, 1).is_err(), "no outgoing peer has promised");
    }
    rig.forge(4, 1, 1, promised(1, round, 120 * MS)).unwrap();
    assert_eq!(lease(&rig, 1), Ok(began.plus(120 * MS)));
}

#[test]
fn a_sole_voter_always_has_its_lease() {
    let mut rig = Rig::with(1, leased());
    rig.expire(1);
    assert_eq!(lease(&rig, 1), Ok(Instant(u64::MAX)));
    rig.step(1, Input::ReadWith(LEASE)).unwrap();
    assert_eq!(rig.at(1).ready.len(), 1);
}

/// The scenario comes from another Raft implementation: RaftedValue.
#[test]
fn replies_of_empty_disks_count_neither_for_a_lease_nor_for_check_quorum() {
    let mut rig = leased_group();
    let start = rig.now;

    while rig.node(1).role() == Role::Leader {
        assert!(rig.now.since(start) <= 400 * MS, "n1 has not stepped down in time");
        rig.tick(1);
        let sent = rig.sent_by(1);
        let round = sent.iter().filter(|e| is_append(e)).map(|e| as_append(&e.message).round).max();

        for peer in [2, 3] {
            let round = round.unwrap_or_default();
            let result = AppendResult::NeedSnapshot;
            let promise_ns = 150 * MS;
            let reply = AppendReply { round, result, promise_ns, ..AppendReply::default() };
            let _gone = rig.forge(peer, 1, 1, Message::AppendReply(reply));
        }

        if rig.now.since(start) >= 150 * MS {
            assert!(lease(&rig, 1).is_err());
        }
    }
}

/// The scenario comes from another Raft implementation: sofa-jraft #24, #26.
#[test]
fn a_clock_that_goes_back_voids_the_lease() {
    let mut rig = leased_group();
    rig.tick(1);
    rig.deliver_all();
    assert!(lease(&rig, 1).is_ok());

    let high = rig.now;
    rig.now = Instant(high.0 - 20 * MS);
    rig.step(1, Input::Tick).unwrap();
    assert_eq!(lease(&rig, 1), Err(NoLease::ClockWentBack));
    assert_eq!(rig.step(1, Input::ReadWith(LEASE)), Err(Rejected::LeaseUnavailable));

    // A round that starts while the clock is behind has no reliable start time, so it cannot earn a
    // lease.
    rig.step(1, Input::Read).unwrap();
    rig.now = high;
    rig.deliver_all();
    assert_eq!(lease(&rig, 1), Err(NoLease::NotEarned));
    assert_eq!(rig.at(1).ready.len(), 1, "a linearizable read does not depend on the clock");

    rig.tick(1);
    rig.deliver_all();
    assert!(lease(&rig, 1).is_ok(), "the next round renews the lease");
    assert!(rig.node(1).status().clock_regressions > 0);
}

#[test]
fn a_refused_input_of_an_older_time_leaves_the_lease_as_it_is() {
    // Two driver threads read the clock and then call `step` in the opposite order. The input with
    // the older time is invalid.
    let mut rig = leased_group();
    rig.tick(1);
    rig.deliver_all();
    let until = lease(&rig, 1).unwrap();

    let high = rig.now;
    let garbage = [
        Input::Receive(Box::new(envelope(9, 1, 1, vote(true)))),
        Input::Receive(Box::new(envelope(2, 1, 1, matched(99, 1)))),
        Input::Applied(LogIndex(99)),
        Input::Enable,
    ];
    for input in garbage {
        rig.now = Instant(high.0 - MS);
        rig.step(1, input).unwrap_err();
        rig.now = high;
        rig.step(1, Input::Tick).unwrap();
        assert_eq!(lease(&rig, 1), Ok(until));
        rig.step(1, Input::ReadWith(LEASE)).unwrap();
    }
    assert_eq!(rig.node(1).status().clock_regressions, 4, "rejected inputs are counted too");

    // A lease read with the older time is rejected and does invalidate the lease, so a retry cannot
    // succeed until the lease is renewed.
    rig.now = Instant(high.0 - MS);
    assert_eq!(rig.step(1, Input::ReadWith(LEASE)), Err(Rejected::LeaseUnavailable));
    rig.now = high;
    rig.step(1, Input::Tick).unwrap();
    assert_eq!(lease(&rig, 1), Err(NoLease::NotEarned));
}

/// The scenario comes from other Raft implementations: openraft #1747, etcd #12704, raft-rs #141.
#[test]
fn there_is_no_lease_while_leadership_is_handed_over() {
    let mut rig = leased_group();
    rig.tick(1);
    rig.deliver_all();
    assert!(lease(&rig, 1).is_ok());

    let request = TransferRequest { to: Some(NodeId(2)), replace: false };
    rig.step(1, Input::TransferLeader(request)).unwrap();
    assert_eq!(lease(&rig, 1), Err(NoLease::Transferring { to: NodeId(2) }));
    assert_eq!(rig.step(1, Input::ReadWith(LEASE)), Err(Rejected::Transferring));
}

/// Returns a group in which n1 has aborted a transfer to n2, and the undelivered `TimeoutNow`. n2
/// knows nothing of the transfer.
fn aborted_transfer() -> (Rig, Envelope) {
    let mut rig = leased_group();
    let request = TransferRequest { to: Some(NodeId(2)), replace: false };
    rig.step(1, Input::TransferLeader(request)).unwrap();
    let late = rig.take(|e| matches!(e.message, Message::TimeoutNow(_))).remove(0);
    while rig.node(1).transfer_status().is_some() {
        rig.tick(1);
        if rig.node(1).transfer_status().is_some() {
            rig.deliver_among(&[1, 3]);
        }
    }
    (rig, late)
}

/// The scenario comes from other Raft implementations: WARaft, openraft #1747, etcd #12704, raft-rs
/// #141.
#[test]
fn an_aborted_transfer_suspends_the_lease_until_its_target_cannot_win() {
    let (mut rig, late) = aborted_transfer();
    let alive = Err(NoLease::TransferAlive { to: NodeId(2) });
    assert_eq!(lease(&rig, 1), alive, "a majority would still elect n2");

    // The leader commits an entry after the position in `TimeoutNow`, so a majority would reject
    // the target and the lease is safe again.
    for _ in 0..20 {
        rig.tick(1);
        rig.deliver_among(&[1, 3]);
    }
    assert!(lease(&rig, 1).is_ok(), "{:?}", lease(&rig, 1));
    rig.receive(late).unwrap();
    rig.deliver_among(&[2, 3]);
    assert_eq!(rig.node(2).role(), Role::Candidate, "n3 has a longer log");
}

#[test]
fn the_target_of_an_aborted_transfer_may_win_while_the_lease_is_suspended() {
    // If the late `TimeoutNow` arrives, the target wins despite n3's vote promise. That is safe,
    // because n1 serves no lease reads.
    let (mut rig, late) = aborted_transfer();
    rig.lose_all();
    rig.receive(late).unwrap();
    rig.deliver_among(&[2, 3]);
    assert_eq!(rig.node(2).role(), Role::Leader);
    assert_eq!(rig.node(1).role(), Role::Leader);
    assert!(lease(&rig, 1).is_err());
}

#[test]
fn the_lease_returns_when_the_target_learns_of_the_abort() {
    let (mut rig, late) = aborted_transfer();

    // The target learns of the abort from the leader's next probe. The lease then returns, and the
    // late `TimeoutNow` has no effect.
    for _ in 0..40 {
        rig.tick(1);
        rig.deliver_all();
    }
    assert!(lease(&rig, 1).is_ok(), "{:?}", lease(&rig, 1));
    assert_eq!(rig.receive(late), Err(Rejected::Stale));
    assert_eq!(rig.election_state(2), follower_in_term(1).voted_for(1));
}

/// The scenario comes from another Raft implementation: WARaft.
#[test]
fn a_restart_of_the_target_does_not_revive_an_aborted_transfer() {
    // After a restart the target has forgotten that the transfer was aborted, and an old heartbeat
    // may arrive before a new one.
    let (mut rig, late) = aborted_transfer();
    let old_heartbeat = envelope(1, 2, 1, append((1, 1), &[], 1, 1));
    rig.tick(1);
    rig.deliver_all();
    assert!(lease(&rig, 1).is_ok());

    rig.crash(2, 0);
    rig.restart(2);
    rig.receive(old_heartbeat).unwrap();
    rig.receive(late).unwrap();
    assert_eq!(rig.node(2).role(), Role::Follower, "the log of n2 ends after the message's index");
}

#[test]
fn a_restart_of_the_target_does_not_revive_a_refused_transfer() {
    // A target also forgets on restart that it rejected a transfer, so the leader has no lease
    // until the log has grown.
    let mut rig = leased_group();
    rig.step(2, Input::SetEligibility { priority: 10, can_lead: false }).unwrap();
    let request = TransferRequest { to: Some(NodeId(2)), replace: false };
    rig.step(1, Input::TransferLeader(request)).unwrap();
    let duplicate = rig.take(|e| matches!(e.message, Message::TimeoutNow(_))).remove(0);
    rig.receive(duplicate.clone()).unwrap();
    rig.deliver(|e| matches!(e.message, Message::TransferRefused(_)));
    assert_eq!(rig.node(1).transfer_status(), None);
    assert_eq!(lease(&rig, 1), Err(NoLease::TransferAlive { to: NodeId(2) }));

    rig.deliver_all();
    rig.tick(1);
    rig.deliver_all();
    assert!(lease(&rig, 1).is_ok());

    rig.crash(2, 0);
    rig.restart(2);
    rig.receive(envelope(1, 2, 1, append((1, 1), &[], 1, 1))).unwrap();
    rig.receive(duplicate).unwrap();
    assert_eq!(rig.node(2).role(), Role::Follower);
}

#[test]
fn the_entry_that_aborts_a_transfer_has_no_ticket() {
    let (mut rig, _) = aborted_transfer();
    let first = rig.propose(1, "x");
    rig.run(60 * MS);

    let kinds: Vec<_> =
        rig.node(1).entries_from(LogIndex(1)).map(|(_, entry)| entry.kind).collect();
    assert_eq!(kinds, [EntryKind::SETTINGS, EntryKind::NOOP, EntryKind::COMMAND]);
    assert_eq!(rig.applied(1), [(1, None), (2, None), (3, Some(first.0))]);
    assert_eq!(rig.at(1).ends, []);
}

#[test]
fn a_promise_outlives_shorter_settings() {
    // A vote promise keeps the duration that it had when it was made.
    let mut rig = Rig::with(3, leased());
    let mut shorter = Options::default();
    shorter.lease = true;
    shorter.election_min_ns = 20 * MS;
    shorter.heartbeat_ns = 5 * MS;
    let payload = shorter.settings().encode();
    let settings = Entry { kind: EntryKind::SETTINGS, payload, ..Entry::default() };
    let entries = raft_core::Entries::collect([(at(1, 1), settings)]).unwrap();
    let mut message = append((0, 0), &[], 1, 1);
    if let Message::AppendEntries(append) = &mut message {
        append.entries = entries;
    }

    rig.forge(2, 1, 1, message).unwrap();
    assert_eq!(as_reply(&rig.only_reply(1)).promise_ns, 150 * MS);
    assert_eq!(rig.node(1).options().election_min_ns, 20 * MS, "effective once committed");

    rig.advance_clock(149 * MS);
    assert_eq!(rig.forge(3, 1, 2, request_vote(1, 9)), Err(Rejected::LeaderAlive));
    rig.advance_clock(MS);
    rig.forge(3, 1, 2, request_vote(1, 9)).unwrap();
}

#[test]
fn a_follower_persists_its_promise() {
    let mut rig = Rig::with(3, leased());
    rig.forge(2, 1, 1, append((0, 0), &[], 0, 1)).unwrap();
    rig.lose_all();
    assert_eq!(rig.at(1).disk.hard.promise_ns, 150 * MS);
}

#[test]
fn disabling_leases_does_not_release_an_earlier_promise() {
    // Leases may be re-enabled before the promise expires, and the leader would then still rely on
    // the promise.
    let mut rig = Rig::with(3, leased());
    rig.forge(2, 1, 1, append((0, 0), &[], 0, 1)).unwrap();
    rig.lose_all();
    rig.advance_clock(20 * MS);

    let payload = Options::default().settings().encode();
    let settings = Entry { kind: EntryKind::SETTINGS, payload, ..Entry::default() };
    let mut message = append((0, 0), &[], 1, 2);
    if let Message::AppendEntries(append) = &mut message {
        append.entries = raft_core::Entries::collect([(at(1, 1), settings)]).unwrap();
    }

    // This reply still carries a promise, because the append was received before its settings entry
    // was committed.
    let until = rig.now.plus(150 * MS);
    rig.forge(2, 1, 1, message).unwrap();
    assert!(!rig.node(1).options().lease, "effective once committed");

    // For later heartbeats the follower still withholds its vote, but it sends no promise, so no
    // lease depends on them.
    rig.advance_clock(140 * MS);
    rig.forge(2, 1, 1, append((1, 1), &[], 1, 3)).unwrap();
    assert_eq!(as_reply(&rig.sent_by(1).last().unwrap().message).promise_ns, 0);

    let now = rig.now;
    let node = &mut rig.at(1).node;
    assert_eq!(node.forget_leader(now), Err(CampaignError::LeaseHeld { until }));
    assert_eq!(node.campaign(now, Term(0)), Err(CampaignError::LeaseHeld { until }));

    rig.now = until;
    rig.step(1, Input::ForgetLeader).unwrap();
    rig.step(1, Input::Campaign { min_term: Term(0) }).unwrap();
}

#[test]
fn a_promise_is_sent_only_once_it_is_durable() {
    let mut rig = Rig::with(3, leased());
    rig.at(1).slow_disk = true;
    rig.forge(2, 1, 1, append((0, 0), &[], 0, 1)).unwrap();
    assert_eq!(rig.net.len(), 0);

    rig.ack(1);
    assert_eq!(as_reply(&rig.only_reply(1)).promise_ns, 150 * MS);
    assert_eq!(rig.at(1).disk.hard.promise_ns, 150 * MS);
}

/// The scenario comes from another Raft implementation: WARaft.
#[test]
fn a_restarted_voter_keeps_the_promise_it_may_have_given() {
    // The leaseholder is partitioned from both followers, and n3 restarts. Neither follower may be
    // elected before the lease ends (see cockroach #23105).
    let mut rig = leased_group();
    rig.tick(1);
    rig.deliver_all();
    let until = lease(&rig, 1).unwrap();

    rig.crash(3, 0);
    rig.restart(3);
    while rig.now < until {
        rig.advance_clock(MS);
        for id in [2, 3] {
            rig.step(id, Input::Tick).unwrap();
        }
        rig.deliver_among(&[2, 3]);
        if rig.now < until {
            assert_ne!(rig.node(2).role(), Role::Leader);
            assert_ne!(rig.node(3).role(), Role::Leader);
        }
    }

    rig.run(1_000 * MS);
    assert!(!rig.leader_ids().is_empty());
}

/// The scenario comes from other Raft implementations: al8n/sailing tests, cockroach #23105.
#[test]
fn a_voter_keeps_its_promise_in_a_higher_term() {
    // Any message with a higher term moves the voter into that term, in which it has not voted yet.
    // The promise must still hold.
    let mut rig = leased_group();
    rig.tick(1);
    rig.deliver_all();
    assert!(lease(&rig, 1).is_ok());

    rig.forge(2, 3, 5, vote(false)).unwrap();
    assert_eq!(rig.election_state(3), follower_in_term(5));
    assert_eq!(rig.forge(2, 3, 5, request_vote(1, 9)), Err(Rejected::LeaderAlive));

    rig.advance_clock(150 * MS);
    rig.forge(2, 3, 5, request_vote(1, 9)).unwrap();
    assert_eq!(rig.election_state(3), follower_in_term(5).voted_for(2));
}

#[test]
fn no_request_shortens_a_promise() {
    let mut rig = leased_group();
    rig.tick(1);
    rig.deliver_all();

    let until = rig.now.plus(150 * MS);
    let now = rig.now;
    let node = &mut rig.at(3).node;
    assert_eq!(node.campaign(now, Term(0)), Err(CampaignError::LeaseHeld { until }));
    assert_eq!(node.forget_leader(now), Err(CampaignError::LeaseHeld { until }));
    let request = Input::Campaign { min_term: Term(0) };
    assert_eq!(rig.step(3, request.clone()), Err(Rejected::LeaseHeld));
    assert_eq!(rig.step(3, Input::ForgetLeader), Err(Rejected::LeaseHeld));
    assert_eq!(rig.node(3).leader_hint(), Some(NodeId(1)));

    rig.now = until;
    rig.step(3, Input::ForgetLeader).unwrap();
    rig.step(3, request).unwrap();
}

#[test]
fn a_campaign_request_waits_for_a_persisted_promise() {
    // After a restart the node cannot know whether leases were enabled, so it honours the persisted
    // promise.
    let mut rig = Rig::with(3, Options::default());
    rig.at(3).disk.hard.promise_ns = 90 * MS;
    rig.restart(3);
    let request = Input::Campaign { min_term: Term(0) };
    assert_eq!(rig.step(3, request.clone()), Err(Rejected::LeaseHeld));
    rig.advance_clock(90 * MS);
    rig.step(3, request).unwrap();
}

#[test]
fn a_sole_voter_campaigns_despite_a_persisted_promise() {
    // A sole voter has no leader to which it could have made a promise.
    let mut rig = Rig::with(1, leased());
    rig.at(1).disk.hard.promise_ns = 90 * MS;
    rig.restart(1);
    rig.step(1, Input::Campaign { min_term: Term(0) }).unwrap();
    assert_eq!(rig.node(1).role(), Role::Leader);
}
