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
    #[serde(skip)]
    pub(in crate::engine) extension: RemovalExtension,
}

/// The fields of a [`Removal`] that are encoded after the whole list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct RemovalExtension {
    /// The index of the configuration on which the request was based, or 0 if that is unknown.
    pub(in crate::engine) base: LogIndex,
    pub(in crate::engine) holder: Holder,
}

/// The latest server that has been seen as the member with a removed node's id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::engine) struct Holder {
    /// The index of a configuration that lists the server.
    pub(in crate::engine) listed_at: LogIndex,
    /// The incarnation that this configuration lists.
    pub(in crate::engine) disk: Incarnation,
    /// The `first_disk` of the server's greeting.
    pub(in crate::engine) first_disk: Incarnation,
}

/// Removals whose configuration entry is not known to be committed or truncated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct PendingRemovals {
    pub(in crate::engine) entry: LogPosition,
    #[serde(with = "with_extensions")]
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
            self.node == node && granted_at <= self.extension.base
        }
    }

    /// Returns whether the holder is known to be another server than the one with this `first_disk`.
    pub(in crate::engine) fn has_other_holder(&self, first_disk: Incarnation) -> bool {
        ![Incarnation(0), first_disk].contains(&self.extension.holder.first_disk)
    }

    /// Returns whether another server holds the id, and the one with this `first_disk` is known to
    /// predate the removal or that holder.
    ///
    /// The removed disk alone does not show that, because no disk is listed in the middle of a repair.
    pub(in crate::engine) fn has_replaced(&self, first_disk: Incarnation) -> bool {
        let latest = self.incarnation.max(self.extension.holder.first_disk);
        let is_older = first_disk != Incarnation(0) && first_disk <= latest;
        is_older && self.has_other_holder(first_disk)
    }

    /// Returns whether `other` records the same request, even if it knows another holder.
    pub(in crate::engine) fn is_same_request(&self, other: &Self) -> bool {
        self.names(other.node, other.incarnation)
            && self.unix_ms == other.unix_ms
            && self.extension.base == other.extension.base
    }
}

impl RemovalExtension {
    /// Combines two records of the same node.
    pub(in crate::engine) fn merge(self, other: Self) -> Self {
        Self { base: self.base.max(other.base), holder: self.holder.max(other.holder) }
    }
}

pub(in crate::engine) fn extensions(removals: &[Removal]) -> Vec<RemovalExtension> {
    removals.iter().map(|removal| removal.extension).collect()
}

pub(in crate::engine) fn set_extensions(removals: &mut [Removal], extensions: &[RemovalExtension]) {
    for (removal, extension) in removals.iter_mut().zip(extensions) {
        removal.extension = *extension;
    }
}

/// Encodes a list of removals, followed by the list of their extensions.
pub(super) mod with_extensions {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Removal, RemovalExtension, extensions, set_extensions};

    pub(in crate::engine) fn serialize<S: Serializer>(
        removals: &[Removal],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        (removals, extensions(removals)).serialize(serializer)
    }

    pub(in crate::engine) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<Removal>, D::Error> {
        let (mut removals, extensions) =
            <(Vec<Removal>, Vec<RemovalExtension>)>::deserialize(deserializer)?;
        set_extensions(&mut removals, &extensions);
        Ok(removals)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::network::frame::{Control, split};

    const NODE: NodeId = NodeId(3);
    const DISK: Incarnation = Incarnation(7);
    const HOLDER: Holder =
        Holder { listed_at: LogIndex(22), disk: Incarnation(10), first_disk: Incarnation(9) };
    const EXTENSION: RemovalExtension = RemovalExtension { base: LogIndex(20), holder: HOLDER };
    const REMOVAL: Removal =
        Removal { node: NODE, incarnation: DISK, unix_ms: 5, extension: EXTENSION };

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
    fn only_a_server_that_is_known_to_predate_the_removal_or_the_holder_has_been_replaced() {
        assert!(REMOVAL.has_replaced(DISK));
        assert!(REMOVAL.has_replaced(Incarnation(8)));
        assert!(!REMOVAL.has_replaced(HOLDER.first_disk));
        assert!(!REMOVAL.has_replaced(Incarnation(11)));
        assert!(!REMOVAL.has_replaced(Incarnation(0)));
    }

    #[test]
    fn the_extensions_follow_the_list() {
        let frame = Control::Removed(vec![REMOVAL]).encode();
        let (_, body) = split(&frame);

        assert_eq!(body, [9, 1, 3, 7, 5, 1, 20, 22, 10, 9]);
        assert!(matches!(Control::decode(body), Some(Control::Removed(list)) if list == [REMOVAL]));
    }
}
