//! The outcomes of proposals that ended without being applied, until they are reported.

use alloc::vec::Vec;

use crate::{
    base::lazy::Lazy,
    output::{Outcome, Output},
    requests::{proposal::DeferredRefusal, tickets::EndedRange},
    types::Ticket,
};

/// The proposals whose outcome is decided but not yet reported, as ranges of their tickets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcomes {
    ended: Lazy<Vec<(EndedRange, Outcome)>>,
}

impl Outcomes {
    #[inline(always)]
    pub(crate) fn is_empty(&self) -> bool {
        self.ended.is_empty()
    }

    /// Returns a function that records each range passed to it as ended with `outcome`.
    pub(crate) fn record(&mut self, outcome: Outcome) -> impl FnMut(EndedRange) {
        move |range| self.ended.push((range, outcome))
    }

    /// Ends `tickets` as refused, merging consecutive ones into one range.
    pub(crate) fn refuse(&mut self, tickets: &[Ticket], reason: DeferredRefusal) {
        let outcome = Outcome::Refused(reason);
        for ticket in tickets {
            match self.ended.last_mut() {
                Some((range, last_outcome))
                    if *last_outcome == outcome
                        && range.first.0.saturating_add(range.count) == ticket.0 =>
                {
                    range.count = range.count.saturating_add(1);
                }
                _ => self.ended.push((EndedRange { first: *ticket, count: 1 }, outcome)),
            }
        }
    }

    /// Removes the outcomes, and returns the outputs that report them.
    pub(crate) fn take_reports(&mut self) -> impl Iterator<Item = Output> {
        self.ended.drain(..).map(|(EndedRange { first, count }, outcome)| Output::Outcome {
            first,
            count,
            outcome,
        })
    }
}
