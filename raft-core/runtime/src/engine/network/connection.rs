//! One connection: splitting its bytes into frames, and deciding when it is dead.

use std::{cmp, fmt, io};

use bytes::{Buf, Bytes, BytesMut};
use raft_core::{Instant, client::protocol::Hello};

use super::{
    admission::Admission,
    frame::{self, Control, Greeting, HEADER_BYTES, PREFACE, kind},
    memory::Usage,
    reservations::Reservations,
    routed::ROUTE_BYTES,
};
use crate::{
    engine::{Access, Identity, Settings},
    request::page,
    util::earliest,
};

const SECOND_NS: u64 = 1_000_000_000;
/// The time for an accepted connection's handshake, and the longest pause inside a frame or in
/// reading, unless the link timeout is longer.
const STALL_NS: u64 = 10 * SECOND_NS;
/// The time after which an unused connection is closed.
const IDLE_NS: u64 = 600 * SECOND_NS;
const IDLE: &str = "the connection was idle";
/// The size limit of a handshake, whose sender is not known yet.
const HANDSHAKE_BYTES_MAX: usize = 64 << 10;
/// The size from which an incomplete frame shows that a transfer is in progress.
const TRANSFER_BYTES: usize = 4 << 10;
/// The interval at which pending requests are considered again if nothing else happens.
const RECHECK_NS: u64 = SECOND_NS;
/// The reason to reject a `Hello` of an older release. Both sides report it.
const UNSUPPORTED_RELEASE: &str = "one side runs a release before 0.2.0, which later releases do not \
    support; upgrade that side to 0.2.0 first, or upgrade the whole cluster while it is stopped";

/// The part of the engine that uses a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Owner {
    Host,
    Client,
}

/// How a side finds out that a connection is dead, and helps the other side to do so.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct Watchdog {
    /// Close the connection if nothing arrives within the link timeout after a frame was sent.
    pub(in crate::engine) expects_replies: bool,
    /// Send [`Control::Pong`] if something has arrived and there is nothing else to send.
    pub(in crate::engine) acknowledges: bool,
    /// Send [`Control::Ping`] on an idle connection.
    pub(in crate::engine) pings: bool,
}

/// The category of a failure, by which it is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The connection was closed or could not be established, which is ordinary.
    Ended,
    /// The other side does not follow the protocol.
    Garbage,
    /// The other side has stopped sending or reading.
    Slow,
    /// One side has no valid certificate, or belongs to a user that the other side does not trust.
    Unauthenticated,
    /// One side is not the expected node, disk or cluster, or has incompatible types.
    Foreign,
    /// The server is at a limit, or has sent a rejection in place of its greeting.
    Excess,
}

/// The reason why a connection has ended.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Failure {
    pub(in crate::engine) kind: FailureKind,
    reason: String,
}

impl Failure {
    pub(in crate::engine) fn new(kind: FailureKind, reason: impl fmt::Display) -> Self {
        Self { kind, reason: reason.to_string() }
    }

    pub(in crate::engine) fn of_io(error: Option<io::Error>) -> Self {
        let Some(error) = error else {
            return Self::new(FailureKind::Ended, "the other side closed the connection");
        };
        let kind = match error.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData => {
                FailureKind::Unauthenticated
            }
            io::ErrorKind::TimedOut => FailureKind::Slow,
            _ => FailureKind::Ended,
        };
        Self::new(kind, error)
    }

    pub(in crate::engine) fn garbage(reason: impl fmt::Display) -> Self {
        Self::new(FailureKind::Garbage, reason)
    }

    /// Returns whether only a change of configuration can make another attempt succeed.
    pub(in crate::engine) const fn is_permanent(&self) -> bool {
        matches!(
            self.kind,
            FailureKind::Garbage | FailureKind::Unauthenticated | FailureKind::Foreign
        )
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

/// Something that has arrived on a connection.
pub(in crate::engine) enum Incoming {
    /// The other side's first frame.
    Handshake(Box<Greeting>),
    /// A complete frame of any kind but `CONTROL`, including its header.
    Frame(BytesMut),
    Control(Control),
    Http(page::Request),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Preface,
    Handshake,
    /// The handshake has shown a release that is too old.
    Unsupported,
    Open,
}

pub(super) struct Connection {
    pub(super) owner: Owner,
    pub(super) address: String,
    pub(super) identity: Identity,
    pub(super) access: Access,
    pub(super) watchdog: Watchdog,
    /// The bytes that the engine has not emitted yet.
    pub(super) output: Vec<u8>,
    /// The emitted bytes that the transport has not taken yet.
    pub(super) unsent_bytes: usize,
    /// The time under which the connection is listed in the network's timers.
    pub(super) timer: Instant,
    /// Limits the requests of a client of this server. `None` for any other connection.
    pub(super) admission: Option<Box<Admission>>,
    /// Whether the client is the handle of another server, and has a reserved place.
    pub(super) is_server_handle: bool,
    /// The memory that the network has counted for this connection.
    pub(super) counted: Usage,
    /// The link timeout of the other side, once it has stated that.
    peer_timeout_ns: u64,
    /// Whether the other side is a client without the extension, which knows no [`Control`] frames.
    pub(super) is_plain: bool,
    /// Whether the other side is a server.
    is_with_server: bool,
    /// While the transport does not read: when that began, or when something was last sent.
    paused_since: Option<Instant>,
    /// When a queue or a transfer first advanced that the client has not been notified of.
    busy_since: Option<Instant>,
    recheck_at: Option<Instant>,
    is_accepted: bool,
    phase: Phase,
    input: BytesMut,
    created_at: Instant,
    received_at: Instant,
    sent_at: Instant,
    /// When the transport last took bytes, or was given some after it had taken all, or a pong arrived.
    progress_at: Instant,
    /// When the oldest frame was sent after which nothing has arrived.
    unanswered_since: Option<Instant>,
    /// When the oldest bytes arrived that still need an acknowledgement.
    unacknowledged_since: Option<Instant>,
}

impl Connection {
    pub(super) fn new(now: Instant, owner: Owner, address: String, is_accepted: bool) -> Self {
        Self {
            owner,
            address,
            identity: Identity::Unverified,
            access: Access::Full,
            watchdog: Watchdog::default(),
            output: Vec::new(),
            unsent_bytes: 0,
            timer: Instant(u64::MAX),
            admission: None,
            is_server_handle: false,
            counted: Usage::default(),
            peer_timeout_ns: u64::MAX,
            is_plain: false,
            is_with_server: false,
            paused_since: None,
            busy_since: None,
            recheck_at: None,
            is_accepted,
            phase: Phase::Preface,
            input: BytesMut::new(),
            created_at: now,
            received_at: now,
            sent_at: now,
            progress_at: now,
            unanswered_since: None,
            unacknowledged_since: None,
        }
    }

    /// Returns the memory that a client of this server uses, or `None` for any other connection.
    pub(super) fn usage(&self) -> Option<Usage> {
        let admission = self.admission.as_ref()?;
        Some(Usage {
            partial: self.input.len(),
            waiting: admission.waiting_bytes(),
            reserved: admission.reserved_bytes(),
            unsent: self.queued_bytes(),
        })
    }

    pub(super) fn has_waiting(&self) -> bool {
        self.admission.as_ref().is_some_and(|admission| admission.has_waiting())
    }

    /// Records whether the transport should read. Returns whether that is a change.
    pub(super) const fn set_paused(&mut self, now: Instant, is_paused: bool) -> bool {
        if self.paused_since.is_some() == is_paused {
            return false;
        }
        self.paused_since = if is_paused { Some(now) } else { None };
        self.received_at = now; // The pause was not the other side's fault.
        true
    }

    /// Records that requests wait or are in flight, so that a timer considers them again. Returns
    /// whether that timer is new.
    pub(super) fn on_requests_pending(&mut self, now: Instant) -> bool {
        let is_new = self.recheck_at.is_none();
        self.recheck_at.get_or_insert(now.plus(RECHECK_NS));
        is_new
    }

    /// Keeps old requests from blocking others, if that is due.
    pub(super) fn recheck_requests(&mut self, now: Instant, reservations: &mut Reservations) {
        if self.recheck_at.is_none_or(|at| now < at) {
            return;
        }

        self.recheck_at = None;
        if let Some(admission) = &mut self.admission {
            admission.expire(now, reservations);
            if self.paused_since.is_some() {
                admission.shed_stalled(now);
            }
        }
    }

    /// Records that the requests of a client advance through a queue or a slow link.
    pub(super) fn on_busy(&mut self, now: Instant) {
        self.busy_since.get_or_insert(now);
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.unsent_bytes + self.output.len()
    }

    pub(super) fn receive(&mut self, now: Instant, bytes: Bytes) {
        self.received_at = now;
        self.unanswered_since = None;

        if self.input.is_empty() {
            self.input = bytes.into();
        } else {
            self.input.extend_from_slice(&bytes);
        }
    }

    /// Stops waiting for a reply to the frames that have been sent.
    pub(super) const fn confirm(&mut self) {
        self.unanswered_since = None;
    }

    /// Records that a frame was added to the output.
    pub(super) fn on_frame_sent(&mut self, now: Instant) {
        self.sent_at = now;
        self.unacknowledged_since = None;
        self.unanswered_since.get_or_insert(now);
        self.renew_pause(now);
    }

    /// Postpones the next pong of a paused connection, because something has just been sent.
    const fn renew_pause(&mut self, now: Instant) {
        if self.paused_since.is_some() {
            self.paused_since = Some(now);
        }
    }

    /// Returns the output for the transport.
    pub(super) fn take_output(&mut self, now: Instant) -> Bytes {
        if self.unsent_bytes == 0 {
            self.progress_at = now;
        }
        self.unsent_bytes += self.output.len();
        std::mem::take(&mut self.output).into()
    }

    pub(super) const fn on_bytes_taken(&mut self, now: Instant, bytes: usize) {
        self.unsent_bytes = self.unsent_bytes.saturating_sub(bytes);
        self.progress_at = now;
    }

    /// Returns whether the input starts with a TLS alert or handshake. An alert is shorter than the preface.
    fn has_met_tls(&self) -> bool {
        self.phase == Phase::Preface && matches!(self.input[..], [0x15 | 0x16, 3, ..])
    }

    /// Returns the bytes that show the other side why [`Connection::next`] has failed, if there are any.
    pub(super) fn explanation(&self) -> Option<Vec<u8>> {
        if self.has_met_tls() {
            // Without any reply, the other side could not tell this server from one that is down.
            Some(PREFACE.to_vec())
        } else if self.phase == Phase::Unsupported && self.is_accepted {
            let rejection = Control::Rejected(UNSUPPORTED_RELEASE.into()).encode();
            Some([PREFACE, &rejection[..]].concat())
        } else {
            None
        }
    }

    /// Returns the next complete item of the input, if there is one.
    pub(super) fn next(&mut self, frame_bytes_max: usize) -> Result<Option<Incoming>, Failure> {
        if self.phase == Phase::Preface {
            if self.is_accepted
                && (self.input.starts_with(b"GET ") || self.input.starts_with(b"HEAD "))
            {
                let request = page::Request::parse(&self.input).map_err(Failure::garbage)?;
                return Ok(request.map(Incoming::Http));
            } else if self.has_met_tls() {
                return Err(Failure::garbage(
                    "the other side uses TLS; pass a certificate with --certs",
                ));
            } else if self.input.len() < PREFACE.len() {
                return Ok(None);
            } else if !self.input.starts_with(PREFACE) {
                return Err(Failure::garbage(
                    "the other side uses another protocol; check the address",
                ));
            }
            self.input.advance(PREFACE.len());
            self.phase = Phase::Handshake;
        }

        let limit = self.input_limit(frame_bytes_max);
        while let Some(frame) = self.split_frame(limit)? {
            let incoming = match (frame::split(&frame), self.phase) {
                ((Some(kind::CONTROL), body), _) => match Control::decode(body) {
                    Some(Control::Pong) => {
                        // A full socket reports progress only in large steps.
                        self.progress_at = self.received_at;
                        continue;
                    }
                    Some(Control::Rejected(reason)) if self.phase != Phase::Open => {
                        return Err(Failure::new(FailureKind::Excess, reason));
                    }
                    Some(Control::Forbidden(reason)) if self.phase != Phase::Open => {
                        return Err(Failure::new(FailureKind::Unauthenticated, reason));
                    }
                    Some(Control::Ping) | None => None,
                    Some(_) if self.phase != Phase::Open => None,
                    Some(control) => Some(Incoming::Control(control)),
                },
                (_, Phase::Open) => Some(Incoming::Frame(frame)),
                ((kind, body), _) => return self.on_handshake(kind, body).map(Some),
            };

            if self.owner == Owner::Host {
                self.unacknowledged_since.get_or_insert(self.received_at);
            }
            if incoming.is_some() {
                return Ok(incoming);
            }
        }

        if self.input.is_empty() {
            self.input = BytesMut::new(); // An idle connection keeps no buffer.
        } else if self.owner == Owner::Host || self.is_in_transfer() {
            // A large frame on a slow link may take longer than the other side's link timeout.
            self.unacknowledged_since.get_or_insert(self.received_at);
        }
        Ok(None)
    }

    /// Opens the connection, if the other side's first frame is a valid greeting.
    fn on_handshake(&mut self, kind: Option<u8>, body: &[u8]) -> Result<Incoming, Failure> {
        let (Some(kind::HELLO), Ok((hello, extension))) =
            (kind, postcard::take_from_bytes::<Hello>(body))
        else {
            return Err(Failure::garbage("the other side sent no valid handshake"));
        };

        self.is_plain = self.is_accepted && hello.node.is_none() && matches!(extension, [] | [0]);
        let greeting = if self.is_plain {
            Some(Greeting::with_defaults(hello))
        } else {
            Greeting::decode(body)
        };
        let Some(greeting) = greeting else {
            self.phase = Phase::Unsupported;
            return Err(Failure::garbage(UNSUPPORTED_RELEASE));
        };

        self.phase = Phase::Open;
        self.peer_timeout_ns = greeting.extension.limits.timeout_ns;
        self.is_with_server = greeting.hello.node.is_some();
        Ok(Incoming::Handshake(Box::new(greeting)))
    }

    /// Returns whether a large frame has arrived in part.
    pub(super) fn is_in_transfer(&self) -> bool {
        let length = self.input.first_chunk::<HEADER_BYTES>().map(|[_, length @ ..]| *length);
        self.phase == Phase::Open
            && length.is_some_and(|length| u32::from_le_bytes(length) as usize >= TRANSFER_BYTES)
    }

    /// Returns the size limit of the next frame, given this side's own limit.
    fn input_limit(&self, own: usize) -> usize {
        if self.phase != Phase::Open {
            HANDSHAKE_BYTES_MAX
        } else if self.is_with_server {
            // A log may hold entries that a leader with any limit has accepted.
            Settings::FRAME_BYTES_MAX as usize
        } else {
            own
        }
    }

    fn split_frame(&mut self, bytes_max: usize) -> Result<Option<BytesMut>, Failure> {
        let Some([kind, length @ ..]) = self.input.first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };

        let length = u32::from_le_bytes(*length) as usize;
        let route_bytes = if *kind == kind::ROUTED { ROUTE_BYTES } else { 0 };
        if length > bytes_max + route_bytes {
            return Err(Failure::garbage(format!(
                "a frame has {length} bytes, but the limit is {bytes_max}; check that both sides \
                 have the same frame_bytes_max"
            )));
        }

        let end = HEADER_BYTES + length;
        Ok((self.input.len() >= end).then(|| self.input.split_to(end)))
    }

    pub(super) fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }

    /// Returns when the connection is to be closed unless something happens, and why.
    fn expiry(&self, timeout_ns: u64) -> (Instant, &'static str) {
        if self.phase != Phase::Open {
            let limit_ns = if self.is_accepted { STALL_NS.max(timeout_ns) } else { timeout_ns };
            return (self.created_at.plus(limit_ns), "the handshake timed out");
        }

        let unanswered_since =
            if self.watchdog.expects_replies { self.unanswered_since } else { None };
        let stall_ns = STALL_NS.max(timeout_ns);
        // A server that does not read a busy client shows with pongs that it is alive.
        let progress_at = if self.watchdog.expects_replies {
            self.progress_at.max(self.received_at)
        } else {
            self.progress_at
        };

        let limits = [
            unanswered_since
                .map(|since| (since.plus(timeout_ns), "the connection carries no replies")),
            (!self.input.is_empty() && self.paused_since.is_none())
                .then(|| (self.received_at.plus(stall_ns), "a frame stopped halfway")),
            (self.unsent_bytes > 0 && !self.watchdog.pings)
                .then(|| (progress_at.plus(stall_ns), "the other side has stopped reading")),
        ];

        let idle = (self.received_at.max(self.sent_at).plus(IDLE_NS), IDLE);
        limits
            .into_iter()
            .flatten()
            .fold(idle, |first, limit| cmp::min_by_key(first, limit, |(at, _)| *at))
    }

    fn ping_at(&self, timeout_ns: u64) -> Option<Instant> {
        self.watchdog.pings.then(|| self.sent_at.plus(timeout_ns / 3))
    }

    /// Returns when to acknowledge what has happened at `since`, in time for both sides' timeouts.
    fn acknowledge_at(&self, since: Option<Instant>, timeout_ns: u64) -> Option<Instant> {
        if !self.watchdog.acknowledges {
            return None;
        }

        let shorter_ns = timeout_ns.min(self.peer_timeout_ns).max(super::TIMEOUT_MIN_NS);
        since.map(|since| since.plus(shorter_ns / 4))
    }

    fn pong_at(&self, timeout_ns: u64) -> Option<Instant> {
        self.acknowledge_at(self.unacknowledged_since.or(self.paused_since), timeout_ns)
    }

    fn busy_at(&self, timeout_ns: u64) -> Option<Instant> {
        self.acknowledge_at(self.busy_since, timeout_ns)
    }

    pub(super) fn deadline(&self, timeout_ns: u64) -> Instant {
        let (expires_at, _) = self.expiry(timeout_ns);
        let signal_at = earliest([
            self.ping_at(timeout_ns),
            self.pong_at(timeout_ns),
            self.busy_at(timeout_ns),
            self.recheck_at,
        ]);
        signal_at.map_or(expires_at, |at| at.min(expires_at))
    }

    /// Adds a control frame to the output if one is due, or reports that the connection is dead.
    pub(super) fn on_timer(&mut self, now: Instant, timeout_ns: u64) -> Result<(), Failure> {
        let (expires_at, reason) = self.expiry(timeout_ns);
        if expires_at <= now {
            let kind = if reason == IDLE { FailureKind::Ended } else { FailureKind::Slow };
            return Err(Failure::new(kind, reason));
        }

        if self.ping_at(timeout_ns).is_some_and(|at| at <= now) {
            self.output.extend(Control::Ping.encode());
            self.on_frame_sent(now);
        } else if self.busy_at(timeout_ns).is_some_and(|at| at <= now) {
            self.output.extend(Control::Busy.encode());
            self.busy_since = None;
            self.on_frame_sent(now);
        } else if self.pong_at(timeout_ns).is_some_and(|at| at <= now) {
            self.output.extend(Control::Pong.encode());
            self.unacknowledged_since = None;
            self.renew_pause(now);
        }
        Ok(())
    }
}
