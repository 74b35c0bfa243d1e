//! The driver: one task that owns the node, and runs disk operations next to its loop.

use bytes::Bytes;
use futures_util::{StreamExt, future::LocalBoxFuture, stream::FuturesUnordered};
use raft_core::{
    Bootstrap, Change, ClusterId, Configuration, GroupId, HardState, Incarnation, Input,
    Membership, Node, NodeId, Options, Output, ReadRequest, ReceivedSnapshot, SendFailure,
    SendSnapshot, SnapshotMeta, SnapshotTaken, StageId,
    driver::{AnyTicket, Batch, Callers, End, Journal},
    wire::Peers,
};
use serde::{Deserialize, Serialize};

use crate::{Event, Io, Machine, Reply, Request, Responder, Result, store};

/// Snapshots from peers are dropped while this many disk operations are pending.
const JOBS_MAX: usize = 16;

#[derive(Serialize, Deserialize)]
enum Packet {
    Frame(Bytes),
    Snapshot { offer: Bytes, data: Bytes },
}

/// A disk operation that has completed.
enum Done {
    Saved(Box<Batch>),
    EntriesRead(Input),
    SnapshotTaken(StageId, Box<SnapshotMeta>, SnapshotTaken),
    SnapshotRead(Box<SendSnapshot>, Option<Bytes>),
    SnapshotReceived(Box<ReceivedSnapshot>),
    Removed,
}

struct Caller {
    /// The query of a read, and empty for other requests.
    query: Bytes,
    respond: Responder,
}

struct Driver<'a, I> {
    io: &'a I,
    node: Node,
    journal: Journal,
    machine: Machine,
    peers: Peers,
    callers: Callers<Caller>,
    jobs: FuturesUnordered<LocalBoxFuture<'a, Result<Done>>>,
}

/// Runs node `id` until an error occurs.
///
/// An empty disk gets `incarnation`, which is 1 for a node's first disk. The node then bootstraps a
/// group of `voters` or, if there are none, waits to be added to a group.
pub async fn run(
    io: &impl Io,
    id: NodeId,
    incarnation: Incarnation,
    voters: &[NodeId],
    options: Options,
) -> Result {
    let disk = HardState::new(ClusterId(0), GroupId(1), id, incarnation);
    let new = Journal::new(disk, Configuration::default(), io.random());
    let mut journal = store::open(io, new).await?;
    let machine = match journal.snapshot() {
        Some(snapshot) => Machine::restore(&store::load_snapshot(io, snapshot).await?)?,
        None => Machine::default(),
    };

    let peers = Peers::new(options.level);
    let callers = Callers::new(&options);
    let mut node = Node::boot(options, journal.boot()?, io.now())?;
    if node.membership() == Membership::Blank && !voters.is_empty() {
        let members = Configuration::with_lives(voters.iter().map(|id| (*id, Incarnation(1))))?;
        node.bootstrap(io.now(), Bootstrap::new(members))?;
    }

    let jobs = FuturesUnordered::new();
    let mut driver = Driver { io, node, journal, machine, peers, callers, jobs };
    loop {
        driver.turn().await?;
    }
}

impl<'a, I: Io> Driver<'a, I> {
    /// Executes the node's outputs, and then handles the next thing that happens.
    async fn turn(&mut self) -> Result {
        let io = self.io;
        while let Some(output) = self.node.poll() {
            for (caller, end) in self.callers.ended(&output) {
                self.reply(caller, end);
            }
            self.execute(output).await?;
        }
        if let Some(batch) = self.journal.next_batch().map(Box::new) {
            self.start(async move { store::save(io, &batch).await.map(|()| Done::Saved(batch)) });
        }

        let deadline = self.node.deadline();
        tokio::select! {
            biased;
            Some(done) = self.jobs.next() => self.finish(done?)?,
            () = io.sleep_until(deadline.unwrap_or_default()), if deadline.is_some() => {
                self.step(Input::Tick);
            }
            event = io.next_event() => match event {
                Event::Packet(from, packet) => self.receive(from, &packet)?,
                Event::Request(request, respond) => self.request(request, respond),
            },
        }
        Ok(())
    }

    async fn execute(&mut self, output: Output) -> Result {
        let io = self.io;
        match output {
            Output::Persist(write) => self.journal.write(&write)?,
            Output::CompactTo(index) => self.journal.compact_to(index)?,
            Output::DiscardSnapshot(stage) => self.journal.discard(stage),
            Output::ReadEntries(request) => match self.journal.segment_for(&request) {
                None => self.step(self.journal.answer(&request)),
                Some(read) => self.start(async move {
                    Ok(Done::EntriesRead(match io.read(&read.segment().to_string()).await {
                        Ok(bytes) => read.answer(&bytes),
                        Err(_) => read.failed(),
                    }))
                }),
            },
            Output::Send(envelope) => {
                let mut frame = Vec::new();
                if self.peers.encode(&envelope, &mut frame).is_ok() {
                    self.send(envelope.to, &Packet::Frame(frame.into()))?;
                }
            }
            Output::Apply(apply) => {
                for (command, caller) in self.callers.applied(&apply) {
                    let result = self.machine.apply(&command.entry.payload);
                    if let Some(caller) = caller {
                        (caller.respond)(Reply::Done(result));
                    }
                }
                self.step(Input::Applied(apply.last()));
            }
            Output::TakeSnapshot { id, meta } => {
                let data = self.machine.snapshot()?; // now, before the next `Apply`
                let taken = SnapshotTaken::of(id, &data);
                let stage = self.journal.new_stage()?;
                self.start(async move {
                    store::save_snapshot(io, stage, data).await?;
                    Ok(Done::SnapshotTaken(stage, meta, taken))
                });
            }
            Output::SendSnapshot(offer) => match self.journal.snapshot_of(&offer.meta).cloned() {
                None => self.finish(Done::SnapshotRead(offer, None))?,
                Some(snapshot) => self.start(async move {
                    Ok(Done::SnapshotRead(offer, store::load_snapshot(io, &snapshot).await.ok()))
                }),
            },
            // The loop waits for this read, which keeps the apply queue in order.
            Output::InstallSnapshot(meta) => {
                if let Some(snapshot) = self.journal.snapshot_of(&meta) {
                    self.machine = Machine::restore(&store::load_snapshot(io, snapshot).await?)?;
                    let report = self.journal.installed(&meta);
                    self.step(report);
                }
            }
            Output::Halted(reason) => return Err(reason.into()),
            // `Callers::ended` has handled these.
            Output::ReadReady { .. }
            | Output::ReadFailed { .. }
            | Output::Admitted { .. }
            | Output::Outcome { .. }
            | Output::OperationEnded { .. } => {}
            // Notifications need no action.
            Output::RoleChanged { .. }
            | Output::ConfigChanged(_)
            | Output::LifecycleChanged { .. }
            | Output::Note(_) => {}
        }
        Ok(())
    }

    /// Reports a completed disk operation to the node.
    fn finish(&mut self, done: Done) -> Result {
        let io = self.io;
        match done {
            Done::Saved(batch) => {
                for report in self.journal.synced(*batch)? {
                    self.step(report);
                }
                for file in self.journal.take_garbage() {
                    self.start(async move {
                        store::remove(io, &file.to_string()).await.map(|()| Done::Removed)
                    });
                }
            }
            Done::EntriesRead(report) => self.step(report),
            Done::SnapshotTaken(stage, meta, taken) => {
                self.journal.snapshot_taken(stage, *meta, taken)?;
            }
            Done::SnapshotRead(offer, Some(data)) => {
                self.send(offer.to, &Packet::Snapshot { offer: offer.encode(), data })?;
                self.step(Input::SnapshotSent(offer.id));
            }
            Done::SnapshotRead(offer, None) => {
                self.step(Input::SnapshotSendFailed { id: offer.id, failure: SendFailure::Failed });
            }
            Done::SnapshotReceived(received) => {
                let stage = received.stage;
                if self.node.step(io.now(), Input::SnapshotReceived(received)).is_err() {
                    self.journal.discard(stage);
                }
            }
            Done::Removed => {}
        }
        Ok(())
    }

    /// Handles a packet from a peer. An invalid packet is dropped, like a lost one.
    fn receive(&mut self, from: NodeId, packet: &[u8]) -> Result {
        let io = self.io;
        match postcard::from_bytes(packet) {
            Ok(Packet::Frame(frame)) => {
                for envelope in self.peers.decode(frame).into_iter().flatten() {
                    if envelope.from == from {
                        self.step(Input::Receive(Box::new(envelope)));
                    }
                }
            }
            Ok(Packet::Snapshot { offer, data }) => {
                let Ok(offer) = SendSnapshot::decode(offer) else { return Ok(()) };
                if offer.meta.is_whole(&data) && self.jobs.len() < JOBS_MAX {
                    let stage = self.journal.new_stage()?;
                    self.start(async move {
                        store::save_snapshot(io, stage, data).await?;
                        Ok(Done::SnapshotReceived(Box::new(offer.received(from, stage))))
                    });
                }
            }
            Err(_) => {}
        }
        Ok(())
    }

    fn request(&mut self, request: Request, respond: Responder) {
        let now = self.io.now();
        match request {
            Request::Write(command) => match self.node.propose(now, command) {
                Ok(ticket) => self.wait(ticket, Bytes::new(), respond),
                Err(error) => respond(Reply::NoEffect(error.to_string())),
            },
            Request::Read(query) => match self.node.read_with(now, ReadRequest::default()) {
                Ok(ticket) => self.wait(ticket, query, respond),
                Err(error) => respond(Reply::NoEffect(error.to_string())),
            },
            Request::StaleRead(query) => respond(Reply::Done(self.machine.query(&query))),
            Request::Change(change) => match self.node.change(now, change) {
                Ok(Change::Begun(ticket)) => self.wait(ticket, Bytes::new(), respond),
                Ok(Change::Unchanged(_)) => respond(Reply::Done(Bytes::new())),
                Err(error) => respond(Reply::NoEffect(error.to_string())),
            },
        }
    }

    fn wait(&mut self, ticket: impl Into<AnyTicket>, query: Bytes, respond: Responder) {
        if let Err(full) = self.callers.wait(ticket, Caller { query, respond }) {
            let reply = Reply::Unknown(full.to_string());
            (full.caller.respond)(reply);
        }
    }

    /// Responds to a request that has ended in any way other than by being applied.
    fn reply(&self, caller: Caller, end: End) {
        (caller.respond)(match end {
            End::Readable { .. } => Reply::Done(self.machine.query(&caller.query)),
            End::Done(_) => Reply::Done(Bytes::new()),
            failure if failure.is_unknown() => Reply::Unknown(failure.to_string()),
            failure => Reply::NoEffect(failure.to_string()),
        });
    }

    fn step(&mut self, input: Input) {
        // Rejections are normal, for example of a vote that arrives late, and change nothing.
        let _rejected = self.node.step(self.io.now(), input);
    }

    fn send(&self, to: NodeId, packet: &Packet) -> Result {
        self.io.send(to, postcard::to_vec(packet)?.into());
        Ok(())
    }

    fn start(&mut self, job: impl Future<Output = Result<Done>> + 'a) {
        self.jobs.push(Box::pin(job));
    }
}
