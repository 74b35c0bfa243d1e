//! The implementation of [`Io`] with tokio, TCP and real files.
//!
//! Peers and clients are not authenticated, so use this only on a network that you trust.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use raft_core::{ConfigAction, ConfigChange, Incarnation, Instant, NodeId};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::{Mutex, mpsc, oneshot},
    task::JoinSet,
    time,
};

use crate::{Event, Io, Reply, Request};

const QUEUE_MAX: usize = 256;
const CONNECTIONS_MAX: usize = 256;
const LINE_BYTES_MAX: u64 = 64 << 10;
/// A snapshot travels in one packet, so this also limits the size of the state machine.
const PACKET_BYTES_MAX: u64 = 256 << 20;
/// The time after which a connection to a peer that accepts no data is replaced.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// A directory, and connections to peers and clients. Dropping it closes all connections.
pub struct TokioIo {
    directory: PathBuf,
    started: time::Instant,
    events: Mutex<mpsc::Receiver<Event>>,
    outboxes: BTreeMap<NodeId, mpsc::Sender<Bytes>>,
    _tasks: JoinSet<()>,
}

impl TokioIo {
    /// Starts to accept `peers` and `clients` for node `id`. The `directory` must exist, and
    /// `addresses` lists every node that may become a member.
    pub fn new(
        id: NodeId,
        directory: PathBuf,
        peers: TcpListener,
        clients: TcpListener,
        addresses: &BTreeMap<NodeId, SocketAddr>,
    ) -> Self {
        let mut tasks = JoinSet::new();
        let (sender, events) = mpsc::channel(QUEUE_MAX);
        tasks.spawn(accept(peers, sender.clone(), serve_peer));
        tasks.spawn(accept(clients, sender, serve_client));

        let mut outboxes = BTreeMap::new();
        for (peer, address) in addresses {
            let (outbox, packets) = mpsc::channel(QUEUE_MAX);
            tasks.spawn(send_to_peer(id, *address, packets));
            outboxes.insert(*peer, outbox);
        }

        let started = time::Instant::now();
        Self { directory, started, events: Mutex::new(events), outboxes, _tasks: tasks }
    }

    /// Runs a file operation on another thread, and passes it the path of `name`.
    async fn on_disk<T: Send + 'static>(
        &self,
        name: &str,
        operation: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let path = self.directory.join(name);
        tokio::task::spawn_blocking(move || operation(&path)).await?
    }
}

impl Io for TokioIo {
    // This clock may stop while the host is suspended, which is safe only without lease reads.
    fn now(&self) -> Instant {
        Instant(self.started.elapsed().as_nanos() as u64)
    }

    async fn sleep_until(&self, deadline: Instant) {
        time::sleep_until(self.started + Duration::from_nanos(deadline.0)).await;
    }

    fn random(&self) -> u64 {
        getrandom::u64().expect("the operating system supplies random numbers")
    }

    fn send(&self, to: NodeId, packet: Bytes) {
        if let Some(outbox) = self.outboxes.get(&to) {
            let _dropped_if_full = outbox.try_send(packet);
        }
    }

    async fn next_event(&self) -> Event {
        self.events.lock().await.recv().await.expect("the listeners run until `self` is dropped")
    }

    async fn list(&self) -> io::Result<Vec<String>> {
        let name = |file: io::Result<fs::DirEntry>| Ok(file?.file_name().display().to_string());
        self.on_disk(".", move |path| fs::read_dir(path)?.map(name).collect()).await
    }

    async fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.on_disk(name, |path| fs::read(path)).await
    }

    async fn append_and_sync(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        let append = move |path: &Path| {
            let mut file = File::options().create(true).append(true).open(path)?;
            file.write_all(&bytes)?;
            file.sync_data()
        };
        self.on_disk(name, append).await
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let to = self.directory.join(to);
        self.on_disk(from, |from| fs::rename(from, to)).await
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        self.on_disk(name, |path| fs::remove_file(path)).await
    }

    async fn sync_directory(&self) -> io::Result<()> {
        // Windows cannot open a directory as a file.
        self.on_disk(".", |path| if cfg!(unix) { File::open(path)?.sync_all() } else { Ok(()) })
            .await
    }
}

/// Serves each connection in a task of its own.
async fn accept<F: Future<Output = io::Result<()>> + Send + 'static>(
    listener: TcpListener,
    events: mpsc::Sender<Event>,
    serve: fn(TcpStream, mpsc::Sender<Event>) -> F,
) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => drop(connections.spawn(serve(stream, events.clone()))),
                // The process may have run out of file descriptors.
                Err(_) => time::sleep(Duration::from_millis(100)).await,
            },
        }
    }
}

/// Sends each packet after the id of its sender and its length. A packet that fails is lost.
async fn send_to_peer(me: NodeId, address: SocketAddr, mut packets: mpsc::Receiver<Bytes>) {
    let mut connection = None;
    while let Some(packet) = packets.recv().await {
        let previous = connection.take();
        let send = async {
            let mut stream = match previous {
                Some(stream) => stream,
                None => TcpStream::connect(address).await?,
            };
            stream.set_nodelay(true)?;
            let length = packet.len() as u64;
            stream
                .write_all(&[&me.0.to_be_bytes()[..], &length.to_be_bytes(), &*packet].concat())
                .await?;
            io::Result::Ok(stream)
        };
        connection = time::timeout(SEND_TIMEOUT, send).await.ok().and_then(Result::ok);
    }
}

async fn serve_peer(stream: TcpStream, events: mpsc::Sender<Event>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let from = NodeId(stream.read_u64().await?);
        let length = stream.read_u64().await?;
        if length > PACKET_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }

        let mut packet = vec![0; length as usize];
        stream.read_exact(&mut packet).await?;
        events.send(Event::Packet(from, packet.into())).await.or(Err(io::ErrorKind::BrokenPipe))?;
    }
}

/// Responds to each line with one line. A line that is too long closes the connection.
async fn serve_client(stream: TcpStream, events: mpsc::Sender<Event>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut line = String::new();
        (&mut stream).take(LINE_BYTES_MAX).read_line(&mut line).await?;
        let Some(line) = line.strip_suffix('\n') else { return Ok(()) };

        let reply = match parse(line.trim_end()) {
            None => Reply::NoEffect(
                "expected set KEY=VALUE, get KEY, peek KEY, add ID or remove ID".into(),
            ),
            Some(request) => {
                let (sender, reply) = oneshot::channel();
                let respond = Box::new(|reply| drop(sender.send(reply)));
                events
                    .send(Event::Request(request, respond))
                    .await
                    .or(Err(io::ErrorKind::BrokenPipe))?;
                reply.await.unwrap_or_else(|_| Reply::Unknown("the node has stopped".into()))
            }
        };
        let line = match reply {
            Reply::Done(result) => format!("ok {}\n", String::from_utf8_lossy(&result)),
            Reply::NoEffect(why) => format!("failed {why}\n"),
            Reply::Unknown(why) => format!("unknown {why}\n"),
        };
        stream.write_all(line.as_bytes()).await?;
    }
}

fn parse(line: &str) -> Option<Request> {
    let (verb, argument) = line.split_once(' ')?;
    let bytes = Bytes::copy_from_slice(argument.as_bytes());
    let node = argument.parse().map(NodeId).ok();
    let action = match verb {
        "set" => return Some(Request::Write(bytes)),
        "get" => return Some(Request::Read(bytes)),
        "peek" => return Some(Request::StaleRead(bytes)),
        // With incarnation 0, the leader learns the incarnation from the node.
        "add" => {
            ConfigAction::AddVoter { node: node?, incarnation: Incarnation(0), witness: false }
        }
        "remove" => ConfigAction::Remove { node: node? },
        _ => return None,
    };
    Some(Request::Change(ConfigChange { expect: None, action, force: false }))
}
