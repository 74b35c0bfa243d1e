//! Who is connected: a link to each other node, and whoever calls.
//!
//! A link carries messages one way, from here to there; answers come back on the other node's link. It
//! is made anew when it breaks, and what cannot be sent meanwhile is dropped: the core sends it again.
//! Addresses spread by themselves, since each link begins with all that its side knows.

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

/// How long a link waits before it calls again.
const PAUSE: Duration = Duration::from_millis(100);
/// Connections that others may have open here.
const GUESTS_MAX: usize = 512;

/// All connections of a server.
pub struct Network {
    /// What this node says of itself and of others.
    hello: Mutex<Hello>,
    /// Each node that is called, and the way to it while there is one.
    links: Mutex<HashMap<NodeId, Option<Outgoing>>>,
    /// Who calls from where, and when he last said something.
    guests: Mutex<HashMap<SocketAddr, (Instant, Arc<TcpStream>)>>,
    identity: Option<Identity>,
    inbox: SyncSender<Fact>,
}

impl Network {
    /// Begins to listen.
    pub fn start(
        hello: Hello,
        identity: Option<Identity>,
        listener: TcpListener,
        inbox: SyncSender<Fact>,
    ) -> Arc<Self> {
        let (links, guests, hello) = (Mutex::default(), Mutex::default(), Mutex::new(hello));
        let network = Arc::new(Self { hello, links, guests, identity, inbox });
        let host = Arc::clone(&network);
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let host = Arc::clone(&host);
                thread::spawn(move || host.welcome(Arc::new(socket)));
            }
        });
        network
    }

    /// Says this from now on, and calls each node that it names.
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
            let _broken = self.link(node).inspect_err(|error| note_end(node, error));
            lock(&self.links).insert(node, None);
            thread::sleep(PAUSE);
            // The lock keeps `greet` from adding the node again before the link is removed.
            let hello = lock(&self.hello);
            if !hello.book.contains_key(&node) {
                lock(&self.links).remove(&node);
                return;
            }
        }
    }

    /// Calls a node, and stays until the connection breaks.
    fn link(&self, node: NodeId) -> io::Result<()> {
        let hello = lock(&self.hello).clone();
        let address = hello.book.get(&node).ok_or(ErrorKind::NotFound)?;
        let (mut incoming, outgoing, _, theirs) =
            connection::connect(address, self.identity.as_ref(), Some(node), &hello)?;
        lock(&self.links).insert(node, Some(outgoing));
        self.pass(Who::Node(node), Frame::Hello(theirs));
        incoming.receive(IDLE_TIME).map(drop) // nothing more is said here
    }

    /// Waits if there is too much to do: then the sender's socket fills up, and he waits too.
    fn pass(&self, from: Who<Outgoing>, frame: Frame) {
        let _at_its_end = self.inbox.send(Fact::Core(driver::Fact::Said(from, frame)));
    }

    /// Serves whoever calls.
    fn welcome(&self, socket: Arc<TcpStream>) {
        let Ok(at) = socket.peer_addr() else { return };
        self.enter(at, Arc::clone(&socket));
        let _over = self.answer(at, socket).inspect_err(|error| note_end(at, error));
        let mut guests = lock(&self.guests);
        guests.remove(&at);
        metrics::CONNECTIONS.set(guests.len() as u64);
    }

    /// When too many are connected, the one that was silent for longest goes. So nobody who only holds
    /// connections keeps others out, and a node that is cut off calls again.
    fn enter(&self, at: SocketAddr, socket: Arc<TcpStream>) {
        let mut guests = lock(&self.guests);
        guests.insert(at, (Instant::now(), socket));
        metrics::CONNECTIONS.set(guests.len() as u64);
        if guests.len() > GUESTS_MAX
            && let Some((&silent, (_, socket))) = guests.iter().min_by_key(|(_, (heard, _))| *heard)
        {
            let _closed_already = socket.shutdown(Shutdown::Both);
            guests.remove(&silent);
            let why = "too many are connected, and it was silent for longest";
            note_end(silent, &io::Error::new(ErrorKind::QuotaExceeded, why));
        }
    }

    fn answer(&self, at: SocketAddr, socket: Arc<TcpStream>) -> io::Result<()> {
        let secure = |socket| Channel::answer(socket, self.identity.as_ref());
        let (mut incoming, outgoing) = connection::open(socket, secure)?;
        match incoming.preface(FRAME_TIME)? {
            PREFACE => outgoing.write(PREFACE.to_vec()),
            [b'G', b'E', b'T', b' ', ..] => {
                outgoing.write(metrics::page().into_bytes());
                incoming.drain();
                return Ok(());
            }
            _ => return Err(garbage("it does not speak as servers and clients of kv do")),
        };
        let Frame::Hello(hello) = incoming.receive(FRAME_TIME)? else {
            return Err(garbage("it does not say who it is"));
        };
        let own = lock(&self.hello).clone();
        outgoing.send(&Frame::Hello(own.clone()));
        if own.cluster != hello.cluster {
            incoming.drain(); // the hello says why
            return Err(io::Error::new(ErrorKind::InvalidInput, "it calls another cluster"));
        }
        let node = hello.node;
        let from = node.map_or_else(|| Who::Client(outgoing.clone()), Who::Node);
        if let Some(node) = node {
            if !incoming.is_from(node) {
                let why = format!("its certificate is not that of {node}");
                return Err(io::Error::new(ErrorKind::PermissionDenied, why));
            }
            self.pass(from.clone(), Frame::Hello(hello));
        }
        loop {
            let frame = incoming.receive(IDLE_TIME)?;
            lock(&self.guests).entry(at).and_modify(|(heard, _)| *heard = Instant::now());
            if !frame.is_said_by(node) {
                return Err(garbage("a frame that is not for servers"));
            }
            self.pass(from.clone(), frame);
        }
    }
}

/// Counts a connection that is cut off. The operator reads of the first ones.
fn note_end(who: impl fmt::Display, why: &io::Error) {
    let count = match why.kind() {
        ErrorKind::InvalidData => &metrics::GARBAGE,
        ErrorKind::TimedOut | ErrorKind::WouldBlock => &metrics::SLOW,
        ErrorKind::PermissionDenied => &metrics::STRANGERS,
        ErrorKind::InvalidInput => &metrics::FOREIGN,
        ErrorKind::QuotaExceeded => &metrics::EXCESS,
        _ => return,
    };
    if count.add(1) {
        eprintln!("{who} is cut off: {why}");
    }
}

/// What another thread left half done here is still a map.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
