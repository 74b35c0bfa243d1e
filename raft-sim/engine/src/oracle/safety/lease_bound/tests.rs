//! Tests the `lease-bound` check with valid behaviour, and with each way in which a voter can break
//! its promise not to elect another leader or a leader can rely on that promise for too long.
//!
//! Observations take effect in the order of the calls, and their times need not increase: the check
//! only compares each time with the expiry of a promise. Steps taken through [`Kit`] use its own
//! clock, which advances by 1 µs per event.

use raft_core::{LogIndex, LogPosition, NodeId, Role, Term};

use crate::{
    oracle::{
        Observation,
        Rule::LeaseBound,
        Violation,
        testkit::{Kit, hard},
    },
    process::{Changed, Claim, HardRecord, MessageKind, MessageLabel, NodeView},
};

/// The time for which every voter in these tests promises not to elect another leader, in
/// nanoseconds. Clocks may drift by 0.1 %.
const PROMISE: u64 = 1_000_000;
/// The true time for which a promise certainly holds, given the clock drift.
const GUARANTEED: u64 = PROMISE * 1_000 / 1_001;
/// The time at which n1 sends its first heartbeats.
const LEASE_START: u64 = 1_000;
/// The time until which the promises in reply to those heartbeats certainly hold.
const LEASE_END: u64 = LEASE_START + GUARANTEED;

#[derive(Clone, Copy)]
struct Vote {
    voter: u64,
    candidate: u64,
    term: u64,
}

/// A heartbeat round between n1 and `peer`.
#[derive(Clone, Copy)]
struct Heartbeat {
    peer: u64,
    round: u64,
}

struct Scenario {
    kit: Kit,
}

impl Scenario {
    /// Creates a five-node cluster in which n1 leads term 1 and every node has persisted its
    /// promise duration.
    fn new() -> Self {
        let mut kit = Kit::new(5);
        kit.elect(1, 1, &[2, 3]).unwrap();
        for node in 1..=5 {
            let vote = if node <= 3 { 1 } else { 0 };
            let record = HardRecord { promise: PROMISE, ..hard(1, vote) };
            kit.view(node, |view| view.term = Term(1)).unwrap();
            kit.write(node, Some(record), None, &[]).unwrap();
        }
        Self { kit }
    }

    fn at(&mut self, at: u64, observation: Observation<'_>) -> Result<(), Violation> {
        self.kit.event += 1;
        self.kit.oracles.observe(self.kit.event, at, observation)
    }

    /// Makes n1 send a heartbeat of `round` to `peer` at time `at`.
    fn send_heartbeat(&mut self, at: u64, Heartbeat { peer, round }: Heartbeat) {
        let label = MessageLabel { round, ..MessageLabel::plain(MessageKind::HEARTBEAT, Term(1)) };
        let sent = Observation::Sent { node: NodeId(1), to: NodeId(peer), label: &label };
        self.at(at, sent).unwrap();
    }

    /// Makes `peer` reply to heartbeat `round` at time `at`, promising not to elect another
    /// leader.
    fn reply_with_promise(
        &mut self,
        at: u64,
        Heartbeat { peer, round }: Heartbeat,
    ) -> Result<(), Violation> {
        let plain = MessageLabel::plain(MessageKind::APPEND_REPLY, Term(1));
        let label = MessageLabel { round, promise: PROMISE, ..plain };
        self.at(at, Observation::Sent { node: NodeId(peer), to: NodeId(1), label: &label })
    }

    fn lease_read(&mut self, at: u64) -> Result<(), Violation> {
        self.at(at, Observation::LeaseRead { op: 1, node: NodeId(1) })
    }

    fn cast_vote(&mut self, at: u64, vote: Vote) -> Result<(), Violation> {
        let Vote { voter, candidate, term } = vote;
        let before = self.kit.node(voter).view.clone();
        let view = &mut self.kit.node(voter).view;
        view.term = Term(term);
        view.vote = Some(NodeId(candidate));
        view.role = Role::Follower;
        view.leader = None;
        let after = view.clone();

        let observation = Observation::View {
            node: NodeId(voter),
            boot: 1,
            changed: Changed::VOTE,
            before: &before,
            after: &after,
        };
        self.at(at, observation)
    }

    fn persist_vote(&mut self, vote: Vote) {
        let record = HardRecord { promise: PROMISE, ..hard(vote.term, vote.candidate) };
        self.kit.write(vote.voter, Some(record), None, &[]).unwrap();
    }

    /// Makes each of `voters` cast and persist a vote for n4 in term 2.
    fn vote_for_n4(&mut self, at: u64, voters: &[u64]) {
        for &voter in voters {
            let vote = Vote { voter, candidate: 4, term: 2 };
            self.cast_vote(at, vote).unwrap();
            self.persist_vote(vote);
        }
    }

    /// Delivers the votes of n3 and n5 to n4, which becomes leader.
    fn make_n4_leader(&mut self) {
        for voter in [3, 5] {
            self.kit.deliver_reply(voter, 4, Claim::Vote(NodeId(4))).unwrap();
        }
        self.kit.lead_without_votes(4).unwrap();
    }

    fn send_timeout_now(&mut self, at: u64, leader: NodeId, term: Term, target: NodeId) {
        let label = MessageLabel::plain(MessageKind::TIMEOUT_NOW, term);
        self.at(at, Observation::Sent { node: leader, to: target, label: &label }).unwrap();
    }

    /// Makes `candidate` request the vote of n2, citing a transfer in the term `authority`, if any.
    fn ask_n2(
        &mut self,
        at: u64,
        candidate: NodeId,
        term: Term,
        authority: Option<Term>,
    ) -> Result<(), Violation> {
        let claim = Claim::Candidacy(LogPosition::ZERO);
        let plain = MessageLabel::plain(MessageKind::REQUEST_VOTE, term);
        let label = MessageLabel { claim, authority, ..plain };
        self.at(at, Observation::Sent { node: candidate, to: NodeId(2), label: &label })
    }

    /// Makes n4 a candidate in term 2, which requests the vote of n2.
    fn campaign_as_n4(&mut self, authority: Option<Term>) -> Result<(), Violation> {
        let candidate = |view: &mut NodeView| {
            view.term = Term(2);
            view.vote = Some(NodeId(4));
            view.role = Role::Candidate;
            view.leader = None;
        };
        self.kit.view(4, candidate).unwrap();
        self.persist_vote(Vote { voter: 4, candidate: 4, term: 2 });

        self.ask_n2(3_000, NodeId(4), Term(2), authority)
    }

    /// Makes n4 transfer the leadership of term 2 to n5, which requests the vote of n2.
    fn transfer_from_n4_to_n5(&mut self) {
        self.send_timeout_now(3_000, NodeId(4), Term(2), NodeId(5));

        let vote_for_itself = |view: &mut NodeView| {
            view.term = Term(3);
            view.vote = Some(NodeId(5));
            view.leader = None;
        };
        self.kit.view(5, vote_for_itself).unwrap();
        self.persist_vote(Vote { voter: 5, candidate: 5, term: 3 });

        self.ask_n2(4_000, NodeId(5), Term(3), Some(Term(2))).unwrap();
    }

    /// Creates a cluster in which n1 holds a lease and has started a transfer to n4.
    fn transferring() -> Self {
        let mut scenario = Self::leased();
        scenario.send_timeout_now(2_000, NodeId(1), Term(1), NodeId(4));
        scenario
    }

    #[track_caller]
    fn assert_violation(outcome: Result<(), Violation>, reason: &str) {
        let violation = outcome.expect_err("expected a violation of `lease-bound`");
        assert_eq!(violation.rule, LeaseBound, "{}", violation.reason);
        assert!(violation.reason.contains(reason), "{}", violation.reason);
    }

    /// Creates a cluster in which n1 holds a lease: it sent heartbeats at 1,000 ns, and n2 and n3
    /// promised not to elect another leader.
    fn leased() -> Self {
        let mut scenario = Self::new();
        for peer in [2, 3] {
            scenario.send_heartbeat(LEASE_START, Heartbeat { peer, round: 7 });
            scenario.reply_with_promise(5_000, Heartbeat { peer, round: 7 }).unwrap();
        }
        scenario
    }
}

#[test]
fn a_lease_lasts_as_long_as_the_fastest_clock_keeps_the_promise() {
    let mut scenario = Scenario::leased();
    scenario.lease_read(LEASE_END).unwrap();
    let outcome = Scenario::leased().lease_read(LEASE_END + 20);
    Scenario::assert_violation(outcome, "of 5 voters only n1 gave a promise");
}

#[test]
fn a_promise_is_measured_from_the_round_that_was_answered() {
    let mut scenario = Scenario::leased();
    scenario.send_heartbeat(400_000, Heartbeat { peer: 2, round: 8 });
    scenario.send_heartbeat(400_000, Heartbeat { peer: 3, round: 8 });
    scenario.reply_with_promise(900_000, Heartbeat { peer: 2, round: 8 }).unwrap();
    // n3 sends another, late reply to the old round.
    scenario.reply_with_promise(900_000, Heartbeat { peer: 3, round: 7 }).unwrap();

    let outcome = scenario.lease_read(LEASE_END + 20);
    Scenario::assert_violation(outcome, "only n1, n2 gave a promise");
}

#[test]
fn a_lease_read_without_a_quorum_of_promises_is_detected() {
    let mut scenario = Scenario::new();
    scenario.send_heartbeat(LEASE_START, Heartbeat { peer: 2, round: 7 });
    scenario.reply_with_promise(2_000, Heartbeat { peer: 2, round: 7 }).unwrap();
    Scenario::assert_violation(scenario.lease_read(3_000), "only n1, n2 gave a promise");
}

#[test]
fn a_lease_read_on_a_follower_is_detected() {
    let mut scenario = Scenario::leased();
    scenario.kit.view(1, |view| view.role = Role::Follower).unwrap();
    Scenario::assert_violation(
        scenario.lease_read(3_000),
        "serves a lease read, but is a Follower",
    );
}

#[test]
fn a_vote_for_another_before_the_promise_is_over_is_detected() {
    let mut scenario = Scenario::leased();
    let outcome = scenario.cast_vote(LEASE_END - 100, Vote { voter: 2, candidate: 4, term: 2 });
    Scenario::assert_violation(
        outcome,
        "n2 votes for n4 in term 2, 100 ns before its vote promise to n1",
    );
}

#[test]
fn a_voter_is_free_once_its_promise_has_expired() {
    Scenario::leased().cast_vote(LEASE_END, Vote { voter: 2, candidate: 4, term: 2 }).unwrap();
}

#[test]
fn a_node_that_made_no_promise_may_vote_for_any_candidate() {
    Scenario::leased().cast_vote(2_000, Vote { voter: 5, candidate: 4, term: 2 }).unwrap();
}

#[test]
fn a_promise_allows_a_vote_for_the_leader_itself() {
    Scenario::leased().cast_vote(2_000, Vote { voter: 2, candidate: 1, term: 2 }).unwrap();
}

#[test]
fn a_promise_survives_a_restart() {
    let mut scenario = Scenario::leased();
    scenario.kit.crash(2).unwrap();
    scenario.kit.boot(2).unwrap();
    let outcome = scenario.cast_vote(100_000, Vote { voter: 2, candidate: 4, term: 2 });
    Scenario::assert_violation(outcome, "before its vote promise to n1, leader of term 1, expires");
}

#[test]
fn following_a_newer_leader_ends_a_promise() {
    let mut scenario = Scenario::leased();
    let follow_n4 = |view: &mut NodeView| {
        view.term = Term(2);
        view.vote = None;
        view.leader = Some(NodeId(4));
    };
    scenario.kit.view(2, follow_n4).unwrap();

    scenario.cast_vote(2_000, Vote { voter: 2, candidate: 5, term: 3 }).unwrap();
}

#[test]
fn a_pending_transfer_suspends_the_lease() {
    let mut scenario = Scenario::transferring();
    let outcome = scenario.lease_read(2_500);
    Scenario::assert_violation(outcome, "n4 can still win an election");
}

#[test]
fn a_transfer_frees_voters_for_its_target() {
    let mut scenario = Scenario::transferring();
    scenario.campaign_as_n4(Some(Term(1))).unwrap();
    scenario.cast_vote(4_000, Vote { voter: 2, candidate: 4, term: 2 }).unwrap();
    assert!(scenario.lease_read(4_500).is_err(), "the vote of n2 has ended the lease");
}

#[test]
fn an_ordinary_campaign_by_the_transfer_target_frees_no_voter() {
    let mut scenario = Scenario::transferring();
    scenario.campaign_as_n4(None).unwrap();
    let outcome = scenario.cast_vote(4_000, Vote { voter: 2, candidate: 4, term: 2 });
    Scenario::assert_violation(outcome, "n2 votes for n4");
}

#[test]
fn a_false_claim_of_a_transfer_is_detected() {
    let mut scenario = Scenario::leased();
    let outcome = scenario.campaign_as_n4(Some(Term(1)));
    Scenario::assert_violation(outcome, "never started a transfer to it");
}

#[test]
fn a_transfer_by_a_later_leader_releases_a_promise() {
    let mut scenario = Scenario::leased();
    scenario.vote_for_n4(2_000, &[4, 5]);
    scenario.vote_for_n4(LEASE_END, &[3]);
    scenario.make_n4_leader();

    // n3 had to wait for its promise to expire. Go back to a time at which the promise of n2 still
    // holds, so that only the transfer can justify its vote.
    scenario.transfer_from_n4_to_n5();
    scenario.cast_vote(5_000, Vote { voter: 2, candidate: 5, term: 3 }).unwrap();
}

#[test]
fn a_transfer_in_a_term_without_a_leader_releases_no_promise() {
    let mut scenario = Scenario::leased();
    scenario.vote_for_n4(2_000, &[4, 5]);
    scenario.transfer_from_n4_to_n5();

    let outcome = scenario.cast_vote(5_000, Vote { voter: 2, candidate: 5, term: 3 });
    Scenario::assert_violation(outcome, "n2 votes for n5 in term 3");
}

#[test]
fn a_sole_voter_is_released_once_its_configuration_is_committed() {
    let mut scenario = Scenario::leased();
    let view = &mut scenario.kit.node(2).view;
    view.voters = vec![NodeId(2)];
    view.configuration = LogIndex::ZERO;

    scenario.cast_vote(4_000, Vote { voter: 2, candidate: 2, term: 2 }).unwrap();
}

#[test]
fn a_sole_voter_is_bound_while_its_configuration_is_uncommitted() {
    let mut scenario = Scenario::leased();
    let view = &mut scenario.kit.node(2).view;
    view.voters = vec![NodeId(2)];
    view.configuration = LogIndex(1);

    let outcome = scenario.cast_vote(4_000, Vote { voter: 2, candidate: 2, term: 2 });
    Scenario::assert_violation(outcome, "n2 votes for n2");
}

#[test]
fn a_lease_is_over_once_a_later_term_has_a_leader() {
    let mut scenario = Scenario::leased();
    scenario.kit.event = 100;
    // Vote after the promises have expired, so that only the read is a violation.
    scenario.vote_for_n4(LEASE_END, &[3, 4, 5]);
    scenario.make_n4_leader();

    // Date the read back into the lease, so that expiry cannot be the reason for the violation.
    let outcome = scenario.lease_read(LEASE_END - 50);
    Scenario::assert_violation(outcome, "but term 2 already has a leader");
}

#[test]
fn a_promise_that_is_sent_before_it_is_durable_is_detected() {
    let mut kit = Kit::new(3);
    kit.elect(1, 1, &[2]).unwrap();
    let mut scenario = Scenario { kit };
    scenario.send_heartbeat(LEASE_START, Heartbeat { peer: 2, round: 7 });
    Scenario::assert_violation(
        scenario.reply_with_promise(2_000, Heartbeat { peer: 2, round: 7 }),
        "sends a vote promise of 1.0 ms to n1",
    );
}

#[test]
fn shortening_an_active_promise_on_disk_is_detected() {
    let mut scenario = Scenario::new();
    scenario.send_heartbeat(LEASE_START, Heartbeat { peer: 2, round: 7 });
    scenario.reply_with_promise(2_000, Heartbeat { peer: 2, round: 7 }).unwrap();
    let shorter = HardRecord { promise: PROMISE / 2, ..hard(1, 1) };
    let outcome = scenario.kit.write(2, Some(shorter), None, &[]);
    Scenario::assert_violation(
        outcome,
        "shortens the vote promise on its disk from 1.0 ms by 0.5 ms",
    );
    assert!(scenario.kit.checks(LeaseBound) > 0);
}
