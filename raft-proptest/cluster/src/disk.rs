//! The disk of a test server: durable state, and writes that are still in flight.
//!
//! Writes may complete in any order, but they take effect in the order of submission. A crash keeps
//! every write of the completed prefix, and as many later writes as the test chooses.

use std::collections::{BTreeMap, VecDeque};

use raft_core::{
    Boot, BootId, ClusterId, Configuration, Entries, Entry, GroupId, HardState, Incarnation,
    LogIndex, LogPosition, NodeId, Persist, PersistAck, SnapshotMeta, StageId,
};

use crate::{Error, machine::Image};

/// How much of the written data a [`Disk`] stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The hard state, the log, and snapshots with their data.
    Everything,
    /// The hard state, the log and snapshot metadata. The server runs no state machine, so a test
    /// can report false results of applying entries and can invent snapshots.
    NoSnapshotData,
    /// The hard state only, for tests that measure the node's own memory.
    HardStateOnly,
}

/// The disk of one server. The fields are public so that tests can corrupt them.
#[derive(Clone, Debug)]
pub struct Disk {
    /// How much of the written data the disk stores.
    pub contents: Contents,
    /// The durable hard state.
    pub hard: HardState,
    /// The durable log, without the compacted prefix.
    pub log: Vec<(LogPosition, Entry)>,
    /// The newest durable snapshot.
    pub snapshot: Option<Image>,
    /// The snapshots that `snapshot` has replaced.
    pub older: Vec<Image>,
    /// Snapshots that were received but have not yet become the disk's current snapshot, by storage
    /// id.
    pub stages: BTreeMap<u64, Image>,
    /// Writes after the completed prefix, each with a flag that is set once it has completed.
    pub pending: VecDeque<(Persist, bool)>,
}

/// Returns the hard state of an unused disk of `node`. Its incarnation is `node + 100`.
#[must_use]
pub fn hard_state(node: u64) -> HardState {
    HardState::new(ClusterId(7), GroupId(1), NodeId(node), Incarnation(node.saturating_add(100)))
}

impl Disk {
    /// Creates a disk that holds `hard` and nothing else.
    #[must_use]
    pub const fn empty(hard: HardState) -> Self {
        Self::storing(Contents::Everything, hard)
    }

    /// Creates an empty disk that stores only `contents` of what is written to it.
    #[must_use]
    pub const fn storing(contents: Contents, hard: HardState) -> Self {
        Self {
            contents,
            hard,
            log: Vec::new(),
            snapshot: None,
            older: Vec::new(),
            stages: BTreeMap::new(),
            pending: VecDeque::new(),
        }
    }

    /// Returns the position of the durable snapshot, or zero if there is none.
    #[must_use]
    pub fn base(&self) -> LogPosition {
        self.snapshot.as_ref().map_or(LogPosition::ZERO, |image| image.meta.position)
    }

    /// Returns the position of the last durable entry, or [`Disk::base`] if the log is empty.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.log.last().map_or(self.base(), |(position, _)| *position)
    }

    /// Returns the durable entry at `index`.
    #[must_use]
    pub fn entry(&self, index: LogIndex) -> Option<&(LogPosition, Entry)> {
        let found = self.log.binary_search_by_key(&index, |(position, _)| position.index);
        self.log.get(found.ok()?)
    }

    /// Reads the durable entries in `first..=last`, up to `bytes_max` bytes but at least one entry.
    #[must_use]
    pub fn read(&self, first: LogIndex, last: LogIndex, bytes_max: u64) -> Entries {
        let mut bytes = 0_u64;
        let mut entries = Vec::new();
        for (position, entry) in &self.log {
            if !(first..=last).contains(&position.index) {
                continue;
            }

            let bytes_with_entry = bytes.saturating_add(entry.len_bytes());
            if bytes > 0 && bytes_with_entry > bytes_max {
                break;
            }
            bytes = bytes_with_entry;
            entries.push((*position, entry.clone()));
        }

        Entries::collect(entries).unwrap_or_default()
    }

    /// Returns the snapshot with this metadata, even if a newer snapshot has replaced it.
    #[must_use]
    pub fn image(&self, meta: &SnapshotMeta) -> Option<Image> {
        self.snapshot.iter().chain(&self.older).find(|image| image.meta == *meta).cloned()
    }

    /// Starts a write.
    pub fn submit(&mut self, write: Persist) {
        self.pending.push_back((write, false));
    }

    /// Checks the pending writes now instead of when they complete.
    ///
    /// # Errors
    /// Fails if [`Disk::publish`] would reject one of them.
    pub fn check_pending(&self) -> Result<(), Error> {
        self.clone().crash(usize::MAX).map(drop)
    }

    /// Returns the acknowledgements of the writes that have not completed, oldest first.
    pub fn in_flight(&self) -> impl Iterator<Item = PersistAck> {
        self.pending.iter().filter(|(_, done)| !done).map(|(write, _)| write.ack)
    }

    /// Completes the `nth` write of [`Disk::in_flight`] and returns its acknowledgement, or returns
    /// `None` if there is no such write.
    ///
    /// # Errors
    /// Fails if [`Disk::publish`] rejects a write.
    pub fn complete(&mut self, nth: usize) -> Result<Option<PersistAck>, Error> {
        let Some((write, done)) = self.pending.iter_mut().filter(|(_, done)| !done).nth(nth) else {
            return Ok(None);
        };
        *done = true;
        let ack = write.ack;

        while let Some((write, _)) = self.pending.pop_front_if(|(_, done)| *done) {
            self.publish(&write)?;
        }
        Ok(Some(ack))
    }

    /// Simulates a power loss that the first `kept` pending writes survive. Returns the number of
    /// lost writes.
    ///
    /// # Errors
    /// Fails if [`Disk::publish`] rejects a write.
    pub fn crash(&mut self, kept: usize) -> Result<usize, Error> {
        let pending = std::mem::take(&mut self.pending);
        for (write, _) in pending.iter().take(kept) {
            self.publish(write)?;
        }

        self.stages.clear();
        Ok(pending.len().saturating_sub(kept))
    }

    /// Makes `write` durable atomically.
    ///
    /// # Errors
    /// Fails if the write does not fit the disk's contents, for example because it leaves a gap in
    /// the log or changes a vote.
    pub fn publish(&mut self, write: &Persist) -> Result<(), Error> {
        if self.contents != Contents::HardStateOnly {
            if let Some(publish) = write.snapshot() {
                self.publish_snapshot(&publish.meta, publish.stage, publish.keep_log)?;
            }
            self.write_log(write)?;
        }

        let Some(new) = write.hard_state() else { return Ok(()) };
        let old = &self.hard;
        let changes_vote = new.term == old.term && old.vote.is_some() && new.vote != old.vote;
        if new.term < old.term || changes_vote {
            return Err(Error::broken(
                "one-vote-per-term",
                format!(
                    "a write replaces term {} and vote {:?} with term {} and \
                 vote {:?}; the term must not decrease and a vote must not change within its term",
                    old.term, old.vote, new.term, new.vote
                ),
            ));
        }

        self.hard = new.clone();
        Ok(())
    }

    fn publish_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        stage: Option<StageId>,
        keep_log: bool,
    ) -> Result<(), Error> {
        let at = meta.position;
        let base = self.base();
        let fail =
            |why: String| Err(format!("a write publishes the snapshot at {at}, but {why}").into());
        if at.index < base.index {
            return fail(format!("the disk holds a newer snapshot at {base}"));
        }

        let image = match stage {
            Some(stage) if self.contents == Contents::Everything => {
                match self.stages.remove(&stage.0) {
                    Some(image) if image.meta == *meta => image,
                    Some(image) => return fail(format!("stage {stage} holds {:?}", image.meta)),
                    None => return fail(format!("nothing is staged as {stage}")),
                }
            }
            _ => Image::without_data(meta.clone()),
        };

        if !keep_log {
            self.log.clear();
        } else if let Some((held, _)) = self.entry(at.index)
            && *held != at
        {
            return fail(format!("it keeps a log that has the conflicting entry {held}"));
        }

        self.replace_snapshot(image);
        Ok(())
    }

    fn replace_snapshot(&mut self, image: Image) {
        let previous = self.snapshot.replace(image);
        if let Some(previous) = previous {
            self.older.push(previous);
        }
    }

    fn write_log(&mut self, write: &Persist) -> Result<(), Error> {
        if let Some(from) = write.truncate_from() {
            let base = self.base();
            if from <= base.index {
                return Err(format!(
                    "a write truncates the log from index {from}, which the snapshot at {base} covers"
                ).into());
            }
            self.log.retain(|(position, _)| position.index < from);
        }

        for entry in write.entries.iter() {
            let last = self.last();
            let next = entry.position;
            if next.index != last.index.next() || next.term < last.term {
                return Err(Error::broken(
                    "lane-order",
                    format!(
                        "a write appends entry {next} after {last}; expected index {} \
                     and a term of at least {}",
                        last.index.next(),
                        last.term
                    ),
                ));
            }
            self.log.push((next, entry.entry.clone()));
        }
        Ok(())
    }

    /// Stores a snapshot of the server's own state machine, unless the disk has one at the same or
    /// a later index.
    pub fn keep(&mut self, image: Image) {
        if self.snapshot.as_ref().is_none_or(|old| old.meta.index() < image.meta.index()) {
            self.replace_snapshot(image);
        }
    }

    /// Deletes the log up to and including `upto`.
    ///
    /// # Errors
    /// Fails if the durable snapshot does not cover `upto`.
    pub fn compact_to(&mut self, upto: LogIndex) -> Result<(), Error> {
        let covered = self.base().index;
        if upto > covered && self.contents != Contents::HardStateOnly {
            return Err(format!(
                "the node compacts its log up to index {upto}, but the durable snapshot covers only \
                 index {covered}"
            ).into());
        }
        self.log.retain(|(position, _)| position.index > upto);
        Ok(())
    }

    /// Summarises the disk for `Node::boot`. `id` is both the boot id and the random seed, and
    /// `initial` is the configuration that the disk was created with.
    ///
    /// The disk gets no id, so that a test sees only the messages and writes of Raft itself.
    #[must_use]
    pub fn boot(&self, id: u64, initial: &Configuration) -> Boot {
        let (hard, initial) = (self.hard.clone(), initial.clone());
        let snapshot = self.snapshot.as_ref().map(|image| image.meta.clone());
        let log = self.log.iter().map(|(position, entry)| (*position, entry));

        let mut boot = Boot::from_log(BootId(id), id, hard, initial, snapshot, log);
        boot.tamper().omits_disk_id = true;
        boot
    }
}
