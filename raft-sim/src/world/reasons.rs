//! What a strict run asks of refusals: each has a true reason, and what the leader knows to do harm is
//! refused.

use raft_core::{LogIndex, NodeId, PeerStatus, Role};

use super::{World, node::host::Host};
use crate::{
    process::NodeView,
    schedule::{Operation, strike::Demand},
    units::Ns,
};

/// Bytes of low priority that may still count when they are applied, beside one entry.
const COUNTED_LATE: u64 = 16 << 10;
/// After so many of the shortest election timeouts without an answer, no leader counts on a voter.
const UNHEARD_FOR: u64 = 3;

impl World<'_> {
    /// Node `n` has refused a write since a queue is full. One is, or nearly so.
    pub(super) fn check_full(&mut self, n: usize) {
        let host = &self.hosts[n];
        let limits = &host.special.plan(&self.schedule.plan).admission;
        if !self.strict.demands(Demand::Reasons) || self.layer.is_some() {
            return;
        }
        let (view, entry) = (&host.view, self.start_of(n).command_bytes_max);
        let count = view.last.index.since(view.applied) + view.loads.deferred.0;
        let open = view.applied.next()..=view.durable;
        let written = host.disk.image.entries.iter().filter(|it| open.contains(&it.position.index));
        let written: usize = written.map(|it| it.payload.len()).sum();
        // Those that are not written, the refused one, and one that counts late: each at its largest.
        let others = (view.last.index.since(view.durable) + 2).saturating_mul(entry);
        let bytes = written as u64 + others + view.loads.deferred_bytes.0 + COUNTED_LATE;
        if count < u64::from(limits.deferred.min(limits.proposals)) && bytes < limits.deferred_bytes
        {
            self.broken(n, "it calls a queue full that has room");
        }
    }

    /// Node `n` has committed more. However much is on its way, the voter that is furthest and holds all
    /// that is committed is ready to lead.
    pub(super) fn check_readiness(&mut self, n: usize) {
        let host = &self.hosts[n];
        let view = &host.view;
        let lag = match host.special.tuning.ready_lag {
            0 => u64::from(self.schedule.plan.conditions.ready_lag),
            own => own,
        };
        let busy = lag > 0 && view.last.index.since(view.commit) >= lag;
        let steady = view.role == Role::Leader && view.outgoing.is_empty();
        if !busy || !steady || !self.strict.demands(Demand::Reasons) {
            return;
        }
        let peers = host.peers();
        let furthest = peers.iter().map(|peer| peer.applied).max();
        let keeps_up = |peer: &&PeerStatus| {
            view.voters.contains(&peer.peer)
                && view.members.contains(&peer.peer)
                && peer.matched >= view.commit.max(view.configuration)
                && Some(peer.applied) == furthest
        };
        let lags = |peer: &PeerStatus| host.process.iter().any(|it| it.calls_lagging(peer.peer));
        if peers.iter().filter(keeps_up).any(lags) {
            self.broken(n, "it calls a voter lagging that keeps up as well as any");
        }
    }

    /// The log of node `n` has changed. If it leads as a witness it has taken nothing that it could be cut
    /// off with.
    pub(super) fn check_witness_appends(&mut self, n: usize) {
        let Host { id, before, view, .. } = &self.hosts[n];
        let leads = |view: &NodeView| view.role == Role::Leader && view.is_witness(*id);
        let grown = before.term == view.term && view.last.index > before.last.index;
        if leads(before) && leads(view) && grown && self.strict.demands(Demand::Reasons) {
            self.broken(n, "it leads as a witness, and lets its log grow");
        }
    }

    /// The machine of `leader` stands still. If it was told that another has run that entry, an operator
    /// who asks for a skip without looking is refused.
    pub(super) fn try_skip(&mut self, leader: usize) {
        let host = &self.hosts[leader];
        let at = host.machine.applied().next();
        let ran = |peer: &PeerStatus| host.view.members.contains(&peer.peer) && peer.applied >= at;
        if host.machine_failed
            && self.strict.demands(Demand::Reasons)
            && host.peers().iter().any(ran)
            && self.operate(0, &Operation::SkipEntry)
        {
            self.broken(leader, "it agrees to skip an entry that it knows another has run");
        }
    }

    /// Whether node `n` must refuse `what`: it takes the vote of one that answers, and of those who would be
    /// left so many are silent, or still being brought up, that the others could elect nobody.
    pub(super) fn must_refuse(&self, n: usize, what: &Operation) -> bool {
        let (Operation::Remove { member } | Operation::Demote { member }) = *what else {
            return false;
        };
        let (host, member) = (&self.hosts[n], NodeId(member));
        let view = &host.view;
        if !self.strict.demands(Demand::Reasons) || !view.voters.contains(&member) {
            return false;
        }
        let joins = |node: &&NodeId| {
            self.place(**node).map(|at| &self.hosts[usize::from(at)]).is_some_and(|host| {
                let serves = !host.disabled && host.disk.image.hard.disabled.is_none();
                let begun = host.process.is_some() && host.view.last.index > LogIndex::ZERO;
                serves && begun && host.view.last.index < view.configuration && host.is_mute()
            })
        };
        let (peers, now) = (host.peers(), host.clock.local(self.watch.now));
        let heard = |node: NodeId, within: Ns| {
            let lately = |peer: &&PeerStatus| {
                peer.answered_at.is_some_and(|at| now.saturating_sub(at.0) <= within)
            };
            peers.iter().filter(lately).find(|peer| peer.peer == node)
        };
        let long = self.longest_election().saturating_mul(UNHEARD_FOR);
        let lost =
            |node: &&NodeId| **node != host.id && heard(**node, long).is_none() || joins(node);
        let left = view.voters.iter().filter(|voter| **voter != member);
        let seated = |peer: &PeerStatus| peer.matched > view.configuration;
        let answers = member == host.id || heard(member, self.election() / 4).is_some_and(seated);
        let lost = left.clone().filter(lost).count();
        view.role == Role::Leader && answers && lost > 0 && 2 * lost >= left.count()
    }

    /// The disk of a survivor has changed. While a recovery is half done, it can be planned anew.
    pub(super) fn check_plan_again(&mut self) {
        if !self.strict.demands(Demand::Reasons) {
            return;
        }
        if let Some((keeper, Err(why))) = self.plan_again() {
            self.broken(keeper, &format!("a recovery that is half done cannot begin again: {why}"));
        }
    }
}
