//! The opening and closing of a server's connections.

use raft_core::{Input, Instant, NodeId};

use super::Host;
use crate::{
    Error,
    engine::{
        Access, ConnectionId, Decision, Identity,
        host::{
            connections::{
                handshake_checks::{Admission, may_be},
                reserved_places,
            },
            lifecycle::{replaced_clusters, second_cluster},
            repair::claimed_roles::remember_claim,
        },
        network::{
            Closed, Failure, FailureKind, Network,
            frame::{Control, Greeting, PREFACE},
        },
    },
};

/// Fails if the process that has dialed this server belongs to an untrusted user, and sends it the reason.
fn check_user(
    now: Instant,
    network: &mut Network,
    connection: ConnectionId,
) -> Result<(), Failure> {
    let access = network.access(connection);
    let Some(reason) = access.and_then(Access::rejection) else { return Ok(()) };

    let mut reply = PREFACE.to_vec();
    let kind = if access == Some(Access::Probes { user: None }) {
        // The usual cause is a process that has given up while its connection was in the backlog.
        FailureKind::Ended
    } else {
        reply.extend(Control::Forbidden(reason.clone()).encode());
        FailureKind::Unauthenticated
    };
    reply.extend(Control::Rejected(reason.clone()).encode());
    network.send(now, connection, &reply);
    Err(Failure::new(kind, reason))
}

impl Host {
    fn admission(&self) -> Admission<'_> {
        Admission {
            main: self.groups.main.group.as_ref(),
            greeting: self.greeter.current(),
            peers: &self.resources.peers,
            clients: &self.clients,
        }
    }

    pub(in crate::engine) fn on_accepted(
        &mut self,
        network: &mut Network,
        connection: ConnectionId,
    ) {
        self.clients.on_accepted(network, connection);
    }

    pub(in crate::engine) fn on_connected(
        &self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
    ) {
        network.greet(now, connection, self.greeter.current());
    }

    /// Fails if a removal has revoked the certificate.
    pub(in crate::engine) fn check_certificate(
        &self,
        identity: Identity,
        access: Access,
    ) -> Result<(), Failure> {
        self.removals.check_certificate(self.node(), identity, access)
    }

    pub(in crate::engine) fn check_connection(
        &self,
        network: &Network,
        connection: ConnectionId,
    ) -> Result<(), Failure> {
        self.removals.check_connection(self.node(), network, connection)
    }

    /// `dialed` is the node that this server expects, if it has dialed the connection.
    pub(super) fn on_handshake(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        dialed: Option<NodeId>,
        theirs: Greeting,
    ) -> Result<(), Failure> {
        self.clients.on_handshake(connection);
        let handle_of = match network.identity(connection) {
            Some(identity) if theirs.hello.node.is_none() => {
                reserved_places::server_of(&theirs, identity)
            }
            _ => None,
        };

        if dialed.is_some() {
            self.check_connection(network, connection)?;
            // A recovered cluster can stop this server only on a connection that this server has
            // dialed. A recovered copy of a directory, as in a drill, is therefore harmless at any
            // address that is not a member's.
            self.stop_if_replaced(network, connection, &theirs);
        } else {
            self.answer_handshake(now, network, connection, &theirs, handle_of.is_some())?;
            self.stop_if_accident(now, network, connection, &theirs);
        }
        replaced_clusters::check_peer(self.greeter.current(), &theirs)?;

        let Some(node) = dialed.or(theirs.hello.node) else {
            self.greeter.current().check_same_cluster(&theirs)?;
            self.clients.serve(network, self.groups.main.node(), connection, handle_of);
            return Ok(());
        };

        self.stop_if_unable_to_join(&theirs, dialed);
        self.admission().admit_peer(now, network, connection, node, &theirs)?;
        self.on_peer_connected(now, network, connection, node, theirs);
        if dialed.is_some() {
            // This server's greeting may have changed since it dialed.
            self.resources.peers.update(now, network, node, self.greeter.current());
        }
        Ok(())
    }

    /// Greets the process that has dialed this server, or tells it why it is rejected.
    fn answer_handshake(
        &self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        theirs: &Greeting,
        is_exempt_from_limits: bool,
    ) -> Result<(), Failure> {
        check_user(now, network, connection)?;

        let limit = if is_exempt_from_limits {
            None
        } else {
            self.admission().limit_reached(theirs.hello.node)
        };
        let excess = limit.map(|reason| Failure::new(FailureKind::Excess, reason));

        let Some(failure) = self.check_connection(network, connection).err().or(excess) else {
            // The greeting also shows a process of another cluster why it is rejected.
            network.greet(now, connection, self.greeter.current());
            return Ok(());
        };

        let rejection = Control::Rejected(failure.to_string()).encode();
        network.send(now, connection, &[PREFACE, &rejection[..]].concat());
        Err(failure)
    }

    fn stop_if_replaced(&mut self, network: &Network, connection: ConnectionId, theirs: &Greeting) {
        let log_end = (!self.repair.is_stand_in()).then(|| self.node().last().index);
        if theirs.hello.node.is_some_and(|node| may_be(node, network, connection))
            && let Some(error) =
                replaced_clusters::reason_to_stop(self.greeter.current(), theirs, log_end)
        {
            self.decide(Decision::ClusterReplaced);
            self.failure.get_or_insert(error);
        }
    }

    /// Stops a new server if its types differ from those of the existing cluster that it has dialed.
    fn stop_if_unable_to_join(&mut self, theirs: &Greeting, dialed: Option<NodeId>) {
        if self.groups.main.is_blank()
            && !self.is_repairing()
            && theirs.cluster_id().is_some()
            && self.greeter.current().check_same_cluster(theirs).is_ok()
            && let Some(node) = dialed
            && let Some(conflict) = self.groups.main.group.peer_conflict(&theirs.extension.schema)
        {
            let reason = format!(
                "this server cannot join, because {node} has incompatible types: {conflict}"
            );
            self.failure.get_or_insert(Error::Config(reason));
        }
    }

    fn stop_if_accident(
        &mut self,
        now: Instant,
        network: &Network,
        connection: ConnectionId,
        theirs: &Greeting,
    ) {
        let own = self.greeter.current();
        if self.record.may_be_accident
            && self.failure.is_none()
            && let Some(rival) =
                second_cluster::find(self.node(), own, theirs, self.repair.unix_ms(now))
            && may_be(rival, network, connection)
        {
            self.decide(Decision::SecondCluster { rival });
            self.record.rival = Some(rival);
            self.failure = Some(second_cluster::reason_to_stop(self.node().id(), rival));
        }
    }

    fn on_peer_connected(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        node: NodeId,
        theirs: Greeting,
    ) {
        if !self.resources.peers.is_outdated(connection, node, &theirs) {
            self.learn_from(node, &theirs);
        }
        if let Some(warning) = self.admission().compare_frame_limits(network, node, &theirs) {
            self.decide(Decision::FrameLimitsDiffer { warning });
        }

        self.resources.peers.on_open(now, network, connection, node, theirs);
        self.decide(Decision::PeerConnected { peer: node });
        self.groups.on_link_changed(node);

        if let Some(reminder) = self.groups.main.reminder_for(node) {
            network.send(now, connection, &Control::Acknowledged(reminder).encode());
        }
        self.removals.send(now, network, connection);
    }

    /// Handles the changed greeting of a connected peer.
    pub(super) fn on_greeting(&mut self, node: NodeId, theirs: Greeting) -> Result<(), Failure> {
        self.admission().check_greeting(&theirs, node)?;

        let known = self.resources.peers.greeting(node);
        let is_outdated = known.is_some_and(|known| theirs.precedes(known) == Some(true));
        if !is_outdated {
            self.learn_from(node, &theirs);
            self.resources.peers.on_greeting(node, theirs);
        }
        Ok(())
    }

    fn learn_from(&mut self, node: NodeId, theirs: &Greeting) {
        self.damaged.on_greeting(node, theirs, &mut self.resources.outbox);
        remember_claim(self.groups.main.node(), node, theirs, &mut self.record);
        if let Some(pending) = &theirs.extension.pending_removals {
            self.note_own_removal(&pending.removals);
        }

        self.add_reported_addresses(&theirs.hello.book);
        if let Some(address) = theirs.hello.book.get(&node) {
            self.addresses.claim(node, address);
        }

        self.record.replicates_addresses |= theirs.extension.replicates_addresses;
    }

    pub(in crate::engine) fn on_closed(
        &mut self,
        now: Instant,
        network: &Network,
        closed: &Closed,
    ) {
        let Closed { connection, address, failure, .. } = closed;
        let peer = self.resources.peers.node(*connection);
        self.clients.on_closed(*connection);
        self.needs_refresh |= peer.is_some();

        if let Some(node) = self.resources.peers.on_closed(now, network.timeout_ns(), *connection) {
            self.decide(Decision::PeerDisconnected { peer: node });
            self.groups.main.record_progress();
            self.resources.messages.forget(node);
            self.groups.on_link_changed(node);
            self.groups.main.step(now, Input::Unreachable(node));
        }

        if self.resources.messages.chunk_carriers.remove(connection)
            && let Some(node) = peer
        {
            self.groups.on_connection_lost(now, node);
        }

        let remote = peer.map_or_else(|| address.clone(), |node| format!("{node} at {address}"));
        self.note_failure(&remote, failure, closed.was_open);
    }

    pub(in crate::engine) fn note_failure(
        &mut self,
        remote: &str,
        failure: &Failure,
        was_open: bool,
    ) {
        let kind = failure.kind;
        if kind == FailureKind::Ended {
            return;
        }

        let is_notable = self.meters.counters.count_failure(kind);
        if is_notable || self.resources.outbox.has_listener() {
            let (remote, reason) = (remote.into(), failure.to_string());
            let decision = Decision::ConnectionFailed { remote, kind, reason, was_open };
            self.resources.outbox.decide_quietly(decision, is_notable);
        }
    }
}
