//! A replicated key-value server on `raft-core`, to run, to copy and to break: `docs/SERVER.md`.

pub mod backup;
pub mod children;
pub mod commands;
pub mod legacy;
pub mod recorder;
pub mod server;
pub mod torture;

pub use legacy::{client, connection, driver, metrics, network, store, tls, workers};
