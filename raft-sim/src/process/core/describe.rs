//! Computes hashes of `raft-core` messages, and the summaries of them (labels) that the invariant
//! checks read.

use raft_core::{AppendResult, Envelope, LogPosition, Message};

use crate::{
    digest::Digest,
    process::{Claim, MessageKind, MessageLabel},
};

impl From<&Envelope> for MessageLabel {
    fn from(message: &Envelope) -> Self {
        label_of(message)
    }
}

/// Returns a summary of `message` (kind, term, indexes) for the simulator's invariant checks.
pub(super) fn label_of(message: &Envelope) -> MessageLabel {
    let mut label = MessageLabel::plain(MessageKind::PRE_VOTE, message.term);
    label.life = message.from_incarnation.0;
    match &message.message {
        Message::PreVote(ask) => label.last = ask.last.index,
        Message::PreVoteReply(_) => label.kind = MessageKind::PRE_VOTE_REPLY,
        Message::RequestVote(ask) => {
            label.kind = MessageKind::REQUEST_VOTE;
            label.last = ask.last.index;
            label.claim = Claim::Candidacy(ask.last);
            label.authority = ask.authorised_by;
        }
        Message::VoteReply(reply) => {
            label.kind = MessageKind::VOTE_REPLY;
            if reply.granted {
                label.claim = Claim::Vote(message.to);
            }
        }
        Message::AppendEntries(append) => {
            label.round = append.round;
            label.first = append.previous.index.next();
            label.last = append.entries.last().map_or(append.previous.index, |p| p.index);
            label.kind = if append.entries.is_empty() {
                MessageKind::HEARTBEAT
            } else {
                MessageKind::APPEND
            };
        }
        Message::AppendReply(reply) => {
            label.kind = MessageKind::APPEND_REPLY;
            (label.round, label.promise) = (reply.round, reply.promise_ns);
            match reply.result {
                AppendResult::Matched { matched } => {
                    label.last = matched;
                    label.claim = Claim::Match(matched);
                }
                AppendResult::Refused { previous, .. } => label.first = previous,
                AppendResult::NeedSnapshot | AppendResult::StaleTerm => {}
            }
        }
        Message::TimeoutNow(ask) => {
            label.kind = MessageKind::TIMEOUT_NOW;
            label.last = ask.last.index;
        }
        Message::TransferRefused(_) => label.kind = MessageKind::TRANSFER_REFUSED,
        Message::InstallMeta(install) => {
            label.kind = MessageKind::INSTALL_META;
            label.round = install.round;
            label.last = install.meta.index();
        }
        Message::ReadIndex(_) => label.kind = MessageKind::READ_INDEX,
        Message::ReadIndexReply(reply) => {
            label.kind = MessageKind::READ_INDEX_REPLY;
            label.last = reply.index.unwrap_or_default();
        }
        Message::NotMember(told) => {
            label.kind = MessageKind::NOT_MEMBER;
            label.last = told.commit;
        }
        _ => {}
    }
    label
}

/// Adds the contents of `message` to the digest.
pub(super) fn fold(message: &Envelope, d: &mut Digest) {
    d.word(message.from.0 << 32 ^ message.to.0);
    d.word(message.term.0);
    let position = |d: &mut Digest, at: LogPosition| {
        d.word(at.term.0);
        d.word(at.index.0);
    };
    match &message.message {
        Message::PreVote(ask) => {
            d.word(1);
            d.word(ask.round.boot.0);
            d.word(ask.round.number);
            d.word(ask.campaign_term.0);
            position(d, ask.last);
        }
        Message::PreVoteReply(reply) => {
            d.word(2);
            d.word(reply.round.boot.0);
            d.word(reply.round.number);
            d.word(u64::from(reply.granted));
        }
        Message::RequestVote(ask) => {
            d.word(3);
            position(d, ask.last);
        }
        Message::VoteReply(reply) => {
            d.word(4);
            d.word(u64::from(reply.granted));
        }
        Message::AppendEntries(append) => {
            d.word(5);
            position(d, append.previous);
            d.word(append.commit.0);
            d.word(append.round);
            for entry in append.entries.iter() {
                position(d, entry.position);
                d.word(u64::from(entry.entry.kind.0));
                d.word(entry.entry.stamp);
                d.word(entry.entry.label);
                d.bytes(&entry.entry.payload);
            }
        }
        Message::AppendReply(reply) => {
            d.word(6);
            d.word(reply.round);
            match reply.result {
                AppendResult::Matched { matched } => {
                    d.word(1);
                    d.word(matched.0);
                }
                AppendResult::Refused { previous, hint } => {
                    d.word(2);
                    d.word(previous.0);
                    position(d, hint);
                }
                AppendResult::StaleTerm => d.word(3),
                AppendResult::NeedSnapshot => d.word(4),
            }
        }
        // The enum is non-exhaustive, so hash the remaining, rarer kinds through their `Debug`
        // output.
        other => d.bytes(format!("{other:?}").as_bytes()),
    }
}
