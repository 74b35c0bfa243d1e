//! Replays the recording of one node, and models its disk and state machine.

use std::collections::VecDeque;

use raft_core::{
    Incarnation, Input, Instant, LogIndex, LogPosition, Node, NodeId, Output, Persist, PersistAck,
    Term,
    driver::{
        Happened, MemoryLog,
        recording::{Beginning, Checkpoint, Part, Recorded},
    },
};

use super::{
    Replayed,
    files::{NodeRecording, malformed, open},
};
use crate::{
    error::CliError,
    process::{
        EntryId, HardRecord, NodeView, PeerView,
        core::{entry_of, record_of},
    },
    units::Ns,
};

/// The next item in a recording.
#[derive(Debug)]
pub(super) enum NextStep {
    /// At the given local time, the node receives an optional input and is then polled the given
    /// number of times.
    Turn(Instant, Option<Input>, u64),
    /// The process has ended. The checkpoint is the state of its next start.
    End(Box<Checkpoint>),
    /// The process starts from this checkpoint.
    Start(Box<Checkpoint>),
}

/// A disk write that is in flight.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) ack: PersistAck,
    pub(super) done: bool,
    pub(super) sequence: u64,
    pub(super) hard: Option<HardRecord>,
    pub(super) cut: Option<LogIndex>,
    pub(super) ids: Vec<EntryId>,
    /// For a snapshot write: its index, the ids of the entries that it covers, and whether later
    /// entries are kept.
    pub(super) snapshot: Option<(LogIndex, Vec<EntryId>, bool)>,
}

/// Pending work of the state machine: an entry to apply or a snapshot to install.
#[derive(Debug)]
pub(super) enum Work {
    Entry(EntryId),
    Install(LogIndex),
}

/// The contents of a disk that are known to be durable.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    pub(super) hard: HardRecord,
    /// The entry ids. Element `i` belongs to log index `i + 1`.
    pub(super) ids: Vec<EntryId>,
}

impl Disk {
    /// Builds the disk contents from `log`. `ids` are the ids of the compacted entries that precede
    /// it.
    pub(super) fn of(log: &MemoryLog, mut ids: Vec<EntryId>) -> Self {
        let entries = log.runs().flat_map(|run| run.iter());
        ids.extend(entries.map(|at| id_of(at.position, at.entry)));
        Self { hard: record_of(log.hard_state()), ids }
    }

    pub(super) fn last(&self) -> u64 {
        self.ids.len() as u64
    }

    /// Applies a completed write.
    pub(super) fn take(&mut self, write: &Write) {
        if let Some((_, ids, keep_log)) = &write.snapshot
            && (!keep_log || ids.len() > self.ids.len())
        {
            self.ids.clone_from(ids);
        }
        if let Some(from) = write.cut {
            self.ids.truncate(from.0.saturating_sub(1) as usize);
        }
        self.ids.extend(&write.ids);
        self.hard = write.hard.unwrap_or(self.hard);
    }
}

#[derive(Debug)]
pub(super) struct ReplayNode {
    pub(super) node: Node,
    recording: NodeRecording,
    /// The index of the recording part that is being read.
    at: usize,
    part: Part,
    read: VecDeque<Happened>,
    next: Option<NextStep>,
    /// The Unix time, in nanoseconds, at which the node's local clock was 0.
    clock: i128,
    latest: Instant,
    pub(super) replayed: Replayed,
    pub(super) disk: Disk,
    pub(super) writes: VecDeque<Write>,
    pub(super) sequence: u64,
    pub(super) machine: VecDeque<Work>,
    pub(super) view: NodeView,
}

impl ReplayNode {
    /// Opens the newest part that starts at or before Unix time `from`, and replays the node up to
    /// that time.
    pub(super) fn open(recording: NodeRecording, from: u64) -> Result<Self, CliError> {
        let later = recording.parts.partition_point(|part| part.unix_ns <= from);
        let at = later.saturating_sub(1);
        let path = &recording.parts[at].path;
        let Some((checkpoint, part)) = open(path)? else {
            return Err(malformed(
                path,
                &"the recording is truncated before the end of its first checkpoint",
            ));
        };
        let node = recording.node;
        let replayed = Replayed { node, steps: 0, starts: 0, digests: 0, digest: 0, astray: None };
        let mut actor = Self {
            node: checkpoint.node,
            recording,
            at,
            part,
            read: VecDeque::new(),
            next: None,
            clock: i128::from(checkpoint.unix_ns) - i128::from(checkpoint.now.0),
            latest: checkpoint.now,
            replayed,
            disk: Disk::of(&checkpoint.disk, unknown(checkpoint.disk.first().prev())),
            writes: VecDeque::new(),
            sequence: 0,
            machine: VecDeque::new(),
            view: NodeView::default(),
        };
        actor.advance()?;
        while actor.peek().is_some_and(|(at, _)| at < from) {
            match actor.take() {
                Some(NextStep::Turn(now, input, polls)) => {
                    for output in actor.turn(now, input, polls).1 {
                        if let Output::Persist(write) = output {
                            // Treat the write as durable. Its exact completion time no longer
                            // matters by the time the run starts.
                            let write = actor.write_of(&write, unknown);
                            actor.disk.take(&write);
                        }
                    }
                }
                Some(NextStep::Start(checkpoint)) => {
                    let log = &checkpoint.disk;
                    actor.disk = Disk::of(log, unknown(log.first().prev()));
                    actor.node = checkpoint.node;
                }
                Some(NextStep::End(checkpoint)) => actor.await_start(checkpoint),
                None => {}
            }
            actor.advance()?;
        }
        actor.sequence = 0;
        Ok(actor)
    }

    /// Replays one input and its polls. Returns the lowest log index that changed, if any, and the
    /// outputs.
    pub(super) fn turn(
        &mut self,
        now: Instant,
        input: Option<Input>,
        polls: u64,
    ) -> (Option<LogIndex>, Vec<Output>) {
        let mut changed = LogIndex::ZERO;
        if let Some(input) = input {
            self.replayed.steps += 1;
            if let Ok(accepted) = self.node.step(now, input) {
                changed = accepted.log_from;
            }
        }
        let outputs = (0..polls).filter_map(|_| self.node.poll()).collect();
        let settled = self.node.take_settled().log_from;
        (([changed, settled].into_iter()).filter(|from| from.0 > 0).min(), outputs)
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
            cut: write.truncate_from(),
            ids: write.entries.iter().map(|at| id_of(at.position, at.entry)).collect(),
            snapshot: write.snapshot().map(|publish| {
                let index = publish.meta.index();
                (index, covered(index), publish.keep_log)
            }),
        }
    }

    pub(super) fn id(&self) -> NodeId {
        self.recording.node
    }

    /// Returns the next item and its Unix time, without consuming it.
    pub(super) fn peek(&self) -> Option<(u64, &NextStep)> {
        let next = self.next.as_ref()?;
        let at = match next {
            NextStep::Turn(now, ..) => self.unix(*now),
            NextStep::End(_) => self.unix(self.latest),
            NextStep::Start(checkpoint) => checkpoint.unix_ns,
        };
        Some((at, next))
    }

    fn unix(&self, now: Instant) -> u64 {
        u64::try_from(self.clock + i128::from(now.0)).unwrap_or(0)
    }

    /// Consumes the next item and updates the clock. The caller must execute the item.
    pub(super) fn take(&mut self) -> Option<NextStep> {
        let next = self.next.take()?;
        match &next {
            NextStep::Turn(now, ..) => self.latest = self.latest.max(*now),
            NextStep::End(_) => {}
            NextStep::Start(checkpoint) => {
                self.clock = i128::from(checkpoint.unix_ns) - i128::from(checkpoint.now.0);
                self.latest = checkpoint.now;
            }
        }
        Some(next)
    }

    /// Queues the start from `checkpoint` as the next item, after the process has ended.
    pub(super) fn await_start(&mut self, checkpoint: Box<Checkpoint>) {
        self.next = Some(NextStep::Start(checkpoint));
    }

    /// Reads ahead to the next item. Call this only after executing the previous one, because
    /// recorded digests are compared with the node's current state.
    pub(super) fn advance(&mut self) -> Result<(), CliError> {
        while self.next.is_none() {
            match self.read.pop_front() {
                Some(Happened::Step(now, input)) => {
                    let polls = match self.read.front() {
                        Some(Happened::Polls(count)) => *count,
                        _ => 0,
                    };
                    if polls > 0 {
                        self.read.pop_front();
                    }
                    self.next = Some(NextStep::Turn(now, Some(input), polls));
                }
                Some(Happened::Polls(count)) => {
                    self.next = Some(NextStep::Turn(self.latest, None, count));
                }
                None if !self.read_record()? => return Ok(()),
                None => {}
            }
        }
        Ok(())
    }

    /// Reads one more record, moving to the next part if necessary. Returns `false` at the end of
    /// the recording.
    fn read_record(&mut self) -> Result<bool, CliError> {
        let path = &self.recording.parts[self.at].path;
        let record = self.part.next_record();
        match record.map_err(|error| malformed(path, &error))? {
            Some(Recorded::Happened(happened)) => self.read.extend(happened),
            Some(Recorded::Digest(now, digest)) => self.compare(now, digest),
            None => {
                let Some(next) = self.recording.parts.get(self.at + 1) else { return Ok(false) };
                self.at += 1;
                let Some((checkpoint, part)) = open(&next.path)? else { return Ok(true) };
                self.part = part;
                if checkpoint.beginning == Beginning::Started {
                    self.next = Some(NextStep::End(checkpoint.into()));
                } else {
                    self.compare(checkpoint.now, checkpoint.node.semantic_digest(checkpoint.now));
                }
            }
        }
        Ok(true)
    }

    fn compare(&mut self, now: Instant, digest: u64) {
        let met = self.node.semantic_digest(now);
        let replayed = &mut self.replayed;
        if replayed.astray.is_some() {
            return;
        }
        if met == digest {
            (replayed.digests, replayed.digest) = (replayed.digests + 1, digest);
        } else {
            replayed.astray = Some(format!(
                "{} diverges by {} ms on its own clock, after {} inputs: the replayed digest is \
                 {met:016x}, but the recorded digest is {digest:016x}",
                replayed.node,
                now.0 / 1_000_000,
                replayed.steps
            ));
        }
    }

    /// Returns the ids of the node's in-memory entries from index `from` onwards.
    pub(super) fn log_from(&self, from: LogIndex) -> Vec<EntryId> {
        self.node.entries_from(from).map(|(position, entry)| id_of(position, entry)).collect()
    }
}

pub(super) fn id_of(position: LogPosition, entry: &raft_core::Entry) -> EntryId {
    entry_of(position, entry).id()
}

/// Returns the state of `node` that the oracles can observe.
pub(super) fn view_of(node: &Node) -> NodeView {
    let configuration = node.configuration_in_force_ref();
    let (voters, outgoing) = (configuration.voters(), configuration.outgoing());
    let lists = [voters, outgoing, configuration.learners()];
    let mut members: Vec<NodeId> = lists.into_iter().flatten().copied().collect();
    members.retain(|member| !configuration.is_witness(*member));
    members.sort_unstable();
    members.dedup();
    let lives: Vec<(NodeId, Incarnation)> = configuration.parts().incarnations.to_vec();
    let peers = node.peers().map(|peer| PeerView {
        peer: peer.peer,
        matched: peer.matched,
        next: peer.next,
        inflight: peer.inflight,
        inflight_bytes: peer.inflight_bytes,
    });
    NodeView {
        role: node.role(),
        term: node.term(),
        vote: node.vote(),
        leader: node.leader_hint(),
        last: node.last(),
        durable: node.durable(),
        commit: node.commit(),
        applied: node.applied(),
        halted: node.halted().is_some(),
        base: node.log_base(),
        configuration: node.configuration_index(),
        voters: voters.to_vec(),
        outgoing: outgoing.to_vec(),
        lives,
        members,
        peers: peers.collect(),
        ..NodeView::default()
    }
}

/// Returns the event code and name that the simulator's traces use for `input`.
pub(super) const fn event_of(input: Option<&Input>) -> (u64, &'static str) {
    match input {
        Some(Input::Receive(_)) => (1, "deliver"),
        None | Some(Input::Tick) => (2, "timer"),
        Some(Input::Persisted(_) | Input::PersistFailed(_)) => (3, "write-done"),
        Some(Input::EntriesRead { .. } | Input::EntriesReadFailed { .. }) => (5, "read-done"),
        Some(Input::Applied(_) | Input::ApplyFailed(_)) => (6, "apply-done"),
        Some(Input::SnapshotReceived(_)) => (16, "snapshot-arrives"),
        Some(Input::SnapshotTaken(_) | Input::SnapshotFailed(_)) => (18, "snapshot-done"),
        Some(_) => (19, "operator"),
    }
}

/// Returns the placeholder id of an entry whose contents were not recorded. It is the same on all
/// nodes.
pub(super) fn unknown_at(index: LogIndex) -> EntryId {
    let position = LogPosition::new(Term(1), index);
    EntryId { position, hash: 0x7265_636f_7264_6564 ^ index.0 }
}

/// Returns placeholder ids for all entries up to `upto`.
pub(super) fn unknown(upto: LogIndex) -> Vec<EntryId> {
    (1..=upto.0).map(|index| unknown_at(LogIndex(index))).collect()
}

/// Returns the nanoseconds from Unix time `start` to `unix`, or 0 if `unix` is earlier.
pub(super) const fn since(start: u64, unix: u64) -> Ns {
    unix.saturating_sub(start)
}
