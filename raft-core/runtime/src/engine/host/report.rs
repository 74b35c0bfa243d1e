//! A server's health, status and metrics, and the HTTP pages for them.

use std::fmt::Write;

use raft_core::{Lifecycle, Membership, Node, driver::Figure};

use super::{Host, repair::OPTIONS};
use crate::{
    FailedEntry, Health, NodeStatus,
    engine::{group::Group, network::FailureKind},
};

/// The counts of events that the core's `Server` does not see.
#[derive(Default)]
pub(super) struct Counters {
    pub(super) invalid_frames: u64,
    pub(super) rejected_messages: u64,
    garbage: u64,
    slow: u64,
    unauthenticated: u64,
    foreign: u64,
    excess: u64,
}

impl Counters {
    /// Counts a failed connection, and returns whether it deserves a log line. The first failures of
    /// each kind do, and ever fewer after that.
    pub(super) fn count_failure(&mut self, kind: FailureKind) -> bool {
        let count = match kind {
            FailureKind::Ended => return false,
            FailureKind::Garbage => &mut self.garbage,
            FailureKind::Slow => &mut self.slow,
            FailureKind::Unauthenticated => &mut self.unauthenticated,
            FailureKind::Foreign => &mut self.foreign,
            FailureKind::Excess => &mut self.excess,
        };
        *count += 1;
        *count <= 4 || count.is_power_of_two()
    }
}

fn health_of(node: &Node, is_disk_low: bool) -> Health {
    let health = node.status().health();
    if node.lifecycle() != Lifecycle::Running || node.apply_halted().is_some() {
        Health::Failed
    } else if !node.configuration_in_force_ref().is_member(node.id())
        || node.membership() == Membership::Removed
    {
        Health::NotMember
    } else if !health.live {
        Health::NoLeader
    } else if health.lagging {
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
    NodeStatus {
        role: status.role,
        term: status.term,
        summary: format!("{status}{low}"),
        health: Some(health_of(group.node(), is_disk_low)),
        applied: Some(status.applied),
        version: Some(group.version()),
        failed_entry,
        damage: None,
    }
}

impl Host {
    fn health(&self) -> Health {
        if self.repair.is_stand_in || self.repair.has_next_step() {
            Health::Damaged
        } else if self.is_repairing() {
            Health::Repairing
        } else if self.is_other_disk_member() {
            Health::NotMember
        } else {
            health_of(self.node(), self.is_disk_low)
        }
    }

    /// Describes the damage of this server and of its peers, with the options while a repair waits.
    fn damage_report(&self) -> Option<String> {
        let (own, me) = (self.damage(), self.node().id());
        let own = own.iter().map(|damage| (me, damage.description.as_str()));
        let all = own.chain(self.damaged.descriptions());
        let lines: Vec<_> =
            all.map(|(node, description)| format!("{node}: {description}")).collect();
        let is_waiting = self.repair.is_stand_in || self.node().leader_hint().is_none();
        let options = if is_waiting { format!(". {OPTIONS}") } else { String::new() };
        (!lines.is_empty()).then(|| lines.join("; ") + &options)
    }

    pub(super) fn status(&self) -> NodeStatus {
        let (mut status, damage) =
            (status_of(self.group.as_ref(), self.is_disk_low), self.damage_report());
        status.summary.extend(damage.as_ref().map(|damage| format!("; {damage}")));
        NodeStatus { health: Some(self.health()), damage, ..status }
    }

    pub(in crate::engine) fn figures(&self) -> Vec<Figure> {
        let counters = &self.counters;
        let mut figures = self.group.figures();
        for figure in &mut figures {
            match figure.name {
                "refused_frames" => figure.value += counters.invalid_frames,
                "refused_messages" => figure.value += counters.rejected_messages,
                "disk_low" => figure.value = self.is_disk_low.into(),
                _ => {}
            }
        }
        let gauge = |name, help, value| Figure { name, help, grows: false, value };
        let counter = |name, help, value| Figure { name, help, grows: true, value };
        let connections =
            self.clients.len() + self.handshakes.len() + self.peers.visitors().count();
        figures.extend([
            gauge(
                "ready",
                "1 while this node can serve requests.",
                (self.health() == Health::Ready).into(),
            ),
            gauge(
                "damaged",
                "1 from the discovery of corrupt data until its repair is complete.",
                self.is_repairing().into(),
            ),
            gauge(
                "connections",
                "Connections that others have open to this node.",
                connections as u64,
            ),
            counter("batches", "Writes to the log, each with one sync.", self.disk.saves),
            counter(
                "disk_microseconds",
                "Time spent on writes to the log.",
                self.disk.save_time_ns / 1_000,
            ),
            counter(
                "dropped_frames",
                "Messages to other nodes that no connection could take.",
                self.messages.dropped,
            ),
            counter(
                "garbage_connections",
                "Connections that did not follow the protocol.",
                counters.garbage,
            ),
            counter(
                "slow_connections",
                "Connections that stopped sending or reading.",
                counters.slow,
            ),
            counter(
                "stranger_connections",
                "Connections without a valid certificate.",
                counters.unauthenticated,
            ),
            counter(
                "foreign_connections",
                "Connections with another cluster or node.",
                counters.foreign,
            ),
            counter(
                "excess_connections",
                "Connections that were rejected at a limit.",
                counters.excess,
            ),
        ]);
        figures.extend(self.groups().into_iter().flat_map(|groups| groups.figures()));
        figures
    }

    /// Returns the HTTP response for `/health`, or the metrics in the text format of Prometheus for
    /// any other path.
    pub(super) fn http_response(&self, path: &str) -> String {
        let (mut status, mut body) = ("200 OK", String::new());
        if path == "/health" {
            let health = self.health();
            body = format!("{health}\n");
            if health != Health::Ready {
                status = "503 Service Unavailable";
                body.extend(self.damage_report().map(|damage| damage + "\n"));
            }
        } else {
            for Figure { name, help, grows, value } in self.figures() {
                let name = format!("{}_{name}", self.metrics_prefix);
                let kind = if grows { "counter" } else { "gauge" };
                let _infallible =
                    writeln!(body, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}");
            }
        }
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        )
    }
}
