//! Generates the plan, the client operations and the faults of a run from its seed.

mod admission;
pub(crate) mod driver;
mod focus;
mod harsh;
mod leanings;
mod operate;
mod ops;
mod partition;
pub mod swarm;
pub(super) mod timed;
mod upgrade;
