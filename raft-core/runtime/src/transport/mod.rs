//! Transports, which connect servers and clients with ordered byte streams.
//!
//! | transport | use |
//! |---|---|
//! | [`Tcp`] | the default; for [some users](LocalUsers) of one host, or a network that you trust |
//! | `Tls` (feature `tls`) | mutual TLS, for any network |
//! | [`InProcess`] | several servers in one process, without ports |
//!
//! To use another network, implement [`Transport`] and test it with the conformance kit of
//! `raft-proptest`. To share a port with your application, accept the connections yourself and
//! pass them to a [`feed`].
//!
//! The runtime polls all streams and futures of a transport inside a tokio runtime, on the task
//! that also sends heartbeats. They must therefore never block.

mod feed;
mod in_process;
mod owner;
mod resolve;
mod tcp;
#[cfg(feature = "tls")]
mod tls;
mod users;

use std::{
    fmt, future, io,
    pin::Pin,
    sync::atomic::AtomicU64,
    task::{Context, Poll},
};

pub use feed::{Feeder, feed};
pub use in_process::InProcess;
use raft_core::NodeId;
pub use tcp::Tcp;
#[cfg(feature = "tls")]
pub use tls::{Certificates, Tls, create_certificates};
use tokio::io::{AsyncRead, AsyncWrite};

pub use self::users::LocalUsers;
pub use crate::{
    engine::{Access, Identity},
    request::web::WebFilter,
};

/// A way to reach other processes.
///
/// A connection may break at any time. Until then it must deliver every byte once and in order,
/// and it must report that the other end has closed it. A transport needs no timeouts and no
/// retries, because the runtime drops an attempt that takes too long and makes a new one.
pub trait Transport: Send + Sync + 'static {
    /// Starts to listen at `address`. This method may block briefly.
    ///
    /// # Errors
    /// Returns an error if the address is invalid or in use.
    fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>>;

    /// Connects to `address`, where the caller expects `node`, or any server if `node` is `None`.
    fn connect(&self, address: &str, node: Option<NodeId>) -> Connecting;

    /// Performs the server's side of the handshake on a connection from a [`Listener`]. The
    /// default returns the connection unchanged.
    fn handshake(&self, connection: Connection) -> Connecting {
        Box::pin(future::ready(Ok(connection)))
    }

    /// Returns the identity that this transport proves to the other end. The default is
    /// [`Identity::Unverified`].
    fn identity(&self) -> Identity {
        Identity::Unverified
    }

    /// Returns when the proof of [`Transport::identity`] expires, for the server's metrics. The
    /// default is `None`.
    #[allow(clippy::disallowed_types, reason = "certificates use the wall clock")]
    fn expires_at(&self) -> Option<std::time::SystemTime> {
        None
    }

    /// Checks that `address` has a form to which this transport can connect, without using the
    /// network. The default accepts every address.
    ///
    /// # Errors
    /// Returns an error that describes the expected form.
    fn check_address(&self, _address: &str) -> io::Result<()> {
        Ok(())
    }
}

/// A source of incoming connections. Dropping it releases its address.
///
/// A bound [`std::net::TcpListener`] converts into a `Box<dyn Listener>`.
pub trait Listener: Send + 'static {
    /// Returns the address of this listener, with the real port if port 0 was requested.
    fn address(&self) -> String;

    /// Polls for the next connection and the address that it comes from. After an error, the
    /// runtime pauses and then polls again.
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Connection, String)>>;

    /// Returns whether other hosts can connect without authentication, unless the transport's
    /// handshake checks them. The default is `false`.
    fn is_exposed(&self) -> bool {
        false
    }

    /// Returns whether all addresses of this listener's network are on this host, as those of
    /// [`InProcess`] are. Such a cluster needs no [`init`](crate::Admin::init). The default is `false`.
    fn is_local_network(&self) -> bool {
        false
    }
}

impl<L: Listener> From<L> for Box<dyn Listener> {
    fn from(listener: L) -> Self {
        Box::new(listener)
    }
}

/// An ordered byte stream in both directions. Every suitable tokio stream implements this trait.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for S {}

/// A connection that is being established.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Connection>> + Send>>;

/// A byte stream, and the proven identity of its other end.
#[non_exhaustive]
pub struct Connection {
    /// The byte stream.
    pub stream: Box<dyn Stream>,
    /// The identity that the other end has proven.
    pub identity: Identity,
    /// The requests that the other end may make.
    pub access: Access,
    pub(crate) owner: Owner,
}

/// The user who owns the other end of a connection.
#[derive(Clone, Copy)]
pub(crate) enum Owner {
    /// The connection is not TCP over loopback, so users play no role.
    Irrelevant,
    /// A user of this host, or `None` if the system has named none.
    Local(Option<u32>),
}

impl Connection {
    /// Creates a connection whose other end has proven `identity`, with [`Access::Full`].
    pub fn new(stream: impl Stream, identity: Identity) -> Self {
        Self { stream: Box::new(stream), identity, access: Access::Full, owner: Owner::Irrelevant }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// The number of times that an operator has asked this process to reload its certificates.
#[cfg_attr(not(unix), allow(dead_code, reason = "only SIGHUP asks"))]
static RELOAD_REQUESTS: AtomicU64 = AtomicU64::new(0);

#[cfg(unix)]
pub(crate) fn request_reload() {
    RELOAD_REQUESTS.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
}
