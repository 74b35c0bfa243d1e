//! Translates openraft's leader ids into terms.

use raft_sim_tokio::Term;

/// More than the nodes of any run.
const NODES: u64 = 100;

/// The pair by which openraft orders its leaders.
///
/// By default, a candidate can supersede a leader of the same term that has a lower id. The pair is
/// therefore what Raft calls a term, and all rules hold for it. The simulator shows node 2 in term 7 as
/// the term 702.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ballot {
    pub term: u64,
    pub node: u64,
}

impl From<Ballot> for Term {
    fn from(ballot: Ballot) -> Self {
        Self(ballot.term * NODES + ballot.node)
    }
}

impl From<Term> for Ballot {
    fn from(term: Term) -> Self {
        Self { term: term.0 / NODES, node: term.0 % NODES }
    }
}
