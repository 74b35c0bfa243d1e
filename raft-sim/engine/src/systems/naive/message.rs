//! The messages of the naive Raft.
//!
//! There are three requests (Pre-Vote, RequestVote and AppendEntries) and their responses. A
//! heartbeat is an append without entries. See thesis Figure 3.1, §9.6 (Pre-Vote) and §6.4
//! (heartbeat rounds for reads).

use raft_core::{LogIndex, LogPosition, NodeId, Term};

use crate::{
    digest::Digest,
    process::{Claim, Entry, MessageKind, MessageLabel},
    units::Ns,
};

/// A message between naive Raft nodes.
#[derive(Clone, Debug)]
pub struct Message {
    /// The sender's current term, also in a Pre-Vote request.
    pub term: Term,
    /// The request or response.
    pub body: Body,
}

/// The contents of a naive Raft message.
#[derive(Clone, Debug)]
pub enum Body {
    /// Asks whether the receiver would vote for the sender in the next term.
    PreVote {
        /// The number of this attempt, so that a late response is not counted for a later one.
        round: u64,
        /// The position of the sender's last log entry.
        last: LogPosition,
    },
    /// The response to [`Body::PreVote`].
    PreVoteReply {
        /// The attempt number from the request.
        round: u64,
        /// Whether the sender would grant its vote.
        granted: bool,
    },
    /// Requests the receiver's vote in the sender's term.
    RequestVote {
        /// The position of the candidate's last log entry.
        last: LogPosition,
    },
    /// The response to [`Body::RequestVote`].
    VoteReply {
        /// The candidate that receives the vote, or `None` for a rejection.
        granted: Option<NodeId>,
    },
    /// Replicates the entries that follow `prev`.
    Append {
        /// The position of the entry before the first of `entries`.
        prev: LogPosition,
        /// The entries to append. This is empty in a heartbeat.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: LogIndex,
        /// The number of the latest heartbeat round started for reads.
        round: u64,
        /// The leader's local time when it created the message.
        sent_at: Ns,
    },
    /// The response to [`Body::Append`].
    AppendReply {
        /// Whether the append's term was current and the follower's log contained `prev`.
        accepted: bool,
        /// If accepted, the index up to which the follower's log is durable and matches the
        /// leader's. If rejected, a hint for the `prev` index of the leader's next attempt.
        upto: LogIndex,
        /// The `round` of the append, or 0 if its term was outdated.
        round: u64,
        /// The `sent_at` time of the append, or 0 if its term was outdated.
        heard: Ns,
        /// The time after receiving the append for which the sender votes for no other candidate,
        /// in nanoseconds, or 0 for no promise.
        promise: Ns,
    },
}

impl Body {
    const fn kind(&self) -> MessageKind {
        match self {
            Self::PreVote { .. } => MessageKind::PRE_VOTE,
            Self::PreVoteReply { .. } => MessageKind::PRE_VOTE_REPLY,
            Self::RequestVote { .. } => MessageKind::REQUEST_VOTE,
            Self::VoteReply { .. } => MessageKind::VOTE_REPLY,
            Self::Append { entries, .. } if entries.is_empty() => MessageKind::HEARTBEAT,
            Self::Append { .. } => MessageKind::APPEND,
            Self::AppendReply { .. } => MessageKind::APPEND_REPLY,
        }
    }
}

/// Returns a summary of `message` (kind, term, indexes) for the simulator's invariant checks.
pub(super) fn label(message: &Message) -> MessageLabel {
    let mut label = MessageLabel::plain(message.body.kind(), message.term);
    match message.body {
        Body::PreVote { last, .. } => label.last = last.index,
        Body::RequestVote { last } => {
            label.last = last.index;
            label.claim = Claim::Candidacy(last);
        }
        Body::VoteReply { granted: Some(candidate) } => label.claim = Claim::Vote(candidate),
        Body::VoteReply { granted: None } => {}
        Body::PreVoteReply { granted, .. } => label.grants_pre_vote = Some(granted),
        Body::Append { ref entries, sent_at, .. } => {
            label.first = entries.first().map_or(LogIndex::ZERO, |entry| entry.position.index);
            label.last = entries.last().map_or(LogIndex::ZERO, |entry| entry.position.index);
            label.round = sent_at;
        }
        Body::AppendReply { accepted, upto, heard, promise, .. } => {
            label.last = upto;
            label.round = heard;
            label.promise = promise;
            if accepted {
                label.claim = Claim::Match(upto);
            }
        }
    }
    label
}

/// Adds the entire contents of `message` to `digest`.
pub(super) fn digest(message: &Message, digest: &mut Digest) {
    digest.word(message.term.0);
    digest.word(u64::from(message.body.kind().0));

    match &message.body {
        Body::PreVote { round, last } => {
            digest.word(*round);
            digest.word(last.term.0);
            digest.word(last.index.0);
        }
        Body::PreVoteReply { round, granted } => {
            digest.word(*round);
            digest.word(u64::from(*granted));
        }
        Body::RequestVote { last } => {
            digest.word(last.term.0);
            digest.word(last.index.0);
        }
        Body::VoteReply { granted } => digest.word(granted.map_or(0, |node| node.0)),
        Body::Append { prev, entries, commit, round, sent_at } => {
            digest.word(prev.term.0);
            digest.word(prev.index.0);
            digest.word(commit.0);
            digest.word(*round);
            digest.word(*sent_at);
            for entry in entries {
                digest.word(entry.id().hash);
            }
        }
        Body::AppendReply { accepted, upto, round, heard, promise } => {
            digest.word(u64::from(*accepted));
            digest.word(upto.0);
            digest.word(*round);
            digest.word(*heard);
            digest.word(*promise);
        }
    }
}
