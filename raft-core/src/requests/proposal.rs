//! Proposals with a priority, a deadline or a label (an application-defined number stored with the
//! entry).

use core::fmt;

use bytes::Bytes;

use crate::types::{Instant, Priority};

/// A command together with its priority, deadline and label, passed to `Node::propose_with`.
///
/// # Labels
///
/// A label is an application-defined number stored in a log entry, such as a sequence number. The
/// proposer computes it from [`Node::last_label`](crate::Node::last_label) and the command. An
/// entry proposed with label 0 inherits the previous entry's label. The last entry or snapshot of
/// any log therefore has the latest label, and a new leader continues from it.
///
/// A deferred proposal with a label is appended only if the log's last label is unchanged since it
/// was proposed. Otherwise it ends with [`DeferredRefusal::LabelOutdated`]. If several labelled
/// proposals are deferred together, none is appended after the first that changes the label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Proposal {
    /// The command, which the node does not interpret.
    pub payload: Bytes,
    /// The priority. Low-priority proposals are deferred behind high-priority ones.
    pub priority: Priority,
    /// The time from which the proposal is rejected, or dropped if it is still deferred. It has no
    /// effect once the proposal is appended.
    pub deadline: Option<Instant>,
    /// An application-defined number to store with the entry, or 0 to inherit the previous entry's.
    pub label: u64,
}

/// The reason why a deferred proposal was dropped. It was never appended and will never take
/// effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum DeferredRefusal {
    /// The node lost the election during which it queued the proposal.
    ElectionLost,
    /// The node lost leadership before appending the proposal.
    NotLeader,
    /// The proposal's deadline passed before it was appended.
    DeadlinePassed,
    /// The proposal has a label (an application-defined number), and the label of the last log
    /// entry changed while the proposal was queued. Compute a new label and propose again.
    LabelOutdated,
    /// The node halted or was shut down.
    Halted,
    /// The state machine failed before the proposal was appended.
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

impl core::error::Error for DeferredRefusal {}
