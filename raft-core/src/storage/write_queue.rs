//! Tracking of pending writes and of what is durable.
//!
//! Each write records the last log index that it covers. Writes may be acknowledged in any order,
//! but only the longest fully acknowledged prefix counts as durable, because that is all that
//! storage must preserve after a power loss. A truncation lowers the recorded index of pending
//! writes, because their entries are gone.
//!
//! If a leader's snapshot does not match the log, the write that publishes it also resets the log.
//! Until that write is durable, earlier writes count only up to the previous commit index, because
//! committed entries are the same in every log and the snapshot covers them. Any prefix that a
//! crash leaves is then either the old log or the new one.

use alloc::boxed::Box;
use core::ops::Deref;

use crate::{
    base::{digest::digest_fields, lazy::Lazy, rng::mix, small_queue::SmallQueue},
    storage::{DisableReason, HardState},
    types::{BootId, ClusterId, LogIndex, NodeId, RecoveryEpoch, Term},
};

/// The seed of the hash that identifies a boot in the ids of writes, fetches and snapshots.
const TAG_SEED: u64 = u64::from_be_bytes(*b"persist\0");

/// The opaque token of one `Persist`. The driver passes it back unchanged in `Input::Persisted` or
/// `Input::PersistFailed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PersistAck {
    pub(crate) tag: u64,
    pub(crate) sequence: u64,
}

impl PersistAck {
    /// Returns the write's sequence number within this boot, starting at 1.
    #[must_use]
    pub const fn sequence(self) -> u64 {
        self.sequence
    }

    /// Returns whether both tokens come from the same boot of the same node.
    #[must_use]
    pub const fn is_of_same_boot(self, other: Self) -> bool {
        self.tag == other.tag
    }
}

/// The fields of the hard state whose changes require a write and whose durability is tracked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HardFields {
    pub(crate) term: Term,
    pub(crate) vote: Option<NodeId>,
    pub(crate) promise_ns: u64,
    pub(crate) disabled: Option<DisableReason>,
    pub(crate) epoch: RecoveryEpoch,
    pub(crate) cluster: ClusterId,
    pub(crate) joined: bool,
    pub(crate) newcomer: bool,
    pub(crate) removed: LogIndex,
    /// The digest of the peers' disks.
    pub(crate) bindings: u64,
}

impl HardFields {
    pub(crate) fn of(hard: &HardState) -> Self {
        Self {
            term: hard.term,
            vote: hard.vote,
            promise_ns: hard.promise_ns,
            disabled: hard.disabled,
            epoch: hard.epoch,
            cluster: hard.cluster,
            joined: hard.joined,
            newcomer: hard.newcomer,
            removed: hard.removed,
            bindings: hard.bindings.digest(),
        }
    }
}

/// A node's in-memory hard state. Tracked fields must be modified through
/// [`TrackedHardState::change`], which first saves their durable values in the write queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TrackedHardState(HardState);

impl TrackedHardState {
    pub(crate) const fn new(state: HardState) -> Self {
        Self(state)
    }

    /// Returns the hard state. Unlike `deref`, this is usable in `const fn`.
    pub(crate) const fn get(&self) -> &HardState {
        &self.0
    }

    /// Returns the hard state for modifying its tracked fields ([`HardFields`]).
    pub(crate) fn change(&mut self, writes: &mut WriteQueue) -> &mut HardState {
        writes.durable_hard.get_or_insert_with(|| Box::new(HardFields::of(&self.0)));
        &mut self.0
    }

    /// Returns the hard state for updating only its summary of the log, whose durability is not
    /// tracked.
    pub(crate) const fn record(&mut self) -> &mut HardState {
        &mut self.0
    }
}

impl Deref for TrackedHardState {
    type Target = HardState;

    #[inline(always)]
    fn deref(&self) -> &HardState {
        &self.0
    }
}

/// A write that has been emitted and is not yet part of the fully acknowledged prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
struct OpenWrite {
    last: LogIndex,
    /// The tracked hard state fields, if this write changes them.
    hard: Option<Box<HardFields>>,
    /// The index of the snapshot that this write publishes, if any.
    published: Lazy<Option<LogIndex>>,
    acknowledged: bool,
}

/// The required contents of the `Persist` for a newly registered write.
pub(crate) struct IssuedWrite {
    pub(crate) ack: PersistAck,
    pub(crate) changes_hard_state: bool,
    pub(crate) truncate_from: Option<LogIndex>,
    /// The index after which the write's entries start.
    pub(crate) after: LogIndex,
}

/// The result of processing a write acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckVerdict {
    /// The token belongs to a different store, node or boot.
    Foreign,
    /// The write was already acknowledged.
    Duplicate,
    /// The write was never emitted, so the driver and the node disagree about the queue.
    NeverIssued,
    /// The acknowledgement was recorded.
    Counted,
}

/// The pending writes, the changes not yet written, and the durable state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WriteQueue {
    tag: u64,
    open: SmallQueue<OpenWrite>,
    /// The sequence number of the latest write emitted.
    issued: u64,
    /// The last log index covered by the writes emitted so far.
    emitted: LogIndex,
    /// The index from which the next write must truncate the log, if any.
    truncate_from: Lazy<Option<LogIndex>>,
    /// The index of the snapshot that the next write must publish, if any.
    publish: Lazy<Option<LogIndex>>,
    /// The last log index covered by the fully acknowledged prefix of writes.
    durable: LogIndex,
    /// The durable values of the tracked hard state fields, while they may differ from those in
    /// memory.
    durable_hard: Option<Box<HardFields>>,
    /// The index of the newest snapshot durably published in this boot.
    published: Lazy<Option<LogIndex>>,
}

impl WriteQueue {
    pub(crate) fn recovered(hard: &HardState, boot: BootId, last: LogIndex) -> Self {
        let tag = [hard.cluster.0, hard.group.0, hard.node.0, boot.0]
            .iter()
            .fold(TAG_SEED, |tag, part| mix(tag, *part));
        Self {
            tag,
            open: SmallQueue::default(),
            issued: 0,
            emitted: last,
            truncate_from: Lazy::default(),
            publish: Lazy::default(),
            durable: last,
            durable_hard: None,
            published: Lazy::default(),
        }
    }

    pub(crate) const fn tag(&self) -> u64 {
        self.tag
    }

    pub(crate) const fn durable(&self) -> LogIndex {
        self.durable
    }

    pub(crate) fn durable_hard(&self, hard: &TrackedHardState) -> HardFields {
        self.durable_hard.as_deref().copied().unwrap_or_else(|| HardFields::of(hard))
    }

    /// Returns whether the durable hard state marks the node as not yet caught up.
    pub(crate) fn is_newcomer(&self, hard: &TrackedHardState) -> bool {
        self.durable_hard.as_deref().map_or(hard.newcomer, |durable| durable.newcomer)
    }

    /// Returns the shortest duration of this node's promise not to elect another leader that a
    /// crash could leave on disk, in nanoseconds.
    pub(crate) fn promise_ns(&self, hard: &TrackedHardState) -> u64 {
        let durable = self.durable_hard.as_deref().map_or(hard.promise_ns, |hard| hard.promise_ns);
        let pending = self.open.iter().filter_map(|write| write.hard.as_deref());
        pending.fold(durable, |shortest, hard| shortest.min(hard.promise_ns))
    }

    /// Returns the disable reason in the durable hard state or in any pending write.
    pub(crate) fn disabled(&self, hard: &TrackedHardState) -> Option<DisableReason> {
        let pending = || self.open.iter().find_map(|write| write.hard.as_ref()?.disabled);
        self.durable_hard(hard).disabled.or_else(pending)
    }

    /// Returns the index of the newest snapshot durably published in this boot.
    pub(crate) fn published(&self) -> Option<LogIndex> {
        *self.published
    }

    /// Returns the number of writes emitted in this boot.
    pub(crate) const fn issued(&self) -> u64 {
        self.issued
    }

    /// Returns the number of writes in the fully acknowledged prefix.
    pub(crate) fn written(&self) -> u64 {
        self.issued.saturating_sub(self.open())
    }

    /// Returns the number of pending writes.
    pub(crate) fn open(&self) -> u64 {
        self.open.len() as u64
    }

    /// Returns whether `ack` refers to a write that was emitted, or `None` if it is not from this
    /// boot.
    pub(crate) fn was_issued(&self, ack: PersistAck) -> Option<bool> {
        (ack.tag == self.tag).then_some(ack.sequence > 0 && ack.sequence <= self.issued)
    }

    /// Returns whether any change is not yet included in a write.
    pub(crate) fn dirty(&self, hard: &TrackedHardState, last: LogIndex) -> bool {
        self.emitted < last
            || self.truncate_from.is_some()
            || self.publish.is_some()
            || self.issued_hard(hard) != HardFields::of(hard)
    }

    /// Returns the tracked hard state fields as of the latest write emitted.
    fn issued_hard(&self, hard: &TrackedHardState) -> HardFields {
        let newest = self.open.iter().rev().find_map(|write| write.hard.as_deref().copied());
        newest.unwrap_or_else(|| self.durable_hard(hard))
    }

    /// Returns the last log index covered by the writes emitted so far.
    pub(crate) const fn emitted(&self) -> LogIndex {
        self.emitted
    }

    /// Returns whether all appends and truncations up to `index` are included in emitted writes.
    pub(crate) fn has_issued_upto(&self, index: LogIndex) -> bool {
        self.emitted >= index && self.truncate_from.is_none_or(|from| from > index)
    }

    /// Returns whether the hard state is durable, no snapshot is being published, and no truncation
    /// is waiting to be emitted.
    pub(crate) fn is_settled(&self, hard: &TrackedHardState) -> bool {
        self.durable_hard.as_deref().is_none_or(|durable| *durable == HardFields::of(hard))
            && self.open.iter().all(|write| write.hard.is_none() && write.published.is_none())
            && self.truncate_from.is_none()
            && self.publish.is_none()
    }

    /// Registers one write of the hard state and the log up to `last`.
    pub(crate) fn issue(&mut self, hard: &TrackedHardState, last: LogIndex) -> IssuedWrite {
        self.issued = self.issued.saturating_add(1);
        let fields = HardFields::of(hard);
        let changes_hard_state = fields != self.issued_hard(hard);
        let hard = changes_hard_state.then(|| Box::new(fields));
        let after = core::mem::replace(&mut self.emitted, last);
        let published = core::mem::take(&mut self.publish);
        let truncate_from = *self.truncate_from;
        self.truncate_from.clear();

        self.open.push(OpenWrite { last, hard, published, acknowledged: false });
        let ack = PersistAck { tag: self.tag, sequence: self.issued };
        IssuedWrite { ack, changes_hard_state, truncate_from, after }
    }

    /// Registers a write like [`WriteQueue::issue`], for the case that it only appends entries.
    #[inline(always)]
    pub(crate) fn issue_entries(&mut self, last: LogIndex) -> PersistAck {
        self.issued = self.issued.saturating_add(1);
        self.emitted = last;
        let write = OpenWrite { last, hard: None, published: Lazy::default(), acknowledged: false };
        self.open.push(write);
        PersistAck { tag: self.tag, sequence: self.issued }
    }

    /// Records a truncation from index `from`. Entries at or above it no longer count as written or
    /// durable.
    pub(crate) fn on_truncate(&mut self, from: LogIndex) {
        let below = from.prev();
        if self.emitted > below {
            self.emitted = below;
            let lowest = self.truncate_from.map_or(from, |old| old.min(from));
            *self.truncate_from = Some(lowest);
        }

        self.durable = self.durable.min(below);
        for write in self.open.iter_mut() {
            write.last = write.last.min(below);
        }
    }

    /// Schedules the snapshot at `at` to be published by the next write, keeping the log.
    pub(crate) fn on_publish(&mut self, at: LogIndex) {
        assert!(self.publish.is_none(), "a write publishes at most one snapshot");
        *self.publish = Some(at);
    }

    /// Schedules the snapshot at `at` to be published by the next write, which also empties the
    /// log. Until then, earlier writes count as durable only up to `committed`.
    pub(crate) fn on_reset(&mut self, committed: LogIndex, at: LogIndex) {
        assert!(
            committed < at,
            "a log reset never discards committed entries (inv:committed-immutable)"
        );

        self.on_publish(at);
        self.emitted = at;
        self.truncate_from.clear();
        self.durable = self.durable.min(committed);
        for write in self.open.iter_mut() {
            write.last = write.last.min(committed);
        }
    }

    /// Completes the oldest pending write if `ack` is its token, it changes no tracked hard state
    /// field and publishes no snapshot, and the next write is not yet acknowledged. Otherwise changes
    /// nothing and returns `false`.
    #[inline(always)]
    pub(crate) fn finish_oldest(&mut self, ack: PersistAck) -> bool {
        let oldest = self.issued.saturating_sub(self.open()).saturating_add(1);
        let Some(write) = self.open.first() else { return false };
        let is_only_completion = self.open.is_single()
            || self.open.iter().nth(1).is_some_and(|write| !write.acknowledged);
        let is_simple =
            write.hard.is_none() && !write.published.is_allocated() && is_only_completion;
        if ack.tag != self.tag || ack.sequence != oldest || !is_simple {
            return false;
        }

        self.durable = self.durable.max(write.last);
        // The write owns no heap memory, so skip the drop code.
        core::mem::forget(self.open.pop());
        true
    }

    /// Records an acknowledgement, and advances the durable state over the fully acknowledged
    /// prefix of writes.
    pub(crate) fn on_persisted(&mut self, hard: &TrackedHardState, ack: PersistAck) -> AckVerdict {
        if ack.tag != self.tag {
            return AckVerdict::Foreign;
        }
        if ack.sequence == 0 || ack.sequence > self.issued {
            return AckVerdict::NeverIssued;
        }

        let newer_writes = self.issued.saturating_sub(ack.sequence);
        let slot = usize::try_from(newer_writes)
            .ok()
            .and_then(|newer_writes| self.open.len().checked_sub(newer_writes)?.checked_sub(1))
            .and_then(|at| self.open.get_mut(at));
        let Some(slot) = slot.filter(|write| !write.acknowledged) else {
            return AckVerdict::Duplicate;
        };
        slot.acknowledged = true;

        while self.open.first().is_some_and(|write| write.acknowledged)
            && let Some(done) = self.open.pop()
        {
            self.durable = self.durable.max(done.last);
            if done.hard.is_some() {
                self.durable_hard = done.hard;
            }
            self.published.set((*self.published).max(*done.published));
        }
        if self.durable_hard.as_deref().is_some_and(|durable| *durable == HardFields::of(hard)) {
            self.durable_hard = None;
        }
        AckVerdict::Counted
    }
}

// `tag` and `issued` are skipped, because they only form the ids of writes.
digest_fields!(WriteQueue {
    open, emitted, truncate_from, publish, durable, durable_hard: whole, published
} skip { tag, issued });
digest_fields!(OpenWrite { last, hard: whole, published, acknowledged });

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{GroupId, Incarnation};

    fn empty_queue() -> (WriteQueue, TrackedHardState) {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        (WriteQueue::recovered(&hard, BootId(1), LogIndex(0)), TrackedHardState::new(hard))
    }

    #[test]
    fn a_shorter_pending_promise_counts_until_a_longer_one_is_durable() {
        let (mut queue, mut hard) = empty_queue();

        hard.change(&mut queue).promise_ns = 174;
        let ack = queue.issue(&hard, LogIndex(0)).ack;
        assert_eq!(queue.promise_ns(&hard), 0);
        queue.on_persisted(&hard, ack);
        assert_eq!(queue.promise_ns(&hard), 174);

        hard.change(&mut queue).promise_ns = 94;
        queue.issue(&hard, LogIndex(0));
        assert_eq!(queue.promise_ns(&hard), 94);

        hard.change(&mut queue).promise_ns = 145;
        queue.issue(&hard, LogIndex(0));
        assert_eq!(queue.promise_ns(&hard), 94);
    }

    #[test]
    fn only_the_longest_complete_prefix_counts() {
        let (mut queue, mut hard) = empty_queue();
        let first = queue.issue(&hard, LogIndex(3)).ack;
        hard.change(&mut queue).term = Term(1);
        hard.change(&mut queue).vote = Some(NodeId(2));
        let IssuedWrite { ack: second, changes_hard_state, .. } = queue.issue(&hard, LogIndex(5));
        assert!(changes_hard_state);

        assert_eq!(queue.on_persisted(&hard, second), AckVerdict::Counted);
        assert_eq!(queue.durable(), LogIndex(0));
        assert_eq!(queue.durable_hard(&hard).vote, None);
        assert_eq!(queue.on_persisted(&hard, second), AckVerdict::Duplicate);

        assert_eq!(queue.on_persisted(&hard, first), AckVerdict::Counted);
        assert_eq!(queue.durable(), LogIndex(5));
        assert_eq!(queue.durable_hard(&hard).vote, Some(NodeId(2)));
        assert_eq!(queue.on_persisted(&hard, first), AckVerdict::Duplicate);
        assert_eq!(queue.open(), 0);
    }

    #[test]
    fn truncation_lowers_pending_writes_and_the_durable_index() {
        let (mut queue, hard) = empty_queue();
        let first = queue.issue(&hard, LogIndex(5)).ack;
        queue.on_truncate(LogIndex(4));
        assert!(queue.dirty(&hard, LogIndex(3)));
        let second = queue.issue(&hard, LogIndex(6));
        assert_eq!(second.truncate_from, Some(LogIndex(4)));
        assert_eq!(second.after, LogIndex(3));

        queue.on_persisted(&hard, first);
        assert_eq!(queue.durable(), LogIndex(3), "entries 4 and 5 of the first write are gone");
        queue.on_persisted(&hard, second.ack);
        assert_eq!(queue.durable(), LogIndex(6));

        queue.on_truncate(LogIndex(2));
        assert_eq!(queue.durable(), LogIndex(1));
    }

    #[test]
    fn a_reset_counts_only_what_was_committed_until_its_write_is_done() {
        let (mut queue, hard) = empty_queue();
        let first = queue.issue(&hard, LogIndex(6)).ack;
        queue.on_reset(LogIndex(2), LogIndex(9));
        assert!(queue.dirty(&hard, LogIndex(9)));
        queue.on_persisted(&hard, first);
        assert_eq!(queue.durable(), LogIndex(2));
        assert_eq!(queue.published(), None);

        // Entries that arrive before the write is built follow the snapshot in the same write.
        let second = queue.issue(&hard, LogIndex(11));
        assert_eq!(second.truncate_from, None);
        assert_eq!(second.after, LogIndex(9));

        queue.on_truncate(LogIndex(11));
        queue.on_persisted(&hard, second.ack);
        assert_eq!(queue.durable(), LogIndex(10));
        assert_eq!(queue.published(), Some(LogIndex(9)));
    }

    #[test]
    fn a_snapshot_is_not_published_before_earlier_writes_are_acknowledged() {
        let (mut queue, hard) = empty_queue();
        let first = queue.issue(&hard, LogIndex(6)).ack;
        queue.on_truncate(LogIndex(4));
        queue.on_reset(LogIndex(3), LogIndex(9));
        let second = queue.issue(&hard, LogIndex(9));
        assert_eq!(second.truncate_from, None, "the reset makes the truncation needless");

        queue.on_persisted(&hard, second.ack);
        assert_eq!(queue.durable(), LogIndex(0));
        assert_eq!(queue.published(), None);

        queue.on_persisted(&hard, first);
        assert_eq!(queue.durable(), LogIndex(9));
        assert_eq!(queue.published(), Some(LogIndex(9)));
    }

    #[test]
    fn foreign_and_never_issued_acknowledgements_are_distinguished() {
        let (mut queue, hard) = empty_queue();
        let ack = queue.issue(&hard, LogIndex(1)).ack;
        let other = WriteQueue::recovered(&hard, BootId(2), LogIndex(0));

        assert_eq!(
            queue.on_persisted(&hard, PersistAck { tag: other.tag, sequence: 1 }),
            AckVerdict::Foreign
        );
        assert_eq!(
            queue.on_persisted(&hard, PersistAck { sequence: 2, ..ack }),
            AckVerdict::NeverIssued
        );
        assert_eq!(
            queue.on_persisted(&hard, PersistAck { sequence: 0, ..ack }),
            AckVerdict::NeverIssued
        );
    }
}
