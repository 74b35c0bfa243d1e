//! Tests of the runtime with real threads, sockets and files.
//!
//! Each type of state machine that a test starts compiles the engine once more, which takes
//! seconds. Use a type from [`machines`] unless the type itself is the subject of the test.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "real servers need time")]

mod handles;
mod harness;
mod machines;
mod network;
mod on_disk;
#[cfg(feature = "redb")]
mod repair;
mod shell;
