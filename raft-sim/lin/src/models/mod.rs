//! The models that come with the checker.
//!
//! | file | model |
//! | --- | --- |
//! | `kv.rs` | put, get, delete, compare-and-set, append on numbered keys: the simulator's clients |
//! | `strings.rs` | string values: get, put, append |
//! | `counter.rs` | add, read |
//! | `lock.rs` | acquire, release, with or without owners |
//! | `queue.rs` | enqueue, dequeue, first in first out |
//! | `set.rs` | add, remove, contains, read |
//! | `txn.rs` | transactions of list appends and reads |
//! | `rw_register.rs` | transactions of writes and reads of registers |
//! | `bank.rs` | transfers between accounts, all balances read at once |
//! | `tree.rs`, `helpers.rs` | the states of the first two, and what leads to them |
//! | `cells.rs` | the states of transactions |

pub mod bank;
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
