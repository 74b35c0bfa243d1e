//! Poison commands, on which every state machine fails, and the simulated operator who makes the
//! group skip them.
//!
//! An entry is chosen as poison when the first state machine reaches it. From then on every state
//! machine fails on it at every attempt, until its node reports the entry as skipped. The operator
//! keeps asking the leader for a skip until no state machine is stuck. This models a known failure
//! in other systems, in which one command permanently takes down every replica.

use raft_core::{LogIndex, PeerStatus};

use crate::{
    oracle::{About, Fact, Observation, coverage::Point},
    process::{Entry, Input},
    schedule::{Fault, Operation, strike::Demand},
    world::{
        World,
        clients::history::ClientResult,
        faults::poisoned::Poison,
        node::{host::ApplyWork, hosts::Hosts},
        operator::replacement::DiskReplacement,
    },
};

/// Returns whether another state machine has applied, or may still apply, the entry on which
/// the leader's has failed. The operator can rule that out only after all of them have failed
/// on it.
fn others_may_apply(
    hosts: &Hosts,
    leader: usize,
    poison: &Poison,
    replacement: &DiskReplacement,
) -> bool {
    let applied = hosts[leader].machine.applied();
    if poison.was_executed(applied.next()) {
        return true;
    }

    let is_poison = poison.is_poison(applied.next());
    let first_entry = hosts[leader].disk.image.entries.first();
    let members = &hosts[leader].view.members;
    hosts.iter().enumerate().any(|(n, host)| {
        // A node that is merely down counts, because it will be restarted. A node that is being
        // replaced does not, because it joins later.
        let away = host.gone || host.boot_failed || host.excluded || replacement.is_of(n);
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

impl World<'_> {
    /// Makes `entry` poison if an armed fault applies to it, and then schedules the operator.
    /// Returns whether state machines fail on `entry`.
    pub(crate) fn trigger_poison(&mut self, entry: &Entry) -> bool {
        if self.watch.in_old_epoch() {
            return self.poison.was_poison_in_old_epoch(entry.position.index);
        }

        let became_poison = self.poison.reach(entry);
        if became_poison {
            self.schedule_operator();
        }
        self.poison.is_poison(entry.position.index)
    }

    /// Fails the state machine of node `n` on the first of `entries`, and discards the applies and
    /// snapshots that are queued for it.
    pub(crate) fn fail_machine(&mut self, n: usize, entries: &[Entry], first_ticket: Option<u64>) {
        let Some(index) = entries.first().map(|entry| entry.position.index) else { return };
        self.watch.note(|| {
            format!("the state machine fails to apply entry {index}")
                .about(&[&self.hosts[n].id, &index])
        });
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
                && !self.recovery.is_abandoned(n)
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
        let careful = !self.schedule.plan.versions.hostile || !self.phases.in_chaos();
        let host = &self.hosts[leader];
        // A state machine with a local fault needs a restart instead of a skip, unless the operator
        // blames the command.
        let blames_command = !host.condition.broken || host.condition.blames_command;
        let checks_peers = self.strict.on || host.condition.blames_command;
        let waits =
            checks_peers && others_may_apply(&self.hosts, leader, &self.poison, &self.replacement);

        if host.machine_failed
            && blames_command
            && !waits
            && (self.hosts.all_at_newest_level() || !careful)
        {
            self.poison.on_skip_requested();
            self.operate(Fault::TO_LEADER, &Operation::SkipEntry);
        }
    }
}
