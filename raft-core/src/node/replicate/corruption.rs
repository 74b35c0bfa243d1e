//! The two ways out for entries whose payloads are corrupt on disk, and that no peer can supply
//! (Alagappan and others, "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).
//!
//! Until then the driver answers reads of such entries with `FetchFailure::Busy`. The node knows their
//! terms, so it still votes by its whole log.

use crate::{
    error::Rejected,
    membership::{change::ChangeError, configuration::Configuration},
    node::Node,
    output::Output,
    types::{LogIndex, LogPosition, Role},
};

impl Node {
    pub(crate) fn on_entries_lost(&mut self, upto: LogIndex) -> Result<(), Rejected> {
        self.check_in_service()?;
        let covered = self.snapshots.newest_index();
        if upto <= covered.min(self.machine.applied()) {
            if upto > self.log.base().index {
                self.compact_to(upto);
            } else {
                // The node may have forgotten entries that the driver still stores.
                self.outbox.push_back(Output::CompactTo(upto));
            }
            return Ok(());
        }

        let is_needed = upto > covered.max(self.machine.emitted()) && upto <= self.log.last_index();
        if !is_needed || !self.own_seat.holds_data() {
            return Err(Rejected::Stale);
        }

        self.gaps.on_entry_lost(upto);
        Ok(())
    }

    /// Returns the index that a snapshot must exceed, while the state machine waits for corrupt entries.
    pub(crate) fn lost_entries_above(&self) -> Option<LogIndex> {
        let available = self.available_upto();
        self.gaps.lost_above(available).map(|_| available)
    }

    /// Returns the index up to which the state machine needs no more entries from the log.
    fn available_upto(&self) -> LogIndex {
        self.snapshots.newest_index().max(self.machine.emitted())
    }

    /// Forgets the report of corrupt entries once the state machine no longer waits for them.
    pub(crate) fn forget_replaced_entries(&mut self) {
        if self.gaps.is_allocated() {
            let available = self.available_upto();
            self.gaps.forget_lost_upto(available);
            self.gaps.free_if_empty();
        }
    }

    /// Rejects a change that takes a member's data away while this leader waits for committed entries,
    /// because that member may have the last copy.
    pub(crate) fn check_lost_entries(
        &self,
        before: &Configuration,
        after: &Configuration,
    ) -> Result<(), ChangeError> {
        let lost = self.gaps.lost_above(self.available_upto());
        let is_waiting = lost.is_some_and(|index| index <= self.commit);
        let loses_data =
            |member| before.seat(member).holds_data() && !after.seat(member).holds_data();

        if is_waiting && before.members().into_iter().any(loses_data) {
            return Err(ChangeError::MayLoseLastCopy);
        }
        Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant,
        NodeId, Options,
    };

    #[test]
    fn a_report_of_lost_entries_is_forgotten_once_the_state_machine_has_them() {
        let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let boot = Boot::new(BootId(1), 7, hard_state, Configuration::new([NodeId(1)]).unwrap());
        let mut node = Node::boot(Options::default(), boot, Instant(0)).unwrap();
        let now = node.deadline().unwrap_or_default();
        node.step(now, Input::Tick).unwrap();

        let mut was_reported = false;
        while let Some(output) = node.poll() {
            let Output::Persist(write) = output else { continue };
            if let Some(last) = write.entries.last() {
                let before = node.semantic_digest(now);
                node.step(now, Input::EntriesLost(last.index)).unwrap();
                assert_ne!(node.semantic_digest(now), before);
                was_reported = true;
            }
            node.step(now, Input::Persisted(write.ack)).unwrap();
        }

        assert!(was_reported);
        assert!(!node.gaps.is_allocated(), "{:?}", node.gaps);
    }
}
