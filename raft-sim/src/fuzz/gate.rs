//! The coverage check that keeps a fuzz campaign from passing when it tested too little.
//!
//! A simulation in which nothing happens finds no bugs. To pass, a fuzz campaign must commit
//! commands, have few excused runs, and hit every coverage point that its faults make reachable.
//! Otherwise it is called *vacuous*.

use core::fmt;

use crate::{
    fuzz::summary::Summary,
    oracle::coverage::{GATE_RUNS, Gap, Point},
};

/// The number of runs below which coverage is not checked. A fuzz campaign with no runs at all is
/// still vacuous.
pub const RUNS_MIN: u64 = 200;
/// The maximum percentage of runs that may be excused.
const EXCUSED_PERCENT_MAX: u64 = 2;

/// A reason why a fuzz campaign tested too little to pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Vacuous {
    /// There were no runs.
    NothingRan,
    /// No run committed a command.
    NothingCommitted,
    /// Too many runs were excused from their liveness checks.
    Excused {
        /// The number of excused runs.
        excused: u64,
        /// The total number of runs.
        runs: u64,
    },
    /// A coverage point was reachable but hit in too few runs.
    Missed(Gap),
    /// No rule was checked in any run.
    NothingChecked,
}

impl fmt::Display for Vacuous {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NothingRan => f.write_str("nothing ran"),
            Self::NothingCommitted => f.write_str("no run committed a single command"),
            Self::Excused { excused, runs } => write!(
                f,
                "{excused} of {runs} runs were excused from a liveness check, but at most \
                 {EXCUSED_PERCENT_MAX}% may be"
            ),
            Self::Missed(gap) => gap.fmt(f),
            Self::NothingChecked => {
                f.write_str("no rule was checked; disable fewer with --without-oracle")
            }
        }
    }
}

/// Returns the reasons why the fuzz campaign tested too little, or an empty list if its coverage is
/// sufficient.
#[must_use]
pub fn judge(summary: &Summary) -> Vec<Vacuous> {
    if summary.runs == 0 {
        return vec![Vacuous::NothingRan];
    }

    let mut reasons = Vec::new();
    if summary.runs >= RUNS_MIN {
        if summary.commits == 0 {
            reasons.push(Vacuous::NothingCommitted);
        }
        if summary.excused * 100 > summary.runs * EXCUSED_PERCENT_MAX {
            reasons.push(Vacuous::Excused { excused: summary.excused, runs: summary.runs });
        }
        reasons.extend(gaps(summary).into_iter().map(Vacuous::Missed));
    }

    // A run that panics loses its counts.
    let has_counts = summary.runs > summary.failed + summary.internal;
    if has_counts && summary.checks.iter().all(|checks| *checks == 0) {
        reasons.push(Vacuous::NothingChecked);
    }
    reasons
}

/// Returns the coverage points that make the campaign vacuous.
#[must_use]
pub fn gaps(summary: &Summary) -> Vec<Gap> {
    // One run in a thousand cannot be required of fewer than a thousand runs.
    if summary.marks.runs < GATE_RUNS {
        return Vec::new();
    }
    summary.marks.gaps().into_iter().filter(|gap| gap.armed >= armed_min(gap.point)).collect()
}

/// Returns the number of runs that must have been able to reach `point` before it is required.
const fn armed_min(point: Point) -> u64 {
    match point {
        // In some profiles only one such run in a hundred hits these, so 200 often miss them by chance.
        Point::AckAboveHoleLost | Point::SnapshotResumed | Point::TransferCancelled => 2_000,
        _ => 200,
    }
}

#[cfg(test)]
mod tests {
    use super::{Vacuous, gaps, judge};
    use crate::{
        fuzz::summary::Summary,
        oracle::coverage::{POINTS, Point, Tally},
    };

    fn campaign(runs: u64) -> Summary {
        let marks = Tally { runs, armed: vec![runs; POINTS], hit: vec![runs; POINTS] };
        Summary { runs, commits: runs, checks: vec![runs], marks, ..Summary::new() }
    }

    #[test]
    fn full_coverage_passes_and_an_empty_campaign_fails() {
        assert_eq!(judge(&campaign(1_000)), []);
        assert_eq!(judge(&campaign(0)), [Vacuous::NothingRan]);
    }

    #[test]
    fn excuses_are_capped_at_two_in_a_hundred() {
        let excused = |excused| judge(&Summary { excused, ..campaign(1_000) });
        assert_eq!(excused(20), []);
        assert_eq!(excused(21), [Vacuous::Excused { excused: 21, runs: 1_000 }]);
        assert_eq!(judge(&Summary { excused: 199, ..campaign(199) }), [], "too few runs to check");
    }

    #[test]
    fn a_reachable_point_must_be_hit_once_in_a_thousand_runs() {
        let mut low = campaign(2_000);
        low.marks.hit[0] = 1;
        assert!(matches!(judge(&low)[..], [Vacuous::Missed(_)]));

        low.marks.hit[0] = 2;
        assert_eq!(judge(&low), []);

        low.marks.hit[0] = 0;
        low.marks.runs = 999;
        assert_eq!(judge(&low), [], "too few runs were counted");

        low.marks.runs = 2_000;
        low.marks.armed[0] = 199;
        assert_eq!(judge(&low), [], "too few runs could reach the point");
    }

    #[test]
    fn a_rare_point_is_required_once_chance_cannot_explain_its_absence() {
        for (runs, expected) in [(1_999, 0), (2_000, 1)] {
            let mut summary = campaign(runs);
            summary.marks.hit[Point::SnapshotResumed as usize] = 0;
            assert_eq!(gaps(&summary).len(), expected);
        }
    }

    #[test]
    fn a_campaign_without_commits_is_vacuous() {
        assert_eq!(judge(&Summary { commits: 0, ..campaign(200) }), [Vacuous::NothingCommitted]);
    }
}
