//! Checks at the end of a run that the client history is linearizable (Herlihy and Wing, 1990).
//!
//! After an unsafe recovery, the operations before and after it form two histories, and each is
//! checked on its own.

use crate::{
    lin::{self, history::Operation},
    oracle::{About, Broken, Key, Op, Rule},
};

/// The result of checking one history.
#[derive(Debug)]
pub(crate) enum Linearizability {
    /// The order of the log explains the history.
    ByLogOrder,
    /// A search found another order that explains the history.
    BySearch,
    Violated(Box<Broken>),
    /// The search ran out of its budget.
    Undecided(String),
    /// The history is malformed, which is a bug in the simulator.
    Malformed(String),
}

/// Checks the `history` of a run.
pub(crate) fn check(history: &[Operation]) -> Linearizability {
    match lin::check(history, &lin::Budget::default()).map(|report| report.verdict) {
        Ok(lin::Verdict::Ok { how: lin::How::Witness }) => Linearizability::ByLogOrder,
        Ok(lin::Verdict::Ok { .. }) => Linearizability::BySearch,
        Ok(lin::Verdict::Illegal(illegal)) => {
            let key = illegal.key.parse().ok().map(Key);
            let details = illegal.to_string().about(&[&Op(illegal.stuck), &key]);
            Linearizability::Violated(Broken::new(Rule::Linearizable, None, None, details))
        }
        Ok(lin::Verdict::Unknown { key, exhausted }) => Linearizability::Undecided(format!(
            "the search for an order on key {key} ran out of {exhausted}"
        )),
        Err(error) => Linearizability::Malformed(format!("history: {error}")),
    }
}
