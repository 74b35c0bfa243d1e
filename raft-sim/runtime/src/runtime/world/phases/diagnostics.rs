//! Explains why a phase has missed its deadline.

use core::fmt::Write;

use crate::{
    oracle::{Phase, goals::Overdue},
    runtime::{
        Application,
        ledger::operation,
        world::{World, process::Host, tasks::Duty},
    },
};

impl<A: Application> World<'_, A> {
    /// Returns the missed goals of `phase` that are reported as defects of their own, rather than
    /// as a general failure to finish the phase.
    ///
    /// While a minority is isolated, the only goal is that the majority makes progress. Otherwise
    /// goals are listed only if the members have converged, because a lagging member would explain
    /// the rest. For example, a watch on such a member is expected to be stale.
    pub(super) fn overdue_goals(&self, phase: Phase) -> Vec<Overdue> {
        let mut goals = Vec::new();
        if !self.partitions.isolated().is_empty() {
            goals.push(Overdue::Majority(self.describe()));
        } else if phase == Phase::FinalReads && self.cluster().has_converged() {
            let is_watching = |host: &usize| {
                self.caller(*host).is_some_and(|caller| caller.tasks.has(Duty::Watch))
            };
            let watcher = (0..self.hosts.len()).find(is_watching);
            if let Some(index) = self.unreported_command() {
                goals.push(Overdue::AppliedCommand(index));
            }
            if let Some(goal) = watcher.and_then(|host| self.overdue_watches(host)) {
                goals.push(goal);
            }
        } else if phase == Phase::Quiesce && self.cluster().has_converged() {
            if !self.groups.have_passed() {
                goals.push(Overdue::Groups(self.cluster().describe_groups()));
            }
            if let Some(session) = self.ledger.lock().open_session() {
                goals.push(Overdue::Session(session));
            }
        }
        goals
    }

    fn overdue_watches(&self, host: usize) -> Option<Overdue> {
        let caller = self.caller(host)?;
        let watches = caller.watches.borrow().iter().map(|(call, _)| operation(*call)).collect();
        Some(Overdue::Watch(self.hosts[host].name.clone(), watches))
    }

    /// Describes what is still pending, and the state of each server.
    pub(super) fn describe(&self) -> String {
        let is_waiting = |host: &&Host<'_, A>| {
            host.process.as_ref().is_some_and(|process| {
                process.caller.tasks.has(Duty::Calls) || process.caller.tasks.has(Duty::Progress)
            })
        };
        let waiting: Vec<_> =
            self.hosts.iter().filter(is_waiting).map(|host| &host.name[..]).collect();

        let summary = if self.cluster().leader().is_none() {
            "there is no leader"
        } else if self.cluster().has_converged() {
            "the members agree"
        } else {
            "the members differ from the leader"
        };

        let mut text = summary.to_owned();
        if !waiting.is_empty() {
            let _infallible = write!(text, "; waiting: {}", waiting.join(", "));
        }
        for (host, server) in self.servers.iter().enumerate() {
            let _infallible = match self.hosts[host].node() {
                Some(node) => write!(text, "; {}", node.status()),
                None => write!(text, "; {} is down", server.id),
            };
        }
        if !self.groups.is_empty() {
            let _infallible = write!(text, ". {}", self.cluster().describe_groups());
        }
        text
    }
}
