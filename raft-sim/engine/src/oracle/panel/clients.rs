//! Handles the observations about client operations.
//!
//! Each observation is checked by the `read-freshness` and `nothing-lost` oracles against the
//! operation's record, and then added to that record.

use raft_core::{LogIndex, NodeId, Role};

use super::{
    super::{Check, coverage::Point},
    Oracles,
};
use crate::{
    oracle::{
        Observation, Rule,
        contacts::RoleInTerm,
        safety::{nothing_lost, read_freshness::Ready},
    },
    units::Ns,
    workload::reads::Level,
};

impl Oracles {
    /// Enables the check that a read is confirmed only by replies to messages that were sent after
    /// the read arrived.
    pub(crate) fn demand_confirmed_reads(&mut self) {
        self.read_freshness.confirmed = true;
    }

    /// Dispatches an observation about a client operation, and ignores any other.
    pub(super) fn on_op(&mut self, at: Ns, observation: &Observation<'_>) -> Check {
        match *observation {
            Observation::OpInvoked { op, read } => self.on_invoked(op, read),
            Observation::OpAccepted { op, node } => self.on_accepted(at, op, node),
            Observation::OpDeclined { op, node, why } => self.on_declined(op, node, why)?,
            Observation::LeaseRead { node, .. } => self.on_lease_read(at, node)?,
            Observation::ReadReady { op, node, level, index, least, staleness, refused } => {
                let ready = Ready { op, level, index, min_index: least, staleness, refused };
                self.on_read_ready(at, node, ready)?;
            }
            Observation::OpApplied { op, index } => self.on_op_applied(op, index)?,
            Observation::OpReturned { op, read, index } => self.on_returned(op, read, index)?,
            Observation::OpRefused { op } => self.on_refused(op)?,
            Observation::OpUnknown { op } => {
                self.read_freshness.on_dropped(op);
                self.ops.note_unknown(op);
            }
            Observation::ReadFailed { .. } => self.coverage.hit(Point::ReadFailed),
            Observation::CasFailed { .. } => self.coverage.hit(Point::CasFailed),
            _ => {}
        }
        Ok(())
    }

    fn on_invoked(&mut self, op: u64, is_read: bool) {
        self.ops.record(op).read = is_read;
        if is_read && self.is_on(Rule::ReadFreshness) {
            self.read_freshness.on_read(op);
        }
    }

    fn on_accepted(&mut self, at: Ns, op: u64, node: NodeId) {
        let record = self.ops.record(op);
        record.accepted = true;
        record.declined = false;
        if !record.read {
            return;
        }

        if self.read_freshness.confirmed {
            self.read_freshness.on_accepted(op, node, at);
        }

        let slot = self.mirrors.slot(node);
        let mirror = &self.mirrors.nodes[slot];
        self.coverage.hit_if(mirror.commit > mirror.applied, Point::ReadWaitedForApply);
    }

    fn on_declined(&mut self, op: u64, node: NodeId, why: &str) -> Check {
        self.coverage.on_declined(why);
        let record = self.ops.record(op);
        record.declined = true;
        if record.read {
            return Ok(());
        }

        let applied = record.applied;
        match applied {
            Some(index) if self.is_on(Rule::NothingLost) => {
                nothing_lost::declined_yet_applied(node, op, index)
            }
            _ => Ok(()),
        }
    }

    fn on_lease_read(&mut self, at: Ns, node: NodeId) -> Check {
        let slot = self.mirrors.slot(node);
        let mirror = &self.mirrors.nodes[slot];
        let unbound = mirror.quorum.all() & !self.lease_bound.bound_to(slot, mirror.term, at);
        let down = self.mirrors.nodes_where(|voter| !voter.up);
        self.coverage.hit_if(unbound != 0, Point::LeaseReadWithoutAll);
        self.coverage.hit_if(unbound & down != 0, Point::LeaseReadAfterCrash);

        if self.is_on(Rule::LeaseBound) {
            self.lease_bound.on_lease_read(&self.mirrors, slot, at)?;
        }
        Ok(())
    }

    fn on_read_ready(&mut self, at: Ns, node: NodeId, ready: Ready) -> Check {
        let slot = self.mirrors.slot(node);
        let state = RoleInTerm::of(&self.mirrors, slot);
        self.coverage.on_ready(state.role, ready.level, ready.min_index, ready.refused);
        if !self.is_on(Rule::ReadFreshness) {
            return Ok(());
        }

        let age = self.contacts.age(&self.mirrors, slot, state, at);
        self.read_freshness.on_ready(&self.contacts, node, ready, age)?;

        let needs_confirmation = self.read_freshness.confirmed
            && ready.level == Level::Linearizable
            && state.role == Role::Leader
            && self.contacts.counts_rounds();
        if needs_confirmation && let Some(age) = age {
            self.read_freshness.on_confirmed(node, ready.op, at.saturating_sub(age))?;
        }
        Ok(())
    }

    fn on_op_applied(&mut self, op: u64, index: LogIndex) -> Check {
        if self.is_on(Rule::NothingLost) {
            self.nothing_lost.on_applied(&mut self.ops, op, index)?;
        }
        if self.ops.at(index) != Some(op) {
            self.ops.note_applied(op, index);
        }
        Ok(())
    }

    fn on_returned(&mut self, op: u64, is_read: bool, index: LogIndex) -> Check {
        if self.is_on(Rule::ReadFreshness) {
            self.read_freshness.on_returned(op, is_read, index)?;
        }
        if is_read {
            return Ok(());
        }

        if self.is_on(Rule::NothingLost) {
            self.nothing_lost.on_returned(&mut self.ops, op, index)?;
        }
        self.ops.record(op).returned = Some(index);
        Ok(())
    }

    fn on_refused(&mut self, op: u64) -> Check {
        self.read_freshness.on_dropped(op);
        let record = *self.ops.record(op);
        self.ops.note_refused(op);
        if record.read {
            return Ok(());
        }

        self.coverage.hit_if(record.accepted, Point::ProposalSuperseded);
        if self.is_on(Rule::NothingLost) {
            self.nothing_lost.on_refused(&mut self.ops, op)?;
        }
        Ok(())
    }
}
