//! Read levels and leases.

pub(crate) mod leases;
pub(crate) mod levels;
pub(crate) mod paper;
