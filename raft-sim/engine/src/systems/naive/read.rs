//! Linearizable reads in the naive Raft, confirmed by a round of heartbeats (thesis §6.4).
//!
//! If a majority responds to a heartbeat sent *after* a read arrived, the node was still the leader
//! on arrival. Its commit index at that time therefore covers every acknowledged write.

use raft_core::{LogIndex, Role};

use super::{Bug, Naive};
use crate::{
    process::{Answer, Effect},
    workload::reads::{Level, Wanted},
};

/// A read that waits for its heartbeat round to be confirmed and its index to be applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingRead {
    pub(super) ticket: u64,
    index: LogIndex,
    round: u64,
}

/// The maximum number of pending reads.
pub(super) const READS_MAX: usize = 256;

impl Naive {
    pub(super) fn on_read(&mut self) -> Answer {
        self.on_leader_read(LogIndex::ZERO, Level::Linearizable)
    }

    /// Starts a read at the requested level. A read through the log is served like an ordinary
    /// linearizable read.
    pub(super) fn on_read_with(&mut self, wanted: Wanted) -> Answer {
        match wanted.level {
            Level::Linearizable | Level::ThroughLog | Level::Lease => {
                self.on_leader_read(wanted.least, wanted.level)
            }
            Level::Local if self.applied < wanted.least => {
                Answer::Refused { why: "behind", hint: self.leader }
            }
            Level::Local => {
                self.next_read += 1;
                let ticket = self.next_read;
                let index = self.applied;
                let staleness = self.staleness();
                self.outbox.push_back(Effect::ReadReady { ticket, index, staleness });
                Answer::Accepted(ticket)
            }
        }
    }

    fn on_leader_read(&mut self, min_index: LogIndex, level: Level) -> Answer {
        if self.role != Role::Leader {
            return Answer::Refused { why: "not-leader", hint: self.leader };
        }
        if self.reads.len() >= READS_MAX {
            return Answer::Refused { why: "queue-full", hint: Some(self.id) };
        }

        let is_lease_read = level == Level::Lease;
        if is_lease_read && !self.has_lease() {
            return Answer::Refused { why: "no-lease", hint: Some(self.id) };
        }

        if !is_lease_read && !self.round_due {
            self.read_round += 1;
            self.round_due = true;
        }
        // Round 0 always counts as confirmed, so a lease read needs no heartbeats.
        let round = if is_lease_read { 0 } else { self.read_round };

        // A new leader does not know the true commit index until it commits an entry of its own
        // term. The index of that entry is a safe upper bound.
        let floor = if self.has(Bug::ReadBeforeOwnTerm) { LogIndex::ZERO } else { self.term_start };
        let index = self.commit.max(floor).max(min_index);

        self.next_read += 1;
        self.reads.push(PendingRead { ticket: self.next_read, index, round });
        Answer::Accepted(self.next_read)
    }

    /// Serves the reads whose round a majority has acknowledged and whose index has been applied.
    pub(super) fn serve_reads(&mut self) {
        if self.reads.is_empty() {
            return;
        }

        let quorum = self.quorum();
        let skips_round = self.has(Bug::ReadWithoutRound);
        self.reads.retain(|&PendingRead { ticket, index, round }| {
            let acks = self.peers.iter().filter(|peer| peer.round >= round).count() + 1;
            let confirmed = acks >= quorum || skips_round;
            let ready = confirmed && self.applied >= index;
            if ready {
                self.outbox.push_back(Effect::ReadReady { ticket, index, staleness: Some(0) });
            }
            !ready
        });
    }
}
