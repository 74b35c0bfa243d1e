//! A replicated key-value server, built on `raft-runtime`. `docs/operate/server.md` is its manual.
//!
//! This library has no stable interface. It exists because the tests, the torture and the benchmarks
//! use the same state machine, client and lock as the program `kv`.

pub mod api;
pub mod children;
pub mod client;
pub mod commands;
pub mod demo;
pub mod disk_faults;
mod error;
mod http;
mod json;
pub mod machine;
mod quota;
mod recorder;
pub mod server;
pub mod settings;
pub mod tls;
mod unique_fields;
