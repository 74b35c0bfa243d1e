//! Only voters count: what a leader was told by the right voters is enough for what it did.
//!
//! The oracle keeps a count of its own, from what reached each node: who granted it its vote in
//! this term, and how far each peer says its disk agrees. Learners, removed nodes, answers of other
//! terms and of earlier boots are in it as well; a quorum of the configuration in force is asked
//! for, in both halves while it is joint, and nobody else can fill a gap. So a system that counts
//! somebody who does not count has counted more than it was told. In force is the newest
//! configuration of the node's own log, read from the entries as they are written. Mistakes seen
//! elsewhere: too few counted; in force only when applied; an answer of a disk that is gone. Thesis
//! §4.1, §4.2.1, §4.3.

use raft_core::{LogIndex, Role, Term};

use crate::{
    oracle::{
        Check, OracleId, broken,
        mirrors::{Mirrors, NODES_MAX, Quorum},
    },
    process::{Claim, EntryId, MessageLabel, NodeView},
};

/// What one node was told in its present term and boot.
#[derive(Clone, Debug)]
struct Replies {
    term: Term,
    /// Who granted its vote, bits by slot.
    granted: u64,
    /// By slot: up to where that peer's disk agrees, and in which of its lives.
    matched: Vec<(u64, LogIndex)>,
}

impl Default for Replies {
    fn default() -> Self {
        Self { term: Term::ZERO, granted: 0, matched: vec![(0, LogIndex::ZERO); NODES_MAX] }
    }
}

impl Replies {
    fn at(&mut self, term: Term) -> &mut Self {
        if self.term != term {
            self.term = term;
            self.granted = 0;
            self.matched.fill((0, LogIndex::ZERO));
        }
        self
    }
}

/// The oracle.
#[derive(Clone, Debug)]
pub(crate) struct OnlyVoters {
    pub(crate) checks: u64,
    /// A step may take in several messages, of one term and then of the next.
    pub(crate) in_batches: bool,
    /// By slot.
    told: Vec<Replies>,
    /// By slot, the same of the term before; empty unless `in_batches`.
    earlier: Vec<Replies>,
    /// The highest index a leader committed on what it was told.
    backed: LogIndex,
    /// Configurations of any log, ascending by index.
    configurations: Vec<(EntryId, Quorum)>,
}

impl Default for OnlyVoters {
    fn default() -> Self {
        Self {
            checks: 0,
            in_batches: false,
            told: vec![Replies::default(); NODES_MAX],
            earlier: Vec::new(),
            backed: LogIndex::ZERO,
            configurations: Vec::new(),
        }
    }
}

impl OnlyVoters {
    /// A new epoch begins, in which nothing above `kept` is committed.
    pub(crate) fn begin_epoch(&mut self, kept: LogIndex) {
        self.backed = self.backed.min(kept);
    }

    /// A process started: what the one before was told is gone.
    pub(crate) fn on_boot(&mut self, slot: usize) {
        self.told[slot] = Replies::default();
    }

    /// A configuration was written as `entry` somewhere.
    pub(crate) fn on_configuration(&mut self, entry: EntryId, quorum: Quorum) {
        let index = entry.position.index;
        let at = self.configurations.partition_point(|(known, _)| known.position.index < index);
        let mut same = self.configurations[at..].iter();
        if !same.any(|(known, _)| *known == entry) {
            self.configurations.insert(at, (entry, quorum));
        }
    }

    /// Whether the node at `slot` decides by the newest configuration of its own log, committed or
    /// not. One that is still to be handed out for writing is not known yet.
    fn check_configuration(&self, mirrors: &Mirrors, slot: usize) -> Check {
        let node = &mirrors.nodes[slot];
        let in_log = |(entry, _): &&(EntryId, Quorum)| {
            let link = node.memory.link(entry.position.index);
            link.is_some_and(|link| link.hash == entry.hash && link.term == entry.position.term)
        };
        let Some((entry, quorum)) = self.configurations.iter().rev().find(in_log) else {
            return Ok(());
        };
        if *quorum == node.quorum || node.configuration > entry.position.index {
            return Ok(());
        }
        let names = |quorum: Quorum| mirrors.names(quorum, quorum.all());
        broken(
            OracleId::OnlyVotersCount,
            node.id,
            format!(
                "{} uses the voters {}, but the newest configuration in its log, at {}, has \
                 {}",
                node.id,
                names(node.quorum),
                entry.position,
                names(*quorum)
            ),
        )
    }

    /// A message of the node at `from` reached the node at `slot`.
    pub(crate) fn on_delivered(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        from: usize,
        label: &MessageLabel,
    ) {
        let node = &mirrors.nodes[slot];
        // Of another term it is nothing to this one; what a later term means comes with it.
        if label.term < node.term {
            return;
        }
        // A leader may turn a deaf ear to a later term, and then is still told of its own.
        if !matches!(label.claim, Claim::Vote(_) | Claim::Match(_)) {
            return;
        }
        if self.in_batches && self.told[slot].term < label.term {
            self.earlier.resize(NODES_MAX, Replies::default());
            self.earlier[slot] = core::mem::take(&mut self.told[slot]);
            self.told[slot].term = label.term;
        }
        match label.claim {
            Claim::Vote(to) if to == node.id => {
                self.told[slot].at(label.term).granted |= 1 << from;
            }
            Claim::Match(upto) => {
                let (life, matched) = &mut self.told[slot].at(label.term).matched[from];
                // What another life of the disk said is nothing to this one.
                let known = if *life == label.life { *matched } else { LogIndex::ZERO };
                (*life, *matched) = (label.life, upto.max(known));
            }
            _ => {}
        }
    }

    /// The node at `slot` became leader of `term`.
    pub(crate) fn on_elected(&mut self, mirrors: &Mirrors, slot: usize, term: Term) -> Check {
        self.checks += 1;
        self.check_configuration(mirrors, slot)?;
        let node = &mirrors.nodes[slot];
        let own = mirrors.durable_votes(term, node.id) & 1 << slot;
        let granted = self.told[slot].at(term).granted | own;
        if node.quorum.is_in(granted) {
            return Ok(());
        }
        broken(
            OracleId::OnlyVotersCount,
            node.id,
            format!(
                "{} leads term {term}, but {} voted for it{}",
                node.id,
                mirrors.of_voters(node.quorum, granted),
                others(mirrors, node.quorum, granted)
            ),
        )
    }

    /// The commit index of the node at `slot` rose; `first` if nobody had committed that much.
    pub(crate) fn on_committed(
        &mut self,
        mirrors: &Mirrors,
        slot: usize,
        before: Option<&NodeView>,
        after: &NodeView,
        first: bool,
    ) -> Check {
        let node = &mirrors.nodes[slot];
        let commit = after.commit;
        let led = before.filter(|view| view.role == Role::Leader && first).map(|view| view.term);
        let term = if after.role == Role::Leader { Some(after.term) } else { led };
        let Some(term) = term else {
            if !first {
                return Ok(());
            }
            return broken(
                OracleId::OnlyVotersCount,
                node.id,
                format!(
                    "{} commits up to {commit} as a {}, but no leader has committed beyond {}",
                    node.id, after.role, self.backed
                ),
            );
        };
        self.checks += 1;
        if after.role == Role::Leader {
            self.check_configuration(mirrors, slot)?;
        }
        let earlier = self.earlier.get(slot).filter(|told| told.term == term);
        let told = earlier.unwrap_or(&self.told[slot]);
        let says = |at: usize| told.term == term && told.matched[at].1 >= commit;
        let own = mirrors.nodes[slot].disk.at(commit) == node.memory.at(commit);
        let holders = (0..mirrors.nodes.len())
            .fold(0, |set, at| set | u64::from(if at == slot { own } else { says(at) }) << at);
        self.backed = self.backed.max(commit);
        // A leader that decides and appends the next configuration in one step decided by the one
        // before.
        if node.quorum.is_in(holders) || node.quorum_before.is_in(holders) {
            return Ok(());
        }
        broken(
            OracleId::OnlyVotersCount,
            node.id,
            format!(
                "{} commits up to {commit}, but {} acknowledged that index{}",
                node.id,
                mirrors.of_voters(node.quorum, holders),
                others(mirrors, node.quorum, holders)
            ),
        )
    }
}

/// Who spoke and does not count, for reasons.
fn others(mirrors: &Mirrors, quorum: Quorum, set: u64) -> String {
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
