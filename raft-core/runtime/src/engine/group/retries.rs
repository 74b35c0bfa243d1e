//! Keeps the retries of a slow request from making the server slower.
//!
//! A client repeats a request that is not answered in time. If the server appended every copy of a
//! write, or evaluated every copy of a query, the next request would wait even longer and be repeated
//! even more often, and the overload would outlast its cause.

use std::collections::BTreeMap;

use raft_core::{
    Node, Role, Term,
    client::{CallId, Request, Tag},
};

use super::Caller;

/// The number of the first attempt of a request.
const FIRST_ATTEMPT: u32 = 1;

/// The attempts that this node has accepted and not answered yet.
#[derive(Default)]
pub(super) struct Retries {
    term: Term,
    /// The retries of writes in `term`. A session executes a write only once, so first attempts are not
    /// tracked, and a cluster that keeps up pays nothing.
    writes: Pending,
    reads: Pending,
}

#[derive(Default)]
struct Pending(BTreeMap<CallId, (Caller, u32)>);

impl Retries {
    /// Returns whether a request can be dropped, because the response to an earlier attempt will reach
    /// the same caller. A client accepts the final response to any attempt.
    pub(super) fn is_redundant<C, Q>(
        &mut self,
        node: &Node,
        from: Caller,
        tag: Tag,
        request: &Request<C, Q>,
    ) -> bool {
        match request {
            // The call ids of older clients are not unique.
            _ if matches!(from, Caller::Legacy(_)) => false,
            Request::Write(_) if tag.attempt > FIRST_ATTEMPT && node.role() == Role::Leader => {
                self.repeats(node.term(), from, tag)
            }
            Request::Read(..) | Request::Watch(..) => self.reads.repeats(from, tag),
            _ => false,
        }
    }

    fn repeats(&mut self, term: Term, from: Caller, tag: Tag) -> bool {
        if self.term != term {
            self.term = term;
            self.writes = Pending::default();
        }
        self.writes.repeats(from, tag)
    }

    /// Records that the attempt `tag` has been answered.
    pub(super) fn on_answer(&mut self, to: Caller, tag: Tag) {
        self.writes.remove(to, tag);
        self.reads.remove(to, tag);
    }
}

impl Pending {
    fn repeats(&mut self, from: Caller, tag: Tag) -> bool {
        let is_repeated = self.0.get(&tag.call).is_some_and(|(caller, _)| *caller == from);
        if !is_repeated {
            self.0.insert(tag.call, (from, tag.attempt));
        }
        is_repeated
    }

    fn remove(&mut self, to: Caller, tag: Tag) {
        if self.0.get(&tag.call) == Some(&(to, tag.attempt)) {
            self.0.remove(&tag.call);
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
