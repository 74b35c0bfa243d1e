//! Elections, leadership transfer and stall detection.

mod check_quorum;
pub(crate) mod liveness;
pub(crate) mod paper;
mod pre_vote;
pub(crate) mod requests;
pub(crate) mod stalls;
mod stickiness;
pub(crate) mod timeouts;
pub(crate) mod transfer;
