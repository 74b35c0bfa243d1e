//! Plain TCP.

use std::{
    io::{self, ErrorKind},
    net::{self, IpAddr, SocketAddr, ToSocketAddrs},
    task::{Context, Poll, ready},
    time::Duration,
};

use raft_core::NodeId;
use socket2::{Domain, Socket, Type};
use tokio::{
    net::{TcpListener, TcpStream},
    time::sleep,
};

use super::{
    Connecting, Connection, Identity, Listener, Owner, Transport, owner, resolve::resolve,
};

/// The number of connections that the system may queue for a listener. It is high because all
/// clients reconnect at the same time after a restart.
const BACKLOG: i32 = 4_096;
/// The head start of each address of a host over its next address (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Plain TCP, without encryption. An address has the form `HOST:PORT`.
///
/// Over loopback, a server admits only [some users](super::LocalUsers). Nothing authenticates other hosts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tcp;

impl Transport for Tcp {
    fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let mut result = Err(ErrorKind::AddrNotAvailable.into());
        for address in address.to_socket_addrs()? {
            result = bind(address);
            // An address that is in use is not skipped, because two servers could then share a name
            // and a port, one with IPv4 and one with IPv6.
            if !result.as_ref().is_err_and(|error| error.kind() != ErrorKind::AddrInUse) {
                break;
            }
        }
        Ok(result?.into())
    }

    fn connect(&self, address: &str, _: Option<NodeId>) -> Connecting {
        let address = address.to_owned();
        Box::pin(async move { connect_any(&resolve(&address).await?).await })
    }

    fn check_address(&self, address: &str) -> io::Result<()> {
        let invalid = |reason: &str| Err(io::Error::new(ErrorKind::InvalidInput, reason));
        let is_name = |host: &str| {
            !host.is_empty() && host.chars().all(|c| c.is_alphanumeric() || "-._".contains(c))
        };

        let (ip, port) = match (address.parse::<SocketAddr>(), address.rsplit_once(':')) {
            (Ok(address), _) => (Some(address.ip()), Some(address.port())),
            (_, Some((host, port))) if is_name(host) => (None, port.parse().ok()),
            _ => (None, None),
        };

        match port {
            None => invalid("write HOST:PORT, such as 127.0.0.1:7001, [::1]:7001 or db1:7001"),
            Some(0) => invalid("no process can connect to port 0; give the real port"),
            Some(_) if ip.is_some_and(|ip: IpAddr| ip.to_canonical().is_unspecified()) => {
                invalid("it stands for all interfaces; give the address of one interface")
            }
            Some(_) => Ok(()),
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // This allows a restart while old connections linger. Windows allows that by default, and the
    // option would let another process take over the port there.
    socket.set_reuse_address(cfg!(unix))?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Connects to the first of `addresses` that responds.
async fn connect_any(addresses: &[SocketAddr]) -> io::Result<Connection> {
    let [first, rest @ ..] = addresses else { return Err(ErrorKind::AddrNotAvailable.into()) };
    let mut first = Box::pin(connect_one(*first));
    if rest.is_empty() {
        return first.await;
    }

    let mut rest = Box::pin(connect_any(rest));
    let early = tokio::select! {
        result = &mut first => Some(result),
        () = sleep(ATTEMPT_DELAY) => None,
    };

    match early {
        Some(Ok(connection)) => Ok(connection),
        Some(Err(error)) => rest.await.or(Err(error)),
        None => tokio::select! {
            result = &mut first => if result.is_ok() { result } else { rest.await },
            result = &mut rest => if result.is_ok() { result } else { first.await },
        },
    }
}

async fn connect_one(address: SocketAddr) -> io::Result<Connection> {
    let stream = TcpStream::connect(address).await?;
    // If nothing listens at a local port, the system may choose that port as the source, and the
    // socket connects to itself.
    if stream.local_addr()? == address {
        stream.set_zero_linger()?;
        return Err(ErrorKind::ConnectionRefused.into());
    }
    Ok(connection(stream, Some(address), |_| owner::of_listener(address)))
}

/// `server` is the address that was dialed, if it is known.
fn connection(
    stream: TcpStream,
    server: Option<SocketAddr>,
    find_user: impl FnOnce(&TcpStream) -> io::Result<Option<u32>>,
) -> Connection {
    let owner = match server {
        Some(address) if !address.ip().to_canonical().is_loopback() => Owner::Irrelevant,
        _ => Owner::Local(find_user(&stream).unwrap_or(None)),
    };

    // This fails only if the connection is already broken, which the first read reports.
    let _ = stream.set_nodelay(true);
    Connection { owner, ..Connection::new(stream, Identity::Unverified) }
}

/// A TCP listener that registers with the tokio runtime that first polls it.
struct LazyListener {
    socket: net::TcpListener,
    registered: Option<TcpListener>,
}

impl From<net::TcpListener> for Box<dyn Listener> {
    fn from(socket: net::TcpListener) -> Self {
        Box::new(LazyListener { socket, registered: None })
    }
}

impl Listener for LazyListener {
    fn address(&self) -> String {
        self.socket.local_addr().map(|address| address.to_string()).unwrap_or_default()
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Connection, String)>> {
        let listener = match &mut self.registered {
            Some(listener) => listener,
            none => {
                // A failed registration closes its socket, so a retry needs the original.
                let socket = self.socket.try_clone()?;
                socket.set_nonblocking(true)?;
                none.insert(TcpListener::from_std(socket)?)
            }
        };

        let (stream, from) = ready!(listener.poll_accept(context))?;
        let server = stream.local_addr().ok();
        Poll::Ready(Ok((connection(stream, server, owner::of_caller), from.to_string())))
    }

    fn is_exposed(&self) -> bool {
        !self.socket.local_addr().is_ok_and(|address| address.ip().to_canonical().is_loopback())
    }
}
