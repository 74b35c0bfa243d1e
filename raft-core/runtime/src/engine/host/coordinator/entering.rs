//! When a server asks to be added to its cluster. `join.rs` has the requests.

use raft_core::{Instant, Membership};

use super::Host;
use crate::engine::{Level, host::record::RepairRecord};

impl Host {
    pub(in crate::engine) const fn is_joining(&self) -> bool {
        (self.record.is_joining || self.record.is_returning) && !self.repair.is_stand_in()
    }

    /// Returns whether this joining node has been a member of a committed configuration.
    pub(in crate::engine) const fn was_added(&self) -> bool {
        self.record.was_added && !self.record.is_returning
    }

    /// Records that the leader has made this node a voter.
    pub(in crate::engine) const fn on_joined(&mut self) {
        self.needs_refresh |= self.record.is_returning;
        self.record.is_returning = false;
    }

    /// Asks for a seat if the cluster turns out to lack this disk.
    pub(super) fn enter_automatically(&mut self, now: Instant) {
        if self.is_repairing() {
            return;
        }

        // A new disk passes its predecessor's removal while it catches up.
        let is_new = self.record.is_joining && !self.record.was_added;
        if self.main.is_blank() {
            if self.record.is_joining && self.report(now).is_other_disk_member() {
                self.replace_lost_disk();
            }
        } else if self.node().membership() == Membership::Removed && !is_new {
            let line = "this node has been removed before it started, and asks to be added again";
            self.log(Level::Info, line.into());
            self.record.is_returning = true;
            self.may_enter = false;
            self.needs_refresh = true;
        } else if self.is_id_listed(now) {
            // An operator means any later removal.
            self.may_enter = false;
        }
    }

    /// Returns whether the cluster is known to have a member with this node's id at present.
    fn is_id_listed(&self, now: Instant) -> bool {
        let me = self.node().id();
        let leader = self.node().status().leader;
        let greeting = leader.and_then(|leader| self.resources.peers.greeting(leader));

        leader == Some(me)
            || greeting.is_some_and(|it| it.hello.disks.contains_key(&me))
            || self.report(now).is_other_disk_member()
    }

    /// Has the leader treat the other disk like a corrupt one. It then proves that the other members have a
    /// quorum, keeps the role, and revokes no certificate.
    fn replace_lost_disk(&mut self) {
        let line = "the cluster knows another disk of this node, which counts as lost; this node is \
                    rebuilt from its peers once they have a quorum";
        self.log(Level::Warn, line.into());

        let description = "it has started with an empty data directory".into();
        self.record.repair = Some(RepairRecord { description, seat: None });
        self.needs_refresh = true;
    }
}
