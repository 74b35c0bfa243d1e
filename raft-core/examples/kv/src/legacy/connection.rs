//! One connection: frames out of a bounded queue, frames in within a bounded time.
//!
//! The kind of the error that ends it says why: `TimedOut` is too slow, `InvalidData` is garbage,
//! `PermissionDenied` has no right certificate, `InvalidInput` is somebody else than was called.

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

/// How every connection begins. The core's frames follow.
pub const PREFACE: [u8; 8] = *b"raft-kv1";
/// Most bytes of a frame.
pub const FRAME_BYTES_MAX: usize = 1 << 20;
/// Bytes that wait to be sent on one connection.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// Bytes that wait on all of them. Beyond it only small answers are given.
const ALL_BYTES_MAX: usize = 64 << 20;
const SMALL_BYTES: usize = 64 << 10;
/// A frame that has begun must have come in this time, and one that is sent must be taken.
pub const FRAME_TIME: Duration = Duration::from_secs(10);
/// A connection on which nothing comes for so long is closed; whoever needs it makes another one.
pub const IDLE_TIME: Duration = Duration::from_secs(600);
/// Whoever is called must greet in this time, or somebody else is called.
pub const GREETING_TIME: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 64 << 10;

static ALL_BYTES: AtomicUsize = AtomicUsize::new(0);

/// What is said.
pub type Frame = FrameOf<Kv>;

/// What both directions share.
struct Line {
    channel: Channel,
    /// Bytes that wait to be sent.
    queued: AtomicUsize,
    /// It was closed because the other side takes nothing.
    is_slow: AtomicBool,
}

/// A frame that waits, and counts until it is sent.
struct Waiting {
    frame: Vec<u8>,
    line: Arc<Line>,
}

/// Reads frames.
pub struct Incoming {
    line: Arc<Line>,
    buffer: BytesMut,
}

/// Takes frames for a connection and never waits: a thread of its own writes them.
#[derive(Clone)]
pub struct Outgoing {
    queue: Sender<Waiting>,
    line: Arc<Line>,
}

/// Calls an address, where this node should be, or any server. Returns who is there, and what he says.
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
        return Err(garbage("no server of kv"));
    }
    let Frame::Hello(theirs) = incoming.receive(GREETING_TIME)? else {
        return Err(garbage("it does not say who it is"));
    };
    let there = hello.meets(&theirs, node);
    let there = there.map_err(|stranger| io::Error::new(ErrorKind::InvalidInput, stranger))?;
    Ok((incoming, outgoing, there, theirs))
}

/// Makes a connection of a socket. `secure` says who is at its other end.
pub fn open(
    socket: Arc<TcpStream>,
    secure: impl FnOnce(Arc<TcpStream>) -> io::Result<Channel>,
) -> io::Result<(Incoming, Outgoing)> {
    // Nobody is waited for without end.
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(FRAME_TIME))?;
    socket.set_write_timeout(Some(FRAME_TIME / 2))?; // and as long again for what is left
    let (channel, queued) = (secure(socket)?, AtomicUsize::new(0));
    let line = Arc::new(Line { channel, queued, is_slow: AtomicBool::new(false) });
    let (writing, (queue, frames)) = (Arc::clone(&line), mpsc::channel());
    thread::spawn(move || {
        let written = writing.write_all_of(&frames);
        writing.close(written.is_err_and(|error| is_late(&error)));
    });
    Ok((Incoming { line: Arc::clone(&line), buffer: BytesMut::new() }, Outgoing { queue, line }))
}

/// Why a connection ends on which something came that makes no sense.
pub fn garbage(why: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

fn is_late(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

impl Line {
    /// Writes what is there as one: frames that gather while the socket is busy cost one call.
    fn write_all_of(&self, queue: &Receiver<Waiting>) -> io::Result<()> {
        while let Ok(first) = queue.recv() {
            let (mut bytes, mut until_written) = (Vec::new(), Vec::new());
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

    /// Ends the connection, for both sides.
    fn close(&self, is_slow: bool) {
        self.is_slow.fetch_or(is_slow, Relaxed);
        let _closed_already = self.channel.socket.shutdown(Shutdown::Both);
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.line.queued.fetch_sub(self.frame.len(), Relaxed);
        ALL_BYTES.fetch_sub(self.frame.len(), Relaxed);
    }
}

impl Outgoing {
    /// Takes a frame to be sent. `false` if too much waits already: it is dropped.
    pub fn send(&self, frame: &Frame) -> bool {
        frame.encode(FRAME_BYTES_MAX).is_ok_and(|bytes| self.write(bytes))
    }

    /// The same with any bytes.
    pub fn write(&self, frame: Vec<u8>) -> bool {
        let (line, len) = (Arc::clone(&self.line), frame.len());
        ALL_BYTES.fetch_add(len, Relaxed);
        let queued = line.queued.fetch_add(len, Relaxed) + len;
        let waiting = Waiting { frame, line };
        queued <= QUEUE_BYTES_MAX && self.queue.send(waiting).is_ok()
    }

    /// Sends an answer. Whoever does not take his answers is cut off; his client asks again.
    pub fn answer(&self, frame: &Frame) {
        let is_small = |len| self.line.queued.load(Relaxed) + len <= SMALL_BYTES;
        let has_room = |len| ALL_BYTES.load(Relaxed) <= ALL_BYTES_MAX || is_small(len);
        let bytes = frame.encode(FRAME_BYTES_MAX).unwrap_or_default();
        if !has_room(bytes.len()) || !self.write(bytes) {
            self.line.close(true);
        }
    }
}

impl Incoming {
    /// Whether the other side is this node.
    pub fn is_from(&self, node: NodeId) -> bool {
        self.line.channel.is(node)
    }

    /// Reads the first bytes of the other side, which must come in this time.
    pub fn preface(&mut self, wait: Duration) -> io::Result<[u8; 8]> {
        let until = Instant::now() + wait;
        while self.buffer.len() < PREFACE.len() {
            self.read(until)?;
        }
        Ok(self.buffer.split_to(PREFACE.len()).as_ref().try_into().unwrap_or_default())
    }

    /// The next frame, if it begins to come in this time.
    pub fn receive(&mut self, idle: Duration) -> io::Result<Frame> {
        let mut until = Instant::now() + if self.buffer.is_empty() { idle } else { FRAME_TIME };
        loop {
            if let Some(frame) = Frame::cut(&mut self.buffer, FRAME_BYTES_MAX).map_err(garbage)? {
                return Ok(frame);
            }
            let begins = self.buffer.is_empty();
            self.read(until)?;
            if begins {
                until = Instant::now() + FRAME_TIME;
            }
        }
    }

    /// Waits until the other side has read what it was told and hangs up.
    pub fn drain(&mut self) {
        while self.read(Instant::now() + FRAME_TIME).is_ok() {
            self.buffer.clear();
        }
    }

    /// Takes what is there. Memory grows with what has come, never with what was announced.
    fn read(&mut self, until: Instant) -> io::Result<()> {
        // No time at all would mean for ever.
        let wait = until.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        self.line.channel.socket.set_read_timeout(Some(wait))?;
        let old = self.buffer.len();
        self.buffer.resize(old + READ_BYTES, 0);
        let read = self.line.channel.read(&mut self.buffer[old..]);
        self.buffer.truncate(old + *read.as_ref().unwrap_or(&0));
        let late = until <= Instant::now() || read.as_ref().is_err_and(is_late);
        match read {
            _ if self.line.is_slow.load(Relaxed) || late && old > 0 => {
                let why = "it sends too slowly, or does not take what it is sent";
                Err(io::Error::new(ErrorKind::TimedOut, why))
            }
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            // Nobody's fault: it had nothing to say.
            Err(_) if late => Err(ErrorKind::ConnectionAborted.into()),
            // As after a process was stopped and goes on.
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
            read => read.map(drop),
        }
    }
}
