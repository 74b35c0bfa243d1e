//! Asks Linux which user owns the other end of a loopback connection, as `sock_diag(7)` describes.
//!
//! A query is one lookup in the kernel's table of sockets, and does not block.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use tokio::net::TcpStream;

/// The states of TCP in which a socket can wait for a reply.
const ESTABLISHED: u8 = 1;
const FIN_WAIT_1: u8 = 4;
const FIN_WAIT_2: u8 = 5;
const LISTEN: u8 = 10;

/// Returns the user who has opened an accepted connection. Returns `None` if no process of this host
/// holds the other end, for example because the process has closed it.
pub(super) fn of_caller(stream: &TcpStream) -> io::Result<Option<u32>> {
    let Ok(caller) = stream.peer_addr() else { return Ok(None) };
    let user = find(caller, stream.local_addr()?, &[ESTABLISHED, FIN_WAIT_1, FIN_WAIT_2])?;

    // After a reset, the same two addresses may already belong to another user's connection.
    Ok(user.filter(|_| stream.peer_addr().is_ok()))
}

/// Returns the user who listens at `address`. The other end of a dialed connection has no owner until it
/// is accepted, so its listener stands for it.
pub(super) fn of_listener(address: SocketAddr) -> io::Result<Option<u32>> {
    let nobody = match address.ip().to_canonical().is_ipv4() {
        true => (Ipv4Addr::UNSPECIFIED, 0).into(),
        false => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    find(address, nobody, &[LISTEN])
}

/// Returns the owner of the socket with these addresses, if the socket is in one of `states`.
#[cfg(target_os = "linux")]
fn find(local: SocketAddr, remote: SocketAddr, states: &[u8]) -> io::Result<Option<u32>> {
    use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};

    /// The offsets in a reply, which is a `nlmsghdr` with an error number or an `inet_diag_msg`.
    const TYPE: usize = 4;
    const ERROR: usize = 16;
    const STATE: usize = 17;
    const USER: usize = 80;
    const INODE: usize = 84;

    let protocol = Some(net::netlink::SOCK_DIAG);
    let kernel = net::socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        protocol,
    )?;
    net::send(&kernel, &query(local, remote), SendFlags::DONTWAIT)?;

    let mut reply = [0; INODE + 4];
    let (length, _) = net::recv(&kernel, &mut reply, RecvFlags::DONTWAIT)?;
    let number = |at: usize| u32::from_ne_bytes(std::array::from_fn(|byte| reply[at + byte]));
    if !reply[TYPE..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes()) {
        let error = io::Error::from_raw_os_error(number(ERROR).cast_signed().wrapping_neg());
        return if error.kind() == io::ErrorKind::NotFound { Ok(None) } else { Err(error) };
    }

    // Linux substitutes a listener for a missing connection, and reports root as the owner of a closed
    // socket, which has no inode.
    let is_open = length == reply.len() && states.contains(&reply[STATE]) && number(INODE) != 0;
    Ok(is_open.then_some(number(USER)))
}

#[cfg(not(target_os = "linux"))]
fn find(_: SocketAddr, _: SocketAddr, _: &[u8]) -> io::Result<Option<u32>> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux reports that"))
}

#[cfg(target_os = "linux")]
const SOCK_DIAG_BY_FAMILY: u16 = 20;

/// Encodes a `nlmsghdr` and an `inet_diag_req_v2`.
#[cfg(target_os = "linux")]
fn query(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    use std::net::IpAddr;

    const LENGTH: u32 = 72;
    const NLM_F_REQUEST: u16 = 1;
    const AF_INET: u8 = 2;
    const AF_INET6: u8 = 10;
    const IPPROTO_TCP: u8 = 6;
    const LOOPBACK_INTERFACE: u32 = 1;

    let family = if local.ip().to_canonical().is_ipv4() { AF_INET } else { AF_INET6 };
    let ip = |address: SocketAddr| match address.ip().to_canonical() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };

    [
        &LENGTH.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8], // The sequence number and the sender.
        &[family, IPPROTO_TCP, 0, 0],
        &[0xff; 4], // Any state.
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &ip(local),
        &ip(remote),
        &LOOPBACK_INTERFACE.to_ne_bytes(),
        &[0xff; 8], // Any cookie.
    ]
    .concat()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::{io::AsyncWriteExt, net::TcpListener};

    use super::*;

    #[tokio::test]
    async fn only_an_open_socket_has_an_owner() {
        let me = Some(rustix::process::geteuid().as_raw());
        for host in ["127.0.0.1", "127.0.0.2", "[::1]", "[::ffff:127.0.0.1]"] {
            let listener = match TcpListener::bind(format!("{host}:0")).await {
                Err(_) if host.starts_with('[') => continue, // The host has no IPv6.
                result => result.unwrap(),
            };
            let address = listener.local_addr().unwrap();
            assert_eq!(of_listener(address).unwrap(), me, "{host}");

            for resets in [false, true] {
                let mut caller = TcpStream::connect(address).await.unwrap();
                let (accepted, _) = listener.accept().await.unwrap();
                assert_eq!(of_caller(&accepted).unwrap(), me, "{host}");
                caller.shutdown().await.unwrap();
                assert_eq!(of_caller(&accepted).unwrap(), me, "{host}");

                if resets {
                    caller.set_zero_linger().unwrap();
                }
                drop(caller);
                assert_eq!(of_caller(&accepted).unwrap(), None, "{host}");
            }

            drop(listener);
            assert_eq!(of_listener(address).unwrap(), None, "{host}");
        }
    }
}
