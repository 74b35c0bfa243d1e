//! The replies that wait to be sent to a peer.
//!
//! A reply that has to wait, for example for a disk write, is stored as a small per-peer flag
//! instead of a queued message, and is built when it can be sent. A term change clears these flags.

use crate::{
    base::lazy::Empty,
    message::{AppendReply, AppendResult, PreVoteReply, VoteReply},
    types::Incarnation,
};

/// The replies that are waiting to be sent to a peer in the current term.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PendingReplies {
    /// The pending vote reply: whether the vote is granted.
    vote: Option<bool>,
    pre_vote: Option<PreVoteReply>,
    /// Whether the peer sent an append or a snapshot with an older term and needs a `StaleTerm`
    /// reply.
    stale_append: bool,
    /// Whether the peer requested a vote although it is not in the committed configuration.
    not_member: bool,
    /// The heartbeat round of the peer's append that this node must answer with `NeedSnapshot`,
    /// because it has no configuration yet.
    need_snapshot: Option<u64>,
    /// Whether the peer must be sent this node's bindings.
    disks: bool,
    /// The incarnation that last sent a request as leader or candidate, if it differs from the one
    /// on record, and otherwise 0.
    incarnation: Incarnation,
}

impl Empty for PendingReplies {
    const EMPTY: &'static Self = &Self {
        vote: None,
        pre_vote: None,
        stale_append: false,
        not_member: false,
        need_snapshot: None,
        disks: false,
        incarnation: Incarnation::NONE,
    };
}

impl PendingReplies {
    /// Returns whether any reply is waiting to be sent.
    #[inline]
    pub(crate) const fn any(&self) -> bool {
        // Destructure exhaustively, so that a new field cannot be overlooked here.
        let Self { vote, pre_vote, stale_append, not_member, need_snapshot, disks, incarnation: _ } =
            self;
        vote.is_some()
            || pre_vote.is_some()
            || *stale_append
            || *not_member
            || need_snapshot.is_some()
            || *disks
    }

    /// Returns the incarnation to which replies go, or 0 if that is the one on record.
    #[inline]
    pub(crate) const fn requester(&self) -> Incarnation {
        self.incarnation
    }

    /// Addresses the replies to `incarnation`, or with 0 to the incarnation on record.
    pub(crate) const fn redirect_to(&mut self, incarnation: Incarnation) {
        self.incarnation = incarnation;
    }

    /// Queues a vote reply. A grant that is already waiting to be sent is kept.
    pub(crate) fn queue_vote(&mut self, granted: bool) {
        self.vote = Some(granted || self.vote == Some(true));
    }

    /// Removes the vote reply, but holds back a grant until the vote `is_durable`.
    pub(crate) fn take_vote(&mut self, is_durable: bool) -> Option<VoteReply> {
        let granted = self.vote.take_if(|granted| !*granted || is_durable)?;
        Some(VoteReply { granted })
    }

    /// Queues a pre-vote reply. Only the newest round gets one, because the sender would ignore a reply
    /// to an older round.
    pub(crate) fn queue_pre_vote(&mut self, reply: PreVoteReply) {
        if self.pre_vote.is_none_or(|pending| pending.round <= reply.round) {
            self.pre_vote = Some(reply);
        }
    }

    /// Queues the `notice` that this node has another disk than the leader's `incarnation` expects.
    pub(crate) const fn queue_incarnation_notice(
        &mut self,
        notice: PreVoteReply,
        incarnation: Incarnation,
    ) {
        self.pre_vote = Some(notice);
        self.incarnation = incarnation;
    }

    pub(crate) const fn take_pre_vote(&mut self) -> Option<PreVoteReply> {
        self.pre_vote.take()
    }

    pub(crate) const fn queue_not_member(&mut self) {
        self.not_member = true;
    }

    /// Returns whether a `NotMember` was queued, and removes it.
    pub(crate) const fn take_not_member(&mut self) -> bool {
        core::mem::replace(&mut self.not_member, false)
    }

    pub(crate) const fn queue_disks(&mut self) {
        self.disks = true;
    }

    /// Returns whether a `Disks` was queued, and removes it.
    pub(crate) const fn take_disks(&mut self) -> bool {
        core::mem::replace(&mut self.disks, false)
    }

    /// Queues a `StaleTerm` reply to an append or a snapshot with an older term.
    pub(crate) const fn queue_stale_term(&mut self) {
        self.stale_append = true;
    }

    /// Queues a `NeedSnapshot` reply to the append of `round`.
    pub(crate) const fn queue_need_snapshot(&mut self, round: u64) {
        self.need_snapshot = Some(round);
    }

    /// Removes the next append reply: first a `StaleTerm`, and then a `NeedSnapshot`.
    pub(crate) fn take_append_reply(&mut self) -> Option<AppendReply> {
        if core::mem::take(&mut self.stale_append) {
            return Some(AppendReply { result: AppendResult::StaleTerm, ..AppendReply::default() });
        }

        let round = self.need_snapshot.take()?;
        Some(AppendReply { round, result: AppendResult::NeedSnapshot, ..AppendReply::default() })
    }
}
