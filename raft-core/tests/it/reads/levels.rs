//! Tests of follower reads, reads through the log, local reads and minimum read indexes (thesis
//! §6.4).

use raft_core::{
    Configuration, ConfigurationParts, EntryKind, Envelope, Input, LogIndex, Message, NodeId,
    Options, ReadError, ReadFailure, ReadIndex, ReadIndexReply, ReadLevel, ReadRequest, ReadTicket,
    Rejected, Role, RoundId, Term, TransferRequest,
};

use crate::rig::*;

const LINEARIZABLE: ReadLevel = ReadLevel::Linearizable;

/// Returns a three-node group with default options in which n1 leads and no message is in flight.
fn idle_group() -> Rig {
    let mut rig = Rig::with(3, Options::default());
    rig.elect(1);
    rig.run(60 * MS);
    rig.lose_all();
    rig
}

fn level(level: ReadLevel) -> ReadRequest {
    ReadRequest { level, ..ReadRequest::default() }
}

fn not_before(level: ReadLevel, index: u64) -> ReadRequest {
    ReadRequest { level, min_index: LogIndex(index), deadline: None }
}

fn read(rig: &mut Rig, id: u64, request: ReadRequest) -> Result<ReadTicket, ReadError> {
    let now = rig.now;
    let result = rig.at(id).node.read_with(now, request);
    rig.drain(id);
    result
}

fn is_read_index(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::ReadIndex(_))
}

fn is_read_index_reply(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::ReadIndexReply(_))
}

fn read_context(envelope: &Envelope) -> RoundId {
    match envelope.message {
        Message::ReadIndex(request) => request.context,
        _ => panic!("expected ReadIndex, found {envelope:?}"),
    }
}

/// Tests a rule from §6.4 of the Raft thesis.
#[test]
fn a_follower_reads_at_the_index_its_leader_names() {
    // The read index in the leader's reply does not advance the follower's commit index.
    let mut rig = idle_group();
    rig.at(3).slow_apply = true;
    rig.propose(1, "x");
    rig.deliver(|e| e.to.0 == 2);
    rig.deliver(|e| e.to.0 == 1);
    rig.lose_all();
    assert_eq!(rig.commit(1), 2);
    assert_eq!(rig.commit(3), 1);

    let ticket = read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    rig.deliver(is_read_index);
    rig.deliver(|e| e.to.0 == 2);
    rig.deliver(|e| e.to.0 == 1);
    let replies = rig.take(is_read_index_reply);
    assert_eq!(replies.len(), 1);

    rig.lose_all();
    rig.receive(replies[0].clone()).unwrap();
    assert_eq!(rig.commit(3), 1);
    assert_eq!(rig.at(3).ready, [], "n3 knows the read index but lacks the entry");

    rig.run(60 * MS);
    assert_eq!(rig.commit(3), 2);
    assert_eq!(rig.at(3).ready, [], "the entry is committed but not applied");

    rig.step(3, Input::Applied(LogIndex(2))).unwrap();
    assert_eq!(rig.at(3).ready, [(ticket, LogIndex(2), Term(1))]);
    assert_eq!(rig.at(3).freshness, [(LINEARIZABLE, Some(0))]);
}

#[test]
fn a_leader_confirms_a_read_index_only_with_a_later_round() {
    // The leader confirms follower reads with the same rules and heartbeat rounds as its own reads.
    let mut rig = idle_group();
    rig.tick(1);
    rig.deliver(|e| e.from.0 == 1);
    let old = rig.take(|e| e.to.0 == 1);

    read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    rig.deliver(is_read_index);
    for envelope in old {
        rig.receive(envelope).unwrap();
    }
    assert_eq!(rig.take(is_read_index_reply).len(), 0, "an older round proves nothing");

    rig.deliver_all();
    assert_eq!(rig.at(3).ready.len(), 1);
}

#[test]
fn a_deposed_leader_confirms_no_read_index() {
    let mut rig = idle_group();
    read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    rig.deliver(is_read_index);
    rig.deliver(|e| e.from.0 == 1);
    rig.forge(2, 1, 9, vote(false)).unwrap();
    rig.deliver_all();
    assert_eq!(rig.at(3).ready, []);
}

#[test]
fn one_read_index_request_covers_all_earlier_reads() {
    let mut rig = idle_group();
    for _ in 0..1_000 {
        rig.step_only(3, Input::ReadWith(level(LINEARIZABLE))).unwrap();
    }
    rig.drain(3);
    assert_eq!(rig.net.len(), 1);

    // Reads that arrive while a `ReadIndex` request is in flight wait for the next request.
    for _ in 0..10 {
        read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    }
    assert_eq!(rig.net.len(), 1);

    rig.deliver(is_read_index);
    rig.deliver(is_append);
    rig.deliver(|e| e.to.0 == 1);
    rig.deliver(is_read_index_reply);
    assert_eq!(rig.at(3).ready.len(), 1_000);
    rig.deliver_all();
    assert_eq!(rig.at(3).ready.len(), 1_010);
    assert_eq!(rig.node(3).queues().reads, 0);
}

#[test]
fn a_lost_read_index_request_is_retried_with_the_same_id() {
    // A retry with a new id would restart the leader's confirmation round, so a round that takes
    // longer than the retry interval would never complete.
    let mut rig = idle_group();
    let ticket = read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    let first = read_context(&rig.take(is_read_index)[0]);
    for _ in 0..3 {
        rig.tick(1);
        rig.deliver_among(&[1, 2, 3]);
        rig.tick(3);
        let again = rig.take(is_read_index);
        assert_eq!(again.len(), 1);
        assert_eq!(read_context(&again[0]), first);
    }

    // Three copies of the request cause one confirmation round and one reply.
    let request = Message::ReadIndex(ReadIndex { context: first });
    rig.forge(3, 1, 1, request.clone()).unwrap();
    let round = rig.take(is_append);
    for _ in 0..2 {
        rig.forge(3, 1, 1, request.clone()).unwrap();
        assert_eq!(rig.take(is_append).len(), 0);
    }

    for envelope in round {
        rig.receive(envelope).unwrap();
    }
    rig.deliver(|e| e.to.0 == 1);
    let replies = rig.take(is_read_index_reply);
    assert_eq!(replies.len(), 1);
    rig.receive(replies[0].clone()).unwrap();
    assert_eq!(rig.at(3).ready, [(ticket, LogIndex(1), Term(1))]);
    assert_eq!(rig.receive(replies[0].clone()), Err(Rejected::Stale), "a duplicate reply");
}

#[test]
fn unsolicited_read_index_replies_are_rejected() {
    let mut rig = idle_group();
    read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    let context = read_context(&rig.take(is_read_index)[0]);
    let reply =
        |context| Message::ReadIndexReply(ReadIndexReply { context, index: Some(LogIndex(1)) });
    let other = RoundId { number: context.number + 1, ..context };
    let before_restart = RoundId { boot: raft_core::BootId(1), ..context };

    assert_eq!(rig.forge(1, 3, 1, reply(other)), Err(Rejected::Stale));
    assert_eq!(rig.forge(1, 3, 1, reply(before_restart)), Err(Rejected::Stale));
    assert_eq!(rig.forge(2, 3, 1, reply(context)), Err(Rejected::Stale), "n1 leads");
    assert_eq!(rig.forge(1, 3, 0, reply(context)), Err(Rejected::Malformed));
    assert_eq!(rig.at(3).ready, []);

    rig.forge(1, 3, 1, reply(context)).unwrap();
    assert_eq!(rig.at(3).ready.len(), 1);

    // A `ReadIndex` request to a follower, or from a non-member, is rejected.
    let request = |context| Message::ReadIndex(ReadIndex { context });
    assert_eq!(rig.forge(2, 3, 1, request(context)), Err(Rejected::NotLeader));
    assert_eq!(rig.forge(9, 1, 1, request(context)), Err(Rejected::UnknownSender));
}

/// See raft-rs #169 and Ratis-2044.
#[test]
fn a_follower_read_fails_when_the_leader_changes() {
    let mut rig = idle_group();
    let ticket = read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    rig.lose_all();
    rig.forge(2, 3, 2, append((1, 1), &[2], 1, 1)).unwrap();
    assert_eq!(rig.at(3).failed_reads, [(ticket, ReadFailure::LeadershipLost)]);
}

#[test]
fn follower_reads_fail_when_the_follower_starts_an_election() {
    let mut rig = idle_group();
    let ticket = read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    rig.lose_all();
    rig.expire(3);
    assert_eq!(rig.at(3).failed_reads, [(ticket, ReadFailure::LeadershipLost)]);
    assert_eq!(
        read(&mut rig, 3, level(LINEARIZABLE)),
        Err(ReadError::ElectionInProgress { term: Term(1) })
    );
}

#[test]
fn a_follower_that_knows_no_leader_rejects_a_read() {
    let mut rig = idle_group();
    rig.step(3, Input::ForgetLeader).unwrap();
    let none = Err(ReadError::NotLeader { hint: None });
    assert_eq!(read(&mut rig, 3, level(LINEARIZABLE)), none);
}

#[test]
fn a_follower_read_times_out_if_it_is_never_confirmed() {
    // The follower's `ReadIndex` requests are lost, but the leader's heartbeats arrive.
    let mut rig = idle_group();
    let ticket = read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    let timeout = rig.options.pending_after_loss_ns;
    let start = rig.now;
    while rig.at(3).failed_reads.is_empty() {
        assert!(rig.now.since(start) <= timeout);
        rig.net.retain(|e| !is_read_index(e));
        rig.run(10 * MS);
        rig.tick(3);
        rig.net.retain(|e| !is_read_index(e));
    }
    assert_eq!(rig.at(3).failed_reads, [(ticket, ReadFailure::DeadlinePassed)]);
    assert_eq!(rig.node(3).queues().reads, 0);
}

#[test]
fn a_confirmed_read_at_a_follower_survives_its_leader() {
    let mut rig = idle_group();
    rig.at(3).slow_apply = true;
    rig.propose(1, "x");
    rig.run(60 * MS);

    let ticket = read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    rig.run(20 * MS);
    assert_eq!(rig.at(3).ready, []);

    rig.forge(2, 3, 2, append((1, 2), &[2], 2, 1)).unwrap();
    rig.step(3, Input::Applied(LogIndex(2))).unwrap();
    assert_eq!(rig.at(3).ready, [(ticket, LogIndex(2), Term(2))]);
}

#[test]
fn a_leader_confirms_no_follower_reads_during_a_transfer() {
    let mut rig = idle_group();
    let pending = read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    rig.deliver(is_read_index);

    let request = TransferRequest { to: Some(NodeId(2)), replace: false };
    rig.step(1, Input::TransferLeader(request)).unwrap();
    rig.deliver(is_read_index_reply);
    assert_eq!(rig.at(3).failed_reads, [(pending, ReadFailure::NotConfirmed)]);

    let late = read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    rig.deliver(is_read_index);
    rig.deliver(is_read_index_reply);
    assert_eq!(rig.at(3).failed_reads.last(), Some(&(late, ReadFailure::NotConfirmed)));
    assert_eq!(rig.at(3).ready, []);
}

#[test]
fn a_read_through_the_log_waits_for_its_own_entry() {
    // On the other replicas, the read's entry is a no-op.
    let mut rig = idle_group();
    let before = rig.propose(1, "a");
    let ticket = read(&mut rig, 1, level(ReadLevel::ThroughLog)).unwrap();
    let after = rig.propose(1, "b");
    assert_eq!(rig.at(1).ready, []);

    rig.run(60 * MS);
    assert_eq!(rig.at(1).ready, [(ticket, LogIndex(3), Term(1))]);
    assert_eq!(rig.at(1).freshness, [(ReadLevel::ThroughLog, Some(0))]);
    let want = [(1, None), (2, Some(before.0)), (3, None), (4, Some(after.0))];
    assert_eq!(rig.applied(1), want, "the read's entry has no proposal ticket");

    for id in [2, 3] {
        let kinds: Vec<_> = rig
            .at(id)
            .applies
            .iter()
            .flat_map(|a| a.entries.iter().map(|e| e.entry.kind))
            .collect();
        assert_eq!(kinds.iter().filter(|kind| **kind == EntryKind::QUERY).count(), 1);
        assert_eq!(rig.at(id).ready, []);
        assert_eq!(rig.at(id).failed_reads, []);
    }
}

#[test]
fn a_follower_rejects_a_read_through_the_log() {
    let mut rig = idle_group();
    let hint = Some(NodeId(1));
    assert_eq!(read(&mut rig, 2, level(ReadLevel::ThroughLog)), Err(ReadError::NotLeader { hint }));
}

#[test]
fn a_read_through_the_log_fails_when_leadership_is_lost() {
    let mut rig = idle_group();
    let ticket = read(&mut rig, 1, level(ReadLevel::ThroughLog)).unwrap();
    rig.lose_all();
    rig.forge(2, 1, 2, append((1, 1), &[2], 2, 1)).unwrap();
    assert_eq!(rig.at(1).failed_reads, [(ticket, ReadFailure::LeadershipLost)]);
    assert_eq!(rig.at(1).ready, []);
    assert_eq!(rig.log(1), [1, 2]);
}

#[test]
fn a_read_that_is_already_in_the_log_completes_during_a_transfer() {
    let mut rig = idle_group();
    let ticket = read(&mut rig, 1, level(ReadLevel::ThroughLog)).unwrap();
    let request = TransferRequest { to: Some(NodeId(2)), replace: false };
    rig.step(1, Input::TransferLeader(request)).unwrap();
    assert_eq!(
        read(&mut rig, 1, level(ReadLevel::ThroughLog)),
        Err(ReadError::Transferring { to: Some(NodeId(2)) })
    );
    rig.deliver(is_append);
    rig.deliver(|e| e.to.0 == 1);
    assert_eq!(rig.at(1).ready, [(ticket, LogIndex(2), Term(1))]);
}

#[test]
fn the_staleness_of_a_local_read_is_unknown_before_any_leader_contact() {
    let mut rig = Rig::with(3, Options::default());
    let ticket = read(&mut rig, 2, level(ReadLevel::Local)).unwrap();
    assert_eq!(rig.at(2).ready, [(ticket, LogIndex(0), Term(0))]);
    assert_eq!(rig.at(2).freshness, [(ReadLevel::Local, None)]);
}

#[test]
fn a_local_read_reports_its_staleness() {
    let local = level(ReadLevel::Local);
    let mut rig = idle_group();
    rig.propose(1, "x");
    rig.deliver_all();
    rig.run(60 * MS);
    rig.tick(1);
    rig.deliver_all();

    rig.advance_clock(37 * MS);
    let ticket = read(&mut rig, 2, local).unwrap();
    assert_eq!(rig.at(2).ready, [(ticket, LogIndex(2), Term(1))]);
    assert_eq!(rig.at(2).freshness, [(ReadLevel::Local, Some(37 * MS))]);

    // A leader's staleness is the time since its last quorum contact, because it may have been
    // deposed without knowing.
    read(&mut rig, 1, local).unwrap();
    assert_eq!(rig.at(1).freshness, [(ReadLevel::Local, Some(37 * MS))]);

    // Local reads also work during an election.
    rig.expire(3);
    assert_ne!(rig.node(3).role(), Role::Follower);
    read(&mut rig, 3, local).unwrap();
    assert!(rig.at(3).freshness[0].1.unwrap() >= 150 * MS);
}

#[test]
fn a_delayed_append_does_not_reduce_the_reported_staleness() {
    let mut rig = idle_group();
    rig.propose(1, "x");
    let late: Vec<_> = rig.net.iter().filter(|e| e.to.0 == 2).cloned().collect();
    rig.deliver_all();
    rig.at(2).slow_apply = true;
    for write in ["y", "z"] {
        rig.propose(1, write);
        rig.deliver_all();
        rig.run(60 * MS);
    }

    rig.advance_clock(500 * MS);
    let applied = rig.execute_next(2).unwrap();
    rig.step(2, applied).unwrap();
    for append in late {
        rig.receive(append).unwrap();
    }

    read(&mut rig, 2, level(ReadLevel::Local)).unwrap();
    let age = rig.at(2).freshness[0].1.unwrap();
    assert!(age >= 500 * MS, "staleness {age} ignores a committed write that is not applied");
}

#[test]
fn an_append_that_a_snapshot_has_overtaken_does_not_reduce_the_reported_staleness() {
    let mut rig = idle_group();
    rig.propose(1, "x");
    let late = rig.take(|e| e.to.0 == 2);
    assert!(!late.is_empty());

    rig.deliver_among(&[1, 3]);
    rig.step(1, Input::TakeSnapshot).unwrap();
    let meta = rig.node(1).snapshot().unwrap().clone();
    let image = rig.at(1).disk.image(&meta).unwrap();

    rig.at(2).slow_apply = true;
    rig.stage(2, image, 1, 1).unwrap();
    assert!(rig.node(2).applied().0 < rig.commit(2));

    rig.advance_clock(100 * MS);
    for append in late {
        rig.receive(append).unwrap();
    }

    read(&mut rig, 2, level(ReadLevel::Local)).unwrap();
    let age = rig.at(2).freshness[0].1.unwrap();
    assert!(age >= 100 * MS, "staleness {age} ignores a snapshot that is not installed");
}

#[test]
fn a_node_without_data_rejects_reads() {
    let mut rig = Rig::with(4, Options::default());
    rig.voters = Configuration::from_parts(ConfigurationParts {
        voters: [1, 2].map(NodeId).to_vec(),
        witnesses: vec![NodeId(2)],
        ..ConfigurationParts::default()
    })
    .unwrap();
    rig.restart(2);
    rig.restart(3);

    for wanted in [ReadLevel::Local, LINEARIZABLE, ReadLevel::Lease, ReadLevel::ThroughLog] {
        assert_eq!(read(&mut rig, 2, level(wanted)), Err(ReadError::NoData), "a witness");
        assert_eq!(read(&mut rig, 3, level(wanted)), Err(ReadError::NotInGroup), "removed");
    }

    rig.voters = Configuration::default();
    rig.restart(4);
    assert_eq!(read(&mut rig, 4, level(ReadLevel::Local)), Err(ReadError::NoData), "blank");
}

#[test]
fn a_read_waits_for_its_minimum_index() {
    // A minimum index can be combined with every read level.
    for wanted in [ReadLevel::Local, LINEARIZABLE, ReadLevel::ThroughLog, ReadLevel::Lease] {
        let mut rig = Rig::with(3, with(|o| o.lease = true));
        rig.elect(1);
        rig.run(60 * MS);

        let far = if wanted == ReadLevel::ThroughLog { 5 } else { 4 };
        let ticket = read(&mut rig, 1, not_before(wanted, far)).unwrap();
        let nearer = read(&mut rig, 1, not_before(ReadLevel::Local, far - 1)).unwrap();
        // A read that waits for its minimum index does not block later reads.
        let other = rig.read(1);
        rig.deliver_all();
        assert_eq!(rig.at(1).ready.iter().map(|ready| ready.0).collect::<Vec<_>>(), [other]);

        while rig.commit(1) < far - 1 {
            rig.propose(1, "x");
            rig.deliver_all();
        }
        assert_eq!(rig.at(1).ready[1..], [(nearer, LogIndex(far - 1), Term(1))], "{wanted:?}");

        rig.propose(1, "x");
        rig.deliver_all();
        assert_eq!(rig.at(1).ready[2..], [(ticket, LogIndex(far), Term(1))], "{wanted:?}");
    }
}

#[test]
fn a_read_at_a_follower_waits_for_its_minimum_index() {
    let mut rig = idle_group();
    let ticket = read(&mut rig, 3, not_before(LINEARIZABLE, 2)).unwrap();
    let local = read(&mut rig, 3, not_before(ReadLevel::Local, 2)).unwrap();
    rig.deliver_all();
    assert_eq!(rig.at(3).ready, []);

    rig.propose(1, "x");
    rig.run(60 * MS);
    let ready: Vec<_> = rig.at(3).ready.iter().map(|&(read, index, _)| (read, index)).collect();
    assert_eq!(ready.len(), 2);
    assert!(ready.contains(&(ticket, LogIndex(2))));
    assert!(ready.contains(&(local, LogIndex(2))));
}

#[test]
fn a_wait_for_an_index_is_bounded() {
    let mut rig = idle_group();
    let far = 1 + rig.options.ready_lag_max;
    for id in [1, 3] {
        for wanted in [ReadLevel::Local, LINEARIZABLE] {
            let last = LogIndex(1);
            let error = Err(ReadError::IndexTooFarAhead { last });
            assert_eq!(read(&mut rig, id, not_before(wanted, far + 1)), error);
            read(&mut rig, id, not_before(wanted, far)).unwrap();
        }
    }

    rig.run(rig.options.pending_after_loss_ns - 1);
    assert_eq!(rig.at(1).failed_reads, []);
    assert_eq!(rig.at(3).failed_reads, []);

    rig.run(1);
    for id in [1, 3] {
        let failed: Vec<_> = rig.at(id).failed_reads.iter().map(|(_, why)| *why).collect();
        assert_eq!(failed, [ReadFailure::DeadlinePassed; 2]);
        assert_eq!(rig.node(id).queues().reads, 0);
    }
}

#[test]
fn a_read_fails_at_its_deadline() {
    let mut rig = idle_group();
    rig.at(1).slow_apply = true;
    rig.propose(1, "x");
    rig.run(60 * MS);

    let now = rig.now;
    let soon = rig.now.plus(10 * MS);
    let by = |at| ReadRequest { deadline: Some(at), ..level(LINEARIZABLE) };
    assert_eq!(read(&mut rig, 1, by(now)), Err(ReadError::DeadlinePassed));

    let confirmed = read(&mut rig, 1, by(soon)).unwrap();
    rig.deliver_all();
    let unconfirmed = read(&mut rig, 1, by(soon)).unwrap();
    let later = read(&mut rig, 1, by(soon.plus(1))).unwrap();
    rig.lose_all();
    assert_eq!(rig.node(1).deadline(), Some(soon));

    rig.now = soon;
    rig.step(1, Input::Tick).unwrap();
    let mut failed: Vec<_> = rig.at(1).failed_reads.iter().map(|(ticket, _)| *ticket).collect();
    failed.sort_unstable();
    assert_eq!(failed, [confirmed, unconfirmed]);

    rig.advance_clock(1);
    rig.step(1, Input::Tick).unwrap();
    assert_eq!(rig.at(1).failed_reads.last(), Some(&(later, ReadFailure::DeadlinePassed)));
    rig.step(1, Input::Applied(LogIndex(2))).unwrap();
    assert_eq!(rig.at(1).ready, [], "a failed read does not also succeed");
}

#[test]
fn a_follower_read_fails_at_its_deadline() {
    let mut rig = idle_group();
    let soon = rig.now.plus(10 * MS);
    let request = ReadRequest { deadline: Some(soon), ..level(LINEARIZABLE) };
    let ticket = read(&mut rig, 3, request).unwrap();
    rig.now = soon;
    rig.step(3, Input::Tick).unwrap();
    assert_eq!(rig.at(3).failed_reads, [(ticket, ReadFailure::DeadlinePassed)]);
}

#[test]
fn reads_are_admitted_up_to_their_bound_at_every_level() {
    let mut rig = Rig::with(
        3,
        with(|o| {
            o.reads_max = 4;
            o.lease = true;
        }),
    );
    rig.elect(1);
    rig.run(60 * MS);
    rig.at(1).slow_apply = true;
    rig.propose(1, "x");
    rig.deliver_all();

    for wanted in [LINEARIZABLE, ReadLevel::ThroughLog, ReadLevel::Lease] {
        read(&mut rig, 1, level(wanted)).unwrap();
    }
    read(&mut rig, 1, not_before(ReadLevel::Local, 2)).unwrap();
    for wanted in [LINEARIZABLE, ReadLevel::ThroughLog, ReadLevel::Lease, ReadLevel::Local] {
        assert_eq!(read(&mut rig, 1, level(wanted)), Err(ReadError::QueueFull), "{wanted:?}");
    }

    rig.run(60 * MS);
    rig.step(1, Input::Applied(LogIndex(2))).unwrap();
    rig.step(1, Input::Applied(LogIndex(3))).unwrap();
    assert_eq!(rig.at(1).ready.len(), 4);
    assert_eq!(rig.node(1).queues().reads, 0);
}

#[test]
fn reads_are_rejected_while_the_state_machine_is_far_behind() {
    let mut rig = Rig::with(3, with(|o| o.apply_queue_entries_max = 2));
    rig.elect(1);
    rig.run(60 * MS);
    rig.at(1).slow_apply = true;
    for _ in 0..3 {
        rig.step(1, Input::Propose("x".into())).unwrap();
    }
    rig.run(60 * MS);

    assert_eq!(
        read(&mut rig, 1, level(LINEARIZABLE)),
        Err(ReadError::ApplyQueueFull { entries: 3, bytes: 3 })
    );
    read(&mut rig, 1, level(ReadLevel::Local)).unwrap();
}

#[test]
fn all_pending_reads_fail_when_the_leader_halts() {
    let mut rig = idle_group();
    rig.at(1).slow_apply = true;
    rig.propose(1, "x");
    rig.run(60 * MS);
    let mut tickets = vec![
        read(&mut rig, 1, level(LINEARIZABLE)).unwrap(),
        read(&mut rig, 1, level(ReadLevel::ThroughLog)).unwrap(),
        read(&mut rig, 1, not_before(ReadLevel::Local, 9)).unwrap(),
    ];

    rig.step(1, Input::Shutdown).unwrap();
    let mut failed: Vec<_> = rig.at(1).failed_reads.iter().map(|(ticket, _)| *ticket).collect();
    failed.sort_unstable();
    tickets.sort_unstable();
    assert_eq!(failed, tickets);
    assert!(rig.at(1).failed_reads.iter().all(|(_, why)| *why == ReadFailure::Halted));
}

#[test]
fn a_pending_read_fails_when_the_follower_halts() {
    let mut rig = idle_group();
    let ticket = read(&mut rig, 3, level(LINEARIZABLE)).unwrap();
    rig.step(3, Input::Shutdown).unwrap();
    assert_eq!(rig.at(3).failed_reads, [(ticket, ReadFailure::Halted)]);
}

#[test]
fn a_learner_reads_through_its_leader_too() {
    let mut rig = Rig::with(4, Options::default());
    rig.voters = Configuration::from_parts(ConfigurationParts {
        voters: [1, 2, 3].map(NodeId).to_vec(),
        learners: vec![NodeId(4)],
        ..ConfigurationParts::default()
    })
    .unwrap();
    for id in rig.ids() {
        rig.restart(id);
    }
    rig.elect(1);
    rig.run(60 * MS);

    let ticket = read(&mut rig, 4, level(LINEARIZABLE)).unwrap();
    rig.deliver_all();
    assert_eq!(rig.at(4).ready, [(ticket, LogIndex(1), Term(1))]);
}
