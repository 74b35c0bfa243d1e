//! Revokes the certificates of the nodes that operators have removed.
//!
//! A configuration does not show whether a node was removed or has yet to join, and a repair also
//! removes a node for a moment. The leader therefore records each removal that an operator requests.
//! The members pass these records to each other and keep them in their host records.

use std::collections::BTreeMap;

use bytes::BytesMut;
use raft_core::{
    ConfigAction, ConfigLevel, Instant, LogIndex, NodeId, Role,
    client::{Request, protocol::Frame},
};

use super::{Host, access::is_change, peers::Lane};
use crate::engine::{
    Access, ConnectionId, Identity,
    group::Caller,
    network::{
        Failure, FailureKind, Network,
        frame::{self, Control, Removal},
    },
};

/// The number of removed nodes that a cluster remembers.
const REMOVALS_MAX: usize = 1_024;
/// The number of removals that fit into a frame under the lowest frame limit.
const REMOVALS_PER_FRAME: usize = 128;

#[derive(Default)]
pub(super) struct Removals {
    /// The wall clock at the start of the engine, if this server has a certificate.
    unix_ms: Option<u64>,
    /// The records from each connected node. They count only once that node is known to be a member.
    received: BTreeMap<NodeId, Vec<Removal>>,
    has_news: bool,
    /// The indexes of the newest and the committed configuration at the last check of connections.
    checked_at: Option<[LogIndex; 2]>,
    /// When to close the connections with revoked peers, including those of this server's handle.
    pub(super) close_peers_at: Option<Instant>,
}

impl Removals {
    pub(super) fn new(unix_ms: Option<u64>) -> Self {
        Self { unix_ms, ..Self::default() }
    }
}

/// Adds `new` to `known`, and returns whether that has changed. The order of the additions does not
/// matter, so all members arrive at the same list.
fn merge(known: &mut Vec<Removal>, new: &[Removal]) -> bool {
    let order = |it: &Removal| (it.unix_ms, it.node, it.incarnation);
    let mut all = [known.as_slice(), new].concat();
    all.sort_unstable_by_key(order);
    let latest: BTreeMap<_, _> = all.into_iter().map(|it| (it.node, it)).collect();
    let mut all: Vec<_> = latest.into_values().collect();
    all.sort_unstable_by_key(order);
    all.drain(..all.len().saturating_sub(REMOVALS_MAX));
    std::mem::replace(known, all) != *known
}

impl Host {
    /// Passes a request to the group, and records the removals that it causes.
    pub(super) fn on_request(
        &mut self,
        now: Instant,
        network: &Network,
        from: Caller,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        let mut removals = self.removals_in(now, network, &frame).unwrap_or_default();
        let before = self.node().configuration_index();
        self.group.on_request(now, from, frame)?;
        if !removals.is_empty() {
            let node = self.group.node();
            let is_accepted = node.configuration_index() != before;
            removals
                .retain(|it| is_accepted || !node.configuration_in_force_ref().is_member(it.node));
            self.removals.has_news |= merge(&mut self.record.removals, &removals);
            self.is_stale = true;
        }
        Ok(())
    }

    /// Returns the removals that the request `frame` asks this leader for.
    fn removals_in(&self, now: Instant, network: &Network, frame: &[u8]) -> Option<Vec<Removal>> {
        let started_ms = self.removals.unix_ms?;
        if !is_change(frame) || self.node().role() != Role::Leader {
            return None;
        }
        let Frame::Ask(_, request) = frame::decode_untyped(frame.into())? else { return None };
        let Request::Change(change) = *request else { return None };
        let configuration = self.node().configuration_in_force_ref();
        let nodes = match change.action {
            ConfigAction::Remove { node } => vec![node],
            ConfigAction::ReplaceVoters { voters, .. } => {
                let members = configuration.members().into_iter();
                members.filter(|it| configuration.is_voter(*it) && !voters.contains(it)).collect()
            }
            _ => return None,
        };
        let removal = |node| {
            // The clock that dated the node's certificate may be ahead of this server's.
            let issued = self.peers.open_connections(node).map(|it| match network.access(it) {
                Some(Access::Member { issued_unix_ms }) => issued_unix_ms,
                _ => 0,
            });
            let unix_ms = issued.fold(started_ms + now.0 / 1_000_000, u64::max);
            // A retry finds the node only in the committed configuration.
            let (committed, ..) = self.node().configuration(ConfigLevel::Committed);
            let listing = if configuration.is_member(node) { configuration } else { committed };
            Removal { node, incarnation: listing.incarnation(node), unix_ms }
        };
        Some(nodes.into_iter().map(removal).collect())
    }

    pub(super) fn on_removals(&mut self, from: NodeId, removals: &[Removal]) {
        merge(self.removals.received.entry(from).or_default(), removals);
        self.is_stale = true;
    }

    /// Adopts the records from members, and sends any news to all connected nodes.
    pub(super) fn exchange_removals(&mut self, now: Instant, network: &mut Network) {
        let Removals { received, has_news, .. } = &mut self.removals;
        received.retain(|from, removals| {
            let is_member = self.group.node().configuration_in_force_ref().is_member(*from);
            *has_news |= is_member && merge(&mut self.record.removals, removals);
            !is_member && self.peers.greeting(*from).is_some()
        });
        if std::mem::take(has_news) {
            self.removals.checked_at = None;
            for (node, _) in self.peers.connected() {
                if let Some(connection) = self.peers.connection(node, Lane::Urgent) {
                    self.send_removals(now, network, node, connection);
                }
            }
        }
    }

    pub(super) fn send_removals(
        &self,
        now: Instant,
        network: &mut Network,
        to: NodeId,
        connection: ConnectionId,
    ) {
        if self.peers.greeting(to).is_some_and(|greeting| greeting.extension.is_some()) {
            for removals in self.record.removals.chunks(REMOVALS_PER_FRAME) {
                network.send(now, connection, &Control::Removed(removals.to_vec()).encode());
            }
        }
    }

    /// Fails if a removal has revoked the certificate.
    pub(in crate::engine) fn check_certificate(
        &self,
        identity: Identity,
        access: Access,
    ) -> Result<(), Failure> {
        let (Identity::Node(node), Access::Member { issued_unix_ms }) = (identity, access) else {
            return Ok(());
        };
        // A removal that is not committed may still be truncated, and may need the node's vote.
        let is_committed = |removal: &Removal| {
            [ConfigLevel::InForce, ConfigLevel::Committed].into_iter().all(|level| {
                let (it, ..) = self.node().configuration(level);
                !it.is_member(node) || it.incarnation(node) != removal.incarnation
            })
        };
        let removal = self.record.removals.iter().find(|removal| removal.node == node);
        if !removal.is_some_and(|it| issued_unix_ms <= it.unix_ms && is_committed(it)) {
            return Ok(());
        }
        let why = format!(
            "the certificate of {node} is revoked, because {node} was removed from the cluster; to \
             join again, the node needs a newly issued certificate"
        );
        Err(Failure::new(FailureKind::Unauthenticated, why))
    }

    pub(in crate::engine) fn check_connection(
        &self,
        network: &Network,
        connection: ConnectionId,
    ) -> Result<(), Failure> {
        let peer = network.identity(connection).zip(network.access(connection));
        peer.map_or(Ok(()), |(identity, access)| self.check_certificate(identity, access))
    }

    /// Closes the connections whose certificates have been revoked since the last call.
    pub(super) fn close_revoked(&mut self, now: Instant, network: &mut Network) {
        if self.record.removals.is_empty() {
            self.removals.close_peers_at = None;
            return;
        }
        let levels = [ConfigLevel::InForce, ConfigLevel::Committed];
        let indexes = levels.map(|level| self.node().configuration(level).1);
        let has_changed = self.removals.checked_at.replace(indexes) != Some(indexes);
        let is_due = self.removals.close_peers_at.take_if(|at| *at <= now).is_some();
        if has_changed {
            // A removed node needs its connections for a moment, to learn that it is out.
            let at = now.plus(self.node().options().election_max_ns);
            self.removals.close_peers_at.get_or_insert(at);
        }
        let connections: Vec<_> = match (is_due, has_changed) {
            (true, _) => network.connections().collect(),
            (false, true) => self.clients.keys().copied().collect(),
            (false, false) => return,
        };
        for connection in connections {
            if let Err(failure) = self.check_connection(network, connection) {
                network.finish(now, connection, failure);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::Incarnation;

    use super::*;

    #[test]
    fn the_latest_removals_are_kept_in_any_order_of_arrival() {
        let removal =
            |node, unix_ms| Removal { node: NodeId(node), incarnation: Incarnation(1), unix_ms };
        let many: Vec<_> = (1..=1_025).map(|node| removal(node, node)).collect();
        let (mut first, mut second) = (Vec::new(), vec![removal(1, 2_000)]);
        assert!(merge(&mut first, &many) && merge(&mut first, &second));
        assert!(merge(&mut second, &many) && !merge(&mut second, &many));
        assert_eq!((&first, first.len(), first[0]), (&second, REMOVALS_MAX, removal(3, 3)));
    }
}
