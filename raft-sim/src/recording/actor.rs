//! One node as its recording says: the node itself, replayed, and what its disk and its machine did.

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

/// What comes next in a recording.
#[derive(Debug)]
pub(super) enum NextStep {
    /// The node is told something, if anything, and then polled so often.
    Turn(Instant, Option<Input>, u64),
    /// The process has ended, and this is how it will begin the next time.
    End(Box<Checkpoint>),
    /// It begins.
    Start(Box<Checkpoint>),
}

/// A write under way.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) ack: PersistAck,
    pub(super) done: bool,
    pub(super) sequence: u64,
    pub(super) hard: Option<HardRecord>,
    pub(super) cut: Option<LogIndex>,
    pub(super) ids: Vec<EntryId>,
    /// Index, what it stands for, and whether the log above it stays.
    pub(super) snapshot: Option<(LogIndex, Vec<EntryId>, bool)>,
}

/// Work of the machine.
#[derive(Debug)]
pub(super) enum Work {
    Entry(EntryId),
    Install(LogIndex),
}

/// What a disk holds for certain.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    pub(super) hard: HardRecord,
    /// Entry `i` at index `i + 1`.
    pub(super) ids: Vec<EntryId>,
}

impl Disk {
    /// What `log` holds behind entries that stand for what a snapshot covers.
    pub(super) fn of(log: &MemoryLog, mut ids: Vec<EntryId>) -> Self {
        let entries = log.runs().flat_map(|run| run.iter());
        ids.extend(entries.map(|at| id_of(at.position, at.entry)));
        Self { hard: record_of(log.hard_state()), ids }
    }

    pub(super) fn last(&self) -> u64 {
        self.ids.len() as u64
    }

    /// A write is complete.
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
    /// The part that is read, by its place.
    at: usize,
    part: Part,
    read: VecDeque<Happened>,
    next: Option<NextStep>,
    /// Time of day when the node's clock stood at 0.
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
    /// Begins with the newest part that begins before `from`, and goes on up to there.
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
                            // Whether it was durable by then makes no difference later.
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

    /// Does a turn again. Returns the lowest index of the log that changed, if one did, and the work.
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

    /// A write that is handed out. `covered` are the entries up to an index that a snapshot stands for.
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

    /// What comes next, and at which time of day.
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

    /// Takes it. What it means is then for the caller to do.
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

    /// The process is over; this is how the next one begins.
    pub(super) fn await_start(&mut self, checkpoint: Box<Checkpoint>) {
        self.next = Some(NextStep::Start(checkpoint));
    }

    /// Finds what comes next. Call it when what was taken is done: a digest is of the node as it is.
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

    /// Reads a record. Whether there was one.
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

    /// Entries of its log in memory from `from` on.
    pub(super) fn log_from(&self, from: LogIndex) -> Vec<EntryId> {
        self.node.entries_from(from).map(|(position, entry)| id_of(position, entry)).collect()
    }
}

pub(super) fn id_of(position: LogPosition, entry: &raft_core::Entry) -> EntryId {
    entry_of(position, entry).id()
}

/// What oracles may see of a node.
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

/// Code and name of the event that an input is, as in the simulator's traces.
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

/// What an entry counts as that nobody has seen: all agree on it.
pub(super) fn unknown_at(index: LogIndex) -> EntryId {
    let position = LogPosition::new(Term(1), index);
    EntryId { position, hash: 0x7265_636f_7264_6564 ^ index.0 }
}

/// The same of all entries up to an index.
pub(super) fn unknown(upto: LogIndex) -> Vec<EntryId> {
    (1..=upto.0).map(|index| unknown_at(LogIndex(index))).collect()
}

/// The time between two times of day.
pub(super) const fn since(start: u64, unix: u64) -> Ns {
    unix.saturating_sub(start)
}
