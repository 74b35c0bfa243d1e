//! The planted bugs that make a queue exceed its limit.
//!
//! The correct naive Raft rejects whatever it cannot handle immediately, so it has no such queues.
//! Each of these bugs adds a queue with a declared limit, and then fails either to enforce the
//! limit or to release capacity. The queue appears in the node's view as it would for any system.
//! The bugs imitate mistakes in real implementations: counters that are never decremented, and
//! proposals buffered during an election.

use super::{Bug, Naive};
use crate::process::{Answer, Effect, Ending, view::Loads};

/// The declared limit on pending proposals.
const PENDING_MAX: u64 = 64;
/// The declared limit on proposals buffered for the next leader.
const BUFFERED_MAX: u64 = 1;
/// The declared limit on the total size of buffered proposals, in bytes.
const BUFFERED_BYTES_MAX: u64 = 40;
/// The declared limit on pending operator requests.
const REQUESTS_MAX: u64 = 2;

/// The counters and queues that the planted bugs let grow.
#[derive(Clone, Debug, Default)]
pub(super) struct QueueCounters {
    /// The number of proposals accepted since the node started.
    accepted: u64,
    /// The request ids of the proposals buffered for the next leader.
    kept: Vec<u64>,
    kept_bytes: u64,
    /// The number of operator requests since the node started.
    asked: u64,
}

impl Naive {
    /// Counts an operator request, if the corresponding bug is enabled.
    pub(super) fn count_request(&mut self) {
        if self.has(Bug::RequestsStayOpen) {
            self.accounts.asked += 1;
            self.mark(crate::process::Changed::LOADS);
        }
    }

    /// Counts a proposal that was appended.
    pub(super) const fn count_proposal(&mut self) {
        self.accounts.accepted += 1;
    }

    /// Buffers a proposal of `bytes` bytes if no leader is known and a planted bug does so. Returns
    /// `None` otherwise.
    pub(super) fn buffer_proposal(&mut self, bytes: u64) -> Option<Answer> {
        let buffered = self.accounts.kept.len() as u64;
        let has_room = self.has(Bug::KeptWithoutLimit)
            || (self.has(Bug::KeptBytesIgnored) && buffered < BUFFERED_MAX);
        if self.leader.is_some() || !has_room {
            return None;
        }

        self.next_ticket += 1;
        self.accounts.kept.push(self.next_ticket);
        self.accounts.kept_bytes += bytes;
        Some(Answer::Accepted(self.next_ticket))
    }

    /// Rejects the buffered proposals once a leader is known.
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

    /// Reports the size and limit of the queue that the planted bug affects.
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
