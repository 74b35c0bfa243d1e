//! Writing: what is handed out to the disk, and what follows when it is there.

use alloc::boxed::Box;

use crate::{
    error::{HaltReason, Rejected},
    input::Changed,
    node::Node,
    output::{Output, Persist, PersistExtra},
    storage::write_queue::{AckVerdict, PersistAck},
    types::{LogIndex, LogPosition, Role},
};

/// After so many more durable entries the watermark is written anew: rarely enough to cost nothing,
/// often enough to notice a store that lost more than this many entries.
const WATERMARK_STRIDE: u64 = 1_024;

impl Node {
    pub(crate) fn on_persisted(&mut self, ack: PersistAck) -> Result<(), Rejected> {
        let (voted, mute) = (self.own_vote_durable(), self.writes.is_newcomer(&self.hard));
        match self.writes.on_persisted(&self.hard, ack) {
            AckVerdict::Foreign => return Err(Rejected::ForeignAck),
            AckVerdict::Duplicate => {}
            AckVerdict::NeverIssued => self.halt(HaltReason::AckNeverIssued),
            AckVerdict::Counted => {
                self.changed(Changed::DURABLE);
                if self.snapshots.incoming().is_some() {
                    self.changed(Changed::SNAPSHOT);
                }
                if self.role() == Role::Candidate && !voted && self.own_vote_durable() {
                    self.own_vote_written();
                }
                if mute && !self.writes.is_newcomer(&self.hard) {
                    // Its leader may have waited for nothing else.
                    self.report_match();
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
        match self.writes.knows(ack) {
            None => return Err(Rejected::ForeignAck),
            Some(true) => self.halt(HaltReason::PersistFailed),
            Some(false) => self.halt(HaltReason::AckNeverIssued),
        }
        Ok(())
    }

    /// One write with all that is not yet handed out, if the window has room.
    pub(crate) fn make_persist(&mut self) {
        let last = self.log.last_index();
        if self.writes.open() >= u64::from(self.options.persist_inflight_max) {
            return;
        }
        let (ack, extra, from) = self.issue_all(last);
        let entries =
            self.log.tail().slice(from.next(), last, u64::MAX, u64::MAX).unwrap_or_default();
        assert_eq!(entries.len(), last.since(from), "what is not durable is in the tail");
        self.outbox.emit(|| Output::Persist(Persist { ack, entries, extra }));
    }

    /// Issues a write: its acknowledgement, what it carries beside entries, and after which index
    /// these begin.
    fn issue_all(&mut self, last: LogIndex) -> (PersistAck, Option<Box<PersistExtra>>, LogIndex) {
        let watermark = self.watermark();
        let (ack, changed, truncate_from, from) = self.writes.issue(&self.hard, last);
        let with_hard = changed || self.watermark_is_due() || self.is_record_behind();
        if with_hard {
            if !self.quarantined {
                self.hard.record().mark = watermark;
            }
            self.renew_record();
        }
        let snapshot = self.take_pending_publication();
        let hard_state = with_hard.then(|| (*self.hard).clone());
        let extra = (with_hard || truncate_from.is_some() || snapshot.is_some())
            .then(|| Box::new(PersistExtra { hard_state, truncate_from, snapshot }));
        (ack, extra, from)
    }

    /// What the hard state says of the log beside the watermark. All of it is on disk with the
    /// write that carries it.
    fn renew_record(&mut self) {
        if let Some(term) = self.log.term_at(self.commit) {
            self.hard.record().committed = LogPosition::new(term, self.commit);
        }
        let (newest, covered) = (self.markers.newest, self.snapshots.newest_index());
        let record = self.hard.record();
        record.marker = newest;
        record.markers.clear();
        if let Some(places) = self.markers.places.made() {
            places.cover(covered);
            record.markers.set(places.before(newest.index));
            self.markers.places.tidy();
        }
        record.grown_bytes = self.snapshots.grown_bytes();
    }

    /// Whether a restart would not know what was decided: then a write is due.
    pub(crate) fn is_decision_unwritten(&self) -> bool {
        self.markers.decided > self.hard.committed.index
    }

    /// Whether the next write is to bring the hard state up to what it says of the log.
    pub(crate) fn is_record_behind(&self) -> bool {
        self.is_decision_unwritten()
            || self.markers.newest != self.hard.marker
            || self.has_grown_unwritten()
    }

    /// A position that is known to be on disk, for the hard state.
    fn watermark(&self) -> LogPosition {
        let (durable, old) = (self.writes.durable(), self.hard.mark);
        match self.log.term_at(durable) {
            Some(term) => LogPosition::new(term, durable),
            // A snapshot is on its way to take the place of all that is durable.
            None if old.index > durable => LogPosition::ZERO,
            None => old,
        }
    }

    /// Whether the watermark on disk must be lowered with a cut, or is worth raising.
    pub(crate) fn watermark_is_due(&self) -> bool {
        let (durable, old) = (self.writes.durable(), self.hard.mark.index);
        if durable >= old && durable.since(old) < WATERMARK_STRIDE {
            return false;
        }
        let fresh = self.watermark().index;
        fresh < old || fresh.since(old) >= WATERMARK_STRIDE
    }
}
