//! What a group looked like when a phase ended without its goal, in kind.
//!
//! Runs that fail for one reason differ in ids, terms and indexes, and in what each node was doing
//! at that very moment. What they share is what the group as a whole could not do: a finding is
//! named by that.

use raft_core::Role;

use super::{World, node::host::Host, phases::Stage};
use crate::{process::MessageKind, units::Ns};

/// Votes that were asked for within so many election timeouts are still being asked for.
const LATELY: u64 = 10;

/// When somebody last asked for votes.
#[derive(Debug, Default)]
pub(super) struct Campaigns(Ns);

impl Campaigns {
    /// A message of this kind is sent.
    pub(super) fn note(&mut self, kind: MessageKind, now: Ns) {
        if matches!(kind, MessageKind::PRE_VOTE | MessageKind::REQUEST_VOTE) {
            self.0 = now;
        }
    }
}

impl World<'_> {
    /// What the present phase waits for, in words without a number.
    pub(super) fn missing_in_kind(&self) -> &'static str {
        let alive = self.core().filter(|host| host.process.is_some());
        let leader = alive.filter(|host| host.view.role == Role::Leader);
        let Some(leader) = leader.max_by_key(|host| host.view.term) else {
            let since = self.watch.now.saturating_sub(self.campaigns.0);
            return if since > self.election().saturating_mul(LATELY) {
                "nobody leads or asks for votes"
            } else {
                "nobody wins an election"
            };
        };
        let view = &leader.view;
        if view.commit < view.last.index {
            return if view.outgoing.is_empty() {
                "somebody leads and nothing commits"
            } else {
                "nothing commits in a joint configuration"
            };
        }
        if self.stage == Stage::Quiesce {
            return self.unquiet_in_kind(leader);
        }
        let open = self.clients.iter().filter_map(|client| client.open.as_ref());
        if open.clone().any(|open| !open.call.is_read()) {
            "a write is not answered"
        } else if open.count() > 0 {
            "a read is not answered"
        } else {
            "members are not done"
        }
    }

    fn unquiet_in_kind(&self, leader: &Host) -> &'static str {
        let commit = leader.view.commit;
        if self.replacing.is_open() {
            "a lost disk is not replaced"
        } else if self.members().any(|host| host.process.is_none()) {
            "a member is down"
        } else if self.members().any(|host| host.view.last.index < commit) {
            "a member lags or has no data"
        } else if self.members().any(|host| host.view.commit < commit) {
            "a member does not hear what is committed"
        } else {
            "a member does not apply what is committed"
        }
    }
}
