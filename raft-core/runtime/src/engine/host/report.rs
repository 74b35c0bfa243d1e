//! A server's health and status, and its HTTP pages.

use raft_core::{Instant, Lifecycle, Membership, Role, Stall};

use super::{Groups, Host, repair::OPTIONS};
use crate::{FailedEntry, Health, NodeStatus, engine::group::Group};

/// The number of maximum election timeouts after which a pending write counts as a stalled disk.
const WRITE_TIMEOUTS: u64 = 3;
/// The number of maximum election timeouts after which a follower counts as cut off. The core's own
/// limit is far longer, because it is meant for stale reads.
const CONTACT_TIMEOUTS: u64 = 2;

fn health_of(group: &dyn Group, is_disk_low: bool) -> Health {
    let node = group.node();
    let status = node.status();
    let (health, is_installing) = (status.health(), status.installing_since.is_some());
    if node.lifecycle() != Lifecycle::Running || node.apply_halted().is_some() {
        Health::Failed
    } else if !node.configuration_in_force_ref().is_member(node.id())
        || node.membership() == Membership::Removed
    {
        Health::NotMember
    } else if status.stall == Some(Stall::Disk)
        || status.stall == Some(Stall::Machine) && !is_installing
    {
        Health::Stalled
    } else if group.comparer().alarm().is_diverged(node, node.id()) {
        Health::Diverged
    } else if health.stale || status.leader.is_none() {
        Health::NoLeader
    } else if health.lagging || is_installing {
        Health::CatchingUp
    } else if is_disk_low {
        Health::DiskLow
    } else {
        Health::Ready
    }
}

pub(super) fn status_of(group: &dyn Group, is_disk_low: bool) -> NodeStatus {
    let status = group.node().status();
    let low = if is_disk_low { ", takes no writes: its disk is nearly full" } else { "" };
    let failed_entry = status
        .apply_halted
        .and_then(|it| Some(FailedEntry { index: it.index, digest: it.digest? }));
    let difference = group.comparer().alarm().describe(group.node());
    let difference = difference.map_or_else(String::new, |difference| format!("; {difference}"));
    NodeStatus {
        role: status.role,
        term: status.term,
        summary: format!("{status}{low}{difference}"),
        health: Some(health_of(group, is_disk_low)),
        applied: Some(status.applied),
        version: Some(group.version()),
        failed_entry,
        damage: None,
    }
}

impl Host {
    pub(super) fn health(&self, now: Instant) -> Health {
        if self.repair.is_stand_in || self.repair.has_next_step() {
            Health::Damaged
        } else if self.is_repairing() || self.groups().is_some_and(Groups::has_lost_replicas) {
            Health::Repairing
        } else if self.is_other_disk_member() {
            Health::NotMember
        } else {
            match health_of(self.group.as_ref(), self.is_disk_low) {
                health @ (Health::Failed | Health::NotMember | Health::Stalled) => health,
                _ if self.disk.saving_ns(now) > self.timeouts_ns(WRITE_TIMEOUTS) => Health::Stalled,
                Health::Diverged => Health::Diverged,
                _ if !self.has_leader(now) => Health::NoLeader,
                _ if self.groups().is_some_and(Groups::has_faulty_replicas) => Health::Degraded,
                health => health,
            }
        }
    }

    /// Returns whether this node is in contact with a leader or, as the leader, with a majority.
    pub(super) fn has_leader(&self, now: Instant) -> bool {
        let status = self.node().status();
        let is_recent = |at| now.since(at) <= self.timeouts_ns(CONTACT_TIMEOUTS);
        match status.role {
            Role::Leader => !status.health().stale,
            _ => status.leader.is_some() && status.contact.is_some_and(is_recent),
        }
    }

    fn timeouts_ns(&self, count: u64) -> u64 {
        self.node().options().election_max_ns.saturating_mul(count)
    }

    /// Describes the damage of this server and of its peers, with the options while a repair waits.
    fn damage_report(&self) -> Option<String> {
        let (own, me) = (self.damage(), self.node().id());
        let own = own.iter().map(|damage| (me, damage.description.as_str()));
        let all = own.chain(self.damaged.descriptions());
        let mut lines: Vec<_> =
            all.map(|(node, description)| format!("{node}: {description}")).collect();
        lines.extend(
            self.groups().into_iter().flat_map(Groups::problems).map(|it| format!("{me}: {it}")),
        );
        let is_waiting = self.repair.is_stand_in || self.node().leader_hint().is_none();
        let options = if is_waiting { format!(". {OPTIONS}") } else { String::new() };
        (!lines.is_empty()).then(|| lines.join("; ") + &options)
    }

    pub(super) fn status(&self, now: Instant) -> NodeStatus {
        let (mut status, damage) =
            (status_of(self.group.as_ref(), self.is_disk_low), self.damage_report());
        status.summary.extend(damage.as_ref().map(|damage| format!("; {damage}")));
        NodeStatus { health: Some(self.health(now)), damage, ..status }
    }

    /// Returns the HTTP response for a probe or for the metrics.
    pub(super) fn http_response(&self, now: Instant, path: &str) -> String {
        let probe = |passes: fn(Health) -> bool| match self.health(now) {
            health if passes(health) => ("200 OK", format!("{health}\n")),
            health => {
                let damage = self.damage_report().map_or_else(String::new, |damage| damage + "\n");
                ("503 Service Unavailable", format!("{health}\n{damage}"))
            }
        };
        let (status, body) = match path {
            "/livez" => probe(Health::is_live),
            "/readyz" | "/health" => probe(Health::is_ready),
            "/metrics" | "/" => ("200 OK", self.metrics_page(now, true)),
            // A probe with a mistyped path must not pass.
            _ => ("404 Not Found", "this port serves /livez, /readyz and /metrics\n".into()),
        };
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        )
    }
}
