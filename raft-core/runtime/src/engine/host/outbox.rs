//! The actions and responses that a host has produced, and the count of its unfinished work.

use std::{
    collections::{BTreeSet, VecDeque},
    mem,
};

use raft_core::Instant;

use crate::engine::{Action, Defence, Level, Work};

const RARE_WARNING_INTERVAL_NS: u64 = 1_000_000_000;

#[derive(Default)]
pub(super) struct Outbox {
    actions: VecDeque<Action>,
    work_in_flight: usize,
    next_rare_warning: Instant,
    defences: BTreeSet<Defence>,
    /// The encoded responses to the requests of this process that have not used a loopback.
    local_responses: Vec<Vec<u8>>,
}

impl Outbox {
    pub(super) fn log(&mut self, level: Level, line: String) {
        self.actions.push_back(Action::Log(level, line));
    }

    /// Logs a warning that thousands of groups may give together. Only one per second keeps its level.
    pub(super) fn warn_rarely(&mut self, now: Instant, line: String) {
        if now < self.next_rare_warning {
            self.log(Level::Debug, line);
            return;
        }

        self.next_rare_warning = now.plus(RARE_WARNING_INTERVAL_NS);
        self.log(Level::Warn, line);
    }

    pub(super) fn note(&mut self, defence: Defence) {
        self.defences.insert(defence);
    }

    pub(super) fn take_defence(&mut self) -> Option<Defence> {
        self.defences.pop_first()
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
