//! Runs a user's driver of `raft-core`, with its store, codec and state machine.
//!
//! | module | purpose |
//! | --- | --- |
//! | `host`, `file`, `request`, `model` | the interface to the user's code |
//! | `application` | the further interface to the system `layer` |
//! | `process`, `state`, `tap`, `padding` | one running driver: its tasks, its inputs and outputs, and its node |
//! | `judge` | the oracles for the driver's part of the contract, and for its replies |
//! | `world` | the execution of a schedule |

mod application;
mod file;
mod host;
mod judge;
mod model;
mod padding;
mod process;
mod request;
mod state;
mod tap;
mod world;

pub(crate) use self::{
    application::{Application, Order, Report},
    world::run_erased,
};
pub use self::{
    file::File,
    host::Host,
    model::Model,
    process::MainTask,
    request::{Reply, Request},
    world::run,
};
use crate::schedule::plan::AxisId;

/// Something that a test does to a driver, unless the driver does not support it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Activity {
    /// Clients send [`Request::Read`].
    Reads,
    /// The simulator sends [`Request::Inspect`].
    Inspections,
    /// The node takes a snapshot every few entries, and compacts its log.
    Snapshots,
    /// An operator sends [`Request::Change`]. Without them, no disk is wiped either.
    MembershipChanges,
    /// A member loses its disk. The operator removes it, and adds it again with an empty disk.
    WipedDisks,
    /// File operations fail.
    DiskErrors,
    /// Frames arrive truncated, or with a flipped bit.
    DamagedFrames,
    /// A bit flips in the synced data of a stopped member. The driver may refuse to go on, and the
    /// operator replaces the disk, so this needs [`Activity::WipedDisks`].
    CorruptFiles,
    /// Frames are large: a message carries a command of up to 100,000 bytes, and a member catches up
    /// on up to 1,024 writes.
    Backlogs,
}

impl Activity {
    /// Returns whether a test without the `excluded` activities has this one.
    #[doc(hidden)]
    #[must_use]
    pub fn remains(self, excluded: &[Self]) -> bool {
        let is_possible = match self {
            Self::WipedDisks => Self::MembershipChanges.remains(excluded),
            Self::CorruptFiles => Self::WipedDisks.remains(excluded),
            _ => true,
        };
        is_possible && !excluded.contains(&self)
    }

    /// Returns the kind of fault that causes this activity, if there is one.
    #[doc(hidden)]
    #[must_use]
    pub const fn axis(self) -> Option<AxisId> {
        match self {
            Self::Reads
            | Self::Inspections
            | Self::DamagedFrames
            | Self::CorruptFiles
            | Self::Backlogs => None,
            Self::Snapshots => Some(AxisId::Snapshots),
            Self::MembershipChanges => Some(AxisId::Membership),
            Self::WipedDisks => Some(AxisId::Replace),
            Self::DiskErrors => Some(AxisId::StorePressure),
        }
    }

    #[doc(hidden)]
    pub const ALL: [Self; 9] = [
        Self::Reads,
        Self::Inspections,
        Self::Snapshots,
        Self::MembershipChanges,
        Self::WipedDisks,
        Self::DiskErrors,
        Self::DamagedFrames,
        Self::CorruptFiles,
        Self::Backlogs,
    ];
}
