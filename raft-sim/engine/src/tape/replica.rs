//! Reconstructs a node's state, log, disk and state machine from its steps.

use std::collections::VecDeque;

#[cfg(feature = "recordings")]
use raft_core::driver::recording::Checkpoint;
use raft_core::{
    EntryRef, HardState, Input, LogIndex, LogPosition, Output, Persist, PersistAck, Term,
    driver::{LogChange, NodeState, Step},
};

use crate::process::{
    EntryId, HardRecord, NodeView,
    core::{entry_of, record_of},
};

/// The kind of event that a step is reported as.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct EventKind {
    /// The number that represents this kind in digests.
    pub(super) code: u64,
    /// The name that represents this kind in traces.
    pub(super) name: &'static str,
}

impl EventKind {
    /// A tick, or polls without an input.
    pub(super) const TIMER: Self = Self { code: 2, name: "timer" };

    /// Returns the kind that the simulator's traces use for `input`.
    pub(super) const fn of(input: Option<&Input>) -> Self {
        let Some(input) = input else { return Self::TIMER };
        match input {
            Input::Receive(_) => Self { code: 1, name: "deliver" },
            Input::Tick => Self::TIMER,
            Input::Persisted(_) | Input::PersistFailed(_) => Self { code: 3, name: "write-done" },
            Input::EntriesRead { .. } | Input::EntriesReadFailed { .. } => {
                Self { code: 5, name: "read-done" }
            }
            Input::Applied(_) | Input::ApplyFailed(_) => Self { code: 6, name: "apply-done" },
            Input::SnapshotReceived(_) => Self { code: 16, name: "snapshot-arrives" },
            Input::SnapshotTaken(_) | Input::SnapshotFailed(_) => {
                Self { code: 18, name: "snapshot-done" }
            }
            _ => Self { code: 19, name: "operator" },
        }
    }
}

/// A disk write that is in flight.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) ack: PersistAck,
    pub(super) done: bool,
    pub(super) sequence: u64,
    pub(super) hard: Option<HardRecord>,
    pub(super) truncate_from: Option<LogIndex>,
    pub(super) ids: Vec<EntryId>,
    pub(super) snapshot: Option<SnapshotWrite>,
}

#[derive(Debug)]
pub(super) struct SnapshotWrite {
    pub(super) index: LogIndex,
    /// The ids of the entries that the snapshot covers.
    pub(super) ids: Vec<EntryId>,
    /// Whether later entries are kept.
    pub(super) keep_log: bool,
}

/// Pending work of the state machine: an entry to apply or a snapshot to install.
#[derive(Debug)]
pub(super) enum Work {
    Entry(EntryId),
    Install(LogIndex),
}

/// The contents of a disk that are known to be durable.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    pub hard: HardRecord,
    /// The entry ids. Element `i` belongs to log index `i + 1`.
    pub ids: Vec<EntryId>,
}

impl Disk {
    /// Builds the disk contents. `ids` are the ids of the compacted entries that precede `entries`.
    pub(crate) fn of<'a>(
        hard: &HardState,
        mut ids: Vec<EntryId>,
        entries: impl Iterator<Item = EntryRef<'a>>,
    ) -> Self {
        ids.extend(entries.map(|at| id_of(at.position, at.entry)));
        Self { hard: record_of(hard), ids }
    }

    pub fn last(&self) -> u64 {
        self.ids.len() as u64
    }

    pub(crate) fn describe_vote(&self) -> String {
        self.hard.vote.map_or("no vote".to_owned(), |candidate| format!("a vote for {candidate}"))
    }

    /// Applies a completed write.
    pub(super) fn apply(&mut self, write: &Write) {
        if let Some(SnapshotWrite { ids, keep_log, .. }) = &write.snapshot
            && (!keep_log || ids.len() > self.ids.len())
        {
            self.ids.clone_from(ids);
        }
        if let Some(from) = write.truncate_from {
            self.ids.truncate(from.0.saturating_sub(1) as usize);
        }
        self.ids.extend(&write.ids);
        self.hard = write.hard.unwrap_or(self.hard);
    }
}

/// A node as of its latest step.
#[derive(Debug)]
pub struct Replica {
    pub state: NodeState,
    pub disk: Disk,
    /// The number of starts that have been reported.
    pub boots: u64,
    /// The position of the first entry of each term in the node's log.
    terms: Vec<LogPosition>,
    /// The entries in the node's memory that may not be on its disk when its start is reported.
    pub(super) unwritten: Vec<EntryId>,
    pub(super) writes: VecDeque<Write>,
    pub(super) sequence: u64,
    pub(super) machine: VecDeque<Work>,
    pub(crate) view: NodeView,
}

impl Replica {
    fn new(state: NodeState, disk: Disk, unwritten: &LogChange) -> Self {
        Self {
            state,
            disk,
            boots: 0,
            terms: Vec::new(),
            unwritten: ids_of(unwritten).collect(),
            writes: VecDeque::new(),
            sequence: 0,
            machine: VecDeque::new(),
            view: NodeView::default(),
        }
    }

    /// Starts to follow `node`, which has just booted from `disk`.
    #[cfg(feature = "embed")]
    pub fn of(node: &raft_core::Node, disk: Disk) -> Self {
        let unwritten = LogChange::of(node, LogIndex(disk.last() + 1));
        let mut replica = Self::new(NodeState::of(node), disk, &unwritten);

        let indexes = (node.log_base().index.next().0..=node.last().index.0).map(LogIndex);
        let position = |index| Some(LogPosition::new(node.term_at(index)?, index));
        replica.append(indexes.filter_map(position));
        replica
    }

    /// Starts to follow the node of a `checkpoint`.
    #[cfg(feature = "recordings")]
    pub(crate) fn at(checkpoint: &Checkpoint, disk: Disk) -> Self {
        let mut replica = Self::new(checkpoint.state.clone(), disk, &checkpoint.unwritten);
        replica.append(checkpoint.entries.iter().map(|at| at.position));
        replica.change_log(&checkpoint.unwritten);
        replica
    }

    /// Returns the term of the entry at `index`, like [`raft_core::Node::term_at`].
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        let NodeState { base, last, .. } = self.state;
        if index < base.index || index > last.index {
            return None;
        }
        if index == base.index {
            return Some(base.term);
        }
        self.terms.iter().rfind(|first| first.index <= index).map(|first| first.term)
    }

    /// Adopts the state and the log that the node has after `step`.
    pub fn follow(&mut self, step: &Step) {
        self.state = step.state.clone();
        if let Some(change) = &step.log {
            self.change_log(change);
        }
    }

    /// Follows a step that the oracles do not see, and makes its writes durable immediately.
    pub(crate) fn follow_unreported(&mut self, step: &Step) {
        self.follow(step);
        if let Some(change) = &step.log {
            self.unwritten.retain(|id| id.position.index < change.from);
            self.unwritten.extend(ids_of(change));
        }
        self.unwritten.retain(|id| id.position.index > step.state.durable);

        for output in &step.outputs {
            if let Output::Persist(write) = output {
                let write = self.write_of(write, unknown);
                self.disk.apply(&write);
            }
        }
    }

    fn change_log(&mut self, change: &LogChange) {
        self.terms.retain(|first| first.index < change.from);
        self.append(change.entries.iter().map(|(position, _)| *position));
    }

    fn append(&mut self, positions: impl Iterator<Item = LogPosition>) {
        for position in positions {
            if self.terms.last().is_none_or(|first| first.term != position.term) {
                self.terms.push(position);
            }
        }
    }

    /// Converts a write that the node emitted. `covered` returns the ids of the entries up to a
    /// snapshot's index.
    pub(super) fn write_of(
        &mut self,
        write: &Persist,
        covered: impl FnOnce(LogIndex) -> Vec<EntryId>,
    ) -> Write {
        self.sequence += 1;
        Write {
            ack: write.ack,
            done: false,
            sequence: self.sequence,
            hard: write.hard_state().map(record_of),
            truncate_from: write.truncate_from(),
            ids: write.entries.iter().map(|at| id_of(at.position, at.entry)).collect(),
            snapshot: write.snapshot().map(|publish| {
                let index = publish.meta.index();
                SnapshotWrite { index, ids: covered(index), keep_log: publish.keep_log }
            }),
        }
    }

    /// Returns the observation that the node is down, with the writes that it had reported as durable.
    #[cfg(feature = "embed")]
    pub fn crashed(&self, power_loss: bool, writes_lost: u64) -> crate::oracle::Observation<'_> {
        let Disk { hard, ids: log } = &self.disk;
        let node = self.state.id;
        crate::oracle::Observation::Crashed { node, hard: *hard, log, writes_lost, power_loss }
    }

    /// Returns all contents that a crash may leave on the disk: the durable state, and that state
    /// after each further write in flight.
    #[cfg(feature = "runtime")]
    pub fn possible_disks(&self) -> Vec<Disk> {
        let mut disks = vec![self.disk.clone()];
        for write in &self.writes {
            let mut next = disks[disks.len() - 1].clone();
            next.apply(write);
            disks.push(next);
        }
        disks
    }
}

pub(super) fn id_of(position: LogPosition, entry: &raft_core::Entry) -> EntryId {
    entry_of(position, entry).id()
}

pub(super) fn ids_of(change: &LogChange) -> impl Iterator<Item = EntryId> {
    change.entries.iter().map(|(position, entry)| id_of(*position, entry))
}

/// Returns the placeholder id of an entry whose contents were not recorded. It is the same on all
/// nodes.
pub(super) fn unknown_at(index: LogIndex) -> EntryId {
    let position = LogPosition::new(Term(1), index);
    EntryId { position, hash: 0x7265_636f_7264_6564 ^ index.0 }
}

/// Returns placeholder ids for all entries up to `upto`.
pub(crate) fn unknown(upto: LogIndex) -> Vec<EntryId> {
    (1..=upto.0).map(|index| unknown_at(LogIndex(index))).collect()
}
