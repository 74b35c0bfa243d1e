//! The built-in models. All but `kv` need the feature `formats`.
//!
//! | file | contents |
//! | --- | --- |
//! | `kv.rs` | the simulator's key-value store: get, put, delete, compare-and-set, append |
//! | `strings.rs` | string values: get, put, append |
//! | `counter.rs` | counters: add, read |
//! | `lock.rs` | locks with or without owners: acquire, release |
//! | `queue.rs` | FIFO queues: enqueue, dequeue |
//! | `set.rs` | sets: add, remove, contains, read |
//! | `txn.rs` | transactions that append to and read lists |
//! | `rw_register.rs` | transactions that write and read registers |
//! | `bank.rs` | transfers between accounts and atomic reads of all balances |
//! | `tree.rs` | the prefix tree of observed values, for the key-value and transaction models |
//! | `helpers.rs` | the search for useful operations with an unknown outcome, for `kv.rs` |
//! | `bounds.rs` | the bounds on a counter or a balance between two reads |
//! | `cells.rs` | the state space for the transaction models |

#[cfg(feature = "formats")]
pub mod bank;
#[cfg(feature = "formats")]
mod bounds;
#[cfg(feature = "formats")]
mod cells;
#[cfg(feature = "formats")]
pub mod counter;
mod helpers;
pub mod kv;
#[cfg(feature = "formats")]
pub mod lock;
#[cfg(feature = "formats")]
pub mod queue;
#[cfg(feature = "formats")]
pub mod rw_register;
#[cfg(feature = "formats")]
pub mod set;
#[cfg(feature = "formats")]
pub mod strings;
mod tree;
#[cfg(feature = "formats")]
pub mod txn;
