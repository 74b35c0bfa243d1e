//! Checks that a leader changes the membership only in steps that cannot create two disjoint
//! majorities.
//!
//! A step is safe if every majority of the old configuration overlaps every majority of the new
//! one. That is true for adding or removing one voter, and for keeping one half of a joint
//! configuration. It holds only for consecutive configurations, so each step must wait until the
//! previous one is committed. Thesis §4.1–§4.3, and Ongaro's 2015 note on the bug in single-server
//! changes.
//!
//! The steps are safe only if the nodes take them, so every node must also use a configuration
//! that it has committed.

use raft_core::{LogIndex, NodeId, Role};

use crate::{
    oracle::{
        About, Check, Defect, Rule, broken, configurations::describe_mismatch, mirrors::Mirrors,
    },
    plain::nodes,
    process::NodeView,
};

/// The `configuration-safety` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigurationSafety {
    pub(crate) checks: u64,
    /// Whether the system changes its voters only by way of joint configurations.
    pub(crate) joint_changes: bool,
    /// The indexes of the joint configurations whose new voters some leader has given up.
    reverted: Vec<LogIndex>,
}

/// Returns whether every majority of `a` has a node in common with every majority of `b`.
fn majorities_overlap(a: &[NodeId], b: &[NodeId]) -> bool {
    let common = a.iter().filter(|node| b.contains(node)).count();
    let needed_of_common = |all: &[NodeId]| (all.len() / 2 + 1).saturating_sub(all.len() - common);
    !a.is_empty() && !b.is_empty() && needed_of_common(a) + needed_of_common(b) > common
}

/// Returns whether the configuration of `view` needs a majority of exactly these `voters`.
fn has_half(view: &NodeView, voters: &[NodeId]) -> bool {
    !voters.is_empty() && (view.voters == voters || view.outgoing == voters)
}

/// Returns whether the change only reverts an uncommitted conversion of members to witnesses. The
/// voters stay the same, so all majorities still overlap.
fn reverts_witness_conversion(before: &NodeView, after: &NodeView) -> bool {
    let kept = |node: &NodeId| after.members.contains(node);
    before.configuration > before.commit
        && before.voters == after.voters
        && before.outgoing == after.outgoing
        && before.members.len() < after.members.len()
        && before.members.iter().all(kept)
}

/// Checks that the node at `slot` uses the newest configuration in its log, if it has committed it.
/// An earlier adoption matters only on a leader, for which `only-voters-count` requires it.
pub(crate) fn check_adopted(mirrors: &Mirrors, slot: usize, view: &NodeView) -> Check {
    let node = &mirrors.nodes[slot];
    let Some(newest) = mirrors.configurations.newest_in(node) else { return Ok(()) };
    let position = newest.entry.position;
    if view.voters.is_empty() || position.index > view.commit {
        return Ok(());
    }

    // Quorums cannot be compared, because a node with a wiped disk has two slots.
    let is_same =
        |a: &[NodeId], b: &[NodeId]| a.len() == b.len() && a.iter().all(|id| b.contains(id));
    if is_same(&view.voters, &newest.voters) && is_same(&view.outgoing, &newest.outgoing) {
        return Ok(());
    }

    let id = node.id;
    let used = [&view.voters[..], &view.outgoing];
    let details = describe_mismatch(id, used, position.index, [&newest.voters, &newest.outgoing]);
    Defect::ConfigurationNotStored.at(id, details.about(&[&id, &position]))
}

impl ConfigurationSafety {
    /// Checks that a leader appends a configuration only after it has committed an entry of its own
    /// term. Until then, a configuration from an earlier leader that it does not know of could
    /// still commit.
    fn check_own_term_committed(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        before: &NodeView,
        after: &NodeView,
    ) -> Check {
        let node = &mirrors.nodes[slot];
        let of_term = |index| node.memory.link(index).is_some_and(|link| link.term == after.term);
        let appended = after.configuration > before.configuration && of_term(after.configuration);
        if after.role != Role::Leader || !appended || reverts_witness_conversion(before, after) {
            return Ok(());
        }

        self.checks += 1;
        if of_term(after.commit) {
            return Ok(());
        }

        let id = node.id;
        let index = after.configuration;
        let term = after.term;
        let details = format!(
            "{id} changes the configuration at index {index} before it has committed an entry of \
             its own term {term}"
        )
        .about(&[&id, &index, &term]);
        broken(Rule::ConfigurationSafety, "stored", id, details)
    }

    /// Checks a change of the effective configuration on the node at `slot`.
    pub(crate) fn on_view(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        before: &NodeView,
        after: &NodeView,
    ) -> Check {
        // The successors of a configuration overlap as long as all of them keep its new voters.
        let keeps_voters = has_half(after, &before.voters);
        if !self.joint_changes || !keeps_voters || self.reverted.contains(&before.configuration) {
            self.check_own_term_committed(mirrors, slot, before, after)?;
        }

        let leads = before.role == Role::Leader
            && after.role == Role::Leader
            && before.term == after.term
            && !before.voters.is_empty();
        if !leads || (before.voters == after.voters && before.outgoing == after.outgoing) {
            return Ok(());
        }
        if self.joint_changes && !keeps_voters {
            self.reverted.push(before.configuration);
        }

        self.checks += 1;
        let node = mirrors.nodes[slot].id;
        let overlaps = |half: &[NodeId]| {
            if self.joint_changes {
                has_half(after, half)
            } else {
                majorities_overlap(half, &after.voters) || majorities_overlap(half, &after.outgoing)
            }
        };
        if !overlaps(&before.voters) && !overlaps(&before.outgoing) {
            return broken(
                Rule::ConfigurationSafety,
                "no-overlap",
                node,
                format!(
                    "{node} changes the voters from {} to {} in one step, so \
                     their majorities need not overlap",
                    halves(before),
                    halves(after)
                )
                .about(&[&node]),
            );
        }

        let index = before.configuration;
        if index > after.commit && after.configuration > index {
            return broken(
                Rule::ConfigurationSafety,
                "overlapping-changes",
                node,
                format!(
                    "{node} changes the configuration again while the configuration at index \
                     {index} is not committed (its commit index is {})",
                    after.commit
                )
                .about(&[&node, &index]),
            );
        }
        Ok(())
    }
}

/// Lists the voters of `view`, with the outgoing ones if its configuration is joint.
fn halves(view: &NodeView) -> String {
    match view.outgoing.as_slice() {
        [] => format!("[{}]", nodes(&view.voters)),
        outgoing => format!("[{}] + [{}]", nodes(&view.voters), nodes(outgoing)),
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, NodeId};

    use crate::oracle::{
        Observation,
        Rule::ConfigurationSafety,
        testkit::{Kit, Outcome, entry},
    };

    fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Elects a leader whose log ends with an uncommitted conversion of n2 to a witness, and lets
    /// it append a configuration with the given voters and data members before it has committed
    /// anything.
    fn changed_to(voters: &[u64], members: &[u64]) -> (Kit, Outcome) {
        let mut kit = Kit::new(3);
        kit.elect(2, 1, &[1, 3]).unwrap();
        kit.append(2, 1, 1).unwrap();
        kit.append(1, 1, 1).unwrap();
        kit.view(1, |view| {
            view.configuration = LogIndex(1);
            view.voters = nodes(&[1, 2, 3]);
            view.members = nodes(&[1, 3]);
        })
        .unwrap();

        kit.elect(1, 2, &[2, 3]).unwrap();
        kit.append(1, 2, 1).unwrap();
        let outcome = kit.view(1, |view| {
            view.configuration = LogIndex(2);
            view.voters = nodes(voters);
            view.members = nodes(members);
        });
        (kit, outcome)
    }

    #[test]
    fn a_change_by_a_leader_that_has_committed_nothing_is_detected() {
        for (voters, members) in [
            (&[1, 2, 3][..], &[1, 3][..]),
            (&[1, 2, 3], &[1]),
            (&[1, 3], &[1, 3]),
            (&[1, 2], &[1, 2]),
        ] {
            let (kit, outcome) = changed_to(voters, members);
            kit.assert_violation(outcome, ConfigurationSafety, 1, "an entry of its own term 2");
        }
    }

    #[test]
    fn the_overlap_of_majorities_agrees_with_an_exhaustive_search() {
        let members =
            |set: u32| (0..6).filter(|bit| (set >> bit) & 1 == 1).map(NodeId).collect::<Vec<_>>();
        let is_majority = |side: u32, set: u32| 2 * (side & set).count_ones() > set.count_ones();

        for a in 1..64 {
            for b in 1..64 {
                let can_split = (0..64).any(|side| is_majority(side, a) && is_majority(!side, b));
                assert_eq!(super::majorities_overlap(&members(a), &members(b)), !can_split);
            }
        }
    }

    /// Returns a cluster in which leader n1 has committed entry 2, which removes n3. The follower
    /// n2 stores that entry, but still uses the initial voters.
    fn removal_committed() -> Kit {
        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2, 3]).unwrap();
        for node in [1, 2, 3] {
            kit.replicate(node, 1, 2).unwrap();
        }
        kit.commit(1, 1).unwrap();
        kit.view(2, |view| view.voters = nodes(&[1, 2, 3])).unwrap();

        let voters = nodes(&[1, 2]);
        let entry = entry(1, 2);
        let written =
            Observation::ConfigurationWritten { entry, voters: &voters, outgoing: &[], lives: &[] };
        kit.observe(written).unwrap();
        kit.view(1, |view| view.voters = voters).unwrap();
        kit.commit(1, 2).unwrap();
        kit
    }

    #[test]
    fn a_follower_that_ignores_a_committed_configuration_is_detected() {
        let mut kit = removal_committed();
        kit.view(2, |view| view.commit = LogIndex(1)).unwrap();

        let outcome = kit.view(2, |view| view.commit = LogIndex(2));
        let reason =
            "n2 uses the voters n1, n2, n3, but its newest configuration, at index 2, has n1, n2";
        kit.assert_violation(outcome, ConfigurationSafety, 2, reason);
    }

    #[test]
    fn a_follower_that_ignores_the_voters_of_a_snapshot_is_detected() {
        let mut kit = removal_committed();

        let outcome = kit.view(2, |view| {
            view.base = entry(1, 2).position;
            view.commit = LogIndex(2);
        });
        kit.assert_violation(outcome, ConfigurationSafety, 2, "voters differ from the log");
    }

    #[test]
    fn a_follower_may_list_its_voters_in_any_order() {
        let mut kit = removal_committed();
        kit.view(2, |view| view.voters = nodes(&[2, 1])).unwrap();
        kit.view(2, |view| view.commit = LogIndex(2)).unwrap();
    }

    #[test]
    fn a_voter_may_keep_its_data_at_any_time() {
        let (_, outcome) = changed_to(&[1, 2, 3], &[1, 2, 3]);
        outcome.unwrap();
    }
}
