//! Safety oracles: the properties of thesis Fig. 3.2, and their equivalents for our extensions of Raft.

pub(super) mod append_only;
pub(super) mod apply;
pub(super) mod committed;
pub(super) mod completeness;
pub(super) mod configuration;
pub(super) mod durable;
pub(super) mod election;
pub(super) mod epoch;
pub(super) mod lease_bound;
pub(super) mod linearizable;
pub(super) mod local_reads;
pub(super) mod log_matching;
pub(super) mod membership_roles;
pub(super) mod monotone;
pub(super) mod nothing_lost;
pub(super) mod only_voters;
pub(super) mod persist_before_send;
pub(super) mod quorum_at_election;
pub(super) mod read_freshness;
pub(super) mod recovery;
pub(super) mod restart;
pub(super) mod skips;
pub(super) mod snapshot;
pub(super) mod snapshot_transfer;
pub(super) mod unsafe_changes;
pub(super) mod vote;
