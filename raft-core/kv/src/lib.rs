//! A replicated key-value server, built on `raft-runtime`. `docs/operate/server.md` is its manual.

mod api;
pub mod backup;
pub mod children;
pub mod client;
pub mod commands;
mod error;
mod event_id;
mod http;
mod json;
pub mod machine;
mod quota;
mod recorder;
pub mod server;
pub mod settings;
mod store;
pub mod tls;
mod tools;
mod unique_fields;

pub use tools::{footprint, soak, torture};
