//! The engine, store and handles of `raft-runtime`, on a simulated file system and network.

pub(crate) mod fs;
pub(crate) mod stream;
