//! The coverage gate of a fuzz campaign, which finds the coverage points that were reachable but
//! hit too rarely.
//!
//! A point is *armed* in a run if the run's fault axes, cluster size and implementation make it
//! reachable. If too few of the armed runs hit the point, the campaign has not tested what it
//! claims to.

use core::fmt;

use super::{Asks, POINTS, Point};
use crate::{
    process::{Liberties, Promises},
    schedule::plan::AxisId,
};

/// The coverage totals of a fuzz campaign: for each point, the number of runs in which it was
/// reachable and in which it was hit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally {
    /// The number of runs that were counted.
    pub runs: u64,
    /// For each coverage point in [`Point::ALL`], the number of runs whose configuration made it
    /// reachable.
    pub armed: Vec<u64>,
    /// For each coverage point in [`Point::ALL`], the number of runs in which it was both reachable
    /// and hit.
    pub hit: Vec<u64>,
}

/// What the simulator runs for each node of a system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A bare node, which the simulator drives.
    Node,
    /// A user's driver. The simulator sees only the steps of its node.
    Driver,
    /// A server of `raft-runtime`, whose node records its steps.
    Server,
}

/// A coverage point that too few runs reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The coverage point.
    pub point: Point,
    /// The number of runs that could reach the point.
    pub armed: u64,
    /// The number of those runs that reached it.
    pub hit: u64,
}

impl Gap {
    const fn is_below_threshold(&self) -> bool {
        self.hit.saturating_mul(1_000) < self.armed.saturating_mul(self.point.per_thousand())
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { point, armed, hit } = self;
        let name = point.name();
        write!(
            f,
            "coverage point `{name}` was hit in {hit} of the {armed} runs that could reach it; at \
             least 1 in 1,000 is required"
        )
    }
}

/// The minimum number of runs from which a fuzz campaign must have no [`Gap`].
pub const GATE_RUNS: u64 = 1_000;

impl Default for Tally {
    fn default() -> Self {
        Self { runs: 0, armed: vec![0; POINTS], hit: vec![0; POINTS] }
    }
}

impl Tally {
    /// Adds one run to the coverage statistics. `has` returns whether a kind of fault was enabled,
    /// and `marks` are the hit counts of the coverage points.
    pub fn add(
        &mut self,
        has: impl Fn(AxisId) -> bool,
        voters: u32,
        declared: (Promises, Liberties),
        unit: Unit,
        marks: &[u64],
    ) {
        let (promises, liberties) = declared;
        let was_hit = |point: Point| marks.get(point as usize).is_some_and(|hits| *hits > 0);
        let has_groups = was_hit(Point::GroupOpened);

        self.runs += 1;

        for (at, point) in Point::ALL.iter().enumerate() {
            let needs = point.needs();
            let is_supported = match point.asks() {
                Asks::Nothing => true,
                Asks::PartialPartitionProgress => promises.partial_partition_progress,
                Asks::Bounded => promises.bounded,
                Asks::ReadsLogBack => promises.reads_log_back,
                Asks::CommitsAheadOfDisk => promises.commits_ahead_of_disk,
                Asks::Operable => promises.operable,
                Asks::Layer => unit == Unit::Driver && was_hit(Point::SessionOpened),
                Asks::LogBytes => was_hit(Point::LogLimitedByBytes),
                Asks::Chunks => was_hit(Point::SnapshotInChunks),
            };
            let is_armed = if point.is_of_runtime() {
                unit == Unit::Server
                    && point.runtime_axis().is_none_or(&has)
                    && (has_groups || !point.needs_named_groups())
            } else {
                is_supported
                    && !point.is_out_of_reach(liberties)
                    && (unit == Unit::Node
                        || point.shows_in_servers()
                        || point.asks() == Asks::Layer)
                    && voters >= point.voters_min()
                    && (needs.is_empty() || needs.iter().any(|axis| has(*axis)))
                    && point.needs_all().iter().all(|axis| has(*axis))
            };

            if is_armed {
                self.armed[at] += 1;
                if was_hit(*point) {
                    self.hit[at] += 1;
                }
            }
        }
    }

    /// Adds the totals of another part of the same fuzz campaign.
    pub fn merge(&mut self, other: &Self) {
        self.runs += other.runs;
        for (total, count) in self.armed.iter_mut().zip(&other.armed) {
            *total += count;
        }
        for (total, count) in self.hit.iter_mut().zip(&other.hit) {
            *total += count;
        }
    }

    /// Returns the coverage points that too few runs reached, whatever the number of runs.
    #[must_use]
    pub fn gaps(&self) -> Vec<Gap> {
        let counts = Point::ALL.iter().zip(&self.armed).zip(&self.hit);
        counts
            .map(|((&point, &armed), &hit)| Gap { point, armed, hit })
            .filter(Gap::is_below_threshold)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::testkit::ALL;
    use AxisId::{Crash, DiskReorder, Duplicate, Loss, Partition, PowerLoss};

    fn add(
        tally: &mut Tally,
        has: impl Fn(AxisId) -> bool,
        voters: u32,
        promises: Promises,
        marks: &[u64],
    ) {
        tally.add(has, voters, (promises, Liberties::default()), Unit::Node, marks);
    }

    #[test]
    fn reachable_points_that_were_never_hit_are_gaps() {
        let only = |on: AxisId| move |axis: AxisId| axis == on;
        let mut tally = Tally::default();
        let mut marks = [1; POINTS];
        marks[Point::DuplicateCrossedTerms as usize] = 0;

        for _ in 0..999 {
            add(&mut tally, only(Duplicate), 3, ALL, &marks);
        }
        assert_eq!(tally.gaps().len(), 1);

        let mut other = Tally::default();
        add(&mut other, only(Loss), 3, ALL, &[0; POINTS]);
        tally.merge(&other);
        assert_eq!(tally.runs, 1_000);

        let missing: Vec<_> =
            tally.gaps().iter().map(|gap| (gap.point, gap.armed, gap.hit)).collect();
        let lost_once = |mark: &Point| {
            let plain = mark.needs_all().is_empty() && mark.asks() != Asks::Layer;
            mark.needs().contains(&Loss) && plain
        };
        assert!(missing.contains(&(Point::DuplicateCrossedTerms, 999, 0)));
        assert!(missing.contains(&(Point::TwoLeaders, 1, 0)));
        assert!(!missing.iter().any(|(mark, ..)| *mark == Point::CasFailed), "999 of 1,000");
        assert_eq!(missing.len(), 1 + Point::ALL.iter().filter(|mark| lost_once(mark)).count());
    }

    #[test]
    fn a_point_needs_one_run_in_a_thousand() {
        let mut tally = Tally::default();
        let mut marks = [1; POINTS];
        add(&mut tally, |_| true, 3, ALL, &marks);
        marks[Point::VoteSplit as usize] = 0;
        for _ in 0..999 {
            add(&mut tally, |_| true, 3, ALL, &marks);
        }
        assert_eq!(tally.gaps(), []);

        add(&mut tally, |_| true, 3, ALL, &marks);
        assert_eq!(tally.gaps(), [Gap { point: Point::VoteSplit, armed: 1_001, hit: 1 }]);
    }

    #[test]
    fn unreachable_points_are_not_required() {
        let armed = |voters, promises, axes: &[AxisId], mark: Point| {
            let mut tally = Tally::default();
            add(&mut tally, |axis| axes.contains(&axis), voters, promises, &[0; POINTS]);
            tally.armed[mark as usize] == 1
        };
        let plain = Promises {
            partial_partition_progress: false,
            reads_log_back: false,
            commits_ahead_of_disk: false,
            ..ALL
        };

        assert!(armed(3, ALL, &[Partition], Point::PreVoteRefused));
        assert!(!armed(3, plain, &[Partition], Point::PreVoteRefused));
        assert!(!armed(1, ALL, &[Partition], Point::TwoLeaders));
        assert!(armed(1, ALL, &[Crash], Point::LeaderCrashed));
        assert!(!armed(3, plain, &[Crash], Point::EntriesRead));
        assert!(!armed(3, plain, &[AxisId::SlowNode], Point::CommitAheadOfDisk));
        assert!(armed(3, ALL, &[AxisId::SlowNode], Point::CommitAheadOfDisk));
        assert!(!armed(3, ALL, &[PowerLoss], Point::AckAboveHoleLost));
        assert!(armed(3, ALL, &[PowerLoss, DiskReorder], Point::AckAboveHoleLost));
    }

    #[test]
    fn points_that_a_declared_deviation_rules_out_are_not_required() {
        let armed = |liberties, mark: Point| {
            let mut tally = Tally::default();
            tally.add(|_| true, 3, (ALL, liberties), Unit::Node, &[0; POINTS]);
            tally.armed[mark as usize] == 1
        };
        let waits = Liberties { waits_for_disk: true, ..Liberties::default() };
        let hides = Liberties { hides_progress: true, ..Liberties::default() };
        let whole = Liberties { whole_appends: true, ..Liberties::default() };

        for (liberties, mark) in [
            (waits, Point::AcksOutOfOrder),
            (waits, Point::AckAboveHoleLost),
            (whole, Point::CommitBlockedByPriorTerm),
            (hides, Point::AppendRefused),
            (hides, Point::CommitBlockedByPriorTerm),
        ] {
            assert!(armed(Liberties::default(), mark) && !armed(liberties, mark), "{mark:?}");
        }
        assert!(
            armed(waits, Point::AppendRefused) && armed(waits, Point::CommitBlockedByPriorTerm)
        );
    }
}
