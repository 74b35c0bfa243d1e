//! Read levels and leases.

mod idle;
pub(crate) mod leases;
pub(crate) mod levels;
pub(crate) mod paper;
