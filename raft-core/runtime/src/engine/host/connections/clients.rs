//! The accepted connections that are not with peers, and the limit on their number.

use std::collections::BTreeSet;

use raft_core::{Node, NodeId};

use super::reserved_places::Handles;
use crate::engine::{
    ConnectionId,
    network::{Failure, FailureKind, Network},
};

/// The number of handshakes that may be in progress even when all client slots are taken, so that
/// peers can always connect.
const SPARE_HANDSHAKES: usize = 16;

pub(in crate::engine::host) struct Clients {
    /// The connections whose handshake has not arrived, oldest first.
    handshakes: BTreeSet<ConnectionId>,
    /// The connections of clients.
    served: BTreeSet<ConnectionId>,
    /// The clients that do not count against `max`.
    handles: Handles,
    max: usize,
}

impl Clients {
    pub(in crate::engine::host) fn new(max: usize) -> Self {
        Self {
            handshakes: BTreeSet::new(),
            served: BTreeSet::new(),
            handles: Handles::default(),
            max,
        }
    }

    /// Returns the number of connections, including those in their handshake.
    pub(in crate::engine::host) fn len(&self) -> usize {
        self.served.len() + self.handshakes.len()
    }

    /// Returns all connections, including those in their handshake.
    pub(in crate::engine::host) fn all(&self) -> impl Iterator<Item = ConnectionId> {
        self.handshakes.iter().copied().chain(self.served())
    }

    pub(in crate::engine::host) fn served(&self) -> impl Iterator<Item = ConnectionId> {
        self.served.iter().copied()
    }

    /// Returns the reason why the server `me` has no room for another client.
    pub(in crate::engine::host) fn limit_reached(&self, me: NodeId) -> Option<String> {
        (self.counted() >= self.max).then(|| {
            format!(
                "{me} has reached its limit of {} client connections; retry later, or raise the \
                 limit and the number of files that the server may open",
                self.max
            )
        })
    }

    /// Returns the number of clients that count against the limit.
    fn counted(&self) -> usize {
        debug_assert!(
            self.handles.len() <= self.served.len(),
            "only a client has a reserved place"
        );
        self.served.len().saturating_sub(self.handles.len())
    }

    pub(in crate::engine::host) fn on_accepted(
        &mut self,
        network: &mut Network,
        connection: ConnectionId,
    ) {
        self.handshakes.insert(connection);

        if self.handshakes.len() + self.counted() > self.max.saturating_add(SPARE_HANDSHAKES)
            && let Some(oldest) = self.handshakes.pop_first()
        {
            let reason =
                "too many connections are open, and this one has not completed its handshake";
            network.close(oldest, Failure::new(FailureKind::Excess, reason));
        }
    }

    pub(in crate::engine::host) fn on_handshake(&mut self, connection: ConnectionId) {
        self.handshakes.remove(&connection);
    }

    /// Starts to serve a client. The handle of another server is exempt from the limit.
    pub(in crate::engine::host) fn serve(
        &mut self,
        network: &mut Network,
        own: &Node,
        connection: ConnectionId,
        handle_of: Option<NodeId>,
    ) {
        if let Some(server) = handle_of {
            self.make_place(network, own, server);
            self.handles.insert(connection, server);
            network.set_server_handle(connection, true);
        }

        network.serve(connection);
        self.served.insert(connection);
    }

    /// If the places for `server` are taken, turns an older connection into an ordinary client, or
    /// closes it if there is no room for that.
    fn make_place(&mut self, network: &mut Network, own: &Node, server: NodeId) {
        let Some(displaced) = self.handles.to_displace(server, own.configuration_in_force_ref())
        else {
            return;
        };

        if let Some(reason) = self.limit_reached(own.id()) {
            network.close(displaced, Failure::new(FailureKind::Excess, reason));
        }
        self.handles.remove(displaced);
        network.set_server_handle(displaced, false);
    }

    pub(in crate::engine::host) fn on_closed(&mut self, connection: ConnectionId) {
        self.handshakes.remove(&connection);
        self.served.remove(&connection);
        self.handles.remove(connection);
    }
}
