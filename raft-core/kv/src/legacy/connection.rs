//! One connection, with a bounded output queue and timeouts for its input.
//!
//! The kind of an error gives the cause: `TimedOut` for a slow peer, `InvalidData` for garbage,
//! `PermissionDenied` for an invalid certificate, and `InvalidInput` for another node or cluster.

use std::{
    error::Error,
    io::{self, ErrorKind},
    net::{Shutdown, TcpStream, ToSocketAddrs},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
        mpsc::{self, Receiver, Sender},
    },
    thread,
    time::{Duration, Instant},
};

use bytes::BytesMut;
pub use raft_core::client::protocol::{Book, Hello, Operate, Operated};
use raft_core::{NodeId, client::protocol::FrameOf, rsm::machines::Kv};

use crate::tls::{Channel, Identity};

/// The first bytes of every connection. The core's frames follow.
pub const PREFACE: [u8; 8] = *b"raft-kv1";
/// The maximum size of a frame.
pub const FRAME_BYTES_MAX: usize = 1 << 20;
/// The maximum number of queued bytes on one connection.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// The number of queued bytes on all connections beyond which only small responses are sent.
const ALL_BYTES_MAX: usize = 64 << 20;
const SMALL_BYTES: usize = 64 << 10;
/// The time in which a frame must be completely received or sent.
pub const FRAME_TIME: Duration = Duration::from_secs(10);
/// The time after which a connection without input is closed.
pub const IDLE_TIME: Duration = Duration::from_secs(600);
/// The timeout for connecting to a server, and for its greeting.
pub const GREETING_TIME: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 64 << 10;

static ALL_BYTES: AtomicUsize = AtomicUsize::new(0);

/// A frame of the key-value server.
pub type Frame = FrameOf<Kv>;

/// The state that both directions of a connection share.
struct Shared {
    channel: Channel,
    /// The number of queued bytes.
    queued: AtomicUsize,
    /// Whether the connection was closed because the other side stopped reading.
    is_slow: AtomicBool,
}

/// A queued frame, whose bytes count against the limits until it is dropped.
struct QueuedFrame {
    frame: Vec<u8>,
    shared: Arc<Shared>,
}

/// The receiving half of a connection.
pub struct Incoming {
    shared: Arc<Shared>,
    buffer: BytesMut,
}

/// The sending half of a connection. It never blocks, because a separate thread writes the frames.
#[derive(Clone)]
pub struct Outgoing {
    queue: Sender<QueuedFrame>,
    shared: Arc<Shared>,
}

/// Connects to `address`, and expects `node` there, or any server if `node` is `None`. Returns both
/// halves of the connection, the server's id and its greeting.
pub fn connect(
    address: &str,
    identity: Option<&Identity>,
    node: Option<NodeId>,
    hello: &Hello,
) -> io::Result<(Incoming, Outgoing, NodeId, Hello)> {
    let mut socket = Err(ErrorKind::AddrNotAvailable.into());
    for at in address.to_socket_addrs()? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&at, GREETING_TIME));
    }

    let secure = |socket| Channel::call(socket, identity, node);
    let (mut incoming, outgoing) = open(socket?.into(), secure)?;
    outgoing.write(PREFACE.to_vec());
    outgoing.send(&Frame::Hello(hello.clone()));

    if incoming.preface(GREETING_TIME)? != PREFACE {
        return Err(garbage("the other side is not a kv server"));
    }
    let Frame::Hello(theirs) = incoming.receive(GREETING_TIME)? else {
        return Err(garbage("the other side sent no greeting"));
    };
    let peer = hello.meets(&theirs, node);
    let peer = peer.map_err(|mismatch| io::Error::new(ErrorKind::InvalidInput, mismatch))?;
    Ok((incoming, outgoing, peer, theirs))
}

/// Creates a connection from `socket`. `secure` performs the TLS handshake, if there is one.
pub fn open(
    socket: Arc<TcpStream>,
    secure: impl FnOnce(Arc<TcpStream>) -> io::Result<Channel>,
) -> io::Result<(Incoming, Outgoing)> {
    // Every read and write has a timeout.
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(FRAME_TIME))?;
    socket.set_write_timeout(Some(FRAME_TIME / 2))?; // A partial write may double this.

    let channel = secure(socket)?;
    let queued = AtomicUsize::new(0);
    let shared = Arc::new(Shared { channel, queued, is_slow: AtomicBool::new(false) });

    let writer = Arc::clone(&shared);
    let (queue, frames) = mpsc::channel();
    thread::spawn(move || {
        let written = writer.write_all_of(&frames);
        writer.close(written.is_err_and(|error| is_timeout(&error)));
    });
    Ok((
        Incoming { shared: Arc::clone(&shared), buffer: BytesMut::new() },
        Outgoing { queue, shared },
    ))
}

/// Returns the error for input that does not follow the protocol.
pub fn garbage(why: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

impl Shared {
    /// Writes the queued frames, in as few system calls as possible.
    fn write_all_of(&self, queue: &Receiver<QueuedFrame>) -> io::Result<()> {
        while let Ok(first) = queue.recv() {
            let mut bytes = Vec::new();
            let mut until_written = Vec::new();
            for waiting in std::iter::once(first).chain(queue.try_iter()) {
                bytes.extend_from_slice(&waiting.frame);
                until_written.push(waiting);
                if bytes.len() >= READ_BYTES {
                    break;
                }
            }
            self.channel.write_all(&bytes)?;
        }
        Ok(())
    }

    /// Closes the connection in both directions.
    fn close(&self, is_slow: bool) {
        self.is_slow.fetch_or(is_slow, Relaxed);
        let _closed_already = self.channel.socket.shutdown(Shutdown::Both);
    }
}

impl Drop for QueuedFrame {
    fn drop(&mut self) {
        self.shared.queued.fetch_sub(self.frame.len(), Relaxed);
        ALL_BYTES.fetch_sub(self.frame.len(), Relaxed);
    }
}

impl Outgoing {
    /// Queues a frame. Returns `false` and drops the frame if it cannot be encoded, the queue is
    /// full, or the writing thread has ended.
    pub fn send(&self, frame: &Frame) -> bool {
        frame.encode(FRAME_BYTES_MAX).is_ok_and(|bytes| self.write(bytes))
    }

    /// Queues raw bytes like [`Outgoing::send`].
    pub fn write(&self, frame: Vec<u8>) -> bool {
        let shared = Arc::clone(&self.shared);
        let len = frame.len();
        ALL_BYTES.fetch_add(len, Relaxed);
        let queued = shared.queued.fetch_add(len, Relaxed) + len;
        let waiting = QueuedFrame { frame, shared };
        queued <= QUEUE_BYTES_MAX && self.queue.send(waiting).is_ok()
    }

    /// Queues a response, or closes the connection if the client does not read its responses.
    pub fn answer(&self, frame: &Frame) {
        let is_small = |len| self.shared.queued.load(Relaxed) + len <= SMALL_BYTES;
        let has_room = |len| ALL_BYTES.load(Relaxed) <= ALL_BYTES_MAX || is_small(len);
        let bytes = frame.encode(FRAME_BYTES_MAX).unwrap_or_default();
        if !has_room(bytes.len()) || !self.write(bytes) {
            self.shared.close(true);
        }
    }
}

impl Incoming {
    /// Returns whether the other side is `node`. Without TLS, this is always true.
    pub fn is_from(&self, node: NodeId) -> bool {
        self.shared.channel.is(node)
    }

    /// Reads the preface, which must arrive within `wait`.
    pub fn preface(&mut self, wait: Duration) -> io::Result<[u8; 8]> {
        let deadline = Instant::now() + wait;
        while self.buffer.len() < PREFACE.len() {
            self.read(deadline)?;
        }
        Ok(self.buffer.split_to(PREFACE.len()).as_ref().try_into().unwrap_or_default())
    }

    /// Returns the next frame, which must start to arrive within `idle`.
    pub fn receive(&mut self, idle: Duration) -> io::Result<Frame> {
        let mut deadline = Instant::now() + if self.buffer.is_empty() { idle } else { FRAME_TIME };
        loop {
            if let Some(frame) = Frame::cut(&mut self.buffer, FRAME_BYTES_MAX).map_err(garbage)? {
                return Ok(frame);
            }

            let begins = self.buffer.is_empty();
            self.read(deadline)?;
            if begins {
                deadline = Instant::now() + FRAME_TIME;
            }
        }
    }

    /// Discards input until the connection ends, or is silent for `FRAME_TIME`.
    pub fn drain(&mut self) {
        while self.read(Instant::now() + FRAME_TIME).is_ok() {
            self.buffer.clear();
        }
    }

    /// Reads more bytes. The buffer grows with the bytes that arrive, not with an announced length.
    fn read(&mut self, deadline: Instant) -> io::Result<()> {
        // A socket rejects a timeout of zero.
        let wait = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        self.shared.channel.socket.set_read_timeout(Some(wait))?;

        let old = self.buffer.len();
        self.buffer.resize(old + READ_BYTES, 0);
        let read = self.shared.channel.read(&mut self.buffer[old..]);
        self.buffer.truncate(old + *read.as_ref().unwrap_or(&0));

        let timed_out = deadline <= Instant::now() || read.as_ref().is_err_and(is_timeout);
        match read {
            _ if self.shared.is_slow.load(Relaxed) || timed_out && old > 0 => {
                let why = "the other side sends too slowly, or has stopped reading";
                Err(io::Error::new(ErrorKind::TimedOut, why))
            }
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            // The connection was merely idle.
            Err(_) if timed_out => Err(ErrorKind::ConnectionAborted.into()),
            // This happens when a stopped process continues.
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
            read => read.map(drop),
        }
    }
}
