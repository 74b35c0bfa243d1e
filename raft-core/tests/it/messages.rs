//! Concise constructors for the messages in tests. Positions are `(term, index)` pairs, and entries
//! are lists of terms.
//!
//! For example, `append((1, 2), &[3], 0, 1)` is an append whose previous entry has term 1 and index
//! 2, with one entry of term 3, commit index 0 and round 1.

use bytes::Bytes;
use raft_core::{
    AppendEntries, AppendReply, AppendResult, BootId, DiskId, Entries, Entry, EntryKind, Envelope,
    Incarnation, LogIndex, LogPosition, Message, NodeId, PreVote, PreVoteReply, RequestVote,
    RoundId, Term, VoteReply,
};

use crate::rig::hard_state;

pub(crate) fn at(term: u64, index: u64) -> LogPosition {
    LogPosition::new(Term(term), LogIndex(index))
}

/// Builds command entries with the given `terms`, starting at index `before + 1`.
pub(crate) fn entries(before: u64, terms: &[u64]) -> Entries {
    let commands = terms.iter().zip(1..).map(|(term, offset)| {
        let index = before + offset;
        let payload = Bytes::from(format!("{term}:{index}"));
        (at(*term, index), Entry { kind: EntryKind::COMMAND, payload, ..Entry::default() })
    });
    Entries::collect(commands).unwrap()
}

pub(crate) fn envelope(from: u64, to: u64, term: u64, message: Message) -> Envelope {
    let hard = hard_state(from);
    Envelope {
        cluster: hard.cluster,
        group: hard.group,
        epoch: hard.epoch,
        from: NodeId(from),
        from_incarnation: hard.incarnation,
        from_disk: DiskId::NONE,
        to: NodeId(to),
        to_incarnation: Incarnation(0),
        term: Term(term),
        message,
    }
}

/// Builds an append of commands with the given `terms`, which follow the position `previous`.
pub(crate) fn append(previous: (u64, u64), terms: &[u64], commit: u64, round: u64) -> Message {
    let (term, index) = previous;
    Message::AppendEntries(AppendEntries {
        previous: at(term, index),
        entries: entries(index, terms),
        commit: LogIndex(commit),
        round,
        void_transfer: 0,
    })
}

pub(crate) fn matched(matched: u64, round: u64) -> Message {
    let result = AppendResult::Matched { matched: LogIndex(matched) };
    Message::AppendReply(AppendReply { round, result, ..Default::default() })
}

pub(crate) fn refused(previous: u64, hint: (u64, u64), round: u64) -> Message {
    let result = AppendResult::Refused { previous: LogIndex(previous), hint: at(hint.0, hint.1) };
    Message::AppendReply(AppendReply { round, result, ..Default::default() })
}

pub(crate) fn stale_term() -> Message {
    Message::AppendReply(AppendReply::default())
}

pub(crate) fn request_vote(term: u64, index: u64) -> Message {
    Message::RequestVote(RequestVote { last: at(term, index), ..Default::default() })
}

pub(crate) fn vote(granted: bool) -> Message {
    Message::VoteReply(VoteReply { granted })
}

/// Builds a Pre-Vote request for round `number` of boot `boot`, from a node in `term`.
pub(crate) fn pre_vote(boot: u64, number: u64, term: u64, last: (u64, u64)) -> Message {
    let round = RoundId { boot: BootId(boot), number };
    let campaign_term = Term(term + 1);
    Message::PreVote(PreVote { round, campaign_term, last: at(last.0, last.1) })
}

pub(crate) fn pre_vote_reply(round: RoundId, granted: bool) -> Message {
    Message::PreVoteReply(PreVoteReply { round, granted })
}

/// Returns the `AppendEntries` in `message`. Panics if the message has another type.
pub(crate) fn as_append(message: &Message) -> &AppendEntries {
    match message {
        Message::AppendEntries(append) => append,
        other => panic!("no append: {other:?}"),
    }
}

/// Returns the `AppendReply` in `message`. Panics if the message has another type.
pub(crate) fn as_reply(message: &Message) -> AppendReply {
    match message {
        Message::AppendReply(reply) => *reply,
        other => panic!("no append reply: {other:?}"),
    }
}

pub(crate) fn is_append(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::AppendEntries(_))
}

pub(crate) fn is_request(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::RequestVote(_))
}
