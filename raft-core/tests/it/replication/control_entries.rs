//! Tests of control entries (configurations, settings and skips), including entries from a faulty
//! or malicious leader.

use bytes::Bytes;
use raft_core::{
    AppendEntries, BootError, BootState, ConfigAction, Configuration, DisableReason, Entries,
    Entry, EntryKind, HaltReason, LogIndex, LogPosition, Message, NodeId, Role,
};

use crate::{
    membership::changes::{add_learner, add_voter, remove},
    rig::*,
};

#[test]
fn a_follower_limits_its_uncommitted_configurations() {
    // A follower accepts only a bounded number of uncommitted configurations, and accepts more once
    // they commit.
    let mut rig = Rig::new(3);
    let entry = |index: u64| {
        let kind = EntryKind::CONFIGURATION;
        let payload = Configuration::new((1..=3).map(NodeId)).unwrap().encode();
        (at(1, index), Entry { kind, payload, ..Default::default() })
    };
    let entries = Entries::collect((1..=1_500).map(entry)).unwrap();
    let message = |commit, round| {
        Message::AppendEntries(AppendEntries {
            previous: at(0, 0),
            entries: entries.clone(),
            commit: LogIndex(commit),
            round,
            void_transfer: 0,
        })
    };

    rig.forge(2, 1, 1, message(0, 1)).unwrap();
    assert_eq!(rig.only_reply(1), matched(1_024, 1));

    rig.forge(2, 1, 1, message(1_000, 2)).unwrap();
    rig.forge(2, 1, 1, message(1_000, 3)).unwrap();
    assert_eq!(rig.node(1).last().index, LogIndex(1_500));
    assert_eq!(rig.node(1).halted(), None);
}

/// Returns a group in which n1 has received a configuration entry with `payload` at index 1.
fn with_forged_configuration(payload: Bytes) -> Rig {
    let mut rig = Rig::new(3);
    let entry = Entry { kind: EntryKind::CONFIGURATION, payload, ..Default::default() };
    let message = Message::AppendEntries(AppendEntries {
        previous: at(0, 0),
        entries: Entries::collect([(at(1, 1), entry)]).unwrap(),
        commit: LogIndex(0),
        round: 1,
        void_transfer: 0,
    });
    rig.forge(2, 1, 1, message).unwrap();
    rig
}

#[test]
fn a_blank_configuration_halts_the_node() {
    let rig = with_forged_configuration(Configuration::default().encode());
    assert_eq!(rig.node(1).halted(), Some(HaltReason::UnreadableEntry { index: LogIndex(1) }));
    assert_eq!(rig.node(1).disabled(), None);
}

#[test]
fn a_configuration_of_a_newer_format_disables_the_node() {
    let rig = with_forged_configuration(Bytes::from_static(b"\x09"));
    let kind = EntryKind::CONFIGURATION.0;
    let reason = DisableReason::UnsupportedEntry { index: LogIndex(1), kind };
    assert_eq!(rig.node(1).disabled(), Some(reason));
    assert_eq!(rig.node(1).halted(), None);
}

#[test]
fn a_boot_fails_if_a_settings_entry_is_omitted() {
    // With outdated settings, the node could use a shorter election timeout and so break the vote
    // promise on which a lease relies.
    let mut rig = Rig::new(3);
    rig.elect(1);
    let slow = with(|o| o.election_max_ns *= 2).settings();
    rig.complete_change(1, ConfigAction::SetSettings(slow));
    let at = rig.commit(1);

    rig.crash(2, 0);
    let refused = rig.restart_with(2, |boot| boot.marks.retain(|(p, _)| p.index.0 < at));
    assert_eq!(refused.err(), Some(BootError::MarkLeftOut { index: LogIndex(at) }));

    rig.restart_with(2, |_| ()).unwrap();
    assert_eq!(rig.node(2).settings().election_max_ns, slow.election_max_ns);
}

#[test]
fn an_omitted_control_entry_is_detected_after_a_newer_one_was_truncated() {
    // Regression test: after the truncation, the hard state recorded no control entry at all.
    let mut rig = Rig::with_spares(3, 1, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    let slow = with(|o| o.election_max_ns *= 2).settings();
    rig.complete_change(1, ConfigAction::SetSettings(slow));
    let index = LogIndex(rig.commit(1));

    rig.begin_change(1, add_learner(4));
    rig.deliver_among(&[1, 4]);
    assert!(rig.node(1).last().index > index, "on the disk of the leader alone");
    rig.elect_among(2, &[2, 3]);
    rig.run(1_000 * MS);
    assert_eq!(
        rig.node(1).configuration_index(),
        LogIndex::ZERO,
        "the configuration was truncated"
    );

    rig.crash(1, 0);
    let refused = rig.restart_with(1, |boot| boot.marks.clear());
    assert_eq!(refused.err(), Some(BootError::MarkLeftOut { index }));
}

#[test]
fn a_node_halts_when_it_reads_a_configuration_that_its_driver_omitted() {
    // The node would otherwise keep using the previous voters, so two majorities might not overlap.
    for is_supplied in [true, false] {
        let mut rig = Rig::new(5);
        rig.elect(1);
        rig.complete_change(1, remove(5));
        let index = rig.node(1).status().configuration_index;

        rig.crash(2, 0);
        let refused = rig.restart_with(2, |boot| boot.marks.clear());
        assert_eq!(refused.err(), Some(BootError::MarkLeftOut { index }));

        // Simulate a hard state from an earlier release, which does not record the position of
        // control entries.
        let earlier = |boot: &mut BootState| {
            boot.hard_state.marker = LogPosition::ZERO;
            boot.marks.retain(|_| is_supplied);
        };
        rig.restart_with(2, earlier).unwrap();
        rig.run(200 * MS);
        let halted = rig.node(2).halted();
        assert_eq!(halted, (!is_supplied).then_some(HaltReason::MarkNotTold { index }));
    }
}

/// Returns a group of five servers whose log contains settings changes, membership changes and a skipped
/// command. Also returns the index and kind of each control entry after the log's first entry.
fn with_control_entries() -> (Rig, Vec<(u64, EntryKind)>) {
    let mut rig = Rig::with_spares(3, 2, basic_options());
    rig.elect_among(1, &[1, 2, 3]);
    let all = [1, 2, 3, 4, 5];
    all.iter().for_each(|id| rig.at(*id).poison = Some("poison"));

    let slow = with(|o| o.election_max_ns = 600 * MS).settings();
    rig.complete_change(1, ConfigAction::SetSettings(slow));
    rig.complete_change(1, add_learner(4));

    rig.propose(1, "poison");
    rig.deliver_all();
    let failure = rig.node(1).apply_halted().unwrap();
    let now = rig.now;
    rig.at(1).node.skip_entry(now, failure.index, failure.digest.unwrap()).unwrap();
    rig.drain(1);
    rig.run(100 * MS);
    for id in [1, 2, 3, 4] {
        rig.crash(id, 0);
        rig.restart(id);
    }

    // A joining node receives a snapshot, so that it does not apply the skipped command. n2 takes
    // no snapshot.
    rig.elect_among(3, &[1, 2, 3]);
    rig.run(1_000 * MS);
    rig.complete_change(3, add_voter(5));

    let log = &rig.at(2).disk.log;
    // Exclude the first entry. It only records the initial settings, so boot does not require it.
    let marks = log.iter().skip(1).filter(|(_, entry)| entry.kind.is_mark());
    let marks = marks.map(|(at, entry)| (at.index.0, entry.kind)).collect();
    (rig, marks)
}

/// Regression test: a driver passed only the newest configuration at boot, after which two leaders
/// accepted writes.
#[test]
fn a_boot_fails_if_any_control_entry_is_omitted() {
    let (mut rig, marks) = with_control_entries();
    for kind in [EntryKind::CONFIGURATION, EntryKind::SETTINGS, EntryKind::SKIP] {
        assert!(marks.iter().rev().skip(1).any(|(_, other)| *other == kind), "{marks:?}");
    }

    rig.crash(2, 0);
    let start = |rig: &mut Rig, keep: &dyn Fn(LogPosition, &Entry) -> bool| {
        rig.restart_with(2, |boot: &mut BootState| {
            boot.marks.retain(|(at, entry)| keep(*at, entry))
        })
    };
    for (index, _) in &marks {
        let index = LogIndex(*index);
        let refused = start(&mut rig, &|at, _| at.index != index);
        assert_eq!(refused, Err(BootError::MarkLeftOut { index }));
    }

    let newest = LogIndex(marks.last().unwrap().0);
    assert!(start(&mut rig, &|at, _| at.index == newest).is_err(), "the newest is not enough");
    assert!(start(&mut rig, &|_, entry| entry.kind == EntryKind::CONFIGURATION).is_err());

    start(&mut rig, &|_, _| true).unwrap();
    rig.run(6_000 * MS);
    let leader = rig.ids().into_iter().find(|id| rig.node(*id).role() == Role::Leader);
    let leader = leader.unwrap();

    let ticket = rig.propose(leader, "after");
    rig.run(300 * MS);
    assert!(
        rig.applied(leader).iter().any(|(_, applied)| *applied == Some(ticket.0)),
        "it is written"
    );
    let machine = rig.at(leader).machine;
    assert_eq!(rig.at(2).machine, machine);
}

/// The driver may omit control entries that a snapshot covers, whether the snapshot or the hard
/// state was written last.
#[test]
fn control_entries_below_a_snapshot_may_be_omitted() {
    let (mut rig, marks) = with_control_entries();
    let now = rig.now;
    rig.at(2).node.take_snapshot(now).unwrap();
    rig.drain(2);
    rig.crash(2, 0);
    assert!(rig.at(2).disk.hard.marker.index.0 == marks.last().unwrap().0);
    assert_eq!(rig.at(2).disk.hard.markers().len(), marks.len() - 1);

    rig.restart_with(2, |boot| {
        // Only a covered skip is supplied, and a driver that omits it can still boot.
        assert!(boot.marks.drain(..).all(|(_, entry)| entry.kind == EntryKind::SKIP));
    })
    .unwrap();
    rig.run(2_000 * MS);
    assert_eq!(rig.node(2).halted(), None);
}

#[test]
fn a_node_halts_when_it_reads_any_control_entry_that_its_driver_omitted() {
    // A hard state from an earlier release records only the newest control entry, or none.
    let (mut rig, marks) = with_control_entries();
    rig.crash(2, 0);
    let disk = rig.at(2).disk.clone();

    for (index, kind) in &marks[..marks.len() - 1] {
        rig.at(2).disk = disk.clone();
        let earlier = |boot: &mut BootState| {
            boot.hard_state.set_markers(Vec::new());
            boot.marks.retain(|(at, _)| at.index.0 != *index);
        };
        rig.restart_with(2, earlier).unwrap();
        rig.run(400 * MS);
        let why = HaltReason::MarkNotTold { index: LogIndex(*index) };
        assert_eq!(rig.node(2).halted(), Some(why), "{kind}");
        rig.crash(2, 0);
    }
}
