//! Keeps the retries of a write from filling the log of a slow leader.
//!
//! A client repeats a write that is not answered in time. If the leader appended every copy, the
//! next write would wait even longer and be repeated even more often, and the overload would outlast
//! its cause. First attempts are not tracked, so that a cluster that keeps up pays nothing.

use std::collections::BTreeMap;

use raft_core::{
    Node, Role, Term,
    client::{CallId, Tag},
};

use super::Caller;

/// The number of the first attempt of a request.
const FIRST_ATTEMPT: u32 = 1;

/// The retries that this node has accepted as the leader of one term, and has not answered yet.
#[derive(Default)]
pub(super) struct Retries {
    term: Term,
    pending: BTreeMap<CallId, (Caller, u32)>,
}

impl Retries {
    /// Returns whether a write can be dropped, because the response to an earlier retry will reach
    /// the same caller. A client accepts the final response to any attempt.
    pub(super) fn is_redundant(&mut self, node: &Node, from: Caller, tag: Tag) -> bool {
        // The call ids of older clients are not unique.
        let is_retry = tag.attempt > FIRST_ATTEMPT && !matches!(from, Caller::Legacy(_));
        is_retry && node.role() == Role::Leader && self.repeats(node.term(), from, tag)
    }

    fn repeats(&mut self, term: Term, from: Caller, tag: Tag) -> bool {
        if self.term != term {
            *self = Self { term, pending: BTreeMap::new() };
        }
        let is_repeated = self.pending.get(&tag.call).is_some_and(|(caller, _)| *caller == from);
        if !is_repeated {
            self.pending.insert(tag.call, (from, tag.attempt));
        }
        is_repeated
    }

    /// Records that the attempt `tag` has been answered.
    pub(super) fn on_answer(&mut self, to: Caller, tag: Tag) {
        if self.pending.get(&tag.call) == Some(&(to, tag.attempt)) {
            self.pending.remove(&tag.call);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_is_dropped_only_while_an_earlier_one_of_its_caller_and_term_is_pending() {
        let (mut retries, tag) = (Retries::default(), |attempt| Tag { call: CallId(7), attempt });
        assert!(!retries.repeats(Term(2), Caller::Handle, tag(2)));
        retries.on_answer(Caller::Handle, tag(1));
        assert!(retries.repeats(Term(2), Caller::Handle, tag(3)));
        retries.on_answer(Caller::Handle, tag(2));
        assert!(!retries.repeats(Term(2), Caller::Handle, tag(4)), "the earlier one was answered");
        assert!(!retries.repeats(Term(3), Caller::Handle, tag(5)), "the term is new");
        assert!(!retries.repeats(Term(3), Caller::Admin, tag(6)), "the caller is another");
    }
}
