//! The driver under the simulator, which supplies the clock, the network, the disk and the clients.

use std::{cell::Cell, io};

use bytes::Bytes;
use raft_core::{Instant, NodeId, Options};
use raft_sim::{
    embed::{self, DriverTest, Failure, Host, Model},
    oracle::Rule,
};
use raft_tokio_driver::{Event, Io, Machine, Reply, Request, run};

const KEYS: u64 = 4;

/// The state machine without Raft, with which the simulator compares every reply.
#[derive(Default)]
struct Reference(Machine);

impl Model for Reference {
    fn command(number: u64) -> Vec<u8> {
        format!("{}={number}", number % KEYS).into()
    }

    fn queries() -> Vec<Vec<u8>> {
        (0..KEYS).map(|key| key.to_string().into()).collect()
    }

    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.0.apply(command).into()
    }

    fn query(&self, query: &[u8]) -> Vec<u8> {
        self.0.query(query).into()
    }
}

/// The ways in which the IO can deviate from that of the example.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Deviation {
    None,
    NeverSyncsDirectory,
    DropsLargePackets,
    /// Only the first eight packets of each millisecond are sent, as by a small queue. This is legal.
    ShedsLoad,
}

struct SimulatedIo {
    host: Host,
    deviation: Deviation,
    /// The latest millisecond in which a packet was sent, and the number of its packets.
    burst: Cell<(u64, u32)>,
}

fn event_of(request: embed::Request) -> Event {
    let (request, client) = match request {
        embed::Request::Write { command, reply } => (Request::Write(command), reply),
        embed::Request::Read { query, reply } => (Request::Read(query), reply),
        embed::Request::Inspect { query, reply } => (Request::StaleRead(query), reply),
        embed::Request::Change { change, reply } => (Request::Change(change), reply),
    };
    let respond = |reply| match reply {
        Reply::Done(result) => client.done(result),
        Reply::NoEffect(_) => client.no_effect(),
        Reply::Unknown(_) => client.unknown(),
    };
    Event::Request(request, Box::new(respond))
}

impl Io for SimulatedIo {
    fn now(&self) -> Instant {
        self.host.now()
    }

    async fn sleep_until(&self, deadline: Instant) {
        self.host.sleep_until(deadline).await;
    }

    fn random(&self) -> u64 {
        self.host.random()
    }

    fn send(&self, to: NodeId, packet: Bytes) {
        let (now, (then, sent)) = (self.host.now().0 / 1_000_000, self.burst.get());
        let nth = if now == then { sent + 1 } else { 1 };
        self.burst.set((now, nth));

        match self.deviation {
            Deviation::DropsLargePackets if packet.len() > 1_400 => {}
            Deviation::ShedsLoad if nth > 8 => {}
            _ => self.host.send(to, packet),
        }
    }

    async fn next_event(&self) -> Event {
        tokio::select! {
            biased;
            (from, packet) = self.host.receive() => Event::Packet(from, packet),
            request = self.host.request() => event_of(request),
        }
    }

    async fn list(&self) -> io::Result<Vec<String>> {
        self.host.list().await
    }

    async fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.host.open(name).await?.read().await
    }

    async fn append_and_sync(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        let file = self.host.create(name).await?;
        file.append(&bytes).await?;
        file.sync().await
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.host.rename(from, to).await
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        self.host.remove(name).await
    }

    async fn sync_directory(&self) -> io::Result<()> {
        if self.deviation == Deviation::NeverSyncsDirectory {
            return Ok(());
        }
        self.host.sync_dir().await
    }
}

fn simulation(deviation: Deviation) -> DriverTest {
    DriverTest::new("tokio-driver", Reference::default(), move |host: Host| async move {
        let io = SimulatedIo { host: host.clone(), deviation, burst: Cell::default() };
        run(&io, host.id(), host.incarnation(), &host.initial_voters(), Options::default()).await
    })
}

#[test]
fn the_driver_survives_faults() -> Result<(), Failure> {
    simulation(Deviation::None).seeds(0..20).run()
}

#[test]
#[ignore = "slow; .ci/nightly/simulation runs it"]
fn the_driver_survives_many_faults() -> Result<(), Failure> {
    simulation(Deviation::None).seeds(0..2_000).run()
}

#[test]
fn a_missing_sync_of_the_directory_is_found() {
    let failure = simulation(Deviation::NeverSyncsDirectory).run().unwrap_err();
    assert!(failure.rule().is_some(), "{failure}");
}

#[test]
fn a_transport_that_drops_large_packets_is_found() {
    let failure = simulation(Deviation::DropsLargePackets).seeds(0..4).run().unwrap_err();
    assert_eq!(failure.rule(), Some(Rule::DriverTransport), "{failure}");
    assert!(failure.reason().contains("entry_bytes_max"), "{failure}");
}

#[test]
fn a_transport_that_sheds_load_passes() -> Result<(), Failure> {
    simulation(Deviation::ShedsLoad).seeds(0..20).run()
}
