//! Executes a schedule on a user's driver.
//!
//! The driver does the work that the world of bare nodes does for a node, so this event loop only
//! moves frames, completes file operations and injects faults. Its queue, network, fates, triggers and
//! oracles are those of that world, and its disks are those of the system `runtime`.

mod application;
mod backlog;
mod clients;
mod faults;
mod frames;
mod ignored;
mod large_frames;
mod observe;
mod operator;
mod phases;
mod processes;

use bytes::Bytes;
use raft_core::{LogIndex, NodeId};

use self::{backlog::Backlog, operator::Operator, phases::Phase, processes::Server};
use super::{
    Activity, Application, Host, MainTask, Model,
    judge::{Ledger, Transport, Written},
    model::AnyModel,
};
use crate::{
    fault::fates::Fates,
    oracle::{About, Check, Defect, OracleSetup, Oracles, Rule, coverage::Point},
    outcome::{FatesMet, LinHow, RunOptions, RunOutcome, RunStats, Verdict},
    process::Promises,
    schedule::Schedule,
    tape::Reporter,
    units::Ns,
    world::{
        Triggers,
        event::Flight,
        net::Net,
        observe::Watch,
        queue::{Class, Queue},
        refused,
        tally::FaultCounts,
    },
};

/// The code in the digest of an event that is not a step of a node.
const WORLD_EVENT_CODE: u64 = 26;

/// Not every turn of the loop produces an event, so a run that only turns needs a limit too.
const TURNS_PER_EVENT_MAX: u64 = 8;

/// The key domains of the world's random choices.
mod choose {
    pub(super) const TARGET: u64 = 0x42;
    pub(super) const FAULT: u64 = 0x44;
    pub(super) const CRASH: u64 = 0x45;
    pub(super) const DISK: u64 = 0x46;
    pub(super) const DAMAGE: u64 = 0x47;
    pub(super) const BACKLOG: u64 = 0x48;
}

/// An event in the queue. `server` is an index, and `start` identifies one of its processes.
enum Event {
    Start {
        server: usize,
    },
    Frame(Flight<Bytes>),
    /// A timer is due, a pause has ended, or a request has arrived.
    Wake {
        server: usize,
    },
    FileDone {
        server: usize,
        start: u64,
        job: u64,
    },
    /// A process is killed shortly after its restart, or because its node has halted.
    Kill {
        server: usize,
        start: u64,
        down_ns: Ns,
    },
    /// The fault at this index of the schedule starts.
    Fault(usize),
    Reconnect {
        partition: u32,
    },
    /// The client operation at this index of the schedule starts.
    Request(usize),
    Heal,
    /// The operator acts, and the goal of the phase is checked.
    Round,
}

/// The complete state of one run.
struct World<'a> {
    driver: &'a dyn Fn(Host) -> MainTask<'a>,
    application: Option<&'a dyn Application>,
    excluded: &'a [Activity],
    schedule: &'a Schedule,
    fates: Fates,
    queue: Queue<Event>,
    phase: Phase,
    /// The time at which the faults have ended or will end, or of the latest step of the backlog.
    healed_at: Ns,
    /// The backlog, once it has begun.
    backlog: Option<Backlog>,

    servers: Vec<Server<'a>>,
    net: Net,
    triggers: Triggers,
    operator: Operator,

    watch: Watch,
    reporter: Reporter,
    ledger: Ledger,
    transport: Transport,
    written: Written,
    /// The reason why the user's model cannot be used, if it cannot.
    model_error: Option<String>,
    faults: FaultCounts,
    stats: RunStats,
}

/// Runs `schedule` on the processes that `driver` starts, without the `excluded` activities.
pub fn run<'a, M: Model>(
    driver: &'a dyn Fn(Host) -> MainTask<'a>,
    excluded: &'a [Activity],
    schedule: &'a Schedule,
    options: &RunOptions,
) -> RunOutcome {
    run_erased(driver, None, Box::new(M::default()), excluded, schedule, options)
}

/// Like [`run`], for a driver that may have its own `application`.
pub(crate) fn run_erased<'a>(
    driver: &'a dyn Fn(Host) -> MainTask<'a>,
    application: Option<&'a dyn Application>,
    model: Box<dyn AnyModel>,
    excluded: &'a [Activity],
    schedule: &'a Schedule,
    options: &RunOptions,
) -> RunOutcome {
    if let Err(impossible) = schedule.check() {
        return refused(&impossible.to_string());
    }
    let ledger = match Ledger::new(model) {
        Ok(ledger) => ledger,
        Err(mistake) => return refused(&mistake),
    };

    let plan = &schedule.plan;
    let fates = Fates::new(schedule, options.materialise);
    let ids = (1..=u64::from(plan.nodes())).map(NodeId);
    let mut world = World {
        driver,
        application,
        excluded,
        schedule,
        queue: Queue::new(),
        phase: Phase::Faults,
        healed_at: schedule.heal_at_ns.min(plan.chaos_ns.max(1)),
        backlog: None,
        servers: ids.map(|id| Server::new(id, plan, &fates)).collect(),
        net: Net::new(plan.nodes() as usize, plan.regions.clone()),
        triggers: Triggers::default(),
        operator: Operator::default(),
        watch: Watch::new(oracles(schedule, options), options.trace)
            .within(options.trace_events.clone()),
        reporter: Reporter::new(LogIndex::ZERO),
        ledger,
        transport: Transport::default(),
        written: Written::default(),
        model_error: None,
        faults: FaultCounts::default(),
        stats: RunStats::empty(),
        fates,
    };
    if application.is_some() {
        world.watch.expect_sessions();
    }

    world.queue_schedule();
    world.run_to_end();
    world.finish(options)
}

fn oracles(schedule: &Schedule, options: &RunOptions) -> Oracles {
    let voters: Vec<NodeId> = (1..=u64::from(schedule.plan.voters)).map(NodeId).collect();
    // The clock of a driver with long timeouts runs fast, so its promises are not in simulated time.
    let without = [&options.without[..], &[Rule::LeaseBound]].concat();
    let setup = OracleSetup {
        voters: &voters,
        promises: Promises::ALL,
        without: &without,
        level: options.oracles,
        clock_error_ppm: schedule.plan.knobs.clock_error(),
    };
    Oracles::new(setup).with_step_rules()
}

/// Returns the index of the server that runs `node`. Node ids start at 1.
const fn server_of(node: u64) -> usize {
    node.wrapping_sub(1) as usize
}

impl World<'_> {
    const fn now(&self) -> Ns {
        self.watch.now
    }

    const fn election_ns(&self) -> Ns {
        self.schedule.plan.knobs.election_ns
    }

    fn has(&self, activity: Activity) -> bool {
        activity.remains(self.excluded)
    }

    fn push_at(&mut self, at: Ns, event: Event) {
        self.queue.push(at, Class::World, 0, event);
    }

    fn push_after(&mut self, delay_ns: Ns, event: Event) {
        self.push_at(self.now().saturating_add(delay_ns), event);
    }

    /// Adds an event to the trace that is not a step of a node. Later notes belong to it.
    fn begin_event(&mut self, name: &'static str, node: NodeId) {
        self.watch.begin(WORLD_EVENT_CODE, name, node.0);
        self.watch.end();
    }

    /// Adds a sentence to the trace and to explanations.
    fn note(&mut self, node: NodeId, text: impl FnOnce() -> String) {
        self.watch.note(|| text().about(&[&node]));
    }

    /// Records a check for `defect`, or for another defect of a driver.
    fn record(&mut self, defect: Defect, check: Check) {
        let rule = check.as_ref().err().map_or(defect.rule(), |broken| broken.rule);
        self.watch.record(rule, check);
    }

    fn count(&mut self, point: Point) {
        self.stats.marks[point as usize] += 1;
    }

    fn queue_schedule(&mut self) {
        for server in 0..self.servers.len() {
            self.push_at(0, Event::Start { server });
        }
        for (index, timed) in self.schedule.faults.iter().enumerate() {
            if timed.fault.is_timed() {
                self.push_at(timed.at_ns, Event::Fault(index));
            }
        }

        self.queue_requests();
        self.push_at(self.healed_at, Event::Heal);
        self.push_at(self.election_ns(), Event::Round);
        self.queue.begin();
    }

    fn run_to_end(&mut self) {
        let mut passed = 0;
        let mut turns = 0;
        while self.phase != Phase::Over
            && self.watch.violation.is_none()
            && self.model_error.is_none()
            && passed.max(turns / TURNS_PER_EVENT_MAX) < self.schedule.plan.events_max
            && let Some((now, event)) = self.queue.pop()
        {
            self.watch.now = now;
            self.turn(event);
            if self.watch.tracing() {
                self.record_obstacles();
            }

            (passed..self.watch.events).for_each(|event| self.fates.pass(event));
            passed = self.watch.events;
            turns += 1;
        }
    }

    fn turn(&mut self, event: Event) {
        match event {
            Event::Start { server } => self.start(server),
            Event::Frame(flight) => self.deliver(flight),
            Event::Wake { server } => self.run_process(server),
            Event::FileDone { server, start, job } => self.complete_job(server, start, job),
            Event::Kill { server, start, down_ns } => self.kill_again(server, start, down_ns),
            Event::Fault(index) => self.on_fault(&self.schedule.faults[index]),
            Event::Reconnect { partition } if self.phase == Phase::Faults => {
                self.net.end_partition(partition);
            }
            Event::Reconnect { .. } => {}
            Event::Request(index) => self.on_request(&self.schedule.ops[index]),
            Event::Heal => self.heal(),
            Event::Round => {
                self.push_after(self.election_ns(), Event::Round);
                self.check_attention();
                self.replace_wiped_member();
                self.pursue_goal();
            }
        }
    }

    fn finish(mut self, options: &RunOptions) -> RunOutcome {
        self.servers.iter_mut().for_each(Server::end_process);
        self.watch.close();

        let cut_off_at = (self.phase != Phase::Over).then_some(self.schedule.plan.events_max);
        let verdict = match self.model_error.take() {
            Some(mistake) => Verdict::Internal(mistake),
            None => self.watch.take_verdict(None, cut_off_at),
        };

        let (applied, listed) = self.fates.applied();
        let materialise = || self.schedule.materialised(self.fates.exceptions());
        RunOutcome {
            verdict,
            digest: self.watch.digest.value(),
            stats: self.stats(),
            materialised: options.materialise.then(materialise),
            fates: FatesMet { applied, listed },
            checkpoints: core::mem::take(&mut self.watch.checkpoints),
            trace: self.watch.take_trace(),
            history: Vec::new(),
        }
    }

    fn stats(&self) -> RunStats {
        let oracles = &self.watch.oracles;
        let mut stats = self.stats.clone();
        stats.marks.iter_mut().zip(oracles.hits()).for_each(|(sum, count)| *sum += count);
        stats.checks = oracles.checks().to_vec();
        stats.driver = self.driver_stats();

        stats.axes = self.faults.summary(self.schedule);
        let excluded = Activity::ALL.into_iter().filter(|activity| !self.has(*activity));
        excluded.filter_map(Activity::axis).for_each(|axis| stats.axes[axis as usize].on = false);

        (stats.ops, stats.unknown_ops, stats.commits) = self.ledger.counts();
        (stats.events, stats.virtual_ns) = (self.watch.events, self.now());
        stats.terms = oracles.terms();
        if oracles.is_on(Rule::Linearizable) {
            stats.lin = LinHow::Witness;
        }
        stats
    }
}
