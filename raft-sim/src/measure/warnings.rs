//! Finds the circumstances in which correct figures describe another experiment than the intended
//! one.

use super::{
    Measurement, Run,
    metric::Window,
    setup::{Placement, Setup},
};
use crate::units::time;

/// A property of a run that deserves a warning.
struct Caveat {
    applies: fn(&Run) -> bool,
    /// The end of a sentence that starts with "in 3 of 20 runs".
    text: &'static str,
}

const CAVEATS: [Caveat; 4] = [
    Caveat {
        applies: |run| run.ends_early && !run.has_failed(),
        text: "the script ended before the window, so there are no samples; lower --warmup",
    },
    Caveat {
        applies: |run| run.faults_missed > 0,
        text: "a fault could not be applied, for example because there was no leader; see runs.csv",
    },
    Caveat {
        applies: |run| run.starts_without_leader,
        text: "the first leader was not elected before the window, so the figures include the \
               start of the cluster; raise --warmup",
    },
    Caveat {
        applies: |run| run.lacks_operations,
        text: "a client had no operations left before the end of the window, and counts as \
               available from then on; raise work.ops",
    },
];

impl Measurement {
    /// Returns the warnings about a point that was measured in `window`.
    pub(crate) fn warnings(&self, point: usize, window: Window) -> Vec<String> {
        let setup = &self.sweep.points[point].setup;
        let runs = &self.runs[point];

        let mut warnings = Vec::new();
        warnings.extend(self.unused_regions(setup, Setup::node_placement, "nodes", "voters"));
        warnings.extend(self.unused_regions(
            setup,
            Setup::client_placement,
            "clients",
            "work.clients",
        ));

        if let Some(late) = setup.fault_times().filter(|at| *at >= window.end).min() {
            warnings.push(format!(
                "the fault at {} is not measured, because the window ends at {}; raise --duration",
                time(late),
                time(window.end)
            ));
        }

        for Caveat { applies, text } in CAVEATS {
            let count = runs.iter().filter(|run| applies(run)).count();
            if count > 0 {
                warnings.push(format!("in {count} of {} runs {text}", runs.len()));
            }
        }
        warnings
    }

    /// Warns if no point uses the last region that `setup` lists for one `kind` of host. A single
    /// point may leave regions unused, for example in a sweep of `voters`. `parameter` sets the
    /// number of these hosts.
    fn unused_regions(
        &self,
        setup: &Setup,
        placement_of: fn(&Setup) -> Placement<'_>,
        kind: &str,
        parameter: &str,
    ) -> Option<String> {
        let Placement { regions, hosts } = placement_of(setup);
        let mut placements = self.sweep.points.iter().map(|point| placement_of(&point.setup));
        if placements.any(|other| other.regions == regions && other.hosts >= regions.len()) {
            return None;
        }

        Some(format!(
            "regions.{kind} places {} {kind}, but only the first {hosts} exist; raise {parameter}",
            regions.len()
        ))
    }
}
