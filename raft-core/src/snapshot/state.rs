//! Everything a node keeps of snapshots: the newest, the one being taken, those on their way in.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use crate::{
    base::{cached::Cached, lazy::Lazy},
    log::{Entries, Extent, Run},
    settings::Settings,
    snapshot::{PublishSnapshot, meta::SnapshotMeta, sizes::Sizes},
    types::{Instant, LogIndex, StageId},
};

/// What is true of the machine once it has applied all that was handed out: the part of a
/// snapshot's description that only an applied entry can tell.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct EmittedState {
    /// The index the rest is true of; behind the node's own after a boot with a durable machine,
    /// until the next entry is handed out.
    pub(crate) known_at: LogIndex,
    pub(crate) stamp: u64,
    pub(crate) label: u64,
    /// Payload bytes handed out in this boot, and since the newest snapshot before it.
    pub(crate) bytes: u64,
    /// The group's settings there, if they may be others than those in force.
    pub(crate) behind: Option<Box<LaggingSettings>>,
}

/// Settings are in force from commit, and part of the machine's state once handed out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct LaggingSettings {
    /// As of what was handed out.
    pub(crate) settings: Settings,
    /// Committed and not yet handed out: the node runs by them already, the machine's state does
    /// not include them.
    later: Vec<(LogIndex, Settings)>,
}

impl EmittedState {
    /// From now on the settings in force may be others than `settings`, those of what was handed
    /// out.
    fn fall_behind(&mut self, settings: Settings) -> &mut LaggingSettings {
        self.behind.get_or_insert_with(|| Box::new(LaggingSettings { settings, later: Vec::new() }))
    }

    /// `run` was handed out.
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

    /// The last of `entries`, read back, is the last that was handed out.
    pub(crate) fn recall(&mut self, entries: &Entries) {
        if let Some(run) = entries.runs().last()
            && let Some(entry) = run.newest()
        {
            (self.known_at, self.stamp, self.label) = (run.last(), entry.stamp, entry.label);
            self.catch_up(run.last());
        }
    }

    /// Everything up to `upto` was handed out.
    fn catch_up(&mut self, upto: LogIndex) {
        let Some(behind) = &mut self.behind else { return };
        let reached = behind.later.iter().take_while(|(at, _)| *at <= upto).count();
        let Some((_, settings)) = behind.later.drain(..reached).next_back() else { return };
        behind.settings = settings;
        if behind.later.is_empty() {
            self.behind = None;
        }
    }

    /// The machine is brought to a snapshot at `index` with these settings.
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

/// Everything about snapshots at this node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Snapshots {
    /// The newest durable one; `None` for a log that stands on nothing.
    pub(crate) newest: Option<Box<SnapshotMeta>>,
    minted: u64,
    pub(crate) handed_out: EmittedState,
    /// How much had been handed out when the last ones were taken.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) sizes: Sizes,
    /// The one being written.
    pub(crate) taking: Option<Box<PendingSnapshot>>,
    /// One is wanted whatever the policy says.
    pub(crate) wanted: bool,
    /// After a failure, none is taken before then.
    pub(crate) retry_at: Lazy<Option<Instant>>,
    /// To be published with the next write.
    pub(crate) pending: Option<Box<PublishSnapshot>>,
    /// Published by open writes, oldest first.
    pub(crate) publishing: Lazy<VecDeque<Box<SnapshotMeta>>>,
    /// The machine is being replaced by the snapshot at this index.
    pub(crate) installing: Lazy<Option<LogIndex>>,
    /// That failed, and is handed out again.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) install_again: bool,
    /// This node knew no configuration before the one being published: nothing is answered until
    /// it is durable.
    pub(crate) founding: bool,
    /// Until what was handed out the policy asks for nothing.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) not_due: Cached<SnapshotThreshold>,
    /// Staged snapshots that are not wanted and not yet told so.
    pub(crate) unwanted: Lazy<Vec<StageId>>,
    /// The next settle looks after the peers that need one: a round has begun, or something was said
    /// or done that entries and their answers do not consist of.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) supply_due: bool,
}

impl Snapshots {
    /// A node that boots from `newest`, with a machine that has applied `bytes` since.
    pub(crate) fn recovered(newest: Option<Box<SnapshotMeta>>, bytes: u64) -> Self {
        let mut sizes = Sizes::default();
        let mut handed_out =
            EmittedState { known_at: LogIndex::ZERO, stamp: 0, label: 0, bytes, behind: None };
        if let Some(meta) = &newest {
            handed_out.known_at = meta.index();
            handed_out.stamp = meta.stamp;
            handed_out.label = meta.label;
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
            supply_due: false,
        }
    }

    /// Payload bytes handed out since the newest was taken.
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

    /// Index of the newest snapshot that was accepted and is not yet durable.
    pub(crate) fn incoming(&self) -> Option<LogIndex> {
        let pending = self.pending.as_ref().map(|publish| publish.meta.index());
        pending.or_else(|| self.publishing.back().map(|meta| meta.index()))
    }

    /// Nothing may be answered yet: what made this node a member is not durable.
    pub(crate) const fn is_founding(&self) -> bool {
        self.founding
    }

    /// Whether none is on its way into the disk or the machine, and no stage waits to be dropped.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_none()
            && self.publishing.is_empty()
            && self.installing.is_none()
            && self.unwanted.is_empty()
            && !self.founding
    }

    /// Settings were committed at `index`, after `before`.
    pub(crate) fn settings_committed(
        &mut self,
        before: Settings,
        index: LogIndex,
        settings: Settings,
    ) {
        self.handed_out.fall_behind(before).later.push((index, settings));
    }

    /// Those of a snapshot are in force before the machine is brought to it; `before` were until
    /// now.
    pub(crate) fn settings_adopted(&mut self, before: Settings) {
        self.handed_out.fall_behind(before);
    }

    /// What decides future behaviour, numbers of requests aside.
    pub(crate) fn fold(&self, now: Instant, mut word: impl FnMut(u64)) {
        word(self.newest_index().0);
        word(self.handed_out.known_at.0);
        word(self.grown_bytes());
        word(self.handed_out.behind.as_ref().map_or(0, |behind| behind.later.len() as u64));
        word(self.taking.as_ref().map_or(u64::MAX, |taking| taking.index().0));
        word(u64::from(self.wanted) | u64::from(self.founding) << 1);
        word(self.retry_at.map_or(u64::MAX, |at| at.since(now)));
        word(self.incoming().map_or(u64::MAX, |at| at.0));
        word(self.publishing.len() as u64);
        word(self.installing.map_or(u64::MAX, |at| at.0));
        word(self.unwanted.len() as u64);
    }
}

impl Snapshots {
    /// What is applied without the machine is at `applied`: an install up to there is over.
    pub(crate) fn install_overtaken(&mut self, applied: LogIndex) {
        if self.installing.is_some_and(|at| at <= applied) {
            self.installing.clear();
        }
    }

    /// The index the machine is being brought to by a snapshot; 0 if it is not.
    pub(crate) fn installing_index(&self) -> LogIndex {
        self.installing.unwrap_or_default()
    }
}

/// The snapshot being written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct PendingSnapshot {
    pub(crate) number: u64,
    pub(crate) meta: SnapshotMeta,
    /// Payload bytes handed out up to it.
    pub(crate) bytes: u64,
}

impl PendingSnapshot {
    pub(crate) const fn index(&self) -> LogIndex {
        self.meta.index()
    }
}

/// Up to this index and to this many payload bytes handed out no snapshot is due.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SnapshotThreshold {
    pub(crate) upto: LogIndex,
    pub(crate) bytes: u64,
}
