//! The effects of faults that last for a while.

use serde::{Deserialize, Serialize};

use crate::units::Ns;

/// A condition that keeps a node or a link from working.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Obstacle {
    Down(u64),
    Paused(u64),
    DiskHangs(u64),
    MachineHangs(u64),
    /// The link from the first node to the second is cut.
    Cut(u64, u64),
    /// The link from the first node to the second holds its messages back.
    Clogged(u64, u64),
}

/// Obstacles, each with the time at which it ends unless a later fact ends it earlier.
pub type Obstacles = Vec<(Obstacle, Ns)>;

impl Obstacle {
    /// Returns the affected node, or both ends of the affected link.
    pub fn nodes(self) -> Vec<u64> {
        match self {
            Self::Down(n) | Self::Paused(n) | Self::DiskHangs(n) | Self::MachineHangs(n) => vec![n],
            Self::Cut(from, to) | Self::Clogged(from, to) => vec![from, to],
        }
    }
}
