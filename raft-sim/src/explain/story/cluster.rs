//! Reconstructs each node's role, term, log and disk state from a trace.
//!
//! A trace records only changes. Accumulating them gives the state of the cluster after any event,
//! without running the system again.

use std::collections::{BTreeMap, VecDeque};

use raft_json::Value;
use serde::{Deserialize, Serialize};

use super::logs;
pub use super::logs::Log;
use crate::{
    explain::evidence::{Evidence, Inherited},
    outcome::Line,
    units::Ns,
};

/// The role of a node, with its name in traces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "these are the roles of Raft")]
pub enum Role {
    #[default]
    #[serde(rename = "down")]
    Down,
    Follower,
    PreCandidate,
    Candidate,
    Leader,
}

impl Role {
    /// Returns the role in the `view` of a trace line.
    pub(super) fn of_view(view: &Value) -> Self {
        Self::deserialize(&view["role"]).unwrap_or(Self::Follower)
    }

    pub(crate) const fn noun(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

/// The reconstructed state of one node at some point in a trace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeNow {
    /// Whether the node's process is running.
    pub up: bool,
    /// The number of times that the node has started.
    pub boots: u64,
    /// The node's role.
    pub role: Role,
    /// The node's current term.
    pub term: u64,
    /// The candidate that the node voted for in this term, or 0 for none.
    pub vote: u64,
    /// The leader that the node knows, or 0 for none.
    pub leader: u64,
    /// The terms of the entries in the node's log.
    pub log: Log,
    /// The index up to which the log is durable.
    pub durable: u64,
    /// The commit index.
    pub commit: u64,
    /// The applied index.
    pub applied: u64,
    /// The durable term and vote.
    pub disk: (u64, u64),
    /// The writes in flight, oldest first, each with the term and vote that it persists, if any.
    writes: VecDeque<Option<(u64, u64)>>,
}

impl NodeNow {
    /// Returns whether a write in flight persists a vote for `candidate` in `term`.
    pub(super) fn is_writing_vote(&self, term: u64, candidate: u64) -> bool {
        self.writes.contains(&Some((term, candidate)))
    }
}

/// The vote of `voter` for `candidate` in `term`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Vote {
    pub(super) voter: u64,
    pub(super) term: u64,
    pub(super) candidate: u64,
}

/// A message that has been sent.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SentMessage {
    line: usize,
    at: Ns,
    arrived: bool,
}

/// The key that matches a delivery to its send.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MessageKey {
    from: u64,
    to: u64,
    kind: String,
    term: u64,
    first: u64,
    last: u64,
}

/// The state of a cluster, reconstructed by applying the lines of a trace in order.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// The state of each node, by id.
    pub nodes: BTreeMap<u64, NodeNow>,
    sent: BTreeMap<MessageKey, VecDeque<SentMessage>>,
    /// Whether the trace has evidence, which makes guesses about the disks unnecessary.
    has_evidence: bool,
    inherited: Inherited,
}

/// The send event that corresponds to a delivered message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The index in the trace of the event that sent the message.
    pub line: usize,
    /// The time for which the message was in flight, in nanoseconds.
    pub took: Ns,
}

impl Cluster {
    /// Returns the current state of node `n`, or the default if it has not appeared in the trace.
    #[must_use]
    pub fn node(&self, n: u64) -> NodeNow {
        self.nodes.get(&n).cloned().unwrap_or_default()
    }

    /// Applies `line`, which is at index `position` in the trace. If the event delivers a message,
    /// returns where it was sent.
    pub fn take(&mut self, position: usize, line: &Line) -> Option<Origin> {
        self.take_with(position, line, &super::actions::timed(line))
    }

    /// Applies `line` like [`Self::take`], given its evidence.
    pub(super) fn take_with(
        &mut self,
        position: usize,
        line: &Line,
        facts: &[(Ns, Evidence)],
    ) -> Option<Origin> {
        self.has_evidence |= facts.iter().any(|(_, fact)| !fact.is_basic());

        let mut origin = None;
        match line.ev.as_str() {
            "deliver" => origin = self.deliver(line),
            "write-done" => self.complete_write(line.n),
            "boot" => {
                let node = self.nodes.entry(line.n).or_default();
                node.up = true;
                node.boots += 1;
                node.writes.clear();
            }
            _ => {}
        }

        for (_, fact) in facts {
            self.apply_fact(fact);
        }
        if let Some(view) = line.rest.get("view") {
            self.apply_view(line.n, view);
            if line.ev == "boot"
                && !self.has_evidence
                && let Some(node) = self.nodes.get_mut(&line.n)
            {
                node.disk = (node.term, node.vote);
            }
        }
        for (_, fact) in facts {
            self.apply_effect(position, line, fact);
        }
        origin
    }

    /// Records the delivery in `line`, and returns where its message was sent.
    fn deliver(&mut self, line: &Line) -> Option<Origin> {
        let number = |name: &str| line.rest.get(name).and_then(Value::as_u64).unwrap_or(0);
        let kind = line.rest.get("kind").and_then(Value::as_str).unwrap_or("");
        let is_copy = line.rest.get("copy").and_then(Value::as_bool).unwrap_or(false);
        let from = number("from");
        let term = number("term");

        let key = MessageKey {
            from,
            to: line.n,
            kind: kind.to_owned(),
            term,
            first: number("first"),
            last: number("last"),
        };
        // Identical messages cannot be distinguished, and dropped ones are not marked, so assume
        // the most recent.
        let sent = self.sent.get_mut(&key)?.iter_mut().rfind(|sent| is_copy || !sent.arrived)?;
        sent.arrived = true;
        Some(Origin { line: sent.line, took: line.t.saturating_sub(sent.at) })
    }

    /// Completes the oldest write in flight of node `n`.
    fn complete_write(&mut self, n: u64) {
        let Some(node) = self.nodes.get_mut(&n) else { return };
        let written = node.writes.pop_front().flatten();
        if let Some(hard) = written
            && !self.has_evidence
        {
            node.disk = hard;
        }
    }

    fn apply_fact(&mut self, fact: &Evidence) {
        match fact {
            Evidence::Inherited(inherited) => self.inherited = *inherited,
            Evidence::Present { n, is_up } => {
                let node = self.nodes.entry(*n).or_default();
                node.up = *is_up;
                node.boots = 1;
                if !is_up {
                    node.role = Role::Down;
                }
            }
            Evidence::View { n, view } => self.apply_view(*n, view),
            Evidence::Log { n, from, terms } => {
                logs::replace(&mut self.nodes.entry(*n).or_default().log, *from, terms);
            }
            Evidence::Base { n, terms } => {
                logs::rebase(&mut self.nodes.entry(*n).or_default().log, terms)
            }
            Evidence::Durable { n, hard: Some(hard), .. } => {
                self.nodes.entry(*n).or_default().disk = *hard
            }
            _ => {}
        }
    }

    fn apply_view(&mut self, n: u64, view: &Value) {
        let number = |name: &str| view.get(name).and_then(Value::as_u64).unwrap_or(0);
        let position = view.get("last").and_then(Value::as_str).unwrap_or("0/0");
        let last_term = position.split('/').next().and_then(|term| term.parse().ok()).unwrap_or(0);
        let last = position.rsplit('/').next().and_then(|index| index.parse().ok()).unwrap_or(0);
        let last_term = self.inherited.real_term(last, last_term);

        let node = self.nodes.entry(n).or_default();
        let committed = node.commit;
        node.role = Role::of_view(view);
        node.term = number("term");
        node.vote = number("vote");
        node.leader = number("leader");
        node.durable = number("durable");
        node.commit = number("commit");
        node.applied = number("applied");

        if logs::last_position(&node.log) != (last_term, last) {
            logs::end_at(&mut node.log, committed, (last_term, last));
        }
    }

    /// Applies a `fact` that follows the change of its node's view.
    fn apply_effect(&mut self, position: usize, line: &Line, fact: &Evidence) {
        match *fact {
            Evidence::Send { n, peer: to, ref kind, first, last } => {
                let Some(own) = self.nodes.get(&n) else { return };
                let key =
                    MessageKey { from: n, to, kind: kind.clone(), term: own.term, first, last };
                let sent = SentMessage { line: position, at: line.t, arrived: false };
                self.sent.entry(key).or_default().push_back(sent);
            }
            Evidence::Persist { n, hard } if n > 0 => {
                self.nodes.entry(n).or_default().writes.push_back(hard);
            }
            Evidence::Down { n, .. } => {
                let node = self.nodes.entry(n).or_default();
                node.up = false;
                node.role = Role::Down;
            }
            Evidence::Wiped { n, .. } => {
                // The next start of a wiped node is that of a new member, which remembers nothing.
                if let Some(node) = self.nodes.get_mut(&n) {
                    *node = NodeNow { boots: node.boots, ..NodeNow::default() };
                }
            }
            _ => {}
        }
    }
}

impl core::fmt::Display for Cluster {
    /// Writes one line per node.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        for (n, node) in &self.nodes {
            let vote =
                if node.vote == 0 { "no vote".to_owned() } else { format!("vote n{}", node.vote) };
            let saved = if node.disk == (node.term, node.vote) { "" } else { " (not persisted)" };

            writeln!(
                f,
                "  n{n}  {:<13}  term {}, {vote}{saved}; log {}; persisted {}, committed {}, \
                 applied {}",
                node.role.noun(),
                node.term,
                terms(&node.log),
                node.durable,
                node.commit,
                node.applied,
            )?;
        }
        Ok(())
    }
}

/// Summarizes a log by term, for example `1-3 of term 1, 4 of term 7`.
fn terms(log: &Log) -> String {
    let mut parts = Vec::new();
    let mut first = 1;
    for (term, count) in log.runs() {
        let last = first + count - 1;
        let range = if first == last { first.to_string() } else { format!("{first}-{last}") };
        parts.push(match term {
            0 => format!("{range} of unknown terms"),
            term => format!("{range} of term {term}"),
        });
        first = last + 1;
    }
    if parts.is_empty() { "empty".to_owned() } else { parts.join(", ") }
}
