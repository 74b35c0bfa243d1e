//! Measures a system over many seeds while one or two parameters vary. `docs/simulate/measuring.md` defines
//! the parameters and the metrics.
//!
//! | module | purpose |
//! | --- | --- |
//! | `setup` | Turns parameters and a seed into a schedule. |
//! | `sweep` | Combines the values of the parameters, and rejects parameters without an effect. |
//! | `metric`, `samples` | Derive samples from the timeline of a run, and statistics from samples. |
//! | `warnings` | Finds reasons why the figures may not describe the intended experiment. |
//! | `tables`, `plot` | Write the results as text, CSV and SVG. |

pub(crate) mod metric;
pub(crate) mod plot;
mod samples;
pub(crate) mod setup;
pub(crate) mod sweep;
pub(crate) mod tables;
mod warnings;

use core::ops::{ControlFlow, Range};
use std::sync::Arc;

use metric::{Metric, Window};
use samples::Sample;
use sweep::Sweep;

use crate::{
    error::CliError,
    fuzz::{
        guard,
        pool::{self, RunStatus, StopReason},
    },
    outcome::Verdict,
    units::time,
    world::timeline::Timeline,
};

/// The maximum number of samples and runs that a measurement holds in memory.
const SAMPLES_MAX: usize = 20_000_000;

/// The result of one seed at one point of a sweep.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) seed: u64,
    pub(crate) verdict: Verdict,
    /// The number of scheduled faults that could not be applied.
    faults_missed: u64,
    /// Whether the warm-up ended before the first leader was elected.
    starts_without_leader: bool,
    /// Whether a client finished its generated operations before the end of the window.
    lacks_operations: bool,
    /// Whether the run ended before its window began.
    ends_early: bool,
    /// The samples of each requested metric.
    samples: Vec<Vec<Sample>>,
}

impl Run {
    const fn without_samples(seed: u64, verdict: Verdict) -> Self {
        Self {
            seed,
            verdict,
            faults_missed: 0,
            starts_without_leader: false,
            lacks_operations: false,
            ends_early: false,
            samples: Vec::new(),
        }
    }

    pub(crate) const fn has_failed(&self) -> bool {
        !matches!(self.verdict, Verdict::Clean | Verdict::Excused(_))
    }
}

/// A sweep with its results.
#[derive(Debug)]
pub(crate) struct Measurement {
    pub(crate) sweep: Arc<Sweep>,
    pub(crate) metrics: Vec<Metric>,
    /// The runs of each point, in the order of their seeds.
    pub(crate) runs: Vec<Vec<Run>>,
}

impl Measurement {
    /// Runs every point of `sweep` with every seed, and calls `progress` with the number of
    /// finished runs. A run that hangs ends the measurement.
    pub(crate) fn take(
        sweep: Sweep,
        metrics: Vec<Metric>,
        window: Window,
        seeds: Range<u64>,
        jobs: usize,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Self, CliError> {
        let sweep = Arc::new(sweep);
        let first_seed = seeds.start;
        let runs_per_point = seeds.end - seeds.start;
        let point_of = move |number: u64| (number / runs_per_point) as usize;
        let seed_of = move |number: u64| first_seed + number % runs_per_point;
        let work = {
            let sweep = Arc::clone(&sweep);
            let metrics = metrics.clone();
            move |number| run(&sweep, point_of(number), seed_of(number), &metrics, window)
        };

        let mut runs: Vec<Vec<Run>> = sweep.points.iter().map(|_| Vec::new()).collect();
        let mut held = 0;
        let total = runs_per_point.saturating_mul(runs.len() as u64);
        pool::in_order_watched(jobs, Some(total), Arc::new(work), &mut |status| {
            let has_hung = matches!(status, RunStatus::Hung(..));
            let (number, run) = match status {
                RunStatus::Pending => return ControlFlow::Continue(()),
                RunStatus::Done(number, run) => (number, run),
                RunStatus::Hung(number, crash) => {
                    let guard::Crash { message, node, event, at_ns: at, .. } = crash;
                    let verdict = Verdict::Panic { message, is_hang: true, node, event, at };
                    (number, Run::without_samples(seed_of(number), verdict))
                }
            };

            // Each list counts as one more sample, so that the limit also bounds runs without any.
            held += run.samples.iter().map(|samples| samples.len() + 1).sum::<usize>();
            runs[point_of(number)].push(run);
            progress(number + 1);
            if has_hung || held > SAMPLES_MAX {
                return ControlFlow::Break(StopReason::Enough);
            }
            ControlFlow::Continue(())
        });

        if held > SAMPLES_MAX {
            return Err(CliError::BadValue {
                what: "--runs".to_owned(),
                given: runs_per_point.to_string(),
                expected: format!(
                    "a measurement with at most {SAMPLES_MAX} samples; use fewer runs, a shorter \
                     --duration or fewer metrics"
                ),
            });
        }
        Ok(Self { sweep, metrics, runs })
    }

    /// Returns the samples of all runs of a point for the metric at this index.
    fn samples(&self, point: usize, metric: usize) -> samples::Samples {
        self.runs[point]
            .iter()
            .filter_map(|run| run.samples.get(metric))
            .flatten()
            .copied()
            .collect()
    }
}

fn run(sweep: &Sweep, point: usize, seed: u64, metrics: &[Metric], window: Window) -> Run {
    let setup = &sweep.points[point].setup;
    let schedule = setup.schedule(seed);
    let mut timeline = Timeline::new(window.start..window.end);
    let outcome =
        guard::guarded(|| setup.system.run_with(&schedule, &sweep.options, Some(&mut timeline)));

    let verdict = match outcome.verdict {
        Verdict::Clean | Verdict::Excused(_)
            if timeline.end < schedule.heal_at_ns && !schedule.has_script() =>
        {
            let end = time(timeline.end);
            Verdict::Inconclusive(format!(
                "the run used up its events after {end}; raise events_max"
            ))
        }
        verdict => verdict,
    };

    let first_leader =
        timeline.outages.first().and_then(|outage| outage.end).unwrap_or(timeline.end);
    Run {
        seed,
        verdict,
        faults_missed: outcome.stats.axes.iter().map(|axis| axis.refused).sum(),
        starts_without_leader: window.start > 0 && first_leader > window.start,
        lacks_operations: timeline.has_idle_client && setup.generates_operations(),
        ends_early: timeline.end <= timeline.window.start,
        samples: metrics.iter().map(|metric| metric.samples(&timeline, window)).collect(),
    }
}
