//! The implementation of [`Io`] with tokio, TCP and real files.
//!
//! Peers and clients are not authenticated, so use this only on a network that you trust.

use std::{collections::BTreeMap, io, net::SocketAddr, path::PathBuf, time::Duration};

use bytes::Bytes;
use futures_util::{SinkExt, TryStreamExt};
use raft_core::{Instant, NodeId};
use tokio::{
    fs::{self, File},
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::{Mutex, mpsc},
    task::JoinSet,
    time,
};
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use crate::{Event, Io};

const QUEUE_MAX: usize = 256;
const CONNECTIONS_MAX: usize = 256;
/// A snapshot travels in one packet, so this also limits the size of the state machine.
const PACKET_BYTES_MAX: usize = 256 << 20;
/// The time after which a connection to a peer that accepts no data is replaced.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

type Packets = Framed<TcpStream, LengthDelimitedCodec>;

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
        tasks.spawn(accept(clients, sender, crate::clients::serve));

        let mut outboxes = BTreeMap::new();
        for (peer, address) in addresses {
            let (outbox, packets) = mpsc::channel(QUEUE_MAX);
            tasks.spawn(send_to_peer(id, *address, packets));
            outboxes.insert(*peer, outbox);
        }

        let started = time::Instant::now();
        Self { directory, started, events: Mutex::new(events), outboxes, _tasks: tasks }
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
        let mut names = Vec::new();
        let mut files = fs::read_dir(&self.directory).await?;
        while let Some(file) = files.next_entry().await? {
            names.push(file.file_name().display().to_string());
        }
        Ok(names)
    }

    async fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.directory.join(name)).await
    }

    async fn append_and_sync(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        let path = self.directory.join(name);
        let mut file = File::options().create(true).append(true).open(path).await?;
        file.write_all(&bytes).await?;
        file.flush().await?; // Only this reports the error of the last write.
        file.sync_data().await
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.directory.join(from), self.directory.join(to)).await
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.directory.join(name)).await
    }

    async fn sync_directory(&self) -> io::Result<()> {
        // Windows cannot open a directory as a file.
        if cfg!(unix) { File::open(&self.directory).await?.sync_all().await } else { Ok(()) }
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

/// Sends each packet to the peer at `address`. A packet that fails is lost.
async fn send_to_peer(me: NodeId, address: SocketAddr, mut packets: mpsc::Receiver<Bytes>) {
    let mut connection = None;
    while let Some(packet) = packets.recv().await {
        let previous = connection.take();
        let send = async {
            let mut stream = match previous {
                Some(stream) => stream,
                None => connect(me, address).await?,
            };
            stream.send(packet).await.map(|()| stream)
        };
        connection = time::timeout(SEND_TIMEOUT, send).await.ok().and_then(Result::ok);
    }
}

/// Opens a connection, which starts with the id of its sender.
async fn connect(me: NodeId, address: SocketAddr) -> io::Result<Packets> {
    let mut stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    stream.write_u64(me.0).await?;
    Ok(packets_of(stream))
}

async fn serve_peer(mut stream: TcpStream, events: mpsc::Sender<Event>) -> io::Result<()> {
    let from = NodeId(stream.read_u64().await?);
    let mut packets = packets_of(stream);
    while let Some(packet) = packets.try_next().await? {
        let _stopped = events.send(Event::Packet(from, packet.freeze())).await;
    }
    Ok(())
}

fn packets_of(stream: TcpStream) -> Packets {
    LengthDelimitedCodec::builder().max_frame_length(PACKET_BYTES_MAX).new_framed(stream)
}
