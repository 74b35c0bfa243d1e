//! Reads the recording of one node, step by step.

use std::{collections::VecDeque, mem};

use raft_core::{
    Envelope, Input, Instant, LogIndex, LogPosition, NodeId, Term,
    driver::{
        NodeState, Step,
        recording::{Beginning, Checkpoint, Part},
    },
};

use super::{
    Summary,
    files::{NodeRecording, malformed, open},
};
use crate::{
    error::CliError,
    tape::{Disk, Replica, unknown},
};

/// The highest log index that the oracles support, because they keep a record for each index.
const INDEX_MAX: LogIndex = LogIndex(u32::MAX as u64);

/// A node's term, last entry and commit index.
type Progress = (Term, LogPosition, LogIndex);

const fn progress(state: &NodeState) -> Progress {
    (state.term, state.last, state.commit)
}

/// The next item in a recording.
#[derive(Debug)]
pub(super) enum NextStep {
    /// The node takes this step.
    Turn(Box<Step>),
    /// The process has ended. The checkpoint is the state of its next start.
    End(Box<Checkpoint>),
    /// The process starts from this checkpoint.
    Start(Box<Checkpoint>),
}

#[derive(Debug)]
pub(super) struct RecordedNode {
    pub(super) replica: Replica,
    recording: NodeRecording,
    /// The index of the recording part that is being read.
    part_index: usize,
    part: Part,
    buffered: VecDeque<Step>,
    /// How far the node has got in the steps that have been read.
    progress: Progress,
    next: Option<NextStep>,
    /// The Unix time, in nanoseconds, at which the node's local clock was 0.
    epoch_unix_ns: i128,
    latest: Instant,
    pub(super) summary: Summary,
}

impl RecordedNode {
    /// Opens the part at index `part_index`, and also returns its checkpoint.
    fn at_checkpoint(
        recording: NodeRecording,
        part_index: usize,
    ) -> Result<(Self, Checkpoint), CliError> {
        let path = &recording.parts[part_index].path;
        let Some((checkpoint, part)) = open(path)? else {
            return Err(malformed(
                path,
                &"the recording is truncated before the end of its first checkpoint",
            ));
        };

        let summary = Summary { node: recording.node, inputs: 0, outputs: 0, starts: 0 };
        let node = Self {
            replica: Replica::at(&checkpoint, Disk::default()),
            recording,
            part_index,
            part,
            buffered: VecDeque::new(),
            progress: progress(&checkpoint.state),
            next: None,
            epoch_unix_ns: i128::from(checkpoint.unix_ns) - i128::from(checkpoint.now.0),
            latest: checkpoint.now,
            summary,
        };
        Ok((node, checkpoint))
    }

    /// Reads a whole recording and only counts its steps, which works at any log index.
    pub(super) fn summarize(recording: NodeRecording) -> Result<Summary, CliError> {
        let (mut node, _) = Self::at_checkpoint(recording, 0)?;
        node.summary.starts = 1;

        loop {
            node.read_next()?;
            match node.take() {
                Some(NextStep::Turn(_)) => {}
                Some(NextStep::End(_) | NextStep::Start(_)) => node.summary.starts += 1,
                None => return Ok(node.summary),
            }
        }
    }

    /// Opens the newest part that starts at or before Unix time `from`, or else the first part, and
    /// follows the node up to that time.
    pub(super) fn open(recording: NodeRecording, from: u64) -> Result<Self, CliError> {
        let later = recording.parts.partition_point(|part| part.unix_ns <= from);
        let (mut node, checkpoint) = Self::at_checkpoint(recording, later.saturating_sub(1))?;
        node.check_index(checkpoint.last())?;
        node.replica.disk = unreported_disk(&checkpoint);

        node.advance()?;
        while node.peek().is_some_and(|(at, _)| at < from) {
            match node.take() {
                // The exact completion times of writes no longer matter by the time the run starts.
                Some(NextStep::Turn(step)) => node.replica.follow_unreported(&step),
                Some(NextStep::Start(checkpoint)) => {
                    node.restart(&checkpoint, unreported_disk(&checkpoint));
                }
                Some(NextStep::End(checkpoint)) => node.await_start(checkpoint),
                None => {}
            }
            node.advance()?;
        }
        Ok(node)
    }

    /// Continues with the process that starts from `checkpoint` and `disk`.
    pub(super) fn restart(&mut self, checkpoint: &Checkpoint, disk: Disk) {
        let boots = self.replica.boots;
        self.replica = Replica::at(checkpoint, disk);
        self.replica.boots = boots;
    }

    /// Returns the message that the node is about to receive, if any.
    pub(super) fn next_message(&self) -> Option<&Envelope> {
        let Some(NextStep::Turn(step)) = &self.next else { return None };
        let Some(Input::Receive(envelope)) = &step.input else { return None };
        Some(envelope)
    }

    pub(super) fn id(&self) -> NodeId {
        self.recording.node
    }

    /// Returns the next item and its Unix time, without consuming it.
    pub(super) fn peek(&self) -> Option<(u64, &NextStep)> {
        let next = self.next.as_ref()?;
        let at = match next {
            NextStep::Turn(step) => self.unix(step.now),
            NextStep::End(_) => self.unix(self.latest),
            NextStep::Start(checkpoint) => checkpoint.unix_ns,
        };
        Some((at, next))
    }

    fn unix(&self, now: Instant) -> u64 {
        u64::try_from(self.epoch_unix_ns + i128::from(now.0)).unwrap_or(0)
    }

    /// Consumes the next item and updates the clock and the summary. The caller must execute the item.
    pub(super) fn take(&mut self) -> Option<NextStep> {
        let next = self.next.take()?;
        match &next {
            NextStep::Turn(step) => {
                self.latest = self.latest.max(step.now);
                self.summary.inputs += u64::from(step.input.is_some());
                self.summary.outputs += step.outputs.len() as u64;
            }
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

    /// Reads ahead to the next item.
    pub(super) fn advance(&mut self) -> Result<(), CliError> {
        self.read_next()?;

        let index = match &self.next {
            Some(NextStep::Turn(step)) => match &step.input {
                Some(Input::Bootstrap(bootstrap)) => bootstrap.position.index,
                Some(Input::SnapshotReceived(snapshot)) => snapshot.meta.index(),
                _ => step.state.last.index,
            },
            Some(NextStep::End(checkpoint)) => checkpoint.last(),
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
            if let Some(step) = self.buffered.pop_front() {
                self.next = Some(NextStep::Turn(step.into()));
            } else if !self.read_record()? {
                break;
            }
        }
        Ok(())
    }

    /// Reads one more record, moving to the next part if necessary. Returns `false` at the end of
    /// the recording.
    fn read_record(&mut self) -> Result<bool, CliError> {
        let path = &self.recording.parts[self.part_index].path;
        if let Some(steps) = self.part.next_steps().map_err(|error| malformed(path, &error))? {
            self.buffered.extend(steps);
            self.progress =
                self.buffered.back().map_or(self.progress, |step| progress(&step.state));
            return Ok(true);
        }

        let Some(next) = self.recording.parts.get(self.part_index + 1) else { return Ok(false) };
        self.part_index += 1;
        let Some((checkpoint, part)) = open(&next.path)? else { return Ok(true) };
        let previous = mem::replace(&mut self.progress, progress(&checkpoint.state));
        if checkpoint.beginning == Beginning::Continued && previous != self.progress {
            let reason = "steps before this part are missing; pass all parts, complete, or only \
                          this one and the later ones";
            return Err(malformed(&next.path, &reason));
        }

        self.part = part;
        if checkpoint.beginning == Beginning::Started {
            self.next = Some(NextStep::End(checkpoint.into()));
        }
        Ok(true)
    }
}

/// Converts the disk of a checkpoint before the run, when the compacted entries are unknown.
fn unreported_disk(checkpoint: &Checkpoint) -> Disk {
    Disk::of(&checkpoint.hard_state, unknown(checkpoint.base), checkpoint.entries.iter())
}
