//! A listener that receives its connections from the application.

use std::{
    io,
    task::{Context, Poll},
};

use tokio::sync::mpsc;

use super::{Connection, Listener};

/// The number of connections that may wait for the server.
const BACKLOG: usize = 1_024;

/// Creates a listener that receives its connections from the application, for example after an
/// HTTP upgrade on the application's own port. Pass the listener to `Config::listener`.
///
/// `address` is the address at which other processes reach the application. The transport's
/// handshake runs on every connection. If the transport has no authentication, the application
/// must pass only connections that it trusts, for example according to
/// [`LocalUsers::access_of`](super::LocalUsers::access_of).
pub fn feed(address: impl Into<String>) -> (Feeder, Box<dyn Listener>) {
    new_feed(address.into(), false)
}

pub(super) fn new_feed(address: String, is_local_network: bool) -> (Feeder, Box<dyn Listener>) {
    let (sender, connections) = mpsc::channel(BACKLOG);
    (Feeder(sender), Box::new(FedListener { address, is_local_network, connections }))
}

/// Passes connections to a server. [`feed`] creates it.
#[derive(Clone, Debug)]
pub struct Feeder(mpsc::Sender<(Connection, String)>);

impl Feeder {
    /// Passes a connection from the address `from` to the server. Waits while 1,024 earlier
    /// connections are waiting for the server.
    ///
    /// # Errors
    /// Returns `ConnectionRefused` if the server has stopped.
    pub async fn pass(&self, connection: Connection, from: impl Into<String>) -> io::Result<()> {
        let sent = self.0.send((connection, from.into())).await;
        sent.map_err(|_| io::Error::new(io::ErrorKind::ConnectionRefused, "the server has stopped"))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

struct FedListener {
    address: String,
    is_local_network: bool,
    connections: mpsc::Receiver<(Connection, String)>,
}

impl Listener for FedListener {
    fn address(&self) -> String {
        self.address.clone()
    }

    fn is_local_network(&self) -> bool {
        self.is_local_network
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Connection, String)>> {
        match self.connections.poll_recv(context) {
            Poll::Ready(Some(accepted)) => Poll::Ready(Ok(accepted)),
            // Without a feeder, no connection can ever arrive.
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}
