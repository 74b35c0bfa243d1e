//! The history of configurations in the log.
//!
//! The newest configuration entry is active whether or not it is committed (thesis §4.1). If it is
//! truncated, the previous one becomes active again. The uncommitted configurations therefore form
//! a stack on top of the last committed one.

use alloc::vec::Vec;

use crate::{base::lazy::Lazy, membership::configuration::Configuration, types::LogIndex};

/// A configuration and its position in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConfigEntry {
    /// The index of the log entry, or 0 for a disk's initial configuration.
    pub(crate) index: LogIndex,
    pub(crate) configuration: Configuration,
}

/// A base configuration that cannot be undone, and the later configuration entries in log order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    base: ConfigEntry,
    above: Lazy<Vec<ConfigEntry>>,
}

impl History {
    pub(crate) fn new(index: LogIndex, configuration: Configuration) -> Self {
        Self { base: ConfigEntry { index, configuration }, above: Lazy::default() }
    }

    /// Returns the active configuration.
    pub(crate) fn newest(&self) -> &ConfigEntry {
        self.above.last().unwrap_or(&self.base)
    }

    /// Returns the newest configuration at or below `index`, or the base if there is none.
    pub(crate) fn at(&self, index: LogIndex) -> &ConfigEntry {
        self.above.iter().rev().find(|entry| entry.index <= index).unwrap_or(&self.base)
    }

    /// Returns the index of the first configuration entry above `index`, if any.
    pub(crate) fn first_above(&self, index: LogIndex) -> Option<LogIndex> {
        let entries = core::iter::once(&self.base).chain(&*self.above);
        entries.map(|entry| entry.index).find(|at| *at > index)
    }

    /// Returns the number of configuration entries after the base.
    pub(crate) fn len(&self) -> usize {
        self.above.len()
    }

    /// Records that a configuration entry was appended at `index`.
    pub(crate) fn push(&mut self, index: LogIndex, configuration: Configuration) {
        assert!(
            index > self.newest().index,
            "configuration indexes increase (inv:configuration-safety)"
        );
        self.above.push(ConfigEntry { index, configuration });
    }

    /// Records that the log was truncated from index `from`. Returns whether the active
    /// configuration changed.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) -> bool {
        let before = self.above.len();
        if let Some(above) = self.above.allocated() {
            above.retain(|entry| entry.index < from);
        }
        self.above.len() != before
    }

    /// Makes a snapshot's configuration the base, and keeps only the entries above `upto`. If the
    /// snapshot replaces the whole log, the caller passes the maximum index so that no entry is
    /// kept.
    pub(crate) fn rebase(&mut self, index: LogIndex, configuration: Configuration, upto: LogIndex) {
        self.base = ConfigEntry { index, configuration };
        if let Some(above) = self.above.allocated() {
            above.retain(|entry| entry.index > upto);
        }
    }

    /// Makes the newest configuration at or below the committed `index` the base, and discards
    /// older ones.
    pub(crate) fn settle_upto(&mut self, index: LogIndex) {
        let settled = self.above.iter().take_while(|entry| entry.index <= index).count();
        if settled == 0 {
            return;
        }

        if let Some(newest) = self.above.drain(..settled).next_back() {
            self.base = newest;
        }
        self.above.free_if_empty();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    fn with_voters(voters: u64) -> Configuration {
        Configuration::new((1..=voters).map(NodeId)).unwrap()
    }

    fn entry(index: u64, voters: u64) -> ConfigEntry {
        ConfigEntry { index: LogIndex(index), configuration: with_voters(voters) }
    }

    /// Returns a history that starts with one voter, and adds a voter at each of indexes 4 and 7.
    fn two_changes() -> History {
        let mut history = History::new(LogIndex(0), with_voters(1));
        history.push(LogIndex(4), with_voters(2));
        history.push(LogIndex(7), with_voters(3));
        history
    }

    #[test]
    fn the_newest_entry_is_active_until_it_is_truncated() {
        let mut history = two_changes();
        assert_eq!(history.newest(), &entry(7, 3));
        assert_eq!(history.at(LogIndex(6)), &entry(4, 2));
        assert_eq!(history.at(LogIndex(3)), &entry(0, 1));

        assert!(!history.truncate_from(LogIndex(8)));
        assert!(history.truncate_from(LogIndex(5)));
        assert_eq!(history.newest(), &entry(4, 2));

        assert!(history.truncate_from(LogIndex(1)));
        assert_eq!(history.newest(), &entry(0, 1));
    }

    #[test]
    fn a_snapshot_replaces_what_it_covers_and_nothing_above() {
        let mut history = two_changes();

        history.rebase(LogIndex(4), with_voters(5), LogIndex(6));
        assert_eq!(history.newest(), &entry(7, 3));

        history.truncate_from(LogIndex(7));
        assert_eq!(history.newest(), &entry(4, 5));
    }

    #[test]
    fn a_snapshot_that_replaces_the_log_discards_every_entry() {
        let mut history = two_changes();

        history.rebase(LogIndex(2), with_voters(5), LogIndex(u64::MAX));

        assert_eq!(history.newest(), &entry(2, 5));
    }

    #[test]
    fn the_newest_settled_entry_becomes_the_base() {
        let mut history = two_changes();

        history.settle_upto(LogIndex(6));
        assert_eq!(history.len(), 1);
        assert_eq!(history.at(LogIndex(0)), &entry(4, 2));
        assert_eq!(history.first_above(LogIndex(3)), Some(LogIndex(4)));
        assert_eq!(history.first_above(LogIndex(4)), Some(LogIndex(7)));
        assert_eq!(history.first_above(LogIndex(7)), None);

        history.truncate_from(LogIndex(1));
        assert_eq!(history.newest(), &entry(4, 2), "the base is never undone");
    }
}
