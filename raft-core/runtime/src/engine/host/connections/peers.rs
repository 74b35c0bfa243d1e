//! The connections between a server and the other nodes.
//!
//! Each server dials one connection to each peer. It sends votes and heartbeats on that connection,
//! and entries and snapshots on the one that the peer has dialed. A slow link therefore cannot
//! delay a heartbeat behind bulk data.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{Instant, NodeId};

use super::addresses::Addresses;
use crate::engine::{
    ConnectionId,
    network::{
        Failure, FailureKind, Network, Owner, Watchdog,
        frame::{Control, Extension, Greeting},
    },
};

/// The number of failed dials after which the pause between dials stops growing.
const BACKOFF_STEPS_MAX: u64 = 10;

/// Which of a peer's connections a frame should use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::host) enum Lane {
    Urgent,
    Bulk,
}

/// A connection that this server has dialed.
#[derive(Clone, Copy)]
struct Dialed {
    connection: ConnectionId,
    /// Whether the handshake is complete.
    is_open: bool,
}

#[derive(Default)]
struct Peer {
    dialed: Option<Dialed>,
    accepted: Option<ConnectionId>,
    /// The peer's latest greeting, while it is connected.
    greeting: Option<Greeting>,
    /// When the latest handshake was completed.
    opened_at: Instant,
    /// Selects the address for the next dial.
    attempt: usize,
    failures: u64,
    is_needed: bool,
}

impl Peer {
    fn open_dialed(&self) -> Option<ConnectionId> {
        self.dialed.filter(|dialed| dialed.is_open).map(|dialed| dialed.connection)
    }

    fn connection(&self, lane: Lane) -> Option<ConnectionId> {
        match lane {
            Lane::Urgent => self.open_dialed().or(self.accepted),
            Lane::Bulk => self.accepted.or(self.open_dialed()),
        }
    }
}

#[derive(Default)]
pub(in crate::engine::host) struct Peers {
    peers: BTreeMap<NodeId, Peer>,
    nodes: BTreeMap<ConnectionId, NodeId>,
    /// The run of the peer on each connection whose handshake has stated a run id.
    runs: BTreeMap<ConnectionId, u64>,
    /// When to dial each peer to which the server needs a connection that it does not have.
    dials: BTreeMap<NodeId, Instant>,
}

impl Peers {
    /// Returns the node at the other end of `connection`, or the one that was dialed.
    pub(in crate::engine::host) fn node(&self, connection: ConnectionId) -> Option<NodeId> {
        self.nodes.get(&connection).copied()
    }

    pub(in crate::engine::host) fn greeting(&self, node: NodeId) -> Option<&Greeting> {
        self.peers.get(&node)?.greeting.as_ref()
    }

    /// Returns the runtime's part of the greeting, unless `node` is down.
    pub(in crate::engine::host) fn extension(&self, node: NodeId) -> Option<&Extension> {
        Some(&self.greeting(node)?.extension)
    }

    /// Returns the application version of `node`, if it is connected and knows the rules that a group adopts.
    pub(in crate::engine::host) fn version_with_rules(&self, node: NodeId) -> Option<u32> {
        crate::schema::version_with_rules(&self.extension(node)?.schema)
    }

    /// Returns the connected nodes and their greetings.
    pub(in crate::engine::host) fn connected(&self) -> impl Iterator<Item = (NodeId, &Greeting)> {
        self.peers.iter().filter_map(|(node, peer)| Some((*node, peer.greeting.as_ref()?)))
    }

    /// Returns whether this server needs `node`, but has neither reached it nor failed to.
    pub(in crate::engine::host) fn awaits_first_dial(&self, node: NodeId) -> bool {
        let is_untried = |peer: &Peer| peer.greeting.is_none() && peer.failures == 0;
        self.peers.get(&node).is_some_and(|peer| peer.is_needed && is_untried(peer))
    }

    /// Returns whether a connection with `node` has opened since `time`, as it does after a restart.
    pub(in crate::engine::host) fn has_connected_since(&self, node: NodeId, time: Instant) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.opened_at >= time)
    }

    /// Returns the nodes that have dialed this server.
    pub(in crate::engine::host) fn visitors(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.accepted.is_some()).map(|(node, _)| *node)
    }

    pub(in crate::engine::host) fn connection(
        &self,
        node: NodeId,
        lane: Lane,
    ) -> Option<ConnectionId> {
        self.peers.get(&node)?.connection(lane)
    }

    /// Returns all connections with other nodes, including the dials in progress.
    pub(in crate::engine::host) fn connections(&self) -> impl Iterator<Item = ConnectionId> {
        self.nodes.keys().copied()
    }

    /// Returns the connections with `node` whose handshake is complete.
    pub(in crate::engine::host) fn open_connections(
        &self,
        node: NodeId,
    ) -> impl Iterator<Item = ConnectionId> {
        let peer = self.peers.get(&node).into_iter();
        peer.flat_map(|peer| peer.accepted.into_iter().chain(peer.open_dialed()))
    }

    /// Sets the nodes to which this server needs a connection.
    pub(in crate::engine::host) fn set_needed(
        &mut self,
        now: Instant,
        network: &mut Network,
        needed: &BTreeSet<NodeId>,
    ) {
        for node in needed {
            self.peers.entry(*node).or_default();
        }

        self.peers.retain(|node, peer| {
            // A visitor gets its replies on its own connection.
            peer.is_needed = needed.contains(node);
            match peer.dialed {
                None if peer.is_needed => _ = self.dials.entry(*node).or_insert(now),
                None => _ = self.dials.remove(node),
                // A node that was just removed has dialed this server too, and learns of its removal
                // on that connection.
                Some(Dialed { connection, .. }) if !peer.is_needed => {
                    network
                        .close(connection, Failure::new(FailureKind::Ended, "it is not a member"));
                }
                Some(_) => {}
            }

            peer.is_needed || peer.dialed.is_some() || peer.accepted.is_some()
        });
    }

    pub(in crate::engine::host) fn deadline(&self) -> Option<Instant> {
        self.dials.values().copied().min()
    }

    /// Starts the dials that are due.
    pub(in crate::engine::host) fn dial(
        &mut self,
        now: Instant,
        network: &mut Network,
        addresses: &Addresses,
    ) {
        for (node, _) in self.dials.extract_if(.., |_, at| *at <= now) {
            if let Some(peer) = self.peers.get_mut(&node)
                && let Some(address) = addresses.candidate(node, peer.attempt)
            {
                let connection = network.dial(now, Owner::Host, address.clone(), Some(node));
                peer.dialed = Some(Dialed { connection, is_open: false });
                self.nodes.insert(connection, node);
            }
        }
    }

    /// Returns whether `node` has sent a newer greeting than that of the handshake on `connection`.
    ///
    /// If this process is paused, the dialer can restart before its connection is accepted. Greetings of
    /// different runs have no common serial, so their configuration indexes decide.
    pub(in crate::engine::host) fn is_outdated(
        &self,
        connection: ConnectionId,
        node: NodeId,
        greeting: &Greeting,
    ) -> bool {
        let Some(known) = self.greeting(node) else { return false };
        if let Some(is_older) = greeting.precedes(known) {
            return is_older;
        }

        let is_newly_accepted = !self.nodes.contains_key(&connection);
        let is_same_disk = known.hello.disks.get(&node) == greeting.hello.disks.get(&node);

        is_newly_accepted
            && is_same_disk
            && known.has_configuration_after(greeting.extension.configuration_index)
    }

    /// Records a completed handshake with `node`.
    pub(in crate::engine::host) fn on_open(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        node: NodeId,
        greeting: Greeting,
    ) {
        let is_dialed = self.nodes.contains_key(&connection);
        network
            .watch(connection, Watchdog { expects_replies: true, acknowledges: true, pings: true });

        if let Some(run) = greeting.run() {
            self.runs.insert(connection, run);
        }

        let is_outdated = self.is_outdated(connection, node, &greeting);
        let peer = self.peers.entry(node).or_default();
        peer.opened_at = now;
        if !is_outdated {
            peer.greeting = Some(greeting);
        }

        if is_dialed {
            peer.dialed = Some(Dialed { connection, is_open: true });
            peer.failures = 0;
            return;
        }

        self.nodes.insert(connection, node);
        if let Some(older) = peer.accepted.replace(connection) {
            network.close(older, Failure::new(FailureKind::Ended, "the node has connected again"));
        }
        // The node is evidently running, so do not wait for the end of the backoff.
        if let Some(at) = self.dials.get_mut(&node) {
            *at = now;
        }
    }

    pub(in crate::engine::host) fn on_greeting(&mut self, node: NodeId, greeting: Greeting) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.greeting = Some(greeting);
        }
    }

    /// Closes the connections with each peer whose greeting comes from a run that is no longer connected,
    /// so that a new handshake replaces that greeting.
    ///
    /// The last greeting of a process can arrive after the first one of its successor, which has no
    /// reason to repeat its own.
    pub(in crate::engine::host) fn renew_stale_greetings(&self, network: &mut Network) {
        for (node, greeting) in self.connected() {
            let is_same_run = |connection| self.runs.get(&connection).copied() == greeting.run();
            if self.open_connections(node).any(is_same_run) {
                continue;
            }

            for connection in self.open_connections(node) {
                network
                    .close(connection, Failure::new(FailureKind::Ended, "the node has restarted"));
            }
        }
    }

    /// Forgets a connection. Returns its node if messages may have been lost with it.
    pub(in crate::engine::host) fn on_closed(
        &mut self,
        now: Instant,
        timeout_ns: u64,
        connection: ConnectionId,
    ) -> Option<NodeId> {
        self.runs.remove(&connection);
        let node = self.nodes.remove(&connection)?;
        let peer = self.peers.get_mut(&node)?;

        let mut was_open = true;
        if peer.accepted == Some(connection) {
            peer.accepted = None;
        }
        if let Some(dialed) = peer.dialed.take_if(|dialed| dialed.connection == connection) {
            was_open = dialed.is_open;
            if !was_open {
                peer.attempt = peer.attempt.wrapping_add(1);
            }
            peer.failures = BACKOFF_STEPS_MAX.min(peer.failures + 1);
            // With the default timeout, the pause grows from 100 ms to one second.
            let pause_ns = timeout_ns / 3 / BACKOFF_STEPS_MAX * peer.failures;
            if peer.is_needed {
                self.dials.insert(node, now.plus(pause_ns));
            }
        }

        if peer.accepted.is_none() && peer.open_dialed().is_none() {
            peer.greeting = None;
        }
        was_open.then_some(node)
    }

    /// Sends this server's new greeting to `node`.
    pub(in crate::engine::host) fn update(
        &self,
        now: Instant,
        network: &mut Network,
        node: NodeId,
        own: &Greeting,
    ) {
        if let Some(connection) = self.connection(node, Lane::Urgent) {
            network.send(now, connection, &Control::Greeting(own.clone().into()).encode());
        }
    }
}
