//! The requests that a node accepts, their errors, and the tracking of pending requests.
//!
//! A rejected request has no effect. An accepted request whose result is reported later gets a
//! ticket, and each ticket ends exactly once.

pub(crate) mod backlog;
pub(crate) mod deferred;
pub(crate) mod follower_reads;
pub(crate) mod group;
pub(crate) mod leadership;
pub(crate) mod operations;
pub(crate) mod outcomes;
pub(crate) mod pending;
pub(crate) mod proposal;
pub(crate) mod read;
pub(crate) mod read_queue;
pub(crate) mod service;
pub(crate) mod tickets;
