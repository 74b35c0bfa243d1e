//! Log markers: the entries that the core itself acts on.
//!
//! Configurations count from append, settings from commit. Both are kept here until they are
//! settled, and forgotten when the log is cut.

use alloc::{collections::VecDeque, vec::Vec};

use crate::{
    base::lazy::{Empty, Lazy},
    log::{Entry, EntryKind},
    membership::{configuration::Configuration, history::History},
    settings::Settings,
    types::{LogIndex, LogPosition},
};

/// Configurations and settings held above what is settled. A leader has one change open at a time,
/// so a log that is up to date holds hardly any; a follower that is brought up accepts no more than
/// this and goes on when the commit index has followed.
const MARKERS_MAX: usize = 1_024;

/// Whether a driver that leaves this log marker out at boot makes a difference. Settings that every
/// leader tells anyway are missed by nobody.
pub(crate) fn must_be_passed_at_boot(entry: &Entry) -> bool {
    match entry.kind {
        EntryKind::SETTINGS => {
            Settings::of_entry(&entry.payload).is_some_and(|settings| settings.version > 0)
        }
        kind => kind.is_mark(),
    }
}

/// Where the log markers stand that a driver must not leave out at boot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Places {
    /// Above this all are known.
    above: LogIndex,
    /// Ascending.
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
    /// One was appended at `index`. Of very many the oldest is forgotten.
    pub(crate) fn push(&mut self, index: LogIndex) {
        if self.at.len() >= MARKERS_MAX
            && let Some(oldest) = self.at.pop_front()
        {
            self.above = oldest;
        }
        self.at.push_back(index);
    }

    /// The log was cut at `from`.
    pub(crate) fn cut(&mut self, from: LogIndex) {
        self.above = self.above.min(from.prev());
        self.at.retain(|at| *at < from);
    }

    /// A snapshot covers all up to `index`.
    pub(crate) fn cover(&mut self, index: LogIndex) {
        while self.at.front().is_some_and(|at| *at <= index) {
            self.at.pop_front();
        }
    }

    /// Whether there may be one at `index`, as far as boot and the log have told.
    pub(crate) fn allow(&self, index: LogIndex) -> bool {
        index <= self.above || self.at.binary_search(&index).is_ok()
    }

    /// The newest, if any is known.
    pub(crate) fn newest(&self) -> Option<LogIndex> {
        self.at.back().copied()
    }

    /// Those before the one at `newest`.
    pub(crate) fn before(&self, newest: LogIndex) -> Vec<LogIndex> {
        self.at.iter().copied().filter(|at| *at < newest).collect()
    }
}

/// The log's markers above what is settled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Markers {
    pub(crate) history: History,
    /// Settings entries not yet committed.
    pub(crate) settings: Lazy<Vec<(LogIndex, Settings)>>,
    /// Which configuration was last announced, and whether as committed.
    pub(crate) announced: (LogIndex, bool),
    /// The newest marker of the log that a driver must not leave out.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) newest: LogPosition,
    /// The newest marker that is known to be committed.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) decided: LogIndex,
    /// Where those above the newest snapshot stand that a driver must not leave out.
    #[cfg_attr(feature = "serde", serde(default = "unknown"))]
    pub(crate) places: Lazy<Places>,
}

/// Of a node that was stored before they were kept.
#[cfg(feature = "serde")]
fn unknown() -> Lazy<Places> {
    Lazy::of(Places { above: LogIndex(u64::MAX), at: VecDeque::new() })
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

    /// How many more entries the core itself acts on may be appended before some are settled.
    pub(crate) fn room(&self) -> usize {
        let held = self.history.len().saturating_add(self.settings.len());
        MARKERS_MAX.saturating_sub(held)
    }

    /// Whether all of them are settled by `commit`, and the driver was told so.
    pub(crate) fn is_settled(&self, commit: LogIndex) -> bool {
        let (index, _) = self.history.newest();
        let settled = self.history.len() == 0 && self.settings.is_empty();
        settled && index <= commit && self.announced == (index, true)
    }

    /// Whatever was announced, the driver hears which configuration is in force.
    pub(crate) const fn announce_again(&mut self) {
        self.announced = (LogIndex(u64::MAX), false);
    }
}
