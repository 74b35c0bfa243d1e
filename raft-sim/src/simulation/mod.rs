//! Tests an application's state machine on the system `runtime`, without a model.
//!
//! | module | purpose |
//! | --- | --- |
//! | `input`, `random`, `case`, `adapter` | generate a run, and present the application to the system |
//! | `runner` | runs seeds and reports the first failure |
//! | `script`, `instance`, `difference` | run the cluster's log on state machines alone |
//! | `experiment`, `explain` | isolate, shrink and describe a defect of the state machine |
//! | `saved` | the file that reproduces a failure |

mod adapter;
mod case;
mod difference;
mod experiment;
mod explain;
mod input;
mod instance;
mod random;
mod runner;
mod saved;
mod script;

use std::{any::type_name, fmt, ops::Range, panic::Location, path::Path, sync::Arc};

use proptest::strategy::Strategy;
use raft_core::rsm::Serde;
use raft_runtime::{Format, Replicated};
use serde::{Serialize, de::DeserializeOwned};

pub use self::random::Random;
use self::{
    case::{Rollout, UserApplication},
    input::{FromClosure, FromStrategy, Generator},
    instance::{Code, Factory, Versions},
    runner::{Report, Runner},
    saved::Saved,
};
use crate::{
    digest::Digest,
    fuzz::guard,
    oracle::RuleSet,
    runtime,
    story::{lines, words},
};

/// Tests the state machine `M` on simulated clusters with crashes, partitions, disk faults and
/// membership changes.
///
/// You supply commands and queries, but no model. A run fails if replicas disagree, if a client
/// sees a result that a replay of the log does not give, if the state machine panics, or if its
/// invariant is violated. The failure is shrunk, explained and saved to a file.
///
/// `F` is the state machine with its [`Format`], and `Old` is the previous version's. You rarely
/// name them. `docs/TESTING.md` has a tutorial.
#[must_use = "a simulation does nothing until you call `check`"]
pub struct Simulation<M, F = Serde<M>, Old = F> {
    new: Code<F>,
    /// The previous version, or the same code if no upgrade is tested.
    old: Code<Old>,
    is_upgrade: bool,
    state: fn(&F) -> &M,
    commands: Option<Box<dyn Generator>>,
    queries: Option<Box<dyn Generator>>,
}

fn serde_code<M: Serialize + 'static>(
    machine: impl Fn() -> M + Send + Sync + 'static,
) -> Code<Serde<M>> {
    Code::new(move || Serde(machine()), |machine| serde_json::to_value(&machine.0).ok())
}

impl<M: Replicated + Serialize + DeserializeOwned + Send> Simulation<M> {
    /// Prepares a simulation. Every start of a server calls `machine` for the initial state.
    pub fn new(machine: impl Fn() -> M + Send + Sync + 'static) -> Self {
        Self::of(serde_code(machine), |machine| &machine.0)
    }

    /// Starts every cluster with the previous version of the state machine, upgrades its nodes one
    /// by one, and raises the version. If the old code can read the new code's snapshots, some
    /// nodes are also rolled back.
    ///
    /// The old version may have its own types, which must have compatible encodings. All queries
    /// must be known to both versions.
    pub fn upgrade_from<Old>(
        self,
        old: impl Fn() -> Old + Send + Sync + 'static,
    ) -> Simulation<M, Serde<M>, Serde<Old>>
    where
        Old: Replicated + Serialize + DeserializeOwned + Send,
    {
        self.with_old(serde_code(old))
    }
}

impl<M: Replicated + Format + Send> Simulation<M, M> {
    /// Prepares a simulation of a state machine that implements [`Format`] itself.
    pub fn with_format(machine: impl Fn() -> M + Send + Sync + 'static) -> Self {
        Self::of(Code::new(machine, |_| None), |machine| machine)
    }
}

impl<M, F> Simulation<M, F> {
    fn of(new: Code<F>, state: fn(&F) -> &M) -> Self {
        Self { old: new.clone(), new, is_upgrade: false, state, commands: None, queries: None }
    }

    fn with_old<Old>(self, old: Code<Old>) -> Simulation<M, F, Old> {
        let Self { new, state, commands, queries, .. } = self;
        Simulation { new, old, is_upgrade: true, state, commands, queries }
    }

    /// Like [`Simulation::upgrade_from`], for an old version that implements [`Format`] itself.
    pub fn upgrade_from_format<Old: Replicated + Format + Send>(
        self,
        old: impl Fn() -> Old + Send + Sync + 'static,
    ) -> Simulation<M, F, Old> {
        self.with_old(Code::new(old, |_| None))
    }
}

impl<M, F, Old> Simulation<M, F, Old>
where
    M: Replicated,
    F: Format<Command = M::Command, Reply = M::Reply, Query = M::Query, Answer = M::Answer>,
    F: Send + 'static,
    Old: Format + Replicated + Send,
{
    /// Generates the commands with a proptest strategy, which also simplifies those of a failure.
    pub fn commands(mut self, strategy: impl Strategy<Value = M::Command> + 'static) -> Self {
        self.commands = Some(Box::new(FromStrategy(strategy)));
        self
    }

    /// Generates the commands with a closure, whose result must depend only on its argument.
    pub fn commands_with(mut self, generate: impl Fn(&mut Random) -> M::Command + 'static) -> Self {
        self.commands = Some(Box::new(FromClosure(generate)));
        self
    }

    /// Generates the queries of reads and watches with a proptest strategy. By default, clients
    /// only write.
    pub fn queries(mut self, strategy: impl Strategy<Value = M::Query> + 'static) -> Self {
        self.queries = Some(Box::new(FromStrategy(strategy)));
        self
    }

    /// Generates the queries with a closure, whose result must depend only on its argument.
    pub fn queries_with(mut self, generate: impl Fn(&mut Random) -> M::Query + 'static) -> Self {
        self.queries = Some(Box::new(FromClosure(generate)));
        self
    }

    /// Adds a condition that must hold after every command, tick and end of a session. It may also
    /// panic, for example in `assert_eq!`, whose message then appears in the explanation.
    #[track_caller]
    pub fn invariant(mut self, holds: impl Fn(&M) -> bool + Send + Sync + 'static) -> Self {
        let (state, place) = (self.state, Location::caller());
        self.new.invariants.push(Arc::new(move |machine| {
            let violated =
                || format!("the invariant at {}:{} is false", place.file(), place.line());
            holds(state(machine)).then_some(()).ok_or_else(violated)
        }));
        self
    }

    /// Lets explanations use the state's `Debug` output, which names a field that a snapshot omits.
    pub fn debug_state(mut self) -> Self
    where
        M: fmt::Debug,
    {
        let state = self.state;
        self.new.debug = Some(Arc::new(move |machine| format!("{:#?}", state(machine))));
        self
    }

    /// Runs one cluster for each of `seeds`, on all processors. This takes at least a second,
    /// because one log is applied again later to reveal a clock.
    ///
    /// # Panics
    /// Panics with an explanation at the first seed that fails, and saves that failure in the
    /// temporary directory. Also panics if no commands were given, or if none was ever applied.
    #[track_caller]
    pub fn check(&self, seeds: Range<u64>) {
        let Some(commands) = self.commands.as_deref() else {
            panic!("the simulation has no commands; call `commands` or `commands_with` first");
        };
        let runs = words::count(seeds.end.saturating_sub(seeds.start), "run");
        let totals = match self.runner().check(seeds, commands, self.queries.as_deref()) {
            Ok(Ok(totals)) => totals,
            Ok(Err((seed, report))) => panic!("{}", save::<M>(seed, report)),
            Err(why) => panic!("cannot generate the workload: {why}"),
        };
        assert!(
            totals.commands > 0,
            "no command was applied in {runs}, so nothing was tested; run more seeds, and check \
             `Machine::needs`"
        );
        let mut summary = format!("{runs} passed, with {} commands", totals.commands);
        if F::VERSION > 1 {
            summary += &format!("; {} reached version {}", totals.upgrades, F::VERSION);
        }
        if totals.inconclusive > 0 {
            summary += &format!("; {} ended early at the limit on events", totals.inconclusive);
        }
        if totals.rejected_snapshots > 0 {
            let count = totals.rejected_snapshots;
            summary += &format!(
                "; {count} ended early because old code rejected a snapshot, which \
                 `Machine::to_older` would avoid"
            );
        }
        println!("{summary}");
    }

    /// Repeats a failure that [`Simulation::check`] has saved. The file contains the commands and
    /// queries, so it remains a regression test when the generators change.
    ///
    /// # Panics
    /// Panics with an explanation if the failure still occurs, or if the file cannot be used.
    #[track_caller]
    pub fn replay(&self, file: impl AsRef<Path>) {
        let file = file.as_ref();
        let saved = Saved::read::<M>(file).and_then(|saved| {
            let is_usable = self.is_upgrade || !saved.has_old_code();
            is_usable
                .then_some(saved)
                .ok_or("it tests an upgrade; call `upgrade_from` first".into())
        });
        match saved.and_then(|saved| self.runner().replay(saved)) {
            Ok(None) => {}
            Ok(Some(Report { headline, text, .. })) => {
                panic!("{headline}\n\n{}", lines::wrapped(text.trim_end(), lines::WIDTH));
            }
            Err(why) => panic!("cannot replay {}: {why}", file.display()),
        }
    }

    fn runner(&self) -> Runner {
        let (new, old) = (self.new.clone(), self.old.clone());
        let erased: Arc<dyn Factory> = Arc::new(old.clone());
        let versions =
            Versions { new: Arc::new(new.clone()), old: self.is_upgrade.then_some(erased) };
        let format = guard::catch(|| versions.new.create().capture(Old::VERSION));
        let rollout = Rollout {
            has_old_code: self.is_upgrade,
            can_roll_back: matches!(format, Ok(Ok((version, _))) if version <= Old::VERSION),
            raises_version: F::VERSION > 1,
        };
        let execute = Arc::new(move |schedule: &_, workload, options: &_| {
            let application = UserApplication::new(new.clone(), old.clone(), workload);
            let run = || runtime::run(&application, schedule, options, RuleSet::default());
            (guard::catch(run), application.into_log())
        });
        Runner { versions, execute, rollout }
    }
}

/// Saves a failure, and returns the message that reports it.
fn save<M>(seed: u64, Report { headline, text, saved }: Report) -> String {
    // Tests that run concurrently must not overwrite each other's files.
    let mut digest = Digest::new();
    digest.bytes(text.as_bytes());
    let name = type_name::<M>().split('<').next().and_then(|path| path.rsplit(':').next());
    let name = format!("raft-sim-{}-{:08x}.json", name.unwrap_or_default(), digest.value() as u32);
    let path = std::env::temp_dir().join(name);
    let next_step = match saved.write(&path) {
        Ok(()) => {
            format!("To repeat this failure, replace `.check(..)` with\n    .replay({path:?})")
        }
        Err(why) => format!("The failure could not be saved: {why}"),
    };
    format!("{headline} (seed {seed})\n\n{}\n{next_step}", lines::wrapped(&text, lines::WIDTH))
}

impl<M, F, Old> fmt::Debug for Simulation<M, F, Old> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation").field("machine", &type_name::<M>()).finish_non_exhaustive()
    }
}
