//! A linearizability checker for recorded histories of concurrent operations.
//!
//! A history is *linearizable* if each operation can be given one instant between its invocation
//! and its return, such that executing the operations in that order gives the replies that the
//! clients saw. This crate decides that question and explains violations. It does not depend on
//! Raft, so it can check any database, queue or lock service.
//!
//! # Example
//!
//! Client 0 writes 5. After that write has returned, client 1 reads the key and finds it absent.
//!
//! ```
//! use raft_lin::{
//!     Budget, Verdict,
//!     history::Operation,
//!     models::kv::{Call, Reply},
//! };
//!
//! let write = Operation {
//!     op: 0,
//!     client: 0,
//!     invoked: 10,
//!     returned: Some(20),
//!     call: Call::Put { key: 1, value: 5 },
//!     reply: Some(Reply::Done),
//!     index: None,
//! };
//! let read = Operation {
//!     op: 1,
//!     client: 1,
//!     invoked: 30,
//!     returned: Some(40),
//!     call: Call::Get { key: 1 },
//!     reply: Some(Reply::Value { value: None }),
//!     index: None,
//! };
//! let report = raft_lin::check(&[write.clone(), read.clone()], &Budget::default())?;
//! assert!(matches!(report.verdict, Verdict::Illegal(_)));
//!
//! // If the read overlaps the write, it may have taken effect first.
//! let overlapping = Operation { invoked: 15, ..read };
//! let report = raft_lin::check(&[write, overlapping], &Budget::default())?;
//! assert!(matches!(report.verdict, Verdict::Ok { .. }));
//! # Ok::<(), raft_lin::history::HistoryError>(())
//! ```
//!
//! Record an operation that timed out with `returned: None` and `reply: None`. The checker then
//! allows it to take effect at any time after its invocation, or never.
//!
//! # Where to start
//!
//! | task | use |
//! | --- | --- |
//! | check a key-value history | [`check`] |
//! | check a counter, set, queue, lock, bank or transactions | [`check_model`] and [`models`] |
//! | check your own data type | implement [`model::Model`] |
//! | check a Jepsen EDN, JSON or log file | [`check_file`] |
//! | find a few operations that show a violation | [`explain()`], and [`html`] to draw them |
//! | check a history while it is being recorded | [`stream::Stream`] |
//! | check sequential consistency or session guarantees | [`check_level`] |
//! | test a model against a brute-force checker | [`reference::compare`] |
//!
//! The command `raft-sim check FILE` runs this checker on a file.
//!
//! Without the default feature `formats`, the crate has only [`check`], [`check_model`], the
//! key-value model and [`jsonl::write`], and builds much faster.
//!
//! # Verdicts
//!
//! [`Verdict::Ok`] means that a valid order exists, and [`Verdict::Illegal`] means that none does.
//! The problem is NP-complete, so a check can also exhaust its [`Budget`]. The verdict is then
//! [`Verdict::Unknown`], which is not a pass.
//!
//! # How a history is checked
//!
//! 1. If the operations carry log indexes, the checker verifies the order of those indexes. A valid
//!    order proves linearizability, so a wrong index can only cost time.
//! 2. Otherwise it splits the history by key, because keys are independent (Herlihy and Wing 1990;
//!    Horn and Kroening 2015).
//! 3. It decides a key with a specialised algorithm if the model has one, for example for a
//!    register whose written values are unique.
//! 4. It searches the orders of each remaining key, and remembers the states that it has visited
//!    (Wing and Gong 1993; Lowe 2017).
//! 5. While that search makes no progress, it looks for a few operations that contradict each other
//!    whatever the rest did.

#![cfg_attr(
    not(feature = "formats"),
    allow(
        dead_code,
        reason = "the search has helpers that only explanations and other models use"
    )
)]

/// Compiles the example in the manual as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/simulate/histories.md")]
struct Manual;

mod cut;
#[cfg(feature = "formats")]
mod erased;
#[cfg(feature = "formats")]
pub mod explain;
#[cfg(feature = "formats")]
pub mod formats;
#[cfg(feature = "formats")]
#[doc(hidden)]
pub mod generate;
#[cfg(feature = "formats")]
mod graph;
mod hash;
pub mod history;
#[cfg(feature = "formats")]
pub mod html;
pub mod initial;
pub mod jsonl;
mod local;
pub mod model;
pub mod models;
mod per_key;
mod planted;
pub mod quick;
#[cfg(feature = "formats")]
pub mod reference;
pub mod register;
#[doc(hidden)]
pub mod search;
pub mod space;
#[doc(hidden)]
pub mod split;
#[cfg(feature = "formats")]
pub mod stream;
#[cfg(feature = "formats")]
pub mod weak;
mod window;
#[doc(hidden)]
pub mod witness;

#[cfg(all(test, feature = "formats"))]
mod tests;

use core::fmt;
#[cfg(feature = "formats")]
pub use explain::{Contradiction, Explanation, Right};
#[cfg(feature = "formats")]
pub use formats::{FileOptions, FileReport, Format, ModelName, check_file};
use history::{HistoryError, Operation, validate};
use model::Model;
use models::kv::Kv;
use per_key::{CheckResult, KeyVerdict, check_key};
use search::Cost;
#[cfg(feature = "formats")]
pub use weak::{Level, check_level};
pub use witness::Witness;

/// The limits on the search for one key. If one is exceeded, the verdict is [`Verdict::Unknown`].
///
/// There is no time limit, so that a verdict within a simulated run does not depend on the speed of
/// the host. To impose one, use the `stop` callback of [`check_model`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The maximum number of search states to visit. The default is 5,000,000. Only at that value,
    /// the limit is raised to 200 per operation for a key with more than 25,000 operations.
    pub configurations: u64,
    /// The maximum memory use in bytes, as estimated by the search. The default is 512 MiB.
    pub memory_bytes: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Self { configurations: DEFAULT_CONFIGURATIONS, memory_bytes: 512 << 20 }
    }
}

/// The default limit on search states per key.
const DEFAULT_CONFIGURATIONS: u64 = 5_000_000;
/// The search states allowed per operation, if that gives more than the default. The limit grows
/// because proving that a history has no valid order takes work proportional to its length.
const CONFIGURATIONS_PER_OPERATION: u64 = 200;

impl Budget {
    /// Returns the budget for a key with this many `operations`. The default state limit grows for
    /// long histories, and any other limit is left unchanged.
    pub(crate) fn scaled_for(self, operations: usize) -> Self {
        if self.configurations != DEFAULT_CONFIGURATIONS {
            return self;
        }

        let scaled = CONFIGURATIONS_PER_OPERATION.saturating_mul(operations as u64);
        Self { configurations: self.configurations.max(scaled), ..self }
    }
}

/// The limit that ended a search before it reached a verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Exhausted {
    /// The search reached the limit on search states, [`Budget::configurations`].
    Configurations,
    /// The check, or the reading of a file, reached the memory limit, [`Budget::memory_bytes`].
    Memory,
    /// The caller's `stop` callback returned `true`.
    Stopped,
}

impl fmt::Display for Exhausted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Configurations => "configurations",
            Self::Memory => "memory",
            Self::Stopped => "time",
        })
    }
}

/// The method by which a history was shown to be linearizable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum How {
    /// The order claimed by the operations' log indexes was verified.
    Witness,
    /// Every key was decided by a specialized algorithm, without a search.
    Sorting,
    /// At least one key needed a search. The others may have been decided by the model's
    /// specialized algorithm.
    Search,
}

impl How {
    /// Returns the name that reports use for this method.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Witness => "witness",
            Self::Sorting => "sorting",
            Self::Search => "search",
        }
    }
}

/// The verdict on a history. If one key has a violation and another is undecided, the verdict is
/// `Illegal`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The history is linearizable, or satisfies the weaker level that was requested.
    Ok {
        /// The method that showed the history to be linearizable.
        how: How,
    },
    /// The history violates linearizability or the weaker level that was requested, because some of
    /// its operations have no valid order.
    Illegal(Illegal),
    /// No violation was found, but the search for at least one key ended without a result.
    Unknown {
        /// The first undecided key, in the form of [`Illegal::key`].
        key: String,
        /// The limit that ended the search.
        exhausted: Exhausted,
    },
}

/// A violation: operations on one key that have no valid order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Illegal {
    /// The affected key, in its `Debug` representation, or `(all)` if a weaker consistency level
    /// checked all keys together.
    pub key: String,
    /// The ids of operations on the key that have no valid order. This is a small conflicting set
    /// if one is known, and otherwise all of the key's operations. They are in order of invocation,
    /// but grouped by client for sequential consistency.
    pub ops: Vec<u64>,
    /// The longest valid order of a subset of `ops` that was found, as operation ids.
    pub prefix: Vec<u64>,
    /// The id of the operation that had to come after `prefix` but could not be placed. If the
    /// violation was proven without building an order, `prefix` is empty and this is one of the
    /// conflicting operations.
    pub stuck: u64,
}

impl fmt::Display for Illegal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "key {}: no valid order exists for its {} operation{}; the longest valid order \
             contains {} and cannot be extended with operation {}",
            self.key,
            self.ops.len(),
            if self.ops.len() == 1 { "" } else { "s" },
            self.prefix.len(),
            self.stuck
        )
    }
}

/// The verdict and statistics of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The verdict on the history.
    pub verdict: Verdict,
    /// The result of verifying the order claimed by the operations' log indexes.
    ///
    /// `AgainstRealTime` or `WrongReply` indicates a problem even if the verdict is `Ok`: the
    /// history is linearizable, but the system's log order contradicts what clients observed.
    pub witness: Witness,
    /// The number of operations in the history.
    pub operations: usize,
    /// The number of operations whose outcome is unknown.
    pub unknown_operations: usize,
    /// The number of keys decided without a search. For a session guarantee, this is 1 if the
    /// guarantee holds and otherwise 0.
    pub keys_sorted: usize,
    /// The number of keys that needed a search. This is 0 if the claimed order was verified.
    pub keys_searched: usize,
    /// The number of search states visited, summed over all keys.
    pub configurations: u64,
    /// The highest estimated memory use for any one key, in bytes.
    pub bytes: u64,
}

impl Report {
    /// Validates `history` and returns a report with only the operation counts filled in.
    fn of<M: Model>(
        model: &M,
        history: &[Operation<M::Call, M::Reply>],
    ) -> Result<Self, HistoryError> {
        validate(history)?;
        for operation in history {
            if operation.reply.as_ref().is_some_and(|reply| !model.fits(&operation.call, reply)) {
                return Err(HistoryError::ForeignReply { op: operation.op });
            }
        }

        Ok(Self {
            verdict: Verdict::Ok { how: How::Witness },
            witness: Witness::Untried,
            operations: history.len(),
            unknown_operations: history.iter().filter(|op| op.returned.is_none()).count(),
            keys_sorted: 0,
            keys_searched: 0,
            configurations: 0,
            bytes: 0,
        })
    }

    fn add(&mut self, cost: Cost) {
        self.configurations += cost.configurations;
        self.bytes = self.bytes.max(cost.bytes);
    }
}

/// Checks whether a history of the key-value model is linearizable.
///
/// This is [`check_model`] for the model that the simulator uses, without a `stop` callback.
///
/// # Errors
/// Returns a [`HistoryError`] if `history` is malformed.
pub fn check(history: &[Operation], budget: &Budget) -> Result<Report, HistoryError> {
    check_model(&Kv, history, budget, &mut || false)
}

/// Checks whether `history` is linearizable with respect to `model`.
///
/// The order claimed by the operations' log indexes is tried first. If it is missing or invalid,
/// each key is checked separately within `budget`. `stop` is polled during a search, and returning
/// `true` ends that search without a result, which leads to an `Unknown` verdict.
///
/// # Errors
/// Returns a [`HistoryError`] if `history` is malformed, or contains a reply that its call can
/// never produce.
pub fn check_model<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> Result<Report, HistoryError> {
    let mut report = Report::of(model, history)?;
    report.witness = witness::verify(model, history);
    if report.witness != Witness::Verified {
        report.verdict = search_keys(model, history, budget, stop, &mut report);
    }
    Ok(report)
}

fn search_keys<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
    report: &mut Report,
) -> Verdict {
    let mut unknown = None;
    for (key, part) in split::by_key(model, history) {
        let CheckResult { verdict, sorted, cost, .. } = check_key(model, &key, &part, budget, stop);
        report.add(cost);
        if sorted {
            report.keys_sorted += 1;
        } else {
            report.keys_searched += 1;
        }

        match verdict {
            KeyVerdict::Legal => {}
            KeyVerdict::Illegal(illegal) => return Verdict::Illegal(illegal),
            // Continue, because a violation on another key takes precedence over an unknown
            // verdict.
            KeyVerdict::OutOf(exhausted) => {
                unknown
                    .get_or_insert_with(|| Verdict::Unknown { key: format!("{key:?}"), exhausted });
            }
        }
    }

    let how = if report.keys_searched == 0 { How::Sorting } else { How::Search };
    unknown.unwrap_or(Verdict::Ok { how })
}

/// Explains the violation `illegal` in `history` by reducing it to a few conflicting operations.
///
/// The work is bounded by an internal budget and by `stop`. If either ends it early, the
/// explanation may not be minimal. Returns `None` if no explanation could be produced at all.
#[cfg(feature = "formats")]
pub fn explain<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    illegal: &Illegal,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Explanation> {
    contradiction(model, history, illegal, stop).map(|found| found.explanation)
}

/// Explains the violation `illegal` like [`explain()`], but returns structured data from which the
/// caller can build its own description.
///
/// The result also contains the operations that conflict, and the state that the operation which
/// cannot be placed would have seen.
#[cfg(feature = "formats")]
pub fn contradiction<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    illegal: &Illegal,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Contradiction<M::State>> {
    let key = model.key(&history.iter().find(|operation| operation.op == illegal.stuck)?.call);
    let has_key = |op: &&Operation<_, _>| model.key(&op.call).cmp(&key).is_eq();
    let mut part: Vec<_> = history.iter().filter(has_key).collect();
    part.sort_by_key(|operation| operation.invoked);

    let mut found = explain::explain_illegal(model, &part, illegal, stop)?;
    let Explanation { core, prefix, drawn, .. } = &mut found.explanation;
    *drawn = explain::draw(&part, core, prefix);
    Some(found)
}
