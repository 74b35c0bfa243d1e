//! The record of an operator's removal, as servers exchange and store it.

use raft_core::{Incarnation, LogIndex, LogPosition, NodeId};
use serde::{Deserialize, Serialize};

/// An operator's removal of a node, which revokes the certificates that the node had until then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Removal {
    pub(in crate::engine) node: NodeId,
    /// The removed disk. No certificate is revoked while a configuration still lists that disk.
    pub(in crate::engine) incarnation: Incarnation,
    pub(in crate::engine) unix_ms: u64,
    /// The index of the configuration on which the request was based, or 0 if that is unknown. It is
    /// encoded after the whole list, where 0.1.2 ignores it.
    #[serde(skip)]
    pub(in crate::engine) base: LogIndex,
}

/// Removals whose configuration entry is not known to be committed or truncated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct PendingRemovals {
    pub(in crate::engine) entry: LogPosition,
    #[serde(with = "with_bases")]
    pub(in crate::engine) removals: Vec<Removal>,
}

impl Removal {
    pub(in crate::engine) fn names(&self, node: NodeId, disk: Incarnation) -> bool {
        self.node == node && self.incarnation == disk
    }

    /// Returns whether this removal ends the claim of `node` to a role that it was granted in the
    /// configuration at `granted_at`. If that index is unknown, the removal must name the node's `disk`.
    pub(in crate::engine) fn ends_claim(
        &self,
        node: NodeId,
        disk: Incarnation,
        granted_at: LogIndex,
    ) -> bool {
        if granted_at == LogIndex::ZERO {
            self.names(node, disk)
        } else {
            self.node == node && granted_at <= self.base
        }
    }
}

pub(in crate::engine) fn bases(removals: &[Removal]) -> Vec<LogIndex> {
    removals.iter().map(|removal| removal.base).collect()
}

pub(in crate::engine) fn set_bases(removals: &mut [Removal], bases: &[LogIndex]) {
    for (removal, base) in removals.iter_mut().zip(bases) {
        removal.base = *base;
    }
}

/// Encodes a list of removals, followed by the list of their bases.
pub(super) mod with_bases {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{LogIndex, Removal, bases, set_bases};

    pub(in crate::engine) fn serialize<S: Serializer>(
        removals: &[Removal],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        (removals, bases(removals)).serialize(serializer)
    }

    pub(in crate::engine) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<Removal>, D::Error> {
        let (mut removals, bases) = <(Vec<Removal>, Vec<LogIndex>)>::deserialize(deserializer)?;
        set_bases(&mut removals, &bases);
        Ok(removals)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::network::frame::{Control, split};

    const NODE: NodeId = NodeId(3);
    const DISK: Incarnation = Incarnation(7);
    const REMOVAL: Removal =
        Removal { node: NODE, incarnation: DISK, unix_ms: 5, base: LogIndex(20) };
    const OLD_REMOVAL: Removal = Removal { base: LogIndex::ZERO, ..REMOVAL };

    #[test]
    fn a_removal_ends_the_earlier_claims_of_all_disks_of_its_node() {
        assert!(REMOVAL.ends_claim(NODE, Incarnation(8), LogIndex(20)));
        assert!(!REMOVAL.ends_claim(NODE, DISK, LogIndex(21)));
        assert!(!REMOVAL.ends_claim(NodeId(2), DISK, LogIndex(20)));
    }

    #[test]
    fn a_claim_without_an_index_ends_only_with_the_removal_of_its_disk() {
        assert!(REMOVAL.ends_claim(NODE, DISK, LogIndex::ZERO));
        assert!(!REMOVAL.ends_claim(NODE, Incarnation(8), LogIndex::ZERO));
    }

    #[test]
    fn the_bases_follow_the_frame_of_the_previous_release() {
        let frame = Control::Removed(vec![REMOVAL]).encode();
        let (_, body) = split(&frame);
        assert_eq!(body, [9, 1, 3, 7, 5, 1, 20]);

        for (bytes, expected) in [(body, REMOVAL), (&body[..5], OLD_REMOVAL)] {
            let decoded = Control::decode(bytes);
            assert!(matches!(decoded, Some(Control::Removed(list)) if list == [expected]));
        }
    }
}
