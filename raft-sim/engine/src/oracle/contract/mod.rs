//! Contract oracles: what a node guarantees to its driver and to the callers of its API.

pub(super) mod bounded;
pub(super) mod driver_obeyed;
pub(super) mod error_reasons;
pub(super) mod io_order;
pub(super) mod labels;
pub(super) mod pure;
pub(super) mod request_completion;
pub(super) mod role_order;
pub(super) mod status_accuracy;
pub(super) mod storage_requests;
pub(super) mod tasks;
pub(super) mod versions;
