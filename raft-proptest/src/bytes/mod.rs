//! Fuzz harnesses that turn arbitrary bytes into a test of `raft-core`.
//!
//! Each harness accepts any byte string, so it can serve as the target of any fuzzing engine. It
//! panics with a description if it finds a violation.
//!
//! - [`wire::fuzz_wire`] decodes the bytes as a network frame and as each kind of stored record.
//! - [`boot::fuzz_boot`] interprets the bytes as the disk contents from which a node boots.
//! - [`steps::fuzz_steps`] interprets the bytes as a sequence of inputs, many of them hostile, for
//!   a small cluster.
//!
//! The return values are only for statistics: they show whether the inputs got past the first
//! validation step.

#[doc(hidden)]
pub mod arbitrary;
pub mod boot;
#[doc(hidden)]
pub mod campaign;
#[doc(hidden)]
pub mod mutate;
#[doc(hidden)]
pub mod source;
pub mod steps;
pub mod wire;
