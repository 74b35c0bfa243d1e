//! The simulated operator, who bootstraps the group, replaces disks and recovers from a lost majority.

pub(super) mod bootstrap;
pub(super) mod fork;
pub(super) mod recover;
pub(super) mod replace_disk;
pub(super) mod upkeep;
