//! The host's own record in its data directory.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{
    ClusterId, ConfigLevel, Incarnation, LogIndex, Node, NodeId, client::protocol::Book,
    rsm::Adoption,
};
use serde::{Deserialize, Serialize};

use crate::{
    engine::{
        group::Conflict,
        host::{Replaced, connections::peers::Peers},
        network::{
            frame::{ConfiguredTimeouts, Seat},
            removal::{self, PendingRemovals, Removal, RemovalExtension},
        },
    },
    store::{MachineType, RecordedTypes},
};

/// The most incarnations that a host record lists.
const INCARNATIONS_MAX: usize = 64;

/// The part of a host's durable state that is not specific to a group. New fields may only be appended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine::host) struct HostRecord {
    /// The addresses of the members, which a restart needs before it has applied the log.
    pub(in crate::engine::host) addresses: Book,
    /// Allows a leader of 0.2.0 to write the first address book. Without it, such a leader could not tell
    /// a new cluster from one of 0.1.1.
    pub(in crate::engine::host) replicates_addresses: bool,
    /// Whether this node has asked to join, and has not been promoted yet.
    pub(in crate::engine::host) is_joining: bool,
    /// The cluster's id and whether this node votes in it, which a repair needs without the log.
    pub(in crate::engine::host) cluster: ClusterId,
    pub(in crate::engine::host) is_voter: bool,
    pub(in crate::engine::host) repair: Option<RepairRecord>,
    /// The clusters from which this one was recovered, oldest first.
    pub(in crate::engine::host) replaced: Vec<Replaced>,
    /// Whether this host has been the only voter of a named group before the cluster had a catalogue, and
    /// has not registered its replicas since.
    pub(in crate::engine::host) has_sole_voter: bool,
    /// The latest removal of each node that operators have removed, oldest first.
    pub(in crate::engine::host) removals: Vec<Removal>,
    pub(in crate::engine::host) machine: MachineType,
    /// The roles that peers have claimed while they join or are repaired. A peer may lose its own
    /// record before it has its role.
    pub(in crate::engine::host) seats: BTreeMap<NodeId, Seat>,
    pub(in crate::engine::host) types: Bytes,
    /// The latest timeouts with which this server was explicitly configured.
    pub(in crate::engine::host) timeouts: Option<ConfiguredTimeouts>,
    /// The digests of the state with which the next start is compared, or nothing.
    pub(in crate::engine::host) final_state: Bytes,
    /// The incarnations of this node that may have written its database, oldest first.
    pub(in crate::engine::host) incarnations: Vec<Incarnation>,
    /// Whether this node is known to have become a learner after it has asked to join.
    pub(in crate::engine::host) was_added: bool,
    /// Whether this node has bootstrapped its cluster by itself and without a backup, and every later
    /// start has also allowed that.
    pub(in crate::engine::host) may_be_accident: bool,
    /// A member of an older cluster that has shown the bootstrap to be an accident.
    pub(in crate::engine::host) rival: Option<NodeId>,
    /// Whether this node asks to be added again after its removal. Its own configuration is outdated
    /// meanwhile, so only the leader's shows when that is complete.
    pub(in crate::engine::host) is_returning: bool,
    /// The disk of this node whose addition a leader has confirmed. Its log shows that only when it has
    /// caught up, and an operator may remove it earlier.
    pub(in crate::engine::host) added_disk: Option<Incarnation>,
    pub(in crate::engine::host) pending_removals: Option<PendingRemovals>,
    /// The extensions of `removals`, which the encoding of that list omits.
    pub(in crate::engine::host) removal_extensions: Vec<RemovalExtension>,
    /// The index of the configuration in which the unfinished repair was granted its role, or 0. It is
    /// kept when a removal takes that role away.
    pub(in crate::engine::host) granted_at: LogIndex,
    /// Whether this record has been found to predate a repair, so that it cannot show this node's role.
    pub(in crate::engine::host) is_outdated: bool,
    /// The earliest incarnation that this record has seen. Repairs keep it, so it tells a repaired server
    /// from another one that has taken its id. It is 0 during the repair of a server that has lost it.
    pub(in crate::engine::host) first_disk: Option<Incarnation>,
    /// The `first_disk` of each peer that has claimed one of the `seats`, or 0 if that is unknown.
    pub(in crate::engine::host) claimants: BTreeMap<NodeId, Incarnation>,
    /// The differences that comparisons of the replicas have found, or nothing.
    pub(in crate::engine::host) findings: Bytes,
    /// The terms on which the cluster adopts the rules, if all its initial members have known them.
    pub(in crate::engine::host) founding: Option<Adoption>,
    /// The latest addresses to join that are known to have led to this node's cluster.
    pub(in crate::engine::host) join_addresses: Option<Vec<String>>,
    pub(in crate::engine::host) conflict: Option<Conflict>,
    /// `None` unless the cluster is known to be older than its catalogue. Then, the hosts whose replicas the
    /// catalogue has listed at a time when they had no `damaged.` files.
    pub(in crate::engine::host) listed_hosts: Option<BTreeSet<NodeId>>,
}

/// The durable state of a repair that is not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine::host) struct RepairRecord {
    pub(in crate::engine::host) description: String,
    /// The role that this node had before the first damage, once that is known.
    pub(in crate::engine::host) seat: Option<Seat>,
}

impl HostRecord {
    pub(in crate::engine::host) fn encode(&self) -> Bytes {
        postcard::to_vec(self).unwrap_or_default().into()
    }

    pub(in crate::engine::host) fn decode(bytes: &[u8]) -> Option<Self> {
        // The zeros stand for the fields that were appended after the record was written.
        let mut record: Self = postcard::from_bytes(&[bytes, &[0; 64]].concat()).ok()?;
        removal::set_extensions(&mut record.removals, &record.removal_extensions);
        Some(record)
    }

    pub(in crate::engine::host) fn recorded_types(&self) -> RecordedTypes {
        RecordedTypes { machine: self.machine, history: self.types.clone() }
    }

    pub(in crate::engine::host) fn record_types(&mut self, types: RecordedTypes) {
        self.machine = types.machine;
        self.types = types.history;
    }

    /// Returns whether this node has received a configuration, and asks for no role.
    pub(in crate::engine::host) fn is_settled(&self) -> bool {
        let has_claim = self.repair.is_some() || self.is_joining || self.is_returning;
        !self.addresses.is_empty() && !has_claim
    }

    /// Returns whether the host `me` may have had named groups that the catalogue has never listed.
    pub(in crate::engine::host) fn may_have_unlisted_groups(&self, me: NodeId) -> bool {
        self.listed_hosts.as_ref().is_some_and(|listed| !listed.contains(&me))
    }

    /// Adds the `listed_hosts` of the `peers`, and forgets the hosts that have left the `members`.
    ///
    /// The catalogue cannot hold this set, because a replica of 0.2.0 must arrive at the same state.
    pub(in crate::engine::host) fn learn_listed_hosts(
        &mut self,
        node: &Node,
        members: &[NodeId],
        peers: &Peers,
    ) {
        for (_, greeting) in peers.connected() {
            if greeting.cluster_id() == Some(node.origin().cluster)
                && let Some(theirs) = &greeting.extension.listed_hosts
            {
                self.listed_hosts.get_or_insert_default().extend(theirs);
            }
        }

        // A repair removes a host for a moment.
        if let Some(listed) = &mut self.listed_hosts {
            listed.retain(|host| {
                *host == node.id() || members.contains(host) || self.seats.contains_key(host)
            });
        }
    }

    /// Returns whether this node is a voter with at most one other member, so that every quorum needs it.
    pub(in crate::engine::host) fn is_in_every_quorum(&self) -> bool {
        self.is_voter && self.addresses.len() <= 2
    }

    /// Returns whether one of the removals [ends this claim](Removal::ends_claim).
    pub(in crate::engine::host) fn ends_claim(
        &self,
        node: NodeId,
        disk: Incarnation,
        granted_at: LogIndex,
    ) -> bool {
        self.removals.iter().any(|removal| removal.ends_claim(node, disk, granted_at))
    }

    /// Returns the role that has been claimed for `node`, unless that id has changed hands and the
    /// claim is not that of the server with this `first_disk`.
    pub(in crate::engine::host) fn seat_of(
        &self,
        node: NodeId,
        first_disk: Incarnation,
    ) -> Option<Seat> {
        let claimant = self.claimants.get(&node).copied().unwrap_or_default();
        let are_known = claimant != Incarnation(0) && first_disk != Incarnation(0);
        let is_foreign = are_known && claimant != first_disk && self.removal_of(node).is_some();
        self.seats.get(&node).copied().filter(|_| !is_foreign)
    }

    pub(in crate::engine::host) fn insert_seat(
        &mut self,
        node: NodeId,
        seat: Seat,
        claimant: Incarnation,
    ) {
        self.seats.insert(node, seat);
        self.claimants.insert(node, claimant);
    }

    pub(in crate::engine::host) fn remove_seat(&mut self, node: NodeId) {
        self.seats.remove(&node);
        self.claimants.remove(&node);
    }

    fn removal_of(&self, node: NodeId) -> Option<&Removal> {
        self.removals.iter().find(|removal| removal.node == node)
    }

    /// Returns the removal of `node`, if that knows which server has the `listed` disk.
    pub(in crate::engine::host) fn removal_with_holder(
        &self,
        node: NodeId,
        listed: Incarnation,
    ) -> Option<&Removal> {
        self.removal_of(node).filter(|removal| removal.extension.holder.disk == listed)
    }

    /// Returns whether the unfinished repair has been granted a role, even if it has lost that since.
    pub(in crate::engine::host) fn was_granted_seat(&self) -> bool {
        let has_seat = self.repair.as_ref().is_some_and(|repair| repair.seat.is_some());
        has_seat || self.granted_at != LogIndex::ZERO
    }

    /// Takes `disk` as the first one, if damage has destroyed the record of that.
    pub(in crate::engine::host) fn restore_first_disk(&mut self, disk: Incarnation) {
        if self.first_disk == Some(Incarnation(0)) {
            self.first_disk = Some(disk);
        }
    }

    pub(in crate::engine::host) fn end_repair(&mut self) {
        self.repair = None;
        self.granted_at = LogIndex::ZERO;
        self.is_outdated = false;
    }

    /// Follows the configuration of `node`, whose members have these `addresses`.
    pub(in crate::engine::host) fn follow(
        &mut self,
        node: &Node,
        incarnation: Incarnation,
        addresses: Book,
    ) {
        let configuration = node.configuration_in_force_ref();
        if configuration.is_blank() {
            return;
        }

        // While the node catches up, it passes configurations in which a lost disk had its id.
        let is_this_disk = [0, incarnation.0].contains(&configuration.incarnation(node.id()).0);
        self.is_voter = configuration.is_voter(node.id()) && is_this_disk;
        self.addresses = addresses;
        self.cluster = node.origin().cluster;

        let (committed, ..) = node.configuration(ConfigLevel::Committed);
        self.was_added |= self.is_joining && committed.incarnation(node.id()) == incarnation;
        // A new leader may still truncate a promotion that is not committed.
        if self.is_voter && node.configuration_index() <= node.commit() {
            self.is_joining = false;
        }
    }

    /// Records that `incarnation` may write the database from now on.
    pub(in crate::engine::host) fn add_incarnation(&mut self, incarnation: Incarnation) {
        self.first_disk.get_or_insert(incarnation);

        if !self.incarnations.contains(&incarnation) {
            self.incarnations.push(incarnation);
        }
        if self.incarnations.len() > INCARNATIONS_MAX {
            self.incarnations.remove(0);
        }
    }
}

/// Returns the types of the state machine that has last run with this host record.
#[cfg(feature = "io")]
pub(crate) fn recorded_types(record: Option<&[u8]>) -> RecordedTypes {
    record.and_then(HostRecord::decode).unwrap_or_default().recorded_types()
}

/// Returns the addresses of the members, according to a host record.
#[cfg(feature = "io")]
pub(crate) fn recorded_addresses(record: Option<&[u8]>) -> Book {
    record.and_then(HostRecord::decode).unwrap_or_default().addresses
}

/// Returns the incarnations that may have written the database, according to a host record.
#[cfg(feature = "io")]
pub(crate) fn recorded_incarnations(record: Option<&[u8]>) -> Vec<Incarnation> {
    record.and_then(HostRecord::decode).unwrap_or_default().incarnations
}
