//! Taking a node out of service and back, and passing over an entry that no machine can apply.

use core::fmt;

use crate::{
    base::text,
    storage::DisableReason,
    types::{LogIndex, NodeId},
};

/// Why a node was not taken out of service, or not put back. Definite: nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum LifecycleError {
    /// It is out of service already; enable it first to state another reason.
    AlreadyDisabled {
        /// Why.
        reason: DisableReason,
    },
    /// It is in service.
    AlreadyEnabled,
    /// Only [`DisableReason::Operator`] can be asked for; the other reasons are the core's.
    NotAnOperator,
    /// This version does not understand the entry either; start a newer one.
    StillUnsupported {
        /// Where.
        index: LogIndex,
        /// Which kind.
        kind: u8,
    },
    /// The disk lost what it had acknowledged. Remove the node, wipe it, and add it again as a new
    /// incarnation.
    MustRejoin,
    /// Too many operations are open; wait for one to end.
    Busy,
    /// Restart the node from disk.
    Halted,
}

impl fmt::Display for LifecycleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyDisabled { reason } => {
                write!(f, "this node is already disabled ({reason})")
            }
            Self::AlreadyEnabled => f.write_str("this node is already enabled"),
            Self::NotAnOperator => f.write_str(
                "only `DisableReason::Operator` can be requested; the node sets the other \
                 reasons",
            ),
            Self::StillUnsupported { index, kind } => write!(
                f,
                "entry {index} has kind {kind}, which this version does not support; upgrade \
                 the node"
            ),
            Self::MustRejoin => f.write_str(
                "this node's disk has lost data; remove the node, wipe it, and add it with a \
                 new incarnation",
            ),
            Self::Busy => f.write_str(text::BUSY),
            Self::Halted => f.write_str(text::HALTED),
        }
    }
}

impl core::error::Error for LifecycleError {}

/// Why a skip was refused. Definite: nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum SkipError {
    /// Ask the node hinted at.
    NotLeader {
        /// Who leads, as this node believes.
        hint: Option<NodeId>,
    },
    /// No machine stands still here, or it does at another entry.
    NotHaltedThere {
        /// Where it does.
        at: Option<LogIndex>,
    },
    /// The entry is another one than the operator looked at.
    DigestMismatch {
        /// Its digest.
        actual: u64,
    },
    /// A skip of it is in the log already; wait for it to be committed.
    AlreadyAppended {
        /// Where.
        at: LogIndex,
    },
    /// A member has run it, so it can be run: mend this machine, or lead from there.
    AppliedElsewhere {
        /// Which.
        node: NodeId,
    },
    /// `Options::level` is below 1: an older member would not know a skip.
    Level,
    /// The store or the list of operations is full, the entry is still read back, or leadership is
    /// being handed over; try again later.
    Busy,
    /// Restart the node from disk.
    Halted,
}

impl fmt::Display for SkipError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { hint } => text::not_leader(f, *hint),
            Self::NotHaltedThere { at: Some(at) } => {
                write!(f, "the state machine failed at entry {at}; only that entry can be skipped")
            }
            Self::NotHaltedThere { at: None } => {
                f.write_str("the state machine has not failed, so no entry can be skipped")
            }
            Self::DigestMismatch { actual } => write!(
                f,
                "the entry to be skipped has digest {actual:#x}, not the given one; inspect the \
                 entry again"
            ),
            Self::AlreadyAppended { at } => write!(
                f,
                "the skip is already in the log at index {at}; wait until it is committed"
            ),
            Self::AppliedElsewhere { node } => write!(
                f,
                "{node} has applied the entry to be skipped; repair this node's state machine \
                 instead of skipping"
            ),
            Self::Level => {
                f.write_str("skipping an entry requires protocol level 1; raise `Options::level`")
            }
            Self::Busy => f.write_str(
                "the leader has too many pending operations, is transferring leadership, or is \
                 still reading the entry to be skipped from its log; retry later",
            ),
            Self::Halted => f.write_str(text::HALTED),
        }
    }
}

impl core::error::Error for SkipError {}
