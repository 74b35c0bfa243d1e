//! Checks the two conditions for a read that bypasses the log (thesis §6.4). Its index must cover all
//! that was committed when it began, and a quorum must have confirmed the leader since then.
//!
//! Labels do not show which request a reply belongs to. The check therefore assumes that each message
//! was the newest on its link, which can only favour the system.

use raft_core::{LogIndex, Role, Term};

use super::{Message, links::Links};
use crate::{
    collections::FixedMap,
    oracle::{About, Check, Defect, Op, mirrors::Mirrors},
    process::Liberties,
    units::Ns,
    workload::reads::Level,
};

#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    pending: FixedMap<u64, Start>,
    trips: Links<RoundTrip>,
}

/// The state of the cluster when a read began.
#[derive(Clone, Copy, Debug)]
struct Start {
    at: Ns,
    committed: LogIndex,
}

/// For each stage of a round trip to a peer, the send time of the newest request that has reached it.
#[derive(Clone, Copy, Debug, Default)]
struct RoundTrip {
    sent: Ns,
    received: Ns,
    answered: Ns,
    confirmed: Ns,
    /// The term of the reply that has set `confirmed`.
    term: Term,
}

impl Reads {
    pub(super) fn on_sent(&mut self, message: Message<'_>, at: Ns) {
        self.trips.get_mut(message.from, message.to).sent = at;

        let reverse = self.trips.get_mut(message.to, message.from);
        reverse.answered = reverse.received;
    }

    pub(super) fn on_delivered(&mut self, mirrors: &Mirrors, message: Message<'_>) {
        let trip = self.trips.get_mut(message.from, message.to);
        trip.received = trip.sent;

        if message.label.term == mirrors.nodes[message.to].term {
            let reverse = self.trips.get_mut(message.to, message.from);
            reverse.confirmed = reverse.answered;
            reverse.term = message.label.term;
        }
    }

    pub(super) fn on_invoked(&mut self, mirrors: &Mirrors, op: u64, at: Ns) {
        self.pending.insert(op, Start { at, committed: mirrors.committed.last() });
    }

    pub(super) fn on_ended(&mut self, op: u64) {
        self.pending.remove(&op);
    }

    /// Checks that the node at `slot` may serve the read `op` from the state at `index`.
    pub(super) fn on_ready(
        &self,
        mirrors: &Mirrors,
        slot: usize,
        op: u64,
        level: Level,
        index: LogIndex,
        liberties: Liberties,
    ) -> Check {
        if level == Level::Local {
            return Ok(());
        }
        let Some(start) = self.pending.get(&op) else { return Ok(()) };
        let node = &mirrors.nodes[slot];
        let id = node.id;

        // A leader that resumes its term may forget a commit that no client has seen. `read-freshness`
        // checks the others.
        let may_forget = liberties.resumes_term && mirrors.has_resumed(slot);
        if index < start.committed && !may_forget {
            let details = format!(
                "{id} releases read {op} at index {index}, but entry {} was committed before the \
                 read began",
                start.committed
            )
            .about(&[&id, &Op(op), &index, &start.committed]);
            return Defect::ReadIndexTooLow.at(id, details);
        }

        let may_use_lease =
            liberties.reads_by_lease || (level == Level::Lease && !liberties.no_leases);
        // A quorum of the previous configuration may have confirmed the read.
        let has_new_voters = node.configuration > start.committed;
        if node.role != Role::Leader || may_use_lease || has_new_voters {
            return Ok(());
        }

        let is_fresh = |trip: &RoundTrip| trip.term == node.term && trip.confirmed >= start.at;
        let confirmed = self.trips.self_and_peers_where(slot, is_fresh);
        if node.quorum.is_in(confirmed) {
            return Ok(());
        }

        let details = format!(
            "{id} releases read {op}, but since the read began, {} confirmed its leadership",
            mirrors.of_voters(node.quorum, confirmed)
        )
        .about(&[&id, &Op(op)]);
        Defect::LeadershipNotConfirmed.at(id, details)
    }
}
