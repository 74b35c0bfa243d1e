//! The turns in which idle leaders wake to append a clock entry.
//!
//! A new leader continues from the time of the last entry, so a group that stayed idle would lose all
//! its idle time with its leader. A host therefore wakes the groups that it leads in rounds, which
//! share their syncs. A round has a fixed size, so that the cost does not grow with the number of
//! groups; the time that a group can lose grows instead.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{GroupId, Instant};

/// The shortest time between two rounds.
const ROUND_INTERVAL_NS: u64 = 2_000_000_000;
const ROUND_GROUPS_MAX: usize = 50;

#[derive(Default)]
pub(super) struct Timekeeping {
    /// The idle leaders, by the time at which they need a clock entry.
    queue: BTreeSet<(Instant, GroupId)>,
    due: BTreeMap<GroupId, Instant>,
    round_at: Instant,
}

impl Timekeeping {
    /// Sets when an idle leader needs a clock entry, or forgets a replica that is no idle leader.
    pub(super) fn set(&mut self, group: GroupId, due: Option<Instant>) {
        if let Some(earlier) = self.due.remove(&group) {
            self.queue.remove(&(earlier, group));
        }
        if let Some(due) = due {
            self.due.insert(group, due);
            self.queue.insert((due, group));
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.queue.first().map(|(due, _)| self.round_at.max(*due))
    }

    /// Returns the groups to wake now, which are those that have waited longest.
    pub(super) fn take_round(&mut self, now: Instant) -> Vec<GroupId> {
        if self.deadline().is_none_or(|at| now < at) {
            return Vec::new();
        }
        self.round_at = now.plus(ROUND_INTERVAL_NS);

        let due = self.queue.iter().take_while(|(due, _)| *due <= now);
        let groups: Vec<_> = due.take(ROUND_GROUPS_MAX).map(|(_, group)| *group).collect();
        groups.iter().for_each(|group| self.set(*group, None));
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_groups_take_turns_at_a_bounded_rate() {
        let mut timekeeping = Timekeeping::default();
        (0..1_000).for_each(|group| timekeeping.set(GroupId(group), Some(Instant(group))));
        timekeeping.set(GroupId(0), None);

        let mut woken = Vec::new();
        for now in (1..=40).map(|seconds| Instant(seconds * 1_000_000_000)) {
            let round = timekeeping.take_round(now);
            round.iter().for_each(|group| timekeeping.set(*group, Some(now.plus(1))));
            woken.extend(round);
        }

        assert_eq!(woken, (1..1_000).chain([1]).map(GroupId).collect::<Vec<_>>());
    }
}
