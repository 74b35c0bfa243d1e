//! Small tools that everything else stands on.
//!
//! They know nothing of Raft: containers that cost next to nothing while they are empty, a
//! generator of numbers, and the reading and writing of plain bytes.

pub(crate) mod cached;
pub(crate) mod cursor;
pub(crate) mod identity;
pub(crate) mod lazy;
pub(crate) mod rng;
pub(crate) mod small_queue;
pub(crate) mod text;
