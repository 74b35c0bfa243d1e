//! Tests of state machines on disk, against servers on loopback sockets and real files.

mod cluster;
mod comparison;
mod failures;
mod groups;
#[cfg(feature = "redb")]
mod kv;
mod restarts;
mod snapshots;
mod total;
