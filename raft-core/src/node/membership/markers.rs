//! Updates the node when configuration, settings and skip entries (log markers) are appended,
//! truncated or committed (thesis §4.1).

use crate::{
    error::HaltReason,
    input::Changed,
    log::{Entries, Entry, EntryKind, EntryRef, Run},
    membership::{configuration::Configuration, markers::must_be_passed_at_boot},
    node::Node,
    options::Options,
    role::state::RoleState,
    settings::Settings,
    types::{LogIndex, LogPosition},
};

impl Node {
    /// Finishes processing the configuration, settings and skip entries found at boot. The
    /// configuration is recorded as already reported, because the driver supplied it.
    pub(crate) fn markers_recovered(&mut self) {
        let base = self.configuration.clone();
        self.update_own_membership(&base, None);
        self.settle_settings();
        self.markers.history.settle_upto(self.machine.applied());
        self.update_contents();

        self.markers.recover(self.commit, &self.hard, self.snapshots.newest_index());
    }

    /// Processes the non-command entries of a run that was just appended.
    pub(crate) fn markers_appended(&mut self, run: &Run) {
        for entry in run.iter().filter(|entry| entry.entry.kind != EntryKind::COMMAND) {
            self.marker_appended(entry.position, entry.entry);
        }
    }

    /// Updates the node for a newly appended entry that is a configuration, a settings change, a
    /// decision to skip an entry, or a witness's entry without payload. Halts the node if the entry
    /// cannot be decoded.
    pub(crate) fn marker_appended(&mut self, position: LogPosition, entry: &Entry) {
        self.leave_fast_path();
        let index = position.index;
        if must_be_passed_at_boot(entry) {
            self.markers.record(position);
        }

        match entry.kind {
            EntryKind::CONFIGURATION => match Configuration::decode(entry.payload.clone()) {
                Ok(configuration) if !configuration.is_blank() => {
                    self.markers.history.push(index, configuration);
                    self.activate_configuration(Some(index));
                }
                Ok(_) | Err(_) => self.halt(HaltReason::UnreadableEntry { index }),
            },
            EntryKind::SETTINGS => match Settings::of_entry(&entry.payload) {
                Some(settings) => {
                    self.change_pending_settings(|markers| markers.push_settings(index, settings));
                }
                None => self.halt(HaltReason::UnreadableEntry { index }),
            },
            EntryKind::SKIP => self.skip_appended(index, &entry.payload),
            stub if stub.is_stub() => self.gaps.stub_appended(index),
            _ => {}
        }
    }

    /// Checks entries read back from disk, and halts if one of them should have been declared in
    /// `Boot` but was not.
    ///
    /// An undeclared marker means that the node has been using an outdated configuration or
    /// outdated settings, or could apply a skipped command. An undeclared stub means that a data
    /// member lacks a payload.
    pub(crate) fn check_fetched(&mut self, entries: &Entries) {
        let wants_data = !self.own_seat.is_witness() && !self.lacks_data();
        let mut special = entries.runs().iter().filter(|run| !run.is_plain()).flat_map(Run::iter);
        let covered = self.snapshots.newest_index();
        let is_known = |index| index <= covered || self.markers.allows(index);

        let undeclared = special.find_map(|EntryRef { position, entry }| {
            let index = position.index;
            if !is_known(index) && must_be_passed_at_boot(entry) {
                Some(HaltReason::MarkNotTold { index })
            } else if entry.kind.is_stub() && wants_data && index > self.gaps.last_stub() {
                Some(HaltReason::StubWithoutData { index })
            } else {
                None
            }
        });
        if let Some(reason) = undeclared {
            self.halt(reason);
        }
    }

    /// Forgets the configuration, settings and skip entries at or above `from` after a log
    /// truncation, and reverts the configuration if necessary.
    pub(crate) fn markers_truncated(&mut self, from: LogIndex) {
        self.change_pending_settings(|markers| markers.truncate_settings_from(from));
        self.skips.truncate_from(from);
        if let Some(gaps) = self.gaps.allocated() {
            gaps.truncate_from(from);
        }

        // The entry that the hard state names still exists if it is below the truncation point.
        let recorded = Some(self.hard.marker.index).filter(|index| *index < from);
        let known_elsewhere = recorded.max(self.skips.newest_upto(from));
        let configuration_changed = self.markers.truncate_from(from, known_elsewhere, &self.log);
        if configuration_changed {
            self.activate_configuration(None);
        }
    }

    /// Processes the configuration, settings and skip entries that became committed when the commit
    /// index advanced from `before`.
    pub(crate) fn markers_committed(&mut self, before: LogIndex) {
        self.settle_settings();

        let index = self.markers.history.at(self.commit).index;
        if index > before {
            self.markers.on_committed(index);
            self.changed(Changed::CONFIGURATION);
            self.on_configuration_committed(index);
        }

        if let Some(at) = self.skips.newest_upto(self.commit) {
            self.markers.on_committed(at);
        }

        self.changes_committed();
        self.advance_witness();
        self.markers_applied();
    }

    /// Discards configuration history below the applied index, because no snapshot will be taken
    /// there any more.
    pub(crate) fn markers_applied(&mut self) {
        if self.markers.history.len() > 0 {
            self.markers.history.settle_upto(self.machine.applied().min(self.commit));
        }
    }

    /// Activates the pending settings entries that are at or below the commit index.
    fn settle_settings(&mut self) {
        while let Some((index, settings)) = self.markers.take_committed_settings(self.commit) {
            let before = core::mem::replace(&mut self.settings, settings);
            if before == settings {
                // The settings are unchanged, as when a new leader appends them again.
                continue;
            }

            Options::adopt_shared(&mut self.options, &settings);
            if index > self.machine.emitted() {
                self.snapshots.handed_out.settings_committed(before, index, settings);
            }
            if let RoleState::Leader(leader) = &mut self.role {
                // Followers may now use shorter election timeouts, so bring the next heartbeat
                // forward.
                leader.heartbeat_at = leader.heartbeat_at.min(self.now.plus(settings.heartbeat_ns));
                // Restart the check-quorum period, because earlier responses followed the old
                // heartbeat interval.
                leader.rounds.restart_quorum_period(self.now);
            }
            self.retime_election();
        }
    }
}
