//! The timer by which a leader announces a new commit index that no append has carried.

use crate::{base::digest::digest_fields, types::Instant};

/// A leader's pending commit notification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommitNotice {
    /// When to send a new commit index in an empty append, if no other append has carried it by then.
    at: Option<Instant>,
    /// Whether the commit index must be sent when outputs are next built.
    due: bool,
}

impl CommitNotice {
    /// Returns when the notification becomes due, if it is scheduled.
    #[inline(always)]
    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.at
    }

    /// Schedules the notification `delay_ns` nanoseconds from `now`, unless it is already scheduled.
    /// Returns the new deadline, if there is one.
    #[inline(always)]
    pub(crate) const fn schedule(&mut self, now: Instant, delay_ns: u64) -> Option<Instant> {
        if self.at.is_some() {
            return None;
        }
        self.at = Some(now.plus(delay_ns));
        self.at
    }

    /// Stops the timer because all peers have the commit index. Returns whether it was running.
    #[inline(always)]
    pub(crate) const fn cancel(&mut self) -> bool {
        self.at.take().is_some()
    }

    /// Makes the notification due without waiting for the timer.
    pub(crate) const fn send_now(&mut self) {
        self.due = true;
    }

    /// Makes the notification due if its timer has expired at `now`.
    pub(crate) fn on_tick(&mut self, now: Instant) {
        if self.at.is_some_and(|at| now >= at) {
            self.at = None;
            self.due = true;
        }
    }

    #[inline(always)]
    pub(crate) const fn is_due(&self) -> bool {
        self.due
    }

    /// Returns whether the notification is due, in which case the caller must send it.
    pub(crate) const fn take_due(&mut self) -> bool {
        core::mem::replace(&mut self.due, false)
    }
}

digest_fields!(CommitNotice { at, due });
