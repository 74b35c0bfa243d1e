//! The simulated disk of a node: submitted writes, their completion, and the durable state.
//!
//! Writes take effect in submission order, but may complete in any order. Only the longest prefix
//! of completed writes is durable. An acknowledged write can therefore still be lost until all
//! earlier writes have completed.

pub(crate) mod crash;
pub(crate) mod latency;

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::{LogIndex, SnapshotMeta, StageId};

use crate::{
    process::{DiskImage, Entry, EntryId, HardRecord, Snapshot},
    random::nth::Nth,
};

/// The maximum number of received snapshots that wait to be installed.
const STAGED_MAX: usize = 4;
/// The maximum number of superseded snapshots that are kept.
const SUPERSEDED_MAX: usize = 4;
/// The maximum number of id buffers that are kept for reuse.
const SPARE_BUFFERS_MAX: usize = 8;

/// A write that has been submitted but is not yet part of the durable prefix.
#[derive(Debug)]
pub(crate) struct Write<A> {
    /// The sequence number of the write since the node last started, counting from 1.
    pub(crate) sequence: u64,
    /// The process's own identifier for the write, used to acknowledge it.
    pub(crate) ack: A,
    /// The new hard state, if the write changes it.
    pub(crate) hard: Option<HardRecord>,
    /// Opaque bytes that the system stores with the hard state.
    pub(crate) encoded_hard: Option<Bytes>,
    /// The first index to remove, if the write truncates the log.
    pub(crate) truncate_from: Option<LogIndex>,
    /// The entries to append.
    pub(crate) entries: Vec<Entry>,
    /// The ids of `entries`.
    pub(crate) ids: Vec<EntryId>,
    /// The snapshot that the write publishes, if any.
    pub(crate) snapshot: Option<SnapshotWrite>,
    /// Whether the write has completed. Earlier writes may still be in flight.
    pub(crate) complete: bool,
    /// Whether the write has failed, so that it never completes.
    has_failed: bool,
}

impl<A> Write<A> {
    const fn is_in_flight(&self) -> bool {
        !self.complete && !self.has_failed
    }
}

/// The part of a write that publishes a snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotWrite {
    pub(crate) snapshot: Snapshot,
    /// Whether the log is kept. Otherwise the snapshot replaces the whole log.
    pub(crate) keep_log: bool,
}

/// A write that has just completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedWrite<A> {
    /// The process's own identifier for the write.
    pub(crate) ack: A,
    /// Whether an earlier write is still incomplete, so that this write is not durable yet.
    pub(crate) out_of_order: bool,
}

/// The prefix received so far of a snapshot that is transferred in chunks.
#[derive(Debug)]
pub(crate) struct PartialSnapshot {
    /// The id under which the chunks are stored until the snapshot is installed or discarded.
    pub(crate) stage: StageId,
    /// The metadata of the complete snapshot.
    pub(crate) meta: SnapshotMeta,
    /// The bytes received so far.
    pub(crate) bytes: Vec<u8>,
}

/// The simulated disk of one node.
#[derive(Debug)]
pub(crate) struct Disk<A> {
    /// The durable state, which survives any crash.
    pub(crate) image: DiskImage,
    /// Opaque bytes that the system stores with its hard state.
    pub(crate) encoded_hard: Option<Bytes>,
    /// The ids of all entries, including those compacted into a snapshot.
    pub(crate) ids: Vec<EntryId>,
    /// Received snapshots that have been neither installed nor discarded, each with the id under
    /// which it is stored.
    pub(crate) staged: Vec<(u64, Snapshot)>,
    /// The id that was last given to a received snapshot.
    last_stage: u64,
    /// The partially received snapshot, if a chunked transfer is in progress.
    pub(crate) part: Option<PartialSnapshot>,
    /// Snapshots that were superseded since the node last started. They are kept because the state
    /// machine may still be about to restore one of them.
    pub(crate) superseded: Vec<Snapshot>,
    /// The submitted writes that are not yet durable, in submission order.
    pub(crate) pending: VecDeque<Write<A>>,
    /// The sequence number of the last write submitted since the node started.
    pub(crate) sequence: u64,
    /// The last log index once all submitted writes are durable.
    submitted_last: LogIndex,
    /// The completion time of the last submitted write. Used only by disks that do not reorder.
    pub(crate) last_completion: u64,
    /// Counts operations with the same kind and range since the node started, to give each a unique
    /// identity.
    pub(crate) nth: Nth,
    /// The contents to which a power loss returns, if a kill has left writes that are not synced.
    synced: Option<Box<crash::Synced>>,
    /// Empty buffers for [`Write::ids`], which save an allocation for each write.
    spare_ids: Vec<Vec<EntryId>>,
}

impl<A: Copy> Disk<A> {
    pub(crate) fn new() -> Self {
        Self {
            image: DiskImage::default(),
            encoded_hard: None,
            ids: Vec::new(),
            staged: Vec::new(),
            last_stage: 0,
            part: None,
            superseded: Vec::new(),
            pending: VecDeque::new(),
            sequence: 0,
            submitted_last: LogIndex::ZERO,
            last_completion: 0,
            nth: Nth::default(),
            synced: None,
            spare_ids: Vec::new(),
        }
    }

    /// Resets the write counters when the node starts, and drops superseded snapshots and received
    /// snapshots that were never installed.
    pub(crate) fn begin_boot(&mut self) {
        self.sequence = 0;
        self.last_completion = 0;
        self.nth.clear();
        self.submitted_last = self.image.last();
        self.staged.clear();
        self.superseded.clear();
    }

    /// Stores a received snapshot until it is installed or discarded, and returns an id for it.
    pub(crate) fn stage(&mut self, snapshot: Snapshot) -> u64 {
        self.last_stage += 1;
        self.staged.push((self.last_stage, snapshot));
        // Bound the staging area in case the process never installs or discards its snapshots.
        if self.staged.len() > STAGED_MAX {
            self.staged.remove(0);
        }
        self.last_stage
    }

    /// Removes and returns the received, not yet installed snapshot with the id `stage`.
    pub(crate) fn unstage(&mut self, stage: u64) -> Option<Snapshot> {
        let at = self.staged.iter().position(|(id, _)| *id == stage)?;
        Some(self.staged.remove(at).1)
    }

    /// Compacts the log up to `index`. Fails if the durable snapshot does not cover `index`.
    pub(crate) fn compact_to(&mut self, index: LogIndex) -> Result<(), String> {
        let covered = self.image.snapshot.as_ref().map_or(LogIndex::ZERO, Snapshot::index);
        if index > covered {
            return Err(format!(
                "the log is compacted up to index {index}, but the newest snapshot covers only \
                 index {covered}; compact only entries that a durable snapshot covers"
            ));
        }

        let removed = index.0.saturating_sub(self.image.gone).min(self.image.entries.len() as u64);
        self.image.entries.drain(..removed as usize);
        self.image.gone += removed;
        Ok(())
    }

    /// Queues a write. Returns an error message if the write does not fit the log that earlier
    /// writes produce, for example if it leaves a gap.
    pub(crate) fn submit(
        &mut self,
        ack: A,
        hard: Option<HardRecord>,
        truncate_from: Option<LogIndex>,
        entries: Vec<Entry>,
        snapshot: Option<SnapshotWrite>,
    ) -> Result<(), String> {
        self.submitted_last = self.last_index_after(snapshot.as_ref(), truncate_from, &entries)?;
        self.sequence += 1;

        let mut ids = self.spare_ids.pop().unwrap_or_default();
        ids.extend(entries.iter().map(Entry::id));
        self.pending.push_back(Write {
            sequence: self.sequence,
            ack,
            hard,
            encoded_hard: None,
            truncate_from,
            entries,
            ids,
            snapshot,
            complete: false,
            has_failed: false,
        });
        Ok(())
    }

    /// Returns the last log index after a write with these parts, or why the write is invalid.
    fn last_index_after(
        &self,
        snapshot: Option<&SnapshotWrite>,
        truncate_from: Option<LogIndex>,
        entries: &[Entry],
    ) -> Result<LogIndex, String> {
        let mut last = self.submitted_last;
        if let Some(SnapshotWrite { snapshot, keep_log }) = snapshot {
            if *keep_log && snapshot.index() > last {
                let index = snapshot.index();
                return Err(format!(
                    "a write publishes a snapshot at index {index} and keeps the log, but the \
                     log ends at index {last}; discard the log with such a snapshot"
                ));
            }
            if !keep_log {
                last = snapshot.index();
            }
        }

        if let Some(from) = truncate_from {
            if from == LogIndex::ZERO || from > last {
                return Err(format!(
                    "a write truncates the log from index {from}, but the log ends at index \
                     {last}; truncate only entries that exist"
                ));
            }
            last = from.prev();
        }

        for entry in entries {
            if entry.position.index != last.next() {
                let index = entry.position.index;
                return Err(format!(
                    "a write appends entry {index} to a log that ends at index {last}; append \
                     at the next index, or truncate first"
                ));
            }
            last = last.next();
        }
        Ok(last)
    }

    /// Returns whether write `sequence` has been submitted, and has neither completed nor failed.
    pub(crate) fn is_pending(&self, sequence: u64) -> bool {
        let first = self.pending.front().map_or(u64::MAX, |write| write.sequence);
        let at = sequence.checked_sub(first).and_then(|at| usize::try_from(at).ok());
        at.and_then(|at| self.pending.get(at)).is_some_and(Write::is_in_flight)
    }

    /// Returns the sequence numbers of the incomplete writes, in order.
    pub(crate) fn incomplete(&self) -> impl Iterator<Item = u64> {
        self.pending.iter().filter(|write| write.is_in_flight()).map(|write| write.sequence)
    }

    /// Marks write `sequence` as failed, and returns the process's identifier for it.
    pub(crate) fn fail(&mut self, sequence: u64) -> Option<A> {
        let write = self.pending.iter_mut().find(|write| write.sequence == sequence)?;
        write.has_failed = true;
        Some(write.ack)
    }

    /// Returns the number of writes that have failed since the node started.
    pub(crate) fn failures(&self) -> usize {
        self.pending.iter().filter(|write| write.has_failed).count()
    }

    /// Marks write `sequence` as complete. Returns `None` if the write is not queued.
    pub(crate) fn complete(&mut self, sequence: u64) -> Option<CompletedWrite<A>> {
        let first = self.pending.front()?.sequence;
        let at = usize::try_from(sequence.checked_sub(first)?).ok()?;
        let write = self.pending.get_mut(at)?;
        write.complete = true;
        let ack = write.ack;

        let out_of_order = self.pending.iter().take(at).any(|earlier| !earlier.complete);
        Some(CompletedWrite { ack, out_of_order })
    }

    /// Removes and returns the oldest queued write if it has completed. The caller must report it
    /// and pass it to [`Disk::publish`].
    pub(crate) fn next_durable(&mut self) -> Option<Write<A>> {
        if self.pending.front()?.complete { self.pending.pop_front() } else { None }
    }

    /// Applies `write` to the durable state.
    pub(crate) fn publish(&mut self, mut write: Write<A>) {
        if let Some(hard) = write.hard {
            self.image.hard = hard;
            self.encoded_hard = write.encoded_hard.take();
        }
        if let Some(SnapshotWrite { snapshot, keep_log }) = write.snapshot.take() {
            self.publish_snapshot(snapshot, keep_log);
        }

        if let Some(from) = write.truncate_from {
            let keep = from.prev().0;
            self.image.entries.truncate(keep.saturating_sub(self.image.gone) as usize);
            self.ids.truncate(keep as usize);
        }
        self.image.entries.append(&mut write.entries);
        self.ids.extend_from_slice(&write.ids);

        write.ids.clear();
        if self.spare_ids.len() < SPARE_BUFFERS_MAX {
            self.spare_ids.push(write.ids);
        }
    }

    fn publish_snapshot(&mut self, snapshot: Snapshot, keep_log: bool) {
        if !keep_log {
            self.image.entries.clear();
            self.image.gone = snapshot.index().0;
            self.ids.clear();
            self.ids.extend_from_slice(&snapshot.ids);
        }

        // A snapshot at index 0 records the initial configuration, so it counts as newer than
        // having no snapshot.
        let newest = self.image.snapshot.as_ref().map(Snapshot::index);
        if keep_log && newest.is_some_and(|newest| snapshot.index() <= newest) {
            return;
        }

        if let Some(previous) = self.image.snapshot.replace(snapshot) {
            self.superseded.push(previous);
        }
        if self.superseded.len() > SUPERSEDED_MAX {
            self.superseded.remove(0);
        }
    }

    /// Returns a copy of the durable entries from `first` to `last`, limited to `bytes_max` payload
    /// bytes. The first entry is returned even if it exceeds the limit. The result is empty if
    /// `first` has been compacted.
    pub(crate) fn read(&self, first: u64, last: u64, bytes_max: u64) -> Vec<Entry> {
        if first <= self.image.gone {
            return Vec::new();
        }

        let start = usize::try_from(first - 1 - self.image.gone).unwrap_or(usize::MAX);
        let count = usize::try_from((last + 1).saturating_sub(first)).unwrap_or(usize::MAX);
        let mut bytes = 0u64;
        let mut entries = Vec::new();
        for entry in self.image.entries.iter().skip(start).take(count) {
            bytes = bytes.saturating_add(entry.payload.len() as u64);
            if !entries.is_empty() && bytes > bytes_max {
                break;
            }
            entries.push(entry.clone());
        }
        entries
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use bytes::Bytes;
    use raft_core::{LogPosition, Term};

    use super::*;

    pub(crate) fn entry(term: u64, index: u64) -> Entry {
        let position = LogPosition::new(Term(term), LogIndex(index));
        Entry { position, kind: 1, stamp: 0, label: 0, payload: Bytes::from_static(b"abcd") }
    }

    pub(crate) fn settle(disk: &mut Disk<u64>) {
        while let Some(write) = disk.next_durable() {
            disk.publish(write);
        }
    }

    #[test]
    fn only_the_longest_complete_prefix_is_durable() {
        let mut disk = Disk::new();
        disk.begin_boot();
        disk.submit(1, None, None, vec![entry(1, 1)], None).unwrap();
        disk.submit(2, None, None, vec![entry(1, 2)], None).unwrap();

        assert_eq!(disk.complete(2), Some(CompletedWrite { ack: 2, out_of_order: true }));
        settle(&mut disk);
        assert_eq!(disk.image.entries.len(), 0, "write 2 is not durable before write 1");

        assert_eq!(disk.complete(1), Some(CompletedWrite { ack: 1, out_of_order: false }));
        settle(&mut disk);
        assert_eq!(disk.image.entries.len(), 2);
        assert_eq!(disk.complete(3), None);
    }

    #[test]
    fn a_write_that_leaves_a_gap_is_rejected() {
        let mut disk = Disk::new();
        disk.begin_boot();
        assert!(disk.submit(1, None, None, vec![entry(1, 2)], None).is_err());
        assert!(disk.submit(2, None, Some(LogIndex(1)), Vec::new(), None).is_err());
        assert!(disk.submit(3, None, None, vec![entry(1, 1), entry(1, 2)], None).is_ok());
        assert!(disk.submit(4, None, Some(LogIndex(2)), vec![entry(2, 2)], None).is_ok());
    }

    #[test]
    fn reading_gives_at_least_one_entry_and_respects_the_limit() {
        let mut disk: Disk<u64> = Disk::new();
        disk.image.entries = (1..=5).map(|index| entry(1, index)).collect();

        assert_eq!(disk.read(2, 4, 0).len(), 1);
        assert_eq!(disk.read(2, 4, 8).len(), 2);
        assert_eq!(disk.read(2, 4, 100).len(), 3);
        assert_eq!(disk.read(6, 9, 100).len(), 0);
    }
}
