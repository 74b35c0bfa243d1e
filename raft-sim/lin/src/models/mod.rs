//! The built-in models.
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

pub mod bank;
mod bounds;
mod cells;
pub mod counter;
mod helpers;
pub mod kv;
pub mod lock;
pub mod queue;
pub mod rw_register;
pub mod set;
pub mod strings;
mod tree;
pub mod txn;
