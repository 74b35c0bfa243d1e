//! All connections of one engine. The engine's task polls them itself, so a message passes through
//! no channel and no other task.

use std::{
    collections::{BTreeMap, VecDeque},
    io, mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::{Duration, UNIX_EPOCH},
};

use bytes::{Bytes, BytesMut};
use raft_core::NodeId;
use tokio::time::{Instant, timeout};

use super::{
    limits::Permit,
    ready::{Readiness, ReadyQueue},
    socket::{ReadEnd, Socket},
};
use crate::{
    engine::{Access, ConnectionId, Event, Identity},
    transport::{Connecting, Connection, LocalUsers, Owner, Transport},
};

/// The most bytes that are read from one connection before the others have had their turn.
const READ_BYTES: usize = 64 << 10;
/// The numbers of connections and bytes after which reading pauses, so that the engine can act.
const BATCH_CONNECTIONS: usize = 1_024;
const BATCH_BYTES: usize = 1 << 20;
/// The time after which a handshake must make room for a new connection at a limit.
const STALLED: Duration = Duration::from_secs(1);

pub(super) struct Network {
    transport: Arc<dyn Transport>,
    handshake_timeout: Duration,
    users: LocalUsers,
    entries: BTreeMap<ConnectionId, Entry>,
    accepted: u64,
    /// The start of each handshake that is in progress on an accepted connection.
    handshakes: BTreeMap<ConnectionId, Instant>,
    ready: Arc<ReadyQueue>,
    /// The connections that were taken from `ready` and have not been polled yet.
    batch: VecDeque<ConnectionId>,
    /// The connections that have new bytes to write.
    unwritten: Vec<ConnectionId>,
    /// The read buffer that all connections share.
    buffer: BytesMut,
}

struct Entry {
    state: State,
    readiness: Arc<Readiness>,
    waker: Waker,
    permit: Option<Permit>,
    /// Whether the engine wants no more bytes for now.
    is_paused: bool,
}

enum State {
    /// `from` is the remote address of an accepted connection, and `None` for a dialed one.
    Connecting {
        connecting: Connecting,
        from: Option<String>,
    },
    Open(Socket),
    Closing(Pin<Box<dyn Future<Output = ()> + Send>>),
}

impl Network {
    pub(super) fn new(
        transport: Arc<dyn Transport>,
        handshake_timeout: Duration,
        users: LocalUsers,
    ) -> Self {
        Self {
            transport,
            handshake_timeout,
            users,
            entries: BTreeMap::new(),
            accepted: 0,
            handshakes: BTreeMap::new(),
            ready: Arc::default(),
            batch: VecDeque::new(),
            unwritten: Vec::new(),
            buffer: BytesMut::new(),
        }
    }

    /// Returns when this process's certificate expires, in seconds since 1970.
    pub(super) fn certificate_expiry(&self) -> Option<u64> {
        Some(self.transport.expires_at()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
    }

    pub(super) fn dial(&mut self, connection: ConnectionId, address: &str, node: Option<NodeId>) {
        let connecting = self.transport.connect(address, node);
        self.insert(connection, State::Connecting { connecting, from: None }, None);
    }

    pub(super) fn accept(&mut self, connection: Connection, from: String, permit: Permit) {
        let owner = connection.owner;
        let handshake = timeout(self.handshake_timeout, self.transport.handshake(connection));
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the handshake took too long");
        let connecting =
            Box::pin(async move { Ok(Connection { owner, ..handshake.await.map_err(late)?? }) });

        self.accepted += 1;
        let state = State::Connecting { connecting, from: Some(from) };
        let id = ConnectionId::Accepted(self.accepted);
        self.insert(id, state, Some(permit));
        self.handshakes.insert(id, Instant::now());
    }

    /// Ends the oldest handshake if it has stalled, so that silent connections cannot keep peers
    /// out. Returns whether there was one. The engine does the same for established connections.
    pub(super) fn evict_handshake(&mut self, report: &mut impl FnMut(Event)) -> bool {
        let Some(oldest) = self.handshakes.first_entry() else { return false };
        if oldest.get().elapsed() < STALLED {
            return false;
        }

        let (connection, _) = oldest.remove_entry();
        if let Some(Entry { state: State::Connecting { from: Some(from), .. }, .. }) =
            self.entries.remove(&connection)
        {
            let reason = "its handshake has stalled, and too many connections are open";
            report(Event::NotAccepted {
                from,
                error: io::Error::new(io::ErrorKind::TimedOut, reason),
            });
        }
        true
    }

    fn insert(&mut self, connection: ConnectionId, state: State, permit: Option<Permit>) {
        let readiness = Readiness::new(connection, &self.ready);
        readiness.enqueue();
        let waker = readiness.clone().into();
        self.entries
            .insert(connection, Entry { state, readiness, waker, permit, is_paused: false });
    }

    /// Queues `bytes` for the next call of [`Self::write`].
    pub(super) fn send(&mut self, connection: ConnectionId, bytes: Bytes) {
        if let Some(Entry { state: State::Open(socket), .. }) = self.entries.get_mut(&connection)
            && socket.push(bytes)
        {
            self.unwritten.push(connection);
        }
    }

    /// Stops reading from a connection, or continues.
    pub(super) fn pause(&mut self, connection: ConnectionId, is_paused: bool) {
        let Some(entry) = self.entries.get_mut(&connection) else { return };
        entry.is_paused = is_paused;
        if !is_paused {
            entry.readiness.enqueue();
        }
    }

    pub(super) fn close(&mut self, connection: ConnectionId, flush: bool) {
        let Some(entry) = self.entries.remove(&connection) else { return };
        match entry.state {
            State::Open(socket) if flush => {
                self.insert(connection, State::Closing(Box::pin(socket.close())), entry.permit);
            }
            State::Closing(_) => {
                self.entries.insert(connection, entry);
            }
            State::Open(_) | State::Connecting { .. } => {}
        }
    }

    /// Drops all connections except those that are still delivering their last bytes.
    pub(super) fn keep_only_closing(&mut self) {
        self.entries.retain(|_, entry| matches!(entry.state, State::Closing(_)));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Wakes `task` when a connection becomes ready, and returns whether one is ready already.
    pub(super) fn register(&self, task: &Waker) -> bool {
        self.ready.register(task);
        !self.batch.is_empty() || !self.ready.is_empty()
    }

    /// Writes the bytes that were sent since the last call, with one call per connection. Returns
    /// whether there were any.
    pub(super) fn write(&mut self, report: &mut impl FnMut(Event)) -> bool {
        let mut unwritten = mem::take(&mut self.unwritten);
        let has_written = !unwritten.is_empty();
        for connection in unwritten.drain(..) {
            if let Some(Entry { state: State::Open(socket), waker, .. }) =
                self.entries.get_mut(&connection)
            {
                match socket.write(&mut Context::from_waker(waker)) {
                    Ok(0) => {}
                    Ok(bytes) => report(Event::Sent { connection, bytes }),
                    Err(error) => self.fail(connection, error, report),
                }
            }
        }
        self.unwritten = unwritten;
        has_written
    }

    /// Closes a connection after a failed write. The other end may have sent its reason for
    /// closing, so the bytes that have arrived are reported first.
    fn fail(&mut self, connection: ConnectionId, error: io::Error, report: &mut impl FnMut(Event)) {
        let Some(Entry { state: State::Open(mut socket), waker, .. }) =
            self.entries.remove(&connection)
        else {
            return;
        };

        self.buffer.reserve(READ_BYTES);
        let error = match socket.read(&mut Context::from_waker(&waker), &mut self.buffer) {
            ReadEnd::Closed(Some(cause)) => cause,
            _ => error,
        };

        if !self.buffer.is_empty() {
            report(Event::Received { connection, bytes: self.buffer.split().freeze() });
        }
        report(Event::Closed { connection, error: Some(error) });
    }

    /// Polls a batch of the ready connections, each once and in the order in which they were woken.
    pub(super) fn poll(&mut self, report: &mut impl FnMut(Event)) {
        self.ready.take(&mut self.batch);
        let mut bytes = 0;
        for _ in 0..BATCH_CONNECTIONS {
            let Some(connection) = self.batch.pop_front() else { return };
            bytes += self.poll_one(connection, report);
            if bytes >= BATCH_BYTES {
                return;
            }
        }
    }

    /// Returns the number of bytes that were read.
    fn poll_one(&mut self, connection: ConnectionId, report: &mut impl FnMut(Event)) -> usize {
        let Some(entry) = self.entries.get_mut(&connection) else { return 0 };
        entry.readiness.reset();
        let context = &mut Context::from_waker(&entry.waker);

        match &mut entry.state {
            State::Connecting { connecting, from } => {
                let Poll::Ready(result) = connecting.as_mut().poll(context) else { return 0 };
                let from = from.take();
                self.on_handshake_ended(connection, from, result, report);
                0
            }
            State::Open(socket) => {
                if socket.is_blocked() {
                    self.unwritten.push(connection);
                }
                if entry.is_paused {
                    return 0;
                }

                // This reuses the allocation if the engine has dropped the earlier bytes.
                self.buffer.reserve(READ_BYTES);
                let end = socket.read(context, &mut self.buffer);
                let read = self.buffer.len();
                if read > 0 {
                    report(Event::Received { connection, bytes: self.buffer.split().freeze() });
                }

                match end {
                    ReadEnd::Drained => {}
                    ReadEnd::BufferFull => {
                        entry.readiness.enqueue();
                    }
                    // An end that has only stopped sending still gets the reply to its last bytes.
                    ReadEnd::Closed(None) if read > 0 => {
                        entry.readiness.enqueue();
                    }
                    ReadEnd::Closed(error) => {
                        self.entries.remove(&connection);
                        report(Event::Closed { connection, error });
                    }
                }
                read
            }
            State::Closing(closing) => {
                if closing.as_mut().poll(context).is_ready() {
                    self.entries.remove(&connection);
                }
                0
            }
        }
    }

    /// Restricts an accepted connection with an untrusted user of this host, and fails for a dialed one,
    /// because any user can listen at the port of a member that is down.
    fn check_user(&self, connection: Connection, is_dialed: bool) -> io::Result<Connection> {
        let (Identity::Unverified, Owner::Local(user)) = (connection.identity, connection.owner)
        else {
            return Ok(connection);
        };

        match self.users.access_of_user(user) {
            Access::Full => Ok(connection),
            access if !is_dialed => Ok(Connection { access, ..connection }),
            _ => Err(match user {
                None => io::Error::other("no known user listens at that address"),
                Some(user) => io::Error::new(
                    io::ErrorKind::PermissionDenied,
                    format!(
                        "that port belongs to user {user}; run all members as one user, or start \
                         this server with `--allow-users {user}`"
                    ),
                ),
            }),
        }
    }

    /// Opens or removes a connection. `from` is its remote address if it was accepted.
    fn on_handshake_ended(
        &mut self,
        connection: ConnectionId,
        from: Option<String>,
        result: io::Result<Connection>,
        report: &mut impl FnMut(Event),
    ) {
        self.handshakes.remove(&connection);
        let result = result.and_then(|established| self.check_user(established, from.is_none()));
        let Connection { stream, identity, access, .. } = match result {
            Ok(established) => established,
            Err(error) => {
                self.entries.remove(&connection);
                report(match from {
                    Some(from) => Event::NotAccepted { from, error },
                    None => Event::Closed { connection, error: Some(error) },
                });
                return;
            }
        };

        if let Some(entry) = self.entries.get_mut(&connection) {
            entry.state = State::Open(Socket::new(stream));
            entry.readiness.enqueue();
        }

        report(match from {
            Some(from) => Event::Accepted { connection, identity, from },
            None => Event::Connected { connection, identity },
        });
        if access != Access::Full {
            report(Event::Restricted { connection, access });
        }
    }
}
