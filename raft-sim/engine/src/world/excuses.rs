//! The states from which the simulator requires no recovery. `docs/reference/rules.md` lists them.

use raft_core::{NodeId, Role};

use super::node::{host::Host, hosts::Hosts};
use crate::schedule::plan::Knobs;

/// The nodes that healing has kept in the cluster.
pub(super) struct HealedCluster<'a> {
    hosts: &'a Hosts,
    knobs: &'a Knobs,
}

impl<'a> HealedCluster<'a> {
    pub(super) const fn new(hosts: &'a Hosts, knobs: &'a Knobs) -> Self {
        Self { hosts, knobs }
    }

    /// Returns the reason why the healed cluster need not recover, if there is one.
    pub(super) fn excuse(&self) -> Option<&'static str> {
        if !self.has_quorum() {
            Some("the healed nodes have no quorum")
        } else if self.has_disruptive_node() {
            Some("a removed node campaigns without Pre-Vote")
        } else {
            None
        }
    }

    /// Returns whether the nodes that were able to boot form a quorum in the configuration of some node.
    fn has_quorum(&self) -> bool {
        // Ignore nodes that have missed a committed configuration, because they cannot win an
        // election with their older one.
        let committed = self
            .hosts
            .healed()
            .map(|host| &host.view)
            .filter(|view| view.configuration <= view.commit);
        let newest = committed.map(|view| view.configuration).max().unwrap_or_default();

        let may_campaign = |host: &&Host| {
            let is_joining = host.cannot_vote() && !host.view.voters.contains(&host.id);
            !host.boot_failed && !host.gone && !is_joining && host.view.configuration >= newest
        };
        self.hosts.healed().filter(may_campaign).any(|host| {
            let view = &host.view;
            let voters = self.hosts.voters_in(view);
            let can_win = |half: &[NodeId]| {
                self.has_healed_quorum(half) && !self.is_barred_by_early_voter(host, half)
            };
            can_win(voters) && (view.outgoing.is_empty() || can_win(&view.outgoing))
        })
    }

    /// Returns whether `candidate` cannot win among `voters` without a node whose longer log adds an
    /// early voter that must abstain. Only a leader could bring that voter up to date.
    fn is_barred_by_early_voter(&self, candidate: &Host, voters: &[NodeId]) -> bool {
        let is_early_addition = |host: &Host| !voters.contains(&host.id) && must_abstain(host);
        let refuses = |host: &&Host| {
            let view = &host.view;
            view.last > candidate.view.last
                && view.role != Role::Leader
                && view.configuration > view.commit
                && self.intact_among(&view.voters).any(is_early_addition)
        };

        let intact = self.intact_among(voters).count();
        let refusals = self.intact_among(voters).filter(refuses).count();
        refusals > 0 && 2 * (intact - refusals) <= voters.len()
    }

    /// Returns whether the healed nodes form a majority of `voters`.
    ///
    /// An early voter that has not caught up cannot make up for a voter that is gone. It looks like a
    /// wiped member that has kept its incarnation, and such a member must not vote.
    fn has_healed_quorum(&self, voters: &[NodeId]) -> bool {
        let alive = || self.healed_among(voters);
        if !alive().any(must_abstain) {
            return 2 * alive().count() > voters.len();
        }

        let intact = || self.intact_among(voters);
        let able = intact().filter(|host| !must_abstain(host)).count();
        intact().count() == voters.len() || 2 * able > voters.len()
    }

    /// Returns whether some node can depose every leader indefinitely. Without Pre-Vote, a node
    /// that does not know of its removal raises the term of every node that it asks for a vote
    /// (thesis §4.2.3). With check-quorum, the core ignores such requests while it has a leader.
    fn has_disruptive_node(&self) -> bool {
        let knobs = self.knobs;
        if knobs.pre_vote || (knobs.check_quorum && self.hosts.healed().any(Host::runs_core)) {
            return false;
        }

        let newest = self.hosts.healed().max_by_key(|host| host.view.last);
        let Some(newest) = newest else { return false };

        let is_voter =
            |node| newest.view.voters.contains(node) || newest.view.outgoing.contains(node);
        let campaigns = |host: &Host| host.view.role == Role::Candidate;
        !newest.view.voters.is_empty()
            && self.hosts.healed().any(|host| campaigns(host) && !is_voter(&host.id))
    }

    /// Returns those of `nodes` that were healed and able to boot, and whose log no script has taken.
    fn healed_among(&self, nodes: &[NodeId]) -> impl Iterator<Item = &Host> {
        let is_usable = |host: &Host| !host.boot_failed && !host.condition.lost_log;
        self.hosts.healed().filter(move |host| is_usable(host) && nodes.contains(&host.id))
    }

    fn intact_among(&self, nodes: &[NodeId]) -> impl Iterator<Item = &Host> {
        self.healed_among(nodes).filter(|host| !host.is_lost())
    }
}

/// Returns whether `host` was made a voter before it could vote, and still cannot.
fn must_abstain(host: &Host) -> bool {
    host.condition.is_early_voter && (host.cannot_vote() || host.view.voters.is_empty())
}
