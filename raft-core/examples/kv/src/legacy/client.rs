//! A client: the core's, with a clock and sockets.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    io,
    sync::mpsc::{self, Receiver, Sender},
    thread,
    time::{Duration, Instant as WallClock},
};

use raft_core::{
    Instant, NodeId,
    client::{self, BlockingClient, Never},
    rsm::machines::Kv,
};

use crate::{
    commands::Trouble,
    connection::{self, Book, FRAME_BYTES_MAX, Frame, Hello, IDLE_TIME, Outgoing},
    tls::Identity,
};

/// The minimum interval between two requests for a server's address book.
const REFRESH_TIME: Duration = Duration::from_millis(500);

/// A client. What it writes happens once, however often it is sent.
pub type Client = BlockingClient<Kv, Wires>;

/// Tries until it works, or gives the last failure back when the time is over.
pub fn retry<T>(
    patience: Duration,
    mut what: impl FnMut() -> Result<T, Trouble>,
) -> Result<T, Trouble> {
    let began = WallClock::now();
    loop {
        match what() {
            Err(_) if began.elapsed() < patience => thread::sleep(Duration::from_millis(20)),
            result => return result,
        }
    }
}

/// Asks the first server that answers who the others are. Each request is given so much time.
pub fn connect(
    cluster: &str,
    servers: &[String],
    identity: Option<Identity>,
    patience: Duration,
) -> Result<Client, Trouble> {
    let hello = Hello { cluster: cluster.to_owned(), ..Hello::default() };
    let ((tell, news), open, began) = (mpsc::channel(), HashMap::new(), WallClock::now());
    let mut wires = Wires { hello, identity, open, news, tell, began, refreshed: None };
    let mut why = "none is named".to_owned();
    for address in servers {
        match wires.call(address, None) {
            Ok(()) => {
                let random = || u128::from(RandomState::new().hash_one(0_u8));
                let nonce = random() << 64 | random();
                return Ok(Client::new(wires, nonce, patience.as_nanos() as u64)?);
            }
            Err(error) => why = format!("{address}: {error}"),
        }
    }
    let how = "name some with --servers, and yours with --certs if they have certificates";
    Err(format!("no server answers ({why}): {how}").into())
}

/// Connections to servers, made when they are needed.
pub struct Wires {
    /// The cluster's name, and who can be reached where.
    hello: Hello,
    identity: Option<Identity>,
    open: HashMap<NodeId, Outgoing>,
    /// What a server said, or that it is gone.
    news: Receiver<(NodeId, Option<Frame>)>,
    /// For the threads that read.
    tell: Sender<(NodeId, Option<Frame>)>,
    began: WallClock,
    /// When a server was last asked for its address book.
    refreshed: Option<WallClock>,
}

impl Wires {
    /// Connects with an address, and learns who is there.
    fn call(&mut self, address: &str, node: Option<NodeId>) -> io::Result<()> {
        let (mut incoming, outgoing, node, theirs) =
            connection::connect(address, self.identity.as_ref(), node, &self.hello)?;
        let known = std::mem::take(&mut self.hello.book);
        self.hello.book = theirs.book.into_iter().chain(known).collect(); // what was known counts
        self.open.insert(node, outgoing);
        let tell = self.tell.clone();
        thread::spawn(move || {
            while let Ok(frame) = incoming.receive(IDLE_TIME) {
                if tell.send((node, Some(frame))).is_err() {
                    return;
                }
            }
            let _client_is_gone = tell.send((node, None));
        });
        Ok(())
    }

    fn call_node(&mut self, node: NodeId) -> bool {
        let address = self.hello.book.get(&node).cloned();
        address.is_some_and(|address| self.call(&address, Some(node)).is_ok())
    }

    /// Asks a connected server for the address of `node`, which may have joined or moved since this
    /// client connected. Returns whether the address has changed.
    fn refresh(&mut self, node: NodeId) -> bool {
        if self.refreshed.is_some_and(|at| at.elapsed() < REFRESH_TIME) {
            return false;
        }
        let Some(address) = self.open.keys().find_map(|open| self.hello.book.get(open)) else {
            return false;
        };
        self.refreshed = Some(WallClock::now());
        let greeted = connection::connect(address, self.identity.as_ref(), None, &self.hello);
        let Some(new) = greeted.ok().and_then(|(.., mut theirs)| theirs.book.remove(&node)) else {
            return false;
        };
        self.hello.book.insert(node, new.clone()) != Some(new)
    }
}

impl client::Wires<Kv> for Wires {
    fn now(&self) -> Instant {
        Instant(self.began.elapsed().as_nanos() as u64)
    }

    fn book(&self) -> &Book {
        &self.hello.book
    }

    fn send(&mut self, to: NodeId, frame: Frame) -> bool {
        let is_connected = self.open.contains_key(&to)
            || self.call_node(to)
            || self.refresh(to) && self.call_node(to);
        is_connected && self.open.get(&to).is_some_and(|link| link.send(&frame))
    }

    fn check(&self, frame: &Frame) -> Result<(), Never> {
        let too_large = Never::TooLarge { max: FRAME_BYTES_MAX as u64 };
        frame.encode(FRAME_BYTES_MAX).map(drop).map_err(|_| too_large)
    }

    fn receive(&mut self, until: Instant) -> Option<(NodeId, Option<Frame>)> {
        let wait = Duration::from_nanos(until.since(self.now()));
        let (from, frame) = self.news.recv_timeout(wait).ok()?;
        if frame.is_none() {
            self.open.remove(&from); // the next frame makes another connection
        }
        Some((from, frame))
    }
}
