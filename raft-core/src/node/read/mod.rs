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

use crate::{
    error::ReadFailure,
    node::Node,
    output::Output,
    requests::{
        read::ReadLevel,
        read_queue::{ConfirmedRead, PendingRead},
    },
    role::state::RoleState,
    types::{Instant, LogIndex, ReadTicket, Role, earliest},
};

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

    /// Fails the reads that still wait for a round or the state machine and that depend on this
    /// node's leadership, which has ended.
    pub(crate) fn fail_leader_reads(&mut self, reason: ReadFailure) {
        let Some(reads) = self.requests.reads.allocated() else { return };
        reads.fail_leader_reads(reason, |_| true);
        if let Some(follower) = &mut reads.follower {
            follower.drop_remote();
        }
    }

    /// Fails the reads that depend on this node's leadership when a transfer starts. Reads through
    /// the log are kept, because they complete like writes.
    pub(crate) fn fail_confirmed_reads(&mut self, reason: ReadFailure) {
        let Some(reads) = self.requests.reads.allocated() else { return };
        reads.fail_leader_reads(reason, |level| level != ReadLevel::ThroughLog);
        if let Some(follower) = &mut reads.follower {
            follower.reject_remote();
        }
    }

    /// Emits `ReadFailed` for each read that has failed.
    pub(crate) fn release_failed_reads(&mut self) {
        let Some(reads) = self.requests.reads.allocated() else { return };
        for (ticket, reason) in reads.failed.drain(..) {
            self.outbox.push_back(Output::ReadFailed { ticket, reason });
        }
    }

    /// Emits `ReadReady` for each read that is confirmed and whose index is applied, and
    /// `ReadFailed` for each failed read.
    pub(crate) fn release_reads(&mut self) {
        if self.requests.reads.len() == 0 {
            return;
        }

        self.release_failed_reads();
        self.confirm_leader_reads();

        for (ticket, index, level) in core::mem::take(&mut self.requests.reads.ready) {
            self.release(ticket, index, level);
        }
        let applied = self.machine.applied;
        while let Some(read) =
            self.requests.reads.waiting.pop_front_if(|read| read.index <= applied)
        {
            self.release(read.ticket, read.index, read.level);
        }
        self.requests.reads.forget_deadline();
    }

    /// Confirms a leader's own reads whose round a quorum has acknowledged, and releases those
    /// whose index is already applied.
    #[inline(always)]
    fn confirm_leader_reads(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let quorum_round = leader.quorum_round;
        let applied = self.machine.applied;

        while let Some(read) = self.requests.reads.open.front() {
            if read.round == 0 || read.round > quorum_round {
                break;
            }
            let Some(read) = self.requests.reads.open.pop_front() else { break };

            let PendingRead { ticket, index, deadline, .. } = read;
            let level = ReadLevel::Linearizable;
            if index <= applied {
                self.release(ticket, index, level);
            } else {
                let read = ConfirmedRead { index, ticket, level, deadline, led: true };
                self.requests.reads.confirmed(read);
            }
        }
    }

    fn release(&mut self, ticket: ReadTicket, index: LogIndex, level: ReadLevel) {
        assert!(
            index <= self.machine.applied,
            "a read waits until its index is applied (thesis §6.4, RedisRaft #22)"
        );

        let (index, staleness_ns) = match level {
            ReadLevel::Local => {
                (self.machine.applied, self.heard.age_ns(self.now, self.machine.applied))
            }
            _ => (index, Some(0)),
        };
        let term = self.hard.term;
        self.outbox.push_back(Output::ReadReady { ticket, index, term, level, staleness_ns });
    }

    pub(crate) fn reads_deadline(&self) -> Option<Instant> {
        let again_at =
            self.requests.reads.follower.as_ref().and_then(|follower| follower.again_at());
        earliest(self.requests.reads.deadline, again_at)
    }

    pub(crate) fn on_reads_tick(&mut self) {
        let Some(reads) = self.requests.reads.allocated() else { return };
        reads.expire(self.now);
        if let Some(follower) = &mut reads.follower {
            follower.on_tick(self.now, self.options.heartbeat_ns);
        }
    }
}
