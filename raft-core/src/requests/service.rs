//! Errors for disabling and enabling a node, and for skipping an entry.

use core::fmt;

use crate::{
    base::text,
    storage::DisableReason,
    types::{LogIndex, NodeId},
};

/// The error returned when `Node::disable` or `Node::enable` is rejected. The node is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum LifecycleError {
    /// The node is already disabled. To record a different reason, enable it first.
    AlreadyDisabled {
        /// The existing reason.
        reason: DisableReason,
    },
    /// The node is not disabled.
    AlreadyEnabled,
    /// Only [`DisableReason::Operator`] can be requested. The node sets the other reasons itself.
    NotAnOperator,
    /// The node still does not understand the entry that disabled it. Run a newer release, or raise
    /// the protocol version in `Options::level`.
    StillUnsupported {
        /// The index of the unsupported entry.
        index: LogIndex,
        /// The numeric kind of the unsupported entry.
        kind: u8,
    },
    /// The disk has lost acknowledged data or has diverged. Remove the node, wipe its disk, and add
    /// it again with a new incarnation.
    MustRejoin,
    /// Too many operations are pending. Retry after one has ended.
    Busy,
    /// The node has halted and must be restarted from disk.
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

/// The error returned when `Node::skip_entry` is rejected. Nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum SkipError {
    /// This node is not the leader. Retry at the hinted node.
    NotLeader {
        /// The current leader, as far as this node knows.
        hint: Option<NodeId>,
    },
    /// This node's state machine has not failed at the given index.
    NotHaltedThere {
        /// The index at which it did fail, if any.
        at: Option<LogIndex>,
    },
    /// The entry's digest differs from the given one, so it is not the entry that the operator
    /// inspected.
    DigestMismatch {
        /// The entry's actual digest.
        actual: u64,
    },
    /// The log already contains a skip of this entry. Wait for it to commit.
    AlreadyAppended {
        /// The index of the existing skip entry.
        at: LogIndex,
    },
    /// Another member has applied the entry, so it must not be skipped. Repair this node's state
    /// machine, or transfer leadership to that member.
    AppliedElsewhere {
        /// The member that applied the entry.
        node: NodeId,
    },
    /// Skipping an entry requires protocol version 1, but `Options::level` is lower.
    Level,
    /// Too many operations are pending, the entry is still being read from disk, or leadership is
    /// being transferred. Retry later.
    Busy,
    /// The node has halted and must be restarted from disk.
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
