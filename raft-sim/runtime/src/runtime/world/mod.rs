//! Executes a schedule with the real engines, stores and handles of `raft-runtime`.
//!
//! Each simulated computer is a *host* that runs one process at a time: first the servers, then the
//! operator, then the clients that have a process of their own. The world carries out the actions of
//! their engines on simulated disks and connections.

mod alarm;
mod clients;
mod corrupt_entries;
mod damage;
mod decisions;
mod evidence;
mod faults;
mod front;
mod goals;
mod groups;
mod help;
mod jobs;
mod mistakes;
mod operator;
mod operator_notes;
mod partitions;
mod phases;
mod process;
mod quorum;
mod regions;
mod rehearsal;
mod replacement;
mod reports;
mod rollback;
mod server_set;
mod servers;
mod settings;
mod stalls;
mod tapes;
mod tasks;
#[cfg(test)]
mod tests;
mod view;
mod work;

use core::cell::RefCell;

use raft_core::{LogIndex, NodeId};
use raft_runtime::engine::Queue as WorkQueue;

use self::{
    alarm::Alarm,
    clients::Script,
    groups::{GroupView, Groups},
    operator_notes::OperatorNotes,
    partitions::Partitions,
    phases::Phases,
    process::Host,
    rollback::OldCopy,
    server_set::Servers,
    settings::Sizes,
    view::ClusterView,
};
use super::{
    Application,
    ledger::{Abilities, Mismatch, SharedLedger},
    stream::Net,
};
use crate::{
    evidence::Evidence,
    fault::fates::Fates,
    oracle::{Checked, Defect, Observation, OracleLevel, OracleSetup, Oracles, Phase, Rule},
    outcome::{FatesMet, LinHow, RunOptions, RunOutcome, RunStats},
    process::Promises,
    schedule::Schedule,
    tape::Reporter,
    units::Ns,
    world::{
        Triggers,
        clock::Clock,
        observe::Watch,
        queue::{Class, Queue},
        refused,
        tally::FaultCounts,
    },
};

/// The code in the digest of an event that is not a step of a node.
const WORLD_EVENT_CODE: u64 = 26;

/// The key domains of the world's random choices.
mod choose {
    pub(super) const HOME: u64 = 0x42;
    pub(super) const DRIFT: u64 = 0x43;
    pub(super) const FAULT: u64 = 0x44;
    pub(super) const CRASH: u64 = 0x45;
    pub(super) const DISK: u64 = 0x46;
    pub(super) const LIMITS: u64 = 0x47;
    pub(super) const REHEARSAL: u64 = 0x4f;
}

/// An event in the queue. `host` is an index, and `boot` identifies one process on that host.
enum Event {
    /// The network has something to deliver.
    Network,
    Timer {
        host: usize,
    },
    /// The first work in a queue completes.
    WorkDone {
        host: usize,
        boot: u64,
        queue: WorkQueue,
    },
    /// A pause or a hang may have ended.
    Resume {
        host: usize,
    },
    Start {
        host: usize,
    },
    /// A server is killed again shortly after its restart.
    KillAgain {
        host: usize,
        down_ns: Ns,
    },
    /// The fault or the operator request at this index of the schedule starts.
    Fault(usize),
    /// These directed links are no longer cut by one partition.
    Reconnect(Vec<(usize, usize)>),
    Unthrottle {
        host: usize,
    },
    /// The operator corrects the configuration of the server on `host`.
    Reconfigure {
        host: usize,
    },
    /// The client on `host` makes a write whose reply is lost.
    LoseReplies {
        host: usize,
        word: u64,
    },
    /// An old copy replaces the data directory on `host`.
    RollBack {
        host: usize,
        copy: OldCopy,
    },
    /// The operator looks for something to repair, and the goal of the phase is checked.
    Inspect,
    PhaseLimit(Phase),
}

/// The complete state of one run. It is compiled for each application, so code that does not need
/// the application's types belongs to one of its parts, or to [`ClusterView`].
struct World<'a, A: Application> {
    application: &'a A,
    schedule: &'a Schedule,
    options: &'a RunOptions,
    sizes: Sizes,
    fates: Fates,
    queue: Queue<Event>,
    phases: Phases,

    hosts: Vec<Host<'a, A>>,
    servers: Servers,
    groups: Groups,
    operator_notes: OperatorNotes,

    net: Net,
    /// The time of the earliest [`Event::Network`] in the queue.
    net_timer: Alarm,
    partitions: Partitions,
    triggers: Triggers,

    watch: Watch,
    reporter: Reporter,
    ledger: SharedLedger,
    faults: FaultCounts,
    stats: RunStats,
}

/// Runs `schedule` on a cluster that replicates `application`.
#[doc(hidden)]
pub fn run<A: Application>(
    application: &A,
    schedule: &Schedule,
    options: &RunOptions,
) -> RunOutcome {
    if let Err(impossible) = schedule.check() {
        return refused(&impossible.to_string());
    }

    let mut world = World::new(application, schedule, options);
    world.queue_schedule();
    world.run_until(Ns::MAX);
    world.finish()
}

fn oracles(schedule: &Schedule, options: &RunOptions) -> Oracles {
    let voters: Vec<NodeId> = (1..=u64::from(schedule.plan.voters)).map(NodeId).collect();
    let setup = OracleSetup {
        voters: &voters,
        promises: Promises::ALL,
        without: &options.without,
        level: options.oracles,
        clock_error_ppm: schedule.plan.knobs.clock_error(),
    };
    Oracles::new(setup).with_step_rules()
}

/// Returns the index of the server that runs `node`. Node IDs start at 1.
const fn host_of(node: NodeId) -> usize {
    node.0 as usize - 1
}

/// Creates the hosts, and gives each client of the schedule its own process or that of a voter.
fn create_hosts<'a, A: Application>(schedule: &'a Schedule, fates: &Fates) -> Vec<Host<'a, A>> {
    let plan = &schedule.plan;
    let bound = i64::from(plan.timed.drift_ppb);
    let clock = |n: usize| {
        let own = fates.choose(choose::DRIFT, n as u64, 2 * bound.unsigned_abs() + 1).cast_signed();
        Clock::new(0, schedule.drift_ppb.get(n).copied().unwrap_or(own - bound))
    };

    let nodes = plan.nodes() as usize;
    let mut hosts: Vec<_> =
        (0..nodes).map(|n| Host::new(format!("n{}", n + 1), clock(n))).collect();
    hosts.push(Host::new("the operator".to_owned(), clock(nodes)));

    // With regions, every client needs a process of its own, because a server may be elsewhere.
    let has_regions = !plan.regions.nodes.is_empty();
    for client in 0..plan.work.clients {
        let mut ops: Vec<_> = schedule.ops.iter().filter(|op| op.client == client).collect();
        ops.sort_by_key(|op| op.number);
        let mut home =
            fates.choose(choose::HOME, client.into(), 3 * u64::from(plan.voters)) as usize;
        if ops.is_empty() {
            continue;
        } else if home >= plan.voters as usize || has_regions {
            home = hosts.len();
            hosts.push(Host::new(format!("client {client}"), clock(home)));
        }
        hosts[home].scripts.push(Script::new(RefCell::new(ops.into())));
    }
    hosts
}

impl<'a, A: Application> World<'a, A> {
    fn new(application: &'a A, schedule: &'a Schedule, options: &'a RunOptions) -> Self {
        let fates = Fates::new(schedule, options.materialise);
        let sizes = Sizes::of(schedule, &fates);
        let hosts = create_hosts(schedule, &fates);
        let mut net = Net::new(fates.boot_seed(0, 0), sizes.link);
        net.regions = regions::routes(&schedule.plan.regions, schedule, &hosts);

        Self {
            application,
            schedule,
            options,
            sizes,
            queue: Queue::new(),
            watch: Watch::new(oracles(schedule, options), options.trace)
                .within(options.trace_events.clone()),
            reporter: Reporter::new(LogIndex::ZERO),
            ledger: SharedLedger::new::<A::Machine>(options.trace).with(Abilities::of(schedule)),
            net,
            net_timer: Alarm::default(),
            partitions: Partitions::default(),
            hosts,
            servers: Servers::new(schedule, &fates),
            groups: Groups::new::<A>(schedule, &fates, options.trace),
            triggers: Triggers::default(),
            operator_notes: OperatorNotes::default(),
            phases: Phases::new(),
            faults: FaultCounts::default(),
            stats: RunStats::empty(),
            fates,
        }
    }

    const fn now(&self) -> Ns {
        self.watch.now
    }

    fn cluster(&self) -> ClusterView<'_> {
        ClusterView {
            processes: &self.hosts,
            servers: &self.servers,
            groups: &self.groups,
            partitions: &self.partitions,
            phases: &self.phases,
            now: self.now(),
        }
    }

    fn group(&self, index: usize) -> GroupView<'_> {
        self.cluster().group(index)
    }

    fn push_at(&mut self, at: Ns, event: Event) {
        self.queue.push(at, Class::World, 0, event);
    }

    fn push_after(&mut self, delay_ns: Ns, event: Event) {
        self.push_at(self.now().saturating_add(delay_ns), event);
    }

    /// Adds a sentence to the trace and to explanations.
    fn note<F: Into<Evidence>>(&mut self, fact: impl FnOnce() -> F) {
        self.watch.note(fact);
    }

    /// Records the result of a check.
    fn record(&mut self, (defect, check): Checked) {
        self.watch.record(defect.rule(), check);
    }

    /// Exchanges the time, the notes and the results of checks with the ledger.
    fn sync_ledger(&mut self) {
        self.groups.sync_ledgers(&mut self.watch);
        let mut ledger = self.ledger.lock();
        ledger.set_clock(self.watch.events.saturating_sub(1), self.watch.now);
        self.watch.record_evidence(|| ledger.evidence.drain(..));
        ledger.points.drain(..).for_each(|mark| self.watch.see(Observation::Met { mark }));
        if ledger.checks.is_empty() {
            return;
        }

        for (defect, check) in ledger.checks.drain(..) {
            self.watch.digest.word(defect as u64);
            self.watch.record(defect.rule(), check);
        }
    }

    fn queue_schedule(&mut self) {
        self.ledger.lock().is_calm = self.sizes.is_calm;
        for host in 0..self.hosts.len() {
            self.configure_addresses(host);
            self.push_at(0, Event::Start { host });
        }
        for (index, timed) in self.schedule.faults.iter().enumerate() {
            if timed.fault.is_timed() {
                self.push_at(timed.at_ns, Event::Fault(index));
            }
        }

        self.push_at(self.sizes.round_ns, Event::Inspect);
        let heal_at = self.schedule.heal_at_ns.min(self.schedule.plan.chaos_ns.max(1));
        self.push_at(heal_at, Event::PhaseLimit(Phase::Chaos));
        self.queue.begin();
    }

    /// Handles events until the run is over or its time has reached `end`.
    fn run_until(&mut self, end: Ns) {
        /// Not every turn produces an event, so a run that only turns needs a limit too.
        const TURNS_PER_EVENT_MAX: u64 = 8;

        let first = self.watch.events;
        let mut passed = first;
        let mut turns = 0;
        while self.phases.current().is_some()
            && self.now() < end
            && self.watch.violation.is_none()
            && (passed - first).max(turns / TURNS_PER_EVENT_MAX) < self.schedule.plan.events_max
            && let Some((now, event)) = self.queue.pop()
        {
            self.watch.now = now;
            self.sync_ledger();
            self.turn(event);
            self.confirm_sends();
            self.sync_ledger();
            if self.watch.tracing() {
                self.record_obstacles();
            }

            (passed..self.watch.events).for_each(|event| self.fates.pass(event));
            passed = self.watch.events;
            turns += 1;
            self.arm_network_timer(now);
        }
    }

    fn arm_network_timer(&mut self, now: Ns) {
        if let Some(deadline) = self.net.deadline()
            && self.net_timer.arm(deadline)
        {
            self.push_at(deadline.max(now), Event::Network);
        }
    }

    fn turn(&mut self, event: Event) {
        match event {
            Event::Network => self.on_network(),
            Event::Timer { host } => self.on_timer(host),
            Event::WorkDone { host, boot, queue } => self.on_work_done(host, boot, queue),
            Event::Resume { host } => self.resume(host),
            Event::Start { host } => self.start(host),
            Event::KillAgain { host, down_ns } if self.phases.is_in(Phase::Chaos) => {
                self.begin_event("kill-again", host);
                self.kill(host, down_ns);
            }
            Event::KillAgain { .. } => {}
            Event::Fault(index) => self.on_fault(&self.schedule.faults[index]),
            Event::Reconnect(links) if self.phases.is_in(Phase::Chaos) => {
                self.partitions.reconnect(&links, &mut self.net, self.watch.now);
            }
            // Healing has ended the partitions of the schedule.
            Event::Reconnect(_) => {}
            Event::Unthrottle { host } => self.throttle(host, None),
            Event::Reconfigure { host } => self.reconfigure(host, None),
            Event::LoseReplies { host, word } => self.lose_replies(host, word),
            Event::RollBack { host, copy } => self.roll_back(host, copy),
            Event::Inspect => {
                self.push_after(self.sizes.round_ns / 2, Event::Inspect);
                self.ledger.lock().check_pending();
                self.track_repairs();
                self.help();
                self.inspect_groups();
                self.check_goal();
            }
            Event::PhaseLimit(phase) => self.on_phase_limit(phase),
        }
    }

    /// Adds an event to the trace that is not a step of a node. Later notes belong to it.
    fn begin_event(&mut self, name: &'static str, host: usize) {
        self.watch.begin(
            WORLD_EVENT_CODE,
            name,
            self.servers.get(host).map_or(0, |server| server.id.0),
        );
        self.watch.end();
    }

    /// Ends all processes, and compares their state machines with a fresh one.
    fn end_processes(&mut self) {
        (0..self.hosts.len()).for_each(|host| self.drop_process(host));
        self.check_replay();
    }

    /// Compares what the state machines have done so far with a fresh one.
    fn check_replay(&mut self) {
        self.sync_ledger();
        if self.watch.violation.is_some() || self.options.oracles == OracleLevel::None {
            return;
        }

        self.replay_groups();
        let replayed = self.ledger.lock().replay(self.application);
        let Err(Mismatch { origin, defect, details }) = replayed else {
            self.record(Defect::SnapshotsDiffer.check(None, None));
            return;
        };

        self.record(defect.check(origin.node, Some(details)));
        if let Some(violation) = &mut self.watch.violation {
            violation.event = origin.event;
            violation.at = origin.at;
        }
    }

    /// Adds the counts of the current oracles to the statistics.
    fn collect_counts(&mut self) {
        let stats = &mut self.stats;
        stats.terms += self.watch.oracles.terms();
        stats.config_changes += self.ledger.lock().config_changes();

        for oracles in self.groups.oracles().chain([&self.watch.oracles]) {
            stats.checks.iter_mut().zip(oracles.checks()).for_each(|(sum, count)| *sum += count);
            stats.marks.iter_mut().zip(oracles.hits()).for_each(|(sum, count)| *sum += count);
        }
        for ledger in self.groups.ledgers().chain([&self.ledger]) {
            ledger.lock().points.drain(..).for_each(|point| stats.marks[point as usize] += 1);
        }
    }

    fn take_stats(&mut self) -> RunStats {
        let mut stats = core::mem::replace(&mut self.stats, RunStats::empty());
        stats.axes = self.faults.summary(self.schedule);

        let ledger = self.client_ledger().lock();
        stats.ops = ledger.calls();
        stats.unknown_ops = ledger.unknown_calls();
        stats.commits = ledger.commands();
        stats.events = self.watch.events;
        stats.virtual_ns = self.watch.now;
        if self.watch.oracles.is_on(Rule::Linearizable) {
            stats.lin = LinHow::Witness;
        }
        stats
    }

    fn finish(mut self) -> RunOutcome {
        // The replicas that are dropped now have not crashed.
        self.groups.stop_tracing();
        self.end_processes();
        self.watch.digest.word(self.net.bytes_sent());
        self.watch.close();
        self.collect_counts();

        let cut_off_at = self.phases.current().map(|_| self.schedule.plan.events_max);
        let verdict = self.watch.take_verdict(self.phases.take_excuse(), cut_off_at);
        let stats = self.take_stats();

        let (applied, listed) = self.fates.applied();
        let materialise = || self.schedule.materialised(self.fates.exceptions());
        RunOutcome {
            verdict,
            digest: self.watch.digest.value(),
            stats,
            materialised: self.options.materialise.then(materialise),
            fates: FatesMet { applied, listed },
            checkpoints: core::mem::take(&mut self.watch.checkpoints),
            trace: self.watch.take_trace(),
            history: Vec::new(),
        }
    }
}
