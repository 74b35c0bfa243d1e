//! The requests of the simulated clients and operator, and their replies.

use bytes::Bytes;
use raft_core::ConfigChange;

use super::{Host, state::Deed};

/// A request to a driver. Any node can get any request.
#[derive(Debug)]
pub enum Request {
    /// Propose `command`, and reply with the result of applying it.
    Write {
        /// A result of [`Model::command`](super::Model::command).
        command: Bytes,
        /// Takes the reply of the state machine.
        reply: Reply,
    },
    /// Answer `query` with a linearizable read.
    Read {
        /// One of [`Model::queries`](super::Model::queries).
        query: Bytes,
        /// Takes the answer of the state machine.
        reply: Reply,
    },
    /// Answer `query` from this node's state machine as it is now, without asking the node.
    Inspect {
        /// One of [`Model::queries`](super::Model::queries).
        query: Bytes,
        /// Takes the answer of the state machine.
        reply: Reply,
    },
    /// Pass `change` to `Node::change`, and reply when the operation has ended.
    Change {
        /// The change of the members.
        change: ConfigChange,
        /// Takes any bytes after a success.
        reply: Reply,
    },
}

/// The way to answer one [`Request`]. A request must be answered unless its process ends, and
/// dropping this value is no answer.
#[derive(Debug)]
#[must_use = "every request needs an answer"]
pub struct Reply {
    pub(super) host: Host,
    pub(super) request: u64,
}

/// A driver's reply to a client.
#[derive(Debug)]
pub(super) enum Answer {
    Done(Bytes),
    NoEffect,
    Unknown,
}

impl Reply {
    /// Reports that the request has succeeded with `result`.
    pub fn done(self, result: impl Into<Bytes>) {
        self.answer(Answer::Done(result.into()));
    }

    /// Reports that the request has had no effect and never will, for example because the node is not
    /// the leader.
    pub fn no_effect(self) {
        self.answer(Answer::NoEffect);
    }

    /// Reports that the request may have taken effect, or may still do so.
    pub fn unknown(self) {
        self.answer(Answer::Unknown);
    }

    fn answer(self, answer: Answer) {
        self.host.state().record(Deed::Replied { request: self.request, answer });
    }
}
