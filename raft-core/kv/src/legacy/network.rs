//! The connections of a server: a link to each other node, and all incoming connections.
//!
//! A link carries messages in one direction, and is dialed again when it breaks. Messages are
//! dropped meanwhile, because the core retransmits them. Each link starts with the sender's address
//! book.

use std::{
    collections::HashMap,
    fmt,
    io::{self, ErrorKind},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc::SyncSender},
    thread,
    time::{Duration, Instant},
};

use raft_core::{
    NodeId,
    driver::{self, Who},
};

use crate::{
    connection::{self, FRAME_TIME, Frame, Hello, IDLE_TIME, Outgoing, PREFACE, garbage},
    driver::Fact,
    metrics,
    tls::{Channel, Identity},
};

/// The pause before a link is dialed again.
const REDIAL_PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of incoming connections.
const ACCEPTED_MAX: usize = 512;

/// All connections of a server.
pub struct Network {
    /// This node's greeting.
    hello: Mutex<Hello>,
    /// The link to each known node, while it is connected.
    links: Mutex<HashMap<NodeId, Option<Outgoing>>>,
    /// The incoming connections, each with the time of its latest frame.
    accepted: Mutex<HashMap<SocketAddr, (Instant, Arc<TcpStream>)>>,
    identity: Option<Identity>,
    inbox: SyncSender<Fact>,
}

impl Network {
    /// Starts to accept connections from `listener`.
    pub fn start(
        hello: Hello,
        identity: Option<Identity>,
        listener: TcpListener,
        inbox: SyncSender<Fact>,
    ) -> Arc<Self> {
        let network = Arc::new(Self {
            hello: Mutex::new(hello),
            links: Mutex::default(),
            accepted: Mutex::default(),
            identity,
            inbox,
        });

        let host = Arc::clone(&network);
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let host = Arc::clone(&host);
                thread::spawn(move || host.serve(Arc::new(socket)));
            }
        });
        network
    }

    /// Replaces this node's greeting, and dials each node in its address book.
    pub fn greet(self: &Arc<Self>, hello: Hello) {
        let mut own = lock(&self.hello);
        *own = hello;
        for node in own.book.keys().copied().filter(|node| Some(*node) != own.node) {
            lock(&self.links).entry(node).or_insert_with(|| {
                let network = Arc::clone(self);
                thread::spawn(move || network.keep_linked(node));
                None
            });
        }
    }

    /// Sends a frame, or drops it.
    pub fn send(&self, to: NodeId, frame: &Frame) {
        let link = lock(&self.links).get(&to).cloned().flatten();
        if !link.is_some_and(|link| link.send(frame)) {
            metrics::DROPPED.add(1);
        }
    }

    /// Keeps a connection to `node` for as long as it is in the address book.
    fn keep_linked(&self, node: NodeId) {
        loop {
            if let Err(error) = self.link(node) {
                record_failure(node, &error);
            }
            lock(&self.links).insert(node, None);
            thread::sleep(REDIAL_PAUSE);

            // The lock keeps `greet` from adding the node again before the link is removed.
            let hello = lock(&self.hello);
            if !hello.book.contains_key(&node) {
                lock(&self.links).remove(&node);
                return;
            }
        }
    }

    /// Dials `node`, and returns when the connection breaks, or after `IDLE_TIME` without input.
    fn link(&self, node: NodeId) -> io::Result<()> {
        let hello = lock(&self.hello).clone();
        let address = hello.book.get(&node).ok_or(ErrorKind::NotFound)?;
        let (mut incoming, outgoing, _, theirs) =
            connection::connect(address, self.identity.as_ref(), Some(node), &hello)?;
        lock(&self.links).insert(node, Some(outgoing));
        self.deliver(Who::Node(node), Frame::Hello(theirs));
        incoming.receive(IDLE_TIME).map(drop) // The other node sends nothing here.
    }

    /// Passes a frame to the inbox. A full inbox blocks this thread, which slows down the sender.
    fn deliver(&self, from: Who<Outgoing>, frame: Frame) {
        let _server_has_stopped = self.inbox.send(Fact::Core(driver::Fact::Said(from, frame)));
    }

    /// Serves an incoming connection.
    fn serve(&self, socket: Arc<TcpStream>) {
        let Ok(at) = socket.peer_addr() else { return };
        self.register(at, Arc::clone(&socket));
        if let Err(error) = self.read_frames(at, socket) {
            record_failure(at, &error);
        }

        let mut accepted = lock(&self.accepted);
        accepted.remove(&at);
        metrics::CONNECTIONS.set(accepted.len() as u64);
    }

    /// Registers an incoming connection. At the limit, closes the one that has been silent for
    /// longest.
    fn register(&self, at: SocketAddr, socket: Arc<TcpStream>) {
        let mut accepted = lock(&self.accepted);
        accepted.insert(at, (Instant::now(), socket));
        metrics::CONNECTIONS.set(accepted.len() as u64);

        if accepted.len() > ACCEPTED_MAX
            && let Some((&silent, (_, socket))) =
                accepted.iter().min_by_key(|(_, (last_frame, _))| *last_frame)
        {
            let _closed_already = socket.shutdown(Shutdown::Both);
            accepted.remove(&silent);
            let reason = "too many are connected, and it was silent for longest";
            record_failure(silent, &io::Error::new(ErrorKind::QuotaExceeded, reason));
        }
    }

    fn read_frames(&self, at: SocketAddr, socket: Arc<TcpStream>) -> io::Result<()> {
        let secure = |socket| Channel::answer(socket, self.identity.as_ref());
        let (mut incoming, outgoing) = connection::open(socket, secure)?;
        match incoming.preface(FRAME_TIME)? {
            PREFACE => outgoing.write(PREFACE.to_vec()),
            [b'G', b'E', b'T', b' ', ..] => {
                outgoing.write(metrics::page().into_bytes());
                incoming.drain();
                return Ok(());
            }
            _ => return Err(garbage("the other side uses another protocol")),
        };

        let Frame::Hello(hello) = incoming.receive(FRAME_TIME)? else {
            return Err(garbage("the other side sent no greeting"));
        };
        let own = lock(&self.hello).clone();
        outgoing.send(&Frame::Hello(own.clone()));
        if own.cluster != hello.cluster {
            incoming.drain(); // The greeting shows the other side why.
            return Err(io::Error::new(ErrorKind::InvalidInput, "it expects another cluster"));
        }

        let node = hello.node;
        let from = node.map_or_else(|| Who::Client(outgoing.clone()), Who::Node);
        if let Some(node) = node {
            if !incoming.is_from(node) {
                let reason = format!("its certificate is not that of {node}");
                return Err(io::Error::new(ErrorKind::PermissionDenied, reason));
            }
            self.deliver(from.clone(), Frame::Hello(hello));
        }

        loop {
            let frame = incoming.receive(IDLE_TIME)?;
            lock(&self.accepted)
                .entry(at)
                .and_modify(|(last_frame, _)| *last_frame = Instant::now());
            if !frame.is_said_by(node) {
                return Err(garbage("the other side sent a frame that its role may not send"));
            }
            self.deliver(from.clone(), frame);
        }
    }
}

/// Counts a failed connection, and logs ever fewer failures of each kind. An ordinary
/// disconnection is ignored.
fn record_failure(peer: impl fmt::Display, error: &io::Error) {
    let count = match error.kind() {
        ErrorKind::InvalidData => &metrics::GARBAGE,
        ErrorKind::TimedOut | ErrorKind::WouldBlock => &metrics::SLOW,
        ErrorKind::PermissionDenied => &metrics::STRANGERS,
        ErrorKind::InvalidInput => &metrics::FOREIGN,
        ErrorKind::QuotaExceeded => &metrics::EXCESS,
        _ => return,
    };
    if count.add(1) {
        eprintln!("closed the connection with {peer}: {error}");
    }
}

/// Ignores poisoning, because a map stays valid after another thread's panic.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
