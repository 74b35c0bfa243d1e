//! A simulated client, which runs its operations one at a time, following Jepsen's process model.
//!
//! After a definite rejection, the client retries the operation on another node with exponential
//! backoff. A write that gets no response may have taken effect, so it stays pending in the history
//! forever. The client then continues under a new process id, and sometimes repeats the write as a
//! new operation. Reads have no effect, so they are simply retried.

use std::collections::VecDeque;

use raft_core::LogIndex;

use crate::{
    units::Ns,
    workload::{kv::Call, reads::ReadHow, terms::Terms},
};

/// The operation that a client is currently executing.
#[derive(Clone, Debug)]
pub(crate) struct PendingOperation {
    /// The operation's number in the history.
    pub(crate) op: u64,
    /// The key-value request that the operation makes.
    pub(crate) call: Call,
    /// Whether an attempt is in flight.
    pub(crate) waiting: bool,
    /// The number of times that the current attempt's timeout has been extended.
    pub(crate) timeouts: u32,
    /// For a read, the read level and options of the first attempt.
    pub(crate) how: ReadHow,
    /// The request options, such as priority and deadline, of the first attempt.
    pub(crate) with: Terms,
    /// The number of attempts that were rejected or timed out.
    pub(crate) tries: u32,
}

/// The state of one simulated client.
#[derive(Clone, Debug)]
pub(super) struct Client {
    /// The client's operations, as indexes into the schedule's operations, in execution order.
    pub(super) ops: Vec<u32>,
    /// The number of scheduled operations that the client has started.
    pub(super) ops_started: usize,
    /// Operations that were added during the run. They are executed before the scheduled ones.
    pub(super) extra: VecDeque<Call>,
    /// The client's process id in the history, which changes after each unknown outcome.
    pub(super) process: u64,
    /// The number of attempts so far, which also identifies the attempt in flight.
    pub(super) attempt: u64,
    /// The host index of the node that the client tries next, usually the presumed leader.
    pub(super) hint: Option<u8>,
    /// The round-robin counter that selects a node when there is no leader hint.
    pub(super) turn: u64,
    /// The current backoff before the next attempt.
    pub(super) backoff_ns: Ns,
    /// The highest log index that the client has seen in a response. An unsafe recovery lowers it to
    /// the end of the recovered log.
    pub(super) seen: LogIndex,
    /// The operation in progress, if any.
    pub(super) pending: Option<PendingOperation>,
    /// Whether the client is in the think time before its next operation.
    pub(super) thinking: bool,
}

impl Client {
    pub(super) fn new(ops: Vec<u32>, process: u64) -> Self {
        Self {
            ops,
            ops_started: 0,
            extra: VecDeque::new(),
            process,
            attempt: 0,
            hint: None,
            turn: 0,
            backoff_ns: 0,
            seen: LogIndex::ZERO,
            pending: None,
            thinking: false,
        }
    }

    /// Returns whether the client has completed all of its operations.
    pub(super) fn finished(&self) -> bool {
        self.pending.is_none() && self.extra.is_empty() && self.ops_started >= self.ops.len()
    }

    /// Returns the node for the next attempt. A leader hint is used once, and otherwise `targets`
    /// are tried in round-robin order.
    ///
    /// # Panics
    /// Panics if `targets` is empty.
    pub(super) fn choose(&mut self, targets: &[u8]) -> u8 {
        if let Some(hint) = self.hint.take()
            && targets.contains(&hint)
        {
            return hint;
        }

        self.turn = self.turn.wrapping_add(1);
        targets[(self.turn % targets.len() as u64) as usize]
    }

    /// Doubles the backoff, up to half of `timeout`, and returns it.
    pub(super) fn back_off(&mut self, timeout: Ns) -> Ns {
        let shortest = (timeout / 64).max(1);
        self.backoff_ns = (self.backoff_ns * 2).clamp(shortest, timeout / 2 + 1);
        self.backoff_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_is_used_once_before_round_robin_resumes() {
        let mut client = Client::new(Vec::new(), 0);
        client.hint = Some(2);
        assert_eq!(client.choose(&[0, 1, 2]), 2);

        let round: Vec<u8> = (0..3).map(|_| client.choose(&[0, 1, 2])).collect();
        assert_eq!(round, [1, 2, 0]);

        client.hint = Some(9);
        assert_eq!(client.choose(&[0, 1, 2]), 1, "a hint that is not a target is ignored");
    }

    #[test]
    fn backoff_grows_to_half_the_timeout() {
        let mut client = Client::new(Vec::new(), 0);
        assert_eq!(client.back_off(6400), 100);
        assert_eq!(client.back_off(6400), 200);

        for _ in 0..10 {
            client.back_off(6400);
        }
        assert_eq!(client.backoff_ns, 3201);
    }
}
