//! Raft's safety rules that involve several servers (thesis Fig. 3.2).
//!
//! The rules read only a small [`View`] of each server. Few combinations of views exist, so each is
//! checked once, however many states of the world share it.

use raft_core::{NodeId, Term};
use raft_sim_engine::collections::FixedMap;

use super::{Violation, visited::Numbered};

/// The part of a server's state that the rules read. A log is the list of its entries' terms.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct View {
    pub(super) node: NodeId,
    pub(super) term: Term,
    pub(super) leads: bool,
    pub(super) commit: usize,
    pub(super) log: Vec<Term>,
    pub(super) disk: Vec<Term>,
}

/// The node that has led a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Leadership {
    pub(super) term: Term,
    pub(super) node: NodeId,
}

/// A committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Commit {
    /// The entry's term.
    pub(super) term: Term,
    /// The term of the first node that committed the entry.
    seen_in: Term,
}

/// The current view of each server, and everything that the cluster has decided so far.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Record {
    pub(super) views: Vec<View>,
    /// The leader of each term that had one, in ascending order of term.
    pub(super) leaders: Vec<Leadership>,
    /// The committed entries, starting at index 1.
    pub(super) committed: Vec<Commit>,
}

impl Record {
    pub(super) const fn new(views: Vec<View>) -> Self {
        Self { views, leaders: Vec::new(), committed: Vec::new() }
    }

    /// Checks the new view of one server, and adds it to the record.
    pub(super) fn observe(&mut self, view: &View) -> Result<(), Violation> {
        let old = std::mem::replace(&mut self.views[view.node.0 as usize - 1], view.clone());
        if view.leads && !(old.leads && old.term == view.term) {
            self.observe_election(view)?;
        }
        self.observe_commits(view)?;
        if view.leads && view.commit > old.commit {
            self.check_durable(view)?;
        }
        self.check_log_matching(view)
    }

    fn observe_election(&mut self, View { node, term, log, .. }: &View) -> Result<(), Violation> {
        match self.leaders.binary_search_by_key(term, |leader| leader.term) {
            Ok(at) => {
                let other = self.leaders[at].node;
                let message = format!("{node} became leader of term {term}, which {other} has led");
                return Err(Violation::new("election-safety", message));
            }
            Err(at) => self.leaders.insert(at, Leadership { term: *term, node: *node }),
        }

        for (at, Commit { term: entry, seen_in }) in self.committed.iter().enumerate() {
            // Delayed votes can elect a leader for an old term, which need not have later commits.
            if seen_in <= term && log.get(at) != Some(entry) {
                let index = at + 1;
                let message = format!(
                    "{node} leads term {term} but lacks the committed entry {entry}/{index}"
                );
                return Err(Violation::new("leader-completeness", message));
            }
        }
        Ok(())
    }

    fn observe_commits(&mut self, view: &View) -> Result<(), Violation> {
        for (at, entry) in view.log.iter().take(view.commit).enumerate() {
            match self.committed.get(at) {
                None => self.committed.push(Commit { term: *entry, seen_in: view.term }),
                Some(Commit { term: known, .. }) if known == entry => {}
                Some(Commit { term: known, .. }) => {
                    let node = view.node;
                    let index = at + 1;
                    let message = format!(
                        "{node} committed entry {entry}/{index}, but {known}/{index} was committed \
                         before"
                    );
                    return Err(Violation::new("committed-immutable", message));
                }
            }
        }
        Ok(())
    }

    fn check_durable(&self, View { node, commit, log, .. }: &View) -> Result<(), Violation> {
        let holds = |view: &&View| view.disk.get(commit - 1) == log.get(commit - 1);
        let copies = self.views.iter().filter(holds).count();
        let voters = self.views.len();
        if copies * 2 > voters {
            return Ok(());
        }

        let message = format!(
            "{node} committed index {commit}, which only {copies} of {voters} voters have on disk; \
             expected a majority"
        );
        Err(Violation::new("committed-durable", message))
    }

    fn check_log_matching(&self, view: &View) -> Result<(), Violation> {
        let logs =
            self.views.iter().flat_map(|peer| [(peer.node, &peer.log), (peer.node, &peer.disk)]);
        for (other, theirs) in logs {
            for ours in [&view.log, &view.disk] {
                if differ_before_shared_entry(ours, theirs) {
                    let message = format!(
                        "the logs of {} and {other} share an entry but differ before it: {ours:?} \
                         and {theirs:?}",
                        view.node
                    );
                    return Err(Violation::new("log-matching", message));
                }
            }
        }
        Ok(())
    }
}

/// Returns whether two logs have the same term at one index, but different terms at an earlier one.
fn differ_before_shared_entry(left: &[Term], right: &[Term]) -> bool {
    let newest_first = left.iter().zip(right).rev();
    newest_first.skip_while(|(a, b)| a != b).any(|(a, b)| a != b)
}

/// The numbered records, with the cached results of [`Record::observe`].
#[derive(Debug, Default)]
pub(super) struct Safety {
    pub(super) records: Numbered<Record>,
    /// The number of the resulting record, by the numbers of a record and a view.
    observed: FixedMap<(u32, u32), u32>,
}

impl Safety {
    /// Returns the number of the record that results from observing `view` in `record`.
    pub(super) fn observe(
        &mut self,
        record: u32,
        view: u32,
        views: &Numbered<View>,
    ) -> Result<u32, Violation> {
        if let Some(known) = self.observed.get(&(record, view)) {
            return Ok(*known);
        }

        let mut next = self.records[record].clone();
        next.observe(&views[view])?;
        let next = self.records.number(next);
        self.observed.insert((record, view), next);
        Ok(next)
    }

    /// Returns an estimate of the memory in use, in bytes.
    pub(super) fn bytes(&self) -> usize {
        /// An estimate of the size of a record with its views and their logs.
        const RECORD_BYTES: usize = 1 << 10;
        self.records.len() * RECORD_BYTES + self.observed.allocation_size()
    }
}
