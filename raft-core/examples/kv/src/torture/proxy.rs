//! A network that can be partitioned, made of one proxy in front of each server.
//!
//! A proxy learns from the first frame of a connection which node has dialed it. The connections of
//! clients are never disturbed.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::Duration,
};

use bytes::BytesMut;
use raft_core::{
    NodeId,
    client::protocol::{Book, Frame},
};

/// The number of bytes before the first frame of a connection.
const PREFACE_BYTES: usize = 8;
const BUFFER_BYTES: usize = 64 << 10;

/// The state of the link from one server to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// Bytes pass.
    Open,
    /// Bytes are held until the link is open again, so old messages arrive late.
    Silent,
    /// Every connection between the two servers is closed.
    Closed,
}

#[derive(Clone)]
struct Links(Arc<Mutex<BTreeMap<(NodeId, NodeId), Link>>>);

impl Links {
    /// Returns the state of a link. A client has no node id.
    fn get(&self, from: Option<NodeId>, to: Option<NodeId>) -> Link {
        let links = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        from.zip(to).and_then(|link| links.get(&link).copied()).unwrap_or(Link::Open)
    }
}

/// The proxies of all servers.
pub struct Proxy {
    links: Links,
    book: Book,
}

impl Proxy {
    /// Starts a proxy for each of `servers`.
    pub fn start(servers: &Book) -> io::Result<Self> {
        let pairs = servers.keys().flat_map(|from| servers.keys().map(move |to| (*from, *to)));
        let links = Links(Arc::new(Mutex::new(pairs.map(|pair| (pair, Link::Open)).collect())));
        let mut book = Book::new();
        for (id, address) in servers.clone() {
            let listener = loop {
                // The ports of the servers are free until the servers start.
                let listener = TcpListener::bind("127.0.0.1:0")?;
                let own = listener.local_addr()?.to_string();
                if servers.values().all(|address| *address != own) {
                    book.insert(id, own);
                    break listener;
                }
            };
            let links = links.clone();
            thread::spawn(move || {
                for caller in listener.incoming().flatten() {
                    let (address, links) = (address.clone(), links.clone());
                    thread::spawn(move || relay(&caller, id, &address, &links));
                }
            });
        }
        Ok(Self { links, book })
    }

    /// Returns the address of each server's proxy.
    pub const fn book(&self) -> &Book {
        &self.book
    }

    /// Sets the state of each link for which `is_chosen(from, to)` is true.
    pub fn set(&self, state: Link, is_chosen: impl Fn(NodeId, NodeId) -> bool) {
        let mut links = self.links.0.lock().unwrap_or_else(PoisonError::into_inner);
        let chosen = links.iter_mut().filter(|((from, to), _)| is_chosen(*from, *to));
        chosen.for_each(|(_, link)| *link = state);
    }
}

/// Connects `caller` with the server `id`, which listens at `address`, until either side closes.
fn relay(caller: &TcpStream, id: NodeId, address: &str, links: &Links) -> io::Result<()> {
    let (node, handshake) = read_handshake(caller)?;
    let server = TcpStream::connect(address)?;
    let forward = |first: &[u8], from: &TcpStream, to: &TcpStream, link: &dyn Fn() -> Link| {
        let _closed = copy(first, from, to, link);
        let _both = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
    };
    thread::scope(|scope| {
        scope.spawn(|| forward(&[], &server, caller, &|| links.get(Some(id), node)));
        forward(&handshake, caller, &server, &|| links.get(node, Some(id)));
    });
    Ok(())
}

/// Reads up to the end of the first frame. Returns the node that has sent it, and all bytes read.
fn read_handshake(mut caller: &TcpStream) -> io::Result<(Option<NodeId>, Vec<u8>)> {
    let (mut bytes, mut buffer) = (Vec::new(), [0; 1_024]);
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
fn copy(
    first: &[u8],
    mut from: &TcpStream,
    mut to: &TcpStream,
    link: &dyn Fn() -> Link,
) -> io::Result<()> {
    from.set_read_timeout(Some(Duration::from_millis(50)))?;
    to.set_nodelay(true)?;
    let (mut buffer, mut len) = (first.to_vec(), first.len());
    buffer.resize(len.max(BUFFER_BYTES), 0);
    loop {
        while link() == Link::Silent {
            thread::sleep(Duration::from_millis(5));
        }
        if link() == Link::Closed {
            return Ok(());
        }
        to.write_all(&buffer[..len])?;
        len = match from.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(read) => read,
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error),
        };
    }
}

#[cfg(test)]
mod tests {
    use raft_core::rsm::machines::{Kv, KvCommand};
    use raft_runtime::Config;

    use super::*;
    use crate::client::retry;

    #[test]
    fn the_servers_cannot_bypass_a_partition() {
        let listeners = [1, 2, 3].map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
        let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
        let book = listeners.iter().map(|(id, it)| (NodeId(*id), address(it))).collect();
        let proxy = Proxy::start(&book).unwrap();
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
