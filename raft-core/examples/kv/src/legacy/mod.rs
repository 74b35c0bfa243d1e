//! The parts that raft-runtime replaces.

pub mod client;
pub mod connection;
pub mod driver;
pub mod metrics;
pub mod network;
pub mod store;
pub mod tls;
pub mod workers;
