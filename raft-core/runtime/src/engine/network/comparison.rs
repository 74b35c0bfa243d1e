//! The messages by which replicas compare their states. Variants and fields are only ever appended.

use raft_core::{ClusterId, GroupId, Incarnation, LogIndex, NodeId, rsm::ComparisonId};
use serde::{Deserialize, Serialize};

use crate::NotCompared;

/// A message with the group that it belongs to.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::engine) struct ComparisonFrame {
    pub(in crate::engine) group: GroupId,
    /// Tells the group from a deleted one of the same name.
    pub(in crate::engine) cluster: ClusterId,
    pub(in crate::engine) message: ComparisonMessage,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::engine) enum ComparisonMessage {
    /// The leader asks for a digest at the entry of this comparison. It repeats the request until it
    /// has the outcome, and adds the entry's index once it knows that. The flag asks the replica to
    /// check that its digest survives a reload.
    Request(ComparisonId, Option<LogIndex>, bool),
    /// The response, which has no outcome while the replica waits for the entry or computes.
    Response(ComparisonId, Option<Outcome>),
    Findings(Findings),
}

pub(in crate::engine) type Outcome = Result<Digest, NotCompared>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Digest {
    pub(in crate::engine) index: LogIndex,
    pub(in crate::engine) code: Code,
    pub(in crate::engine) value: u64,
    /// The digest that replaces `value` if the order of the state's bytes may be that of a hash table.
    pub(in crate::engine) unordered: Option<u64>,
    pub(in crate::engine) reload: Reload,
}

/// The code of a state machine. Digests are comparable if they have the same `version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Code {
    pub(in crate::engine) version: u32,
    /// A digest of the state's type, which only a leader of 0.2.0 reads.
    pub(in crate::engine) layout: u64,
}

/// Whether a digest stays the same when the replica saves and loads its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum Reload {
    /// The replica runs 0.2.0, which cannot check that.
    OlderRelease,
    NotChecked,
    /// The replica has checked that, or its state machine guarantees it.
    Survives,
    Changes,
    /// The state is too large for the check.
    TooLarge,
}

/// The differences that the comparisons up to `index` have found, and that none has found resolved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Findings {
    pub(in crate::engine) index: LogIndex,
    pub(in crate::engine) diverged: Vec<ReplicaId>,
    /// Whether replicas differ while no state has a majority.
    pub(in crate::engine) is_split: bool,
    /// False from a member of 0.2.0, which takes any two digests that differ for different states.
    pub(in crate::engine) is_verified: bool,
}

/// A member with its disk, so that a finding does not apply to a replacement with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct ReplicaId {
    pub(in crate::engine) node: NodeId,
    pub(in crate::engine) incarnation: Incarnation,
}

impl ComparisonMessage {
    /// Returns the response of a replica that cannot take part, if this message needs a response.
    pub(in crate::engine) fn decline(&self, reason: NotCompared) -> Option<Self> {
        let Self::Request(id, ..) = self else { return None };
        Some(Self::Response(*id, Some(Err(reason))))
    }
}

#[cfg(test)]
mod tests {
    use raft_core::Term;

    use super::*;
    use crate::engine::network::frame::{Control, split};

    #[test]
    fn a_digest_of_0_2_0_ends_before_the_appended_fields() {
        let digest = Digest {
            index: LogIndex(7),
            code: Code { version: 1, layout: 2 },
            value: 3,
            unordered: None,
            reload: Reload::OlderRelease,
        };
        let id = ComparisonId { term: Term(1), number: 1 };
        let message = ComparisonMessage::Response(id, Some(Ok(digest)));
        let frame = ComparisonFrame { group: GroupId(1), cluster: ClusterId(1), message };
        let frame = Control::Comparison(frame).encode();

        let older = split(&frame).1.strip_suffix(&[0, 0]).unwrap();
        assert!(older.ends_with(&[7, 1, 2, 3]));
        assert_eq!(Control::decode(older).unwrap().encode(), frame);
    }
}
