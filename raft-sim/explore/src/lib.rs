//! An exhaustive search of a small world of `raft-core` nodes. `docs/simulate/search.md` defines the world.
//!
//! This package is internal to `raft-sim`, whose command `explore` calls it.
//!
//! A server's response to an event depends only on that server. The search therefore numbers the
//! distinct states of servers and calls the core once for each pair of a state and an event. A state
//! of the whole world is then a short list of numbers, and most steps are table lookups.
//!
//! | module | purpose |
//! | --- | --- |
//! | `search` | breadth-first search, and reconstruction of a counterexample |
//! | `script` | a counterexample as a scenario script |
//! | `visited` | the set of visited states, which is also the queue |
//! | `world` | the states and steps of the whole world |
//! | `safety` | the rules that involve several servers |
//! | `servers` | the numbered states and cached transitions of servers |
//! | `driver` | the execution of one event on a real node |

#![allow(missing_docs, reason = "only raft-sim uses this package")]

mod driver;
mod safety;
mod script;
mod search;
mod servers;
#[cfg(test)]
mod tests;
mod visited;
mod world;

use serde::Serialize;

pub use driver::PANIC_RULE;
pub use search::{Counterexample, End, Search, Size};
pub use servers::{DIGEST_RULE, Merge};

/// The largest number of nodes in a world.
pub const NODES_MAX: usize = 5;

/// The limits of a world. Each count of events applies to a whole execution.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
pub struct Bounds {
    /// The number of voters, from 1 to [`NODES_MAX`].
    pub nodes: u8,
    /// The highest term.
    pub terms: u8,
    /// The number of election timeouts.
    pub elections: u8,
    /// The number of proposals. Each leader also appends one entry of its own.
    pub entries: u8,
    pub heartbeats: u8,
    pub crashes: u8,
    pub lost: u8,
    pub duplicated: u8,
    pub reordered: u8,
    /// The number of times that a disk falls behind its node.
    pub stalls: u8,
}

/// A broken rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// The id of the rule, such as `election-safety`.
    pub rule: String,
    pub message: String,
}

impl Violation {
    fn new(rule: &str, message: impl Into<String>) -> Self {
        Self { rule: rule.to_owned(), message: message.into() }
    }
}
