//! Ready-made state machines.
//!
//! | State machine | Description |
//! |---|---|
//! | [`Kv`] | A key-value store with versions, compare-and-swap, ranges, small transactions and ephemeral keys. |
//! | [`Queue`] | A FIFO queue. |
//! | [`Counter`] | A single integer. |
//! | [`Locks`] | Locks that are released when their holder's session ends. |
//!
//! [`Kv`] and [`Queue`] capture snapshots with copy-on-write, so a large state barely delays
//! commands. [`Counter`] and [`Locks`] are expected to be small; replicate them wrapped in
//! [`Plain`](super::Plain).

mod counter;
mod kv;
mod kv_types;
mod locks;
mod queue;

pub use counter::{Counter, CounterCommand};
pub use kv::{Kv, shard};
pub use kv_types::{
    Change, Changed, Expect, Guard, Item, KvAnswer, KvCommand, KvLimits, KvQuery, KvRefusal,
    KvReply,
};
pub use locks::{LockCommand, LockReply, LockState, Locks};
pub use queue::{Queue, QueueAnswer, QueueCommand, QueueQuery, QueueReply};
