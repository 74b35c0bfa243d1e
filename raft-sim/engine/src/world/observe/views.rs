//! Compares the views of a node, and encodes them for the run digest and the trace.

use raft_core::{NodeId, Role};
use raft_json::{Value, json};

use crate::{
    digest::Digest,
    process::{Changed, NodeView, view::same},
};

/// Returns the set of fields that differ between two views of a node.
pub(crate) fn differ(before: &NodeView, after: &NodeView) -> Changed {
    let mut bits = 0;
    let mut bit = |differs: bool, changed: Changed| {
        if differs {
            bits |= changed.0;
        }
    };

    bit(before.term != after.term, Changed::TERM);
    bit(before.vote != after.vote, Changed::VOTE);
    bit(before.role != after.role || before.leader != after.leader, Changed::ROLE);
    bit(before.last != after.last, Changed::LOG);
    bit(before.durable != after.durable, Changed::DURABLE);
    bit(before.commit != after.commit, Changed::COMMIT);
    bit(before.applied != after.applied, Changed::APPLIED);
    bit(before.peers != after.peers, Changed::PEERS);
    bit(before.halted != after.halted, Changed::LIFECYCLE);
    bit(before.loads != after.loads, Changed::LOADS);
    bit(before.base != after.base, Changed::BASE);
    bit(
        before.configuration != after.configuration
            || !same(&before.voters, &after.voters)
            || !same(&before.outgoing, &after.outgoing)
            || !same(&before.members, &after.members),
        Changed::CONFIGURATION,
    );
    Changed(bits)
}

/// Returns the human-readable name of the first field that differs between two views of a node.
pub(crate) fn first_difference(a: &NodeView, b: &NodeView) -> Option<&'static str> {
    let changed = differ(a, b);
    [
        (Changed::TERM, "term"),
        (Changed::VOTE, "vote"),
        (Changed::ROLE, "role or leader"),
        (Changed::LOG, "last log position"),
        (Changed::DURABLE, "durable index"),
        (Changed::COMMIT, "commit index"),
        (Changed::APPLIED, "applied index"),
        (Changed::PEERS, "progress of peers"),
        (Changed::LIFECYCLE, "halted"),
        (Changed::LOADS, "queue sizes"),
        (Changed::BASE, "base of the log"),
        (Changed::CONFIGURATION, "configuration"),
    ]
    .into_iter()
    .find_map(|(bits, name)| changed.any(bits).then_some(name))
}

/// Adds the `changed` fields of `view` to `digest`. Any change to the order or the packing of the
/// words changes the digest of every run.
pub(super) fn digest_changes(digest: &mut Digest, changed: Changed, view: &NodeView) {
    digest.word(u64::from(changed.0));

    if changed.any(Changed::TERM) || changed.any(Changed::VOTE) {
        digest.word(view.term.0);
        digest.word(view.vote.map_or(0, |node| node.0));
    }
    if changed.any(Changed::ROLE) {
        let leader = view.leader.map_or(0, |node| node.0);
        digest.word((leader << 8) | role_number(view.role));
    }
    if changed.any(Changed::LOG) {
        digest.word(view.last.term.0);
        digest.word(view.last.index.0);
    }
    if changed.any(Changed::DURABLE) {
        digest.word(view.durable.0);
    }
    if changed.any(Changed::COMMIT) {
        digest.word(view.commit.0);
    }
    if changed.any(Changed::APPLIED) {
        digest.word(view.applied.0);
    }

    if changed.any(Changed::PEERS) {
        for peer in &view.peers {
            digest.word(pack(peer.peer.0, peer.matched.0));
            digest.word(pack(peer.inflight, peer.next.0));
            digest.word(peer.inflight_bytes);
        }
    }
    if changed.any(Changed::LIFECYCLE) {
        digest.word(u64::from(view.halted));
    }
    if changed.any(Changed::LOADS) {
        let loads = &view.loads;
        for (load, _limit) in [
            loads.tail_entries,
            loads.tail_bytes,
            loads.persists,
            loads.reads,
            loads.applying,
            loads.inflight,
            loads.outbox,
        ] {
            digest.word(load);
        }
    }

    if changed.any(Changed::BASE) && view.base.index.0 > 0 {
        digest.word(pack(view.base.term.0, view.base.index.0));
    }
    if changed.any(Changed::CONFIGURATION) {
        digest.word(view.configuration.0);
        // The top byte identifies the list, so that moving a node to another list changes the digest.
        for (list, nodes) in (1_u64..).zip([&view.voters, &view.outgoing, &view.members]) {
            for node in nodes {
                digest.word((list << 56) ^ node.0);
            }
        }
    }
}

/// Combines two numbers into one word of the digest. They overlap if `low` has more than 48 bits,
/// which is harmless because the word is only hashed.
const fn pack(high: u64, low: u64) -> u64 {
    (high << 48) ^ low
}

const fn role_number(role: Role) -> u64 {
    match role {
        Role::Follower => 0,
        Role::PreCandidate => 1,
        Role::Candidate => 2,
        Role::Leader => 3,
    }
}

/// Returns `view` as the trace shows it.
pub(super) fn view_value(view: &NodeView) -> Value {
    let id = |node: Option<NodeId>| node.map(|node| node.0);
    json!({
        "role": view.role.to_string(),
        "term": view.term.0,
        "vote": id(view.vote),
        "leader": id(view.leader),
        "last": view.last.to_string(),
        "durable": view.durable.0,
        "commit": view.commit.0,
        "applied": view.applied.0,
    })
}
