//! Tests of skipping an entry on which the state machine fails. The nodes stop applying, commit a
//! skip entry, rebuild their state machines and continue after the skipped entry.
//!
//! A command that makes every state machine fail must not stop the group permanently, and the
//! replicas must not diverge.

use raft_core::{
    AppendEntries, Apply, Capacity, DisableReason, Entries, EntryKind, HaltReason, Input,
    Lifecycle, LogIndex, Message, Node, NodeId, OperationFailure, OperationTicket, Options,
    ProposeError, ReadError, Rejected, Role, SkipError, SnapshotMeta, TransferRequest,
    UnknownReason,
};

use crate::rig::*;

const POISON: &str = "poison";

/// Returns a three-node group in which every state machine has failed on the command at index 3.
fn poisoned() -> Rig {
    poisoned_under(basic_options())
}

fn poisoned_under(options: Options) -> Rig {
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    for id in rig.ids() {
        rig.at(id).poison = Some(POISON);
    }

    rig.propose(1, "before");
    rig.deliver_all();
    rig.propose(1, POISON);
    rig.deliver_all();

    for id in rig.ids() {
        let at = rig.node(id).apply_halted().unwrap();
        assert_eq!(at.index, LogIndex(3), "n{id}");
        assert_eq!(rig.node(id).applied(), LogIndex(2), "n{id}");
    }
    rig
}

fn digest(rig: &Rig, id: u64, index: u64) -> u64 {
    let (_, entry) = rig.node(id).entries_from(LogIndex(index)).next().unwrap();
    entry.digest()
}

fn skip(rig: &mut Rig, id: u64, index: u64, digest: u64) -> Result<OperationTicket, SkipError> {
    let now = rig.now;
    let result = rig.at(id).node.skip_entry(now, LogIndex(index), digest);
    rig.drain(id);
    result
}

/// Restarts each node that halted because of the skip, with a fresh state machine.
fn rebuild(rig: &mut Rig) {
    for id in rig.ids() {
        if rig.node(id).halted() == Some(HaltReason::SkipDecided { index: LogIndex(3) }) {
            rig.crash(id, 0);
            rig.restart(id);
        }
    }
}

/// Proposes a command at index 3 on which the state machines of n1 and n2 fail, and makes the group
/// skip it.
fn fail_and_skip_index_3(rig: &mut Rig) {
    rig.propose(1, POISON);
    rig.run(100 * MS);
    let digest = digest(rig, 1, 3);
    skip(rig, 1, 3, digest).unwrap();
    for _ in 0..5 {
        rig.run(300 * MS);
        rebuild(rig);
    }
    rig.run(3_000 * MS);
}

fn take_snapshots(rig: &mut Rig) {
    for id in [1, 2] {
        let now = rig.now;
        rig.at(id).node.take_snapshot(now).unwrap();
        rig.drain(id);
    }
}

#[test]
fn a_group_survives_a_command_that_no_state_machine_can_apply() {
    // The scenario comes from toniq Raft.
    let mut rig = poisoned();

    // The group still holds elections and replicates, but rejects proposals and reads.
    let now = rig.now;
    let failure = rig.node(1).apply_halted();
    let proposed = rig.at(1).node.propose(now, "x".into());
    assert_eq!(proposed, Err(ProposeError::ApplyHalted { at: failure }));
    assert_eq!(rig.at(1).node.read(now), Err(ReadError::ApplyHalted { at: failure }));

    rig.run(500 * MS);
    assert_eq!(rig.node(1).role(), Role::Leader);
    rig.elect_among(2, &[1, 2, 3]);
    assert_eq!(rig.commit(2), 4, "the new leader's first entry is committed but not applied");
    assert_eq!(rig.at(2).machine.applied, 2);

    let digest = digest(&rig, 2, 3);
    let ticket = skip(&mut rig, 2, 3, digest).unwrap();
    for _ in 0..20 {
        rig.run(300 * MS);
        rebuild(&mut rig);
    }
    assert_eq!(rig.at(2).operations, [(ticket, Ok(LogIndex(5)))]);

    let machines: Vec<_> = rig.ids().iter().map(|id| rig.at(*id).machine).collect();
    assert!(machines[0].applied > 5, "{machines:?}");
    assert!(machines.iter().all(|machine| *machine == machines[0]), "{machines:?}");

    let leader = rig.ids().into_iter().find(|id| rig.node(*id).role() == Role::Leader).unwrap();
    rig.propose(leader, "after");
    rig.deliver_all();
    assert!(rig.ids().iter().all(|id| rig.node(*id).apply_halted().is_none()));

    // Every node emitted the skipped entry in a batch of its own, flagged as skipped.
    for id in rig.ids() {
        let skipped: Vec<_> = rig.at(id).applies.iter().filter(|apply| apply.skipped).collect();
        assert!(!skipped.is_empty(), "n{id}");
        for apply in skipped {
            assert_eq!(apply.entries.len(), 1, "n{id}");
            assert_eq!(apply.entries.first(), Some(LogIndex(3)), "n{id}");
        }
    }
}

#[test]
fn a_skip_is_rejected_during_a_leadership_transfer() {
    let mut rig = poisoned();
    let now = rig.now;
    let digest = digest(&rig, 1, 3);
    let to = Some(NodeId(2));
    rig.at(1).node.transfer(now, TransferRequest { to, replace: false }).unwrap();
    rig.drain(1);
    assert_eq!(skip(&mut rig, 1, 3, digest), Err(SkipError::Busy));

    rig.deliver_all();
    assert_eq!(rig.node(2).role(), Role::Leader, "the rejected skip did not disturb the transfer");
    skip(&mut rig, 2, 3, digest).unwrap();
}

#[test]
fn a_skip_is_rejected_if_the_state_machine_has_not_failed() {
    let mut rig = led();
    assert_eq!(skip(&mut rig, 1, 1, 0), Err(SkipError::NotHaltedThere { at: None }));
}

#[test]
fn a_skip_must_name_the_entry_on_which_the_state_machine_failed() {
    let mut rig = poisoned();
    let hint = Some(NodeId(1));
    assert_eq!(skip(&mut rig, 2, 3, 0), Err(SkipError::NotLeader { hint }));
    let input = Input::SkipEntry { index: LogIndex(3), digest: 0 };
    assert_eq!(rig.step(2, input), Err(Rejected::NotLeader));

    let at = Some(LogIndex(3));
    assert_eq!(skip(&mut rig, 1, 2, 0), Err(SkipError::NotHaltedThere { at }));

    let actual = digest(&rig, 1, 3);
    assert_eq!(skip(&mut rig, 1, 3, !actual), Err(SkipError::DigestMismatch { actual }));
    let input = Input::SkipEntry { index: LogIndex(3), digest: !actual };
    assert_eq!(rig.step(1, input), Err(Rejected::SkipRefused));

    // A full store accepts a skip, because the log cannot be compacted until applying resumes.
    rig.step(1, Input::Capacity(Capacity::None)).unwrap();
    skip(&mut rig, 1, 3, actual).unwrap();
    let duplicate = SkipError::AlreadyAppended { at: LogIndex(4) };
    assert_eq!(skip(&mut rig, 1, 3, actual), Err(duplicate));
    assert_eq!(rig.log(1).len(), 4);
}

#[test]
fn a_skip_is_rejected_at_protocol_level_0() {
    let mut options = basic_options();
    options.level = 0;
    let mut rig = Rig::with(1, options);
    rig.elect(1);
    rig.at(1).poison = Some(POISON);
    rig.propose(1, POISON);
    assert_eq!(skip(&mut rig, 1, 2, 0), Err(SkipError::Level));
}

#[test]
fn no_snapshot_is_requested_at_an_index_that_cannot_be_applied() {
    // The node has emitted the failing entry for apply, but the state machine will never reach that
    // index.
    let mut rig = poisoned();
    rig.step(1, Input::TakeSnapshot).unwrap();
    rig.run(500 * MS);
    assert_eq!(rig.node(1).role(), Role::Leader);
    assert_eq!(rig.node(1).applied(), LogIndex(2));
    assert_eq!(rig.at(1).asked_takes, []);
}

#[test]
fn no_snapshot_is_taken_between_an_entry_and_its_skip() {
    // A node that starts from or receives such a snapshot could not tell whether the entry was
    // applied or skipped in it, and would have to disable itself.
    let mut options = basic_options();
    options.snapshot_entries = 1;
    options.apply_inflight_entries_max = 1;
    let mut rig = poisoned_under(options);
    rig.elect_among(2, &[1, 2, 3]);
    let digest = digest(&rig, 2, 3);
    skip(&mut rig, 2, 3, digest).unwrap();
    rig.deliver_all();

    for id in rig.ids() {
        // Discard the snapshot requests for indexes after the failing entry, which were never
        // completed.
        rig.at(id).asked_takes.clear();
    }

    let mut taken = Vec::new();
    for _ in 0..20 {
        rebuild(&mut rig);
        rig.run(300 * MS);
        for id in rig.ids() {
            taken.extend(rig.at(id).asked_takes.iter().map(|(_, meta)| meta.index().0));
        }
    }

    for id in rig.ids() {
        assert_eq!(rig.node(id).disabled(), None, "n{id}");
        assert_eq!(rig.servers[id as usize - 1].machine, rig.servers[0].machine, "n{id}");
    }
    assert!(taken.contains(&5), "{taken:?}");
    assert!(!taken.iter().any(|at| (3..5).contains(at)), "{taken:?}");
}

#[test]
fn a_failure_is_accepted_once_and_only_for_an_emitted_entry() {
    let mut rig = led();
    rig.at(1).slow_apply = true;
    rig.propose(1, "a");
    rig.propose(1, "b");
    rig.deliver_all();
    assert_eq!(rig.node(1).applied(), LogIndex(1));

    for index in [0, 1, 4] {
        let result = rig.step(1, Input::ApplyFailed(LogIndex(index)));
        assert_eq!(result, Err(Rejected::AppliedTooFar), "{index}");
    }

    rig.step(1, Input::ApplyFailed(LogIndex(3))).unwrap();
    assert_eq!(rig.node(1).applied(), LogIndex(2), "everything before it was applied");
    assert_eq!(rig.step(1, Input::ApplyFailed(LogIndex(3))), Err(Rejected::ApplyHalted));
    assert_eq!(rig.step(1, Input::Applied(LogIndex(3))), Err(Rejected::AppliedTooFar));

    let emitted = rig.at(1).applies.len();
    rig.run(300 * MS);
    assert_eq!(rig.at(1).applies.len(), emitted, "no more entries are emitted");
}

#[test]
fn an_entry_that_left_memory_is_read_back_for_its_digest() {
    let mut options = basic_options();
    options.tail_entries_max = 1;
    options.append_entries_max = 1;
    let mut rig = Rig::with(1, options);
    rig.elect(1);
    rig.at(1).slow_apply = true;
    rig.at(1).slow_reads = true;
    rig.propose(1, POISON);
    rig.propose(1, "after");
    rig.propose(1, "after that");
    assert_eq!(rig.node(1).entries_from(LogIndex(1)).count(), 1);

    rig.step(1, Input::ApplyFailed(LogIndex(2))).unwrap();
    assert_eq!(rig.node(1).apply_halted().unwrap().digest, None);
    assert_eq!(skip(&mut rig, 1, 2, 0), Err(SkipError::Busy), "the entry is being read");

    let request = *rig.at(1).fetches.last().unwrap();
    assert_eq!(request.first, LogIndex(2));
    assert_eq!(request.last, LogIndex(2));
    rig.complete_read(1, request);
    let digest = rig.node(1).apply_halted().unwrap().digest.unwrap();
    skip(&mut rig, 1, 2, digest).unwrap();
    assert_eq!(rig.node(1).halted(), Some(HaltReason::SkipDecided { index: LogIndex(2) }));
}

#[test]
fn a_replica_does_not_apply_an_entry_while_its_skip_is_uncommitted() {
    // n3 restarts with a fresh state machine, which has not seen the failing entry.
    let mut rig = poisoned();
    rig.crash(3, 0);
    rig.restart(3);

    let digest = digest(&rig, 1, 3);
    rig.lose_all();
    skip(&mut rig, 1, 3, digest).unwrap();
    rig.lose_all();

    let send_skip_to_n3 = |rig: &mut Rig, commit: LogIndex, round: u64| {
        let term = rig.node(1).term().0;
        let (position, entry) = rig.node(1).entries_from(LogIndex(4)).next().unwrap();
        let entries = Entries::collect([(position, entry.clone())]).unwrap();
        let message = Message::AppendEntries(AppendEntries {
            previous: at(1, 3),
            entries,
            commit,
            round,
            void_transfer: 0,
        });
        rig.forge(1, 3, term, message).unwrap();
    };

    send_skip_to_n3(&mut rig, LogIndex(3), 90);
    assert_eq!(rig.at(3).machine.applied, 2);
    assert_eq!(rig.node(3).commit(), LogIndex(3));
    assert_eq!(rig.node(3).apply_halted(), None, "the failing command was not emitted");

    send_skip_to_n3(&mut rig, LogIndex(4), 91);
    assert_eq!(rig.at(3).machine.applied, 4);
    assert_eq!(rig.node(3).halted(), None);
}

#[test]
fn an_entry_is_applied_if_its_skip_is_truncated() {
    let mut rig = poisoned();
    rig.crash(3, 0);
    rig.restart(3);
    rig.at(3).poison = None;

    let digest = digest(&rig, 1, 3);
    rig.lose_all();
    skip(&mut rig, 1, 3, digest).unwrap();
    rig.deliver(|e| e.to.0 == 3);
    rig.lose_all();
    assert_eq!(rig.log(3).len(), 4);

    rig.forge(2, 3, 9, append((1, 3), &[9], 4, 1)).unwrap();
    assert_eq!(rig.at(3).machine.applied, 4);
    assert_eq!(rig.log(3), [1, 1, 1, 9]);
}

#[test]
fn a_node_that_can_apply_the_entry_becomes_leader_and_rejects_the_skip() {
    let mut rig = poisoned();
    rig.crash(3, 0);
    rig.restart(3);
    rig.at(3).poison = None;
    rig.run(1_000 * MS);
    assert!(rig.at(3).machine.applied >= 3, "the state machine of n3 has applied the command");
    assert_eq!(rig.node(3).role(), Role::Leader, "only n3 can still serve clients");

    let digest = digest(&rig, 3, 3);
    assert_eq!(skip(&mut rig, 3, 3, digest), Err(SkipError::NotHaltedThere { at: None }));
    rig.propose(3, "more");
}

#[test]
fn a_skip_is_rejected_if_a_follower_has_applied_the_entry() {
    let mut rig = poisoned();
    let digest = digest(&rig, 1, 3);
    let mut reply = matched(3, 1);
    if let Message::AppendReply(reply) = &mut reply {
        reply.applied = LogIndex(3);
    }
    rig.forge(3, 1, 1, reply).unwrap();

    assert_eq!(skip(&mut rig, 1, 3, digest), Err(SkipError::AppliedElsewhere { node: NodeId(3) }));
}

/// Returns a group in which n3 has applied the command at index 3, on which n1 and n2 have failed.
/// The replies of n3 were lost, so n1 still accepts a skip.
fn applied_only_by_n3() -> Rig {
    let mut rig = poisoned();
    rig.crash(3, 0);
    rig.restart(3);
    rig.at(3).poison = None;
    while rig.at(3).machine.applied < 3 {
        rig.tick(1);
        rig.deliver(|e| e.to.0 == 3);
        rig.sent_by(3);
    }
    rig
}

/// Skips index 3 at n1, and runs until the nodes have rebuilt their state machines.
fn skip_and_rebuild(rig: &mut Rig) {
    let digest = digest(rig, 1, 3);
    skip(rig, 1, 3, digest).unwrap();
    for _ in 0..20 {
        rig.run(300 * MS);
        rebuild(rig);
    }
    assert_eq!(rig.servers[0].machine, rig.servers[1].machine);
}

#[test]
fn a_replica_that_applied_a_skipped_entry_is_rebuilt_from_its_log() {
    let mut rig = applied_only_by_n3();
    skip_and_rebuild(&mut rig);
    assert_eq!(rig.servers[2].machine, rig.servers[0].machine);
}

#[test]
fn a_replica_whose_snapshot_includes_a_skipped_entry_is_disabled() {
    let mut rig = applied_only_by_n3();
    let now = rig.now;
    rig.at(3).node.take_snapshot(now).unwrap();
    rig.drain(3);

    skip_and_rebuild(&mut rig);
    let reason = DisableReason::SkipAfterApply { index: LogIndex(3) };
    assert_eq!(rig.node(3).disabled(), Some(reason));
    assert_eq!(rig.at(3).lifecycles, [(Lifecycle::Disabled, Some(reason))]);

    let now = rig.now;
    rig.at(3).node.enable(now).unwrap();
    rig.drain(3);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);

    rig.crash(3, 0);
    rig.restart(3);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined, "the quarantine is durable");
}

#[test]
fn a_snapshot_between_an_entry_and_its_skip_disables_the_receiver() {
    let mut rig = poisoned();
    let digest = digest(&rig, 1, 3);
    skip(&mut rig, 1, 3, digest).unwrap();
    rig.deliver(|e| e.to.0 == 3);
    rig.lose_all();

    rig.crash(3, 0);
    // Simulate a hard state from an earlier release, which does not record the committed position.
    rig.restart_with(3, |boot| boot.hard_state.committed = at(0, 0)).unwrap();

    let settings = *rig.node(3).settings();
    let meta = SnapshotMeta::empty(at(1, 3), rig.voters.clone(), settings, 0);
    let image = Image { meta, machine: Machine { applied: 3, hash: 1 } };
    rig.stage(3, image, 2, 9).unwrap();
    assert_eq!(rig.node(3).applied().0, 3);
    assert_eq!(rig.log(3).len(), 4, "n3 has the skip entry");

    rig.forge(2, 3, 9, append((1, 4), &[], 4, 1)).unwrap();
    let reason = DisableReason::SkipAfterApply { index: LogIndex(3) };
    assert_eq!(rig.node(3).disabled(), Some(reason));
}

#[test]
fn a_node_halts_for_a_skip_only_after_the_pending_apply_ends() {
    // The skip commits while the entry is being applied, and the apply may then either fail or
    // succeed.
    for fails in [true, false] {
        let mut rig = poisoned();
        rig.crash(3, 0);
        rig.restart(3);
        rig.at(3).slow_apply = true;
        rig.run(200 * MS);

        let digest = digest(&rig, 1, 3);
        skip(&mut rig, 1, 3, digest).unwrap();
        rig.deliver_all();
        rig.run(100 * MS);
        rebuild(&mut rig);
        for _ in 0..10 {
            rig.run(300 * MS);
            rebuild(&mut rig);
        }
        assert_eq!(rig.node(3).halted(), None);
        assert_eq!(rig.node(3).disabled(), None);

        if fails {
            rig.step(3, Input::ApplyFailed(LogIndex(3))).unwrap();
        } else {
            rig.at(3).poison = None;
            rig.step(3, Input::Applied(LogIndex(3))).unwrap();
        }

        // The node halts so that its state machine can be rebuilt without the entry.
        let halted = HaltReason::SkipDecided { index: LogIndex(3) };
        assert_eq!(rig.node(3).halted(), Some(halted));
    }
}

/// Boots a node whose log has a committed entry at index 5 that skips entry 3. Its durable state
/// machine is at index `applied` and has skipped the entries in `skipped`.
fn boot_with_skip(applied: u64, skipped: &[u64]) -> Node {
    let mut rig = poisoned();
    let digest = digest(&rig, 1, 3);
    rig.lose_all();
    rig.elect_among(2, &[1, 2, 3]);
    skip(&mut rig, 2, 3, digest).unwrap();
    rig.deliver_all();

    let disk = rig.at(1).disk.clone();
    assert!(disk.log.iter().any(|(p, e)| p.index.0 == 5 && e.kind == EntryKind::SKIP));
    let skipped = skipped.iter().copied().map(LogIndex).collect();
    let boot = disk.boot(77, &rig.voters);
    let boot = boot.with_applied(LogIndex(applied)).with_skipped(skipped);
    let mut node = Node::boot(rig.options.clone(), boot, rig.now).unwrap();

    let term = node.term().0;
    let last = node.last();
    let commit = last.index.0;
    let heartbeat = envelope(2, 1, term, append((last.term.0, last.index.0), &[], commit, 1));
    node.step(rig.now, Input::Receive(Box::new(heartbeat))).unwrap();
    node
}

#[test]
fn a_durable_state_machine_is_rebuilt_unless_it_skipped_the_entry() {
    let must_rebuild = Some(HaltReason::SkipDecided { index: LogIndex(3) });
    assert_eq!(boot_with_skip(2, &[]).halted(), None, "index 3 is not applied yet");
    assert_eq!(boot_with_skip(3, &[]).halted(), must_rebuild, "index 3 was applied, not skipped");
    assert_eq!(boot_with_skip(4, &[]).halted(), must_rebuild);
    assert_eq!(boot_with_skip(3, &[3]).halted(), None);
    assert_eq!(boot_with_skip(4, &[3]).halted(), None);
    assert_eq!(boot_with_skip(5, &[]).halted(), None, "the skip entry itself was applied");
}

#[test]
fn a_skip_is_superseded_if_a_new_leader_overwrites_its_entry() {
    let mut rig = poisoned();
    let digest = digest(&rig, 1, 3);
    rig.lose_all();
    let ticket = skip(&mut rig, 1, 3, digest).unwrap();
    rig.lose_all();
    rig.forge(2, 1, 9, append((1, 3), &[9], 4, 1)).unwrap();
    assert_eq!(rig.at(1).operations, [(ticket, Err(OperationFailure::Superseded))]);
}

#[test]
fn the_outcome_of_a_skip_is_unknown_after_leadership_is_lost() {
    let mut rig = poisoned();
    let digest = digest(&rig, 1, 3);
    rig.lose_all();
    let ticket = skip(&mut rig, 1, 3, digest).unwrap();
    rig.lose_all();
    rig.step(1, Input::StepDown).unwrap();
    assert!(rig.at(1).operations.is_empty());
    rig.advance_clock(rig.options.pending_after_loss_ns);
    rig.step(1, Input::Tick).unwrap();
    let unknown = OperationFailure::Unknown(UnknownReason::LeadershipLost);
    assert_eq!(rig.at(1).operations, [(ticket, Err(unknown))]);
}

#[test]
fn a_proposal_that_is_skipped_still_ends_once() {
    let mut rig = Rig::new(1);
    rig.elect(1);
    rig.at(1).poison = Some(POISON);
    rig.at(1).slow_disk = true;
    let ticket = rig.propose(1, POISON);
    rig.propose(1, "after");
    rig.ack(1);
    assert_eq!(rig.applied(1).iter().filter(|(_, t)| *t == Some(ticket.0)).count(), 1);

    let digest = digest(&rig, 1, 2);
    skip(&mut rig, 1, 2, digest).unwrap();
    rig.ack(1);
    assert_eq!(rig.node(1).halted(), Some(HaltReason::SkipDecided { index: LogIndex(2) }));
    assert_eq!(rig.at(1).operations.len(), 1, "the skip completed before the node halted");
}

#[test]
fn a_lagging_follower_gets_a_snapshot_from_a_leader_that_failed_again() {
    let mut options = basic_options();
    options.snapshot_keep_entries = 0;
    options.retained_entries_max = 0;
    let mut rig = Rig::with(3, options);
    rig.elect(1);
    for id in rig.ids() {
        rig.at(id).poison = Some(POISON);
    }

    // n3 is down and lacks the entries that the snapshots cover.
    rig.crash(3, 0);
    rig.propose(1, "before");
    rig.run(100 * MS);
    take_snapshots(&mut rig);
    rig.run(100 * MS);
    assert_eq!(rig.node(1).log_base().index, LogIndex(2));

    fail_and_skip_index_3(&mut rig);
    if rig.node(1).role() != Role::Leader {
        rig.elect_among(1, &[1, 2]);
    }
    rig.run(100 * MS);
    assert!(rig.node(1).apply_halted().is_none() && rig.node(2).apply_halted().is_none());

    // A second command fails. Then n2 is lost and n3 returns.
    let second = rig.node(1).last().index.next();
    rig.propose(1, POISON);
    rig.run(100 * MS);
    assert_eq!(rig.node(1).apply_halted().unwrap().index, second);

    rig.crash(2, 0);
    rig.restart(3);
    for _ in 0..20 {
        rig.run(3_000 * MS);
        rebuild(&mut rig);
    }
    assert_eq!(rig.node(1).role(), Role::Leader);

    let digest = digest(&rig, 1, second.0);
    let _ = skip(&mut rig, 1, second.0, digest);
    for _ in 0..20 {
        rig.run(3_000 * MS);
        rebuild(&mut rig);
    }
    let last = rig.node(1).last().index;
    assert_eq!(rig.commit(1), last.0, "n1 and n3 are a quorum");
    assert_eq!(rig.node(3).last().index, last);
}

#[test]
fn a_skipped_entry_is_not_replicated_after_a_restart_from_a_snapshot() {
    let mut options = basic_options();
    options.append_entries_max = 1;
    let mut rig = Rig::with(3, options);
    rig.elect(1);

    // The state machine of n3 could apply the command, but n3 is down.
    rig.at(1).poison = Some(POISON);
    rig.at(2).poison = Some(POISON);
    rig.crash(3, 0);
    rig.propose(1, "before");
    rig.run(100 * MS);

    fail_and_skip_index_3(&mut rig);
    take_snapshots(&mut rig);
    assert_eq!(rig.node(1).log_base().index, LogIndex(3), "the log starts after the skipped entry");

    for id in [1, 2] {
        rig.crash(id, 0);
        rig.restart(id);
    }
    rig.elect_among(1, &[1, 2]);

    rig.restart(3);
    rig.run(3_000 * MS);
    let applies_index_3 = |apply: &Apply| {
        !apply.skipped && apply.entries.iter().any(|entry| entry.position.index == LogIndex(3))
    };
    assert!(!rig.at(3).applies.iter().any(applies_index_3), "n3 applied the skipped entry");
}
