//! The node's handling of membership: configuration changes, peers, quorums, removal and witnesses.

pub(crate) mod change;
pub(crate) mod data_gate;
pub(crate) mod disks;
pub(crate) mod former_witness;
pub(crate) mod guard;
pub(crate) mod markers;
pub(crate) mod new_voters;
pub(crate) mod notices;
pub(crate) mod peers;
pub(crate) mod pending;
pub(crate) mod quorum;
pub(crate) mod removal;
pub(crate) mod witness;
