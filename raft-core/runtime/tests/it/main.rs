//! Tests of the runtime with real servers and real files.
//!
//! A test runs in virtual time unless it needs threads or sockets; see [`harness::Network`].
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
