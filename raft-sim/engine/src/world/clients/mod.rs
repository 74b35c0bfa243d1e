//! The simulated clients, their requests and the history of their operations.

pub(super) mod client;
pub(super) mod drain;
pub(super) mod history;
mod manual;
pub(super) mod pool;
pub(super) mod reads;
pub(super) mod requests;
