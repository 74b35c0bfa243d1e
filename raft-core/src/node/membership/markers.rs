//! Log markers at a node: noticed where they are appended, forgotten where they are cut off,
//! settled where they are committed. Thesis §4.1.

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
    /// What boot found: settles what the machine already holds. It needs no telling.
    pub(crate) fn markers_recovered(&mut self) {
        let base = self.configuration.clone();
        self.update_own_membership(&base, None);
        self.settle_settings();
        self.markers.history.settle_upto(self.machine.applied);
        self.update_contents();
        let (index, _) = self.markers.history.newest();
        self.markers.announced = (index, index <= self.commit);
        let known = self.hard.marker;
        if known.index <= self.snapshots.newest_index() {
            // What a snapshot covers is settled: nothing about it need be written anew.
            self.markers.newest = self.markers.newest.max(known);
        }
        self.markers.decided = self.hard.committed.index;
    }

    /// How many entries of `run` may be appended without holding too many markers.
    pub(crate) fn markers_fit(&self, run: &Run) -> u64 {
        let mut room = self.markers.room();
        if run.len() <= room as u64 {
            return run.len();
        }
        let fits = run.as_slice().iter().take_while(|entry| {
            let marker = entry.kind.is_mark();
            let fits = !marker || room > 0;
            room = room.saturating_sub(usize::from(marker));
            fits
        });
        fits.count() as u64
    }

    /// Takes note of what the core itself acts on among entries just appended.
    pub(crate) fn markers_appended(&mut self, run: &Run) {
        for entry in run.iter().filter(|e| e.entry.kind != EntryKind::COMMAND) {
            self.marker_appended(entry.position, entry.entry);
        }
    }

    /// Takes note of one entry just appended.
    pub(crate) fn marker_appended(&mut self, position: LogPosition, entry: &Entry) {
        self.leave_fast_path();
        let index = position.index;
        if must_be_passed_at_boot(entry) {
            self.markers.newest = position;
            self.markers.places.push(index);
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
                Some(settings) => self.markers.settings.push((index, settings)),
                None => self.halt(HaltReason::UnreadableEntry { index }),
            },
            EntryKind::SKIP => self.skip_appended(index, &entry.payload),
            stub if stub.is_stub() => self.stub_appended(index),
            _ => {}
        }
    }

    /// Entries were read back. Halts if boot should have told of one of them and did not: of a log
    /// marker, without which this node counts by an older configuration, promises by older settings
    /// or runs what is skipped, or of a stub where data is wanted.
    pub(crate) fn check_fetched(&mut self, entries: &Entries) {
        let wants_data = !self.own_seat.is_witness() && !self.lacks_data();
        let rare = entries.runs().iter().filter(|run| !run.is_plain()).flat_map(Run::iter);
        let covered = self.snapshots.newest_index();
        let told = |index| index <= covered || self.markers.places.allow(index);
        let untold = rare.filter_map(|EntryRef { position: LogPosition { index, .. }, entry }| {
            if !told(index) && must_be_passed_at_boot(entry) {
                Some(HaltReason::MarkNotTold { index })
            } else if entry.kind.is_stub() && wants_data && index > self.changes.stubs {
                Some(HaltReason::StubWithoutData { index })
            } else {
                None
            }
        });
        if let Some(reason) = { untold }.next() {
            self.halt(reason);
        }
    }

    /// The log was cut at `from`.
    pub(crate) fn markers_truncated(&mut self, from: LogIndex) {
        if let Some(settings) = self.markers.settings.made() {
            settings.retain(|(index, _)| *index < from);
        }
        if let Some(places) = self.markers.places.made() {
            places.cut(from);
        }
        self.skips_truncated(from);
        self.changes.stubs = self.changes.stubs.min(from.prev());
        let other = self.markers.history.truncate_from(from);
        if self.markers.newest.index >= from {
            // What the disk was last told of stands, if it stands below the cut.
            let known = Some(self.hard.marker.index).filter(|index| *index < from);
            let skip = self.skips.known.last().map(|skip| skip.at);
            let chosen = self.markers.settings.iter().filter(|(_, told)| told.version > 0);
            let settings = { chosen }.next_back().map(|(index, _)| *index);
            // Settings that were committed are no longer among those that wait for it.
            let placed = self.markers.places.newest();
            let newest = [known, skip, settings, placed].into_iter().flatten().max();
            let index = self.markers.history.newest().0.max(newest.unwrap_or(LogIndex::ZERO));
            let term = self.log.term_at(index).filter(|_| index > LogIndex::ZERO);
            self.markers.newest =
                term.map_or(LogPosition::ZERO, |term| LogPosition::new(term, index));
        }
        if other {
            self.activate_configuration(None);
        }
    }

    /// Commit rose from `before`.
    pub(crate) fn markers_committed(&mut self, before: LogIndex) {
        self.settle_settings();
        let (index, _) = self.markers.history.at(self.commit);
        if index > before {
            self.markers.decided = self.markers.decided.max(index);
            self.changed(Changed::CONFIGURATION);
            self.on_configuration_committed(index);
        }
        let skips = self.skips.known.iter().map(|skip| skip.at);
        if let Some(at) = skips.filter(|at| *at <= self.commit).max() {
            self.markers.decided = self.markers.decided.max(at);
        }
        self.changes_committed();
        self.advance_witness();
        self.markers_applied();
    }

    /// The machine got further: a snapshot will never be asked for below it.
    pub(crate) fn markers_applied(&mut self) {
        if self.markers.history.len() > 0 {
            self.markers.history.settle_upto(self.machine.applied.min(self.commit));
        }
    }

    /// Settings take effect where they are committed; at boot, where that is known.
    fn settle_settings(&mut self) {
        while let Some((index, settings)) = self.markers.settings.first().copied() {
            if index > self.commit {
                break;
            }
            self.markers.settings.remove(0);
            self.markers.settings.tidy();
            self.markers.decided = self.markers.decided.max(index);
            let before = core::mem::replace(&mut self.settings, settings);
            if before == settings {
                // A new leader has repeated them.
                continue;
            }
            Options::adopt_in(&mut self.options, &settings);
            if index > self.machine.handed {
                self.snapshots.settings_committed(before, index, settings);
            }
            if let RoleState::Leader(leader) = &mut self.role {
                // Those who wait for shorter timeouts from now on need to hear from us in time.
                leader.heartbeat_at = leader.heartbeat_at.min(self.now.plus(settings.heartbeat_ns));
                // What was heard so far was asked for at the old pace.
                leader.judged_from = self.now;
            }
            self.retime_election();
        }
    }
}
