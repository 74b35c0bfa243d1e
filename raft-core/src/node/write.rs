//! Building of disk writes, and handling of their acknowledgements.

use alloc::boxed::Box;

use crate::{
    error::{HaltReason, Rejected},
    input::Changed,
    node::Node,
    output::{Output, Persist, PersistExtra},
    storage::write_queue::{AckVerdict, IssuedWrite, PersistAck},
    types::{LogIndex, LogPosition, Role},
};

/// The number of new durable entries after which the disk watermark in the hard state is advanced.
/// The cost is negligible, and boot detects any storage that lost more entries than this.
const WATERMARK_STRIDE: u64 = 1_024;

impl Node {
    pub(crate) fn on_persisted(&mut self, ack: PersistAck) -> Result<(), Rejected> {
        let was_vote_durable = self.own_vote_durable();
        let was_newcomer = self.writes.is_newcomer(&self.hard);

        match self.writes.on_persisted(&self.hard, ack) {
            AckVerdict::Foreign => return Err(Rejected::ForeignAck),
            AckVerdict::Duplicate => {}
            AckVerdict::NeverIssued => self.halt(HaltReason::AckNeverIssued),
            AckVerdict::Counted => {
                self.changed(Changed::DURABLE);
                if self.snapshots.incoming().is_some() {
                    self.changed(Changed::SNAPSHOT);
                }
                if self.role() == Role::Candidate && !was_vote_durable && self.own_vote_durable() {
                    self.on_own_vote_durable();
                }
                if was_newcomer && !self.writes.is_newcomer(&self.hard) {
                    // The leader may be waiting to learn that this node can now vote.
                    self.answer.force_match();
                }

                self.settle_candidacy();
                self.advance_commit();
                self.advance_witness();
                self.decide_skips();
            }
        }
        Ok(())
    }

    pub(crate) fn on_persist_failed(&mut self, ack: PersistAck) -> Result<(), Rejected> {
        match self.writes.was_issued(ack) {
            None => return Err(Rejected::ForeignAck),
            Some(true) => self.halt(HaltReason::PersistFailed),
            Some(false) => self.halt(HaltReason::AckNeverIssued),
        }
        Ok(())
    }

    /// Emits one write with all unwritten changes, unless `persist_inflight_max` writes are
    /// pending.
    pub(crate) fn make_persist(&mut self) {
        let last = self.log.last_index();
        if self.writes.open() >= u64::from(self.options.persist_inflight_max) {
            return;
        }

        let (ack, extra, from) = self.issue_all(last);
        let entries =
            self.log.tail().slice(from.next(), last, u64::MAX, u64::MAX).unwrap_or_default();
        assert_eq!(
            entries.len(),
            last.since(from),
            "entries that are not yet durable are kept in memory"
        );
        self.outbox.emit(|| Output::Persist(Persist { ack, entries, extra }));
    }

    /// Registers a write of all changes up to index `last`. Returns its acknowledgement token, its
    /// non-entry parts, and the index after which its entries start.
    fn issue_all(&mut self, last: LogIndex) -> (PersistAck, Option<Box<PersistExtra>>, LogIndex) {
        let watermark = self.watermark();
        let IssuedWrite { ack, changes_hard_state, truncate_from, after } =
            self.writes.issue(&self.hard, last);

        let with_hard_state =
            changes_hard_state || self.watermark_is_due() || self.is_log_summary_outdated();
        if with_hard_state {
            if !self.quarantined {
                self.hard.record().mark = watermark;
            }
            self.update_log_summary();
        }

        let snapshot = self.snapshots.begin_publishing();
        let hard_state = with_hard_state.then(|| (*self.hard).clone());
        let extra = (with_hard_state || truncate_from.is_some() || snapshot.is_some())
            .then(|| Box::new(PersistExtra { hard_state, truncate_from, snapshot }));
        (ack, extra, after)
    }

    /// Updates the hard state's commit position, log growth, and positions of configuration,
    /// settings and skip entries. Everything that they refer to is durable once the write that
    /// carries them is.
    fn update_log_summary(&mut self) {
        if let Some(term) = self.log.term_at(self.commit) {
            self.hard.record().committed = LogPosition::new(term, self.commit);
        }

        let record = self.hard.record();
        self.markers.record_in(record, self.snapshots.newest_index());
        record.grown_bytes = self.snapshots.grown_bytes();
    }

    /// Returns whether the hard state's summary of the log is outdated and must be included in the
    /// next write.
    pub(crate) fn is_log_summary_outdated(&self) -> bool {
        !self.markers.are_recorded_in(&self.hard) || self.has_grown_unwritten()
    }

    /// Returns the disk watermark to record: a log position that is known to be durable.
    fn watermark(&self) -> LogPosition {
        let durable = self.writes.durable();
        let old = self.hard.mark;
        match self.log.term_at(durable) {
            Some(term) => LogPosition::new(term, durable),
            // A pending snapshot is about to replace the whole durable log.
            None if old.index > durable => LogPosition::ZERO,
            None => old,
        }
    }

    /// Returns whether the disk watermark must be lowered after a truncation, or has fallen far
    /// enough behind to be advanced.
    pub(crate) fn watermark_is_due(&self) -> bool {
        let durable = self.writes.durable();
        let old = self.hard.mark.index;
        if durable >= old && durable.since(old) < WATERMARK_STRIDE {
            return false;
        }

        let new = self.watermark().index;
        new < old || new.since(old) >= WATERMARK_STRIDE
    }
}
