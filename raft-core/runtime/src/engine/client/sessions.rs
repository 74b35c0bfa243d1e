//! The sessions of one channel, with their timers and the routing of their responses.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use raft_core::{
    Instant,
    client::{CallId, SessionClient, Tag},
    rsm::{Machine, SessionId},
};
use slab::Slab;

use crate::request::{call::Reply, feed::EndSender};

/// The recipient of the result of a session's request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Waiter {
    Writes(Part),
    /// A watch, by its key.
    Watch(u64),
}

/// The commands from `start` up to `end` in the batch at `slot`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) slot: usize,
    pub(super) start: usize,
    pub(super) end: usize,
}

impl Waiter {
    /// Keeps the first `count` commands of a batch, and returns the waiter for the others.
    pub(super) const fn split_off(&mut self, count: usize) -> Self {
        let Self::Writes(part) = self else { return *self };
        let rest = Part { start: part.start + count, ..*part };
        part.end = rest.start;
        Self::Writes(rest)
    }
}

pub(super) enum Purpose {
    /// The session owns nothing, and is closed when it is unused.
    Implicit,
    Explicit {
        key: u64,
        opened: Option<Reply<SessionId>>,
        ended: EndSender,
    },
}

pub(super) struct Session<M: Machine> {
    pub(super) client: SessionClient<M, Waiter>,
    pub(super) purpose: Purpose,
    /// The time to live that the cluster has granted.
    pub(super) ttl_ns: u64,
    /// The number of commands whose callers wait for a result.
    pub(super) writes: usize,
    /// The key of each watch in this session, by the number that the session has given it.
    pub(super) watches: BTreeMap<u64, u64>,
    /// When the session was opened, or last completed a write or had a change of a watch.
    pub(super) used_at: Instant,
    pub(super) end: Option<raft_core::client::SessionEnd>,
    /// The lowest id of the session's requests. The others follow it closely.
    first_call: Option<CallId>,
    last_call: CallId,
    timer: Option<Instant>,
    needs_poll: bool,
}

impl<M: Machine> Session<M> {
    fn has_sent(&self, call: CallId) -> bool {
        self.first_call.is_some_and(|first| (first..=self.last_call).contains(&call))
    }
}

impl<M: Machine<Command: Clone, Query: Clone>> Session<M> {
    /// Returns whether the session is open and its keep-alives succeed. Otherwise a new write should
    /// wait, because it would end with the session, before its own timeout.
    pub(super) fn is_reliable(&self, now: Instant) -> bool {
        self.client.certain_until().is_some_and(|until| now.plus(self.ttl_ns / 3) <= until)
    }
}

/// A set of sessions, each identified by its slot.
pub(super) struct Sessions<M: Machine> {
    all: Slab<Session<M>>,
    by_first_call: BTreeMap<CallId, usize>,
    /// Each session with a deadline, under a time that is no later than that deadline.
    timers: BTreeSet<(Instant, usize)>,
    to_poll: Vec<usize>,
    /// The session that has received the latest response.
    last_owner: usize,
}

impl<M: Machine> Sessions<M> {
    pub(super) const fn new() -> Self {
        Self {
            all: Slab::new(),
            by_first_call: BTreeMap::new(),
            timers: BTreeSet::new(),
            to_poll: Vec::new(),
            last_owner: 0,
        }
    }

    pub(super) fn insert(
        &mut self,
        now: Instant,
        client: SessionClient<M, Waiter>,
        purpose: Purpose,
    ) -> usize {
        let slot = self.all.insert(Session {
            client,
            purpose,
            ttl_ns: 0,
            writes: 0,
            watches: BTreeMap::new(),
            used_at: now,
            end: None,
            first_call: None,
            last_call: CallId(0),
            timer: None,
            needs_poll: false,
        });
        self.touch(slot);
        slot
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn get(&self, slot: usize) -> Option<&Session<M>> {
        self.all.get(slot)
    }

    /// Returns a session for a change that does not need a poll.
    pub(super) fn get_mut(&mut self, slot: usize) -> Option<&mut Session<M>> {
        self.all.get_mut(slot)
    }

    /// Returns a session for a change, and arranges for it to be polled.
    pub(super) fn touch(&mut self, slot: usize) -> Option<&mut Session<M>> {
        let session = self.all.get_mut(slot)?;
        if !session.needs_poll {
            session.needs_poll = true;
            self.to_poll.push(slot);
        }
        Some(session)
    }

    pub(super) fn touch_all(&mut self, mut change: impl FnMut(&mut Session<M>)) {
        for (slot, session) in &mut self.all {
            if !mem::replace(&mut session.needs_poll, true) {
                self.to_poll.push(slot);
            }
            change(session);
        }
    }

    /// Returns the only session that can have sent the request with this tag. A session ignores the
    /// tags of others.
    pub(super) fn touch_owner_of(&mut self, tag: Tag) -> Option<&mut Session<M>> {
        // The responses of one session arrive together.
        if !self.all.get(self.last_owner).is_some_and(|session| session.has_sent(tag.call)) {
            self.last_owner = *self.by_first_call.range(..=tag.call).next_back()?.1;
        }
        self.touch(self.last_owner)
    }

    /// Records that the session at `slot` sends a request with this tag.
    pub(super) fn on_send(&mut self, slot: usize, tag: Tag) {
        let Some(session) = self.all.get_mut(slot) else { return };
        session.last_call = session.last_call.max(tag.call);
        if session.first_call.is_none_or(|first| tag.call < first) {
            if let Some(first) = session.first_call.replace(tag.call) {
                self.by_first_call.remove(&first);
            }
            self.by_first_call.insert(tag.call, slot);
        }
    }

    /// Returns a session that was changed or whose timer has expired.
    pub(super) fn next_to_poll(&mut self, now: Instant) -> Option<usize> {
        while let Some(&(timer, slot)) = self.timers.first()
            && timer <= now
        {
            self.timers.remove(&(timer, slot));
            if let Some(session) = self.touch(slot) {
                session.timer = None;
            }
        }

        let slot = self.to_poll.pop()?;
        if let Some(session) = self.all.get_mut(slot) {
            session.needs_poll = false;
        }
        Some(slot)
    }

    /// Sets the deadline of a session that has been polled, and removes the session if it has ended
    /// and has nothing left to do.
    pub(super) fn set_deadline(&mut self, slot: usize, deadline: Option<Instant>) {
        let Some(session) = self.all.get_mut(slot) else { return };
        match deadline {
            Some(deadline) if session.timer.is_none_or(|timer| deadline < timer) => {
                if let Some(timer) = session.timer.replace(deadline) {
                    self.timers.remove(&(timer, slot));
                }
                self.timers.insert((deadline, slot));
            }
            None if session.end.is_some() => {
                let Session { timer, first_call, .. } = self.all.remove(slot);
                if let Some(timer) = timer {
                    self.timers.remove(&(timer, slot));
                }
                if let Some(first_call) = first_call {
                    self.by_first_call.remove(&first_call);
                }
            }
            _ => {}
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }
}
