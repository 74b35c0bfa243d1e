//! Names the steps of the model that the events of a run consist of.
//!
//! Within an event, a node first receives its input, then changes its state, and then emits outputs.

use std::collections::{BTreeMap, BTreeSet};

use raft_json::Value;

use super::{
    node::{Cause, Node},
    step::{Kind, Set, Step},
};
use crate::{
    explain::evidence::{self, Evidence, Field, Message, NodeInput, NodeOutput, Terms},
    outcome::Line,
    schedule::Operation,
};

/// The model keeps every entry of every log, including those that a snapshot covers.
const INDEX_MAX: u64 = 1_000_000;

/// Everything that identifies a message. Recorded messages have no number, and those that a fault
/// replays lose theirs. A node then receives the latest of the messages that look alike.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Label {
    link: (u64, u64),
    id: Option<u64>,
    kind: String,
    term: u64,
    entries: Option<(u64, u64)>,
    accepts: Option<bool>,
    round: Option<u64>,
}

impl Label {
    fn new(link: (u64, u64), message: Message) -> Self {
        let Message { id, kind, term, entries, accepts, round, .. } = message;
        Self { link, id, kind, term, entries, accepts, round }
    }
}

#[derive(Debug, Default)]
pub(super) struct Translator {
    nodes: BTreeMap<u64, Node>,
    initial_voters: Option<Vec<u64>>,
    sent: u64,
    messages: BTreeMap<Label, u64>,
    /// For a sender, a receiver and a snapshot's index, the latest transfer in each term.
    transfers: BTreeMap<(u64, u64, u64), BTreeMap<u64, u64>>,
    /// The pending linearizable reads, as pairs of a node and an operation.
    reads: BTreeSet<(u64, u64)>,
}

impl Translator {
    /// Returns the first step of the run, which names all nodes that have appeared so far.
    pub(super) fn start(&self) -> Option<Step> {
        let nodes = Set { members: self.nodes.keys().copied().collect() };
        Some(Step::Start { nodes, voters: Set { members: self.initial_voters.clone()? } })
    }

    /// Returns the steps of `line`, or the reason why the model cannot follow the run any further.
    pub(super) fn steps_of(&mut self, line: &Line) -> Result<Vec<Step>, &'static str> {
        let facts: Vec<Evidence> = evidence::of(&line.rest).collect();

        // The kind of a message depends on the role of its sender, so the views are read first.
        if let Some(view) = line.rest.get("view") {
            self.see_view(line.n, view.clone())?;
        }
        for fact in &facts {
            if let Evidence::View { n, view } = fact {
                self.see_view(*n, view.clone())?;
            }
        }

        let is_inheritance = |fact: &Evidence| matches!(fact, Evidence::Inherited(_));
        let is_bootstrap =
            |fact: &Evidence| matches!(fact, Evidence::Input { input: NodeInput::Bootstrap, .. });
        if facts.iter().any(is_inheritance) && !facts.iter().any(is_bootstrap) {
            return Err("a node starts from entries that the run lacks; record each server from \
                        its first start");
        }

        let mut steps = Vec::new();
        for fact in facts {
            self.see(line, fact, &mut steps)?;
        }
        for node in self.nodes.values_mut() {
            node.catch_up(&mut steps);
        }
        Ok(steps)
    }

    fn node(&mut self, n: u64) -> &mut Node {
        self.nodes.entry(n).or_insert_with(|| Node::new(n))
    }

    fn see_view(&mut self, n: u64, view: Value) -> Result<(), &'static str> {
        let view = raft_json::from_value(view).map_err(|_| "a node's view is malformed")?;
        self.node(n).see_view(view);
        Ok(())
    }

    /// Takes in one fact of `line`.
    fn see(
        &mut self,
        line: &Line,
        fact: Evidence,
        steps: &mut Vec<Step>,
    ) -> Result<(), &'static str> {
        match fact {
            Evidence::Rewritten {} | Evidence::Input { input: NodeInput::Recovery, .. } => {
                return Err("an operator forces a recovery");
            }
            Evidence::UnsyncedLost { .. } => {
                return Err("a power loss discards writes that a node has read back");
            }

            Evidence::Log { terms, .. }
            | Evidence::Base { terms, .. }
            | Evidence::Durable { terms, .. }
                if count(&terms) > INDEX_MAX =>
            {
                return Err("a log has more than a million entries");
            }

            Evidence::Input { n, input: NodeInput::Bootstrap } => {
                self.node(n).see_cause(Cause::Bootstrap);
            }
            Evidence::Request { n, what: Operation::Campaign { ahead } } => {
                self.node(n).see_election_request(ahead);
            }
            Evidence::Handles { n, .. } => self.node(n).see_cause(Cause::Queue),

            Evidence::Log { n, from, terms } => self.node(n).see_log(from, &terms),
            Evidence::Base { n, terms } => self.node(n).see_snapshot(&terms),
            Evidence::Durable { n, hard, from, terms } => {
                self.node(n).see_disk(hard, from, &terms, steps)
            }
            Evidence::Crash { n, .. } | Evidence::Down { n, .. } => self.node(n).crash(steps),
            Evidence::Status { n, fields } => {
                for (field, value) in fields {
                    if field == Field::Voters && !value.nodes().is_empty() {
                        self.initial_voters.get_or_insert_with(|| value.nodes().to_vec());
                    }
                    self.node(n).see_field(field, &value);
                }
            }

            // Chunks belong to the transport. The node learns only of the complete snapshot.
            Evidence::Sent { message, .. } | Evidence::Received { message, .. }
                if message.kind == "chunk" => {}
            Evidence::Sent { n, peer, message } => {
                let (kind, index) = classify(&message, self.node(n).is_or_was_leader());
                let id = self.send((n, peer), kind, message.term, index);
                let label = Label::new((n, peer), message);
                // A server may also send an append without its entries, and does not record that copy.
                if label.id.is_none() && label.kind == "append" {
                    let copy = self.send((n, peer), kind, label.term, 0);
                    let kind = "heartbeat".to_owned();
                    self.messages.insert(Label { kind, entries: None, ..label.clone() }, copy);
                }
                self.messages.insert(Label { id: None, ..label.clone() }, id);
                self.messages.insert(label, id);
            }
            Evidence::Received { n, peer, message } => {
                let (kind, index) = classify(&message, false);
                self.node(n).see_message(peer, kind, message.term, index);

                let label = Label::new((peer, n), message);
                let alike = Label { id: None, ..label.clone() };
                let id = self.messages.get(&label).or_else(|| self.messages.get(&alike)).copied();
                if id.is_none() && label.id.is_none() && !self.node(peer).is_up() {
                    return Err("a message arrives from a node whose recording is missing or has \
                                lost its last steps");
                }
                steps.push(Step::Receive { n, id: id.unwrap_or(0) });
            }
            Evidence::Output { n, output: NodeOutput::SendSnapshot { to, snapshot, .. } } => {
                let term = self.node(n).term();
                let id = self.send((n, to), Kind::Append, term, 0);
                self.transfers.entry((n, to, snapshot.index)).or_default().insert(term, id);
            }
            Evidence::Input { n, input: NodeInput::SnapshotReceived { from, snapshot } } => {
                let transfers = self.transfers.get(&(from, n, snapshot.index));
                let ids = transfers.into_iter().flat_map(BTreeMap::values);
                steps.extend(ids.map(|&id| Step::Receive { n, id }));
            }

            Evidence::Apply { n, first, last } => {
                self.node(n).output(Step::Apply { n, first, last });
            }
            Evidence::Output { n, output: NodeOutput::Install { index } } => {
                self.node(n).output(Step::Load { n, index });
            }
            // The clients of the runtime state their level before any node has the request.
            Evidence::ReadLevel { op, level }
                if level == "linearizable" && line.ev == "request" =>
            {
                self.reads.insert((line.n, op));
                steps.push(Step::BeginRead { n: line.n, op });
            }
            Evidence::Answer { n, op } if self.reads.remove(&(n, op)) => {
                self.node(n).output(Step::AnswerRead { n, op });
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds a message to the outputs of its sender, and returns its id.
    fn send(&mut self, (from, to): (u64, u64), kind: Kind, term: u64, index: u64) -> u64 {
        self.sent += 1;
        let id = self.sent;
        self.node(from).output(Step::Send { id, kind, from, to, term, index });
        id
    }
}

fn count(terms: &Terms) -> u64 {
    terms.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count))
}

/// Returns the kind that `message` has in the model, and the log index that it states.
fn classify(message: &Message, is_from_leader: bool) -> (Kind, u64) {
    let index = message.entries.map_or(0, |(_, last)| last);
    let is_granted = message.accepts != Some(false);
    let kind = match message.kind.as_str() {
        "pre-vote" => Kind::PreVoteRequest,
        "pre-vote-reply" if is_granted => Kind::PreVote,
        "request-vote" => Kind::VoteRequest,
        "vote-reply" if is_granted => Kind::Vote,
        "append" | "heartbeat" | "snapshot" | "install-meta" | "timeout-now" => Kind::Append,
        "read-index-reply" if is_from_leader => Kind::Append,
        "append-reply" => Kind::Ack,
        _ => Kind::Notice,
    };
    (kind, index)
}
