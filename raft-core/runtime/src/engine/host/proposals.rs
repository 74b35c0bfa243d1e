//! The entries that the leader of the main group has proposed for the host itself.
//!
//! Such proposals are repeated until they are applied. A proposal in the leader's own log is not lost,
//! however, and its copies would flood a slow log faster than that can apply them.

use std::collections::BTreeMap;

use raft_core::{LogPosition, Node, NodeId};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Addresses,
    /// The batch of changes to the catalogue from this host.
    Batch(NodeId),
}

#[derive(Default)]
pub(super) struct Proposals {
    /// The end of the log after the latest proposal of each subject.
    ends: BTreeMap<Subject, LogPosition>,
}

impl Proposals {
    /// Returns whether `leader` has yet to apply a proposal that it has made in its term.
    pub(super) fn is_pending(&self, subject: Subject, leader: &Node) -> bool {
        self.ends.get(&subject).is_some_and(|end| is_unapplied(*end, leader))
    }

    pub(super) fn record(&mut self, subject: Subject, leader: &Node) {
        self.ends.retain(|_, end| is_unapplied(*end, leader));
        self.ends.insert(subject, leader.last());
    }
}

fn is_unapplied(end: LogPosition, leader: &Node) -> bool {
    end.term == leader.term() && end.index > leader.applied()
}
