//! The queue that spreads out the waking of many groups, after a start or the loss of a host.
//!
//! A group that gets a request or a message does not wait here.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{GroupId, Instant, Options};

/// The number of steps in one heartbeat interval.
const STEPS_PER_HEARTBEAT: u64 = 10;
/// The most groups that one step examines. An overloaded host takes fewer steps.
const STEP_GROUPS_MAX: usize = 64;
/// The most groups from this queue that may be without a leader at the same time.
const ELECTIONS_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Wakes {
    waiting: BTreeSet<GroupId>,
    /// The groups that have been woken and know no leader yet, each with the time at which it stops
    /// counting. A group without a quorum must not hold up the others.
    electing: BTreeMap<GroupId, Instant>,
    step_at: Instant,
}

impl Wakes {
    pub(super) fn add(&mut self, group: GroupId) {
        self.waiting.insert(group);
    }

    pub(super) fn add_all(&mut self, groups: &mut BTreeSet<GroupId>) {
        self.waiting.append(groups);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.waiting.is_empty()).then_some(self.step_at)
    }

    /// Returns the groups to examine now, which are none unless `may_wake` is set.
    pub(super) fn step(&mut self, now: Instant, options: &Options, may_wake: bool) -> Vec<GroupId> {
        if self.deadline().is_none_or(|at| now < at) {
            return Vec::new();
        }
        self.step_at = now.plus(options.heartbeat_ns / STEPS_PER_HEARTBEAT);
        self.electing.retain(|_, until| now < *until);
        let room = if may_wake { ELECTIONS_MAX.saturating_sub(self.electing.len()) } else { 0 };
        let groups = std::iter::from_fn(|| self.waiting.pop_first());
        groups.take(room.min(STEP_GROUPS_MAX)).collect()
    }

    pub(super) fn on_woken(&mut self, group: GroupId, until: Instant) {
        self.electing.insert(group, until);
    }

    pub(super) fn on_elected(&mut self, group: GroupId) {
        self.electing.remove(&group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_are_limited_until_they_end_or_time_out() {
        let (mut wakes, options) = (Wakes::default(), Options::default());
        wakes.add_all(&mut (0..10_000).map(GroupId).collect());
        let wake = |wakes: &mut Wakes, ms: u64| {
            let groups = wakes.step(Instant(ms * 1_000_000), &options, true);
            groups.iter().for_each(|group| wakes.on_woken(*group, Instant(1_000_000_000)));
            groups.len()
        };
        assert_eq!((wake(&mut wakes, 0), wake(&mut wakes, 1)), (STEP_GROUPS_MAX, 0));
        let later: usize = (2..900).map(|ms| wake(&mut wakes, ms)).sum();
        assert_eq!(STEP_GROUPS_MAX + later, ELECTIONS_MAX);
        wakes.on_elected(GroupId(7));
        assert_eq!((wake(&mut wakes, 950), wake(&mut wakes, 1_000)), (1, STEP_GROUPS_MAX));
    }
}
