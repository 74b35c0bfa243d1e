//! Distinguishes coverage goals from the points that count an operator's help or lost data.

use super::Point;

/// A reason why a point is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Purpose {
    /// A fuzz campaign should reach the point.
    Coverage,
    /// The simulated operator has helped the cluster.
    Help,
    /// The faults have destroyed data.
    Loss,
}

impl Point {
    #[doc(hidden)]
    pub fn has_purpose(self, purpose: Purpose) -> bool {
        self.purposes().contains(&purpose)
    }

    const fn purposes(self) -> &'static [Purpose] {
        match self {
            // A fuzz campaign must also test the unsafe recovery of bare nodes.
            Self::MajorityGivenUp => &[Purpose::Help, Purpose::Coverage],
            Self::AcknowledgedWriteGivenUp => &[Purpose::Loss, Purpose::Coverage],
            Self::HelpNewAddresses
            | Self::HelpRemoveDisk
            | Self::HelpForceRemoval
            | Self::HelpReplaceDisk
            | Self::HelpRestartMachine
            | Self::HelpSkipCommand
            | Self::HelpLeaveJoint
            | Self::HelpAllowSessions
            | Self::HelpDeleteGroup
            | Self::HelpDeleteReplica
            | Self::HelpRepeatRemoval
            | Self::HelpAddLearner => &[Purpose::Help],
            Self::LostQuorum | Self::LostInRollback | Self::LostGroup => &[Purpose::Loss],
            _ => &[Purpose::Coverage],
        }
    }
}
