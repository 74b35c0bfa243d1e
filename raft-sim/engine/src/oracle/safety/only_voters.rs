//! Checks that every election and commit is backed by replies from a quorum of the leader's voters.
//!
//! The oracle counts for itself, from the messages that each node received, which peers granted
//! their vote and how far each peer's log matches. It requires a quorum of the effective
//! configuration, in both voter sets if that is joint. Replies from learners, removed nodes, other
//! terms and earlier boots cannot make up for a missing voter. The effective configuration is the
//! newest one in the node's own log, which the oracle decodes from the node's writes.
//!
//! Known bugs in other implementations include counting too few replies, using a configuration only
//! once it is applied, and counting a reply from a lost disk. Thesis §4.1, §4.2.1, §4.3.

use raft_core::{LogIndex, Role, Term};

use crate::{
    oracle::{
        About, Check, Rule, broken,
        mirrors::{Mirrors, NODES_MAX, Quorum},
    },
    process::{Claim, MessageKind, MessageLabel, NodeView},
    subject::Topic,
};

/// The replies that one node has received in its current term and boot.
#[derive(Clone, Debug)]
struct Replies {
    term: Term,
    /// The nodes that granted their vote, as a bit set of node indexes.
    granted: u64,
    /// The nodes that sent an append reply without a match index, as a bit set of node indexes.
    replied: u64,
    /// The best acknowledgement of each peer, by slot.
    matched: Vec<Acknowledgement>,
}

/// The highest index that one incarnation of a peer has acknowledged.
#[derive(Clone, Copy, Debug, Default)]
struct Acknowledgement {
    incarnation: u64,
    index: LogIndex,
}

impl Default for Replies {
    fn default() -> Self {
        Self {
            term: Term::ZERO,
            granted: 0,
            replied: 0,
            matched: vec![Acknowledgement::default(); NODES_MAX],
        }
    }
}

impl Replies {
    /// Returns the replies of `term`, after discarding those of any other term.
    fn in_term(&mut self, term: Term) -> &mut Self {
        if self.term != term {
            self.term = term;
            self.granted = 0;
            self.replied = 0;
            self.matched.fill(Acknowledgement::default());
        }
        self
    }
}

/// The `only-voters-count` oracle.
#[derive(Clone, Debug)]
pub(crate) struct OnlyVoters {
    pub(crate) checks: u64,
    /// Whether one step may process several messages, first of one term and then of the next.
    pub(crate) in_batches: bool,
    /// Whether a leader may know from its predecessor that entries are committed.
    pub(crate) inherits_commit: bool,
    /// Whether any append reply has stated a match index, which is optional.
    has_match_labels: bool,
    /// The vote and append replies that each node has received.
    replies: Vec<Replies>,
    /// The replies that each node received in its previous term. Empty unless messages are
    /// processed in batches.
    earlier: Vec<Replies>,
    /// The highest index that any leader has committed on the basis of replies.
    backed: LogIndex,
}

impl Default for OnlyVoters {
    fn default() -> Self {
        Self {
            checks: 0,
            in_batches: false,
            inherits_commit: false,
            has_match_labels: false,
            replies: vec![Replies::default(); NODES_MAX],
            earlier: Vec::new(),
            backed: LogIndex::ZERO,
        }
    }
}

impl OnlyVoters {
    /// Records an unsafe recovery, after which no entry after `kept` counts as committed.
    pub(crate) fn begin_epoch(&mut self, kept: LogIndex) {
        self.backed = self.backed.min(kept);
    }

    /// Forgets the replies that the node at `slot` received before its restart.
    pub(crate) fn on_boot(&mut self, slot: usize) {
        self.replies[slot] = Replies::default();
    }

    /// Records that the node with index `slot` received a vote or acknowledgement from the node
    /// with index `from`.
    pub(crate) fn on_delivered(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        from: usize,
        label: &MessageLabel,
    ) {
        let node = &mirrors.nodes[slot];
        // A reply from an earlier term does not count.
        if label.term < node.term {
            return;
        }

        self.has_match_labels |= matches!(label.claim, Claim::Match(_));
        let may_acknowledge = !self.has_match_labels
            && label.kind == MessageKind::APPEND_REPLY
            && label.term == node.term;
        // Only votes and acknowledgements may reset the record, because a leader may ignore another
        // message of a later term and keep counting replies of its own term.
        if !may_acknowledge && !matches!(label.claim, Claim::Vote(_) | Claim::Match(_)) {
            return;
        }

        if self.in_batches && self.replies[slot].term < label.term {
            self.earlier.resize(NODES_MAX, Replies::default());
            self.earlier[slot] = core::mem::take(&mut self.replies[slot]);
            self.replies[slot].term = label.term;
        }

        match label.claim {
            Claim::Vote(to) if to == node.id => {
                self.replies[slot].in_term(label.term).granted |= 1 << from;
            }
            Claim::Match(upto) => {
                let ack = &mut self.replies[slot].in_term(label.term).matched[from];
                // Acknowledgements from another incarnation of the peer do not carry over.
                let known = if ack.incarnation == label.life { ack.index } else { LogIndex::ZERO };
                *ack = Acknowledgement { incarnation: label.life, index: upto.max(known) };
            }
            _ if may_acknowledge => self.replies[slot].in_term(label.term).replied |= 1 << from,
            _ => {}
        }
    }

    /// Checks that the new leader of `term` at `slot` has received votes from a quorum.
    pub(crate) fn on_elected(&mut self, mirrors: &Mirrors, slot: usize, term: Term) -> Check {
        self.checks += 1;
        check_configuration(mirrors, slot)?;

        let node = &mirrors.nodes[slot];
        let own = mirrors.durable_votes(term, node.id) & (1 << slot);
        let granted = self.replies[slot].in_term(term).granted | own;
        if node.quorum.is_in(granted) {
            return Ok(());
        }

        broken(
            Rule::OnlyVotersCount,
            "votes",
            node.id,
            format!(
                "{} leads term {term}, but {} voted for it{}",
                node.id,
                mirrors.of_voters(node.quorum, granted),
                describe_non_voters(mirrors, node.quorum, granted)
            )
            .about(&[&node.id, &term, &Topic::Election]),
        )
    }

    /// Checks that an increase of the commit index on the node at `slot` is backed by a quorum of
    /// acknowledgements. `is_new` specifies whether no node had committed that far before.
    pub(crate) fn on_committed(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        before: Option<&NodeView>,
        after: &NodeView,
        is_new: bool,
    ) -> Check {
        let node = &mirrors.nodes[slot];
        let commit = after.commit;
        let is_older = || node.memory.link(commit).is_none_or(|link| link.term < after.term);
        if self.inherits_commit && !is_new && is_older() {
            return Ok(());
        }

        let term = match before {
            _ if after.role == Role::Leader => Some(after.term),
            // A leader may commit and step down in one step.
            Some(view) if is_new && view.role == Role::Leader => Some(view.term),
            _ => None,
        };
        let Some(term) = term else {
            if !is_new {
                return Ok(());
            }
            return broken(
                Rule::OnlyVotersCount,
                "follower-commit",
                node.id,
                format!(
                    "{} commits up to {commit} as a {}, but no leader has committed beyond {}",
                    node.id, after.role, self.backed
                )
                .about(&[&node.id, &commit]),
            );
        };

        self.checks += 1;
        if after.role == Role::Leader {
            check_configuration(mirrors, slot)?;
        }

        let holders = self.acknowledged_by(mirrors, slot, term, commit);
        self.backed = self.backed.max(commit);
        // A leader that commits and appends the next configuration in one step used the previous
        // quorum.
        if node.quorum.is_in(holders) || node.quorum_before.is_in(holders) {
            return Ok(());
        }

        broken(
            Rule::OnlyVotersCount,
            "acknowledgements",
            node.id,
            format!(
                "{} commits up to {commit}, but {} acknowledged that index{}",
                node.id,
                mirrors.of_voters(node.quorum, holders),
                describe_non_voters(mirrors, node.quorum, holders)
            )
            .about(&[&node.id, &commit]),
        )
    }

    /// Returns the bit set of the nodes that have acknowledged `index` in `term` to the leader at
    /// `slot`. The leader counts once its own disk has that entry. If the system states no match
    /// indexes, a peer counts once it has replied and has the entry.
    fn acknowledged_by(&self, mirrors: &Mirrors, slot: usize, term: Term, index: LogIndex) -> u64 {
        let leader = &mirrors.nodes[slot];
        let earlier = self.earlier.get(slot).filter(|replies| replies.term == term);
        let replies = earlier.unwrap_or(&self.replies[slot]);

        let mut holders = 0;
        for (peer, node) in mirrors.nodes.iter().enumerate() {
            let holds = if peer == slot {
                leader.disk.at(index) == leader.memory.at(index)
            } else if replies.term != term {
                false
            } else if self.has_match_labels {
                replies.matched[peer].index >= index
            } else {
                // A later leader may have replaced the entry since the peer has replied.
                let has_entry = node.term > term
                    || node.disk.at(index) == leader.memory.at(index)
                    || node.memory.at(index) == leader.memory.at(index);
                replies.replied & (1 << peer) != 0 && has_entry
            };
            if holds {
                holders |= 1 << peer;
            }
        }
        holders
    }
}

/// Checks that the leader at `slot` uses the newest configuration in its log, whether or not it is
/// committed.
fn check_configuration(mirrors: &Mirrors, slot: usize) -> Check {
    let node = &mirrors.nodes[slot];
    let newest = mirrors.configurations.newest_in(node);
    let Some(newest) = newest.filter(|newest| newest.quorum != node.quorum) else {
        return Ok(());
    };

    let id = node.id;
    let position = newest.entry.position;
    let names = |quorum: Quorum| mirrors.names(quorum, quorum.all());
    let details = format!(
        "{id} uses the voters {}, but the newest configuration in its log, at {position}, has {}",
        names(node.quorum),
        names(newest.quorum)
    );
    broken(Rule::OnlyVotersCount, "other-voters", id, details.about(&[&id, &position]))
}

/// Formats the nodes in `set` that replied but are not voters of `quorum`, for violation messages.
fn describe_non_voters(mirrors: &Mirrors, quorum: Quorum, set: u64) -> String {
    let outside = set & !quorum.all();
    if outside == 0 {
        return String::new();
    }

    let everyone = Quorum { incoming: outside, outgoing: 0 };
    let verb = if outside.count_ones() == 1 { "does" } else { "do" };
    format!(
        "; {} also replied, but {verb} not count towards the quorum",
        mirrors.names(everyone, outside)
    )
}

#[cfg(test)]
mod tests;
