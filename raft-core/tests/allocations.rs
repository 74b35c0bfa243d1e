//! The tests of `raft-core` that count allocations.
//!
//! They are a separate program because `allocation_counter` replaces the global allocator, which
//! would slow down the other tests. It counts per thread, so these tests can run concurrently.

mod counts;
mod memory;
mod snapshot_memory;
mod wire_memory;
