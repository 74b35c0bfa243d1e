//! Proposal tickets, which ensure that every accepted proposal ends exactly once (thesis §6.3).
//!
//! Within one term as leader, a ticket is the log index plus a constant, so pending proposals are
//! tracked as a few ranges. A proposal succeeds when its entry is emitted for applying, and is
//! superseded once the committed log rules that entry out. Truncation does not end a proposal,
//! because another voter may still have the entry and become leader.

use alloc::collections::VecDeque;

use crate::{
    base::digest::digest_fields,
    types::{Instant, LogIndex, Term, Ticket},
};

/// The proposals that this node accepted during one term as leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    term: Term,
    /// The index of the leader's first entry in its term, which is not a caller's proposal.
    opening: LogIndex,
    /// The ticket that corresponds to the leader's first entry. Later entries have
    /// consecutive tickets.
    base: Ticket,
    /// The last index appended in this term that is not known to be superseded.
    last: LogIndex,
    /// The index up to which all proposals have ended.
    ended: LogIndex,
    /// The indexes above `ended` of the internal entries, which the node appended for itself rather
    /// than for a caller, in ascending order.
    core: VecDeque<LogIndex>,
    /// When the remaining proposals end with an unknown outcome. `None` while the node is still
    /// leader.
    expires: Option<Instant>,
}

impl Leadership {
    const fn ticket(&self, index: LogIndex) -> Ticket {
        Ticket(self.base.0.saturating_add(index.since(self.opening)))
    }

    #[inline]
    fn pending_count(&self) -> u64 {
        let entries = self.last.since(self.ended);
        entries.saturating_sub(self.core.len() as u64)
    }

    /// Marks all proposals up to index `upto` as ended, without reporting them.
    fn mark_ended(&mut self, upto: LogIndex) {
        self.ended = self.ended.max(upto);
        while self.core.front().is_some_and(|index| *index <= self.ended) {
            self.core.pop_front();
        }
    }

    /// Ends the pending proposals up to index `upto`, and reports each range between internal
    /// entries.
    fn end_through(&mut self, upto: LogIndex, mut report: impl FnMut(EndedRange)) {
        let upto = upto.min(self.last);
        while self.ended < upto {
            let first = self.ended.next();
            let internal = self.core.front().copied().filter(|index| *index <= upto);
            let last = internal.map_or(upto, LogIndex::prev);

            if last >= first {
                let count = last.since(self.ended);
                report(EndedRange { first: self.ticket(first), count });
            }
            self.mark_ended(internal.unwrap_or(upto));
        }
    }

    /// Ends and reports the pending proposals at or above index `from`. Earlier ones stay pending.
    fn end_from(&mut self, from: LogIndex, report: impl FnMut(EndedRange)) {
        let last_kept = from.prev().max(self.ended);
        if last_kept >= self.last {
            return;
        }

        let internal_kept = self.core.partition_point(|index| *index <= last_kept);
        let internal_suffix = self.core.split_off(internal_kept);
        let mut suffix = Self { ended: last_kept, core: internal_suffix, ..*self };
        suffix.end_all(report);
        self.last = last_kept;
    }

    /// Ends and reports all pending proposals.
    fn end_all(&mut self, report: impl FnMut(EndedRange)) {
        self.end_through(LogIndex(u64::MAX), report);
    }
}

/// A range of proposals with consecutive tickets that ended with the same outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EndedRange {
    pub(crate) first: Ticket,
    pub(crate) count: u64,
}

/// The terms as leader that may still have pending proposals, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tickets {
    leaderships: VecDeque<Leadership>,
    /// The number of tickets used so far, including those of internal entries.
    minted: u64,
}

/// The maximum number of tracked terms. Beyond it, the oldest term's proposals end with an unknown
/// outcome.
const LEADERSHIPS_MAX: usize = 16;

impl Tickets {
    /// Starts tracking a new term as leader, whose first entry is at `opening`. Calls `report` for
    /// any proposals that are evicted to make room.
    pub(crate) fn begin_leadership(
        &mut self,
        term: Term,
        opening: LogIndex,
        report: impl FnMut(EndedRange),
    ) {
        self.evict_oldest_if_full(report);

        self.minted = self.minted.saturating_add(1);
        self.leaderships.push_back(Leadership {
            term,
            opening,
            base: Ticket(self.minted),
            last: opening,
            ended: opening,
            core: VecDeque::new(),
            expires: None,
        });
    }

    fn evict_oldest_if_full(&mut self, report: impl FnMut(EndedRange)) {
        if self.leaderships.len() >= LEADERSHIPS_MAX
            && let Some(mut oldest) = self.leaderships.pop_front()
        {
            oldest.end_all(report);
        }
    }

    /// Returns whether no term is tracked.
    pub(crate) fn is_empty(&self) -> bool {
        self.leaderships.is_empty()
    }

    /// Issues the ticket for the entry that the current leader appended at `index`.
    pub(crate) fn mint(&mut self, index: LogIndex) -> Ticket {
        self.minted = self.minted.saturating_add(1);
        let Some(leadership) = self.leaderships.back_mut() else { return Ticket(self.minted) };

        leadership.last = index;
        let ticket = leadership.ticket(index);
        debug_assert_eq!(ticket.0, self.minted, "tickets are issued in the order of log indexes");
        ticket
    }

    /// Records an internal entry at `index`. It uses up a ticket, to keep tickets and log
    /// indexes aligned, but no caller receives that ticket.
    pub(crate) fn mint_internal(&mut self, index: LogIndex) {
        self.mint(index);
        if let Some(leadership) = self.leaderships.back_mut() {
            leadership.core.push_back(index);
        }
    }

    /// Records the loss of leadership. The pending proposals may stay pending until `expires`.
    pub(crate) fn lose_leadership(&mut self, expires: Instant) {
        if let Some(leadership) =
            self.leaderships.back_mut().filter(|leadership| leadership.expires.is_none())
        {
            leadership.expires = Some(expires);
        }
    }

    /// Returns the first index at or above `from` at which this node, as leader of `term`, appended
    /// an internal entry.
    pub(crate) fn next_internal(&self, term: Term, from: LogIndex) -> Option<LogIndex> {
        let leadership = self.leaderships.iter().find(|leadership| leadership.term == term)?;
        if leadership.opening >= from {
            return Some(leadership.opening);
        }
        leadership.core.iter().copied().find(|index| *index >= from)
    }

    /// Ends the proposals of `term` from `index` to `last` as applied, and returns the ticket for
    /// `index`. Returns `None` if this node did not append those entries in a tracked term.
    pub(crate) fn end_applied(
        &mut self,
        term: Term,
        index: LogIndex,
        last: LogIndex,
    ) -> Option<Ticket> {
        let leadership = self.leaderships.iter_mut().find(|leadership| leadership.term == term)?;
        if index < leadership.opening || last > leadership.last {
            return None;
        }

        leadership.mark_ended(last);
        Some(leadership.ticket(index))
    }

    /// Fast-path variant for the case that only the current `term` is tracked and `index..=last`
    /// contains only proposals. Ends them as applied and returns the first ticket. In any other
    /// case, changes nothing and returns `None`.
    #[inline(always)]
    pub(crate) fn end_applied_in_only_term(
        &mut self,
        term: Term,
        index: LogIndex,
        last: LogIndex,
    ) -> Option<Ticket> {
        let is_only_term = self.leaderships.len() == 1;
        let leadership = self.leaderships.front_mut().filter(|leadership| {
            is_only_term
                && leadership.term == term
                && leadership.expires.is_none()
                && leadership.core.is_empty()
                && index > leadership.opening
                && last <= leadership.last
        })?;

        leadership.ended = leadership.ended.max(last);
        Some(leadership.ticket(index))
    }

    /// Ends the proposals that can no longer be committed. Given the term of a leadership and the
    /// index of its first entry, `lost_from` returns the index from which that holds, if any.
    pub(crate) fn end_superseded(
        &mut self,
        lost_from: impl Fn(Term, LogIndex) -> Option<LogIndex>,
        mut report: impl FnMut(EndedRange),
    ) {
        for leadership in &mut self.leaderships {
            if let Some(from) = lost_from(leadership.term, leadership.opening) {
                leadership.end_from(from, &mut report);
            }
        }
        self.drop_finished();
    }

    /// Ends all proposals up to index `last` whose outcome this node can no longer observe, for
    /// example because a snapshot covers them.
    pub(crate) fn end_covered(&mut self, last: LogIndex, mut report: impl FnMut(EndedRange)) {
        for leadership in &mut self.leaderships {
            leadership.end_through(last, &mut report);
        }
        self.drop_finished();
    }

    /// Ends the proposals of lost leaderships whose timeout has passed. A leadership with pending
    /// proposals at or below `will_apply` gets the new timeout `renewed` instead: those proposals
    /// are committed, and their `Apply` will report success.
    pub(crate) fn expire(
        &mut self,
        now: Instant,
        will_apply: LogIndex,
        renewed: Instant,
        mut report: impl FnMut(EndedRange),
    ) {
        for leadership in &mut self.leaderships {
            if leadership.expires.is_none_or(|at| now < at) {
                continue;
            }
            if leadership.ended < will_apply {
                leadership.expires = Some(renewed);
            } else {
                leadership.end_all(&mut report);
            }
        }
        self.drop_finished();
    }

    /// Ends all pending proposals.
    pub(crate) fn end_all(&mut self, mut report: impl FnMut(EndedRange)) {
        for mut leadership in self.leaderships.drain(..) {
            leadership.end_all(&mut report);
        }
    }

    /// Whether proposals of a lost leadership may be pending.
    #[inline(always)]
    pub(crate) fn has_lost_leadership(&self) -> bool {
        self.leaderships.front().is_some_and(|leadership| leadership.expires.is_some())
    }

    /// Returns the earliest time at which pending proposals expire.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.leaderships.iter().filter_map(|leadership| leadership.expires).min()
    }

    /// Returns the number of pending proposals.
    pub(crate) fn pending_count(&self) -> u64 {
        // Almost always, only the current term is tracked.
        let newest = self.leaderships.back().map_or(0, Leadership::pending_count);
        if self.leaderships.len() <= 1 {
            return newest;
        }
        self.leaderships
            .iter()
            .rev()
            .skip(1)
            .fold(newest, |sum, leadership| sum.saturating_add(leadership.pending_count()))
    }

    /// Returns whether proposals of `term` may still be pending.
    pub(crate) fn tracks(&self, term: Term) -> bool {
        self.leaderships.iter().any(|leadership| leadership.term == term)
    }

    /// Drops the lost leaderships that have no pending proposal left.
    pub(crate) fn drop_finished(&mut self) {
        self.leaderships.retain(|leadership| {
            leadership.expires.is_none() || leadership.ended < leadership.last
        });
    }
}

digest_fields!(Tickets { leaderships, minted });
digest_fields!(Leadership { term, opening, base: whole, last, ended, core, expires });

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn three_in_term_two() -> Tickets {
        let mut tickets = Tickets::default();
        tickets.begin_leadership(Term(2), LogIndex(5), |_| ());
        for index in 6..=8 {
            assert_eq!(tickets.mint(LogIndex(index)), Ticket(index - 4));
        }
        tickets
    }

    #[test]
    fn applied_entries_name_their_tickets_once() {
        let mut tickets = three_in_term_two();
        assert_eq!(tickets.pending_count(), 3);
        assert_eq!(tickets.end_applied(Term(2), LogIndex(5), LogIndex(7)), Some(Ticket(1)));
        assert_eq!(tickets.end_applied(Term(1), LogIndex(4), LogIndex(4)), None);
        assert_eq!(tickets.pending_count(), 1);
    }

    #[test]
    fn another_term_at_the_index_supersedes() {
        let mut tickets = three_in_term_two();
        tickets.lose_leadership(Instant(100));

        let mut ended = Vec::new();
        tickets.end_superseded(|_, _| Some(LogIndex(7)), |range| ended.push(range));
        assert_eq!(ended, [EndedRange { first: Ticket(3), count: 2 }]);

        ended.clear();
        tickets.end_superseded(|_, opening| Some(opening), |range| ended.push(range));
        assert_eq!(ended, [EndedRange { first: Ticket(2), count: 1 }]);
        assert_eq!(tickets.pending_count(), 0);
        assert_eq!(tickets.deadline(), None);
    }

    #[test]
    fn a_later_term_does_not_complete_the_proposals_of_an_earlier_one() {
        let mut tickets = three_in_term_two();
        tickets.lose_leadership(Instant(100));
        tickets.begin_leadership(Term(4), LogIndex(6), |_| ());
        let other = tickets.mint(LogIndex(7));
        assert_eq!(other, Ticket(6));

        let mut ended = Vec::new();
        tickets.end_superseded(
            |term, _| (term < Term(4)).then_some(LogIndex(6)),
            |range| ended.push(range),
        );
        assert_eq!(ended, [EndedRange { first: Ticket(2), count: 3 }]);
        assert_eq!(tickets.end_applied(Term(4), LogIndex(6), LogIndex(7)), Some(Ticket(5)));
    }

    #[test]
    fn a_timeout_ends_the_remaining_proposals() {
        let mut tickets = three_in_term_two();
        tickets.lose_leadership(Instant(100));

        let mut ended = Vec::new();
        tickets.expire(Instant(99), LogIndex(5), Instant(199), |range| ended.push(range));
        tickets.expire(Instant(100), LogIndex(6), Instant(200), |range| ended.push(range));
        assert_eq!(ended.len(), 0);
        assert_eq!(tickets.deadline(), Some(Instant(200)), "entry 6 will still be applied");

        tickets.expire(Instant(200), LogIndex(5), Instant(300), |range| ended.push(range));
        assert_eq!(ended, [EndedRange { first: Ticket(2), count: 3 }]);
    }

    #[test]
    fn a_halt_ends_the_remaining_proposals() {
        let mut tickets = three_in_term_two();

        let mut ended = Vec::new();
        tickets.end_all(|range| ended.push(range));
        assert_eq!(ended, [EndedRange { first: Ticket(2), count: 3 }]);
        assert_eq!(tickets.pending_count(), 0);
    }

    #[test]
    fn internal_entries_have_no_outcome() {
        let mut tickets = three_in_term_two();
        tickets.mint_internal(LogIndex(9));
        assert_eq!(tickets.mint(LogIndex(10)), Ticket(6));
        assert_eq!(tickets.pending_count(), 4);
        assert_eq!(tickets.next_internal(Term(2), LogIndex(5)), Some(LogIndex(5)));
        assert_eq!(tickets.next_internal(Term(2), LogIndex(6)), Some(LogIndex(9)));
        assert_eq!(tickets.next_internal(Term(2), LogIndex(10)), None);
        assert_eq!(tickets.next_internal(Term(3), LogIndex(1)), None);

        tickets.lose_leadership(Instant(100));
        let mut ended = Vec::new();
        tickets.end_superseded(|_, _| Some(LogIndex(8)), |range| ended.push(range));
        let alone = |ticket| EndedRange { first: Ticket(ticket), count: 1 };
        assert_eq!(ended, [alone(4), alone(6)]);
        assert_eq!(tickets.pending_count(), 2);
    }

    #[test]
    fn a_term_with_only_internal_entries_reports_no_range() {
        let mut tickets = Tickets::default();
        tickets.begin_leadership(Term(2), LogIndex(5), |_| ());
        tickets.mint_internal(LogIndex(6));
        tickets.end_all(|range| panic!("{range:?}"));
    }

    #[test]
    fn a_lost_leadership_keeps_its_first_deadline() {
        let mut tickets = three_in_term_two();
        tickets.lose_leadership(Instant(100));
        tickets.lose_leadership(Instant(900));
        assert_eq!(tickets.deadline(), Some(Instant(100)));
    }
}
