//! Type-erased handles to the systems under test.
//!
//! A [`System`] hides its process type behind function pointers. A user's binary can therefore pass
//! a list of its systems to the command line and get every command.

use core::{
    any::Any,
    panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe},
};
use std::panic::catch_unwind;

use raft_cluster::script::Scenario;

use crate::{
    host::{self, Hosted, Raft},
    oracle::{Rule, RuleSet, coverage::Unit},
    outcome::{FatesMet, RunOptions, RunOutcome, RunStats, Verdict},
    process::{Kind, Liberties, Process, Promises, erased::ProcessFns},
    schedule::Schedule,
    world::{
        observe::{Place, place},
        run_kind,
        script::support,
        timeline::Timeline,
    },
};

/// A named Raft implementation that the simulator can run. It is cheap to copy.
///
/// # Examples
///
/// ```
/// use raft_sim::{process::core::Core, schedule::swarm, system::System};
///
/// let system = System::of::<Core>();
/// raft_sim::check(&system, &swarm::plan("smoke", 7)?, 7..8);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct System {
    /// The name used by `--system` and in traces.
    pub name: &'static str,
    /// The version recorded in traces.
    pub version: &'static str,
    /// The guarantees that the oracles check for this system.
    pub promises: Promises,
    /// The legal deviations that this system declares.
    pub liberties: Liberties,
    /// The profile from which plans are generated when the user names none.
    pub profile: &'static str,
    variant: u8,
    maker: Option<&'static (dyn Any + Send + Sync)>,
    process: fn() -> &'static str,
    /// The name of the constructor that recreates this value, for generated test code.
    constructor_name: &'static str,
    /// The command line, if the system runs as a child process.
    command: Option<&'static str>,
    /// Returns the source code that constructs the system with a given name, if another package does.
    constructor: Option<fn(&str) -> String>,
    executor: Executor,
    /// The rules that runs of this system do not check.
    ignored: RuleSet,
}

/// A function that executes a schedule.
#[cfg(feature = "runtime")]
pub(crate) type Run = fn(&Schedule, &RunOptions) -> RunOutcome;

/// A user's driver, with the code that executes a schedule on it.
#[cfg(feature = "embed")]
#[doc(hidden)]
pub trait RunDriver: core::fmt::Debug + Sync {
    fn run(&self, schedule: &Schedule, options: &RunOptions) -> RunOutcome;
}

/// The code that executes the schedules of a system.
#[derive(Clone, Copy, Debug)]
enum Executor {
    /// The simulator drives bare nodes of this family.
    World(ProcessFns),
    /// The simulator runs whole servers and clients of `raft-runtime`.
    #[cfg(feature = "runtime")]
    Runtime(Run),
    /// The simulator runs a user's driver of `raft-core`.
    #[cfg(feature = "embed")]
    Driver(&'static dyn RunDriver),
}

// The factory is shared by all runs and no run mutates it, so a panic cannot leave it inconsistent.
impl RefUnwindSafe for System {}
impl UnwindSafe for System {}

impl System {
    /// Creates the system for process type `P`, with the name that `P` declares.
    #[must_use]
    pub fn of<P: Process>() -> Self {
        Self::variant::<P>(P::NAME, 0)
    }

    /// Creates a system called `name` whose processes of type `P` receive `variant` when they
    /// start. This lets one type implement several systems.
    #[must_use]
    pub fn variant<P: Process>(name: &'static str, variant: u8) -> Self {
        Self::of_kind::<P>(name, Kind::of::<P>(variant))
    }

    /// Creates a system called `name` whose processes of type `P` receive `kind` when they start.
    #[must_use]
    pub fn of_kind<P: Process>(name: &'static str, kind: Kind) -> Self {
        let Kind { variant, promises, liberties, maker } = kind;
        Self {
            name,
            variant,
            maker,
            process: core::any::type_name::<P>,
            constructor_name: "variant",
            command: None,
            constructor: None,
            version: P::VERSION,
            profile: P::PROFILE,
            promises,
            liberties,
            executor: Executor::World(ProcessFns::of::<P>()),
            ignored: RuleSet::default(),
        }
    }

    /// Creates a system under test called `name`, which runs `variant` of the Raft library `R`. The
    /// simulator performs the library's IO and drives it through the [`Raft`] trait.
    #[must_use]
    pub fn hosted<R: Raft>(name: &'static str, variant: u8) -> Self {
        let system = Self::of_kind::<Hosted>(name, host::kind::<R>(variant));
        Self {
            version: R::version(),
            process: core::any::type_name::<R>,
            constructor_name: "hosted",
            ..system
        }
    }

    /// Creates a system called `name` for an application of `raft-runtime`, which `run` executes.
    #[cfg(feature = "runtime")]
    #[doc(hidden)]
    pub fn running(name: &'static str, run: Run) -> Self {
        let core = Self::variant::<crate::process::core::Core>(name, 0);
        Self { profile: "mixed-runtime", executor: Executor::Runtime(run), ..core }
    }

    /// Creates a system called `name` for a user's `driver`.
    #[cfg(feature = "embed")]
    #[doc(hidden)]
    pub fn driven_by(name: &'static str, driver: &'static dyn RunDriver) -> Self {
        let core = Self::variant::<crate::process::core::Core>(name, 0);
        // A driver may wait for each write.
        let promises = Promises { commits_ahead_of_disk: false, ..core.promises };
        Self { profile: "driver", promises, executor: Executor::Driver(driver), ..core }
    }

    /// Returns what the simulator runs for each node of this system.
    #[doc(hidden)]
    pub const fn unit(&self) -> Unit {
        match self.executor {
            Executor::World(_) => Unit::Node,
            #[cfg(feature = "runtime")]
            Executor::Runtime(_) => Unit::Server,
            #[cfg(feature = "embed")]
            Executor::Driver(_) => Unit::Driver,
        }
    }

    /// Returns whether this system runs whole servers and clients of `raft-runtime`.
    #[doc(hidden)]
    pub const fn is_runtime(&self) -> bool {
        matches!(self.unit(), Unit::Server)
    }

    /// Returns whether this system's nodes are those of `raft-core`.
    #[doc(hidden)]
    pub const fn is_core(&self) -> bool {
        matches!(self.executor, Executor::World(ProcessFns { is_core: true, .. }))
    }

    /// Returns an error that names the first step of `scenario` that this system cannot perform.
    pub(crate) fn check_script(&self, scenario: &Scenario) -> Result<(), String> {
        match self.executor {
            Executor::World(family) => support::check(scenario, family, &self.kind()),
            #[cfg(feature = "embed")]
            _ => Err(support::NO_BARE_NODES.to_owned()),
        }
    }

    /// Returns this system with the checks of `rules` disabled in all of its runs.
    ///
    /// Each rule has the same effect as its id in `--without-oracle`. For example,
    /// [`Rule::FlowControl`] disables one rule, and [`Rule::LaneOrder`] disables its whole group.
    #[must_use]
    pub fn without_rules(self, rules: &[Rule]) -> Self {
        Self { ignored: self.ignored.with(rules), ..self }
    }

    /// Returns this system with another [`expression`](Self::expression), which `constructor` derives from
    /// the system's name.
    #[must_use]
    pub fn constructed_by(self, constructor: fn(&str) -> String) -> Self {
        Self { constructor: Some(constructor), ..self }
    }

    /// Returns the rules that a run of this system with `options` does not check.
    #[doc(hidden)]
    pub fn disabled_rules(&self, options: &RunOptions) -> Vec<Rule> {
        self.ignored.with(&options.without).iter().collect()
    }

    /// Returns the flags that disable the same rules as a run with `options`.
    #[doc(hidden)]
    pub fn disabling_flags(&self, options: &RunOptions) -> String {
        Rule::disabling_flags(&self.disabled_rules(options))
    }

    /// Returns the ids of the [disabled rules](Self::disabled_rules).
    #[doc(hidden)]
    pub fn disabled_ids(&self, options: &RunOptions) -> Vec<&'static str> {
        self.disabled_rules(options).into_iter().map(Rule::id).collect()
    }

    /// Returns a copy of this system that records the command line and version of its child
    /// process.
    pub(crate) fn run_by(self, command: &str, version: &'static str) -> Self {
        Self { version, command: Some(command.to_owned().leak()), ..self }
    }

    /// Returns the command-line flag and value that select this system.
    #[doc(hidden)]
    pub const fn flag(&self) -> (&'static str, &'static str) {
        match self.command {
            Some(command) => ("--command", command),
            None => ("--system", self.name),
        }
    }

    const fn kind(&self) -> Kind {
        let Self { variant, promises, liberties, maker, .. } = *self;
        Kind { variant, promises, liberties, maker }
    }

    /// Returns Rust source code for an expression that constructs this system, for use in generated
    /// tests.
    #[must_use]
    pub fn expression(&self) -> String {
        let constructor_name = self.constructor_name;
        let process = public_path((self.process)());
        let system = match (self.constructor, self.command) {
            (Some(constructor), _) => constructor(self.name),
            (_, Some(command)) => format!("raft_sim::pipe::system({command:?}).unwrap()"),
            _ if self.is_runtime() => "raft_sim::runtime::system()".to_owned(),
            _ if self.unit() == Unit::Driver => "driver_test().system()".to_owned(),
            _ => format!(
                "System::{constructor_name}::<{process}>({:?}, {})",
                self.name, self.variant
            ),
        };

        let ignored = self
            .ignored
            .iter()
            .map(|rule| format!(".without_rules(&[raft_sim::oracle::Rule::{rule:?}])"));
        system + &ignored.collect::<String>()
    }

    /// Runs `schedule` on this system.
    ///
    /// A panic in the system is caught and returned as [`Verdict::Panic`]. The panic hook still
    /// runs, so the caller controls what it prints.
    #[must_use]
    pub fn run(&self, schedule: &Schedule, options: &RunOptions) -> RunOutcome {
        self.run_with(schedule, options, None)
    }

    /// Runs `schedule` like [`System::run`]. A system of bare nodes also records `timeline`.
    #[doc(hidden)]
    pub fn run_with(
        &self,
        schedule: &Schedule,
        options: &RunOptions,
        timeline: Option<&mut Timeline>,
    ) -> RunOutcome {
        if self.unit() != Unit::Node && schedule.has_script() {
            return support::reject(support::NO_BARE_NODES);
        }

        let options = &RunOptions { without: self.disabled_rules(options), ..options.clone() };

        // Unwinding is safe because only the outcome outlives the run, so no inconsistent state can
        // be observed.
        let run = || match self.executor {
            Executor::World(family) => run_kind(schedule, options, family, self.kind(), timeline),
            #[cfg(feature = "runtime")]
            Executor::Runtime(run) => run(schedule, options),
            #[cfg(feature = "embed")]
            Executor::Driver(driver) => driver.run(schedule, options),
        };
        let caught = catch_unwind(AssertUnwindSafe(run));
        caught.unwrap_or_else(|payload| cut_short(&place(), panic_text(payload.as_ref()), false))
    }
}

/// Builds the outcome of a run that panicked or hung at `place`, with the trace up to that point.
#[doc(hidden)]
pub fn cut_short(place: &Place, message: String, is_hang: bool) -> RunOutcome {
    let (event, at, node) = place.get();
    RunOutcome {
        verdict: Verdict::Panic { message, is_hang, node, event, at },
        digest: 0,
        // Count the unfinished event too, because the trace has a line for it.
        stats: RunStats { events: event + 1, virtual_ns: at, ..RunStats::empty() },
        materialised: None,
        fates: FatesMet::default(),
        checkpoints: Vec::new(),
        trace: place.take_trace(),
        history: Vec::new(),
    }
}

#[doc(hidden)]
pub fn panic_text(payload: &(dyn Any + Send)) -> String {
    if let Some(text) = payload.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "a panic without words".to_owned()
    }
}

/// Returns the path by which a user can name a type. `type_name` includes this internal package, and
/// the private modules that group its public ones.
fn public_path(type_name: &str) -> String {
    type_name
        .replace("raft_sim_engine::adapter::", "raft_sim::")
        .replace("raft_sim_engine::systems::", "raft_sim::")
        .replace("raft_sim_engine::", "raft_sim::")
}

#[cfg(test)]
mod tests {
    use super::System;
    use crate::process::core::Core;

    #[test]
    fn an_expression_names_the_core_by_its_public_path() {
        let expression = System::of::<Core>().expression();
        assert!(expression.contains("<raft_sim::process::core::Core>"), "{expression}");
    }
}
