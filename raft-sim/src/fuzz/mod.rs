//! Campaigns: many seeds, one answer.
//!
//! A campaign is a function of its seed range: threads, order and machine change
//! how long it takes and nothing else. It stops early only when told to, and what it then says is
//! true of the seeds it names.
//!
//! | file | job |
//! | --- | --- |
//! | `recipe`, `setting` | seed to schedule, with the caller's wishes; single fields set by hand |
//! | `trial` | one seed, run and compared |
//! | `guard` | a panic ends a run, not the campaign |
//! | `pool` | threads over numbered work, results in order; over runs, which may never end |
//! | `pool/watched` | one run that may never end |
//! | `fingerprint`, `finding` | which failures are the same; what is kept of them |
//! | `discover`, `place` | what happens with a new one; a folder of its own |
//! | `known` | findings that wait for their mending |
//! | `rates` | with which axes and knobs a finding comes |
//! | `shrink`, `smaller` | the smallest schedule that fails for the same reason; that of a finding |
//! | `branch` | from where on a run was doomed |
//! | `divergence` | where two runs of one schedule parted |
//! | `gate` | campaigns that showed too little |
//! | `summary` | sums over runs |
//! | `percentile`, `seeds` | exact distributions; sets of seeds |
//! | `shard` | one part of a campaign of several |
//! | `corpus` | schedules that reached something new |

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
pub mod guard;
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
pub mod seeds;
mod setting;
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
pub(crate) use pool::watched;
use pool::{RunStatus, StopReason};
use recipe::Recipe;
use trial::{Ended, Failure, Trial};

use crate::{error::CliError, exit::Exit, fuzz::summary::Summary, outcome::RunOptions};

/// Divergences that are kept with their place; the rest is counted.
pub(crate) const DIVERGENCES_MAX: usize = 10;

/// What a campaign is asked to do.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// Seeds to schedules.
    pub recipe: Recipe,
    /// First seed.
    pub first: u64,
    /// How many; `None`: until told to stop.
    pub count: Option<u64>,
    /// Threads.
    pub jobs: usize,
    /// Oracles and the like.
    pub options: RunOptions,
    /// Stop after this many findings.
    pub max_findings: u64,
    /// Run some seeds and all failures twice.
    pub check_determinism: bool,
    /// Judge vacuity.
    pub gate: bool,
    /// Folder of `findings/`.
    pub findings_folder: PathBuf,
}

/// Who watches a campaign: told everything on one thread, in seed order.
pub trait Watch {
    /// Whether to stop before the next seed is counted. Asked after each.
    fn stop(&mut self) -> Option<Stop>;
    /// A new finding. It is told before it is written, since that may fail.
    fn found(&mut self, finding: &Finding);
    /// A new finding is on disk; `story` says how it came about, and how far it was shrunk.
    fn written(&mut self, _finding: &Finding, _story: &str) {}
    /// Files of the finding just told could not be written. The campaign goes on, and `again` are the
    /// arguments that show it without them.
    fn unwritten(&mut self, _finding: &Finding, _why: &CliError, _again: &str) {}
    /// Two runs of one seed differed.
    fn diverged(&mut self, seed: u64, divergence: &Divergence);
    /// Another run was counted.
    ///
    /// # Errors
    /// When a partial report cannot be written; the campaign ends with it.
    fn counted(&mut self, result: &CampaignResult) -> Result<(), CliError>;
}

/// Why a campaign stopped before its last seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The time asked for is over.
    Time,
    /// As many findings as wanted.
    Findings,
    /// A signal; the exit code it asks for.
    Signal(Exit),
}

/// What a campaign did so far, or in the end.
#[derive(Clone, Debug)]
pub struct CampaignResult {
    /// Sums.
    pub summary: Summary,
    /// Different failures.
    pub findings: Findings,
    /// Seeds whose two runs differed, with the place, the first few.
    pub divergences: Vec<(u64, Divergence)>,
    /// Findings whose schedule alone did not fail in the same way.
    pub unconfirmed: u64,
    /// What it lacks; judged at the end.
    pub vacuous: Vec<Vacuous>,
    /// Why it stopped early.
    pub stopped: Option<Stop>,
    /// All runs that were asked for were made; with a time and no number, until that was over.
    pub complete: bool,
}

/// What a campaign may be asked besides.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Besides<'a> {
    /// What is counted and is no finding.
    pub known: Known,
    /// Events that may be run to make the schedule of a finding smaller. The one as drawn stays beside
    /// it as `drawn.json`.
    pub shrink_events: u64,
    /// Seeds of the whole campaign before the first of this part.
    pub skipped: u64,
    /// Replayed first, and then given what reaches something new.
    pub corpus: Option<&'a mut Corpus>,
}

impl CampaignResult {
    /// Checks whether the finished campaign reached enough.
    pub(crate) fn apply_gate(&mut self) {
        self.vacuous = gate::judge(&self.summary);
        let mut gaps = gate::gaps(&self.summary);
        gaps.retain(|gap| gap.point.mark().is_none());
        self.findings.set_gaps(gaps);
    }

    /// Returns one sentence for each reason why the campaign is vacuous.
    pub(crate) fn shortfalls(&self) -> impl Iterator<Item = String> + '_ {
        let gaps = self.findings.gaps().iter().map(ToString::to_string);
        self.vacuous.iter().map(ToString::to_string).chain(gaps)
    }

    fn new(findings: Findings) -> Self {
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

    /// The exit code.
    #[must_use]
    pub fn exit(&self) -> Exit {
        let sums = &self.summary;
        let mut exit = Exit::Clean;
        let mut also = |condition: bool, code: Exit| {
            if condition {
                exit = exit.worse(code);
            }
        };
        also(sums.failed > self.findings.muted_runs(), Exit::Violation);
        // One that only a corpus showed failed no seed.
        also(!self.findings.list().is_empty(), Exit::Violation);
        also(sums.inconclusive > 0, Exit::Inconclusive);
        also(sums.internal > 0, Exit::Internal);
        // A schedule that does not reproduce its run, though two runs of it agree, is our fault.
        also(self.unconfirmed > 0 && sums.diverged == 0, Exit::Internal);
        also(sums.diverged > 0, Exit::Nondeterminism);
        also(self.shortfalls().next().is_some(), Exit::Vacuous);
        if let Some(Stop::Signal(signal)) = self.stopped {
            also(true, signal);
        }
        exit
    }
}

/// Runs a campaign.
///
/// # Errors
/// When a finding or a partial report cannot be written.
pub fn run(campaign: &Campaign, watch: &mut dyn Watch) -> Result<CampaignResult, CliError> {
    run_besides(Known::default(), campaign, watch)
}

/// As [`run`]; what is `known` is counted and is no finding.
///
/// # Errors
/// As [`run`].
pub fn run_besides(
    known: Known,
    campaign: &Campaign,
    watch: &mut dyn Watch,
) -> Result<CampaignResult, CliError> {
    run_and_shrink(0, known, campaign, watch)
}

/// As [`run_besides`]; the schedule of each finding is made smaller, for which `shrink_events` events
/// may be run. The one as drawn stays beside it as `drawn.json`.
///
/// # Errors
/// As [`run`].
pub fn run_and_shrink(
    shrink_events: u64,
    known: Known,
    campaign: &Campaign,
    watch: &mut dyn Watch,
) -> Result<CampaignResult, CliError> {
    run_with(Besides { known, shrink_events, ..Besides::default() }, campaign, watch)
}

/// As [`run`], with all that may be asked besides.
///
/// # Errors
/// As [`run`].
pub fn run_with(
    besides: Besides<'_>,
    campaign: &Campaign,
    watch: &mut dyn Watch,
) -> Result<CampaignResult, CliError> {
    let Besides { known, shrink_events, skipped, corpus } = besides;
    let findings = Findings::besides(known).without_rules(campaign.recipe.system.disabled_rules());
    let mut runner =
        Runner { campaign, shrink_events, corpus, result: CampaignResult::new(findings), watch };
    // Nothing runs if the signal came first or the range is empty.
    runner.result.stopped = runner.watch.stop();
    runner.replay()?;
    if runner.result.stopped.is_none() {
        runner.run(skipped)?;
    }
    let mut result = runner.result;
    let done = campaign.count.map(|count| result.summary.runs >= count);
    result.complete = done.unwrap_or(result.stopped == Some(Stop::Time));
    if done == Some(true) && matches!(result.stopped, Some(Stop::Time | Stop::Findings)) {
        // The last run came first.
        result.stopped = None;
    }
    if campaign.gate && !matches!(result.stopped, Some(Stop::Signal(_))) {
        result.apply_gate();
    }
    Ok(result)
}

/// A campaign under way.
struct Runner<'a> {
    campaign: &'a Campaign,
    shrink_events: u64,
    corpus: Option<&'a mut Corpus>,
    result: CampaignResult,
    watch: &'a mut dyn Watch,
}

/// A seed's run, and what its plan had.
type Run = (Trial, Vec<String>);

impl Runner<'_> {
    /// Runs the schedules of the corpus.
    fn replay(&mut self) -> Result<(), CliError> {
        let Some(corpus) = self.corpus.take() else { return Ok(()) };
        let (mut error, mut hung) = (None, false);
        if self.result.stopped.is_none() {
            corpus.replay(self.campaign, &mut |failed| {
                if let Some((file, failure)) = failed {
                    let again = format!("replay {}", finding::quoted(&file.to_string_lossy()));
                    error =
                        error.take().or(self.record_failure(failure, &Source::Corpus(again)).err());
                    hung |= failure.cause.hangs();
                }
                self.next_step(error.is_some())
            });
        }
        self.corpus = Some(corpus);
        self.stop_if_hung(hung);
        error.map_or(Ok(()), Err)
    }

    /// Runs the seeds.
    fn run(&mut self, skipped: u64) -> Result<(), CliError> {
        let campaign = self.campaign;
        let (recipe, options) = (campaign.recipe.clone(), campaign.options.clone());
        let (first, twice) = (campaign.first, campaign.check_determinism);
        let work = move |number: u64| -> Run {
            let seed = first.saturating_add(number);
            let recheck = twice && trial::is_rechecked(number.saturating_add(skipped), seed);
            (trial::run(&recipe, &options, seed, recheck, twice), traits(&recipe, seed))
        };
        let (mut error, mut hung) = (None, false);
        let mut see = |status: RunStatus<Run>| {
            let (trial, traits) = match status {
                RunStatus::Done(_, run) => run,
                RunStatus::Hung(number, crash) => {
                    hung = true;
                    let seed = first.saturating_add(number);
                    (trial::hung(&campaign.recipe, seed, crash), traits(&campaign.recipe, seed))
                }
                RunStatus::Pending => return self.next_step(false),
            };
            error = error.take().or(self.record_trial(&trial, &traits).err());
            self.next_step(error.is_some())
        };
        pool::in_order_watched(campaign.jobs, campaign.count, Arc::new(work), &mut see);
        self.stop_if_hung(hung);
        error.map_or(Ok(()), Err)
    }

    /// A campaign ends where a run hangs: see [`pool::in_order_watched`].
    fn stop_if_hung(&mut self, hung: bool) {
        if hung {
            self.result.stopped.get_or_insert(Stop::Findings);
        }
    }

    /// Whether to go on.
    fn next_step(&mut self, over: bool) -> ControlFlow<StopReason> {
        let enough = self.result.findings.groups().len() as u64 >= self.campaign.max_findings;
        let stopped = if enough { Some(Stop::Findings) } else { self.watch.stop() };
        self.result.stopped = self.result.stopped.or(stopped);
        match self.result.stopped {
            _ if over => ControlFlow::Break(StopReason::Enough),
            Some(Stop::Findings) => ControlFlow::Break(StopReason::Enough),
            Some(Stop::Time | Stop::Signal(_)) => ControlFlow::Break(StopReason::Interrupted),
            None => ControlFlow::Continue(()),
        }
    }

    /// Counts a run.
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

    /// Counts a failure, and takes it in if it is the first of its kind.
    fn record_failure(&mut self, failure: &Failure, source: &Source<'_>) -> Result<(), CliError> {
        let print = failure.fingerprint;
        let known = match source {
            Source::Seed(trial) => self.result.findings.count(print, trial.seed),
            Source::Corpus(_) => self.result.findings.knows(print),
        };
        if known {
            return Ok(());
        }
        discover(self.campaign, self.shrink_events, &mut self.result, failure, source, self.watch)
    }
}

/// What the plan of `seed` has.
fn traits(recipe: &Recipe, seed: u64) -> Vec<String> {
    recipe.plan(seed).map(|plan| rates::traits(&plan)).unwrap_or_default()
}
