//! Remembers the nodes that operators have removed, and revokes their certificates.
//!
//! A configuration does not show whether a node was removed or has yet to join, and a repair also
//! removes a node for a moment. The leader therefore records each removal that an operator requests.
//! The members pass these records to each other and keep them in their host records. A joining node
//! receives them too, because it may have missed both its addition and its removal.
//!
//! A removal is only *pending* until its entry commits, because a later repair would otherwise look like
//! the completion of a removal that was truncated. Pending removals are shared and stored as well,
//! because the entry may commit under another leader.
//!
//! The record of a removal also names the server that has held the id since. If that server is down, the
//! repair of the removed one would otherwise take its place.

use std::collections::BTreeMap;

use raft_core::{
    ConfigAction, ConfigExpect, ConfigLevel, Incarnation, Instant, LogIndex, LogPosition, Node,
    NodeId, Role,
    client::{Request, protocol::Frame},
};

use super::host_record::HostRecord;
use crate::engine::{
    Access, ConnectionId, Identity,
    host::connections::{
        access_control::is_change,
        clients::Clients,
        peers::{Lane, Peers},
    },
    network::{
        Failure, FailureKind, Network,
        frame::{self, Control},
        removal::{Holder, PendingRemovals, Removal, RemovalExtension},
    },
};

/// The number of removed nodes that a cluster remembers.
const REMOVALS_MAX: usize = 1_024;
/// The number of removals that fit into a frame under the lowest frame limit.
const REMOVALS_PER_FRAME: usize = 56;
/// The time of a removal in a cluster without certificates. Such a removal revokes nothing.
const UNDATED: u64 = 0;

#[derive(Default)]
pub(in crate::engine::host) struct Removals {
    /// The latest removal of each node, oldest first.
    known: Vec<Removal>,
    /// The removals of the newest entry above the commit index.
    pending: Option<PendingRemovals>,
    /// The wall clock at the start of the engine, if this server has a certificate.
    unix_ms: Option<u64>,
    /// The records from each connected node. They count only once that node is known to be a member.
    received: BTreeMap<NodeId, Vec<Removal>>,
    has_news: bool,
    /// The indexes of the newest and the committed configuration at the last check of connections.
    checked_at: Option<[LogIndex; 2]>,
    /// When to close the connections with revoked peers, including those of this server's handle.
    close_peers_at: Option<Instant>,
}

/// The removals that a request asks for.
pub(in crate::engine::host) struct Requested {
    removals: Vec<Removal>,
    /// The index of the leader's configuration before the request.
    configuration_index: LogIndex,
}

/// Adds `new` to `known`, and returns whether that has changed. The order of the additions does not
/// matter, so all members arrive at the same list.
fn merge(known: &mut Vec<Removal>, new: &[Removal]) -> bool {
    let order = |removal: &Removal| (removal.unix_ms, removal.node, removal.incarnation);
    let mut all = [known.as_slice(), new].concat();
    all.sort_unstable_by_key(order);

    let mut latest = BTreeMap::new();
    for removal in all {
        let merged = latest.entry(removal.node).or_insert(removal);
        // The late copy of an old request has the later time, but the earlier base.
        *merged = Removal { extension: merged.extension.merge(removal.extension), ..removal };
    }

    let mut all: Vec<_> = latest.into_values().collect();
    all.sort_unstable_by_key(order);
    all.drain(..all.len().saturating_sub(REMOVALS_MAX));

    let has_changed = all != *known;
    *known = all;
    has_changed
}

fn is_committed_member(own: &Node, node: NodeId) -> bool {
    let (committed, ..) = own.configuration(ConfigLevel::Committed);
    committed.is_member(node)
}

impl Removals {
    pub(in crate::engine::host) fn new(record: &HostRecord, unix_ms: Option<u64>) -> Self {
        let known = record.removals.clone();
        let pending = record.pending_removals.clone();
        Self { known, pending, unix_ms, ..Self::default() }
    }

    pub(in crate::engine::host) fn known(&self) -> &[Removal] {
        &self.known
    }

    pub(in crate::engine::host) const fn pending(&self) -> Option<&PendingRemovals> {
        self.pending.as_ref()
    }

    /// Returns whether the commit index of `own` has reached the entry of the pending removals.
    pub(in crate::engine::host) fn is_decided(&self, own: &Node) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.entry.index <= own.commit())
    }

    pub(in crate::engine::host) const fn deadline(&self) -> Option<Instant> {
        self.close_peers_at
    }

    /// Returns the removals that the request `frame` asks for, if `own` is the leader.
    pub(in crate::engine::host) fn requested_by(
        &self,
        frame: &[u8],
        now: Instant,
        network: &Network,
        own: &Node,
        peers: &Peers,
    ) -> Option<Requested> {
        if !is_change(frame) || own.role() != Role::Leader {
            return None;
        }

        let Frame::Ask(_, request) = frame::decode_untyped(frame.into())? else { return None };
        let Request::Change(change) = *request else { return None };
        let configuration = own.configuration_in_force_ref();
        let nodes = match change.action {
            ConfigAction::Remove { node } => vec![node],
            ConfigAction::ReplaceVoters { voters, .. } => {
                let members = configuration.members().into_iter();
                members
                    .filter(|node| configuration.is_voter(*node) && !voters.contains(node))
                    .collect()
            }
            _ => return None,
        };

        // The late copy of a request must not end a claim that was granted after its base.
        let base = match change.expect {
            Some(ConfigExpect::Index(index)) => index.min(own.configuration_index()),
            _ => own.configuration_index(),
        };
        let extension = RemovalExtension { base, holder: Holder::default() };

        let removal = |node| {
            // The clock that dated the node's certificate may be ahead of this server's.
            let issued = peers.open_connections(node).map(|id| match network.access(id) {
                Some(Access::Member { issued_unix_ms }) => issued_unix_ms,
                _ => 0,
            });
            let unix_ms = match self.unix_ms {
                Some(started_ms) => issued.fold(started_ms + now.0 / 1_000_000, u64::max),
                None => UNDATED,
            };
            Removal { node, incarnation: self.latest_disk(own, node), unix_ms, extension }
        };
        let removals = nodes.into_iter().map(removal).collect();
        Some(Requested { removals, configuration_index: own.configuration_index() })
    }

    /// Returns the disk that `node` has, or had until its removal, so that a repeated request names the
    /// same disk as the first one.
    fn latest_disk(&self, own: &Node, node: NodeId) -> Incarnation {
        for level in [ConfigLevel::InForce, ConfigLevel::Committed] {
            let (configuration, ..) = own.configuration(level);
            if configuration.is_member(node) {
                return configuration.incarnation(node);
            }
        }

        let earlier = self.known.iter().find(|removal| removal.node == node);
        earlier.map_or(Incarnation(0), |removal| removal.incarnation)
    }

    /// Records those of the `requested` removals that the leader `own` has not rejected.
    pub(in crate::engine::host) fn on_request_handled(&mut self, requested: Requested, own: &Node) {
        // A newer entry must not displace removals that have just been committed.
        self.decide_pending(own);

        let Requested { mut removals, configuration_index } = requested;
        let is_accepted = own.configuration_index() != configuration_index;
        removals.retain(|removal| {
            let is_member = own.configuration_in_force_ref().is_member(removal.node);
            // Such a copy would revoke a certificate that has been issued since.
            let is_late_copy = removal.extension.base < configuration_index && self.covers(removal);
            is_accepted || !(is_member || is_late_copy)
        });

        // The removal of a non-member depends on no entry.
        let (removals, complete): (Vec<_>, Vec<_>) =
            removals.into_iter().partition(|removal| is_committed_member(own, removal.node));
        self.has_news |= merge(&mut self.known, &complete);

        let index = own.configuration_index();
        if !removals.is_empty()
            && let Some(term) = own.term_at(index)
        {
            let entry = LogPosition { term, index };
            self.add_pending(own, &PendingRemovals { entry, removals });
        }
    }

    /// Returns whether a known removal of the same node has at least the base of `removal`.
    fn covers(&self, removal: &Removal) -> bool {
        let base = removal.extension.base;
        self.known.iter().any(|known| known.node == removal.node && known.extension.base >= base)
    }

    /// Confirms or drops `new` if its index is committed, and otherwise keeps it unless it is outdated.
    fn add_pending(&mut self, own: &Node, new: &PendingRemovals) {
        if new.entry.index <= own.commit() {
            let mut confirmed = new.removals.clone();
            confirmed.retain(|removal| match own.term_at(new.entry.index) {
                Some(term) => term == new.entry.term,
                // The entry has been compacted, so only its effect is left as evidence.
                None => !is_committed_member(own, removal.node),
            });
            self.has_news |= merge(&mut self.known, &confirmed);
            return;
        }

        // The leader that has appended the newer entry had decided all earlier ones.
        match &mut self.pending {
            Some(pending) if pending.entry > new.entry => {}
            Some(pending) if pending.entry == new.entry => {
                merge(&mut pending.removals, &new.removals);
            }
            _ => self.pending = Some(new.clone()),
        }
    }

    fn decide_pending(&mut self, own: &Node) {
        if let Some(pending) = self.pending.take() {
            self.add_pending(own, &pending);
        }
    }

    /// Decides the pending removals if possible, and adopts those of the connected members.
    pub(in crate::engine::host) fn update_pending(&mut self, own: &Node, peers: &Peers) {
        self.decide_pending(own);

        for (node, greeting) in peers.connected() {
            if let Some(theirs) = &greeting.extension.pending_removals
                && own.configuration_in_force_ref().is_member(node)
            {
                self.add_pending(own, theirs);
            }
        }
    }

    pub(in crate::engine::host) fn on_received(&mut self, from: NodeId, removals: &[Removal]) {
        merge(self.received.entry(from).or_default(), removals);
    }

    /// Records the connected members that hold the id of a removed node.
    fn update_holders(&mut self, own: &Node, peers: &Peers) {
        let configuration = own.configuration_in_force_ref();
        let listed_at = own.configuration_index();

        for Removal { node, extension, .. } in &mut self.known {
            let Some(greeting) = peers.greeting(*node) else { continue };
            let disk = configuration.incarnation(*node);
            if disk == Incarnation(0) || greeting.hello.disks.get(node) != Some(&disk) {
                continue;
            }

            let first_disk =
                peers.extension(*node).map_or(Incarnation(0), |theirs| theirs.first_disk);
            let holder = Holder { listed_at, disk, first_disk };
            let known = extension.holder;
            if holder > known && (disk != known.disk || first_disk != known.first_disk) {
                extension.holder = holder;
                self.has_news = true;
            }
        }
    }

    /// Adopts the records from members, and sends any news to all connected nodes. Returns whether
    /// the known removals have changed since the last call.
    pub(in crate::engine::host) fn exchange(
        &mut self,
        now: Instant,
        network: &mut Network,
        own: &Node,
        peers: &Peers,
    ) -> bool {
        self.received.retain(|from, removals| {
            let is_member = own.configuration_in_force_ref().is_member(*from);
            if is_member {
                self.has_news |= merge(&mut self.known, removals);
            }
            !is_member && peers.greeting(*from).is_some()
        });
        self.update_holders(own, peers);
        if !self.has_news {
            return false;
        }

        self.has_news = false;
        self.checked_at = None;
        for (node, _) in peers.connected() {
            if let Some(connection) = peers.connection(node, Lane::Urgent) {
                self.send(now, network, connection);
            }
        }
        true
    }

    pub(in crate::engine::host) fn send(
        &self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
    ) {
        for removals in self.known.chunks(REMOVALS_PER_FRAME) {
            network.send(now, connection, &Control::Removed(removals.to_vec()).encode());
        }
    }

    /// Fails if a removal has revoked the certificate.
    pub(in crate::engine::host) fn check_certificate(
        &self,
        own: &Node,
        identity: Identity,
        access: Access,
    ) -> Result<(), Failure> {
        let (Identity::Node(node), Access::Member { issued_unix_ms }) = (identity, access) else {
            return Ok(());
        };

        // The node's vote may be needed until a joint configuration has been left.
        let is_committed = |removal: &Removal| {
            [ConfigLevel::InForce, ConfigLevel::Committed].into_iter().all(|level| {
                let (configuration, ..) = own.configuration(level);
                !configuration.is_member(node)
                    || configuration.incarnation(node) != removal.incarnation
            })
        };
        let Some(removal) = self.known.iter().find(|removal| removal.node == node) else {
            return Ok(());
        };
        let is_covered = removal.unix_ms != UNDATED && issued_unix_ms <= removal.unix_ms;
        if !is_covered || !is_committed(removal) {
            return Ok(());
        }

        let reason = format!(
            "the certificate of {node} is revoked, because {node} was removed from the cluster; to \
             join again, the node needs a newly issued certificate"
        );
        Err(Failure::new(FailureKind::Unauthenticated, reason))
    }

    pub(in crate::engine::host) fn check_connection(
        &self,
        own: &Node,
        network: &Network,
        connection: ConnectionId,
    ) -> Result<(), Failure> {
        let peer = network.identity(connection).zip(network.access(connection));
        peer.map_or(Ok(()), |(identity, access)| self.check_certificate(own, identity, access))
    }

    /// Closes the connections whose certificates have been revoked: those of clients immediately, and
    /// all others after a maximum election timeout.
    pub(in crate::engine::host) fn close_revoked(
        &mut self,
        now: Instant,
        network: &mut Network,
        own: &Node,
        clients: &Clients,
    ) {
        if self.known.last().is_none_or(|latest| latest.unix_ms == UNDATED) {
            return;
        }

        let levels = [ConfigLevel::InForce, ConfigLevel::Committed];
        let indexes = levels.map(|level| own.configuration(level).1);
        let has_changed = self.checked_at != Some(indexes);
        self.checked_at = Some(indexes);

        let is_due = self.close_peers_at.is_some_and(|at| at <= now);
        if is_due {
            self.close_peers_at = None;
        }
        if has_changed {
            // A removed node needs its connections for a moment, to learn that it is out.
            self.close_peers_at.get_or_insert(now.plus(own.options().election_max_ns));
        }

        let connections: Vec<_> = match (is_due, has_changed) {
            (true, _) => network.connections().collect(),
            (false, true) => clients.served().collect(),
            (false, false) => return,
        };
        for connection in connections {
            if let Err(failure) = self.check_connection(own, network, connection) {
                network.finish(now, connection, failure);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_removals_are_kept_in_any_order_of_arrival() {
        let removal = |node, unix_ms| Removal {
            node: NodeId(node),
            incarnation: Incarnation(1),
            unix_ms,
            extension: RemovalExtension::default(),
        };
        let many: Vec<_> = (1..=1_025).map(|node| removal(node, node)).collect();
        let mut first = Vec::new();
        let mut second = vec![removal(1, 2_000)];

        assert!(merge(&mut first, &many));
        assert!(merge(&mut first, &second));
        assert!(merge(&mut second, &many));
        assert!(!merge(&mut second, &many));

        assert_eq!(first, second);
        assert_eq!(first.len(), REMOVALS_MAX);
        assert_eq!(first[0], removal(3, 3));
    }

    #[test]
    fn the_late_copy_of_an_old_request_does_not_lower_the_base() {
        let based_on = |base| RemovalExtension { base: LogIndex(base), holder: Holder::default() };
        let newer = Removal {
            node: NodeId(1),
            incarnation: Incarnation(1),
            unix_ms: 5,
            extension: based_on(20),
        };
        let copy = Removal { unix_ms: 6, extension: based_on(10), ..newer };

        for [first, second] in [[newer, copy], [copy, newer]] {
            let mut known = vec![first];
            merge(&mut known, &[second]);
            assert_eq!(known, [Removal { unix_ms: 6, ..newer }]);
        }
    }
}
