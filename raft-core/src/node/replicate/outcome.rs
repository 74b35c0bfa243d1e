//! The outcome of entries that this node appended in a term that it no longer leads.
//!
//! The commit index decides the outcome, however far behind the state machine is. A request ends
//! as unknown only if the committed log decides nothing about its entry. Thesis §6.3.

use crate::{
    base::cached::Cached,
    error::UnknownReason,
    log::committed::CommittedLog,
    node::Node,
    output::Outcome,
    types::{LogIndex, LogPosition},
};

impl Node {
    /// The position of the last committed entry.
    pub(crate) fn committed_position(&self) -> LogPosition {
        CommittedLog::new(&self.log, self.commit).last()
    }

    /// Ends the proposals that the commit of `committed` supersedes.
    #[cold]
    pub(crate) fn end_superseded(&mut self, committed: LogPosition) {
        let log = CommittedLog::ending_at(&self.log, committed);
        self.requests.tickets.end_superseded(
            |term, opening| log.lost_from(term, opening),
            self.requests.ended.record(Outcome::Superseded),
        );
        self.due = Cached::default();
    }

    /// Ends the proposals of lost leaderships that stayed undecided for too long.
    pub(crate) fn expire_proposals(&mut self) {
        if !self.requests.tickets.has_lost_leadership() {
            return;
        }

        let applies_entries =
            self.is_in_service() && !self.own_seat.is_witness() && !self.lacks_data();
        let is_stuck =
            self.watchdog.is_stuck(self.workload(), self.now, self.default_stall_timeout());
        let is_healthy = !self.machine.has_failed() && !is_stuck;
        let will_apply = if applies_entries && is_healthy { self.commit } else { LogIndex::ZERO };
        let renewed =
            self.now.plus(self.options.pending_after_loss().max(self.options.heartbeat_ns));

        let lost = self.requests.ended.record(Outcome::Unknown(UnknownReason::LeadershipLost));
        self.requests.tickets.expire(self.now, will_apply, renewed, lost);
    }
}
