//! The places that a server reserves for the handles of other servers, so that clients cannot keep
//! a member from reaching its leader.
//!
//! Without certificates, any client can claim to be a server. The places are therefore few.

use std::collections::BTreeMap;

use raft_core::{Configuration, NodeId};

use crate::engine::{ConnectionId, Identity, network::frame::Greeting};

/// The places for one server. Its handle may dial again before an earlier connection has ended.
const PER_SERVER: usize = 3;
/// The places for all servers that are not members, such as those about to join.
const NON_MEMBERS_MAX: usize = 8;

#[derive(Default)]
pub(in crate::engine::host) struct Handles {
    /// The server of each connection that has a place, oldest first.
    servers: BTreeMap<ConnectionId, NodeId>,
}

/// Returns the server whose handle is at the other end of a client connection.
pub(in crate::engine::host) fn server_of(theirs: &Greeting, identity: Identity) -> Option<NodeId> {
    match identity {
        Identity::Unverified => theirs.extension.handle_of,
        Identity::Node(node) => Some(node),
        Identity::Client => None,
    }
}

impl Handles {
    pub(in crate::engine::host) fn len(&self) -> usize {
        self.servers.len()
    }

    pub(in crate::engine::host) fn remove(&mut self, connection: ConnectionId) {
        self.servers.remove(&connection);
    }

    pub(in crate::engine::host) fn insert(&mut self, connection: ConnectionId, server: NodeId) {
        self.servers.insert(connection, server);
    }

    /// Returns the connection that must give up its place for another one of `server`, or `None`
    /// if a place is free. The oldest goes, because its host may have crashed without closing it.
    pub(in crate::engine::host) fn to_displace(
        &self,
        server: NodeId,
        members: &Configuration,
    ) -> Option<ConnectionId> {
        let oldest_of = |limit: usize, counts: &dyn Fn(NodeId) -> bool| {
            let mut counted = self.servers.iter().filter(|(_, node)| counts(**node));
            let (oldest, _) = counted.next()?;
            (1 + counted.count() >= limit).then_some(*oldest)
        };

        let own = oldest_of(PER_SERVER, &|node| node == server);
        if members.is_member(server) {
            return own;
        }
        own.or_else(|| oldest_of(NON_MEMBERS_MAX, &|node| !members.is_member(node)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_are_bounded_and_non_members_cannot_displace_a_member() {
        let members = Configuration::new([NodeId(1), NodeId(2)]).unwrap();
        let mut handles = Handles::default();
        let claims = [2; 50].into_iter().chain(100..150);

        for (number, server) in (0..).zip(claims.map(NodeId)) {
            if let Some(displaced) = handles.to_displace(server, &members) {
                handles.remove(displaced);
            }
            handles.insert(ConnectionId::Accepted(number), server);
        }

        assert_eq!(handles.len(), PER_SERVER + NON_MEMBERS_MAX);
        assert_eq!(
            handles.servers.values().filter(|server| **server == NodeId(2)).count(),
            PER_SERVER
        );
    }
}
