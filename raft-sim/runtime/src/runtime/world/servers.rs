//! Starts, observes and crashes servers, and checks what their data directories keep.

use raft_core::{
    Configuration, Incarnation, Lifecycle, LogPosition, NodeId, Output, driver::NodeState,
};
use raft_runtime::{
    Error, Identity, Result,
    engine::{Engine, Queue as WorkQueue, ServerSettings, Start},
    store::Storage,
};

use super::{
    Event, World, choose,
    damage::{Damage, MemberRole},
    groups::FIRST_GROUP,
    host_of,
    mistakes::Misconfiguration,
    process::Started,
    replacement::Replacement,
    rollback::Suspect,
    settings::Sizes,
    tapes::{GroupTapes, Tape},
};
use crate::{
    evidence::Evidence,
    fault::fates::Fates,
    oracle::{About, Details, Observation, coverage::Point, servers},
    runtime::{
        Application,
        fs::{DATABASE_PREFIX, Disk, directory},
        probe::Probe,
    },
    schedule::{Fault, Incident, Schedule, strike::Moment},
    tape::{self, Replica, is_moment, moment_of_input},
    units::Ns,
    world::TriggeredFault,
};

/// The state that outlives the processes of a server.
pub(super) struct Server {
    pub(super) id: NodeId,
    pub(super) disk: Disk,
    /// The incarnation of the data directory, once a process has started from it.
    pub(super) incarnation: Option<Incarnation>,
    pub(super) start: Start,
    /// The number of times that the server has moved to another address.
    pub(super) moves: u32,
    /// Whether the server starts with the new code.
    pub(super) is_upgraded: bool,
    /// Whether the latest process was started with the old code.
    was_started_old: bool,
    pub(super) has_larger_frames: bool,
    pub(super) misconfiguration: Option<Misconfiguration>,
    /// Set once files of this incarnation were corrupted, deleted or rolled back, so that the server may
    /// report corruption.
    pub(super) damage: Option<Damage>,
    /// Whether the server has noticed damage, and has not been able to vote since.
    pub(super) is_being_repaired: bool,
    /// Whether the running process has reported corrupt entries, and has not got rid of them.
    pub(super) awaits_entries: bool,
    /// The role that the server had when it was damaged, and must therefore have in the end.
    pub(super) role: Option<MemberRole>,
    /// Whether the server's process has a node that the oracles know as running.
    is_up: bool,
    /// Whether a running process has lost power, or its last write to `MANIFEST`, since a node last
    /// started from this disk.
    pub(super) has_lost_power: bool,
    /// Whether the operator has asked to make this a witness, which is quarantined while it waits
    /// for data.
    pub(super) was_witness: bool,
    pub(super) replacement: Replacement,
    /// Set while the server is shutting down.
    pub(super) restart: Option<Restart>,
    /// The active configuration and the position of its entry, while that is not committed.
    pub(super) uncommitted: Option<(LogPosition, Configuration)>,
    pub(super) replica: Option<Replica>,
    /// The running node, instead of `replica`, while it does not know that it has been rolled back.
    pub(super) suspect: Option<Suspect>,
    tape: Tape,
    pub(super) group_tapes: GroupTapes,
}

/// The way in which a process has gone down.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outage {
    /// Only the process has ended, so the page cache survives.
    ProcessEnded,
    PowerLoss {
        has_lost_writes: bool,
    },
}

/// The restart that follows a graceful shutdown.
pub(super) struct Restart {
    pub(super) down_ns: Ns,
    /// A random number, if a file is to be corrupted while the server is down.
    pub(super) corruption: Option<u64>,
}

/// Returns the servers that start with the old code.
///
/// A cluster starts at the newest version that all its initial members have. A run with mixed versions
/// therefore needs an initial member with the old code.
pub(super) fn old_servers(schedule: &Schedule) -> Vec<u64> {
    let mut old = schedule.plan.versions.old.clone();
    let changes_code =
        schedule.faults.iter().any(|timed| matches!(timed.fault, Fault::Relevel { .. }));
    let is_mixed = changes_code || !old.is_empty();

    if is_mixed && old.iter().all(|node| *node > u64::from(schedule.plan.voters)) {
        old.push(1);
    }
    old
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
            is_upgraded: !old_servers(schedule).contains(&id.0),
            was_started_old: false,
            has_larger_frames: false,
            misconfiguration: None,
            damage: None,
            is_being_repaired: false,
            awaits_entries: false,
            role: None,
            is_up: false,
            has_lost_power: false,
            was_witness: false,
            replacement: Replacement::default(),
            restart: None,
            uncommitted: None,
            replica: None,
            suspect: None,
            tape: Tape::default(),
            group_tapes: GroupTapes::default(),
        }
    }

    /// Returns whether the old code will not run again, and has finished shutting down.
    pub(super) const fn has_completed_upgrade(&self) -> bool {
        self.is_upgraded && !(self.was_started_old && self.restart.is_some())
    }

    pub(super) fn address(&self) -> String {
        format!("{}.{}:7000", self.id, self.moves)
    }

    /// Returns the node that the server's certificate names.
    fn certified(&self) -> NodeId {
        match self.misconfiguration {
            Some(Misconfiguration::WrongCertificate) if self.id == NodeId(1) => NodeId(2),
            Some(Misconfiguration::WrongCertificate) => NodeId(1),
            _ => self.id,
        }
    }

    /// Returns the state of the node as of its last step.
    pub(super) fn node(&self) -> Option<&NodeState> {
        self.replica.as_ref().map(|replica| &replica.state)
    }

    /// Returns the contents of the disk that the node knows to be durable.
    pub(super) fn durable_disk(&self) -> Option<&tape::Disk> {
        self.replica.as_ref().map(|replica| &replica.disk)
    }

    /// Returns all contents that a crash may leave on the disk.
    pub(super) fn possible_disks(&self) -> Vec<tape::Disk> {
        self.replica.as_ref().map_or_else(Vec::new, Replica::possible_disks)
    }

    /// Returns the settings of the next process, whose command line has the addresses `seeds`.
    fn settings(
        &self,
        seeds: &[String],
        schedule: &Schedule,
        sizes: &Sizes,
        tape: &Tape,
    ) -> ServerSettings {
        let mut settings = ServerSettings::new(self.id, self.address());
        let is_initial = self.start == Start::Bootstrap
            && self.replica.as_ref().is_none_or(|replica| replica.disk.last() == 0);
        // The peers of a bootstrap are the initial members. Otherwise the list only has addresses.
        let count = if is_initial { schedule.plan.voters as usize } else { usize::MAX };
        settings.peers = (1..).map(NodeId).zip(seeds.to_vec()).take(count).collect();

        settings.start = self.start;
        // A digest would use up the injected failures of captures, and an application's capture is
        // only the key of a snapshot.
        settings.compares_automatically = false;
        settings.options = sizes.node(schedule, self.id.0);
        let word = schedule.key.k0;
        settings.crowded_above = [0, 1, 64, 64][((word >> 20) % 4) as usize];
        settings.observer = Some(Box::new(tape.clone()));
        settings.group_observers = Some(self.group_tapes.observers());
        settings.group_machines = Some(super::groups::tenant_machines());
        if self.misconfiguration == Some(Misconfiguration::OneClient) {
            settings.clients_max = 1;
        }
        settings
    }

    /// Gives the server, which is down, the empty `disk` and tells it to join. Unless the operator
    /// `is_eager`, the server stays down until its lost disk has been removed from the cluster.
    pub(super) fn replace_disk(&mut self, disk: Disk, is_eager: bool) {
        self.disk = disk;
        self.start = Start::Join;
        self.restart = None;
        self.role = None;
        self.replacement.begin(is_eager);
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

impl<A: Application> World<'_, A> {
    pub(super) fn start_server(&mut self, host: usize) {
        if self.servers[host].replacement.is_held() {
            return;
        } else if self.servers[host].disk.is_deleted() {
            self.replace_disk(host); // The last open file is gone with the process.
            return;
        } else if self.servers[host].has_lost_every_file() {
            self.start_on_empty_volume(host);
            return;
        }

        // Old code on a new disk is as wrong as a downgrade, because the raise may complete without it.
        let has_data = self.servers[host].incarnation.is_some();
        self.servers[host].is_upgraded |= self.servers.is_version_raised() && !has_data;
        self.servers[host].was_started_old = !self.servers[host].is_upgraded;

        let trigger = self
            .triggers
            .take(self.servers[host].id, |moment| moment == Moment::Recovering && has_data);
        if let Some(trigger) = trigger {
            self.servers[host].disk.crash_after(trigger.after_outputs as u32);
        }
        self.arm_disk_trigger(host);

        self.servers[host].tape = Tape::default();
        self.record_files(host);
        self.watch.expect_sessions();
        let Server { disk, tape, .. } = &self.servers[host];
        let storage = Storage::open_or_stand_in(directory(disk), None, self.sizes.storage);
        let started =
            storage.map_err(Error::from).and_then(|storage| self.open_server(host, storage, tape));
        self.record_files(host);
        if let Some(trigger) = trigger {
            self.strike(host, trigger);
            return;
        } else if self.strike_if_disk_crashed(host) {
            return;
        }

        match started {
            Ok(engine) => {
                self.report_boot(host);
                if self.sizes.is_authenticated {
                    self.net
                        .authenticate(host as u64, Identity::Node(self.servers[host].certified()));
                }
                self.net.listen(host as u64, &self.servers[host].address());
                self.launch(host, engine);
            }
            Err(error) => {
                self.servers[host].end_process();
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
        let server_settings =
            server.settings(&self.hosts[host].seeds, self.schedule, &self.sizes, tape);

        let mut seeds = self.hosts[host].seeds.clone();
        seeds.remove(host);
        let mut settings = self.sizes.engine(seeds);
        if server.has_larger_frames {
            settings.frame_bytes_max *= 2;
        }

        let entropy = self.entropy(host);
        if !self.groups.is_empty() {
            let (engine, runtime) = Engine::runtime(settings, server_settings, storage, entropy)?;
            let handle = runtime.handle(FIRST_GROUP)?;
            return Ok(Started { engine, handle, runtime: Some(runtime) });
        }

        let id = server.id;
        let ledger = self.ledger.clone();
        let (engine, handle) = if server.is_upgraded {
            let machine = Probe::new(self.application.machine(), id, ledger);
            Engine::server(settings, server_settings, storage, machine, entropy)?
        } else {
            let machine = Probe::new(self.application.old_machine(), id, ledger);
            Engine::server(settings, server_settings, storage, machine, entropy)?
        };
        Ok(Started { engine, handle, runtime: None })
    }

    /// Reports the start of a server, and checks that its disk has kept every durable write.
    fn report_boot(&mut self, host: usize) {
        let server = &mut self.servers[host];
        let Some(boot) = server.tape.take_boot() else { return };
        let (node, log) = *boot;
        let id = server.id;
        let incarnation = log.hard_state().incarnation;
        let is_new = server.incarnation != Some(incarnation);
        if is_new && server.incarnation.is_some() {
            self.on_set_aside(host);
        }

        let kept = self.reporter.identify_disk(
            &self.watch,
            &node,
            &log,
            &self.servers[host].possible_disks(),
        );
        let problem = kept.as_ref().err().cloned();
        if let Some(loss) = &problem {
            self.begin_event("start-failed", host);
            if self.servers[host].may_be_rolled_back() {
                self.note(|| {
                    format!("the directory of {id} has been rolled back: {loss}").about(&[&id])
                });
                self.servers[host].suspect = Some(Suspect::new(&node, loss.clone()));
                return;
            }
        }
        self.record(servers::check_start(id, problem.map(Details::quote)));

        let disk = kept.unwrap_or_else(|_| self.reporter.disk_of(&self.watch, &log));
        // A new disk also counts as quarantined until its log has passed the configurations that
        // name the lost one.
        let listed = node.configuration_in_force_ref().incarnation(id);
        let is_listed = listed.0 == 0 || listed == incarnation;
        let is_quarantined = node.lifecycle() == Lifecycle::Quarantined && is_listed;

        let mut replica = Replica::of(&node, disk);
        replica.boots = self.hosts[host].boots - 1;
        if is_new {
            self.reporter.incarnations.entry(id).or_default().push(incarnation);
        }
        self.reporter.boot(&mut self.watch, &mut replica);

        let server = &mut self.servers[host];
        server.incarnation = Some(incarnation);
        server.replica = Some(replica);
        server.is_up = true;
        server.has_lost_power = false;
        if let Some(damage) = &mut server.damage {
            damage.is_reported = false;
        }

        if is_quarantined && !server.was_witness {
            let is_damaged = server.damage.is_some();
            self.record(servers::check_corruption(id, is_damaged, || {
                Details::named("quarantine", format!("{id} is quarantined"))
            }));
        }
    }

    /// Records that the server on `host`, which is down, has lost the data of its incarnation.
    pub(super) fn forget_disk(&mut self, host: usize) {
        self.groups.forget_disk(host);
        let server = &mut self.servers[host];
        server.replica = None;
        server.damage = None;
        if server.incarnation.take().is_some() {
            let node = server.id;
            self.watch.see(Observation::DiskLost { node });
            self.note(|| Evidence::Wiped { n: node.0, next: None });
        }
    }

    /// Reports the new steps of the node on `host`. Returns the fault that they trigger, if any.
    pub(super) fn report_steps(&mut self, host: usize) -> Option<TriggeredFault> {
        if self.servers.get(host)?.tape.take_damage() {
            self.on_node_damaged(host);
        }
        self.report_boot(host);

        let server = &mut self.servers[host];
        let steps = server.tape.take_steps();
        if let Some(suspect) = &mut server.suspect {
            let counted_by = suspect.follow_until_counted(&steps)?;
            let suspect = server.suspect.take()?;
            let counted_by = self.hosts[host_of(counted_by)].node().cloned();
            self.on_unnoticed_rollback(&suspect, counted_by.as_ref());
            return None;
        }

        let mut trigger = None;
        for step in &steps {
            let id = self.servers[host].id;
            if self.servers[host].certified() != id {
                self.record(servers::check_impostor(id, step.input.as_ref()));
            }

            let replica = self.servers[host].replica.as_mut()?;
            let cause = step.input.as_ref().and_then(moment_of_input);
            let now = self.watch.now;
            self.reporter.step(&mut self.watch, replica, now, step);
            self.servers.note_commit(step.state.commit);

            let installs =
                step.outputs.iter().filter(|output| matches!(output, Output::InstallSnapshot(_)));
            self.stats.snapshots += installs.count() as u64;
            if !step.outputs.is_empty() {
                self.servers.report_configurations(host, &self.ledger, &self.reporter);
                self.check_match_indexes(host);
            }

            if trigger.is_none() && !self.triggers.is_idle() {
                let occurs = |moment| {
                    let acts_on_input = cause == Some(moment) && !step.outputs.is_empty();
                    acts_on_input || step.outputs.iter().any(|output| is_moment(moment, id, output))
                };
                trigger = self.triggers.take(self.servers[host].id, occurs);
            }
        }
        trigger
    }

    /// Handles a node that has stopped or has not booted, in order to wait for its repair.
    fn on_node_damaged(&mut self, host: usize) {
        let Server { id, is_up, ref suspect, .. } = self.servers[host];
        self.count(match suspect {
            Some(_) => Point::RollbackNoticed,
            None if is_up => Point::DamageWhileRunning,
            None => Point::DamageAtStart,
        });

        self.begin_event("stopped", host);
        self.report_down(host, Outage::ProcessEnded);
        self.on_damage_noticed(host, || {
            Details::named("repair", format!("{id} waits for its repair"))
        });
    }

    /// Kills the process on `host`, possibly in the middle of its disk work, and starts another
    /// after `down_ns`. Returns whether a process was running.
    pub(super) fn kill(&mut self, host: usize, down_ns: Ns) -> bool {
        let is_power_loss = false;
        self.crash(host, is_power_loss, down_ns)
    }

    /// Like [`World::kill`], but unsynced writes may be lost, and the peers are not notified.
    pub(super) fn power_off(&mut self, host: usize, down_ns: Ns) -> bool {
        let is_power_loss = true;
        self.crash(host, is_power_loss, down_ns)
    }

    fn crash(&mut self, host: usize, is_power_loss: bool, down_ns: Ns) -> bool {
        let was_running = self.hosts[host].process.is_some();
        if host < self.servers.len() {
            self.crash_server(host, is_power_loss, was_running);
        }

        self.drop_process(host);
        if is_power_loss {
            self.net.unplug(self.now(), host as u64);
        } else {
            self.net.kill(self.now(), host as u64);
        }
        self.push_after(down_ns, Event::Start { host });
        was_running
    }

    /// Interrupts the disk work of the server on `host`, and reports its crash to the oracles.
    fn crash_server(&mut self, host: usize, is_power_loss: bool, was_running: bool) {
        let server = &mut self.servers[host];
        server.restart = None;
        server.has_lost_power |= is_power_loss && was_running;
        if is_power_loss && let Some(damage) = &mut server.damage {
            damage.on_power_loss();
        }

        let key = ((host as u64) << 32) | self.hosts[host].boots;
        let word = self.fates.choose(choose::CRASH, key, u64::MAX);
        let queue = [WorkQueue::Log, WorkQueue::Log, WorkQueue::Files][(word % 3) as usize];
        let process = self.hosts[host].process.as_mut();
        if let Some(work) = process.and_then(|process| process.jobs.pop(queue))
            && !server.disk.has_crashed()
        {
            server.disk.crash_after((word >> 8) as u32 % 4);
            drop(work.run());
        }

        self.record_files(host);
        let unsynced = self.unsynced(host, &self.servers[host].disk, "when it stops");
        self.watch.record_evidence(|| unsynced);

        let server = &mut self.servers[host];
        let outage = if is_power_loss {
            Outage::PowerLoss { has_lost_writes: server.disk.power_loss(word) }
        } else {
            Outage::ProcessEnded
        };
        server.end_process();
        if was_running {
            self.report_down(host, outage);
        }
    }

    /// Notifies the oracles that a server is down. Until its next start shows what its disk holds, they
    /// count only on the writes that it had reported as durable.
    fn report_down(&mut self, host: usize, outage: Outage) {
        let Server { id, replica, is_up, suspect, .. } = &mut self.servers[host];
        *suspect = None;
        self.ledger.lock().forget_subscription(*id);
        if !*is_up {
            return;
        }
        let Some(replica) = replica.as_ref() else { return };
        *is_up = false;

        let power_loss = outage != Outage::ProcessEnded;
        let writes_lost = u64::from(outage == Outage::PowerLoss { has_lost_writes: true });
        self.watch.note(|| Evidence::Down { n: id.0, has_lost_writes: writes_lost > 0 });
        self.watch.see(replica.crashed(power_loss, writes_lost));
    }

    /// Handles a server that has stopped by itself.
    pub(super) fn on_server_stopped(&mut self, host: usize, result: Result<()>) {
        self.begin_event("stopped", host);
        self.servers[host].end_process();
        self.report_down(host, Outage::ProcessEnded);
        self.after_stop(host, result);
    }

    /// Checks the reason why a server has stopped or has not started, and starts it again.
    fn after_stop(&mut self, host: usize, result: Result<()>) {
        let server = &mut self.servers[host];
        let id = server.id;
        let restart = server.restart.take();
        let has_failed_machine = server.node().is_some_and(|node| node.apply_halted.is_some());
        let has_disk_failed = server.disk.take_errors() > 0;
        self.note(|| match &result {
            Ok(()) => format!("{id} has shut down").about(&[&id]),
            Err(error) => format!("{id} stops: {error}").about(&[&id]),
        });

        match result {
            Ok(()) if restart.is_some() => {}
            Err(Error::Store(_)) if self.servers[host].disk.is_deleted() => {}
            Err(Error::Store(error)) if error.is_corruption() => {
                self.on_damage_noticed(host, || {
                    super::damage::details_of(&Error::Store(error.clone()))
                });
                self.servers[host].read_damage_report(&error);
                self.count(Point::StoppedForDamage);
                if self.replace_if_beyond_repair(host, &error) {
                    return;
                }
            }
            Err(Error::Store(error)) if self.replace_if_beyond_repair(host, &error) => return,
            Err(Error::Store(_)) if has_disk_failed => self.count(Point::StoppedForDiskError),
            Err(Error::Halted(_)) if has_failed_machine => self.count(Point::StoppedForSkip),
            result => {
                let why =
                    &result.map_or_else(|error| error.to_string(), |()| "no reason".to_owned());
                self.watch.see(Observation::Stopped { node: id, why });
            }
        }

        let Restart { down_ns, corruption } =
            restart.unwrap_or(Restart { down_ns: self.sizes.round_ns / 2, corruption: None });
        if let Some(word) = corruption {
            self.corrupt_stopped(host, word);
        }
        self.push_after(down_ns, Event::Start { host });
    }

    /// Checks that the data directory on `host` has no excessive number of files or snapshots.
    pub(super) fn check_files(&mut self, host: usize) {
        let server = &self.servers[host];
        let Some(node) = server.node() else { return };
        let entries = node.last.index.since(node.base.index) + self.cluster().group_entries(host);

        let mut names = server.file_names().unwrap_or_default();
        names.retain(|name| !name.starts_with("damaged.") && !name.starts_with(DATABASE_PREFIX));
        names.retain(|name| !name.starts_with("group-"));
        self.record(servers::check_files(server.id, &names, entries));
    }
}
