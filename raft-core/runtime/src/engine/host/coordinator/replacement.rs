//! Exchanging the replicas of a host for the steps of its repair, which `repair/damaged_server.rs` describes.

use std::sync::Arc;

use raft_core::{Instant, NodeId};

use super::{Host, Phase};
use crate::{
    Error, Result,
    engine::{
        Decision,
        decision::describe,
        group::Group,
        host::{
            lifecycle::host_record::HostRecord, repair::damaged_server::Notice, services::Resources,
        },
        network::{
            Failure, FailureKind, Network,
            frame::{Damage, RepairStage, Roles},
        },
    },
    store::StoreError,
};

impl Host {
    pub(in crate::engine) const fn is_repairing(&self) -> bool {
        self.record.repair.is_some()
    }

    pub(super) fn can_repair(&self) -> bool {
        self.repair.is_possible(self.node().id(), &self.record, &self.addresses)
    }

    /// Treats the data directory as corrupt, because a replica lacks what it has acknowledged.
    pub(super) fn on_rollback(&mut self, loss: String) {
        if !self.has_ended() {
            self.failure.get_or_insert(self.resources.disk.corruption(loss).into());
        }
    }

    /// If corruption has just ended the node, reports that, and begins a repair if one may follow.
    pub(super) fn report_corruption(
        &mut self,
        now: Instant,
        network: &mut Network,
        may_go_on: bool,
    ) {
        let damage = match &self.failure {
            Some(Error::Store(error)) if matches!(**error, StoreError::Corrupt { .. }) => {
                Arc::clone(error)
            }
            _ => return,
        };

        let mut services = self.resources.lend(now, network);
        let mut greeting = self.greeter.current().clone();
        greeting.extension.damage =
            Some(Damage { description: describe(&damage), stage: RepairStage::Stopping });
        self.greeter.publish(greeting, &self.clients, &mut services);
        services.outbox.run(services.disk.mark_damaged(Arc::clone(&damage)));

        if may_go_on && self.can_repair() {
            self.repair.request_stand_in(damage);
        }
    }

    /// Gives up any repair, because the data directory was deleted.
    pub(super) fn on_gone(&mut self, gone: StoreError) {
        // A host that is still running logs the error when it ends.
        let is_notable = self.repair.has_next_step() && self.has_ended();
        let gone = Arc::new(gone);
        let decision = Decision::DirectoryGone { error: Arc::clone(&gone) };
        self.resources.outbox.decide_quietly(decision, is_notable);
        self.repair.cancel();
        self.failure = Some(Error::Store(gone));
    }

    /// Records that the node is now a stand-in for one whose data has this `damage`.
    pub(super) fn begin_waiting(&mut self, damage: &Arc<StoreError>) {
        self.repair.on_stand_in_started(damage, &mut self.record, &mut self.resources.outbox);
        self.bootstrap = None;
        self.entry_repair.clear();
        self.groups.main.report_damage();
    }

    /// Handles the notice of the `roles` that the member `from` knows for this node.
    pub(super) fn on_rebuild(&mut self, from: NodeId, roles: Roles) {
        let Some(greeting) = self.resources.peers.greeting(from) else { return };
        let listed_disk = greeting.hello.disks.get(&self.node().id()).copied();
        let notice = Notice { roles, listed_disk };
        let seat = |record: &HostRecord| record.repair.as_ref().and_then(|repair| repair.seat);
        let claimed = seat(&self.record);
        self.repair.on_rebuild(&notice, self.may_enter, &mut self.record);
        if let Some(seat) = seat(&self.record).filter(|seat| Some(*seat) != claimed) {
            self.decide(Decision::RoleLearned { from, is_voter: seat.is_voter });
        }

        if self.may_enter && self.is_repairing() {
            // The node has its role now, and must not undo a later removal.
            self.may_enter = false;
            self.needs_refresh = true;
        }
        // A refresh repeats this host's own notices, so two hosts could keep each other busy.
        self.needs_refresh |= self.repair.has_next_step() || self.record != self.saved_record;
    }

    /// Closes all connections, because the other ends know this server by its old incarnation.
    pub(super) fn disconnect(&self, now: Instant, network: &mut Network) {
        for connection in self.clients.all().chain(self.resources.peers.connections()) {
            let failure = Failure::new(FailureKind::Ended, "this node is being repaired");
            network.finish(now, connection, failure);
        }
    }

    /// Starts to replace the ended node, once its work has finished.
    pub(super) fn replace_node(&mut self, now: Instant) {
        let Resources { disk, outbox, .. } = &mut self.resources;
        if outbox.has_work_in_flight() {
            return;
        }

        match self.repair.take_step(now, &mut self.groups.main, &self.record, disk) {
            Ok(Some(work)) => outbox.run(work),
            Ok(None) => {}
            Err(error) => {
                self.failure.get_or_insert(error);
            }
        }
    }

    pub(super) fn on_replaced(&mut self, now: Instant, group: Result<Box<dyn Group>>) {
        let group = match group {
            Ok(group) => group,
            Err(error) => {
                self.decide(Decision::RepairFailed { error: error.clone() });
                self.failure = Some(error);
                return;
            }
        };
        assert!(self.has_ended(), "only an ended node is replaced");
        assert!(!self.resources.outbox.has_work_in_flight(), "no work of the old node is left");

        self.groups.start_over(group);
        self.phase = Phase::Running;
        self.failure = None;
        self.needs_refresh = true;
        self.saved_record = HostRecord::default();

        match self.resources.disk.reopen(now, self.groups.main.id) {
            Some(damage) => self.begin_waiting(&damage),
            None => self.begin_rebuilding(),
        }
    }

    fn begin_rebuilding(&mut self) {
        self.record.add_incarnation(self.incarnation());
        // The damaged disk may have been removed while it joined.
        self.resumes_join |= self.record.is_joining && self.record.added_disk.is_some();

        self.groups.main.report_steps(Instant(0));
        self.repair.on_set_aside(
            &self.record,
            self.groups.named().is_some(),
            &mut self.resources.outbox,
        );
    }
}
