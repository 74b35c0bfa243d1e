//! Tracking of log markers: the configuration, settings and skip entries that the node interprets
//! itself.
//!
//! A configuration takes effect when appended, and settings take effect when committed. Both are
//! tracked here at least until they are committed, and are discarded if the log is truncated first.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use crate::{
    base::lazy::{Empty, Lazy},
    log::{Entry, EntryKind, Log, Run},
    membership::{configuration::Configuration, history::History},
    output::ConfigChanged,
    settings::Settings,
    storage::HardState,
    types::{LogIndex, LogPosition},
};

/// The maximum number of unapplied configurations and uncommitted settings that a node tracks. A
/// leader makes one change at a time, so an up-to-date log has very few. A follower that is
/// catching up stops accepting entries at this limit until it has applied some.
const MARKERS_MAX: usize = 1_024;

/// Returns whether `entry` is a log marker that `BootState::marks` must include. Settings
/// of version 0 are exempt, because every new leader appends them again.
pub(crate) fn must_be_passed_at_boot(entry: &Entry) -> bool {
    match entry.kind {
        EntryKind::SETTINGS => {
            Settings::of_entry(&entry.payload).is_some_and(|settings| settings.version > 0)
        }
        kind => kind.is_mark(),
    }
}

/// The indexes of the configuration, settings and skip entries (log markers) that the driver must
/// pass to the node at boot.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Places {
    /// The list is complete for all indexes above this one.
    above: LogIndex,
    /// The indexes of the configuration, settings and skip entries, in ascending order.
    at: VecDeque<LogIndex>,
}

impl Empty for Places {
    const EMPTY: &'static Self = &Self { above: LogIndex::ZERO, at: VecDeque::new() };
}

impl Default for Places {
    fn default() -> Self {
        Self::EMPTY.clone()
    }
}

impl Places {
    /// Records a configuration, settings or skip entry at `index`. If the list is full, the oldest
    /// index is dropped.
    fn push(&mut self, index: LogIndex) {
        if self.at.len() >= MARKERS_MAX
            && let Some(oldest) = self.at.pop_front()
        {
            self.above = oldest;
        }
        self.at.push_back(index);
    }

    /// Records that the log was truncated from index `from`.
    fn truncate_from(&mut self, from: LogIndex) {
        self.above = self.above.min(from.prev());
        self.at.retain(|at| *at < from);
    }

    /// Forgets the recorded indexes at or below `index`, which a snapshot now covers.
    fn cover(&mut self, index: LogIndex) {
        while self.at.front().is_some_and(|at| *at <= index) {
            self.at.pop_front();
        }
    }

    /// Returns whether a marker at `index` is consistent with what is known: it is listed, or lies
    /// below the range for which the list is complete.
    fn allow(&self, index: LogIndex) -> bool {
        index <= self.above || self.at.binary_search(&index).is_ok()
    }

    /// Returns the index of the newest known configuration, settings or skip entry.
    fn newest(&self) -> Option<LogIndex> {
        self.at.back().copied()
    }

    /// Returns the indexes of the configuration, settings and skip entries below index `newest`.
    fn before(&self, newest: LogIndex) -> Vec<LogIndex> {
        self.at.iter().copied().filter(|at| *at < newest).collect()
    }
}

/// Tracks the log entries that the node interprets itself: the configuration history, the
/// uncommitted settings, and the positions of configuration, settings and skip entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Markers {
    pub(crate) history: History,
    /// The settings entries that are not yet committed.
    settings: Lazy<Vec<(LogIndex, Settings)>>,
    /// The index of the configuration last reported to the driver, and whether it was reported as
    /// committed.
    announced: (LogIndex, bool),
    /// The position of the newest configuration, settings or skip entry that the driver must pass
    /// to the node at boot.
    newest: LogPosition,
    /// The index of the newest configuration, settings or skip entry that is known to be committed.
    decided: LogIndex,
    /// The indexes of the configuration, settings and skip entries after the newest snapshot, which
    /// the driver must pass to the node at boot.
    places: Lazy<Places>,
}

impl Markers {
    pub(crate) fn new(index: LogIndex, configuration: Configuration) -> Self {
        Self {
            history: History::new(index, configuration),
            settings: Lazy::default(),
            announced: (index, true),
            newest: LogPosition::ZERO,
            decided: LogIndex::ZERO,
            places: Lazy::default(),
        }
    }

    /// Returns how many more configuration or settings entries can be tracked.
    pub(crate) fn room(&self) -> usize {
        let tracked = self.history.len().saturating_add(self.settings.len());
        MARKERS_MAX.saturating_sub(tracked)
    }

    /// Returns whether no configuration or settings entry is tracked beyond the base, which is
    /// committed at `commit` and has been reported to the driver as such.
    pub(crate) fn is_settled(&self, commit: LogIndex) -> bool {
        let index = self.history.newest().index;
        let settled = self.history.len() == 0 && self.settings.is_empty();
        settled && index <= commit && self.announced == (index, true)
    }

    /// Forgets the uncommitted settings entries up to `upto`, which a snapshot replaces.
    pub(crate) fn discard_settings_upto(&mut self, upto: LogIndex) {
        if let Some(settings) = self.settings.allocated() {
            settings.retain(|(index, _)| *index > upto);
        }
    }

    /// Forgets the uncommitted settings and the positions of all markers, because a snapshot
    /// replaces the whole log. The caller rebases the configuration history.
    pub(crate) fn on_log_discarded(&mut self) {
        self.settings.clear();
        self.newest = LogPosition::ZERO;
        self.places.clear();
    }

    /// Forces the active configuration to be reported to the driver again.
    pub(crate) const fn announce_again(&mut self) {
        self.announced = (LogIndex(u64::MAX), false);
    }

    /// Returns how many leading entries of `run` can be appended without exceeding the limit on
    /// tracked configuration and settings entries.
    pub(crate) fn fitting(&self, run: &Run) -> u64 {
        let mut room = self.room();
        if run.len() <= room as u64 {
            return run.len();
        }

        let mut fitting = 0_u64;
        for entry in run.as_slice() {
            if entry.kind.is_mark() {
                if room == 0 {
                    break;
                }
                room = room.saturating_sub(1);
            }
            fitting = fitting.saturating_add(1);
        }
        fitting
    }

    /// Completes a boot with this `commit` index and hard state, and a snapshot up to `covered`. The
    /// configuration is recorded as already reported, because the driver supplied it.
    pub(crate) fn recover(&mut self, commit: LogIndex, hard: &HardState, covered: LogIndex) {
        let index = self.history.newest().index;
        self.announced = (index, index <= commit);
        if hard.marker.index <= covered {
            // The snapshot covers the configuration, settings or skip entry that the hard state names.
            // Keep it as the newest one, so that the hard state need not be rewritten.
            self.newest = self.newest.max(hard.marker);
        }
        self.decided = hard.committed.index;
    }

    /// Records that an entry that the driver must pass at boot was appended at `position`.
    pub(crate) fn record(&mut self, position: LogPosition) {
        self.newest = position;
        self.places.push(position.index);
    }

    /// Returns whether a marker at `index` is consistent with those that have been recorded.
    pub(crate) fn allows(&self, index: LogIndex) -> bool {
        self.places.allow(index)
    }

    /// Returns whether the group may have had other members than those of its initial configuration.
    pub(crate) fn may_have_changed_members(&self) -> bool {
        // An installed snapshot may have replaced the entries that changed the members. A configuration
        // at index 1 is the initial one.
        self.newest.index > LogIndex::ZERO || self.history.newest().index > LogIndex(1)
    }

    /// Records that the configuration, settings or skip entry at `index` is committed.
    pub(crate) fn on_committed(&mut self, index: LogIndex) {
        self.decided = self.decided.max(index);
    }

    /// Records uncommitted `settings` at `index`.
    pub(crate) fn push_settings(&mut self, index: LogIndex, settings: Settings) {
        self.settings.push((index, settings));
    }

    /// Returns the settings above the commit index.
    pub(crate) fn pending_settings(&self) -> impl Iterator<Item = &Settings> {
        self.settings.iter().map(|(_, settings)| settings)
    }

    #[inline(always)]
    pub(crate) fn has_pending_settings(&self) -> bool {
        !self.settings.is_empty()
    }

    /// Returns the index of the oldest uncommitted settings entry.
    pub(crate) fn first_pending_settings(&self) -> Option<LogIndex> {
        self.settings.first().map(|(index, _)| *index)
    }

    /// Removes the oldest pending settings if they are at or below `commit`, and returns them with
    /// their index.
    #[inline]
    pub(crate) fn take_committed_settings(
        &mut self,
        commit: LogIndex,
    ) -> Option<(LogIndex, Settings)> {
        let (index, settings) = *self.settings.first()?;
        if index > commit {
            return None;
        }

        self.settings.remove(0);
        self.settings.free_if_empty();
        self.on_committed(index);
        Some((index, settings))
    }

    /// Forgets the uncommitted settings at or above `from` after a log truncation.
    pub(crate) fn truncate_settings_from(&mut self, from: LogIndex) {
        if let Some(settings) = self.settings.allocated() {
            settings.retain(|(index, _)| *index < from);
        }
    }

    /// Forgets the configurations and marker positions at or above `from`, where `log` was truncated.
    /// `known_elsewhere` is the newest remaining marker that the hard state or the skips name.
    /// Returns whether the newest configuration has changed.
    pub(crate) fn truncate_from(
        &mut self,
        from: LogIndex,
        known_elsewhere: Option<LogIndex>,
        log: &Log,
    ) -> bool {
        if let Some(places) = self.places.allocated() {
            places.truncate_from(from);
        }
        let configuration_changed = self.history.truncate_from(from);
        if self.newest.index >= from {
            self.newest = self.find_newest(known_elsewhere, log);
        }
        configuration_changed
    }

    /// Returns the position of the newest configuration, settings or skip entry that remains after a
    /// truncation, or the zero position if the log has none.
    fn find_newest(&self, known_elsewhere: Option<LogIndex>, log: &Log) -> LogPosition {
        let changed = self.settings.iter().rfind(|(_, settings)| settings.version > 0);
        let settings = changed.map(|(index, _)| *index);
        // Committed settings are no longer in the pending list, so also consult the recorded indexes
        // of configuration, settings and skip entries.
        let placed = self.places.newest();

        let newest = [known_elsewhere, settings, placed].into_iter().flatten().max();
        let index = self.history.newest().index.max(newest.unwrap_or(LogIndex::ZERO));
        match log.term_at(index) {
            Some(term) if index > LogIndex::ZERO => LogPosition::new(term, index),
            _ => LogPosition::ZERO,
        }
    }

    /// Returns the report of the active configuration, if that configuration or whether it is
    /// committed has changed since the last report. The caller must emit it.
    pub(crate) fn take_announcement(&mut self, commit: LogIndex) -> Option<Box<ConfigChanged>> {
        let newest = self.history.newest();
        let index = newest.index;
        let committed = index <= commit;
        if (index, committed) == self.announced {
            return None;
        }

        self.announced = (index, committed);
        Some(Box::new(ConfigChanged {
            configuration: newest.configuration.clone(),
            index,
            committed,
        }))
    }

    /// Returns whether a committed marker is above the commit position in `hard`, so that a write is
    /// needed for a restart to know about it.
    pub(crate) fn has_decision_beyond(&self, hard: &HardState) -> bool {
        self.decided > hard.committed.index
    }

    /// Returns whether `hard` names the newest marker, and the commit of each committed one.
    pub(crate) fn are_recorded_in(&self, hard: &HardState) -> bool {
        !self.has_decision_beyond(hard) && self.newest == hard.marker
    }

    /// Writes the positions of the markers after the snapshot at `covered` into `hard`.
    pub(crate) fn record_in(&mut self, hard: &mut HardState, covered: LogIndex) {
        hard.marker = self.newest;
        hard.markers.clear();

        if let Some(places) = self.places.allocated() {
            places.cover(covered);
            hard.markers.set(places.before(self.newest.index));
            self.places.free_if_empty();
        }
    }
}
