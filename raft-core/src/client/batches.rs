//! Collects the responses to the commands of the batches that a leader has proposed.
//!
//! The commands of a batch have consecutive tickets, so a batch is tracked as one range. Its answer has
//! the responses up to the first command that was not applied here.

use alloc::{collections::VecDeque, vec::Vec};

use super::answer::Answer;
use crate::{
    Ticket,
    rsm::{ProposedBatch, Response},
};

struct Pending<C, R> {
    caller: C,
    /// The commands that may still get a response.
    proposed: ProposedBatch,
    responses: Vec<Response<R>>,
}

impl<C, R> Pending<C, R> {
    /// Returns the ticket after the last one.
    const fn end(&self) -> u64 {
        self.proposed.first.0.saturating_add(self.proposed.count)
    }

    const fn is_complete(&self) -> bool {
        self.responses.len() as u64 >= self.proposed.count
    }

    /// Returns the answer for the caller. `rejection` applies if no command has had an effect.
    fn finish<A>(self, rejection: impl FnOnce() -> Answer<R, A>) -> (C, Answer<R, A>) {
        let Self { caller, proposed: ProposedBatch { window, is_rest_unknown, .. }, responses } =
            self;
        let answer = if !responses.is_empty() {
            Answer::Batch { responses, window, is_rest_unknown }
        } else if is_rest_unknown {
            Answer::Unknown
        } else {
            rejection()
        };
        (caller, answer)
    }

    /// Gives up the commands that have no response yet.
    fn abandon<A>(mut self) -> (C, Answer<R, A>) {
        self.proposed.is_rest_unknown = true;
        self.finish(|| Answer::Unknown)
    }
}

/// The pending batches, in the order of their tickets. `C` identifies a caller, and `R` is a reply.
pub(super) struct Batches<C, R>(VecDeque<Pending<C, R>>);

impl<C, R> Batches<C, R> {
    pub(super) const fn new() -> Self {
        Self(VecDeque::new())
    }

    pub(super) fn push(&mut self, caller: C, proposed: ProposedBatch) {
        let responses = Vec::with_capacity(proposed.count.try_into().unwrap_or_default());
        self.0.push_back(Pending { caller, proposed, responses });
    }

    /// Records the response for `ticket`, and adds an answer to `answers` if that completes a batch.
    /// Returns the response if `ticket` belongs to no batch.
    #[inline]
    pub(super) fn on_written<A>(
        &mut self,
        ticket: Ticket,
        response: Response<R>,
        answers: &mut VecDeque<(C, Answer<R, A>)>,
    ) -> Option<Response<R>> {
        let found = self.0.iter_mut().enumerate().find(|(_, batch)| ticket.0 < batch.end());
        let Some((at, batch)) = found else { return Some(response) };
        let Some(offset) = ticket.0.checked_sub(batch.proposed.first.0) else {
            return Some(response);
        };

        if offset != batch.responses.len() as u64 {
            answers.extend(self.0.remove(at).map(Pending::abandon));
            return None;
        }
        batch.responses.push(response);
        if batch.is_complete() {
            answers.extend(self.0.remove(at).map(|batch| batch.finish(|| Answer::Unknown)));
        }
        None
    }

    /// Records that `count` tickets from `first` on have ended without being applied here, for which a
    /// single write would get `answer`. The earlier commands of a batch may still be applied.
    pub(super) fn on_ended<A>(
        &mut self,
        first: Ticket,
        count: u64,
        answer: impl Fn() -> Answer<R, A>,
        answers: &mut VecDeque<(C, Answer<R, A>)>,
    ) {
        let end = first.0.saturating_add(count);
        let is_unknown = matches!(answer(), Answer::Unknown);

        for mut batch in core::mem::take(&mut self.0) {
            if first.0.max(batch.proposed.first.0) < end.min(batch.end()) {
                batch.proposed.is_rest_unknown |= is_unknown || end < batch.end();
                batch.proposed.count = first.0.saturating_sub(batch.proposed.first.0);
            }
            if batch.is_complete() {
                answers.push_back(batch.finish(&answer));
            } else {
                self.0.push_back(batch);
            }
        }
    }

    /// Answers all batches with the responses that they have.
    pub(super) fn end_all<A>(&mut self, answers: &mut VecDeque<(C, Answer<R, A>)>) {
        answers.extend(self.0.drain(..).map(Pending::abandon));
    }
}
