//! The observations of a host about the tasks that it runs.

use raft_core::NodeId;

/// Something that the tasks of a node have done, and for which there is no [`Effect`](super::Effect).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// The node reports success for the proposal with this ticket. Its client gets the reply only now.
    Succeeded(u64),
    /// The node has no storage work left, and reports other voters than those in its log.
    OtherVoters {
        /// The voters that the node reports.
        voters: Vec<NodeId>,
        /// The old voters that the node reports, if its configuration is joint.
        outgoing: Vec<NodeId>,
    },
    /// The node has passed work to another thread.
    ThreadUsed,
}
