//! The driver under the simulator, which supplies the clock, the network, the disk and the clients.

use std::io;

use bytes::Bytes;
use raft_core::{Instant, NodeId, Options};
use raft_sim::embed::{self, DriverTest, Failure, Host, Model};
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

struct SimulatedIo {
    host: Host,
    syncs_directory: bool,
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
        self.host.send(to, packet);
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
        if self.syncs_directory { self.host.sync_dir().await } else { Ok(()) }
    }
}

fn simulation(syncs_directory: bool) -> DriverTest {
    DriverTest::new("tokio-driver", Reference::default(), move |host: Host| async move {
        let io = SimulatedIo { host: host.clone(), syncs_directory };
        run(&io, host.id(), host.incarnation(), &host.initial_voters(), Options::default()).await
    })
}

#[test]
fn the_driver_survives_faults() -> Result<(), Failure> {
    simulation(true).seeds(0..20).run()
}

#[test]
#[ignore = "slow; .ci/nightly/simulation runs it"]
fn the_driver_survives_many_faults() -> Result<(), Failure> {
    simulation(true).seeds(0..2_000).run()
}

#[test]
fn a_missing_sync_of_the_directory_is_found() {
    let failure = simulation(false).run().unwrap_err();
    assert!(failure.rule().is_some(), "{failure}");
}
