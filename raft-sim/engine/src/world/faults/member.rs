//! Faults of a single member that report no error: a disk or state machine that hangs or breaks.

use raft_core::LogIndex;

use std::ops::Range;

use crate::{
    schedule::strike::{Demand, Hanging},
    units::Ns,
    world::{Event, World, node::host::Host, queue::Class},
};

/// The end time of a hang that lasts until the component is healed or replaced.
const FOREVER: Ns = Ns::MAX;

/// The lasting effects of faults and operator requests on one member.
#[derive(Debug, Default)]
pub(crate) struct Condition {
    /// Whether the disk was wiped without a change of incarnation.
    pub(crate) emptied: bool,
    /// The boots in which an empty disk has claimed the incarnation of the lost one. The oracles know
    /// such a disk under the next incarnation.
    pub(crate) disguised_boots: Vec<Range<u64>>,
    /// Whether a script has wiped the node's disk or shortened its log. Raft does not promise that such a
    /// node ever votes or catches up again.
    pub(crate) lost_log: bool,
    /// Whether the operator has made the node a voter before it had data, by an immediate promotion
    /// or by a bootstrap that the node has not accepted.
    pub(crate) is_early_voter: bool,
    /// Whether the state machine was restored from a snapshot without data.
    pub(crate) machine_lacks_data: bool,
    /// Whether the node has priority 0, so that it leaves elections to other nodes.
    pub(crate) passive: bool,
    /// Whether an operator has forbidden the node to lead.
    pub(crate) barred: bool,
    pub(crate) disk_hangs_until: Ns,
    pub(crate) machine_hangs_until: Ns,
    /// The total duration of all hangs injected into this node.
    pub(crate) total_hang: Ns,
    /// Whether the state machine will fail on the next command.
    fails_next_command: bool,
    /// Whether the state machine has failed because of a local fault that no other replica has.
    pub(crate) broken: bool,
    /// Whether the operator mistakes the local failure for a faulty command.
    pub(crate) blames_command: bool,
    /// Whether an operator has re-enabled the node in this boot. The change may not be durable yet.
    pub(crate) reenabled: bool,
    /// Whether the node stays faulty after all other faults have healed, so that the group must
    /// work without it.
    pub(crate) unrepaired: bool,
    /// The member runs on a new disk while its old incarnation is still in the configuration.
    pub(crate) unannounced: bool,
    /// The index of the last snapshot whose install was made to fail.
    failed_install: LogIndex,
}

impl Condition {
    /// Returns whether the disk or the state machine hangs indefinitely.
    pub(crate) const fn hangs_forever(&self) -> bool {
        self.disk_hangs_until == FOREVER || self.machine_hangs_until == FOREVER
    }

    /// Records that the state machine was rebuilt, which clears its failure. An unrepaired node
    /// that had such a failure counts as repaired, unless it also hangs indefinitely or has lost
    /// its log.
    pub(crate) const fn machine_replaced(&mut self) {
        let was_broken = core::mem::replace(&mut self.broken, false);
        if was_broken && self.unrepaired && !self.hangs_forever() && !self.lost_log {
            self.unrepaired = false;
            self.end_hangs();
        }
    }

    /// Returns whether the disk or the state machine is hanging at `now`.
    pub(crate) const fn hangs(&self, now: Ns) -> bool {
        self.disk_hangs(now) || self.machine_hangs_until > now
    }

    pub(crate) const fn disk_hangs(&self, now: Ns) -> bool {
        self.disk_hangs_until > now
    }

    /// Ends all hangs, because they were healed or the hardware was replaced.
    pub(crate) const fn end_hangs(&mut self) {
        self.disk_hangs_until = 0;
        self.machine_hangs_until = 0;
    }

    /// Makes `component` hang from `now` for `for_ns`, or indefinitely if that is 0.
    pub(super) fn hang(&mut self, component: Hanging, now: Ns, for_ns: Ns) {
        let duration = if for_ns == 0 { FOREVER } else { for_ns };
        let hangs_until = match component {
            Hanging::Disk => &mut self.disk_hangs_until,
            Hanging::Machine => &mut self.machine_hangs_until,
        };
        *hangs_until = now.saturating_add(duration).max(*hangs_until);
        self.total_hang = self.total_hang.saturating_add(duration);
    }

    /// Breaks the state machine on the command that it is about to execute, if a local fault is armed.
    /// Returns whether it did.
    pub(crate) const fn trigger_local_failure(&mut self) -> bool {
        if !self.fails_next_command {
            return false;
        }

        self.fails_next_command = false;
        self.broken = true;
        true
    }
}

impl Host {
    /// Fails the first attempt to install the snapshot at `index`, if this node is set up to fail
    /// installs. Returns whether the attempt fails.
    pub(crate) fn inject_install_failure(&mut self, index: LogIndex) -> bool {
        if !self.overrides.fails_installs || self.condition.failed_install == index {
            return false;
        }

        self.condition.failed_install = index;
        true
    }
}

impl World<'_> {
    /// Returns `event` if the `component` of node `n` is working. Otherwise postpones or drops
    /// the event and returns `None`.
    pub(crate) fn defer_if_hanging(
        &mut self,
        n: usize,
        component: Hanging,
        event: Event,
    ) -> Option<Event> {
        let condition = &self.hosts[n].condition;
        let until = match component {
            Hanging::Disk => condition.disk_hangs_until,
            Hanging::Machine => condition.machine_hangs_until,
        };
        if until <= self.watch.now {
            return Some(event);
        }

        // An indefinite hang lasts until healing. Pending writes and applies are rescheduled at
        // that point, so their events can be dropped, but snapshot chunks are not and must be
        // postponed.
        if until < FOREVER {
            self.push(until, Class::Storage, n as u64, 0, event);
        } else if self.phases.in_chaos() && matches!(event, Event::Transfer { .. }) {
            self.push(self.heals_at().saturating_add(1), Class::Storage, n as u64, 0, event);
        }
        None
    }

    /// Returns the time until which a temporarily hanging disk delays the log reads of node `n`, if
    /// it does.
    pub(crate) fn reads_hang_until(&self, n: usize) -> Option<Ns> {
        let until = self.hosts[n].condition.disk_hangs_until;
        let hangs = until > self.watch.now && until < FOREVER && self.phases.in_chaos();
        (hangs && self.strict.demands(Demand::Endurance)).then(|| until.min(self.heals_at()))
    }

    /// Makes the state machine of node `n`, and no other, fail on its next command. If `mistaken`
    /// is set, the operator blames the command. Returns whether the fault was injected.
    pub(crate) fn break_machine(&mut self, n: usize, mistaken: bool) -> bool {
        let up = self.hosts[n].process.is_some() && self.kind.promises.operable;
        self.hosts[n].condition.fails_next_command |= up;
        self.hosts[n].condition.blames_command = mistaken;
        up
    }

    /// Heals all hangs and state machine failures, except for permanent faults of a member without
    /// which the others still form a quorum.
    pub(crate) fn heal_member_faults(&mut self) {
        for n in 0..self.hosts.len() {
            let stays_faulty = self.stays_faulty(n);
            let condition = &mut self.hosts[n].condition;
            condition.fails_next_command = false;
            if stays_faulty {
                condition.unrepaired = true;
                continue;
            }

            condition.end_hangs();
            let was_broken = core::mem::take(&mut condition.broken);
            if was_broken && self.hosts[n].process.is_some() {
                // The operator restarts the node with a working state machine.
                self.crash(n, false);
            }
        }
    }

    /// Returns whether node `n` has a permanent fault that healing leaves in place.
    fn stays_faulty(&self, n: usize) -> bool {
        let host = &self.hosts[n];
        let condition = &host.condition;
        if !condition.hangs_forever() && !condition.broken {
            return false;
        }

        // Only a voter can stay faulty, because a faulty node that is still joining would never
        // finish joining and would be removed again.
        if !self.hosts.newest_voters().contains(&host.id)
            || host.excluded
            || self.replacement.is_of(n)
        {
            return false;
        }

        // While a command has to be skipped, the faulty node could block the skip as leader,
        // because only a node that failed on that command can request it.
        let needs_no_skip = condition.broken
            && !condition.blames_command
            && !self.poison.is_pending()
            && self.strict.demands(Demand::Endurance);
        self.hosts.is_dispensable(n) && (needs_no_skip || !self.has_stuck_machine())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replace_broken_machine(mut condition: Condition) -> Condition {
        condition.broken = true;
        condition.machine_replaced();
        assert!(!condition.broken);
        condition
    }

    #[test]
    fn a_new_state_machine_repairs_neither_a_hanging_disk_nor_a_lost_log() {
        let unrepaired = || Condition { unrepaired: true, ..Condition::default() };
        let with_hanging_disk = Condition { disk_hangs_until: FOREVER, ..unrepaired() };

        assert!(replace_broken_machine(with_hanging_disk).unrepaired);
        assert!(replace_broken_machine(Condition { lost_log: true, ..unrepaired() }).unrepaired);
        assert!(!replace_broken_machine(unrepaired()).unrepaired);
    }

    #[test]
    fn a_new_state_machine_does_not_make_a_node_unrepaired() {
        let with_hanging_disk = Condition { disk_hangs_until: FOREVER, ..Condition::default() };
        assert!(!replace_broken_machine(with_hanging_disk).unrepaired);
    }
}
