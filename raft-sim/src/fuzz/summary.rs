//! The aggregate statistics of a fuzz campaign, which do not depend on the order of the runs.
//!
//! A pass means little unless the runs did something. The summary therefore counts the injected
//! faults, commits, coverage points and checks, and reports show them with the verdict.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    fuzz::{
        percentile::Histogram,
        seeds::SeedSet,
        trial::{Ended, Trial},
    },
    oracle::{
        Rule,
        coverage::{Point, Tally},
    },
    outcome::{LinHow, RunStats},
    schedule::plan::AxisId,
    system::System,
};

/// The maximum number of distinct excuses listed. The alphabetically first are kept, and the rest
/// are only counted.
const EXCUSES_MAX: usize = 20;

/// The totals for one kind of fault, such as message loss, over all runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AxisSum {
    /// The number of runs in which this kind of fault was enabled.
    pub on: u64,
    /// The number of faults injected.
    pub injected: u64,
    /// The number of scheduled faults that could not be applied.
    pub refused: u64,
}

/// The number of runs by the way in which their linearizability check ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinSum {
    /// The runs in which the log order was verified as a linearization.
    pub witness: u64,
    /// The runs that were decided by a search.
    pub search: u64,
    /// The runs in which the search exhausted its budget.
    pub unknown: u64,
    /// The runs in which the check was not performed.
    pub skipped: u64,
}

/// Histograms of per-run statistics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PerRun {
    /// The number of committed client commands per run.
    pub commits: Histogram,
    /// The number of terms with an elected leader per run.
    pub terms: Histogram,
    /// The number of committed membership changes per run.
    pub config_changes: Histogram,
    /// The number of installed snapshots per run.
    pub snapshots: Histogram,
    /// The number of events per run.
    pub events: Histogram,
    /// The number of client operations invoked per run.
    pub ops: Histogram,
    /// The number of client operations with an unknown outcome per run.
    pub unknown_ops: Histogram,
    /// The percentage of each run's operations that had an unknown outcome, rounded up.
    pub unknown_percent: Histogram,
    /// The simulated duration of each run, in milliseconds.
    pub virtual_ms: Histogram,
}

impl PerRun {
    /// Returns each histogram with the name used in reports.
    #[must_use]
    pub const fn named(&self) -> [(&'static str, &Histogram); 9] {
        [
            ("commits", &self.commits),
            ("terms", &self.terms),
            ("config_changes", &self.config_changes),
            ("snapshots", &self.snapshots),
            ("events", &self.events),
            ("ops", &self.ops),
            ("unknown_ops", &self.unknown_ops),
            ("unknown_percent", &self.unknown_percent),
            ("virtual_ms", &self.virtual_ms),
        ]
    }

    /// Returns mutable references to the histograms, with the same names as [`PerRun::named`].
    pub const fn named_mut(&mut self) -> [(&'static str, &mut Histogram); 9] {
        [
            ("commits", &mut self.commits),
            ("terms", &mut self.terms),
            ("config_changes", &mut self.config_changes),
            ("snapshots", &mut self.snapshots),
            ("events", &mut self.events),
            ("ops", &mut self.ops),
            ("unknown_ops", &mut self.unknown_ops),
            ("unknown_percent", &mut self.unknown_percent),
            ("virtual_ms", &mut self.virtual_ms),
        ]
    }
}

/// The aggregate statistics of a fuzz campaign.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The total number of runs.
    pub runs: u64,
    /// The number of runs that violated an invariant, panicked or hung.
    pub failed: u64,
    /// The number of runs that were excused from a liveness goal.
    pub excused: u64,
    /// The reasons why runs were excused, with their counts.
    pub excuses: BTreeMap<String, u64>,
    /// The number of runs that reached no verdict, for example because they exhausted a budget.
    pub inconclusive: u64,
    /// The number of runs in which the simulator itself failed.
    pub internal: u64,
    /// The message of the first simulator failure, in seed order.
    pub first_internal: Option<String>,
    /// The seeds that have been run.
    pub seeds: SeedSet,
    /// The number of runs for each strategy of choosing faults, such as `calm` (none) or `swarm` (a
    /// random subset).
    pub strata: BTreeMap<String, u64>,
    /// The histograms of per-run statistics.
    pub per_run: PerRun,
    /// The total number of events.
    pub events: u64,
    /// The total number of committed client commands.
    pub commits: u64,
    /// The total simulated time, in nanoseconds.
    pub virtual_ns: u128,
    /// The totals for each kind of fault, in the order of [`AxisId::ALL`].
    pub axes: Vec<AxisSum>,
    /// The number of checks in each group of rules, in the order of [`Rule::GROUPS`].
    pub checks: Vec<u64>,
    /// For each coverage point, the number of runs that could reach it and that did.
    pub marks: Tally,
    /// The total number of hits of each coverage point, in the order of [`Point::ALL`].
    pub mark_hits: Vec<u64>,
    /// The results of the linearizability checks.
    pub lin: LinSum,
    /// The number of seeds that were run twice to check determinism.
    pub rechecked: u64,
    /// The number of seeds whose two runs differed.
    pub diverged: u64,
}

impl Summary {
    /// Returns whether faults were enabled or attempted, but none was injected.
    pub(crate) fn lacks_intended_faults(&self) -> bool {
        let has_intended = self.axes.iter().any(|sum| sum.on > 0 || sum.refused > 0);
        has_intended && self.axes.iter().all(|sum| sum.injected == 0)
    }

    /// Returns the kinds of fault that a report lists, with their counts.
    pub(crate) fn listed_axes(&self) -> impl Iterator<Item = (AxisId, &AxisSum)> {
        let all = AxisId::ALL.iter().copied().zip(&self.axes);
        all.filter(|(axis, sum)| axis.is_listed(**sum != AxisSum::default()))
    }

    /// Creates an empty summary.
    #[must_use]
    pub fn new() -> Self {
        Self {
            axes: vec![AxisSum::default(); AxisId::ALL.len()],
            checks: vec![0; Rule::GROUPS.len()],
            mark_hits: vec![0; Point::ALL.len()],
            ..Self::default()
        }
    }

    /// Adds the result of one run of `system`.
    pub fn add(&mut self, trial: &Trial, system: &System) {
        self.runs += 1;
        self.seeds.add(trial.seed);
        *self.strata.entry(trial.stratum.clone()).or_default() += 1;
        if trial.rechecked {
            self.rechecked += 1;
        }
        if trial.divergence.is_some() {
            self.diverged += 1;
        }

        match &trial.ended {
            Ended::Clean => {}
            Ended::Excused(why) => {
                self.excused += 1;
                self.excuse(why, 1);
            }
            Ended::Inconclusive(_) => self.inconclusive += 1,
            Ended::Failed(_) => self.failed += 1,
            Ended::Internal(why) => {
                self.internal += 1;
                self.first_internal.get_or_insert_with(|| why.clone());
            }
        }

        if let Some(stats) = &trial.stats {
            self.add_stats(stats, trial.voters, system);
        }
    }

    /// Counts an excuse. If there are too many, drops the alphabetically last, so that the list
    /// does not depend on the order of the runs.
    fn excuse(&mut self, why: &str, times: u64) {
        *self.excuses.entry(why.to_owned()).or_default() += times;
        if self.excuses.len() > EXCUSES_MAX {
            self.excuses.pop_last();
        }
    }

    /// Adds the summary of another shard of the same fuzz campaign. `other` must cover later seeds.
    pub fn join(&mut self, other: &Self) {
        self.runs += other.runs;
        self.failed += other.failed;
        self.excused += other.excused;
        other.excuses.iter().for_each(|(why, times)| self.excuse(why, *times));
        self.inconclusive += other.inconclusive;
        self.internal += other.internal;
        if self.first_internal.is_none() {
            self.first_internal.clone_from(&other.first_internal);
        }

        self.seeds.join(&other.seeds);
        for (name, runs) in &other.strata {
            *self.strata.entry(name.clone()).or_default() += runs;
        }
        let histograms = self.per_run.named_mut().into_iter().zip(other.per_run.named());
        for ((_, own), (_, theirs)) in histograms {
            own.join(theirs);
        }

        self.events += other.events;
        self.commits += other.commits;
        self.virtual_ns += other.virtual_ns;
        for (own, theirs) in self.axes.iter_mut().zip(&other.axes) {
            own.on += theirs.on;
            own.injected += theirs.injected;
            own.refused += theirs.refused;
        }

        let add = |own: &mut Vec<u64>, theirs: &[u64]| {
            own.iter_mut().zip(theirs).for_each(|(own, theirs)| *own += theirs);
        };
        add(&mut self.checks, &other.checks);
        add(&mut self.mark_hits, &other.mark_hits);
        self.marks.merge(&other.marks);

        self.lin.witness += other.lin.witness;
        self.lin.search += other.lin.search;
        self.lin.unknown += other.lin.unknown;
        self.lin.skipped += other.lin.skipped;
        self.rechecked += other.rechecked;
        self.diverged += other.diverged;
    }

    fn add_stats(&mut self, stats: &RunStats, voters: u32, system: &System) {
        self.events += stats.events;
        self.commits += stats.commits;
        self.virtual_ns += u128::from(stats.virtual_ns);

        let runs = &mut self.per_run;
        runs.commits.add(stats.commits);
        runs.terms.add(stats.terms);
        runs.config_changes.add(stats.config_changes);
        runs.snapshots.add(stats.snapshots);
        runs.events.add(stats.events);
        runs.ops.add(stats.ops);
        runs.unknown_ops.add(stats.unknown_ops);
        runs.unknown_percent.add((stats.unknown_ops * 100).div_ceil(stats.ops.max(1)));
        runs.virtual_ms.add(stats.virtual_ns / 1_000_000);

        for (sum, count) in self.axes.iter_mut().zip(&stats.axes) {
            if count.on {
                sum.on += 1;
            }
            sum.injected += count.injected;
            sum.refused += count.refused;
        }
        for (sum, count) in self.checks.iter_mut().zip(&stats.checks) {
            *sum += count;
        }
        for (sum, count) in self.mark_hits.iter_mut().zip(&stats.marks) {
            *sum += count;
        }

        let on = |axis: AxisId| stats.axes.get(axis as usize).is_some_and(|count| count.on);
        let declared = (system.promises, system.liberties);
        self.marks.add(on, voters, declared, system.unit(), &stats.marks);

        match stats.lin {
            LinHow::Skipped => self.lin.skipped += 1,
            LinHow::Witness => self.lin.witness += 1,
            LinHow::Search => self.lin.search += 1,
            LinHow::Unknown => self.lin.unknown += 1,
        }
    }
}
