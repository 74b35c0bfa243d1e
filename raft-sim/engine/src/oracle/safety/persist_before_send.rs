//! Checks that a message is sent only after the state that it relies on is durable.
//!
//! The term, vote or log position in a message is compared with what would survive a crash of the
//! sender at that moment, which is the longest completed prefix of its writes. A write that is
//! acknowledged while an earlier one is incomplete is not durable yet. Thesis §3.8.

use raft_core::{LogIndex, LogPosition, NodeId, Term};

use crate::{
    collections::FixedMap,
    oracle::{About, Check, Details, Rule, broken, mirrors::Mirrors},
    process::{Claim, MessageLabel},
    subject::Topic,
};

/// The `persist-before-send` oracle.
#[derive(Clone, Debug, Default)]
pub(crate) struct PersistBeforeSend {
    pub(crate) checks: u64,
    /// Whether the implementation may send a vote request after its term already has a leader or
    /// has ended.
    pub(crate) late_votes: bool,
    /// For a system whose replies may wait in a queue, the last index that each node could have
    /// acknowledged when it left a term, by slot and term.
    pub(crate) log_ends: Option<FixedMap<(usize, Term), LogIndex>>,
}

impl PersistBeforeSend {
    /// Records that the node at `slot` is about to have `term` on its disk.
    pub(crate) fn on_term(&mut self, mirrors: &Mirrors, slot: usize, term: Term) {
        let node = &mirrors.nodes[slot];
        if let Some(log_ends) = &mut self.log_ends
            && node.hard.term < term
        {
            let leader = mirrors.leading(node.hard.term);
            let shared = leader.map(|leader| node.disk.common_prefix(&leader.memory));
            log_ends.insert((slot, node.hard.term), shared.unwrap_or(node.disk.last()));
        }
    }

    /// Checks a message that the node at `slot` sends against that node's durable state.
    pub(crate) fn on_sent(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        label: &MessageLabel,
    ) -> Check {
        self.checks += 1;
        let node = &mirrors.nodes[slot];
        if node.hard.term < label.term {
            return self.sent_too_early(
                node.id,
                label,
                format!("its term {} (durable: {})", label.term, node.hard.term)
                    .about(&[&node.id, &label.term]),
            );
        }

        match label.claim {
            Claim::Term => Ok(()),
            Claim::Candidacy(last) => self.on_candidacy(mirrors, slot, label, last),
            Claim::Vote(to) => {
                // Once a later term is durable, the node can never vote in this term again, so the
                // vote itself need not be durable.
                if node.hard.term > label.term || mirrors.has_durable_vote(slot, label.term, to) {
                    return Ok(());
                }
                self.sent_too_early(
                    node.id,
                    label,
                    format!("its vote for {to} in term {}", label.term).about(&[
                        &node.id,
                        &to,
                        &label.term,
                        &Topic::Election,
                    ]),
                )
            }
            Claim::Match(upto) => self.on_match(mirrors, slot, label, upto),
        }
    }

    fn on_candidacy(
        &self,
        mirrors: &Mirrors,
        slot: usize,
        label: &MessageLabel,
        last: LogPosition,
    ) -> Check {
        let node = &mirrors.nodes[slot];
        // Once the term has a leader or the candidate has left it, this request cannot elect a
        // leader.
        let is_decided = node.hard.term > label.term || mirrors.newest_leader_term >= label.term;
        if self.late_votes && is_decided {
            return Ok(());
        }

        if !mirrors.has_durable_vote(slot, label.term, node.id) {
            return self.sent_too_early(
                node.id,
                label,
                format!("its own vote in term {}", label.term).about(&[
                    &node.id,
                    &label.term,
                    &Topic::Election,
                ]),
            );
        }

        if !node.disk.has(last) {
            return self.sent_too_early(
                node.id,
                label,
                format!("the log up to {last} (durable: {})", node.disk.last())
                    .about(&[&node.id, &last]),
            );
        }
        Ok(())
    }

    fn on_match(
        &self,
        mirrors: &Mirrors,
        slot: usize,
        label: &MessageLabel,
        upto: LogIndex,
    ) -> Check {
        // A reply that was true when its term ended is like one that the network has delayed.
        let log_end = self.log_ends.as_ref().and_then(|ends| ends.get(&(slot, label.term)));
        if log_end.is_some_and(|end| upto <= *end) {
            return Ok(());
        }

        let node = &mirrors.nodes[slot];
        let Some(chain) = node.disk.at(upto) else {
            return self.sent_too_early(
                node.id,
                label,
                format!("the log up to {upto} (durable: {})", node.disk.last())
                    .about(&[&node.id, &upto]),
            );
        };

        // Only a leader that still leads can be misled by an acknowledgement, and its log only
        // grows while it leads.
        match mirrors.leading(label.term) {
            Some(leader) if leader.memory.at(upto) != Some(chain) => {
                let first = node.disk.common_prefix(&leader.memory).next();
                let own = node.disk.link(first).map(|link| link.term).unwrap_or_default();
                let theirs = match leader.memory.link(first) {
                    None => "none".to_owned(),
                    Some(link) if link.term == own => "a different entry".to_owned(),
                    Some(link) => format!("the entry of term {}", link.term),
                };
                broken(
                    Rule::PersistBeforeSend,
                    "acknowledgement",
                    node.id,
                    format!(
                        "{} acknowledges up to {upto} to {}, leader of term {}, but its disk \
                         differs from the leader's log there: it holds entry {first} of term \
                         {own}, and the leader holds {theirs}",
                        node.id, leader.id, label.term
                    )
                    .about(&[
                        &node.id,
                        &leader.id,
                        &upto,
                        &first,
                        &label.term,
                        &Topic::Replication,
                    ]),
                )
            }
            _ => Ok(()),
        }
    }

    #[cold]
    fn sent_too_early(&self, node: NodeId, label: &MessageLabel, state: Details) -> Check {
        let kind = label.kind.name();
        let details =
            state.within(|state| format!("{kind} of {node} was sent before {state} was durable"));
        broken(Rule::PersistBeforeSend, "vote", node, details)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Role, Term};

    use super::*;
    use crate::{
        oracle::{
            Rule::PersistBeforeSend as ID,
            testkit::{ALL, Kit, entry, hard},
        },
        process::Promises,
    };

    #[test]
    fn any_message_waits_for_its_term() {
        let mut kit = Kit::new(3);
        kit.view(1, |view| view.term = Term(2)).unwrap();
        let outcome = kit.send(1, 2, Claim::Term);
        kit.assert_violation(
            outcome,
            ID,
            1,
            "append of n1 was sent before its term 2 (durable: 0) was durable",
        );

        let mut kit = Kit::new(3);
        kit.vote(1, 2, 0).unwrap();
        kit.send(1, 2, Claim::Term).unwrap();
    }

    #[test]
    fn a_vote_request_waits_for_the_own_vote() {
        let mut kit = Kit::new(3);
        kit.vote(1, 2, 0).unwrap();
        kit.view(1, |view| {
            view.vote = Some(NodeId(1));
            view.role = Role::Candidate;
        })
        .unwrap();

        let outcome = kit.send(1, 2, Claim::Candidacy(LogPosition::ZERO));
        kit.assert_violation(
            outcome,
            ID,
            1,
            "request-vote of n1 was sent before its own vote in term 2",
        );
    }

    #[test]
    fn a_vote_request_waits_for_the_log_it_states() {
        let last = LogPosition::new(Term(1), LogIndex(2));
        let mut kit = Kit::new(3);
        kit.append(1, 1, 2).unwrap();
        kit.vote(1, 2, 1).unwrap();
        let outcome = kit.send(1, 2, Claim::Candidacy(last));
        kit.assert_violation(outcome, ID, 1, "the log up to 1/2 (durable: 0)");

        let mut kit = Kit::new(3);
        kit.replicate(1, 1, 2).unwrap();
        kit.vote(1, 2, 1).unwrap();
        kit.send(1, 2, Claim::Candidacy(last)).unwrap();
    }

    #[test]
    fn a_granted_vote_waits_for_the_disk() {
        let mut kit = Kit::new(3);
        kit.vote(1, 2, 0).unwrap();
        kit.view(1, |view| view.vote = Some(NodeId(2))).unwrap();
        kit.emit_write(1, Some(hard(2, 2)), None, &[]).unwrap();
        let outcome = kit.send(1, 2, Claim::Vote(NodeId(2)));
        kit.assert_violation(
            outcome,
            ID,
            1,
            "vote-reply of n1 was sent before its vote for n2 in term 2",
        );

        let mut kit = Kit::new(3);
        kit.vote(1, 2, 2).unwrap();
        kit.send(1, 2, Claim::Vote(NodeId(2))).unwrap();
    }

    #[test]
    fn a_vote_of_a_term_that_is_over_on_disk_is_harmless() {
        let mut kit = Kit::new(3);
        kit.vote_in_memory(1, 2, 2).unwrap();
        kit.write(1, Some(hard(3, 0)), None, &[]).unwrap();
        kit.send(1, 2, Claim::Vote(NodeId(2))).unwrap();
    }

    #[test]
    fn an_acknowledgement_waits_for_the_entries() {
        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2, 3]).unwrap();
        kit.append(1, 1, 2).unwrap();
        kit.append(2, 1, 2).unwrap();
        let outcome = kit.send(2, 1, Claim::Match(LogIndex(2)));
        kit.assert_violation(
            outcome,
            ID,
            2,
            "append-reply of n2 was sent before the log up to 2 (durable: 0)",
        );

        let mut kit = Kit::new(3);
        kit.elect(1, 1, &[2, 3]).unwrap();
        kit.append(1, 1, 2).unwrap();
        kit.replicate(2, 1, 2).unwrap();
        kit.send(2, 1, Claim::Match(LogIndex(2))).unwrap();
        kit.send(2, 1, Claim::Match(LogIndex(0))).unwrap();
    }

    #[test]
    fn an_acknowledgement_of_a_tail_the_leader_does_not_have_is_detected() {
        let mut kit = Kit::new(3);
        kit.replicate(2, 1, 3).unwrap();
        kit.replicate(1, 1, 2).unwrap();
        kit.elect(1, 2, &[2, 3]).unwrap();
        kit.append(1, 2, 1).unwrap();

        let outcome = kit.send(2, 1, Claim::Match(LogIndex(3)));
        kit.assert_violation(
            outcome,
            ID,
            2,
            "acknowledges up to 3 to n1, leader of term 2, but its disk differs from the leader's \
             log there: it holds entry 3 of term 1, and the leader holds the entry of term 2",
        );

        // An acknowledgement up to the index before the difference is valid.
        kit.send(2, 1, Claim::Match(LogIndex(2))).unwrap();
    }

    #[test]
    fn a_disk_that_still_holds_the_old_tail_does_not_match() {
        let mut kit = Kit::new(3);
        kit.replicate(2, 1, 1).unwrap();
        kit.elect(1, 2, &[3]).unwrap();
        kit.append(1, 2, 1).unwrap();
        kit.vote(2, 2, 0).unwrap();
        kit.log(2, 1, &[entry(2, 1)]).unwrap();

        let outcome = kit.send(2, 1, Claim::Match(LogIndex(1)));
        kit.assert_violation(outcome, ID, 2, "its disk differs from the leader's log");
    }

    #[test]
    fn the_oracle_is_off_unless_the_guarantee_is_declared() {
        let mut kit = Kit::with(3, Promises { persist_before_send: false, ..ALL }, &[]);
        kit.view(1, |view| view.term = Term(2)).unwrap();
        kit.send(1, 2, Claim::Term).unwrap();
        assert_eq!(kit.checks(ID), 0);
    }
}
