//! Holds back the requests that wait for an event in the feed, or for the calendar time.

use std::mem;

use raft_core::{
    Instant,
    client::{Answer, Request, Tag, protocol::Frame},
    rsm::{Format, Position},
};

use super::Replica;
use crate::{
    Replicated,
    engine::{Decision, group::Requester, network::typed::RequestOf},
};

const READERS_MAX: usize = 16_384;
const WAIT_MAX_NS: u64 = 5_000_000_000;
const WRITES_MAX: usize = 1_024;

pub(super) struct Waiting<F: Format> {
    /// The readers that have all events up to `feed_end`.
    readers: Vec<(Requester, Tag)>,
    feed_end: Position,
    /// When the first of the readers needs its response. All get theirs then.
    deadline: Option<Instant>,
    /// The writes that have found an idle leader's calendar time outdated. They wait for the next turn.
    writes: Vec<(Requester, Tag, RequestOf<F>)>,
}

impl<F: Format> Waiting<F> {
    pub(super) const fn new() -> Self {
        Self {
            readers: Vec::new(),
            feed_end: Position::end_of(0),
            deadline: None,
            writes: Vec::new(),
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.readers.is_empty() && self.writes.is_empty()
    }
}

impl<F: Format + Replicated + Send> Replica<F> {
    /// Handles a request that has arrived between two turns.
    pub(super) fn ask_or_wait(
        &mut self,
        now: Instant,
        from: Requester,
        tag: Tag,
        request: RequestOf<F>,
    ) {
        let protocol = self.server.replica_mut();
        match request {
            Request::AwaitEvents { after, wait_ns } if protocol.feed_end() <= after => {
                self.add_reader(now.plus(wait_ns.min(WAIT_MAX_NS)), from, tag);
                self.decide(Decision::ReaderWaits { after });
            }
            Request::Write(_)
                if protocol.lacks_calendar(now) && self.waiting.writes.len() < WRITES_MAX =>
            {
                self.waiting.writes.push((from, tag, request));
            }
            _ => self.ask(now, from, tag, request),
        }
    }

    fn add_reader(&mut self, until: Instant, from: Requester, tag: Tag) {
        let waiting = &mut self.waiting;
        if waiting.readers.len() >= READERS_MAX {
            return self.queue_response(from, Frame::Answer(tag, Answer::Busy.into()));
        }

        if waiting.readers.is_empty() {
            waiting.feed_end = self.server.replica_mut().feed_end();
        }
        waiting.readers.push((from, tag));
        waiting.deadline = Some(waiting.deadline.map_or(until, |first| first.min(until)));
    }

    /// Passes on the requests whose wait is over.
    pub(super) fn release_waiting(&mut self, now: Instant) {
        for (from, tag, request) in mem::take(&mut self.waiting.writes) {
            self.ask(now, from, tag, request);
        }

        let after = self.waiting.feed_end;
        let has_events = self.server.replica_mut().feed_end() != after;
        if self.waiting.deadline.take_if(|at| has_events || *at <= now).is_some() {
            for (from, tag) in mem::take(&mut self.waiting.readers) {
                self.ask(now, from, tag, Request::AwaitEvents { after, wait_ns: 0 });
            }
        }
    }
}
