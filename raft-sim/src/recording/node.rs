//! Reads the recording of one node, and compares its digests with those of the replay.

use std::collections::VecDeque;

use raft_core::{
    Input, Instant, LogIndex, NodeId,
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
    tape::{Disk, Replica, Step, unknown},
};

/// The highest log index that the oracles support, because they keep a record for each index.
const INDEX_MAX: LogIndex = LogIndex(u32::MAX as u64);

/// The next item in a recording.
#[derive(Debug)]
pub(super) enum NextStep {
    /// At the local time `now`, the node receives `input`, if any, and is then polled `polls` times.
    Turn { now: Instant, input: Option<Input>, polls: u64 },
    /// The process has ended. The checkpoint is the state of its next start.
    End(Box<Checkpoint>),
    /// The process starts from this checkpoint.
    Start(Box<Checkpoint>),
}

#[derive(Debug)]
pub(super) struct ReplayNode {
    pub(super) replica: Replica,
    recording: NodeRecording,
    /// The index of the recording part that is being read.
    part_index: usize,
    part: Part,
    buffered: VecDeque<Happened>,
    next: Option<NextStep>,
    /// The Unix time, in nanoseconds, at which the node's local clock was 0.
    epoch_unix_ns: i128,
    latest: Instant,
    pub(super) replayed: Replayed,
}

impl ReplayNode {
    /// Opens the part at index `part_index`, and also returns the log of its checkpoint.
    fn at_checkpoint(
        recording: NodeRecording,
        part_index: usize,
    ) -> Result<(Self, MemoryLog), CliError> {
        let path = &recording.parts[part_index].path;
        let Some((checkpoint, part)) = open(path)? else {
            return Err(malformed(
                path,
                &"the recording is truncated before the end of its first checkpoint",
            ));
        };

        let node = recording.node;
        let replayed = Replayed { node, steps: 0, starts: 0, digests: 0, digest: 0, astray: None };
        let replay = Self {
            replica: Replica::new(checkpoint.node, Disk::default()),
            recording,
            part_index,
            part,
            buffered: VecDeque::new(),
            next: None,
            epoch_unix_ns: i128::from(checkpoint.unix_ns) - i128::from(checkpoint.now.0),
            latest: checkpoint.now,
            replayed,
        };
        Ok((replay, checkpoint.disk))
    }

    /// Replays a whole recording and only compares its digests, which works at any log index.
    pub(super) fn verify(recording: NodeRecording) -> Result<Replayed, CliError> {
        let (mut replay, _) = Self::at_checkpoint(recording, 0)?;
        replay.replayed.starts = 1;

        loop {
            replay.read_next()?;
            match replay.take() {
                Some(NextStep::Turn { now, input, polls }) => _ = replay.step(now, input, polls),
                Some(NextStep::End(checkpoint)) => replay.await_start(checkpoint),
                Some(NextStep::Start(checkpoint)) => {
                    replay.replica.node = checkpoint.node;
                    replay.replayed.starts += 1;
                }
                None => return Ok(replay.replayed),
            }
        }
    }

    /// Opens the newest part that starts at or before Unix time `from`, or else the first part, and
    /// replays the node up to that time.
    pub(super) fn open(recording: NodeRecording, from: u64) -> Result<Self, CliError> {
        let later = recording.parts.partition_point(|part| part.unix_ns <= from);
        let (mut replay, log) = Self::at_checkpoint(recording, later.saturating_sub(1))?;
        replay.check_index(log.last().index)?;
        replay.replica.disk = Disk::of(&log, unknown(log.first().prev()));

        replay.advance()?;
        while replay.peek().is_some_and(|(at, _)| at < from) {
            match replay.take() {
                Some(NextStep::Turn { now, input, polls }) => {
                    let step = replay.step(now, input, polls);
                    // The exact completion times no longer matter by the time the run starts.
                    replay.replica.persist_unreported(&step);
                }
                Some(NextStep::Start(checkpoint)) => {
                    let log = &checkpoint.disk;
                    replay.replica.disk = Disk::of(log, unknown(log.first().prev()));
                    replay.replica.node = checkpoint.node;
                }
                Some(NextStep::End(checkpoint)) => replay.await_start(checkpoint),
                None => {}
            }
            replay.advance()?;
        }
        Ok(replay)
    }

    /// Replays one input and its polls.
    pub(super) fn step(&mut self, now: Instant, input: Option<Input>, polls: u64) -> Step {
        if input.is_some() {
            self.replayed.steps += 1;
        }
        self.replica.step(now, input, polls)
    }

    pub(super) fn id(&self) -> NodeId {
        self.recording.node
    }

    /// Returns the next item and its Unix time, without consuming it.
    pub(super) fn peek(&self) -> Option<(u64, &NextStep)> {
        let next = self.next.as_ref()?;
        let at = match next {
            NextStep::Turn { now, .. } => self.unix(*now),
            NextStep::End(_) => self.unix(self.latest),
            NextStep::Start(checkpoint) => checkpoint.unix_ns,
        };
        Some((at, next))
    }

    fn unix(&self, now: Instant) -> u64 {
        u64::try_from(self.epoch_unix_ns + i128::from(now.0)).unwrap_or(0)
    }

    /// Consumes the next item and updates the clock. The caller must execute the item.
    pub(super) fn take(&mut self) -> Option<NextStep> {
        let next = self.next.take()?;
        match &next {
            NextStep::Turn { now, .. } => self.latest = self.latest.max(*now),
            NextStep::End(_) => {}
            NextStep::Start(checkpoint) => {
                self.epoch_unix_ns = i128::from(checkpoint.unix_ns) - i128::from(checkpoint.now.0);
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
        self.read_next()?;

        let index = match &self.next {
            Some(NextStep::Turn { input: Some(Input::Bootstrap(bootstrap)), .. }) => {
                bootstrap.position.index
            }
            Some(NextStep::Turn { input: Some(Input::SnapshotReceived(snapshot)), .. }) => {
                snapshot.meta.index()
            }
            Some(NextStep::End(checkpoint)) => checkpoint.disk.last().index,
            _ => return Ok(()),
        };
        self.check_index(index)
    }

    fn check_index(&self, index: LogIndex) -> Result<(), CliError> {
        if index <= INDEX_MAX {
            return Ok(());
        }

        let reason = format!(
            "the log reaches index {index}, but a run can be checked and explained only up to index \
             {INDEX_MAX}, which a restored or recovered cluster exceeds"
        );
        Err(malformed(&self.recording.parts[self.part_index].path, &reason))
    }

    fn read_next(&mut self) -> Result<(), CliError> {
        while self.next.is_none() {
            match self.buffered.pop_front() {
                Some(Happened::Step(now, input)) => {
                    let polls = match self.buffered.front() {
                        Some(Happened::Polls(count)) => *count,
                        _ => 0,
                    };
                    if polls > 0 {
                        self.buffered.pop_front();
                    }
                    self.next = Some(NextStep::Turn { now, input: Some(input), polls });
                }
                Some(Happened::Polls(polls)) => {
                    self.next = Some(NextStep::Turn { now: self.latest, input: None, polls });
                }
                None => {
                    let has_more = self.read_record()?;
                    if !has_more {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Reads one more record, moving to the next part if necessary. Returns `false` at the end of
    /// the recording.
    fn read_record(&mut self) -> Result<bool, CliError> {
        let path = &self.recording.parts[self.part_index].path;
        let record = self.part.next_record();
        match record.map_err(|error| malformed(path, &error))? {
            Some(Recorded::Happened(happened)) => self.buffered.extend(happened),
            Some(Recorded::Digest(now, digest)) => self.compare(now, digest),
            None => {
                let Some(next) = self.recording.parts.get(self.part_index + 1) else {
                    return Ok(false);
                };
                self.part_index += 1;
                let Some((checkpoint, part)) = open(&next.path)? else { return Ok(true) };
                self.part = part;
                if checkpoint.beginning == Beginning::Started {
                    self.next = Some(NextStep::End(checkpoint.into()));
                } else {
                    self.compare(checkpoint.now, checkpoint.node.recording_digest(checkpoint.now));
                }
            }
        }
        Ok(true)
    }

    fn compare(&mut self, now: Instant, digest: u64) {
        let actual = self.replica.node.recording_digest(now);
        let replayed = &mut self.replayed;
        if replayed.astray.is_some() {
            return;
        }

        // A recorder that a user wrote may store the semantic digest instead.
        if actual == digest || self.replica.node.semantic_digest(now) == digest {
            replayed.digests += 1;
            replayed.digest = digest;
        } else {
            replayed.astray = Some(format!(
                "{} diverges by {} ms on its own clock, after {} inputs: the replayed digest is \
                 {actual:016x}, but the recorded digest is {digest:016x}",
                replayed.node,
                now.0 / 1_000_000,
                replayed.steps
            ));
        }
    }
}
