//! The procedures of `docs/operate/repair.md` for lost disks, failed state machines and tight limits.

use core::time::Duration;

use raft_core::{
    ConfigAction, ConfigChange, ConfigExpect, Configuration, LogIndex, Node, driver::NodeState,
};
use raft_runtime::{Admin, Limits, engine::Start, store::StoreError};

use super::super::{Event, World, servers::Server, tasks::Duty, view::ClusterView};
use crate::{
    oracle::{About, Phase, coverage::Point, servers},
    runtime::{Application, ledger::SharedLedger},
    schedule::Operation,
};

impl ClusterView<'_> {
    /// Returns the entry at which the status of the server on `host` reports a failure.
    fn failed_entry(&self, host: usize) -> Option<LogIndex> {
        Some(self.node(host).and_then(Node::apply_halted)?.index)
    }

    /// Returns the newest entry at which a member has failed, as all others will.
    fn poisoned_entry(&self, ledger: &SharedLedger) -> Option<LogIndex> {
        // A server that has been removed never learns of the skip.
        let configuration = self.settled_configuration();
        let is_member = |host: &usize| {
            configuration.is_none_or(|members| members.is_member(self.servers[*host].id))
        };

        let failed =
            (0..self.servers.len()).filter(is_member).filter_map(|host| self.failed_entry(host));
        failed.filter(|index| ledger.lock().poisoned.contains(index)).max()
    }

    /// Returns whether the server on `host` takes itself for one of only two voters, although the other
    /// has a quorum alone by now. It does not wait for a repair, so the operator must replace its disk.
    fn has_missed_its_demotion(&self, host: usize) -> bool {
        let server = &self.servers[host];
        let votes = |configuration: &Configuration| configuration.is_voter(server.id);
        // A server that has stopped before it had stored its demotion has forgotten it.
        let may_vote = |node: &NodeState| {
            votes(&node.configuration) || node.durable < node.configuration_index
        };
        self.servers.len() == 2
            && server.node().is_some_and(may_vote)
            && self
                .settled_configuration()
                .is_some_and(|members| !members.is_joint() && !votes(members))
    }
}

impl<A: Application> World<'_, A> {
    /// Restarts each server whose state machine has failed on a command that the others can apply.
    pub(super) fn restart_failed_machines(&mut self) {
        for host in 0..self.servers.len() {
            let Some(index) = self.cluster().failed_entry(host) else { continue };
            if self.ledger.lock().poisoned.contains(&index) || self.servers[host].restart.is_some()
            {
                continue;
            }

            let id = self.servers[host].id;
            let was_broken = self.ledger.lock().broken.contains(&id);
            self.begin_event("operator", host);
            self.record(servers::check_machine_failure(
                id,
                index,
                was_broken || self.servers.has_disk_faults(),
            ));

            self.count(Point::HelpRestartMachine);
            self.note(|| {
                "the operator restarts the server whose state machine has failed"
                    .to_owned()
                    .about(&[])
            });
            self.shut_down(host, 0, None);
        }
    }

    /// Replaces the disk of a server that has stopped with `error`, if the manual says that no repair
    /// will follow. Returns whether it has done so.
    pub(in crate::runtime::world) fn replace_if_beyond_repair(
        &mut self,
        host: usize,
        error: &StoreError,
    ) -> bool {
        let server = &self.servers[host];
        let is_beyond_repair = if error.is_corruption() {
            // Without a quorum of the others, the directory may hold the last copy of some data.
            let is_dispensable =
                self.cluster().settled_configuration().is_some() && self.servers.is_recoverable();
            self.cluster().has_missed_its_demotion(host)
                || (is_dispensable && server.is_unrecognizable())
        } else {
            // This error asks for an empty directory, and shows that no data is left.
            matches!(error, StoreError::NotEmpty { .. }) && server.is_unrecognizable()
        };

        if is_beyond_repair {
            self.count(Point::HelpReplaceDisk);
            self.replace_disk(host);
        }
        is_beyond_repair
    }

    /// Compares the members' disks with those that exist, and starts a replacement once its lost
    /// predecessor has been removed.
    pub(super) fn track_lost_disks(&mut self) {
        let Some(configuration) = self.cluster().settled_configuration().cloned() else { return };

        for host in 0..self.servers.len() {
            let server = &mut self.servers[host];
            let listed = configuration.incarnation(server.id);
            let is_other = configuration.is_member(server.id) && server.incarnation != Some(listed);
            // The request of a disk to join may arrive after its loss. Its successor then logs that.
            let is_rejected = server.start == Start::Join
                && server.incarnation.is_some()
                && !server.is_being_repaired
                && listed.0 != 0;

            if is_other {
                if is_rejected {
                    server.replacement.on_rejected();
                }
            } else if server.replacement.is_lost() && server.start != Start::Join {
                self.begin_event("operator", host);
                self.kill(host, 0);
                self.replace_disk(host);
            } else if server.replacement.is_lost() {
                server.replacement.on_removed();
                self.push_after(0, Event::Start { host });
            } else if server.replacement.decide_new_start(
                server.id,
                &configuration,
                server.is_being_repaired,
            ) {
                self.begin_event("operator", host);
                self.count(Point::HelpReplaceDisk);
                self.kill(host, 0);
                self.replace_disk(host);
            }
        }
    }

    /// Makes the most urgent request that the cluster needs, unless one is pending.
    pub(super) fn make_next_request(&mut self) {
        let operator =
            self.caller(self.operator()).filter(|caller| !caller.tasks.has(Duty::Repair));
        let Some(admin) = operator.map(|operator| operator.admin()) else { return };
        for server in self.servers.iter_mut() {
            server.replacement.on_calls_returned();
        }

        let configuration = self.cluster().settled_configuration();
        let is_healed = !self.phases.is_in(Phase::Chaos);
        let is_listed =
            |server: &Server| configuration.is_some_and(|members| members.is_member(server.id));

        if let Some(index) = self.cluster().poisoned_entry(&self.ledger) {
            self.skip(admin, index);
        } else if is_healed && configuration.is_some_and(|members| members.parts().explicit_leave) {
            self.leave_joint(&admin);
        } else if let Some(host) =
            self.servers.iter().position(|server| server.replacement.is_lost() && is_listed(server))
        {
            self.remove_lost_disk(&admin, host);
        } else if self.operator_notes.lacks_sessions()
            && is_healed
            && !self.phases.is_in(Phase::Quiesce)
        {
            self.allow_more_sessions(admin);
        }
    }

    fn skip(&mut self, admin: Admin, index: LogIndex) {
        self.count(Point::HelpSkipCommand);
        self.spawn(self.operator(), Duty::Repair, |caller| async move {
            let status = admin.status().timeout(Duration::from_nanos(caller.sizes.round_ns));
            let servers = caller.call(|| "asks for the status".to_owned(), status).await.ok()?;
            let mut failed =
                servers.iter().filter_map(|server| server.status.as_ref().ok()?.failed_entry);
            let entry = failed.find(|entry| entry.index == index)?;

            let phrase = || format!("asks to skip entry {}", entry.index);
            caller.call(phrase, admin.skip(entry.index, entry.digest)).await.ok()
        });
    }

    fn leave_joint(&mut self, admin: &Admin) {
        self.count(Point::HelpLeaveJoint);
        let change = ConfigChange { expect: None, action: ConfigAction::LeaveJoint, force: false };
        self.ask(Duty::Repair, Operation::LeaveJoint.phrase(), admin.change(change));
    }

    fn remove_lost_disk(&mut self, admin: &Admin, host: usize) {
        let node = self.servers[host].id;
        let action = ConfigAction::Remove { node };
        let force = self.operator_notes.take_needs_force();

        // An earlier call, or the repair of the lost disk, may remove the node first. The replacement
        // can then take the id before this call reaches the leader.
        let server = &mut self.servers[host];
        let may_be_overtaken =
            server.replacement.is_removal_requested() || server.is_being_repaired;
        server.replacement.on_removal_requested();

        let call = if may_be_overtaken || force {
            let leader = self.cluster().leader_node();
            let expect = leader.map(|leader| ConfigExpect::Index(leader.configuration_index()));
            admin.change(ConfigChange { expect, action: action.clone(), force })
        } else {
            admin.remove(node)
        };

        self.count(if force { Point::HelpForceRemoval } else { Point::HelpRemoveDisk });
        self.ask_for(Duty::Repair, format!("remove {node}, whose disk is lost"), action, call);
    }

    /// Lifts the operator's own limit. This is repeated, because the request for it may still arrive.
    fn allow_more_sessions(&mut self, admin: Admin) {
        self.count(Point::HelpAllowSessions);
        self.spawn(self.operator(), Duty::Repair, |caller| async move {
            let _repeated = admin.set_limits(Limits::default()).await;
            caller.sleep(4 * caller.sizes.round_ns).await
        });
    }
}
