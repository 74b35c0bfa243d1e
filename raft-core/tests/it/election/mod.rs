//! Elections, leadership transfer and stall detection.

pub(crate) mod liveness;
pub(crate) mod paper;
pub(crate) mod requests;
pub(crate) mod stalls;
pub(crate) mod timeouts;
pub(crate) mod transfer;
