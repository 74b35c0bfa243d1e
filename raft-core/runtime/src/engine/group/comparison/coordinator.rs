//! When a leader compares the replicas, and how operators get the result.
//!
//! An operator can request a comparison, and a configured interval starts periodic ones. Their
//! results are kept for operators. The [`Schedule`] also starts automatic comparisons, which give way
//! to an operator's request and may end without a result.
//!
//! A comparison that would stop a replica from serving is repeated first, with the check of `verification`.

use std::time::Duration;

use raft_core::{Instant, LogIndex, Node, NodeId, Role, rsm::ComparisonId};

use super::{
    Context,
    alarm::Alarm,
    round::{Finished, Round},
    schedule::{Previous, Schedule},
};
use crate::{
    engine::network::comparison::{Outcome, Reload},
    request::command::CommandReply,
    util::nanos,
};

#[derive(Default)]
pub(super) struct Coordinator {
    pub(super) interval: Option<Duration>,
    /// On a leader with an interval, the time before which no periodic comparison starts.
    due_at: Option<Instant>,
    /// On a leader, the last entry that may have changed the state.
    last_active: LogIndex,
    pub(super) schedule: Schedule,
    /// The number of comparisons that this replica has started.
    started: u64,
    /// Whether an operator waits for a comparison that has not started.
    is_requested: bool,
    /// Whether an automatic comparison has fallen due on the only member, which records the digest of
    /// its state instead.
    is_record_due: bool,
    round: Option<Box<Round>>,
    /// The latest result that an operator may wait for.
    latest: Option<Box<Finished>>,
}

impl Coordinator {
    pub(super) const fn is_busy(&self) -> bool {
        self.is_requested || self.round.is_some()
    }

    /// Returns whether the only member should record its state now, and clears that request.
    pub(super) fn take_record_due(&mut self) -> bool {
        std::mem::take(&mut self.is_record_due)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if let Some(round) = &self.round {
            return Some(round.deadline());
        }
        // Without new entries, another comparison would only grow the log and wake the group.
        let due_at = self.due_at?;
        let result_index =
            self.latest.as_ref().map_or(LogIndex::ZERO, |latest| latest.comparison.index);
        (self.last_active > result_index).then_some(due_at)
    }

    /// Handles an operator's request for a new comparison, or for the result of `awaited`.
    pub(super) fn on_command(
        &mut self,
        node: &Node,
        awaited: Option<ComparisonId>,
    ) -> CommandReply {
        // A leader that has found itself diverged no longer leads, but still has the result.
        if let Some((awaited, latest)) = awaited.zip(self.latest.as_ref())
            && latest.id.term == awaited.term
            && latest.id.number >= awaited.number
        {
            return CommandReply::Compared(latest.comparison.clone());
        }
        if node.role() != Role::Leader {
            return CommandReply::Comparing(None);
        }

        // An automatic comparison may end without a result.
        if self.round.as_ref().is_some_and(|round| round.is_automatic) {
            self.round = None;
        }

        // The entry of a running comparison may precede writes that the operator has seen.
        if let Some(round) = &self.round
            && (awaited.is_some_and(|id| id.term == round.id.term && id <= round.id)
                || !round.has_proposed())
        {
            return CommandReply::Comparing(Some(round.id));
        }

        self.is_requested = true;
        let next = ComparisonId { term: node.term(), number: self.started + 1 };
        CommandReply::Comparing(Some(next))
    }

    pub(super) fn on_response(
        &mut self,
        now: Instant,
        from: NodeId,
        id: ComparisonId,
        outcome: Option<Outcome>,
    ) {
        if let Some(round) = self.round.as_mut().filter(|round| round.id == id) {
            round.on_response(now, from, outcome);
        }
    }

    /// Starts or continues a comparison, and returns its result when it ends. `state_bytes` is the size
    /// that the latest digest has measured.
    pub(super) fn advance(
        &mut self,
        alarm: &Alarm,
        state_bytes: u64,
        context: &mut Context<'_>,
    ) -> Option<Finished> {
        let now = context.now;
        let node = context.node();
        if node.role() != Role::Leader {
            self.due_at = None;
            self.is_requested = false;
            self.round = None;
            return None;
        }

        if self.round.as_ref().is_some_and(|round| round.id.term != node.term()) {
            self.round = None;
        }
        self.last_active = context.protocol.last_active();
        if self.due_at.is_none() {
            self.due_at = self.interval.map(|interval| now.plus(first_delay_ns(interval, node)));
        }

        if self.round.is_none() {
            let previous =
                Previous { index: alarm.compared_index(), state_bytes, is_split: alarm.is_split() };
            self.start_if_due(context, previous);
        }

        let round = self.round.as_mut()?;
        let finished = round.advance(context)?;
        let is_unchecked = finished.reload == Reload::NotChecked && !round.checks_reload;
        if is_unchecked && alarm.would_blame(&finished) {
            self.start_round(now, context.node(), finished.is_automatic).checks_reload = true;
            return None;
        }
        self.finish_round(now, finished)
    }

    fn start_if_due(&mut self, context: &Context<'_>, previous: Previous) {
        let now = context.now;
        let node = context.node();
        let is_periodic = self.deadline().is_some_and(|at| at <= now);
        let is_automatic = !self.is_requested && !is_periodic;
        if is_automatic {
            if !self.schedule.take_due(now, node, context.protocol.is_on_disk(), previous) {
                return;
            }
            if node.peers().next().is_none() && !previous.is_split {
                self.is_record_due = true;
                return;
            }
        }

        self.is_requested = false;
        self.start_round(now, node, is_automatic);
    }

    fn start_round(&mut self, now: Instant, node: &Node, is_automatic: bool) -> &mut Round {
        self.started += 1;
        let id = ComparisonId { term: node.term(), number: self.started };
        self.round.insert(Box::new(Round::new(id, now, node, is_automatic)))
    }

    /// Ends the round. Returns `finished`, unless an automatic round has ended before its proposal.
    fn finish_round(&mut self, now: Instant, finished: Finished) -> Option<Finished> {
        let round = self.round.take()?;
        if round.is_automatic && !round.has_proposed() {
            self.schedule.retry();
            return None;
        }

        if !round.is_automatic {
            self.due_at = self.interval.map(|interval| now.plus(nanos(interval)));
            self.latest = Some(Box::new(finished.clone()));
        }
        Some(finished)
    }
}

/// Returns a time in the second half of `interval` that depends on the group, so that the groups of
/// a host that has just started do not all compare at the same time.
fn first_delay_ns(interval: Duration, node: &Node) -> u64 {
    let interval_ns = nanos(interval);
    interval_ns - node.origin().group.0 % (interval_ns / 2 + 1)
}
