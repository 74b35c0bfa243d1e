//! The progress of pending membership changes.

use alloc::vec::Vec;

use crate::{
    base::{digest::digest_fields, lazy::Empty},
    error::{OperationFailure, UnknownReason},
    log::committed::CommittedLog,
    membership::{
        change::ConfigAction,
        configuration::Configuration,
        guard::{drops_data, reverts_to_witness},
        history::History,
    },
    requests::operations::OperationResult,
    types::{Instant, LogIndex, LogPosition, NodeId, OperationTicket},
};

/// The maximum number of pending changes; further ones are rejected. Several are pending only while
/// new members catch up or after leadership was lost.
const OPEN_MAX: usize = 64;

/// With this many changes pending, a repeated `AddVoter` is rejected. Together with one promotion
/// for each of the 32 possible learners, that leaves room for other changes, such as `Remove`.
const REPEATS_MAX: usize = 16;

/// The progress of a pending change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The change's final entry is at this position.
    Last(LogPosition),
    /// The change's joint configuration is at this position. The change completes with the entry
    /// that leaves it.
    Joint(LogPosition),
    /// The entry that added this node as a learner is at this position. The promotion has not been
    /// appended yet.
    Learner(NodeId, LogPosition),
}

impl Stage {
    const fn entry(self) -> LogPosition {
        match self {
            Self::Last(at) | Self::Joint(at) | Self::Learner(_, at) => at,
        }
    }
}

/// A change whose result has not been reported to the caller yet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct OpenChange {
    ticket: OperationTicket,
    stage: Stage,
    /// The time at which to report the outcome as unknown. Set when the node loses the leadership
    /// under which the change began.
    expires: Option<Instant>,
}

impl OpenChange {
    /// Returns the result of the change, or `None` if the committed `log` does not decide it yet.
    fn outcome(&self, log: &CommittedLog<'_>, history: &History) -> Option<OperationResult> {
        let entry = self.stage.entry();
        if !log.covers(entry.index) {
            return log.is_superseded(entry).then_some(Err(OperationFailure::Superseded));
        }

        match log.term_at(entry.index) {
            Some(term) if term == entry.term => {}
            Some(_) => return Some(Err(OperationFailure::Superseded)),
            // The entry was compacted while this node has led without interruption, so it must
            // have been this node's entry.
            None if self.expires.is_none() => {}
            // A snapshot replaced the entry, so the node cannot tell which entry was committed.
            None => return Some(Err(OperationFailure::Unknown(UnknownReason::LeadershipLost))),
        }

        let next = history.first_above(entry.index).filter(|next| log.covers(*next));
        match (self.stage, next) {
            (Stage::Last(_), Some(next)) if is_reverted_by(history, entry.index, next) => {
                Some(Err(OperationFailure::Overruled))
            }
            (Stage::Last(_), _) => Some(Ok(entry.index)),
            (Stage::Joint(_), Some(next)) if is_completed_by(history, entry.index, next) => {
                Some(Ok(next))
            }
            (Stage::Joint(_), Some(_)) => Some(Err(OperationFailure::Overruled)),
            (Stage::Joint(_), None) | (Stage::Learner(..), _) => None,
        }
    }
}

/// Returns whether the configuration at `next` completed the joint configuration at `joint`, as
/// opposed to reverting it.
fn is_completed_by(history: &History, joint: LogIndex, next: LogIndex) -> bool {
    let entry = history.at(joint);
    // If the joint configuration has already been dropped from the history, treat it as completed.
    entry.index != joint || history.at(next).configuration.voters() == entry.configuration.voters()
}

/// Returns whether the configuration at `next` reverts the one at `index`.
fn is_reverted_by(history: &History, index: LogIndex, next: LogIndex) -> bool {
    let entry = history.at(index);
    entry.index == index
        && reverts_to_witness(&entry.configuration, &history.at(next).configuration)
}

/// The tickets and results of changes that have ended, in the order in which the changes began.
pub(crate) type EndedChanges = Vec<(OperationTicket, OperationResult)>;

/// The membership and settings changes that are in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    open: Vec<OpenChange>,
    /// The index of an uncommitted configuration that removes a copy of the data from a group with
    /// witnesses. It may commit only when enough other data voters have stored it.
    data_gate: Option<LogIndex>,
}

impl Empty for Changes {
    const EMPTY: &'static Self = &Self { open: Vec::new(), data_gate: None };
}

impl Changes {
    /// Returns whether no change is pending or held back by the data gate.
    pub(crate) const fn is_idle(&self) -> bool {
        self.open.is_empty() && self.data_gate.is_none()
    }

    /// Returns whether a caller waits for the result of a change.
    pub(crate) const fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    pub(crate) fn begin(&mut self, ticket: OperationTicket, stage: Stage) {
        assert!(!self.is_full(), "the caller checked for room (inv:bounded)");
        self.open.push(OpenChange { ticket, stage, expires: None });
    }

    /// Whether the promotion of `node` is already pending and no further request may wait for it.
    pub(crate) fn has_too_many_repeats(&self, node: NodeId) -> bool {
        let awaits =
            |change: &OpenChange| matches!(change.stage, Stage::Learner(id, _) if id == node);
        self.open.len() >= REPEATS_MAX && self.open.iter().any(awaits)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.open.len() >= OPEN_MAX
    }

    /// Returns the ticket and the learner of each change that waits for a promotion, oldest first.
    pub(crate) fn promotions(&self) -> Vec<(OperationTicket, NodeId)> {
        let promotion = |change: &OpenChange| match change.stage {
            Stage::Learner(node, _) => Some((change.ticket, node)),
            Stage::Last(_) | Stage::Joint(_) => None,
        };
        self.open.iter().filter_map(promotion).collect()
    }

    /// Records that the promotion for which the change `ticket` waited was appended at `position`.
    pub(crate) fn on_promoted(&mut self, ticket: OperationTicket, position: LogPosition) {
        let Some(change) = self.open.iter_mut().find(|change| change.ticket == ticket) else {
            return;
        };
        assert!(matches!(change.stage, Stage::Learner(..)), "a change promotes its learner once");
        change.stage = Stage::Last(position);
    }

    /// Removes the change `ticket`, whose result the caller reports.
    pub(crate) fn remove(&mut self, ticket: OperationTicket) {
        self.open.retain(|change| change.ticket != ticket);
    }

    /// Removes the changes whose outcome the committed `log` decides.
    pub(crate) fn take_decided(
        &mut self,
        log: &CommittedLog<'_>,
        history: &History,
    ) -> EndedChanges {
        self.take_where(|change| change.outcome(log, history))
    }

    /// Removes the promotions that the accepted `action` contradicts, because the later request wins.
    /// The action changed the configuration from `before` to `after`.
    pub(crate) fn take_overruled(
        &mut self,
        action: &ConfigAction,
        before: &Configuration,
        after: &Configuration,
    ) -> EndedChanges {
        self.take_where(|change| {
            let Stage::Learner(node, _) = change.stage else { return None };
            // The learner was asked for with data and is now a witness, or the reverse.
            let has_other_kind = before.is_member(node)
                && !before.is_voter(node)
                && before.is_witness(node) != after.is_witness(node);
            let is_overruled = action.denies_vote_to(node) || has_other_kind;
            is_overruled.then_some(Err(OperationFailure::Overruled))
        })
    }

    /// Returns the earliest time at which a change from a lost leadership expires.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.open.iter().filter_map(|change| change.expires).min()
    }

    /// Removes the changes that have expired at `now`.
    pub(crate) fn take_expired(&mut self, now: Instant) -> EndedChanges {
        self.take_where(|change| match change.expires {
            Some(at) if now >= at => {
                Some(Err(OperationFailure::Unknown(UnknownReason::LeadershipLost)))
            }
            _ => None,
        })
    }

    /// Removes the pending promotions after a loss of leadership, because no other leader knows
    /// about them. A change whose entry is in the log may still be committed by another leader, so it
    /// stays pending until then or until `expires`.
    pub(crate) fn lose_leadership(&mut self, expires: Instant) -> EndedChanges {
        self.take_where(|change| {
            if matches!(change.stage, Stage::Learner(..)) {
                return Some(Err(OperationFailure::Unknown(UnknownReason::LeadershipLost)));
            }
            change.expires.get_or_insert(expires);
            None
        })
    }

    /// Removes all changes, with an unknown outcome.
    pub(crate) fn take_all(&mut self, reason: UnknownReason) -> EndedChanges {
        self.take_where(|_| Some(Err(OperationFailure::Unknown(reason))))
    }

    /// Removes each change for which `decide` returns a result.
    fn take_where(
        &mut self,
        mut decide: impl FnMut(&mut OpenChange) -> Option<OperationResult>,
    ) -> EndedChanges {
        let mut ended = Vec::new();
        self.open.retain_mut(|change| {
            let Some(result) = decide(change) else { return true };
            ended.push((change.ticket, result));
            false
        });
        ended
    }

    /// Returns the index of the uncommitted configuration that removes a copy of the data, if there
    /// is one. This includes a change that has been reverted by an entry that is also uncommitted.
    #[inline(always)]
    pub(crate) const fn data_gate(&self) -> Option<LogIndex> {
        self.data_gate
    }

    /// Recomputes the data gate after the active configuration has changed.
    pub(crate) fn update_data_gate(&mut self, history: &History, commit: LogIndex) {
        self.data_gate = None;
        let newest = history.newest();
        if newest.index <= commit {
            return;
        }

        let before = history.at(newest.index.prev());
        if drops_data(&before.configuration, &newest.configuration) {
            self.data_gate = Some(newest.index);
        } else if before.index > commit
            && reverts_to_witness(&before.configuration, &newest.configuration)
        {
            self.data_gate = Some(before.index);
        }
    }

    /// Removes the data gate if the commit of the configuration at `index` has passed it.
    pub(crate) fn on_configuration_committed(&mut self, index: LogIndex) {
        self.data_gate.take_if(|gate| *gate <= index);
    }
}

digest_fields!(Changes { open, data_gate });
digest_fields!(OpenChange { ticket: whole, stage: whole, expires });
