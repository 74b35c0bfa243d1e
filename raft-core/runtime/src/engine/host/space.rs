//! The reaction of all replicas to a disk that is nearly full.

use std::mem;

use raft_core::{Input, Instant, Node, NodeId, Role, TransferRequest};

use super::{Host, peers::Peers};
use crate::engine::{
    Level,
    group::Group,
    network::{Network, frame::Greeting},
};

impl Host {
    pub(super) fn on_disk_checked(&mut self, now: Instant, network: &mut Network, is_low: bool) {
        if mem::replace(&mut self.is_disk_low, is_low) != is_low {
            match is_low {
                true => self.log(Level::Warn, "the disk is nearly full; free some space".into()),
                false => self.log(Level::Info, "the disk has room again".into()),
            }
            self.group.set_out_of_space(is_low);
            self.is_stale = true;
        }

        if is_low {
            let successors = successors(self.group.node(), &self.peers);
            hand_over(now, self.group.as_mut(), &successors);
            self.hand_over_groups(now, network);
        }
    }
}

/// If `node` leads, returns the connected voters whose disks have room.
pub(super) fn successors(node: &Node, peers: &Peers) -> Vec<NodeId> {
    if node.role() != Role::Leader {
        return Vec::new();
    }

    let is_voter = |peer| node.configuration_in_force_ref().is_voter(peer);
    let is_low = |greeting: &Greeting| greeting.extension.as_ref().is_some_and(|it| it.is_disk_low);
    let suitable =
        peers.connected().filter(|(peer, greeting)| is_voter(*peer) && !is_low(greeting));
    suitable.map(|(peer, _)| peer).collect()
}

/// Transfers leadership to the first of `successors` that the node accepts.
pub(super) fn hand_over(now: Instant, group: &mut dyn Group, successors: &[NodeId]) {
    for successor in successors {
        let transfer = TransferRequest { to: Some(*successor), replace: false };
        if group.step(now, Input::TransferLeader(transfer)).is_ok() {
            return;
        }
    }
}
