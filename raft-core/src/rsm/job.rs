//! The jobs and reports that pass between the two halves of a replica.

use alloc::boxed::Box;

use super::{
    calendar::CalendarReport,
    comparison::{ComparisonId, DigestRequest},
    feed::{PageRequest, Position},
    format::Format,
    rules::Adopted,
    watch::WatchId,
};
use crate::{Apply, LogIndex, Output, ReadLevel, ReadTicket, Run, SnapshotId, SnapshotMeta, Term};

/// A piece of work for the [`MachineHalf`](super::MachineHalf), the part of a replica that owns the
/// state machine. Jobs must be run in the order in which they were emitted.
pub struct Job<M: Format>(pub(super) Task<M>);

impl<M: Format> Job<M> {
    /// Creates the job that exports the latest commit of a database, which includes `index`.
    pub(crate) const fn export(index: LogIndex) -> Self {
        Self(Task::Export(index))
    }

    /// Creates the job that exports a state machine in memory as the snapshot `meta`. The job fails
    /// if the state machine has stopped or has applied a later entry.
    pub(crate) fn recapture(meta: &SnapshotMeta) -> Self {
        Self(Task::Recapture(Box::new(meta.clone())))
    }

    /// Splits a job that applies the entry at `index` and later ones, so that the caller can inspect
    /// the state in between.
    #[doc(hidden)]
    #[must_use]
    pub fn split_after(self, index: LogIndex) -> (Self, Option<Self>) {
        let Task::Apply(batch) = self.0 else { return (self, None) };
        let (head, tail) = batch.split_after(index);
        (Self(Task::Apply(head)), tail.map(Task::Apply).map(Self))
    }

    /// Returns the last entry that this job applies, if no caller of this node has proposed them.
    #[doc(hidden)]
    #[must_use]
    pub fn last_unawaited(&self) -> Option<LogIndex> {
        let Task::Apply(Apply { entries, first_ticket: None, .. }) = &self.0 else { return None };
        entries.runs().last().map(Run::last)
    }

    /// Returns the entry that this job skips, if it skips one.
    #[doc(hidden)]
    #[must_use]
    pub fn skipped(&self) -> Option<LogIndex> {
        let Task::Apply(Apply { entries, skipped: true, .. }) = &self.0 else { return None };
        entries.first()
    }

    /// Returns whether this job takes a snapshot or an export.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_snapshot(&self) -> bool {
        matches!(self.0, Task::Capture { .. } | Task::Recapture(_) | Task::Export(_))
    }

    /// Returns the comparison whose digest this job computes, if it computes one.
    #[doc(hidden)]
    #[must_use]
    pub fn comparison(&self) -> Option<ComparisonId> {
        let Task::Digest(request) = &self.0 else { return None };
        Some(request.point.id)
    }

    /// Returns the node output that this job carries out, for scheduling or measurement, or `None`
    /// for other jobs such as reads. Entries are shared, not copied.
    #[must_use]
    pub fn output(&self) -> Option<Output> {
        Some(match &self.0 {
            Task::Apply(apply) => Output::Apply(apply.clone()),
            Task::Capture { id, meta } => Output::TakeSnapshot { id: *id, meta: meta.clone() },
            Task::Install(meta) => Output::InstallSnapshot(meta.clone()),
            Task::Export(_)
            | Task::Recapture(_)
            | Task::Digest(_)
            | Task::Answer(_)
            | Task::SetLeaderTerm(_)
            | Task::Unwatch(_) => return None,
        })
    }
}

pub(super) enum Task<M: Format> {
    Apply(Apply),
    Capture {
        id: SnapshotId,
        meta: Box<SnapshotMeta>,
    },
    Export(LogIndex),
    Recapture(Box<SnapshotMeta>),
    Digest(Box<DigestRequest>),
    Install(Box<SnapshotMeta>),
    Answer(ReadyQuery<M>),
    /// Sets the term in which the node is leader and accepts requests, or `None` if it does not.
    SetLeaderTerm(Option<Term>),
    /// Cancels a watch.
    Unwatch(WatchId),
}

/// A confirmed read whose query can now be evaluated.
pub(super) struct ReadyQuery<M: Format> {
    pub(super) ticket: ReadTicket,
    pub(super) term: Term,
    pub(super) level: ReadLevel,
    pub(super) staleness_ns: Option<u64>,
    pub(super) query: Question<M::Query>,
    pub(super) watch: Option<WatchRequest>,
}

/// The subject of a read.
pub(super) enum Question<Q> {
    Query(Q),
    Events(Box<PageRequest>),
}

/// A watch to register together with a read.
#[derive(Clone, Copy)]
pub(super) enum WatchRequest {
    /// Fail if a watch with this id is already registered.
    New(WatchId),
    /// Replace any watch with this id.
    Replace(WatchId),
}

impl WatchRequest {
    pub(super) const fn id(self) -> WatchId {
        let (Self::New(watch) | Self::Replace(watch)) = self;
        watch
    }
}

/// A progress report from the part of a replica that owns the state machine, to be passed to the
/// part that owns the Raft node (`ProtocolHalf`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    pub(super) applied: LogIndex,
    pub(super) failed: Option<StoppedAt>,
    pub(super) version: u32,
    /// The group's [`Limits::window`](super::Limits::window).
    pub(super) window: u64,
    pub(super) rules: Option<Adopted>,
    /// The replicated time of the last applied entry.
    pub(super) clock: u64,
    /// The replicated time remaining until a session or the timer is due, in nanoseconds.
    pub(super) expires_in: Option<u64>,
    pub(super) calendar: Option<CalendarReport>,
    /// The position of the latest event in the feed.
    pub(super) feed_end: Position,
    /// A snapshot request that could not be fulfilled.
    pub(super) failed_snapshot: Option<SnapshotId>,
    /// The number of queries that have been answered or have failed since the start.
    pub(super) queries_done: u64,
    /// The index of the backup that the cluster was restored from, or 0; see `State::restored_at`.
    pub(super) restored_at: LogIndex,
}

/// The entry at which the state machine has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StoppedAt {
    pub(super) index: LogIndex,
    /// Whether the entry itself may be at fault, so that every replica may stop at it.
    pub(super) may_be_poisoned: bool,
}
