//! Checks the values that must never decrease: the term, the commit and applied indexes within a
//! boot, and match indexes within a leader's term.
//!
//! Raft's safety arguments rely on earlier statements staying true, which requires these values to
//! be monotonic. Thesis §3.3 (terms), §3.5 (indexes), and §3.8 (a restart may forget the commit and
//! applied indexes, but never the term).

use raft_core::{LogIndex, NodeId, Role, Term};

use crate::{
    oracle::{About, Check, Rule, broken},
    process::{Changed, HardRecord, NodeView, PeerView},
};

/// The `monotone` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Monotone {
    pub(crate) checks: u64,
    /// Whether the implementation may set a peer's next index at or below its match index.
    pub(crate) next_is_a_guess: bool,
    /// The nodes that have lost a disk. A leader may reset their match index to 0 when it sees the
    /// new incarnation.
    pub(crate) replaced: Vec<NodeId>,
}

fn report_decrease(node: NodeId, value: &str, before: u64, after: u64) -> Check {
    broken(
        Rule::Monotone,
        "fell",
        node,
        format!("{value} of {node} fell from {before} to {after}").about(&[&node]),
    )
}

impl Monotone {
    /// Checks the view of a node after a boot. `durable` is the highest term that its disk ever
    /// held, and `committed` is the highest index that any node has committed.
    pub(crate) fn on_boot(
        &mut self,
        node: NodeId,
        durable: Term,
        committed: LogIndex,
        view: &NodeView,
    ) -> Check {
        self.checks += 1;
        if view.term < durable {
            return report_decrease(node, "the term", durable.0, view.term.0);
        }
        if view.commit > committed {
            return broken(
                Rule::Monotone,
                "boot-commit",
                node,
                format!(
                    "{node} starts with commit index {}, but nothing above {committed} was ever \
                     committed",
                    view.commit
                )
                .about(&[&node, &view.commit]),
            );
        }

        check_applied_is_committed(node, view)
    }

    /// Checks a change of a node's view within one boot.
    pub(crate) fn on_view(
        &mut self,
        node: NodeId,
        changed: Changed,
        before: &NodeView,
        after: &NodeView,
    ) -> Check {
        self.checks += 1;
        if after.term < before.term {
            return report_decrease(node, "the term", before.term.0, after.term.0);
        }
        if after.commit < before.commit {
            return report_decrease(node, "the commit index", before.commit.0, after.commit.0);
        }
        if after.applied < before.applied {
            return report_decrease(node, "the applied index", before.applied.0, after.applied.0);
        }

        if changed.any(Changed::PEERS) && after.role == Role::Leader {
            self.on_peers(node, before, after)?;
        }
        check_applied_is_committed(node, after)
    }

    fn on_peers(&mut self, node: NodeId, before: &NodeView, after: &NodeView) -> Check {
        // Compare match indexes only within one configuration, because a member that is removed and
        // added again starts from 0.
        let is_comparable = before.role == Role::Leader
            && before.term == after.term
            && before.configuration == after.configuration;

        let mut old = before.peers.iter().peekable();
        for peer in &after.peers {
            if peer.next <= peer.matched && !self.next_is_a_guess {
                return broken(
                    Rule::Monotone,
                    "next-index",
                    node,
                    format!(
                        "{node} would send {} entry {} next, although that follower already \
                         matches up to {}",
                        peer.peer, peer.next, peer.matched
                    )
                    .about(&[&node, &peer.peer, &peer.next, &peer.matched]),
                );
            }
            if !is_comparable {
                continue;
            }

            // Both lists are sorted by peer, and a peer may be missing from either.
            while old.next_if(|old| old.peer < peer.peer).is_some() {}
            if let Some(old) = old.next_if(|old| old.peer == peer.peer)
                && peer.matched < old.matched
                && !self.may_be_another_disk(after, peer)
            {
                return broken(
                    Rule::Monotone,
                    "match-index",
                    node,
                    format!(
                        "the match index of {} at leader {node} fell from {} to {} within term {}",
                        peer.peer, old.matched, peer.matched, after.term
                    )
                    .about(&[&peer.peer, &node, &after.term]),
                );
            }
        }
        Ok(())
    }

    /// Returns whether the lower match index of `peer` may describe its new disk. A leader resets
    /// the index to 0. For a learner without a recorded incarnation, the reply that reveals the new
    /// disk may also acknowledge entries.
    fn may_be_another_disk(&self, leader: &NodeView, peer: &PeerView) -> bool {
        let id = &peer.peer;
        let is_voter = leader.voters.contains(id) || leader.outgoing.contains(id);
        let recorded = leader.lives.iter().any(|(node, _)| node == id);
        let is_unrecorded_learner = !is_voter && !recorded;
        self.replaced.contains(id) && (peer.matched == LogIndex::ZERO || is_unrecorded_learner)
    }

    /// Checks that an emitted hard state does not have a lower term than `before`, the term of the
    /// previous one in the same boot.
    pub(crate) fn on_hard(&mut self, node: NodeId, before: Term, hard: HardRecord) -> Check {
        self.checks += 1;
        if hard.term < before {
            return report_decrease(node, "the persisted term", before.0, hard.term.0);
        }
        Ok(())
    }
}

/// Checks that the applied index does not exceed the commit index.
fn check_applied_is_committed(node: NodeId, view: &NodeView) -> Check {
    if view.applied > view.commit {
        return broken(
            Rule::Monotone,
            "applied-uncommitted",
            node,
            format!(
                "{node} applied entry {}, which is above its commit index {}",
                view.applied, view.commit
            )
            .about(&[&node, &view.applied, &view.commit]),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::{
        Rule::Monotone as ID,
        testkit::{Kit, hard},
    };

    #[test]
    fn a_falling_term_is_detected() {
        let mut kit = Kit::new(3);
        kit.vote(1, 4, 0).unwrap();
        let outcome = kit.view(1, |view| view.term = Term(3));
        kit.assert_violation(outcome, ID, 1, "the term of n1 fell from 4 to 3");
    }

    #[test]
    fn a_term_lost_over_a_restart_is_detected() {
        let mut kit = Kit::new(3);
        kit.vote(1, 4, 0).unwrap();
        kit.crash(1).unwrap();

        let mut view = kit.node(1).view.clone();
        view.term = Term(3);
        let outcome = kit.boot_as(1, &view);
        kit.assert_violation(outcome, ID, 1, "the term of n1 fell from 4 to 3");
    }

    #[test]
    fn a_term_that_never_was_durable_may_be_forgotten() {
        let mut kit = Kit::new(3);
        kit.vote(1, 4, 0).unwrap();
        kit.view(1, |view| view.term = Term(5)).unwrap();
        kit.crash(1).unwrap();
        kit.boot(1).unwrap();
    }

    #[test]
    fn a_lower_term_written_is_detected() {
        let mut kit = Kit::new(3);
        kit.vote(1, 4, 0).unwrap();
        let outcome = kit.emit_write(1, Some(hard(3, 0)), None, &[]);
        kit.assert_violation(outcome, ID, 1, "the persisted term of n1 fell from 4 to 3");
    }

    #[test]
    fn commit_and_applied_rise_within_a_boot_and_restart_with_the_next() {
        let mut kit = Kit::settled(3);
        kit.apply(2, 3).unwrap();
        kit.crash(2).unwrap();
        kit.boot(2).unwrap();
        assert_eq!(kit.node(2).view.commit, LogIndex(0));
        kit.commit(2, 2).unwrap();
        let outcome = kit.commit(2, 1);
        kit.assert_violation(outcome, ID, 2, "the commit index of n2 fell from 2 to 1");

        let mut kit = Kit::settled(3);
        kit.apply(2, 3).unwrap();
        let outcome = kit.view(2, |view| view.applied = LogIndex(2));
        kit.assert_violation(outcome, ID, 2, "the applied index of n2 fell from 3 to 2");
    }

    #[test]
    fn applied_stays_below_commit() {
        let mut kit = Kit::settled(3);
        let outcome = kit.view(2, |view| view.applied = LogIndex(4));
        kit.assert_violation(outcome, ID, 2, "applied entry 4, which is above its commit index 3");
    }

    #[test]
    fn a_commit_index_reloaded_too_high_is_detected() {
        let mut kit = Kit::settled(3);
        kit.replicate(2, 1, 1).unwrap();
        kit.crash(2).unwrap();

        let mut view = kit.node(2).view.clone();
        view.commit = LogIndex(4);
        let outcome = kit.boot_as(2, &view);
        kit.assert_violation(outcome, ID, 2, "starts with commit index 4, but nothing above 3");
    }

    #[test]
    fn a_match_index_that_falls_within_a_term_is_detected() {
        let mut kit = Kit::settled(3);
        kit.peer_progress(1, 0, 3, 4).unwrap();
        let outcome = kit.view(1, |view| view.peers[0].matched = LogIndex(2));
        kit.assert_violation(
            outcome,
            ID,
            1,
            "the match index of n2 at leader n1 fell from 3 to 2 within term 1",
        );
    }

    #[test]
    fn only_a_learner_of_unknown_incarnation_acknowledges_less_with_a_new_disk() {
        let id = NodeId(2);
        let peer = PeerView {
            peer: id,
            matched: LogIndex(2),
            next: LogIndex(3),
            inflight: 0,
            inflight_bytes: 0,
        };
        let oracle = Monotone { replaced: vec![id], ..Monotone::default() };
        let learner = NodeView::default();
        let voter = NodeView { voters: vec![id], ..NodeView::default() };
        let lives = vec![(id, raft_core::Incarnation(2))];
        let recorded = NodeView { lives, ..NodeView::default() };

        assert!(oracle.may_be_another_disk(&learner, &peer));
        assert!(!oracle.may_be_another_disk(&voter, &peer));
        assert!(!oracle.may_be_another_disk(&recorded, &peer));
        assert!(!Monotone::default().may_be_another_disk(&learner, &peer));
    }

    #[test]
    fn next_stays_above_match() {
        let mut kit = Kit::settled(3);
        let outcome = kit.peer_progress(1, 1, 3, 3);
        kit.assert_violation(
            outcome,
            ID,
            1,
            "would send n3 entry 3 next, although that follower already matches up to 3",
        );
    }

    #[test]
    fn match_indexes_are_reset_in_a_new_term() {
        let mut kit = Kit::settled(3);
        kit.peer_progress(1, 0, 3, 4).unwrap();
        kit.elect(1, 2, &[3]).unwrap();
        kit.peer_progress(1, 0, 1, 2).unwrap();
    }
}
