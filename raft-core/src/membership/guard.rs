//! Safety checks for membership changes: whether a member has caught up, and whether enough copies
//! of the data remain.

use core::fmt;

use crate::{
    membership::configuration::Configuration,
    types::{LogIndex, NodeId},
};

/// Whether a peer is ready to be promoted or to take over leadership.
///
/// A peer is ready if it has responded within the check-quorum period, has the newest
/// configuration, is able to vote, and both its log and its state machine lag by at most
/// `Options::ready_lag_max` entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Readiness {
    /// The peer is responsive and has caught up.
    Ready,
    /// The peer has not responded recently, or an empty or different disk responds in its place.
    Unheard,
    /// The peer has an empty disk, but uses an incarnation that previously acknowledged entries.
    /// Remove it, and add it with an incarnation that was never used before.
    Emptied,
    /// The peer's log or state machine is too far behind, or the peer cannot vote yet.
    Lagging {
        /// The peer's match index: the highest index known to be durable there and equal to the
        /// leader's log.
        matched: LogIndex,
        /// The applied index that the peer last reported.
        applied: LogIndex,
        /// The index that `matched` must reach. `applied` is compared with the voters' applied
        /// indexes.
        needed: LogIndex,
    },
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready => f.write_str("it has caught up"),
            Self::Unheard => f.write_str("it has not replied recently; check that it is running"),
            Self::Emptied => {
                f.write_str("its disk was wiped; remove it, and add it with a new incarnation")
            }
            Self::Lagging { matched, applied, needed } => write!(
                f,
                "it has stored index {matched} and applied index {applied}, but must reach \
                 {needed}; wait until it has caught up"
            ),
        }
    }
}

/// Returns how many data voters must store an entry so that every quorum includes at least one of
/// them, in a group of `voters` voters of which `data` store data and the rest are witnesses.
/// Quorums made up only of witnesses are ignored, because they cannot elect a leader.
pub(crate) fn data_copies_needed(voters: usize, data: usize) -> usize {
    let quorum = (voters / 2).saturating_add(1);
    let witnesses = voters.saturating_sub(data);
    let fewest = quorum.saturating_sub(witnesses).max(1);
    data.saturating_sub(fewest).saturating_add(1)
}

/// Returns whether changing from `before` to `after` risks losing the only copy of an entry. That
/// is the case if a data voter leaves or becomes a witness while `after` has voting witnesses,
/// because an entry may have been committed by that voter and witnesses alone.
pub(crate) fn drops_data(before: &Configuration, after: &Configuration) -> bool {
    let is_data_voter = |configuration: &Configuration, node| {
        configuration.is_voter(node) && !configuration.is_witness(node)
    };
    let halves = [before.voters(), before.outgoing()];

    after.parts().witnesses.iter().any(|node| after.is_voter(*node))
        && halves
            .into_iter()
            .flatten()
            .any(|node| is_data_voter(before, *node) && !is_data_voter(after, *node))
}

/// Returns whether `after` reverts a `ToWitness` change: the voters are unchanged, and at least one
/// witness of `before` is a data voter again. No other change has that effect.
pub(crate) fn reverts_to_witness(before: &Configuration, after: &Configuration) -> bool {
    let same_voters = before.voters() == after.voters() && before.outgoing() == after.outgoing();
    let regains_data = |node: &NodeId| before.is_witness(*node) && !after.is_witness(*node);
    same_voters && after.voters().iter().any(regains_data)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the formula with a brute-force check of every quorum.
    #[test]
    fn copies_needed_equal_trying_every_quorum() {
        for voters in 1..=7_u32 {
            for data in 1..=voters {
                // The low bits are the data voters. By symmetry, it does not matter which of them
                // hold the copies.
                let enough = |copies: u32| {
                    let holders = (1_u32 << copies) - 1;
                    (0..1_u32 << voters)
                        .filter(|set| set.count_ones() > voters / 2)
                        .filter(|set| set & ((1 << data) - 1) != 0)
                        .all(|set| set & holders != 0)
                };

                let expected = (0..=data).find(|copies| enough(*copies)).unwrap();
                assert_eq!(
                    data_copies_needed(voters as usize, data as usize),
                    expected as usize,
                    "{voters} voters, {data} with data"
                );
            }
        }
    }
}
