//! Creation of a new single-voter group from a copy of a member's disk.
//!
//! Restoring a backup differs from restarting a member, because the copy must never act as the node
//! that it was taken from. A fork therefore gets a new identity (cluster, group, node and
//! incarnation), under which all old messages are rejected. As in an unsafe recovery, a forced
//! configuration entry makes it the only voter. Uncommitted entries are kept, and become committed
//! once the new group has elected its only member. Treating them as committed under the old
//! identity would be unsafe.

use core::fmt;

use crate::{
    base::{identity::mint, text},
    log::{Entry, EntryKind, TermRun},
    membership::configuration::{Configuration, ConfigurationError, ConfigurationParts},
    options::Options,
    snapshot::choose::inspect,
    storage::{
        Boot, HardState,
        recover::{BootError, check_boot},
    },
    types::{ClusterId, GroupId, Incarnation, LogPosition, NUMBER_MAX, NodeId, RecoveryEpoch},
};

/// The seed of the hash that yields a forked group's cluster id.
const CLUSTER_ID_SEED: u64 = 0x666f_726b_0000_0001;

/// The new identity for a disk copy that is being forked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Fork {
    /// The id of the new group.
    pub group: GroupId,
    /// The id of the new group's only member.
    pub node: NodeId,
    /// The incarnation of the new disk. It must be above 0, and must differ from the copy's if the
    /// node id is unchanged.
    pub incarnation: Incarnation,
    /// A number that makes the new cluster id unique. Never reuse one.
    pub plan_id: u64,
}

/// The result of [`fork`]: the changes to write to the disk copy, and the state to boot from
/// afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Forked {
    /// The state to boot from. Before booting, durably replace the copy's hard state with
    /// `boot.hard_state` and append `entry` to its log.
    pub boot: Boot,
    /// The configuration entry that makes the node the only voter, with its log position.
    pub entry: (LogPosition, Entry),
}

/// The error returned when a disk copy cannot be forked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ForkError {
    /// The copy fails the validation that `Node::boot` performs.
    Boot(BootError),
    /// The copy has no configuration, so there is nothing to fork. Bootstrap a group instead.
    Blank,
    /// The copy lacks state machine data, because its node is or was a witness.
    Witness,
    /// The new incarnation is 0, or both the node id and the incarnation equal those of the copy.
    Incarnation,
    /// The new configuration is invalid, for example because its list of past forks and recoveries
    /// is full.
    Configuration(ConfigurationError),
    /// The term or the log index has reached its maximum, or the log contains too many terms.
    NumberRange,
}

impl fmt::Display for ForkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boot(error) => write!(f, "the disk copy cannot be booted: {error}"),
            Self::Blank => {
                f.write_str("the disk copy belongs to no group; bootstrap a new group instead")
            }
            Self::Witness => f.write_str(
                "the disk copy is from a witness and holds no data; fork another member's copy",
            ),
            Self::Incarnation => f.write_str(
                "the new disk needs an incarnation above 0 that this node has not used before",
            ),
            Self::Configuration(error) => {
                write!(f, "the forked group's configuration is invalid: {error}")
            }
            Self::NumberRange => f.write_str(text::NUMBER_RANGE),
        }
    }
}

impl core::error::Error for ForkError {}

/// Computes the changes that turn a copy of a member's disk into the disk of a new single-voter
/// group. This function writes nothing; the caller persists the returned [`Forked`].
///
/// # Errors
/// Returns a [`ForkError`] if the copy is invalid, blank or from a witness, if the new identity is
/// not acceptable, or if the copy has reached a limit on terms, indexes or recoveries.
pub fn fork(options: &Options, mut boot: Boot, to: Fork) -> Result<Forked, ForkError> {
    check_boot(options, &boot).map_err(ForkError::Boot)?;
    let old = boot.hard_state.clone();
    let disk = inspect(&boot).map_err(ForkError::Boot)?;
    let before = disk.configuration;
    if before.is_blank() {
        return Err(ForkError::Blank);
    }
    if before.is_witness(old.node) || disk.lacks_data {
        return Err(ForkError::Witness);
    }
    let has_new_identity = to.node != old.node || to.incarnation != old.incarnation;
    if to.incarnation == Incarnation::NONE || !has_new_identity {
        return Err(ForkError::Incarnation);
    }

    let term = old.term.next().filter(|term| term.0 < NUMBER_MAX).ok_or(ForkError::NumberRange)?;
    // Reserve two more terms: one for the forced configuration entry and one for the first leader.
    let runs = boot.terms.len().saturating_add(2);
    if boot.last.0 >= NUMBER_MAX || runs > options.room_for_terms() {
        return Err(ForkError::NumberRange);
    }

    let at = LogPosition::new(term, boot.last.next());
    let number = old.epoch.number.saturating_add(1);
    let epoch = RecoveryEpoch { number, plan_id: to.plan_id };
    let mut recoveries = before.parts().recoveries.clone();
    recoveries.push((epoch, at.index));
    let configuration = Configuration::from_parts(ConfigurationParts {
        voters: alloc::vec![to.node],
        incarnations: alloc::vec![(to.node, to.incarnation)],
        recoveries,
        ..ConfigurationParts::default()
    })
    .map_err(ForkError::Configuration)?;
    let entry = Entry {
        kind: EntryKind::CONFIGURATION,
        stamp: boot.last_stamp,
        label: boot.last_label.unwrap_or(0),
        payload: configuration.encode(),
    };

    let identity = [old.cluster.0, old.group.0, to.group.0, to.node.0, to.plan_id, number];
    let cluster = ClusterId(mint(CLUSTER_ID_SEED, identity));
    let mut hard = HardState::new(cluster, to.group, to.node, to.incarnation);
    hard.epoch = epoch;
    hard.term = term;
    hard.vote = Some(to.node);

    boot.0.hard_state = hard;
    boot.0.terms.push(TermRun { first: at.index, term });
    boot.0.marks.push((at, entry.clone()));
    boot.0.last = at.index;
    Ok(Forked { boot, entry: (at, entry) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        node::Node,
        types::{BootId, Instant, LogIndex, Term},
    };

    /// Returns a copy of the disk of n2, with incarnation 2 and term 5.
    fn copy() -> Boot {
        let mut hard = HardState::new(ClusterId(7), GroupId(1), NodeId(2), Incarnation(2));
        hard.term = Term(5);
        let voters = Configuration::new((1..=3).map(NodeId)).expect("three");
        let log = (1..=3).map(|n| (LogPosition::new(Term(4), LogIndex(n)), Entry::default()));
        Boot::from_log(BootId(1), 1, hard, voters, None, log)
    }

    fn forked(node: u64, incarnation: u64) -> Result<Forked, ForkError> {
        let node = NodeId(node);
        let incarnation = Incarnation(incarnation);
        fork(&Options::default(), copy(), Fork { group: GroupId(1), node, incarnation, plan_id: 3 })
    }

    #[test]
    fn a_fork_never_reuses_the_node_id_and_incarnation_of_the_copy() {
        for (node, incarnation, is_accepted) in
            [(2, 2, false), (2, 0, false), (2, 3, true), (9, 2, true)]
        {
            let forked = forked(node, incarnation).map(drop);
            assert_eq!(
                forked,
                if is_accepted { Ok(()) } else { Err(ForkError::Incarnation) },
                "{node}"
            );
        }
    }

    #[test]
    fn a_former_witness_that_still_holds_stubs_cannot_be_forked() {
        let to =
            Fork { group: GroupId(1), node: NodeId(9), incarnation: Incarnation(1), plan_id: 3 };
        let mut boot = copy();
        boot.stubs = LogIndex(2);
        assert_eq!(fork(&Options::default(), boot, to), Err(ForkError::Witness));
    }

    #[test]
    fn the_forced_entry_is_in_a_new_term_in_which_the_node_voted_for_itself() {
        let Forked { boot, entry: (at, _) } = forked(9, 1).expect("a fork");

        let hard = &boot.hard_state;
        assert_eq!(at, LogPosition::new(Term(6), LogIndex(4)));
        assert_eq!((hard.term, hard.vote), (Term(6), Some(NodeId(9))));
        assert_ne!(hard.cluster, ClusterId(7), "messages of the old cluster mean nothing here");
        assert_eq!((boot.last, inspect(&boot).map(|disk| disk.last)), (at.index, Ok(at)));
        Node::boot(Options::default(), boot, Instant(0)).expect("it boots");
    }
}
