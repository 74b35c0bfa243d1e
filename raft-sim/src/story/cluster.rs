//! A cluster as a trace shows it: every node's role, term, log and disk after each event.
//!
//! Traces state what changed. Put together again, that says what a reader wants to know of any
//! moment, also for a run that cannot be made any more.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::Value;

use super::logs::{self, Entries, ReceivedEntries};
use crate::{outcome::Line, units::Ns};

/// What can be seen of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeNow {
    /// Its process runs.
    pub up: bool,
    /// Starts so far.
    pub boots: u64,
    /// Role, as traces name it.
    pub role: String,
    /// Its term.
    pub term: u64,
    /// Whom it votes for in this term; 0 for nobody.
    pub vote: u64,
    /// Whom it follows; 0 for nobody.
    pub leader: u64,
    /// Terms of its log's entries from index 1 on; 0 where a trace does not tell.
    pub log: Vec<u64>,
    /// The log is on its disk up to here.
    pub durable: u64,
    /// Committed up to here.
    pub commit: u64,
    /// Applied up to here.
    pub applied: u64,
    /// Term and vote that are on its disk.
    pub disk: (u64, u64),
    /// Writes under way, oldest first: what each says of term and vote.
    writes: VecDeque<Option<(u64, u64)>>,
}

/// A message on its way.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SentMessage {
    line: usize,
    at: Ns,
    arrived: bool,
    /// What it carries, as its sender's log was then.
    entries: Option<Entries>,
}

/// Sender, receiver, kind, term, first and last index.
type Label = (u64, u64, String, u64, u64, u64);

/// The whole cluster.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// Nodes by number.
    pub nodes: BTreeMap<u64, NodeNow>,
    sent: BTreeMap<Label, VecDeque<SentMessage>>,
    /// Entries that reached each node.
    arrived: BTreeMap<u64, ReceivedEntries>,
    /// Votes told: voter, term, candidate.
    votes: BTreeSet<(u64, u64, u64)>,
    /// Whose votes were heard, by candidate and term.
    votes_received: BTreeMap<(u64, u64), BTreeSet<u64>>,
}

/// Where a message that arrives came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Place of the event that sent it among the trace's lines.
    pub line: usize,
    /// How long it was under way.
    pub took: Ns,
}

impl Cluster {
    /// What node `n` is now.
    #[must_use]
    pub fn node(&self, n: u64) -> NodeNow {
        self.nodes.get(&n).cloned().unwrap_or_default()
    }

    /// Who voted for `candidate` in `term` as far as it knows, itself included.
    #[must_use]
    pub fn voters(&self, candidate: u64, term: u64) -> Vec<u64> {
        let own = self.node(candidate);
        let votes_received = self.votes_received.get(&(candidate, term));
        let mut voters: Vec<u64> =
            votes_received.map(|all| all.iter().copied().collect()).unwrap_or_default();
        if own.term == term && own.vote == candidate {
            voters.push(candidate);
        }
        voters
    }

    /// Whether the vote of `voter` for `candidate` in `term` is surely on its disk.
    #[must_use]
    pub fn is_vote_on_disk(&self, voter: u64, candidate: u64, term: u64) -> bool {
        let disk = self.node(voter).disk;
        disk.0 > term || disk == (term, candidate)
    }

    /// Takes in the event at `place`. Says where the message came from, if it was one.
    pub fn take(&mut self, place: usize, line: &Line) -> Option<Origin> {
        let word = |name: &str| line.rest.get(name).and_then(Value::as_u64).unwrap_or(0);
        let kind = line.rest.get("kind").and_then(Value::as_str).unwrap_or("");
        let (from, term) = (word("from"), word("term"));
        let mut origin = None;
        if line.ev == "deliver" {
            let label = (from, line.n, kind.to_owned(), term, word("first"), word("last"));
            let copy = line.rest.get("copy").and_then(Value::as_bool).unwrap_or(false);
            let sent = self.sent.get_mut(&label);
            // Of messages that say the same, lost ones leave no trace: the youngest is least wrong.
            let sent = sent.and_then(|all| all.iter_mut().rev().find(|s| copy || !s.arrived));
            if let Some(sent) = sent {
                sent.arrived = true;
                if let Some(entries) = &sent.entries {
                    logs::arrive(self.arrived.entry(line.n).or_default(), entries.clone());
                }
                origin = Some(Origin { line: sent.line, took: line.t.saturating_sub(sent.at) });
            }
            if kind == "vote-reply" && self.votes.contains(&(from, term, line.n)) {
                self.votes_received.entry((line.n, term)).or_default().insert(from);
            }
        }
        if line.ev == "write-done"
            && let Some(node) = self.nodes.get_mut(&line.n)
            && let Some(Some(hard)) = node.writes.pop_front()
        {
            node.disk = hard;
        }
        if line.ev == "boot" {
            let node = self.nodes.entry(line.n).or_default();
            node.up = true;
            node.boots += 1;
            node.writes.clear();
        }
        if let Some(view) = line.rest.get("view") {
            self.view(line.n, view);
            if line.ev == "boot"
                && let Some(node) = self.nodes.get_mut(&line.n)
            {
                node.disk = (node.term, node.vote);
            }
        }
        for note in notes(line) {
            self.note(place, line, note);
        }
        origin
    }

    fn view(&mut self, n: u64, view: &Value) {
        let number = |name: &str| view.get(name).and_then(Value::as_u64).unwrap_or(0);
        let last = view.get("last").and_then(Value::as_str).unwrap_or("0/0");
        let last_term = last.split('/').next().and_then(|term| term.parse().ok()).unwrap_or(0);
        let last = last.rsplit('/').next().and_then(|index| index.parse().ok()).unwrap_or(0);
        let node = self.nodes.entry(n).or_default();
        view.get("role").and_then(Value::as_str).unwrap_or("").clone_into(&mut node.role);
        (node.term, node.vote, node.leader) = (number("term"), number("vote"), number("leader"));
        (node.durable, node.commit, node.applied) =
            (number("durable"), number("commit"), number("applied"));
        if (node.log.len() as u64, node.log.last().copied().unwrap_or(0)) != (last, last_term) {
            let leads = node.role == "Leader" && node.term == last_term;
            let arrived = self.arrived.entry(n).or_default();
            logs::end_with(&mut node.log, (last_term, last), leads, arrived);
        }
    }

    fn note(&mut self, place: usize, line: &Line, note: &str) {
        let words: Vec<&str> = note.split(' ').collect();
        let name = |word: &str| word.strip_prefix('n').and_then(|n| n.parse::<u64>().ok());
        match words.as_slice() {
            ["send", kind, first, "to", last, "to", to] => {
                let (Some(to), Ok(first), Ok(last)) = (name(to), first.parse(), last.parse())
                else {
                    return;
                };
                let own = self.node(line.n);
                if *kind == "vote-reply" && own.vote == to {
                    self.votes.insert((line.n, own.term, to));
                }
                let label = (line.n, to, (*kind).to_owned(), own.term, first, last);
                let entries = match *kind {
                    "append" => Some(logs::sent(&own.log, first, last)),
                    // It stands for all entries up to its last one.
                    "snapshot" | "install-meta" => Some(logs::sent(&own.log, 1, last)),
                    _ => None,
                };
                let sent = SentMessage { line: place, at: line.t, arrived: false, entries };
                self.sent.entry(label).or_default().push_back(sent);
            }
            ["persist", ..] => {
                let hard = note
                    .contains("Some(HardRecord")
                    .then(|| (after(note, "term: Term("), after(note, "vote: Some(NodeId(")));
                self.nodes.entry(line.n).or_default().writes.push_back(hard);
            }
            [who, "is", "down;", ..] => {
                let node = self.nodes.entry(name(who).unwrap_or(0)).or_default();
                node.up = false;
                "down".clone_into(&mut node.role);
            }
            _ => {}
        }
    }
}

impl core::fmt::Display for Cluster {
    /// A line a node.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        for (n, node) in &self.nodes {
            let vote =
                if node.vote == 0 { "no vote".to_owned() } else { format!("vote n{}", node.vote) };
            let saved = if node.disk == (node.term, node.vote) { "" } else { " (not persisted)" };
            writeln!(
                f,
                "  n{n}  {:<12}  term {}, {vote}{saved}; log {}; persisted {}, committed {}, \
                 applied {}",
                node.role,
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

/// A log by its terms: `1-3 of term 1, 4 of term 7`.
fn terms(log: &[u64]) -> String {
    let mut parts = Vec::new();
    let mut first = 1;
    for run in log.chunk_by(|one, next| one == next) {
        let last = first + run.len() - 1;
        let range = if first == last { first.to_string() } else { format!("{first}-{last}") };
        parts.push(match run.first() {
            None | Some(0) => format!("{range} of unknown terms"),
            Some(term) => format!("{range} of term {term}"),
        });
        first = last + 1;
    }
    if parts.is_empty() { "empty".to_owned() } else { parts.join(", ") }
}

/// What an event led to, in the words of the trace.
pub fn notes(line: &Line) -> impl Iterator<Item = &str> {
    let out = line.rest.get("out").and_then(Value::as_array);
    out.into_iter().flatten().filter_map(Value::as_str)
}

/// The number behind `what`, 0 if there is none.
fn after(text: &str, what: &str) -> u64 {
    let rest = text.find(what).and_then(|at| text.get(at + what.len()..)).unwrap_or("");
    let end = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
    rest.get(..end).and_then(|digits| digits.parse().ok()).unwrap_or(0)
}
