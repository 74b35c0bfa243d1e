//! Low-level utilities used throughout the crate.
//!
//! None of them is specific to Raft: containers that are cheap while empty, a deterministic random
//! number generator, and byte encoding and decoding.

pub(crate) mod cached;
pub(crate) mod cursor;
pub(crate) mod digest;
pub(crate) mod identity;
pub(crate) mod lazy;
pub(crate) mod optional_instant;
pub(crate) mod rng;
pub(crate) mod small_queue;
pub(crate) mod sorted_queue;
pub(crate) mod text;
