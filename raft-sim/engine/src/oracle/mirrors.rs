//! The oracles' shared copy of the cluster's state.
//!
//! For each node, the copy holds the in-memory log, the state that would survive a crash, and the
//! latest reported view. It also holds ghost state that no node has: the log of all entries that
//! were ever committed. The oracles compare the nodes with each other and with that committed log.

use raft_core::{Incarnation, LogIndex, NodeId, Role, Term};

use super::{chain::Chain, configurations::Configurations, safety::epoch::KeptLog};
use crate::{
    collections::FixedMap,
    process::{EntryId, HardRecord, NodeView},
};

/// The maximum number of nodes, which lets a set of nodes fit into the bits of a `u64`.
pub(super) const NODES_MAX: usize = 64;

/// The oracles' copy of the state of one node.
#[derive(Clone, Debug)]
pub(super) struct NodeMirror {
    /// The id of the node.
    pub(super) id: NodeId,
    /// Whether the node's disk is lost, so that this incarnation is permanently down and a new one
    /// may use its id. The disk's last contents still count, as for any node that is down, because
    /// earlier commits relied on them.
    pub(super) retired: bool,
    /// Whether the disk was wiped and its successor uses the same incarnation number.
    pub(super) replaced: bool,
    /// Whether the node is running.
    pub(super) up: bool,
    /// The number of the node's current boot.
    pub(super) boot: u64,
    /// The role in the latest view, or `Follower` while the node is down.
    pub(super) role: Role,
    /// The term in the latest view.
    pub(super) term: Term,
    /// The commit index in the latest view.
    pub(super) commit: LogIndex,
    /// The applied index in the latest view.
    pub(super) applied: LogIndex,
    /// The index of the effective configuration in the latest view.
    pub(super) configuration: LogIndex,
    /// The number of times that the node has become leader in this boot.
    pub(super) leaderships: u64,
    /// The node's in-memory log.
    pub(super) memory: Chain,
    /// The node's durable log, which survives any crash.
    pub(super) disk: Chain,
    /// The node's durable hard state, which survives any crash.
    pub(super) hard: HardRecord,
    /// The term of the last hard state that the node emitted in this boot, or else of the one on disk.
    pub(super) emitted_term: Term,
    /// The quorum of the node's effective configuration.
    pub(super) quorum: Quorum,
    /// The quorum before the step that is being checked. It differs only if that step changed the
    /// configuration.
    pub(super) quorum_before: Quorum,
}

/// The voters of a configuration, as bit sets of node indexes. A quorum is a majority of `incoming`
/// and, in a joint configuration, also of `outgoing`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Quorum {
    pub(super) incoming: u64,
    pub(super) outgoing: u64,
}

impl Quorum {
    /// Returns whether the bit set `holders` contains a quorum.
    pub(super) fn is_in(self, holders: u64) -> bool {
        let majority = |half: u64| (holders & half).count_ones() * 2 > half.count_ones();
        majority(self.incoming) && (self.outgoing == 0 || majority(self.outgoing))
    }

    /// Returns the bit set of all voters.
    pub(super) const fn all(self) -> u64 {
        self.incoming | self.outgoing
    }
}

/// One continuous period in which a node is the leader of a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    /// The id of the leader.
    pub(super) node: NodeId,
    /// The leader's index in the checker's list of nodes.
    pub(super) slot: usize,
    /// The leader's boot number.
    pub(super) boot: u64,
    /// The number of this period among the node's periods as leader in that boot, starting at 1.
    pub(super) number: u64,
}

/// The result of comparing a node's new commit index with the global committed log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitStep {
    /// The node's log matches the committed log up to its commit index, and nothing new was
    /// committed.
    Agrees,
    /// The node committed new entries, which were added to the committed log.
    Advanced {
        /// The last index of the committed log before this commit.
        before: LogIndex,
    },
    /// The node's log differs from the committed log at or before `index`.
    Conflict {
        /// The index at which the prefix hashes differ.
        index: LogIndex,
    },
    /// The commit index is beyond the end of the node's log.
    BeyondLog,
}

/// A term in which the committed log grew.
#[derive(Clone, Copy, Debug)]
struct CommitTerm {
    term: Term,
    /// The last index that was committed in the term.
    last: LogIndex,
}

/// The state that all oracles share: a copy of each node's state, the committed log, and the
/// history of votes and leaders.
#[derive(Clone, Debug)]
pub(super) struct Mirrors {
    /// The state of each node. A node's index in this list is called its slot. The initial voters
    /// come first, in ascending order of id.
    pub(super) nodes: Vec<NodeMirror>,
    /// The initial voters.
    initial: Quorum,
    /// The quorum that made the latest commit.
    pub(super) commit_quorum: Quorum,
    pub(super) configurations: Configurations,
    /// The log of all committed entries, except those that an unsafe recovery gave up.
    pub(super) committed: Chain,
    /// The last index of the bootstrap prefix, which is committed without any quorum.
    pub(super) bootstrap_index: LogIndex,
    /// The terms in which the committed log grew, in ascending order of index.
    commit_terms: Vec<CommitTerm>,
    /// For each term and candidate, the bit set of nodes that ever persisted that vote.
    votes: FixedMap<(Term, NodeId), u64>,
    leaderships: FixedMap<Term, Leadership>,
    /// The number of terms that had a leader.
    pub(super) terms: u64,
    /// The highest term that had a leader in the current epoch.
    pub(super) newest_leader_term: Term,
    /// The log from which the cluster continued after it was forcibly recovered from the loss of a
    /// majority, if it was.
    pub(super) kept: Option<KeptLog>,
}

impl Mirrors {
    /// Creates the state for `voters`, all of which are down and have empty disks.
    ///
    /// # Panics
    /// Panics if there are more than [`NODES_MAX`] voters.
    pub(super) fn new(voters: &[NodeId]) -> Self {
        assert!(voters.len() <= NODES_MAX, "at most {NODES_MAX} voters");

        let mut ids = voters.to_vec();
        ids.sort_unstable();
        ids.dedup();
        let count = ids.len();
        let incoming = if count == NODES_MAX { u64::MAX } else { (1 << count) - 1 };
        let initial = Quorum { incoming, outgoing: 0 };

        Self {
            initial,
            commit_quorum: initial,
            configurations: Configurations::default(),
            nodes: ids.into_iter().map(|id| NodeMirror::new(id, initial)).collect(),
            committed: Chain::with_capacity(1024),
            bootstrap_index: LogIndex::ZERO,
            commit_terms: Vec::with_capacity(64),
            votes: FixedMap::default(),
            leaderships: FixedMap::default(),
            terms: 0,
            newest_leader_term: Term::ZERO,
            kept: None,
        }
    }

    /// Returns the index of `node` in the list of tracked nodes, and adds the node if it is new.
    ///
    /// # Panics
    /// Panics if there are more than [`NODES_MAX`] nodes.
    #[inline]
    pub(super) fn slot(&mut self, node: NodeId) -> usize {
        // Voters are numbered from 1, so a node's index in the list is nearly always its id minus
        // 1.
        let guess = node.0.wrapping_sub(1) as usize;
        if self.nodes.get(guess).is_some_and(|mirror| mirror.id == node && !mirror.retired) {
            return guess;
        }
        self.slot_slow(node)
    }

    #[cold]
    fn slot_slow(&mut self, node: NodeId) -> usize {
        if let Some(slot) =
            self.nodes.iter().position(|mirror| mirror.id == node && !mirror.retired)
        {
            return slot;
        }

        assert!(self.nodes.len() < NODES_MAX, "at most {NODES_MAX} nodes");
        self.nodes.push(NodeMirror::new(node, self.initial));
        self.nodes.len() - 1
    }

    /// Returns the slot of an `incarnation` of `node`, or of its first one if that number
    /// is 0. A lost incarnation keeps its slot, however many successors it has.
    pub(super) fn slot_of_incarnation(&mut self, node: NodeId, incarnation: u64) -> usize {
        let before = incarnation.saturating_sub(1) as usize;
        let mut slots = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, mirror)| mirror.id == node && !mirror.replaced);
        match slots.nth(before) {
            Some((slot, _)) => slot,
            None => self.slot(node),
        }
    }

    /// Records that the disk of `node`, which must be down, is permanently lost.
    pub(super) fn retire(&mut self, node: NodeId) {
        let slot = self.slot(node);
        self.nodes[slot].retired = true;
    }

    /// Records that the disk of `node` was wiped and that its successor keeps the same incarnation
    /// number.
    pub(super) fn retire_wiped(&mut self, node: NodeId) {
        let slot = self.slot(node);
        self.nodes[slot].retired = true;
        self.nodes[slot].replaced = true;
    }

    /// Returns the quorum of a configuration with the given voters and `incarnations`.
    pub(super) fn quorum_of(
        &mut self,
        voters: &[NodeId],
        outgoing: &[NodeId],
        incarnations: &[(NodeId, Incarnation)],
    ) -> Quorum {
        let mut bits = |nodes: &[NodeId]| {
            let mut set = 0_u64;
            for node in nodes {
                let stated = incarnations.iter().find(|(member, _)| member == node);
                let incarnation = stated.map_or(0, |(_, incarnation)| incarnation.0);
                let slot = self.slot_of_incarnation(*node, incarnation);
                set |= 1 << slot;
            }
            set
        };
        Quorum { incoming: bits(voters), outgoing: bits(outgoing) }
    }

    /// Updates the voter sets recorded for the node with index `slot` from the state that it
    /// reports, unless it reports no voters.
    pub(super) fn update_quorum(&mut self, slot: usize, view: &NodeView) {
        if view.voters.is_empty() {
            return;
        }

        let quorum = self.quorum_of(&view.voters, &view.outgoing, &view.lives);
        self.nodes[slot].quorum_before = self.nodes[slot].quorum;
        self.nodes[slot].quorum = quorum;
    }

    /// Records that the current step does not change the configuration of the node at `slot`.
    pub(super) fn keep_quorum(&mut self, slot: usize) {
        self.nodes[slot].quorum_before = self.nodes[slot].quorum;
    }

    /// Returns the ids of the committed entries up to `index`.
    pub(super) fn committed_ids(&self, index: LogIndex) -> Vec<EntryId> {
        (1..=index.0)
            .map_while(|at| {
                let link = self.committed.link(LogIndex(at))?;
                let position = raft_core::LogPosition::new(link.term, LogIndex(at));
                Some(EntryId { position, hash: link.hash })
            })
            .collect()
    }

    /// Returns the nodes for which `test` is true, as a bit set of node indexes.
    pub(super) fn nodes_where(&self, test: impl Fn(&NodeMirror) -> bool) -> u64 {
        let mut set = 0;
        for (slot, node) in self.nodes.iter().enumerate() {
            if test(node) {
                set |= 1 << slot;
            }
        }
        set
    }

    /// Returns the bit set of the initial voters.
    pub(super) fn voters(&self) -> u64 {
        self.initial.incoming
    }

    /// Formats the ids of the voters of `quorum` that are in `set`, for violation messages.
    pub(super) fn names(&self, quorum: Quorum, set: u64) -> String {
        let names: Vec<String> = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(slot, _)| ((set & quorum.all()) >> slot) & 1 == 1)
            .map(|(_, node)| node.id.to_string())
            .collect();
        if names.is_empty() { "none".to_owned() } else { names.join(", ") }
    }

    /// Formats the voters of `quorum` that are in `set` as a phrase for violation messages, such as
    /// `of 3 voters only n1, n2`.
    pub(super) fn of_voters(&self, quorum: Quorum, set: u64) -> String {
        let all = quorum.all().count_ones();
        let voters = if all == 1 { "voter" } else { "voters" };
        let only = if set & quorum.all() == 0 { "" } else { "only " };
        format!("of {all} {voters} {only}{}", self.names(quorum, set))
    }

    /// Records that the node at `slot` booted from the given disk contents. Returns the first index
    /// at which the log differs from the recorded durable log, if any.
    pub(super) fn boot(
        &mut self,
        slot: usize,
        boot: u64,
        hard: HardRecord,
        log: &[EntryId],
        view: &NodeView,
    ) -> Option<LogIndex> {
        self.note_hard(slot, hard);
        let node = &mut self.nodes[slot];
        let changed = node.disk.replace_with(log);
        node.memory.replace_with(log);

        node.emitted_term = hard.term;
        node.start(boot, view);
        changed
    }

    /// Records that the node at `slot` crashed with the given disk contents. Returns the first
    /// index at which the log differs from the recorded durable log, if any.
    pub(super) fn crash(
        &mut self,
        slot: usize,
        hard: HardRecord,
        log: &[EntryId],
    ) -> Option<LogIndex> {
        self.note_hard(slot, hard);
        let node = &mut self.nodes[slot];
        node.stop();
        node.disk.replace_with(log)
    }

    /// Records that `hard` is now the durable hard state of the node at `slot`.
    pub(super) fn note_hard(&mut self, slot: usize, hard: HardRecord) {
        self.nodes[slot].hard = hard;
        if let Some(vote) = hard.vote {
            *self.votes.entry((hard.term, vote)).or_insert(0) |= 1 << slot;
        }
    }

    /// Returns the bit set of the nodes that ever persisted a vote for `candidate` in `term`. A
    /// vote still counts after its voter has moved to a later term.
    pub(super) fn durable_votes(&self, term: Term, candidate: NodeId) -> u64 {
        self.votes.get(&(term, candidate)).copied().unwrap_or(0)
    }

    /// Returns whether the node at `slot` ever persisted a vote for `candidate` in `term`.
    pub(super) fn has_durable_vote(&self, slot: usize, term: Term, candidate: NodeId) -> bool {
        (self.durable_votes(term, candidate) >> slot) & 1 == 1
    }

    /// Records that the node at `slot` became leader of `term`. Returns the new leadership period,
    /// and the earlier one if the term already had a leader.
    pub(super) fn begin_leadership(
        &mut self,
        slot: usize,
        term: Term,
    ) -> (Leadership, Option<Leadership>) {
        let node = &mut self.nodes[slot];
        node.leaderships += 1;
        let leadership =
            Leadership { node: node.id, slot, boot: node.boot, number: node.leaderships };

        let previous = self.leaderships.get(&term).copied();
        if previous.is_none() {
            self.leaderships.insert(term, leadership);
            self.terms += 1;
            self.newest_leader_term = self.newest_leader_term.max(term);
        }
        (leadership, previous)
    }

    /// Returns whether `term` ever had a leader.
    pub(super) fn had_leader(&self, term: Term) -> bool {
        self.leaderships.contains_key(&term)
    }

    /// Returns whether the node at `slot` was the first leader of `term` since the latest unsafe
    /// recovery.
    pub(super) fn has_led(&self, slot: usize, term: Term) -> bool {
        self.leaderships.get(&term).is_some_and(|leadership| leadership.slot == slot)
    }

    /// Returns whether the node at `slot` has won its current term before its latest restart.
    pub(super) fn has_resumed(&self, slot: usize) -> bool {
        let node = &self.nodes[slot];
        self.leaderships
            .get(&node.term)
            .is_some_and(|leadership| leadership.slot == slot && leadership.boot < node.boot)
    }

    /// Returns whether the node at `slot` has no reason to discard the messages of `sender`. It is
    /// enabled, takes both for voters, and has had no earlier disk for which a message could be meant.
    pub(super) fn are_peers(&self, slot: usize, sender: usize) -> bool {
        let node = &self.nodes[slot];
        let both = (1 << slot) | (1 << sender);
        let ids = [node.id, self.nodes[sender].id];

        node.quorum.all() & both == both
            && node.hard.disabled.is_none()
            && self.nodes_where(|mirror| mirror.retired && ids.contains(&mirror.id)) == 0
    }

    /// Returns the node that is currently the leader of `term`, if any.
    pub(super) fn leading(&self, term: Term) -> Option<&NodeMirror> {
        let node = &self.nodes[self.leaderships.get(&term)?.slot];
        (node.up && node.role == Role::Leader && node.term == term).then_some(node)
    }

    /// Returns the running leader with the highest term, if any.
    pub(super) fn leader_now(&self) -> Option<NodeId> {
        self.nodes
            .iter()
            .filter(|node| node.up && node.role == Role::Leader)
            .max_by_key(|node| node.term)
            .map(|node| node.id)
    }

    /// Compares the node's in-memory log with the committed log up to `commit`, and extends the
    /// committed log if the node has committed more.
    pub(super) fn raise_commit(&mut self, slot: usize, term: Term, commit: LogIndex) -> CommitStep {
        let memory = &self.nodes[slot].memory;
        let before = self.committed.last();
        let common = before.min(commit);

        match memory.at(common) {
            None => return CommitStep::BeyondLog,
            chain if chain != self.committed.at(common) => {
                return CommitStep::Conflict { index: common };
            }
            Some(_) => {}
        }
        if commit <= before {
            return CommitStep::Agrees;
        }
        if memory.last() < commit {
            return CommitStep::BeyondLog;
        }

        while self.committed.last() < commit {
            if !self.committed.push_from(memory) {
                break;
            }
        }
        self.commit_quorum = self.committing_quorum(slot, commit);
        match self.commit_terms.last_mut() {
            Some(newest) if newest.term == term => newest.last = commit,
            _ => self.commit_terms.push(CommitTerm { term, last: commit }),
        }
        CommitStep::Advanced { before }
    }

    /// Returns the quorum with which the node at `slot` has committed up to `commit`. A leader that
    /// commits and appends the next configuration in one step used the previous quorum, because the
    /// change had to wait for this commit.
    fn committing_quorum(&self, slot: usize, commit: LogIndex) -> Quorum {
        let NodeMirror { quorum, quorum_before, .. } = self.nodes[slot];
        if quorum_before == quorum {
            return quorum;
        }

        let chain = self.committed.at(commit);
        let holders = self.nodes_where(|node| node.disk.at(commit) == chain);
        if quorum_before.is_in(holders) { quorum_before } else { quorum }
    }

    /// Returns the term in which `index` was committed.
    pub(super) fn committed_in(&self, index: LogIndex) -> Option<Term> {
        let at = self.commit_terms.partition_point(|commits| commits.last < index);
        self.commit_terms.get(at).map(|commits| commits.term)
    }

    /// Records the bootstrap prefix `ids` as committed before any term.
    pub(super) fn record_bootstrap(&mut self, ids: &[EntryId]) {
        for id in ids {
            self.committed.push(*id);
        }
        self.bootstrap_index = self.committed.last();
        self.commit_terms.push(CommitTerm { term: Term::ZERO, last: self.bootstrap_index });
    }

    /// Forgets all terms, votes and leaders after an unsafe recovery from the loss of a majority.
    /// Entries up to `kept` count as committed before any term, and later ones are dropped.
    pub(super) fn forget_terms(&mut self, kept: LogIndex) {
        self.committed.truncate_from(kept.next());
        self.commit_terms.clear();
        self.commit_terms.push(CommitTerm { term: Term::ZERO, last: kept });
        self.votes.clear();
        self.leaderships.clear();
        self.newest_leader_term = Term::ZERO;
    }

    /// Returns the highest index that was committed in a term before `term`.
    pub(super) fn committed_before(&self, term: Term) -> LogIndex {
        self.commit_terms
            .iter()
            .rev()
            .find(|commits| commits.term < term)
            .map_or(LogIndex::ZERO, |commits| commits.last)
    }
}

impl NodeMirror {
    fn new(id: NodeId, quorum: Quorum) -> Self {
        Self {
            id,
            retired: false,
            replaced: false,
            up: false,
            boot: 0,
            role: Role::Follower,
            term: Term::ZERO,
            commit: LogIndex::ZERO,
            applied: LogIndex::ZERO,
            configuration: LogIndex::ZERO,
            leaderships: 0,
            memory: Chain::with_capacity(1024),
            disk: Chain::with_capacity(1024),
            hard: HardRecord::default(),
            emitted_term: Term::ZERO,
            quorum,
            quorum_before: quorum,
        }
    }

    /// Records that the node has begun its `boot` with this `view`.
    pub(super) fn start(&mut self, boot: u64, view: &NodeView) {
        self.up = true;
        self.boot = boot;
        self.leaderships = 0;
        self.update(view);
    }

    /// Records that the node is down.
    pub(super) const fn stop(&mut self) {
        self.up = false;
        self.role = Role::Follower;
    }

    /// Copies the role, term and indexes from `view`.
    pub(super) fn update(&mut self, view: &NodeView) {
        self.role = view.role;
        self.term = view.term;
        self.commit = view.commit;
        self.applied = view.applied;
        self.configuration = view.configuration;
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::oracle::testkit::{entry, hard, other_entry};

    fn five() -> Mirrors {
        Mirrors::new(&[5, 3, 1, 2, 4].map(NodeId))
    }

    #[test]
    fn only_voters_count_towards_a_quorum() {
        for voters in 1..=9u64 {
            let ids: Vec<_> = (1..=voters).map(NodeId).collect();
            let mut mirrors = Mirrors::new(&ids);
            mirrors.slot(NodeId(77));
            for set in 0..1u64 << (voters + 1) {
                let among = (0..voters).filter(|slot| (set >> slot) & 1 == 1).count() as u64;
                let quorum = mirrors.nodes[0].quorum;
                assert_eq!(quorum.is_in(set), 2 * among > voters, "{set:b} of {voters}");
            }
        }
    }

    #[test]
    fn slots_follow_ids_and_are_stable() {
        let mut mirrors = five();
        for id in 1..=5 {
            assert_eq!(mirrors.slot(NodeId(id)), id as usize - 1);
        }
        assert_eq!(mirrors.slot(NodeId(0)), 5);
        assert_eq!(mirrors.slot(NodeId(u64::MAX)), 6);
        assert_eq!(mirrors.slot(NodeId(0)), 5);

        let quorum = mirrors.nodes[0].quorum;
        assert_eq!(quorum.all().count_ones(), 5);
        assert_eq!(mirrors.names(quorum, 0b10_0001), "n1");
        assert_eq!(mirrors.names(quorum, 0), "none");
    }

    #[test]
    fn durable_votes_are_remembered_after_the_voter_moved_on() {
        let mut mirrors = five();
        mirrors.note_hard(2, hard(3, 1));
        mirrors.note_hard(2, hard(4, 2));

        assert_eq!(mirrors.durable_votes(Term(3), NodeId(1)), 0b100);
        assert_eq!(mirrors.durable_votes(Term(4), NodeId(2)), 0b100);
        assert_eq!(mirrors.durable_votes(Term(4), NodeId(1)), 0);
    }

    #[test]
    fn the_committed_log_records_the_term_of_each_commit() {
        let mut mirrors = five();
        for index in 1..=6 {
            mirrors.nodes[0].memory.push(entry(1, index));
        }

        let mut raise = |term, to| mirrors.raise_commit(0, Term(term), LogIndex(to));
        assert_eq!(raise(1, 2), CommitStep::Advanced { before: LogIndex(0) });
        assert_eq!(raise(1, 3), CommitStep::Advanced { before: LogIndex(2) });
        assert_eq!(raise(4, 5), CommitStep::Advanced { before: LogIndex(3) });
        assert_eq!(raise(4, 4), CommitStep::Agrees);
        assert_eq!(raise(4, 7), CommitStep::BeyondLog);

        for (term, upto) in [(1, 0), (2, 3), (4, 3), (5, 5)] {
            assert_eq!(mirrors.committed_before(Term(term)), LogIndex(upto));
        }

        mirrors.nodes[1].memory.push(other_entry(1, 1, 9));
        let conflict = mirrors.raise_commit(1, Term(4), LogIndex(1));
        assert_eq!(conflict, CommitStep::Conflict { index: LogIndex(1) });
    }

    /// Compares prefix hashes with an entry-by-entry comparison of plain vectors.
    #[test]
    fn holders_are_those_whose_whole_prefix_is_equal() {
        let mut rng = ChaCha8Rng::seed_from_u64(11);
        let mut draw = move |below: u64| rng.random_range(0..below);
        let mut holder_counts = [0u64; 6];
        for _ in 0..200 {
            let mut mirrors = five();
            let mut plain: Vec<Vec<EntryId>> = vec![Vec::new(); 5];
            for _ in 0..60 {
                let slot = draw(5) as usize;
                match draw(4) {
                    0 => {
                        let from = draw(plain[slot].len() as u64 + 1) + 1;
                        plain[slot].truncate(from as usize - 1);
                        mirrors.nodes[slot].disk.truncate_from(LogIndex(from));
                    }
                    1 => {
                        let log = plain[draw(5) as usize].clone();
                        mirrors.crash(slot, hard(1, 0), &log);
                        plain[slot] = log;
                    }
                    _ => {
                        let index = plain[slot].len() as u64 + 1;
                        let new = other_entry(1, index, draw(2));
                        plain[slot].push(new);
                        mirrors.nodes[slot].disk.push(new);
                    }
                }

                let reference = draw(5) as usize;
                let upto = draw(plain[reference].len() as u64 + 1);
                let chain = mirrors.nodes[reference].disk.at(LogIndex(upto));
                let set = mirrors.nodes_where(|node| node.disk.at(LogIndex(upto)) == chain);
                let upto = upto as usize;
                for (slot, log) in plain.iter().enumerate() {
                    let same = log.get(..upto) == Some(&plain[reference][..upto]);
                    assert_eq!(
                        (set >> slot) & 1 == 1,
                        same,
                        "{slot} against {reference} up to {upto}"
                    );
                }
                holder_counts[set.count_ones() as usize] += 1;
            }
        }

        assert!(
            holder_counts[1..].iter().all(|n| *n > 100),
            "all sizes were seen: {holder_counts:?}"
        );
    }
}
