//! Poison commands, on which every state machine fails, and the simulated operator who makes the
//! group skip them.
//!
//! An entry is chosen as poison when the first state machine reaches it. From then on every state
//! machine fails on it at every attempt, until its node reports the entry as skipped. The operator
//! keeps asking the leader for a skip until no state machine is stuck. This models a known failure
//! in other systems, in which one command permanently takes down every replica.

use raft_core::{LogIndex, PeerStatus};

use crate::{
    oracle::{Fact, Observation, coverage::Point},
    process::{Entry, Input},
    schedule::{Fault, Operation, strike::Demand},
    world::{World, clients::history::ClientResult, node::host::ApplyWork},
};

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
    pub(crate) skip_requested: bool,
}

impl Poison {
    /// Records that a state machine has reached `entry`, which becomes poison if it is a new
    /// command, the fault is armed and `is_eligible` is set. Returns whether that happened.
    fn reach(&mut self, entry: &Entry, is_eligible: bool) -> bool {
        let index = entry.position.index;
        let becomes_poison =
            self.armed && index > self.reached && entry.kind == Entry::COMMAND && is_eligible;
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
    fn was_executed(&self, index: LogIndex) -> bool {
        self.applied >= index && self.indexes.binary_search(&index).is_err()
    }

    /// Returns the indexes of the poison entries, in ascending order.
    pub(crate) fn indexes(&self) -> &[LogIndex] {
        &self.indexes
    }

    /// Returns whether the latest poison entry has not been skipped yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.indexes.last().is_some_and(|last| *last > self.skipped)
    }
}

impl World<'_> {
    /// Makes the next new command a poison command, unless one is already pending. Returns whether
    /// the fault was armed.
    pub(crate) fn arm_poison(&mut self) -> bool {
        let can_arm =
            self.kind.promises.operable && !self.poison.armed && !self.poison.is_pending();
        self.poison.armed |= can_arm;
        can_arm
    }

    /// Makes `entry` poison if an armed fault applies to it, and then schedules the operator.
    /// Returns whether state machines fail on `entry`.
    pub(crate) fn trigger_poison(&mut self, entry: &Entry) -> bool {
        if self.watch.in_old_epoch() {
            return self.poison.old_epoch.binary_search(&entry.position.index).is_ok();
        }

        let is_eligible = self.all_may_fail_at(entry);
        let became_poison = self.poison.reach(entry, is_eligible);
        if became_poison {
            self.schedule_operator();
        }
        self.poison.indexes.binary_search(&entry.position.index).is_ok()
    }

    /// Records that the group has skipped the entry at `index`.
    pub(crate) fn note_skipped(&mut self, index: LogIndex) {
        self.poison.skipped = self.poison.skipped.max(index);
        self.watch.see(Observation::Met { mark: Point::EntrySkipped });
    }

    /// Fails the state machine of node `n` on the first of `entries`, and discards the applies and
    /// snapshots that are queued for it.
    pub(crate) fn fail_machine(&mut self, n: usize, entries: &[Entry], first_ticket: Option<u64>) {
        let Some(index) = entries.first().map(|entry| entry.position.index) else { return };
        self.watch.note(|| format!("the machine fails at {index}"));
        self.watch.see(Observation::Met { mark: Point::MachineFailed });
        self.hosts[n].machine_failed = true;
        self.schedule_operator();

        let mut unknown_tickets = Vec::new();
        let mut add_tickets = |first: Option<u64>, count: usize| {
            if let Some(first) = first {
                unknown_tickets.extend(first..first + count as u64);
            }
        };
        add_tickets(first_ticket, entries.len());
        let mut failed_snapshots = Vec::new();
        self.hosts[n].apply_queue.retain(|work| match work {
            ApplyWork::Apply { entries, first_ticket, .. } => {
                add_tickets(*first_ticket, entries.len());
                false
            }
            ApplyWork::Take { id, .. } => {
                failed_snapshots.push(*id);
                false
            }
            ApplyWork::Role(..) | ApplyWork::Install(_) => true,
        });

        for ticket in unknown_tickets {
            // The entry is committed, but this node cannot know whether it will be applied or
            // skipped.
            if let Some(request) = self.take_proposal(n, ticket) {
                self.respond(n, request, ClientResult::Unknown);
            }
        }

        self.run_apply_queue(n);
        self.step(n, Input::ApplyFailed(index), None);
        self.report(n, Fact::MachineFailed);
        for id in failed_snapshots {
            self.step(n, Input::SnapshotFailed { id }, None);
        }
    }

    /// Returns whether some state machine is stuck on a failed entry, or will be when it reaches a
    /// poison entry. Excluded, abandoned and unrepaired nodes do not count.
    pub(crate) fn has_stuck_machine(&self) -> bool {
        let is_stuck = |n: usize| {
            let host = &self.hosts[n];
            host.machine_failed
                && !host.excluded
                && !host.condition.unrepaired
                && !self.is_abandoned(n)
        };
        self.poison.is_pending() || (0..self.hosts.len()).any(is_stuck)
    }

    /// Requests a skip of the entry at which the state machine of `leader` has failed, if the leader
    /// knows that another member has applied that entry. The leader must reject this request.
    pub(crate) fn try_skip(&mut self, leader: usize) {
        let host = &self.hosts[leader];
        if !host.machine_failed || !self.strict.demands(Demand::Reasons) {
            return;
        }

        let index = host.machine.applied().next();
        let applied =
            |peer: &PeerStatus| host.view.members.contains(&peer.peer) && peer.applied >= index;
        if let Some(PeerStatus { peer, .. }) = host.peers().into_iter().find(applied)
            && self.operate(Fault::TO_LEADER, &Operation::SkipEntry)
        {
            self.report(leader, Fact::SkipAccepted { index, peer });
        }
    }

    /// Asks `leader` to skip the entry on which its state machine has failed, if the operator
    /// considers that safe.
    pub(crate) fn skip_poison(&mut self, leader: usize) {
        // A node with an older protocol version would stop at the entry that orders the skip, so a
        // careful operator waits for all upgrades.
        let careful = !self.schedule.plan.versions.hostile || !self.in_chaos();
        let host = &self.hosts[leader];
        // A state machine with a local fault needs a restart instead of a skip, unless the operator
        // blames the command.
        let blames_command = !host.condition.broken || host.condition.blames_command;
        let checks_peers = self.strict.on || host.condition.blames_command;
        let waits = checks_peers && self.others_may_apply(leader);

        if host.machine_failed
            && blames_command
            && !waits
            && (self.all_at_newest_level() || !careful)
        {
            self.poison.skip_requested = true;
            self.operate(Fault::TO_LEADER, &Operation::SkipEntry);
        }
    }

    /// Returns whether another state machine has applied, or may still apply, the entry on which
    /// the leader's has failed. The operator can rule that out only after all of them have failed
    /// on it.
    fn others_may_apply(&self, leader: usize) -> bool {
        let applied = self.hosts[leader].machine.applied();
        if self.poison.was_executed(applied.next()) {
            return true;
        }

        let is_poison = self.poison.indexes.contains(&applied.next());
        let first_entry = self.hosts[leader].disk.image.entries.first();
        let members = &self.hosts[leader].view.members;
        self.hosts.iter().enumerate().any(|(n, host)| {
            // A node that is merely down counts, because it will be restarted. A node that is being
            // replaced does not, because it joins later.
            let away = host.gone || host.boot_failed || host.excluded || self.replacement.is_of(n);
            // Healing ends a hang unless the node is left unrepaired, and the node then applies any
            // entry that is not poison.
            let stuck = host.condition.hangs_forever() && (is_poison || host.condition.unrepaired);
            let up = !away && !stuck;

            // A new member, a former witness, or a node whose log ends before the leader's begins
            // may need a snapshot, which only a working leader can take.
            let last = host.disk.image.last();
            let can_catch_up = last > LogIndex::ZERO
                && !host.disk.image.is_hollow()
                && !host.skipped_as_witness()
                && first_entry.is_some_and(|first| last.next() >= first.position.index);

            // A state machine that has failed at an earlier entry says nothing about this one.
            let has_failed = host.machine_failed
                && (is_poison || host.machine.applied() >= applied || host.condition.unrepaired);

            // A removed node still applies the committed entries that have reached it.
            let may_get_entry = members.contains(&host.id) || (!is_poison && last > LogIndex::ZERO);
            up && (can_catch_up || !is_poison) && !has_failed && may_get_entry
        })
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
