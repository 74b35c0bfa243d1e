//! Whether enough is left after a change: readiness of one member, copies of the data.

use core::fmt;

use crate::{
    membership::configuration::Configuration,
    types::{LogIndex, NodeId},
};

/// Whether a peer can be promoted, or leadership handed to it: its log and its machine are at most
/// `Options::ready_lag_max` entries behind the leader's last, and it has answered within
/// `check_quorum_ns`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Readiness {
    /// It can.
    Ready,
    /// It has not answered lately.
    Unheard,
    /// It came back under an incarnation of its disk that had acknowledged something, and the disk
    /// is empty. Remove it, and add it under an incarnation never used before.
    Emptied,
    /// Its log or its machine is too far behind.
    Lagging {
        /// Highest index durable there and equal to ours.
        matched: LogIndex,
        /// Highest index its machine has applied, as it last said.
        applied: LogIndex,
        /// What both must reach.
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

/// How many of `data` data voters must hold an entry so that each quorum of `voters`, of which the
/// other `voters - data` are witnesses, has one among its data voters. A quorum of witnesses alone
/// elects nobody, so at least one data voter is in each that matters.
pub(crate) fn data_copies_needed(voters: usize, data: usize) -> usize {
    let quorum = (voters / 2).saturating_add(1);
    let witnesses = voters.saturating_sub(data);
    let fewest = quorum.saturating_sub(witnesses).max(1);
    data.saturating_sub(fewest).saturating_add(1)
}

/// Whether `after` lets go of data: a voter that holds it leaves or drops it, and witnesses are
/// among the voters that stay, so that an acknowledged entry need not be on any data disk left.
pub(crate) fn drops_data(before: &Configuration, after: &Configuration) -> bool {
    let holds = |of: &Configuration, node| of.is_voter(node) && !of.is_witness(node);
    let halves = [before.voters(), before.outgoing()];
    after.parts().witnesses.iter().any(|node| after.is_voter(*node))
        && halves.into_iter().flatten().any(|n| holds(before, *n) && !holds(after, *n))
}

/// Whether all `after` changes about the voters of `before` is that some who were to be witnesses
/// keep their data: nothing but taking such a change back does that.
pub(crate) fn takes_back(before: &Configuration, after: &Configuration) -> bool {
    let same = before.voters() == after.voters() && before.outgoing() == after.outgoing();
    let spared = |node: &NodeId| before.is_witness(*node) && !after.is_witness(*node);
    same && after.voters().iter().any(spared)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The slow twin: place the copies as badly as possible and look at every quorum.
    #[test]
    fn copies_needed_equal_trying_every_quorum() {
        for voters in 1..=7_u32 {
            for data in 1..=voters {
                // Data voters are the low bits; the worst place for `copies` is any of them.
                let enough = |copies: u32| {
                    let holders = (1_u32 << copies) - 1;
                    (0..1_u32 << voters)
                        .filter(|set| set.count_ones() > voters / 2)
                        .filter(|set| set & ((1 << data) - 1) != 0)
                        .all(|set| set & holders != 0)
                };
                let slow = (0..=data).find(|copies| enough(*copies)).unwrap();
                assert_eq!(
                    data_copies_needed(voters as usize, data as usize),
                    slow as usize,
                    "{voters} voters, {data} with data"
                );
            }
        }
    }
}
