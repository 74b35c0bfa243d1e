//! Corrupts the files of servers, and checks how the cluster deals with that.
//!
//! The operator repairs nothing while the intact members have a quorum, so the cluster reaches the
//! goals of the run only if it heals by itself. Without such a quorum, a run is excused only by the
//! damage that servers have reported together with the name of their directory.

use raft_core::{Configuration, LogIndex, Node};
use raft_runtime::store::StoreError;

use super::{World, servers::Server, tasks::Duty};
use crate::{
    oracle::{Defect, Phase},
    runtime::{
        Application,
        fs::{Corruption, Disk},
    },
};

/// The corruption of one incarnation of a data directory.
#[derive(Default)]
pub(super) struct Damage {
    /// Whether the damage may have rolled the newest saves back, and whether that is impossible to
    /// detect, because of a power loss or because `MANIFEST` and the log have gone back together.
    pub(super) rollback: Option<bool>,
    has_older_manifest: bool,
    has_damaged_log: bool,
    has_damaged_members: bool,
    /// A copy of the stopped server's disk from before it was corrupted, until a node boots from it.
    pub(super) original: Option<Disk>,
    /// Whether the server has named its directory as damaged, in its log or in its exit status.
    pub(super) is_reported: bool,
    /// The highest commit index in the cluster when the server stopped its node for the damage.
    noticed_at: Option<LogIndex>,
}

/// Whether a member votes, and whether it is a witness.
pub(super) type Role = (bool, bool);

impl Server {
    /// Returns whether `configuration` gives this server's disk the role that it had before any
    /// damage. An earlier request of the operator may have promoted it since.
    pub(super) fn has_its_role(&self, configuration: &Configuration) -> bool {
        self.role.is_none_or(|(is_voter, is_witness)| {
            [0, self.incarnation.unwrap_or_default().0]
                .contains(&configuration.incarnation(self.id).0)
                && configuration.is_member(self.id)
                && (configuration.is_voter(self.id) || !is_voter)
                && configuration.is_witness(self.id) == is_witness
        })
    }
}

impl<A: Application> World<'_, A> {
    /// Corrupts a file on `host`. If the cluster cannot tolerate the loss of that disk, this happens
    /// only rarely, or if the server `has_shut_down` so that the operator can keep a copy.
    pub(super) fn corrupt(&mut self, host: usize, word: u64, has_shut_down: bool) -> bool {
        let is_tolerated = self.tolerates_loss_of(host);
        let can_copy = has_shut_down && self.servers[host].damage.is_none();
        // Damage to a server that is being repaired takes no further copy away.
        let is_repeated = self.servers[host].is_being_repaired;
        let is_risked = !self.groups.spares_hosts && (can_copy || word >> 40 & 63 == 0);
        let is_chosen = is_tolerated || is_repeated || is_risked;
        if self.phase != Some(Phase::Chaos) || !is_chosen || self.highest_commit == LogIndex::ZERO {
            return false;
        }
        let is_changing = self.caller(self.operator()).is_some_and(|it| it.tasks.has(Duty::Calls));
        let id = self.servers[host].id;
        let configuration = self.settled_configuration().filter(|it| it.is_member(id));
        let role = configuration.filter(|it| !is_changing && !it.is_joint());
        let role = role.map(|it| (it.is_voter(id), it.is_witness(id)));

        let server = &mut self.servers[host];
        let original = can_copy.then(|| server.disk.fork());
        let kind = Corruption::ALL[(word >> 48) as usize % Corruption::ALL.len()];
        let Some(description) = server.disk.corrupt(kind, word) else { return false };
        server.role = server.role.or(role.filter(|_| !server.is_lost));
        let damage = server.damage.get_or_insert(Damage { original, ..Damage::default() });
        let is_rollback = matches!(kind, Corruption::LostWrite | Corruption::Older);
        if is_rollback {
            *damage.rollback.get_or_insert(false) |= server.has_lost_power;
        }
        damage.has_damaged_log |= description.contains("journal");
        damage.has_damaged_members |= description.contains("MEMBERS");
        damage.has_older_manifest |= is_rollback && description.contains("MANIFEST");
        if damage.has_damaged_log && damage.has_older_manifest {
            damage.rollback = Some(true);
        }
        self.note(|| description);
        true
    }

    /// Takes in a line of a server's log, or the reason for its exit.
    pub(super) fn read_log(&mut self, host: usize, line: &str) {
        let Some(server) = self.servers.get_mut(host) else { return };
        if let Some(damage) = &mut server.damage
            && let Some((file, _)) =
                line.split_once(" is damaged: ").or(line.split_once("founding: the backup "))
        {
            damage.is_reported |= file.split('/').nth(1) == Some(&server.id.to_string())
                && !file.starts_with("the vote of");
        }
    }

    /// Checks that the server on `host`, which considers itself damaged, is right.
    pub(super) fn on_damage_noticed(&mut self, host: usize, claim: impl FnOnce() -> String) {
        let server = &mut self.servers[host];
        let (id, is_false) = (server.id, server.damage.is_none());
        server.is_being_repaired = true;
        if let Some(damage) = &mut server.damage {
            damage.noticed_at.get_or_insert(self.highest_commit);
        }
        self.check(Defect::FalseCorruption, Some(id), is_false.then(claim));
    }

    /// Checks that the server on `host` had a reason to start with a new incarnation, and that the
    /// others have committed an entry without it since.
    pub(super) fn on_set_aside(&mut self, host: usize) {
        let Server { id, damage, .. } = &self.servers[host];
        let (id, noticed_at) = (*id, damage.as_ref().map(|damage| damage.noticed_at));
        let problem = noticed_at.is_none().then(|| format!("{id} started with a new incarnation"));
        self.check(Defect::FalseCorruption, Some(id), problem);
        let is_early = noticed_at.flatten().is_none_or(|index| self.highest_commit <= index);
        let problem =
            is_early.then(|| format!("nothing was committed since {id} found its damage"));
        let problem = problem.filter(|_| !self.excuse_rollback(host, "its incarnation is gone"));
        self.check(Defect::PrematureRepair, Some(id), problem);
        self.forget_disk(host);
    }

    /// Ends the run as excused if the directory on `host` may have been rolled back without a trace,
    /// which explains the `loss`. Returns whether it has done so.
    pub(super) fn excuse_rollback(&mut self, host: usize, loss: &str) -> bool {
        let Server { id, damage, .. } = &self.servers[host];
        let is_hidden = damage.as_ref().is_some_and(|it| it.rollback == Some(true));
        if is_hidden {
            self.excused = Some(format!("the rollback of {id} is undetectable: {loss}"));
            self.phase = None;
        }
        is_hidden
    }

    /// Returns `false` if `configuration` has lost a disk, and its witnesses cannot make up for that.
    /// They help only if a data voter has all their entries, and with the option
    /// `witness_after_data_copy` only if there are two data voters.
    pub(super) fn has_enough_data(&self, configuration: &Configuration) -> bool {
        [configuration.voters(), configuration.outgoing()].into_iter().all(|voters| {
            let intact = voters.iter().filter(|it| self.is_intact(configuration, **it));
            let nodes = intact.filter_map(|it| self.servers[it.0 as usize - 1].node());
            let (witnesses, data): (Vec<&Node>, Vec<&Node>) =
                nodes.partition(|node| configuration.is_witness(node.id()));
            let newest = |nodes: &[&Node]| nodes.iter().map(|node| node.last()).max();
            let needs_two = data.iter().any(|node| node.options().witness_after_data_copy);
            witnesses.is_empty()
                || witnesses.len() + data.len() == voters.len()
                || newest(&data) >= newest(&witnesses) && data.len() > usize::from(needs_two)
        })
    }

    /// Returns whether the server on `host` takes itself for one of only two voters, although the other
    /// has a quorum alone by now. It does not wait for a repair, so the operator must replace its disk.
    pub(super) fn has_missed_its_demotion(&self, host: usize) -> bool {
        let server = &self.servers[host];
        let votes = |configuration: &Configuration| configuration.is_voter(server.id);
        self.servers.len() == 2
            && server.node().is_some_and(|node| votes(node.configuration_in_force_ref()))
            && self.settled_configuration().is_some_and(|it| !it.is_joint() && !votes(it))
    }

    /// Returns whether the directory on `host` has lost both its log and its list of members, while the
    /// others have a quorum. Its server may take it for another program's, and then repairs nothing.
    pub(super) fn is_unrecognizable(&self, host: usize) -> bool {
        let Server { disk, damage, .. } = &self.servers[host];
        let is_corrupt = damage.as_ref().is_some_and(|damage| damage.has_damaged_members);
        let names = disk.fork().mount().list().unwrap_or_default();
        !names.iter().any(|name| name.starts_with("journal") || name == "MEMBERS" && !is_corrupt)
            && self.settled_configuration().is_some()
            && self.is_recoverable()
    }

    /// Returns whether corruption has left the directory on `host` without a log and a format, and
    /// `error` tells the operator to start the server in an empty one.
    pub(super) fn has_lost_all_files(&self, host: usize, error: &StoreError) -> bool {
        let Server { disk, damage, .. } = &self.servers[host];
        let is_reported = matches!(error, StoreError::Gone { .. } | StoreError::NotEmpty { .. });
        let is_essential = |name: &String| name.starts_with("journal") || name == "FORMAT";

        is_reported
            && damage.is_some()
            && disk.fork().mount().list().is_ok_and(|names| !names.iter().any(is_essential))
    }

    /// Puts the intact files of a damaged server back, if the cluster has no quorum without them.
    pub(super) fn put_files_back(&mut self) {
        for host in 0..self.servers.len() {
            let is_ready =
                self.node(host).is_some_and(|node| node.can_vote() && node.commit().0 > 0);
            let server = &mut self.servers[host];
            server.is_being_repaired &= !is_ready;
            server.damage.iter_mut().for_each(|damage| damage.is_reported &= !is_ready);
            let has_copy =
                server.damage.as_ref().is_some_and(|it| it.is_reported && it.original.is_some());
            if !has_copy || self.is_recoverable() {
                continue;
            }
            self.begin_event("operator", host);
            self.crash(host, false, 0);
            let server = &mut self.servers[host];
            let id = server.id;
            if let Some(original) = server.damage.take().and_then(|damage| damage.original) {
                original.fail(None);
                original.set_free_bytes(None);
                server.disk = original;
            }
            self.note(|| format!("the operator puts the intact files of {id} back"));
        }
    }
}
