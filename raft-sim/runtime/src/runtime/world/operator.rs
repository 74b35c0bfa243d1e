//! The requests of the operator that the schedule contains. `help` has its reactions.

use raft_core::{
    ConfigAction, ConfigChange, Input, LogIndex, NodeId, TransferRequest, driver::NodeState,
};
use raft_runtime::{Admin, Call, engine::Start, store::restore_into};

use super::{
    Event, World, choose, host_of, oracles,
    servers::{Restart, Server, blank_disk},
    settings::oddities,
    tasks::Duty,
};
use crate::{
    evidence::Evidence,
    oracle::{About, Phase, servers},
    process::core::operate::operation_of,
    runtime::{
        Application,
        fs::{Disk, directory},
        ledger::Purpose,
    },
    schedule::{Operation, strike::Oddity},
    tape::Reporter,
    units::Ns,
};

/// The number of log indexes that a restore skips. It is small because the oracles keep a record for
/// each index.
const RESTORE_GAP: u64 = 20;

/// Returns whether `action` can remove `node` from the members.
pub(super) fn removes(action: &ConfigAction, node: NodeId) -> bool {
    match action {
        ConfigAction::Remove { node: removed } => *removed == node,
        ConfigAction::ReplaceVoters { voters, .. } => !voters.contains(&node),
        _ => false,
    }
}

impl<'a, A: Application> World<'a, A> {
    /// Returns the host of the operator.
    pub(super) fn operator(&self) -> usize {
        self.servers.len()
    }

    /// Returns whether the operator has a task with `Duty::Calls`, which may change the members.
    pub(super) fn is_operator_busy(&self) -> bool {
        self.caller(self.operator()).is_some_and(|caller| caller.tasks.has(Duty::Calls))
    }

    /// Returns whether the member on `host` may lose its disk now: no change of the members is in
    /// progress, the named groups allow it, and a majority of the voters keeps its data.
    pub(super) fn tolerates_loss_of(&self, host: usize) -> bool {
        let Some(configuration) = self.cluster().settled_configuration() else { return false };
        let id = self.servers[host].id;
        let voters = configuration.voters();
        let can_vote = |voter: &&NodeId| {
            let node = self.servers.node_of(**voter);
            **voter != id
                && self.servers.is_intact(configuration, **voter)
                && self.servers[host_of(**voter)].damage.is_none()
                && !configuration.is_witness(**voter)
                && node.is_some_and(|node| node.configuration == *configuration)
        };

        configuration.is_member(id)
            && configuration.outgoing().is_empty()
            && !self.is_operator_busy()
            && self.cluster().may_groups_lose(host)
            && 2 * voters.iter().filter(can_vote).count() > voters.len()
    }

    /// Makes the operator call `call`, which `phrase` describes.
    pub(super) fn ask<T: 'a>(&mut self, duty: Duty, phrase: String, call: Call<T>) -> bool {
        self.spawn(self.operator(), duty, |caller| async move {
            caller.call(|| format!("asks to {phrase}"), call).await
        })
    }

    /// Like [`World::ask`], for a call that carries out `action`.
    pub(super) fn ask_for(
        &mut self,
        duty: Duty,
        phrase: String,
        action: ConfigAction,
        call: Call<()>,
    ) -> bool {
        let note_result = self.operator_notes.observe_change(&action);
        self.spawn(self.operator(), duty, |caller| async move {
            let id = caller.begin(&Purpose::Other(&|| format!("asks to {phrase}")), None);
            caller.ledger.lock().begin_change(id, &action);
            let result = call.await;
            note_result(&result);
            caller.ledger.lock().end_without_result(id, result.as_ref().err());
        })
    }

    /// Carries out a request of the schedule for the server on `host`, if the runtime supports it.
    pub(super) fn operate(&mut self, host: usize, operation: &Operation, word: u64) -> bool {
        let Some(admin) = self.caller(self.operator()).map(|caller| caller.admin()) else {
            return false;
        };
        let Some(node) = self.servers[host].node() else { return false };
        let phrase = operation.phrase();
        let planned = self.sizes.node(self.schedule, 0).settings();

        match operation_of(operation, node, &planned) {
            Some(Input::ChangeConfig(change)) => self.change_members(&admin, *change, phrase, word),
            Some(Input::TransferLeader(TransferRequest { to: Some(to), .. })) => {
                self.ask(Duty::Calls, phrase, admin.transfer_to(to))
            }
            Some(Input::TransferLeader(_) | Input::StepDown) => {
                self.ask(Duty::Calls, phrase, admin.transfer())
            }
            Some(Input::TakeSnapshot) => self.back_up(),
            _ => false,
        }
    }

    /// Requests `change` through the most specific method of `admin`. Returns whether it has done so.
    fn change_members(
        &mut self,
        admin: &Admin,
        mut change: ConfigChange,
        phrase: String,
        word: u64,
    ) -> bool {
        // A careful operator changes nothing else while a disk is being replaced.
        if self.servers.iter().any(|server| server.replacement.is_lost())
            || !self.servers.fill_in_incarnation(&mut change.action, &self.reporter)
            || !self.groups.prepare_for(&change.action)
        {
            return false;
        }

        self.servers.on_change_requested(&change.action);

        let is_plain = change.expect.is_none() && !change.force;
        let action = change.action.clone();
        let call = match change.action {
            ConfigAction::AddVoter { node, witness: false, .. } if is_plain => {
                let host = host_of(node);
                if word & 1 == 0
                    && self.hosts[host].node().is_some_and(|node| node.last().index.0 == 0)
                {
                    self.note(|| format!("{node} is restarted and told to join").about(&[&node]));
                    self.servers[host].start = Start::Join;
                    self.configure_addresses(host);
                    return self.shut_down(host, 0, None);
                }
                admin.add(node)
            }
            ConfigAction::AddLearner { node, witness: false, .. } if is_plain => {
                admin.add_learner(node)
            }
            ConfigAction::Remove { node } if is_plain => admin.remove(node),
            ConfigAction::Promote { node, if_ready: true } if is_plain => admin.promote(node),
            _ => admin.change(change),
        };
        self.ask_for(Duty::Calls, phrase, action, call)
    }

    /// Shuts the server on `host` down gracefully, and starts it again after `down_ns`.
    pub(super) fn shut_down(&mut self, host: usize, down_ns: Ns, corruption: Option<u64>) -> bool {
        if self.caller(host).is_some() {
            self.servers[host].restart = Some(Restart { down_ns, corruption });
        }
        self.spawn(host, Duty::Background, |caller| caller.shutdown())
    }

    /// In some runs, tightens the limits on sessions so that clients reach them.
    pub(super) fn limit_sessions(&mut self) {
        let Some(caller) = self.caller(self.operator()) else { return };
        if self.sizes.is_calm || !self.phases.is_in(Phase::Chaos) {
            return;
        }
        let Some(limits) = self.operator_notes.tighten_limits(&self.fates, self.hosts.len()) else {
            return;
        };

        let call = caller.admin().set_limits(limits);
        self.ask(Duty::Background, "tighten the limits on sessions".to_owned(), call);
    }

    pub(super) fn raise_version(&mut self) -> bool {
        let Some(caller) = self.caller(self.operator()) else { return false };
        // The cluster must refuse while a member runs old code. The operator cannot rely on that for
        // a server that is not a member yet, is being replaced, or is about to be downgraded.
        let is_checked = |server: &Server| {
            let is_member = self
                .cluster()
                .settled_configuration()
                .is_some_and(|members| members.is_member(server.id));
            let is_being_replaced = server.replacement.is_lost() || server.is_being_repaired;
            let may_be_downgraded = server.restart.is_some() && !server.is_upgraded;
            is_member
                && !is_being_replaced
                && !may_be_downgraded
                && !self.schedule.plan.members_change()
        };
        if !self.servers.iter().all(|server| server.has_completed_upgrade() || is_checked(server)) {
            return false;
        }

        self.servers.raise_version();
        self.ask(Duty::Calls, "raise the version".to_owned(), caller.admin().raise_version())
    }

    pub(super) fn back_up(&mut self) -> bool {
        let keep = self.operator_notes.backup_keeper();
        self.spawn_client(self.operator(), Duty::Background, |caller| async move {
            if let Some(backup) = caller.take_backup().await {
                keep(backup);
            }
        })
    }

    /// Replaces all processes and disks by a new cluster that starts from the last backup.
    pub(super) fn restore(&mut self, word: u64) -> bool {
        let Some(backup) = self.operator_notes.take_backup() else { return false };
        if !self.groups.is_empty() {
            return false;
        }

        for host in 0..self.hosts.len() {
            self.power_off(host, self.sizes.round_ns / 8);
            self.configure_addresses(host);
        }
        self.end_processes();
        self.collect_counts();

        self.ledger.lock().rewind(backup.index);
        self.watch.oracles = oracles(self.schedule, self.options);
        self.reporter = Reporter::new(LogIndex::ZERO);
        self.servers.forget_commits();
        self.note(|| {
            format!("a new cluster starts from the backup up to index {}", backup.index).about(&[])
        });
        self.note(|| Evidence::Rewritten {});

        for host in 0..self.servers.len() {
            let Server { id, moves, .. } = self.servers[host];
            let mut server = Server::new(self.schedule, &self.fates, id);
            server.disk = self.new_disk(host);
            server.moves = moves;
            server.is_upgraded = true;
            if server.start == Start::Bootstrap {
                let restored = restore_into(
                    &backup.bytes[..],
                    "the backup",
                    directory(&server.disk),
                    RESTORE_GAP,
                );
                self.record(servers::check_restore(id, restored.err()));
            }
            self.servers[host] = server;
        }

        self.corrupt_restored_copy(word);
        true
    }

    fn new_disk(&self, host: usize) -> Disk {
        let id = self.servers[host].id;
        let boots = self.hosts[host].boots;
        let key = (boots << 8) | id.0;
        blank_disk(self.schedule, id, self.fates.choose(choose::DISK, key, u64::MAX))
    }

    pub(super) fn lose_disk(&mut self, host: usize) -> bool {
        let is_tolerated = self.tolerates_loss_of(host);
        if is_tolerated {
            self.power_off(host, 0);
            self.replace_disk(host);
        }
        is_tolerated
    }

    /// Gives the server on `host`, which is down, an empty disk and tells it to join.
    pub(super) fn replace_disk(&mut self, host: usize) {
        self.forget_disk(host);
        self.configure_addresses(host);

        let disk = self.new_disk(host);
        let server = &mut self.servers[host];
        let is_eager =
            oddities(self.schedule, server.id.0).any(|oddity| oddity == Oddity::ComesUnannounced);
        server.replace_disk(disk, is_eager);

        self.push_after(0, Event::Start { host });
    }

    /// Gives a server that has been removed an empty disk.
    pub(super) fn wipe_removed(&mut self, host: usize) -> bool {
        let is_removed = self.cluster().settled_configuration().is_some_and(|configuration| {
            let lists_server =
                |node: &NodeState| node.configuration.is_member(self.servers[host].id);
            let mut members = configuration.members().into_iter();
            !members.any(|id| self.servers.node_of(id).is_none_or(lists_server))
        });
        if !is_removed || self.is_operator_busy() || self.servers[host].start == Start::Join {
            return false;
        }

        self.power_off(host, 0);
        self.replace_disk(host);
        true
    }

    /// Compares the replicas, which must not differ.
    pub(super) fn compare(&mut self) -> bool {
        self.spawn_client(self.operator(), Duty::Background, |caller| async move {
            let phrase = || "asks to compare the replicas".to_owned();
            if let Ok(comparison) = caller.call(phrase, caller.admin().compare()).await {
                caller.ledger.lock().check_comparison(&comparison);
            }
        })
    }
}
