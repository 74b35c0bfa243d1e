//! The write queue: what was handed out, and how much of it is durable.
//!
//! Each write remembers how far the log was when it was made: its mark. Writes may
//! be acknowledged in any order, but only the longest complete prefix counts, because after power
//! loss that is all a store must still have. A truncation lowers the marks of open writes: they
//! wrote entries that are gone.
//!
//! A snapshot from a leader is published by a write of its own kind. If the log does not hold the
//! snapshot's position it is emptied and goes on there, and then every open write carries entries
//! of a log that is about to go: of them only what was committed counts, because that is the same
//! in every log and the snapshot covers it. So until the publishing write is part of the complete
//! prefix, "durable" means: on disk, as entries or (after it) inside the snapshot, and never more
//! than was committed before. Whatever prefix a crash leaves, it is the old log or the new one.

use alloc::boxed::Box;
use core::ops::Deref;

use crate::{
    base::{lazy::Lazy, rng::mix, small_queue::SmallQueue},
    storage::{DisableReason, HardState},
    types::{BootId, ClusterId, LogIndex, NodeId, RecoveryEpoch, Term},
};

/// Names one `Persist`. Opaque: give it back in `Persisted`, unchanged, in any order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PersistAck {
    tag: u64,
    sequence: u64,
}

impl PersistAck {
    /// Counts the writes of this boot from 1.
    #[must_use]
    pub const fn sequence(self) -> u64 {
        self.sequence
    }

    /// Whether both name writes of the same node in the same boot.
    #[must_use]
    pub const fn is_of_same_boot(self, other: Self) -> bool {
        self.tag == other.tag
    }
}

/// The replaced-as-a-whole part of what is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct HardFields {
    pub(crate) term: Term,
    pub(crate) vote: Option<NodeId>,
    pub(crate) promise_ns: u64,
    pub(crate) disabled: Option<DisableReason>,
    pub(crate) epoch: RecoveryEpoch,
    pub(crate) cluster: ClusterId,
    pub(crate) joined: bool,
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) newcomer: bool,
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) removed: LogIndex,
}

impl HardFields {
    pub(crate) const fn of(hard: &HardState) -> Self {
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
        }
    }
}

/// A node's hard state. It changes by [`TrackedHardState::change`] alone, which has the write queue keep what
/// the disk says.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub(crate) struct TrackedHardState(HardState);

impl TrackedHardState {
    pub(crate) const fn new(state: HardState) -> Self {
        Self(state)
    }

    /// What dereferencing gives, for constant functions.
    pub(crate) const fn get(&self) -> &HardState {
        &self.0
    }

    /// For what is replaced as a whole ([`HardFields`]).
    pub(crate) fn change(&mut self, writes: &mut WriteQueue) -> &mut HardState {
        writes.durable_hard.get_or_insert_with(|| Box::new(HardFields::of(&self.0)));
        &mut self.0
    }

    /// For what each write says of the log anew.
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

#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct OpenWrite {
    #[cfg_attr(feature = "serde", serde(rename = "mark"))]
    last: LogIndex,
    /// The hard state, if it is another than that of the write before.
    hard: Option<Box<HardFields>>,
    /// The snapshot it publishes.
    published: Lazy<Option<LogIndex>>,
    acknowledged: bool,
}

/// What an acknowledgement turned out to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckVerdict {
    /// Of another store, node or boot.
    Foreign,
    /// Acknowledged before.
    Duplicate,
    /// Never handed out: storage and core disagree about the queue.
    NeverIssued,
    /// Counted.
    Counted,
}

/// The queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct WriteQueue {
    tag: u64,
    open: SmallQueue<OpenWrite>,
    /// Sequence of the newest write handed out.
    issued: u64,
    /// The log as of the newest write handed out.
    handed: LogIndex,
    /// The log must be cut here before anything is appended.
    truncate_from: Lazy<Option<LogIndex>>,
    /// A snapshot at this index goes with the next write.
    publish: Lazy<Option<LogIndex>>,
    /// As of the longest complete prefix.
    durable: LogIndex,
    /// What the disk says while that is not what the node's hard state says.
    durable_hard: Option<Box<HardFields>>,
    /// The newest snapshot this boot published.
    published: Lazy<Option<LogIndex>>,
}

impl WriteQueue {
    pub(crate) fn recovered(hard: &HardState, boot: BootId, last: LogIndex) -> Self {
        let tag = [hard.cluster.0, hard.group.0, hard.node.0, boot.0]
            .iter()
            .fold(0x7065_7273_6973_7400, |tag, part| mix(tag, *part));
        Self {
            tag,
            open: SmallQueue::default(),
            issued: 0,
            handed: last,
            truncate_from: Lazy::default(),
            publish: Lazy::default(),
            durable: last,
            durable_hard: None,
            published: Lazy::default(),
        }
    }

    /// Everything that decides what completions will do, numbers of writes aside.
    pub(crate) fn fold(&self, hard: &TrackedHardState, mut word: impl FnMut(u64)) {
        let (durable, handed) = (self.durable_hard(hard), self.handed_hard(hard));
        let mut newest = &durable;
        let hards = self.open.iter().map(|open| {
            newest = open.hard.as_deref().unwrap_or(newest);
            (open.last, newest, open.acknowledged)
        });
        let own = [(self.handed, &handed, false), (self.durable, &durable, true)];
        for (last, hard, acknowledged) in hards.chain(own) {
            word(last.0);
            word(hard.term.0);
            word(hard.vote.map_or(0, |_| 1));
            word(hard.vote.map_or(0, |vote| vote.0));
            word(hard.promise_ns);
            word(hard.disabled.map_or(0, DisableReason::word));
            let (epoch, newcomer) = (hard.epoch, u64::from(hard.newcomer));
            for number in [epoch.number, epoch.plan_id, hard.cluster.0, newcomer, hard.removed.0] {
                word(number);
            }
            word(u64::from(acknowledged));
        }
        word(self.open.len() as u64);
        word(self.truncate_from.map_or(0, |from| from.0));
        let published = self.open.iter().map(|open| *open.published);
        for at in published.chain([*self.publish]) {
            word(at.map_or(0, |at| at.0.saturating_add(1)));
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

    /// Whether the disk says that it is not level with a leader yet.
    pub(crate) fn is_newcomer(&self, hard: &TrackedHardState) -> bool {
        self.durable_hard.as_deref().map_or(hard.newcomer, |durable| durable.newcomer)
    }

    /// The shortest promise that the disk says, or may say before all that is under way is durable.
    pub(crate) fn promise_ns(&self, hard: &TrackedHardState) -> u64 {
        let durable = self.durable_hard.as_deref().map_or(hard.promise_ns, |hard| hard.promise_ns);
        let open = self.open.iter().filter_map(|open| open.hard.as_deref());
        open.fold(durable, |least, hard| least.min(hard.promise_ns))
    }

    /// Why the disk says that this node is out of service, or may say so before all that is under
    /// way is durable.
    pub(crate) fn disabled(&self, hard: &TrackedHardState) -> Option<DisableReason> {
        let open = || self.open.iter().find_map(|open| open.hard.as_ref()?.disabled);
        self.durable_hard(hard).disabled.or_else(open)
    }

    /// The newest snapshot whose publication is part of the complete prefix.
    pub(crate) fn published(&self) -> Option<LogIndex> {
        *self.published
    }

    /// How many writes were handed out in this boot.
    pub(crate) const fn issued(&self) -> u64 {
        self.issued
    }

    /// How many of them are part of the complete prefix.
    pub(crate) fn written(&self) -> u64 {
        self.issued.saturating_sub(self.open())
    }

    pub(crate) fn open(&self) -> u64 {
        self.open.len() as u64
    }

    /// Whether `ack` names a write that was handed out; `None` if it is not of this boot.
    pub(crate) fn knows(&self, ack: PersistAck) -> Option<bool> {
        (ack.tag == self.tag).then_some(ack.sequence > 0 && ack.sequence <= self.issued)
    }

    /// Whether anything is not yet handed out.
    pub(crate) fn dirty(&self, hard: &TrackedHardState, last: LogIndex) -> bool {
        self.handed < last
            || self.truncate_from.is_some()
            || self.publish.is_some()
            || self.handed_hard(hard) != HardFields::of(hard)
    }

    /// The hard state as of the newest write handed out.
    fn handed_hard(&self, hard: &TrackedHardState) -> HardFields {
        let newest = self.open.iter().rev().find_map(|open| open.hard.as_deref().copied());
        newest.unwrap_or_else(|| self.durable_hard(hard))
    }

    /// How far the log was handed out to be written.
    pub(crate) const fn handed(&self) -> LogIndex {
        self.handed
    }

    /// Whether all up to `index` was handed out to be written, cuts included.
    pub(crate) fn carries(&self, index: LogIndex) -> bool {
        self.handed >= index && self.truncate_from.is_none_or(|from| from > index)
    }

    /// Whether `hard` is durable, no open write carries another, and nothing but entries is to be
    /// written.
    pub(crate) fn is_settled(&self, hard: &TrackedHardState) -> bool {
        self.durable_hard.as_deref().is_none_or(|durable| *durable == HardFields::of(hard))
            && self.open.iter().all(|open| open.hard.is_none() && open.published.is_none())
            && self.truncate_from.is_none()
            && self.publish.is_none()
    }

    /// Marks everything up to `last` and `hard` as handed out in one write. Returns its
    /// acknowledgement, whether the hard state is part of it, where to cut, and the last index that
    /// earlier writes carry (or the snapshot it publishes covers).
    pub(crate) fn issue(
        &mut self,
        hard: &TrackedHardState,
        last: LogIndex,
    ) -> (PersistAck, bool, Option<LogIndex>, LogIndex) {
        self.issued = self.issued.saturating_add(1);
        let fields = HardFields::of(hard);
        let with_hard = fields != self.handed_hard(hard);
        let hard = with_hard.then(|| Box::new(fields));
        let from = core::mem::replace(&mut self.handed, last);
        let published = core::mem::take(&mut self.publish);
        let cut = *self.truncate_from;
        self.truncate_from.clear();
        self.open.push(OpenWrite { last, hard, published, acknowledged: false });
        let ack = PersistAck { tag: self.tag, sequence: self.issued };
        (ack, with_hard, cut, from)
    }

    /// [`WriteQueue::issue`] where there is nothing but entries to write.
    #[inline(always)]
    pub(crate) fn issue_entries(&mut self, last: LogIndex) -> (PersistAck, LogIndex) {
        self.issued = self.issued.saturating_add(1);
        let from = core::mem::replace(&mut self.handed, last);
        let open = OpenWrite { last, hard: None, published: Lazy::default(), acknowledged: false };
        self.open.push(open);
        (PersistAck { tag: self.tag, sequence: self.issued }, from)
    }

    /// The log was cut at `from`: nothing there or above counts as handed out or durable.
    pub(crate) fn on_truncate(&mut self, from: LogIndex) {
        let below = from.prev();
        if self.handed > below {
            self.handed = below;
            let cut = self.truncate_from.map_or(from, |old| old.min(from));
            *self.truncate_from = Some(cut);
        }
        self.durable = self.durable.min(below);
        for open in self.open.iter_mut() {
            open.last = open.last.min(below);
        }
    }

    /// A snapshot at `at` is published with the next write; the log stays.
    pub(crate) fn on_publish(&mut self, at: LogIndex) {
        assert!(self.publish.is_none(), "one write publishes one snapshot");
        *self.publish = Some(at);
    }

    /// The same, and the log is emptied and goes on at `at`. Of what was written so far only what
    /// was `committed` is content that the snapshot covers.
    pub(crate) fn on_reset(&mut self, committed: LogIndex, at: LogIndex) {
        assert!(committed < at, "what is committed is never reset (inv:committed-immutable)");
        self.on_publish(at);
        self.handed = at;
        self.truncate_from.clear();
        self.durable = self.durable.min(committed);
        for open in self.open.iter_mut() {
            open.last = open.last.min(committed);
        }
    }

    /// Takes the acknowledgement of the oldest open write, if that is what `ack` is and the write
    /// carried nothing but entries. `false`: nothing changed.
    #[inline(always)]
    pub(crate) fn finish_oldest(&mut self, ack: PersistAck) -> bool {
        let oldest = self.issued.saturating_sub(self.open()).saturating_add(1);
        let Some(open) = self.open.first() else { return false };
        let alone =
            self.open.is_single() || self.open.iter().nth(1).is_some_and(|open| !open.acknowledged);
        let plain = open.hard.is_none() && !open.published.is_made() && alone;
        if ack.tag != self.tag || ack.sequence != oldest || !plain {
            return false;
        }
        self.durable = self.durable.max(open.last);
        // Nothing in it is to be dropped.
        core::mem::forget(self.open.pop());
        true
    }

    /// Takes one acknowledgement and raises what is durable to the longest complete prefix.
    pub(crate) fn on_persisted(&mut self, hard: &TrackedHardState, ack: PersistAck) -> AckVerdict {
        if ack.tag != self.tag {
            return AckVerdict::Foreign;
        }
        if ack.sequence == 0 || ack.sequence > self.issued {
            return AckVerdict::NeverIssued;
        }
        let back = self.issued.saturating_sub(ack.sequence);
        let slot = usize::try_from(back)
            .ok()
            .and_then(|back| self.open.len().checked_sub(back)?.checked_sub(1))
            .and_then(|at| self.open.get_mut(at));
        let Some(slot) = slot.filter(|open| !open.acknowledged) else {
            return AckVerdict::Duplicate;
        };
        slot.acknowledged = true;
        while self.open.first().is_some_and(|open| open.acknowledged)
            && let Some(done) = self.open.pop()
        {
            self.durable = self.durable.max(done.last);
            self.durable_hard = done.hard.or(self.durable_hard.take());
            self.published.set((*self.published).max(*done.published));
        }
        self.durable_hard.take_if(|durable| **durable == HardFields::of(hard));
        AckVerdict::Counted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{GroupId, Incarnation};

    fn lane() -> (WriteQueue, TrackedHardState) {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        (WriteQueue::recovered(&hard, BootId(1), LogIndex(0)), TrackedHardState::new(hard))
    }

    #[test]
    fn a_shorter_promise_under_way_counts_until_a_longer_one_is_durable() {
        let (mut queue, mut hard) = lane();
        for (promise_ns, least) in [(174, 0), (94, 94), (145, 94)] {
            hard.change(&mut queue).promise_ns = promise_ns;
            let (ack, ..) = queue.issue(&hard, LogIndex(0));
            assert_eq!(queue.promise_ns(&hard), least);
            if promise_ns == 174 {
                queue.on_persisted(&hard, ack);
                assert_eq!(queue.promise_ns(&hard), 174);
            }
        }
    }

    #[test]
    fn only_the_longest_complete_prefix_counts() {
        let (mut queue, mut hard) = lane();
        let (first, ..) = queue.issue(&hard, LogIndex(3));
        hard.change(&mut queue).term = Term(1);
        hard.change(&mut queue).vote = Some(NodeId(2));
        let (second, with_hard, ..) = queue.issue(&hard, LogIndex(5));
        assert!(with_hard);
        assert_eq!(queue.on_persisted(&hard, second), AckVerdict::Counted);
        assert_eq!((queue.durable(), queue.durable_hard(&hard).vote), (LogIndex(0), None));
        assert_eq!(queue.on_persisted(&hard, second), AckVerdict::Duplicate);
        assert_eq!(queue.on_persisted(&hard, first), AckVerdict::Counted);
        assert_eq!(
            (queue.durable(), queue.durable_hard(&hard).vote),
            (LogIndex(5), Some(NodeId(2)))
        );
        assert_eq!(queue.on_persisted(&hard, first), AckVerdict::Duplicate);
        assert_eq!(queue.open(), 0);
    }

    #[test]
    fn truncation_lowers_open_writes_and_what_is_durable() {
        let (mut queue, hard) = lane();
        let (first, ..) = queue.issue(&hard, LogIndex(5));
        queue.on_truncate(LogIndex(4));
        assert!(queue.dirty(&hard, LogIndex(3)));
        let (second, _, cut, from) = queue.issue(&hard, LogIndex(6));
        assert_eq!((cut, from), (Some(LogIndex(4)), LogIndex(3)));
        queue.on_persisted(&hard, first);
        assert_eq!(queue.durable(), LogIndex(3), "entries 4 and 5 of the first write are gone");
        queue.on_persisted(&hard, second);
        assert_eq!(queue.durable(), LogIndex(6));
        queue.on_truncate(LogIndex(2));
        assert_eq!(queue.durable(), LogIndex(1));
    }

    #[test]
    fn a_reset_counts_only_what_was_committed_until_its_write_is_done() {
        let (mut queue, hard) = lane();
        let (first, ..) = queue.issue(&hard, LogIndex(6));
        queue.on_reset(LogIndex(2), LogIndex(9));
        assert!(queue.dirty(&hard, LogIndex(9)));
        queue.on_persisted(&hard, first);
        assert_eq!((queue.durable(), queue.published()), (LogIndex(2), None));
        // More entries came before the write was made: they follow the snapshot in it.
        let (second, _, cut, from) = queue.issue(&hard, LogIndex(11));
        assert_eq!((cut, from), (None, LogIndex(9)));
        queue.on_truncate(LogIndex(11));
        queue.on_persisted(&hard, second);
        assert_eq!((queue.durable(), queue.published()), (LogIndex(10), Some(LogIndex(9))));
    }

    #[test]
    fn an_acknowledged_publication_above_a_hole_promises_nothing() {
        let (mut queue, hard) = lane();
        let (first, ..) = queue.issue(&hard, LogIndex(6));
        queue.on_truncate(LogIndex(4));
        queue.on_reset(LogIndex(3), LogIndex(9));
        let (second, _, cut, _) = queue.issue(&hard, LogIndex(9));
        assert_eq!(cut, None, "the reset makes the cut needless");
        queue.on_persisted(&hard, second);
        assert_eq!((queue.durable(), queue.published()), (LogIndex(0), None));
        queue.on_persisted(&hard, first);
        assert_eq!((queue.durable(), queue.published()), (LogIndex(9), Some(LogIndex(9))));
    }

    #[test]
    fn foreign_and_never_issued_acknowledgements_are_told_apart() {
        let (mut queue, hard) = lane();
        let (ack, ..) = queue.issue(&hard, LogIndex(1));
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
