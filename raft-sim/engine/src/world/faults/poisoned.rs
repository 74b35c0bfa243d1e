//! The entries that have been chosen as poison commands, on which every state machine fails.

use raft_core::LogIndex;

use crate::process::Entry;

/// The state of poison commands in a run.
#[derive(Debug, Default)]
pub(crate) struct Poison {
    /// Whether the next command that no state machine has reached yet becomes poison.
    armed: bool,
    /// The highest index that any state machine has reached.
    reached: LogIndex,
    /// The indexes of the poison entries, in ascending order.
    indexes: Vec<LogIndex>,
    /// The indexes of the entries that no state machine can apply, as they were before an unsafe
    /// recovery. They still hold for the nodes that the recovery excluded.
    old_epoch: Vec<LogIndex>,
    /// The highest index that the group has agreed to skip.
    skipped: LogIndex,
    /// The highest index that any state machine has applied successfully.
    applied: LogIndex,
    /// Whether the operator has requested a skip that it considers safe.
    skip_requested: bool,
}

impl Poison {
    /// Records that a state machine has reached `entry`, which becomes poison if it is a new
    /// command and the fault is armed. Returns whether that happened.
    pub(super) fn reach(&mut self, entry: &Entry) -> bool {
        let index = entry.position.index;
        let becomes_poison = self.armed && index > self.reached && entry.kind == Entry::COMMAND;
        if becomes_poison {
            self.armed = false;
            self.indexes.push(index);
        }

        self.reached = self.reached.max(index);
        becomes_poison
    }

    /// Records an unsafe recovery that keeps the log up to `last`, and forgets the poison entries
    /// (commands that no state machine can apply) after that index.
    pub(crate) fn begin_epoch(&mut self, last: LogIndex) {
        self.old_epoch.clone_from(&self.indexes);
        self.indexes.retain(|index| *index <= last);
        self.reached = self.reached.min(last);
        self.applied = self.applied.min(last);
    }

    /// Records that some state machine has applied all entries up to `index`.
    pub(crate) fn note_applied(&mut self, index: LogIndex) {
        self.applied = self.applied.max(index);
    }

    /// Cancels the pending fault, so that no further command becomes poison.
    pub(crate) const fn disarm(&mut self) {
        self.armed = false;
    }

    /// Returns whether some state machine has executed the entry at `index`. Skipping a poison
    /// entry does not count.
    pub(super) fn was_executed(&self, index: LogIndex) -> bool {
        self.applied >= index && !self.is_poison(index)
    }

    /// Returns the indexes of the poison entries, in ascending order.
    pub(crate) fn indexes(&self) -> &[LogIndex] {
        &self.indexes
    }

    /// Returns whether the latest poison entry has not been skipped yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.indexes.last().is_some_and(|last| *last > self.skipped)
    }

    /// Makes the next new command a poison command, unless one is already pending. Returns whether
    /// the fault was armed.
    pub(super) fn arm(&mut self) -> bool {
        let can_arm = !self.armed && !self.is_pending();
        self.armed |= can_arm;
        can_arm
    }

    pub(super) fn is_poison(&self, index: LogIndex) -> bool {
        self.indexes.binary_search(&index).is_ok()
    }

    /// Returns whether the entry at `index` is poison for the nodes that an unsafe recovery excluded.
    pub(super) fn was_poison_in_old_epoch(&self, index: LogIndex) -> bool {
        self.old_epoch.binary_search(&index).is_ok()
    }

    /// Records that the operator has requested a skip that it considers safe.
    pub(super) const fn on_skip_requested(&mut self) {
        self.skip_requested = true;
    }

    pub(crate) const fn is_skip_requested(&self) -> bool {
        self.skip_requested
    }

    /// Records that the group has skipped the entry at `index`.
    pub(crate) fn note_skipped(&mut self, index: LogIndex) {
        self.skipped = self.skipped.max(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_entry_does_not_count_as_executed() {
        let mut poison = Poison { indexes: vec![LogIndex(4)], ..Poison::default() };
        let run = |poison: &Poison| {
            (3..=7).filter(|at| poison.was_executed(LogIndex(*at))).collect::<Vec<_>>()
        };

        poison.note_applied(LogIndex(6));
        assert_eq!(run(&poison), [3, 5, 6]);

        // The survivors of the recovery have the poison entry, but not the later entries.
        poison.begin_epoch(LogIndex(4));
        assert_eq!(run(&poison), [3]);
    }
}
