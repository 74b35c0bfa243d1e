//! Tests that hostile or incorrect input is rejected and counted, and never causes a panic.
//!
//! A node either handles a peer's message according to the protocol, or rejects it with a reason
//! and stays unchanged, which the test harness verifies. A message halts a node only in rare
//! cases, for example if it contradicts a committed entry or carries an unreadable control entry.
//!
//! The node under test is always n1, in a group of three.

use raft_core::{
    Accepted, AppendEntries, AppendReply, AppendResult, BootId, ClusterId, Envelope, GroupId,
    HaltReason, Incarnation, Input, LogIndex, LogPosition, Message, NodeId, Options, PreVote,
    RecoveryEpoch, Rejected, RequestVote, Role, RoundId, Term,
};

use crate::rig::*;

const EXTREMES: [u64; 6] = [0, 1, 5, 1 << 61, 1 << 62, u64::MAX];

/// The node id and term in the envelope of a forged message.
#[derive(Clone, Copy)]
struct Sender {
    node: u64,
    term: u64,
}

impl Sender {
    /// Returns a valid envelope that carries `message` to n1.
    fn envelope(self, message: impl Into<Message>) -> Envelope {
        envelope(self.node, 1, self.term, message.into())
    }

    /// Delivers `message` to n1.
    fn send(self, rig: &mut Rig, message: impl Into<Message>) -> Result<Accepted, Rejected> {
        rig.receive(self.envelope(message))
    }
}

/// A log position.
#[derive(Clone, Copy)]
struct At {
    term: u64,
    index: u64,
}

const LOG_START: At = At { term: 0, index: 0 };

/// An append of one command for each of `entry_terms`.
#[derive(Clone, Copy)]
struct Append {
    previous: At,
    entry_terms: &'static [u64],
    commit: u64,
    round: u64,
}

/// An append that matches every log. It supplies the fields that do not matter to a test.
const HEARTBEAT: Append = Append { previous: LOG_START, entry_terms: &[], commit: 0, round: 1 };

impl From<Append> for Message {
    fn from(Append { previous, entry_terms, commit, round }: Append) -> Self {
        append((previous.term, previous.index), entry_terms, commit, round)
    }
}

/// A reply to an append.
#[derive(Clone, Copy)]
enum Reply {
    Matched { index: u64, round: u64 },
    Refused { previous_index: u64, hint: At, round: u64 },
}

impl From<Reply> for Message {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Matched { index, round } => matched(index, round),
            Reply::Refused { previous_index, hint, round } => {
                refused(previous_index, (hint.term, hint.index), round)
            }
        }
    }
}

/// Builds the vote request of a candidate whose log ends at `last`.
fn vote_request(last: At) -> Message {
    request_vote(last.term, last.index)
}

/// Returns an append and a vote request that are valid in term 6.
fn valid_requests() -> [Message; 2] {
    let append = Append { entry_terms: &[5], commit: 1, ..HEARTBEAT };
    [append.into(), vote_request(At { term: 1, index: 1 })]
}

/// Returns a vote reply and an append reply that are valid in term 6.
fn valid_replies() -> [Message; 2] {
    [vote(true), Reply::Matched { index: 1, round: 1 }.into()]
}

/// Boots n1 in `term`, without a vote, and with one entry for each of `entry_terms`.
fn boot_in_term(rig: &mut Rig, term: u64, entry_terms: &[u64]) {
    rig.boot_with_log(1, term, None, entry_terms);
}

/// Returns a group in which n1 has `role`.
///
/// | role | term | terms of the log | peers |
/// |---|---|---|---|
/// | follower | 5 | 1, 1, 3, 5 | n3 leads |
/// | pre-candidate | 4 | 1, 1, 3 | |
/// | candidate | 5 | 1, 1, 3 | |
/// | leader, in round 1 | 5 | 1, 1, 3, 5 | n2 has the whole log, and n3 has not replied |
fn in_role(role: Role) -> Rig {
    let options = with(|o| o.check_quorum = false);
    let mut rig = Rig::with(3, options);
    boot_in_term(&mut rig, 4, &[1, 1, 3]);
    if role == Role::Follower {
        let previous = At { term: 3, index: 3 };
        let append = Append { previous, entry_terms: &[5], commit: 3, round: 1 };
        Sender { node: 3, term: 5 }.send(&mut rig, append).unwrap();
        return rig;
    }

    rig.expire(1);
    let round = RoundId { boot: BootId(1_001), number: 1 };
    if role != Role::PreCandidate {
        Sender { node: 2, term: 4 }.send(&mut rig, pre_vote_reply(round, true)).unwrap();
    }
    if role == Role::Leader {
        let voter = Sender { node: 2, term: 5 };
        voter.send(&mut rig, vote(true)).unwrap();
        voter.send(&mut rig, Reply::Matched { index: 4, round: 1 }).unwrap();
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
    // The stride is coprime to the 15 messages for each pair of values, so every kind is sent.
    send_extreme_messages(11);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn no_combination_of_extreme_values_panics() {
    send_extreme_messages(1);
}

/// Sends every `stride`-th extreme message to a node in each role, with each of several terms.
fn send_extreme_messages(stride: usize) {
    // After each step, the test harness checks the invariants, that monotonic values do not
    // decrease, and that a rejected input changed nothing. The scenario comes from toniq Raft and
    // zraft_lib.
    for role in [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader] {
        let fresh = in_role(role);
        for term in [0, 3, 4, 5, 6, 1 << 62, u64::MAX] {
            for message in extreme_messages().into_iter().step_by(stride) {
                let mut rig = Rig::with(3, fresh.options.clone());
                rig.now = fresh.now;
                rig.at(1).node = fresh.node(1).clone();
                rig.at(1).disk = fresh.servers[0].disk.clone();

                let log = rig.log(1);
                let result = Sender { node: 2, term }.send(&mut rig, message.clone());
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
        for message in valid_requests().into_iter().chain(valid_replies()) {
            let mut rig = Rig::new(3);
            let mut envelope = Sender { node: 2, term: 6 }.envelope(message);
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
    let rejection_of = |message: &Message| {
        let envelope = Sender { node: 9, term: 6 }.envelope(message.clone());
        Rig::new(3).step(1, Input::Receive(Box::new(envelope))).err()
    };

    for request in valid_requests() {
        assert_eq!(rejection_of(&request), None, "{request:?}");
    }
    for reply in valid_replies() {
        assert_eq!(rejection_of(&reply), Some(Rejected::UnknownSender), "{reply:?}");
    }
}

/// The scenario comes from other Raft implementations: RethinkDB #5289, NATS #5939, #6503.
#[test]
fn a_new_incarnation_is_not_counted_as_the_old_one() {
    let mut rig = Rig::new(3);
    let leader = Sender { node: 2, term: 1 };
    leader.send(&mut rig, HEARTBEAT).unwrap();
    let mut new_incarnation = leader.envelope(Append { round: 2, ..HEARTBEAT });
    new_incarnation.from_incarnation = Incarnation(999);
    assert_eq!(rig.receive(new_incarnation.clone()), Err(Rejected::WrongIncarnation));

    // In a later term, the new incarnation may be leader under a configuration that n1 does not
    // have yet. Its replies still do not count as those of the old incarnation.
    rig.lose_all();
    new_incarnation.term = Term(2);
    rig.receive(new_incarnation).unwrap();
    assert_eq!(rig.sent_by(1)[0].to_incarnation, Incarnation(999));

    let mut reply = Sender { node: 2, term: 2 }.envelope(Reply::Matched { index: 0, round: 0 });
    reply.from_incarnation = Incarnation(999);
    assert_eq!(rig.receive(reply), Err(Rejected::WrongIncarnation));
}

#[test]
fn no_incarnation_is_learned_from_a_rejected_message() {
    let mut rig = Rig::new(3);
    boot_in_term(&mut rig, 5, &[]);
    let stale_vote = Sender { node: 2, term: 4 }.envelope(vote(true));
    let spoofed = Envelope { from_incarnation: Incarnation(999), ..stale_vote.clone() };
    assert_eq!(rig.receive(spoofed), Err(Rejected::Stale));

    // If n1 had recorded incarnation 999 for n2, it would reject a reply from n2's real incarnation
    // with `WrongIncarnation` before it compared the terms.
    assert_eq!(rig.receive(stale_vote), Err(Rejected::Stale));
    let result = Sender { node: 2, term: 5 }.send(&mut rig, HEARTBEAT);
    assert_eq!(result.err(), None, "n1 accepts the real incarnation as its leader");
}

#[test]
fn no_term_is_adopted_from_a_malformed_message() {
    let mut rig = in_role(Role::Leader);
    let sender = Sender { node: 2, term: 9 };
    let append_with_gap = Message::AppendEntries(AppendEntries {
        previous: LogPosition::new(Term(1), LogIndex(2)),
        entries: entries(7, &[9]),
        commit: LogIndex(0),
        round: 1,
        void_transfer: 0,
    });
    let hint = At { term: 1, index: 5 };

    for (case, message) in [
        ("entry 8 directly follows entry 2", append_with_gap),
        ("a candidate has an entry of its new term", vote_request(At { term: 9, index: 9 })),
        (
            "a conflict hint is after the rejected index",
            Reply::Refused { previous_index: 3, hint, round: 1 }.into(),
        ),
    ] {
        assert_eq!(sender.send(&mut rig, message), Err(Rejected::Malformed), "{case}");
        assert_eq!(rig.election_state(1), leader_in_term(5).voted_for(1), "{case}");
    }
}

#[test]
fn an_append_that_contradicts_the_same_leader_is_rejected() {
    // Regression test: this check was an assertion, so one forged append could crash the process.
    let mut rig = Rig::new(3);
    let leader = Sender { node: 2, term: 5 };
    leader.send(&mut rig, Append { entry_terms: &[1, 1, 5, 5], commit: 1, ..HEARTBEAT }).unwrap();

    let after = |previous, entry_terms| Append { previous, entry_terms, commit: 1, round: 2 };
    let accepted = Ok(());
    let rejected = Err(Rejected::Malformed);
    for (case, append, expected) in [
        ("replaces entry 3", after(At { term: 1, index: 2 }, &[4, 5]), rejected),
        ("repeats 3 and 4, adds 5", after(At { term: 1, index: 2 }, &[5, 5, 5]), accepted),
        ("repeats entries 2 to 5", after(At { term: 1, index: 1 }, &[1, 5, 5, 5]), accepted),
        (
            "commits entry 4 with a wrong term",
            Append { commit: 4, ..after(At { term: 4, index: 4 }, &[]) },
            rejected,
        ),
        ("follows entry 3 with a wrong term", after(At { term: 1, index: 3 }, &[5]), rejected),
        ("replaces entry 2", after(At { term: 1, index: 1 }, &[4]), rejected),
    ] {
        assert_eq!(leader.send(&mut rig, append).map(drop), expected, "an append that {case}");
        assert_eq!(rig.log(1)[..4], [1, 1, 5, 5], "after an append that {case}");
    }

    assert_eq!(rig.log(1), [1, 1, 5, 5, 5]);
    assert_eq!(rig.commit(1), 1);
}

#[test]
fn an_entry_of_term_0_is_rejected() {
    // Regression test: the fast path accepted an entry of term 0 into an empty log, after which the
    // node could not boot from its disk.
    let mut rig = Rig::with(3, Options::default());
    let leader = Sender { node: 2, term: 1 };
    for round in 1..=2 {
        leader.send(&mut rig, Append { round, ..HEARTBEAT }).unwrap();
    }

    let append = Append { entry_terms: &[0], round: 3, ..HEARTBEAT };
    assert_eq!(leader.send(&mut rig, append), Err(Rejected::Malformed));
    assert!(rig.log(1).is_empty());
}

/// Tests a rule from §3.6.3 of the Raft thesis.
#[test]
fn an_append_of_an_older_term_does_not_remove_a_committed_entry() {
    let mut rig = Rig::new(3);
    boot_in_term(&mut rig, 5, &[1, 1, 5]);
    let previous = At { term: 5, index: 3 };
    let current = Append { previous, entry_terms: &[6], commit: 3, round: 1 };
    Sender { node: 2, term: 6 }.send(&mut rig, current).unwrap();
    assert_eq!(rig.commit(1), 3);
    rig.lose_all();

    // The step succeeds, because n1 replies with its newer term. It ignores the entry, which
    // conflicts with the committed entry 2.
    let stale = Append { previous: At { term: 1, index: 1 }, entry_terms: &[5], ..current };
    Sender { node: 2, term: 5 }.send(&mut rig, stale).unwrap();
    assert_eq!(rig.only_reply(1), stale_term());
    assert_eq!(rig.node(1).halted(), None);
    assert_eq!(rig.log(1), [1, 1, 5, 6]);
}

/// Tests a rule from §3.6.3 of the Raft thesis.
#[test]
fn a_node_halts_instead_of_removing_a_committed_entry() {
    let leader = Sender { node: 2, term: 6 };
    let commit_all = Append { previous: At { term: 5, index: 3 }, commit: 3, ..HEARTBEAT };
    let wrong_entry =
        Append { previous: At { term: 1, index: 1 }, entry_terms: &[5], ..commit_all };
    let wrong_previous =
        Append { previous: At { term: 4, index: 3 }, entry_terms: &[6], ..commit_all };

    for (append, conflict_index) in [(wrong_entry, 2), (wrong_previous, 3)] {
        let mut rig = Rig::new(3);
        boot_in_term(&mut rig, 5, &[1, 1, 5]);
        leader.send(&mut rig, commit_all).unwrap();

        // The step succeeds, because the node reports a halt as an output and not as a rejection.
        leader.send(&mut rig, append).unwrap();
        let reason = HaltReason::CommittedConflict { index: LogIndex(conflict_index) };
        assert_eq!(rig.node(1).halted(), Some(reason));
        assert_eq!(rig.at(1).halted, Some(reason), "the driver is notified");
        assert_eq!(rig.log(1), [1, 1, 5]);
    }
}

#[test]
fn an_append_from_a_second_leader_of_the_term_is_rejected() {
    let second_leader = Sender { node: 2, term: 5 };
    let after = |previous| Append { previous, entry_terms: &[5], commit: 4, round: 9 };

    // n1 follows n3 in term 5.
    let mut rig = in_role(Role::Follower);
    let append = after(At { term: 5, index: 4 });
    assert_eq!(second_leader.send(&mut rig, append), Err(Rejected::Malformed));

    // n1 leads term 5 itself.
    let mut rig = in_role(Role::Leader);
    let append = after(At { term: 1, index: 1 });
    assert_eq!(second_leader.send(&mut rig, append), Err(Rejected::Malformed));
    assert_eq!(rig.node(1).role(), Role::Leader);
}

#[test]
fn a_reply_to_an_append_that_the_leader_never_sent_is_rejected() {
    // The leader's log ends at index 4, and its current heartbeat round is 1.
    let mut rig = in_role(Role::Leader);
    let follower = Sender { node: 3, term: 5 };
    let commit = rig.commit(1);

    let hint = At { term: 1, index: 1 };
    for (case, reply) in [
        ("a match after the log's end", Reply::Matched { index: 5, round: 1 }),
        ("a round that has not started", Reply::Matched { index: 4, round: 99 }),
        ("a mismatch after the log's end", Reply::Refused { previous_index: 9, hint, round: 1 }),
    ] {
        assert_eq!(follower.send(&mut rig, reply), Err(Rejected::Malformed), "{case}");
    }

    // A `StaleTerm` reply that carries the leader's own term responds to an earlier term's append.
    assert_eq!(follower.send(&mut rig, stale_term()), Err(Rejected::Stale));

    assert_eq!(rig.commit(1), commit);
    assert_eq!(rig.progress(1, 3).matched, 0);
}

#[test]
fn duplicated_rejections_keep_the_next_index_above_the_match_index() {
    // The scenario comes from toniq Raft and WARaft.
    let mut rig = in_role(Role::Leader);
    for n in 0..1_000 {
        let rejection = Reply::Refused { previous_index: n % 4, hint: LOG_START, round: 1 };
        for node in [3, 2] {
            let _any = Sender { node, term: 5 }.send(&mut rig, rejection);
        }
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
    let leader = Sender { node: 2, term: 1 };

    let mut rig = Rig::new(3);
    let message = Message::AppendEntries(AppendEntries {
        previous: LogPosition::ZERO,
        entries: raft_core::Entries::collect([unknown_entry(1)]).unwrap(),
        commit: LogIndex(1),
        round: 1,
        void_transfer: 0,
    });
    leader.send(&mut rig, message).unwrap();
    let reason = raft_core::DisableReason::UnsupportedEntry { index: LogIndex(1), kind: 200 };
    assert_eq!(rig.node(1).disabled(), Some(reason));
    assert_eq!(rig.log(1).len(), 0);

    let mut rig = Rig::new(3);
    rig.at(1).disk.log = vec![unknown_entry(1)];
    rig.at(1).disk.hard.term = Term(1);
    rig.restart(1);
    let commit_entry = Append { previous: At { term: 1, index: 1 }, commit: 1, ..HEARTBEAT };
    leader.send(&mut rig, commit_entry).unwrap();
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
    Sender { node: 2, term: 1 }.send(&mut rig, message).unwrap();
    let reason = raft_core::DisableReason::UnsupportedEntry { index: LogIndex(1), kind: kind.0 };
    assert_eq!(rig.node(1).disabled(), Some(reason));
    assert_eq!(rig.log(1).len(), 0);

    rig.restart(1);
    assert_eq!(rig.node(1).disabled(), Some(reason));
}
