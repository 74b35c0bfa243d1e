//! Persistence in the naive Raft: pending writes, and the messages that wait for them.
//!
//! One rule covers all kinds of message: a message is held until all state that was dirty when it
//! was created is durable. This is slow but safe. See thesis §3.8 and Figure 3.1.

use std::collections::VecDeque;

use raft_core::{LogIndex, NodeId};

use super::{Body, Bug, Message, Naive};
use crate::process::{Effect, HardRecord, view::Changed};

/// A write in flight.
#[derive(Clone, Debug)]
struct PendingWrite {
    sequence: u64,
    /// The durable index once this write and all earlier ones are complete. A later truncation
    /// lowers it.
    mark: LogIndex,
    done: bool,
}

/// The maximum number of held messages. Beyond that the oldest is dropped, which is equivalent to
/// network loss.
const HELD_MAX: usize = 1024;

/// The node's record of its durable state and pending writes.
#[derive(Clone, Debug, Default)]
pub(super) struct Store {
    /// The highest durable log index.
    pub(super) durable: LogIndex,
    open: VecDeque<PendingWrite>,
    /// The number of writes emitted so far.
    emitted: u64,
    /// The length of the prefix of writes that are all complete.
    complete: u64,
    /// The last log index covered by an emitted write.
    emitted_last: LogIndex,
    truncate_from: Option<LogIndex>,
    hard_dirty: bool,
    held: VecDeque<(u64, NodeId, Message)>,
}

impl Store {
    pub(super) fn at_boot(last: LogIndex) -> Self {
        Self { durable: last, emitted_last: last, ..Self::default() }
    }

    /// Returns the number of writes that are not yet part of the durable prefix.
    pub(super) fn pending_writes(&self) -> u64 {
        self.open.len() as u64
    }

    pub(super) fn held(&self) -> u64 {
        self.held.len() as u64
    }

    pub(super) fn hard_changed(&mut self) {
        self.hard_dirty = true;
    }

    /// Records that the log was truncated, with `from` as the first removed index.
    pub(super) fn log_truncated(&mut self, from: LogIndex) {
        let keep = from.prev();
        self.durable = self.durable.min(keep);
        for write in &mut self.open {
            write.mark = write.mark.min(keep);
        }

        if self.emitted_last > keep {
            self.emitted_last = keep;
            self.truncate_from = Some(self.truncate_from.map_or(from, |old| old.min(from)));
        }
    }

    fn dirty(&self, last: LogIndex) -> bool {
        self.hard_dirty || self.truncate_from.is_some() || last > self.emitted_last
    }

    /// Returns the number of the write that must complete before all currently dirty state is
    /// durable.
    pub(super) fn gate(&self, last: LogIndex) -> u64 {
        if self.dirty(last) { self.emitted + 1 } else { self.emitted }
    }

    /// Returns whether write number `gate` and all earlier writes are durable.
    pub(super) fn passed(&self, gate: u64) -> bool {
        self.complete >= gate
    }

    /// Holds `message` until write number `gate` is durable.
    fn hold(&mut self, gate: u64, to: NodeId, message: Message) {
        if self.held.len() >= HELD_MAX {
            self.held.pop_front();
        }
        self.held.push_back((gate, to, message));
    }

    /// Drops all held messages, which belong to an earlier term.
    pub(super) fn forget_held(&mut self) {
        self.held.clear();
    }

    /// Drops held vote requests when a candidacy ends, because the log that they describe may now
    /// change.
    pub(super) fn forget_requests(&mut self) {
        self.held.retain(|(_, _, message)| {
            !matches!(message.body, Body::RequestVote { .. } | Body::PreVote { .. })
        });
    }

    fn on_complete(&mut self, sequence: u64) -> Result<(), String> {
        if sequence == 0 || sequence > self.emitted {
            return Err(format!("write {sequence} was never handed out"));
        }

        if let Some(write) = self.open.iter_mut().find(|write| write.sequence == sequence) {
            write.done = true;
        }
        while let Some(write) = self.open.pop_front_if(|write| write.done) {
            self.complete = write.sequence;
            self.durable = write.mark;
        }
        Ok(())
    }
}

impl Naive {
    pub(super) fn on_persisted(&mut self, sequence: u64) {
        let before = self.store.durable;
        if let Err(reason) = self.store.on_complete(sequence) {
            self.halt(reason);
            return;
        }
        if self.store.durable != before {
            self.mark(Changed::DURABLE);
        }
    }

    /// Queues `message` to be sent once all currently dirty state is durable.
    pub(super) fn send_when_durable(&mut self, to: NodeId, message: Message) {
        let gate = self.store.gate(self.last().index);
        self.store.hold(gate, to, message);
    }

    /// Queues `message` without waiting for the disk. Only planted bugs use this.
    pub(super) fn send_immediately(&mut self, to: NodeId, message: Message) {
        self.store.hold(0, to, message);
    }

    /// Emits all dirty state as one write, unless the limit on writes in flight has been reached.
    pub(super) fn persist(&mut self) {
        let last = self.last().index;
        let window = self.knobs.persist_inflight.max(1) as usize;
        let room = window.saturating_sub(self.store.open.len());
        if !self.store.dirty(last) || room == 0 {
            return;
        }

        let vote = if self.has(Bug::VoteNotWritten) { None } else { self.vote };
        let hard = self.store.hard_dirty.then_some(HardRecord {
            term: self.term,
            vote,
            promise: self.promise(),
            ..HardRecord::default()
        });
        let from = self.store.emitted_last.0 as usize;
        let mut entries = self.log[from..].to_vec();
        let truncate_from = self.store.truncate_from.take();
        self.store.hard_dirty = false;
        self.store.emitted_last = last;

        if self.has(Bug::WritesSwapped) && entries.len() >= 2 && room >= 2 {
            let tail = entries.split_off(entries.len() - 1);
            self.emit_write(last, None, None, tail);
        }
        self.emit_write(last, hard, truncate_from, entries);
    }

    fn emit_write(
        &mut self,
        mark: LogIndex,
        hard: Option<HardRecord>,
        truncate_from: Option<LogIndex>,
        entries: Vec<crate::process::Entry>,
    ) {
        self.store.emitted += 1;
        let sequence = self.store.emitted;
        self.store.open.push_back(PendingWrite { sequence, mark, done: false });
        self.outbox.push_back(Effect::Persist {
            ack: sequence,
            hard,
            truncate_from,
            entries,
            snapshot: None,
        });
    }

    /// Sends, in order, every held message whose required write is durable.
    pub(super) fn release(&mut self) {
        let mut held = core::mem::take(&mut self.store.held);
        held.retain(|(gate, to, message)| {
            let is_durable = *gate <= self.store.complete;
            if is_durable {
                self.outbox.push_back(Effect::Send { to: *to, message: message.clone() });
            }
            !is_durable
        });
        self.store.held = held;
    }
}
