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
mod event;
pub(crate) mod evidence;
mod excuses;
pub mod fault;
mod faults;
mod inspect;
mod layer;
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
pub mod timeline;

use core::cell::RefCell;

use clock::Clock;
use event::{Event, tie};
pub use faults::manual::enables_leases;
use node::host::Host;
use observe::Watch;
use phases::Stage;
use queue::{Class, Queue};
use raft_core::{LogIndex, NodeId, Options};

use crate::{
    fault::fates::Fates,
    oracle::{Monitors, OracleLevel, OracleSetup, Oracles, Rule, Strictness},
    outcome::{AxisCount, FatesMet, LinHow, RunOptions, RunOutcome, RunStats, Verdict},
    process::{
        Effect, EntryId, Kind, Snapshot,
        erased::{AnyMessage, Erased, ProcessFns},
    },
    schedule::{
        Fault, Schedule,
        plan::{AxisId, VersionPlan},
        strike::{Demand, Strike},
    },
    units::Ns,
    world::{
        clients::{
            client::Client,
            history::{Epochs, History},
        },
        net::{Net, wide::WideArea},
    },
};

/// Identifies the random choice of whether a node is run twice in parallel, on the same inputs, to
/// check determinism.
const CHOOSE_SHADOW: u64 = 0x10;
/// The key domain of the random choice of the first node that a client tries.
const CHOOSE_FIRST_TARGET: u64 = 0x13;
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

/// The complete state of one simulator run.
struct World<'s> {
    schedule: &'s Schedule,
    options: &'s RunOptions,
    family: ProcessFns,
    kind: Kind,
    queue: Queue<Event>,
    /// The [`Event::code`] of the event that is being handled.
    event_code: u64,
    fates: Fates,
    net: Net,
    /// The links between regions, if the schedule has regions.
    wide: Option<Box<WideArea>>,
    timeline: Option<&'s mut timeline::Timeline>,
    voters: Vec<NodeId>,
    hosts: Vec<Host>,
    clients: Vec<Client>,
    /// The host indexes of the nodes to which clients send requests.
    targets: Vec<u8>,
    history: History,
    /// The next unused number under which a client appears in the history.
    next_process: u64,
    unknown_ops: u64,
    /// The number of snapshots that nodes have taken.
    snapshots_taken: u64,
    /// Whether the latest operator request was accepted.
    operation_accepted: bool,
    versions: faults::versions::Versions,
    /// The latest time to which a pause may have postponed an event.
    last_pause_end: Ns,
    poison: faults::poison::Poison,
    replacement: operator::replace_disk::DiskReplacement,
    recovery: operator::recover::RecoveryState,
    triggers: faults::triggered::Triggers<AnyMessage>,
    manual: faults::manual::Control,
    strict: Strictness,
    upkeep: operator::upkeep::Upkeep,
    /// The limits of a snapshot transfer, if snapshots are transferred in chunks.
    chunks: Option<node::chunks::ChunkLimits>,
    /// The monitors are in a cell because they read the rest of the world while they update themselves.
    monitors: RefCell<Monitors>,
    /// The oracle of the state machine layer, if the nodes run that layer.
    layer: Option<crate::layer::Judge>,
    /// Whether the operator's next visit is already scheduled.
    operator_scheduled: bool,
    snapshots_installed: u64,
    config_changes: u64,
    config_changed_at: LogIndex,
    watch: Watch,
    stage: Stage,
    draining: clients::drain::DrainState,
    campaigns: diagnosis::LastCampaign,
    /// The reason why the cluster was not required to recover, if it did not recover.
    excused: Option<String>,
    /// Whether something has happened that requires the goal of the current phase to be checked
    /// again.
    goal_check_due: bool,
    axes: Vec<AxisCount>,
    reordered: u64,
    effects: Vec<Effect<Erased>>,
    shadow_buffers: node::shadow::ShadowBuffers,
    /// Whether the healed nodes must converge before they get a new write.
    withholds_probe: bool,
    backlog: phases::Backlog,
    scratch: Vec<EntryId>,
    /// The snapshots that were taken or sent, for looking up the contents of a snapshot that
    /// arrives in messages.
    known_snapshots: Vec<Snapshot>,
    script: script::Scripted,
}

impl<'s> World<'s> {
    fn new(
        schedule: &'s Schedule,
        options: &'s RunOptions,
        family: ProcessFns,
        kind: Kind,
    ) -> Self {
        let plan = &schedule.plan;
        let operable = kind.promises.operable;
        let has_spares = operable || kind.liberties.members_only;
        let nodes = if has_spares { plan.nodes() } else { plan.voters } as usize;
        let mixes_versions = operable && plan.versions != VersionPlan::default();
        let voters: Vec<NodeId> = (1..=u64::from(plan.voters)).map(NodeId).collect();
        let fates = Fates::new(schedule, options.materialise);
        let oracles = oracles_of(schedule, options, &kind, &voters);

        let is_shadowed = |n: usize| {
            options.shadow_one_in > 0
                && oracles.is_on(Rule::Pure)
                && fates.choose(CHOOSE_SHADOW, n as u64, options.shadow_one_in) == 0
        };
        let hosts =
            (0..nodes).map(|n| host_of(schedule, family, &kind, n, is_shadowed(n))).collect();

        let replays_old_messages = schedule.faults.iter().any(|timed| {
            matches!(timed.fault, Fault::AtMoment { strike: Strike::OldMessages, .. })
        });
        let clients = clients_of(schedule);
        let next_process = clients.len() as u64;
        let mut watch = Watch::new(oracles, options.trace);
        watch.record_deviations(&kind);

        Self {
            schedule,
            options,
            family,
            kind,
            queue: Queue::new(),
            event_code: 0,
            fates,
            net: Net::new(nodes),
            wide: WideArea::new(plan.regions.clone(), nodes),
            timeline: None,
            hosts,
            voters,
            clients,
            targets: (0..nodes as u8).collect(),
            history: History::default(),
            next_process,
            unknown_ops: 0,
            snapshots_taken: 0,
            operation_accepted: false,
            versions: faults::versions::Versions::new(mixes_versions),
            last_pause_end: 0,
            poison: faults::poison::Poison::default(),
            replacement: operator::replace_disk::DiskReplacement::default(),
            recovery: operator::recover::RecoveryState::default(),
            triggers: faults::triggered::Triggers::new(nodes, replays_old_messages),
            manual: faults::manual::Control::new(nodes),
            chunks: node::chunks::sizes(schedule),
            monitors: RefCell::new(Monitors::new(nodes)),
            strict: Strictness::of(schedule),
            upkeep: operator::upkeep::Upkeep::of(schedule),
            layer: crate::layer::Judge::of((family.answers_itself)(kind.variant)),
            operator_scheduled: false,
            snapshots_installed: 0,
            config_changes: 0,
            config_changed_at: LogIndex::ZERO,
            watch,
            stage: Stage::Chaos,
            draining: clients::drain::DrainState::default(),
            campaigns: diagnosis::LastCampaign::default(),
            excused: None,
            goal_check_due: false,
            axes: vec![AxisCount::default(); AxisId::ALL.len()],
            reordered: 0,
            effects: Vec::with_capacity(64),
            shadow_buffers: node::shadow::ShadowBuffers::default(),
            withholds_probe: false,
            backlog: phases::Backlog::default(),
            scratch: Vec::with_capacity(64),
            known_snapshots: Vec::new(),
            script: script::Scripted::default(),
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

    /// Counts one injected fault for each bit that is set in `axes`.
    fn count_axes(&mut self, mut axes: u32) {
        while axes != 0 {
            let at = axes.trailing_zeros() as usize;
            axes &= !(1 << at);
            if let Some(count) = self.axes.get_mut(at) {
                count.injected += 1;
            }
        }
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

        for client in 0..self.clients.len() {
            self.clients[client].turn =
                self.fates.choose(CHOOSE_FIRST_TARGET, client as u64, 1 << 16);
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
        while self.stage != Stage::Over && self.watch.violation.is_none() {
            let Some((now, event)) = self.queue.pop() else { break };
            self.watch.now = now;

            if self.dispatch(event) {
                if self.options.look_at == Some(self.watch.events) {
                    self.show_processes();
                }
                self.fates.pass(self.watch.events);
                if self.manual.is_active && self.fates.has_redrawn() {
                    self.end_manual_control();
                }
                self.watch.end();

                if self.watch.events >= self.schedule.plan.events_max.max(1) {
                    out_of_events = true;
                    break;
                }
                self.goal_check_due |= self.watch.events.is_multiple_of(GOAL_CHECK_EVERY);
            }

            if self.goal_check_due {
                self.goal_check_due = false;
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
        exceptions.extend(self.applied_steps());

        let mut schedule = self.schedule.materialised(exceptions);
        self.list_recorded_steps(&mut schedule);
        schedule
    }

    /// Returns the verdict that holds before the client history is checked.
    fn take_verdict(&mut self, out_of_events: bool) -> Verdict {
        match (self.watch.violation.take(), self.excused.take()) {
            (Some(violation), _) => Verdict::Violation(violation),
            (None, Some(why)) => Verdict::Excused(why),
            (None, None) if out_of_events => Verdict::Inconclusive(format!(
                "the run did not end within {} events",
                self.schedule.plan.events_max
            )),
            (None, None) => Verdict::Clean,
        }
    }

    /// Runs the final checks, including linearizability, and builds the outcome of the run.
    fn finish(mut self, out_of_events: bool) -> RunOutcome {
        for n in 0..self.hosts.len() {
            self.report_shadow(n);
        }
        self.count_static_axes();
        let materialised = self.options.materialise.then(|| self.materialise());
        self.watch.close();

        let mut checks = self.watch.oracles.checks().to_vec();
        let ops = self.history.len();
        let Epochs { previous, last: mut history } =
            core::mem::take(&mut self.history).into_epochs();
        let mut verdict = self.take_verdict(out_of_events);

        let mut method = LinHow::Skipped;
        let checks_history = self.options.oracles == OracleLevel::All
            && self.kind.promises.linearizable_reads
            && self.watch.oracles.is_on(Rule::Linearizable);
        if checks_history && !matches!(verdict, Verdict::Violation(_)) {
            checks[Rule::Linearizable as usize] += 1;
            method = self.check_epochs(previous, &mut history, &mut verdict);
        }
        if verdict == Verdict::Clean
            && let Some(why) = &self.script.failure
        {
            verdict = script::not_followed(why);
        }

        let (applied, listed) = self.fates.applied();
        let fates = FatesMet { applied: applied + self.manual.applied(), listed };
        let mut trace = self.watch.take_trace();
        if let (Verdict::Violation(_), Some(last)) = (&verdict, trace.last_mut()) {
            self.record_internals(last);
        }

        let oracles = &self.watch.oracles;
        RunOutcome {
            verdict,
            digest: self.watch.digest.value(),
            stats: RunStats {
                events: self.watch.events,
                commits: oracles.commits(),
                terms: oracles.terms(),
                config_changes: self.config_changes,
                snapshots: self.snapshots_installed,
                ops,
                unknown_ops: self.unknown_ops,
                virtual_ns: self.watch.now,
                axes: self.axes,
                checks,
                marks: oracles.hits().to_vec(),
                lin: method,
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
fn oracles_of(
    schedule: &Schedule,
    options: &RunOptions,
    kind: &Kind,
    voters: &[NodeId],
) -> Oracles {
    let setup = OracleSetup {
        voters,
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

/// Creates the host at index `n`, whose node has not booted yet.
fn host_of(schedule: &Schedule, family: ProcessFns, kind: &Kind, n: usize, shadowed: bool) -> Host {
    let id = NodeId(n as u64 + 1);
    let drift_ppb = schedule.drift_ppb.get(n).copied().unwrap_or(0);
    let clock = Clock::new(clock::origin(n), drift_ppb);
    let is_old = schedule.plan.versions.old.contains(&id.0);
    let level = if is_old { Options::LEVEL_MAX - 1 } else { Options::LEVEL_MAX };

    let mut host = Host::new(id, clock, shadowed, level);
    host.overrides = node::overrides::NodeOverrides::of(schedule, id.0, kind.promises.operable);
    // The state machine of the `rsm` layer is always volatile.
    host.overrides.durable_machine &= !(family.answers_itself)(kind.variant);
    host
}

/// Creates the schedule's clients with their operations, plus one client for the simulator's probes
/// and final reads.
fn clients_of(schedule: &Schedule) -> Vec<Client> {
    let count = schedule.ops.iter().map(|op| op.client as usize + 1).max().unwrap_or(0);
    let mut ops = vec![Vec::new(); count + 1];
    for (index, op) in schedule.ops.iter().enumerate() {
        ops[op.client as usize].push(index as u32);
    }
    for indexes in &mut ops {
        indexes.sort_by_key(|index| schedule.ops[*index as usize].number);
    }
    ops.into_iter().enumerate().map(|(process, ops)| Client::new(ops, process as u64)).collect()
}

#[cfg(test)]
mod tests;
