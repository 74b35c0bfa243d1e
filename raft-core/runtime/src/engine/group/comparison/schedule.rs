//! When a leader compares the replicas without being asked.
//!
//! A comparison reads the whole state, so it needs three things: a command since the previous
//! comparison, the end of a pause that doubles each time, and work that is proportional to the size
//! of the state. The schedule has no timer, so it never wakes an idle named group.

use raft_core::{Instant, LogIndex, Node, Term};

use crate::store::is_named;

const FIRST_PAUSE_NS: u64 = 1_000_000_000;
const PAUSE_NS_MAX: u64 = 600 * FIRST_PAUSE_NS;
/// The shortest pause for a large state, which is one second per MB.
const PAUSE_NS_PER_BYTE: u64 = 1_000;
/// The shortest pause while no state has a majority, and the pause per byte then. No calls are served,
/// so the cost hardly matters.
const SPLIT_PAUSE_NS: u64 = 2 * FIRST_PAUSE_NS;
const SPLIT_PAUSE_NS_PER_BYTE: u64 = 10;
/// The size of a state for whose comparison one command is enough work, in bytes.
const SMALL_STATE_BYTES: u64 = 1 << 20;
/// The part of a larger state for which each entry pays, in bytes.
const STATE_BYTES_PER_ENTRY: u64 = 1 << 10;

#[derive(Default)]
pub(super) struct Schedule {
    is_enabled: bool,
    /// The term as leader to which the times belong.
    term: Term,
    /// The time of the previous automatic comparison in `term`, or of the election.
    compared_at: Instant,
    /// The applied index at the previous comparison that this schedule has started.
    compared_index: LogIndex,
    pause_ns: u64,
    pause_ends_at: Instant,
    /// Whether the states may have changed since the previous comparison.
    has_changed: bool,
    /// Whether a member has loaded its state since then, which is as much work as a comparison.
    has_member_loaded: bool,
}

/// The facts of the earlier comparisons on which the next one depends.
#[derive(Clone, Copy)]
pub(super) struct Previous {
    pub(super) index: LogIndex,
    /// The size of the state, or 0 if no digest has measured it.
    pub(super) state_bytes: u64,
    pub(super) is_split: bool,
}

/// The measures of a group that decide whether a comparison is worth its cost.
#[derive(Clone, Copy)]
struct Growth {
    /// An estimate of the state's size: the newest snapshot or digest, and the later commands.
    state_bytes: u64,
    /// The number of entries since the previous comparison.
    entries: u64,
    has_new_snapshot: bool,
}

impl Schedule {
    pub(super) const fn enable(&mut self) {
        self.is_enabled = true;
    }

    pub(super) const fn disable(&mut self) {
        self.is_enabled = false;
    }

    pub(super) const fn on_command_applied(&mut self) {
        self.has_changed = true;
    }

    /// Repeats a comparison that has left a question open, after the next pause.
    pub(super) const fn retry(&mut self) {
        self.has_changed = true;
    }

    /// Returns to the first pause, because a member that has restarted or installed a snapshot lacks
    /// the fields that snapshots omit, and may run other code.
    pub(super) fn on_member_loaded(&mut self, now: Instant, node: &Node) {
        self.follow_term(now, node.term());
        self.start_pause(now, FIRST_PAUSE_NS);
        self.has_member_loaded = true;

        // A named group waits for a command, because a host that restarts may have thousands.
        self.has_changed |= !is_named(node.origin().group);
    }

    /// Returns whether the leader `node` should start a comparison now.
    pub(super) fn take_due(
        &mut self,
        now: Instant,
        node: &Node,
        is_on_disk: bool,
        previous: Previous,
    ) -> bool {
        self.follow_term(now, node.term());
        let is_waiting = !self.has_changed || now < self.pause_ends_at;
        if !self.is_enabled || is_waiting && !previous.is_split {
            return false;
        }

        // The snapshot of a state on disk is only a commit, which has neither its size nor its cost.
        let compared = previous.index.max(self.compared_index);
        let snapshot = node.snapshot().filter(|_| !is_on_disk);
        let saved_bytes = snapshot.map_or(0, |meta| meta.size_bytes).max(previous.state_bytes);
        let growth = Growth {
            state_bytes: saved_bytes.saturating_add(node.bytes_since_snapshot()),
            entries: node.applied().since(compared),
            has_new_snapshot: snapshot.is_some_and(|meta| meta.index() > compared),
        };

        let is_due = if previous.is_split {
            self.decide_in_split(now, growth)
        } else {
            self.decide(now, growth)
        };
        if is_due {
            self.compared_index = node.applied();
        }
        is_due
    }

    fn decide(&mut self, now: Instant, growth: Growth) -> bool {
        let paid_bytes = growth.entries.saturating_mul(STATE_BYTES_PER_ENTRY);
        let is_paid = growth.state_bytes <= paid_bytes.saturating_add(SMALL_STATE_BYTES)
            || growth.has_new_snapshot
            || self.has_member_loaded;
        let pause_ns_min = growth.state_bytes.saturating_mul(PAUSE_NS_PER_BYTE);
        if !is_paid || now.since(self.compared_at) < pause_ns_min {
            return false;
        }

        self.has_changed = false;
        self.has_member_loaded = false;
        self.compared_at = now;
        self.start_pause(now, PAUSE_NS_MAX.min(2 * self.pause_ns));
        true
    }

    /// Keeps comparing, because a voter that returns or a change of the members can restore a majority.
    fn decide_in_split(&mut self, now: Instant, growth: Growth) -> bool {
        let pause_ns = growth.state_bytes.saturating_mul(SPLIT_PAUSE_NS_PER_BYTE);
        let is_due = now.since(self.compared_at) >= pause_ns.max(SPLIT_PAUSE_NS);
        if is_due {
            self.compared_at = now;
        }
        is_due
    }

    fn follow_term(&mut self, now: Instant, term: Term) {
        if term != self.term {
            self.term = term;
            self.compared_at = now;
            self.start_pause(now, FIRST_PAUSE_NS);
        }
    }

    fn start_pause(&mut self, now: Instant, pause_ns: u64) {
        self.pause_ns = pause_ns;
        self.pause_ends_at = now.plus(pause_ns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds in which a state of this size is compared, at `rate` entries per second.
    fn compared_seconds(state_bytes: u64, rate: u64, seconds: u64) -> Vec<u64> {
        let mut schedule = Schedule::default();
        schedule.follow_term(Instant(0), Term(1));

        let mut compared: Vec<u64> = Vec::new();
        for second in 0..seconds {
            let now = Instant(second * FIRST_PAUSE_NS);
            let entries = rate * (second - compared.last().unwrap_or(&0));
            let growth = Growth { state_bytes, entries, has_new_snapshot: false };
            if schedule.pause_ends_at <= now && schedule.decide(now, growth) {
                compared.push(second);
            }
        }
        compared
    }

    #[test]
    fn the_pause_for_a_small_state_doubles_up_to_ten_minutes() {
        let expected = [1, 3, 7, 15, 31, 63, 127, 255, 511, 1_023, 1_623, 2_223];
        assert_eq!(compared_seconds(100, 1, 2_400), expected);
    }

    #[test]
    fn a_large_state_needs_both_entries_and_time_in_proportion_to_its_size() {
        assert_eq!(compared_seconds(1 << 30, 10, 86_400), [0_u64; 0]);
        assert_eq!(compared_seconds(1 << 30, 100_000, 3_000), [1_074, 2_148]);
    }
}
