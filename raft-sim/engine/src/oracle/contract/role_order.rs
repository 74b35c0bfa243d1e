//! `role-order`: a node reports its role changes in the order in which they happened.

use raft_core::{NodeId, Role, Term};

use crate::oracle::{About, Check, Defect, mirrors::NODES_MAX};

#[derive(Clone, Copy, Debug, Default)]
struct ReportedRole {
    term: Term,
    role: Role,
}

#[derive(Clone, Debug)]
pub(crate) struct RoleOrder {
    /// For each node, the last role that it reported.
    reported: Vec<ReportedRole>,
}

impl Default for RoleOrder {
    fn default() -> Self {
        Self { reported: vec![ReportedRole::default(); NODES_MAX] }
    }
}

impl RoleOrder {
    pub(crate) fn on_boot(&mut self, slot: usize, term: Term) {
        self.reported[slot] = ReportedRole { term, role: Role::Follower };
    }

    /// Checks a reported role change against the node's previous role and term.
    pub(crate) fn on_role(&mut self, slot: usize, node: NodeId, role: Role, term: Term) -> Check {
        let ReportedRole { term: old_term, role: old_role } = self.reported[slot];
        self.reported[slot] = ReportedRole { term, role };

        if term < old_term {
            let details = format!("{node} reports term {term} after term {old_term}")
                .about(&[&node, &term, &old_term]);
            return Defect::RoleOfOldTerm.ending_in(role, node, details);
        }

        // Within its term, a leader can only become a follower, and after that a pre-candidate for
        // the next term.
        if term == old_term
            && old_role == Role::Leader
            && matches!(role, Role::Leader | Role::Candidate)
        {
            let details =
                format!("{node} has already been the leader of term {term}").about(&[&node, &term]);
            return Defect::RoleAfterLeading.ending_in(role, node, details);
        }
        Ok(())
    }
}
