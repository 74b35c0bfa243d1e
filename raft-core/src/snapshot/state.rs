//! A node's snapshot state: the newest snapshot, the one being taken, and those being received or
//! installed.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use crate::{
    base::{
        cached::Cached,
        digest::digest_fields,
        lazy::{Empty, Lazy},
    },
    error::Rejected,
    options::Options,
    snapshot::{
        PublishSnapshot, SnapshotTaken,
        emitted::EmittedState,
        meta::SnapshotMeta,
        policy::{bytes_limit, full_store_wants_snapshot, policy_wants_snapshot},
        sizes::Sizes,
    },
    types::{Instant, LogIndex, StageId},
};

/// The log growth in the hard state may lag by up to the snapshot threshold divided by this.
const GROWTH_LAG_DIVISOR: u64 = 8;

/// All snapshot-related state of a node.
///
/// A received snapshot moves from `pending` through `publishing` to `newest`, and is then
/// `installing`. One that the driver takes moves from `taking` to `newest`. Different snapshots
/// can be at each of these stages at the same time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshots {
    /// The metadata of the newest durable snapshot, if any.
    newest: Option<Box<SnapshotMeta>>,
    /// The number of the latest `TakeSnapshot` or `SendSnapshot` request.
    minted: u64,
    pub(crate) handed_out: EmittedState,
    /// The cumulative payload bytes at each recent snapshot.
    sizes: Sizes,
    /// The snapshot that the driver is taking.
    taking: Option<Box<PendingSnapshot>>,
    /// Whether a snapshot has been requested regardless of the thresholds.
    wanted: bool,
    /// The earliest time to retry after taking a snapshot failed.
    retry_at: Lazy<Option<Instant>>,
    /// The snapshot that the next write must publish.
    pending: Option<Box<PublishSnapshot>>,
    received: Lazy<Received>,
    /// Whether the install failed and must be emitted again.
    install_again: bool,
    /// Whether the snapshot being published carries this node's first configuration. Append replies
    /// are withheld until it is durable.
    founding: bool,
    /// The cached limits below which no snapshot is due.
    not_due: Cached<SnapshotThreshold>,
    /// Whether the peers that need a snapshot must be checked in the next pass. Set by a new round,
    /// and by any event other than steady-state replication.
    supply_due: bool,
    /// The number of other groups with which this node shares `retained_bytes_max`.
    other_groups: u32,
}

/// The received snapshots that the driver has yet to publish, install or discard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Received {
    /// The snapshots that pending writes publish, oldest first.
    publishing: VecDeque<Box<SnapshotMeta>>,
    /// The index of the snapshot whose install has been emitted but not acknowledged.
    installing: Option<LogIndex>,
    /// The storage ids of unneeded snapshot data for which `DiscardSnapshot` has yet to be emitted.
    unwanted: Vec<StageId>,
}

impl Empty for Received {
    const EMPTY: &'static Self =
        &Self { publishing: VecDeque::new(), installing: None, unwanted: Vec::new() };
}

impl Snapshots {
    /// Creates the state for a node that boots from the snapshot `newest`, and whose state machine
    /// has applied `bytes` of payload since.
    pub(crate) fn recovered(newest: Option<Box<SnapshotMeta>>, bytes: u64) -> Self {
        let mut sizes = Sizes::default();
        let mut handed_out = EmittedState::new(bytes);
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
            received: Lazy::default(),
            install_again: false,
            founding: false,
            not_due: Cached::default(),
            other_groups: 0,
            supply_due: false,
        }
    }

    /// Returns the payload bytes emitted for applying since the newest snapshot.
    pub(crate) fn grown_bytes(&self) -> u64 {
        self.handed_out.bytes().saturating_sub(self.sizes.newest())
    }

    /// Returns the metadata of the newest durable snapshot, if there is one.
    #[inline(always)]
    pub(crate) fn newest(&self) -> Option<&SnapshotMeta> {
        self.newest.as_deref()
    }

    fn newest_size(&self) -> u64 {
        self.newest.as_ref().map_or(0, |meta| meta.size_bytes)
    }

    /// Makes the published snapshot `meta` the newest durable one.
    pub(crate) fn make_newest(&mut self, meta: Box<SnapshotMeta>) {
        assert!(
            meta.index() >= self.newest_index(),
            "the published snapshot index never decreases"
        );
        self.sizes.note(meta.index(), self.handed_out.bytes());
        self.newest = Some(meta);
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
        pending.or_else(|| self.received.publishing.back().map(|meta| meta.index()))
    }

    /// Returns whether a snapshot waits for the write that publishes it.
    pub(crate) const fn has_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Schedules a snapshot to be published by the next write. `is_founding` is whether it carries
    /// this node's first configuration.
    pub(crate) fn publish(&mut self, publish: PublishSnapshot, is_founding: bool) {
        assert!(self.pending.is_none(), "a write publishes at most one snapshot");
        self.founding |= is_founding;
        self.pending = Some(Box::new(publish));
    }

    /// Schedules a witness's own snapshot, which has no data, to be published by the next write.
    pub(crate) fn publish_own(&mut self, meta: SnapshotMeta) {
        self.wanted = false;
        self.publish(PublishSnapshot { stage: None, meta, keep_log: true }, false);
    }

    /// Returns the number of snapshots that pending writes publish.
    pub(crate) fn publishing_count(&self) -> usize {
        self.received.publishing.len()
    }

    /// Returns the snapshot that the write being built must publish, if any, and records it as
    /// being published.
    pub(crate) fn begin_publishing(&mut self) -> Option<PublishSnapshot> {
        let publish = self.pending.take()?;
        self.received.publishing.push_back(Box::new(publish.meta.clone()));
        Some(*publish)
    }

    /// Ends the publications up to index `durable`, and returns the newest of those snapshots.
    pub(crate) fn finish_publishing(&mut self, durable: LogIndex) -> Option<Box<SnapshotMeta>> {
        let mut newest = None;
        while let Some(meta) = self.received.publishing.pop_front_if(|meta| meta.index() <= durable)
        {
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
            && self.received.publishing.is_empty()
            && self.received.installing.is_none()
            && self.received.unwanted.is_empty()
            && !self.founding
    }

    /// Drops a pending install at or below `applied`, after a witness has advanced its applied
    /// index past it.
    pub(crate) fn install_overtaken(&mut self, applied: LogIndex) {
        if self.received.installing.is_some_and(|at| at <= applied) {
            self.received.installing = None;
        }
    }

    /// Returns the index of the snapshot being installed, or 0 if there is none.
    pub(crate) fn installing_index(&self) -> LogIndex {
        self.received.installing.unwrap_or_default()
    }

    /// Returns the index of the snapshot whose install has been emitted but not acknowledged.
    #[inline]
    pub(crate) fn installing(&self) -> Option<LogIndex> {
        self.received.installing
    }

    /// Records that the install of the snapshot at `index` was emitted.
    pub(crate) fn begin_install(&mut self, index: LogIndex) {
        self.received.installing = Some(index);
    }

    /// Records that the driver has acknowledged the install.
    pub(crate) fn finish_install(&mut self) {
        assert!(self.received.installing.is_some(), "only an emitted install is acknowledged");
        self.received.installing = None;
    }

    /// Schedules the pending install to be emitted again.
    pub(crate) const fn on_install_failed(&mut self) {
        self.install_again = true;
    }

    /// Returns the snapshot whose install failed and must be emitted again, if there is one.
    pub(crate) fn take_failed_install(&mut self) -> Option<&SnapshotMeta> {
        if !core::mem::take(&mut self.install_again) {
            return None;
        }
        self.newest().filter(|meta| Some(meta.index()) == self.received.installing)
    }

    /// Schedules the stored data `stage` of an unneeded snapshot to be discarded.
    pub(crate) fn discard(&mut self, stage: StageId) {
        self.received.unwanted.push(stage);
    }

    /// Removes the storage ids of the unneeded snapshots, which the caller must discard.
    pub(crate) fn take_unwanted(&mut self) -> impl Iterator<Item = StageId> {
        self.received.allocated().into_iter().flat_map(|received| received.unwanted.drain(..))
    }

    /// Makes the next pass check the peers that need a snapshot.
    pub(crate) const fn recheck_peers(&mut self) {
        self.supply_due = true;
    }

    /// Returns whether the peers that need a snapshot must be checked, which the caller then does.
    pub(crate) const fn take_peers_due(&mut self) -> bool {
        core::mem::replace(&mut self.supply_due, false)
    }
}

/// Taking snapshots of the local state machine.
impl Snapshots {
    /// Requests a snapshot regardless of the thresholds.
    pub(crate) const fn request(&mut self) {
        self.wanted = true;
    }

    /// Requests a snapshot regardless of the thresholds, and of the delay after a failure.
    pub(crate) fn request_now(&mut self) {
        self.wanted = true;
        self.retry_at.clear();
    }

    /// Returns whether a snapshot has been requested and not yet started.
    pub(crate) const fn is_requested(&self) -> bool {
        self.wanted
    }

    /// Returns the index of the snapshot that the driver is taking, if there is one.
    pub(crate) fn taking(&self) -> Option<LogIndex> {
        self.taking.as_ref().map(|taking| taking.index())
    }

    /// Returns whether neither another snapshot nor the delay after a failure prevents taking one.
    pub(crate) fn can_take(&self) -> bool {
        self.taking.is_none() && self.retry_at.is_none()
    }

    /// Returns whether a request or the `options` call for a snapshot, after `entries` more entries.
    pub(crate) fn is_due(&self, entries: u64, options: &Options) -> bool {
        self.wanted
            || policy_wants_snapshot(options, entries, self.grown_bytes(), self.newest_size())
    }

    /// Returns whether a snapshot after `entries` more entries would help a nearly full store. If the
    /// store `expects_more` entries, small gains are postponed.
    pub(crate) fn would_free_space(&self, entries: u64, expects_more: bool) -> bool {
        full_store_wants_snapshot(entries, self.grown_bytes(), self.newest_size(), expects_more)
    }

    /// Returns whether the log has grown significantly beyond the `recorded` bytes in the hard state.
    pub(crate) fn has_outgrown(&self, recorded: u64, options: &Options) -> bool {
        let unwritten = self.grown_bytes().saturating_sub(recorded);
        unwritten > 0
            && bytes_limit(options, self.newest_size())
                .is_some_and(|limit| unwritten > limit / GROWTH_LAG_DIVISOR)
    }

    /// Returns whether the fast path must check for a due snapshot, having emitted up to `emitted`.
    #[inline(always)]
    pub(crate) fn may_be_due(&self, emitted: LogIndex) -> bool {
        let not_due = &self.not_due.0;
        emitted >= not_due.upto || self.handed_out.bytes() > not_due.bytes
    }

    /// Precomputes the limits for [`Snapshots::may_be_due`]. `recorded` is the log's growth according
    /// to the hard state, and `lacks_room` is whether the store or the term index is nearly full.
    pub(crate) fn schedule_check(&mut self, recorded: u64, lacks_room: bool, options: &Options) {
        let can_take = self.can_take();
        if can_take && (self.wanted || lacks_room) {
            self.not_due = Cached(SnapshotThreshold::default());
            return;
        }

        // While no snapshot can be taken, only the log's growth matters. Finishing the snapshot or the
        // retry delay leaves the fast path, which recomputes this.
        let mut not_due = SnapshotThreshold { upto: LogIndex(u64::MAX), bytes: u64::MAX };
        if can_take && options.snapshot_entries > 0 {
            not_due.upto = self.newest_index().plus(options.snapshot_entries);
        }
        if let Some(limit) = bytes_limit(options, self.newest_size()) {
            // The hard state must record the log's growth beyond this many bytes.
            let unrecorded_from = recorded.saturating_add(limit / GROWTH_LAG_DIVISOR);
            let grown = if can_take { unrecorded_from.min(limit) } else { unrecorded_from };
            not_due.bytes = self.sizes.newest().saturating_add(grown);
        }
        self.not_due = Cached(not_due);
    }

    /// Records that the driver is asked to take the snapshot `meta`, and returns the request's number.
    pub(crate) fn begin_taking(&mut self, meta: SnapshotMeta) -> u64 {
        assert!(self.taking.is_none(), "the driver takes one snapshot at a time");
        self.wanted = false;

        let number = self.mint();
        self.taking =
            Some(Box::new(PendingSnapshot { number, meta, bytes: self.handed_out.bytes() }));
        number
    }

    /// Handles the report that a snapshot was `taken`, and returns whether it is now the newest.
    pub(crate) fn on_taken(&mut self, taken: SnapshotTaken) -> Result<bool, Rejected> {
        let taking = self.finish_taking(taken.id.number)?;
        if taking.index() <= self.newest_index() {
            return Ok(false);
        }

        self.sizes.note(taking.index(), taking.bytes);
        let SnapshotTaken { digest, size_bytes, .. } = taken;
        self.newest = Some(Box::new(SnapshotMeta { digest, size_bytes, ..taking.meta }));
        Ok(true)
    }

    /// Handles the report that the request `number` failed, and repeats the request at `retry_at`.
    pub(crate) fn on_take_failed(
        &mut self,
        number: u64,
        retry_at: Instant,
    ) -> Result<(), Rejected> {
        self.finish_taking(number)?;
        self.wanted = true;
        self.retry_at.set(Some(retry_at));
        Ok(())
    }

    fn finish_taking(&mut self, number: u64) -> Result<Box<PendingSnapshot>, Rejected> {
        self.taking.take_if(|taking| taking.number == number).ok_or(Rejected::StaleSnapshot)
    }

    /// Returns when the delay after a failed snapshot ends.
    #[inline(always)]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        *self.retry_at
    }

    /// Ends the delay after a failed snapshot if it is over at `now`, and returns whether it did.
    pub(crate) fn on_tick(&mut self, now: Instant) -> bool {
        let is_over = self.retry_at.is_some_and(|at| now >= at);
        if is_over {
            self.retry_at.clear();
        }
        is_over
    }
}

/// The limits on the bytes that the log retains.
impl Snapshots {
    /// Divides `retained_bytes_max` among this group and `others` on the same host.
    #[cfg(feature = "rsm")]
    pub(crate) const fn share_retention_with(&mut self, others: u32) {
        self.other_groups = others;
    }

    /// Returns this group's share of `retained_bytes_max`.
    pub(crate) fn retention_share(&self, options: &Options) -> u64 {
        let groups = u64::from(self.other_groups).saturating_add(1);
        options.retained_bytes_max.checked_div(groups).unwrap_or(0)
    }

    /// Returns the index after which the log up to the newest snapshot fits within
    /// `snapshot_keep_bytes`, and within this group's share if the host has other groups.
    pub(crate) fn window_start(&self, options: &Options) -> LogIndex {
        let bytes_max = match self.other_groups {
            0 => options.snapshot_keep_bytes,
            _ => options.snapshot_keep_bytes.min(self.retention_share(options)),
        };
        self.sizes.above(self.sizes.newest(), bytes_max)
    }

    /// Returns the approximate index after which the entries emitted for applying fit `bytes_max`.
    pub(crate) fn fits_above(&self, bytes_max: u64) -> LogIndex {
        self.sizes.above(self.handed_out.bytes(), bytes_max)
    }

    /// Returns the approximate payload bytes emitted for applying after `index`.
    pub(crate) fn bytes_after(&self, index: LogIndex) -> u64 {
        self.sizes.since(index, self.handed_out.bytes())
    }

    /// Records that the log was compacted up to `index`.
    pub(crate) fn on_compacted(&mut self, index: LogIndex) {
        self.sizes.cut(index);
    }
}

/// A snapshot that the driver is taking.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PendingSnapshot {
    number: u64,
    meta: SnapshotMeta,
    /// The cumulative payload bytes emitted up to the snapshot's index.
    bytes: u64,
}

impl PendingSnapshot {
    const fn index(&self) -> LogIndex {
        self.meta.index()
    }
}

/// The index and cumulative byte count before which no snapshot is due.
#[derive(Clone, Copy, Debug, Default)]
struct SnapshotThreshold {
    upto: LogIndex,
    bytes: u64,
}

// `not_due` and `supply_due` are skipped, because they only avoid checks that would find nothing.
digest_fields!(Snapshots {
    newest: whole, minted, handed_out: whole, sizes: whole, taking: whole, wanted, retry_at,
    pending: whole, received: whole, install_again, founding
} skip { not_due, supply_due, other_groups });
