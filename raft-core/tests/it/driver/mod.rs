//! The building blocks in `raft_core::driver`.

pub(crate) mod callers;
pub(crate) mod host;
pub(crate) mod journal;
pub(crate) mod log;
pub(crate) mod segments;
pub(crate) mod transfers;
pub(crate) mod world;
