//! Checks Leader Completeness: a leader has all entries that were committed in earlier terms.
//!
//! Entries never flow towards a leader, so a committed entry that it lacks would be overwritten on
//! its followers. A leader that is elected late for an old term need not have entries from later
//! terms, so the oracle tracks the term in which each index was committed. Thesis Fig. 3.2, §3.6.

use raft_core::{LogIndex, Role, Term};

use crate::oracle::{
    About, Check, Rule, broken,
    mirrors::{Mirrors, NodeMirror},
};

/// The `leader-completeness` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Completeness {
    pub(crate) checks: u64,
}

impl Completeness {
    /// Checks that the new leader of `term` at `slot` has all entries that were committed in
    /// earlier terms.
    pub(crate) fn on_elected(&mut self, mirrors: &Mirrors, slot: usize, term: Term) -> Check {
        let required = mirrors.committed_before(term);
        if required == LogIndex::ZERO {
            return Ok(());
        }
        self.check(mirrors, &mirrors.nodes[slot], required, term)
    }

    /// Checks, after a commit up to `upto` in `term`, that the leaders of later terms have those
    /// entries. Such a leader may have been elected while the acknowledgements were in flight.
    pub(crate) fn on_committed(&mut self, mirrors: &Mirrors, upto: LogIndex, term: Term) -> Check {
        if mirrors.newest_leader_term <= term {
            return Ok(());
        }

        for node in &mirrors.nodes {
            if node.up && node.role == Role::Leader && node.term > term {
                self.check(mirrors, node, upto, node.term)?;
            }
        }
        Ok(())
    }

    fn check(
        &mut self,
        mirrors: &Mirrors,
        node: &NodeMirror,
        required: LogIndex,
        term: Term,
    ) -> Check {
        self.checks += 1;
        if node.memory.at(required) == mirrors.committed.at(required) {
            return Ok(());
        }

        broken(
            Rule::LeaderCompleteness,
            "missing-entries",
            node.id,
            format!(
                "{} leads term {term} without all entries up to index {required}, which were \
                 committed in earlier terms (its log ends at {})",
                node.id,
                node.memory.last()
            )
            .about(&[&node.id, &term, &required, &node.memory.last()]),
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::oracle::{
        Rule::LeaderCompleteness,
        testkit::{Kit, entry},
    };

    /// Returns a cluster in which n1 leads term 1, entries 1 and 2 are committed and stored on n1
    /// and n2, and n3 has only entry 1.
    fn two_of_three() -> Kit {
        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2, 3]).unwrap();
        kit.replicate(1, 1, 2).unwrap();
        kit.replicate(2, 1, 2).unwrap();
        kit.replicate(3, 1, 1).unwrap();
        kit.commit(1, 2).unwrap();
        kit
    }

    #[test]
    fn a_leader_without_a_committed_entry_is_detected() {
        let mut kit = two_of_three();
        let outcome = kit.elect(3, 2, &[2]);
        kit.assert_violation(outcome, LeaderCompleteness, 3, "without all entries up to index 2");
    }

    #[test]
    fn a_leader_with_another_entry_there_is_detected() {
        let mut kit = two_of_three();
        kit.log(3, 1, &[entry(1, 1), entry(2, 2), entry(2, 3)]).unwrap();
        let outcome = kit.elect(3, 3, &[2]);
        kit.assert_violation(outcome, LeaderCompleteness, 3, "(its log ends at 3)");
    }

    #[test]
    fn a_leader_with_all_committed_entries_passes() {
        let mut kit = two_of_three();
        kit.elect(2, 2, &[3]).unwrap();
        assert_eq!(kit.checks(LeaderCompleteness), 1, "the first election had nothing to hold");
    }

    #[test]
    fn a_late_leader_of_an_old_term_need_not_have_entries_of_later_terms() {
        let mut kit = Kit::new(5);
        for voter in [5, 4, 3] {
            kit.vote(voter, 2, 5).unwrap();
        }

        kit.elect(1, 3, &[2, 3]).unwrap();
        for node in [1, 2, 3] {
            kit.replicate(node, 3, 1).unwrap();
        }
        kit.commit(1, 1).unwrap();

        // The votes for n5 in term 2 were in flight all this time.
        kit.lead(5).unwrap();
    }

    #[test]
    fn a_commit_that_a_newer_leader_lacks_is_detected() {
        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2, 3]).unwrap();
        kit.replicate(1, 1, 1).unwrap();
        kit.elect(3, 2, &[2]).unwrap();

        // n2 should have rejected this entry of term 1, because it has voted in term 2.
        kit.replicate(2, 1, 1).unwrap();
        let outcome = kit.commit(1, 1);
        kit.assert_violation(outcome, LeaderCompleteness, 3, "n3 leads term 2 without");
    }
}
