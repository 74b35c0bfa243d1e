//! Poison commands, on which every state machine fails, and the simulated operator who makes the
//! group skip them.
//!
//! An entry is chosen as poison when the first state machine reaches it. From then on every state
//! machine fails on it at every attempt, until its node reports the entry as skipped. The operator
//! keeps asking the leader for a skip until no state machine is stuck. This models a known failure
//! in other systems, in which one command permanently takes down every replica.

use raft_core::{LogIndex, PeerStatus};

use crate::world::{World, node::host::ApplyWork};
use crate::{
    oracle::{Fact, Observation, coverage::Mark},
    process::{Entry, Input},
    schedule::{Operation, strike::Demand},
    world::clients::history::ClientResult,
};

/// The state of poison commands in a run.
#[derive(Debug, Default)]
pub(crate) struct Poison {
    /// Whether the next command that no state machine has reached yet becomes poison.
    armed: bool,
    /// The highest index that any state machine has reached.
    top: LogIndex,
    /// The indexes of the poison entries, in ascending order.
    at: Vec<LogIndex>,
    /// The indexes of the entries that no state machine can apply, as they were before an unsafe
    /// recovery. They still hold for the nodes that the recovery excluded.
    behind: Vec<LogIndex>,
    /// The highest index that the group has agreed to skip.
    skipped: LogIndex,
    /// The highest index that any state machine has applied successfully.
    ran: LogIndex,
    /// Whether the operator has requested a skip.
    pub(crate) skip_requested: bool,
}

impl Poison {
    /// Returns whether a state machine fails on `entry`. If the fault is armed and `may` is set, a
    /// new command becomes poison first.
    fn strikes(&mut self, entry: &Entry, may: bool) -> bool {
        let index = entry.position.index;
        if self.armed && index > self.top && entry.kind == Entry::COMMAND && may {
            self.armed = false;
            self.at.push(index);
        }
        self.top = self.top.max(index);
        self.at.binary_search(&index).is_ok()
    }

    /// Records an unsafe recovery that keeps the log up to `last`, and forgets the poison entries
    /// (commands that no state machine can apply) after that index.
    pub(crate) fn begin_epoch(&mut self, last: LogIndex) {
        self.behind.clone_from(&self.at);
        self.at.retain(|index| *index <= last);
        self.top = self.top.min(last);
        self.ran = self.ran.min(last);
    }

    /// Records that some state machine has applied all entries up to `index`.
    pub(crate) fn note_ran(&mut self, index: LogIndex) {
        self.ran = self.ran.max(index);
    }

    /// Cancels the pending fault, so that no further command becomes poison.
    pub(crate) const fn disarm(&mut self) {
        self.armed = false;
    }

    /// Returns whether some state machine has executed the entry at `index`. Skipping a poison
    /// entry does not count.
    fn was_run(&self, index: LogIndex) -> bool {
        self.ran >= index && self.at.binary_search(&index).is_err()
    }

    /// Returns the indexes of the poison entries, in ascending order.
    pub(crate) fn at(&self) -> &[LogIndex] {
        &self.at
    }

    /// Returns whether the latest poison entry has not been skipped yet.
    pub(crate) fn is_open(&self) -> bool {
        self.at.last().is_some_and(|last| *last > self.skipped)
    }
}

impl World<'_> {
    /// Makes the next new command a poison command, unless one is already pending. Returns whether
    /// the fault was armed.
    pub(crate) fn arm_poison(&mut self) -> bool {
        let free = self.kind.promises.operable && !self.poison.armed && !self.poison.is_open();
        self.poison.armed |= free;
        free
    }

    /// Returns whether state machines fail on `entry`, and schedules the operator if the entry has
    /// just become poison.
    pub(crate) fn is_poisoned(&mut self, entry: &Entry) -> bool {
        if self.watch.in_old_epoch() {
            return self.poison.behind.binary_search(&entry.position.index).is_ok();
        }
        let first = self.poison.at.len();
        let may = self.all_may_fail_at(entry);
        let strikes = self.poison.strikes(entry, may);
        if self.poison.at.len() > first {
            self.call_operator();
        }
        strikes
    }

    /// Records that the group has skipped the entry at `index`.
    pub(crate) fn note_skipped(&mut self, index: LogIndex) {
        self.poison.skipped = self.poison.skipped.max(index);
        self.watch.see(Observation::Met { mark: Mark::EntrySkipped });
    }

    /// Fails the state machine of node `n` on the first of `entries`, and discards the applies and
    /// snapshots that are queued for it.
    pub(crate) fn fail_machine(&mut self, n: usize, entries: &[Entry], first_ticket: Option<u64>) {
        let Some(index) = entries.first().map(|entry| entry.position.index) else { return };
        self.watch.note(|| format!("the machine fails at {index}"));
        self.watch.see(Observation::Met { mark: Mark::MachineFailed });
        self.hosts[n].machine_failed = true;
        self.call_operator();
        let mut unknown = Vec::new();
        let mut tickets = |first: Option<u64>, count: usize| {
            unknown.extend(first.into_iter().flat_map(|first| first..first + count as u64));
        };
        tickets(first_ticket, entries.len());
        let mut failed = Vec::new();
        self.hosts[n].apply_queue.retain(|work| match work {
            ApplyWork::Apply { entries, first_ticket, .. } => {
                tickets(*first_ticket, entries.len());
                false
            }
            ApplyWork::Take { id, .. } => {
                failed.push(*id);
                false
            }
            ApplyWork::Role(..) | ApplyWork::Install(_) => true,
        });
        for ticket in unknown {
            // The entry is committed, but this node cannot know whether it will be applied or
            // skipped.
            if let Some(asked) = self.end_ticket(n, ticket, false) {
                self.respond(n, asked, ClientResult::Unknown);
            }
        }
        self.run_apply_queue(n);
        self.step(n, Input::ApplyFailed(index), None);
        self.report(n, Fact::MachineFailed);
        for id in failed {
            self.step(n, Input::SnapshotFailed { id }, None);
        }
    }

    /// Returns whether some state machine is stuck on a failed entry, or will be when it reaches a
    /// poison entry.
    pub(crate) fn poison_is_open(&self) -> bool {
        let stands = |n: usize| {
            let host = &self.hosts[n];
            host.machine_failed
                && !host.excluded
                && !host.condition.unrepaired
                && !self.is_abandoned(n)
        };
        self.poison.is_open() || (0..self.hosts.len()).any(stands)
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
            && self.operate(0, &Operation::SkipEntry)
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
        let guilty = !host.condition.broken || host.condition.blames_command;
        let looks = self.strict.on || host.condition.blames_command;
        let waits = looks && self.others_may_run(leader);
        if host.machine_failed && guilty && !waits && (self.all_newest() || !careful) {
            self.poison.skip_requested = true;
            self.operate(0, &Operation::SkipEntry);
        }
    }

    /// Returns whether another state machine has applied, or may still apply, the entry on which
    /// the leader's has failed. The operator can rule that out only after all of them have failed
    /// on it.
    fn others_may_run(&self, leader: usize) -> bool {
        let stands_at = self.hosts[leader].machine.applied();
        if self.poison.was_run(stands_at.next()) {
            return true;
        }
        let is_poison = self.poison.at.contains(&stands_at.next());
        let log = self.hosts[leader].disk.image.entries.first();
        let members = &self.hosts[leader].view.members;
        self.hosts.iter().enumerate().any(|(n, host)| {
            // A node that is merely down counts, because it will be restarted. A node that is being
            // replaced does not, because it joins later.
            let away = host.gone || host.refused || host.excluded || self.replacing.is_of(n);
            // Healing ends a hang unless the node is left unrepaired, and the node then applies any
            // entry that is not poison.
            let stuck = host.condition.hangs_forever() && (is_poison || host.condition.unrepaired);
            let up = !away && !stuck;
            // A new member, a former witness, or a node whose log ends before the leader's begins
            // may need a snapshot, which only a working leader can take.
            let last = host.disk.image.last();
            let comes = last > LogIndex::ZERO
                && !host.disk.image.is_hollow()
                && !host.skipped_as_witness()
                && log.is_some_and(|first| last.next() >= first.position.index);
            // A state machine that has failed at an earlier entry says nothing about this one.
            let has_failed = host.machine_failed
                && (is_poison || host.machine.applied() >= stands_at || host.condition.unrepaired);
            up && (comes || !is_poison) && !has_failed && members.contains(&host.id)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_passed_over_was_not_run_and_what_others_have_run_was() {
        let mut sut = Poison { at: vec![LogIndex(4)], ..Poison::default() };
        let run =
            |sut: &Poison| (3..=7).filter(|at| sut.was_run(LogIndex(*at))).collect::<Vec<_>>();
        sut.note_ran(LogIndex(6));
        assert_eq!(run(&sut), [3, 5, 6]);
        // The survivors of the recovery have the poison entry, but not the later entries.
        sut.begin_epoch(LogIndex(4));
        assert_eq!(run(&sut), [3]);
    }
}
