//! Restarts, lost disks, lost majorities and skipped commands.

pub(crate) mod lifecycle;
pub(crate) mod lost_disk;
pub(crate) mod lost_majority;
pub(crate) mod restart;
pub(crate) mod skip;
pub(crate) mod wiped_disk;
