//! Remembers the roles that peers claim while they join or are repaired, because a peer may lose its
//! own record before it has its role.
//!
//! A claim ends when the peer is intact and claims nothing, or when an operator removes the peer.

use std::mem;

use raft_core::{LogIndex, Node, NodeId};

use crate::engine::{
    host::{connections::peers::Peers, lifecycle::host_record::HostRecord},
    network::{
        frame::{Extension, Greeting, RepairStage},
        removal::{self, Removal},
    },
};

/// The most peers whose role a host remembers.
const SEATS_MAX: usize = 64;

/// Records the role that `node` claims in its greeting, or the end of its claim.
pub(in crate::engine::host) fn remember_claim(
    own: &Node,
    node: NodeId,
    greeting: &Greeting,
    record: &mut HostRecord,
) {
    let disk = greeting.hello.disks.get(&node).copied();
    let Extension { granted_at, first_disk, claim: join_claim, .. } = greeting.extension;
    let is_removed = disk.is_some_and(|disk| record.ends_claim(node, disk, granted_at));

    let members = own.configuration_in_force_ref();
    let has_id_of_another = members.is_member(node) && disk != Some(members.incarnation(node));

    let is_blank = greeting.extension.configuration_index == LogIndex::ZERO;
    let claim = match greeting.extension.damage.as_ref().map(|damage| damage.stage) {
        // An empty disk says nothing about the member with its id, whose role it may still need.
        None if has_id_of_another && is_blank => return,
        None if has_id_of_another => None,
        None => join_claim,
        // A leader that has missed the peer's first repair may have taken it for a learner.
        Some(RepairStage::Rebuilding(Some(seat))) => {
            record.seat_of(node, first_disk).filter(|known| seat.precedes(*known)).or(Some(seat))
        }
        // A node that was not a member when it set its files aside goes on to join by itself.
        Some(RepairStage::Rebuilding(None)) if join_claim.is_some() && !has_id_of_another => {
            join_claim
        }
        Some(_) => return,
    };

    record.remove_seat(node);
    if let Some(seat) = claim
        && !is_removed
        && record.seats.len() < SEATS_MAX
    {
        record.insert_seat(node, seat, first_disk);
    }
}

/// Stores `removals` in `record`, and ends the claims of the peers whose removal is new.
pub(in crate::engine::host) fn record_removals(
    own: &Node,
    removals: &[Removal],
    peers: &Peers,
    record: &mut HostRecord,
) {
    let earlier = mem::replace(&mut record.removals, removals.to_vec());
    record.removal_extensions = removal::extensions(removals);

    for removal in removals {
        let is_same = |known: &Removal| known.is_same_request(removal);
        if !record.seats.contains_key(&removal.node) || earlier.iter().any(is_same) {
            continue;
        }

        record.remove_seat(removal.node);
        // The news may be so late that the peer already claims a role for another disk.
        if let Some(greeting) = peers.greeting(removal.node) {
            remember_claim(own, removal.node, greeting, record);
        }
    }
}
