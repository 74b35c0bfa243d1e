//! An asynchronous driver, whose disk work overlaps with everything else.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use bytes::{Buf, Bytes};
use raft_core::{
    driver::{Callers, End},
    *,
};
use raft_sim::embed::{Host, Model, Reply, Request};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::{
    Mistake, Result,
    kv::Kv,
    store::{Image, Record, Store, Work, load_snapshot, put, save_snapshot, snapshot_file, take},
};

const MESSAGE: u8 = 0;
const SNAPSHOT: u8 = 1;

/// A client that waits, with its query if it reads.
type Caller = (Reply, Bytes);

struct Driver {
    host: Host,
    mistake: Mistake,
    node: Node,
    machine: Kv,
    callers: Callers<Caller>,
    /// The writers of a driver that matches replies by index.
    by_index: BTreeMap<LogIndex, Reply>,
    peers: wire::Peers,
    stages: u64,
    image: Rc<RefCell<Image>>,
    store: UnboundedSender<Work>,
    reports: UnboundedSender<Input>,
    errors: UnboundedSender<String>,
}

pub(crate) async fn run(host: Host, options: Options, mistake: Mistake) -> Result {
    let store = Store::open(host.clone(), mistake).await?;
    let image = store.image.clone();
    let stage = image.borrow().snapshots.last().map_or(0, |(stage, _)| *stage);
    let data = load_snapshot(&host, stage).await?;
    let machine =
        if mistake == Mistake::BootsWithEmptyState { Kv::default() } else { Kv::decode(&data) };

    let boot_id = if mistake == Mistake::FixedBootId { 1 } else { host.random() };
    let boot = image.borrow().boot(boot_id, host.random(), mistake);
    let node = Node::boot(options, boot, host.now())?;

    let (work, to_do) = unbounded_channel();
    let (reports, mut inputs) = unbounded_channel();
    let (errors, mut failures) = unbounded_channel();
    let mut driver = Driver {
        host: host.clone(),
        mistake,
        callers: Callers::new(node.options()),
        node,
        machine,
        by_index: BTreeMap::new(),
        peers: wire::Peers::new(wire::VERSION_MAX),
        stages: 0,
        image,
        store: work,
        reports: reports.clone(),
        errors,
    };
    driver.spawn(store.serve(to_do, reports));
    driver.bootstrap()?;

    loop {
        // A driver that goes back to sleep with work pending.
        if mistake == Mistake::DoesNotPollAfterRequests && !driver.callers.is_empty() {
            host.sleep_until(host.now().plus(1_000_000_000)).await;
        }
        while let Some(output) = driver.node.poll() {
            driver.execute(output).await?;
        }

        let before = host.now();
        let is_ticking = mistake != Mistake::LeaderNeverTicks || driver.node.role() != Role::Leader;
        let deadline = driver.node.deadline().filter(|_| is_ticking).unwrap_or(Instant(u64::MAX));
        let input = tokio::select! {
            biased;
            Some(error) = failures.recv() => return Err(error.into()),
            Some(input) = inputs.recv() => Some(input),
            (from, frame) = host.receive() => {
                if mistake == Mistake::HasSmallBuffer && frame.len() > 1_400 {
                    return Err("a frame exceeds the buffer".into());
                }
                driver.receive(from, frame)
            }
            request = host.request() => driver.serve(request),
            () = host.sleep_until(deadline) => (mistake != Mistake::WakesWithoutTick).then_some(Input::Tick),
        };

        let now = if mistake == Mistake::ReadsClockBeforeWaiting { before } else { host.now() };
        if let Some(input) = input {
            let _rejected = driver.node.step(now, input);
        }
    }
}

impl Driver {
    /// Starts a task whose error ends the process.
    fn spawn(&self, task: impl Future<Output = Result> + 'static) {
        let errors = self.errors.clone();
        self.host.spawn(async move {
            if let Err(error) = task.await {
                drop(errors.send(error.to_string()));
            }
        });
    }

    fn bootstrap(&mut self) -> Result {
        let mut voters = self.host.initial_voters();
        if self.mistake == Mistake::EveryNewNodeBootstraps && voters.is_empty() {
            voters = vec![self.host.id()];
        }
        if voters.is_empty() || self.node.membership() != Membership::Blank {
            return Ok(());
        }

        let incarnation = self.host.incarnation();
        let bootstrap = Bootstrap {
            configuration: Configuration::with_lives(voters.iter().map(|id| (*id, incarnation)))?,
            position: LogPosition::new(Term(1), LogIndex(1)),
            settings: None,
            stage: None,
            digest: 0,
            size_bytes: 0,
        };
        self.node.bootstrap(self.host.now(), bootstrap)?;
        Ok(())
    }

    fn new_stage(&mut self) -> u64 {
        self.stages += 1;
        if self.mistake == Mistake::StageIdsRestart { self.stages } else { self.host.random() | 1 }
    }

    fn stage_of(&self, meta: &SnapshotMeta) -> Option<u64> {
        let image = self.image.borrow();
        image.snapshots.iter().rfind(|(_, it)| it.index() == meta.index()).map(|(stage, _)| *stage)
    }

    fn serve(&mut self, request: Request) -> Option<Input> {
        let now = self.host.now();
        let (ticket, caller) = match request {
            Request::Write { command, reply }
                if matches!(self.mistake, Mistake::WrapsCommands | Mistake::ProposesTwice) =>
            {
                let prefix = if self.mistake == Mistake::WrapsCommands { "0" } else { "" };
                let _ = self.node.propose(now, [prefix.as_bytes(), &command].concat().into());
                (self.node.propose(now, command).ok().map(Into::into), (reply, Bytes::new()))
            }
            Request::Read { query, reply }
                if self.mistake == Mistake::FollowerReadsLocally
                    && self.node.role() != Role::Leader =>
            {
                reply.done(self.machine.query(&query));
                return None;
            }
            Request::Write { command, reply } => match self.node.propose(now, command.clone()) {
                Ok(_) if self.mistake == Mistake::SucceedsAtProposal => {
                    reply.done(self.machine.clone().apply(&command));
                    return None;
                }
                Ok(_) if self.mistake == Mistake::MatchesRepliesByIndex => {
                    let replaced = self.by_index.insert(self.node.last().index, reply);
                    replaced.into_iter().for_each(Reply::unknown);
                    return None;
                }
                ticket => (ticket.ok().map(driver::AnyTicket::from), (reply, Bytes::new())),
            },
            Request::Read { query, reply }
                if self.mistake == Mistake::LeaderReadsLocally
                    && self.node.role() == Role::Leader =>
            {
                reply.done(self.machine.query(&query));
                return None;
            }
            Request::Read { query, reply } => {
                (self.node.read(now).ok().map(Into::into), (reply, query))
            }
            Request::Inspect { query, reply } => {
                reply.done(self.machine.query(&query));
                return None;
            }
            Request::Change { change, reply } => match self.node.change(now, change) {
                Ok(Change::Begun(ticket)) if self.mistake != Mistake::ChangeSucceedsWhenBegun => {
                    (Some(ticket.into()), (reply, Bytes::new()))
                }
                Ok(_) => {
                    reply.done("");
                    return None;
                }
                Err(_) => (None, (reply, Bytes::new())),
            },
        };

        match ticket {
            Some(ticket) => self.callers.wait(ticket, caller).unwrap(),
            None => caller.0.no_effect(),
        }
        None
    }

    fn receive(&mut self, from: NodeId, mut frame: Bytes) -> Option<Input> {
        if frame.try_get_u8().ok()? == MESSAGE {
            let mut message = Box::new(self.peers.decode(frame).ok()?.envelope);
            if self.mistake == Mistake::CodecDropsIncarnation {
                message.to_incarnation = Incarnation(0);
            }
            return Some(Input::Receive(message));
        }

        let offer = SendSnapshot::decode(take(&mut frame)?).ok()?;
        if !offer.meta.is_whole(&frame) && self.mistake != Mistake::StagesUnverifiedSnapshots {
            return None;
        }
        let stage = StageId(self.new_stage());
        let report = Box::new(offer.received(from, stage));

        let (host, reports, mistake) = (self.host.clone(), self.reports.clone(), self.mistake);
        self.spawn(async move {
            if mistake == Mistake::ReportsReceivedBeforeSync {
                host.create(&snapshot_file(stage.0)).await?.write_at(0, &frame).await?;
                reports.send(Input::SnapshotReceived(report))?;
                host.open(&snapshot_file(stage.0)).await?.sync().await?;
                return Ok(host.sync_dir().await?);
            }

            save_snapshot(&host, stage.0, &frame, mistake).await?;
            Ok(reports.send(Input::SnapshotReceived(report))?)
        });
        None
    }

    fn reply(&self, (reply, query): Caller, end: End) {
        match end {
            End::Readable { .. } => reply.done(self.machine.query(&query)),
            End::Done(_) => reply.done(""),
            End::Unreadable(_) if self.mistake == Mistake::ForgetsFailedReads => {}
            End::NotApplied(_) if self.mistake == Mistake::ForgetsLostProposals => {}
            End::NotApplied(_) if self.mistake == Mistake::FailsUnknownOutcomes => {
                reply.no_effect()
            }
            End::Unreadable(_) | End::NotApplied(Outcome::Superseded) => reply.no_effect(),
            _ => reply.unknown(),
        }
    }

    fn report(&mut self, input: Input) {
        let _rejected = self.node.step(self.host.now(), input);
    }

    async fn execute(&mut self, output: Output) -> Result {
        for (caller, end) in self.callers.ended(&output) {
            self.reply(caller, end);
        }

        match output {
            Output::Persist(write) => {
                let record = Box::new(Record::of(&write));
                drop(self.store.send(Work::Write(record, Input::Persisted(write.ack))));
            }
            Output::CompactTo(index) => drop(self.store.send(Work::Compact(index))),
            Output::ReadEntries(_) if self.mistake == Mistake::IgnoresReadEntries => {}
            Output::ReadEntries(request) => {
                let answer = self.image.borrow().read(&request, self.mistake);
                self.report(answer);
            }
            Output::Send(message) => self.send(&message),
            Output::Apply(apply) => self.apply(&apply),
            Output::TakeSnapshot { .. } if self.mistake == Mistake::IgnoresTakeSnapshot => {}
            Output::TakeSnapshot { id, meta } => self.take_snapshot(id, *meta),
            Output::SendSnapshot(_) if self.mistake == Mistake::IgnoresSendSnapshot => {}
            Output::SendSnapshot(request) => self.send_snapshot(&request),
            Output::InstallSnapshot(meta) => {
                let stage = self.stage_of(&meta).ok_or("an unknown snapshot")?;
                let data = load_snapshot(&self.host, stage).await?;
                if self.mistake != Mistake::InstallKeepsState {
                    self.machine = Kv::decode(&data);
                }
                if self.mistake == Mistake::DeletesInstalledSnapshot && stage != 0 {
                    self.host.remove(&snapshot_file(stage)).await?;
                }
                self.report(Input::Applied(meta.index()));
            }
            Output::Halted(reason) => return Err(reason.to_string().into()),
            _ => {}
        }
        Ok(())
    }

    fn send(&mut self, message: &Envelope) {
        let voters = self.host.initial_voters();
        let is_new = !voters.is_empty() && !voters.contains(&message.to);
        let mut frame = vec![MESSAGE];
        if self.peers.encode(message, &mut frame).is_ok()
            && !(is_new && self.mistake == Mistake::NeverLearnsNewPeers)
        {
            self.host.send(message.to, frame);
        }
    }

    fn apply(&mut self, apply: &Apply) {
        let commands: Vec<_> = self.callers.applied(apply).collect();
        let is_batch = commands.len() > 1;
        for (command, caller) in commands {
            let old = self.machine.query(b"a");
            let new = self.machine.apply(&command.entry.payload);
            let result = if self.mistake == Mistake::RepliesWithOldValue { old } else { new };
            if self.mistake == Mistake::AppliesBatchesTwice && is_batch && caller.is_none() {
                self.machine.apply(&command.entry.payload);
            }

            let by_index = self.by_index.remove(&command.position.index);
            if let Some(reply) = caller.map(|(reply, _)| reply).or(by_index) {
                reply.done(result);
            }
        }

        let passed = self.by_index.extract_if(..=apply.last(), |_, _| true);
        passed.for_each(|(_, reply)| reply.unknown());
        if self.mistake != Mistake::NeverReportsApplied {
            self.report(Input::Applied(apply.last()));
        }
    }

    fn take_snapshot(&mut self, id: SnapshotId, mut meta: SnapshotMeta) {
        let mut data = self.machine.encode();
        match self.mistake {
            Mistake::SnapshotEmpty => data.clear(),
            Mistake::SnapshotLate => {
                // The state after the commands that are still to be applied.
                let mut later = self.machine.clone();
                let entries = self.node.entries_from(meta.index().next());
                let commands = entries.filter(|(at, entry)| {
                    at.index <= self.node.commit() && entry.kind == EntryKind::COMMAND
                });
                commands.for_each(|(_, entry)| drop(later.apply(&entry.payload)));
                data = later.encode();
            }
            Mistake::SnapshotsAlwaysFail => return self.report(Input::SnapshotFailed(id)),
            _ => {}
        }

        let taken = SnapshotTaken::of(id, &data);
        (meta.digest, meta.size_bytes) = (taken.digest, taken.size_bytes);
        let stage = self.new_stage();
        let (host, store, mistake) = (self.host.clone(), self.store.clone(), self.mistake);
        if mistake == Mistake::ReportsSnapshotBeforeSaving {
            self.report(Input::SnapshotTaken(taken));
        }

        let old = self.image.borrow().snapshots.last().map(|(stage, _)| snapshot_file(*stage));
        self.spawn(async move {
            save_snapshot(&host, stage, &data, mistake).await?;
            if let Some(old) = old.filter(|_| mistake == Mistake::DeletesOldSnapshotFirst) {
                drop(host.remove(&old).await);
            }
            let record = Box::new(Record::of_snapshot(stage, meta));
            drop(store.send(Work::Write(record, Input::SnapshotTaken(taken))));
            Ok(())
        });
    }

    fn send_snapshot(&mut self, request: &SendSnapshot) {
        let (id, to) = (request.id, request.to);
        let Some(stage) = self.stage_of(&request.meta) else {
            return self.report(Input::SnapshotSendFailed { id, failure: SendFailure::Failed });
        };

        let mut frame = vec![SNAPSHOT];
        put(&mut frame, &request.encode());

        let (host, reports, mistake) = (self.host.clone(), self.reports.clone(), self.mistake);
        self.spawn(async move {
            frame.extend(load_snapshot(&host, stage).await?);
            host.send(to, frame);
            if mistake != Mistake::NeverReportsTransfer {
                reports.send(Input::SnapshotSent(id))?;
            }
            Ok(())
        });
    }
}
