//! The simulated world: nodes, disks, network and clients, driven by a single event queue.
//!
//! Each turn pops the earliest event, delivers it to one node, disk or client, executes the
//! resulting outputs, and reports to the oracles. Nothing happens outside these turns, so the
//! schedule determines the run completely.

mod clients;
pub mod clock;
mod diagnosis;
pub(crate) mod disk;
mod dispatch;
pub(crate) mod event;
pub(crate) mod evidence;
mod excuses;
pub mod fault;
mod faults;
mod inspect;
mod linearizable;
mod look;
pub mod net;
mod node;
pub mod observe;
mod operator;
mod phases;
pub mod queue;
mod regions;
pub mod script;
pub mod tally;
pub mod timeline;

use core::cell::RefCell;

use clients::{drain::DrainState, pool::Clients};
use diagnosis::LastCampaign;
use event::{Event, tie};
use faults::{control::Control, old_messages::OldMessages, poisoned::Poison, versions::Versions};
pub use faults::{
    manual::enables_leases,
    triggers::{TriggeredFault, Triggers},
};
use node::{hosts::Hosts, known_snapshots::KnownSnapshots, shadow::ShadowBuffers};
use observe::Watch;
use operator::{lost_majority::RecoveryState, replacement::DiskReplacement, requests::Upkeep};
use phases::{Phases, Stage};
use queue::{Class, Queue};
use raft_core::{NodeId, chunk::ChunkOptions};
use tally::{FaultCounts, Tally};

use crate::{
    fault::fates::Fates,
    oracle::{Monitors, OracleLevel, OracleSetup, Oracles, Rule, Strictness},
    outcome::{FatesMet, LinHow, RunOptions, RunOutcome, RunStats, Verdict},
    process::{
        Effect, EntryId, Kind,
        erased::{Erased, ProcessFns},
    },
    schedule::{Fault, Schedule, plan::VersionPlan, strike::Demand},
    units::Ns,
    world::{
        clients::history::{Epochs, History},
        net::{Net, streams::Streams},
    },
};

/// The goal of the current phase is checked at least once in this many events.
const GOAL_CHECK_EVERY: u64 = 1024;

/// Runs `schedule` on processes of one `kind`. Records the run in `timeline`, if there is one.
pub(crate) fn run_kind(
    schedule: &Schedule,
    options: &RunOptions,
    family: ProcessFns,
    kind: Kind,
    timeline: Option<&mut timeline::Timeline>,
) -> RunOutcome {
    if let Err(impossible) = schedule.check() {
        return refused(&impossible.to_string());
    }

    let script = schedule.script().unwrap_or_default();
    if let Some((scenario, _)) = &script
        && let Err(why) = script::support::check(scenario, family, &kind)
    {
        return script::support::reject(&why);
    }

    let waived = script.iter().flat_map(|(scenario, _)| script::support::ignored_rules(scenario));
    let mut options = options.clone();
    options.without.extend(waived);

    let mut world = World::new(schedule, &options, family, kind);
    world.timeline = timeline;
    match script {
        Some((scenario, continues)) => world.play(&scenario, continues),
        None => world.schedule_boots(),
    }
    world.run()
}

/// Returns the outcome for a schedule that is invalid for the reason `why`.
pub fn refused(why: &str) -> RunOutcome {
    RunOutcome {
        verdict: Verdict::Internal(format!("the schedule cannot be run: {why}")),
        digest: 0,
        stats: RunStats::empty(),
        materialised: None,
        fates: FatesMet::default(),
        checkpoints: Vec::new(),
        trace: Vec::new(),
        history: Vec::new(),
    }
}

/// The complete state of one simulator run. Each part owns its state and the decisions that need
/// nothing else. The methods of `World` pass events between the parts.
struct World<'s> {
    schedule: &'s Schedule,
    options: &'s RunOptions,
    family: ProcessFns,
    kind: Kind,
    queue: Queue<Event>,
    /// The [`Event::code`] of the event that is being handled.
    event_code: u64,
    fates: Fates,
    strict: Strictness,
    phases: Phases,
    script: script::Scripted,
    manual: Control,

    hosts: Hosts,
    net: Net,
    /// The connections between the nodes, if the system needs ordered links.
    streams: Option<Streams>,
    versions: Versions,
    /// The options of snapshot transfers, if snapshots are transferred in chunks.
    chunks: Option<ChunkOptions>,
    known_snapshots: KnownSnapshots,

    clients: Clients,
    history: History,
    drain: DrainState,

    triggers: Triggers,
    old_messages: OldMessages,
    poison: Poison,

    replacement: DiskReplacement,
    recovery: RecoveryState,
    upkeep: Upkeep,
    /// Whether the latest operator request was accepted.
    operation_accepted: bool,
    /// Whether the operator's next visit is already scheduled.
    operator_scheduled: bool,

    watch: Watch,
    /// The monitors are in a cell because they read the rest of the world while they update themselves.
    monitors: RefCell<Monitors>,
    campaigns: LastCampaign,
    faults: FaultCounts,
    tally: Tally,
    timeline: Option<&'s mut timeline::Timeline>,

    /// Buffers that each step reuses.
    effects: Vec<Effect<Erased>>,
    shadow_buffers: ShadowBuffers,
    scratch: Vec<EntryId>,
}

impl<'s> World<'s> {
    fn new(
        schedule: &'s Schedule,
        options: &'s RunOptions,
        family: ProcessFns,
        kind: Kind,
    ) -> Self {
        let plan = &schedule.plan;
        let fates = Fates::new(schedule, options.materialise);
        let oracles = oracles_of(schedule, options, &kind);
        let shadow_one_in = if oracles.is_on(Rule::Pure) { options.shadow_one_in } else { 0 };
        let hosts = Hosts::new(schedule, &kind, &fates, shadow_one_in);
        let nodes = hosts.len();
        let mixes_versions = kind.promises.operable && plan.versions != VersionPlan::default();

        let mut watch = Watch::new(oracles, options.trace).within(options.trace_events.clone());
        watch.record_deviations(&kind);

        Self {
            schedule,
            options,
            family,
            kind,
            queue: Queue::new(),
            event_code: 0,
            fates,
            strict: Strictness::of(schedule),
            phases: Phases::new(),
            script: script::Scripted::default(),
            manual: Control::new(nodes),
            hosts,
            net: Net::new(nodes, plan.regions.clone()),
            streams: (kind.liberties.ordered_links)
                .then(|| Streams::new(nodes, plan.knobs.election_ns)),
            versions: Versions::new(mixes_versions),
            chunks: node::transfers::chunk_options(schedule),
            known_snapshots: KnownSnapshots::default(),
            clients: Clients::new(schedule, nodes),
            history: History::default(),
            drain: DrainState::default(),
            triggers: Triggers::default(),
            old_messages: OldMessages::new(schedule, nodes),
            poison: Poison::default(),
            replacement: DiskReplacement::default(),
            recovery: RecoveryState::default(),
            upkeep: Upkeep::of(schedule),
            operation_accepted: false,
            operator_scheduled: false,
            watch,
            monitors: RefCell::new(Monitors::new(nodes)),
            campaigns: LastCampaign::default(),
            faults: FaultCounts::default(),
            tally: Tally::default(),
            timeline: None,
            effects: Vec::with_capacity(64),
            shadow_buffers: ShadowBuffers::default(),
            scratch: Vec::with_capacity(64),
        }
    }

    /// Queues `event` at time `at`. Its order among simultaneous events of the same `class` is a
    /// seeded hash of its kind, `key` and `subkey`.
    fn push(&mut self, at: Ns, class: Class, key: u64, subkey: u64, event: Event) {
        let tie = self.fates.tie(event.code(), key, subkey);
        self.queue.push(at, class, tie, event);
    }

    /// Records that the current event has reached node `n`, under `name` in the trace.
    fn begin(&mut self, name: &'static str, n: usize) {
        self.watch.begin(self.event_code, name, self.hosts.get(n).map_or(0, |host| host.id.0));
    }

    fn schedule_boots(&mut self) {
        self.report_bootstrap();
        for n in 0..self.hosts.len() {
            let event = Event::Boot { node: n as u8, again_after: 0, down: 0 };
            self.queue.push(0, Class::World, n as u64, event);
        }
    }

    /// Queues the faults and the client operations of the schedule, whose times count from now.
    fn queue_schedule(&mut self) {
        for (at, fault) in self.schedule.faults.iter().enumerate() {
            let event = Event::Fault { at: at as u32 };
            self.push(self.watch.now + fault.at_ns, Class::World, tie::FAULT, fault.id, event);
        }
        self.queue_steps();

        for client in 0..self.clients.count() {
            self.clients.choose_first_target(client, &self.fates);
            self.schedule_next_operation(client);
        }
    }

    fn run(mut self) -> RunOutcome {
        if !self.script.is_whole_run {
            self.queue_schedule();
        }
        self.schedule_survey();
        let limit = Event::PhaseLimit { phase: Stage::Chaos as u8 };
        self.push(self.heals_at(), Class::World, u64::MAX, 0, limit);
        self.queue.begin();

        let mut out_of_events = false;
        while !self.phases.is_over() && self.watch.violation.is_none() {
            let Some((now, event)) = self.queue.pop() else { break };
            self.watch.now = now;

            if self.dispatch(event) {
                if self.options.look_at == Some(self.watch.events) {
                    self.show_processes();
                }
                self.fates.pass(self.watch.events);
                if self.manual.is_active() && self.fates.has_redrawn() {
                    self.end_manual_control();
                }
                self.watch.end();

                if self.watch.events >= self.schedule.plan.events_max.max(1) {
                    out_of_events = true;
                    break;
                }
                if self.watch.events.is_multiple_of(GOAL_CHECK_EVERY) {
                    self.phases.request_goal_check();
                }
            }

            if self.phases.take_goal_check() {
                self.check_goal();
            }
            if self.timeline.is_some() {
                self.update_timeline();
            }
            if self.watch.tracing() {
                self.record_obstacles();
            }
        }

        self.finish(out_of_events)
    }

    /// Returns whether node `n` is running and has not restarted since `boot`.
    fn is_current_boot(&self, n: usize, boot: u64) -> bool {
        self.hosts[n].boot == boot && self.hosts[n].process.is_some()
    }

    /// Returns the time at which node `n` resumes, if it is paused.
    fn paused_until(&self, n: usize) -> Option<Ns> {
        let until = self.hosts[n].paused_until;
        (until > self.watch.now).then_some(until)
    }

    /// Returns a schedule that lists every exceptional outcome of this run explicitly.
    fn materialise(&mut self) -> Schedule {
        let mut exceptions = self.fates.exceptions();
        exceptions.extend(self.manual.applied_steps(&self.schedule.exceptions));

        let mut schedule = self.schedule.materialised(exceptions);
        self.manual.list_recorded_steps(&mut schedule, self.watch.now);
        schedule
    }

    /// Runs the final checks, including linearizability, and builds the outcome of the run.
    fn finish(mut self, out_of_events: bool) -> RunOutcome {
        for host in self.hosts.iter_mut() {
            host.report_shadow(&mut self.watch);
        }

        let materialised = self.options.materialise.then(|| self.materialise());
        self.watch.close();

        let mut checks = self.watch.oracles.checks().to_vec();
        let (ops, unknown_ops) = (self.history.len(), self.history.unknown());
        let Epochs { previous, last: mut history } =
            core::mem::take(&mut self.history).into_epochs();
        let cut_off_at = out_of_events.then_some(self.schedule.plan.events_max);
        let mut verdict = self.watch.take_verdict(self.phases.take_excuse(), cut_off_at);

        let mut method = LinHow::Skipped;
        let checks_history = self.options.oracles == OracleLevel::All
            && self.kind.promises.linearizable_reads
            && self.watch.oracles.is_on(Rule::Linearizable);
        if checks_history && !matches!(verdict, Verdict::Violation(_)) {
            checks[Rule::Linearizable as usize] += 1;
            method =
                linearizable::check_epochs(&mut self.watch, previous, &mut history, &mut verdict);
        }
        if verdict == Verdict::Clean
            && let Some(why) = &self.script.failure
        {
            verdict = script::not_followed(why);
        }

        let (applied, listed) = self.fates.applied();
        let fates = FatesMet { applied: applied + self.manual.applied(), listed };
        let trace = self.watch.take_trace();

        let oracles = &self.watch.oracles;
        RunOutcome {
            verdict,
            digest: self.watch.digest.value(),
            stats: RunStats {
                events: self.watch.events,
                commits: oracles.commits(),
                terms: oracles.terms(),
                ops,
                unknown_ops,
                virtual_ns: self.watch.now,
                checks,
                marks: oracles.hits().to_vec(),
                lin: method,
                ..self.tally.stats(&self.faults, self.schedule)
            },
            materialised,
            fates,
            checkpoints: self.watch.checkpoints,
            trace,
            history,
        }
    }
}

/// Creates the oracles for a run of `schedule` on processes of one `kind`.
fn oracles_of(schedule: &Schedule, options: &RunOptions, kind: &Kind) -> Oracles {
    let voters: Vec<NodeId> = (1..=u64::from(schedule.plan.voters)).map(NodeId).collect();
    let setup = OracleSetup {
        voters: &voters,
        promises: kind.promises,
        without: &options.without,
        level: options.oracles,
        clock_error_ppm: schedule.plan.knobs.clock_error(),
    };
    let mut oracles = Oracles::new(setup).with_liberties(kind.liberties).with_step_rules();

    let confirms_reads = schedule.faults.iter().any(|timed| match &timed.fault {
        Fault::Strict { also } => also.contains(&Demand::ConfirmedReads),
        _ => false,
    });
    if confirms_reads {
        oracles.demand_confirmed_reads();
    }
    oracles
}

#[cfg(test)]
mod tests;
