//! Tests of proposal admission: which proposals are rejected or deferred, in which order they are
//! appended, and how they complete.
//!
//! A rejected proposal never takes effect, low-priority proposals never displace high-priority
//! ones, and every counter that is incremented is decremented exactly once.

use std::collections::BTreeSet;

use raft_cluster::Random;
use raft_core::{
    AppendEntries, Capacity, DeferredRefusal, DisableReason, Entries, Entry, EntryKind, HaltReason,
    Input, Issued, LogIndex, Message, NodeId, Options, Outcome, Priority, Proposal, ProposeError,
    ReadError, Rejected, Role, Ticket, UnknownReason,
};

use crate::rig::*;

fn low(payload: &'static str) -> Proposal {
    Proposal { payload: payload.into(), priority: Priority::Low, ..Proposal::default() }
}

fn high(payload: &'static str) -> Proposal {
    Proposal { priority: Priority::High, ..low(payload) }
}

/// Proposes to node `id` without polling it.
fn offer(rig: &mut Rig, id: u64, proposal: Proposal) -> Result<Ticket, ProposeError> {
    let now = rig.now;
    rig.at(id).node.propose_with(now, proposal)
}

/// Returns a three-node group led by n1, using the basic Raft options as modified by `change`.
fn leading(change: impl FnOnce(&mut Options)) -> Rig {
    let mut options = basic_options();
    change(&mut options);
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    rig
}

/// Returns the payloads of all entries after the leader's first entry.
fn payloads(rig: &Rig, id: u64) -> Vec<String> {
    let entries = rig.node(id).entries_from(LogIndex(2));
    entries.map(|(_, e)| String::from_utf8(e.payload.to_vec()).unwrap()).collect()
}

/// The scenario comes from another Raft implementation: WARaft.
#[test]
fn a_node_that_does_not_lead_rejects_proposals_with_the_reason() {
    let mut rig = led();
    let hint = Some(NodeId(1));
    assert_eq!(offer(&mut rig, 2, high("x")), Err(ProposeError::NotLeader { hint }));
    assert_eq!(offer(&mut rig, 2, low("x")), Err(ProposeError::NotLeader { hint }));

    rig.expire(3);
    let term = rig.node(3).term();
    assert_eq!(offer(&mut rig, 3, high("x")), Err(ProposeError::ElectionInProgress { term }));

    let blank = rig.add_blank();
    assert_eq!(offer(&mut rig, blank, high("x")), Err(ProposeError::NotInGroup));
    let now = rig.now;
    assert_eq!(rig.at(blank).node.read(now), Err(ReadError::NotInGroup));

    rig.at(2).node.disable(now, 9).unwrap();
    rig.drain(2);
    let reason = Some(DisableReason::Operator(9));
    assert_eq!(offer(&mut rig, 2, high("x")), Err(ProposeError::Disabled { reason }));
    assert_eq!(rig.at(2).node.read(now), Err(ReadError::Disabled { reason }));

    rig.step(3, Input::Shutdown).unwrap();
    assert_eq!(offer(&mut rig, 3, high("x")), Err(ProposeError::Halted));
    for error in [ProposeError::NotInGroup, ProposeError::Disabled { reason }] {
        assert!(error.to_string().chars().next().unwrap().is_lowercase());
    }
}

#[test]
fn each_priority_has_its_own_queue_limit() {
    let mut rig = leading(|o| {
        o.proposals_max = 3;
        o.deferred_max = 2;
    });
    for priority in [Priority::High, Priority::Low] {
        let room = if priority == Priority::High { 3 } else { 2 };
        for _ in 0..room {
            offer(&mut rig, 1, Proposal { priority, ..high("x") }).unwrap();
        }
        let full = Err(ProposeError::QueueFull { priority });
        assert_eq!(offer(&mut rig, 1, Proposal { priority, ..high("x") }), full);
    }
}

#[test]
fn a_leader_rejects_proposals_while_its_store_is_full() {
    let mut rig = leading(|_| ());
    for capacity in [Capacity::ConfigOnly, Capacity::None] {
        rig.step(1, Input::Capacity(capacity)).unwrap();
        assert_eq!(offer(&mut rig, 1, high("x")), Err(ProposeError::CommitStalled));
        assert_eq!(offer(&mut rig, 1, low("x")), Err(ProposeError::CommitStalled));
        assert_eq!(rig.node(1).admits_changes(), capacity == Capacity::ConfigOnly);
    }
    rig.step(1, Input::Capacity(Capacity::All)).unwrap();
    offer(&mut rig, 1, high("x")).unwrap();
}

#[test]
fn a_leader_rejects_requests_while_too_many_entries_wait_to_be_applied() {
    let mut rig = leading(|o| o.apply_queue_entries_max = 5);
    rig.at(1).slow_apply = true;
    for _ in 0..5 {
        offer(&mut rig, 1, high("x")).unwrap();
        rig.drain(1);
        rig.deliver_all();
    }
    let behind = Err(ProposeError::ApplyQueueFull { entries: 5, bytes: 5 });
    assert_eq!(offer(&mut rig, 1, high("x")), behind);
    assert_eq!(offer(&mut rig, 1, low("x")), behind);

    let now = rig.now;
    let behind = Err(ReadError::ApplyQueueFull { entries: 5, bytes: 5 });
    assert_eq!(rig.at(1).node.read(now), behind);

    let commit = rig.node(1).commit();
    rig.step(1, Input::Applied(commit)).unwrap();
    offer(&mut rig, 1, high("x")).unwrap();
}

#[test]
fn unapplied_bytes_beyond_the_apply_window_count_towards_the_limit() {
    let mut rig = leading(|o| {
        o.apply_queue_bytes_max = 10;
        o.apply_inflight_entries_max = 2;
    });
    rig.at(1).slow_apply = true;
    for _ in 0..3 {
        offer(&mut rig, 1, high("1234")).unwrap();
        rig.drain(1);
        rig.deliver_all();
    }

    let queues = rig.node(1).queues();
    assert_eq!(queues.applying, 2);
    assert_eq!(queues.unapplied, 3);
    assert_eq!(queues.unapplied_bytes, 12);
    let behind = ProposeError::ApplyQueueFull { entries: 3, bytes: 12 };
    assert_eq!(offer(&mut rig, 1, high("x")), Err(behind));

    // Applying the entries releases the bytes that were counted against the limit.
    while rig.node(1).applied() < rig.node(1).commit() {
        let next = LogIndex(rig.node(1).applied().0 + 1);
        rig.step(1, Input::Applied(next)).unwrap();
    }
    assert_eq!(rig.node(1).queues().unapplied_bytes, 0);
    offer(&mut rig, 1, high("x")).unwrap();
}

#[test]
fn proposals_are_appended_by_priority_and_then_in_order() {
    let mut rig = leading(|_| ());
    let first = offer(&mut rig, 1, low("l1")).unwrap();
    let direct = offer(&mut rig, 1, high("h1")).unwrap();
    offer(&mut rig, 1, low("l2")).unwrap();
    offer(&mut rig, 1, high("h2")).unwrap();
    assert!(first.is_deferred() && !direct.is_deferred());

    rig.drain(1);
    assert_eq!(payloads(&rig, 1), ["h1", "h2", "l1", "l2"]);

    // `Admitted` maps the deferred ticket to a log ticket before the proposal completes, and the
    // completion uses the log ticket.
    let (deferred, ticket, index) = rig.at(1).admitted[0];
    assert_eq!(deferred, first);
    assert_eq!(index, LogIndex(4));
    assert!(!ticket.is_deferred());

    rig.deliver_all();
    let named = rig.applied(1).into_iter().find(|(at, _)| *at == 4).unwrap();
    assert_eq!(named, (4, Some(ticket.0)));
}

#[test]
fn entries_appended_during_a_poll_are_reported_by_the_next_step() {
    let mut rig = leading(|_| ());
    offer(&mut rig, 1, low("l")).unwrap();
    rig.at(1).slow_disk = true;
    rig.drain(1);

    let accepted = rig.step_only(1, Input::Tick).unwrap();
    assert!(accepted.changed.any(raft_core::Changed::LOG));
    assert_eq!(accepted.log_from, LogIndex(2));

    let accepted = rig.step_only(1, Input::Tick).unwrap();
    assert!(!accepted.changed.any(raft_core::Changed::LOG), "the change is reported only once");
}

#[test]
fn low_priority_proposals_are_batched_by_time_and_by_count() {
    let mut rig = leading(|o| {
        o.batch_delay_ns = 7 * MS;
        o.batch_max = 3;
    });
    offer(&mut rig, 1, low("a")).unwrap();
    rig.drain(1);
    assert_eq!(payloads(&rig, 1).len(), 0);
    assert_eq!(rig.node(1).deadline(), Some(rig.now.plus(7 * MS)));

    rig.tick(1);
    assert_eq!(payloads(&rig, 1), ["a"]);

    for payload in ["b", "c", "d"] {
        assert_eq!(payloads(&rig, 1).len(), 1);
        offer(&mut rig, 1, low(payload)).unwrap();
        rig.drain(1);
    }
    assert_eq!(payloads(&rig, 1), ["a", "b", "c", "d"], "a full batch does not wait");
    assert!(rig.node(1).deadline().unwrap() > rig.now, "no expired deadline remains");
}

/// Returns the rejection, if any, of each of a series of high-priority proposals. If `with_low` is
/// set, low-priority proposals precede them.
fn high_priority_rejections(with_low: bool, change: fn(&mut Options)) -> Vec<Option<Rejected>> {
    let mut rig = leading(|o| {
        o.deferred_max = 3;
        change(o);
    });
    rig.at(1).slow_disk = true;
    rig.at(1).slow_apply = true;

    let mut rejections = Vec::new();
    for round in 0..12 {
        if with_low {
            while offer(&mut rig, 1, low("low")).is_ok() {}
            rig.drain(1);
        }
        rejections.push(rig.step(1, Input::Propose("high".into())).err());
        rig.deliver_all();
        if round == 6 {
            // Let the disk and the state machine catch up completely.
            rig.ack(1);
            rig.deliver_all();
            let commit = rig.node(1).commit();
            rig.step(1, Input::Applied(commit)).unwrap();
        }
    }
    rejections
}

#[test]
fn low_priority_proposals_never_displace_high_priority_ones() {
    // High-priority proposals get the same results with and without low-priority ones.
    type Change = fn(&mut Options);
    let cases: [(Change, Rejected); 4] = [
        (|o| o.proposals_max = 4, Rejected::QueueFull),
        (
            |o| {
                o.tail_entries_max = 5;
                o.append_entries_max = 5;
            },
            Rejected::CommitStalled,
        ),
        (
            |o| {
                o.tail_bytes_max = 16;
                o.entry_bytes_max = 8;
            },
            Rejected::CommitStalled,
        ),
        (|o| o.apply_queue_entries_max = 4, Rejected::ApplyQueueFull),
    ];

    for (change, expected) in cases {
        let alone = high_priority_rejections(false, change);
        assert!(alone.contains(&Some(expected)), "{alone:?}: the limit was never reached");
        assert!(alone.contains(&None));
        assert_eq!(high_priority_rejections(true, change), alone, "{expected}");
    }
}

#[test]
fn queue_counters_match_the_pending_proposals_after_every_step() {
    // Run a random walk over all the ways in which a proposal can be admitted and completed.
    let mut rig = leading(|o| {
        o.deferred_max = 4;
        o.proposals_max = 6;
        o.batch_delay_ns = 3 * MS;
        o.buffer_while_candidate = true;
    });

    let mut random = Random::new(7);
    let mut waiting = BTreeSet::new();
    let mut appended = BTreeSet::new();
    let mut elections_won = 0;
    for _ in 0..2_000 {
        let mut track = |ticket: Result<Ticket, ProposeError>| match ticket {
            Ok(ticket) if ticket.is_deferred() => assert!(waiting.insert(ticket.0)),
            Ok(ticket) => assert!(appended.insert(ticket.0)),
            Err(_) => {}
        };
        let deadline = (random.below(3) == 0).then(|| rig.now.plus(random.below(5) * MS));
        match random.below(9) {
            0..=2 => track(offer(&mut rig, 1, Proposal { deadline, ..low("l") })),
            3..=4 => track(offer(&mut rig, 1, Proposal { deadline, ..high("h") })),
            5 => rig.advance_clock(random.below(4) * MS),
            6 => rig.drain(1),
            7 if random.below(9) == 0 => {
                let _not_leading = rig.step(1, Input::StepDown);
                rig.lose_all();
            }
            7 => {
                rig.step(1, Input::Tick).unwrap();
            }
            _ if rig.node(1).role() != Role::Leader => {
                rig.expire(1);
                if random.below(2) == 0 {
                    rig.deliver_all();
                    elections_won += u64::from(rig.node(1).role() == Role::Leader);
                }
            }
            _ => rig.deliver_all(),
        }
        rig.drain(1);

        let server = rig.at(1);
        for (deferred, ticket, _) in server.admitted.drain(..) {
            assert!(waiting.remove(&deferred.0), "{deferred} is admitted once");
            assert!(appended.insert(ticket.0));
        }

        let mut ended: Vec<u64> = Vec::new();
        for (first, count, _) in server.ends.drain(..) {
            ended.extend(first.0..first.0 + count);
        }
        for apply in server.applies.drain(..) {
            let first = apply.first_ticket.map(|ticket| ticket.0);
            ended.extend(first.into_iter().flat_map(|at| at..at + apply.entries.len()));
        }
        for ticket in ended {
            assert!(appended.remove(&ticket) || waiting.remove(&ticket), "{ticket} ends once");
        }

        let queues = rig.node(1).queues();
        assert_eq!(queues.buffered + queues.deferred, waiting.len() as u64);
        assert_eq!(queues.proposals, appended.len() as u64);
    }
    assert!(elections_won > 5, "{elections_won} elections won");

    if rig.node(1).role() != Role::Leader {
        rig.elect(1);
    }
    rig.run(2_000 * MS);
    let queues = rig.node(1).queues();
    assert_eq!(queues.buffered, 0);
    assert_eq!(queues.deferred, 0);
    assert_eq!(queues.proposals, 0);
    assert_eq!(queues.deferred_bytes, 0);
    assert_eq!(queues.unapplied_bytes, 0);
}

#[test]
fn a_candidate_appends_its_buffered_proposals_when_it_wins() {
    let mut options = basic_options();
    options.buffer_while_candidate = true;
    let mut rig = Rig::with(3, options);
    rig.expire(1);

    let kept = [
        offer(&mut rig, 1, low("l1")).unwrap(),
        offer(&mut rig, 1, high("h1")).unwrap(),
        rig.propose(1, "h2"),
    ];
    assert!(kept.iter().all(|ticket| ticket.is_deferred()));
    assert_eq!(rig.node(1).queues().buffered, 2);

    rig.deliver_all();
    assert_eq!(payloads(&rig, 1), ["h1", "h2", "l1"]);
    assert_eq!(rig.commit(1), 4);
    assert_eq!(rig.at(1).admitted.len(), 3);
}

#[test]
fn buffered_proposals_precede_those_made_after_the_election() {
    // Regression test: a proposal that was buffered during the election was overtaken by proposals
    // made between the election win and the next poll, and by later proposals that fitted when it
    // did not.
    let mut options = basic_options();
    options.buffer_while_candidate = true;
    let mut rig = Rig::with(3, options);
    rig.expire(1);
    rig.propose(1, "first");
    rig.lose_all();

    let grant = envelope(2, 1, 1, vote(true));
    rig.step_only(1, Input::Receive(Box::new(grant))).unwrap();
    assert_eq!(rig.node(1).role(), Role::Leader);

    assert!(rig.propose(1, "second").is_deferred());
    assert!(!rig.propose(1, "third").is_deferred(), "nothing waits any more");
    rig.forge(2, 1, 1, matched(4, 1)).unwrap();
    assert_eq!(payloads(&rig, 1), ["first", "second", "third"]);
}

#[test]
fn a_lost_election_rejects_the_buffered_proposals() {
    // The rejection is definite: the buffered proposals never reach a log.
    let mut options = basic_options();
    options.buffer_while_candidate = true;
    let mut rig = Rig::with(3, options);
    rig.expire(1);
    let ticket = offer(&mut rig, 1, high("h")).unwrap();
    let second = offer(&mut rig, 1, low("l")).unwrap();

    rig.forge(2, 1, 1, append((0, 0), &[1], 1, 1)).unwrap();
    let lost = Outcome::Refused(DeferredRefusal::ElectionLost);
    assert_eq!(rig.at(1).ends, [(ticket, 2, lost)]);
    assert_eq!(second.0, ticket.0 + 1);
    assert_eq!(rig.log(1), [1]);
}

/// The scenario comes from other Raft implementations: openraft #2096, summitdb #5.
#[test]
fn losing_leadership_rejects_the_deferred_proposals() {
    let mut rig = leading(|o| o.batch_delay_ns = 7 * MS);
    let deferred = offer(&mut rig, 1, low("l")).unwrap();
    let appended = rig.propose(1, "h");

    rig.forge(2, 1, 9, append((0, 0), &[], 0, 1)).unwrap();
    let lost = Outcome::Refused(DeferredRefusal::NotLeader);
    assert_eq!(rig.at(1).ends, [(deferred, 1, lost)], "the appended {appended} stays pending");
    assert_eq!(rig.node(1).queues().proposals, 1);
}

#[test]
fn a_deadline_affects_only_proposals_that_are_not_yet_appended() {
    let mut rig = leading(|o| o.batch_delay_ns = 20 * MS);
    let at = rig.now.plus(5 * MS);
    let dropped = offer(&mut rig, 1, Proposal { deadline: Some(at), ..low("l") }).unwrap();
    let appended = offer(&mut rig, 1, Proposal { deadline: Some(at), ..high("h") }).unwrap();
    offer(&mut rig, 1, low("stays")).unwrap();
    rig.drain(1);
    assert_eq!(rig.node(1).deadline(), Some(at));

    rig.tick(1);
    let late = Outcome::Refused(DeferredRefusal::DeadlinePassed);
    assert_eq!(rig.at(1).ends, [(dropped, 1, late)]);

    rig.run(30 * MS);
    assert_eq!(payloads(&rig, 1), ["h", "stays"]);
    assert_eq!(rig.at(1).ends.len(), 1, "{appended} was applied");
}

#[test]
fn an_expired_deferred_proposal_is_dropped_even_without_a_tick() {
    let mut rig = leading(|o| o.batch_delay_ns = 20 * MS);
    let at = rig.now.plus(5 * MS);
    let dropped = offer(&mut rig, 1, Proposal { deadline: Some(at), ..low("x") }).unwrap();
    rig.advance_clock(50 * MS);
    rig.step(1, Input::Read).unwrap();
    let late = Outcome::Refused(DeferredRefusal::DeadlinePassed);
    assert_eq!(rig.at(1).ends.last(), Some(&(dropped, 1, late)));
}

#[test]
fn a_shutdown_ends_every_request_once_with_the_right_outcome() {
    let mut rig = leading(|o| o.batch_delay_ns = 7 * MS);
    rig.at(1).slow_disk = true;
    let deferred = offer(&mut rig, 1, low("l")).unwrap();
    let appended = rig.propose(1, "h");
    let read = rig.read(1);
    let now = rig.now;
    let operation = rig.at(1).node.disable(now, 1).unwrap();

    rig.step(1, Input::Shutdown).unwrap();
    rig.step(1, Input::Shutdown).unwrap_err();

    let server = rig.at(1);
    let unknown = Outcome::Unknown(UnknownReason::Shutdown);
    let lost = Outcome::Refused(DeferredRefusal::NotLeader);
    assert_eq!(server.ends, [(deferred, 1, lost), (appended, 1, unknown)]);
    assert_eq!(server.failed_reads.iter().map(|(r, _)| *r).collect::<Vec<_>>(), [read]);
    let failure = raft_core::OperationFailure::Unknown(UnknownReason::Shutdown);
    assert_eq!(server.operations, [(operation, Err(failure))]);
    assert_eq!(server.halted, Some(HaltReason::Shutdown));
}

#[test]
fn a_shutdown_without_a_role_change_rejects_the_deferred_proposals() {
    let mut rig = leading(|o| o.batch_delay_ns = 7 * MS);
    let deferred = offer(&mut rig, 1, low("l")).unwrap();
    rig.step(1, Input::Shutdown).unwrap();
    assert_eq!(rig.at(1).ends, [(deferred, 1, Outcome::Refused(DeferredRefusal::Halted))]);
}

#[test]
fn a_follower_with_a_full_store_writes_each_append_completely() {
    // After every step, the in-memory log must equal the disk contents plus the pending writes.
    for slow in [false, true] {
        let mut rig = Rig::new(3);
        rig.boot_with_log(1, 2, None, &[1, 1, 2, 2]);
        rig.at(1).slow_disk = slow;

        rig.step(1, Input::Capacity(Capacity::None)).unwrap();
        rig.forge(2, 1, 3, append((1, 2), &[3, 3], 0, 1)).unwrap();
        assert_eq!(rig.log(1), [1, 1, 3, 3]);
        rig.forge(2, 1, 3, append((3, 4), &[3], 5, 2)).unwrap();

        let mut disk = rig.at(1).disk.clone();
        for (write, _) in rig.at(1).disk.pending.clone() {
            disk.publish(&write).unwrap();
        }
        let terms: Vec<u64> = disk.log.iter().map(|(p, _)| p.term.0).collect();
        // To free space in a full store, the entries that a snapshot covers are compacted, and only
        // the last position is kept.
        let covered = usize::from(rig.node(1).log_base().index.0 > 0);
        assert_eq!(terms, rig.log(1)[covered..]);
    }
}

#[test]
fn a_label_carries_over_to_later_entries_and_leaders() {
    let mut rig = leading(|_| ());
    assert_eq!(rig.node(1).last_label(), Some(0));
    offer(&mut rig, 1, Proposal { label: 41, ..high("a") }).unwrap();
    offer(&mut rig, 1, high("b")).unwrap();
    offer(&mut rig, 1, Proposal { label: 42, ..low("c") }).unwrap();
    rig.drain(1);
    rig.deliver_all();

    let labels =
        |rig: &Rig, id| rig.node(id).entries_from(LogIndex(1)).map(|(_, e)| e.label).collect();
    let all: Vec<u64> = labels(&rig, 2);
    assert_eq!(all, [0, 41, 41, 42]);

    rig.run(100 * MS);
    rig.crash(1, 0);
    rig.elect_among(2, &[2, 3]);
    assert_eq!(rig.node(2).last_label(), Some(42), "its no-op carries the label on");

    // The label also survives a restart.
    rig.restart(1);
    assert_eq!(rig.node(1).last_label(), Some(42));
}

#[test]
fn a_truncation_discards_the_labels_of_the_truncated_entries() {
    let mut rig = Rig::new(3);
    rig.boot_with_log(1, 1, None, &[1, 1]);
    rig.at(1).disk.log[1].1.label = 5;
    rig.restart(1);
    assert_eq!(rig.node(1).last_label(), Some(5));

    rig.forge(2, 1, 3, append((0, 0), &[2], 0, 1)).unwrap();
    assert_eq!(rig.log(1), [2]);
    assert_eq!(rig.node(1).last_label(), Some(0), "the label is that of the leader's entry");
}

#[test]
fn a_truncation_without_a_replacement_restores_the_label_of_the_preceding_entry() {
    // The log fills the term table, and has two entries of its last term. The follower can then
    // truncate the last entry, but has no room for a replacement of a new term.
    let mut options = basic_options();
    options.term_runs_max = 1_024;
    let mut rig = Rig::with(3, options);
    let terms: Vec<u64> = (1..=1_024).collect();
    rig.forge(2, 1, 1_024, append((0, 0), &terms[..1_023], 0, 1)).unwrap();

    let labelled = |index, label| {
        (at(1_024, index), Entry { kind: EntryKind::COMMAND, label, ..Entry::default() })
    };
    let last_two = AppendEntries {
        previous: at(1_023, 1_023),
        entries: Entries::collect([labelled(1_024, 4), labelled(1_025, 5)]).unwrap(),
        round: 1,
        ..AppendEntries::default()
    };
    rig.forge(2, 1, 1_024, Message::AppendEntries(last_two)).unwrap();
    assert_eq!(rig.node(1).last_label(), Some(5));

    rig.forge(3, 1, 1_025, append((1_024, 1_024), &[1_025], 0, 1)).unwrap();
    assert_eq!(rig.log(1), terms, "the last entry is truncated and not replaced");
    assert_eq!(rig.node(1).last_label(), Some(4));
}

#[test]
fn a_candidate_buffers_proposals_without_options_at_high_priority() {
    let mut options = basic_options();
    options.buffer_while_candidate = true;
    options.deferred_max = 1;
    let mut rig = Rig::with(3, options);
    rig.expire(1);

    let accepted = rig.step(1, Input::Propose("x".into())).unwrap();
    assert!(matches!(accepted.issued, Issued::Deferred(ticket) if ticket.is_deferred()));
    assert_eq!(rig.step(1, Input::Propose("y".into())), Err(Rejected::QueueFull));
    let full = ProposeError::QueueFull { priority: Priority::High };
    assert_eq!(offer(&mut rig, 1, high("y")), Err(full));
    offer(&mut rig, 1, low("z")).expect("the other queue is not full");
}

// Unresponsive peers.

/// Returns a three-node group in which n1 leads and n3 has crashed.
fn with_a_dead_peer() -> Rig {
    let mut rig = leading(|o| {
        o.heartbeat_ns = 10 * MS;
        o.election_min_ns = 100 * MS;
        o.request_timeout_ns = 50 * MS;
    });
    rig.crash(3, 0);
    rig
}

/// Returns the number of messages sent to n3 in each of `beats` heartbeat intervals, while n2
/// replies normally.
fn messages_to_dead_peer(rig: &mut Rig, beats: u64) -> Vec<usize> {
    let mut sent = Vec::new();
    for _ in 0..beats {
        rig.advance_clock(10 * MS);
        rig.step(1, Input::Tick).unwrap();
        let to_three = rig.take(|e| e.to.0 == 3);
        let entries = |e: &raft_core::Envelope| as_append(&e.message).entries.len();
        assert!(to_three.iter().all(|e| entries(e) <= 1));
        sent.push(to_three.len());
        rig.deliver_among(&[1, 2]);
    }
    sent
}

#[test]
fn a_silent_peer_receives_small_probes_with_backoff() {
    let mut rig = with_a_dead_peer();
    rig.propose(1, "x");
    rig.deliver_among(&[1, 2]);
    let early = messages_to_dead_peer(&mut rig, 4);
    assert_eq!(early, [1, 1, 1, 1], "heartbeats, and nothing is repeated");

    let late = messages_to_dead_peer(&mut rig, 40);
    assert!(late.iter().all(|n| *n <= 1));
    let gaps: Vec<usize> = late.split(|n| *n == 1).map(<[usize]>::len).collect();
    assert_eq!(gaps[..6], [0, 0, 0, 1, 3, 7], "{late:?}: up to one short of an election timeout");
    assert!(gaps.iter().all(|gap| *gap <= 8), "{late:?}");

    let peer = rig.node(1).peers().find(|p| p.peer.0 == 3).unwrap();
    assert!(peer.silent);
    assert_eq!(peer.inflight, 1, "the append may still arrive");
    assert_eq!(peer.inflight_bytes, 1);
}

#[test]
fn a_dead_peer_costs_no_memory() {
    let mut rig = with_a_dead_peer();
    messages_to_dead_peer(&mut rig, 10);
    for _ in 0..500 {
        rig.propose(1, "xxxxxxxxxxxxxxxx");
        assert_eq!(rig.take(|e| e.to.0 == 3).len(), 0, "no entries are streamed to a silent peer");
        rig.deliver_among(&[1, 2]);
    }

    let peer = rig.node(1).peers().find(|p| p.peer.0 == 3).unwrap();
    assert_eq!(peer.inflight, 0);
    assert_eq!(peer.inflight_bytes, 0);
    assert_eq!(rig.commit(1), 501);
}

#[test]
fn a_silent_peer_is_probed_as_soon_as_it_sends_a_message() {
    // The leader then resumes streaming entries to the peer.
    let mut rig = with_a_dead_peer();
    messages_to_dead_peer(&mut rig, 30);
    rig.propose(1, "x");
    rig.lose_all();
    rig.restart(3);

    let term = rig.node(1).term().0;
    rig.forge(3, 1, term, stale_term()).unwrap_err();
    assert_eq!(rig.take(|e| e.to.0 == 3).len(), 0, "a rejected message does not count as contact");

    rig.forge(3, 1, term, pre_vote(3, 1, term, (0, 0))).unwrap();
    let probe: Vec<_> = rig.take(|e| e.to.0 == 3 && is_append(e));
    assert_eq!(probe.len(), 1);

    for envelope in probe {
        rig.receive(envelope).unwrap();
    }
    rig.deliver_all();
    assert_eq!(rig.log(3), rig.log(1));
    assert!(!rig.node(1).peers().any(|peer| peer.silent));
}

#[test]
fn an_unreachable_report_stops_the_stream_of_entries() {
    let mut rig = led();
    rig.lose_all();
    rig.step(1, Input::Unreachable(NodeId(3))).unwrap();
    rig.propose(1, "x");
    assert_eq!(rig.take(|e| e.to.0 == 3).len(), 0);

    assert_eq!(rig.step(1, Input::Unreachable(NodeId(9))), Err(Rejected::UnknownSender));
    rig.step(2, Input::Unreachable(NodeId(3))).unwrap();
    rig.run(200 * MS);
    assert_eq!(rig.commit(3), 2, "n3 catches up despite the report");
}
