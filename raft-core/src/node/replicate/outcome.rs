//! The outcome of entries that this node appended in a term that it no longer leads.
//!
//! The commit index decides the outcome, however far behind the state machine is. A request ends
//! as unknown only if the committed log decides nothing about its entry. Thesis §6.3.

use crate::{
    base::cached::Cached,
    error::UnknownReason,
    node::Node,
    output::Outcome,
    types::{LogIndex, LogPosition, Term},
};

impl Node {
    /// The position of the last committed entry.
    pub(crate) fn committed_position(&self) -> LogPosition {
        LogPosition::new(self.log.term_at(self.commit).unwrap_or(Term::ZERO), self.commit)
    }

    /// Given that `committed` is committed, returns the index from which the entries that the
    /// leader of `term` appended at `first` and above can never be committed.
    fn lost_from(&self, term: Term, first: LogIndex, committed: LogPosition) -> Option<LogIndex> {
        if committed.term <= term {
            return (committed.term < term && committed.index >= first).then_some(first);
        }

        // Terms never fall along a log, so no entry of `term` can follow one of a later term.
        let base = self.log.base();
        if !self.log.matches(committed) {
            return Some(committed.index);
        }
        if base.term > term {
            return Some(base.index);
        }

        let kept = self.log.last_at_or_below(committed.index, term);
        Some(if kept.term == term { kept.index.next() } else { first })
    }

    /// Whether the committed log rules out that the entry at `position` is ever committed.
    pub(crate) fn is_superseded(&self, position: LogPosition) -> bool {
        let lost = self.lost_from(position.term, position.index, self.committed_position());
        lost.is_some_and(|from| from <= position.index)
    }

    /// Ends the proposals that the commit of `committed` supersedes.
    #[cold]
    pub(crate) fn end_superseded(&mut self, committed: LogPosition) {
        let mut tickets = core::mem::take(&mut self.requests.tickets);
        let mut ended = core::mem::take(&mut self.requests.ended);
        tickets.end_superseded(
            |term, opening| self.lost_from(term, opening, committed),
            |range| ended.push((range, Outcome::Superseded)),
        );

        self.requests.tickets = tickets;
        self.requests.ended = ended;
        self.due = Cached::default();
    }

    /// Ends the proposals of lost leaderships that stayed undecided for too long.
    pub(crate) fn expire_proposals(&mut self) {
        if !self.requests.tickets.has_lost_leadership() {
            return;
        }

        let applies_entries =
            self.is_in_service() && !self.own_seat.is_witness() && !self.lacks_data();
        let is_healthy = self.machine.failed.is_none() && !self.is_stuck();
        let will_apply = if applies_entries && is_healthy { self.commit } else { LogIndex::ZERO };
        let renewed =
            self.now.plus(self.options.pending_after_loss().max(self.options.heartbeat_ns));

        let ended = &mut self.requests.ended;
        self.requests.tickets.expire(self.now, will_apply, renewed, |range| {
            ended.push((range, Outcome::Unknown(UnknownReason::LeadershipLost)));
        });
    }
}
