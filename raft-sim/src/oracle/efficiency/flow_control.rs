//! `flow-control`: entries move in batches that are neither too large nor too small.

use raft_core::LogIndex;

use crate::{
    oracle::{About, Check, Cluster, Defect},
    schedule::strike::Demand,
};

/// Checks that leader `n` has no more bytes in flight to a peer than a node with the same limits
/// can hold in memory.
pub(crate) fn check_window(c: &impl Cluster, n: usize) -> Check {
    let node = c.node(n);
    let (id, (_, limit)) = (node.id, node.view.loads.tail_bytes);
    match node.view.peers.iter().find(|peer| peer.inflight_bytes > limit) {
        Some(peer) if c.demands(Demand::Portions) => Defect::WindowTooLarge.at(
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
    c: &impl Cluster,
    n: usize,
    first: LogIndex,
    last: LogIndex,
    applying: Option<LogIndex>,
) -> Check {
    if !c.demands(Demand::Portions) || applying.map(LogIndex::next) != Some(first) {
        return Ok(());
    }
    let node = c.node(n);
    let (id, view, loads) = (node.id, node.view, &node.view.loads);
    let only_on_disk = LogIndex(view.last.index.0.saturating_sub(loads.tail_entries.0));
    let available = view.commit.min(view.durable).min(only_on_disk);
    let window = loads.applying.1;
    let small = (last.since(first) + 1).saturating_mul(4) < window;
    if last >= available || !small || node.is_leader() || c.skip_requested() {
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
