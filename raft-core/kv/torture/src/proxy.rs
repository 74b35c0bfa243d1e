//! A network that can be partitioned, made of one proxy in front of each server.
//!
//! A proxy learns from the first frame of a connection which node has dialed it. All clients count
//! as the one node [`CLIENTS`].

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use raft_core::{
    NodeId,
    client::protocol::{Book, Frame},
};

/// The number of bytes before the first frame of a connection.
const PREFACE_BYTES: usize = 8;
const BUFFER_BYTES: usize = 64 << 10;

/// The time after which a connection that drops its bytes is closed, so that its thread ends.
const DROPPING_TIME: Duration = Duration::from_secs(60);
/// The end of the links to and from clients. No server has this id.
pub const CLIENTS: NodeId = NodeId(0);

/// The state of the link from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// Bytes pass.
    Open,
    /// Bytes are held until the link is open again, so old messages arrive late.
    Silent,
    /// Every connection between the two servers is closed.
    Closed,
    /// Bytes are dropped, and neither side is notified. A connection that has lost bytes never
    /// passes any again, and is closed only after [`DROPPING_TIME`].
    Dropping,
}

/// The protocol of the port behind a proxy.
#[derive(Clone, Copy)]
enum Protocol {
    /// Nodes and clients connect, and the handshake identifies them.
    Native,
    /// Only clients connect.
    Http,
}

#[derive(Clone)]
struct Links(Arc<Mutex<BTreeMap<(NodeId, NodeId), Link>>>);

impl Links {
    fn get(&self, from: NodeId, to: NodeId) -> Link {
        let links = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        links.get(&(from, to)).copied().unwrap_or(Link::Open)
    }
}

/// The proxies of all servers.
pub struct Proxy {
    links: Links,
    book: Book,
    taken: Vec<String>,
}

impl Proxy {
    /// Starts a proxy for each of `servers`. The proxies leave the addresses in `taken` free.
    pub fn start(servers: &Book, taken: &[String]) -> io::Result<Self> {
        let nodes = || servers.keys().copied().chain([CLIENTS]);
        let pairs = nodes().flat_map(|from| nodes().map(move |to| ((from, to), Link::Open)));
        let taken = servers.values().chain(taken).cloned().collect();
        let mut proxy =
            Self { links: Links(Arc::new(Mutex::new(pairs.collect()))), book: Book::new(), taken };

        for (id, address) in servers {
            let own = proxy.listen(*id, address.clone(), Protocol::Native)?;
            proxy.book.insert(*id, own);
        }
        Ok(proxy)
    }

    /// Starts a proxy for the HTTP port of the server `id`, and returns the proxy's address.
    pub fn add_http(&self, id: NodeId, address: String) -> io::Result<String> {
        self.listen(id, address, Protocol::Http)
    }

    fn listen(&self, id: NodeId, address: String, protocol: Protocol) -> io::Result<String> {
        let (listener, own) = loop {
            // The ports of the servers are free until the servers start.
            let listener = TcpListener::bind("127.0.0.1:0")?;
            let own = listener.local_addr()?.to_string();
            if !self.taken.contains(&own) {
                break (listener, own);
            }
        };

        let links = self.links.clone();
        thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                let address = address.clone();
                let links = links.clone();
                thread::spawn(move || relay(&caller, id, &address, protocol, &links));
            }
        });
        Ok(own)
    }

    /// Returns the address of each server's proxy.
    pub const fn book(&self) -> &Book {
        &self.book
    }

    /// Sets the state of each link for which `is_chosen(from, to)` is true.
    pub fn set(&self, state: Link, is_chosen: impl Fn(NodeId, NodeId) -> bool) {
        let mut links = self.links.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (&(from, to), link) in links.iter_mut() {
            if is_chosen(from, to) {
                *link = state;
            }
        }
    }
}

/// Connects `caller` with the server `id`, which listens at `address`, until either side closes.
fn relay(
    caller: &TcpStream,
    id: NodeId,
    address: &str,
    protocol: Protocol,
    links: &Links,
) -> io::Result<()> {
    let (node, handshake) = match protocol {
        Protocol::Native => read_handshake(caller)?,
        Protocol::Http => (None, Vec::new()),
    };
    let node = node.unwrap_or(CLIENTS);
    let server = TcpStream::connect(address)?;

    let forward = |first: &[u8], from: &TcpStream, to: &TcpStream, link: &dyn Fn() -> Link| {
        if copy(first, from, to, link).is_ok_and(|link| link == Link::Dropping) {
            discard_input(from);
        }
        let _may_be_closed = from.shutdown(Shutdown::Both);
        let _may_be_closed = to.shutdown(Shutdown::Both);
    };

    thread::scope(|scope| {
        scope.spawn(|| forward(&[], &server, caller, &|| links.get(id, node)));
        forward(&handshake, caller, &server, &|| links.get(node, id));
    });
    Ok(())
}

/// Drops everything that arrives for [`DROPPING_TIME`]. It does not return early if the sender closes
/// the connection, because the other side must not learn of that either.
fn discard_input(mut from: &TcpStream) {
    let until = Instant::now() + DROPPING_TIME;
    while Instant::now() < until {
        if !matches!(from.read(&mut [0; 4_096]), Ok(1..)) {
            thread::sleep(Duration::from_millis(200));
        }
    }
}

/// Reads up to the end of the first frame. Returns the node that has sent it, and all bytes read.
fn read_handshake(mut caller: &TcpStream) -> io::Result<(Option<NodeId>, Vec<u8>)> {
    let mut bytes = Vec::new();
    let mut buffer = [0; 1_024];

    loop {
        let mut frames = BytesMut::from(bytes.get(PREFACE_BYTES..).unwrap_or_default());
        match Frame::<(), (), (), ()>::cut(&mut frames, BUFFER_BYTES) {
            Ok(Some(Frame::Hello(hello))) => return Ok((hello.node, bytes)),
            Ok(None) => {}
            _ => return Err(ErrorKind::InvalidData.into()),
        }

        match caller.read(&mut buffer)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            read => bytes.extend_from_slice(&buffer[..read]),
        }
    }
}

/// Writes `first` and then everything that arrives on `from` to `to`, as far as `link` allows.
/// Returns the state that has ended the copying.
fn copy(
    first: &[u8],
    mut from: &TcpStream,
    mut to: &TcpStream,
    link: &dyn Fn() -> Link,
) -> io::Result<Link> {
    from.set_read_timeout(Some(Duration::from_millis(50)))?;
    to.set_nodelay(true)?;
    let mut buffer = first.to_vec();
    let mut len = first.len();
    buffer.resize(len.max(BUFFER_BYTES), 0);

    loop {
        while link() == Link::Silent {
            thread::sleep(Duration::from_millis(5));
        }
        match link() {
            Link::Closed => return Ok(Link::Closed),
            Link::Dropping if len > 0 => return Ok(Link::Dropping),
            _ => {}
        }

        to.write_all(&buffer[..len])?;
        len = match from.read(&mut buffer) {
            Ok(0) => return Ok(link()),
            Ok(read) => read,
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error),
        };
    }
}

#[cfg(test)]
mod tests {
    use raft_core::rsm::machines::{Kv, KvCommand};
    use raft_kv::client::retry;
    use raft_runtime::Config;

    use super::*;

    #[test]
    fn dropped_bytes_never_arrive_and_the_connection_stays_open() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let id = NodeId(1);
        let address = server.local_addr().unwrap().to_string();
        let proxy = Proxy::start(&Book::from([(id, address.clone())]), &[]).unwrap();
        proxy.set(Link::Dropping, |from, _| from == CLIENTS);

        let mut client = TcpStream::connect(proxy.add_http(id, address).unwrap()).unwrap();
        client.write_all(b"lost").unwrap();
        let mut accepted = server.accept().unwrap().0;
        accepted.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
        assert_eq!(accepted.read(&mut [0; 4]).unwrap_err().kind(), ErrorKind::WouldBlock);

        accepted.write_all(b"back").unwrap();
        client.read_exact(&mut [0; 4]).unwrap();
    }

    #[test]
    fn the_servers_cannot_bypass_a_partition() {
        let listeners = [1, 2, 3].map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
        let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
        let book =
            listeners.iter().map(|(id, listener)| (NodeId(*id), address(listener))).collect();
        let proxy = Proxy::start(&book, &[]).unwrap();
        let servers = listeners.map(|(id, listener)| {
            let peers = proxy.book().iter().map(|(id, address)| (id.0, address));
            let config = Config::new().in_memory().id(id).peers(peers).listener(listener);
            raft_runtime::start_with_format(config, Kv::default()).unwrap()
        });
        let write = |seconds| {
            servers[0].write(KvCommand::put("a", "b")).timeout(Duration::from_secs(seconds)).wait()
        };
        write(30).unwrap();

        proxy.set(Link::Closed, |_, _| true);
        assert!(write(3).is_err());

        proxy.set(Link::Open, |_, _| true);
        retry(Duration::from_secs(30), || Ok(write(10)?)).unwrap();
    }
}
