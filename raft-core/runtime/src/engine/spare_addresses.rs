//! The addresses that are worth trying although another address of the same node is preferred.
//!
//! An address book does not show when a node has moved, so the address that was learned last can be
//! the older one. Servers and clients therefore keep a few replaced addresses.

use std::collections::VecDeque;

use raft_core::NodeId;

/// The maximum number of addresses, for all nodes together.
pub(super) const SPARE_ADDRESSES_MAX: usize = 16;
/// The maximum for one node, so that a node which moves often cannot displace all others.
const PER_NODE_MAX: usize = 4;

struct Spare {
    node: NodeId,
    address: String,
}

/// A bounded set of addresses, with the most recently inserted one first.
#[derive(Default)]
pub(super) struct SpareAddresses(VecDeque<Spare>);

impl SpareAddresses {
    pub(super) fn insert(&mut self, node: NodeId, address: String) {
        self.0.retain(|spare| spare.node != node || spare.address != address);
        self.0.push_front(Spare { node, address });

        if self.of(node).count() > PER_NODE_MAX
            && let Some(oldest) = self.0.iter().rposition(|spare| spare.node == node)
        {
            self.0.remove(oldest);
        }
        self.0.truncate(SPARE_ADDRESSES_MAX);
    }

    pub(super) fn retain(&mut self, is_needed: impl Fn(NodeId) -> bool) {
        self.0.retain(|spare| is_needed(spare.node));
    }

    pub(super) fn of(&self, node: NodeId) -> impl Iterator<Item = &String> {
        self.0.iter().filter(move |spare| spare.node == node).map(|spare| &spare.address)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &String> {
        self.0.iter().map(|spare| &spare.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_moves_often_displaces_only_its_own_addresses() {
        let mut spares = SpareAddresses::default();
        spares.insert(NodeId(1), "only".into());
        for port in 0..100 {
            spares.insert(NodeId(2), port.to_string());
        }

        assert!(spares.of(NodeId(1)).eq(["only"]));
        assert!(spares.of(NodeId(2)).eq(["99", "98", "97", "96"]));
    }

    #[test]
    fn the_addresses_of_departed_nodes_make_room_for_newer_ones() {
        let mut spares = SpareAddresses::default();
        for id in 1..=15 {
            spares.insert(NodeId(id), id.to_string());
        }
        spares.insert(NodeId(20), "current".into());
        spares.insert(NodeId(20), "outdated".into());

        assert!(spares.of(NodeId(20)).eq(["outdated", "current"]));
        assert_eq!(spares.of(NodeId(1)).next(), None);
        assert_eq!(spares.iter().count(), SPARE_ADDRESSES_MAX);
    }
}
