//! Tests a [`Transport`] of `raft-runtime`, which provides byte streams between processes.
//!
//! The kit opens connections between two nodes and a client, sends bytes in both directions, closes
//! connections, abandons attempts and restarts listeners.

use std::{future::poll_fn, io::IoSlice, time::Duration};

use proptest::prelude::*;
use raft_core::NodeId;
use raft_runtime::transport::{Connection, Identity, Listener, Stream, Transport};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
    time::sleep,
};

use super::{Checked, Kit, Promise, Verdict, Violation, once, require_ok};

/// The maximum number of steps in one test case.
const STEPS_MAX: usize = 12;
/// The number of sleeps into which a timeout is divided.
const TIMEOUT_SLICES: u32 = 20;
/// The process number of the client. That of a node is its id.
const CLIENT: u8 = 0;

/// The transports of two nodes and one client that can reach each other.
pub struct Endpoints {
    /// The client, node 1 and node 2.
    transports: [Box<dyn Transport>; 3],
    addresses: [String; 2],
    timeout: Duration,
}

impl Endpoints {
    /// Takes the transports of nodes 1 and 2, each with the address to listen at, and the transport
    /// of a client. An address may have port 0.
    pub fn new<T: Transport>(nodes: [(T, &str); 2], client: T) -> Self {
        let [(first, first_address), (second, second_address)] = nodes;
        Self {
            transports: [Box::new(client), Box::new(first), Box::new(second)],
            addresses: [first_address.into(), second_address.into()],
            timeout: Duration::from_secs(10),
        }
    }

    /// Sets the time after which a step counts as stalled. The default is 10 seconds.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }
}

/// One step of a test. Any sequence of steps is valid.
///
/// A process is 0 for the client, or the id of a node. `end` selects one end of one of the open
/// connections; without an open connection, the step first connects the client to node 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// `Connect(process, node)` opens a connection and checks the identities of both ends.
    Connect(u8, u8),
    /// `Misdial(process, node)` connects to the address of `node`, but expects the other node.
    Misdial(u8, u8),
    /// `Abandon(process, node)` starts to connect and drops the attempt.
    Abandon(u8, u8),
    /// `Send(end, bytes)` sends that many bytes with vectored writes, and checks that they arrive.
    Send(u8, u32),
    /// `Exchange(end, bytes)` sends that many bytes in both directions at the same time.
    Exchange(u8, u32),
    /// `Close(end, bytes)` sends that many bytes without a flush, and shuts the stream down.
    Close(u8, u32),
    /// `Drop(end)` drops the stream, as a crash does.
    Drop(u8),
    /// `Relisten(node)` drops the listener of `node` and listens at the same address again.
    Relisten(u8),
}

fn step() -> impl Strategy<Value = Step> {
    let ends = || (0..=2_u8, 1..=2_u8);
    let bytes = || (any::<u8>(), prop_oneof![9 => 1..2_000_u32, 1 => 1..600_000_u32]);
    prop_oneof![
        3 => ends().prop_map(|(from, to)| Step::Connect(from, to)),
        1 => ends().prop_map(|(from, to)| Step::Misdial(from, to)),
        1 => ends().prop_map(|(from, to)| Step::Abandon(from, to)),
        4 => bytes().prop_map(|(end, bytes)| Step::Send(end, bytes)),
        2 => bytes().prop_map(|(end, bytes)| Step::Exchange(end, bytes)),
        1 => bytes().prop_map(|(end, bytes)| Step::Close(end, bytes)),
        1 => any::<u8>().prop_map(Step::Drop),
        1 => (1..=2_u8).prop_map(Step::Relisten),
    ]
}

impl Kit {
    /// Tests a transport of `raft-runtime`. `open` must create fresh endpoints for each test case.
    /// It is called inside a tokio runtime that the kit creates, so call this method from a
    /// synchronous test.
    ///
    /// # Errors
    /// Returns [`Broken`](super::Broken) if the transport violates a guarantee.
    pub fn streams(self, open: impl Fn() -> Endpoints) -> Verdict {
        self.search("streams", step(), STEPS_MAX, &|steps| run(&open, steps))
    }
}

/// Runs exactly `steps` against a transport, for example to reproduce a failure that
/// [`Kit::streams`] reported.
///
/// # Errors
/// Returns [`Broken`](super::Broken) if the transport violates a guarantee.
pub fn play(open: impl Fn() -> Endpoints, steps: &[Step]) -> Verdict {
    once("streams", steps, &|steps| run(&open, steps))
}

fn run(open: &dyn Fn() -> Endpoints, steps: &[Step]) -> Checked {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    check("starting a tokio runtime", runtime)?.block_on(async {
        let endpoints = open();
        let listen = |index: usize| {
            let listener = endpoints.transports[index + 1].listen(&endpoints.addresses[index]);
            check("Transport::listen", listener).map(Some)
        };
        let listeners = [listen(0)?, listen(1)?];

        let mut test = Test { endpoints, listeners, connections: Vec::new(), serial: 0 };
        for step in steps {
            test.step(*step).await?;
        }
        Ok(())
    })
}

fn check<T>(operation: &str, result: std::io::Result<T>) -> Checked<T> {
    require_ok(operation, result.map_err(Into::into))
}

/// The violation that is reported if an operation times out.
struct Stall {
    promise: Promise,
    symptom: &'static str,
}

impl Stall {
    const CONNECT: Self = Self {
        promise: Promise::OrderedStream,
        symptom: "the first bytes of a new connection did not arrive",
    };
    const TRANSFER: Self =
        Self { promise: Promise::OrderedStream, symptom: "the bytes did not all arrive" };
    const CLOSE: Self = Self {
        promise: Promise::EndIsReported,
        symptom: "the other end did not see the connection end",
    };
}

/// Reports `stall` unless `future` completes in time. The time passes in slices, so that a pause of
/// the whole process does not use it up.
async fn within<T>(
    timeout: Duration,
    stall: Stall,
    future: impl Future<Output = Checked<T>>,
) -> Checked<T> {
    let Stall { promise, symptom } = stall;
    let expiry = async {
        for _ in 0..TIMEOUT_SLICES {
            sleep(timeout / TIMEOUT_SLICES).await;
        }
    };

    tokio::select! {
        biased;
        result = future => result,
        () = expiry => Err(Violation::new(promise, format!("{symptom} within {timeout:?}"))),
    }
}

/// The node that the dialing side expects at the address which it calls.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expecting {
    RightNode,
    WrongNode,
}

struct Test {
    endpoints: Endpoints,
    /// The listeners of nodes 1 and 2.
    listeners: [Option<Box<dyn Listener>>; 2],
    connections: Vec<[Box<dyn Stream>; 2]>,
    /// Makes the bytes of each step different.
    serial: u32,
}

impl Test {
    async fn step(&mut self, step: Step) -> Checked {
        match step {
            Step::Connect(from, to) => self.connect(from, to, Expecting::RightNode).await,
            Step::Misdial(from, to) => self.connect(from, to, Expecting::WrongNode).await,
            Step::Abandon(from, to) => {
                self.abandon(from, to).await;
                Ok(())
            }
            Step::Send(end, length) => self.send(end, length).await,
            Step::Exchange(end, length) => self.exchange(end, length).await,
            Step::Close(end, length) => self.close(end, length).await,
            Step::Drop(end) => {
                let [near, mut far] = self.take(end).await?;
                drop(near);
                within(self.endpoints.timeout, Stall::CLOSE, expect_end(&mut far)).await
            }
            Step::Relisten(node) => self.relisten(node).await,
        }
    }

    async fn abandon(&self, from: u8, to: u8) {
        let (node, address) = self.target(to);
        let transport = &self.endpoints.transports[usize::from(from % 3)];
        tokio::select! {
            biased;
            _ = transport.connect(&address, Some(NodeId(node as u64))) => {}
            () = tokio::task::yield_now() => {}
        }
    }

    async fn send(&mut self, end: u8, length: u32) -> Checked {
        let [mut near, mut far] = self.take(end).await?;
        let bytes = self.next_payload(length);

        let transfer =
            async { tokio::try_join!(send(&mut near, &bytes), receive(&mut far, &bytes)) };
        within(self.endpoints.timeout, Stall::TRANSFER, transfer).await?;
        self.connections.push([near, far]);
        Ok(())
    }

    async fn exchange(&mut self, end: u8, length: u32) -> Checked {
        let [mut near, mut far] = self.take(end).await?;
        let outgoing = self.next_payload(length);
        let incoming = self.next_payload(length);

        let transfer = async {
            tokio::try_join!(
                exchange(&mut near, &outgoing, &incoming),
                exchange(&mut far, &incoming, &outgoing)
            )
        };
        within(self.endpoints.timeout, Stall::TRANSFER, transfer).await?;
        self.connections.push([near, far]);
        Ok(())
    }

    async fn close(&mut self, end: u8, length: u32) -> Checked {
        let [mut near, mut far] = self.take(end).await?;
        let bytes = self.next_payload(length);

        let close = async {
            check("a write", near.write_all(&bytes).await)?;
            check("a shutdown", near.shutdown().await)
        };
        let transfer = async { tokio::try_join!(close, receive(&mut far, &bytes)) };
        within(self.endpoints.timeout, Stall::TRANSFER, transfer).await?;
        within(self.endpoints.timeout, Stall::CLOSE, expect_end(&mut far)).await
    }

    async fn relisten(&mut self, node: u8) -> Checked {
        let (node, address) = self.target(node);
        self.listeners[node - 1] = None;

        let listener = self.endpoints.transports[node].listen(&address);
        let operation = "Transport::listen at the address of a dropped listener";
        self.listeners[node - 1] = Some(check(operation, listener)?);
        self.connect(CLIENT, node as u8, Expecting::RightNode).await
    }

    /// Returns node 1 for an odd `node` and node 2 for an even one, with its address.
    fn target(&self, node: u8) -> (usize, String) {
        let node = 2 - usize::from(node % 2);
        let listener = self.listeners[node - 1].as_ref();
        let address = listener.map(|listener| listener.address()).unwrap_or_default();
        (node, address)
    }

    /// Returns pseudorandom bytes, which differ from one call to the next.
    fn next_payload(&mut self, length: u32) -> Vec<u8> {
        self.serial += 1;
        let byte = |at: u32| ((at ^ (self.serial << 20)).wrapping_mul(0x9e37_79b1) >> 24) as u8;
        (0..length).map(byte).collect()
    }

    /// Removes a connection from the list, and returns it with the selected end first.
    async fn take(&mut self, end: u8) -> Checked<[Box<dyn Stream>; 2]> {
        if self.connections.is_empty() {
            self.connect(CLIENT, 1, Expecting::RightNode).await?;
        }

        let mut ends = self.connections.remove(usize::from(end / 2) % self.connections.len());
        ends.rotate_left(usize::from(end % 2));
        Ok(ends)
    }

    async fn connect(&mut self, from: u8, to: u8, expecting: Expecting) -> Checked {
        let is_misdial = expecting == Expecting::WrongNode;
        let from = usize::from(from % 3);
        let (to, address) = self.target(to);
        let token = self.next_payload(8);
        let Endpoints { transports, timeout, .. } = &self.endpoints;
        let Some(listener) = &mut self.listeners[to - 1] else { return Ok(()) };

        let expected = if is_misdial {
            let other_node = 3 - to;
            Some(NodeId(other_node as u64))
        } else if from == usize::from(CLIENT) {
            // A client usually does not know which node it is calling.
            None
        } else {
            Some(NodeId(to as u64))
        };

        // A rejected misdial must also end the wait for the accept, so it is an error for
        // `try_join!`. That error is `None`, and a violation is `Some`.
        let dial = async {
            match transports[from].connect(&address, expected).await {
                // A transport may reject the wrong node itself, or leave that to the runtime.
                Err(_) if is_misdial => Err(None),
                Err(error) => check("Transport::connect", Err(error)).map_err(Some),
                Ok(mut connection) => {
                    send(&mut connection.stream, &token).await?;
                    Ok(connection)
                }
            }
        };
        let listen = async { Ok(accept(&mut **listener, &*transports[to], &token).await?) };
        let both = async {
            match tokio::try_join!(dial, listen) {
                Ok(ends) => Ok(Some(ends)),
                Err(None) => Ok(None),
                Err(Some(violation)) => Err(violation),
            }
        };
        let Some((dialed, accepted)) = within(*timeout, Stall::CONNECT, both).await? else {
            return Ok(());
        };

        check_identity(&*transports[to], to, dialed.identity)?;
        check_identity(&*transports[from], from, accepted.identity)?;
        self.connections.push([dialed.stream, accepted.stream]);
        Ok(())
    }
}

/// Checks the identity of `process` as its own `transport` states it, and as `seen` by its peer.
fn check_identity(transport: &dyn Transport, process: usize, seen: Identity) -> Checked {
    let stated = transport.identity();
    let expected = match (&stated, process) {
        (Identity::Unverified, _) => Identity::Unverified,
        (_, 0) => Identity::Client,
        (_, node) => Identity::Node(NodeId(node as u64)),
    };
    if seen == expected && stated == expected {
        return Ok(());
    }

    let name = ["the client", "node 1", "node 2"][process];
    let message = format!(
        "the identity of {name} must be {expected:?}, but its transport states {stated:?} and the \
         other end sees {seen:?}"
    );
    Err(Violation::new(Promise::ProvenIdentity, message))
}

/// Accepts connections until one starts with `token`. The others are from abandoned attempts.
async fn accept(
    listener: &mut dyn Listener,
    transport: &dyn Transport,
    token: &[u8],
) -> Checked<Connection> {
    let mut handshakes = JoinSet::new();
    loop {
        tokio::select! {
            accepted = poll_fn(|context| listener.poll_accept(context)) => {
                // The runtime also retries after a failed accept.
                let Ok((connection, _)) = accepted else {
                    sleep(Duration::from_millis(1)).await;
                    continue;
                };

                let handshake = transport.handshake(connection);
                let token = token.to_vec();
                handshakes.spawn(async move {
                    let mut connection = handshake.await.ok()?;
                    receive(&mut connection.stream, &token).await.ok().map(|()| connection)
                });
            }
            Some(result) = handshakes.join_next() => {
                if let Some(connection) = require_ok("a handshake", result.map_err(Into::into))? {
                    return Ok(connection);
                }
            }
        }
    }
}

async fn send(stream: &mut (impl AsyncWriteExt + Unpin), mut bytes: &[u8]) -> Checked {
    while !bytes.is_empty() {
        let slices: Vec<_> = bytes.chunks(bytes.len() / 3 + 1).map(IoSlice::new).collect();
        let written = check("a write", stream.write_vectored(&slices).await)?;
        if !(1..=bytes.len()).contains(&written) {
            let seen = format!("a write of {} bytes reported {written} bytes", bytes.len());
            return Err(Violation::new(Promise::OrderedStream, seen));
        }
        bytes = &bytes[written..];
    }
    check("a flush", stream.flush().await)
}

async fn receive(stream: &mut (impl AsyncReadExt + Unpin), expected: &[u8]) -> Checked {
    let length = expected.len();
    let mut bytes = vec![0; length];
    let seen = match stream.read_exact(&mut bytes).await {
        Err(error) => format!("the connection ended before {length} bytes had arrived: {error}"),
        Ok(_) => match bytes.iter().zip(expected).position(|(got, sent)| got != sent) {
            Some(at) => format!("of {length} bytes, the byte at offset {at} is not the one sent"),
            None => return Ok(()),
        },
    };
    Err(Violation::new(Promise::OrderedStream, seen))
}

async fn exchange(stream: &mut Box<dyn Stream>, outgoing: &[u8], incoming: &[u8]) -> Checked {
    let (mut reader, mut writer) = tokio::io::split(stream);
    tokio::try_join!(send(&mut writer, outgoing), receive(&mut reader, incoming)).map(drop)
}

async fn expect_end(stream: &mut Box<dyn Stream>) -> Checked {
    match stream.read(&mut [0]).await {
        Ok(0) | Err(_) => Ok(()),
        Ok(_) => Err(Violation::new(Promise::OrderedStream, "a byte arrived that was never sent")),
    }
}
