//! Keeps an automatic comparison from blaming a correct state machine.
//!
//! Equal states can have different digests, for example if `Serialize` writes a `HashMap` as a list
//! of pairs. The digest cannot tell that list from a `Vec` whose order matters, but decoding can:
//! each copy of the map gets another order, and each copy of the `Vec` keeps its own. A difference
//! therefore counts only if all copies of the leader's state have the leader's digest.

use raft_core::rsm::{Format, StateDigest};

use super::{Context, round::Finished};
use crate::{
    Replicated,
    boundary::contain,
    engine::{
        Queue, Work,
        group::{GroupOutput, work::Done},
    },
};

/// The number of copies. A map with two entries has the leader's order in all of them with a
/// probability of 2^-24.
const COPIES: usize = 24;

pub(super) const NOT_REPRODUCIBLE: &str = "this server no longer compares the replicas \
    automatically, because equal states serialize differently, for example by writing a hash table \
    as a list";

pub(in crate::engine::group) struct Verified {
    pub(super) finished: Finished,
    /// Whether every copy of the leader's state has the leader's digest.
    pub(super) is_reproducible: bool,
}

/// Starts to decode the copies on another thread. Returns `false` if the leader itself was not
/// compared, in which case the difference is left to a later comparison.
pub(super) fn start<F: Format + Replicated>(
    mut finished: Finished,
    context: &mut Context<'_, F>,
) -> bool {
    let node = context.node();
    let leader = finished.comparison.replicas.iter().find(|replica| replica.id == node.id());
    let Some(Ok(digest)) = leader.map(|replica| replica.digest.clone()) else { return false };
    let Some(state) = finished.leader_state.take() else { return false };

    let job = move || {
        let all_match = || (0..COPIES).all(|_| digest_of_copy::<F>(&state) == Some(digest));
        let is_reproducible = contain(all_match).unwrap_or(false);
        Done::<F>::Verified(Box::new(Verified { finished, is_reproducible }))
    };
    let work = Work::new(Queue::Files, Some(node.origin().group), false, job);
    context.outputs.push_back(GroupOutput::Run(work));
    true
}

fn digest_of_copy<F: Format>(state: &[u8]) -> Option<u64> {
    match F::decode_copy(state)?.state_digest() {
        Ok(StateDigest::Value(digest)) => Some(digest),
        _ => None,
    }
}
