//! One process of the system `layer`: connects a server to the clock, the network and the disk, and
//! injects the faults of its state machine.

use core::{
    future::{pending, poll_fn},
    pin::{Pin, pin},
    task::Poll,
};
use std::{collections::BTreeMap, io};

use bytes::Bytes;
use raft_core::{
    Bootstrap, Change, ClusterId, Configuration, GroupId, HardState, Incarnation, Input, Instant,
    Membership, NodeId, OperationTicket, Options, Output, ReceivedSnapshot, SendFailure,
    SendSnapshot, Settings, SnapshotMeta, SnapshotTaken, StageId,
    driver::{Batch, Journal, NodeState, StoredSnapshot},
};

use super::{
    Deed, News, Outcome, Reference, Shared,
    model::number_in,
    server::{Out, Server},
    store,
    talk::{LIGHT, Packet, Talk},
};
use crate::{
    embed::{Host, Model, Order, Reply, Report, Request},
    process::core::{operate::operation_of, options::options},
    schedule::{Operation, plan::Plan, strike::Hanging},
    units::Ns,
};

pub(super) type Result<T = ()> = core::result::Result<T, Box<dyn core::error::Error>>;

/// An upper bound on the size of a command with its session and serial numbers.
const ENTRY_BYTES_MAX: u64 = 128;

/// One in this many attempts to install a snapshot gets corrupt data.
const INSTALLS_PER_FAILURE: u64 = 4;

/// One in this many requests of a session is repeated, together with the first one of its client.
const REQUESTS_PER_REPLAY: u64 = 16;

type Job = Pin<Box<dyn Future<Output = io::Result<Done>>>>;

/// A disk operation that has completed.
enum Done {
    Saved(Box<Batch>),
    SnapshotTaken(StageId, Box<SnapshotMeta>, SnapshotTaken),
    SnapshotRead(Box<SendSnapshot>, Bytes),
    SnapshotReceived(Box<ReceivedSnapshot>),
    SnapshotLoaded(Box<SnapshotMeta>, Bytes),
}

/// The reason why the driver runs.
enum Wake {
    Disk(io::Result<Done>),
    Timer,
    Order(Order),
    Frame((NodeId, Bytes)),
    Request(Request),
}

struct Driver<'a> {
    host: Host,
    plan: &'a Plan,
    shared: &'a Shared,
    server: Server,
    journal: Journal,
    jobs: Vec<Job>,
    /// The group settings that the plan specifies.
    planned: Settings,
    /// The pending reads and writes, by the number under which the server reports their outcome.
    callers: BTreeMap<u64, Reply>,
    changes: BTreeMap<OperationTicket, Reply>,
    /// The request with which each client has opened its session.
    first_requests: BTreeMap<u64, Talk>,

    /// The time at which the state machine runs its next job, as if on a slow thread of its own.
    machine_at: Option<Instant>,
    /// The time at which the operator skips the poison command at which this leader has failed.
    skip_at: Option<Instant>,
    machine_hangs_until: Option<Instant>,
    disk_hangs_until: Option<Instant>,
    is_healed: bool,
}

/// Runs one process, until a disk operation fails.
pub(super) async fn run(host: Host, plan: &Plan, shared: &Shared) -> Result {
    let disk = HardState::new(ClusterId(0), GroupId(1), host.id(), host.incarnation());
    let new = Journal::new(disk, Configuration::default(), host.random());
    let mut journal = store::open(&host, new).await?;
    let image =
        store::load_snapshot(&host, journal.snapshot().and_then(StoredSnapshot::file)).await?;

    let options = options(plan, ENTRY_BYTES_MAX);
    let planned = options.settings();
    let nodes: Vec<NodeId> = (1..=u64::from(plan.nodes())).map(NodeId).collect();
    let mut server =
        Server::boot(options, journal.boot()?, image, &nodes, host.random(), host.now())?;

    let voters = host.initial_voters();
    if server.node().membership() == Membership::Blank && !voters.is_empty() {
        let members = Configuration::with_lives(voters.into_iter().map(|id| (id, Incarnation(1))))?;
        server.step(Input::Bootstrap(Box::new(Bootstrap::new(members))))?;
    }

    let mut driver = Driver {
        host,
        plan,
        shared,
        server,
        journal,
        jobs: Vec::new(),
        planned,
        callers: BTreeMap::new(),
        changes: BTreeMap::new(),
        first_requests: BTreeMap::new(),
        machine_at: None,
        skip_at: None,
        machine_hangs_until: None,
        disk_hangs_until: None,
        is_healed: false,
    };
    loop {
        driver.execute_outputs()?;
        let wake = driver.wait().await;
        driver.handle(wake)?;
    }
}

impl Drop for Driver<'_> {
    fn drop(&mut self) {
        self.shared.judge.borrow_mut().crashed(self.server.node().id());
    }
}

impl Driver<'_> {
    /// Executes everything that the server emits, and sets the timers.
    fn execute_outputs(&mut self) -> Result {
        while let Some(out) = self.server.poll() {
            match out {
                Out::Node(output) => self.execute(output)?,
                Out::Send(to, talk) => self.send_talk(to, talk),
                Out::News(news) => self.report(news),
                Out::Save(data, meta, taken) => self.save_snapshot(data, meta, taken)?,
                Out::Load(meta) => self.load_snapshot(meta),
            }
        }

        if self.disk_hangs_until.is_none()
            && let Some(batch) = self.journal.next_batch().map(Box::new)
        {
            self.start(async move |host| {
                store::save(&host, &batch).await?;
                Ok(Done::Saved(batch))
            });
        }

        let election_ns = self.plan.knobs.election_ns;
        if self.machine_at.is_none() && self.machine_hangs_until.is_none() && self.server.has_jobs()
        {
            let mean_ns =
                if self.is_healed { election_ns / 1_000 } else { self.plan.disk.apply_mean_ns };
            self.machine_at = Some(self.within(mean_ns.saturating_mul(2)));
        }
        if self.skip_at.is_none() && self.server.needs_skip() {
            self.skip_at = Some(self.within(election_ns));
        }
        Ok(())
    }

    /// Returns a random time in the next `span_ns`.
    fn within(&self, span_ns: Ns) -> Instant {
        self.host.now().plus(1 + self.host.random() % span_ns.max(1))
    }

    async fn wait(&mut self) -> Wake {
        let own = [self.machine_at, self.skip_at, self.machine_hangs_until, self.disk_hangs_until];
        let deadline = own.into_iter().chain([self.server.deadline()]).flatten().min();

        let Self { host, jobs, .. } = self;
        let mut timer = pin!(async {
            match deadline {
                Some(at) => host.sleep_until(at).await,
                None => pending().await,
            }
        });
        let (mut order, mut frame) = (pin!(host.order()), pin!(host.receive()));
        let mut request = pin!(host.request());

        poll_fn(|context| {
            for at in 0..jobs.len() {
                if let Poll::Ready(done) = jobs[at].as_mut().poll(context) {
                    drop(jobs.remove(at));
                    return Poll::Ready(Wake::Disk(done));
                }
            }

            if timer.as_mut().poll(context).is_ready() {
                Poll::Ready(Wake::Timer)
            } else if let Poll::Ready(order) = order.as_mut().poll(context) {
                Poll::Ready(Wake::Order(order))
            } else if let Poll::Ready(frame) = frame.as_mut().poll(context) {
                Poll::Ready(Wake::Frame(frame))
            } else {
                request.as_mut().poll(context).map(Wake::Request)
            }
        })
        .await
    }

    fn handle(&mut self, wake: Wake) -> Result {
        let now = self.host.now();
        self.server.set_time(now);

        match wake {
            Wake::Disk(done) => self.finish(done?)?,
            Wake::Timer => self.on_timer(now),
            Wake::Order(order) => self.obey(order, now),
            Wake::Frame((from, frame)) => self.receive(from, &frame)?,
            Wake::Request(request) => self.serve(request),
        }
        Ok(())
    }

    fn on_timer(&mut self, now: Instant) {
        let is_due = |at: &mut Instant| *at <= now;
        self.machine_hangs_until.take_if(is_due);
        self.disk_hangs_until.take_if(is_due);

        if self.server.deadline().is_some_and(|at| at <= now) {
            self.step(Input::Tick);
        }
        if self.machine_at.take_if(is_due).is_some() {
            self.server.run_job();
        }
        if self.skip_at.take_if(is_due).is_some() && self.server.needs_skip() {
            self.operate(&Operation::SkipEntry);
        }
    }

    fn obey(&mut self, order: Order, now: Instant) {
        match order {
            Order::Operate(operation) => self.operate(&operation),
            Order::Poison => self.server.poison_next_write(true),
            Order::BreakMachine => self.server.break_machine(true),
            Order::Hang(Hanging::Disk, for_ns) => self.disk_hangs_until = Some(now.plus(for_ns)),
            Order::Hang(Hanging::Machine, for_ns) => {
                (self.machine_at, self.machine_hangs_until) = (None, Some(now.plus(for_ns)));
            }
            Order::Heal => self.heal(),
        }
    }

    fn heal(&mut self) {
        self.is_healed = true;
        (self.machine_at, self.machine_hangs_until, self.disk_hangs_until) = (None, None, None);
        self.server.poison_next_write(false);
        self.server.break_machine(false);

        let priority = Options::default().priority;
        self.operate(&Operation::Eligibility { priority, can_lead: true });
        self.operate(&Operation::Capacity { level: u8::MAX });
        self.operate(&Operation::Disable { off: false });
        if self.server.is_broken() {
            self.operate(&Operation::Shutdown);
        }
    }

    fn operate(&mut self, operation: &Operation) {
        let node = NodeState::of(self.server.node());
        if let Some(input) = operation_of(operation, &node, &self.planned) {
            self.step(input);
        }
    }

    fn serve(&mut self, request: Request) {
        let choice = self.host.random();
        match request {
            Request::Write { command, reply } => {
                self.callers.insert(self.server.write(number_in(&command), choice), reply);
            }
            Request::Read { query, reply } => {
                self.callers.insert(self.server.read(number_in(&query) as u32, choice), reply);
            }
            Request::Inspect { reply, .. } => reply.no_effect(),
            Request::Change { change, reply } => match self.server.change(change) {
                Ok(Change::Begun(ticket)) => drop(self.changes.insert(ticket, reply)),
                Ok(Change::Unchanged(_)) => reply.done(Bytes::new()),
                Err(_) => reply.no_effect(),
            },
        }
    }

    fn report(&mut self, news: News) {
        match news {
            News::Answered(caller, outcome) => match (self.callers.remove(&caller), outcome) {
                (Some(reply), Outcome::Done(result)) => reply.done(result),
                (Some(reply), Outcome::NoEffect) => reply.no_effect(),
                (Some(reply), Outcome::Unknown) => reply.unknown(),
                (None, _) => panic!("a client ends the call {caller} twice"),
            },
            News::Did(Deed::Ran { op, index }) => {
                self.host.report(Report::Ran { index, command: Reference::command(op).into() });
            }
            News::Met(point) => self.host.report(Report::Met(point)),
            news => {
                if !matches!(news, News::State { .. } | News::Installed(..)) {
                    self.host.report(Report::Note(Box::new(news.clone())));
                }
                let reports = self.shared.judge.borrow_mut().observe(self.host.id(), news);
                reports.into_iter().for_each(|report| self.host.report(report));
            }
        }
    }

    fn execute(&mut self, output: Output) -> Result {
        match output {
            Output::Persist(write) => self.journal.write(&write)?,
            Output::CompactTo(index) => self.journal.compact_to(index)?,
            Output::DiscardSnapshot(stage) => self.journal.discard(stage),
            Output::ReadEntries(request) => self.step(self.journal.answer(&request)),
            Output::Send(envelope) => self.send(envelope.to, Packet::Message(envelope)),
            Output::SendSnapshot(offer) => {
                match self.journal.snapshot_of(&offer.meta).map(StoredSnapshot::file) {
                    Some(file) => self.start(async move |host| {
                        Ok(Done::SnapshotRead(offer, store::load_snapshot(&host, file).await?))
                    }),
                    None => self.step(Input::SnapshotSendFailed {
                        id: offer.id,
                        failure: SendFailure::Failed,
                    }),
                }
            }
            Output::OperationEnded { ticket, result } => match self.changes.remove(&ticket) {
                Some(reply) if result.is_ok() => reply.done(Bytes::new()),
                Some(reply) => reply.unknown(),
                None => {}
            },
            // The server handles the state machine and the clients. The simulator restarts a halted node.
            _ => {}
        }
        Ok(())
    }

    fn save_snapshot(
        &mut self,
        data: Bytes,
        meta: Box<SnapshotMeta>,
        taken: SnapshotTaken,
    ) -> Result {
        let one_in = u64::from(self.plan.snapshots.fail_one_in);
        if !self.is_healed && self.host.random().checked_rem(one_in) == Some(0) {
            self.step(Input::SnapshotFailed(taken.id));
            return Ok(());
        }

        let stage = self.journal.new_stage()?;
        self.start(async move |host| {
            store::save_snapshot(&host, stage, &data).await?;
            Ok(Done::SnapshotTaken(stage, meta, taken))
        });
        Ok(())
    }

    /// Reads the snapshot that the state machine waits for, unless a newer one has replaced it.
    fn load_snapshot(&mut self, meta: Box<SnapshotMeta>) {
        let Some(file) = self.journal.snapshot_of(&meta).map(StoredSnapshot::file) else { return };
        self.start(async move |host| {
            Ok(Done::SnapshotLoaded(meta, store::load_snapshot(&host, file).await?))
        });
    }

    fn finish(&mut self, done: Done) -> Result {
        match done {
            Done::Saved(batch) => {
                self.journal.synced(*batch)?.into_iter().for_each(|report| self.step(report));
            }
            Done::SnapshotTaken(stage, meta, taken) => {
                self.journal.snapshot_taken(stage, *meta, taken)?;
            }
            Done::SnapshotRead(offer, data) => {
                let (to, id) = (offer.to, offer.id);
                self.send(to, Packet::Snapshot(offer, data));
                self.step(Input::SnapshotSent(id));
            }
            Done::SnapshotReceived(received) => {
                let stage = received.stage;
                if self.server.step(Input::SnapshotReceived(received)).is_err() {
                    self.journal.discard(stage);
                }
            }
            Done::SnapshotLoaded(meta, _)
                if self.host.random().is_multiple_of(INSTALLS_PER_FAILURE) =>
            {
                self.server.install_corrupt(&meta);
                self.load_snapshot(meta);
            }
            Done::SnapshotLoaded(meta, data) => self.server.install(&meta, data),
        }
        Ok(())
    }

    fn send(&self, to: NodeId, packet: Packet) {
        self.host.send(to, self.shared.packets.borrow_mut().put(packet));
    }

    /// Sends `talk`, sometimes with duplicates that are later than those of the network.
    fn send_talk(&mut self, to: NodeId, talk: Talk) {
        if let Talk::Ask(line, ..) = &talk
            && line.number != LIGHT
        {
            let first =
                self.first_requests.entry(line.number).or_insert_with(|| talk.clone()).clone();
            if !self.is_healed && self.host.random().is_multiple_of(REQUESTS_PER_REPLAY) {
                self.send(to, Packet::Talk(talk.clone()));
                self.send(to, Packet::Talk(first));
            }
        }
        self.send(to, Packet::Talk(talk));
    }

    fn receive(&mut self, from: NodeId, frame: &[u8]) -> Result {
        let packet = self.shared.packets.borrow_mut().get(frame);
        match packet {
            Some(Packet::Message(envelope)) => self.step(Input::Receive(envelope)),
            Some(Packet::Talk(talk)) => self.server.receive(from, talk),
            Some(Packet::Snapshot(offer, data)) => {
                let stage = self.journal.new_stage()?;
                self.start(async move |host| {
                    store::save_snapshot(&host, stage, &data).await?;
                    Ok(Done::SnapshotReceived(Box::new(offer.received(from, stage))))
                });
            }
            None => {}
        }
        Ok(())
    }

    fn step(&mut self, input: Input) {
        // Rejections are normal, for example of a vote that arrives late, and change nothing.
        let _rejected = self.server.step(input);
    }

    fn start(&mut self, job: impl AsyncFnOnce(Host) -> io::Result<Done> + 'static) {
        let host = self.host.clone();
        self.jobs.push(Box::pin(async move { job(host).await }));
    }
}
