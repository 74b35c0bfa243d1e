//! Accumulates the evidence of a trace: what each node knew, what was durable, and what was sent.
//!
//! [`Cluster`] holds what every trace reveals. Traces of earlier versions have no evidence, so
//! everything here may be empty, and a sentence that needs it is then left out.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    cluster::{Cluster, Role, Vote},
    logs::{self, Log},
};
use crate::{
    explain::evidence::{Deviations, Evidence, Field, FieldValue, Meaning, Message, Topic},
    units::Ns,
};

/// The time and trace index of an event.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) at: Ns,
    pub(super) position: usize,
}

/// What the evidence so far reveals, in addition to [`Cluster`].
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    /// Whether the trace has evidence.
    pub(super) is_present: bool,
    /// Whether an operator has discarded history, so that terms and indexes may be used again.
    pub(super) is_rewritten: bool,
    /// The deviations that the system declares.
    pub(super) deviations: Deviations,
    /// The leaders so far, by term.
    pub(super) leaders: BTreeMap<u64, u64>,
    /// The named parts of each node's state.
    status: BTreeMap<u64, BTreeMap<Field, FieldValue>>,
    /// The terms of the entries on each node's disk.
    disks: BTreeMap<u64, Log>,
    /// The highest index that was ever durable, by term of the entry and node.
    held: BTreeMap<(u64, u64), u64>,
    /// The votes that were ever durable. The candidate is 0 for a term that had no vote.
    durable_votes: BTreeSet<Vote>,
    /// The voters whose votes were delivered, by candidate and term.
    votes_received: BTreeMap<(u64, u64), BTreeSet<u64>>,
    /// The voters whose rejections were delivered, by candidate and term.
    rejections_received: BTreeMap<(u64, u64), BTreeSet<u64>>,
    /// The term and index of the candidate's last entry in the latest request for each vote.
    pub(super) candidacies: BTreeMap<Vote, (u64, u64)>,
    /// The topics, descriptions and sessions of entries, by index and term.
    pub(super) entries: BTreeMap<(u64, u64), (Topic, String, Option<u64>)>,
    /// When each numbered message was sent.
    pub(super) sent: BTreeMap<u64, Moment>,
    /// The highest term of a rejected pre-vote that was delivered, by candidate.
    rejecting_terms: BTreeMap<u64, u64>,
    /// When each node last received a response to an append.
    pub(super) last_response: BTreeMap<u64, Ns>,
    /// The terms of the entries that any node has committed, as first reported.
    pub(super) committed: Log,
    /// The nodes that have shown no change of their own since the trace has started in the middle of its
    /// run. The state with which they started lacks some parts, such as the leader.
    unseen: BTreeSet<u64>,
    /// The lowest term whose events are all in the trace.
    first_whole_term: u64,
}

impl Knowledge {
    /// Applies one fact of the event at `moment`.
    pub(super) fn take(&mut self, fact: &Evidence, moment: Moment) {
        self.is_present |= !fact.is_basic();
        match fact {
            Evidence::Rewritten {} => self.is_rewritten = true,
            Evidence::Deviations(declared) => self.deviations = *declared,
            Evidence::Present { n, .. } => {
                self.unseen.insert(*n);
            }
            Evidence::Status { n, fields } => {
                let status = self.status.entry(*n).or_default();
                status.extend(fields.iter().map(|(field, value)| (*field, value.clone().into())));
                status.retain(|_, value| value.meaning != Meaning::Usual);
                self.is_rewritten |= status.contains_key(&Field::RecoveryEpoch);
            }
            Evidence::Entry { index, term, topic, text, session, .. } => {
                self.entries.insert((*index, *term), (*topic, text.clone(), *session));
            }
            Evidence::Durable { n, hard, from, terms } => {
                if let Some((term, candidate)) = *hard {
                    self.durable_votes.insert(Vote { voter: *n, term, candidate });
                }

                let Some(from) = from else { return };
                logs::replace(self.disks.entry(*n).or_default(), *from, terms);

                let mut last = from.saturating_sub(1);
                for (term, count) in terms {
                    last = last.saturating_add(*count);
                    let held = self.held.entry((*term, *n)).or_default();
                    *held = last.max(*held);
                }
            }
            Evidence::Sent { message: Message { id: Some(id), .. }, .. } => {
                self.sent.insert(*id, moment);
            }
            Evidence::Received { n, peer, message } => self.receive(*n, *peer, message, moment.at),
            _ => {}
        }
    }

    fn receive(&mut self, n: u64, peer: u64, message: &Message, at: Ns) {
        match message.kind.as_str() {
            "vote-reply" if message.accepts == Some(true) => {
                self.votes_received.entry((n, message.term)).or_default().insert(peer);
            }
            "vote-reply" if message.accepts == Some(false) => {
                self.rejections_received.entry((n, message.term)).or_default().insert(peer);
            }
            "pre-vote-reply" if message.accepts == Some(false) => {
                let newest = self.rejecting_terms.entry(n).or_default();
                *newest = message.term.max(*newest);
            }
            "append-reply" => {
                self.last_response.insert(n, at);
            }
            _ => {
                if let Some(end) = message.log_end {
                    let requested = Vote { voter: n, term: message.term, candidate: peer };
                    self.candidacies.insert(requested, end);
                }
            }
        }
    }

    /// Records the term that node `n` leads and the entries that it has committed.
    pub(super) fn note_step(&mut self, cluster: &Cluster, n: u64) {
        let Some(node) = cluster.nodes.get(&n) else { return };
        if node.role == Role::Leader {
            self.leaders.insert(node.term, n);
        }

        if self.unseen.contains(&n) {
            self.first_whole_term = self.first_whole_term.max(node.term.saturating_add(1));
        }

        self.committed.extend_from(&node.log, node.commit);
    }

    /// Returns whether the trace has all facts about `term`.
    pub(super) const fn has_all_of(&self, term: u64) -> bool {
        self.is_present && term >= self.first_whole_term
    }

    /// Returns whether the state of node `n` before an event with these `facts` is fully known, and
    /// records whether the event `has_changed` it.
    pub(super) fn has_seen_step(
        &mut self,
        n: u64,
        has_changed: bool,
        facts: &[(Ns, Evidence)],
    ) -> bool {
        let is_start = facts.iter().any(|(_, fact)| matches!(fact, Evidence::Present { .. }));
        if has_changed && !is_start { !self.unseen.remove(&n) } else { !self.unseen.contains(&n) }
    }

    /// Returns whether the trace has reported the status of node `n`.
    pub(super) fn has_status(&self, n: u64) -> bool {
        self.status.contains_key(&n)
    }

    /// Returns the named parts of the state of node `n`.
    pub(super) fn status(&self, n: u64) -> impl Iterator<Item = (Field, &FieldValue)> {
        self.status.get(&n).into_iter().flatten().map(|(field, value)| (*field, value))
    }

    /// Returns one part of the state of node `n`, or an empty string if it has its usual value.
    pub(super) fn field(&self, n: u64, field: Field) -> &str {
        self.value(n, field).map_or("", |value| value.text.as_str())
    }

    /// Returns the meaning of the `field` of node `n`.
    pub(super) fn meaning(&self, n: u64, field: Field) -> Meaning {
        self.value(n, field).map_or(Meaning::Usual, |value| value.meaning.clone())
    }

    fn value(&self, n: u64, field: Field) -> Option<&FieldValue> {
        self.status.get(&n)?.get(&field)
    }

    /// Returns the voters that node `n` knows: one list, two in a joint configuration, or none.
    pub(super) fn voters(&self, n: u64) -> Vec<Vec<u64>> {
        let list = |field| self.meaning(n, field).nodes().to_vec();
        [Field::Voters, Field::OutgoingVoters]
            .map(list)
            .into_iter()
            .filter(|half| !half.is_empty())
            .collect()
    }

    /// Returns whether node `n` is a voter of its own configuration.
    pub(super) fn counts_itself(&self, n: u64) -> bool {
        self.voters(n).iter().any(|half| half.contains(&n))
    }

    /// Returns the terms of the entries on the disk of node `n`.
    pub(super) fn disk(&self, n: u64) -> Log {
        self.disks.get(&n).cloned().unwrap_or_default()
    }

    /// Returns the nodes on whose disks the entry at `index` of `term` is or ever was.
    pub(super) fn holders(&self, index: u64, term: u64) -> Vec<u64> {
        let held = self.held.range((term, 0)..=(term, u64::MAX));
        held.filter(|(_, last)| **last >= index).map(|((_, n), _)| *n).collect()
    }

    /// Returns the other nodes whose votes `candidate` has received in `term`.
    pub(super) fn votes(&self, candidate: u64, term: u64) -> Vec<u64> {
        let voters = self.votes_received.get(&(candidate, term)).into_iter().flatten();
        voters.copied().filter(|voter| *voter != candidate).collect()
    }

    /// Returns the nodes whose rejections, and no votes, `candidate` has received in `term`.
    pub(super) fn rejections(&self, candidate: u64, term: u64) -> Vec<u64> {
        let votes = self.votes(candidate, term);
        let voters = self.rejections_received.get(&(candidate, term)).into_iter().flatten();
        voters.copied().filter(|voter| !votes.contains(voter)).collect()
    }

    /// Returns the highest term of the rejected pre-votes that `candidate` has received, or 0.
    pub(super) fn rejecting_term(&self, candidate: u64) -> u64 {
        self.rejecting_terms.get(&candidate).copied().unwrap_or(0)
    }

    /// Returns whether the vote of `voter` for `candidate` in `term` has ever been durable, or a
    /// later term has, which also rules out a second vote.
    pub(super) fn is_vote_durable(&self, voter: u64, term: u64, candidate: u64) -> bool {
        let first = Vote { voter, term, candidate: 0 };
        let last = Vote { voter, term: u64::MAX, candidate: u64::MAX };
        self.durable_votes
            .range(first..=last)
            .any(|vote| vote.term > term || vote.candidate == candidate)
    }
}
