//! Starts, runs and ends the processes of the driver.

use core::mem;
use std::collections::BTreeMap;

use raft_core::{Incarnation, Instant, Membership, NodeId, driver::NodeState};

use super::{Event, World, choose};
use crate::{
    embed::{
        Activity, Host, Order,
        file::Job,
        judge::{Duties, Loaded, Storage},
        process::{Exit, Process},
        state::{Clock, Deed, State},
        tap::{Recorder, Tuning},
    },
    evidence::{Evidence, NodeOutput},
    fault::fates::Fates,
    fs::{Disk, choices},
    oracle::{About, Defect, coverage::Point},
    schedule::{DiskOpId, plan::Plan, strike::Moment},
    tape::Replica,
    units::Ns,
    world::queue::Class,
};

/// A file operation other than a sync takes this fraction of the disk's latency.
const CACHED_FRACTION: u64 = 4;

/// The state of a node that outlives its processes.
pub(super) struct Server<'a> {
    pub(super) id: NodeId,
    /// The number of disks so far, which is the result of [`Host::incarnation`].
    disks: u64,
    /// The result of [`Host::initial_voters`].
    pub(super) initial_voters: Vec<NodeId>,
    pub(super) disk: Disk,
    /// What the disk must hold, once a node has booted from it.
    pub(super) storage: Option<Storage>,
    /// The node as of its latest step, even if its process has ended since.
    pub(super) replica: Option<Replica>,
    /// The number of processes so far.
    pub(super) starts: u64,
    pub(super) running: Option<Running<'a>>,
    /// Whether the operator keeps the server down.
    pub(super) is_held: bool,
    /// Whether a bit of the disk has flipped, so that the driver may stop at any time.
    pub(super) is_corrupt: bool,
    pub(super) history: History,
}

/// The events since the previous boot that can explain why the next one lacks data.
#[derive(Default)]
pub(super) struct History {
    /// The changes that were not synced when the node last booted.
    pub(super) unsynced_at_boot: Option<String>,
    /// The changes that were not synced at the latest power loss that undid any.
    lost: Option<String>,
    /// Whether a node has reported a write as durable after a disk error.
    pub(super) has_ignored_error: bool,
    /// The place in which a bit has flipped.
    pub(super) flipped: Option<String>,
}

impl History {
    /// Returns sentences that continue the message of a violation.
    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        if self.has_ignored_error {
            text += ". The driver had reported `Persisted` after a disk error";
        }
        if let Some(lost) = &self.lost {
            text += &format!(". At the latest power loss, the driver had not synced {lost}");
            if let Some(read) = &self.unsynced_at_boot {
                text += &format!(". When its node booted before that, it had not synced {read}");
            }
        }
        if let Some(place) = &self.flipped {
            text += &format!(
                ". The disk had flipped a bit in {place}, which later synced writes follow; that is \
                 no torn write, so refuse to start"
            );
        }
        text
    }
}

/// A process, with what the world knows about it.
pub(super) struct Running<'a> {
    pub(super) process: Process<'a>,
    pub(super) has_node: bool,
    pub(super) duties: Duties,
    pub(super) loaded: Option<Loaded>,
    pub(super) has_had_disk_error: bool,
    pub(super) paused_until: Ns,
    /// The time of the earliest [`Event::Wake`] in the queue.
    wakes_at: Option<Ns>,
    pub(super) jobs: BTreeMap<u64, Job>,
    jobs_started: u64,
}

impl Server<'_> {
    pub(super) fn new(id: NodeId, plan: &Plan, fates: &Fates) -> Self {
        let voters = 1..=u64::from(plan.voters);
        let initial_voters =
            voters.clone().filter(|_| voters.contains(&id.0)).map(NodeId).collect();
        Self {
            id,
            disks: 1,
            initial_voters,
            disk: blank_disk(id, fates.choose(choose::DISK, id.0, u64::MAX)),
            storage: None,
            replica: None,
            starts: 0,
            running: None,
            is_held: false,
            is_corrupt: false,
            history: History::default(),
        }
    }

    /// Returns the state of the node, if it is running.
    pub(super) fn node(&self) -> Option<&NodeState> {
        self.running.as_ref().filter(|running| running.has_node)?;
        self.replica.as_ref().map(|replica| &replica.state)
    }

    /// Returns the incarnation of the disk, once a node has booted from it.
    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        self.replica.as_ref().map(|replica| replica.state.incarnation)
    }

    /// Gives the server, which is down, an empty disk with which it waits to be added.
    pub(super) fn wipe(&mut self, word: u64) {
        self.disk = blank_disk(self.id, word);
        self.disks += 1;
        self.is_corrupt = false;
        self.initial_voters.clear();
        (self.storage, self.replica, self.history) = Default::default();
    }

    /// Drops the process. The disk is detached first, because a crash runs no destructors.
    pub(super) fn end_process(&mut self) {
        self.disk.crash();
        self.running = None;
    }
}

fn blank_disk(id: NodeId, word: u64) -> Disk {
    let disk = Disk::new(format!("/{id}"), word);
    disk.evict_dropped_pages();
    disk
}

impl World<'_> {
    pub(super) fn start(&mut self, index: usize) {
        let now = self.now();
        let mut tuning = Tuning::of(&self.schedule.plan, self.has(Activity::Snapshots));
        if let Some(backlog) = self.backlog {
            tuning = tuning.for_backlog(backlog.snapshot_entries);
        }
        let server = &mut self.servers[index];
        if server.running.is_some() || server.is_held {
            return;
        }

        server.starts += 1;
        server.disk.take_errors();
        let seed = self.fates.boot_seed(server.id.0, server.starts);
        // Any origin will do, so a driver that stores or sends a reading of its clock fails visibly.
        let clock = Clock::new(now, Instant(seed >> 20));
        let state = State::new(server.id, server.disk.clone(), clock, seed);
        let (incarnation, voters) = (Incarnation(server.disks), server.initial_voters.clone());
        let host = Host::new(incarnation, voters, server.disk.mount(), state);

        // The user's function runs in the process too, because it may already boot the node.
        let (driver, own) = (self.driver, host.clone());
        let main = Box::pin(async move { driver(own).await });
        if server.storage.is_some() {
            let mut state = host.state();
            state.triggers = mem::take(&mut self.triggers);
            state.trigger(|moment| moment == Moment::Recovering);
            self.triggers = mem::take(&mut state.triggers);
        }

        let drift_ppb = self.schedule.drift_ppb.get(index).copied().unwrap_or(0);
        server.running = Some(Running {
            process: Process::new(host.clone(), Recorder::new(host, tuning, drift_ppb), main, seed),
            has_node: false,
            duties: Duties::default(),
            loaded: None,
            has_had_disk_error: false,
            paused_until: 0,
            wakes_at: None,
            jobs: BTreeMap::new(),
            jobs_started: 0,
        });
        if self.phase != super::Phase::Faults {
            self.order(index, Order::Heal);
        }
        self.record_files(index);
        self.run_process(index);
    }

    /// Runs the process on server `index` until it waits, and carries out what it has done.
    pub(super) fn run_process(&mut self, index: usize) {
        let now = self.now();
        let server = &mut self.servers[index];
        let Some(running) = &mut server.running else { return };
        running.wakes_at.take_if(|at| *at <= now);
        if now < running.paused_until {
            return;
        }

        let host = running.process.host.clone();
        host.state().advance(now);
        mem::swap(&mut host.state().triggers, &mut self.triggers);
        let exit = running.process.run();
        mem::swap(&mut host.state().triggers, &mut self.triggers);

        if server.disk.take_errors() > 0 {
            running.has_had_disk_error = true;
            self.count(Point::WriteFailed);
        }
        self.record_files(index);
        let deeds = mem::take(&mut host.state().deeds);
        self.carry_out(index, deeds);

        if self.watch.violation.is_some() {
            return;
        }
        if self.servers[index].disk.has_crashed() {
            let fault = host.state().crash.take();
            fault.into_iter().for_each(|fault| self.strike(index, fault));
        } else if let Some(exit) = exit {
            self.on_exit(index, exit);
        } else {
            let next = host.state().next_timer();
            next.into_iter().for_each(|at| self.wake_at(index, at));
        }
    }

    /// Makes sure that the process on server `index` runs at time `at` or earlier.
    pub(super) fn wake_at(&mut self, index: usize, at: Ns) {
        let at = at.max(self.now());
        let Some(running) = &mut self.servers[index].running else { return };
        if running.wakes_at.is_none_or(|queued| at < queued) {
            running.wakes_at = Some(at);
            self.queue.push(at, Class::Timer, 0, Event::Wake { server: index });
        }
    }

    fn carry_out(&mut self, index: usize, deeds: Vec<Deed>) {
        let mut later = Vec::new();
        for deed in deeds {
            match deed {
                _ if self.watch.violation.is_some() => return,
                Deed::Booted { boot, now, node } => self.on_boot(index, &boot, now, node),
                Deed::Called(call) => self.on_call(index, &call),
                Deed::Sent { to, frame } => self.send(index, to, frame),
                Deed::Replied { request, answer } => self.on_answer(index, request, &answer),
                Deed::Started(job) => self.start_job(index, job),
                Deed::Triggered(fault) if fault.after_outputs == 0 => self.strike(index, fault),
                Deed::Triggered(fault) => later.push(fault),
                Deed::PaddingSent(bytes) => self.phase.on_padding_sent(bytes),
                Deed::PaddingArrived => self.phase.on_padding_arrived(),
                Deed::Reported(report) => self.on_report(index, report),
            }
        }
        later.into_iter().for_each(|fault| self.strike(index, fault));
    }

    fn start_job(&mut self, index: usize, job: Job) {
        let Server { id, starts, running: Some(running), .. } = &mut self.servers[index] else {
            return;
        };
        running.jobs_started += 1;
        let (start, nth) = (*starts, running.jobs_started);

        let kind = DiskOpId::WRITE;
        let id = DiskOpId { node: id.0, boot: start, kind, first: 0, last: 0, nth };
        let (latency_ns, axes) = self.fates.disk_with_axes(&id);
        self.faults.count_each(axes);
        let latency_ns = if job.is_sync { latency_ns } else { latency_ns / CACHED_FRACTION };

        running.jobs.insert(nth, job);
        let event = Event::FileDone { server: index, start, job: nth };
        self.queue.push(self.now().saturating_add(latency_ns), Class::Storage, 0, event);
    }

    pub(super) fn complete_job(&mut self, index: usize, start: u64, job: u64) {
        let server = &mut self.servers[index];
        let running = server.running.as_mut().filter(|_| server.starts == start);
        let Some(job) = running.and_then(|running| running.jobs.remove(&job)) else { return };

        (job.complete)();
        self.run_process(index);
    }

    /// Records the file operations of server `index` since the last call.
    fn record_files(&mut self, index: usize) {
        let Server { id, disk, .. } = &self.servers[index];
        self.watch.record_evidence(|| {
            let journal = disk.take_journal();
            (!journal.is_empty())
                .then_some(Evidence::Output { n: id.0, output: NodeOutput::Files(journal) })
        });
    }

    /// Checks the reason why a process has ended by itself, and restarts it.
    fn on_exit(&mut self, index: usize, exit: Exit) {
        let server = &self.servers[index];
        let Some(Running { has_node, has_had_disk_error, .. }) = server.running else { return };
        let (id, is_corrupt) = (server.id, server.is_corrupt);
        let is_removed = server.node().is_some_and(|node| node.membership == Membership::Removed);
        self.begin_event("stopped", id);

        let problem = match exit {
            Exit::Spins => {
                let text = format!(
                    "{id} keeps running without waiting; for example, it sleeps until a deadline \
                     that has passed, and does not tick and poll its node"
                );
                return self
                    .record(Defect::EngineSpins, Defect::EngineSpins.at(id, text.about(&[&id])));
            }
            _ if has_had_disk_error || is_corrupt => None,
            Exit::Panicked(panic) => panic.resume(),
            Exit::Returned(_) if is_removed => {
                self.servers[index].is_held = true;
                None
            }
            Exit::Returned(Ok(())) => Some(format!("the driver of {id} returns")),
            Exit::Returned(Err(error)) => Some(format!("the driver of {id} returns: {error}")),
        };

        let server = &self.servers[index];
        let (defect, history) = if has_node && self.stats.driver.damaged_frames > 0 {
            (Defect::DriverStopped, ". The network has damaged frames in this run".to_owned())
        } else if has_node || server.starts == 1 {
            (Defect::DriverStopped, String::new())
        } else {
            (Defect::RecoveryFails, server.history.describe())
        };
        let (_, check) = defect.check(id, problem.map(|text| (text + &history).about(&[&id])));
        self.record(defect, check);
        if self.watch.violation.is_none() {
            self.note(id, || format!("the process of {id} exits"));
            if is_corrupt {
                self.discard_disk(index);
            } else {
                self.crash(index, false, self.election_ns() / 2);
            }
        }
    }

    pub(super) fn kill_again(&mut self, index: usize, start: u64, down_ns: Ns) {
        let server = &self.servers[index];
        let has_halted = server.node().is_some_and(|node| node.halted.is_some());
        let is_due = has_halted || self.phase == super::Phase::Faults;
        if server.starts == start && server.running.is_some() && is_due {
            self.begin_event("kill-again", server.id);
            self.crash(index, false, down_ns);
        }
    }

    /// Ends the process on server `index`, possibly in the middle of its file operations, and starts
    /// another after `down_ns`. Returns whether a process was running.
    pub(super) fn crash(&mut self, index: usize, is_power_loss: bool, down_ns: Ns) -> bool {
        let server = &mut self.servers[index];
        let (id, was_running) = (server.id, server.running.is_some());
        let word = self.fates.choose(choose::CRASH, (id.0 << 32) | server.starts, u64::MAX);

        if let Some(running) = server.running.as_mut().filter(|_| !server.disk.has_crashed()) {
            let mut jobs: Vec<Job> = mem::take(&mut running.jobs).into_values().collect();
            let random = &mut choices(word);
            random.shuffle(&mut jobs);
            server.disk.crash_after(random.below(jobs.len() as u64 + 1) as u32);
            jobs.into_iter().for_each(|job| (job.complete)());
        }
        self.record_files(index);

        let server = &mut self.servers[index];
        let unsynced = server.disk.unsynced();
        self.watch.record_evidence(|| {
            let changes = Some(unsynced.clone()?);
            Some(Evidence::Output {
                n: id.0,
                output: NodeOutput::Unsynced { when: "when it stops".to_owned(), changes },
            })
        });
        let has_lost_writes = is_power_loss && server.disk.power_loss(word);
        if has_lost_writes {
            server.history.lost = unsynced;
        }

        self.report_down(index, is_power_loss, has_lost_writes);
        self.servers[index].end_process();
        self.ledger.abandon(id);
        self.net.forget_similar(index);
        self.push_after(down_ns, Event::Start { server: index });
        was_running
    }

    /// Notifies the oracles that the node on server `index` is gone, if it was running.
    pub(super) fn report_down(&mut self, index: usize, is_power_loss: bool, has_lost_writes: bool) {
        let server = &self.servers[index];
        let Some(replica) = server.replica.as_ref().filter(|_| server.node().is_some()) else {
            return;
        };

        let (id, lost) = (server.id, u64::from(has_lost_writes));
        self.watch.note(|| Evidence::Down { n: id.0, has_lost_writes });
        self.watch.see(replica.crashed(is_power_loss, lost));
    }
}
