//! Recovery plans and forks, which a driver computes offline from the contents of disks.

pub(crate) mod fork;
pub(crate) mod plan;
