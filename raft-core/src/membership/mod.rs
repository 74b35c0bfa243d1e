//! Group membership: configurations, quorums and changes (thesis chapter 4).
//!
//! Elections, commits and reads all ask whether a set of nodes is a quorum of the active
//! configuration. A configuration becomes active as soon as its entry is appended, and is reverted
//! if that entry is truncated. During joint consensus it has two sets of voters, called halves, and
//! a quorum needs a majority of each.

pub(crate) mod change;
pub(crate) mod codec;
pub(crate) mod configuration;
pub(crate) mod disks;
pub(crate) mod gaps;
pub(crate) mod guard;
pub(crate) mod history;
pub(crate) mod markers;
pub(crate) mod own;
pub(crate) mod pending;
pub(crate) mod plan;
pub(crate) mod quorum;
pub(crate) mod seat;
