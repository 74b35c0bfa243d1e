//! The replicated state that a snapshot of the state machine would contain besides its data.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    log::{Entries, Extent, Run},
    settings::Settings,
    snapshot::meta::SnapshotMeta,
    types::LogIndex,
};

/// The replicated state as of the last entry emitted for applying, from which snapshot metadata is
/// built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EmittedState {
    /// The index that the other fields describe. After a boot with a persistent state machine, it
    /// lags until the next entry is emitted or read back.
    known_at: LogIndex,
    stamp: u64,
    label: u64,
    /// The payload bytes emitted in this boot, plus those applied between the newest snapshot and
    /// the boot.
    bytes: u64,
    /// The settings at that index, if they may differ from the active ones.
    behind: Option<Box<LaggingSettings>>,
}

/// The settings history between the last emitted entry and the commit index. Settings take effect
/// on commit, but a snapshot must record those at its own index.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LaggingSettings {
    /// The settings as of the last emitted entry.
    settings: Settings,
    /// The settings entries that are committed but not yet emitted.
    later: Vec<(LogIndex, Settings)>,
}

impl EmittedState {
    /// Creates the state at boot, for a state machine that has applied `bytes` since its snapshot.
    pub(super) const fn new(bytes: u64) -> Self {
        Self { known_at: LogIndex::ZERO, stamp: 0, label: 0, bytes, behind: None }
    }

    /// Returns the cumulative payload bytes emitted for applying.
    #[inline(always)]
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether the timestamp and label are those of the entry at `index`.
    pub(crate) fn describes(&self, index: LogIndex) -> bool {
        self.known_at == index
    }

    /// Returns the timestamp and the application-defined label of the last emitted entry.
    pub(crate) const fn stamp_and_label(&self) -> (u64, u64) {
        (self.stamp, self.label)
    }

    /// Returns the settings as of the last emitted entry, given the `active` ones.
    pub(crate) fn settings(&self, active: Settings) -> Settings {
        self.behind.as_ref().map_or(active, |behind| behind.settings)
    }

    /// Records that `settings` were committed at `index`, replacing `before`.
    pub(crate) fn settings_committed(
        &mut self,
        before: Settings,
        index: LogIndex,
        settings: Settings,
    ) {
        self.fall_behind(before).later.push((index, settings));
    }

    /// Records that a snapshot's settings have replaced `before` as the active ones, ahead of the
    /// snapshot's install.
    pub(crate) fn settings_adopted(&mut self, before: Settings) {
        self.fall_behind(before);
    }

    /// Starts tracking the settings of the last emitted entry separately from the active ones, with
    /// `settings` as their current value.
    fn fall_behind(&mut self, settings: Settings) -> &mut LaggingSettings {
        self.behind.get_or_insert_with(|| Box::new(LaggingSettings { settings, later: Vec::new() }))
    }

    /// Records that `run` was emitted for applying.
    #[inline(always)]
    pub(crate) fn add(&mut self, run: &Run) {
        let Extent { last, bytes, .. } = run.extent();
        self.known_at = last;
        self.bytes = self.bytes.saturating_add(bytes);
        if let Some(entry) = run.newest() {
            self.stamp = entry.stamp;
            self.label = entry.label;
        }
        if self.behind.is_some() {
            self.catch_up(last);
        }
    }

    /// Takes the timestamp and application-defined label from the last of `entries`, which is the
    /// last emitted entry as read back from disk.
    pub(crate) fn recall(&mut self, entries: &Entries) {
        if let Some(run) = entries.runs().last()
            && let Some(entry) = run.newest()
        {
            self.known_at = run.last();
            self.stamp = entry.stamp;
            self.label = entry.label;
            self.catch_up(run.last());
        }
    }

    /// Takes the index, timestamp and label from the snapshot that the state machine starts from.
    pub(crate) const fn continue_from(&mut self, meta: &SnapshotMeta) {
        self.known_at = meta.index();
        self.stamp = meta.stamp;
        self.label = meta.label;
    }

    /// Advances the tracked settings to index `upto`.
    fn catch_up(&mut self, upto: LogIndex) {
        let Some(behind) = &mut self.behind else { return };
        let reached = behind.later.iter().take_while(|(at, _)| *at <= upto).count();
        let Some((_, settings)) = behind.later.drain(..reached).next_back() else { return };

        behind.settings = settings;
        if behind.later.is_empty() {
            self.behind = None;
        }
    }

    /// Advances the tracked settings to those of a snapshot at `index` that is being installed.
    pub(crate) fn jump(&mut self, index: LogIndex, settings: Settings) {
        if let Some(behind) = &mut self.behind {
            behind.later.retain(|(at, _)| *at > index);
            behind.settings = settings;
            if behind.later.is_empty() {
                self.behind = None;
            }
        }
    }
}
