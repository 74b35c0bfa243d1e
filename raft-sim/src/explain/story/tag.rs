//! Distinguishes the actions that need other treatment than the rest of their kind.

use crate::oracle::coverage::Point;

/// A refinement of the kind of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tag {
    Plain,
    /// The output with which a node rejects its latest input.
    Rejection,
    /// An input whose sentence includes its rejection.
    RejectedInput,
    /// A node rejects a client operation.
    RejectedOperation,
    /// A call of a client returns an error of this kind.
    FailedCall(Option<Point>),
    /// A state machine executes a client operation.
    Execution,
    /// A node tells its state machine to install the snapshot at this index.
    Install(u64),
    /// A node has another state after a restart than before.
    RestoredState,
    /// A routine step, such as a finished snapshot, a compaction or a new connection.
    Housekeeping,
    /// A leader releases a read before it has committed an entry of its term.
    EarlyRead,
    /// A fault as its schedule has planned it. `is_request` is set for a request of an operator.
    Plan {
        is_request: bool,
    },
    /// An operator makes a request after healing.
    Upkeep,
    /// The notice that a fault has found nothing to hit.
    Missed,
}

impl Tag {
    pub(super) const fn installed_index(self) -> Option<u64> {
        match self {
            Self::Install(index) => Some(index),
            _ => None,
        }
    }
}
