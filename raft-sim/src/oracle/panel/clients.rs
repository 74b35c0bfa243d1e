//! Handles the observations about client operations.
//!
//! Each observation is checked by the `read-freshness` and `nothing-lost` oracles against the
//! operation's record, and then added to that record.

use raft_core::Role;

use super::{
    super::{Check, coverage::Mark},
    Oracles,
};
use crate::{
    oracle::{
        Observation, OracleId,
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

    pub(super) fn on_op(&mut self, at: Ns, observation: &Observation<'_>) -> Check {
        match *observation {
            Observation::OpInvoked { op, read } => {
                self.ops.fate(op).read = read;
                if read && self.is_on(OracleId::ReadFreshness) {
                    self.read_freshness.on_read(op);
                }
                Ok(())
            }
            Observation::OpAccepted { op, node } => {
                let fate = self.ops.fate(op);
                fate.accepted = true;
                fate.declined = false;
                if fate.read {
                    if self.read_freshness.confirmed {
                        self.read_freshness.on_accepted(op, node, at);
                    }
                    let slot = self.mirrors.slot(node);
                    let mirror = &self.mirrors.nodes[slot];
                    if mirror.commit > mirror.applied {
                        self.coverage.hit(Mark::ReadWaitedForApply);
                    }
                }
                Ok(())
            }
            Observation::OpDeclined { op, node, why } => {
                self.coverage.on_declined(why);
                let fate = self.ops.fate(op);
                fate.declined = true;
                match fate.applied.filter(|_| !fate.read) {
                    Some(index) if self.is_on(OracleId::NothingLost) => {
                        nothing_lost::declined_yet_applied(node, op, index)
                    }
                    _ => Ok(()),
                }
            }
            Observation::LeaseRead { node, .. } => {
                let slot = self.mirrors.slot(node);
                let mirror = &self.mirrors.nodes[slot];
                let bound = self.lease_bound.bound_to(slot, mirror.term, at);
                let away = mirror.quorum.all() & !bound;
                self.coverage.hit_if(away != 0, Mark::LeaseReadWithoutAll);
                let down = self.mirrors.which(|voter| !voter.up);
                self.coverage.hit_if(away & down != 0, Mark::LeaseReadAfterCrash);
                if self.is_on(OracleId::LeaseBound) {
                    self.lease_bound.on_lease_read(&self.mirrors, slot, at)?;
                }
                Ok(())
            }
            Observation::ReadReady { op, node, level, index, least, staleness, refused } => {
                let slot = self.mirrors.slot(node);
                let touch = RoleInTerm::of(&self.mirrors, slot);
                self.coverage.on_ready(touch.role, level, least, refused);
                if self.is_on(OracleId::ReadFreshness) {
                    let age = self.contacts.age(&self.mirrors, slot, touch, at);
                    let said = Ready { op, level, index, least, staleness, refused };
                    self.read_freshness.on_ready(&self.contacts, node, said, age)?;
                    let confirms = self.read_freshness.confirmed
                        && level == Level::Linearizable
                        && touch.role == Role::Leader
                        && self.contacts.counts_rounds();
                    if let Some(age) = age.filter(|_| confirms) {
                        self.read_freshness.on_confirmed(node, op, at.saturating_sub(age))?;
                    }
                }
                Ok(())
            }
            Observation::OpApplied { op, index } => {
                if self.is_on(OracleId::NothingLost) {
                    self.nothing_lost.on_applied(&mut self.ops, op, index)?;
                }
                if self.ops.at(index) != Some(op) {
                    self.ops.note_applied(op, index);
                }
                Ok(())
            }
            Observation::OpReturned { op, read, index } => {
                if self.is_on(OracleId::ReadFreshness) {
                    self.read_freshness.on_returned(op, read, index)?;
                }
                if !read {
                    if self.is_on(OracleId::NothingLost) {
                        self.nothing_lost.on_returned(&mut self.ops, op, index)?;
                    }
                    self.ops.fate(op).returned = Some(index);
                }
                Ok(())
            }
            Observation::OpRefused { op } => {
                self.read_freshness.on_dropped(op);
                let fate = self.ops.fate(op);
                let (accepted, read) = (fate.accepted, fate.read);
                self.ops.note_refused(op);
                if accepted && !read {
                    self.coverage.hit(Mark::ProposalSuperseded);
                }
                if self.is_on(OracleId::NothingLost) && !read {
                    self.nothing_lost.on_refused(&mut self.ops, op)?;
                }
                Ok(())
            }
            Observation::OpUnknown { op } => {
                self.read_freshness.on_dropped(op);
                self.ops.note_unknown(op);
                Ok(())
            }
            Observation::ReadFailed { .. } => {
                self.coverage.hit(Mark::ReadFailed);
                Ok(())
            }
            Observation::CasFailed { .. } => {
                self.coverage.hit(Mark::CasFailed);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
