//! What a follower has to say to its leader, derived anew at each settle.

use alloc::boxed::Box;

use crate::types::{LogIndex, LogPosition};

/// What the follower has to say to its leader, derived anew at each settle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct ReplyState {
    /// Newest round seen from this leader.
    pub(crate) round: u64,
    /// The position refused and the hint, if the newest append was.
    pub(crate) refused: Option<Box<(LogIndex, LogPosition)>>,
    pub(crate) told_round: u64,
    pub(crate) told_matched: LogIndex,
    /// The last thing told was a refusal: that the search has ended is news, even if the match is
    /// not above what was told before (it may be 0).
    pub(crate) told_refusal: bool,
    /// A match was found after a refusal and not yet told.
    pub(crate) found: bool,
}

impl ReplyState {
    /// Whether there is nothing to say about a refusal.
    pub(crate) const fn is_plain(&self) -> bool {
        self.refused.is_none() && !self.told_refusal && !self.found
    }

    /// Whether anything about `matched` or the round is news to the leader.
    pub(crate) fn is_news(&self, matched: LogIndex) -> bool {
        self.round > self.told_round || matched > self.told_matched
    }

    /// The leader is told that `matched` is held. Returns the round that answers.
    pub(crate) const fn report_match(&mut self, matched: LogIndex) -> u64 {
        self.told_matched = matched;
        self.told_round = self.round;
        self.round
    }

    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }

    /// Everything that decides what is told next.
    pub(crate) fn fold(&self, mut word: impl FnMut(u64)) {
        word(self.round.saturating_sub(self.told_round));
        word(self.told_matched.0);
        word(u64::from(self.told_refusal));
        word(u64::from(self.found));
        if let Some((previous, hint)) = self.refused.as_deref() {
            word(previous.0);
            word(hint.term.0);
            word(hint.index.0);
        }
    }
}
