//! Contract oracles: what a node guarantees to its driver and to the callers of its API.

pub(super) mod bounded;
pub(super) mod io_order;
pub(super) mod pure;
