//! All connections of an engine: their framing, their timers and the memory that they may use.

mod admission;
pub(super) mod batch;
pub(super) mod comparison;
mod connection;
pub(super) mod entries;
pub(super) mod frame;
mod memory;
pub(super) mod removal;
mod reservations;
pub(super) mod routed;
pub(super) mod typed;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
};

use bytes::{Bytes, BytesMut};
use raft_core::{Instant, NodeId};

pub use self::connection::FailureKind;
pub(super) use self::connection::{Failure, Incoming, Owner, Watchdog};
use self::{
    admission::Room,
    connection::Connection,
    frame::{Greeting, LinkLimits},
    memory::{Memory, Turns},
    reservations::Reservations,
    routed::Route,
};
use super::{Access, Action, ConnectionId, Identity, Settings};
use crate::util::nanos;

/// The maximum number of frames of the largest size that may wait on a connection between peers.
const QUEUE_FRAMES_MAX: usize = 16;
/// The maximum number of bytes that may wait on a connection between peers, unless two frames of the
/// largest size need more.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// The unsent bytes above which a client holds new writes back.
const CONGESTED_BYTES: usize = 4 << 20;
/// The unsent bytes that a client may have in any case, for example in the writes of many sessions.
const CLIENT_QUEUE_BYTES: usize = 256 << 20;
const TIMEOUT_MIN_NS: u64 = 1_000_000;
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
    /// Whether the handshake was complete.
    pub(super) was_open: bool,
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
    memory: Memory,
    reservations: Reservations,
    /// The connections whose waiting requests may have become admissible.
    to_admit: Turns,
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
            memory: Memory::default(),
            reservations: Reservations::default(),
            to_admit: Turns::default(),
            timeout_ns: nanos(settings.link_timeout).max(TIMEOUT_MIN_NS),
            frame_bytes_max: settings.frame_bytes_max as usize,
        }
    }

    pub(super) const fn timeout_ns(&self) -> u64 {
        self.timeout_ns
    }

    pub(super) const fn frame_bytes_max(&self) -> usize {
        self.frame_bytes_max
    }

    /// Returns the limits that this side states in its greeting.
    pub(super) const fn limits(&self) -> LinkLimits {
        LinkLimits { frame_bytes_max: self.frame_bytes_max as u32, timeout_ns: self.timeout_ns }
    }

    /// Returns whether a connection has so much to send that new writes should wait.
    pub(super) fn is_congested(&self, id: ConnectionId) -> bool {
        self.connections
            .get(&id)
            .is_some_and(|connection| connection.queued_bytes() > CONGESTED_BYTES)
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
        self.send(now, id, &greeting.handshake());
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.confirm(); // The handshake has a timeout of its own.
        }
    }

    pub(super) fn watch(&mut self, id: ConnectionId, watchdog: Watchdog) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.watchdog = watchdog;
            self.reschedule(id);
        }
    }

    /// Treats `id` as a client of this server, whose requests wait while there is no memory for
    /// their responses.
    pub(super) fn serve(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.admission = Some(Box::default());
        }
        let acknowledges = self.reads_control_frames(id);
        self.watch(id, Watchdog { acknowledges, ..Watchdog::default() });
    }

    fn reads_control_frames(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_some_and(|connection| !connection.is_plain)
    }

    /// Sets whether `id` is the handle of another server, whose requests do not wait for clients.
    pub(super) fn set_server_handle(&mut self, id: ConnectionId, is_server_handle: bool) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.is_server_handle = is_server_handle;
        }
    }

    /// Stores bytes that have arrived. Call [`Network::next`] until it returns `None` afterwards.
    pub(super) fn receive(&mut self, now: Instant, id: ConnectionId, bytes: Bytes) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.receive(now, bytes);
        }
    }

    /// Returns the next item that has arrived and need not wait.
    pub(super) fn next(&mut self, now: Instant, id: ConnectionId) -> Option<Incoming> {
        loop {
            let connection = self.connections.get_mut(&id)?;
            let incoming = match connection.next(self.frame_bytes_max) {
                Ok(Some(incoming)) => incoming,
                Ok(None) => break,
                Err(failure) => {
                    match connection.explanation() {
                        Some(bytes) => {
                            self.send(now, id, &bytes);
                            self.finish(now, id, failure);
                        }
                        None => self.close(id, failure),
                    }
                    return None;
                }
            };

            let room = self.memory.room(connection.queued_bytes(), connection.is_server_handle);
            match (incoming, &mut connection.admission) {
                (Incoming::Frame(frame), Some(admission)) => {
                    self.memory.end_turn(id);
                    if let Some(frame) = admission.offer(now, frame, room, &mut self.reservations) {
                        return Some(Incoming::Frame(frame));
                    }
                }
                (incoming, _) => return Some(incoming),
            }
        }

        let connection = self.connections.get_mut(&id)?;
        if connection.admission.is_some() && connection.is_in_transfer() {
            connection.on_busy(now);
        }
        self.on_usage_changed(now, id);
        self.reschedule(id);
        None
    }

    /// Returns whether a large frame has arrived in part.
    pub(super) fn is_in_transfer(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_some_and(Connection::is_in_transfer)
    }

    /// Returns whether [`Network::next_admitted`] has something to do.
    pub(super) fn may_admit(&self) -> bool {
        !self.to_admit.is_empty() || self.memory.has_unblocked()
    }

    /// Returns a request that has waited, and may be handled now.
    pub(super) fn next_admitted(&mut self, now: Instant) -> Option<(ConnectionId, BytesMut)> {
        // The connections that have waited for others go first, or they might never get a turn.
        while let Some(id) = self.memory.pop_unblocked().or_else(|| self.to_admit.pop()) {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            let room = self.memory.room(connection.queued_bytes(), connection.is_server_handle);
            let frame = connection
                .admission
                .as_mut()
                .and_then(|admission| admission.pop(now, room, &mut self.reservations));

            if let Some(frame) = frame {
                connection.on_busy(now);
                self.on_usage_changed(now, id);
                self.reschedule(id);

                let was_shed = frame::tag(Route::split(&frame).1, frame::kind::ANSWER).is_some();
                if !was_shed {
                    return Some((id, frame));
                }
                self.respond(now, id, &frame);
                continue;
            }
            if matches!(room, Room::Small | Room::Share) && connection.has_waiting() {
                self.memory.wait_for_room(id);
            }
            self.account(now, id);
        }
        None
    }

    /// Accounts for a change of a connection, after which its waiting requests may be admissible.
    fn on_usage_changed(&mut self, now: Instant, id: ConnectionId) {
        if self.account(now, id) {
            self.to_admit.push(id);
        }
    }

    /// Counts the memory of a client's connection, and stops or continues to read from it. Returns
    /// whether the connection has waiting requests.
    fn account(&mut self, now: Instant, id: ConnectionId) -> bool {
        let Some(connection) = self.connections.get_mut(&id) else { return false };
        let Some(usage) = connection.usage() else { return false };
        self.memory.update(connection.counted, usage);
        connection.counted = usage;

        let is_paused = !self.memory.may_read(id, usage);
        let has_changed = connection.set_paused(now, is_paused);
        if has_changed {
            self.actions.push_back(Action::Pause { connection: id, is_paused });
        }

        let has_waiting = connection.has_waiting();
        let has_new_timer =
            (has_waiting || usage.reserved > 0) && connection.on_requests_pending(now);
        if has_new_timer || has_changed {
            self.reschedule(id);
        }
        has_waiting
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

        let frames = |count| self.frame_bytes_max.saturating_mul(count);
        let frames_bytes = QUEUE_BYTES_MAX.clamp(frames(2), frames(QUEUE_FRAMES_MAX));
        let queue_bytes_max = match connection.owner {
            // The admission of requests bounds the responses.
            Owner::Host if connection.admission.is_some() => usize::MAX,
            Owner::Host => frames_bytes,
            Owner::Client => frames_bytes.max(CLIENT_QUEUE_BYTES),
        };
        if connection.queued_bytes() > queue_bytes_max || !write(&mut connection.output) {
            return false;
        }

        connection.on_frame_sent(now);
        if was_empty {
            self.to_flush.push(id);
        }
        true
    }

    /// Queues a response. It is lost only if the connection ends.
    pub(super) fn respond(&mut self, now: Instant, id: ConnectionId, frame: &[u8]) {
        if let Some(connection) = self.connections.get_mut(&id)
            && let Some(admission) = &mut connection.admission
        {
            admission.on_response(frame, &mut self.reservations);
        }

        if frame.first() != Some(&frame::kind::CONTROL) || self.reads_control_frames(id) {
            self.send(now, id, frame);
        }
        if frame.len() > SMALL_BYTES {
            self.flush_one(now, id); // A growing buffer would copy the frame again.
        }
        self.on_usage_changed(now, id);
    }

    /// Records that the transport has taken bytes. Returns whether that has ended the congestion of
    /// this process's client.
    pub(super) fn on_sent(&mut self, now: Instant, id: ConnectionId, bytes: usize) -> bool {
        let Some(connection) = self.connections.get_mut(&id) else { return false };
        let was_congested =
            connection.owner == Owner::Client && connection.queued_bytes() > CONGESTED_BYTES;
        connection.on_bytes_taken(now, bytes);

        self.on_usage_changed(now, id);
        was_congested && !self.is_congested(id)
    }

    /// Closes a connection and discards its output. Its owner learns of it through
    /// [`Network::pop_closed`].
    pub(super) fn close(&mut self, id: ConnectionId, failure: Failure) {
        // The connection's bytes stop counting against the limit, so they must be freed now.
        if self.connections.get(&id).is_some_and(|connection| connection.unsent_bytes > SMALL_BYTES)
        {
            self.actions.retain(
                |action| !matches!(action, Action::Send { connection, .. } if *connection == id),
            );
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
        self.memory.remove(id, connection.counted);

        let was_open = connection.is_open();
        let Connection { owner, address, admission, .. } = connection;
        if let Some(admission) = admission {
            admission.end(&mut self.reservations);
        }
        self.closed.push_back(Closed { connection: id, owner, address, failure, was_open });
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
        while let Some(&(at, id)) = self.timers.first()
            && at <= now
        {
            self.timers.remove(&(at, id));
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            connection.timer = Instant(u64::MAX);
            connection.recheck_requests(now, &mut self.reservations);

            match connection.on_timer(now, self.timeout_ns) {
                Ok(()) => {
                    self.to_flush.push(id);
                    self.on_usage_changed(now, id);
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
            self.timers.remove(&(connection.timer, id));
            self.timers.insert((deadline, id));
            connection.timer = deadline;
        }
    }

    /// Emits the output of all connections, so that the frames of one turn share a system call.
    pub(super) fn flush(&mut self, now: Instant) {
        let mut ids = mem::take(&mut self.to_flush);
        for id in ids.drain(..) {
            self.flush_one(now, id);
        }
        self.to_flush = ids;
    }

    fn flush_one(&mut self, now: Instant, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        if connection.output.is_empty() {
            return;
        }

        let bytes = connection.take_output(now);
        self.actions.push_back(Action::Send { connection: id, bytes });
        self.reschedule(id);
    }

    pub(super) fn poll(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }
}
