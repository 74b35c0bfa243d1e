//! Keeps the retries of a slow request from making the server slower.
//!
//! A client repeats a request that is not answered in time. If the server appended every copy of a
//! write, or evaluated every copy of a query, the next request would wait even longer and be repeated
//! even more often, and the overload would outlast its cause.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{
    Instant, Node, Role, Term,
    client::{Answer, CallId, Request, Tag},
};

use super::Caller;

/// The number of the first attempt of a request.
const FIRST_ATTEMPT: u32 = 1;
/// The interval at which the callers of slow queries are notified that a retry would not help.
const NOTICE_INTERVAL_NS: u64 = 100_000_000;
/// The age of a query at which the notices end, because the state machine may hang. Another server
/// can then still answer within the default timeout of a call.
const NOTICES_NS: u64 = 5_000_000_000;

/// The attempts that this node has accepted and not answered yet.
#[derive(Default)]
pub(super) struct Retries {
    term: Term,
    /// The retries of writes in `term`. A session executes a write only once, so first attempts are not
    /// tracked, and a cluster that keeps up pays nothing.
    writes: Pending,
    reads: Pending,
    notice_at: Instant,
}

#[derive(Default)]
struct Pending(BTreeMap<CallId, Attempts>);

struct Attempts {
    caller: Caller,
    accepted: u32,
    accepted_at: Instant,
    /// The latest attempt that has arrived. It was dropped unless it is the accepted one.
    latest: u32,
}

impl Retries {
    /// Records an attempt. Returns whether it can be dropped, because the response to an earlier one
    /// will reach the same caller.
    pub(super) fn on_request<C, Q>(
        &mut self,
        now: Instant,
        node: &Node,
        from: Caller,
        tag: Tag,
        request: &Request<C, Q>,
    ) -> bool {
        match request {
            Request::Write(_) if tag.attempt > FIRST_ATTEMPT && node.role() == Role::Leader => {
                self.repeats(now, node.term(), from, tag)
            }
            Request::Read(..) | Request::Watch(..) => self.reads.repeats(now, from, tag),
            _ => false,
        }
    }

    fn repeats(&mut self, now: Instant, term: Term, from: Caller, tag: Tag) -> bool {
        if self.term != term {
            self.term = term;
            self.writes = Pending::default();
        }
        self.writes.repeats(now, from, tag)
    }

    /// Records that the attempt `tag` has been answered, and returns the tag for the response. A client
    /// accepts an error or a redirect only for its latest attempt.
    pub(super) fn on_answer<R, A>(&mut self, to: Caller, tag: Tag, answer: &Answer<R, A>) -> Tag {
        let latest = self.writes.remove(to, tag).or_else(|| self.reads.remove(to, tag));
        match (answer, latest) {
            // The client renews its session from the time at which it sent the answered attempt.
            (Answer::Written(_) | Answer::Batch { .. }, _) | (_, None) => tag,
            (_, Some(attempt)) => Tag { attempt, ..tag },
        }
    }

    /// Returns when to call [`Retries::take_waiting_callers`] while the state machine is busy.
    pub(super) fn notice_at(&self) -> Option<Instant> {
        self.has_reads().then_some(self.notice_at)
    }

    pub(super) fn has_reads(&self) -> bool {
        !self.reads.0.is_empty()
    }

    /// Returns the callers who are due a notice that their queries are slow, and not lost.
    pub(super) fn take_waiting_callers(&mut self, now: Instant) -> BTreeSet<Caller> {
        self.notice_at = now.plus(NOTICE_INTERVAL_NS);

        let older_than = |age_ns| -> BTreeSet<Caller> {
            let old = self.reads.0.values().filter(|read| now.since(read.accepted_at) >= age_ns);
            old.map(|read| read.caller).collect()
        };
        &older_than(NOTICE_INTERVAL_NS) - &older_than(NOTICES_NS)
    }
}

impl Pending {
    /// Records an attempt, and returns whether an earlier one of the same caller is pending.
    fn repeats(&mut self, now: Instant, from: Caller, tag: Tag) -> bool {
        if let Some(attempts) = self.0.get_mut(&tag.call).filter(|attempts| attempts.caller == from)
        {
            attempts.latest = attempts.latest.max(tag.attempt);
            return true;
        }

        let attempts =
            Attempts { caller: from, accepted: tag.attempt, accepted_at: now, latest: tag.attempt };
        self.0.insert(tag.call, attempts);
        false
    }

    /// Forgets the call and returns its latest attempt, if `tag` is the accepted one.
    fn remove(&mut self, to: Caller, tag: Tag) -> Option<u32> {
        let attempts = self.0.get(&tag.call)?;
        if attempts.caller != to || attempts.accepted != tag.attempt {
            return None;
        }
        self.0.remove(&tag.call).map(|attempts| attempts.latest)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::rsm::Response;

    use super::*;

    const START: Instant = Instant(0);
    const BUSY: Answer<(), ()> = Answer::Busy;

    const fn tag(attempt: u32) -> Tag {
        Tag { call: CallId(7), attempt }
    }

    #[test]
    fn a_retry_is_dropped_only_while_an_earlier_one_of_its_caller_and_term_is_pending() {
        let mut retries = Retries::default();
        assert!(!retries.repeats(START, Term(2), Caller::Handle, tag(2)));
        retries.on_answer(Caller::Handle, tag(1), &BUSY);
        assert!(retries.repeats(START, Term(2), Caller::Handle, tag(3)));
        retries.on_answer(Caller::Handle, tag(2), &BUSY);
        assert!(!retries.repeats(START, Term(2), Caller::Handle, tag(4)), "it was answered");
        assert!(!retries.repeats(START, Term(3), Caller::Handle, tag(5)), "the term is new");
        assert!(!retries.repeats(START, Term(3), Caller::Admin, tag(6)), "the caller is another");
    }

    #[test]
    fn a_response_has_the_latest_tag_unless_it_renews_a_session() {
        for (answer, attempt) in [(BUSY, 3), (Answer::Written(Response::Reply(())), 2)] {
            let mut retries = Retries::default();
            retries.repeats(START, Term(1), Caller::Handle, tag(2));
            retries.repeats(START, Term(1), Caller::Handle, tag(3));
            assert_eq!(retries.on_answer(Caller::Handle, tag(2), &answer), tag(attempt));
        }
    }
}
