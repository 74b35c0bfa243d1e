//! `flow-control`: entries move in batches that are neither too large nor too small.

use raft_core::LogIndex;

use crate::{
    oracle::{About, Check, Cluster, Defect, NodeState},
    schedule::strike::Demand,
};

/// A disk read is too small if this many such reads would not fill the apply window.
const READS_PER_WINDOW_MAX: u64 = 4;

/// Checks that leader `n` has no more bytes in flight to a peer than a node with the same limits
/// can hold in memory.
pub(crate) fn check_window(cluster: &impl Cluster, n: usize) -> Check {
    let node = cluster.node(n);
    let id = node.id;
    let (_, limit) = node.view.loads.tail_bytes;

    match node.view.peers.iter().find(|peer| peer.inflight_bytes > limit) {
        Some(peer) if cluster.demands(Demand::Portions) => Defect::WindowTooLarge.at(
            id,
            format!(
                "{id} has {} bytes in flight to {}, but a node with its limits can hold only \
                 {limit} bytes in memory",
                peer.inflight_bytes, peer.peer
            )
            .about(&[&id, &peer.peer]),
        ),
        _ => Ok(()),
    }
}

/// Checks that node `n` reads entries for a busy state machine in batches of a useful size, unless
/// it reads all entries that are available.
pub(crate) fn on_disk_read(
    cluster: &impl Cluster,
    n: usize,
    first: LogIndex,
    last: LogIndex,
    applying: Option<LogIndex>,
) -> Check {
    if !cluster.demands(Demand::Portions) || applying.map(LogIndex::next) != Some(first) {
        return Ok(());
    }

    let node = cluster.node(n);
    let NodeState { id, view, .. } = node;
    let (in_memory, _) = view.loads.tail_entries;
    let (_, window) = view.loads.applying;
    let only_on_disk = LogIndex(view.last.index.0.saturating_sub(in_memory));
    let available = view.commit.min(view.durable).min(only_on_disk);
    let small = (last.since(first) + 1).saturating_mul(READS_PER_WINDOW_MAX) < window;
    if last >= available || !small || node.is_leader() || cluster.skip_requested() {
        return Ok(());
    }

    Defect::ReadsTooSmall.at(
        id,
        format!(
            "{id} reads only entries {first} to {last} for its busy state machine, although \
             entries up to {available} are ready and its apply window holds {window}"
        )
        .about(&[&id, &first, &available]),
    )
}
