//! Accounts that go wrong: what a node lets pile up, each only with the planted bug that does it.
//!
//! The plain system refuses what it cannot take at once, so it has nothing to pile up. Each of
//! these bugs adds one queue with a stated limit and forgets one half of its upkeep: to look at the
//! limit, or to give room back. The view shows the queue as any system would. Mistakes seen
//! elsewhere: counters that go up and not down; proposals kept during an election.

use super::{Bug, Naive};
use crate::process::{Answer, Effect, Ending, view::Loads};

/// Open proposals.
const PENDING_MAX: u64 = 64;
/// Proposals kept for the next leader, and their bytes.
const BUFFERED_MAX: u64 = 1;
const BUFFERED_BYTES_MAX: u64 = 40;
/// Open requests of operators.
const REQUESTS_MAX: u64 = 2;

/// What piles up.
#[derive(Clone, Debug, Default)]
pub(super) struct QueueCounters {
    /// Proposals accepted in this boot.
    accepted: u64,
    /// Tickets of proposals kept for the next leader.
    kept: Vec<u64>,
    kept_bytes: u64,
    /// Operators' requests in this boot.
    asked: u64,
}

impl Naive {
    /// An operator asked for something.
    pub(super) fn count_request(&mut self) {
        if self.has(Bug::RequestsStayOpen) {
            self.accounts.asked += 1;
            self.mark(crate::process::Changed::LOADS);
        }
    }

    /// A proposal of `bytes` was appended.
    pub(super) const fn count_proposal(&mut self) {
        self.accounts.accepted += 1;
    }

    /// Between two leaders: a proposal of `bytes` is kept for the next one, if a bug wants it so.
    pub(super) fn buffer_proposal(&mut self, bytes: u64) -> Option<Answer> {
        let kept = self.accounts.kept.len() as u64;
        let keeps = self.has(Bug::KeptWithoutLimit)
            || (self.has(Bug::KeptBytesIgnored) && kept < BUFFERED_MAX);
        if self.leader.is_some() || !keeps {
            return None;
        }
        self.next_ticket += 1;
        self.accounts.kept.push(self.next_ticket);
        self.accounts.kept_bytes += bytes;
        Some(Answer::Accepted(self.next_ticket))
    }

    /// Somebody leads: what was kept is given back.
    pub(super) fn release_buffered(&mut self) {
        if self.leader.is_none() {
            return;
        }
        self.accounts.kept_bytes = 0;
        for first_ticket in core::mem::take(&mut self.accounts.kept) {
            let how = Ending::Refused("led-by-another");
            self.outbox.push_back(Effect::Ended { first_ticket, count: 1, how });
        }
    }

    /// Shows the queue that the planted bug is about.
    pub(super) fn report_loads(&self, loads: &mut Loads) {
        let QueueCounters { accepted, kept, kept_bytes, asked } = &self.accounts;
        match self.bug {
            Bug::ProposalsStayOpen => loads.proposals = (*accepted, PENDING_MAX),
            Bug::KeptWithoutLimit => loads.deferred = (kept.len() as u64, BUFFERED_MAX),
            Bug::KeptBytesIgnored => loads.deferred_bytes = (*kept_bytes, BUFFERED_BYTES_MAX),
            Bug::RequestsStayOpen => loads.operations = (*asked, REQUESTS_MAX),
            _ => {}
        }
    }
}
