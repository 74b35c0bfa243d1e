//! Checks that a leader only appends to its own log.
//!
//! A leader commits by counting the replicas of its entries. If it could change an entry
//! afterwards, those replicas would hold a different entry. Thesis Fig. 3.2, §3.5.

use raft_core::{LogIndex, NodeId};

use crate::oracle::{About, Check, Rule, broken};

/// The `leader-append-only` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct AppendOnly {
    pub(crate) checks: u64,
}

impl AppendOnly {
    /// Checks that a leader whose log ended at `last` has changed it only after that index. `from`
    /// is the first changed index.
    pub(crate) fn on_log(&mut self, node: NodeId, from: LogIndex, last: LogIndex) -> Check {
        self.checks += 1;
        if from > last {
            return Ok(());
        }

        broken(
            Rule::LeaderAppendOnly,
            "rewrite",
            node,
            format!(
                "leader {node} removed or rewrote its entries from index {from} on (its log \
                     ended at {last})"
            )
            .about(&[&node, &from, &last]),
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::oracle::{
        Rule::LeaderAppendOnly,
        testkit::{Kit, entry},
    };

    #[test]
    fn a_leader_that_truncates_its_log_is_detected() {
        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2]).unwrap();
        kit.append(1, 1, 3).unwrap();

        let outcome = kit.log(1, 3, &[]);
        kit.assert_violation(
            outcome,
            LeaderAppendOnly,
            1,
            "removed or rewrote its entries from index 3 on (its log ended at 3)",
        );
    }

    #[test]
    fn a_leader_that_rewrites_even_the_same_entry_is_detected() {
        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2]).unwrap();
        kit.append(1, 1, 3).unwrap();

        let outcome = kit.log(1, 3, &[entry(1, 3), entry(1, 4)]);
        kit.assert_violation(outcome, LeaderAppendOnly, 1, "from index 3 on");
    }

    #[test]
    fn a_leader_may_append_and_a_follower_may_truncate() {
        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2]).unwrap();
        kit.append(1, 1, 3).unwrap();
        kit.append(1, 1, 1).unwrap();
        assert_eq!(kit.checks(LeaderAppendOnly), 2);

        kit.elect(2, 2, &[3]).unwrap();
        kit.vote(1, 2, 0).unwrap();
        kit.log(1, 2, &[entry(2, 2)]).unwrap();
        assert_eq!(kit.checks(LeaderAppendOnly), 2);
    }
}
