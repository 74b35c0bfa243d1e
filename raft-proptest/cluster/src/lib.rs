//! An in-memory cluster of `raft-core` nodes for tests, and scenario scripts that drive it.

pub mod script;
