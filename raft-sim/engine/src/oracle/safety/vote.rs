//! Checks that a node votes for at most one candidate in each term, even across restarts.
//!
//! A vote can be observed in the node's view, in its messages and on its disk. A vote that existed
//! only in memory is forgotten at a restart, but one that was sent or persisted binds the node
//! forever. Thesis §3.4, §3.8.

use raft_core::{NodeId, Term};

use crate::{
    collections::FixedMap,
    oracle::{About, Check, Rule, broken, mirrors::NODES_MAX},
    process::{Claim, HardRecord, Liberties, MessageLabel, NodeView},
};

/// A binding vote, which is one that the node has sent or persisted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct CastVote {
    term: Term,
    vote: Option<NodeId>,
}

/// The `one-vote-per-term` oracle.
#[derive(Clone, Debug)]
pub(crate) struct Vote {
    pub(crate) checks: u64,
    /// The latest binding vote of each node, indexed by slot.
    newest: Vec<CastVote>,
    /// The binding votes of earlier terms, keyed by the voter's node index and the term.
    older: FixedMap<(usize, Term), NodeId>,
    pub(crate) liberties: Liberties,
    /// The bit set of the nodes whose disk has a new term but still the vote of an earlier term.
    leftover: u64,
    /// The leader of each term. Tracked only if the implementation lets followers record the leader
    /// as their vote.
    leaders: Vec<(Term, NodeId)>,
}

impl Default for Vote {
    fn default() -> Self {
        Self {
            checks: 0,
            newest: vec![CastVote::default(); NODES_MAX],
            older: FixedMap::default(),
            liberties: Liberties::default(),
            leftover: 0,
            leaders: Vec::new(),
        }
    }
}

impl Vote {
    /// Records that `node` became leader of `term`.
    pub(crate) fn on_elected(&mut self, term: Term, node: NodeId) {
        if self.liberties.votes_for_leader {
            self.leaders.push((term, node));
        }
    }

    /// Releases the node at `slot` from its votes, of which its disk no longer knows.
    pub(crate) fn forget(&mut self, slot: usize) {
        self.newest[slot] = CastVote::default();
        self.older.retain(|(voter, _), _| *voter != slot);
    }

    /// Returns whether `node` already leads `term`, so that a vote for it cannot elect a second
    /// leader. Always `false` without the deviation `votes_for_leader`.
    fn is_leader_of(&self, term: Term, node: NodeId) -> bool {
        self.leaders.contains(&(term, node))
    }

    /// Returns whether the node at `slot` has recorded the leader of `term` as its vote, so that a
    /// delayed vote request from it has no effect. Always `false` without the deviation `late_votes`.
    fn has_recorded_leader(&self, slot: usize, term: Term) -> bool {
        let vote = self.binding_vote(slot, term);
        self.liberties.late_votes && vote.is_some_and(|vote| self.is_leader_of(term, vote))
    }

    fn binding_vote(&self, slot: usize, term: Term) -> Option<NodeId> {
        let newest = self.newest[slot];
        if newest.term == term {
            newest.vote
        } else if newest.term < term {
            None
        } else {
            self.older.get(&(slot, term)).copied()
        }
    }

    fn bind(&mut self, slot: usize, term: Term, vote: NodeId) {
        let newest = &mut self.newest[slot];
        if newest.term < term {
            if let Some(older) = newest.vote {
                self.older.insert((slot, newest.term), older);
            }
            *newest = CastVote { term, vote: Some(vote) };
        } else if newest.term > term {
            self.older.insert((slot, term), vote);
        }
    }

    /// Checks that the `vote` of `node` in `term`, observed in `source`, agrees with its binding
    /// vote. If `binds` is set, the vote becomes binding.
    fn check_vote(
        &mut self,
        slot: usize,
        node: NodeId,
        term: Term,
        vote: NodeId,
        source: &str,
        binds: bool,
    ) -> Check {
        match self.binding_vote(slot, term) {
            Some(previous) => {
                self.checks += 1;
                if previous != vote && !self.is_leader_of(term, vote) {
                    return report_second_vote(node, term, previous, vote, source);
                }
            }
            None if binds => self.bind(slot, term, vote),
            None => {}
        }
        Ok(())
    }

    /// Checks the vote in a node's new view. `before` is the previous view, or `None` at boot.
    pub(crate) fn on_view(
        &mut self,
        slot: usize,
        node: NodeId,
        before: Option<&NodeView>,
        after: &NodeView,
    ) -> Check {
        if let Some(before) = before
            && before.term == after.term
        {
            if before.vote == after.vote {
                return Ok(());
            }
            if let Some(previous) = before.vote {
                self.checks += 1;
                return match after.vote {
                    Some(vote) if self.is_leader_of(after.term, vote) => Ok(()),
                    Some(vote) => report_second_vote(node, after.term, previous, vote, "its view"),
                    None => broken(
                        Rule::OneVotePerTerm,
                        "forgotten",
                        node,
                        format!("{node} forgot its vote for {previous} within term {}", after.term)
                            .about(&[&node, &previous, &after.term]),
                    ),
                };
            }
        }

        match after.vote {
            Some(vote) => self.check_vote(slot, node, after.term, vote, "its view", false),
            None => Ok(()),
        }
    }

    /// Checks the vote that a sent message expresses. A vote request counts as a vote for its
    /// sender.
    pub(crate) fn on_sent(&mut self, slot: usize, node: NodeId, label: &MessageLabel) -> Check {
        let vote = match label.claim {
            Claim::Vote(vote) => vote,
            Claim::Candidacy(_) if self.has_recorded_leader(slot, label.term) => return Ok(()),
            Claim::Candidacy(_) => node,
            Claim::Term | Claim::Match(_) => return Ok(()),
        };
        self.check_vote(slot, node, label.term, vote, label.kind.name(), true)
    }

    /// Returns whether the vote in `hard` is left over from an earlier term, or `hard` clears such
    /// a leftover vote.
    fn track_leftover_vote(&mut self, slot: usize, before: HardRecord, hard: HardRecord) -> bool {
        let bit = 1 << slot;
        if hard.vote == before.vote {
            if hard.term > before.term {
                self.leftover |= bit;
            }
            return self.leftover & bit != 0;
        }

        let leftover = self.leftover & bit != 0;
        self.leftover &= !bit;
        leftover && hard.vote.is_none()
    }

    /// Checks the vote when the node's durable hard state changes from `before` to `hard`.
    pub(crate) fn on_durable(
        &mut self,
        slot: usize,
        node: NodeId,
        before: HardRecord,
        hard: HardRecord,
    ) -> Check {
        if self.liberties.two_hard_writes && self.track_leftover_vote(slot, before, hard) {
            return Ok(());
        }

        match (hard.vote, before.vote) {
            (Some(vote), _) => self.check_vote(slot, node, hard.term, vote, "its disk", true),
            (None, Some(previous)) if before.term == hard.term => {
                self.checks += 1;
                broken(
                    Rule::OneVotePerTerm,
                    "erased",
                    node,
                    format!(
                        "{node} erased its vote for {previous} in term {} from its disk",
                        hard.term
                    )
                    .about(&[&node, &previous, &hard.term]),
                )
            }
            (None, _) => Ok(()),
        }
    }
}

#[cold]
fn report_second_vote(
    node: NodeId,
    term: Term,
    previous: NodeId,
    vote: NodeId,
    source: &str,
) -> Check {
    broken(
        Rule::OneVotePerTerm,
        "second-vote",
        node,
        format!("{node} voted for {previous} in term {term} and now for {vote}, seen in {source}")
            .about(&[&node, &previous, &vote, &term]),
    )
}

#[cfg(test)]
mod tests {
    use raft_core::LogPosition;

    use super::*;
    use crate::{
        oracle::{
            Rule::OneVotePerTerm,
            testkit::{ALL, Kit, hard},
        },
        process::Promises,
    };

    /// Returns a cluster without the `persist-before-send` oracle, for tests that send votes that
    /// were never persisted.
    fn without_persist_before_send() -> Kit {
        Kit::with(3, Promises { persist_before_send: false, ..ALL }, &[])
    }

    #[test]
    fn a_vote_moved_to_another_candidate_is_detected() {
        let mut kit = Kit::new(3);
        kit.vote(1, 4, 2).unwrap();
        let outcome = kit.view(1, |view| view.vote = Some(NodeId(3)));
        kit.assert_violation(
            outcome,
            OneVotePerTerm,
            1,
            "n1 voted for n2 in term 4 and now for n3",
        );
    }

    #[test]
    fn a_vote_forgotten_within_its_term_is_detected() {
        let mut kit = Kit::new(3);
        kit.vote(1, 4, 2).unwrap();
        let outcome = kit.view(1, |view| view.vote = None);
        kit.assert_violation(outcome, OneVotePerTerm, 1, "forgot its vote for n2 within term 4");
    }

    #[test]
    fn a_sent_vote_binds_across_a_restart() {
        let mut kit = without_persist_before_send();
        kit.vote_in_memory(1, 4, 2).unwrap();
        kit.send(1, 2, Claim::Vote(NodeId(2))).unwrap();
        kit.crash(1).unwrap();
        kit.boot(1).unwrap();

        let outcome = kit.vote_in_memory(1, 4, 3);
        kit.assert_violation(outcome, OneVotePerTerm, 1, "voted for n2 in term 4 and now for n3");
    }

    #[test]
    fn a_request_for_votes_is_a_vote_for_oneself() {
        let mut kit = without_persist_before_send();
        kit.vote_in_memory(1, 4, 1).unwrap();
        kit.send(1, 2, Claim::Candidacy(LogPosition::ZERO)).unwrap();
        kit.crash(1).unwrap();
        kit.boot(1).unwrap();
        kit.view(1, |view| view.term = Term(4)).unwrap();

        let outcome = kit.send(1, 3, Claim::Vote(NodeId(3)));
        kit.assert_violation(
            outcome,
            OneVotePerTerm,
            1,
            "voted for n1 in term 4 and now for n3, seen in vote-reply",
        );
    }

    /// The scenario comes from PySyncObj #84 and #202, and NodeDB #161.
    #[test]
    fn a_vote_erased_on_disk_is_detected() {
        let mut kit = Kit::new(3);
        kit.vote(1, 4, 2).unwrap();
        let outcome = kit.write(1, Some(hard(4, 0)), None, &[]);
        kit.assert_violation(outcome, OneVotePerTerm, 1, "erased its vote for n2 in term 4");
    }

    #[test]
    fn a_vote_changed_on_disk_is_detected() {
        let mut kit = Kit::new(3);
        kit.vote(1, 4, 2).unwrap();
        let outcome = kit.write(1, Some(hard(4, 3)), None, &[]);
        kit.assert_violation(outcome, OneVotePerTerm, 1, "seen in its disk");
    }

    #[test]
    fn the_vote_of_an_old_term_still_binds_after_newer_votes() {
        let mut vote = Vote::default();
        vote.bind(0, Term(4), NodeId(2));
        vote.bind(0, Term(6), NodeId(3));
        vote.bind(0, Term(5), NodeId(1));

        assert_eq!(vote.binding_vote(0, Term(4)), Some(NodeId(2)));
        assert_eq!(vote.binding_vote(0, Term(5)), Some(NodeId(1)));
        assert_eq!(vote.binding_vote(0, Term(6)), Some(NodeId(3)));
        assert_eq!(vote.binding_vote(0, Term(7)), None);
    }

    #[test]
    fn a_vote_that_only_was_in_memory_dies_with_its_boot() {
        let mut kit = Kit::new(3);
        kit.vote_in_memory(1, 4, 2).unwrap();
        kit.crash(1).unwrap();
        kit.boot(1).unwrap();
        kit.vote(1, 4, 3).unwrap();

        // Sending the same vote repeatedly is valid.
        kit.send(1, 3, Claim::Vote(NodeId(3))).unwrap();
        kit.send(1, 3, Claim::Vote(NodeId(3))).unwrap();
        assert!(kit.checks(OneVotePerTerm) >= 2);
    }
}
