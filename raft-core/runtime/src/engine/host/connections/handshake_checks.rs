//! The checks that another process must pass before a server accepts its connection.

use raft_core::{Instant, NodeId, client::protocol::Stranger};

use super::{clients::Clients, peers::Peers};
use crate::engine::{
    ConnectionId, Identity, Settings,
    group::Group,
    network::{
        Failure, FailureKind, Network,
        frame::{Control, Greeting},
    },
};

/// The maximum number of connected nodes that are not members, such as those about to join.
const VISITORS_MAX: usize = 64;

pub(in crate::engine::host) struct Admission<'a> {
    pub(in crate::engine::host) main: &'a dyn Group,
    /// This server's own greeting.
    pub(in crate::engine::host) greeting: &'a Greeting,
    pub(in crate::engine::host) peers: &'a Peers,
    pub(in crate::engine::host) clients: &'a Clients,
}

/// Returns whether the transport allows the other end of `connection` to be `node`.
pub(in crate::engine::host) fn may_be(
    node: NodeId,
    network: &Network,
    connection: ConnectionId,
) -> bool {
    [Some(Identity::Unverified), Some(Identity::Node(node))].contains(&network.identity(connection))
}

impl Admission<'_> {
    /// Checks a new connection with the server `node`.
    pub(in crate::engine::host) fn admit_peer(
        &self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        node: NodeId,
        theirs: &Greeting,
    ) -> Result<(), Failure> {
        self.check_greeting(theirs, node)?;
        self.check_schema(theirs)?;
        if !may_be(node, network, connection) {
            let reason = format!("its certificate is not that of {node}");
            return Err(Failure::new(FailureKind::Unauthenticated, reason));
        }

        let choice = self.choose_between_disks(network, node, theirs);
        // The rejected server cannot tell this reason from the greeting.
        if let Err(failure) = &choice {
            network.send(now, connection, &Control::Rejected(failure.to_string()).encode());
        }
        choice
    }

    /// Returns a warning if `node` has another frame limit, unless `node` is already connected.
    pub(in crate::engine::host) fn compare_frame_limits(
        &self,
        network: &Network,
        node: NodeId,
        theirs: &Greeting,
    ) -> Option<String> {
        let own = network.limits().frame_bytes_max;
        let other = theirs.extension.limits.frame_bytes_max;
        let is_first_connection = self.peers.greeting(node).is_none();
        let are_defaults =
            own == Settings::FRAME_BYTES_DEFAULT && other == Settings::FRAME_BYTES_FORMER;

        (other != own && !are_defaults && is_first_connection).then(|| {
            format!(
                "frame_bytes_max is {own} on this server and {other} on {node}, so the size limit \
                 of a request depends on the server that receives it; give all servers the same \
                 value"
            )
        })
    }

    /// Returns the reason why there is no room for another client, or for the node `node`.
    pub(in crate::engine::host) fn limit_reached(&self, node: Option<NodeId>) -> Option<String> {
        let me = self.main.node().id();
        let Some(node) = node else { return self.clients.limit_reached(me) };

        let configuration = self.main.node().configuration_in_force_ref();
        let non_members = self.peers.visitors().filter(|peer| !configuration.is_member(*peer));
        let is_full = !configuration.is_member(node) && non_members.count() >= VISITORS_MAX;

        is_full.then(|| {
            format!("{VISITORS_MAX} servers that are not members are connected to {me}; stop some")
        })
    }

    pub(in crate::engine::host) fn check_greeting(
        &self,
        theirs: &Greeting,
        node: NodeId,
    ) -> Result<(), Failure> {
        self.greeting.check_same_cluster(theirs)?;
        if theirs.hello.node != Some(node) {
            Err(Failure::new(FailureKind::Foreign, Stranger::OtherNode(theirs.hello.node)))
        } else if node == self.main.node().id() {
            Err(Failure::new(
                FailureKind::Foreign,
                format!("another server also has the id {node}"),
            ))
        } else {
            Ok(())
        }
    }

    fn check_schema(&self, theirs: &Greeting) -> Result<(), Failure> {
        match self.main.peer_conflict(&theirs.extension.schema) {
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
        let Some(connected) = self.peers.greeting(node).and_then(disk) else { return Ok(()) };
        if disk(new).is_none_or(|new| new == connected) {
            return Ok(());
        }

        let reason = format!("another server also has the id {node}");
        let failure = Failure::new(FailureKind::Foreign, reason);
        if connected == self.main.node().configuration_in_force_ref().incarnation(node) {
            return Err(failure);
        }

        for connection in self.peers.open_connections(node) {
            network.close(connection, failure.clone());
        }
        Ok(())
    }
}
