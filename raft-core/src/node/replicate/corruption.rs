//! The two ways out for entries whose payloads are corrupt on disk, and that no peer can supply
//! (Alagappan and others, "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).
//!
//! Until then the driver answers reads of such entries with `FetchFailure::Busy`. The node knows their
//! terms, so it still votes by its whole log.

use crate::{
    error::Rejected,
    input::Changed,
    node::Node,
    output::Output,
    types::{LogIndex, LogPosition, Role},
};

impl Node {
    pub(crate) fn on_entries_lost(&mut self, upto: LogIndex) -> Result<(), Rejected> {
        self.check_in_service()?;
        let covered = self.snapshots.newest_index();
        if upto <= covered.min(self.machine.applied) {
            if upto > self.log.base().index {
                self.compact_to(upto);
            } else {
                // The node may have forgotten entries that the driver still stores.
                self.outbox.push_back(Output::CompactTo(upto));
            }
            return Ok(());
        }

        let is_needed = upto > covered.max(self.machine.emitted) && upto <= self.log.last_index();
        let can_ask =
            self.role() == Role::Follower && self.leader.is_some() && self.own_seat.holds_data();
        if !is_needed || !can_ask || self.snapshots.incoming().is_some() {
            return Err(Rejected::Stale);
        }

        // Like a former witness, this node has the positions of the entries without their data.
        self.changes.lost = self.changes.lost.max(upto);
        self.changed(Changed::LIFECYCLE);
        self.report_match();
        Ok(())
    }

    /// Stops asking for a snapshot in place of corrupt entries, which keeps this node from campaigning.
    pub(crate) fn forget_lost_entries(&mut self) {
        if self.changes.lost > LogIndex::ZERO {
            self.changes.lost = LogIndex::ZERO;
            self.changes.free_if_empty();
            self.changed(Changed::LIFECYCLE);
        }
    }

    /// A leader or candidate has acknowledged nothing in its term, and the members of the quorum accept
    /// nothing from an earlier term. No leader can therefore commit the entry by counting this disk.
    pub(crate) fn on_discard_entries(&mut self, from: LogPosition) -> Result<(), Rejected> {
        self.check_in_service()?;

        // With a later configuration, the quorum need not intersect one that has committed the entry.
        let is_undecided = from.index > self.commit && from.index > self.configuration_index();
        let has_own_term = matches!(self.role(), Role::Leader | Role::Candidate);
        if !is_undecided || !has_own_term || !self.log.matches(from) {
            return Err(Rejected::Stale);
        }

        self.step_down();
        self.verified = self.verified.min(self.commit);
        let is_truncated = self.truncate_conflict(from.index);
        assert!(is_truncated, "the entry is not committed");
        Ok(())
    }
}
