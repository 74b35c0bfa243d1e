//! Checks what the handle of a server reports about its leadership.

use std::collections::VecDeque;

use raft_core::{LogIndex, LogPosition, NodeId, Term, rsm::Applying};

use super::{CallId, Ledger, operation};
use crate::oracle::{About, Defect, Details};

/// The number of commands that a follower keeps, to report them when it becomes the leader.
const KEPT_MAX: usize = 1_024;

/// The commands that `Handle::applied` still has to report in one process.
pub(super) struct Unreported {
    /// The end of the log when the process started.
    log_end: LogPosition,
    indexes: VecDeque<LogIndex>,
}

impl Unreported {
    pub(super) fn on_command(&mut self, at: &Applying) {
        if at.entry > self.log_end.index || at.term > self.log_end.term {
            self.indexes.push_back(at.index);
        }
    }

    /// Removes the command at `index`, and returns the problem if that is not the next one.
    fn on_reported(&mut self, index: LogIndex) -> Option<Details> {
        while self.indexes.len() > KEPT_MAX && self.indexes.front() != Some(&index) {
            self.indexes.pop_front();
        }

        match self.indexes.pop_front() {
            Some(next) if next == index => None,
            Some(next) if next < index => {
                Some(format!("`applied` omitted index {next}").about(&[&next]))
            }
            _ => {
                Some(format!("`applied` reported index {index}, which is not new").about(&[&index]))
            }
        }
    }
}

impl Ledger {
    /// Records that `node` starts with a log that ends at `log_end`, and subscribes to its commands.
    pub(in crate::runtime) fn on_subscription(&mut self, node: NodeId, log_end: LogPosition) {
        self.unreported.insert(node, Unreported { log_end, indexes: VecDeque::new() });
    }

    /// Records that `node` has stopped, and with it the reports of its commands.
    pub(in crate::runtime) fn forget_subscription(&mut self, node: NodeId) {
        self.unreported.remove(&node);
    }

    /// Returns a command that `node` has applied and has not reported.
    pub(in crate::runtime) fn unreported_by(&self, node: NodeId) -> Option<LogIndex> {
        self.unreported.get(&node)?.indexes.back().copied()
    }

    /// Checks the report of a handle that `node` leads in `term`.
    pub(in crate::runtime) fn on_leadership(&mut self, node: NodeId, term: Term) {
        let other = self.leaders.insert(term, node);
        let problem = other.map(|other| {
            format!("{other} and {node} both led in term {term}").about(&[&other, &node, &term])
        });
        self.check(Defect::FalseStatus, Some(node), problem);
    }

    /// Checks a command that `Handle::applied` has reported on `node`.
    pub(in crate::runtime) fn on_reported(
        &mut self,
        node: NodeId,
        call: CallId,
        index: LogIndex,
        reply: &[u8],
    ) {
        let step = self.calls.get(call).and_then(|call| self.steps.get(call.step?));
        let was_applied =
            step.is_some_and(|step| step.context.index == index && step.reply == reply);
        let problem = (!was_applied).then(|| {
            let reply = (self.printers.reply)(reply);
            format!("operation {call} was not applied at index {index} with the reply {reply}")
                .about(&[&operation(call), &index])
        });

        let problem = problem.or_else(|| self.unreported.get_mut(&node)?.on_reported(index));
        self.check(Defect::FalseStatus, Some(node), problem);
    }
}
