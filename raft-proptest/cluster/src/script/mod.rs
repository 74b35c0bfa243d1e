//! Scenario scripts: a small cluster of real nodes driven by a readable text file.
//!
//! A script tells one story. Blocks of commands are followed by what the cluster must say to them:
//!
//! ```text
//! # A sole voter needs nobody, but it needs its disk (inv:persist-before-send, thesis §3.4).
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
//! docs/FORMATS.md is the reference of the language. Where things are:
//!
//! - `parse.rs` cuts a file into blocks and a command line into words;
//! - `verb/` holds the commands, each one row of a table with its usage and its function;
//! - `forge.rs` is the table of messages a script can make up;
//! - `world.rs` holds the [`Cluster`](crate::Cluster), which checks the invariants;
//! - `pattern.rs` selects messages in flight;
//! - `turn.rs` gives a node one input, then prints and executes its outputs;
//! - `print.rs` says every output, message, note and reason in words: an output without words fails
//!   the script; `words.rs` writes and reads values;
//! - `expect.rs` compares, rewrites, and says what to do.
//!
//! [`run`] is all that a test binary needs.
//!
//! Whoever changes the protocol should see in a diff of plain sentences what a
//! cluster now does differently. So the expected text is the whole visible behaviour, one line per
//! fact, and nothing happens that no command asked for.

mod expect;
mod forge;
mod parse;
mod pattern;
mod print;
mod run;
mod turn;
mod verb;
mod words;
mod world;

pub use expect::Verdict;
pub use run::run;
#[doc(hidden)]
pub use verb::{commands, reference};
