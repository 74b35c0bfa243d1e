//! Long seeded runs with random requests and faults.

pub(crate) mod driver;
pub(crate) mod leases;
pub(crate) mod membership;
pub(crate) mod operator;
pub(crate) mod snapshots;
