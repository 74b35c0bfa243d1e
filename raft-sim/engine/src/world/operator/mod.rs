//! The simulated operator, who bootstraps the group, replaces disks and recovers from a lost majority.

mod bootstrap;
mod fork;
pub(super) mod lost_majority;
mod recover;
mod replace_disk;
pub(super) mod replacement;
pub(super) mod requests;
mod upkeep;
