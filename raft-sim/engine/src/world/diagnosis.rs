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
}

impl World<'_> {
    /// Classifies the reason why the current phase has not reached its goal.
    pub(super) fn diagnose(&self) -> Stall {
        let alive = self.healed_nodes().filter(|host| host.process.is_some());
        let leaders = alive.filter(|host| host.view.role == Role::Leader);
        let Some(leader) = leaders.max_by_key(|host| host.view.term) else {
            let since = self.watch.now.saturating_sub(self.campaigns.at);
            return if since > self.election().saturating_mul(RECENT_TIMEOUTS) {
                Stall::NoCandidate
            } else {
                Stall::NoWinner
            };
        };

        let view = &leader.view;
        if view.commit < view.last.index {
            return if view.outgoing.is_empty() { Stall::NoCommit } else { Stall::NoJointCommit };
        }
        if self.stage == Stage::Quiesce {
            return self.diagnose_catch_up(leader);
        }

        let pending = self.clients.iter().filter_map(|client| client.pending.as_ref());
        if pending.clone().any(|pending| !pending.call.is_read()) {
            Stall::WritePending
        } else if pending.count() > 0 {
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
