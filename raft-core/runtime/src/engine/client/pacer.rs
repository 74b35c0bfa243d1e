//! Follows the callers of the batches that have been answered.

use raft_core::Instant;

use crate::request::replies::Replies;

/// The time after which the engine wakes the callers that the first one of their batch has not.
const WAKE_NS: u64 = 2_000_000;

pub(super) struct Pacer<R> {
    /// The answered batches whose callers are still waking.
    waking: Vec<Replies<R>>,
    waking_until: Instant,
}

impl<R> Pacer<R> {
    pub(super) const fn new() -> Self {
        Self { waking: Vec::new(), waking_until: Instant(0) }
    }

    /// Takes the cell of a batch whose first caller has been woken.
    pub(super) fn on_answered(&mut self, now: Instant, replies: Replies<R>) {
        if replies.has_sleepers() {
            if self.waking.is_empty() {
                self.waking_until = now.plus(WAKE_NS);
            }
            self.waking.push(replies);
        }
    }

    pub(super) fn advance(&mut self, now: Instant) {
        self.waking.retain(|replies| now < self.waking_until && replies.has_sleepers());
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.waking.is_empty()).then_some(self.waking_until)
    }
}
