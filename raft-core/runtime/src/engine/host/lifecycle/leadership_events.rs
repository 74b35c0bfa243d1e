//! Notifying the application when this server gains and loses leadership.

use raft_core::{Node, Role, Term};

use crate::{
    Error,
    request::{
        call::{Reply, complete},
        feed::{End, EndSender, feed},
        mailbox::CALLS_MAX,
    },
};

#[derive(Default)]
pub(in crate::engine::host) struct LeadershipEvents {
    waiting: Vec<Reply<(Term, End)>>,
    current: Option<ReportedTerm>,
}

/// The term as leader that has been reported to callers.
struct ReportedTerm {
    term: Term,
    /// Dropping the sender reports the end of the term.
    _sender: EndSender,
    end: End,
}

impl LeadershipEvents {
    pub(in crate::engine::host) fn wait(&mut self, reply: Reply<(Term, End)>) {
        if self.waiting.len() == self.waiting.capacity() {
            self.waiting.retain(|reply| !reply.is_canceled());
        }
        if self.waiting.len() < CALLS_MAX {
            self.waiting.push(reply);
        } else {
            complete(reply, Err(Error::Overloaded));
        }
    }

    /// Reports the end of the leadership to the callers that know of it.
    pub(in crate::engine::host) fn end_term(&mut self) {
        self.current = None;
    }

    pub(in crate::engine::host) fn update(&mut self, node: &Node) {
        if node.role() != Role::Leader || node.halted().is_some() {
            self.end_term();
            return;
        }

        let term = node.term();
        if self.current.as_ref().is_some_and(|current| current.term != term) {
            self.end_term();
        }

        // The state machine is current once it has applied an entry of the leader's own term.
        if self.waiting.is_empty() || node.term_at(node.applied()) != Some(term) {
            return;
        }

        let current = self.current.get_or_insert_with(|| {
            let (sender, end) = feed();
            ReportedTerm { term, _sender: sender, end }
        });
        for reply in self.waiting.drain(..) {
            complete(reply, Ok((term, current.end.clone())));
        }
    }
}
