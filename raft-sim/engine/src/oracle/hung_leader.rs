//! A leader of the runtime whose disk hangs must hand over to its healthy majority within seconds.

use raft_core::{LogIndex, Node, Role, Term, TransferRequest};

use super::{About, Checked, Defect};
use crate::units::Ns;

/// The leader may wait for twice its election timeout, which counts as at least this long.
const TIMEOUT_NS_MIN: Ns = 1_000_000_000;
/// The leader may also wait for this multiple of the time that the majority took.
const MAJORITY_FACTOR: u64 = 8;

/// The write that a leader waits for.
#[derive(Clone, Copy)]
pub struct PendingWrite {
    term: Term,
    durable: LogIndex,
    last: LogIndex,
    /// Since when the leader has had any write pending.
    busy_since: Ns,
    majority_ns: Option<Ns>,
    seen_at: Ns,
    /// For how long the running leader has been able to hand over, without interruption.
    able_ns: Ns,
}

/// Checks `node` at the time `now`. `pending` carries the state from one call to the next.
pub fn check(pending: &mut Option<PendingWrite>, now: Ns, node: &Node) -> Checked {
    *pending = track_write(*pending, now, node);

    let id = node.id();
    let timeout_ns = node.options().election_max_ns.max(TIMEOUT_NS_MIN);
    let problem = pending.and_then(|write| {
        let limit_ns = 2 * timeout_ns + MAJORITY_FACTOR * write.majority_ns?;
        (write.able_ns > limit_ns).then(|| {
            format!(
                "{id} has stored nothing after index {} for {} ms, although a majority has, and has not \
                 tried to transfer leadership",
                write.durable,
                write.able_ns / 1_000_000
            )
            .about(&[&id, &write.durable])
        })
    });
    Defect::HungLeaderStays.check(id, problem)
}

fn track_write(earlier: Option<PendingWrite>, now: Ns, node: &Node) -> Option<PendingWrite> {
    let is_waiting = node.role() == Role::Leader && node.durable() < node.last().index;
    if !is_waiting || node.transfer_status().is_some() {
        return None;
    }

    let earlier = earlier.filter(|write| write.term == node.term());
    let mut write =
        earlier.filter(|write| write.durable == node.durable()).unwrap_or(PendingWrite {
            term: node.term(),
            durable: node.durable(),
            last: node.last().index,
            busy_since: earlier.map_or(now, |write| write.busy_since),
            majority_ns: None,
            seen_at: now,
            able_ns: 0,
        });
    if node.commit() < write.last {
        return Some(write);
    }
    write.majority_ns.get_or_insert(now - write.busy_since);

    // A longer interval was a pause of the process.
    let heartbeat_ns = node.options().heartbeat_ns;
    if now - write.seen_at >= heartbeat_ns {
        let interval_ns = (now - write.seen_at).min(2 * heartbeat_ns);
        write.able_ns =
            if has_successor(node, write.last) { write.able_ns + interval_ns } else { 0 };
        write.seen_at = now;
    }
    Some(write)
}

/// Returns whether `node` would accept a transfer to a peer that has stored `index`.
fn has_successor(node: &Node, index: LogIndex) -> bool {
    node.peers().filter(|peer| peer.matched >= index && !peer.silent).any(|peer| {
        let request = TransferRequest { to: Some(peer.peer), replace: false };
        node.clone().transfer(node.status().now, request).is_ok()
    })
}
