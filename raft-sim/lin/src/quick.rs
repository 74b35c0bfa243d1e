//! The result type for model-specific algorithms that decide linearizability without a search.
//!
//! For some objects, linearizability can be decided by sorting or with a precedence graph. Such an
//! algorithm accepts the history, names a few conflicting operations, or reports that it does not
//! apply, in which case the general search decides.
//!
//! A rejection is double-checked by searching the named operations together with the writes that
//! they observed. If those have a valid order after all, the whole key is searched.

/// The result of a model's specialized algorithm for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Quick {
    /// The algorithm cannot decide this history, so a search is needed.
    NotApplicable,
    /// The history is linearizable.
    Ok,
    /// The history is not linearizable. Holds the positions of operations, usually few, that,
    /// together with the writes that they observed, have no valid order.
    Illegal(Vec<u32>),
}

/// Returns [`Quick::Illegal`] with the distinct positions of `core` in ascending order.
pub(crate) fn illegal(core: impl IntoIterator<Item = u32>) -> Quick {
    let mut core: Vec<u32> = core.into_iter().collect();
    core.sort_unstable();
    core.dedup();
    Quick::Illegal(core)
}
