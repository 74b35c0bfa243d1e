//! Tests of state machines on disk, against real servers with real files.

mod cluster;
mod comparison;
#[cfg(feature = "redb")]
mod corruption;
mod failures;
mod groups;
#[cfg(feature = "redb")]
mod kv;
mod offline;
mod recorded;
mod restarts;
mod snapshots;
mod total;
