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
        Message::PreVote(request) => label.last = request.last.index,
        Message::PreVoteReply(reply) => {
            label.kind = MessageKind::PRE_VOTE_REPLY;
            label.grants_pre_vote = Some(reply.granted);
        }
        Message::RequestVote(request) => {
            label.kind = MessageKind::REQUEST_VOTE;
            label.last = request.last.index;
            label.claim = Claim::Candidacy(request.last);
            label.authority = request.authorised_by;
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
            label.last = append.entries.last().map_or(append.previous.index, |last| last.index);
            label.kind = if append.entries.is_empty() {
                MessageKind::HEARTBEAT
            } else {
                MessageKind::APPEND
            };
        }
        Message::AppendReply(reply) => {
            label.kind = MessageKind::APPEND_REPLY;
            label.round = reply.round;
            label.promise = reply.promise_ns;
            if let Some(stored) = reply.stored() {
                label.last = stored;
                label.claim = Claim::Match(stored);
            }
            if let AppendResult::Refused { previous, .. } = reply.result {
                label.first = previous;
            }
        }
        Message::TimeoutNow(request) => {
            label.kind = MessageKind::TIMEOUT_NOW;
            label.last = request.last.index;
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
        Message::NotMember(notice) => {
            label.kind = MessageKind::NOT_MEMBER;
            label.last = notice.commit;
        }
        Message::Disks(_) => label.kind = MessageKind::DISKS,
        _ => {}
    }
    label
}

/// Adds the main fields of `message` to the digest.
pub(super) fn fold(message: &Envelope, digest: &mut Digest) {
    digest.word((message.from.0 << 32) ^ message.to.0);
    digest.word(message.term.0);

    let position = |digest: &mut Digest, at: LogPosition| {
        digest.word(at.term.0);
        digest.word(at.index.0);
    };

    match &message.message {
        Message::PreVote(request) => {
            digest.word(1);
            digest.word(request.round.boot.0);
            digest.word(request.round.number);
            digest.word(request.campaign_term.0);
            position(digest, request.last);
        }
        Message::PreVoteReply(reply) => {
            digest.word(2);
            digest.word(reply.round.boot.0);
            digest.word(reply.round.number);
            digest.word(u64::from(reply.granted));
        }
        Message::RequestVote(request) => {
            digest.word(3);
            position(digest, request.last);
        }
        Message::VoteReply(reply) => {
            digest.word(4);
            digest.word(u64::from(reply.granted));
        }
        Message::AppendEntries(append) => {
            digest.word(5);
            position(digest, append.previous);
            digest.word(append.commit.0);
            digest.word(append.round);
            for entry in append.entries.iter() {
                position(digest, entry.position);
                digest.word(u64::from(entry.entry.kind.0));
                digest.word(entry.entry.stamp);
                digest.word(entry.entry.label);
                digest.bytes(&entry.entry.payload);
            }
        }
        Message::AppendReply(reply) => {
            digest.word(6);
            digest.word(reply.round);
            match reply.result {
                AppendResult::Matched { matched } => {
                    digest.word(1);
                    digest.word(matched.0);
                }
                AppendResult::Refused { previous, hint } => {
                    digest.word(2);
                    digest.word(previous.0);
                    position(digest, hint);
                }
                AppendResult::StaleTerm => digest.word(3),
                AppendResult::NeedSnapshot => digest.word(4),
            }
        }
        // The enum is non-exhaustive, so hash the remaining, rarer kinds through their `Debug`
        // output.
        other => digest.bytes(format!("{other:?}").as_bytes()),
    }
}
