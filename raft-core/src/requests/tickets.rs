//! Tickets: every accepted proposal ends exactly once.
//!
//! A leader appends one entry after another, so within one leadership a ticket is an index plus a
//! constant, and what happened to a thousand proposals is a handful of ranges. A range ends when
//! commit decides its indexes: the same term means applied, another term means superseded.
//! Truncation decides nothing, since another voter may hold the entry and still win. Thesis §6.3.

use alloc::collections::VecDeque;

use crate::types::{Instant, LogIndex, Term, Ticket};

/// The proposals of one leadership at this node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Leadership {
    term: Term,
    /// Index of the opening no-op; its ticket is held by nobody.
    opening: LogIndex,
    /// Ticket of the opening no-op.
    base: Ticket,
    /// Last index appended in the leadership.
    last: LogIndex,
    /// Everything up to here has ended.
    ended: LogIndex,
    /// Entries of the core's own among those that have not ended: nobody holds their tickets.
    /// Ascending.
    core: VecDeque<LogIndex>,
    /// When the leadership was lost, plus the patience: then what is open ends as unknown.
    expires: Option<Instant>,
}

impl Leadership {
    const fn ticket(&self, index: LogIndex) -> Ticket {
        Ticket(self.base.0.saturating_add(index.since(self.opening)))
    }

    /// Everything up to `upto` has ended.
    fn end_upto(&mut self, upto: LogIndex) {
        self.ended = self.ended.max(upto);
        while self.core.front().is_some_and(|index| *index <= self.ended) {
            self.core.pop_front();
        }
    }
}

/// A range of proposals that ended together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct EndedRange {
    pub(crate) first: Ticket,
    pub(crate) count: u64,
}

/// All open leaderships of this boot, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Tickets {
    #[cfg_attr(feature = "serde", serde(rename = "reigns"))]
    leaderships: VecDeque<Leadership>,
    minted: u64,
}

/// Lost leaderships kept open at once; one more ends the oldest as unknown.
const LEADERSHIPS_MAX: usize = 16;

impl Tickets {
    /// A leadership begins with its no-op at `opening`. Tells what ended to make room.
    pub(crate) fn open(&mut self, term: Term, opening: LogIndex, ended: impl FnMut(EndedRange)) {
        self.minted = self.minted.saturating_add(1);
        if self.leaderships.len() >= LEADERSHIPS_MAX
            && let Some(mut oldest) = self.leaderships.pop_front()
        {
            end(&mut oldest, LogIndex(u64::MAX), ended);
        }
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

    /// Whether no leadership is open.
    pub(crate) fn are_none(&self) -> bool {
        self.leaderships.is_empty()
    }

    /// The current leadership appended `index`.
    pub(crate) fn mint(&mut self, index: LogIndex) -> Ticket {
        self.minted = self.minted.saturating_add(1);
        match self.leaderships.back_mut() {
            Some(leadership) => {
                leadership.last = index;
                let ticket = leadership.ticket(index);
                debug_assert_eq!(ticket.0, self.minted, "tickets and indexes run in step");
                ticket
            }
            None => Ticket(self.minted),
        }
    }

    /// The current leadership appended an entry of the core's own at `index`. It takes its place in
    /// the count, and nobody is told its ticket.
    pub(crate) fn mint_for_core(&mut self, index: LogIndex) {
        self.mint(index);
        if let Some(leadership) = self.leaderships.back_mut() {
            leadership.core.push_back(index);
        }
    }

    /// The current leadership is over; what is open may stay so until `expires`.
    pub(crate) fn close(&mut self, expires: Instant) {
        if let Some(leadership) =
            self.leaderships.back_mut().filter(|leadership| leadership.expires.is_none())
        {
            leadership.expires = Some(expires);
        }
    }

    /// The first index at or above `from` that an open leadership of `term` appended for itself:
    /// its opening no-op or another entry of the core's own.
    pub(crate) fn next_of_core(&self, term: Term, from: LogIndex) -> Option<LogIndex> {
        let leadership = self.leaderships.iter().find(|leadership| leadership.term == term)?;
        if leadership.opening >= from {
            return Some(leadership.opening);
        }
        leadership.core.iter().copied().find(|index| *index >= from)
    }

    /// The ticket of the entry at (`term`, `index`) if it was appended by a leadership that is
    /// still open, and marks everything up to `last` as ended.
    pub(crate) fn applied(
        &mut self,
        term: Term,
        index: LogIndex,
        last: LogIndex,
    ) -> Option<Ticket> {
        let leadership = self.leaderships.iter_mut().find(|leadership| leadership.term == term)?;
        if index < leadership.opening || last > leadership.last {
            return None;
        }
        leadership.end_upto(last);
        Some(leadership.ticket(index))
    }

    /// The same where one leadership is open, of `term`, and all from `index` to `last` was
    /// proposed in it. `None`: nothing changed.
    #[inline(always)]
    pub(crate) fn applied_alone(
        &mut self,
        term: Term,
        index: LogIndex,
        last: LogIndex,
    ) -> Option<Ticket> {
        let alone = self.leaderships.len() == 1;
        let leadership = self.leaderships.front_mut().filter(|leadership| {
            alone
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
    pub(crate) fn superseded(
        &mut self,
        lost_from: impl Fn(Term, LogIndex) -> Option<LogIndex>,
        mut ended: impl FnMut(EndedRange),
    ) {
        for leadership in &mut self.leaderships {
            let Some(from) = lost_from(leadership.term, leadership.opening) else { continue };
            let kept = from.prev().max(leadership.ended);
            if kept < leadership.last {
                let core = leadership
                    .core
                    .split_off(leadership.core.partition_point(|index| *index <= kept));
                let mut lost = Leadership { ended: kept, core, ..*leadership };
                end(&mut lost, leadership.last, &mut ended);
                leadership.last = kept;
            }
        }
        self.forget();
    }

    /// A snapshot took the place of everything up to `last`: how that ended is not known here.
    pub(crate) fn covered(&mut self, last: LogIndex, mut ended: impl FnMut(EndedRange)) {
        for leadership in &mut self.leaderships {
            end(leadership, last, &mut ended);
        }
        self.forget();
    }

    /// Ends the proposals of lost leaderships whose timeout has passed. A leadership with pending
    /// proposals at or below `will_apply` gets the new timeout `renewed` instead: those proposals
    /// are committed, and their `Apply` will report success.
    pub(crate) fn expire(
        &mut self,
        now: Instant,
        (will_apply, renewed): (LogIndex, Instant),
        mut ended: impl FnMut(EndedRange),
    ) {
        for leadership in &mut self.leaderships {
            if leadership.expires.is_none_or(|at| now < at) {
                continue;
            }
            if leadership.ended < will_apply {
                leadership.expires = Some(renewed);
            } else {
                end(leadership, LogIndex(u64::MAX), &mut ended);
            }
        }
        self.forget();
    }

    /// Ends everything that is open.
    pub(crate) fn end_all(&mut self, mut ended: impl FnMut(EndedRange)) {
        for mut leadership in self.leaderships.drain(..) {
            end(&mut leadership, LogIndex(u64::MAX), &mut ended);
        }
    }

    /// Whether proposals of a lost leadership may be pending.
    #[inline(always)]
    pub(crate) fn any_lost(&self) -> bool {
        self.leaderships.front().is_some_and(|leadership| leadership.expires.is_some())
    }

    /// When something expires next.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.leaderships.iter().filter_map(|leadership| leadership.expires).min()
    }

    /// How many proposals are open.
    pub(crate) fn open_count(&self) -> u64 {
        let open = |leadership: &Leadership| {
            let entries = leadership.last.since(leadership.ended);
            entries.saturating_sub(leadership.core.len() as u64)
        };
        // Nearly always there is one leadership, the last.
        let newest = self.leaderships.back().map_or(0, open);
        if self.leaderships.len() <= 1 {
            return newest;
        }
        self.leaderships
            .iter()
            .rev()
            .skip(1)
            .fold(newest, |sum, leadership| sum.saturating_add(open(leadership)))
    }

    /// Whether proposals of that term may still be open.
    pub(crate) fn knows(&self, term: Term) -> bool {
        self.leaderships.iter().any(|leadership| leadership.term == term)
    }

    /// Each open leadership: term, opening, last, ended, when it expires.
    pub(crate) fn fold(
        &self,
        mut leadership: impl FnMut(Term, LogIndex, LogIndex, LogIndex, Option<Instant>),
    ) {
        for r in &self.leaderships {
            leadership(r.term, r.opening, r.last, r.ended, r.expires);
        }
    }

    /// Drops the lost leaderships that have no pending proposal left.
    pub(crate) fn forget(&mut self) {
        self.leaderships.retain(|leadership| {
            leadership.expires.is_none() || leadership.ended < leadership.last
        });
    }
}

/// Ends the open proposals of `leadership` up to `upto`, in ranges between the core's own entries.
fn end(leadership: &mut Leadership, upto: LogIndex, mut ended: impl FnMut(EndedRange)) {
    let upto = upto.min(leadership.last);
    while leadership.ended < upto {
        let next = leadership.ended.next();
        let core = leadership.core.front().copied().filter(|index| *index <= upto);
        let last = core.map_or(upto, LogIndex::prev);
        if last >= next {
            let count = last.since(leadership.ended);
            ended(EndedRange { first: leadership.ticket(next), count });
        }
        leadership.end_upto(core.unwrap_or(upto));
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn three_in_term_two() -> Tickets {
        let mut tickets = Tickets::default();
        tickets.open(Term(2), LogIndex(5), |_| ());
        for index in 6..=8 {
            assert_eq!(tickets.mint(LogIndex(index)), Ticket(index - 4));
        }
        tickets
    }

    #[test]
    fn applied_entries_name_their_tickets_once() {
        let mut tickets = three_in_term_two();
        assert_eq!(tickets.open_count(), 3);
        assert_eq!(tickets.applied(Term(2), LogIndex(5), LogIndex(7)), Some(Ticket(1)));
        assert_eq!(tickets.applied(Term(1), LogIndex(4), LogIndex(4)), None);
        assert_eq!(tickets.open_count(), 1);
    }

    #[test]
    fn another_term_at_the_index_supersedes() {
        let mut tickets = three_in_term_two();
        tickets.close(Instant(100));
        let mut ended = Vec::new();
        tickets.superseded(|_, _| Some(LogIndex(7)), |range| ended.push(range));
        assert_eq!(ended, [EndedRange { first: Ticket(3), count: 2 }]);
        ended.clear();
        tickets.superseded(|_, opening| Some(opening), |range| ended.push(range));
        assert_eq!(ended, [EndedRange { first: Ticket(2), count: 1 }]);
        assert_eq!(tickets.open_count(), 0);
        assert_eq!(tickets.deadline(), None);
    }

    #[test]
    fn a_later_leadership_never_answers_for_an_earlier_one() {
        let mut tickets = three_in_term_two();
        tickets.close(Instant(100));
        tickets.open(Term(4), LogIndex(6), |_| ());
        let other = tickets.mint(LogIndex(7));
        assert_eq!(other, Ticket(6));
        let mut ended = Vec::new();
        tickets.superseded(
            |term, _| (term < Term(4)).then_some(LogIndex(6)),
            |range| ended.push(range),
        );
        assert_eq!(ended, [EndedRange { first: Ticket(2), count: 3 }]);
        assert_eq!(tickets.applied(Term(4), LogIndex(6), LogIndex(7)), Some(Ticket(5)));
    }

    #[test]
    fn patience_and_halt_end_the_rest() {
        let mut tickets = three_in_term_two();
        tickets.close(Instant(100));
        let mut ended = Vec::new();
        tickets.expire(Instant(99), (LogIndex(5), Instant(199)), |range| ended.push(range));
        tickets.expire(Instant(100), (LogIndex(6), Instant(200)), |range| ended.push(range));
        assert_eq!((ended.len(), tickets.deadline()), (0, Some(Instant(200))));
        tickets.expire(Instant(200), (LogIndex(5), Instant(300)), |range| ended.push(range));
        assert_eq!(ended, [EndedRange { first: Ticket(2), count: 3 }]);
        let mut tickets = three_in_term_two();
        ended.clear();
        tickets.end_all(|range| ended.push(range));
        assert_eq!(ended, [EndedRange { first: Ticket(2), count: 3 }]);
        assert_eq!(tickets.open_count(), 0);
    }

    #[test]
    fn entries_of_the_core_belong_to_nobody() {
        let mut tickets = three_in_term_two();
        tickets.mint_for_core(LogIndex(9));
        assert_eq!(tickets.mint(LogIndex(10)), Ticket(6));
        assert_eq!(tickets.open_count(), 4);
        assert_eq!(tickets.next_of_core(Term(2), LogIndex(5)), Some(LogIndex(5)));
        assert_eq!(tickets.next_of_core(Term(2), LogIndex(6)), Some(LogIndex(9)));
        assert_eq!(tickets.next_of_core(Term(2), LogIndex(10)), None);
        assert_eq!(tickets.next_of_core(Term(3), LogIndex(1)), None);
        tickets.close(Instant(100));
        let mut ended = Vec::new();
        tickets.superseded(|_, _| Some(LogIndex(8)), |range| ended.push(range));
        let alone = |ticket| EndedRange { first: Ticket(ticket), count: 1 };
        assert_eq!(ended, [alone(4), alone(6)]);
        assert_eq!(tickets.open_count(), 2);
        // Nothing but an entry of the core's own: no range at all.
        let mut tickets = Tickets::default();
        tickets.open(Term(2), LogIndex(5), |_| ());
        tickets.mint_for_core(LogIndex(6));
        tickets.end_all(|range| panic!("{range:?}"));
    }

    #[test]
    fn a_lost_leadership_keeps_the_patience_it_was_given_first() {
        let mut tickets = three_in_term_two();
        tickets.close(Instant(100));
        tickets.close(Instant(900));
        assert_eq!(tickets.deadline(), Some(Instant(100)));
    }
}
