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
    types::{Instant, LogIndex, ReadTicket, Role},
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

    /// Fails all unreleased reads that depend on this node's leadership, which has ended.
    pub(crate) fn fail_led_reads(&mut self, reason: ReadFailure) {
        let Some(reads) = self.requests.reads.made() else { return };
        reads.fail_led(reason, |_| true);
        if let Some(follower) = &mut reads.follower {
            follower.forget_asked();
        }
    }

    /// Fails the reads that depend on this node's leadership when a transfer starts. Reads through
    /// the log are kept, because they complete like writes.
    pub(crate) fn fail_confirmed_reads(&mut self, reason: ReadFailure) {
        let Some(reads) = self.requests.reads.made() else { return };
        reads.fail_led(reason, |level| level != ReadLevel::ThroughLog);
        if let Some(follower) = &mut reads.follower {
            follower.refuse_asked();
        }
    }

    /// Emits `ReadFailed` for each read that has failed.
    pub(crate) fn release_failed_reads(&mut self) {
        let Some(reads) = self.requests.reads.made() else { return };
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
        let applied = self.machine.applied;
        if let RoleState::Leader(leader) = &self.role {
            let answered = leader.quorum_round;
            while let Some(read) = self.requests.reads.open.front() {
                if read.round == 0 || read.round > answered {
                    break;
                }
                let Some(PendingRead { ticket, index, deadline, .. }) =
                    self.requests.reads.open.pop_front()
                else {
                    break;
                };
                if index <= applied {
                    self.release(ticket, index, ReadLevel::Linearizable);
                } else {
                    let level = ReadLevel::Linearizable;
                    self.requests.reads.confirmed(ConfirmedRead {
                        index,
                        ticket,
                        level,
                        deadline,
                        led: true,
                    });
                }
            }
        }
        for (ticket, index, level) in core::mem::take(&mut self.requests.reads.ready) {
            self.release(ticket, index, level);
        }
        while self.requests.reads.waiting.front().is_some_and(|read| read.index <= applied) {
            let Some(read) = self.requests.reads.waiting.pop_front() else { break };
            self.release(read.ticket, read.index, read.level);
        }
        self.requests.reads.forget_deadline();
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
        self.requests.reads.deadline.into_iter().chain(again_at).min()
    }

    pub(crate) fn on_reads_tick(&mut self) {
        let Some(reads) = self.requests.reads.made() else { return };
        reads.expire(self.now);
        if let Some(follower) = &mut reads.follower {
            follower.on_tick(self.now, self.options.heartbeat_ns);
        }
    }
}
