//! Tests of a former witness that votes as a data member while its snapshot waits for a commit.

use raft_core::{ChangeError, Envelope, HaltReason, Lifecycle, Message, Options, Role};

use crate::{
    membership::{
        changes::*,
        joint::replace,
        witness::{assert_same_data, kinds, with_witness},
    },
    rig::*,
};

/// Returns a group in which the state machines of n1 and n2 have failed at a command. The voter n3
/// stored that command as a witness, and so needs a snapshot that no node can take.
fn with_unsupplied_voter(options: Options) -> Rig {
    let mut rig = with_witness(options);
    for id in [1, 2, 3] {
        rig.at(id).poison = Some("poison");
    }
    rig.propose(1, "poison");
    rig.run(100 * MS);

    rig.complete_change(1, remove(3));
    rig.change_with(1, forced(replace(&[1, 2, 3], false))).unwrap();
    rig.run(200 * MS);
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);
    rig
}

/// Has n1 append a skip of the command at which its state machine has failed.
fn append_skip(rig: &mut Rig) {
    let failure = rig.node(1).apply_halted().unwrap();
    let now = rig.now;
    rig.at(1).node.skip_entry(now, failure.index, failure.digest.unwrap()).unwrap();
    rig.drain(1);
}

/// Checks that n1 and n3 get past the skip without n2, and then commit a new command.
fn assert_recovers(rig: &mut Rig) {
    for _ in 0..60 {
        rig.run(1_000 * MS);
        if matches!(rig.node(1).halted(), Some(HaltReason::SkipDecided { .. })) {
            rig.crash(1, 0);
            rig.restart(1);
        }
    }
    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Running);

    let leader = [1, 3].into_iter().find(|id| rig.node(*id).role() == Role::Leader).unwrap();
    rig.propose(leader, "after");
    rig.run(1_000 * MS);
    assert_eq!(rig.node(3).applied(), rig.node(leader).last().index);
    assert_same_data(rig, 3, 1);
}

#[test]
fn a_skip_commits_with_a_voter_whose_snapshot_waits_for_that_skip() {
    let mut rig = with_unsupplied_voter(basic_options());
    rig.at(2).up = false;
    append_skip(&mut rig);

    assert_recovers(&mut rig);
}

#[test]
fn a_skip_commits_if_the_state_machines_fail_only_after_the_former_witness_got_its_vote() {
    let mut rig = with_witness(basic_options());
    for id in [1, 2] {
        rig.at(id).poison = Some("poison");
        rig.at(id).slow_apply = true;
    }
    rig.propose(1, "poison");
    rig.run(100 * MS);
    rig.complete_change(1, remove(3));
    rig.complete_change(1, replace(&[1, 2, 3], false));

    rig.at(2).up = false;
    let failure = rig.execute_next(1).unwrap();
    rig.at(1).lane.clear();
    rig.at(1).slow_apply = false;
    rig.step(1, failure).unwrap();
    append_skip(&mut rig);

    assert_recovers(&mut rig);
}

#[test]
fn a_former_witness_does_not_stand_for_the_second_copy_that_the_settings_require() {
    let mut rig = with_unsupplied_voter(with(|o| o.witness_after_data_copy = true));
    let commit = rig.commit(1);
    rig.at(2).up = false;
    append_skip(&mut rig);
    rig.run(30_000 * MS);

    assert_eq!(rig.commit(1), commit);
}

#[test]
fn a_restarted_leader_commits_a_skip_with_a_former_witness() {
    // The leader then has to read each entry from its disk.
    let mut rig = with_unsupplied_voter(with(|o| o.append_entries_max = 1));
    rig.at(2).up = false;
    append_skip(&mut rig);
    for id in [1, 3] {
        rig.crash(id, 0);
        rig.restart(id);
    }
    rig.lose_all();

    assert_recovers(&mut rig);
}

#[test]
fn a_former_witness_replaces_a_voter_that_responds_but_stores_nothing() {
    let mut rig = with_unsupplied_voter(basic_options());
    rig.at(2).slow_disk = true;
    append_skip(&mut rig);

    assert_recovers(&mut rig);
}

#[test]
fn a_former_witness_does_not_count_while_another_voter_may_still_acknowledge() {
    let mut rig = with_unsupplied_voter(basic_options());
    let commit = rig.commit(1);
    let stored = rig.node(3).last();

    rig.at(2).slow_disk = true;
    append_skip(&mut rig);
    rig.run(200 * MS);

    assert_eq!(rig.commit(1), commit);
    assert_eq!(rig.node(3).last(), stored);
}

#[test]
fn a_former_witness_gets_no_entry_before_a_data_voter_has_stored_it() {
    let mut rig = with_unsupplied_voter(basic_options());
    rig.at(2).up = false;
    rig.at(1).slow_disk = true;
    append_skip(&mut rig);
    rig.run(3_000 * MS);

    assert!(rig.node(3).last() < rig.node(1).last());
}

#[test]
fn a_former_witness_does_not_count_while_its_snapshot_can_be_taken() {
    let mut rig = with_witness(basic_options());
    rig.propose(1, "x");
    rig.run(100 * MS);
    rig.complete_change(1, remove(3));

    rig.at(1).slow_takes = true;
    rig.complete_change(1, replace(&[1, 2, 3], false));
    rig.at(2).up = false;
    let commit = rig.commit(1);
    rig.propose(1, "y");
    rig.run(30_000 * MS);
    assert_eq!(rig.commit(1), commit);

    rig.at(1).slow_takes = false;
    rig.finish_takes(1);
    rig.run(10_000 * MS);
    assert!(rig.commit(1) > commit);
    assert_same_data(&mut rig, 3, 1);
}

#[test]
fn the_log_of_a_former_witness_is_no_copy_of_the_data() {
    let mut rig = with_unsupplied_voter(basic_options());
    rig.at(2).up = false;
    rig.change(1, add_learner(4)).unwrap();
    rig.run(5_000 * MS);
    assert_eq!(rig.commit(1), rig.node(1).last().index.0, "n3 has stored the whole log");

    let result = rig.change(1, replace(&[3], false));
    assert!(matches!(result, Err(ChangeError::WouldBreakQuorum { .. })), "{result:?}");
}

#[test]
fn a_former_witness_does_not_wait_for_itself_as_the_second_copy() {
    let mut rig = with_unsupplied_voter(with(|o| o.witness_after_data_copy = true));
    rig.at(2).up = false;
    rig.change_with(1, forced(remove(2))).unwrap();
    append_skip(&mut rig);

    assert_recovers(&mut rig);
}

#[test]
fn a_former_witness_with_a_slow_disk_is_not_flooded() {
    let mut rig = with_unsupplied_voter(basic_options());
    rig.at(2).up = false;
    rig.at(3).slow_disk = true;
    append_skip(&mut rig);

    let carries_entries = |envelope: &&Envelope| match &envelope.message {
        Message::AppendEntries(append) => envelope.to.0 == 3 && !append.entries.is_empty(),
        _ => false,
    };
    let start = rig.now;
    let mut appends = 0;
    for _ in 0..100 {
        rig.tick(1);
        for (from, to) in [(1, 3), (3, 1)] {
            appends += rig.net.iter().filter(carries_entries).count() as u64;
            for envelope in rig.take(|e| (e.from.0, e.to.0) == (from, to)) {
                rig.receive(envelope).unwrap();
            }
        }
        rig.take(|e| e.to.0 == 2);
    }

    let timeouts = rig.now.since(start) / rig.node(1).options().election_min_ns;
    assert!((1..=timeouts + 1).contains(&appends), "{appends} appends in {timeouts} timeouts");
}

#[test]
fn a_former_witness_accepts_a_snapshot_that_may_replace_its_uncommitted_stubs() {
    let mut rig = with_witness(basic_options());
    rig.propose(1, "x");
    rig.run(100 * MS);

    // Only n3 receives the entries after its removal, which therefore stay uncommitted.
    rig.begin_change(1, remove(3));
    rig.deliver_among(&[1, 2]);
    rig.at(2).up = false;
    for command in ["y", "z"] {
        rig.propose(1, command);
    }
    rig.run(100 * MS);
    rig.change_with(1, forced(add_learner(3))).unwrap();
    rig.run(100 * MS);

    assert_eq!(rig.node(3).lifecycle(), Lifecycle::Quarantined);
    let commit = rig.commit(3) as usize;
    assert_eq!(kinds(&mut rig, 3)[commit..].iter().filter(|kind| kind.is_stub()).count(), 2);
    assert_eq!(rig.node(3).snapshot_above().0, rig.commit(3));
}
