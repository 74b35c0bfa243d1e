//! The state from which a follower builds its next append reply.

use alloc::boxed::Box;

use crate::{
    message::AppendResult,
    types::{LogIndex, LogPosition},
};

/// A follower's record of the appends received and the replies sent, from which it derives the next
/// append reply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplyState {
    /// The latest heartbeat round received from this leader.
    round: u64,
    /// The rejected index and the conflict hint for the leader, if the latest append was rejected,
    /// wholly or in part, and the reply has not been sent.
    refused: Option<Box<(LogIndex, LogPosition)>>,
    /// The round that the last reply acknowledged.
    told_round: u64,
    /// The match index that was last reported.
    told_matched: LogIndex,
    /// Whether a rejection was sent and no append has been accepted since. If so, the next match
    /// must be reported even if it is no higher than before, or is 0, so that the leader stops
    /// probing.
    told_refusal: bool,
    /// Whether the next reply must report the match index even if it has not advanced.
    found: bool,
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

    /// Returns the latest heartbeat round received from this leader.
    #[inline(always)]
    pub(crate) const fn round(&self) -> u64 {
        self.round
    }

    /// Records a message of the newer heartbeat `round`.
    #[inline(always)]
    pub(crate) fn enter_round(&mut self, round: u64) {
        debug_assert!(round > self.round, "the acknowledged round only rises");
        self.round = round;
    }

    /// Returns whether no round of this leader has been acknowledged yet.
    pub(crate) const fn is_first(&self) -> bool {
        self.told_round == 0
    }

    /// Schedules the rejection of the entries after `previous`, with the conflict `hint`.
    pub(crate) fn refuse(&mut self, previous: LogIndex, hint: LogPosition) {
        self.refused = Some(Box::new((previous, hint)));
    }

    /// Drops an unsent rejection, because a later message from the leader supersedes it.
    #[inline(always)]
    pub(crate) fn forget_refusal(&mut self) {
        self.refused = None;
    }

    /// Records that an append passed the consistency check, which must be reported after a rejection.
    pub(crate) fn on_accepted(&mut self) {
        self.found |= core::mem::take(&mut self.told_refusal);
    }

    /// Forces the next reply to report the match index, even if it has not advanced.
    pub(crate) fn force_match(&mut self) {
        self.found = true;
        self.told_refusal = false;
        self.refused = None;
    }

    /// Returns whether the match index `matched` is above the one that was last reported.
    pub(crate) fn is_unreported(&self, matched: LogIndex) -> bool {
        matched > self.told_matched
    }

    /// Returns the result for the next reply, or `None` if there is nothing new to report. The caller
    /// must send that reply. A follower that `needs_snapshot` reports no match index.
    pub(crate) fn take_result(
        &mut self,
        matched: LogIndex,
        needs_snapshot: bool,
    ) -> Option<AppendResult> {
        let has_update = self.refused.is_some()
            || self.found
            || self.round > self.told_round
            || (self.is_unreported(matched) && !needs_snapshot);
        if !has_update {
            return None;
        }

        self.told_round = self.round;
        self.found = false;
        let refused = self.refused.take();
        if needs_snapshot {
            return Some(AppendResult::NeedSnapshot);
        }
        if let Some(refused) = refused {
            let (previous, hint) = *refused;
            self.told_refusal = true;
            return Some(AppendResult::Refused { previous, hint });
        }

        self.told_matched = matched;
        Some(AppendResult::Matched { matched })
    }

    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }
}
