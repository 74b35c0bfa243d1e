//! Log replication, admission of proposals, and the contract between a node and its driver.

pub(crate) mod admission;
pub(crate) mod contract;
pub(crate) mod control_entries;
pub(crate) mod durability;
pub(crate) mod fetch;
pub(crate) mod hostile;
pub(crate) mod matrix;
pub(crate) mod matrix_states;
pub(crate) mod paper;
pub(crate) mod settings;
pub(crate) mod status;
