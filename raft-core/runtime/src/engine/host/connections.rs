//! How a server admits connections, and where it passes their frames.

use bytes::BytesMut;
use raft_core::{
    Input, Instant, NodeId,
    client::{
        Never,
        protocol::{Frame, Stranger},
    },
};

use super::{Host, handles, rollback::find_loss};
use crate::{
    engine::{
        Access, ConnectionId, Identity, Level,
        group::Caller,
        network::{
            Closed, Failure, FailureKind, Incoming, Network,
            frame::{self, Control, Greeting, PREFACE, kind},
        },
    },
    request::command::{CatalogueCommand, Command, CommandReply},
    store::is_named,
};

/// The maximum number of connected nodes that are not members, such as those about to join.
const VISITORS_MAX: usize = 64;

impl Host {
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
        network.greet(now, connection, &self.greeting);
    }

    pub(in crate::engine) fn on_incoming(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        incoming: Incoming,
    ) {
        let result = match (incoming, self.peers.node(connection)) {
            (Incoming::Frame(frame), Some(node)) => {
                self.peers.on_frame(network, node);
                self.on_peer_frame(now, network, node, frame)
            }
            (Incoming::Frame(frame), None)
                if network.access(connection) == Some(Access::Client)
                    && !self.is_for_all(&frame) =>
            {
                self.forbid(now, network, connection, frame)
            }
            (Incoming::Frame(frame), None) if self.is_routed(&frame) => {
                self.on_routed_request(now, network, Some(connection), frame)
            }
            (Incoming::Frame(frame), None) => {
                let caller = match self.clients.is_extended(connection) {
                    true => Caller::Remote(connection),
                    false => Caller::Legacy(connection),
                };
                self.on_request(now, network, caller, frame)
            }
            (Incoming::Handshake(greeting), dialed) => {
                self.on_handshake(now, network, connection, dialed, *greeting)
            }
            (Incoming::Control(Control::Greeting(greeting)), Some(node)) => {
                self.check_peer(&greeting, node).map(|()| {
                    self.learn_from(node, &greeting);
                    self.peers.on_greeting(node, *greeting);
                })
            }
            (Incoming::Control(Control::Command(number, command)), None) => {
                let reply = match (&command, network.access(connection)) {
                    (Command::Status | Command::Catalogue(CatalogueCommand::List(_)), _) => {
                        self.on_command(now, &command)
                    }
                    (_, Some(Access::Client)) => {
                        CommandReply::Declined(Never::Forbidden.to_string())
                    }
                    _ => self.on_command(now, &command),
                };
                network.respond(now, connection, &Control::Reply(number, reply).encode());
                Ok(())
            }
            (Incoming::Control(Control::Comparison(frame)), Some(node)) => {
                self.on_comparison_frame(now, network, node, frame);
                Ok(())
            }
            (Incoming::Control(control), Some(node)) => {
                self.on_peer_control(now, node, &control);
                Ok(())
            }
            (Incoming::Control(_), None) => Ok(()),
            (Incoming::Http(path), _) => {
                self.check_connection(network, connection).and_then(|()| {
                    network.send(now, connection, self.http_response(now, &path).as_bytes());
                    Err(Failure::new(FailureKind::Ended, "the page was served"))
                })
            }
        };
        if let Err(failure) = result {
            network.finish(now, connection, failure);
        }
    }

    /// Passes a request to the group, and records the removals that it causes.
    fn on_request(
        &mut self,
        now: Instant,
        network: &Network,
        from: Caller,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        let requested = self.removals.requested_by(&frame, now, network, self.node(), &self.peers);
        self.group.on_request(now, from, frame)?;

        if let Some(requested) = requested {
            self.removals.on_request_handled(requested, self.group.node());
            self.is_stale = true;
        }
        Ok(())
    }

    fn on_command(&mut self, now: Instant, command: &Command) -> CommandReply {
        match command {
            Command::Status => CommandReply::status(self.status(now)),
            Command::Skip { index, digest } => self
                .group
                .skip(now, *index, *digest)
                .map_or_else(CommandReply::Declined, |()| CommandReply::Begun),
            Command::Compare(awaited) => self.group.compare(*awaited),
            Command::Catalogue(command) => self.on_catalogue_command(command),
        }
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

    fn on_peer_control(&mut self, now: Instant, from: NodeId, control: &Control) {
        match *control {
            Control::Acknowledged(reminder) => {
                if let Some(loss) = find_loss(self.group.as_ref(), from, reminder) {
                    self.on_rollback(loss);
                }
            }
            Control::Rebuild(incarnation, seat) => self.on_rebuild(incarnation, seat),
            Control::Removed(ref removals) => {
                self.removals.on_received(from, removals);
                self.is_stale = true;
            }
            Control::NeedsEntryAfter(index) if self.node().last().index <= index => {
                self.group.propose_empty(now);
            }
            _ => {}
        }
    }

    /// Reminds `node`, which has just connected, of what it has acknowledged.
    fn remind(
        &mut self,
        now: Instant,
        network: &mut Network,
        node: NodeId,
        connection: ConnectionId,
    ) {
        let is_extended = self.peers.greeting(node).is_some_and(|it| it.extension.is_some());
        if let Some(reminder) =
            self.reminders.for_peer(self.group.node(), node).filter(|_| is_extended)
        {
            network.send(now, connection, &Control::Acknowledged(reminder).encode());
        }
    }

    /// Treats the data directory as corrupt, because a replica lacks what it has acknowledged.
    pub(super) fn on_rollback(&mut self, loss: String) {
        if !self.has_ended() {
            self.failure.get_or_insert(self.disk.corruption(loss).into());
        }
    }

    /// Handles an encoded administrative request from this process.
    pub(in crate::engine) fn on_local_request(
        &mut self,
        now: Instant,
        network: &mut Network,
        frame: &[u8],
    ) {
        match frame::split(frame) {
            _ if self.is_routed(frame) => {
                _ = self.on_routed_request(now, network, None, frame.into())
            }
            (Some(kind::CONTROL), body) => {
                if let Some(Control::Command(number, command)) = Control::decode(body) {
                    let reply = Control::Reply(number, self.on_command(now, &command));
                    self.outbox.respond_locally(reply.encode());
                }
            }
            _ => _ = self.on_request(now, network, Caller::Admin, frame.into()),
        }
    }

    /// `dialed` is the node that this server expects, if it has dialed the connection.
    fn on_handshake(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        dialed: Option<NodeId>,
        theirs: Greeting,
    ) -> Result<(), Failure> {
        self.clients.on_handshake(connection);
        let identity = network.identity(connection).filter(|_| theirs.hello.node.is_none());
        let handle_of = identity.and_then(|identity| handles::server_of(&theirs, identity));
        if dialed.is_some() {
            self.check_connection(network, connection)?;
        } else {
            let excess = self.limit_reached(theirs.hello.node).filter(|_| handle_of.is_none());
            let excess = excess.map(|why| Failure::new(FailureKind::Excess, why));
            if let Some(failure) = self.check_connection(network, connection).err().or(excess) {
                if theirs.extension.is_some() {
                    let rejection = Control::Rejected(failure.to_string()).encode();
                    network.send(now, connection, &[PREFACE, &rejection[..]].concat());
                }
                return Err(failure);
            }
            // The greeting also shows a stranger why it is rejected.
            network.greet(now, connection, &self.greeting);
        }
        self.check_not_replaced(&theirs, dialed.and(network.identity(connection)))?;
        let Some(node) = dialed.or(theirs.hello.node) else {
            self.greeting.check_same_cluster(&theirs)?;
            let is_extended = theirs.extension.is_some();
            self.clients.serve(network, self.group.node(), connection, handle_of, is_extended);
            return Ok(());
        };
        self.check_peer(&theirs, node)?;
        self.check_schema(&theirs)?;
        if ![Some(Identity::Unverified), Some(Identity::Node(node))]
            .contains(&network.identity(connection))
        {
            let why = format!("its certificate is not that of {node}");
            return Err(Failure::new(FailureKind::Unauthenticated, why));
        }
        self.choose_between_disks(network, node, &theirs)?;
        self.learn_from(node, &theirs);
        self.compare_frame_limits(network, node, &theirs);
        self.peers.on_open(now, network, connection, (node, theirs));
        self.on_link_changed(node);
        self.remind(now, network, node, connection);
        self.removals.send(now, network, &self.peers, node, connection);
        if dialed.is_some() {
            // This server's greeting may have changed since it dialed.
            self.peers.update(now, network, node, &self.greeting);
        }
        Ok(())
    }

    /// Warns if the size limit of a command depends on whether this server or `node` leads.
    fn compare_frame_limits(&mut self, network: &Network, node: NodeId, theirs: &Greeting) {
        let own = network.limits().frame_bytes_max;
        let other = theirs.limits().map_or(own, |limits| limits.frame_bytes_max);
        let is_first_connection = self.peers.greeting(node).is_none();

        if other != own && is_first_connection {
            let line = format!(
                "frame_bytes_max is {own} on this server and {other} on {node}, so the size limit \
                 of a request depends on the server that receives it; give all servers the same \
                 value"
            );
            self.log(Level::Warn, line);
        }
    }

    /// Returns the reason why there is no room for another client, or for the node `node`.
    fn limit_reached(&self, node: Option<NodeId>) -> Option<String> {
        let me = self.node().id();
        let is_member = |node| self.node().configuration_in_force_ref().is_member(node);
        match node {
            None => self.clients.limit_reached(me),
            Some(node)
                if !is_member(node)
                    && self.peers.visitors().filter(|it| !is_member(*it)).count()
                        >= VISITORS_MAX =>
            {
                Some(format!(
                    "{VISITORS_MAX} servers that are not members are connected to {me}; stop some"
                ))
            }
            _ => None,
        }
    }

    fn check_peer(&self, theirs: &Greeting, node: NodeId) -> Result<(), Failure> {
        self.greeting.check_same_cluster(theirs)?;
        if theirs.hello.node != Some(node) {
            Err(Failure::new(FailureKind::Foreign, Stranger::OtherNode(theirs.hello.node)))
        } else if node == self.node().id() {
            Err(Failure::new(
                FailureKind::Foreign,
                format!("another server also has the id {node}"),
            ))
        } else {
            Ok(())
        }
    }

    fn check_schema(&self, theirs: &Greeting) -> Result<(), Failure> {
        match theirs.extension.as_ref().and_then(|it| self.group.peer_conflict(&it.schema)) {
            Some(conflict) => Err(Failure::new(
                FailureKind::Foreign,
                format!("its state machine has incompatible types: {conflict}"),
            )),
            None => Ok(()),
        }
    }

    /// Keeps only one of two servers that have the id `node` and different disks. The member's disk
    /// wins, so that a newcomer with a wrong id cannot take the member's connections and address.
    fn choose_between_disks(
        &self,
        network: &mut Network,
        node: NodeId,
        new: &Greeting,
    ) -> Result<(), Failure> {
        let disk = |greeting: &Greeting| greeting.hello.disks.get(&node).copied();
        let connected = self.peers.greeting(node).and_then(disk);
        let Some((connected, _)) = connected.zip(disk(new)).filter(|(old, new)| old != new) else {
            return Ok(());
        };
        let why = format!("another server also has the id {node}");
        let failure = Failure::new(FailureKind::Foreign, why);
        if connected == self.node().configuration_in_force_ref().incarnation(node) {
            return Err(failure);
        }
        self.peers.open_connections(node).for_each(|it| network.close(it, failure.clone()));
        Ok(())
    }

    fn learn_from(&mut self, node: NodeId, greeting: &Greeting) {
        self.damaged.on_greeting(node, greeting, &mut self.record.seats, &mut self.outbox);
        self.addresses.hear(&greeting.hello.book);
        if let Some(address) = greeting.hello.book.get(&node) {
            self.addresses.claim(node, address);
        }
        let extension = greeting.extension.as_ref();
        self.record.replicates_addresses |= extension.is_some_and(|it| it.replicates_addresses);
        self.is_stale = true;
    }

    fn on_peer_frame(
        &mut self,
        now: Instant,
        network: &mut Network,
        from: NodeId,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        match frame::split(&frame) {
            // A node must not vote or acknowledge anything with corrupt or volatile data.
            _ if self.repair.is_stand_in || self.failure.is_some() => Ok(()),
            (Some(kind::ROUTED | kind::SIGNAL), _) if self.named.is_some() => {
                self.on_groups_frame(now, network, from, frame)
            }
            (Some(kind::RAFT), body) => {
                let decoded = self.messages.decode(body);
                self.counters.invalid_frames += u64::from(decoded.is_none());
                for envelope in decoded.into_iter().flatten() {
                    // The node trusts the `from` field, so it must be the connection's peer.
                    let is_accepted = envelope.from == from
                        && if is_named(envelope.group) {
                            self.on_groups_message(now, network, envelope)
                        } else {
                            self.group.step(now, Input::Receive(Box::new(envelope))).is_ok()
                        };
                    self.counters.rejected_messages += u64::from(!is_accepted);
                }
                Ok(())
            }
            (Some(kind::BOOK), _) => {
                let Some(Frame::Book(book)) = frame::decode_untyped(frame) else {
                    return Err(Failure::garbage("an address book is malformed"));
                };
                self.addresses.hear(&book);
                self.is_stale = true;
                Ok(())
            }
            _ => self.group.on_peer_frame(now, from, frame),
        }
    }

    pub(in crate::engine) fn on_closed(
        &mut self,
        now: Instant,
        network: &Network,
        closed: &Closed,
    ) {
        let Closed { connection, address, failure, .. } = closed;
        self.clients.on_closed(*connection);
        let peer = self.peers.node(*connection);
        if let Some(node) = self.peers.on_closed(now, network.timeout_ns(), *connection) {
            self.reminders.record(self.group.node());
            self.messages.forget(node);
            self.on_link_changed(node);
            let _not_the_leader = self.group.step(now, Input::Unreachable(node));
        }
        self.is_stale |= peer.is_some();
        let who = peer.map_or_else(|| address.clone(), |node| format!("{node} at {address}"));
        self.note_failure(&who, failure);
    }

    pub(in crate::engine) fn note_failure(&mut self, who: &str, failure: &Failure) {
        if self.counters.count_failure(failure.kind) {
            self.log(Level::Warn, format!("closed the connection with {who}: {failure}"));
        }
    }
}
