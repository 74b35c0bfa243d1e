//! Tests your own driver of `raft-core`: its loop, store, codec and state machine.
//!
//! Write the driver as an `async fn` over a small IO trait of your own, implement that trait for
//! [`Host`], and pass the function to [`DriverTest`]. The simulator runs several copies of it under
//! partitions, crashes, power losses, disk errors and membership changes. It checks Raft's rules, the
//! driver contract, and every reply to a client. `docs/embed/testing.md` is a tutorial.

use core::{fmt, marker::PhantomData, ops::Range};
use std::sync::{Mutex, PoisonError, mpsc};

use raft_sim_engine::embed::run;
#[doc(inline)]
pub use raft_sim_engine::embed::{Activity, File, Host, Model, Reply, Request};
#[doc(hidden)]
pub use raft_sim_engine::{embed::MainTask, fs};

use crate::{
    check::{self, Found},
    fuzz::{guard, shrink::Limits},
    oracle::{Defect, Rule, coverage::Point},
    outcome::{RunOptions, RunOutcome, RunStats, Verdict},
    schedule::{
        Schedule,
        axes::AxisFilter,
        plan::{AxisId, Plan},
        swarm::{self, ProfileId},
    },
    story::lines,
    system::{RunDriver, System, cut_short, panic_text},
    world::observe::place,
};

/// The limits for shrinking a failure, which take some seconds in an unoptimised build.
const SHRINKING: Limits = Limits { jobs: 1, events: 150_000 };

/// Executes a schedule on a driver, without the given activities.
type Execute = dyn Fn(&[Activity], &Schedule, &RunOptions) -> RunOutcome + Send + Sync;

/// A test of a driver. `docs/embed/testing.md` has an example.
pub struct DriverTest {
    name: &'static str,
    execute: Box<Execute>,
    excluded: Vec<Activity>,
    seeds: Range<u64>,
}

impl fmt::Debug for DriverTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, excluded, seeds, .. } = self;
        write!(f, "DriverTest({name:?}, without {excluded:?}, seeds {seeds:?})")
    }
}

impl DriverTest {
    /// Creates a test called `name`. The simulator calls `driver` at each start of a process, and the
    /// process exits when the future completes. `model` only names the type of the [`Model`].
    pub fn new<M: Model, F, E: fmt::Display>(
        name: &'static str,
        model: M,
        driver: impl Fn(Host) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), E>> + 'static,
    {
        drop(model);
        Self::executed_by(name, move |excluded, schedule, options| {
            let start = |host| -> MainTask<'_> {
                let main = driver(host);
                Box::pin(async move { main.await.map_err(|error| error.to_string()) })
            };
            run::<M>(&start, excluded, schedule, options)
        })
    }

    fn executed_by(
        name: &'static str,
        execute: impl Fn(&[Activity], &Schedule, &RunOptions) -> RunOutcome + Send + Sync + 'static,
    ) -> Self {
        Self { name, execute: Box::new(execute), excluded: Vec::new(), seeds: 0..300 }
    }

    /// Leaves out an `activity` that the driver does not support.
    #[must_use]
    pub fn without(mut self, activity: Activity) -> Self {
        self.excluded.push(activity);
        self
    }

    /// Sets the seeds, each of which is one run. The default is `0..300`.
    #[must_use]
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        Self { seeds, ..self }
    }

    /// Returns the driver as a system for [`cli::main`](crate::cli::main), which has the commands
    /// `fuzz`, `shrink`, `explain` and `replay`, and for [`check::replay`].
    #[must_use]
    pub fn system(self) -> System {
        // A system is `Copy`, and a run that hangs keeps using it.
        System::driven_by(self.name, Box::leak(Box::new(self)))
    }

    /// Runs the seeds on all processors, and prints what they have exercised.
    ///
    /// # Errors
    /// Returns the first failure, shrunk and explained. It is also a failure if the runs have not
    /// exercised an [`Activity`] that is not excluded.
    pub fn run(self) -> Result<(), Failure> {
        self.run_adjusted(&[], |_| (), true)
    }

    /// Unless the driver `uses_only_host`, its runs may differ, and disk errors may never reach it.
    fn run_adjusted(
        self,
        ignored: &[Rule],
        adjust: fn(&mut Plan),
        uses_only_host: bool,
    ) -> Result<(), Failure> {
        let (seeds, mut excluded) = (self.seeds.clone(), self.excluded.clone());
        let system = self.system().without_rules(ignored);

        let left_out = Activity::ALL.into_iter().filter(|activity| !activity.remains(&excluded));
        let without = left_out.filter_map(Activity::axis).collect();
        let axes = AxisFilter { only: Vec::new(), without };
        let schedules = |seed| {
            let mut plan = ProfileId::Driver.plan(seed, &axes);
            adjust(&mut plan);
            vec![swarm::schedule(plan, seed, system.name)]
        };

        let passed = Mutex::new(Vec::new());
        let on_pass = |stats: &RunStats| {
            passed.lock().unwrap_or_else(PoisonError::into_inner).push(stats.clone());
        };
        if let Some(found) =
            check::search(&system, seeds, schedules, SHRINKING, uses_only_host, &on_pass)
        {
            return Err(Failure::of(&system, &found));
        }

        let exercised = Exercised(passed.into_inner().unwrap_or_else(PoisonError::into_inner));
        println!("{}: {exercised}", system.name);
        if !uses_only_host {
            excluded.push(Activity::DiskErrors);
        }
        exercised.check(&excluded)
    }
}

impl RunDriver for DriverTest {
    fn run(&self, schedule: &Schedule, options: &RunOptions) -> RunOutcome {
        (self.execute)(&self.excluded, schedule, options)
    }
}

/// A test of a driver that borrows from its caller, and therefore runs on the caller's thread. The
/// conformance kit uses this.
#[doc(hidden)]
pub struct BorrowedTest<'a, M> {
    pub name: &'static str,
    pub model: PhantomData<M>,
    pub driver: &'a dyn Fn(Host) -> MainTask<'a>,
    /// Called before each run.
    pub reset: &'a dyn Fn(),
    pub excluded: &'a [Activity],
    pub ignored: &'a [Rule],
}

impl<M: Model> BorrowedTest<'_, M> {
    /// Like [`DriverTest::run`], with each plan changed by `adjust`. The driver may use real files
    /// and random numbers of its own.
    pub fn run(&self, seeds: Range<u64>, adjust: fn(&mut Plan)) -> Result<(), Failure> {
        // The search runs on other threads, and sends each schedule to this one. `None` ends it.
        let (sender, schedules) = mpsc::sync_channel(0);
        let remote = sender.clone();
        let execute = move |_: &[Activity], schedule: &Schedule, options: &RunOptions| {
            let (reply, outcome) = mpsc::sync_channel(1);
            drop(remote.send(Some((schedule.clone(), options.clone(), reply))));
            outcome.recv().unwrap_or_else(|_| crate::world::refused("the test has ended"))
        };
        let mut test = DriverTest::executed_by(self.name, execute).seeds(seeds);
        test.excluded = self.excluded.to_vec();

        let ignored = self.ignored;
        std::thread::scope(|scope| {
            let search = scope.spawn(move || {
                let result = guard::catch(|| test.run_adjusted(ignored, adjust, false));
                drop(sender.send(None));
                result.unwrap_or_else(|panic| Err(Failure::plain(format!("the simulator {panic}"))))
            });
            while let Ok(Some((schedule, options, reply))) = schedules.recv() {
                drop(reply.send(self.execute(&schedule, &options)));
            }
            search.join().unwrap_or_else(|panic| Err(Failure::plain(panic_text(&*panic))))
        })
    }

    fn execute(&self, schedule: &Schedule, options: &RunOptions) -> RunOutcome {
        (self.reset)();
        let start = |host| -> MainTask<'_> { (self.driver)(host) };
        let outcome = guard::catch(|| run::<M>(&start, self.excluded, schedule, options));
        outcome.unwrap_or_else(|panic| cut_short(&place(), format!("the driver {panic}"), false))
    }
}

/// The statistics of the runs that have passed.
struct Exercised(Vec<RunStats>);

impl Exercised {
    /// Returns each count with its description, and with the activity that needs it to be positive.
    fn counts(&self) -> [(u64, &'static str, Option<Activity>); 16] {
        let sum = |count: &dyn Fn(&RunStats) -> u64| self.0.iter().map(count).sum();
        let hits = |point| sum(&|stats| stats.hits(point));
        let faults = |axis: AxisId| sum(&|stats| stats.axes[axis as usize].injected);
        let reads = sum(&|stats| stats.checks[Rule::ReadFreshness as usize]);
        let power_losses = faults(AxisId::PowerLoss) + faults(AxisId::ClusterPowerLoss);

        [
            (sum(&|stats| stats.commits), "writes committed", None),
            (reads, "reads answered", Some(Activity::Reads)),
            (hits(Point::LocalRead), "inspections answered", Some(Activity::Inspections)),
            (sum(&|stats| stats.terms), "leaders elected", None),
            (hits(Point::DurableTailTruncated), "durable logs truncated", None),
            (hits(Point::EntriesRead), "reads of the log", None),
            (sum(&|stats| stats.snapshots), "snapshots installed", Some(Activity::Snapshots)),
            (sum(&|it| it.config_changes), "membership changes", Some(Activity::MembershipChanges)),
            (hits(Point::DiskReplaced), "wiped disks replaced", Some(Activity::WipedDisks)),
            (hits(Point::WriteFailed), "disk errors", Some(Activity::DiskErrors)),
            (sum(&|it| it.driver.damaged_frames), "damaged frames", Some(Activity::DamagedFrames)),
            (sum(&|it| it.driver.corrupt_files), "corrupt files", Some(Activity::CorruptFiles)),
            (sum(&|it| it.driver.backlogs), "backlogs", Some(Activity::Backlogs)),
            (faults(AxisId::Crash), "kills", None),
            (power_losses, "power losses", None),
            (faults(AxisId::Partition), "partitions", None),
        ]
    }

    fn check(&self, excluded: &[Activity]) -> Result<(), Failure> {
        if self.0.is_empty() {
            return Err(Failure::plain(
                "nothing was tested, because there are no seeds".to_owned(),
            ));
        }

        for (count, what, activity) in self.counts() {
            if let Some(activity) = activity.filter(|it| count == 0 && it.remains(excluded)) {
                return Err(Failure::plain(format!(
                    "too little was tested: {} runs had no {what}; run more seeds or, if the driver \
                     does not support that, add `.without(Activity::{activity:?})`",
                    self.0.len()
                )));
            }
        }
        Ok(())
    }
}

impl fmt::Display for Exercised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} runs broke no rule, and exercised:", self.0.len())?;
        self.counts().iter().try_for_each(|(count, what, _)| write!(f, "\n{count:>9} {what}"))
    }
}

/// The reason why a [`DriverTest`] has failed. `Display` and `Debug` print the whole report, so a test
/// can return this error.
#[derive(Clone, PartialEq, Eq)]
pub struct Failure {
    rule: Option<Rule>,
    defect: Option<Defect>,
    reason: String,
    /// The seed and the explanation, if a run has failed.
    details: String,
    /// The way to reproduce that run.
    next_step: String,
}

impl Failure {
    const fn plain(reason: String) -> Self {
        Self { rule: None, defect: None, reason, details: String::new(), next_step: String::new() }
    }

    fn of(system: &System, found: &Found) -> Self {
        let (rule, reason) = match &found.verdict {
            Some(Verdict::Violation(broken)) => (Some(broken.rule), broken.reason.clone()),
            Some(Verdict::Panic { message, .. }) => (None, format!("panic or hang: {message}")),
            Some(Verdict::Internal(why) | Verdict::Inconclusive(why)) => (None, why.clone()),
            _ => (None, NONDETERMINISM.to_owned()),
        };

        let Found { seed, text, .. } = found;
        let next_step = found.save(system).map_or_else(core::convert::identity, |path| {
            format!(
                "The schedule is in {}. To keep it as a test, call\n    \
                 raft_sim::check::replay(&test.system(), include_str!(\"schedule.json\"), &[]);",
                path.display()
            )
        });
        let name = system.name;
        let details = format!("{name} failed with seed {seed}: {}", text.trim_end());
        let defect = match &found.verdict {
            Some(Verdict::Violation(broken)) => broken.defect,
            _ => None,
        };
        Self { rule, defect, reason, details, next_step }
    }

    /// Returns the rule that the driver has broken. Returns `None` for a panic, a hang, a driver that
    /// is not deterministic, and a test that has exercised too little.
    #[must_use]
    pub const fn rule(&self) -> Option<Rule> {
        self.rule
    }

    /// Returns what was observed, without the explanation of the run.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn defect(&self) -> Option<Defect> {
        self.defect
    }

    #[doc(hidden)]
    #[must_use]
    pub fn details(&self) -> &str {
        &self.details
    }
}

const NONDETERMINISM: &str = "the driver is not deterministic, so its failures could not be replayed; \
     write `biased;` in each `select!`, do not iterate over a `HashMap` or `HashSet`, keep no state in \
     statics, and take the time and random numbers from the `Host`";

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(lines::wrapped(&self.reason, lines::WIDTH).trim_end())?;
        let mut parts = [&self.details, &self.next_step].into_iter().filter(|it| !it.is_empty());
        parts.try_for_each(|part| write!(f, "\n\n{part}"))
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl core::error::Error for Failure {}
