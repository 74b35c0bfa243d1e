//! The input of one simulated run: a schedule, and the commands and queries of its clients.

use std::{
    cell::{Cell, RefCell},
    marker::PhantomData,
    sync::Arc,
};

use raft_core::Options;
use raft_runtime::Machine;
use serde::{Deserialize, Serialize};

use super::{
    adapter::{Adapter, Shared},
    carried::{Command, Outcome, Query, Request},
    input::{Follower, Generator, NewFollower},
    instance::Versions,
    release::{First, Release, VersionOf, while_running},
    script::{Script, Step},
    value::Encoded,
};
use crate::{
    fuzz::guard,
    outcome::{RunOptions, RunOutcome},
    random::stream::{Purpose, Stream},
    runtime::{self, Application},
    schedule::{
        ClientOp, Fault, Incident, Schedule, TimedFault,
        axes::AxisFilter,
        plan::AxisId,
        swarm::{self, ProfileId},
    },
    workload::kv::Call,
};

/// The number of commands for the writes that the simulator adds to those of the schedule.
const SPARE_COMMANDS: usize = 24;
const QUERIES: usize = 8;
/// The number of attempts to raise the version, each of which fails if a member is down.
const RAISE_ATTEMPTS: usize = 3;

/// The commands and queries of one run.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Workload {
    /// The command of each write in the schedule, by its client and its number.
    pub(super) commands: Vec<((u32, u32), Encoded)>,
    pub(super) spare_commands: Vec<Encoded>,
    pub(super) queries: Vec<Encoded>,
    /// Replaces the commands above, which then only serve as samples.
    #[serde(skip)]
    follower: Option<NewFollower>,
    /// In a saved run, the commands that the follower has generated, in the order of their writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) followed: Vec<Encoded>,
}

/// The changes of version that a schedule needs.
#[derive(Clone, Copy)]
pub(super) struct Rollout {
    /// Whether the nodes start with old code.
    pub(super) has_old_code: bool,
    /// Whether old code can read the snapshots of new code.
    pub(super) can_roll_back: bool,
    pub(super) raises_version: bool,
}

/// Generates the run of `seed`.
pub(super) fn generate(
    seed: u64,
    rollout: Rollout,
    commands: &dyn Generator,
    queries: Option<&dyn Generator>,
) -> Result<(Schedule, Workload), String> {
    let mut random = Stream::new(seed, Purpose::APPLICATION);
    let mut filter = AxisFilter::default();
    if !rollout.can_roll_back {
        filter.without.push(AxisId::MixedVersions);
    }
    let plan = ProfileId::Runtime.plan(seed, &filter);
    let mut schedule = swarm::schedule(plan, seed, "runtime");
    schedule.token = None;
    add_rollout(&mut schedule, rollout, &mut random);

    let mut workload = Workload { follower: commands.follower(), ..Workload::default() };
    for op in schedule.ops.iter().filter(|op| !matches!(op.call, Call::Get { .. })) {
        workload.commands.push(((op.client, op.number), commands.generate(random.word())?));
    }
    for _ in 0..SPARE_COMMANDS {
        workload.spare_commands.push(commands.generate(random.word())?);
    }
    if let Some(generator) = queries {
        for _ in 0..QUERIES {
            let query = generator.generate(random.word())?;
            if workload.queries.iter().all(|known| known.digest != query.digest) {
                workload.queries.push(query);
            }
        }
    }

    // The limits on frames and entries follow from the padding.
    let sizes = workload.all_commands().map(|command| command.payload.bytes().len());
    let largest = sizes.max().unwrap_or(0);
    let padding = &mut schedule.plan.work.padding;
    *padding = u32::try_from(largest).unwrap_or(u32::MAX).max(*padding);
    Ok((schedule, workload))
}

/// Upgrades one node after the other while the clients work, and then raises the version.
fn add_rollout(schedule: &mut Schedule, rollout: Rollout, random: &mut Stream) {
    let plan = &mut schedule.plan;
    let thinking: u64 = schedule.ops.iter().map(|op| op.think_ns).sum();
    let busy_ns = plan.chaos_ns.min(thinking / u64::from(plan.work.clients.max(1)));
    let election_ns = plan.knobs.election_ns;
    let nodes = u64::from(plan.nodes());

    let mut faults = Vec::new();
    let mut at = 2 * election_ns;
    if rollout.has_old_code {
        plan.versions.old = (1..=nodes).collect();
        let mut order = plan.versions.old.clone();
        random.shuffle(&mut order);
        for node in order {
            at += random.below(busy_ns / nodes);
            let level = Options::LEVEL_MAX;
            let down_ns = random.between(1, election_ns);
            faults.push((at, Fault::Relevel { node, level, down_ns, hostile: false }));
        }
    }
    if rollout.raises_version {
        for _ in 0..RAISE_ATTEMPTS {
            at += election_ns + random.below(busy_ns / 8);
            faults.push((at, Fault::Incident { node: 0, what: Incident::RaiseVersion, for_ns: 0 }));
        }
    }

    let first_id = schedule.faults.iter().map(|timed| timed.id + 1).max().unwrap_or(0);
    let timed =
        (first_id..).zip(faults).map(|(id, (at_ns, fault))| TimedFault { id, at_ns, fault });
    schedule.faults.extend(timed.filter(|timed| timed.at_ns < plan.chaos_ns));
    schedule.faults.sort_by_key(|timed| timed.at_ns);
}

impl Workload {
    pub(super) fn all_commands(&self) -> impl Iterator<Item = &Encoded> {
        self.commands.iter().map(|(_, command)| command).chain(&self.spare_commands)
    }

    pub(super) fn all_commands_mut(&mut self) -> impl Iterator<Item = &mut Encoded> {
        let scheduled = self.commands.iter_mut().map(|(_, command)| command);
        scheduled.chain(&mut self.spare_commands).chain(&mut self.followed)
    }

    /// Returns this workload without the commands of operations that `schedule` does not have.
    pub(super) fn restricted_to(&self, schedule: &Schedule) -> Self {
        let mut workload = self.clone();
        let is_scheduled = |key| schedule.ops.iter().any(|op| (op.client, op.number) == key);
        workload.commands.retain(|(key, _)| is_scheduled(*key));
        workload
    }
}

/// The results of one run of a cluster.
pub(super) struct Executed {
    /// The outcome, or a panic.
    pub(super) outcome: Result<RunOutcome, String>,
    pub(super) log: Script,
    /// The commands that have depended on replies.
    pub(super) followed: Vec<Encoded>,
}

/// Runs a schedule on the calling thread.
pub(super) type Execute = fn(&Versions, &Schedule, Arc<Workload>, &RunOptions) -> Executed;

/// Returns the function that runs a cluster in which all servers have the code `F`.
pub(super) fn without_upgrade<F: Machine + 'static>() -> Execute {
    // The condition is a constant, so that only one of the branches is compiled.
    if const { F::VERSION == First::VERSION } {
        execute::<First, First>
    } else {
        execute::<VersionOf<F, false>, VersionOf<F, false>>
    }
}

/// Returns the function that runs a cluster whose servers are upgraded from `O` to `F`.
pub(super) fn with_upgrade<F: Machine + 'static, O: Machine + 'static>() -> Execute {
    execute::<VersionOf<F, false>, VersionOf<O, true>>
}

fn execute<F: Release, O: Release>(
    versions: &Versions,
    schedule: &Schedule,
    workload: Arc<Workload>,
    options: &RunOptions,
) -> Executed {
    let application = UserApplication::<F, O>::new(versions.clone(), workload);
    let run = || runtime::run(&application, schedule, options);
    let outcome = while_running(versions, || guard::catch(run));
    Executed { outcome, followed: application.followed.take(), log: application.into_log() }
}

/// The user's state machines and a workload, for one run of the system `runtime`.
struct UserApplication<F, O> {
    shared: Arc<Shared>,
    workload: Arc<Workload>,
    /// The queries that every server can answer.
    queries: Vec<Encoded>,
    spare_commands_used: Cell<usize>,
    follower: Option<RefCell<Box<dyn Follower>>>,
    followed: RefCell<Vec<Encoded>>,
    types: PhantomData<fn() -> (F, O)>,
}

impl<F, O> UserApplication<F, O> {
    fn new(versions: Versions, workload: Arc<Workload>) -> Self {
        let mut queries = workload.queries.clone();
        queries.retain(|query| !matches!(versions.query_for(true, query), Ok(None)));

        Self {
            shared: Shared::new(versions),
            follower: workload.follower.as_ref().map(|new| RefCell::new(new())),
            followed: RefCell::default(),
            workload,
            queries,
            spare_commands_used: Cell::new(0),
            types: PhantomData,
        }
    }

    /// Returns the next command, if the commands depend on replies.
    fn follow(&self, word: u64) -> Option<Command> {
        let mut followed = self.followed.borrow_mut();
        let command = match &self.follower {
            Some(follower) => {
                follower.borrow().generate(word).unwrap_or_else(|error| panic!("{error}"))
            }
            None => self.workload.followed.get(followed.len())?.clone(),
        };
        Some(Request::of(followed.push_mut(command)))
    }

    fn into_log(self) -> Script {
        let mut steps = std::mem::take(&mut self.shared.records().log);
        for command in steps.iter_mut().filter_map(Step::command_mut) {
            let generated =
                self.workload.all_commands().find(|known| known.digest == command.digest);
            command.word = generated.and_then(|generated| generated.word);
        }
        Script { steps, queries: self.workload.queries.clone(), starts_old: false }
    }
}

impl<F: Release, O: Release> Application for UserApplication<F, O> {
    type Machine = Adapter<F>;
    type OldMachine = Adapter<O>;

    fn machine(&self) -> Adapter<F> {
        Adapter::new(Arc::clone(&self.shared), false)
    }

    fn old_machine(&self) -> Adapter<O> {
        Adapter::new(Arc::clone(&self.shared), true)
    }

    fn command(&self, op: &ClientOp, word: u64) -> Command {
        if let Some(command) = self.follow(word) {
            return command;
        }

        let Workload { commands, spare_commands, .. } = &*self.workload;
        if let Some((_, command)) = commands.iter().find(|(key, _)| *key == (op.client, op.number))
        {
            return Request::of(command);
        }

        let used = self.spare_commands_used.get();
        self.spare_commands_used.set(used + 1);
        Request::of(&spare_commands[used % spare_commands.len()])
    }

    fn on_reply(&self, outcome: &Outcome) {
        if let Some(follower) = &self.follower
            && let Some(reply) = self.shared.records().replies.get(&outcome.digest)
        {
            follower.borrow_mut().on_reply(reply);
        }
    }

    fn query(&self, _op: &ClientOp, word: u64) -> Option<Query> {
        let position = word.checked_rem(self.queries.len() as u64)?;
        self.queries.get(position as usize).map(Request::of)
    }

    fn invariant(&self, adapter: &Adapter<F>) -> Result<(), String> {
        adapter.check_invariants().map_err(|failure| failure.text)
    }
}
