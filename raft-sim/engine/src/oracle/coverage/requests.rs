//! Detects the coverage points of reads and operator requests.
//!
//! A read level or request counts as tested only if a node actually accepted it, not merely because
//! a schedule contained it.

use raft_core::{LogIndex, Role};

use super::{Coverage, Point};
use crate::{schedule::Operation, workload::reads::Level};

impl Coverage {
    /// Updates the coverage counts when a node in `role` reports that a read with consistency
    /// `level` may be served.
    pub(in crate::oracle) fn on_ready(
        &mut self,
        role: Role,
        level: Level,
        min_index: LogIndex,
        refused: bool,
    ) {
        match level {
            Level::Linearizable => self.hit_if(role == Role::Follower, Point::FollowerRead),
            Level::ThroughLog => self.hit(Point::ReadThroughLog),
            Level::Local => {
                self.hit(if refused { Point::StaleReadRefused } else { Point::LocalRead });
                self.hit_if(!refused && min_index > LogIndex::ZERO, Point::LocalReadNamedIndex);
            }
            Level::Lease => {}
        }
    }

    /// Records that a node definitely rejected a request for the reason `why`.
    pub(in crate::oracle) fn on_declined(&mut self, why: &str) {
        match why {
            "queue-full" => self.hit(Point::ProposalQueueFull),
            "apply-queue-full" => self.hit(Point::ApplyQueueFull),
            "read-queue-full" => self.hit(Point::ReadQueueFull),
            "deadline-passed" => self.hit(Point::DeadlinePassed),
            "election-lost" => self.hit(Point::KeptProposalRefused),
            _ => {}
        }
    }

    /// Records the operator request `operation`. `displaced` specifies whether it ended a
    /// leadership transfer that was in progress.
    pub(in crate::oracle) fn on_operated(
        &mut self,
        operation: &Operation,
        accepted: bool,
        displaced: bool,
    ) {
        if !accepted {
            return;
        }

        match operation {
            Operation::Transfer { .. } => self.hit_if(displaced, Point::TransferReplaced),
            Operation::CancelTransfer => self.hit_if(displaced, Point::TransferCancelled),
            Operation::Campaign { ahead } => self.hit_if(*ahead > 0, Point::CampaignNamedTerm),
            Operation::StepDown => self.hit(Point::SteppedDown),
            Operation::ForgetLeader => self.hit(Point::LeaderForgotten),
            Operation::Eligibility { priority, can_lead } => {
                self.hit_if(*priority == 0 || !can_lead, Point::MayNotCampaign);
            }
            Operation::Lease { .. } => self.hit(Point::LeaseSwitched),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hits(coverage: &Coverage, mark: Point) -> u64 {
        coverage.counts[mark as usize]
    }

    #[test]
    fn each_read_level_hits_its_coverage_point() {
        let mut coverage = Coverage::default();
        coverage.on_ready(Role::Leader, Level::Linearizable, LogIndex::ZERO, false);
        coverage.on_ready(Role::Leader, Level::Lease, LogIndex(3), false);
        assert!(coverage.counts.iter().all(|n| *n == 0), "nothing rare");

        coverage.on_ready(Role::Follower, Level::Linearizable, LogIndex::ZERO, false);
        coverage.on_ready(Role::Leader, Level::ThroughLog, LogIndex::ZERO, false);
        coverage.on_ready(Role::Follower, Level::Local, LogIndex::ZERO, false);
        coverage.on_ready(Role::Follower, Level::Local, LogIndex(2), true);
        for mark in [Point::FollowerRead, Point::ReadThroughLog, Point::LocalRead] {
            assert_eq!(hits(&coverage, mark), 1, "{}", mark.name());
        }
        assert_eq!(hits(&coverage, Point::StaleReadRefused), 1);
        assert_eq!(hits(&coverage, Point::LocalReadNamedIndex), 0, "it was refused");

        coverage.on_ready(Role::Follower, Level::Local, LogIndex(2), false);
        assert_eq!(hits(&coverage, Point::LocalReadNamedIndex), 1);
    }

    #[test]
    fn each_rejection_hits_its_coverage_point() {
        let cases = [
            ("queue-full", Point::ProposalQueueFull),
            ("apply-queue-full", Point::ApplyQueueFull),
            ("read-queue-full", Point::ReadQueueFull),
            ("deadline-passed", Point::DeadlinePassed),
            ("election-lost", Point::KeptProposalRefused),
        ];

        for (why, mark) in cases {
            let mut coverage = Coverage::default();
            coverage.on_declined("not-leader");
            assert_eq!(hits(&coverage, mark), 0, "nothing rare");
            coverage.on_declined(why);
            assert_eq!(hits(&coverage, mark), 1, "{why}");
        }
    }

    #[test]
    fn only_accepted_requests_count() {
        let replace = Operation::Transfer { to: 2, replace: true };
        let idle = Operation::Eligibility { priority: 0, can_lead: true };
        let cases = [
            (replace, Point::TransferReplaced),
            (Operation::CancelTransfer, Point::TransferCancelled),
            (Operation::Campaign { ahead: 2 }, Point::CampaignNamedTerm),
            (Operation::StepDown, Point::SteppedDown),
            (Operation::ForgetLeader, Point::LeaderForgotten),
            (idle, Point::MayNotCampaign),
            (Operation::Lease { on: false }, Point::LeaseSwitched),
        ];

        for (operation, mark) in cases {
            let mut coverage = Coverage::default();
            coverage.on_operated(&operation, false, true);
            assert_eq!(hits(&coverage, mark), 0, "{} though refused", mark.name());
            coverage.on_operated(&operation, true, true);
            assert_eq!(hits(&coverage, mark), 1, "{}", mark.name());
        }
    }
}
