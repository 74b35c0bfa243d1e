//! Scenario scripts, which drive a small cluster of real nodes from a text file.
//!
//! A script describes one scenario. Each block of commands is followed by the output that the
//! cluster must produce:
//!
//! ```text
//! # A sole voter becomes leader once its vote is durable (inv:persist-before-send, thesis §3.4).
//! cluster nodes=(1); expire n1 election
//! ----
//! n1 Follower -> Candidate term=1
//! n1 persist term=1 vote=n1
//!
//! sync n1
//! ----
//! n1 Candidate -> Leader term=1
//! n1 persist entries=1/1:noop
//! ```
//!
//! The expected output covers all visible behaviour, one line per event, and nothing happens unless
//! a command causes it. A change to the protocol therefore shows up as a readable diff.
//!
//! A test binary only needs to call [`run`]. docs/reference/scripts.md is the reference for the
//! language. The implementation is divided as follows:
//!
//! - `parse.rs` splits a file into blocks, and a command into words.
//! - `verb/` defines the commands and reads each into a [`Step`]. `forge.rs` reads forged messages,
//!   `pattern.rs` selections of messages, and `words.rs` other values, which it also formats.
//! - [`interpreter`] performs a step on a [`Runner`](interpreter::Runner).
//! - `runner/` is the test runner, which plays a script on a [`Cluster`](crate::Cluster) and prints
//!   its outputs with `print.rs`. The other runner is the simulator, for any Raft implementation.
//! - `expect.rs` compares the output with the expectation, and updates the file on request.

mod expect;
mod forge;
#[doc(hidden)]
pub mod interpreter;
mod parse;
mod pattern;
mod print;
mod run;
mod runner;
mod scenario;
mod step;
mod verb;
mod words;

pub use expect::{CommandFailure, Verdict};
#[doc(hidden)]
pub use parse::duration;
pub use pattern::Pattern;
pub use run::run;
pub use scenario::{Command, Scenario};
pub use step::{
    Action, Answer, BootChanges, Details, EntryList, Fields, Handling, OptionChanges, Proposals,
    Reads, Setup, Shipping, Speeds, Step, TestAction, Timeout,
};
#[doc(hidden)]
pub use verb::{commands, reference};
#[doc(hidden)]
pub use words::field as status_field;
