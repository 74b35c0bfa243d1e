//! Tests of the monitors' rules on a fake cluster that is correct except in one respect.

use bytes::Bytes;
use raft_core::{
    Configuration, LogIndex, LogPosition, Membership, NodeId, Role, SnapshotMeta, Term,
};

use super::{
    Monitors,
    fake::{FakeCluster, FakeNode, VOTERS},
};
use crate::{
    oracle::{Check, Cluster, Fact, PendingRequest, RequestKind, Rule},
    process::{Changed, Entry, MessageKind, MessageLabel, PeerView},
    schedule::{Expectation, Operation, strike::Demand},
};

/// A test fixture that runs the invariant checks on a fake cluster. All reported events concern the
/// first node, which is the leader.
struct Rig {
    cluster: FakeCluster,
    monitors: Monitors,
}

impl Rig {
    fn new(demands: &[Demand]) -> Self {
        Self { cluster: FakeCluster::demanding(demands), monitors: Monitors::new(3) }
    }

    fn node(&mut self) -> &mut FakeNode {
        &mut self.cluster.nodes[0]
    }

    fn wait(&mut self, election_timeouts: u64) {
        self.cluster.now += self.cluster.election_timeout() * election_timeouts;
    }

    fn observe(&mut self, fact: Fact<'_>) -> Check {
        let found = self.monitors.observe(&self.cluster, 0, fact);
        found.0.into_iter().next().map_or(Ok(()), |broken| Err(Box::new(broken)))
    }

    fn send_append(&mut self, first: u64, last: u64) -> Check {
        let append = MessageLabel::plain(MessageKind::APPEND, Term(1));
        let label = MessageLabel { first: LogIndex(first), last: LogIndex(last), ..append };
        self.observe(Fact::Sent { to: 1, label: &label })
    }

    fn health(&self) -> Check {
        self.monitors.health(&self.cluster)
    }
}

#[track_caller]
fn assert_violation(check: Check, rule: Rule, evidence: &str) {
    let broken = check.unwrap_err();
    assert_eq!(broken.rule, rule, "{}", broken.reason);
    assert!(broken.reason.contains(evidence), "{}", broken.reason);
}

fn entry(index: u64, kind: u8, label: u64) -> Entry {
    let position = LogPosition::new(Term(1), LogIndex(index));
    Entry { position, kind, stamp: 0, label, payload: Bytes::new() }
}

fn snapshot(index: u64) -> SnapshotMeta {
    let settings = raft_core::Options::default().settings();
    let voters = Configuration::new(VOTERS).unwrap();
    SnapshotMeta::empty(LogPosition::new(Term(1), LogIndex(index)), voters, settings, 0)
}

#[test]
fn work_that_the_host_cannot_execute_is_reported_under_its_own_rule() {
    let meta = snapshot(7);
    let index = LogIndex(7);

    for (fact, rule, evidence) in [
        (Fact::OutputsCutOff(9), Rule::PollTerminates, "n1 emitted 9 outputs"),
        (Fact::SurvivedHalt { write_failed: true }, Rule::DriverObeyed, "n1 must halt"),
        (Fact::TicketReissued(7), Rule::RequestCompletion, "n1 issued ticket 7"),
        (
            Fact::UnknownTicketCompleted(RequestKind::Read, 7),
            Rule::RequestCompletion,
            "read ticket 7",
        ),
        (Fact::StageMissing(7), Rule::StorageRequestsValid, "staged snapshot 7"),
        (Fact::SnapshotMissing(index), Rule::StorageRequestsValid, "snapshot at index 7"),
        (Fact::CompactionImpossible(index), Rule::StorageRequestsValid, "up to index 7"),
        (Fact::SnapshotUnknown(&meta), Rule::SnapshotTransferIntact, "snapshot at 1/7"),
        (
            Fact::ReceiveMismatched { meta: &meta, from: NodeId(2) },
            Rule::SnapshotTransferIntact,
            "that n2 sent",
        ),
        (Fact::ReplanFailed("epochs differ"), Rule::RecoveryPossible, "epochs differ"),
        (Fact::ForkFailed("has no timer set"), Rule::RecoveryPossible, "disk has no timer set"),
        (Fact::SkipAccepted { index, peer: NodeId(2) }, Rule::SkipSafety, "n2 has applied it"),
        (Fact::SnapshotDue(index), Rule::LaneOrder, "at 7, but its state machine is at 0"),
        (
            Fact::WriteWithSnapshot { first: index, snapshot: index },
            Rule::LaneOrder,
            "from entry 7",
        ),
    ] {
        assert_violation(Rig::new(&[]).observe(fact), rule, evidence);
    }
}

#[test]
fn a_disabled_node_sends_no_message() {
    let mut rig = Rig::new(&[]);
    let label = MessageLabel::plain(MessageKind::HEARTBEAT, Term(1));
    rig.observe(Fact::Sending(&label)).unwrap();

    rig.node().faults.disabled = true;
    assert_violation(rig.observe(Fact::Sending(&label)), Rule::DriverObeyed, "n1 is disabled");
}

#[test]
fn a_node_with_a_full_store_accepts_no_write() {
    let mut rig = Rig::new(&[]);
    rig.observe(Fact::WriteAccepted).unwrap();

    rig.node().faults.store_full = true;
    assert_violation(rig.observe(Fact::WriteAccepted), Rule::DriverObeyed, "full store");
}

#[test]
fn a_proposal_completes_before_a_halt() {
    let mut rig = Rig::new(&[]);
    rig.node().proposals.push(PendingRequest { ticket: 7, since: 0, local_read_at: None });
    rig.observe(Fact::Halted { applying: 1 }).unwrap();
    assert_violation(
        rig.observe(Fact::Halted { applying: 0 }),
        Rule::RequestCompletion,
        "1 proposals",
    );
}

#[test]
fn a_proposal_completes_before_its_deadline() {
    let mut rig = Rig::new(&[]);
    rig.node().proposals.push(PendingRequest { ticket: 7, since: 0, local_read_at: None });

    rig.wait(100);
    rig.observe(Fact::Sampled).unwrap();
    rig.wait(1);
    assert_violation(rig.observe(Fact::Sampled), Rule::RequestDeadline, "ticket 7");
}

#[test]
fn the_deadline_of_a_buffered_proposal_starts_at_the_election() {
    let mut rig = Rig::new(&[]);
    let ticket = u64::MAX;
    assert!(raft_core::Ticket(ticket).is_deferred());
    rig.node().proposals.push(PendingRequest { ticket, since: 0, local_read_at: None });

    rig.wait(1000);
    rig.node().before.role = Role::Candidate;
    rig.monitors.completion.on_role(&rig.cluster, 0);

    rig.wait(100);
    rig.observe(Fact::Sampled).unwrap();
    rig.wait(1);
    assert_violation(rig.observe(Fact::Sampled), Rule::RequestDeadline, "proposal overdue");
}

#[test]
fn applied_entries_have_rising_labels_and_supported_kinds() {
    let mut rig = Rig::new(&[]);
    let mut apply = |entry: Entry| rig.observe(Fact::Applying { entry: &entry, level: Some(1) });
    apply(entry(1, Entry::COMMAND, 5)).unwrap();
    apply(entry(2, Entry::COMMAND, 5)).unwrap();

    assert_violation(apply(entry(3, Entry::COMMAND, 4)), Rule::LabelsMonotone, "4 after label 5");
    assert_violation(apply(entry(4, 100, 9)), Rule::VersionCompatibility, "entry 4 of kind 100");
}

#[test]
fn a_read_sees_what_the_node_claims() {
    let mut rig = Rig::new(&[Demand::DataAge]);
    let read = |index, staleness| Fact::ReadReleased {
        index: LogIndex(index),
        staleness,
        too_stale: false,
    };
    assert_violation(rig.observe(read(1, None)), Rule::ReadAfterApply, "applied only index 0");

    rig.wait(1);
    rig.node().view.commit = LogIndex(3);
    rig.observe(Fact::ViewChanged(Changed::COMMIT)).unwrap();
    rig.wait(1);
    rig.observe(read(0, Some(rig.cluster.now))).unwrap();
    assert_violation(rig.observe(read(0, Some(1))), Rule::ReadStalenessBound, "3 was committed");
}

#[test]
fn a_witness_is_not_sent_entries_that_no_disk_holds() {
    let mut rig = Rig::new(&[Demand::Seats]);
    rig.send_append(1, 2).unwrap();

    rig.node().view.members.retain(|member| *member != NodeId(2));
    assert_violation(rig.send_append(3, 4), Rule::MembershipRoleSafety, "up to 4 to witness n2");
}

#[test]
fn a_change_that_loses_the_quorum_must_be_rejected() {
    // The fake's followers never reply, so the leader is the only voter that is known to work.
    let mut rig = Rig::new(&[Demand::Reasons]);
    let remove = Operation::Remove { member: 1 };
    rig.observe(Fact::OperationRequested(&remove)).unwrap();
    rig.observe(Fact::OperationAnswered { what: &remove, accepted: false }).unwrap();

    rig.observe(Fact::OperationRequested(&remove)).unwrap();
    let accepted = rig.observe(Fact::OperationAnswered { what: &remove, accepted: true });
    assert_violation(accepted, Rule::UnsafeChangeRejected, "2 of the 2 remaining voters");
}

#[test]
fn a_change_with_a_false_precondition_must_not_start() {
    let mut rig = Rig::new(&[Demand::Reasons]);
    let conditional = Operation::Conditional {
        expect: Expectation::OtherIndex,
        force: false,
        what: Box::new(Operation::Remove { member: 1 }),
    };
    let started = rig.observe(Fact::OperationStarted(&conditional));
    assert_violation(started, Rule::UnsafeChangeRejected, "(other index) is false");
}

#[test]
fn entries_may_be_resent_once_the_peer_was_unreachable() {
    let mut rig = Rig::new(&[Demand::Portions]);
    rig.send_append(1, 4).unwrap();
    assert_violation(rig.send_append(2, 4), Rule::NoRedundantRetransmit, "entries 2 to 4 to n2");

    rig.observe(Fact::PeerUnreachable { peer: 1 }).unwrap();
    rig.send_append(2, 4).unwrap();
}

#[test]
fn a_skipped_entry_is_not_sent() {
    let mut rig = Rig::new(&[Demand::Portions]);
    rig.cluster.poisoned.push(LogIndex(5));
    rig.node().machine.skip_to(LogIndex(6));
    assert_violation(rig.send_append(5, 6), Rule::SkipSafety, "skipped entry 5");
}

#[test]
fn the_bytes_in_flight_fit_into_the_peer() {
    let mut rig = Rig::new(&[Demand::Portions]);
    rig.node().view.peers = vec![PeerView {
        peer: NodeId(2),
        matched: LogIndex(0),
        next: LogIndex(2),
        inflight: 1,
        inflight_bytes: 100,
    }];
    rig.node().view.loads.tail_bytes = (0, 100);
    rig.observe(Fact::ViewChanged(Changed::PEERS)).unwrap();

    rig.node().view.loads.tail_bytes = (0, 99);
    assert_violation(
        rig.observe(Fact::ViewChanged(Changed::PEERS)),
        Rule::FlowControl,
        "100 bytes",
    );
}

#[test]
fn a_queue_that_is_reported_full_is_full() {
    let mut rig = Rig::new(&[Demand::Reasons]);
    let limits = &mut rig.cluster.schedule.plan.admission;
    limits.proposals = 8;
    limits.deferred = 8;
    limits.deferred_bytes = 1 << 20;

    rig.node().view.loads.deferred = (8, 8);
    rig.observe(Fact::WriteRejected("queue-full")).unwrap();

    rig.node().view.loads.deferred = (7, 8);
    assert_violation(
        rig.observe(Fact::WriteRejected("queue-full")),
        Rule::ErrorReasonsTrue,
        "7 of 8",
    );
}

#[test]
fn a_node_reports_the_lag_that_it_knows_of() {
    let mut rig = Rig::new(&[Demand::Truth]);
    rig.node().tuning.lagging_entries = 4;
    rig.node().view.commit = LogIndex(5);
    rig.observe(Fact::ViewChanged(Changed::COMMIT)).unwrap();
    assert!(rig.monitors.survey(&rig.cluster).0.is_empty());

    rig.node().status.known_commit = LogIndex(5);
    let broken = rig.monitors.survey(&rig.cluster).0.remove(0);
    assert_violation(Err(Box::new(broken)), Rule::StatusAccuracy, "limit of 4 entries");
}

#[test]
fn a_snapshot_transfer_does_not_stall() {
    let mut rig = Rig::new(&[Demand::Supply]);
    let chunk = |confirmed| Fact::ChunkSent { id: 1, to: NodeId(2), confirmed };
    rig.observe(Fact::ChunkingStarted { id: 1 }).unwrap();
    rig.wait(49);
    rig.observe(chunk(64)).unwrap();
    rig.wait(49);
    assert_violation(rig.observe(chunk(64)), Rule::SnapshotSupply, "beyond byte 64");
}

#[test]
fn a_receiver_does_not_restart_a_snapshot_that_it_has_discarded() {
    let mut rig = Rig::new(&[Demand::Supply]);
    let meta = snapshot(7);
    rig.observe(Fact::ReceiveDiscarded(Some((&meta, 64)))).unwrap();
    rig.observe(Fact::ReceiveStarted(&snapshot(8))).unwrap();
    rig.observe(Fact::ReceiveDiscarded(Some((&meta, 64)))).unwrap();
    assert_violation(
        rig.observe(Fact::ReceiveStarted(&meta)),
        Rule::SnapshotSupply,
        "discarded 64 bytes",
    );
}

#[test]
fn a_receiver_may_discard_a_committed_snapshot_unless_it_waits_for_data() {
    let mut rig = Rig::new(&[Demand::Supply]);
    let meta = snapshot(7);
    rig.node().view.commit = LogIndex(7);
    rig.observe(Fact::ReceiveDiscarded(Some((&meta, 64)))).unwrap();
    rig.observe(Fact::ReceiveStarted(&meta)).unwrap();

    rig.node().status.running = false;
    rig.observe(Fact::ReceiveDiscarded(Some((&meta, 64)))).unwrap();
    let restarted = rig.observe(Fact::ReceiveStarted(&meta));
    assert_violation(restarted, Rule::SnapshotSupply, "discarded 64 bytes");
}

#[test]
fn a_sole_voter_waits_only_for_its_promise() {
    let mut rig = Rig::new(&[Demand::Promptness]);
    let node = rig.node();
    node.view.role = Role::Follower;
    node.view.voters = vec![NodeId(1)];
    node.disk.hard.promise = 50;
    node.next_timer = Some(50);
    rig.observe(Fact::Started).unwrap();

    rig.node().next_timer = Some(51);
    assert_violation(rig.observe(Fact::Started), Rule::SoleVoterElects, "waits 51 ns");
}

#[test]
fn a_working_majority_commits() {
    let survey_after_outage = |disabled: usize| {
        let mut rig = Rig::new(&[Demand::Progress]);
        rig.node().view.last = LogPosition::new(Term(1), LogIndex(1));
        rig.cluster.nodes[..disabled].iter_mut().for_each(|node| node.faults.disabled = true);
        rig.monitors.progress.on_faults_changed(&rig.cluster);
        rig.wait(1000);
        rig.monitors.progress.survey(&rig.cluster)
    };

    assert!(survey_after_outage(2).is_none());
    assert_violation(
        survey_after_outage(1).unwrap(),
        Rule::ProgressUnderFaults,
        "n2, n3 are working",
    );
}

#[test]
fn a_new_member_counts_towards_a_majority_only_with_a_working_leader() {
    let survey_without = |disabled: usize| {
        let mut rig = Rig::new(&[Demand::Progress]);
        rig.node().view.last = LogPosition::new(Term(1), LogIndex(1));
        rig.cluster.nodes[disabled].faults.disabled = true;
        rig.cluster.nodes[2].can_vote = false;
        rig.monitors.progress.on_faults_changed(&rig.cluster);
        rig.wait(1000);
        rig.monitors.progress.survey(&rig.cluster)
    };

    assert!(survey_without(0).is_none());
    assert_violation(survey_without(1).unwrap(), Rule::ProgressUnderFaults, "n1, n3 are working");
}

#[test]
fn a_healed_group_has_no_outdated_promise_and_no_snapshot_due() {
    let mut rig = Rig::new(&[Demand::Promptness, Demand::PromisedSnapshots]);
    rig.health().unwrap();

    rig.observe(Fact::OperationRequested(&Operation::TakeSnapshot)).unwrap();
    assert_violation(rig.health(), Rule::RequestedSnapshotTaken, "n1 accepted a request");
    rig.observe(Fact::SnapshotRequested).unwrap();
    rig.health().unwrap();

    rig.node().disk.hard.promise = rig.node().status.promise_ns + 1;
    assert_violation(rig.health(), Rule::PromiseExpiry, "n1 has a promise");
    rig.cluster.ignored.push(Rule::PromiseExpiry);
    rig.health().unwrap();

    rig.cluster.schedule.plan.snapshots.every_entries = 2;
    rig.node().view.commit = LogIndex(21);
    rig.cluster.nodes.iter_mut().for_each(|node| node.machine.skip_to(LogIndex(21)));
    assert_violation(rig.health(), Rule::LogSizeBound, "applied 21 entries");

    rig.cluster.nodes[2].status.membership = Membership::Learner;
    assert_violation(rig.health(), Rule::Healthy, "configured as a Voter acts as a Learner: n3");
}

#[test]
fn a_removed_node_without_peers_must_be_notified_by_a_leader_that_has_known_it() {
    let mut rig = Rig::new(&[]);
    rig.observe(Fact::Started).unwrap();

    let (members, removed) = VOTERS.split_at(2);
    for (node, voters) in rig.cluster.nodes.iter_mut().zip([members, members, removed]) {
        node.view.voters = voters.to_vec();
        node.view.members = voters.to_vec();
    }
    assert_violation(rig.health(), Rule::Healthy, "a removed member still acts as a Voter");

    // A restarted leader need not remember the node.
    rig.observe(Fact::Started).unwrap();
    rig.health().unwrap();
}

#[test]
fn only_entries_of_the_backlog_extend_the_deadline() {
    let mut rig = Rig::new(&[]);
    rig.node().view.commit = LogIndex(2);
    rig.monitors.healthy.restart_deadline(&rig.cluster);
    let problem = rig.health().unwrap_err();

    for (index, overdue) in [(1, false), (2, false), (3, true)] {
        rig.wait(61);
        rig.cluster.nodes[1].view.last.index = LogIndex(index);
        rig.monitors.healthy.note_catch_up(&rig.cluster);
        assert_eq!(rig.monitors.healthy.is_final(&rig.cluster, &problem), overdue, "{index}");
    }
}
