//! `snapshot-supply`: a member that needs a snapshot receives one promptly, and no transfer is wasted.

use std::collections::BTreeMap;

use raft_core::{LogIndex, NodeId, PeerStatus, ProgressState, SnapshotMeta, Term};

use crate::{
    oracle::{About, Check, Cluster, Defect},
    process::{MessageKind, MessageLabel},
    schedule::strike::Demand,
    units::{Ns, time},
};

/// The number of consecutive inspections at which a responsive member may still be waiting for a
/// snapshot.
const WAITS_MAX: u8 = 2;
/// The number of election timeouts within which a transfer without progress must end. This is
/// slightly more than the options allow.
const STALL_TIMEOUTS_MAX: u64 = 48;

/// The latest snapshot transfer that a leader requested for one peer.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    id: u64,
    to: NodeId,
    index: LogIndex,
    /// The leader's term at the time of the request.
    term: Term,
    /// The index of the leader's configuration at the time of the request. The transfer is no longer
    /// checked once the term or the configuration changes.
    configuration: LogIndex,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The snapshot is in flight, and the leader still has the entries that follow it.
    InFlight,
    /// The snapshot is in flight, but the leader has compacted the entries that follow it.
    Outdated,
    Failed,
    /// The transfer failed, and the peer has since been seen unresponsive. Holds the number of
    /// inspections at which the peer, responsive again, has been waiting for a retry.
    AwaitingRetry(u8),
}

impl Transfer {
    const fn is_in_flight(&self) -> bool {
        matches!(self.state, State::InFlight | State::Outdated)
    }

    /// The status of the receiver, if it stores data and node `n` still leads in the same term and
    /// configuration.
    fn receiver(&self, cluster: &impl Cluster, n: usize) -> Option<PeerStatus> {
        let node = cluster.node(n);
        let same = node.is_leader()
            && node.view.term == self.term
            && node.view.configuration == self.configuration;
        if !same || !node.view.members.contains(&self.to) {
            return None;
        }
        cluster.peers(n).into_iter().find(|status| status.peer == self.to)
    }
}

/// How far a transfer in chunks has come.
#[derive(Clone, Copy, Debug)]
struct ChunkProgress {
    id: u64,
    /// The number of confirmed bytes.
    bytes: u64,
    /// The receiver's boot in which they were confirmed.
    boot: u64,
    since: Ns,
}

type SentMetadata = BTreeMap<NodeId, LogIndex>;

#[derive(Clone, Debug, Default)]
struct NodeRecord {
    /// The latest transfer that the node has requested for each peer in this boot, unless it succeeded.
    transfers: Vec<Transfer>,
    chunked: Vec<ChunkProgress>,
    /// The number of consecutive inspections at which the node served only learners while a voter
    /// needed a snapshot.
    voter_waited: u8,
    /// For each peer to which the node has sent a snapshot without data, its configuration index then.
    sent_metadata: SentMetadata,
    /// The last incomplete snapshot that the node discarded while it needed it, and how many bytes it
    /// had received.
    discarded: Option<(SnapshotMeta, usize)>,
}

#[derive(Debug)]
pub(crate) struct SnapshotSupply(Vec<NodeRecord>);

impl SnapshotSupply {
    pub(crate) fn new(nodes: usize) -> Self {
        Self(vec![NodeRecord::default(); nodes])
    }

    pub(crate) fn on_start(&mut self, n: usize) {
        self.0[n] = NodeRecord { voter_waited: self.0[n].voter_waited, ..NodeRecord::default() };
    }

    /// Records that node `n` requests to send its snapshot at `index` to `to`. A repeated request
    /// with the same `id` is ignored.
    pub(crate) fn on_requested(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        id: u64,
        to: NodeId,
        index: LogIndex,
    ) {
        let transfers = &mut self.0[n].transfers;
        let view = cluster.node(n).view;
        if cluster.demands(Demand::Supply) && !transfers.iter().any(|known| known.id == id) {
            transfers.retain(|known| known.to != to);
            transfers.push(Transfer {
                id,
                to,
                index,
                term: view.term,
                configuration: view.configuration,
                state: State::InFlight,
            });
        }
    }

    /// Records a snapshot that node `n` sends to `to` in a message, which needs no transfer.
    pub(crate) fn on_sent(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        to: usize,
        label: &MessageLabel,
    ) {
        if label.kind == MessageKind::INSTALL_META {
            let configuration = cluster.node(n).view.configuration;
            self.0[n].sent_metadata.insert(cluster.node(to).id, configuration);
        }
    }

    pub(crate) fn on_ended(&mut self, n: usize, id: u64, delivered: bool) {
        let NodeRecord { transfers, chunked, .. } = &mut self.0[n];
        chunked.retain(|progress| progress.id != id);
        if delivered {
            transfers.retain(|transfer| transfer.id != id);
        } else if let Some(transfer) = transfers.iter_mut().find(|transfer| transfer.id == id) {
            transfer.state = State::Failed;
        }
    }

    pub(crate) fn on_chunking(&mut self, cluster: &impl Cluster, n: usize, id: u64) {
        if cluster.demands(Demand::Supply) {
            self.0[n].chunked.retain(|progress| progress.id != id);
            self.0[n].chunked.push(ChunkProgress { id, bytes: 0, boot: 0, since: cluster.now() });
        }
    }

    /// A sender must give up a transfer that makes no progress.
    pub(crate) fn on_chunk(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        id: u64,
        to: NodeId,
        bytes: u64,
    ) -> Check {
        let Some(progress) = self.0[n].chunked.iter_mut().find(|progress| progress.id == id) else {
            return Ok(());
        };
        let boot = cluster.find(to).map_or(0, |node| node.boot);
        if bytes != progress.bytes || boot != progress.boot {
            *progress = ChunkProgress { id, bytes, boot, since: cluster.now() };
        }

        let stalled = cluster.now() - progress.since;
        let limit = cluster.election_timeout().saturating_mul(STALL_TIMEOUTS_MAX);
        if stalled <= limit {
            return Ok(());
        }

        let node = cluster.node(n).id;
        let stalled = time(stalled);
        let limit = time(limit);
        Defect::TransferStalled.at(
            node,
            format!(
                "{node} still sends chunks to {to}, which has confirmed nothing beyond byte \
                 {bytes} for {stalled}; the transfer must fail within {limit}"
            )
            .about(&[&node, &to]),
        )
    }

    pub(crate) fn on_discarded(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        part: Option<(&SnapshotMeta, usize)>,
    ) {
        let part = part.filter(|(meta, bytes)| *bytes > 0 && !is_obsolete(cluster, n, meta));
        self.0[n].discarded = part.map(|(meta, bytes)| (meta.clone(), bytes));
    }

    /// A receiver must resume a snapshot of which it already has a part.
    pub(crate) fn on_receiving(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        meta: &SnapshotMeta,
    ) -> Check {
        match self.0[n].discarded.take() {
            Some((discarded, bytes)) if discarded == *meta && cluster.demands(Demand::Supply) => {
                let id = cluster.node(n).id;
                let index = meta.index();
                Defect::TransferRestarted.at(
                    id,
                    format!(
                        "{id} discarded {bytes} bytes of the snapshot at index {index}, and now \
                         receives the same snapshot from the start"
                    )
                    .about(&[&id, &index]),
                )
            }
            _ => Ok(()),
        }
    }

    /// Checks that node `n`, when compacting up to `index`, keeps the entries that a responsive
    /// peer will need after its in-flight snapshot. Only a byte or term limit, a full store or a
    /// skipped command justifies dropping them.
    pub(crate) fn on_compacting(
        &mut self,
        cluster: &impl Cluster,
        n: usize,
        index: LogIndex,
    ) -> Check {
        let node = cluster.node(n);
        let forced = node.log_bytes.is_some()
            || node.tuning.term_runs > 0
            || node.faults.store_full
            || cluster.skip_requested();

        let mut check = Ok(());
        for transfer in &mut self.0[n].transfers {
            if transfer.state != State::InFlight || index <= transfer.index {
                continue;
            }
            transfer.state = State::Outdated;

            let id = node.id;
            let Transfer { to, index: snapshot, .. } = *transfer;
            let needs = |peer: PeerStatus| !peer.silent && peer.matched < snapshot;
            if !forced && transfer.receiver(cluster, n).is_some_and(needs) {
                let details = format!(
                    "{id} compacted its log up to index {index} while its snapshot at index \
                     {snapshot} is in flight to {to}, which will need the entries in between"
                )
                .about(&[&id, &to, &index, &snapshot]);
                check = check.and(Defect::LogDroppedDuringTransfer.at(id, details));
            }
        }
        check
    }

    /// Checks that a peer whose snapshot transfer failed while it was unreachable gets a new
    /// transfer soon after it responds again.
    pub(crate) fn survey_retries(&mut self, cluster: &impl Cluster, n: usize) -> Check {
        let NodeRecord { transfers, sent_metadata, .. } = &mut self.0[n];
        let can_retry = can_send(cluster, n) && !transfers.iter().any(Transfer::is_in_flight);

        let mut check = Ok(());
        for transfer in transfers.iter_mut().filter(|transfer| !transfer.is_in_flight()) {
            transfer.state = match (transfer.receiver(cluster, n), transfer.state) {
                (Some(peer), _) if peer.silent => State::AwaitingRetry(0),
                (Some(peer), State::AwaitingRetry(waits))
                    if can_retry && needs_transfer(cluster, n, &peer, sent_metadata) =>
                {
                    State::AwaitingRetry(waits.saturating_add(1))
                }
                _ => State::Failed,
            };

            if transfer.state == State::AwaitingRetry(WAITS_MAX + 1) {
                let id = cluster.node(n).id;
                let Transfer { to, index, .. } = *transfer;
                let details = format!(
                    "{id} failed to send its snapshot at index {index} while {to} was unreachable; \
                     {to} has been responding for {} inspections, and no new transfer has started",
                    WAITS_MAX + 1
                )
                .about(&[&id, &to, &index]);
                check = check.and(Defect::SnapshotNotRetried.at(id, details));
            }
        }
        check
    }

    /// A leader serves voters before learners, because only voters help it to commit.
    pub(crate) fn survey_priority(&mut self, cluster: &impl Cluster, n: usize) -> Check {
        let record = &mut self.0[n];
        let Some(voter) = neglected_voter(cluster, n, record) else {
            record.voter_waited = 0;
            return Ok(());
        };

        record.voter_waited = record.voter_waited.saturating_add(1);
        let waited = record.voter_waited;
        if waited <= WAITS_MAX {
            return Ok(());
        }

        let id = cluster.node(n).id;
        Defect::VoterServedLast.at(
            id,
            format!(
                "{id} sends snapshots only to learners, while voter {voter} has needed one for \
                 {waited} inspections"
            )
            .about(&[&id, &voter]),
        )
    }
}

/// Whether node `n` has caught up with `snapshot` through its log. A witness cannot foresee that it
/// will need the data later. Once it knows that, it is out of service until the data has arrived.
fn is_obsolete(cluster: &impl Cluster, n: usize, snapshot: &SnapshotMeta) -> bool {
    snapshot.index() <= cluster.node(n).view.commit
        && cluster.status(n).is_some_and(|status| status.running)
}

/// A responsive voter that needs a snapshot and has no transfer in `record`, while node `n` sends
/// snapshots to learners only.
fn neglected_voter(cluster: &impl Cluster, n: usize, record: &NodeRecord) -> Option<NodeId> {
    let NodeRecord { transfers, sent_metadata, .. } = record;
    let view = cluster.node(n).view;
    let mut in_flight = transfers.iter().filter(|transfer| transfer.is_in_flight()).peekable();
    let is_voter = |peer: &NodeId| view.voters.contains(peer) || view.outgoing.contains(peer);
    let only_learners =
        in_flight.peek().is_some() && !in_flight.any(|transfer| is_voter(&transfer.to));
    if !only_learners || !cluster.demands(Demand::Reasons) || !can_send(cluster, n) {
        return None;
    }

    let waits = |peer: &PeerStatus| {
        let offered = transfers.iter().any(|transfer| transfer.to == peer.peer);
        let is_waiting = !offered && !peer.silent && is_voter(&peer.peer);
        is_waiting && needs_transfer(cluster, n, peer, sent_metadata)
    };
    cluster.peers(n).into_iter().find(waits).map(|peer| peer.peer)
}

/// Whether `peer` waits for a snapshot transfer from node `n` and can use any snapshot. A peer without
/// data may need one that has not been taken yet. A committed witness gets a message instead of a
/// transfer, even if its disk still holds data.
fn needs_transfer(
    cluster: &impl Cluster,
    n: usize,
    peer: &PeerStatus,
    sent: &SentMetadata,
) -> bool {
    let view = cluster.node(n).view;
    // An uncommitted configuration may have left the peer's role unchanged.
    let was_served = sent.get(&peer.peer) == Some(&view.configuration);
    let witness = view.is_witness(peer.peer) && (view.configuration <= view.commit || was_served);

    peer.state == ProgressState::Snapshot
        && !witness
        && cluster.find(peer.peer).is_some_and(|node| node.stores_data())
}

fn can_send(cluster: &impl Cluster, n: usize) -> bool {
    cluster.node(n).faults.paused_until <= cluster.now() && !cluster.skip_requested()
}
