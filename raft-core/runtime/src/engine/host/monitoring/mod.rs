//! A server's health, status and metrics, and the checks for slow leaders and diverged replicas.

pub(super) mod comparison;
pub(super) mod metrics;
pub(super) mod replica_health;
pub(super) mod server_status;
pub(super) mod slow_leader;
