//! The transports of `raft-runtime` pass the kit, and transports with typical mistakes fail it.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use raft_core::NodeId;
use raft_proptest::conform::{
    Kit, Promise, Verdict,
    streams::{Endpoints, Step, play},
};
use raft_runtime::transport::{
    Connecting, Connection, Identity, InProcess, Listener, Stream, Tcp, Tls, Transport,
    create_certificates,
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::assert_caught;

const ANY_PORT: &str = "127.0.0.1:0";

#[test]
fn tcp_passes() -> Verdict {
    Kit::default().cases(48).streams(|| Endpoints::new([(Tcp, ANY_PORT), (Tcp, ANY_PORT)], Tcp))
}

#[test]
fn tls_passes() -> Verdict {
    let directory = tempfile::tempdir().unwrap();
    create_certificates(&directory, [1, 2], Duration::from_hours(24)).unwrap();
    let tls = |name: &str| Tls::from_file(directory.path().join(name)).unwrap();
    let nodes = [(tls("n1.pem"), ANY_PORT), (tls("n2.pem"), ANY_PORT)];
    let client = tls("client.pem");

    Kit::default().cases(crate::sized(24)).streams(|| Endpoints::new(nodes.clone(), client.clone()))
}

#[test]
fn in_process_passes() -> Verdict {
    Kit::default().cases(48).streams(|| {
        let network = InProcess::new();
        Endpoints::new([(network.clone(), "a"), (network.clone(), "b")], network)
    })
}

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    /// A write reports all bytes as taken, although the stream took only some.
    IgnoresShortWrites,
    /// A large write swaps two bytes.
    Reorders,
    /// A read waits forever at the end of the stream.
    HidesTheEnd,
    /// The dialing side reports the node that it expected, without proof.
    TrustsTheAddress,
    /// A listener keeps its address after it is dropped.
    LeaksTheAddress,
}

struct Faulty {
    inner: InProcess,
    bug: Bug,
}

impl Transport for Faulty {
    fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let listener = self.inner.listen(address)?;
        if self.bug == Bug::LeaksTheAddress {
            std::mem::forget(self.inner.listen(&format!("lock of {address}"))?);
        }
        Ok(listener)
    }

    fn connect(&self, address: &str, node: Option<NodeId>) -> Connecting {
        let connecting = self.inner.connect(address, node);
        let bug = self.bug;
        let identity = match node {
            Some(node) if bug == Bug::TrustsTheAddress => Identity::Node(node),
            _ => Identity::Unverified,
        };

        Box::pin(async move {
            Ok(Connection::new(FaultyStream { inner: connecting.await?.stream, bug }, identity))
        })
    }
}

struct FaultyStream {
    inner: Box<dyn Stream>,
    bug: Bug,
}

impl AsyncRead for FaultyStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
        let is_hidden = self.bug == Bug::HidesTheEnd && buffer.filled().len() == before;
        if is_hidden { Poll::Pending } else { Poll::Ready(Ok(())) }
    }
}

impl AsyncWrite for FaultyStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut bytes = bytes.to_vec();
        if self.bug == Bug::Reorders && bytes.len() > 100 {
            bytes.swap(0, 100);
        }

        let written = ready!(Pin::new(&mut self.inner).poll_write(context, &bytes))?;
        Poll::Ready(Ok(if self.bug == Bug::IgnoresShortWrites { bytes.len() } else { written }))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

fn faulty(bug: Bug) -> impl Fn() -> Endpoints {
    move || {
        let network = InProcess::new();
        let transport = || Faulty { inner: network.clone(), bug };
        let endpoints = Endpoints::new([(transport(), "a"), (transport(), "b")], transport());
        endpoints.timeout(Duration::from_millis(20))
    }
}

#[test]
fn each_mistake_is_caught() {
    for (bug, promise, steps) in [
        (Bug::IgnoresShortWrites, Promise::OrderedStream, 3),
        (Bug::Reorders, Promise::OrderedStream, 2),
        (Bug::HidesTheEnd, Promise::EndIsReported, 2),
        (Bug::TrustsTheAddress, Promise::ProvenIdentity, 1),
        (Bug::LeaksTheAddress, Promise::Works, 1),
    ] {
        assert_caught(Kit::default().streams(faulty(bug)), promise, steps);
    }
}

#[test]
fn a_reported_case_can_be_replayed() {
    assert_caught(play(faulty(Bug::HidesTheEnd), &[Step::Drop(1)]), Promise::EndIsReported, 1);
}
