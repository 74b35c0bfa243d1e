//! A node's snapshot state: the newest snapshot, the one being taken, and those being received or
//! installed.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use crate::{
    base::{cached::Cached, digest::digest_fields, lazy::Lazy},
    log::{Entries, Extent, Run},
    settings::Settings,
    snapshot::{PublishSnapshot, meta::SnapshotMeta, sizes::Sizes},
    types::{Instant, LogIndex, StageId},
};

/// The replicated state as of the last entry emitted for applying, from which snapshot metadata is
/// built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EmittedState {
    /// The index that the other fields describe. After a boot with a persistent state machine, it
    /// lags until the next entry is emitted or read back.
    pub(crate) known_at: LogIndex,
    pub(crate) stamp: u64,
    pub(crate) label: u64,
    /// The payload bytes emitted in this boot, plus those applied between the newest snapshot and
    /// the boot.
    pub(crate) bytes: u64,
    /// The settings at that index, if they may differ from the active ones.
    pub(crate) behind: Option<Box<LaggingSettings>>,
}

/// The settings history between the last emitted entry and the commit index. Settings take effect
/// on commit, but a snapshot must record those at its own index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LaggingSettings {
    /// The settings as of the last emitted entry.
    pub(crate) settings: Settings,
    /// The settings entries that are committed but not yet emitted.
    later: Vec<(LogIndex, Settings)>,
}

impl EmittedState {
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

/// All snapshot-related state of a node.
///
/// A received snapshot moves from `pending` through `publishing` to `newest`, and is then
/// `installing`. One that the driver takes moves from `taking` to `newest`. Different snapshots
/// can be at each of these stages at the same time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshots {
    /// The metadata of the newest durable snapshot, if any.
    pub(crate) newest: Option<Box<SnapshotMeta>>,
    /// The number of the latest `TakeSnapshot` or `SendSnapshot` request.
    minted: u64,
    pub(crate) handed_out: EmittedState,
    /// The cumulative payload bytes at each recent snapshot.
    pub(crate) sizes: Sizes,
    /// The snapshot that the driver is taking.
    pub(crate) taking: Option<Box<PendingSnapshot>>,
    /// Whether a snapshot has been requested regardless of the thresholds.
    pub(crate) wanted: bool,
    /// The earliest time to retry after taking a snapshot failed.
    pub(crate) retry_at: Lazy<Option<Instant>>,
    /// The snapshot that the next write must publish.
    pub(crate) pending: Option<Box<PublishSnapshot>>,
    /// The snapshots that pending writes publish, oldest first.
    pub(crate) publishing: Lazy<VecDeque<Box<SnapshotMeta>>>,
    /// The index of the snapshot whose install has been emitted but not acknowledged.
    pub(crate) installing: Lazy<Option<LogIndex>>,
    /// Whether the install failed and must be emitted again.
    pub(crate) install_again: bool,
    /// Whether the snapshot being published carries this node's first configuration. Append replies
    /// are withheld until it is durable.
    pub(crate) founding: bool,
    /// The cached limits below which no snapshot is due.
    pub(crate) not_due: Cached<SnapshotThreshold>,
    /// The storage ids of unneeded snapshot data for which `DiscardSnapshot` has yet to be emitted.
    pub(crate) unwanted: Lazy<Vec<StageId>>,
    /// Whether the peers that need a snapshot must be checked in the next pass. Set by a new round,
    /// and by any event other than steady-state replication.
    pub(crate) supply_due: bool,
    /// The number of other groups with which this node shares `retained_bytes_max`.
    pub(crate) other_groups: u32,
}

impl Snapshots {
    /// Creates the state for a node that boots from the snapshot `newest`, and whose state machine
    /// has applied `bytes` of payload since.
    pub(crate) fn recovered(newest: Option<Box<SnapshotMeta>>, bytes: u64) -> Self {
        let mut sizes = Sizes::default();
        let mut handed_out =
            EmittedState { known_at: LogIndex::ZERO, stamp: 0, label: 0, bytes, behind: None };
        if let Some(meta) = &newest {
            handed_out.continue_from(meta);
            sizes.note(meta.index(), 0);
        }

        Self {
            newest,
            minted: 0,
            handed_out,
            sizes,
            taking: None,
            wanted: false,
            retry_at: Lazy::default(),
            pending: None,
            publishing: Lazy::default(),
            installing: Lazy::default(),
            install_again: false,
            founding: false,
            not_due: Cached::default(),
            unwanted: Lazy::default(),
            other_groups: 0,
            supply_due: false,
        }
    }

    /// Returns the payload bytes emitted for applying since the newest snapshot.
    pub(crate) fn grown_bytes(&self) -> u64 {
        self.handed_out.bytes.saturating_sub(self.sizes.newest())
    }

    pub(crate) fn newest_index(&self) -> LogIndex {
        self.newest.as_ref().map_or(LogIndex::ZERO, |meta| meta.index())
    }

    pub(crate) const fn mint(&mut self) -> u64 {
        self.minted = self.minted.saturating_add(1);
        self.minted
    }

    /// Returns the index of the newest snapshot that has been accepted but is not yet durable.
    pub(crate) fn incoming(&self) -> Option<LogIndex> {
        let pending = self.pending.as_ref().map(|publish| publish.meta.index());
        pending.or_else(|| self.publishing.back().map(|meta| meta.index()))
    }

    /// Returns the snapshot that the write being built must publish, if any, and records it as
    /// being published.
    pub(crate) fn begin_publishing(&mut self) -> Option<PublishSnapshot> {
        let publish = self.pending.take()?;
        self.publishing.push_back(Box::new(publish.meta.clone()));
        Some(*publish)
    }

    /// Ends the publications up to index `durable`, and returns the newest of those snapshots.
    pub(crate) fn finish_publishing(&mut self, durable: LogIndex) -> Option<Box<SnapshotMeta>> {
        let mut newest = None;
        while let Some(meta) = self.publishing.pop_front_if(|meta| meta.index() <= durable) {
            newest = Some(meta);
            self.founding = false;
        }
        newest
    }

    /// Returns whether the snapshot with this node's first configuration is not yet durable, so
    /// that append replies must wait.
    pub(crate) const fn is_persisting_first_configuration(&self) -> bool {
        self.founding
    }

    /// Returns whether no snapshot is being persisted or installed, and no stored snapshot data is
    /// waiting to be discarded.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_none()
            && self.publishing.is_empty()
            && self.installing.is_none()
            && self.unwanted.is_empty()
            && !self.founding
    }

    /// Records that `settings` were committed at `index`, replacing `before`.
    pub(crate) fn settings_committed(
        &mut self,
        before: Settings,
        index: LogIndex,
        settings: Settings,
    ) {
        self.handed_out.fall_behind(before).later.push((index, settings));
    }

    /// Records that a snapshot's settings have replaced `before` as the active ones, ahead of the
    /// snapshot's install.
    pub(crate) fn settings_adopted(&mut self, before: Settings) {
        self.handed_out.fall_behind(before);
    }

    /// Drops a pending install at or below `applied`, after a witness has advanced its applied
    /// index past it.
    pub(crate) fn install_overtaken(&mut self, applied: LogIndex) {
        if self.installing.is_some_and(|at| at <= applied) {
            self.installing.clear();
        }
    }

    /// Returns the index of the snapshot being installed, or 0 if there is none.
    pub(crate) fn installing_index(&self) -> LogIndex {
        self.installing.unwrap_or_default()
    }
}

/// A snapshot that the driver is taking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingSnapshot {
    pub(crate) number: u64,
    pub(crate) meta: SnapshotMeta,
    /// The cumulative payload bytes emitted up to the snapshot's index.
    pub(crate) bytes: u64,
}

impl PendingSnapshot {
    pub(crate) const fn index(&self) -> LogIndex {
        self.meta.index()
    }
}

/// The index and cumulative byte count before which no snapshot is due.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SnapshotThreshold {
    pub(crate) upto: LogIndex,
    pub(crate) bytes: u64,
}

// `not_due` and `supply_due` are skipped, because they only avoid checks that would find nothing.
digest_fields!(Snapshots {
    newest: whole, minted, handed_out: whole, sizes: whole, taking: whole, wanted, retry_at,
    pending: whole, publishing: whole, installing, install_again, founding, unwanted: whole
} skip { not_due, supply_due, other_groups });
