//! Passes the committed entries of the Raft library under test to the state machine, and resolves
//! the proposals that wait for them.

use raft_core::{LogIndex, LogPosition};

use super::hosted::{Host, Hosted};
use crate::process::{Effect, Ending, Entry};

impl Host {
    pub(super) fn apply(&mut self, commit: LogIndex) {
        let mut batch = Vec::new();
        let mut first = None;
        while self.handed < commit {
            let Some(entry) = self.log.get(self.handed.next()).cloned() else { break };
            self.handed = entry.position.index;
            let mut ticket = None;
            let here = |(at, _): &mut (LogPosition, u64)| at.index <= entry.position.index;
            for (at, open) in self.tickets.extract_if(.., here) {
                if at == entry.position && ticket.is_none() {
                    ticket = Some(open);
                } else {
                    self.out.push_back(ended(open, Ending::Superseded));
                }
            }
            // The request ids (tickets) in a batch must be consecutive, so start a new batch at any
            // gap.
            let next = first.map(|first: u64| first + batch.len() as u64);
            if !batch.is_empty() && ticket != next {
                self.hand_out(core::mem::take(&mut batch), first);
            }
            if batch.is_empty() {
                first = ticket;
            }
            batch.push(entry);
        }
        self.hand_out(batch, first);
        let every = u64::from(self.plan.snapshots.every_entries);
        if every > 0 && self.handed.since(self.saved) >= every && self.taking.is_none() {
            self.take_snapshot();
        }
    }

    fn hand_out(&mut self, entries: Vec<Entry>, first_ticket: Option<u64>) {
        if !entries.is_empty() {
            self.out.push_back(Effect::Apply { entries, first_ticket, skipped: false });
        }
    }
}

/// Returns the effect that ends one proposal without applying it on this node.
pub(super) const fn ended(first_ticket: u64, how: Ending) -> Effect<Hosted> {
    Effect::Ended { first_ticket, count: 1, how }
}
