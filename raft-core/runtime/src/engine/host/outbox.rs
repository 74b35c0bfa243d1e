//! The actions and responses that a host has produced, and the count of its unfinished work.

use std::{collections::VecDeque, mem};

use raft_core::Instant;

use crate::engine::{Action, Decided, Decision, Level, Work, decision::Decisions};

const RARE_WARNING_INTERVAL_NS: u64 = 1_000_000_000;

#[derive(Default)]
pub(super) struct Outbox {
    actions: VecDeque<Action>,
    work_in_flight: usize,
    next_rare_warning: Instant,
    decisions: Decisions,
    /// The encoded responses to the requests of this process that have not used a loopback.
    local_responses: Vec<Vec<u8>>,
}

impl Outbox {
    pub(super) fn new(has_listener: bool) -> Self {
        Self { decisions: Decisions::new(has_listener), ..Self::default() }
    }

    /// Reports a decision of the host or of its main group.
    pub(super) fn decide(&mut self, decision: Decision) {
        self.decide_at(decision.level(), None, decision);
    }

    /// Reports a decision about the named `group`.
    pub(super) fn decide_in(&mut self, group: &str, decision: Decision) {
        self.decide_at(decision.level(), Some(group), decision);
    }

    /// Reports a decision, and logs it at `level` instead of its usual one.
    pub(super) fn decide_at(
        &mut self,
        level: Option<Level>,
        group: Option<&str>,
        decision: Decision,
    ) {
        self.decisions.add(group, &decision);
        if let Some(level) = level {
            let decided = Decided { group: group.map(Into::into), decision };
            self.actions.push_back(Action::Log(level, Box::new(decided)));
        }
    }

    /// Reports a decision, and logs it only if it `is_notable`.
    pub(super) fn decide_quietly(&mut self, decision: Decision, is_notable: bool) {
        self.decide_at(decision.level().filter(|_| is_notable), None, decision);
    }

    /// Logs a warning that thousands of groups may give together. Only one per second keeps its level.
    pub(super) fn warn_rarely(&mut self, now: Instant, decision: Decision) {
        if now < self.next_rare_warning {
            self.decide_at(Some(Level::Debug), None, decision);
            return;
        }

        self.next_rare_warning = now.plus(RARE_WARNING_INTERVAL_NS);
        self.decide(decision);
    }

    /// Returns whether anything takes the decisions that are not logged.
    pub(super) const fn has_listener(&self) -> bool {
        self.decisions.has_listener()
    }

    pub(super) fn take_decision(&mut self) -> Option<Decided> {
        self.decisions.take()
    }

    pub(super) fn run(&mut self, work: Work) {
        self.work_in_flight += 1;
        self.actions.push_back(Action::Run(work));
    }

    pub(super) const fn on_finished(&mut self) {
        assert!(self.work_in_flight > 0, "only work that has been started can finish");
        self.work_in_flight -= 1;
    }

    pub(super) const fn has_work_in_flight(&self) -> bool {
        self.work_in_flight > 0
    }

    pub(super) fn respond_locally(&mut self, frame: Vec<u8>) {
        self.local_responses.push(frame);
    }

    pub(super) fn take_local_responses(&mut self) -> Vec<Vec<u8>> {
        mem::take(&mut self.local_responses)
    }

    pub(super) fn poll(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }
}
