//! Corrupts the files of servers, and checks how the cluster deals with that.
//!
//! The operator repairs nothing while the intact members have a quorum, so the cluster reaches the
//! goals of the run only if it heals by itself. Without such a quorum, a run is excused only by the
//! damage that servers have reported together with the name of their directory.

use std::io;

use raft_core::{Configuration, LogIndex};
use raft_runtime::store::StoreError;

use super::{World, servers::Server};
use crate::{
    oracle::{About, Cause, Details, Phase, coverage::Point, servers},
    runtime::{Application, fs::Corruption},
    schedule::{Theme, plan::AxisId},
};

/// If the cluster cannot tolerate the loss of a running server's disk, one in this many attempts
/// corrupts it anyway, unless the run spares the hosts. That is rare, because the run then shows
/// little more.
const RISK_RUNNING_ONE_IN: u64 = 256;
/// Like [`RISK_RUNNING_ONE_IN`], for a server that has shut down.
const RISK_STOPPED_ONE_IN: u64 = 64;

/// A possible loss of the newest durable writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rollback {
    Detectable,
    /// The loss leaves no trace, because of a power loss or because `MANIFEST` and the log have
    /// gone back together.
    Hidden,
}

/// The corruption of one incarnation of a data directory.
#[derive(Default)]
pub(super) struct Damage {
    /// Whether only payloads have been corrupted, of entries that are intact on every other disk.
    pub(super) has_only_payloads: bool,
    rollback: Option<Rollback>,
    has_older_manifest: bool,
    has_damaged_log: bool,
    has_damaged_members: bool,
    has_damaged_format: bool,
    /// Whether the server has named its directory as damaged, in its log or in its exit status.
    pub(super) is_reported: bool,
    /// The highest commit index in the cluster when the server stopped its node for the damage.
    noticed_at: Option<LogIndex>,
}

impl Damage {
    pub(super) fn of_payloads() -> Self {
        Self { has_only_payloads: true, ..Self::default() }
    }

    pub(super) fn hidden_rollback() -> Self {
        Self { rollback: Some(Rollback::Hidden), ..Self::default() }
    }

    /// Records a power loss, after which a rollback looks like the loss of unsynced writes.
    pub(super) const fn on_power_loss(&mut self) {
        if self.rollback.is_some() {
            self.rollback = Some(Rollback::Hidden);
        }
    }

    /// Records a corruption of `file`. `has_lost_power` specifies whether the server has lost power
    /// since its node last started.
    fn add(&mut self, kind: Corruption, file: &str, has_lost_power: bool) {
        self.has_only_payloads = false;
        let is_rollback = matches!(kind, Corruption::LostWrite | Corruption::Older);
        if is_rollback {
            self.rollback.get_or_insert(Rollback::Detectable);
            if has_lost_power {
                self.on_power_loss();
            }
        }

        // The prefixes include files such as `MEMBERS.new`, which a rename puts in place.
        self.has_damaged_log |= file.starts_with("journal");
        self.has_damaged_members |= file.starts_with("MEMBERS");
        self.has_damaged_format |= file.starts_with("FORMAT");
        self.has_older_manifest |= is_rollback && file.starts_with("MANIFEST");
        if self.has_damaged_log && self.has_older_manifest {
            self.rollback = Some(Rollback::Hidden);
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct MemberRole {
    pub(super) is_voter: bool,
    pub(super) is_witness: bool,
}

impl Server {
    /// Tells the disk that the process has ended. If it has failed to sync `MANIFEST`, and could not write
    /// it again, the record of the log's length may be lost as in a power loss.
    pub(super) fn end_process(&mut self) {
        if self.disk.has_dropped_last_write("MANIFEST") {
            self.has_lost_power = true;
            self.damage.iter_mut().for_each(Damage::on_power_loss);
        }
        self.awaits_entries = false;
        self.disk.crash();
    }

    pub(super) fn file_names(&self) -> io::Result<Vec<String>> {
        self.disk.fork().mount().list()
    }

    /// Returns whether further damage has deleted all files of a server that awaits its repair. Its
    /// directory then looks like a new volume.
    pub(super) fn has_lost_every_file(&self) -> bool {
        self.is_being_repaired
            && self.damage.is_some()
            && self.file_names().is_ok_and(|names| names.is_empty())
    }

    fn may_have_lost_record(&self) -> bool {
        let has_record =
            self.file_names().is_ok_and(|names| names.iter().any(|name| name == "MEMBERS"));
        !has_record || self.damage.as_ref().is_some_and(|damage| damage.has_damaged_members)
    }

    /// Returns whether corruption has left the directory without a log, an intact `MEMBERS` and an
    /// intact `FORMAT`. Nothing then shows that it is a data directory, so no repair touches it.
    pub(super) fn is_unrecognizable(&self) -> bool {
        let Some(damage) = &self.damage else { return false };
        let is_evidence = |name: &String| match name.as_str() {
            "MEMBERS" => !damage.has_damaged_members,
            "FORMAT" => !damage.has_damaged_format,
            // A repair that was interrupted while it set the files aside must resume.
            "DAMAGED.moving" => true,
            name => name.starts_with("journal"),
        };

        self.file_names().is_ok_and(|names| !names.iter().any(is_evidence))
    }

    /// Returns whether `configuration` gives this server's disk the role that it had before any
    /// damage. An earlier request of the operator may have promoted it since.
    pub(super) fn has_its_role(&self, configuration: &Configuration) -> bool {
        self.role.is_none_or(|MemberRole { is_voter, is_witness }| {
            let listed = configuration.incarnation(self.id);
            let lists_any_disk = listed.0 == 0;
            (lists_any_disk || self.incarnation == Some(listed))
                && configuration.is_member(self.id)
                && (configuration.is_voter(self.id) || !is_voter)
                && configuration.is_witness(self.id) == is_witness
        })
    }

    /// Corrupts a file, after which the server must get its `role` back. Returns a description of the
    /// corruption, unless no file is suitable.
    pub(super) fn corrupt(
        &mut self,
        kind: Corruption,
        role: Option<MemberRole>,
        word: u64,
    ) -> Option<String> {
        let corrupted = self.disk.corrupt(kind, word)?;
        if self.role.is_none() && !self.replacement.is_lost() {
            self.role = role;
        }

        self.damage.get_or_insert_default().add(kind, &corrupted.file, self.has_lost_power);
        Some(corrupted.description)
    }

    /// Notes whether `error`, which the server has logged or exited with, names one of its files as corrupt.
    pub(super) fn read_damage_report(&mut self, error: &StoreError) {
        if let Some(damage) = &mut self.damage
            && let StoreError::Corrupt { file, .. } = error
        {
            damage.is_reported |= file.split('/').nth(1) == Some(&self.id.to_string());
        }
    }

    /// Returns whether the data directory may have gone back without a trace.
    pub(super) fn may_be_rolled_back(&self) -> bool {
        let damage = self.damage.as_ref();
        damage.is_some_and(|damage| damage.rollback == Some(Rollback::Hidden))
    }

    /// Records that the server has noticed damage when the cluster's highest commit index was `commit`.
    fn on_damage_noticed(&mut self, commit: LogIndex) {
        self.is_being_repaired = true;
        self.awaits_entries = false;
        if let Some(damage) = &mut self.damage {
            damage.noticed_at.get_or_insert(commit);
        }

        if self.replacement.awaits_removal() && self.may_have_lost_record() {
            self.replacement.on_early_damage();
        }
    }
}

impl<A: Application> World<'_, A> {
    /// May corrupt a file on `host` without stopping its server. Returns whether it has done so.
    pub(super) fn corrupt_running(&mut self, host: usize, word: u64) -> bool {
        self.corrupt(host, word, RISK_RUNNING_ONE_IN)
    }

    /// May corrupt a file on `host`, whose server has shut down.
    pub(super) fn corrupt_stopped(&mut self, host: usize, word: u64) {
        self.corrupt(host, word, RISK_STOPPED_ONE_IN);
    }

    fn corrupt(&mut self, host: usize, word: u64, risked_one_in: u64) -> bool {
        let is_tolerated = self.tolerates_loss_of(host);
        // Damage to a server that is being repaired takes no further copy away.
        let is_repeated = self.servers[host].is_being_repaired;
        let is_risked = !self.groups.spares_hosts && (word >> 40).is_multiple_of(risked_one_in);
        let is_chosen = is_tolerated || is_repeated || is_risked;
        if !self.phases.is_in(Phase::Chaos)
            || !is_chosen
            || self.servers.highest_commit() == LogIndex::ZERO
        {
            return false;
        }

        let id = self.servers[host].id;
        let role = self
            .cluster()
            .settled_configuration()
            .filter(|members| {
                members.is_member(id) && !members.is_joint() && !self.is_operator_busy()
            })
            .map(|members| MemberRole {
                is_voter: members.is_voter(id),
                is_witness: members.is_witness(id),
            });

        let kind = Corruption::ALL[(word >> 48) as usize % Corruption::ALL.len()];
        self.corrupt_file(host, kind, role, word)
    }

    /// Corrupts a file of the server on `host`, which must then get its `role` back.
    fn corrupt_file(
        &mut self,
        host: usize,
        kind: Corruption,
        role: Option<MemberRole>,
        word: u64,
    ) -> bool {
        let Some(description) = self.servers.corrupt(host, kind, role, word) else { return false };
        let id = self.servers[host].id;
        self.note(|| description.about(&[&id]));
        true
    }

    /// In some focused runs, corrupts one of the directories that a restore has just written.
    pub(super) fn corrupt_restored_copy(&mut self, word: u64) {
        let plan = &self.schedule.plan;
        if Theme::of(&plan.stratum) == Some(Theme::Corruption)
            && plan.has(AxisId::Corruption)
            && plan.voters >= 3
        {
            let host = word % u64::from(plan.voters);
            self.corrupt_file(host as usize, Corruption::FlipBit, None, word);
        }
    }

    /// Checks that the server on `host`, which considers itself damaged, is right.
    pub(super) fn on_damage_noticed(&mut self, host: usize, claim: impl FnOnce() -> Details) {
        let commit = self.servers.highest_commit();
        let server = &mut self.servers[host];
        let id = server.id;
        let is_damaged = server.damage.is_some();
        server.on_damage_noticed(commit);

        self.groups.on_repair(host);
        self.record(servers::check_corruption(id, is_damaged, claim));
    }

    /// Checks that the server on `host` had a reason to start with a new incarnation, and that the
    /// others have committed an entry without it since.
    pub(super) fn on_set_aside(&mut self, host: usize) {
        let Server { id, ref damage, .. } = self.servers[host];
        let is_damaged = damage.is_some();
        let noticed_at = damage.as_ref().and_then(|damage| damage.noticed_at);
        let is_reported = damage.as_ref().is_some_and(|damage| damage.is_reported);

        // A rollback to the time before the first start leaves an empty directory.
        if noticed_at.is_none() && self.servers[host].may_be_rolled_back() {
            self.excuse_rollback(id, "its incarnation is gone");
        } else {
            let claim =
                || Details::named("incarnation", format!("{id} started with a new incarnation"));
            self.record(servers::check_corruption(id, is_damaged, claim));
            self.record(servers::check_repair(id, noticed_at, self.servers.highest_commit()));
            if noticed_at.is_some() {
                self.record(servers::check_damage_report(id, is_reported));
            }
        }

        self.collect_stopped_handles(host);
        self.forget_disk(host);
    }

    /// Notes which servers have recovered from their damage.
    pub(super) fn track_repairs(&mut self) {
        for host in 0..self.servers.len() {
            let is_ready =
                self.hosts[host].node().is_some_and(|node| node.can_vote() && node.commit().0 > 0);
            let server = &mut self.servers[host];
            if !is_ready || server.suspect.is_some() {
                continue;
            }

            if let Some(damage) = &mut server.damage {
                damage.is_reported = false;
            }
            if server.is_being_repaired {
                server.is_being_repaired = false;
                self.count(Point::RepairCompleted);
            }
        }
    }
}

/// Describes an error of a server for a violation. Corruption is identified by the kind of its file.
pub(super) fn details_of(error: &raft_runtime::Error) -> Details {
    let details = Details::quote(error.to_string());
    let raft_runtime::Error::Store(error) = error else { return details };
    let StoreError::Corrupt { file, .. } = &**error else { return details };

    let name = file.rsplit('/').next().unwrap_or(file);
    let kind = name.split(|c: char| c.is_ascii_digit()).next().unwrap_or(name);
    details.because(Cause::CorruptFile(kind.to_owned()))
}
