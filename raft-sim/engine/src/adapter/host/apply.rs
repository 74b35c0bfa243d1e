//! Passes the committed entries of the Raft library under test to the state machine, and resolves
//! the proposals that wait for them.

use raft_core::{LogIndex, LogPosition};

use super::hosted::{Host, Hosted, PendingProposal};
use crate::process::{Effect, Ending, Entry};

impl Host {
    pub(super) fn apply(&mut self, commit: LogIndex) {
        let mut batch = Vec::new();
        let mut first_ticket = None;
        while self.last_emitted < commit {
            let Some(entry) = self.log.get(self.last_emitted.next()).cloned() else { break };
            self.last_emitted = entry.position.index;
            let ticket = self.resolve_proposals(entry.position);

            // The request ids (tickets) in a batch must be consecutive, so start a new batch at any
            // gap.
            let next = first_ticket.map(|first: u64| first + batch.len() as u64);
            if !batch.is_empty() && ticket != next {
                self.emit_apply(core::mem::take(&mut batch), first_ticket);
            }
            if batch.is_empty() {
                first_ticket = ticket;
            }
            batch.push(entry);
        }
        self.emit_apply(batch, first_ticket);
        self.take_snapshot_if_due();
    }

    fn take_snapshot_if_due(&mut self) {
        let every = u64::from(self.plan.snapshots.every_entries);
        if every > 0
            && self.last_emitted.since(self.snapshot_index) >= every
            && self.pending_snapshot.is_none()
        {
            self.take_snapshot();
        }
    }

    /// Removes the proposals up to the `committed` entry. Returns the request id of the one that
    /// created the entry, and ends the others as superseded.
    fn resolve_proposals(&mut self, committed: LogPosition) -> Option<u64> {
        let is_decided =
            |proposal: &mut PendingProposal| proposal.position.index <= committed.index;

        let mut creator = None;
        for PendingProposal { position, ticket } in self.proposals.extract_if(.., is_decided) {
            if position == committed && creator.is_none() {
                creator = Some(ticket);
            } else {
                self.effects.push_back(ended(ticket, Ending::Superseded));
            }
        }
        creator
    }

    fn emit_apply(&mut self, entries: Vec<Entry>, first_ticket: Option<u64>) {
        if !entries.is_empty() {
            self.effects.push_back(Effect::Apply { entries, first_ticket, skipped: false });
        }
    }
}

/// Returns the effect that ends one proposal without applying it on this node.
pub(super) const fn ended(first_ticket: u64, how: Ending) -> Effect<Hosted> {
    Effect::Ended { first_ticket, count: 1, how }
}
