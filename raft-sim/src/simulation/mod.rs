//! Tests an application's state machine on the system `runtime`, without a model.
//!
//! | module | purpose |
//! | --- | --- |
//! | `value`, `wire`, `sorted`, `exchange` | encode and compare the application's values |
//! | `instance`, `in_memory`, `on_disk` | hide the type of the state machine |
//! | `input`, `random`, `case` | generate a run |
//! | `adapter`, `carried`, `release` | present the application to the system |
//! | `runner` | runs seeds and reports the first failure |
//! | `script`, `run`, `deadlines`, `commits` | run the cluster's log on state machines alone |
//! | `experiment`, `difference` | isolate and shrink a defect of the state machine |
//! | `explain`, `failure` | describe the defect and its cause |
//! | `saved` | the file that reproduces a failure |

mod adapter;
mod carried;
mod case;
mod commits;
mod deadlines;
mod difference;
mod exchange;
mod experiment;
mod explain;
mod failure;
mod in_memory;
mod input;
mod instance;
mod on_disk;
mod random;
mod release;
mod run;
mod runner;
mod saved;
mod script;
mod sorted;
mod value;
mod wire;

use std::{
    any::type_name, fmt, marker::PhantomData, ops::Range, panic::Location, path::Path, sync::Arc,
};

use proptest::strategy::Strategy;
use raft_core::rsm::Serde;
use raft_runtime::{DiskMachine, DiskResult, Format, Machine, OnDisk, Replicated};
use serde::{Serialize, de::DeserializeOwned};

pub use self::random::Random;
use self::{
    case::{Execute, Rollout},
    in_memory::InMemory,
    input::{FromClosure, FromReplies, FromStrategy, Generator},
    instance::{Code, Inspection, Versions},
    runner::{Report, Runner, SeedsOutcome},
    saved::Saved,
    value::Types,
    wire::Wire,
};
use crate::{
    digest::Digest,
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
/// name them. `docs/build/testing.md` has a tutorial.
#[must_use = "a simulation does nothing until you call `check`"]
pub struct Simulation<M, F = Serde<M>, Old = F> {
    new: Box<dyn Fn(Inspection<M>) -> Code>,
    inspection: Inspection<M>,
    /// The previous version, if an upgrade is tested.
    old: Option<Code>,
    execute: Execute,
    commands: Option<Box<dyn Generator>>,
    queries: Option<Box<dyn Generator>>,
    formats: PhantomData<fn() -> (F, Old)>,
}

impl<M: Replicated + Serialize + DeserializeOwned + Send> Simulation<M> {
    /// Prepares a simulation. Every start of a server calls `machine` for the initial state.
    pub fn new(machine: impl Fn() -> M + Send + Sync + 'static) -> Self {
        let kind = InMemory::with_serde(machine);
        Self::of(move |inspection| kind.code(inspection))
    }

    /// Starts every cluster with the previous version of the state machine, upgrades its nodes one
    /// by one, and raises the version. If the old code can read the new code's snapshots, some
    /// nodes are also rolled back.
    ///
    /// The old version may have its own types, which must have compatible encodings.
    pub fn upgrade_from<Old>(
        self,
        old: impl Fn() -> Old + Send + Sync + 'static,
    ) -> Simulation<M, Serde<M>, Serde<Old>>
    where
        Old: Replicated + Serialize + DeserializeOwned + Send,
    {
        self.with_old(InMemory::with_serde(old).code(Inspection::none()))
    }
}

impl<M: Replicated + Format + Send> Simulation<M, M> {
    /// Prepares a simulation of a state machine that implements [`Format`] itself.
    pub fn with_format(machine: impl Fn() -> M + Send + Sync + 'static) -> Self {
        let kind = InMemory::with_format(machine);
        Self::of(move |inspection| kind.code(inspection))
    }
}

impl<M: DiskMachine> Simulation<M, OnDisk<M>> {
    /// Prepares a simulation of a state machine on disk.
    ///
    /// `open` must create a database in the directory if that is empty, and otherwise open the one
    /// that is there. Every start of a simulated server gets a new temporary directory. Crashes of the
    /// database are tested in a replay of the cluster's log, which drops the state machine and calls
    /// `open` with the same directory.
    pub fn on_disk(open: impl Fn(&Path) -> DiskResult<M> + Send + Sync + 'static) -> Self {
        let open: on_disk::OpenDatabase<M> = Arc::new(open);
        Self::of(move |inspection| on_disk::code(Arc::clone(&open), inspection))
    }

    /// Like [`Simulation::upgrade_from`], for a state machine on disk. The new code must also be
    /// able to open a database that the old code has committed.
    pub fn upgrade_from_disk<Old: DiskMachine>(
        self,
        open_old: impl Fn(&Path) -> DiskResult<Old> + Send + Sync + 'static,
    ) -> Simulation<M, OnDisk<M>, OnDisk<Old>> {
        self.with_old(on_disk::code(Arc::new(open_old), Inspection::none()))
    }
}

impl<M, F: Machine + 'static> Simulation<M, F> {
    fn of(new: impl Fn(Inspection<M>) -> Code + 'static) -> Self {
        Self {
            new: Box::new(new),
            inspection: Inspection::none(),
            old: None,
            execute: case::without_upgrade::<F>(),
            commands: None,
            queries: None,
            formats: PhantomData,
        }
    }

    fn with_old<Old: Machine + 'static>(self, old: Code) -> Simulation<M, F, Old> {
        let Self { new, inspection, commands, queries, .. } = self;
        Simulation {
            new,
            inspection,
            old: Some(old),
            execute: case::with_upgrade::<F, Old>(),
            commands,
            queries,
            formats: PhantomData,
        }
    }

    /// Like [`Simulation::upgrade_from`], for an old version that implements [`Format`] itself.
    pub fn upgrade_from_format<Old: Replicated + Format + Send>(
        self,
        old: impl Fn() -> Old + Send + Sync + 'static,
    ) -> Simulation<M, F, Old> {
        self.with_old(InMemory::with_format(old).code(Inspection::none()))
    }
}

impl<M, F, Old> Simulation<M, F, Old>
where
    M: 'static,
    F: Format + Replicated + Send,
    Old: Format + Replicated + Send,
{
    /// Generates the commands with a proptest strategy, which also simplifies those of a failure.
    pub fn commands(mut self, strategy: impl Strategy<Value = F::Command> + 'static) -> Self {
        self.commands = Some(Box::new(FromStrategy { strategy, wire: Wire::newest::<F>() }));
        self
    }

    /// Generates the commands with a closure, whose result must depend only on its argument.
    pub fn commands_with(mut self, generate: impl Fn(&mut Random) -> F::Command + 'static) -> Self {
        self.commands =
            Some(Box::new(FromClosure { closure: generate, wire: Wire::newest::<F>() }));
        self
    }

    /// Generates each command when a client sends it, with a closure that also gets the replies that all
    /// clients have received so far, oldest first. It can therefore acknowledge a job that has been claimed.
    /// Its result must depend only on its arguments.
    pub fn commands_from_replies(
        mut self,
        generate: impl Fn(&mut Random, &[F::Reply]) -> F::Command + Send + Sync + 'static,
    ) -> Self {
        let (closure, wire) = (Arc::new(generate), Wire::newest::<F>());
        self.commands =
            Some(Box::new(FromReplies::<_, F::Reply> { closure, wire, replies: Vec::new() }));
        self
    }

    /// Generates the queries of reads and watches with a proptest strategy. By default, clients
    /// only write.
    pub fn queries(mut self, strategy: impl Strategy<Value = F::Query> + 'static) -> Self {
        self.queries = Some(Box::new(FromStrategy { strategy, wire: Wire::newest::<F>() }));
        self
    }

    /// Generates the queries with a closure, whose result must depend only on its argument.
    pub fn queries_with(mut self, generate: impl Fn(&mut Random) -> F::Query + 'static) -> Self {
        self.queries = Some(Box::new(FromClosure { closure: generate, wire: Wire::newest::<F>() }));
        self
    }

    /// Adds a condition that must hold after every command, tick and end of a session. It may also
    /// panic, for example in `assert_eq!`, whose message then appears in the explanation.
    #[track_caller]
    pub fn invariant(mut self, holds: impl Fn(&M) -> bool + Send + Sync + 'static) -> Self {
        let place = Location::caller();
        self.inspection.invariants.push(Arc::new(move |machine| {
            if holds(machine) {
                Ok(())
            } else {
                Err(format!("the invariant at {}:{} is false", place.file(), place.line()))
            }
        }));
        self
    }

    /// Lets explanations use the state's `Debug` output, which names a field that a snapshot omits.
    pub fn debug_state(mut self) -> Self
    where
        M: fmt::Debug,
    {
        self.inspection.debug = Some(Arc::new(|machine| format!("{machine:#?}")));
        self
    }

    /// Runs one cluster for each of `seeds`, on all processors. This takes at least a second,
    /// because one log is applied again later to reveal a clock.
    ///
    /// # Panics
    /// Panics with an explanation at the first seed that fails, and saves that failure in the
    /// temporary directory. Also panics if no commands were given, if no usable workload can be
    /// generated, or if no command was ever applied.
    #[track_caller]
    pub fn check(&self, seeds: Range<u64>) {
        let Some(commands) = self.commands.as_deref() else {
            panic!("the simulation has no commands; call `commands` or `commands_with` first");
        };

        let runs = words::count(seeds.end.saturating_sub(seeds.start), "run");
        let totals = match self.runner().check(seeds, commands, self.queries.as_deref()) {
            Ok(SeedsOutcome::Passed(totals)) => totals,
            Ok(SeedsOutcome::Failed { seed, report }) => panic!("{}", save::<M>(seed, *report)),
            Err(error) => panic!("cannot generate the workload: {error}"),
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
        let saved = Saved::read(file, &Types::of::<F>()).and_then(|saved| {
            if saved.has_old_code() && self.old.is_none() {
                return Err("it tests an upgrade; call `upgrade_from` first".into());
            }
            Ok(saved)
        });

        match saved.and_then(|saved| self.runner().replay(saved)) {
            Ok(None) => {}
            Ok(Some(Report { headline, text, .. })) => {
                panic!("{headline}\n\n{}", lines::wrapped(text.trim_end(), lines::WIDTH));
            }
            Err(error) => panic!("cannot replay {}: {error}", file.display()),
        }
    }

    fn runner(&self) -> Runner {
        let versions = Versions { new: (self.new)(self.inspection.clone()), old: self.old.clone() };
        let snapshot = versions.new.create().and_then(|mut machine| machine.capture(Old::VERSION));
        let rollout = Rollout {
            has_old_code: self.old.is_some(),
            can_roll_back: snapshot.is_ok_and(|snapshot| snapshot.version <= Old::VERSION),
            raises_version: F::VERSION > 1,
        };
        Runner { versions, execute: self.execute, rollout }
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
        Err(error) => format!("The failure could not be saved: {error}"),
    };
    format!("{headline} (seed {seed})\n\n{}\n{next_step}", lines::wrapped(&text, lines::WIDTH))
}

impl<M, F, Old> fmt::Debug for Simulation<M, F, Old> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation").field("machine", &type_name::<M>()).finish_non_exhaustive()
    }
}
