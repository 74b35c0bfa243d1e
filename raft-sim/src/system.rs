//! A system under test by name: what the command line and campaigns hold.
//!
//! This value hides the process type behind function pointers, so a user's binary lists its systems
//! and gets every command.

use core::{
    any::Any,
    panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe},
};
use std::panic::catch_unwind;

use crate::{
    host::{self, Hosted, Raft},
    oracle::{Rule, RuleSet},
    outcome::{FatesMet, RunOptions, RunOutcome, RunStats, Verdict},
    process::{Kind, Liberties, Process, Promises, erased::Family},
    schedule::Schedule,
    world::{
        observe::{Place, place},
        run_kind,
    },
};

/// One system. Copy it freely.
#[derive(Clone, Copy, Debug)]
pub struct System {
    /// Name for `--system` and traces.
    pub name: &'static str,
    /// Version for traces.
    pub version: &'static str,
    /// What it promises.
    pub promises: Promises,
    /// Which liberties it takes.
    pub liberties: Liberties,
    /// The profile of its plans where none is named.
    pub profile: &'static str,
    variant: u8,
    maker: Option<&'static (dyn Any + Send + Sync)>,
    process: fn() -> &'static str,
    /// By which function of this type it was made.
    how: &'static str,
    /// The command line of its process, if it has one of its own.
    command: Option<&'static str>,
    family: Family,
    /// The rules that runs of this system do not check.
    ignored: RuleSet,
}

// What a maker refers to is shared by all runs, and none leaves anything in it.
impl RefUnwindSafe for System {}
impl UnwindSafe for System {}

impl System {
    /// The system of process type `P`.
    #[must_use]
    pub fn of<P: Process>() -> Self {
        Self::variant::<P>(P::NAME, 0)
    }

    /// The system `name`: process type `P`, whose processes are told `variant` when they start. So
    /// one type stands for systems that differ in one number.
    #[must_use]
    pub fn variant<P: Process>(name: &'static str, variant: u8) -> Self {
        Self::of_kind::<P>(name, Kind::of::<P>(variant))
    }

    /// The system `name`: process type `P`, whose processes are told `kind` when they start.
    #[must_use]
    pub fn of_kind<P: Process>(name: &'static str, kind: Kind) -> Self {
        let Kind { variant, promises, liberties, maker } = kind;
        Self {
            name,
            variant,
            maker,
            process: core::any::type_name::<P>,
            how: "variant",
            command: None,
            version: P::VERSION,
            profile: P::PROFILE,
            promises,
            liberties,
            family: Family::of::<P>(),
            ignored: RuleSet::default(),
        }
    }

    /// The system `name`: the Raft core `R` on the simulator's own host, started as `variant`.
    #[must_use]
    pub fn hosted<R: Raft>(name: &'static str, variant: u8) -> Self {
        let system = Self::of_kind::<Hosted>(name, host::kind::<R>(variant));
        Self { version: R::version(), process: core::any::type_name::<R>, how: "hosted", ..system }
    }

    /// Returns this system with the checks of `rules` disabled in all of its runs.
    ///
    /// Each rule has the same effect as its id in `--without-oracle`. For example,
    /// [`Rule::FlowControl`] disables one rule, and [`Rule::LaneOrder`] disables its whole group.
    #[must_use]
    pub fn without_rules(self, rules: &[Rule]) -> Self {
        Self { ignored: self.ignored.with(rules), ..self }
    }

    /// The rules that were disabled with [`System::without_rules`].
    pub(crate) const fn disabled_rules(&self) -> RuleSet {
        self.ignored
    }

    /// The flags that disable the same oracles and rules as a run with `options`.
    pub(crate) fn disabling_flags(&self, options: &RunOptions) -> String {
        self.disabled_ids(options).iter().map(|id| format!(" --without-oracle {id}")).collect()
    }

    /// The ids of all oracles and rules that a run with `options` does not check.
    pub(crate) fn disabled_ids(&self, options: &RunOptions) -> Vec<&'static str> {
        let oracles = options.without.iter().map(|oracle| oracle.name());
        oracles.chain(self.ignored.iter().map(Rule::id)).collect()
    }

    /// This system in `version`, whose process is run by `command`.
    pub(crate) fn run_by(self, command: &str, version: &'static str) -> Self {
        Self { version, command: Some(command.to_owned().leak()), ..self }
    }

    /// The flag that asks for it, and its value.
    pub(crate) const fn flag(&self) -> (&'static str, &'static str) {
        match self.command {
            Some(command) => ("--command", command),
            None => ("--system", self.name),
        }
    }

    const fn kind(&self) -> Kind {
        let Self { variant, promises, liberties, maker, .. } = *self;
        Kind { variant, promises, liberties, maker }
    }

    /// This system as a Rust expression, by the path of its process type.
    #[must_use]
    pub fn expression(&self) -> String {
        let (how, process) = (self.how, (self.process)());
        let system = match self.command {
            Some(command) => format!("raft_sim::pipe::system({command:?}).unwrap()"),
            None => format!("System::{how}::<{process}>({:?}, {})", self.name, self.variant),
        };
        let ignored = self
            .ignored
            .iter()
            .map(|rule| format!(".without_rules(&[raft_sim::oracle::Rule::{rule:?}])"));
        system + &ignored.collect::<String>()
    }

    /// Runs `schedule`. A panic of the system ends the run with [`Verdict::Panic`]; whoever calls
    /// decides what the panic hook prints meanwhile.
    #[must_use]
    pub fn run(&self, schedule: &Schedule, options: &RunOptions) -> RunOutcome {
        // Nothing of a run survives it but the outcome, so a broken value cannot be seen later.
        let run = || run_kind(schedule, options, self.family, self.kind(), self.ignored);
        let caught = catch_unwind(AssertUnwindSafe(run));
        caught.unwrap_or_else(|payload| cut_short(&place(), panic_text(payload.as_ref())))
    }
}

/// What is said of a system that hangs; behind it stands for how long nothing moved.
pub(crate) const HANGS: &str = "it does not come back from a step";

/// The outcome of a run that did not come to its end at `place`, with its trace up to there.
pub(crate) fn cut_short(place: &Place, message: String) -> RunOutcome {
    let (event, at, node) = place.get();
    RunOutcome {
        verdict: Verdict::Panic { message, node, event, at },
        digest: 0,
        // The event that did not end is one as well: its line stands in the trace.
        stats: RunStats { events: event + 1, virtual_ns: at, ..RunStats::empty() },
        materialised: None,
        fates: FatesMet::default(),
        checkpoints: Vec::new(),
        trace: place.take_trace(),
        history: Vec::new(),
    }
}

fn panic_text(payload: &(dyn Any + Send)) -> String {
    if let Some(text) = payload.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "a panic without words".to_owned()
    }
}
