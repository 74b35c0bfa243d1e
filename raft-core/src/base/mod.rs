//! Low-level utilities used throughout the crate.
//!
//! They include containers that are cheap while empty, a deterministic random number generator,
//! hashing, byte encoding and decoding, and the text of shared error messages.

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
