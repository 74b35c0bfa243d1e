//! Starts, observes and crashes servers, and checks what their data directories keep.

use core::mem;
use std::sync::{Arc, Mutex, PoisonError};

use raft_core::{
    Configuration, Incarnation, Instant, Lifecycle, LogPosition, Node, NodeId, Output,
    driver::{Happened, MemoryLog, SnapshotFile},
    rsm::Format,
};
use raft_runtime::{
    Error, Identity, Result,
    engine::{Engine, Entropy, Observer, Queue as WorkQueue, ServerSettings, Settings, Start},
    store::Storage,
};

use super::{
    Event, World, choose,
    damage::{Damage, Role},
    faults::Trigger,
    groups::FIRST_GROUP,
    process::Started,
};
use crate::{
    fault::fates::Fates,
    oracle::{Defect, Observation},
    runtime::{
        Application,
        application::{AnswerOf, CommandOf, QueryOf, ReplyOf},
        fs::{DATABASE_PREFIX, Disk},
        probe::Probe,
    },
    schedule::{Fault, Incident, Schedule, strike::Moment},
    tape::{self, Replica},
    units::Ns,
};

/// The number of files that a data directory may have in addition to one for each entry in its log.
const FILES_MAX: u64 = 16;
/// The number of snapshot files that a data directory may have: the newest two, one that is being
/// written, one that is being received, and two that are being sent.
const SNAPSHOTS_MAX: usize = 6;

/// The state that outlives the processes of a server.
pub(super) struct Server {
    pub(super) id: NodeId,
    pub(super) disk: Disk,
    /// The incarnation of the data directory, once a process has started from it.
    pub(super) incarnation: Option<Incarnation>,
    pub(super) start: Start,
    /// The number of times that the server has moved to another address.
    pub(super) moves: u32,
    pub(super) is_upgraded: bool,
    /// Set once a file of this incarnation was corrupted, so that the server may report corruption.
    pub(super) damage: Option<Damage>,
    /// Whether the server has noticed damage, and has not been able to vote since.
    pub(super) is_being_repaired: bool,
    /// The role that the server had when it was damaged, and must therefore have in the end.
    pub(super) role: Option<Role>,
    /// Whether the server's process has a node that the oracles know as running.
    is_up: bool,
    /// Whether the host has lost power since a node last started from its disk.
    pub(super) has_lost_power: bool,
    /// Whether the server has been made a witness, which is quarantined while it waits for data.
    pub(super) was_witness: bool,
    /// Whether the operator keeps the server down.
    pub(super) is_held: bool,
    /// Whether the operator still has to remove the server's lost disk from the cluster.
    pub(super) is_lost: bool,
    /// Whether the server has been told to join, and must therefore become a voter.
    pub(super) must_join: bool,
    /// For a server that is shutting down, the time until its restart, and a random number if a file
    /// is to be corrupted in between.
    pub(super) restart: Option<(Ns, Option<u64>)>,
    /// The active configuration and the position of its entry, while that is not committed.
    pub(super) uncommitted: Option<(LogPosition, Configuration)>,
    pub(super) replica: Option<Replica>,
    tape: Tape,
}

/// The steps that the observer of a server has recorded and the world has not reported yet.
#[derive(Default)]
struct Recorded {
    has_booted: bool,
    has_noticed_damage: bool,
    boot: Option<(Node, MemoryLog)>,
    steps: Vec<Happened>,
}

#[derive(Clone, Default)]
pub(super) struct Tape(Arc<Mutex<Recorded>>);

impl Tape {
    fn with<T>(&self, access: impl FnOnce(&mut Recorded) -> T) -> T {
        access(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the node and its log as they were at the start.
    pub(super) fn take_boot(&self) -> Option<(Node, MemoryLog)> {
        self.with(|recorded| recorded.boot.take())
    }
}

impl Observer for Tape {
    fn observe(&mut self, _: Instant, node: &Node, log: &MemoryLog, mut happened: Vec<Happened>) {
        self.with(|recorded| {
            if !mem::replace(&mut recorded.has_booted, true) {
                recorded.boot = Some((node.clone(), log.clone()));
            }
            match recorded.steps.is_empty() {
                true => recorded.steps = happened,
                false => recorded.steps.append(&mut happened),
            }
        });
    }

    fn on_damage(&mut self) {
        self.with(|recorded| (recorded.has_booted, recorded.has_noticed_damage) = (false, true));
    }

    fn needs_whole_log(&self) -> bool {
        false
    }
}

impl Server {
    pub(super) fn new(schedule: &Schedule, fates: &Fates, id: NodeId) -> Self {
        let is_voter = id.0 <= u64::from(schedule.plan.voters);
        Self {
            id,
            disk: blank_disk(schedule, id, fates.choose(choose::DISK, id.0, u64::MAX)),
            incarnation: None,
            start: if is_voter { Start::Bootstrap } else { Start::Wait },
            moves: 0,
            is_upgraded: !schedule.plan.versions.old.contains(&id.0),
            damage: None,
            is_being_repaired: false,
            role: None,
            is_up: false,
            has_lost_power: false,
            was_witness: false,
            is_held: false,
            is_lost: false,
            must_join: false,
            restart: None,
            uncommitted: None,
            replica: None,
            tape: Tape::default(),
        }
    }

    pub(super) fn address(&self) -> String {
        format!("{}.{}:7000", self.id, self.moves)
    }

    /// Returns the node as of its last step.
    pub(super) fn node(&self) -> Option<&Node> {
        self.replica.as_ref().map(|replica| &replica.node)
    }

    /// Returns the contents of the disk that the node knows to be durable.
    pub(super) fn durable_disk(&self) -> Option<&tape::Disk> {
        self.replica.as_ref().map(|replica| &replica.disk)
    }

    /// Returns all contents that a crash may leave on the disk.
    pub(super) fn possible_disks(&self) -> Vec<tape::Disk> {
        self.replica.as_ref().map_or_else(Vec::new, Replica::possible_disks)
    }
}

pub(super) fn blank_disk(schedule: &Schedule, id: NodeId, word: u64) -> Disk {
    let disk = Disk::new(format!("/{id}"), word);
    let corrupts = |fault: &Fault| {
        matches!(fault, Fault::Incident { what: Incident::Corrupt | Incident::CorruptStopped, .. })
    };
    if schedule.faults.iter().any(|timed| corrupts(&timed.fault)) {
        disk.keep_history();
    }
    disk
}

fn start_engine<A: Application, F>(
    has_groups: bool,
    (settings, own): (Settings, ServerSettings),
    storage: Storage,
    machine: Probe<F>,
    entropy: Entropy,
) -> Result<Started<A>>
where
    F: Format<Command = CommandOf<A>, Reply = ReplyOf<A>, Query = QueryOf<A>, Answer = AnswerOf<A>>,
    F: Send + 'static,
{
    if has_groups {
        let started = Engine::server_with_groups(settings, own, storage, machine, entropy);
        return started.map(|(engine, handle, runtime)| (engine, handle, Some(runtime)));
    }
    Engine::server(settings, own, storage, machine, entropy).map(|(engine, it)| (engine, it, None))
}

impl<A: Application> World<'_, A> {
    pub(super) fn start_server(&mut self, host: usize) {
        if self.servers[host].is_held {
            return;
        }
        let has_data = self.servers[host].incarnation.is_some();
        let trigger = self.take_trigger(host, |moment| moment == Moment::Recovering && has_data);
        if let Some(trigger) = trigger {
            self.servers[host].disk.crash_after(trigger.after_outputs as u32);
        }
        self.arm_disk_trigger(host);
        self.servers[host].tape = Tape::default();
        self.record_files(host);
        if let Some(recorder) = self.watch.recorder() {
            recorder.has_sessions = true;
        }
        let Server { disk, tape, .. } = &self.servers[host];
        let storage = Storage::open_or_stand_in(disk.mount(), None, self.sizes.storage);
        let started = storage.map_err(Error::from).and_then(|it| self.open_server(host, it, tape));
        self.record_files(host);
        if let Some(trigger) = trigger {
            return self.strike(host, trigger);
        } else if self.strike_if_disk_crashed(host) {
            return;
        }
        match started {
            Ok(engine) => {
                self.report_boot(host);
                if self.sizes.is_authenticated {
                    self.net.authenticate(host as u64, Identity::Node(self.servers[host].id));
                }
                self.net.listen(host as u64, &self.servers[host].address());
                self.launch(host, engine);
            }
            Err(error) => {
                self.servers[host].disk.crash();
                self.begin_event("start-failed", host);
                self.after_stop(host, Err(error));
            }
        }
    }

    pub(super) fn open_server(
        &self,
        host: usize,
        storage: Storage,
        tape: &Tape,
    ) -> Result<Started<A>> {
        let server = &self.servers[host];
        let mut own = ServerSettings::new(server.id, server.address());
        let is_initial = server.start == Start::Bootstrap
            && server.replica.as_ref().is_none_or(|it| it.disk.last() == 0);
        // The peers of a bootstrap are the initial members. Otherwise the list only has addresses.
        let count = if is_initial { self.schedule.plan.voters as usize } else { usize::MAX };
        own.peers = self.servers.iter().take(count).map(|peer| (peer.id, peer.address())).collect();
        own.start = server.start;
        own.options = self.sizes.node(self.schedule, server.id.0);
        own.apply_inline = self.schedule.key.k0 >> 8 & 3 == 0;
        own.crowded_above = [0, 1, 64, 64][self.schedule.key.k0 as usize >> 20 & 3];
        own.observer = Some(Box::new(tape.clone()));
        let mut seeds = self.hosts[host].seeds.clone();
        seeds.remove(host);
        let (settings, entropy) = (self.sizes.engine(seeds), self.entropy(host));
        if self.groups.has_catalogue {
            let (engine, runtime) = Engine::runtime(settings, own, storage, entropy)?;
            return Ok((engine, runtime.handle(FIRST_GROUP)?, Some(runtime)));
        }

        let (id, ledger) = (server.id, self.ledger.clone());
        let has_groups = !self.groups.is_empty();
        if server.is_upgraded {
            let machine = Probe::new(self.application.machine(), id, ledger);
            start_engine::<A, _>(has_groups, (settings, own), storage, machine, entropy)
        } else {
            let machine = Probe::new(self.application.old_machine(), id, ledger);
            start_engine::<A, _>(has_groups, (settings, own), storage, machine, entropy)
        }
    }

    /// Reports the start of a server, and checks that its disk has kept every durable write.
    fn report_boot(&mut self, host: usize) {
        let server = &mut self.servers[host];
        let Some((node, log)) = server.tape.take_boot() else { return };
        let (id, incarnation) = (server.id, log.hard_state().incarnation);
        let is_new = server.incarnation != Some(incarnation);
        if is_new && server.incarnation.is_some() {
            self.on_set_aside(host);
        }
        let kept = self.identify_disk(&node, &log, &self.servers[host].possible_disks());
        self.servers[host].replica = None;
        let problem = kept.as_ref().err().cloned();
        let disk = kept.unwrap_or_else(|_| self.reporter.disk_of(&self.watch, &log));
        // A new disk also counts as quarantined until its log has passed the configurations that
        // name the lost one.
        let listed = node.configuration_in_force_ref().incarnation(id);
        let is_listed = listed.0 == 0 || listed == incarnation;
        let is_quarantined = node.lifecycle() == Lifecycle::Quarantined && is_listed;
        let mut replica = Replica::new(node, disk);
        replica.boots = self.hosts[host].boots - 1;
        if is_new {
            self.reporter.incarnations.entry(id).or_default().push(incarnation);
        }
        if let Some(loss) = &problem {
            self.begin_event("start-failed", host);
            if self.excuse_rollback(host, loss) {
                return;
            }
        }
        self.check(Defect::DurableWriteLost, Some(id), problem);
        self.reporter.boot(&mut self.watch, &mut replica);
        let server = &mut self.servers[host];
        (server.incarnation, server.replica) = (Some(incarnation), Some(replica));
        (server.is_up, server.has_lost_power) = (true, false);
        server.damage.iter_mut().for_each(|it| (it.original, it.is_reported) = (None, false));
        let is_false = is_quarantined && server.damage.is_none() && !server.was_witness;
        self.check(
            Defect::FalseCorruption,
            Some(id),
            is_false.then(|| format!("{id} is quarantined")),
        );
    }

    /// Returns which of the `possible` contents of its disk `node` has started with. The first of
    /// them has the writes that were reported as durable.
    pub(super) fn identify_disk(
        &self,
        node: &Node,
        log: &MemoryLog,
        possible: &[tape::Disk],
    ) -> Result<tape::Disk, String> {
        let found = self.reporter.disk_of(&self.watch, log);
        let Some(durable) = possible.first() else { return Ok(found) };
        let has_term_of = |id: &crate::process::EntryId| {
            let index = id.position.index;
            let position = node.term_at(index).map(|term| LogPosition::new(term, index));
            position.is_none_or(|position| self.reporter.known_position(position) == id.position)
        };
        // The journal has evicted some entries, so identify the disk by their positions.
        let kept = possible.iter().rev().find(|disk| {
            (disk.hard.term, disk.hard.vote) == (found.hard.term, found.hard.vote)
                && disk.last() == log.last().index.0
                && disk.ids.iter().skip(log.first().prev().0 as usize).all(has_term_of)
        });
        kept.map(|disk| tape::Disk { hard: found.hard, ids: disk.ids.clone() }).ok_or_else(|| {
            let state = |disk: &tape::Disk, last: u64| {
                let vote =
                    disk.hard.vote.map_or("no vote".to_owned(), |to| format!("a vote for {to}"));
                format!("term {}, {vote} and the log up to index {last}", disk.hard.term)
            };
            let (had, has) = (state(durable, durable.last()), state(&found, log.last().index.0));
            format!("{} had persisted {had}, but started with {has}", node.id())
        })
    }

    /// Returns whether the server `id` has never lost its data.
    pub(super) fn has_first_disk(&self, id: NodeId) -> bool {
        let has_disk = self.servers.iter().any(|it| it.id == id && it.incarnation.is_some());
        has_disk && self.reporter.incarnations.get(&id).is_some_and(|disks| disks.len() == 1)
    }

    /// Records that the server on `host`, which is down, has lost the data of its incarnation.
    pub(super) fn forget_disk(&mut self, host: usize) {
        self.groups.forget_disk(host);
        let server = &mut self.servers[host];
        (server.replica, server.damage) = (None, None);
        if server.incarnation.take().is_some() {
            let node = server.id;
            self.watch.see(Observation::DiskLost { node });
            self.note(|| format!("{node} has lost its data"));
        }
    }

    /// Reports the new steps of the node on `host`. Returns the fault that they trigger, if any.
    pub(super) fn report_steps(&mut self, host: usize) -> Option<Trigger> {
        let tape = &self.servers.get(host)?.tape;
        let (id, (is_damaged, has_boot)) = (
            self.servers[host].id,
            tape.with(|it| (mem::take(&mut it.has_noticed_damage), it.boot.is_some())),
        );
        if is_damaged {
            self.begin_event("stopped", host);
            self.report_down(host, false, false);
            self.on_damage_noticed(host, || format!("{id} waits for its repair"));
        }
        if has_boot {
            self.report_boot(host);
        }
        let steps = self.servers.get(host)?.tape.with(|recorded| mem::take(&mut recorded.steps));
        let (mut steps, mut trigger) = (steps.into_iter().peekable(), None);
        while let Some(happened) = steps.next() {
            let polls = match (&happened, steps.next_if(|next| matches!(next, Happened::Polls(_))))
            {
                (Happened::Polls(first), Some(Happened::Polls(more))) => first + more,
                (Happened::Polls(count), _) => *count,
                (_, Some(Happened::Polls(count))) => count,
                _ => 0,
            };
            let (local, input) = match happened {
                Happened::Step(local, input) => (local, Some(input)),
                Happened::Polls(_) => (Instant(0), None),
            };
            let replica = self.servers[host].replica.as_mut()?;
            let cause = input.as_ref().and_then(super::faults::moment_of_input);
            let step = replica.step(local, input, polls);
            let now = self.watch.now;
            self.reporter.step(&mut self.watch, replica, now, &step);
            self.highest_commit = self.highest_commit.max(replica.node.commit());
            let installs =
                step.outputs.iter().filter(|it| matches!(it, Output::InstallSnapshot(_)));
            self.stats.snapshots += installs.count() as u64;
            if !step.outputs.is_empty() {
                self.report_configurations(host);
                self.check_match_indexes(host);
            }
            if trigger.is_none() && !self.triggers.is_empty() {
                let id = self.servers[host].id;
                let occurs = |moment| {
                    cause == Some(moment) && !step.outputs.is_empty()
                        || step.outputs.iter().any(|it| super::faults::is_moment(moment, id, it))
                };
                trigger = self.take_trigger(host, occurs);
            }
        }
        trigger
    }

    /// Kills the process on `host`, possibly in the middle of its disk work, and starts another
    /// after `down_ns`. Returns whether a process was running.
    pub(super) fn crash(&mut self, host: usize, is_power_loss: bool, down_ns: Ns) -> bool {
        let (now, was_running) = (self.now(), self.hosts[host].process.is_some());
        if let Some(server) = self.servers.get_mut(host) {
            server.restart = None;
            server.has_lost_power |= is_power_loss && was_running;
            let rollback = server.damage.as_mut().and_then(|damage| damage.rollback.as_mut());
            rollback.into_iter().for_each(|is_hidden| *is_hidden |= is_power_loss);
            let key = (host as u64) << 32 | self.hosts[host].boots;
            let word = self.fates.choose(choose::CRASH, key, u64::MAX);
            let queue = [WorkQueue::Log, WorkQueue::Log, WorkQueue::Files][(word % 3) as usize];
            let jobs = self.hosts[host].process.as_mut().and_then(|it| it.work.get_mut(&queue));
            if let Some(work) = jobs.and_then(|jobs| jobs.pop_front())
                && !server.disk.has_crashed()
            {
                server.disk.crash_after((word >> 8) as u32 % 4);
                drop(work.run());
            }
            self.record_files(host);
            let unsynced = self.unsynced(host, &self.servers[host].disk, "when it stops");
            self.watch.testify(|| unsynced);
            let server = &self.servers[host];
            let has_lost = is_power_loss && server.disk.power_loss(word);
            server.disk.crash();
            if was_running {
                self.report_down(host, is_power_loss, has_lost);
            }
        }
        self.drop_process(host);
        match is_power_loss {
            true => self.net.unplug(now, host as u64),
            false => self.net.kill(now, host as u64),
        }
        self.push_after(down_ns, Event::Start { host });
        was_running
    }

    /// Tells the oracles that a server is down. Until its next start shows what its disk holds, they
    /// count only on the writes that it had reported as durable.
    fn report_down(&mut self, host: usize, power_loss: bool, has_lost_writes: bool) {
        let Server { replica, is_up, .. } = &mut self.servers[host];
        let (Some(Replica { node, disk, .. }), true) = (&*replica, mem::take(is_up)) else {
            return;
        };
        let (node, writes_lost) = (node.id(), u64::from(has_lost_writes));
        self.ledger.lock().forget_subscription(node);
        self.watch.note(|| format!("{node} is down; {writes_lost} writes lost"));
        let (hard, log) = (disk.hard, &disk.ids[..]);
        self.watch.see(Observation::Crashed { node, hard, log, writes_lost, power_loss });
    }

    /// Handles a server that has stopped by itself.
    pub(super) fn on_server_stopped(&mut self, host: usize, result: Result<()>) {
        self.begin_event("stopped", host);
        self.servers[host].disk.crash();
        self.report_down(host, false, false);
        self.after_stop(host, result);
    }

    /// Checks the reason why a server has stopped or has not started, and starts it again.
    fn after_stop(&mut self, host: usize, result: Result<()>) {
        let server = &mut self.servers[host];
        let (id, restart) = (server.id, server.restart.take());
        let has_failed_machine = server.node().is_some_and(|node| node.apply_halted().is_some());
        let has_disk_failed = server.disk.take_errors() > 0;
        self.note(|| match &result {
            Ok(()) => format!("{id} has shut down"),
            Err(error) => format!("{id} stops: {error}"),
        });
        match result {
            Ok(()) if restart.is_some() => {}
            Err(Error::Store(error)) if error.is_corruption() => {
                self.on_damage_noticed(host, || error.to_string());
                self.read_log(host, &error.to_string());
                if self.has_missed_its_demotion(host) || self.is_unrecognizable(host) {
                    return self.replace_disk(host);
                }
            }
            Err(Error::Store(error)) if self.has_lost_all_files(host, &error) => {
                return self.replace_disk(host);
            }
            Err(Error::Store(_)) if has_disk_failed => {}
            Err(Error::Halted(_)) if has_failed_machine => {}
            result => {
                let why =
                    &result.map_or_else(|error| error.to_string(), |()| "no reason".to_owned());
                self.watch.see(Observation::Stopped { node: id, why });
            }
        }
        let (down_ns, corruption) = restart.unwrap_or((self.sizes.round_ns / 2, None));
        if let Some(word) = corruption {
            self.corrupt(host, word, true);
        }
        self.push_after(down_ns, Event::Start { host });
    }

    /// Checks that the data directory on `host` is not much larger than its contents.
    pub(super) fn check_files(&mut self, host: usize) {
        let server = &self.servers[host];
        let Some(node) = server.node() else { return };
        let entries = node.last().index.since(node.log_base().index) + self.group_entries(host);
        let (id, mut names) = (server.id, server.disk.fork().mount().list().unwrap_or_default());
        names.retain(|name| !name.starts_with("damaged.") && !name.starts_with(DATABASE_PREFIX));
        let names: Vec<_> = names.into_iter().filter(|it| !it.starts_with("group-")).collect();
        let snapshots = names.iter().filter(|name| name.parse::<SnapshotFile>().is_ok()).count();
        let is_excessive = snapshots > SNAPSHOTS_MAX || names.len() as u64 > FILES_MAX + entries;
        let problem = is_excessive.then(|| {
            format!("{id} has {} files for {entries} entries: {}", names.len(), names.join(", "))
        });
        self.check(Defect::ResourcesPileUp, Some(id), problem);
    }
}
