//! Decides when the batch that a handle's callers are filling is sent.
//!
//! Callers that write again as soon as they have their replies are served fastest as one batch, because
//! each batch needs its own round trip and syncs. The pacer therefore holds the next batch while one is in
//! flight, and then until the answered callers have taken their replies.
//!
//! Any other load would only wait longer. The pacer tells the two apart by counting the writes that arrive
//! while answered callers take their replies, which is a short part of a round trip.

use raft_core::Instant;

use crate::{request::replies::Replies, util::earliest};

/// The longest time for which a batch in flight holds back the next one.
const HOLD_NS: u64 = 2_000_000;
/// The time after which the engine stops waiting for answered callers, and wakes those that still sleep.
const WAKE_NS: u64 = 2_000_000;
/// The fewest answered callers for whom new writes are unlikely to be a coincidence.
const CALLERS_MIN: u64 = 8;

/// The writes that a channel has taken from its handle and not answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    None,
    InFlight,
    /// Some wait for their session, so a further batch could not be sent anyway.
    Backlog,
}

/// The callers that have been answered at about the same time.
#[derive(Clone, Copy)]
struct Round {
    callers: u64,
    /// The number of the handle's writes before the first of these callers was woken.
    writes_before: u64,
    until: Instant,
}

pub(super) struct Pacer<R> {
    round: Option<Round>,
    /// The batches of `round` whose callers have not all taken their replies.
    waking: Vec<Replies<R>>,
    /// Whether at least half of the callers of the latest round seem to have written again.
    do_callers_return: bool,
    taken_at: Instant,
    /// When to take the batch that is being held, if there is one.
    held_until: Option<Instant>,
}

impl<R> Pacer<R> {
    pub(super) const fn new() -> Self {
        Self {
            round: None,
            waking: Vec::new(),
            do_callers_return: false,
            taken_at: Instant(0),
            held_until: None,
        }
    }

    /// Takes the cell of a batch whose first caller has been woken. Until then, the handle had submitted
    /// `writes_before` writes.
    pub(super) fn on_answered(&mut self, now: Instant, replies: Replies<R>, writes_before: u64) {
        let until = now.plus(WAKE_NS);
        let round = self.round.get_or_insert(Round { callers: 0, writes_before, until });
        round.callers += replies.calls() as u64;

        // A lone caller needs neither a timer nor another turn of the engine.
        if replies.calls() > 1 {
            self.waking.push(replies);
        }
    }

    /// Ends the round if its callers have their replies. The handle has submitted `writes` writes so far.
    pub(super) fn advance(&mut self, now: Instant, writes: u64) {
        let Some(Round { callers, writes_before, until }) = self.round else { return };
        self.waking.retain(|replies| now < until && replies.has_callers());
        if self.waking.is_empty() {
            self.round = None;
            self.do_callers_return =
                callers >= CALLERS_MIN && 2 * (writes - writes_before) >= callers;
        }
    }

    /// Returns the time until which a batch that is not full should wait for more writes, if it should.
    pub(super) fn hold_until(&self, now: Instant, load: Load) -> Option<Instant> {
        match (load, self.round, self.do_callers_return) {
            (_, Some(round), true) => Some(round.until),
            (Load::Backlog, ..) | (Load::InFlight, _, true) => {
                Some(self.taken_at.plus(HOLD_NS)).filter(|until| now < *until)
            }
            _ => None,
        }
    }

    /// Records that the channel has taken batches from its handle.
    pub(super) const fn on_taken(&mut self, now: Instant) {
        self.taken_at = now;
    }

    /// Records until when the channel has left a batch with its handle, if it has.
    pub(super) const fn set_held_until(&mut self, until: Option<Instant>) {
        self.held_until = until;
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.round.map(|round| round.until), self.held_until])
    }
}

#[cfg(test)]
mod tests {
    use std::{iter, sync::Arc};

    use super::*;
    use crate::request::{mailbox::Doorbell, replies::Place};

    const START: Instant = Instant(0);

    /// Answers a batch, and returns its calls and the bell that rings when they have all ended.
    fn answer(pacer: &mut Pacer<()>, callers: usize) -> (Vec<Place<()>>, Arc<Doorbell>) {
        let doorbell = Arc::new(Doorbell::default());
        let mut replies = Replies::new();
        let calls = iter::repeat_with(|| replies.add_call()).take(callers).collect();

        replies.complete_last(iter::empty(), &doorbell);
        pacer.on_answered(START, replies, 0);
        pacer.advance(START, 0);
        (calls, doorbell)
    }

    /// Returns a pacer that has seen `writes` new writes while `callers` callers took their replies.
    fn after_round(callers: usize, writes: u64) -> Pacer<()> {
        let mut pacer = Pacer::new();
        drop(answer(&mut pacer, callers));
        pacer.advance(START, writes);
        pacer
    }

    #[test]
    fn a_batch_in_flight_holds_the_next_only_if_many_callers_have_returned() {
        for (callers, writes, is_held) in
            [(64, 63, true), (64, 6, false), (2, 2, false), (1, 1, false)]
        {
            let pacer = after_round(callers, writes);
            assert_eq!(
                pacer.hold_until(START, Load::InFlight).is_some(),
                is_held,
                "{callers}, {writes}"
            );
            assert_eq!(pacer.hold_until(START.plus(HOLD_NS), Load::InFlight), None);
            assert_eq!(pacer.hold_until(START, Load::None), None);
        }
    }

    #[test]
    fn the_next_batch_waits_until_the_last_caller_has_its_reply() {
        let mut pacer = after_round(64, 64);
        let (mut calls, doorbell) = answer(&mut pacer, 64);

        calls.truncate(1);
        pacer.advance(START, 63);
        assert!(pacer.hold_until(START, Load::None).is_some() && !doorbell.take());

        calls.clear();
        assert!(doorbell.take());
        pacer.advance(START, 63);
        assert_eq!(pacer.hold_until(START, Load::None), None);
    }

    #[test]
    fn a_caller_that_is_never_polled_holds_the_next_batch_only_briefly() {
        let mut pacer = after_round(64, 64);
        let _calls = answer(&mut pacer, 64);

        let deadline = pacer.deadline().unwrap();
        pacer.advance(deadline, 0);
        assert_eq!(deadline, START.plus(WAKE_NS));
        assert_eq!((pacer.hold_until(deadline, Load::InFlight), pacer.deadline()), (None, None));
    }
}
