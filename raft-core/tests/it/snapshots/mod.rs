//! Taking, sending, receiving and installing snapshots.

pub(crate) mod chunks;
pub(crate) mod install;
pub(crate) mod limits;
pub(crate) mod receiving;
pub(crate) mod sending;
pub(crate) mod without_data;
