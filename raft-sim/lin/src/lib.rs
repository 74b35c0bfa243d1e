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

mod cut;
mod erased;
pub mod explain;
pub mod formats;
#[doc(hidden)]
pub mod generate;
#[doc(hidden)]
pub mod graph;
mod hash;
pub mod history;
pub mod html;
pub mod initial;
mod judge;
pub mod model;
pub mod models;
mod planted;
pub mod quick;
pub mod reference;
pub mod register;
#[doc(hidden)]
pub mod search;
pub mod space;
#[doc(hidden)]
pub mod split;
pub mod stream;
pub mod weak;
mod window;
#[doc(hidden)]
pub mod witness;

#[cfg(test)]
mod tests;

/// The former name of [`mod@reference`].
#[doc(hidden)]
pub use reference as twin;

use core::fmt;
pub use explain::{Contradiction, Explanation, Right};
pub use formats::{FileOptions, FileReport, Format, ModelName, check_file};
use history::{HistoryError, Operation, validate};
use judge::{CheckResult, KeyVerdict, judge};
use model::Model;
use models::kv::Kv;
use search::Cost;
pub use weak::{Level, check_level};
pub use witness::Witness;

/// What a check may spend on one key. No time: inside a simulated run a verdict must not depend on
/// the machine; the command line adds time through [`check_model`]'s `stop`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// Situations visited.
    pub configurations: u64,
    /// Bytes as counted by the search.
    pub memory_bytes: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Self { configurations: CONFIGURATIONS, memory_bytes: 512 << 20 }
    }
}

/// Situations that a key may take if nobody says otherwise, and how many for each of its operations if
/// that is more: to know that a long history has no order takes as many as it is long.
const CONFIGURATIONS: u64 = 5_000_000;
const CONFIGURATIONS_EACH: u64 = 200;

impl Budget {
    /// For a key of so many `operations`.
    pub(crate) fn scaled_for(self, operations: usize) -> Self {
        let each = CONFIGURATIONS_EACH.saturating_mul(operations as u64);
        let more = if self.configurations == CONFIGURATIONS { each } else { 0 };
        Self { configurations: self.configurations.max(more), ..self }
    }
}

/// What ran out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Exhausted {
    /// [`Budget::configurations`].
    Configurations,
    /// [`Budget::memory_bytes`].
    Memory,
    /// The caller's `stop` said so.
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

/// How a history was shown to be linearizable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum How {
    /// The claimed order was verified.
    Witness,
    /// By the model's own algorithm for every key (`quick.rs`).
    Sorting,
    /// For some key by finding an order; for the others like that or by `Sorting`.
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

/// The verdict. `Illegal` on any key wins over `Unknown` on another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Linearizable.
    Ok {
        /// How that was shown.
        how: How,
    },
    /// Not linearizable: for one key there is no order at all.
    Illegal(Illegal),
    /// Not decided.
    Unknown {
        /// The key, as the model prints it.
        key: String,
        /// What ran out.
        exhausted: Exhausted,
    },
}

/// A key without an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Illegal {
    /// The key, as the model prints it.
    pub key: String,
    /// Ids of operations on that key that have no order, in order of invocation: all of them, or
    /// the few in conflict where that is known.
    pub ops: Vec<u64>,
    /// The longest legal order of `ops` found, as operation ids.
    pub prefix: Vec<u64>,
    /// The operation that had to come next and could not.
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

/// The outcome of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The verdict.
    pub verdict: Verdict,
    /// What became of the claimed order. `AgainstRealTime` or `WrongReply` beside an `Ok` verdict
    /// is a finding of its own: the log contradicts what clients could have seen.
    pub witness: Witness,
    /// Operations checked.
    pub operations: usize,
    /// Operations of unknown outcome among them.
    pub unknown_operations: usize,
    /// Keys decided by sorting (`register.rs`).
    pub keys_sorted: usize,
    /// Keys searched; 0 when the witness was verified.
    pub keys_searched: usize,
    /// Situations visited, over all keys.
    pub configurations: u64,
    /// Most memory counted for one key.
    pub bytes: u64,
}

impl Report {
    /// Before anything was checked, but that it is a history.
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

/// Checks a history of the simulator's key-value machine: the witness, then the search.
///
/// # Errors
/// When the operations are no history; see [`HistoryError`].
pub fn check(history: &[Operation], budget: &Budget) -> Result<Report, HistoryError> {
    check_model(&Kv, history, budget, &mut || false)
}

/// Checks a history of any model. `stop` is polled during a search and ends it with `Unknown`.
///
/// # Errors
/// When the operations are no history; see [`HistoryError`].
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
        let CheckResult { judgement, sorted, cost, .. } = judge(model, &key, &part, budget, stop);
        report.add(cost);
        report.keys_sorted += usize::from(sorted);
        report.keys_searched += usize::from(!sorted);
        match judgement {
            KeyVerdict::Legal => {}
            KeyVerdict::Illegal(illegal) => return Verdict::Illegal(illegal),
            // Another key may still be illegal, which is worth more.
            KeyVerdict::OutOf(exhausted) => {
                unknown
                    .get_or_insert_with(|| Verdict::Unknown { key: format!("{key:?}"), exhausted });
            }
        }
    }
    let how = if report.keys_searched == 0 { How::Sorting } else { How::Search };
    unknown.unwrap_or(Verdict::Ok { how })
}

/// Explains an illegal verdict on `history`. `None` if that takes too long to shrink at all.
pub fn explain<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    illegal: &Illegal,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Explanation> {
    contradiction(model, history, illegal, stop).map(|found| found.explanation)
}

/// The same with what it takes to tell it in words of one's own: which operations contradict each
/// other, and what the one without a place would have found.
pub fn contradiction<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    illegal: &Illegal,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Contradiction<M::State>> {
    let key = model.key(&history.iter().find(|operation| operation.op == illegal.stuck)?.call);
    let same = |op: &&Operation<_, _>| model.key(&op.call).cmp(&key).is_eq();
    let mut all: Vec<_> = history.iter().filter(same).collect();
    all.sort_by_key(|operation| operation.invoked);
    let mut found = explain::why(model, &all, illegal, stop)?;
    let Explanation { core, prefix, drawn, .. } = &mut found.explanation;
    *drawn = explain::draw(&all, core, prefix);
    Some(found)
}
