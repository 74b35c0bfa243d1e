//! Pure functions that compute the next configuration from the current one and a requested change.
//!
//! Adding or removing one voter takes a single entry, because any old majority still overlaps any
//! new majority (thesis §4.1, Fig. 4.3). A larger change goes through a joint configuration, which
//! needs majorities of both the old and the new voters and is left by a second entry (§4.3).

use alloc::vec::Vec;

use crate::{
    membership::{
        change::{ChangeError, ConfigAction},
        configuration::{Configuration, ConfigurationParts, has},
    },
    settings::Settings,
    types::{Incarnation, NodeId},
};

/// The entry, if any, that the leader must append to carry out a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NextStep {
    /// Nothing, because the change is already in effect.
    Unchanged,
    /// A single configuration that completes the change.
    Once(Configuration),
    /// A joint configuration. The change completes when it is left.
    Joint(Configuration),
    /// A configuration that adds this node as a learner, to be promoted later.
    Learner(NodeId, Configuration),
    /// Nothing yet. This node is already a learner, and is promoted once it has caught up.
    Waiting(NodeId),
    /// A settings entry.
    Settings(Settings),
}

/// The members that a change asks for, or `None` if the change is already in effect.
type Target = Option<ConfigurationParts>;

/// Computes what to append in order to apply `action` to the `current` configuration.
///
/// `leader` is this node's id. `incarnation` returns the incarnation that a node has reported to
/// the leader, or 0 if it has reported none. `SetSettings` is handled by the caller and yields no
/// change here.
pub(crate) fn plan(
    current: &Configuration,
    action: &ConfigAction,
    leader: NodeId,
    incarnation: &dyn Fn(NodeId) -> Incarnation,
) -> Result<NextStep, ChangeError> {
    let step_to = |target: Target| match target {
        Some(parts) => step_towards(current, parts, false, incarnation),
        None => Ok(NextStep::Unchanged),
    };

    match action {
        ConfigAction::AddLearner { node, incarnation: named, witness } => {
            if current.is_voter(*node) {
                return Err(ChangeError::AlreadyVoter);
            }
            match with_learner(current, *node, *named, incarnation(*node), *witness)? {
                Some(parts) => Ok(NextStep::Once(build(parts)?)),
                None => Ok(NextStep::Unchanged),
            }
        }
        ConfigAction::AddVoter { node, incarnation: named, witness } => {
            let added = with_learner(current, *node, *named, incarnation(*node), *witness)?;
            add_voter_step(current, *node, added)
        }
        ConfigAction::Promote { node, .. } => step_to(promoted(current, *node)?),
        ConfigAction::Demote { node } => step_to(demoted(current, *node, leader)?),
        ConfigAction::Remove { node } => step_to(without(current, *node, leader)?),
        ConfigAction::ToWitness { node } => step_to(with_witness(current, *node, leader)?),
        ConfigAction::ReplaceVoters { voters, explicit_leave } => {
            if current.voters() == &voters[..] {
                return Ok(NextStep::Unchanged);
            }
            if current.is_joint() && current.outgoing() == &voters[..] {
                return Ok(NextStep::Once(build(revert_joint(current))?));
            }

            let mut parts = current.parts().clone();
            parts.learners.retain(|node| !has(voters, *node));
            parts.voters.clone_from(voters);
            step_towards(current, parts, *explicit_leave, incarnation)
        }
        ConfigAction::LeaveJoint => Ok(match leave(current) {
            Some(configuration) => NextStep::Once(configuration),
            None => NextStep::Unchanged,
        }),
        ConfigAction::Refresh => Ok(NextStep::Once(current.clone())),
        ConfigAction::SetSettings(_) => Ok(NextStep::Unchanged),
    }
}

/// Returns the first step of adding `node` as a voter. `added` has the node as a learner.
fn add_voter_step(
    current: &Configuration,
    node: NodeId,
    added: Target,
) -> Result<NextStep, ChangeError> {
    if added.is_none() && current.is_voter(node) {
        return Ok(NextStep::Unchanged);
    }

    // Fail now if the eventual promotion would produce an invalid configuration.
    let added = added.map(build).transpose()?;
    let mut voter = added.as_ref().unwrap_or(current).parts().clone();
    move_to_voters(&mut voter, node);
    build(voter)?;

    Ok(match added {
        Some(configuration) => NextStep::Learner(node, configuration),
        None => NextStep::Waiting(node),
    })
}

/// Returns `current` with the member `node` as a voter.
fn promoted(current: &Configuration, node: NodeId) -> Result<Target, ChangeError> {
    check_member(current, node)?;
    if current.is_voter(node) {
        return Ok(None);
    }

    let mut parts = current.parts().clone();
    move_to_voters(&mut parts, node);
    Ok(Some(parts))
}

/// Returns `current` with the member `node` as a learner.
fn demoted(current: &Configuration, node: NodeId, leader: NodeId) -> Result<Target, ChangeError> {
    check_member(current, node)?;
    if !current.is_voter(node) {
        return Ok(None);
    }
    check_not_leader(node, leader)?;

    let mut parts = current.parts().clone();
    parts.voters.retain(|other| *other != node);
    insert_sorted(&mut parts.learners, node);
    Ok(Some(parts))
}

/// Returns `current` without `node`.
fn without(current: &Configuration, node: NodeId, leader: NodeId) -> Result<Target, ChangeError> {
    if !current.is_member(node) {
        return Ok(None);
    }
    check_not_leader(node, leader)?;

    let mut parts = current.parts().clone();
    parts.voters.retain(|other| *other != node);
    parts.learners.retain(|other| *other != node);
    Ok(Some(parts))
}

/// Returns `current` with the voter `node` as a witness.
fn with_witness(
    current: &Configuration,
    node: NodeId,
    leader: NodeId,
) -> Result<Target, ChangeError> {
    check_member(current, node)?;
    if current.is_witness(node) {
        return Ok(None);
    }
    if !current.is_voter(node) {
        return Err(ChangeError::NotVoter);
    }
    check_not_leader(node, leader)?;

    let mut parts = current.parts().clone();
    insert_sorted(&mut parts.witnesses, node);
    Ok(Some(parts))
}

/// Returns the configuration that follows the joint configuration `joint`, or `None` if it is not
/// joint.
pub(crate) fn leave(joint: &Configuration) -> Option<Configuration> {
    if !joint.is_joint() {
        return None;
    }

    let mut parts = joint.parts().clone();
    parts.outgoing.clear();
    for node in core::mem::take(&mut parts.learners_next) {
        insert_sorted(&mut parts.learners, node);
    }
    parts.explicit_leave = false;
    forget_non_members(&mut parts);
    Configuration::from_parts(parts).ok()
}

/// Returns the configuration that reverts `joint` to its old voters. Nodes that were only among the
/// new voters remain as learners, up to the learner limit.
fn revert_joint(joint: &Configuration) -> ConfigurationParts {
    let mut parts = joint.parts().clone();
    let new_voters = core::mem::replace(&mut parts.voters, core::mem::take(&mut parts.outgoing));
    for node in new_voters {
        if !has(&parts.voters, node) && parts.learners.len() < Configuration::LEARNERS_MAX {
            insert_sorted(&mut parts.learners, node);
        }
    }

    parts.learners_next.clear();
    parts.explicit_leave = false;
    forget_non_members(&mut parts);
    parts
}

/// Returns `current` with `node` as a learner, or `None` if `node` is already a member in the
/// requested form. `incarnation` is the one in the request, and `reported` is the one that the node
/// reported.
fn with_learner(
    current: &Configuration,
    node: NodeId,
    incarnation: Incarnation,
    reported: Incarnation,
    witness: bool,
) -> Result<Target, ChangeError> {
    if !current.is_member(node) {
        let mut parts = current.parts().clone();
        insert_sorted(&mut parts.learners, node);
        if witness {
            insert_sorted(&mut parts.witnesses, node);
        }
        if incarnation != Incarnation::NONE {
            insert_incarnation(&mut parts.incarnations, node, incarnation);
        }
        return Ok(Some(parts));
    }

    let is_voter = current.is_voter(node);
    // A learner may switch between witness and data member, because no quorum depends on it.
    let changes_kind = current.is_witness(node) != witness;
    if changes_kind && is_voter {
        return Err(if witness { ChangeError::NotWitness } else { ChangeError::AlreadyWitness });
    }

    // A learner that was added without an incarnation can be given one later.
    let sets_incarnation = !is_voter
        && current.incarnation(node) == Incarnation::NONE
        && incarnation != Incarnation::NONE
        && [Incarnation::NONE, incarnation].contains(&reported);
    // A different incarnation is a different member, so the old one must be removed first.
    if !sets_incarnation
        && incarnation != Incarnation::NONE
        && incarnation != current.incarnation(node)
    {
        return Err(if is_voter { ChangeError::AlreadyVoter } else { ChangeError::AlreadyLearner });
    }
    if !sets_incarnation && !changes_kind {
        return Ok(None);
    }

    let mut parts = current.parts().clone();
    if sets_incarnation {
        insert_incarnation(&mut parts.incarnations, node, incarnation);
    }
    if changes_kind && witness {
        insert_sorted(&mut parts.witnesses, node);
    } else if changes_kind {
        parts.witnesses.retain(|other| *other != node);
    }
    Ok(Some(parts))
}

fn insert_incarnation(
    listed: &mut Vec<(NodeId, Incarnation)>,
    node: NodeId,
    incarnation: Incarnation,
) {
    let at = listed.partition_point(|(other, _)| *other < node);
    listed.insert(at, (node, incarnation));
}

/// Returns the first entry on the way from `current` to the non-joint `target`: either `target`
/// itself or a joint configuration.
fn step_towards(
    current: &Configuration,
    mut target: ConfigurationParts,
    explicit_leave: bool,
    incarnation: &dyn Fn(NodeId) -> Incarnation,
) -> Result<NextStep, ChangeError> {
    record_incarnations(current, &mut target, incarnation)?;

    let old = current.voters();
    let new = &target.voters;
    let removed = old.iter().filter(|node| !has(new, **node)).count();
    let added = new.iter().filter(|node| !has(old, **node)).count();
    if removed.saturating_add(added) <= 1 && !explicit_leave {
        forget_non_members(&mut target);
        return Ok(NextStep::Once(build(target)?));
    }

    target.outgoing = old.to_vec();
    target.explicit_leave = explicit_leave;
    let all_learners = core::mem::take(&mut target.learners);
    let leaving = |node: &NodeId| has(&target.outgoing, *node) && !has(&target.voters, *node);
    let (learners_next, learners) = all_learners.into_iter().partition(leaving);
    target.learners_next = learners_next;
    target.learners = learners;
    forget_non_members(&mut target);
    Ok(NextStep::Joint(build(target)?))
}

/// Records in `target` the incarnation of every node that gains a vote, and fails if one is
/// unknown.
///
/// The incarnations that a leader has observed exist only in its memory. Without this record, the
/// next leader could mistake a wiped disk for the one that voted and acknowledged entries (a bug
/// seen in WARaft).
fn record_incarnations(
    current: &Configuration,
    target: &mut ConfigurationParts,
    incarnation: &dyn Fn(NodeId) -> Incarnation,
) -> Result<(), ChangeError> {
    let ConfigurationParts { voters, incarnations, .. } = target;
    for node in voters.iter().filter(|node| !has(current.voters(), **node)) {
        if let Err(at) = incarnations.binary_search_by_key(node, |(listed, _)| *listed) {
            match incarnation(*node) {
                Incarnation::NONE => return Err(ChangeError::LifeUnknown(*node)),
                reported => incarnations.insert(at, (*node, reported)),
            }
        }
    }
    Ok(())
}

/// Removes the witness flags and incarnations of nodes that are no longer members.
fn forget_non_members(parts: &mut ConfigurationParts) {
    let ConfigurationParts { voters, outgoing, learners, witnesses, incarnations, .. } = parts;
    let stays = |node: NodeId| has(voters, node) || has(outgoing, node) || has(learners, node);
    witnesses.retain(|node| stays(*node));
    incarnations.retain(|(node, _)| stays(*node));
}

fn move_to_voters(parts: &mut ConfigurationParts, node: NodeId) {
    parts.learners.retain(|other| *other != node);
    insert_sorted(&mut parts.voters, node);
}

fn insert_sorted(list: &mut Vec<NodeId>, node: NodeId) {
    if let Err(at) = list.binary_search(&node) {
        list.insert(at, node);
    }
}

fn build(parts: ConfigurationParts) -> Result<Configuration, ChangeError> {
    Configuration::from_parts(parts).map_err(ChangeError::InvalidConfiguration)
}

fn check_member(current: &Configuration, node: NodeId) -> Result<(), ChangeError> {
    if current.is_member(node) { Ok(()) } else { Err(ChangeError::NotMember) }
}

fn check_not_leader(node: NodeId, leader: NodeId) -> Result<(), ChangeError> {
    if node == leader { Err(ChangeError::CannotRemoveLeader) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::configuration::ConfigurationError;

    fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Returns the incarnation that `node` reported: 100 plus its id, except that node 66 has
    /// reported none.
    fn reported(node: NodeId) -> Incarnation {
        Incarnation(if node.0 == 66 { 0 } else { 100 + node.0 })
    }

    /// Returns a configuration with voters 1 to 4, learners 7 and 8, and witnesses 4 and 8. Node 1
    /// has incarnation 5, and node 7 has incarnation 6.
    fn base() -> Configuration {
        Configuration::from_parts(ConfigurationParts {
            voters: nodes(&[1, 2, 3, 4]),
            learners: nodes(&[7, 8]),
            witnesses: nodes(&[4, 8]),
            incarnations: [(NodeId(1), Incarnation(5)), (NodeId(7), Incarnation(6))].to_vec(),
            ..ConfigurationParts::default()
        })
        .unwrap()
    }

    fn plan_for(action: ConfigAction) -> Result<NextStep, ChangeError> {
        plan(&base(), &action, NodeId(1), &reported)
    }

    fn once(action: ConfigAction) -> ConfigurationParts {
        match plan_for(action) {
            Ok(NextStep::Once(configuration)) => configuration.parts().clone(),
            other => panic!("{other:?}"),
        }
    }

    fn add(node: u64, incarnation: u64, witness: bool) -> ConfigAction {
        ConfigAction::AddLearner {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
            witness,
        }
    }

    fn add_voter(node: u64, incarnation: u64, witness: bool) -> ConfigAction {
        ConfigAction::AddVoter {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
            witness,
        }
    }

    #[test]
    fn each_action_makes_its_configuration() {
        let parts = once(add(9, 3, true));
        assert_eq!(parts.learners, nodes(&[7, 8, 9]));
        assert_eq!(parts.witnesses, nodes(&[4, 8, 9]));
        assert_eq!(parts.incarnations.last(), Some(&(NodeId(9), Incarnation(3))));

        let parts = once(add(8, 108, true));
        assert_eq!(parts.incarnations.last(), Some(&(NodeId(8), Incarnation(108))), "named later");
        assert_eq!(
            once(add(8, 0, false)).witnesses,
            nodes(&[4]),
            "a witness becomes a data learner"
        );
        assert_eq!(once(add(7, 6, true)).witnesses, nodes(&[4, 7, 8]), "and the reverse");

        let parts = once(ConfigAction::Promote { node: NodeId(7), if_ready: false });
        assert_eq!((parts.voters, parts.learners), (nodes(&[1, 2, 3, 4, 7]), nodes(&[8])));

        let parts = once(ConfigAction::Demote { node: NodeId(4) });
        assert_eq!((parts.voters, parts.learners), (nodes(&[1, 2, 3]), nodes(&[4, 7, 8])));
        assert_eq!(parts.witnesses, nodes(&[4, 8]), "it stays without data");

        let parts = once(ConfigAction::Remove { node: NodeId(7) });
        assert_eq!((parts.learners, parts.incarnations.len()), (nodes(&[8]), 1));
        let parts = once(ConfigAction::Remove { node: NodeId(4) });
        assert_eq!((parts.voters, parts.witnesses), (nodes(&[1, 2, 3]), nodes(&[8])));

        let parts = once(ConfigAction::ToWitness { node: NodeId(3) });
        assert_eq!(parts.witnesses, nodes(&[3, 4, 8]));
        assert_eq!(once(ConfigAction::Refresh), *base().parts());
    }

    /// An incarnation that the leader has only observed must be recorded before the node may vote.
    #[test]
    fn a_new_voter_has_its_incarnation_recorded() {
        let promote = |node| ConfigAction::Promote { node: NodeId(node), if_ready: false };
        let listed = |node| (NodeId(node), Incarnation(100 + node));
        assert_eq!(once(promote(8)).incarnations.last(), Some(&listed(8)), "as reported");
        let parts = once(promote(7));
        assert_eq!(parts.incarnations.last(), Some(&(NodeId(7), Incarnation(6))), "as stated");
        assert_eq!(once(add(9, 0, false)).incarnations.len(), 2, "a learner needs no incarnation");

        for explicit_leave in [false, true] {
            let voters = nodes(&[1, 2, 3, 4, 66]);
            let unreported = plan_for(ConfigAction::ReplaceVoters { voters, explicit_leave });
            assert_eq!(unreported, Err(ChangeError::LifeUnknown(NodeId(66))));
        }
    }

    #[test]
    fn a_change_that_is_in_effect_appends_nothing() {
        for action in [
            add(7, 0, false),
            add(7, 6, false),
            add(8, 0, true),
            add_voter(2, 0, false),
            add_voter(1, 5, false),
            add_voter(4, 0, true),
            ConfigAction::Promote { node: NodeId(2), if_ready: true },
            ConfigAction::Demote { node: NodeId(7) },
            ConfigAction::Remove { node: NodeId(9) },
            ConfigAction::ToWitness { node: NodeId(4) },
            ConfigAction::LeaveJoint,
            ConfigAction::ReplaceVoters { voters: nodes(&[1, 2, 3, 4]), explicit_leave: true },
        ] {
            assert_eq!(plan_for(action.clone()), Ok(NextStep::Unchanged), "{action:?}");
        }
    }

    #[test]
    fn each_impossible_action_has_its_own_error() {
        for (action, error) in [
            (add(2, 0, false), ChangeError::AlreadyVoter),
            (add(7, 9, false), ChangeError::AlreadyLearner),
            (add_voter(4, 0, false), ChangeError::AlreadyWitness),
            (add_voter(2, 0, true), ChangeError::NotWitness),
            (add_voter(1, 6, false), ChangeError::AlreadyVoter),
            (add_voter(7, 9, false), ChangeError::AlreadyLearner),
            (ConfigAction::Promote { node: NodeId(9), if_ready: false }, ChangeError::NotMember),
            (ConfigAction::Demote { node: NodeId(9) }, ChangeError::NotMember),
            (ConfigAction::ToWitness { node: NodeId(9) }, ChangeError::NotMember),
            (ConfigAction::ToWitness { node: NodeId(7) }, ChangeError::NotVoter),
            (ConfigAction::Remove { node: NodeId(1) }, ChangeError::CannotRemoveLeader),
            (ConfigAction::Demote { node: NodeId(1) }, ChangeError::CannotRemoveLeader),
            (ConfigAction::ToWitness { node: NodeId(1) }, ChangeError::CannotRemoveLeader),
        ] {
            assert_eq!(plan_for(action.clone()), Err(error), "{action:?}");
        }

        let replace = |voters: &[u64]| {
            plan_for(ConfigAction::ReplaceVoters { voters: nodes(voters), explicit_leave: false })
        };
        for (voters, error) in [
            (&[][..], ConfigurationError::NoVoters),
            (&[4], ConfigurationError::NoDataVoter),
            (&[3, 2], ConfigurationError::Duplicate(NodeId(2))),
            (&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10], ConfigurationError::TooManyVoters { given: 10 }),
        ] {
            assert_eq!(replace(voters), Err(ChangeError::InvalidConfiguration(error)));
        }
    }

    #[test]
    fn a_voter_is_added_by_way_of_a_learner() {
        let Ok(NextStep::Learner(NodeId(9), with)) = plan_for(add_voter(9, 4, false)) else {
            panic!()
        };
        assert!(with.learners().contains(&NodeId(9)) && with.incarnation(NodeId(9)).0 == 4);
        assert_eq!(plan_for(add_voter(7, 6, false)), Ok(NextStep::Waiting(NodeId(7))));

        let full = Configuration::new((1..=9).map(NodeId)).unwrap();
        assert_eq!(
            plan(&full, &add_voter(10, 0, false), NodeId(1), &reported),
            Err(ChangeError::InvalidConfiguration(ConfigurationError::TooManyVoters { given: 10 })),
            "a learner that could never be promoted is not added"
        );
    }

    #[test]
    fn more_than_one_vote_goes_through_a_joint_configuration() {
        // Thesis §4.1, §4.3.
        let replace = |voters: &[u64], explicit_leave| {
            plan_for(ConfigAction::ReplaceVoters { voters: nodes(voters), explicit_leave }).unwrap()
        };

        let NextStep::Once(simple) = replace(&[1, 2, 3], false) else { panic!() };
        assert_eq!((simple.voters(), simple.is_joint()), (&nodes(&[1, 2, 3])[..], false));
        let NextStep::Joint(explicit) = replace(&[1, 2, 3], true) else { panic!() };
        assert!(explicit.parts().explicit_leave);

        let NextStep::Joint(joint) = replace(&[2, 3, 7, 9], false) else { panic!() };
        assert_eq!(joint.outgoing(), nodes(&[1, 2, 3, 4]));
        assert_eq!(
            (joint.voters(), joint.learners()),
            (&nodes(&[2, 3, 7, 9])[..], &nodes(&[8])[..])
        );
        assert_eq!(joint.parts().witnesses, nodes(&[4, 8]), "4 still votes in the old half");

        let left = leave(&joint).unwrap();
        assert_eq!((left.voters(), left.is_joint()), (&nodes(&[2, 3, 7, 9])[..], false));
        assert_eq!(left.parts().witnesses, nodes(&[8]));
        let incarnations = [(NodeId(7), Incarnation(6)), (NodeId(9), Incarnation(109))];
        assert_eq!(
            left.parts().incarnations,
            incarnations.to_vec(),
            "new voters have their incarnations recorded"
        );
        assert_eq!(leave(&left), None);
    }

    #[test]
    fn a_demoted_voter_becomes_a_learner_when_the_joint_configuration_is_left() {
        let joint = Configuration::from_parts(ConfigurationParts {
            voters: nodes(&[2, 3]),
            outgoing: nodes(&[1, 2, 3]),
            learners_next: nodes(&[1]),
            explicit_leave: true,
            ..ConfigurationParts::default()
        })
        .unwrap();

        let left = leave(&joint).unwrap();
        assert_eq!((left.voters(), left.learners()), (&nodes(&[2, 3])[..], &nodes(&[1])[..]));
        assert!(!left.parts().explicit_leave);
    }

    /// For every planned entry, any quorum before it and any quorum after it share a node.
    #[test]
    fn majorities_of_neighbouring_configurations_meet() {
        let majority = |voters: &[NodeId], set: u32| {
            let votes = voters.iter().filter(|node| set >> node.0 & 1 == 1).count();
            votes > voters.len() / 2
        };
        let quorum = |configuration: &Configuration, set: u32| {
            majority(configuration.voters(), set)
                && (!configuration.is_joint() || majority(configuration.outgoing(), set))
        };
        let subsets = |bits: u32| (0..5).filter(move |i| bits >> i & 1 == 1).map(NodeId);

        for old in 1..32_u32 {
            let current = Configuration::new(subsets(old)).unwrap();
            for new in 1..32_u32 {
                let voters: Vec<NodeId> = subsets(new).collect();
                let action = ConfigAction::ReplaceVoters { voters, explicit_leave: false };
                let mut steps = [current.clone()].to_vec();
                match plan(&current, &action, NodeId(99), &reported).unwrap() {
                    NextStep::Once(next) => steps.push(next),
                    NextStep::Joint(joint) => steps.extend([joint.clone(), leave(&joint).unwrap()]),
                    NextStep::Unchanged => continue,
                    other => panic!("{other:?}"),
                }

                for [before, after] in steps.array_windows() {
                    for a in (0..32).filter(|set| quorum(before, *set)) {
                        for b in (0..32).filter(|set| quorum(after, *set)) {
                            assert_ne!(a & b, 0, "{before:?} {after:?}");
                        }
                    }
                }
            }
        }
    }
}
