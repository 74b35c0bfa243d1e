//! Distinguishes the actions that need other treatment than the rest of their kind.
//!
//! A trace stores outputs and calls only as text, which is classified here when it is read.

use super::mentions::numbers_after;
use crate::explain::evidence::steps::{REJECTS, TO_INSTALL};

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
    /// A call of a client returns an error.
    FailedCall,
    /// A state machine executes a client operation.
    Execution,
    /// A node tells its state machine to install the snapshot at this index.
    Install(u64),
    /// A node has another state after a restart than before.
    RestoredState,
}

impl Tag {
    /// Classifies the `text` of a node's output.
    pub(super) fn of_output(text: &str) -> Self {
        if text.starts_with(REJECTS) {
            Self::Rejection
        } else if text.starts_with("executes operation") {
            Self::Execution
        } else if text.contains(TO_INSTALL) {
            numbers_after(text, "index").into_iter().max().map_or(Self::Plain, Self::Install)
        } else {
            Self::Plain
        }
    }

    /// Classifies the `text` of a note about a client's call.
    pub(super) fn of_call(text: &str) -> Self {
        if text.contains(" fails: ") { Self::FailedCall } else { Self::Plain }
    }

    pub(super) const fn installed_index(self) -> Option<u64> {
        match self {
            Self::Install(index) => Some(index),
            _ => None,
        }
    }
}
