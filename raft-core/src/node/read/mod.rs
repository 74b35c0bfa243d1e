//! Confirmation and release of reads (thesis §6.4).
//!
//! A leader may have been deposed without knowing it. A linearizable read therefore records the
//! commit index on arrival, and waits for two things: a quorum must acknowledge a heartbeat round
//! that *started after the read arrived*, and the state machine must apply the recorded index. Any
//! number of reads can share one round. The other read levels replace or omit the round, but still
//! wait for the state machine.

pub(crate) mod follower;
pub(crate) mod lease;
pub(crate) mod request;

use crate::{node::Node, output::Output, requests::read::ReadLevel, types::Role};

impl Node {
    /// Starts one heartbeat round to confirm all reads that arrived since the previous round.
    pub(crate) fn begin_read_round(&mut self) {
        if self.role() == Role::Leader
            && self.requests.reads.wants_round()
            && let Some(round) = self.begin_round()
        {
            self.requests.reads.assign(round);
        }
    }

    /// Emits `ReadReady` for each read that is confirmed and whose index is applied, and
    /// `ReadFailed` for each failed read.
    pub(crate) fn release_reads(&mut self) {
        if self.requests.reads.len() == 0 {
            return;
        }

        let quorum_round = self.role.leader().map(|leader| leader.rounds.confirmed());
        let applied = self.machine.applied();
        let term = self.hard.term;

        self.outbox.extend(self.requests.reads.take_failures());
        self.requests.reads.release(quorum_round, applied, |ticket, index, level| {
            assert!(
                index <= applied,
                "a read waits until its index is applied (thesis §6.4, RedisRaft #22)"
            );

            let (index, staleness_ns) = match level {
                ReadLevel::Local => (applied, self.heard.age_ns(self.now, applied)),
                _ => (index, Some(0)),
            };
            self.outbox.push_back(Output::ReadReady { ticket, index, term, level, staleness_ns });
        });
    }
}
