//! All servers of a run, and what has happened to their data as a whole.

use core::ops::{Deref, DerefMut};

use raft_core::{ConfigAction, Configuration, LogIndex, NodeId, driver::NodeState};

use super::{
    damage::MemberRole,
    host_of,
    operator::removes,
    servers::{Server, old_servers},
};
use crate::{fault::fates::Fates, runtime::fs::Corruption, schedule::Schedule, tape::Reporter};

/// The servers, which dereference to a slice in which they have the same indexes as their hosts.
pub(super) struct Servers {
    all: Vec<Server>,
    highest_commit: LogIndex,
    is_version_raised: bool,
    has_disk_faults: bool,
    /// Whether a file has been corrupted at a random place, which may destroy the last copy of an entry.
    has_arbitrary_damage: bool,
}

impl Deref for Servers {
    type Target = [Server];

    fn deref(&self) -> &[Server] {
        &self.all
    }
}

impl DerefMut for Servers {
    fn deref_mut(&mut self) -> &mut [Server] {
        &mut self.all
    }
}

impl Servers {
    pub(super) fn new(schedule: &Schedule, fates: &Fates) -> Self {
        let ids = (1..=u64::from(schedule.plan.nodes())).map(NodeId);
        Self {
            all: ids.map(|id| Server::new(schedule, fates, id)).collect(),
            highest_commit: LogIndex::ZERO,
            is_version_raised: old_servers(schedule).is_empty(),
            has_disk_faults: false,
            has_arbitrary_damage: false,
        }
    }

    /// Returns the state of the server `id` as of its last step.
    pub(super) fn node_of(&self, id: NodeId) -> Option<&NodeState> {
        self.all[host_of(id)].node()
    }

    /// Returns the highest commit index that any node of the current cluster has had.
    pub(super) const fn highest_commit(&self) -> LogIndex {
        self.highest_commit
    }

    pub(super) fn note_commit(&mut self, commit: LogIndex) {
        self.highest_commit = self.highest_commit.max(commit);
    }

    /// Records that a new cluster, which has committed nothing, replaces the current one.
    pub(super) const fn forget_commits(&mut self) {
        self.highest_commit = LogIndex::ZERO;
    }

    /// Returns whether the cluster may run at the new version, which forbids downgrades.
    pub(super) const fn is_version_raised(&self) -> bool {
        self.is_version_raised
    }

    pub(super) const fn raise_version(&mut self) {
        self.is_version_raised = true;
    }

    /// Returns whether some disk has been made to fail, or has been corrupted.
    pub(super) const fn has_disk_faults(&self) -> bool {
        self.has_disk_faults
    }

    pub(super) const fn note_disk_fault(&mut self) {
        self.has_disk_faults = true;
    }

    /// Corrupts a file on `host` at a random place, as [`Server::corrupt`] describes.
    pub(super) fn corrupt(
        &mut self,
        host: usize,
        kind: Corruption,
        role: Option<MemberRole>,
        word: u64,
    ) -> Option<String> {
        let description = self.all[host].corrupt(kind, role, word)?;
        self.has_disk_faults = true;
        self.has_arbitrary_damage = true;
        Some(description)
    }

    /// Records that the schedule requests `action`, which overrides the roles that the servers would
    /// otherwise have to regain.
    pub(super) fn on_change_requested(&mut self, action: &ConfigAction) {
        for server in &mut self.all {
            server.role = None;
            server.replacement.on_other_change(removes(action, server.id));
        }
        if let ConfigAction::AddVoter { node, witness: true, .. }
        | ConfigAction::AddLearner { node, witness: true, .. }
        | ConfigAction::ToWitness { node } = *action
        {
            self.all.iter_mut().for_each(|server| server.was_witness |= server.id == node);
        }
    }

    /// Returns whether `member` still has the disk that `configuration` expects, and has not reported
    /// it as damaged.
    pub(super) fn is_intact(&self, configuration: &Configuration, member: NodeId) -> bool {
        let expected = configuration.incarnation(member);
        self.all.iter().any(|server| {
            server.id == member
                && !server.damage.as_ref().is_some_and(|damage| damage.is_reported)
                && !(server.awaits_entries && self.has_arbitrary_damage)
                && server.incarnation.is_some_and(|actual| expected.0 == 0 || actual == expected)
        })
    }

    /// Fills in the incarnation of a new member. Returns `false` if a new member has none, or if the
    /// action cannot say which of its successive disks is meant.
    pub(super) fn fill_in_incarnation(
        &self,
        action: &mut ConfigAction,
        reporter: &Reporter,
    ) -> bool {
        let disks = |node: &NodeId| reporter.incarnations.get(node).map_or(&[][..], Vec::as_slice);
        match action {
            ConfigAction::AddVoter { node, incarnation, .. }
            | ConfigAction::AddLearner { node, incarnation, .. } => {
                let server = self.all.iter().find(|server| server.id == *node);
                let Some(current) = server.and_then(|server| server.incarnation) else {
                    return false;
                };
                *incarnation = current;
                true
            }
            ConfigAction::ReplaceVoters { voters, .. } => {
                voters.iter().all(|voter| disks(voter).len() == 1)
            }
            _ => true,
        }
    }

    /// Returns whether the server `id` has started, and has never lost its data.
    pub(super) fn has_first_disk(&self, id: NodeId, reporter: &Reporter) -> bool {
        let has_disk =
            self.all.iter().any(|server| server.id == id && server.incarnation.is_some());
        has_disk && reporter.incarnations.get(&id).is_some_and(|disks| disks.len() == 1)
    }
}
