//! Fuzz campaigns, which run many seeds and group their failures into findings.
//!
//! The result of a campaign depends only on its seed range, not on the number of threads or on the
//! host. If a campaign is stopped early, its report covers exactly the seeds that it lists.
//!
//! | module | purpose |
//! | --- | --- |
//! | `recipe`, `setting` | Turn a seed and the user's options into a schedule. |
//! | `trial` | Runs one seed, and repeats it to check determinism. |
//! | `guard` | Catches a panic, so that it ends only one run. |
//! | `pool` | Runs seeds on worker threads, and detects runs that hang. |
//! | `fingerprint`, `finding` | Group failures that appear to have the same cause. |
//! | `discover`, `place` | Confirm a new finding and write its directory. |
//! | `known` | Mutes the findings listed in `known.toml`. |
//! | `rates` | Correlates a finding with kinds of fault and parameters. |
//! | `shrink`, `smaller` | Reduce a schedule while it still fails for the same reason. |
//! | `branch` | Finds the event after which a failure was unavoidable. |
//! | `divergence` | Finds the first difference between two runs of one schedule. |
//! | `gate` | Rejects a campaign with insufficient coverage. |
//! | `summary`, `percentile`, `seeds` | Accumulate statistics and sets of seeds. |
//! | `shard` | Splits a campaign into parts. |
//! | `corpus` | Keeps the schedules that reached new coverage. |

#[doc(hidden)]
pub mod branch;
pub mod corpus;
mod discover;
pub mod divergence;
pub mod finding;
pub mod fingerprint;
#[doc(hidden)]
pub mod gate;
#[doc(hidden)]
pub mod kin;
pub mod known;
#[doc(hidden)]
pub mod percentile;
mod place;
#[doc(hidden)]
pub mod pool;
#[doc(hidden)]
pub mod rates;
pub mod recipe;
pub(crate) mod scripted;
pub mod seeds;
pub(crate) mod setting;
pub mod shard;
pub mod shrink;
mod smaller;
pub mod summary;
#[doc(hidden)]
pub mod trial;

use std::{ops::ControlFlow, path::PathBuf, sync::Arc};

use corpus::Corpus;
use discover::{Source, discover};
use divergence::Divergence;
use finding::{Finding, Findings};
use gate::Vacuous;
use known::Known;
use pool::{RunStatus, StopReason};
pub(crate) use pool::{watched, window};
#[doc(hidden)]
pub use raft_sim_engine::guard;
use recipe::Recipe;
use serde::{Deserialize, Serialize};
use trial::{Ended, Failure, Trial};

use crate::{error::CliError, exit::Exit, fuzz::summary::Summary, outcome::RunOptions};

/// The maximum number of nondeterministic seeds recorded in detail. Further ones are only counted.
pub(crate) const DIVERGENCES_MAX: usize = 10;

/// The configuration of a fuzz campaign.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The system under test and the rules for generating schedules from seeds.
    pub recipe: Recipe,
    /// The first seed.
    pub first: u64,
    /// The number of consecutive seeds to run, or `None` to run until [`Watch::stop`] ends the fuzz
    /// campaign.
    pub count: Option<u64>,
    /// The number of worker threads.
    pub jobs: usize,
    /// The options for each run, such as the disabled rules.
    pub options: RunOptions,
    /// The number of findings with distinct causes after which the fuzz campaign stops.
    pub max_findings: u64,
    /// Whether to check determinism by comparing two runs of every failing seed and of a sample of
    /// the others.
    pub check_determinism: bool,
    /// Whether to check at the end that the runs had sufficient coverage.
    pub gate: bool,
    /// The directory in which each finding gets a subdirectory.
    pub findings_folder: PathBuf,
}

/// An observer of a fuzz campaign. All methods are called on one thread, in seed order.
pub trait Watch {
    /// Returns a reason to stop the fuzz campaign, or `None` to continue. Called after each run and
    /// periodically while waiting.
    fn stop(&mut self) -> Option<Stop>;
    /// Reports a new finding. Called before its files are written, because writing may fail.
    fn found(&mut self, finding: &Finding);
    /// Reports that a new finding has the same cause as the `earlier` one. Called in place of
    /// [`written`](Self::written), and of [`found`](Self::found) if that is known before shrinking.
    fn repeated(&mut self, _finding: &Finding, _earlier: &Finding) {}
    /// Reports the progress of shrinking a new finding. Called after each candidate.
    fn shrinking(&mut self, _so_far: &shrink::Shrunk) {}
    /// Reports that a new finding has been shrunk and its files have been written, if possible.
    /// `story` explains the failure and the result of shrinking.
    fn written(&mut self, _finding: &Finding, _story: &str) {}
    /// Reports that the files of the latest finding could not be written. `rerun_args` holds the
    /// arguments that reproduce it without them. The fuzz campaign continues.
    fn unwritten(&mut self, _finding: &Finding, _why: &CliError, _rerun_args: &str) {}
    /// Reports that two runs of `seed` differed. Called only for the first ten such seeds.
    fn diverged(&mut self, seed: u64, divergence: &Divergence);
    /// Reports that another run has been added to `result`.
    ///
    /// # Errors
    /// An error, such as a failure to write a partial report, aborts the fuzz campaign.
    fn counted(&mut self, result: &CampaignResult) -> Result<(), CliError>;
}

/// The reason why a fuzz campaign stopped before its last seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stop {
    /// The time limit expired.
    Time,
    /// The maximum number of findings was reached, or a run hung.
    Findings,
    /// SIGINT arrived.
    Sigint,
    /// SIGTERM arrived.
    Sigterm,
}

impl Stop {
    /// Returns the exit code of the signal that stopped the fuzz campaign, if one did.
    #[must_use]
    pub const fn signal(self) -> Option<Exit> {
        match self {
            Self::Time | Self::Findings => None,
            Self::Sigint => Some(Exit::Interrupted),
            Self::Sigterm => Some(Exit::Terminated),
        }
    }
}

/// The partial or final result of a fuzz campaign.
#[derive(Clone, Debug)]
pub struct CampaignResult {
    /// The statistics of all runs.
    pub summary: Summary,
    /// The distinct failures.
    pub findings: Findings,
    /// The first few seeds whose two runs differed, each with the location of the difference.
    pub divergences: Vec<(u64, Divergence)>,
    /// The number of findings, other than hangs, whose saved schedule did not reproduce the failure.
    pub unconfirmed: u64,
    /// The reasons why coverage was insufficient. This is filled in at the end.
    pub vacuous: Vec<Vacuous>,
    /// The reason why the fuzz campaign stopped early, if it did.
    pub stopped: Option<Stop>,
    /// Whether all requested runs finished. Without a run count, this means that the time limit was
    /// reached.
    pub complete: bool,
}

/// The optional settings of a fuzz campaign, for [`run_with`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Besides<'a> {
    /// The known findings, which are counted but not reported as new.
    pub known: Known,
    /// The event budget for shrinking each finding, or 0 to disable shrinking. The original
    /// schedule is kept as `drawn.json`.
    pub shrink_events: u64,
    /// For a shard, the number of seeds of the whole fuzz campaign that precede its first seed.
    pub skipped: u64,
    /// A corpus to replay first and then to extend with runs that reach new coverage.
    pub corpus: Option<&'a mut Corpus>,
}

impl CampaignResult {
    pub(crate) fn new(findings: Findings) -> Self {
        Self {
            summary: Summary::new(),
            findings,
            divergences: Vec::new(),
            unconfirmed: 0,
            vacuous: Vec::new(),
            stopped: None,
            complete: false,
        }
    }

    /// Returns the exit code for this result.
    #[must_use]
    pub fn exit(&self) -> Exit {
        let summary = &self.summary;
        let mut exit = Exit::Clean;
        let mut raise_if = |condition: bool, code: Exit| {
            if condition {
                exit = exit.worse(code);
            }
        };

        raise_if(summary.failed > self.findings.known().runs(), Exit::Violation);
        // A finding from the corpus is not counted as a failed seed.
        raise_if(!self.findings.list().is_empty(), Exit::Violation);
        raise_if(summary.inconclusive > 0, Exit::Inconclusive);
        raise_if(summary.internal > 0, Exit::Internal);
        // If the system is deterministic but a saved schedule does not reproduce its failure, the
        // simulator is at fault.
        raise_if(self.unconfirmed > 0 && summary.diverged == 0, Exit::Internal);
        raise_if(summary.diverged > 0, Exit::Nondeterminism);
        raise_if(!self.vacuous.is_empty(), Exit::Vacuous);

        if let Some(signal) = self.stopped.and_then(Stop::signal) {
            exit = exit.worse(signal);
        }
        exit
    }
}

/// Runs a fuzz campaign without shrinking, known findings or a corpus.
///
/// # Errors
/// Returns any error from [`Watch::counted`]. A failure to write a finding is passed to
/// [`Watch::unwritten`] instead.
pub fn run(campaign: &Campaign, watch: &mut dyn Watch) -> Result<CampaignResult, CliError> {
    run_with(Besides::default(), campaign, watch)
}

/// Runs a fuzz campaign like [`run`], with the optional settings in `besides`.
///
/// # Errors
/// Fails in the same cases as [`run`], and if the simulator itself fails on a schedule of the corpus.
pub fn run_with(
    besides: Besides<'_>,
    campaign: &Campaign,
    watch: &mut dyn Watch,
) -> Result<CampaignResult, CliError> {
    let Besides { known, shrink_events, skipped, corpus } = besides;
    let findings = Findings::besides(known);
    let mut runner =
        Runner { campaign, shrink_events, corpus, result: CampaignResult::new(findings), watch };

    // Run nothing if a signal has already arrived.
    runner.result.stopped = runner.watch.stop();
    runner.replay()?;
    if runner.result.stopped.is_none() {
        runner.run(skipped)?;
    }

    let mut result = runner.result;
    let done = campaign.count.map(|count| result.summary.runs >= count);
    result.complete = done.unwrap_or(matches!(result.stopped, None | Some(Stop::Time)));
    if done == Some(true) && matches!(result.stopped, Some(Stop::Time | Stop::Findings)) {
        // All runs finished, so the fuzz campaign did not stop early.
        result.stopped = None;
    }
    if campaign.gate && !matches!(result.stopped, Some(Stop::Sigint | Stop::Sigterm)) {
        result.vacuous = gate::judge(&result.summary);
    }
    Ok(result)
}

/// The state of a running fuzz campaign.
struct Runner<'a> {
    campaign: &'a Campaign,
    shrink_events: u64,
    corpus: Option<&'a mut Corpus>,
    result: CampaignResult,
    watch: &'a mut dyn Watch,
}

/// The result of one seed.
struct Run {
    trial: Trial,
    /// The names of the kinds of fault and notable settings that the run enabled.
    traits: Vec<String>,
}

impl Runner<'_> {
    /// Replays the corpus, if there is one.
    fn replay(&mut self) -> Result<(), CliError> {
        let Some(corpus) = self.corpus.take() else { return Ok(()) };

        let mut error = None;
        let mut hung = false;
        if self.result.stopped.is_none() {
            corpus.replay(self.campaign, &mut |failed| {
                if let Some((file, failure)) = failed {
                    let rerun_args = format!("replay {}", finding::quoted(&file.to_string_lossy()));
                    if let Err(why) = self.record_failure(failure, &Source::Corpus(rerun_args)) {
                        error.get_or_insert(why);
                    }
                    hung |= failure.cause.hangs();
                }
                self.next_step(error.as_ref())
            })?;
        }

        self.corpus = Some(corpus);
        self.stop_if_hung(hung);
        error.map_or(Ok(()), Err)
    }

    /// Runs the range of seeds.
    fn run(&mut self, skipped: u64) -> Result<(), CliError> {
        let campaign = self.campaign;
        let recipe = campaign.recipe.clone();
        let options = campaign.options.clone();
        let first = campaign.first;
        let check_determinism = campaign.check_determinism;
        let work = move |number: u64| -> Run {
            let seed = first.saturating_add(number);
            let recheck =
                check_determinism && trial::is_rechecked(number.saturating_add(skipped), seed);
            let trial = trial::run(&recipe, &options, seed, recheck, check_determinism);
            Run { trial, traits: traits(&recipe, seed) }
        };

        let mut error = None;
        let mut hung = false;
        let mut take = |status: RunStatus<Run>| {
            let Run { trial, traits } = match status {
                RunStatus::Done(_, run) => run,
                RunStatus::Hung(number, crash) => {
                    hung = true;
                    let seed = first.saturating_add(number);
                    let trial = trial::hung(&campaign.recipe, seed, crash);
                    Run { trial, traits: traits(&campaign.recipe, seed) }
                }
                RunStatus::Pending => return self.next_step(None),
            };
            if let Err(why) = self.record_trial(&trial, &traits) {
                error.get_or_insert(why);
            }
            self.next_step(error.as_ref())
        };
        // A range without an end stops where the seeds do.
        let count = campaign.count.unwrap_or(u64::MAX - first);
        pool::in_order_watched(campaign.jobs, Some(count), Arc::new(work), &mut take);

        self.stop_if_hung(hung);
        error.map_or(Ok(()), Err)
    }

    /// Marks the fuzz campaign as stopped if a run hung. [`pool::in_order_watched`] explains why it
    /// cannot continue.
    fn stop_if_hung(&mut self, hung: bool) {
        if hung {
            self.result.stopped.get_or_insert(Stop::Findings);
        }
    }

    /// Decides whether to continue. Any `error` forces a stop.
    fn next_step(&mut self, error: Option<&CliError>) -> ControlFlow<StopReason> {
        let enough = self.result.findings.groups().len() as u64 >= self.campaign.max_findings;
        let stopped = if enough { Some(Stop::Findings) } else { self.watch.stop() };
        self.result.stopped = self.result.stopped.or(stopped);

        match self.result.stopped {
            _ if error.is_some() => ControlFlow::Break(StopReason::Enough),
            Some(Stop::Findings) => ControlFlow::Break(StopReason::Enough),
            Some(Stop::Time | Stop::Sigint | Stop::Sigterm) => {
                ControlFlow::Break(StopReason::Interrupted)
            }
            None => ControlFlow::Continue(()),
        }
    }

    /// Adds one run to the result, and handles its failure or offers it to the corpus.
    fn record_trial(&mut self, trial: &Trial, traits: &[String]) -> Result<(), CliError> {
        let recipe = &self.campaign.recipe;
        let result = &mut self.result;
        result.summary.add(trial, &recipe.system);
        if let Some(divergence) = &trial.divergence
            && result.divergences.len() < DIVERGENCES_MAX
        {
            self.watch.diverged(trial.seed, divergence);
            result.divergences.push((trial.seed, (**divergence).clone()));
        }

        let failure = match &trial.ended {
            Ended::Failed(failure) => Some(failure),
            _ => None,
        };
        result.findings.rates_mut().add(traits, failure.map(|failure| failure.fingerprint));
        if let Some(failure) = failure {
            self.record_failure(failure, &Source::Seed(trial))?;
        } else if let (Some(corpus), Some(stats)) = (&mut self.corpus, &trial.stats) {
            corpus.offer(&stats.marks, &|| recipe.schedule(trial.seed).ok());
        }

        self.watch.counted(&self.result)
    }

    /// Counts a failure, and creates a finding if its fingerprint is new.
    fn record_failure(&mut self, failure: &Failure, source: &Source<'_>) -> Result<(), CliError> {
        let seed = match source {
            Source::Seed(trial) => Some(trial.seed),
            Source::Corpus(_) => None,
        };
        if self.result.findings.count(failure, seed) {
            return Ok(());
        }
        discover(self.campaign, self.shrink_events, &mut self.result, failure, source, self.watch)
    }
}

/// Returns the names of the kinds of fault and notable settings that the run of `seed` enables.
fn traits(recipe: &Recipe, seed: u64) -> Vec<String> {
    recipe.plan(seed).map(|plan| rates::traits(&plan)).unwrap_or_default()
}
