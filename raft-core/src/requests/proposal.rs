//! A command with more to say than its bytes.

use core::fmt;

use bytes::Bytes;

use crate::types::{Instant, Priority};

/// A command with more to say than its bytes.
///
/// # Labels
///
/// The core holds no closures, so a label is not computed by it: the proposer computes the next one
/// from [`Node::last_label`](crate::Node::last_label) and the command, and gives it here. Entries
/// without a label of their own (0) carry the last one on, so the last entry of any log, or the
/// snapshot it stands on, has it, and a new leader resumes from there.
///
/// A proposal that has to wait is appended only if the last label is still the one that was last when
/// it was proposed. If another came before it, it ends as [`DeferredRefusal::LabelOutdated`]; so of
/// several that wait with labels of their own the first is appended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Proposal {
    /// The command.
    pub payload: Bytes,
    /// Which queue.
    pub priority: Priority,
    /// Refused from then on; dropped if it still waits to be appended then.
    pub deadline: Option<Instant>,
    /// The entry's label; 0 carries the last one on.
    pub label: u64,
}

/// Why a deferred proposal was never appended. Definite: it has no effect, now or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum DeferredRefusal {
    /// The election it waited for was not won.
    ElectionLost,
    /// Leadership was lost before it was appended.
    NotLeader,
    /// Its deadline passed.
    DeadlinePassed,
    /// Another label stands where its own was to follow: compute it anew.
    LabelOutdated,
    /// The node halted or was shut down.
    Halted,
    /// The machine failed before it was appended.
    ApplyHalted,
}

impl fmt::Display for DeferredRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ElectionLost => f.write_str(
                "this node lost the election that the proposal waited for; retry at the leader",
            ),
            Self::NotLeader => f.write_str(
                "this node lost leadership before it appended the proposal; retry at the new \
                 leader",
            ),
            Self::DeadlinePassed => {
                f.write_str("the proposal's deadline passed before it was appended")
            }
            Self::LabelOutdated => f.write_str(
                "an entry with another label was appended first; compute the label again and \
                 retry",
            ),
            Self::Halted => f.write_str(
                "this node halted before it appended the proposal; retry at another node",
            ),
            Self::ApplyHalted => f.write_str(
                "the state machine failed before the proposal was appended; retry at another \
                 node",
            ),
        }
    }
}
