//! `healthy` and `promise-expiry`: after healing, the group becomes healthy in every respect.
//!
//! The simulated operator makes one request at a time, and waits for the group to become healthy
//! before the first request and after each one. Healthy means that there is a leader with a lease
//! if leases are enabled, every member has the role and settings that the newest configuration
//! gives it, all accepted requests have completed, and no member reports a problem.

use raft_core::{LogIndex, Membership, NodeId, Term};

use super::{
    removals::{Removals, lists_member},
    snapshot_policy::SnapshotPolicy,
};
use crate::{
    oracle::{About, Broken, Check, Cluster, Defect, NodeState},
    process::Standing,
    schedule::{Operation, strike::Demand},
    units::{Ns, time},
};

/// The number of rounds (`Strictness::round`) within which the group must become healthy.
pub(super) const DEADLINE_ROUNDS: u64 = 60;
/// The number of consecutive accepted requests without effect that is a violation. A leadership
/// transfer gets at least one attempt for each other voter.
const ATTEMPTS_MAX: u32 = 4;

/// A leader and the term that it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderInTerm {
    /// The position of the node in the cluster.
    pub(crate) n: usize,
    pub(crate) term: Term,
}

/// An accepted request that must have taken effect once the group is healthy.
#[derive(Debug)]
struct ExpectedRequest {
    operation: Operation,
    /// The position of the leader at the time of the request.
    leader: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Healthy {
    /// The time by which the group must be healthy again.
    deadline: Ns,
    /// The leader's commit index when the operator last made a request.
    backlog_end: LogIndex,
    /// The most entries up to that index that all nodes together have held since then.
    backlog_stored: u64,
    /// The leader and its term at the time of the last request, if that request must not cause a
    /// leader change.
    stable_leader: Option<LeaderInTerm>,
    /// The last request, if it must have taken effect once the group is healthy.
    expected: Option<ExpectedRequest>,
    /// How often in a row an expected request had no effect.
    ineffective: u32,
    pub(crate) removals: Removals,
}

impl Healthy {
    /// Gives the group a new deadline to become healthy.
    pub(crate) fn restart_deadline(&mut self, cluster: &impl Cluster) {
        self.backlog_end = cluster.leader().map_or(LogIndex::ZERO, |n| cluster.node(n).view.commit);
        self.backlog_stored = self.stored(cluster);
        self.extend_deadline(cluster);
    }

    /// Extends the deadline if a node has caught up further, because a long backlog on a slow disk can
    /// take any time. The backlog is finite, so a group that is stuck still misses its deadline.
    pub(crate) fn note_catch_up(&mut self, cluster: &impl Cluster) {
        let stored = self.stored(cluster);
        if stored > self.backlog_stored {
            self.backlog_stored = stored;
            self.extend_deadline(cluster);
        }
    }

    fn stored(&self, cluster: &impl Cluster) -> u64 {
        cluster.nodes().map(|node| node.view.last.index.min(self.backlog_end).0).sum()
    }

    fn extend_deadline(&mut self, cluster: &impl Cluster) {
        let allowed = cluster.strictness().round().saturating_mul(DEADLINE_ROUNDS);
        self.deadline = cluster.now().saturating_add(allowed);
    }

    /// Whether `problem` is a violation now, or may still go away before the deadline.
    pub(crate) fn is_final(&self, cluster: &impl Cluster, problem: &Broken) -> bool {
        cluster.now() >= self.deadline || problem.is(Defect::LeaderDeposed)
    }

    /// Records that the operator requested `operation`. `leader` is the leader at that time.
    pub(crate) fn on_request(
        &mut self,
        cluster: &impl Cluster,
        operation: &Operation,
        accepted: bool,
        leader: Option<LeaderInTerm>,
    ) {
        if accepted && must_take_effect(cluster, operation) {
            self.expected = leader
                .map(|leader| ExpectedRequest { operation: operation.clone(), leader: leader.n });
        }
        self.stable_leader =
            if accepted && keeps_the_leader(cluster, operation) { leader } else { None };
        self.restart_deadline(cluster);
    }

    /// Returns the last request if it had no effect although the group is healthy, so that the
    /// operator can repeat it. The check fails once that has happened too often.
    pub(crate) fn take_ineffective_request(
        &mut self,
        cluster: &impl Cluster,
    ) -> Option<(Operation, Check)> {
        let ExpectedRequest { operation, leader: before } = self.expected.take()?;
        let leader = cluster.leader()?;
        let NodeState { id, view, .. } = cluster.node(leader);

        let (done, defect, request) = match &operation {
            Operation::AddVoter { member, .. } => {
                let member = NodeId(*member);
                (view.voters.contains(&member), Defect::CannotJoin, format!("add voter {member}"))
            }
            _ => (leader != before, Defect::CannotTransfer, "transfer the leadership".to_owned()),
        };
        self.ineffective = if done { 0 } else { self.ineffective + 1 };

        // A leader learns only by asking which voters decline, so it may have to try each of them.
        let targets = if defect == Defect::CannotTransfer { view.voters.len() } else { 0 };
        let check = match self.ineffective {
            0 => return None,
            count if count < ATTEMPTS_MAX || count as usize + 1 < targets => Ok(()),
            count => defect.at(
                id,
                format!("{id} accepted {count} requests to {request}, and none succeeded")
                    .about(&[&id]),
            ),
        };
        Some((operation, check))
    }

    /// Returns the first respect in which the group is not healthy at this moment.
    pub(crate) fn check(&self, cluster: &impl Cluster, snapshots: &SnapshotPolicy) -> Check {
        let healed = || (0..cluster.size()).filter(|n| !cluster.node(*n).faults.excluded);
        let Some(leader) = cluster.leader().filter(|n| !cluster.node(*n).faults.excluded) else {
            let term = healed().map(|n| cluster.node(n).view.term).max().unwrap_or_default();
            return Defect::NoLeader
                .at(None, format!("the healed nodes have reached term {term}").about(&[&term]));
        };

        self.check_leader(cluster, leader)?;
        let Some(status) = cluster.status(leader) else { return Ok(()) };
        let leader = cluster.node(leader);
        check_leadership(cluster, &leader, &status)?;

        let repaired = || healed().filter(|n| !cluster.node(*n).faults.unrepaired);
        repaired().try_for_each(|n| check_member(cluster, n, &self.removals, &leader, &status))?;
        for n in repaired() {
            let removed = !lists_member(&leader, cluster.node(n).id);
            let checks = [
                snapshots.check_requested(cluster, n, removed),
                if removed { Ok(()) } else { check_promise(cluster, n) },
                snapshots.check_size(cluster, n, removed),
            ];
            // The operator would wait forever for a condition whose rule is disabled.
            let mut problems = checks.into_iter().filter_map(Result::err);
            if let Some(problem) = problems.find(|problem| !cluster.ignores(problem.rule)) {
                return Err(problem);
            }
        }
        Ok(())
    }

    fn check_leader(&self, cluster: &impl Cluster, leader: usize) -> Check {
        let node = cluster.node(leader);
        let id = node.id;
        let term = node.view.term;

        if let Some(LeaderInTerm { n: before, term: old_term }) = self.stable_leader
            && (before != leader || old_term != term)
            // A leader with priority 0 may legitimately transfer leadership to another node.
            && !cluster.node(before).faults.passive
        {
            let old = cluster.node(before).id;
            return Defect::LeaderDeposed.at(
                old,
                format!(
                    "{old} led term {old_term} and no fault occurred, but {id} now leads term {term}"
                ).about(&[&old, &id, &old_term, &term]),
            );
        }

        if node.faults.unrepaired {
            return Defect::FaultyLeader.at(
                id,
                format!(
                    "{id} leads term {term} with a faulty disk or state machine, although the other \
                     voters form a quorum"
                ).about(&[&id, &term]),
            );
        }
        Ok(())
    }
}

/// Checks that the leader has finished its membership changes and holds its lease.
fn check_leadership(cluster: &impl Cluster, leader: &NodeState<'_>, status: &Standing) -> Check {
    let NodeState { id, view, .. } = *leader;
    let index = view.configuration;
    let commit = view.commit;

    let unfinished = if view.outgoing.is_empty() {
        (index > commit).then_some(Defect::ChangeNotCommitted)
    } else {
        Some(if status.waits_to_leave { Defect::LeaveJointIgnored } else { Defect::StuckInJoint })
    };
    if let Some(defect) = unfinished {
        return defect.at(
            id,
            format!(
                "leader {id} uses the configuration at index {index} and has committed {commit}"
            )
            .about(&[&id, &index]),
        );
    }

    match &status.no_lease {
        // In older protocol versions, voters do not make the promises on which leases rely, so a
        // lease is required only after all nodes are upgraded.
        Some(why) if cluster.all_upgraded() => Defect::NoLease
            .at(id, format!("{why}: {id} leads term {}", view.term).about(&[&id, &view.term])),
        _ => Ok(()),
    }
}

/// Checks that node `n` has no requests pending, and agrees with the leader about its membership.
fn check_member(
    cluster: &impl Cluster,
    n: usize,
    removals: &Removals,
    leader: &NodeState<'_>,
    leader_status: &Standing,
) -> Check {
    let node = cluster.node(n);
    let id = node.id;
    if !node.up {
        return Defect::MemberDown.at(id, format!("{id} is not running").about(&[&id]));
    }

    let Some(status) = cluster.status(n) else { return Ok(()) };
    if status.open > 0 {
        return Defect::RequestsPending
            .at(id, format!("{id} still holds {} requests", status.open).about(&[&id]));
    }
    for (defect, count) in [
        (Defect::OperationResultMissing, cluster.pending_operations(n)),
        (Defect::ProposalResultMissing, cluster.pending_proposals(n).count()),
        (Defect::ReadResultMissing, cluster.pending_reads(n).count()),
    ] {
        if count > 0 {
            let details = format!("{id} has empty queues, but {count} callers still wait for it")
                .about(&[&id]);
            return defect.at(id, details);
        }
    }

    let view = leader.view;
    let own = status.membership;
    let votes = view.voters.contains(&id) || view.outgoing.contains(&id);
    let details = || {
        format!("{id} disagrees with the configuration at index {}", view.configuration)
            .about(&[&id, &view.configuration])
    };
    let configured = match (votes, view.members.contains(&id)) {
        (true, true) => Membership::Voter,
        (true, false) => Membership::Witness,
        (false, true) => Membership::Learner,
        // A non-voting witness is in neither list, so accept the membership that the node reports.
        _ if matches!(own, Membership::Removed | Membership::Blank | Membership::Witness) => {
            return Ok(());
        }
        _ if !removals.can_be_told(cluster, leader, &node) => return Ok(()),
        _ => return Defect::RemovalUnnoticed.ending_in(own, id, details()),
    };
    if own != configured {
        let ending = format!("{configured} acts as a {own}");
        return Defect::WrongMembership.ending_in(ending, id, details());
    }

    check_caught_up(&node, &status, leader, leader_status)
}

/// Checks that a member follows the leader, has the leader's state, and reports that it is healthy.
fn check_caught_up(
    node: &NodeState<'_>,
    status: &Standing,
    leader: &NodeState<'_>,
    leader_status: &Standing,
) -> Check {
    let NodeState { id, view: own, .. } = *node;
    let view = leader.view;
    let differs = |defect: Defect, ours: String, theirs: String| {
        defect.at(
            id,
            format!("{id} {ours}, but leader {} {theirs}", leader.id).about(&[&id, &leader.id]),
        )
    };

    if !status.running {
        let details = format!("{id} is a {} but reports that it is not running", status.membership)
            .about(&[&id]);
        return Defect::NotRunning.at(id, details);
    }
    if own.leader != Some(leader.id) || own.term != view.term {
        let follows = own.leader.map_or_else(|| "no leader".to_owned(), |node| node.to_string());
        let ours = format!("follows {follows} in term {}", own.term);
        return differs(Defect::NotFollowing, ours, format!("leads term {}", view.term));
    }

    if own.configuration != view.configuration {
        let uses = |index| format!("uses the configuration at index {index}");
        let ours = uses(own.configuration);
        let theirs = uses(view.configuration);
        return differs(Defect::ConfigurationDiffers, ours, theirs);
    }

    // A driver that omits control entries loses the initial settings until the next leader
    // replicates them again.
    let excused = node.omits_marks && leader_status.as_founded;
    if status.settings != leader_status.settings && !excused {
        let has = |status: &Standing| format!("has {}", crate::plain::words(&status.settings));
        return differs(Defect::SettingsDiffer, has(status), has(leader_status));
    }

    let has_data = view.members.contains(&id);
    let ours = (node.machine.applied(), node.machine.digest());
    let theirs = (view.commit, leader.machine.digest());
    if has_data && ours != theirs {
        let at = |(index, digest)| format!("is at index {index} with digest {digest:016x}");
        return differs(Defect::StateDiffers, at(ours), at(theirs));
    }

    if !status.live || (status.lagging && has_data) {
        let problem = if status.live { "lagging" } else { "not live" };
        let details = format!("{id} has caught up to index {}, but reports {problem}", view.commit)
            .about(&[&id, &view.commit]);
        return Defect::FalseAlarm.at(id, details);
    }
    Ok(())
}

/// Checks that the time for which node `n` promises not to elect another leader also shrinks on its
/// disk after the election timeout was shortened, because a restarted node waits for the stored
/// time.
fn check_promise(cluster: &impl Cluster, n: usize) -> Check {
    let id = cluster.node(n).id;
    let stored = cluster.node(n).disk.hard.promise;

    match cluster.status(n).map(|status| status.promise_ns) {
        Some(current) if stored > current && cluster.demands(Demand::Promptness) => {
            let stored = time(stored);
            let current = time(current);
            Defect::PromiseTooLong.at(
                id,
                format!("{id} has a promise of {stored} on disk, but its settings need {current}")
                    .about(&[&id]),
            )
        }
        _ => Ok(()),
    }
}

/// Returns whether nothing can prevent the request `operation` from taking effect.
fn must_take_effect(cluster: &impl Cluster, operation: &Operation) -> bool {
    // A wiped disk is not readmitted under its old incarnation.
    let usable = |node: &NodeState<'_>| {
        node.up && !(node.faults.excluded || node.faults.unrepaired || node.faults.wiped)
    };

    match operation {
        Operation::AddVoter { member, witness: false, .. } => {
            cluster.find(NodeId(*member)).is_some_and(|node| usable(&node))
        }
        Operation::Transfer { to: 0, .. } => cluster.leader().is_some_and(|leader| {
            let NodeState { id, view, .. } = cluster.node(leader);
            let with_data = view.voters.iter().filter(|voter| view.members.contains(voter));
            let can_lead = |node: NodeState<'_>| {
                node.id != id && usable(&node) && !node.faults.passive && !node.faults.store_full
            };
            view.outgoing.is_empty()
                && with_data.filter_map(|voter| cluster.find(*voter)).any(can_lead)
        }),
        _ => false,
    }
}

/// Returns whether the request `operation` must not cause a leader change.
fn keeps_the_leader(cluster: &impl Cluster, operation: &Operation) -> bool {
    let knobs = &cluster.schedule().plan.knobs;
    if !knobs.pre_vote || !knobs.check_quorum {
        return false;
    }

    match operation {
        Operation::Settings { .. } | Operation::TakeSnapshot => true,
        // A removed node can reach a higher term, and its first reply then deposes the leader
        // (thesis §3.3).
        Operation::AddVoter { member, .. } => cluster
            .leader()
            .zip(cluster.find(NodeId(*member)))
            .is_none_or(|(leader, joiner)| joiner.view.term <= cluster.node(leader).view.term),
        Operation::Remove { member }
        | Operation::Demote { member }
        | Operation::ToWitness { member } => {
            cluster.leader().is_some_and(|n| cluster.node(n).id.0 != *member)
        }
        _ => false,
    }
}
