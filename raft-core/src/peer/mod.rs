//! One peer: what it owes us, what we owe it, and how far its log is.
//!
//! What a slow disk or a full window holds back is one small slot per peer, filled when it is
//! released and never a queue of messages; a change of term empties it.

pub(crate) mod progress;
pub(crate) mod silence;
pub(crate) mod supply;

use alloc::boxed::Box;

use crate::{
    base::{
        cached::Cached,
        lazy::{Empty, Lazy},
    },
    membership::seat::Seat,
    message::{Envelope, Message, PreVoteReply},
    peer::{
        progress::{Progress, ProgressState},
        silence::Silence,
    },
    types::{Incarnation, Instant, LogIndex, NodeId},
};

/// Answers owed to a peer in the current term.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct PendingReplies {
    /// The vote, granted or not.
    pub(crate) vote: Option<bool>,
    pub(crate) pre_vote: Option<PreVoteReply>,
    /// An append of an older term came from it.
    pub(crate) stale_append: bool,
    /// It asked for a vote and is no member of the committed configuration.
    pub(crate) not_member: bool,
    /// It sent an append of this round, and nothing but a snapshot helps here.
    pub(crate) need_snapshot: Option<u64>,
    /// The incarnation of its disk that last spoke to us as a leader or candidate, if it is another
    /// than the one that counts here.
    #[cfg_attr(feature = "serde", serde(rename = "life"))]
    pub(crate) incarnation: Incarnation,
}

impl Empty for PendingReplies {
    const EMPTY: &'static Self = &Self {
        vote: None,
        pre_vote: None,
        stale_append: false,
        not_member: false,
        need_snapshot: None,
        incarnation: Incarnation(0),
    };
}

/// What a voter promised to this leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Promise {
    /// For how long.
    pub(crate) ns: u64,
    /// From when.
    pub(crate) at: Option<Instant>,
}

impl Lazy<Promise> {
    /// It is no longer known from when it counts.
    pub(crate) fn forget(&mut self) {
        if let Some(promise) = self.made() {
            promise.at = None;
        }
    }
}

impl Empty for Promise {
    const EMPTY: &'static Self = &Self { ns: 0, at: None };
}

/// A time that may not have come yet, in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(from = "Option<Instant>", into = "Option<Instant>"))]
pub(crate) struct Moment(Instant);

impl Moment {
    /// No clock gets there.
    pub(crate) const NEVER: Self = Self(Instant(u64::MAX));

    pub(crate) const fn at(now: Instant) -> Self {
        Self(now)
    }

    pub(crate) fn get(self) -> Option<Instant> {
        (self != Self::NEVER).then_some(self.0)
    }
}

#[cfg(feature = "serde")]
impl From<Option<Instant>> for Moment {
    fn from(at: Option<Instant>) -> Self {
        at.map_or(Self::NEVER, Self::at)
    }
}

#[cfg(feature = "serde")]
impl From<Moment> for Option<Instant> {
    fn from(moment: Moment) -> Self {
        moment.get()
    }
}

/// Another server: a member, or an unknown sender that spoke to us.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
// In memory as it stands here, as `Node` is.
#[repr(C)]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    /// The incarnation of its disk, learnt from its first message.
    pub(crate) incarnation: Incarnation,
    /// What it is in the configuration in force; nothing for an unknown sender.
    pub(crate) seat: Seat,
    /// What it is sent of an entry.
    #[cfg_attr(feature = "serde", serde(rename = "diet"))]
    pub(crate) content: Content,
    /// Our request for its vote or pre-vote is to be sent.
    pub(crate) request_due: bool,
    /// Its answer to that.
    pub(crate) granted: Option<bool>,
    /// It has no vote, and the configuration states no incarnation of its disk: whichever answers
    /// is believed, and the newest counts.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) unstated: bool,
    /// It refused to lead in this leadership.
    #[cfg_attr(feature = "serde", serde(default, rename = "unwilling"))]
    pub(crate) declined_transfer: bool,
    /// While leading: at some heartbeat the peer had acknowledged everything that was committed, so it
    /// can vote. It is not serialized, because the stored form of a node cannot gain a field.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) caught_up: Cached<bool>,
    /// While leading.
    pub(crate) progress: Progress,
    /// While leading: whether it answers at all.
    #[cfg_attr(feature = "serde", serde(rename = "quiet"))]
    pub(crate) silence: Silence,
    /// Highest index its machine has applied, as it last said.
    pub(crate) applied: LogIndex,
    /// When its last answer of this leadership came.
    pub(crate) heard_at: Moment,
    /// The box of its newest answer, in which the next append will travel.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) spare: Cached<Option<Box<Envelope>>>,
    /// While leading: the configuration that made it a data member in this leadership. Below that
    /// it may not know yet what its copies are to stand for, so they do not count.
    pub(crate) counts_from: LogIndex,
    #[cfg_attr(feature = "serde", serde(rename = "owed"))]
    pub(crate) replies: Lazy<PendingReplies>,
    /// The promise it last stated, and when the newest round it answered began.
    pub(crate) promise: Lazy<Promise>,
    /// It left in this leadership and is still sent to.
    pub(crate) departing: Lazy<Option<Departure>>,
}

impl Peer {
    /// Whether it is sent entries: it does not wait for a snapshot.
    pub(crate) fn receives_entries(&self) -> bool {
        self.is_replicated_to() && self.progress.state != ProgressState::Snapshot
    }

    /// Whether nothing follows from an entry for it: it waits for a snapshot, or is silent and not due
    /// to be tried, where what it needs is above `floor`.
    #[cold]
    pub(crate) fn needs_no_append(&self, floor: LogIndex) -> bool {
        let silent = self.silence.is_silent() && !self.silence.due;
        self.progress.state == ProgressState::Snapshot || silent && self.progress.next > floor
    }

    pub(crate) fn new(id: NodeId, seat: Seat) -> Self {
        Self {
            id,
            seat,
            incarnation: Incarnation(0),
            replies: Lazy::default(),
            request_due: false,
            granted: None,
            progress: Progress::default(),
            promise: Lazy::default(),
            applied: LogIndex::ZERO,
            caught_up: Cached(false),
            heard_at: Moment::NEVER,
            content: Content::Full,
            counts_from: LogIndex::ZERO,
            unstated: false,
            declined_transfer: false,
            departing: Lazy::default(),
            silence: Silence::default(),
            spare: Cached::default(),
        }
    }

    /// It answered. Returns whether it had been silent: then every pause that its silence made
    /// longer ends here.
    pub(crate) fn answered(&mut self, now: Instant, retry_ns: u64) -> bool {
        let was_silent = self.silence.is_silent();
        self.silence.answered(now);
        if was_silent && let Some(supply) = self.progress.supply.made() {
            supply.on_return(now, retry_ns);
        }
        was_silent
    }

    /// Records the applied index from a reply to `round`, before that round counts as acknowledged.
    /// The index falls when the peer restarts and replays its log. Replies can be reordered, so only
    /// a reply to a new round may lower the index, and a reply to an old round is ignored.
    #[inline(always)]
    pub(crate) fn report_applied(&mut self, applied: LogIndex, round: u64) {
        if round > self.progress.acked_round && applied < self.applied {
            self.lower_applied(applied);
        } else if round >= self.progress.acked_round {
            self.applied = self.applied.max(applied);
        }
    }

    /// Lowers the applied index and remembers how high it was.
    #[cold]
    fn lower_applied(&mut self, applied: LogIndex) {
        self.progress.supply.applied_earlier = Cached(self.most_applied());
        self.applied = applied;
    }

    /// Resets what is known about the peer when this node becomes leader at `now`, with a log that
    /// ends at `last`.
    pub(crate) fn begin_leadership(&mut self, last: LogIndex, now: Instant) {
        self.applied = self.most_applied();
        self.progress = Progress::start(last);
        if self.applied > LogIndex::ZERO {
            self.lower_applied(LogIndex::ZERO);
        }
        self.caught_up = Cached(false);
        self.declined_transfer = false;
        self.request_due = false;
        self.promise.forget();
        self.heard_at = Moment::NEVER;
        self.silence = Silence::start(now);
    }

    /// Forgets all applied indexes, because the peer reported them as a witness.
    pub(crate) fn forget_applied(&mut self) {
        self.applied = LogIndex::ZERO;
        if let Some(supply) = self.progress.supply.made() {
            supply.applied_earlier = Cached::default();
        }
    }

    /// The highest index that the peer has ever reported as applied. A restart does not undo that
    /// the peer ran those entries and knew them to be committed.
    pub(crate) fn most_applied(&self) -> LogIndex {
        self.applied.max(self.progress.supply.applied_earlier.0)
    }

    /// The disk that answers in its place while it is silent.
    pub(crate) fn replaced_by(&self) -> Option<Incarnation> {
        let other = self.progress.supply.replaced_by;
        (self.silence.is_silent() && other != Incarnation(0)).then_some(other)
    }

    /// Whether a leader sends to it.
    pub(crate) fn is_replicated_to(&self) -> bool {
        self.seat.is_member() || self.departing.is_some()
    }

    /// Its match, as far as it counts.
    pub(crate) fn counted_match(&self) -> LogIndex {
        let matched = self.progress.matched;
        if matched >= self.counts_from { matched } else { LogIndex::ZERO }
    }

    /// Whether it acknowledged as a witness and had no word for how far it is, as in level 0. Asked
    /// for data it will say what an emptied disk says, so nothing can be told from that.
    pub(crate) fn is_level_0_witness(&self) -> bool {
        let acknowledged = self.progress.matched > LogIndex::ZERO;
        acknowledged && self.most_applied() == LogIndex::ZERO && self.content != Content::Full
    }

    /// Another incarnation, or another membership, under the same id: nothing learnt of the old one
    /// holds, but that a disk which acknowledged something is not empty.
    pub(crate) fn reset_for_incarnation(&mut self, pinned: Incarnation, progress: Progress) {
        let (held, left_in) = if self.is_level_0_witness() {
            (Incarnation(0), 0)
        } else if self.counted_match() > LogIndex::ZERO {
            (self.incarnation, self.progress.acked_round)
        } else {
            (self.progress.supply.held, self.progress.supply.left_in)
        };
        *self = Self { incarnation: pinned, progress, ..Self::new(self.id, self.seat) };
        if held != Incarnation(0) && (pinned == Incarnation(0) || pinned == held) {
            let supply = &mut *self.progress.supply;
            (supply.held, supply.left_in) = (held, left_in);
        }
    }

    /// Whether `incarnation` is of a newer disk than the one heard so far, of a member whose
    /// incarnation nobody stated: there the newest counts.
    pub(crate) fn is_newer_disk(&self, incarnation: Incarnation) -> bool {
        self.unstated && self.incarnation != Incarnation(0) && self.incarnation < incarnation
    }

    /// The incarnation of its disk that is spoken to; 0 for whichever it is.
    pub(crate) const fn addressed_incarnation(&self) -> Incarnation {
        if self.unstated { Incarnation(0) } else { self.incarnation }
    }

    /// Where `message` goes: an answer to the incarnation that asked, anything else to the one that
    /// counts.
    pub(crate) fn address(&self, message: &Message) -> (NodeId, Incarnation) {
        let asked = self.replies.incarnation;
        let answers = asked != Incarnation(0) && message.is_answer();
        (self.id, if answers { asked } else { self.addressed_incarnation() })
    }

    /// Whether a settle may have anything to send it that is neither entries nor a snapshot: a
    /// request for its vote, or what [`PendingReplies`] holds.
    pub(crate) fn has_pending_messages(&self) -> bool {
        // Field by field, so that one more cannot be forgotten here.
        let PendingReplies {
            vote,
            pre_vote,
            stale_append,
            not_member,
            need_snapshot,
            incarnation: _,
        } = &*self.replies;
        self.request_due
            || vote.is_some()
            || pre_vote.is_some()
            || *stale_append
            || *not_member
            || need_snapshot.is_some()
    }
}

/// A peer that left and is still sent to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Departure {
    /// The configuration without it.
    pub(crate) index: LogIndex,
    /// The round that was newest when that became committed: an answer to any later one answers a
    /// message that said so.
    pub(crate) decided_round: u64,
    /// When to give up.
    pub(crate) until: Instant,
}

/// What a peer is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) enum Content {
    /// Entries as they are.
    #[default]
    Full,
    /// Stubs.
    Stubs,
    /// No entries yet: whether it is to be a witness is not decided.
    Nothing,
    /// Entries as they are, and no further than stubs: it is to be a witness, and may know already
    /// that it is decided.
    #[cfg_attr(feature = "serde", serde(rename = "Copied"))]
    FullUptoStubs,
}
