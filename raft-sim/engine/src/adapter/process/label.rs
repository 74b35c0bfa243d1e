//! Message labels, which describe a message to the oracles.
//!
//! The simulator never parses a system's messages. Instead, the system labels each message with its
//! kind and with what it asserts about the sender's durable state, in terms that all Raft
//! implementations share. The kinds follow Figure 3.1 of the Raft thesis, and the assertions follow
//! §3.8 and §6.4.1.

use raft_core::{LogIndex, LogPosition, NodeId, Term};

use super::Ns;

/// The kind of a message. This is an open enumeration: assigned numbers never change, and unknown
/// numbers are preserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageKind(pub u8);

impl MessageKind {
    /// A Pre-Vote request (thesis §9.6).
    pub const PRE_VOTE: Self = Self(1);
    /// The response to a Pre-Vote request.
    pub const PRE_VOTE_REPLY: Self = Self(2);
    /// A request for a vote (thesis §3.4).
    pub const REQUEST_VOTE: Self = Self(3);
    /// The response to a request for a vote.
    pub const VOTE_REPLY: Self = Self(4);
    /// An append that carries entries (thesis §3.5).
    pub const APPEND: Self = Self(5);
    /// A heartbeat: an append without entries.
    pub const HEARTBEAT: Self = Self(6);
    /// The response to an append or a heartbeat.
    pub const APPEND_REPLY: Self = Self(7);
    /// A request to start an election immediately, for a leadership transfer (thesis §3.10).
    pub const TIMEOUT_NOW: Self = Self(8);
    /// The target's rejection of a leadership transfer.
    pub const TRANSFER_REFUSED: Self = Self(9);
    /// A complete snapshot in one message (thesis §5.3).
    pub const SNAPSHOT: Self = Self(10);
    /// Snapshot metadata without the snapshot data.
    pub const INSTALL_META: Self = Self(11);
    /// A request for the index that a linearizable read must wait for.
    pub const READ_INDEX: Self = Self(12);
    /// The response to a read index request.
    pub const READ_INDEX_REPLY: Self = Self(13);
    /// A notification that the receiver is not a member of the group.
    pub const NOT_MEMBER: Self = Self(14);
    /// Any message of a chunked snapshot transfer.
    pub const CHUNK: Self = Self(17);
    /// The disks to which the sender has bound the incarnations of its peers.
    pub const DISKS: Self = Self(18);
    /// The bytes that a user's driver sends, which may hold any messages.
    pub const FRAME: Self = Self(19);

    /// Returns a human-readable name, or `other` for an unknown kind.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::PRE_VOTE => "pre-vote",
            Self::PRE_VOTE_REPLY => "pre-vote-reply",
            Self::REQUEST_VOTE => "request-vote",
            Self::VOTE_REPLY => "vote-reply",
            Self::APPEND => "append",
            Self::HEARTBEAT => "heartbeat",
            Self::APPEND_REPLY => "append-reply",
            Self::TIMEOUT_NOW => "timeout-now",
            Self::TRANSFER_REFUSED => "transfer-refused",
            Self::SNAPSHOT => "snapshot",
            Self::INSTALL_META => "install-meta",
            Self::READ_INDEX => "read-index",
            Self::READ_INDEX_REPLY => "read-index-reply",
            Self::NOT_MEMBER => "not-member",
            Self::CHUNK => "chunk",
            Self::DISKS => "disks",
            Self::FRAME => "frame",
            _ => "other",
        }
    }
}

/// The assertion that a message makes about its sender's durable state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// Only that the sender's term is durable.
    Term,
    /// The sender's term, its vote for itself, and its log up to this position are durable.
    Candidacy(LogPosition),
    /// The sender's term and its vote for this node are durable.
    Vote(NodeId),
    /// The sender's log is durable and matches the leader's up to this index.
    Match(LogIndex),
}

/// A description of a message in Raft terms, which the oracles use to check votes and
/// acknowledgements.
///
/// # Examples
///
/// ```
/// use raft_sim::host::{Claim, LogIndex, MessageLabel, Term};
///
/// // A follower in term 3 acknowledges the leader's entries up to index 7.
/// let label = MessageLabel::append_reply(Term(3), Some(LogIndex(7)));
/// assert!(matches!(label.claim, Claim::Match(LogIndex(7))));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageLabel {
    /// The kind of message.
    pub kind: MessageKind,
    /// The sender's current term.
    pub term: Term,
    /// The first log index that the message refers to, or 0 for none.
    pub first: LogIndex,
    /// The last log index that the message refers to, or 0 for none.
    pub last: LogIndex,
    /// The assertion that the message makes about the sender's durable state.
    pub claim: Claim,
    /// In an append, its heartbeat round. In a response, the newest round that the sender has
    /// received. 0 for none.
    pub round: u64,
    /// In a response, the duration of the sender's vote promise, or 0 for none. The sender votes
    /// for no other candidate for this many nanoseconds of its own clock after it received the
    /// round.
    pub promise: Ns,
    /// The incarnation of the sender's disk, or 0 if the system has no incarnations.
    pub life: u64,
    /// In a vote request caused by a leadership transfer, the term of the leader that requested it.
    pub authority: Option<Term>,
    /// In a pre-vote response, whether the sender would vote. Only explanations use it.
    pub grants_pre_vote: Option<bool>,
}

impl MessageLabel {
    /// Creates a message summary that has only a kind and a term.
    #[must_use]
    pub const fn plain(kind: MessageKind, term: Term) -> Self {
        Self {
            kind,
            term,
            first: LogIndex::ZERO,
            last: LogIndex::ZERO,
            claim: Claim::Term,
            round: 0,
            promise: 0,
            life: 0,
            authority: None,
            grants_pre_vote: None,
        }
    }

    /// Creates the summary of a vote request from a candidate whose log ends at `last`.
    #[must_use]
    pub const fn request_vote(term: Term, last: LogPosition) -> Self {
        let claim = Claim::Candidacy(last);
        Self { last: last.index, claim, ..Self::plain(MessageKind::REQUEST_VOTE, term) }
    }

    /// Creates the summary of a vote response: a vote for `candidate`, or a rejection if it is
    /// `None`.
    #[must_use]
    pub const fn vote_reply(term: Term, candidate: Option<NodeId>) -> Self {
        let claim = match candidate {
            Some(candidate) => Claim::Vote(candidate),
            None => Claim::Term,
        };
        Self { claim, ..Self::plain(MessageKind::VOTE_REPLY, term) }
    }

    /// Creates the summary of an append message with the entries after `previous` up to `last`. If
    /// that range is empty, the summary describes a heartbeat.
    #[must_use]
    pub const fn append(term: Term, previous: LogIndex, last: LogIndex) -> Self {
        if last.0 <= previous.0 {
            return Self::plain(MessageKind::HEARTBEAT, term);
        }
        Self { first: previous.next(), last, ..Self::plain(MessageKind::APPEND, term) }
    }

    /// Creates the label of a whole snapshot that covers the entries up to `last`.
    #[must_use]
    pub const fn snapshot(term: Term, last: LogIndex) -> Self {
        Self { last, ..Self::plain(MessageKind::SNAPSHOT, term) }
    }

    /// Creates the label of an append response. `matched` is the index up to which the sender's log
    /// matches the leader's, or `None` if the response asserts no match.
    #[must_use]
    pub const fn append_reply(term: Term, matched: Option<LogIndex>) -> Self {
        let plain = Self::plain(MessageKind::APPEND_REPLY, term);
        match matched {
            Some(matched) => Self { last: matched, claim: Claim::Match(matched), ..plain },
            None => plain,
        }
    }
}
