//! A leader changes membership only in steps that cannot make two majorities at once.
//!
//! If any majority of the configuration before and any majority of the one after share a server, no
//! moment of the change lets two leaders or two commits pass each other. That holds for one voter
//! more or less, and for entering and leaving a joint configuration. And it holds only pair by
//! pair: the next step must wait until the last one is committed. Thesis §4.1–§4.3; the bug of the
//! single-server change is the thesis author's note of 2015 ( in ).

use raft_core::{NodeId, Role};

use crate::{
    oracle::{Check, OracleId, broken, mirrors::Mirrors},
    process::NodeView,
};

/// The oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigurationSafety {
    pub(crate) checks: u64,
}

/// How many voters two halves do not share.
fn apart(a: &[NodeId], b: &[NodeId]) -> usize {
    let missing = |from: &[NodeId], of: &[NodeId]| from.iter().filter(|n| !of.contains(n)).count();
    missing(a, b) + missing(b, a)
}

/// Whether all that a leader changes is that members keep their data which a change that is not
/// decided was to take from them. The voters are the same, so no two majorities can pass each other.
fn spares_data(before: &NodeView, after: &NodeView) -> bool {
    let kept = |node: &NodeId| after.members.contains(node);
    before.configuration > before.commit
        && before.voters == after.voters
        && before.outgoing == after.outgoing
        && before.members.len() < after.members.len()
        && before.members.iter().all(kept)
}

impl ConfigurationSafety {
    /// A leader appends a configuration only when an entry of its own term is committed: until
    /// then another may be on its way that it does not know to be decided.
    fn has_committed(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        before: &NodeView,
        after: &NodeView,
    ) -> Check {
        let node = &mirrors.nodes[slot];
        let of_term = |index| node.memory.link(index).is_some_and(|link| link.term == after.term);
        let appended = after.configuration > before.configuration && of_term(after.configuration);
        if after.role != Role::Leader || !appended || spares_data(before, after) {
            return Ok(());
        }
        self.checks += 1;
        if of_term(after.commit) {
            return Ok(());
        }
        let (id, index, term) = (node.id, after.configuration, after.term);
        let how = format!(
            "{id} changes the configuration at index {index} before it has committed an entry of \
             its own term {term}"
        );
        broken(OracleId::ConfigurationSafety, id, how)
    }

    /// Another configuration is in force at the node of `slot`.
    pub(crate) fn on_view(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        before: &NodeView,
        after: &NodeView,
    ) -> Check {
        self.has_committed(mirrors, slot, before, after)?;
        let leads = before.role == Role::Leader
            && after.role == Role::Leader
            && before.term == after.term
            && !before.voters.is_empty();
        if !leads || (before.voters == after.voters && before.outgoing == after.outgoing) {
            return Ok(());
        }
        self.checks += 1;
        let node = mirrors.nodes[slot].id;
        let step = if before.outgoing.is_empty() && after.outgoing.is_empty() {
            apart(&before.voters, &after.voters) <= 1
        } else if before.outgoing.is_empty() {
            after.outgoing == before.voters
        } else {
            // On to the new half, or back to the old one.
            after.outgoing.is_empty() && [&before.voters, &before.outgoing].contains(&&after.voters)
        };
        if !step {
            return broken(
                OracleId::ConfigurationSafety,
                node,
                format!(
                    "{node} changes the voters from {:?} + {:?} to {:?} + {:?} in one step, so \
                     their majorities need not overlap",
                    before.voters, before.outgoing, after.voters, after.outgoing
                ),
            );
        }
        let index = before.configuration;
        if index > after.commit && after.configuration > index {
            return broken(
                OracleId::ConfigurationSafety,
                node,
                format!(
                    "{node} changes the configuration again while the configuration at index \
                     {index} is not committed (its commit index is {})",
                    after.commit
                ),
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, NodeId};

    use crate::oracle::OracleId::ConfigurationSafety;
    use crate::oracle::testkit::{Kit, Seen};

    fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// What a new leader makes of a log that ends with a change by which n2 is to hold no data,
    /// before it has committed anything.
    fn changed_to(voters: &[u64], members: &[u64]) -> (Kit, Seen) {
        let mut kit = Kit::new(3);
        kit.elect(2, 1, &[1, 3]).unwrap();
        kit.append(2, 1, 1).unwrap();
        kit.append(1, 1, 1).unwrap();
        kit.view(1, |v| {
            v.configuration = LogIndex(1);
            (v.voters, v.members) = (nodes(&[1, 2, 3]), nodes(&[1, 3]));
        })
        .unwrap();
        kit.elect(1, 2, &[2, 3]).unwrap();
        kit.append(1, 2, 1).unwrap();
        let seen = kit.view(1, |v| {
            v.configuration = LogIndex(2);
            (v.voters, v.members) = (nodes(voters), nodes(members));
        });
        (kit, seen)
    }

    #[test]
    fn a_change_by_a_leader_that_has_committed_nothing_is_seen() {
        for (voters, members) in [
            (&[1, 2, 3][..], &[1, 3][..]),
            (&[1, 2, 3], &[1]),
            (&[1, 3], &[1, 3]),
            (&[1, 2], &[1, 2]),
        ] {
            let (kit, seen) = changed_to(voters, members);
            kit.broke(seen, ConfigurationSafety, 1, "an entry of its own term 2");
        }
    }

    #[test]
    fn a_voter_may_keep_its_data_at_any_time() {
        changed_to(&[1, 2, 3], &[1, 2, 3]).1.unwrap();
    }
}
