//! The output of the fault generators.

use crate::{schedule::Fault, units::Ns};

/// A fault with its start time.
///
/// It has no id yet, unlike a [`TimedFault`](crate::schedule::TimedFault), because ids are assigned
/// after the faults of all generators have been sorted by time.
pub(super) struct Injection {
    pub(super) at_ns: Ns,
    pub(super) fault: Fault,
}

impl Injection {
    pub(super) fn new(at_ns: Ns, fault: Fault) -> Self {
        Self { at_ns, fault }
    }

    /// Injects `fault` at the start of the run, as a setting that applies to the whole run.
    pub(super) fn at_start(fault: Fault) -> Self {
        Self::new(0, fault)
    }
}
