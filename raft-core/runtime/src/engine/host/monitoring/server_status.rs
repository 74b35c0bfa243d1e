//! A server's health and status, and its HTTP pages.

use raft_core::{Instant, Role};

use super::replica_health::{health_of, status_of};
use crate::{
    Health, NodeStatus,
    engine::{
        decision::REPAIR_ADVICE,
        host::{
            connections::clients::Clients,
            groups::NamedGroups,
            lifecycle::host_record::HostRecord,
            repair::{
                corrupt_entries::EntryRepair, damaged_peers::DamagedPeers, damaged_server::Repair,
            },
            replica::HostedReplica,
            services::Resources,
        },
        network::frame::Greeting,
    },
    request::page::{self, Page},
    store::is_named,
};

/// The number of maximum election timeouts after which a pending write counts as a stalled disk.
const WRITE_TIMEOUTS: u64 = 3;
/// The number of maximum election timeouts after which a follower counts as cut off. The core's own
/// limit is far longer, because it is meant for stale reads.
const CONTACT_TIMEOUTS: u64 = 2;
/// The most corrupt records that a status names.
const CORRUPT_RECORDS_MAX: usize = 4;

/// A view of the parts that determine a server's health and metrics.
pub(in crate::engine::host) struct Report<'a> {
    pub(in crate::engine::host) now: Instant,
    pub(in crate::engine::host) main: &'a HostedReplica,
    pub(in crate::engine::host) named: Option<&'a NamedGroups>,
    pub(in crate::engine::host) resources: &'a Resources,
    pub(in crate::engine::host) clients: &'a Clients,
    pub(in crate::engine::host) repair: &'a Repair,
    pub(in crate::engine::host) entry_repair: &'a EntryRepair,
    pub(in crate::engine::host) record: &'a HostRecord,
    pub(in crate::engine::host) damaged: &'a DamagedPeers,
    /// Whether the data may be that of another cluster than the one to join.
    pub(in crate::engine::host) is_held: bool,
}

impl Report<'_> {
    pub(in crate::engine::host) fn health(&self) -> Health {
        if self.repair.is_stand_in() || self.repair.has_next_step() || self.awaits_entries() {
            return Health::Damaged;
        }
        if self.record.repair.is_some() || self.named.is_some_and(NamedGroups::has_lost_replicas) {
            return Health::Repairing;
        }
        if self.is_held || self.is_other_disk_member() {
            return Health::NotMember;
        }

        match health_of(self.main.group.as_ref(), self.resources.disk.is_low()) {
            health @ (Health::Failed | Health::NotMember | Health::Stalled) => health,
            _ if self.resources.disk.saving_ns(self.now) > self.timeouts_ns(WRITE_TIMEOUTS) => {
                Health::Stalled
            }
            Health::Diverged => Health::Diverged,
            _ if !self.has_leader() => Health::NoLeader,
            health @ (Health::NoLeader | Health::CatchingUp) => health,
            _ if self.record.is_joining || self.record.is_returning => Health::CatchingUp,
            _ if self.named.is_some_and(NamedGroups::is_catching_up) => Health::CatchingUp,
            _ if self.named.is_some_and(NamedGroups::has_faulty_replicas) => Health::Degraded,
            _ if self.entry_repair.corrupt().any(|corrupt| is_named(corrupt.group)) => {
                Health::Degraded
            }
            health => health,
        }
    }

    /// Returns whether the main replica has yet to apply an entry that is corrupt.
    fn awaits_entries(&self) -> bool {
        let applied = self.main.node().applied();
        self.entry_repair
            .corrupt()
            .any(|corrupt| corrupt.group == self.main.id && corrupt.last > applied)
    }

    /// Returns whether a peer's configuration lists another disk for this node, while this node is blank
    /// or has an older configuration that lists its own disk.
    pub(in crate::engine::host) fn is_other_disk_member(&self) -> bool {
        let node = self.main.node();
        let me = node.id();
        let own = node.configuration_in_force_ref();
        let lists_other = |greeting: &Greeting| {
            let disk = greeting.hello.disks.get(&me);
            disk.is_some_and(|disk| disk.0 != 0 && *disk != self.main.incarnation())
        };
        let is_newer = |greeting: &Greeting| {
            own.incarnation(me) == self.main.incarnation()
                && greeting.hello.term >= node.term()
                && greeting.has_configuration_after(node.configuration_index())
        };

        let mut peers = self.resources.peers.connected();
        peers.any(|(_, greeting)| lists_other(greeting) && (own.is_blank() || is_newer(greeting)))
    }

    /// Returns whether this node is in contact with a leader or, as the leader, with a majority.
    pub(in crate::engine::host) fn has_leader(&self) -> bool {
        let status = self.main.node().status();
        let is_recent = |at| self.now.since(at) <= self.timeouts_ns(CONTACT_TIMEOUTS);
        match status.role {
            Role::Leader => !status.health().stale,
            _ => status.leader.is_some() && status.contact.is_some_and(is_recent),
        }
    }

    fn timeouts_ns(&self, count: u64) -> u64 {
        self.main.node().options().election_max_ns.saturating_mul(count)
    }

    /// Describes the damage of this server and of its peers, with the options while a repair waits.
    fn damage_report(&self) -> Option<String> {
        let me = self.main.node().id();
        let own = self.repair.damage(self.record);
        let own = own.iter().map(|damage| (me, damage.description.as_str()));
        let all = own.chain(self.damaged.descriptions());
        let mut lines: Vec<_> =
            all.map(|(node, description)| format!("{node}: {description}")).collect();
        let corrupt = self.entry_repair.corrupt().take(CORRUPT_RECORDS_MAX);
        lines.extend(corrupt.map(|corrupt| format!("{me}: {corrupt}")));
        lines.extend(
            self.named
                .into_iter()
                .flat_map(NamedGroups::problems)
                .map(|problem| format!("{me}: {problem}")),
        );

        let is_waiting = self.repair.is_stand_in() || self.main.node().leader_hint().is_none();
        let options = if is_waiting { format!(". {REPAIR_ADVICE}") } else { String::new() };
        (!lines.is_empty()).then(|| lines.join("; ") + &options)
    }

    pub(in crate::engine::host) fn status(&self) -> NodeStatus {
        let mut status = status_of(self.main.group.as_ref(), self.resources.disk.is_low());
        let damage = self.damage_report();
        if let Some(damage) = &damage {
            status.summary = format!("{}; {damage}", status.summary);
        }
        NodeStatus { health: Some(self.health()), damage, ..status }
    }

    /// Returns the HTTP response for a probe or for the metrics.
    pub(in crate::engine::host) fn http_response(
        &self,
        page: Option<Page>,
        metrics: impl FnOnce() -> String,
    ) -> String {
        match page {
            Some(Page::Probe(passes)) => page::probe(self.health(), passes, self.damage_report()),
            Some(Page::Metrics) => page::metrics(&metrics()),
            None => page::not_found(),
        }
    }
}
