//! Detecting corrupt or lost data, and replacing it with the data of the other members.

pub(super) mod claimed_roles;
pub(super) mod corrupt_entries;
pub(super) mod damaged_peers;
pub(super) mod damaged_server;
pub(super) mod lost_writes;
