//! A copy of a node that repeats the node's steps, with models of its disk and state machine.

use std::collections::VecDeque;

use raft_core::{
    ClusterId, Input, Instant, LogIndex, LogPosition, Node, NodeId, Output, Persist, PersistAck,
    Term, driver::MemoryLog,
};

use crate::{
    explain::evidence::{Evidence, messages, steps},
    process::{
        EntryId, HardRecord, MessageLabel, NodeView,
        core::{entry_of, record_of},
    },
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
    const fn of(input: Option<&Input>) -> Self {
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
pub(crate) struct Disk {
    pub(crate) hard: HardRecord,
    /// The entry ids. Element `i` belongs to log index `i + 1`.
    pub(crate) ids: Vec<EntryId>,
}

impl Disk {
    /// Builds the disk contents from `log`. `ids` are the ids of the compacted entries that precede
    /// it.
    pub(crate) fn of(log: &MemoryLog, mut ids: Vec<EntryId>) -> Self {
        let entries = log.runs().flat_map(|run| run.iter());
        ids.extend(entries.map(|at| id_of(at.position, at.entry)));
        Self { hard: record_of(log.hard_state()), ids }
    }

    pub(crate) fn last(&self) -> u64 {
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

/// One input of a node, and the results of the polls that followed it.
#[derive(Debug, Default)]
pub(crate) struct Step {
    pub(super) event: EventKind,
    pub(crate) received: Option<(NodeId, MessageLabel)>,
    /// Whether the message is from another cluster, such as a deleted group of the same name.
    pub(super) is_foreign: bool,
    /// The sender and its term, if the input was a received snapshot.
    pub(super) snapshot_from: Option<(NodeId, Term)>,
    pub(super) persisted: Option<PersistAck>,
    pub(super) applied: Option<LogIndex>,
    /// The last index of the initial state, if the input was a bootstrap.
    pub(super) bootstrapped: Option<LogIndex>,
    /// The lowest log index that changed, if any.
    pub(super) changed_from: Option<LogIndex>,
    pub(crate) outputs: Vec<Output>,
    /// A description of the input, if the run is traced.
    pub(super) input: Option<Evidence>,
}

#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) node: Node,
    pub(crate) disk: Disk,
    /// The number of starts that have been reported.
    pub(crate) boots: u64,
    pub(super) writes: VecDeque<Write>,
    pub(super) sequence: u64,
    pub(super) machine: VecDeque<Work>,
    pub(crate) view: NodeView,
    /// Whether the steps of the node go into a trace.
    pub(super) is_traced: bool,
}

impl Replica {
    pub(crate) fn new(node: Node, disk: Disk) -> Self {
        Self {
            node,
            disk,
            boots: 0,
            writes: VecDeque::new(),
            sequence: 0,
            machine: VecDeque::new(),
            view: NodeView::default(),
            is_traced: false,
        }
    }

    /// Repeats one input and its polls.
    pub(crate) fn step(&mut self, now: Instant, input: Option<Input>, polls: u64) -> Step {
        let mut step = Step { event: EventKind::of(input.as_ref()), ..Step::default() };
        if let Some(input) = &input {
            self.note_input(input, &mut step);
        }

        let accepted = input.and_then(|input| self.node.step(now, input).ok());
        step.outputs = (0..polls).filter_map(|_| self.node.poll()).collect();

        let changes = accepted.into_iter().chain([self.node.take_settled()]);
        step.changed_from = changes.map(|change| change.log_from).filter(|from| from.0 > 0).min();
        step
    }

    /// Copies what the oracles need to know about `input`, before the node consumes it.
    fn note_input(&self, input: &Input, step: &mut Step) {
        if self.is_traced {
            step.input = self.describe(input);
        }

        match input {
            Input::Receive(envelope) => {
                let own = self.node.origin().cluster;
                let are_known = own != ClusterId(0) && envelope.cluster != ClusterId(0);
                step.is_foreign = are_known && envelope.cluster != own;
                step.received = Some((envelope.from, MessageLabel::from(&**envelope)));
            }
            Input::SnapshotReceived(snapshot) => {
                step.snapshot_from = Some((snapshot.from, snapshot.term))
            }
            Input::Persisted(ack) => step.persisted = Some(*ack),
            Input::Applied(upto) => step.applied = Some(*upto),
            Input::Bootstrap(bootstrap) => step.bootstrapped = Some(bootstrap.position.index),
            _ => {}
        }
    }

    fn describe(&self, input: &Input) -> Option<Evidence> {
        let n = self.node.id().0;
        let Input::Receive(envelope) = input else { return steps::of_core_input(n, input) };
        Some(Evidence::Received {
            n,
            peer: envelope.from.0,
            message: messages::of_envelope(envelope),
        })
    }

    /// Makes the writes of `step` durable immediately, for a step that the oracles do not see.
    pub(crate) fn persist_unreported(&mut self, step: &Step) {
        for output in &step.outputs {
            if let Output::Persist(write) = output {
                let write = self.write_of(write, unknown);
                self.disk.apply(&write);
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

    /// Returns the ids of the node's in-memory entries from index `from` onwards.
    pub(super) fn log_from(&self, from: LogIndex) -> Vec<EntryId> {
        self.node.entries_from(from).map(|(position, entry)| id_of(position, entry)).collect()
    }

    /// Returns the observation that the node is down, with the writes that it had reported as durable.
    #[cfg(feature = "runtime")]
    pub(crate) fn crashed(
        &self,
        power_loss: bool,
        writes_lost: u64,
    ) -> crate::oracle::Observation<'_> {
        let Disk { hard, ids: log } = &self.disk;
        let node = self.node.id();
        crate::oracle::Observation::Crashed { node, hard: *hard, log, writes_lost, power_loss }
    }

    /// Returns all contents that a crash may leave on the disk: the durable state, and that state
    /// after each further write in flight.
    #[cfg(feature = "runtime")]
    pub(crate) fn possible_disks(&self) -> Vec<Disk> {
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
