//! All connections of an engine: their framing, their timers and the memory that they may use.

pub(super) mod command;
pub(super) mod comparison;
mod connection;
pub(super) mod frame;
pub(super) mod routed;
pub(super) mod typed;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
};

use bytes::Bytes;
use raft_core::{Instant, NodeId};

pub(super) use self::connection::{Failure, FailureKind, Incoming, Owner, Watchdog};
use self::{
    connection::Connection,
    frame::{Greeting, PREFACE},
};
use super::{Access, Action, ConnectionId, Identity, Settings};
use crate::util::nanos;

/// The maximum number of frames of the largest size that may wait on one connection.
const QUEUE_FRAMES_MAX: usize = 16;
/// The maximum number of bytes that may wait to be sent on all connections together. Beyond it,
/// clients get only small responses.
const OUTPUT_BYTES_MAX: usize = 64 << 20;
/// The maximum number of bytes in incomplete frames of all connections together. Beyond it, clients
/// may send only small requests.
const INPUT_BYTES_MAX: usize = 128 << 20;
/// The number of bytes that each connection may queue regardless of the other connections.
const SMALL_BYTES: usize = 16 << 10;
/// The initial size of an output buffer, which saves growing it several times for a small frame.
const FIRST_OUTPUT_BYTES: usize = 256;

/// A connection that has ended.
pub(super) struct Closed {
    pub(super) connection: ConnectionId,
    pub(super) owner: Owner,
    pub(super) address: String,
    pub(super) failure: Failure,
}

pub(super) struct Network {
    connections: BTreeMap<ConnectionId, Connection>,
    /// Each connection, under a time that is no later than its deadline.
    timers: BTreeSet<(Instant, ConnectionId)>,
    /// The connections that may have output.
    to_flush: Vec<ConnectionId>,
    closed: VecDeque<Closed>,
    actions: VecDeque<Action>,
    dials: u64,
    input_bytes: usize,
    unsent_bytes: usize,
    timeout_ns: u64,
    frame_bytes_max: usize,
}

impl Network {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            connections: BTreeMap::new(),
            timers: BTreeSet::new(),
            to_flush: Vec::new(),
            closed: VecDeque::new(),
            actions: VecDeque::new(),
            dials: 0,
            input_bytes: 0,
            unsent_bytes: 0,
            timeout_ns: nanos(settings.link_timeout).max(1_000_000),
            frame_bytes_max: settings.frame_bytes_max as usize,
        }
    }

    pub(super) const fn timeout_ns(&self) -> u64 {
        self.timeout_ns
    }

    pub(super) const fn frame_bytes_max(&self) -> usize {
        self.frame_bytes_max
    }

    pub(super) fn connections(&self) -> impl Iterator<Item = ConnectionId> {
        self.connections.keys().copied()
    }

    pub(super) fn owner(&self, id: ConnectionId) -> Option<Owner> {
        self.connections.get(&id).map(|connection| connection.owner)
    }

    pub(super) fn identity(&self, id: ConnectionId) -> Option<Identity> {
        self.connections.get(&id).map(|connection| connection.identity)
    }

    pub(super) fn access(&self, id: ConnectionId) -> Option<Access> {
        self.connections.get(&id).map(|connection| connection.access)
    }

    pub(super) fn restrict(&mut self, id: ConnectionId, access: Access) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.access = access;
        }
    }

    pub(super) fn dial(
        &mut self,
        now: Instant,
        owner: Owner,
        address: String,
        node: Option<NodeId>,
    ) -> ConnectionId {
        self.dials += 1;
        let connection = ConnectionId::Dialed(self.dials);
        self.connections.insert(connection, Connection::new(now, owner, address.clone(), false));
        self.reschedule(connection);
        self.actions.push_back(Action::Dial { connection, address, node });
        connection
    }

    pub(super) fn accept(
        &mut self,
        now: Instant,
        id: ConnectionId,
        identity: Identity,
        from: String,
    ) {
        let mut connection = Connection::new(now, Owner::Host, from, true);
        connection.identity = identity;
        self.connections.insert(id, connection);
        self.reschedule(id);
    }

    pub(super) fn on_connected(&mut self, id: ConnectionId, identity: Identity) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.identity = identity;
        }
    }

    /// Sends this side's part of the handshake.
    pub(super) fn greet(&mut self, now: Instant, id: ConnectionId, greeting: &Greeting) {
        self.send(now, id, &[PREFACE, &greeting.encode()[..]].concat());
        self.confirm(id); // The handshake has a timeout of its own.
    }

    pub(super) fn watch(&mut self, id: ConnectionId, watchdog: Watchdog) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.watchdog = watchdog;
            self.reschedule(id);
        }
    }

    /// Records that the other side of `id` has replied on another connection.
    pub(super) fn confirm(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.confirm();
        }
    }

    /// Stores bytes that have arrived. Call [`Network::next`] until it returns `None` afterwards.
    pub(super) fn receive(&mut self, now: Instant, id: ConnectionId, bytes: Bytes) {
        if let Some(connection) = self.connections.get_mut(&id) {
            self.input_bytes += bytes.len();
            connection.receive(now, bytes);
        }
    }

    pub(super) fn next(&mut self, id: ConnectionId) -> Option<Incoming> {
        let connection = self.connections.get_mut(&id)?;
        let before = connection.input_bytes();
        let next = connection.next(self.frame_bytes_max);
        self.input_bytes -= before - connection.input_bytes();
        let is_excessive = self.input_bytes > INPUT_BYTES_MAX
            && connection.input_bytes() > SMALL_BYTES
            && !connection.watchdog.expects_replies;
        match next {
            Ok(Some(incoming)) => return Some(incoming),
            Ok(None) if is_excessive => {
                let reason = "the server has no memory for more large requests; retry later";
                self.close(id, Failure::new(FailureKind::Excess, reason));
            }
            Ok(None) => self.reschedule(id),
            Err(failure) => self.close(id, failure),
        }
        None
    }

    /// Queues a frame. Returns `false` if the connection is closed or its queue is full.
    pub(super) fn send(&mut self, now: Instant, id: ConnectionId, frame: &[u8]) -> bool {
        self.send_with(now, id, |out| {
            out.extend_from_slice(frame);
            true
        })
    }

    /// Queues the frame that `write` appends, like [`Network::send`].
    pub(super) fn send_with(
        &mut self,
        now: Instant,
        id: ConnectionId,
        write: impl FnOnce(&mut Vec<u8>) -> bool,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(&id) else { return false };
        let was_empty = connection.output.is_empty();
        connection.output.reserve(FIRST_OUTPUT_BYTES);
        if connection.queued_bytes() > QUEUE_FRAMES_MAX * self.frame_bytes_max
            || !write(&mut connection.output)
        {
            return false;
        }
        connection.on_frame_sent(now);
        if was_empty {
            self.to_flush.push(id);
        }
        true
    }

    /// Queues a response, or closes the connection if the client does not read its responses. The
    /// client then repeats its requests on a new connection.
    pub(super) fn respond(&mut self, now: Instant, id: ConnectionId, frame: &[u8]) {
        let Some(connection) = self.connections.get(&id) else { return };
        let has_room = self.unsent_bytes <= OUTPUT_BYTES_MAX
            || connection.queued_bytes() + frame.len() <= SMALL_BYTES;
        if !has_room || !self.send(now, id, frame) {
            self.close(id, Failure::new(FailureKind::Slow, "too many responses wait to be read"));
        } else if frame.len() > SMALL_BYTES {
            self.flush_one(now, id); // Count the bytes before the next response is admitted.
        }
    }

    pub(super) fn on_sent(&mut self, now: Instant, id: ConnectionId, bytes: usize) {
        if let Some(connection) = self.connections.get_mut(&id) {
            self.unsent_bytes -= bytes.min(connection.unsent_bytes);
            connection.on_bytes_taken(now, bytes);
        }
    }

    /// Closes a connection and discards its output. Its owner learns of it through
    /// [`Network::pop_closed`].
    pub(super) fn close(&mut self, id: ConnectionId, failure: Failure) {
        // The connection's bytes stop counting against the limit, so they must be freed now.
        if self.connections.get(&id).is_some_and(|it| it.unsent_bytes > SMALL_BYTES) {
            self.actions
                .retain(|it| !matches!(it, Action::Send { connection, .. } if *connection == id));
        }
        if self.remove(id, failure) {
            self.actions.push_back(Action::Close { connection: id, flush: false });
        }
    }

    /// Closes a connection like [`Network::close`], but delivers its output first.
    pub(super) fn finish(&mut self, now: Instant, id: ConnectionId, failure: Failure) {
        self.flush_one(now, id);
        if self.remove(id, failure) {
            self.actions.push_back(Action::Close { connection: id, flush: true });
        }
    }

    pub(super) fn finish_all(&mut self, now: Instant) {
        while let Some(id) = self.connections.keys().next().copied() {
            self.finish(now, id, Failure::new(FailureKind::Ended, "this process is shutting down"));
        }
    }

    fn remove(&mut self, id: ConnectionId, failure: Failure) -> bool {
        let Some(connection) = self.connections.remove(&id) else { return false };
        self.timers.remove(&(connection.timer, id));
        self.input_bytes -= connection.input_bytes();
        self.unsent_bytes -= connection.unsent_bytes;
        let Connection { owner, address, .. } = connection;
        self.closed.push_back(Closed { connection: id, owner, address, failure });
        true
    }

    pub(super) fn pop_closed(&mut self) -> Option<Closed> {
        self.closed.pop_front()
    }

    pub(super) fn has_closed(&self) -> bool {
        !self.closed.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub(super) fn run_timers(&mut self, now: Instant) {
        while let Some(&(at, id)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.remove(&(at, id));
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            connection.timer = Instant(u64::MAX);
            match connection.on_timer(now, self.timeout_ns) {
                Ok(()) => {
                    self.to_flush.push(id);
                    self.reschedule(id);
                }
                Err(failure) => self.close(id, failure),
            }
        }
    }

    /// Moves a connection's timer if its deadline has become earlier. A timer that fires too early
    /// is harmless, so ordinary traffic rarely touches the timers.
    fn reschedule(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let deadline = connection.deadline(self.timeout_ns);
        if deadline < connection.timer {
            self.timers.remove(&(mem::replace(&mut connection.timer, deadline), id));
            self.timers.insert((deadline, id));
        }
    }

    /// Emits the output of all connections, so that the frames of one turn share a system call.
    pub(super) fn flush(&mut self, now: Instant) {
        let mut ids = mem::take(&mut self.to_flush);
        ids.drain(..).for_each(|id| self.flush_one(now, id));
        self.to_flush = ids;
    }

    fn flush_one(&mut self, now: Instant, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id).filter(|it| !it.output.is_empty())
        else {
            return;
        };
        let bytes = connection.take_output(now);
        self.unsent_bytes += bytes.len();
        self.actions.push_back(Action::Send { connection: id, bytes });
        self.reschedule(id);
    }

    pub(super) fn poll(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }
}
