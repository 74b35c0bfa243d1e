//! Tests that hostile or incorrect input is rejected and counted, and never causes a panic.
//!
//! A node either handles a peer's message according to the protocol, or rejects it with a reason
//! and stays unchanged, which the test harness verifies. A message halts a node only in rare
//! cases, for example if it contradicts a committed entry or carries an unreadable control entry.

use raft_core::{
    AppendEntries, AppendReply, AppendResult, BootId, ClusterId, Envelope, GroupId, HaltReason,
    Incarnation, Input, LogIndex, LogPosition, Message, NodeId, Options, PreVote, RecoveryEpoch,
    Rejected, RequestVote, Role, RoundId, Term,
};

use crate::rig::*;

const EXTREMES: [u64; 6] = [0, 1, 5, 1 << 61, 1 << 62, u64::MAX];

fn in_role(role: Role) -> Rig {
    let options = with(|o| o.check_quorum = false);
    let mut rig = Rig::with(3, options);
    rig.boot_with_log(1, 4, None, &[1, 1, 3]);
    if role == Role::Follower {
        rig.forge(3, 1, 5, append((3, 3), &[5], 3, 1)).unwrap();
        return rig;
    }

    rig.expire(1);
    let round = RoundId { boot: BootId(1_001), number: 1 };
    if role != Role::PreCandidate {
        rig.forge(2, 1, 4, pre_vote_reply(round, true)).unwrap();
    }
    if role == Role::Leader {
        rig.forge(2, 1, 5, vote(true)).unwrap();
        rig.forge(2, 1, 5, matched(4, 1)).unwrap();
    }

    assert_eq!(rig.node(1).role(), role);
    rig
}

/// Returns vote, append and Pre-Vote requests and replies with extreme field values.
fn extreme_messages() -> Vec<Message> {
    let mut all = Vec::new();
    for a in EXTREMES {
        for b in EXTREMES {
            let position = at(a, b);
            all.push(Message::RequestVote(RequestVote { last: position, ..Default::default() }));

            let round = RoundId { boot: BootId(a), number: b };
            all.push(pre_vote_reply(round, true));
            all.push(pre_vote_reply(round, false));
            for campaign in [Term(a), Term(b), Term(a.saturating_add(1))] {
                let request = PreVote { round, campaign_term: campaign, last: position };
                all.push(Message::PreVote(request));
            }

            for result in [
                AppendResult::Matched { matched: LogIndex(a) },
                AppendResult::Refused { previous: LogIndex(a), hint: at(b, a) },
                AppendResult::Refused { previous: LogIndex(a), hint: at(a, b) },
                AppendResult::StaleTerm,
            ] {
                all.push(Message::AppendReply(AppendReply {
                    round: b,
                    result,
                    ..Default::default()
                }));
            }

            for run in [&[][..], &[1], &[3, 5], &[5, 5, 5], &[9]] {
                let before = if b > 1 << 62 { 4 } else { b };
                all.push(Message::AppendEntries(AppendEntries {
                    previous: position,
                    entries: entries(before, run),
                    commit: LogIndex(a),
                    round: b,
                    void_transfer: 0,
                }));
            }
        }
    }

    all.extend([vote(true), vote(false)]);
    all
}

#[test]
fn no_message_panics_in_any_role_and_term() {
    // After each step, the test harness checks the invariants, that monotonic values do not
    // decrease, and that a rejected input changed nothing. The scenario comes from toniq Raft and
    // zraft_lib.
    for role in [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader] {
        let fresh = in_role(role);
        for term in [0, 3, 4, 5, 6, 1 << 62, u64::MAX] {
            for message in extreme_messages() {
                let mut rig = Rig::with(3, fresh.options.clone());
                rig.now = fresh.now;
                rig.at(1).node = fresh.node(1).clone();
                rig.at(1).disk = fresh.servers[0].disk.clone();

                let log = rig.log(1);
                let result = rig.forge(2, 1, term, message.clone());
                if term > u64::MAX >> 2 {
                    let is_pre_vote = matches!(message, Message::PreVote(_));
                    assert!(is_pre_vote || result == Err(Rejected::Malformed), "{message:?}");
                }
                if role == Role::Leader && rig.node(1).role() == Role::Leader {
                    assert_eq!(rig.log(1), log, "{message:?}");
                }
            }
        }
    }
}

#[test]
fn a_misaddressed_envelope_is_rejected_with_the_reason() {
    // The cases include a reply from the wrong sender.
    type Corruption = fn(&mut Envelope);
    let wrong: [(Corruption, Rejected); 8] = [
        (|e| e.cluster = ClusterId(8), Rejected::WrongCluster),
        (|e| e.group = GroupId(2), Rejected::WrongGroup),
        (|e| e.epoch = RecoveryEpoch { number: 1, plan_id: 0 }, Rejected::WrongEpoch),
        (|e| e.to = NodeId(3), Rejected::NotForUs),
        (|e| e.from = NodeId(1), Rejected::UnknownSender),
        (|e| e.from_incarnation = Incarnation(0), Rejected::WrongIncarnation),
        (|e| e.to_incarnation = Incarnation(5), Rejected::WrongIncarnation),
        (|e| e.term = Term(0), Rejected::Malformed),
    ];

    for (corrupt, reason) in wrong {
        for message in [append((0, 0), &[5], 1, 1), request_vote(1, 1), vote(true), matched(1, 1)] {
            let mut rig = Rig::new(3);
            let mut envelope = envelope(2, 1, 6, message);
            corrupt(&mut envelope);
            // Deliver the envelope to n1, regardless of its recipient field.
            assert_eq!(rig.step(1, Input::Receive(Box::new(envelope))), Err(reason));
            assert_eq!(rig.node(1).status().rejections, [(reason, 1)]);
            assert!(rig.net.is_empty());
        }
    }
}

#[test]
fn only_requests_are_accepted_from_a_non_member() {
    // A non-member may send appends and vote requests, because its configuration may be newer. Its
    // replies are rejected.
    for (message, accepted) in [
        (append((0, 0), &[5], 1, 1), true),
        (request_vote(1, 1), true),
        (vote(true), false),
        (matched(1, 1), false),
    ] {
        let mut rig = Rig::new(3);
        let result = rig.step(1, Input::Receive(Box::new(envelope(9, 1, 6, message))));
        assert_eq!(result.err(), (!accepted).then_some(Rejected::UnknownSender));
    }
}

/// The scenario comes from other Raft implementations: RethinkDB #5289, NATS #5939, #6503.
#[test]
fn a_new_incarnation_is_not_counted_as_the_old_one() {
    let mut rig = Rig::new(3);
    rig.forge(2, 1, 1, append((0, 0), &[], 0, 1)).unwrap();
    let mut new_incarnation = envelope(2, 1, 1, append((0, 0), &[], 0, 2));
    new_incarnation.from_incarnation = Incarnation(999);
    assert_eq!(rig.receive(new_incarnation.clone()), Err(Rejected::WrongIncarnation));

    // In a later term, the new incarnation may be leader under a configuration that n1 does not
    // have yet. Its replies still do not count as those of the old incarnation.
    rig.lose_all();
    new_incarnation.term = Term(2);
    rig.receive(new_incarnation).unwrap();
    assert_eq!(rig.sent_by(1)[0].to_incarnation, Incarnation(999));

    let mut counted = envelope(2, 1, 2, matched(0, 0));
    counted.from_incarnation = Incarnation(999);
    assert_eq!(rig.receive(counted), Err(Rejected::WrongIncarnation));
}

#[test]
fn no_incarnation_is_learned_from_a_rejected_message() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 5, None, &[]);
    let mut spoof = envelope(2, 1, 4, vote(true));
    spoof.from_incarnation = Incarnation(999);
    assert_eq!(rig.receive(spoof), Err(Rejected::Stale));
    rig.forge(2, 1, 5, append((0, 0), &[], 0, 1)).unwrap();
}

#[test]
fn no_term_is_adopted_from_a_malformed_message() {
    let mut rig = in_role(Role::Leader);
    let torn = Message::AppendEntries(AppendEntries {
        previous: at(1, 2),
        entries: entries(7, &[9]),
        commit: LogIndex(0),
        round: 1,
        void_transfer: 0,
    });
    let impossible_log = request_vote(9, 9);

    for message in [torn, impossible_log, refused(3, (1, 5), 1)] {
        assert_eq!(rig.forge(2, 1, 9, message), Err(Rejected::Malformed));
        assert_eq!(rig.election_state(1), leader_in_term(5).voted_for(1));
    }
}

#[test]
fn an_append_that_contradicts_the_same_leader_is_rejected() {
    // Regression test: this check was an assertion, so one forged append could crash the process.
    let mut rig = Rig::new(3);
    rig.forge(2, 1, 5, append((0, 0), &[1, 1, 5, 5], 1, 1)).unwrap();

    for forged in [
        append((1, 2), &[4, 5], 1, 2),
        append((1, 2), &[5, 5, 5], 1, 2),
        append((1, 1), &[1, 5, 5, 5], 1, 2),
        append((4, 4), &[], 4, 2),
        append((1, 3), &[5], 1, 2),
        append((1, 1), &[4], 1, 2),
    ] {
        let honest = forged == append((1, 2), &[5, 5, 5], 1, 2)
            || forged == append((1, 1), &[1, 5, 5, 5], 1, 2);
        let result = rig.forge(2, 1, 5, forged.clone());
        assert_eq!(result.is_ok(), honest, "{forged:?}");
        assert_eq!(rig.log(1)[..4], [1, 1, 5, 5]);
    }

    assert_eq!(rig.log(1), [1, 1, 5, 5, 5]);
    assert_eq!(rig.commit(1), 1);
}

#[test]
fn an_entry_of_term_0_is_rejected() {
    // Regression test: the fast path accepted an entry of term 0 into an empty log, after which the
    // node could not boot from its disk.
    let mut rig = Rig::with(3, Options::default());
    for round in 1..=2 {
        rig.forge(1, 2, 1, append((0, 0), &[], 0, round)).unwrap();
    }
    assert_eq!(rig.forge(1, 2, 1, append((0, 0), &[0], 0, 3)), Err(Rejected::Malformed));
    assert!(rig.log(2).is_empty());
}

/// Tests a rule from §3.6.3 of the Raft thesis.
#[test]
fn a_committed_entry_is_never_removed() {
    // A conflicting append from an older term is rejected, and one from the current term halts the
    // node. In both cases the log is unchanged.
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 5, None, &[1, 1, 5]);
    rig.forge(2, 1, 6, append((5, 3), &[6], 3, 1)).unwrap();
    assert_eq!(rig.commit(1), 3);
    rig.forge(2, 1, 5, append((1, 1), &[5], 3, 1)).unwrap();
    assert_eq!(rig.node(1).halted(), None, "of an older term");

    let mut second = Rig::new(3);
    for (forged, at) in [(append((1, 1), &[5], 3, 1), 2), (append((4, 3), &[6], 3, 1), 3)] {
        second.boot_with_log(1, 5, None, &[1, 1, 5]);
        second.forge(2, 1, 6, append((5, 3), &[], 3, 1)).unwrap();
        second.forge(2, 1, 6, forged).unwrap();
        let reason = HaltReason::CommittedConflict { index: LogIndex(at) };
        assert_eq!(second.node(1).halted(), Some(reason));
        assert_eq!(second.log(1), [1, 1, 5]);
        assert_eq!(second.at(1).halted, Some(reason));
    }
}

#[test]
fn an_append_from_a_second_leader_of_the_term_is_rejected() {
    let mut rig = in_role(Role::Follower);
    assert_eq!(rig.forge(2, 1, 5, append((5, 4), &[5], 4, 9)), Err(Rejected::Malformed));

    let mut rig = in_role(Role::Leader);
    assert_eq!(rig.forge(2, 1, 5, append((1, 1), &[5], 4, 9)), Err(Rejected::Malformed));
    assert_eq!(rig.node(1).role(), Role::Leader);
}

#[test]
fn an_answer_that_claims_too_much_is_refused() {
    let mut rig = in_role(Role::Leader);
    let commit = rig.commit(1);
    for lie in [matched(5, 1), matched(4, 99), refused(9, (1, 1), 1)] {
        assert_eq!(rig.forge(3, 1, 5, lie), Err(Rejected::Malformed));
    }
    assert_eq!(rig.forge(3, 1, 5, stale_term()), Err(Rejected::Stale), "reply to an earlier term");
    assert_eq!(rig.commit(1), commit);
    assert_eq!(rig.progress(1, 3).matched, 0);
}

#[test]
fn duplicated_rejections_keep_the_next_index_above_the_match_index() {
    // The scenario comes from toniq Raft and WARaft.
    let mut rig = in_role(Role::Leader);
    for n in 0..1_000 {
        let _any = rig.forge(3, 1, 5, refused(n % 4, (0, 0), 1));
        let _any = rig.forge(2, 1, 5, refused(n % 4, (0, 0), 1));
        rig.lose_all();
    }

    assert_eq!(rig.progress(1, 3), Progress { matched: 0, next: 1 });
    assert_eq!(rig.progress(1, 2), Progress { matched: 4, next: 5 }, "a known match is kept");
}

#[test]
fn an_entry_of_an_unknown_kind_disables_instead_of_being_skipped() {
    // The unknown entry can come from a peer, or from the node's own disk after a downgrade.
    let unknown_entry = |index| {
        let entry = raft_core::Entry { kind: raft_core::EntryKind(200), ..Default::default() };
        (LogPosition::new(Term(1), LogIndex(index)), entry)
    };

    let mut rig = Rig::new(3);
    let message = Message::AppendEntries(AppendEntries {
        previous: LogPosition::ZERO,
        entries: raft_core::Entries::collect([unknown_entry(1)]).unwrap(),
        commit: LogIndex(1),
        round: 1,
        void_transfer: 0,
    });
    rig.forge(2, 1, 1, message).unwrap();
    let reason = raft_core::DisableReason::UnsupportedEntry { index: LogIndex(1), kind: 200 };
    assert_eq!(rig.node(1).disabled(), Some(reason));
    assert_eq!(rig.log(1).len(), 0);

    let mut rig = Rig::new(3);
    rig.at(1).disk.log = vec![unknown_entry(1)];
    rig.at(1).disk.hard.term = Term(1);
    rig.restart(1);
    rig.forge(2, 1, 1, append((1, 1), &[], 1, 1)).unwrap();
    assert_eq!(rig.node(1).disabled(), Some(reason));
    assert_eq!(rig.at(1).applies.len(), 0);
}

#[test]
fn invalid_settings_disable_the_follower() {
    // These settings would persist a vote promise that lasts for centuries, and the node could not
    // boot from such a disk.
    let mut settings = *Rig::new(3).node(1).settings();
    settings.election_min_ns = u64::MAX / 2;
    let kind = raft_core::EntryKind::SETTINGS;
    let entry = raft_core::Entry { kind, payload: settings.encode(), ..Default::default() };
    let message = Message::AppendEntries(AppendEntries {
        previous: LogPosition::ZERO,
        entries: raft_core::Entries::collect([(LogPosition::new(Term(1), LogIndex(1)), entry)])
            .unwrap(),
        commit: LogIndex(1),
        round: 1,
        void_transfer: 0,
    });

    let mut rig = Rig::new(3);
    rig.forge(2, 1, 1, message).unwrap();
    let reason = raft_core::DisableReason::UnsupportedEntry { index: LogIndex(1), kind: kind.0 };
    assert_eq!(rig.node(1).disabled(), Some(reason));
    assert_eq!(rig.log(1).len(), 0);

    rig.restart(1);
    assert_eq!(rig.node(1).disabled(), Some(reason));
}
