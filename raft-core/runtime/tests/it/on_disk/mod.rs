//! Tests of state machines on disk, against servers on loopback sockets and real files.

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
