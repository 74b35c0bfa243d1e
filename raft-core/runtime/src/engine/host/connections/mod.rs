//! A server's connections with its peers and clients: whom it admits, and what it sends them.

pub(super) mod access_control;
pub(super) mod addresses;
pub(super) mod clients;
pub(super) mod greeting;
pub(super) mod handshake_checks;
pub(super) mod isolation;
pub(super) mod peers;
pub(super) mod raft_messages;
pub(super) mod reserved_places;
