//! Selection of the survivor whose log a group keeps after losing its majority.
//!
//! The choice is made from the disks of stopped nodes, because a running node could change in the
//! meantime. The most up-to-date surviving log contains every entry that any survivor could know to
//! be committed, by the same argument that applies to elections (thesis §3.6.1).

use alloc::vec::Vec;
use core::fmt;

use crate::{
    requests::group::RecoveryPlan,
    snapshot::choose::Inspection,
    types::{NodeId, RecoveryEpoch},
};

/// The error returned when [`RecoveryPlan::choose`] cannot make a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum PlanError {
    /// The list of survivors is empty.
    NoSurvivors,
    /// This node appears twice in the list of survivors.
    Twice(NodeId),
    /// This node's disk belongs to a different cluster, group or recovery history than the others.
    MixedIdentity(NodeId),
    /// No survivor has state machine data, for example because all are witnesses.
    NoKeeper,
    /// This survivor is not a member of the configuration in the chosen log.
    NotMember(NodeId),
    /// This node has lost data or is disabled. Leave it out, and add it as a new member after the
    /// recovery.
    NotInService(NodeId),
}

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSurvivors => {
                f.write_str("the list of survivors is empty; inspect at least one disk")
            }
            Self::Twice(node) => write!(
                f,
                "{node} is listed twice among the survivors; pass one inspection per node"
            ),
            Self::MixedIdentity(node) => write!(
                f,
                "{node} belongs to another cluster, group or epoch than the other survivors; \
                 leave it out"
            ),
            Self::NoKeeper => {
                f.write_str("no survivor holds data; restore the group from a backup")
            }
            Self::NotMember(node) => write!(
                f,
                "{node} is not a member according to the chosen survivor's log; leave it out"
            ),
            Self::NotInService(node) => write!(
                f,
                "{node} is disabled or has lost data; leave it out, and add it again after the \
                 recovery"
            ),
        }
    }
}

impl core::error::Error for PlanError {}

impl RecoveryPlan {
    /// Makes a recovery plan that keeps the most up-to-date log among the survivors that have state
    /// machine data.
    ///
    /// A survivor that has a more up-to-date log but no data, such as a witness, cannot follow the
    /// chosen node and is left out of the plan. Add it as a new member afterwards. `plan_id` must
    /// never have been used before. The returned plan has `data_may_be_lost` set to `false`; the
    /// operator must set it to `true` to accept the risk.
    ///
    /// # Errors
    /// Returns a [`PlanError`] if the survivors do not belong together, one of them is unusable or
    /// listed twice, or none has data.
    pub fn choose(survivors: &[Inspection], plan_id: u64) -> Result<Self, PlanError> {
        check_same_history(survivors)?;
        let is_unusable = |disk: &&Inspection| disk.disabled.is_some() || disk.lost_data;
        if let Some(unusable) = survivors.iter().find(is_unusable) {
            return Err(PlanError::NotInService(unusable.node));
        }

        let holds_data =
            |disk: &&Inspection| !disk.lacks_data && !disk.configuration.is_witness(disk.node);
        // Break ties by the lowest id, so that two operators get the same plan.
        let best = survivors
            .iter()
            .filter(holds_data)
            .max_by_key(|disk| (disk.last, core::cmp::Reverse(disk.node)))
            .ok_or(PlanError::NoKeeper)?;

        let mut nodes: Vec<NodeId> = survivors.iter().map(|survivor| survivor.node).collect();
        nodes.sort_unstable();
        let twice = nodes.iter().zip(nodes.iter().skip(1)).find(|(a, b)| a == b);
        if let Some((twice, _)) = twice {
            return Err(PlanError::Twice(*twice));
        }
        if let Some(outsider) = nodes.iter().find(|node| !best.configuration.is_member(**node)) {
            return Err(PlanError::NotMember(*outsider));
        }

        // A survivor whose log is more up-to-date than the chosen one can never follow it.
        let ahead = survivors.iter().filter(|survivor| survivor.last > best.last);
        let ahead: Vec<NodeId> = ahead.map(|survivor| survivor.node).collect();
        nodes.retain(|node| !ahead.contains(node));

        let epochs = survivors.iter().map(|disk| disk.epoch.number);
        let number = epochs.max().unwrap_or_default().saturating_add(1);
        Ok(Self {
            data_may_be_lost: false,
            survivors: nodes,
            keep: best.node,
            last: best.last,
            term: survivors.iter().map(|survivor| survivor.term).max().unwrap_or_default(),
            epoch: RecoveryEpoch { number, plan_id },
        })
    }
}

/// Checks that there are survivors, and that they share a cluster, a group and a recovery history.
fn check_same_history(survivors: &[Inspection]) -> Result<(), PlanError> {
    let first = survivors.first().ok_or(PlanError::NoSurvivors)?;

    // An earlier plan may have been accepted by some survivors, and carried out by one node or
    // none. Each log's list of recoveries must then be a prefix of the longest list.
    let recoveries = |disk: &Inspection| disk.configuration.parts().recoveries.clone();
    let longest = survivors.iter().rev().map(recoveries).max_by_key(Vec::len).unwrap_or_default();
    let newest = longest.last().map_or(0, |(epoch, _)| epoch.number);

    for disk in survivors {
        let same_group = disk.cluster == first.cluster && disk.group == first.group;
        let epoch_fits = disk.epoch.number > newest
            || disk.epoch == RecoveryEpoch::default()
            || longest.iter().any(|(epoch, _)| *epoch == disk.epoch);
        if !(same_group && epoch_fits && longest.starts_with(&recoveries(disk))) {
            return Err(PlanError::MixedIdentity(disk.node));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        log::Entry,
        membership::configuration::Configuration,
        snapshot::choose::inspect,
        storage::{Boot, HardState},
        types::{BootId, ClusterId, GroupId, Incarnation, LogIndex, LogPosition, Term},
    };

    /// Returns the inspected disk of one of three members, in `term`, with `entries` entries of
    /// term 1.
    fn disk(node: u64, term: u64, entries: u64) -> Inspection {
        let mut hard = HardState::new(ClusterId(7), GroupId(1), NodeId(node), Incarnation(1));
        hard.term = Term(term);
        let voters = Configuration::new((1..=3).map(NodeId)).expect("three");
        let log = (1..=entries).map(|n| (LogPosition::new(Term(1), LogIndex(n)), Entry::default()));
        inspect(&Boot::from_log(BootId(1), 1, hard, voters, None, log)).expect("a disk")
    }

    #[test]
    fn the_plan_keeps_the_longest_log_and_the_highest_term() {
        let found = [disk(1, 6, 2), disk(3, 4, 5), disk(2, 5, 5)];
        let plan = RecoveryPlan::choose(&found, 9).expect("a plan");

        let longest = LogPosition::new(Term(1), LogIndex(5));
        assert_eq!((plan.keep, plan.last), (NodeId(2), longest), "the lowest id breaks a tie");
        assert_eq!(plan.term, Term(6), "n1 may have voted in it");
        assert_eq!(plan.survivors, [1, 2, 3].map(NodeId));
        assert_eq!(plan.epoch, RecoveryEpoch { number: 1, plan_id: 9 });
        assert!(!plan.data_may_be_lost, "only an operator accepts the risk");
    }

    #[test]
    fn a_witness_that_is_ahead_is_left_out() {
        let mut witness = disk(2, 5, 7);
        witness.lacks_data = true;
        let found = [disk(1, 4, 5), witness, disk(3, 4, 5)];

        let plan = RecoveryPlan::choose(&found, 9).expect("a plan");
        assert_eq!((plan.keep, plan.survivors), (NodeId(1), [1, 3].map(NodeId).to_vec()));
        assert_eq!(plan.term, Term(5), "the witness may have voted in term 5");
    }

    #[test]
    fn disks_that_do_not_belong_together_make_no_plan() {
        let with = |change: fn(&mut Inspection)| {
            let mut other = disk(2, 1, 3);
            change(&mut other);
            RecoveryPlan::choose(&[disk(1, 1, 3), other], 9).map(|plan| plan.keep)
        };
        let mixed = Err(PlanError::MixedIdentity(NodeId(2)));

        assert_eq!(with(|_| ()), Ok(NodeId(1)));
        assert_eq!(with(|disk| disk.cluster.0 = 8), mixed);
        assert_eq!(with(|disk| disk.group.0 = 2), mixed);
        assert_eq!(with(|disk| disk.epoch.number = 1), Ok(NodeId(1)), "accepted, not carried out");
        assert_eq!(with(|disk| disk.node.0 = 1), Err(PlanError::Twice(NodeId(1))));
        assert_eq!(with(|disk| disk.node.0 = 9), Err(PlanError::NotMember(NodeId(9))));
        assert_eq!(with(|disk| disk.lost_data = true), Err(PlanError::NotInService(NodeId(2))));
        assert_eq!(RecoveryPlan::choose(&[], 9), Err(PlanError::NoSurvivors));
    }
}
