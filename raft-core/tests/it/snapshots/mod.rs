//! Taking, sending, receiving and installing snapshots.

pub(crate) mod chunks;
pub(crate) mod compaction;
pub(crate) mod install;
pub(crate) mod limits;
pub(crate) mod receiving;
pub(crate) mod sending;
pub(crate) mod setup;
pub(crate) mod taking;
pub(crate) mod without_data;
