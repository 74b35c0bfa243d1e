//! Notices that a server has been without a leader for longer than an election explains.

use raft_core::{Instant, Node};

/// The number of maximum election timeouts after which a server looks beyond the members that it knows.
const TIMEOUTS_MAX: u64 = 4;

#[derive(Default)]
pub(in crate::engine::host) struct Isolation {
    leader_known_at: Instant,
    is_cut_off: bool,
}

impl Isolation {
    pub(in crate::engine::host) const fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    /// Returns whether [`Isolation::is_cut_off`] has changed.
    pub(in crate::engine::host) fn update(&mut self, now: Instant, node: &Node) -> bool {
        if node.leader_hint().is_some() {
            self.leader_known_at = now;
        }

        let limit_ns = node.options().election_max_ns.saturating_mul(TIMEOUTS_MAX);
        let is_cut_off = now.since(self.leader_known_at) > limit_ns;
        let has_changed = is_cut_off != self.is_cut_off;
        self.is_cut_off = is_cut_off;
        has_changed
    }
}
