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

/// The requests that the other end of a connection may make, according to its certificate or its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// All requests. This applies to trusted users without TLS, and to certificates that name no role.
    Full,
    /// Reads, writes, sessions, watches and status requests, but no administration.
    Client,
    /// All requests until the certificate's node is removed from the cluster, and none after that.
    Member {
        /// When the certificate was issued, in milliseconds since 1970. A removal does not revoke
        /// the certificates that are issued after it.
        issued_unix_ms: u64,
    },
    /// Only the probes and the metrics, because the other end belongs to a user of this host that the
    /// server does not trust.
    Probes {
        /// The id of that user, or `None` if the system does not know the owner of the other end.
        user: Option<u32>,
    },
}

impl Access {
    /// Returns the reason why the holder may not use the cluster at all, with the next step.
    #[must_use]
    pub fn rejection(self) -> Option<String> {
        let Self::Probes { user } = self else { return None };
        Some(match user {
            Some(user) => format!(
                "user {user} may not use this server, which by default admits only its own user \
                 and root; run as one of them, or start the server with `--allow-users {user}` or \
                 with --certs"
            ),
            None => "this server cannot tell which user has opened the connection; connect \
                     without address translation, or start the server with `--allow-users all` \
                     or with --certs"
                .into(),
        })
    }
}
