//! Maps the state and messages of `raft-core` to those of the reference model.
//!
//! This is the only module of the model that uses the types of `raft-core`. It reads a node's state
//! through the public API and translates envelopes into method calls on the model.

use raft_core::{AppendResult, Envelope, LogIndex, LogPosition, Message, Node, NodeId};

use super::rules::{FollowerModel, ModelEntry, Outcome, Reply};

/// The state that is compared between a node and the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Visible {
    /// The current term.
    pub term: u64,
    /// The node that was voted for in the current term, if any.
    pub vote: Option<u64>,
    /// The known leader of the current term, if any.
    pub leader: Option<u64>,
    /// All log entries, starting at index 1.
    pub log: Vec<ModelEntry>,
    /// The commit index.
    pub commit: u64,
    /// The highest index up to which the log is known to match the current leader's log.
    pub verified: u64,
}

const fn pair(position: LogPosition) -> (u64, u64) {
    (position.term.0, position.index.0)
}

/// Returns the comparable state of `node`, whose entire log must be in memory.
#[must_use]
pub fn of_node(node: &Node) -> Visible {
    let entries = node.entries_from(LogIndex(1));
    Visible {
        term: node.term().0,
        vote: node.vote().map(|NodeId(id)| id),
        leader: node.leader_hint().map(|NodeId(id)| id),
        log: entries.map(|(at, entry)| (at.term.0, entry.payload.to_vec())).collect(),
        commit: node.commit().0,
        verified: node.status().verified.0,
    }
}

/// Returns the comparable state of `model`.
#[must_use]
pub fn of_model(model: &FollowerModel) -> Visible {
    Visible {
        term: model.term,
        vote: model.vote,
        leader: model.leader,
        log: model.log.clone(),
        commit: model.commit,
        verified: model.verified,
    }
}

/// Delivers `envelope` to `model` at time `now`. The envelope must be well formed and addressed to
/// the modelled node.
pub fn take(model: &mut FollowerModel, now: u64, envelope: &Envelope) -> Outcome {
    let from = envelope.from.0;
    let term = envelope.term.0;

    match &envelope.message {
        Message::PreVote(request) => {
            model.pre_vote(now, from, request.campaign_term.0, pair(request.last))
        }
        // A granted Pre-Vote can come from a voter that is already in the next term, so its term is
        // not adopted.
        Message::PreVoteReply(reply) if reply.granted => Outcome::Dropped,
        // A follower handles a request that is meant for a leader like an unsolicited reply: only
        // the term matters.
        Message::PreVoteReply(_)
        | Message::VoteReply(_)
        | Message::AppendReply(_)
        | Message::TransferRefused(_)
        | Message::ReadIndex(_)
        | Message::ReadIndexReply(_) => model.stray_answer(term),
        Message::RequestVote(request) => {
            let authorised_by = request.authorised_by.map(|term| term.0);
            model.request_vote(now, from, term, pair(request.last), authorised_by)
        }
        Message::AppendEntries(append) => {
            let entries: Vec<ModelEntry> = append
                .entries
                .iter()
                .map(|at| (at.position.term.0, at.entry.payload.to_vec()))
                .collect();
            let previous = pair(append.previous);
            model.append_entries(now, from, term, previous, &entries, append.commit.0, append.round)
        }
        _ => Outcome::Dropped,
    }
}

/// Converts a node's reply into the model's representation. Returns `None` for requests and for
/// replies that the model does not have.
#[must_use]
pub fn reply(message: &Message) -> Option<Reply> {
    Some(match message {
        Message::VoteReply(reply) => Reply::Vote(reply.granted),
        Message::PreVoteReply(reply) => Reply::PreVote(reply.granted),
        Message::AppendReply(reply) => match reply.result {
            AppendResult::Matched { matched } => Reply::Matched(matched.0),
            AppendResult::Refused { previous, hint } => {
                Reply::Refused { previous: previous.0, hint: pair(hint) }
            }
            AppendResult::StaleTerm if reply.stored().is_none() => Reply::StaleTerm,
            AppendResult::StaleTerm | AppendResult::NeedSnapshot => return None,
        },
        _ => return None,
    })
}
