//! The state from which a follower builds its next append reply.

use alloc::boxed::Box;

use crate::types::{LogIndex, LogPosition};

/// A follower's record of the appends received and the replies sent, from which it derives the next
/// append reply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplyState {
    /// The latest heartbeat round received from this leader.
    pub(crate) round: u64,
    /// The rejected index and the conflict hint for the leader, if the latest append was rejected,
    /// wholly or in part, and the reply has not been sent.
    pub(crate) refused: Option<Box<(LogIndex, LogPosition)>>,
    /// The round that the last reply acknowledged.
    pub(crate) told_round: u64,
    /// The match index that was last reported.
    pub(crate) told_matched: LogIndex,
    /// Whether a rejection was sent and no append has been accepted since. If so, the next match
    /// must be reported even if it is no higher than before, or is 0, so that the leader stops
    /// probing.
    pub(crate) told_refusal: bool,
    /// Whether the next reply must report the match index even if it has not advanced.
    pub(crate) found: bool,
}

impl ReplyState {
    /// Returns whether no rejection or forced match report is outstanding.
    pub(crate) const fn is_plain(&self) -> bool {
        self.refused.is_none() && !self.told_refusal && !self.found
    }

    /// Returns whether the round or the match index `matched` has advanced since the last reply.
    pub(crate) fn has_progress(&self, matched: LogIndex) -> bool {
        self.round > self.told_round || matched > self.told_matched
    }

    /// Records that `matched` is being reported, and returns the round to acknowledge.
    pub(crate) const fn report_match(&mut self, matched: LogIndex) -> u64 {
        self.told_matched = matched;
        self.told_round = self.round;
        self.round
    }

    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }
}
