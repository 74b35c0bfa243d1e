//! The inputs that wait for the Raft library under test, and those that it is handling.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::NodeId;

use super::{Message, Snapshot};
use crate::process::MessageLabel;

/// An input for the Raft library under test.
pub(super) enum Arrival {
    Message { from: NodeId, message: Message },
    Timeout,
    Propose { ticket: u64, command: Bytes },
    Read { ticket: u64 },
    SnapshotTaken(Snapshot),
    Reconfigure { voters: Vec<NodeId> },
}

/// An [`Arrival`] without its contents.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Handled {
    Message { from: NodeId, label: MessageLabel },
    Timeout,
    Proposal,
    Read,
    SnapshotTaken,
    Reconfiguration,
}

impl Arrival {
    const fn summary(&self) -> Handled {
        match self {
            Self::Message { from, message } => {
                Handled::Message { from: *from, label: message.label }
            }
            Self::Timeout => Handled::Timeout,
            Self::Propose { .. } => Handled::Proposal,
            Self::Read { .. } => Handled::Read,
            Self::SnapshotTaken(_) => Handled::SnapshotTaken,
            Self::Reconfigure { .. } => Handled::Reconfiguration,
        }
    }
}

#[derive(Default)]
pub(super) struct Inbox {
    waiting: VecDeque<Arrival>,
    /// The inputs that the library has taken last, and whose work may be incomplete.
    batch: Vec<Handled>,
    /// The inputs on which the current step has worked.
    handled: Vec<Handled>,
    /// Whether inputs of earlier steps were waiting or incomplete when the current step began.
    has_backlog: bool,
}

impl Inbox {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn begin_step(&mut self) {
        self.handled.clear();
        self.has_backlog = !self.waiting.is_empty();
    }

    /// Records that the current step continues the latest batch, whose write has ended.
    pub(super) fn resume_batch(&mut self) {
        self.handled.extend(&self.batch);
        self.has_backlog = true;
    }

    pub(super) fn push(&mut self, arrival: Arrival) {
        self.waiting.push_back(arrival);
    }

    pub(super) fn begin_batch(&mut self) {
        self.batch.clear();
    }

    /// Removes the oldest input, and adds it to the batch.
    pub(super) fn pop(&mut self) -> Option<Arrival> {
        let arrival = self.waiting.pop_front()?;
        self.batch.push(arrival.summary());
        self.handled.push(arrival.summary());
        Some(arrival)
    }

    /// Returns the inputs on which the latest step has worked, unless it has worked only on its own.
    pub(super) fn handled_late(&self) -> &[Handled] {
        if self.has_backlog { &self.handled } else { &[] }
    }
}
