//! `no-redundant-retransmit`: a node does not repeat a message or a disk read that is merely slow.

use raft_core::{LogIndex, Term};

use crate::{
    oracle::{About, Check, Cluster, Defect},
    process::{Claim, MessageKind, MessageLabel, PeerView},
    schedule::{plan::AxisId, strike::Demand},
    units::{Ns, time},
};

/// The number of times that a node may issue the same disk read before the backoff rule applies.
const READS_MAX: u32 = 4;
/// The average number of times that an entry may be sent to one peer on a network without loss.
const SENDS_MAX: u64 = 4;
/// The number of entries that are added to the length of the log before `SENDS_MAX` applies.
const SLACK_ENTRIES: u64 = 64;

/// The replication traffic between a leader and one peer.
#[derive(Clone, Copy, Debug, Default)]
struct Exchange {
    /// The leader's term. The record is reset when it changes.
    term: Term,
    /// The leader's configuration index. The record is reset when it changes.
    configuration: LogIndex,
    /// The last index sent since the peer last rejected an append or the leader considered its
    /// messages lost.
    sent: LogIndex,
    /// The latest round sent to the peer.
    round_sent: u64,
    /// The latest round to which the peer replied.
    round_replied: u64,
}

/// A disk read that is in flight.
#[derive(Clone, Copy, Debug)]
struct DiskRead {
    id: u64,
    requests: u32,
    since: Ns,
}

#[derive(Debug)]
pub(crate) struct Retransmission {
    /// Indexed by sender and then by receiver.
    exchanges: Vec<Vec<Exchange>>,
    /// The number of entries sent in the whole run, by sender and receiver.
    entries_sent: Vec<Vec<u64>>,
    disk_reads: Vec<Vec<DiskRead>>,
}

impl Retransmission {
    pub(crate) fn new(nodes: usize) -> Self {
        Self {
            exchanges: vec![vec![Exchange::default(); nodes]; nodes],
            entries_sent: vec![vec![0; nodes]; nodes],
            disk_reads: vec![Vec::new(); nodes],
        }
    }

    pub(crate) fn on_start(&mut self, n: usize) {
        self.disk_reads[n].clear();
    }

    fn exchange(&mut self, cluster: &impl Cluster, n: usize, peer: usize) -> &mut Exchange {
        let view = cluster.node(n).view;
        let exchange = &mut self.exchanges[n][peer];
        if exchange.term != view.term || exchange.configuration != view.configuration {
            *exchange = Exchange {
                term: view.term,
                configuration: view.configuration,
                ..Exchange::default()
            };
        }
        exchange
    }

    /// Everything that node `n` has sent to `peer` counts as lost, so it may be sent again.
    pub(crate) fn forget(&mut self, n: usize, peer: usize) {
        self.exchanges[n][peer] = Exchange::default();
    }

    pub(crate) fn on_reply(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        from: usize,
        label: &MessageLabel,
    ) {
        let exchange = self.exchange(cluster, n, from);
        if !matches!(label.claim, Claim::Match(_)) {
            exchange.sent = LogIndex::ZERO;
        } else if label.term == exchange.term {
            exchange.round_replied = exchange.round_replied.max(label.round);
        }
    }

    /// Returns whether node `to` has acknowledged all rounds and entries that node `n` has sent it.
    /// Returns `false` if no entry has been sent, or if the message with this `label` is not tracked.
    pub(crate) fn peer_is_idle(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        to: usize,
        label: &MessageLabel,
    ) -> bool {
        if !is_tracked(cluster, label) {
            return false;
        }

        let exchange = *self.exchange(cluster, n, to);
        let id = cluster.node(to).id;
        let lacks = |peer: &PeerView| peer.peer == id && peer.matched < exchange.sent;
        exchange.sent > LogIndex::ZERO
            && exchange.round_replied >= exchange.round_sent
            && !cluster.node(n).view.peers.iter().any(lacks)
    }

    /// Checks that leader `n` repeats more than one entry only after the peer has rejected an append,
    /// or after the record of their exchange was reset.
    pub(crate) fn on_sent(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        to: usize,
        label: &MessageLabel,
    ) -> Check {
        if !is_tracked(cluster, label) {
            return Ok(());
        }

        let exchange = self.exchange(cluster, n, to);
        let sent = exchange.sent;
        exchange.round_sent = label.round;
        match label.kind {
            MessageKind::INSTALL_META => exchange.sent = LogIndex::ZERO,
            MessageKind::APPEND => exchange.sent = sent.max(label.last),
            _ => {}
        }

        // Allow one repeated entry, because a probe carries one entry and may be resent.
        if label.kind != MessageKind::APPEND || label.first >= sent.min(label.last) {
            return Ok(());
        }

        let id = cluster.node(n).id;
        let to = cluster.node(to).id;
        let MessageLabel { first, last, .. } = *label;
        Defect::EntriesResent.at(
            id,
            format!(
                "{id} sent entries {first} to {last} to {to}, although it had already sent entries \
                 up to {sent} and {to} has rejected none"
            )
            .about(&[&id, &to, &first, &sent]),
        )
    }

    /// On a network without loss, the total that node `n` sends is a small multiple of its log.
    pub(crate) fn count_sent(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        to: usize,
        label: &MessageLabel,
    ) -> Check {
        if label.kind != MessageKind::APPEND
            || !cluster.demands(Demand::Frugality)
            || !is_lossless(cluster)
        {
            return Ok(());
        }

        let total = &mut self.entries_sent[n][to];
        *total += label.last.0 + 1 - label.first.0.max(1);
        let last = cluster.node(n).view.last.index;
        if *total <= (last.0 + SLACK_ENTRIES).saturating_mul(SENDS_MAX) {
            return Ok(());
        }

        let id = cluster.node(n).id;
        let to = cluster.node(to).id;
        Defect::LogResent.at(
            id,
            format!(
                "{id} has sent {total} entries to {to}, although its log ends at {last} and no \
                 message was lost"
            )
            .about(&[&id, &to, &last]),
        )
    }

    /// Checks that node `n` repeats the pending disk read `id` only with exponential backoff.
    pub(crate) fn on_disk_read(&mut self, cluster: &impl Cluster, n: usize, id: u64) -> Check {
        if !cluster.demands(Demand::Frugality) {
            return Ok(());
        }

        let reads = &mut self.disk_reads[n];
        let Some(read) = reads.iter_mut().find(|read| read.id == id) else {
            reads.push(DiskRead { id, requests: 1, since: cluster.now() });
            return Ok(());
        };
        read.requests += 1;
        let requests = read.requests;
        if requests <= READS_MAX {
            return Ok(());
        }

        let Some(status) = cluster.status(n) else { return Ok(()) };
        let waited = cluster.now() - read.since;
        // With exponential backoff, the number of requests grows with the logarithm of the waiting
        // time.
        let allowed = READS_MAX + (waited / status.election_ns.max(1) + 1).ilog2();
        if requests <= allowed {
            return Ok(());
        }

        let node = cluster.node(n).id;
        Defect::DiskReadRepeated.at(
            node,
            format!(
                "{node} issued the same disk read {requests} times in {} while the first was still \
                 in flight; exponential backoff allows {allowed}",
                time(waited)
            )
            .about(&[&node]),
        )
    }

    pub(crate) fn on_disk_read_done(&mut self, n: usize, id: u64) {
        self.disk_reads[n].retain(|read| read.id != id);
    }
}

fn is_tracked(cluster: &impl Cluster, label: &MessageLabel) -> bool {
    let rounds = [MessageKind::APPEND, MessageKind::HEARTBEAT, MessageKind::INSTALL_META];
    cluster.demands(Demand::Portions) && rounds.contains(&label.kind)
}

/// Returns whether the plan enables only fault axes that affect the timing of disks, nodes or clocks,
/// and at most two terms have had a leader.
fn is_lossless(cluster: &impl Cluster) -> bool {
    let harmless = [AxisId::DiskLatency, AxisId::DiskReorder, AxisId::SlowNode, AxisId::Drift];
    let mut axes = cluster.schedule().plan.axes.iter();
    cluster.terms() <= 2 && axes.all(|name| harmless.iter().any(|axis| axis.name() == name))
}
