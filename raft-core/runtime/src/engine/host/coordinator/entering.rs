//! When a server asks to be added to its cluster. `join.rs` has the requests.

use std::mem;

use raft_core::{Incarnation, Instant, LogIndex, Membership, client::protocol::Book};

use super::Host;
use crate::engine::{
    Decision,
    host::{
        Finding,
        lifecycle::{host_record::RepairRecord, join_check::JoinCheck},
    },
    network::{Network, frame::Greeting, removal::Removal},
};

impl Host {
    /// Returns the check that keeps the replicas from running. A blank replica has nothing to serve.
    pub(super) fn pending_join_check(&self) -> Option<&JoinCheck> {
        self.join_check.as_ref().filter(|_| !self.groups.main.is_blank())
    }

    /// Returns whether the replicas must not run, because they may belong to the wrong cluster.
    pub(in crate::engine) fn is_held(&self) -> bool {
        self.pending_join_check().is_some()
    }

    /// Returns the peers to search for, in addition to the seeds, until the cluster is confirmed.
    pub(in crate::engine) fn unconfirmed_peers(&self) -> Option<&Book> {
        self.pending_join_check().map(JoinCheck::peers)
    }

    /// Takes the turn of a held server, which only greets its peers.
    pub(super) fn hold(&mut self, now: Instant, network: &mut Network) {
        self.groups.main.group.discard_local_requests();
        if mem::take(&mut self.needs_refresh) && self.failure.is_none() {
            self.failure = self.refresh(now, network).err();
        }
        self.resources.peers.dial(now, network, &self.addresses);

        let is_connected = |peer| self.resources.peers.greeting(peer).is_some();
        if self.join_check.as_ref().is_some_and(|check| check.has_no_rival(is_connected)) {
            self.pass_join_check();
        }
    }

    /// Handles the result of a search at `address`.
    pub(in crate::engine) fn on_finding(&mut self, address: &str, finding: Finding) {
        let own = self.greeter.current().cluster_id();
        let check = self.join_check.as_mut();
        if check.is_some_and(|check| check.is_confirmed_by(address, finding, own)) {
            self.pass_join_check();
        }
    }

    fn pass_join_check(&mut self) {
        if let Some(check) = self.join_check.take() {
            check.pass(&mut self.record);
            self.needs_refresh = true;
        }
    }

    pub(in crate::engine) fn is_joining(&self) -> bool {
        let wants_to = self.record.is_joining || self.record.is_returning;
        wants_to && !self.repair.is_stand_in() && !self.is_held()
    }

    /// Returns whether this joining node has been a member of a committed configuration.
    pub(in crate::engine) fn was_added(&self) -> bool {
        let is_in_log = self.record.was_added && !self.record.is_returning;
        is_in_log || self.record.added_disk == Some(self.incarnation())
    }

    /// Records that the leader has made `disk` of this node a learner.
    pub(in crate::engine) const fn on_added(&mut self, disk: Incarnation) {
        self.record.added_disk = Some(disk);
        self.needs_refresh = true;
    }

    /// Takes a removal of this disk as proof of its addition, whose confirmation may have been lost.
    /// The removal of a disk that a repair has replaced counts too, even if a successor's removal has
    /// overwritten its record.
    pub(super) fn note_own_removal(&mut self, removals: &[Removal]) {
        let me = self.node().id();
        let disk = self.incarnation();
        let is_own_disk = |removed| removed == disk || self.record.incarnations.contains(&removed);
        let first_disk = self.record.first_disk.unwrap_or_default();
        let was_member = self.is_repairing() && !self.record.addresses.is_empty();
        let is_own = |removal: &Removal| {
            let has_successor = was_member && removal.has_replaced(first_disk);
            removal.node == me && (is_own_disk(removal.incarnation) || has_successor)
        };
        let may_return = self.may_enter || self.record.is_returning;

        if self.record.is_joining && !may_return && removals.iter().any(is_own) {
            self.on_added(disk);
        }
    }

    /// Gives up the role of an unfinished repair if one of the committed `removals` ends that claim.
    /// They may come from any peer, because a blank node does not know the members.
    pub(super) fn give_up_removed_seat(&mut self, removals: &[Removal]) {
        let me = self.node().id();
        // For a stand-in, this is the damaged disk.
        let disk = self.record.incarnations.last().copied().unwrap_or(self.incarnation());
        let granted_at = self.record.granted_at;
        let is_own = |removal: &Removal| removal.ends_claim(me, disk, granted_at);

        let Some(repair) = &mut self.record.repair else { return };
        // Once the files are to be set aside, the claim is that of the next disk.
        if self.repair.has_next_step() || !removals.iter().any(is_own) {
            return;
        }

        let had_seat = repair.seat.take().is_some();
        self.record.restore_first_disk(disk);

        if had_seat && !self.may_enter {
            self.decide(Decision::RemovedDuringRepair);
        }
    }

    /// Returns whether this joining node must wait before it asks to be added to the configuration at
    /// `index`, because the request could undo a removal, now or after a restart.
    pub(in crate::engine) fn must_postpone_joining(&self, index: LogIndex) -> bool {
        // Only a node that has recorded its first attempt awaits the removals after a restart.
        let is_recorded = self.saved_record.is_joining && !self.resources.disk.has_unsaved_record();
        (self.record.is_joining && !is_recorded) || self.awaits_removals(index)
    }

    /// Returns whether this joining node has yet to learn if it was removed while it was down, by the
    /// configuration at `index` or an earlier one.
    fn awaits_removals(&self, index: LogIndex) -> bool {
        let me = self.node().id();
        let outdated = LogIndex(index.0.saturating_sub(1));
        // A peer sends its removals before the greeting that lists a new visitor's address.
        let has_sent_removals = |greeting: &Greeting| {
            greeting.has_configuration_after(outdated)
                && greeting.hello.book.contains_key(&me)
                && greeting.hello.disks.get(&me) != Some(&self.incarnation())
        };

        let mut peers = self.resources.peers.connected();
        self.resumes_join && !peers.any(|(_, theirs)| has_sent_removals(theirs))
    }

    /// Records that the leader has made this node a voter.
    pub(in crate::engine) const fn on_joined(&mut self) {
        self.needs_refresh |= self.record.is_returning;
        self.record.is_returning = false;
    }

    /// Handles the news that this disk, which has data, has been replaced by another one. The other disk may
    /// have voted and acknowledged entries since, so only a repair can bring this node back.
    pub(in crate::engine) fn on_id_in_use(&mut self) {
        let is_entering = self.may_enter || self.record.is_returning;
        if !is_entering || self.groups.main.is_blank() || self.is_repairing() {
            return;
        }

        self.may_enter = self.can_repair();
        if self.may_enter {
            self.record.is_returning = false;
            self.on_rollback("it is outdated, because another disk has replaced it since".into());
        }
    }

    /// Asks for a seat if the cluster turns out to lack this disk.
    pub(super) fn enter_automatically(&mut self, now: Instant) {
        if self.is_repairing() {
            return; // The greeting asks the leader.
        }

        // A new disk passes its predecessor's removal while it catches up.
        let is_new = self.record.is_joining && !self.record.was_added;
        if self.groups.main.is_blank() {
            if self.record.is_joining && self.report(now).is_other_disk_member() {
                self.replace_lost_disk();
            }
        } else if self.report(now).is_other_disk_member() || self.has_successor() {
            self.on_id_in_use();
        } else if self.node().membership() == Membership::Removed && !is_new {
            self.begin_return();
        } else if self.is_listed() {
            // From now on, a removal is an operator's decision, and must not be undone.
            self.may_enter = false;
        }
    }

    fn begin_return(&mut self) {
        self.decide(Decision::ReturnBegun);

        self.record.is_returning = true;
        self.may_enter = false;
        self.needs_refresh = true;
    }

    /// Returns whether a peer with a newer configuration lists a younger disk for this node.
    fn has_successor(&self) -> bool {
        self.resources.peers.connected().any(|(_, greeting)| {
            let disk = greeting.hello.disks.get(&self.node().id());
            greeting.has_configuration_after(self.node().configuration_index())
                && disk.is_some_and(|disk| *disk > self.incarnation())
        })
    }

    /// Returns whether the cluster is known to have this disk as a member at present.
    fn is_listed(&self) -> bool {
        let me = self.node().id();
        let leader = self.node().status().leader;
        let greeting = leader.and_then(|leader| self.resources.peers.greeting(leader));

        let disk = greeting.and_then(|greeting| greeting.hello.disks.get(&me));
        leader == Some(me)
            || disk.is_some_and(|disk| [Incarnation(0), self.incarnation()].contains(disk))
    }

    /// Has the leader treat the other disk like a corrupt one. It then proves that the other members have a
    /// quorum, keeps the role, and revokes no certificate.
    fn replace_lost_disk(&mut self) {
        self.decide(Decision::DiskCountsAsLost);

        let description = "it has started with an empty data directory".into();
        self.record.repair = Some(RepairRecord { description, seat: None });
        self.needs_refresh = true;
    }
}
