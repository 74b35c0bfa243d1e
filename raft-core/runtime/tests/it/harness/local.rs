//! A network within the process of the tests.

use std::{
    io,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use raft_runtime::{
    NodeId,
    engine::VirtualTime,
    transport::{Connecting, Connection, InProcess, Listener, Transport},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex, split},
    time::sleep,
};

/// Without a latency, two servers that keep responding to each other would stop the virtual clock.
const LATENCY: Duration = Duration::from_millis(1);
const BUFFER_BYTES: usize = 64 << 10;

/// [`InProcess`], with a latency in virtual time.
#[derive(Clone, Default)]
pub(crate) struct Local(InProcess);

impl Transport for Local {
    fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.0.listen(address)
    }

    fn connect(&self, address: &str, node: Option<NodeId>) -> Connecting {
        let connecting = self.0.connect(address, node);
        if VirtualTime::current().is_none() {
            return connecting;
        }

        Box::pin(async move {
            sleep(LATENCY).await;
            let remote = connecting.await?;
            let (ours, relayed) = duplex(BUFFER_BYTES);
            let (from_us, to_us) = split(relayed);
            let (from_remote, to_remote) = split(remote.stream);

            tokio::spawn(relay(from_us, to_remote));
            tokio::spawn(relay(from_remote, to_us));
            Ok(Connection::new(ours, remote.identity))
        })
    }
}

async fn relay(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut bytes).await? > 0 {
        sleep(LATENCY).await;
        to.write_all(&bytes).await?;
        bytes.clear();
    }
    to.shutdown().await
}

/// A listener that lives as long as any of its clones. Like a bound socket, it lets connections wait
/// while no server accepts them.
#[derive(Clone)]
pub(super) struct SharedListener(Arc<Mutex<Box<dyn Listener>>>);

impl SharedListener {
    pub(super) fn bind(network: &Local, address: &str) -> Self {
        Self(Arc::new(Mutex::new(network.listen(address).unwrap())))
    }
}

impl Listener for SharedListener {
    fn address(&self) -> String {
        self.0.lock().unwrap().address()
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Connection, String)>> {
        self.0.lock().unwrap().poll_accept(context)
    }

    fn is_local_network(&self) -> bool {
        true
    }
}
