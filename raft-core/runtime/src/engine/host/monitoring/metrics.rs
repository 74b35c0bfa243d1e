//! The metrics of a server. `docs/operate/monitoring.md` lists them.

use std::collections::VecDeque;

use raft_core::{Instant, LogIndex, Node, NodeId, Role, Term, server::Figure};

use super::{comparison, server_status::Report};
use crate::engine::{
    metrics::{Histogram, Metric},
    network::FailureKind,
};

/// The maximum number of batches whose latency is being measured. Further entries join a later one.
const BATCHES_MAX: usize = 1_024;
/// The number of events of one kind up to which each is logged.
const ALWAYS_LOGGED: u64 = 4;

/// The counts of events that the core's `Server` does not see.
#[derive(Default)]
pub(in crate::engine::host) struct Counters {
    pub(in crate::engine::host) invalid_frames: u64,
    pub(in crate::engine::host) rejected_messages: u64,
    forbidden: u64,
    garbage: u64,
    slow: u64,
    unauthenticated: u64,
    foreign: u64,
    excess: u64,
    leader_changes: u64,
    /// The latest term in which this node has known a leader.
    led_term: Term,
}

impl Counters {
    fn note_leader(&mut self, node: &Node) {
        if node.term() != self.led_term && node.leader_hint().is_some() {
            self.led_term = node.term();
            self.leader_changes += 1;
        }
    }

    /// Counts a forbidden request, and returns whether it deserves a log line.
    pub(in crate::engine::host) const fn count_forbidden(&mut self) -> bool {
        self.forbidden += 1;
        deserves_log_line(self.forbidden)
    }

    /// Counts a failed connection, and returns whether it deserves a log line.
    pub(in crate::engine::host) fn count_failure(&mut self, kind: FailureKind) -> bool {
        let count = match kind {
            FailureKind::Ended => return false,
            FailureKind::Garbage => &mut self.garbage,
            FailureKind::Slow => &mut self.slow,
            FailureKind::Unauthenticated => &mut self.unauthenticated,
            FailureKind::Foreign => &mut self.foreign,
            FailureKind::Excess => &mut self.excess,
        };
        *count += 1;
        deserves_log_line(*count)
    }
}

/// The first events of each kind are logged, and ever fewer after that.
const fn deserves_log_line(count: u64) -> bool {
    count <= ALWAYS_LOGGED || count.is_power_of_two()
}

/// Measures the time that entries take between two indexes, such as from appended to committed.
#[derive(Default)]
struct Stage {
    /// The last index of each batch that has entered the stage, and when it did.
    batches: VecDeque<(LogIndex, Instant)>,
    /// The highest index that has been measured or skipped. For example, a follower skips its whole log in the
    /// commit stage.
    done: LogIndex,
    times: Histogram,
}

impl Stage {
    fn update(&mut self, now: Instant, entered: LogIndex, left: LogIndex) {
        let newest = self.batches.back().map_or(self.done, |(last, _)| *last);
        if entered > newest && self.batches.len() < BATCHES_MAX {
            self.batches.push_back((entered, now));
        }

        while let Some(&(last, since)) = self.batches.front()
            && self.done < left
        {
            self.times.observe(now.since(since), last.min(left).since(self.done));
            self.done = last.min(left);
            if last <= left {
                self.batches.pop_front();
            }
        }
    }

    /// Drops the measurements in progress, and starts again after `index`.
    fn skip_to(&mut self, index: LogIndex) {
        self.batches.clear();
        self.done = index;
    }
}

/// The latencies of log entries. They are measured per batch, so that a request pays nothing.
#[derive(Default)]
struct Latencies {
    commit: Stage,
    apply: Stage,
}

impl Latencies {
    fn update(&mut self, now: Instant, node: &Node) {
        match node.role() {
            Role::Leader if self.commit.done >= node.log_base().index => {
                self.commit.update(now, node.last().index, node.commit());
            }
            _ => self.commit.skip_to(node.last().index),
        }

        // The entries in a snapshot are not applied one by one.
        if self.apply.done < node.log_base().index {
            self.apply.skip_to(node.log_base().index);
        }
        self.apply.update(now, node.commit(), node.applied());
    }
}

/// The measurements that exist only for the metrics.
#[derive(Default)]
pub(in crate::engine::host) struct Meters {
    prefix: String,
    pub(in crate::engine::host) counters: Counters,
    latencies: Latencies,
    /// When this server's certificate expires, in seconds since 1970.
    pub(in crate::engine::host) certificate_expiry: Option<u64>,
}

impl Meters {
    pub(in crate::engine::host) fn new(prefix: String) -> Self {
        Self { prefix, ..Self::default() }
    }

    pub(in crate::engine::host) fn update(&mut self, now: Instant, node: &Node) {
        self.latencies.update(now, node);
        self.counters.note_leader(node);
    }

    pub(in crate::engine::host) fn read(&self, host: &Report<'_>) -> Vec<Metric> {
        let mut metrics: Vec<_> = self.figures(host).into_iter().map(Metric::from).collect();
        metrics.extend(self.cluster_metrics(host));
        metrics.extend(comparison::metrics(host.main.group.as_ref()));
        if let Some(groups) = host.named {
            metrics.extend(groups.comparison_metrics());
        }
        metrics.extend(self.storage_metrics(host));
        if let Some(at) = self.certificate_expiry {
            let help = "When this node's certificate or its authority expires, since 1970.";
            metrics.push(Metric::gauge("certificate_expiry_timestamp_seconds", help, at));
        }
        metrics
    }

    /// Returns the metrics in the text format of Prometheus.
    pub(in crate::engine::host) fn page(&self, host: &Report<'_>) -> String {
        self.read(host).iter().map(|metric| metric.to_text(&self.prefix)).collect()
    }

    fn cluster_metrics(&self, host: &Report<'_>) -> [Metric; 7] {
        let node = host.main.node();
        let leader = if host.has_leader() { node.leader_hint() } else { None };
        let others = node.configuration_in_force_ref().members();
        let others = others.into_iter().filter(|member| *member != node.id());
        let followers =
            node.peers().filter(|status| node.configuration_in_force_ref().is_member(status.peer));
        let is_connected = |peer: NodeId| host.resources.peers.greeting(peer).is_some();

        [
            Metric::gauge(
                "live",
                "1 unless this node has failed or stalled.",
                host.health().is_live().into(),
            ),
            Metric::gauge(
                "has_leader",
                "1 while this node is in contact with a leader or, as the leader, with a majority.",
                leader.is_some().into(),
            ),
            Metric::gauge("leader_id", "The id of the leader, or 0.", leader.map_or(0, |id| id.0)),
            Metric::counter(
                "leader_changes",
                "Terms in which this node has known a leader.",
                self.counters.leader_changes,
            ),
            Metric::counter(
                "forbidden_requests",
                "Administrative requests from clients that may not administer.",
                self.counters.forbidden,
            ),
            Metric::per_peer(
                "peer_connected",
                "1 while this node has a connection with the member.",
                others.map(|peer| (peer, is_connected(peer).into())),
            ),
            Metric::per_peer(
                "peer_lag_entries",
                "On the leader, the entries that the member has not acknowledged.",
                followers.map(|peer| (peer.peer, node.last().index.since(peer.matched))),
            ),
        ]
    }

    fn storage_metrics(&self, host: &Report<'_>) -> impl Iterator<Item = Metric> {
        let snapshot_bytes =
            host.main.group.newest_snapshot().map_or(0, |newest| newest.meta.size_bytes);
        let data = host.resources.disk.used_bytes.map(|bytes| {
            Metric::gauge("data_size_bytes", "The size of the data directory.", bytes)
        });

        data.into_iter().chain([
            Metric::gauge(
                "snapshot_size_bytes",
                "The size of the newest snapshot.",
                snapshot_bytes,
            ),
            Metric::histogram(
                "log_write_duration_seconds",
                "The time of a write to the log, including its sync.",
                &host.resources.disk.saves,
            ),
            Metric::histogram(
                "commit_duration_seconds",
                "On the leader, the time from appending an entry to committing it.",
                &self.latencies.commit.times,
            ),
            Metric::histogram(
                "apply_duration_seconds",
                "The time from committing an entry to having applied it.",
                &self.latencies.apply.times,
            ),
        ])
    }

    /// Returns the metrics that are single numbers.
    fn figures(&self, host: &Report<'_>) -> Vec<Figure> {
        let counters = &self.counters;
        let mut figures = host.main.group.figures();
        for figure in &mut figures {
            match figure.name {
                "refused_frames" => figure.value += counters.invalid_frames,
                "refused_messages" => figure.value += counters.rejected_messages,
                "disk_low" => figure.value = host.resources.disk.is_low().into(),
                _ => {}
            }
        }

        let gauge = |name, help, value| Figure { name, help, grows: false, value };
        let counter = |name, help, value| Figure { name, help, grows: true, value };
        let connections = host.clients.len() + host.resources.peers.visitors().count();
        figures.extend([
            gauge(
                "ready",
                "1 while this node can serve requests.",
                host.health().is_ready().into(),
            ),
            gauge(
                "damaged",
                "1 from the discovery of corrupt data until its repair is complete.",
                (host.record.repair.is_some() || host.entry_repair.corrupt().next().is_some())
                    .into(),
            ),
            gauge(
                "connections",
                "Connections that others have open to this node.",
                connections as u64,
            ),
            counter(
                "batches",
                "Writes to the log, each with one sync.",
                host.resources.disk.saves.count(),
            ),
            counter(
                "dropped_frames",
                "Messages to other nodes that no connection could take.",
                host.resources.messages.dropped,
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
        if let Some(groups) = host.named {
            figures.extend(groups.figures());
        }
        figures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_entry_is_measured_once_from_the_time_of_its_batch() {
        let mut stage = Stage::default();
        for (now, entered, left) in [(10, 3, 0), (20, 5, 1), (50, 5, 4), (90, 5, 5), (99, 5, 5)] {
            stage.update(Instant(now), LogIndex(entered), LogIndex(left));
        }
        assert_eq!((stage.times.count(), stage.times.sum_ns()), (5, 10 + 2 * 40 + 30 + 70));
    }
}
