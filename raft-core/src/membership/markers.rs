//! Tracking of log markers: the configuration, settings and skip entries that the node interprets
//! itself.
//!
//! A configuration takes effect when appended, and settings take effect when committed. Both are
//! tracked here at least until they are committed, and are discarded if the log is truncated first.

use alloc::{collections::VecDeque, vec::Vec};

use crate::{
    base::lazy::{Empty, Lazy},
    log::{Entry, EntryKind},
    membership::{configuration::Configuration, history::History},
    settings::Settings,
    types::{LogIndex, LogPosition},
};

/// The maximum number of unapplied configurations and uncommitted settings that a node tracks. A
/// leader makes one change at a time, so an up-to-date log has very few. A follower that is
/// catching up stops accepting entries at this limit until it has applied some.
const MARKERS_MAX: usize = 1_024;

/// Returns whether `entry` is a log marker that the driver must include in `Boot::marks`. Settings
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
pub(crate) struct Places {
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
    pub(crate) fn push(&mut self, index: LogIndex) {
        if self.at.len() >= MARKERS_MAX
            && let Some(oldest) = self.at.pop_front()
        {
            self.above = oldest;
        }
        self.at.push_back(index);
    }

    /// Records that the log was truncated from index `from`.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) {
        self.above = self.above.min(from.prev());
        self.at.retain(|at| *at < from);
    }

    /// Forgets the recorded indexes at or below `index`, which a snapshot now covers.
    pub(crate) fn cover(&mut self, index: LogIndex) {
        while self.at.front().is_some_and(|at| *at <= index) {
            self.at.pop_front();
        }
    }

    /// Returns whether a marker at `index` is consistent with what is known: it is listed, or lies
    /// below the range for which the list is complete.
    pub(crate) fn allow(&self, index: LogIndex) -> bool {
        index <= self.above || self.at.binary_search(&index).is_ok()
    }

    /// Returns the index of the newest known configuration, settings or skip entry.
    pub(crate) fn newest(&self) -> Option<LogIndex> {
        self.at.back().copied()
    }

    /// Returns the indexes of the configuration, settings and skip entries below index `newest`.
    pub(crate) fn before(&self, newest: LogIndex) -> Vec<LogIndex> {
        self.at.iter().copied().filter(|at| *at < newest).collect()
    }
}

/// Tracks the log entries that the node interprets itself: the configuration history, the
/// uncommitted settings, and the positions of configuration, settings and skip entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Markers {
    pub(crate) history: History,
    /// The settings entries that are not yet committed.
    pub(crate) settings: Lazy<Vec<(LogIndex, Settings)>>,
    /// The index of the configuration last reported to the driver, and whether it was reported as
    /// committed.
    pub(crate) announced: (LogIndex, bool),
    /// The position of the newest configuration, settings or skip entry that the driver must pass
    /// to the node at boot.
    pub(crate) newest: LogPosition,
    /// The index of the newest configuration, settings or skip entry that is known to be committed.
    pub(crate) decided: LogIndex,
    /// The indexes of the configuration, settings and skip entries after the newest snapshot, which
    /// the driver must pass to the node at boot.
    pub(crate) places: Lazy<Places>,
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
}
