//! A custom state machine on three nodes: a box office that never sells a seat twice.
//!
//! A client buys a seat, and the reply is lost because the node crashes. The client retries within
//! its session and gets the same seat instead of a second one.

use bytes::Bytes;
use raft_core::{
    Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant,
    NodeId, Options, Output, ReadRequest, Role, SnapshotMeta,
    client::{Answer, Peers, RequestHandler, SessionAction, SessionClient, Tag},
    driver::MemoryLog,
    notification, request_result,
    rsm::{Applying, Event, Machine, Replica, Serde},
};
use serde::{Deserialize, Serialize};

const SECOND_NS: u64 = 1_000_000_000;

/// The replicated state: the name of each seat's buyer, in order of seat number.
#[derive(Default, Serialize, Deserialize)]
struct Office(Vec<String>);

impl Machine for Office {
    type Command = String; // the buyer's name
    type Reply = usize; // the seat number
    type Query = ();
    type Answer = Vec<String>;

    fn apply(&mut self, _: &Applying, name: String) -> usize {
        self.0.push(name);
        self.0.len()
    }

    fn query(&self, (): ()) -> Vec<String> {
        self.0.clone()
    }
}

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
type Client = SessionClient<Serde<Office>, &'static str>;

/// A node with its request handler and in-memory storage.
struct Server {
    replica: Replica<Serde<Office>>,
    handler: RequestHandler<Serde<Office>, Tag>, // matches answers to clients
    log: MemoryLog,
    snapshot: Option<(SnapshotMeta, Bytes)>,
}

impl Server {
    fn start(
        mut log: MemoryLog,
        snapshot: Option<(SnapshotMeta, Bytes)>,
        now: Instant,
    ) -> Result<Self> {
        let options = Options::default();
        let boot: Boot = log.boot(BootId(now.0 + 1), log.hard_state().node.0);
        let image = snapshot.as_ref().map(|(_, image)| image.clone());
        let handler = RequestHandler::new(&options);
        let replica = Replica::boot(options, boot, Serde(Office::default()), image, now)?;

        println!("{} starts with {} seats sold", replica.node().id(), replica.machine().0.0.len());
        Ok(Self { replica, handler, log, snapshot })
    }

    /// Handles all of the replica's pending events, and returns the messages to deliver to other
    /// nodes.
    fn drain(&mut self, now: Instant) -> Result<Vec<(NodeId, Input)>> {
        let mut messages = Vec::new();
        while let Some(event) = self.replica.poll() {
            let input = match self.handler.pass(event) {
                Some(Event::Output(output)) => match output {
                    Output::Persist(write) => {
                        // a real driver writes to disk: see raft-core/tokio-driver
                        self.log.write(&write)?;
                        Input::Persisted(write.ack)
                    }
                    Output::ReadEntries(request) => self.log.answer(&request),
                    Output::Send(envelope) => {
                        messages.push((envelope.to, Input::Receive(envelope)));
                        continue;
                    }
                    Output::CompactTo(index) => {
                        self.log.compact_to(index)?;
                        continue;
                    }
                    Output::Halted(reason) => return Err(reason.into()),
                    // The replica and the handler have handled these, or they are notifications.
                    Output::Apply(_)
                    | Output::TakeSnapshot { .. }
                    | Output::InstallSnapshot(_)
                    | request_result!()
                    | notification!() => continue,
                    Output::SendSnapshot(_) | Output::DiscardSnapshot(_) => {
                        unreachable!("no node falls far enough behind")
                    }
                },
                Some(Event::Save(save)) => {
                    let (image, meta, taken) = save.finish();
                    self.log.snapshot_taken(meta.clone())?;
                    self.snapshot = Some((meta, image));
                    Input::SnapshotTaken(taken)
                }
                _ => continue,
            };
            let _stale_is_fine = self.replica.step(now, input);
        }
        Ok(messages)
    }
}

struct Cluster {
    servers: Vec<Server>,
    now: Instant,
}

impl Cluster {
    fn step(&mut self, index: usize, input: Input) -> Result<()> {
        let _rejected = self.servers[index].replica.step(self.now, input);
        for (to, message) in self.servers[index].drain(self.now)? {
            self.step(to.0 as usize - 1, message)?;
        }
        Ok(())
    }

    /// Runs the cluster and the client until a request completes, and returns its result as text.
    /// If `lose_reply` is set, the first reply to a write is dropped and the node that produced it
    /// is restarted.
    fn serve(&mut self, client: &mut Client, mut lose_reply: bool) -> Result<String> {
        loop {
            while let Some(action) = client.poll(self.now) {
                match action {
                    SessionAction::Send { to, tag, request } => {
                        let server = &mut self.servers[to.0 as usize - 1];
                        server.handler.ask(self.now, &mut server.replica, tag, request);
                    }
                    SessionAction::Done { caller, result } => {
                        return Ok(match result? {
                            Answer::Written(seat) => format!("{caller}: {seat:?}"),
                            other => format!("{caller}: {other:?}"),
                        });
                    }
                    _ => {}
                }
            }

            let next = self.servers.iter().filter_map(|server| server.replica.deadline()).min();
            self.now = next.unwrap_or(self.now).max(self.now);
            for index in 0..self.servers.len() {
                self.step(index, Input::Tick)?;
                while let Some((tag, answer)) = self.servers[index].handler.poll() {
                    if lose_reply && matches!(answer, Answer::Written(_)) {
                        println!("{} answers {answer:?}, and fails", NodeId(index as u64 + 1));
                        lose_reply = false;
                        self.restart(index)?;
                        client.lost(self.now, tag);
                    } else {
                        client.answer(self.now, tag, answer);
                    }
                }
            }
        }
    }

    fn restart(&mut self, index: usize) -> Result<()> {
        let Server { log, snapshot, .. } = &self.servers[index];
        self.servers[index] = Server::start(log.clone(), snapshot.clone(), self.now)?;
        Ok(())
    }
}

fn main() -> Result<()> {
    let now = Instant(0); // a real driver reads a monotonic clock
    let voters = Configuration::new((1..=3).map(NodeId))?;
    let disk = |id| HardState::new(ClusterId(1), GroupId(1), NodeId(id), Incarnation(1));
    let servers =
        (1..=3).map(|id| Server::start(MemoryLog::new(disk(id), voters.clone()), None, now));
    let mut cluster = Cluster { servers: servers.collect::<Result<_>>()?, now };

    let peers = Peers::new((1..=3).map(NodeId), Options::default().election_max_ns)?;
    let nonce = 0x5eed; // a real client uses a random nonce
    let mut client =
        Client::open(peers, SECOND_NS, (nonce, 10 * SECOND_NS), (now, now.plus(9 * SECOND_NS)));

    client.write("Ann", "Ann".into(), None);
    println!("{}", cluster.serve(&mut client, false)?);

    let leader =
        cluster.servers.iter().position(|server| server.replica.node().role() == Role::Leader);
    cluster.servers[leader.ok_or("it answered")?].replica.take_snapshot(cluster.now)?;

    client.write("Bob", "Bob".into(), None);
    println!("{}", cluster.serve(&mut client, true)?);

    client.read("who", ReadRequest::default(), (), cluster.now.plus(9 * SECOND_NS));
    println!("{}", cluster.serve(&mut client, false)?);
    Ok(())
}
