//! The driver: one task that owns the node, and runs disk operations next to its loop.

use bytes::Bytes;
use futures_util::{StreamExt, future::LocalBoxFuture, stream::FuturesUnordered};
use raft_core::{
    Bootstrap, Change, ClusterId, Configuration, GroupId, HardState, Incarnation, Input,
    Membership, Node, NodeId, Options, Output, ReadRequest, SendFailure, SendSnapshot,
    SnapshotMeta, SnapshotTaken, StageId,
    driver::{Batch, Callers, End, Journal},
    notification, request_result,
    wire::Peers,
};

use crate::{Event, Io, Machine, Reply, Request, Responder, Result, store};

/// Snapshots from peers are dropped while this many disk operations are pending.
const JOBS_MAX: usize = 16;

/// A disk operation that has completed.
enum Done {
    Saved(Box<Batch>),
    SnapshotTaken(StageId, Box<SnapshotMeta>, SnapshotTaken),
    Report(Input),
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
                Event::Packet(from, packet) => self.receive(from, packet)?,
                Event::Request(request, respond) => self.request(request, respond)?,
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
                    let bytes = io.read(&read.segment().to_string()).await.ok();
                    Ok(Done::Report(read.answer(bytes.as_deref())))
                }),
            },
            Output::Send(envelope) => {
                let mut frame = Vec::new();
                if self.peers.encode(&envelope, &mut frame).is_ok() {
                    io.send(envelope.to, frame.into());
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
            Output::SendSnapshot(offer) => self.send_snapshot(*offer),
            // The loop waits for this read, which keeps the apply queue in order.
            Output::InstallSnapshot(meta) => {
                if let Some(snapshot) = self.journal.snapshot_of(&meta) {
                    self.machine = Machine::restore(&store::load_snapshot(io, snapshot).await?)?;
                    let report = self.journal.installed(&meta);
                    self.step(report);
                }
            }
            Output::Halted(reason) => return Err(reason.into()),
            request_result!() | notification!() => {} // `Callers::ended` has handled the results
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
            Done::SnapshotTaken(stage, meta, taken) => {
                self.journal.snapshot_taken(stage, *meta, taken)?;
            }
            Done::Report(report) => self.step(report),
            Done::Removed => {}
        }
        Ok(())
    }

    fn send_snapshot(&mut self, offer: SendSnapshot) {
        let (io, snapshot) = (self.io, self.journal.snapshot_of(&offer.meta).cloned());
        self.start(async move {
            if let Some(snapshot) = snapshot
                && let Ok(data) = store::load_snapshot(io, &snapshot).await
            {
                io.send(offer.to, offer.encode_with(&data));
                return Ok(Done::Report(Input::SnapshotSent(offer.id)));
            }
            let failure = SendFailure::Failed;
            Ok(Done::Report(Input::SnapshotSendFailed { id: offer.id, failure }))
        });
    }

    /// Handles a frame or a snapshot from a peer. An invalid packet is dropped, like a lost one.
    fn receive(&mut self, from: NodeId, packet: Bytes) -> Result {
        match SendSnapshot::decode_with(packet.clone()) {
            Ok(_) if self.jobs.len() >= JOBS_MAX => {}
            Ok((offer, data)) => {
                let (io, stage) = (self.io, self.journal.new_stage()?);
                let report = Input::SnapshotReceived(Box::new(offer.received(from, stage)));
                self.start(async move {
                    store::save_snapshot(io, stage, data).await.map(|()| Done::Report(report))
                });
            }
            Err(_) => {
                let envelopes = self.peers.decode(packet).into_iter().flatten();
                for envelope in envelopes.filter(|envelope| envelope.from == from) {
                    self.step(Input::Receive(Box::new(envelope)));
                }
            }
        }
        Ok(())
    }

    fn request(&mut self, request: Request, respond: Responder) -> Result {
        let now = self.io.now();
        match request {
            Request::Write(command) => match self.node.propose(now, command) {
                Ok(ticket) => self.callers.wait(ticket, Caller { query: Bytes::new(), respond })?,
                Err(error) => respond(Reply::NoEffect(error.to_string())),
            },
            Request::Read(query) => match self.node.read_with(now, ReadRequest::default()) {
                Ok(ticket) => self.callers.wait(ticket, Caller { query, respond })?,
                Err(error) => respond(Reply::NoEffect(error.to_string())),
            },
            Request::StaleRead(query) => respond(Reply::Done(self.machine.query(&query))),
            Request::Change(change) => match self.node.change(now, change) {
                Ok(Change::Begun(ticket)) => {
                    self.callers.wait(ticket, Caller { query: Bytes::new(), respond })?;
                }
                Ok(Change::Unchanged(_)) => respond(Reply::Done(Bytes::new())),
                Err(error) => respond(Reply::NoEffect(error.to_string())),
            },
        }
        Ok(())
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
        let _rejected = self.journal.step(&mut self.node, self.io.now(), input);
    }

    fn start(&mut self, job: impl Future<Output = Result<Done>> + 'a) {
        self.jobs.push(Box::pin(job));
    }
}
