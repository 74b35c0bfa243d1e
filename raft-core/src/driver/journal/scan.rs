//! Recovery of a journal from a store that maps names to opaque bytes.

use alloc::{collections::VecDeque, vec::Vec};

use super::{
    Journal,
    segments::{Segment, Segments},
};
use crate::driver::{JournalError, SnapshotFile, replay::Replay};

/// Recovers a [`Journal`] from a store of your own, one segment at a time.
///
/// The store maps names to bytes that it need not understand, so it can be a directory or a
/// key-value database. The scan and its journal keep only the payloads of the last segment in
/// memory, and read older entries with [`Journal::segment_for`].
///
/// # Examples
///
/// ```
/// use std::collections::BTreeMap;
/// use raft_core::{Instant, Node, Options, driver::{Journal, Scan}};
/// # use raft_core::{ClusterId, Configuration, GroupId, HardState, Incarnation, NodeId};
/// # let me = HardState::new(ClusterId(0), GroupId(1), NodeId(1), Incarnation(1));
/// # let random = 0x5eed;
///
/// let mut database: BTreeMap<String, Vec<u8>> = BTreeMap::new();
/// for _boot in 0..2 {
///     // With a size of 0, each batch is a new segment, so the store never has to append.
///     let mut scan = Scan::new(database.keys(), 0);
///     while let Some(segment) = scan.wanted() {
///         scan = scan.push(&database[&segment.to_string()])?;
///     }
///     let mut journal = scan.finish(Journal::new(me.clone(), Configuration::default(), random))?;
///
///     while let Some(batch) = journal.next_batch() {
///         database.insert(batch.segment().to_string(), batch.pieces().flatten().collect());
///         for segment in batch.obsolete() {
///             database.remove(&segment.to_string());
///         }
///         journal.synced(batch)?; // once the database has made the change durable
///     }
///     Node::boot(Options::default(), journal.boot()?, Instant(0))?;
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[must_use = "push each wanted segment, and then call `finish`"]
pub struct Scan {
    unread: VecDeque<Segment>,
    snapshots: Vec<SnapshotFile>,
    segments: Segments,
    replay: Option<Replay>,
}

impl Scan {
    /// Starts a scan of the store that contains `names`, in any order. Names that belong to neither
    /// a segment nor a snapshot are ignored.
    ///
    /// The journal will start a new segment with each snapshot, and whenever the current segment
    /// has reached `segment_bytes`. That size may differ from boot to boot. A megabyte suits files.
    /// With 0, every batch is a new segment, which suits a database.
    pub fn new(names: impl IntoIterator<Item = impl AsRef<str>>, segment_bytes: u64) -> Self {
        let mut found = Vec::new();
        let mut snapshots = Vec::new();
        for name in names {
            found.extend(Segment::parse(name.as_ref()));
            snapshots.extend(name.as_ref().parse::<SnapshotFile>().ok());
        }
        found.sort_unstable();

        // A crash may undo any of the deletions of obsolete segments, so the journal starts after
        // the last gap. If the missing segment was not obsolete, `finish` fails.
        let gap = found.array_windows::<2>().rposition(|[earlier, later]| earlier.next() != *later);
        let unread = found.split_off(gap.map_or(0, |at| at.saturating_add(1))).into();
        Self { unread, snapshots, segments: Segments::new(segment_bytes, found), replay: None }
    }

    /// Returns the segment to [push](Scan::push) next, or `None` if the scan is complete.
    #[must_use]
    pub fn wanted(&self) -> Option<Segment> {
        self.unread.front().copied()
    }

    /// Reads all bytes of the [wanted](Scan::wanted) segment. A torn write at the end of the last
    /// segment is ignored, as [`Journal::open`] describes.
    ///
    /// # Errors
    /// Returns a [`JournalError`] if the bytes are corrupt or are not those of the wanted segment.
    /// Do not boot from the store or modify it.
    pub fn push(mut self, bytes: &[u8]) -> Result<Self, JournalError> {
        let segment = self.unread.pop_front().ok_or(JournalError::OutOfOrder { at: 0 })?;
        let replay = match self.replay.take() {
            Some(replay) => replay.continue_with(bytes)?,
            None => Replay::start(bytes)?,
        };

        // Several segments under one name would be replaced by the last of them.
        if replay.head_offset() > 0 {
            return Err(JournalError::OutOfOrder { at: replay.head_offset() });
        }

        self.segments.push(segment, replay.head().file, replay.head().base);
        self.replay = Some(replay);
        Ok(self)
    }

    /// Returns the recovered journal, or `new` if the store is empty. Create `new` with
    /// [`Journal::new`].
    ///
    /// The journal's first batch replaces the last segment, because a write that the scan has read
    /// may never have been synced. Snapshot data that the journal does not refer to becomes
    /// [garbage](Journal::take_garbage).
    ///
    /// # Errors
    /// Returns [`JournalError::Unread`] if a segment is still wanted, and another [`JournalError`]
    /// if the store has lost a segment. The loss of the newest segments cannot be detected.
    pub fn finish(self, new: Journal) -> Result<Journal, JournalError> {
        let Self { unread, snapshots, mut segments, replay } = self;
        if !unread.is_empty() {
            return Err(JournalError::Unread);
        }

        let mut journal = match replay {
            Some(replay) => {
                // Continue as if the segment before the last one had just been written.
                let number = replay.previous_writes();
                let written = segments.reopen_last();
                let at_base = replay.head().snapshot_at_base().cloned();
                let mut recovered = replay.finish()?;

                // The new header must still show a reset, because the earlier segments may outlive
                // this boot too.
                if let Some(snapshot) = at_base
                    && recovered.log.first() == snapshot.meta.index().next()
                    && !recovered.snapshots.known.contains(&snapshot)
                {
                    recovered.snapshots.known.insert(0, snapshot);
                }
                Journal { number, written, ..Journal::recovered(recovered) }
            }
            None if snapshots.is_empty() => new,
            // Snapshot data is stored only after the first segment is durable.
            None => return Err(JournalError::Empty),
        };

        journal.segments = Some(segments);
        snapshots.into_iter().for_each(|file| journal.snapshots.discard(file));
        Ok(journal)
    }
}

#[cfg(test)]
mod tests {
    use alloc::{collections::BTreeMap, format, string::String, vec};

    use super::*;
    use crate::{
        driver::StoredSnapshot,
        log::{Entry, Run},
        membership::configuration::Configuration,
        options::Options,
        snapshot::meta::SnapshotMeta,
        storage::HardState,
        types::{ClusterId, GroupId, Incarnation, LogIndex, LogPosition, NodeId, Term},
        wire::journal::JournalWrite,
    };

    type Files = BTreeMap<String, Vec<u8>>;

    fn open(files: &Files) -> Journal {
        let mut scan = Scan::new(files.keys(), 0);
        while let Some(segment) = scan.wanted() {
            scan = scan.push(&files[&format!("{segment}")]).unwrap();
        }
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        scan.finish(Journal::new(hard, Configuration::default(), 7)).unwrap()
    }

    /// Writes one batch, and deletes no obsolete segment.
    fn save(journal: &mut Journal, files: &mut Files, writes: Vec<JournalWrite>) {
        for write in writes {
            journal.log.apply(&write).unwrap();
            journal.enqueue(write);
        }
        let batch = journal.next_batch().unwrap();
        assert!(batch.is_new_file());
        files.insert(format!("{}", batch.segment()), batch.pieces().flatten().collect());
        journal.synced(batch).unwrap();
    }

    fn append(term: u64, first: u64) -> JournalWrite {
        let run = Run::seal(Term(term), LogIndex(first), vec![Entry::default(); 4]).unwrap();
        JournalWrite { entries: run.into(), ..JournalWrite::default() }
    }

    fn publish(index: u64, empty_log: bool) -> JournalWrite {
        let position = LogPosition::new(Term(2), LogIndex(index));
        let voters = Configuration::new([NodeId(1)]).unwrap();
        let meta = SnapshotMeta::empty(position, voters, Options::default().settings(), 0);
        let snapshot = Some(StoredSnapshot { stage: None, meta });
        JournalWrite { snapshot, empty_log, ..JournalWrite::default() }
    }

    #[test]
    fn a_log_stays_reset_although_its_segments_remain() {
        for newest in 2..=5 {
            let mut files = Files::new();
            let mut journal = open(&files);
            save(&mut journal, &mut files, vec![append(1, 1)]);
            let mut writes = vec![publish(2, true), append(2, 3)];
            writes.extend((3..=newest).map(|index| publish(index, false)));
            save(&mut journal, &mut files, writes);

            for boot in 0..3 {
                let mut journal = open(&files);
                assert_eq!(journal.log.first(), LogIndex(3), "snapshot {newest}, boot {boot}");
                save(&mut journal, &mut files, Vec::new());
            }
        }
    }
}
