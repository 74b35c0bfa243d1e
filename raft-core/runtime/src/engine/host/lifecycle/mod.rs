//! A server's place in its cluster, from the bootstrap or its joining to its removal or a recovery.

pub(super) mod bootstrap;
pub(super) mod configured_settings;
pub(super) mod host_record;
pub(super) mod join_check;
pub(super) mod leader_proposals;
pub(super) mod leadership_events;
pub(super) mod removals;
pub(super) mod replaced_clusters;
pub(super) mod restored_position;
pub(super) mod role_assignment;
pub(super) mod second_cluster;
