//! The identity and the rights of the other end of a connection.

use raft_core::NodeId;

/// The identity of the other end of a connection, as proven by the transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Identity {
    /// The transport authenticates nobody, so the other end's own claim is accepted.
    Unverified,
    /// The other end is this node. A node may also act as a client.
    Node(NodeId),
    /// The other end may use the cluster as a client, but is not a node.
    Client,
}

/// The requests that the other end of a connection may make, as stated by its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// All requests. This applies without TLS, and to certificates that name no role.
    Full,
    /// Reads, writes, sessions, watches and status requests, but no administration.
    Client,
    /// All requests until the certificate's node is removed from the cluster, and none after that.
    Member {
        /// When the certificate was issued, in milliseconds since 1970. A removal does not revoke
        /// the certificates that are issued after it.
        issued_unix_ms: u64,
    },
}

impl Access {
    /// Returns whether the holder may change the membership, the leader and the settings, and may
    /// take backups.
    #[must_use]
    pub const fn may_administer(self) -> bool {
        !matches!(self, Self::Client)
    }
}
