//! Finds the step at which the group is stuck when a phase times out.

use raft_core::Role;

use super::{World, node::host::Host, phases::Stage};
use crate::{oracle::Stall, process::MessageKind, units::Ns};

/// An election counts as ongoing if votes were requested within this many election timeouts.
const RECENT_TIMEOUTS: u64 = 10;

/// The last time at which any node requested votes or pre-votes.
#[derive(Debug, Default)]
pub(super) struct LastCampaign {
    at: Ns,
}

impl LastCampaign {
    /// Records that a message of `kind` is sent at `now`.
    pub(super) fn note(&mut self, kind: MessageKind, now: Ns) {
        if matches!(kind, MessageKind::PRE_VOTE | MessageKind::REQUEST_VOTE) {
            self.at = now;
        }
    }

    /// Returns whether an election counts as ongoing at `now`, with an `election` timeout.
    const fn is_recent(&self, now: Ns, election: Ns) -> bool {
        now.saturating_sub(self.at) <= election.saturating_mul(RECENT_TIMEOUTS)
    }
}

impl World<'_> {
    /// Classifies the reason why the current phase has not reached its goal.
    pub(super) fn diagnose(&self) -> Stall {
        let alive = self.hosts.healed().filter(|host| host.process.is_some());
        let leaders = alive.filter(|host| host.view.role == Role::Leader);
        let Some(leader) = leaders.max_by_key(|host| host.view.term) else {
            let is_electing = self.campaigns.is_recent(self.watch.now, self.election());
            return if is_electing { Stall::NoWinner } else { Stall::NoCandidate };
        };

        let view = &leader.view;
        if view.commit < view.last.index {
            return if view.outgoing.is_empty() { Stall::NoCommit } else { Stall::NoJointCommit };
        }
        if self.phases.stage() == Stage::Quiesce {
            return self.diagnose_catch_up(leader);
        }

        if self.clients.has_pending_write() {
            Stall::WritePending
        } else if self.clients.all_pending().next().is_some() {
            Stall::ReadPending
        } else {
            Stall::MembersBusy
        }
    }

    fn diagnose_catch_up(&self, leader: &Host) -> Stall {
        let commit = leader.view.commit;
        if self.replacement.is_in_progress() {
            Stall::DiskNotReplaced
        } else if self.members().any(|host| host.process.is_none()) {
            Stall::MemberDown
        } else if self.members().any(|host| host.view.last.index < commit) {
            Stall::MemberLags
        } else if self.members().any(|host| host.view.commit < commit) {
            Stall::CommitUnknown
        } else {
            Stall::NotApplied
        }
    }
}
