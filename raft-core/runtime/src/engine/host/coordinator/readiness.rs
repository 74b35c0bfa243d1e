//! The reasons why a server is not ready.

use raft_core::{Instant, Membership};

use super::Host;
use crate::Health;

impl Host {
    /// Returns why this server is not ready, unless it is ready or its bootstrap logs the reason.
    #[cfg(feature = "io")]
    pub(in crate::engine) fn why_not_ready(&self, now: Instant) -> Option<String> {
        let health = self.report(now).health();
        if health.is_ready() || self.bootstrap.is_some() || self.phase != super::Phase::Running {
            return None;
        }

        let cause = match health {
            Health::NoLeader => self.missing_voters(),
            _ => self.why_outside(now, health),
        };
        Some(cause.map_or_else(|| health.to_string(), |cause| format!("{health}; {cause}")))
    }

    /// Returns the cause and the next step if `health` shows that this server is not a member.
    pub(super) fn why_outside(&self, now: Instant, health: Health) -> Option<String> {
        if health != Health::NotMember {
            return None;
        }
        if let Some(check) = self.pending_join_check() {
            return Some(check.explain());
        }
        if let Some(bootstrap) = &self.bootstrap {
            return Some(bootstrap.obstacle().into());
        }

        let me = self.node().id().0;
        let is_removed = self.node().membership() == Membership::Removed;
        Some(if self.report(now).is_other_disk_member() {
            "the cluster knows another disk under this node's id; check --id and --data".into()
        } else if self.is_joining() && !self.was_added() {
            "it has asked to join, and the cluster has not added it yet".into()
        } else if is_removed {
            format!(
                "this node has been removed; stop it, run `member add {me}`, or let it join with an \
                 empty directory"
            )
        } else {
            format!("it waits until an operator runs `member add {me}`, or a leader contacts it")
        })
    }

    #[cfg(feature = "io")]
    fn missing_voters(&self) -> Option<String> {
        let node = self.node();
        let voters = node.configuration_in_force_ref().voters();
        let missing: Vec<_> = voters
            .iter()
            .filter(|voter| {
                **voter != node.id() && self.resources.peers.greeting(**voter).is_none()
            })
            .map(|voter| match self.record.addresses.get(voter) {
                Some(address) => format!("{voter} at {address}"),
                None => voter.to_string(),
            })
            .collect();

        (!missing.is_empty()).then(|| format!("it has no connection with {}", missing.join(", ")))
    }
}
