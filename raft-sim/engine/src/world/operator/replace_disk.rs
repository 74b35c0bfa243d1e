//! Simulates the replacement of a lost disk: the node is removed, started empty with a new
//! incarnation, and added again.
//!
//! A node that returns with an empty disk has forgotten its votes and acknowledgements, so it must
//! not be mistaken for its former self. The operator therefore keeps it down until its removal is
//! committed, and adds it with the new incarnation in the request. This is safe because a quorum
//! tolerates one dead voter. The oracles treat the old incarnation as a dead node and the new one
//! as a different node.

use raft_core::{HardState, Incarnation, LogIndex, Membership, NodeId, Term};

use crate::{
    evidence::Evidence,
    oracle::{Fact, Observation, coverage::Point},
    schedule::{Fault, Operation, strike::Demand},
    world::{
        Event, World,
        event::tie,
        operator::replacement::{Progress, Step},
        queue::Class,
    },
};

/// The minimum number of voters with which the group tolerates the permanent loss of one disk.
const VOTERS_MIN: u32 = 3;
/// The number of election timeouts before the operator notices a disk that was replaced without
/// announcement.
const UNNOTICED_TIMEOUTS: u64 = 8;

impl World<'_> {
    /// Destroys the disk of node `n` if the group can tolerate that, and returns whether it did.
    pub(crate) fn lose_disk(&mut self, n: usize) -> bool {
        if !self.replacement.allows_loss() {
            return false;
        } else if self.strict.on {
            return self.lose_disk_of_member(n);
        }

        let plan = &self.schedule.plan;
        let is_supported = self.kind.promises.operable && plan.voters >= VOTERS_MIN;
        // In a run with membership changes, the node might be added without its new incarnation. A
        // node that was lost with a majority is never readmitted.
        let busy =
            plan.members_change() || self.replacement.is_in_progress() || self.recovery.has_begun();
        // An initial voter that missed the bootstrap cannot vote until a leader contacts it, so
        // count only nodes with a log.
        let has_log = |other: &usize| {
            let host = &self.hosts[*other];
            host.disk.image.last() > LogIndex::ZERO && !host.condition.lost_log
        };
        let remaining = (0..self.hosts.initial_voters().len())
            .filter(|other| *other != n)
            .filter(has_log)
            .count();
        let keeps_quorum = 2 * remaining > self.hosts.initial_voters().len();
        if !is_supported || busy || !keeps_quorum || n >= self.hosts.initial_voters().len() {
            return false;
        }

        self.destroy_disk(n);
        true
    }

    /// Destroys the disk of node `n`, and returns `true`, if all of these conditions hold:
    ///
    /// - Node `n` is running, and is a member of the leader's configuration.
    /// - That configuration is committed, is neither joint nor superseded, and has at least
    ///   [`VOTERS_MIN`] voters.
    /// - The other voters are healthy.
    /// - The system supports operator requests, no disk is being replaced, and no recovery has begun.
    fn lose_disk_of_member(&mut self, n: usize) -> bool {
        let Some(leader) = self.operator_target(Fault::TO_LEADER) else { return false };
        let view = &self.hosts[leader].view;
        let id = self.hosts[n].id;
        let steady = view.outgoing.is_empty()
            && view.configuration <= view.commit
            && !self.hosts.is_superseded(view.configuration)
            && view.voters.len() as u32 >= VOTERS_MIN
            && view.voters.iter().all(|voter| view.members.contains(voter));

        let others = view.voters.iter().filter(|voter| **voter != id);
        let others_are_healthy = others.filter_map(|voter| self.hosts.index_of(*voter)).all(|at| {
            let host = &self.hosts[usize::from(at)];
            // A deposed leader's uncommitted configuration stays effective until it is truncated.
            let depends_on_disk =
                |voters: &[NodeId]| voters.contains(&id) && (voters.len() as u32) < VOTERS_MIN;
            let needs_disk = host.view.configuration > view.configuration
                && (depends_on_disk(&host.view.voters) || depends_on_disk(&host.view.outgoing));
            let has_log = host.disk.image.last() > LogIndex::ZERO;

            host.process.is_some() && has_log && !host.cannot_vote() && !needs_disk
        });

        let busy = self.replacement.is_in_progress() || self.recovery.has_begun();
        let is_possible = self.kind.promises.operable && !busy && self.hosts[n].process.is_some();
        if !(is_possible && steady && others_are_healthy && view.members.contains(&id)) {
            return false;
        }

        self.destroy_disk(n);
        true
    }

    /// Returns whether the group must survive an empty disk under the incarnation of node `n`. That
    /// holds once every other node has durably bound the present disk, unless a downgrade hides the
    /// ids, a recovery drops them, or the empty disk takes itself for a majority.
    fn is_disk_bound(&self, n: usize) -> bool {
        let (id, incarnation) = (self.hosts[n].id, Incarnation(self.hosts[n].incarnation));
        let mut others = self.hosts.iter().filter(|other| other.id != id);
        let is_known = others.all(|other| {
            let hard = other.disk.encoded_hard.clone().and_then(|it| HardState::decode(it).ok());
            hard.is_some_and(|hard| hard.disk_of(id, incarnation).is_some())
        });
        is_known
            && self.level(n).is_none()
            && !self.recovery.is_planned()
            && self.hosts.initial_voters().len() > 1
    }

    fn destroy_disk(&mut self, n: usize) {
        let keeps_incarnation = self.hosts[n].overrides.keeps_incarnation && self.is_disk_bound(n);
        self.replacement.count_loss();
        self.crash(n, false);
        let host = &mut self.hosts[n];
        host.replace_disk();
        if keeps_incarnation {
            host.condition.disguised_boots.push(host.boot + 1..u64::MAX);
            host.condition.unannounced = true;
            host.gone = false;
        }

        let node = host.id;
        let incarnation = host.incarnation;
        self.watch.note(|| Evidence::Wiped { n: node.0, next: Some(incarnation) });
        self.watch.see(Observation::DiskLost { node });
        self.report(n, Fact::DiskLost);

        let mut noticed_at = self.watch.now;
        if self.hosts[n].condition.unannounced {
            self.boot_soon(n);
            noticed_at =
                noticed_at.saturating_add(self.election().saturating_mul(UNNOTICED_TIMEOUTS));
        }
        self.replacement.set_next_step(n, Step::Remove { noticed_at });
        self.schedule_operator();
    }

    /// Wipes the disk of node `n` and restarts the node with its old incarnation, provided that its
    /// removal is committed. Returns whether it did.
    pub(crate) fn wipe_removed(&mut self, n: usize) -> bool {
        let Some(leader) = self.operator_target(Fault::TO_LEADER) else { return false };
        let view = &self.hosts[leader].view;
        let host = &self.hosts[n];
        let named = [&view.voters, &view.outgoing, &view.members];
        // A non-voting witness appears in none of these lists.
        let status = host.process.as_ref().and_then(|process| process.standing());
        let witness = match status.map(|status| status.membership) {
            Some(Membership::Witness) => true,
            Some(Membership::Removed) => false,
            // The node is down or may lag, so only the leader knows whether it still replicates to it.
            _ => view.peers.iter().any(|peer| peer.peer == host.id),
        };

        let is_removed = !witness && !named.iter().any(|list| list.contains(&host.id));
        let is_committed = view.configuration <= view.commit && !view.voters.is_empty();
        let is_idle = !self.replacement.is_in_progress() && !self.recovery.has_begun();
        let has_log = host.disk.image.last() > LogIndex::ZERO;
        if !(self.kind.promises.operable
            && is_removed
            && is_committed
            && is_idle
            && has_log
            && n != leader
            && self.replacement.allows_loss())
        {
            return false;
        }

        self.replacement.count_loss();
        self.crash(n, false);
        let host = &mut self.hosts[n];
        host.erase();
        host.condition.emptied = true;
        let node = host.id;
        self.watch.note(|| Evidence::Wiped { n: node.0, next: None });
        self.watch.see(Observation::DiskEmptied { node });
        self.boot_soon(n);
        true
    }

    /// Runs one visit of the operator, who continues any pending skip or disk replacement. Returns
    /// whether there was such work and a leader was available.
    pub(crate) fn on_operator(&mut self) -> bool {
        self.operator_scheduled = false;
        if self.phases.is_over() || !(self.has_stuck_machine() || self.replacement.is_in_progress())
        {
            return false;
        }

        self.schedule_operator();
        let Some(leader) = self.operator_target(Fault::TO_LEADER) else { return false };
        self.begin("operator", leader);
        self.try_skip(leader);
        self.skip_poison(leader);
        self.continue_replacement(leader);
        true
    }

    /// Asks `leader` for the next step of the disk replacement, once the previous step is
    /// committed.
    fn continue_replacement(&mut self, leader: usize) {
        let Some(Progress { n, step }) = self.replacement.progress() else { return };
        let view = &self.hosts[leader].view;
        let is_committed = view.configuration <= view.commit;
        let settled = view.outgoing.is_empty() && is_committed;
        if !settled {
            if is_committed && !self.phases.in_chaos() {
                // After the fault phase, no scheduled request will end the joint configuration, so
                // end it here.
                self.operate(Fault::TO_LEADER, &Operation::LeaveJoint);
            }
            return;
        }

        let id = self.hosts[n].id;
        let incarnation = self.hosts[n].incarnation;
        let is_disguised = self.hosts[n].is_disguised();
        let term = view.term;
        let index = view.configuration;
        let member = view.members.contains(&id);
        let voter = view.voters.contains(&id);
        // A witness without a vote is in neither list, but the configuration names its incarnation.
        let listed = member || voter || view.lives.iter().any(|(node, _)| *node == id);

        match step {
            // The node had no vote, and has already been accepted under its new incarnation.
            Step::Remove { .. }
                if voter
                    && !is_disguised
                    && view.lives.contains(&(id, Incarnation(incarnation))) =>
            {
                self.hosts[n].condition.unannounced = false;
                self.replacement.finish();
                self.phases.request_goal_check();
            }
            Step::Remove { noticed_at }
                if self.watch.now < noticed_at && self.phases.in_chaos() => {}
            Step::Remove { .. } if listed => {
                self.operate(Fault::TO_LEADER, &Operation::Remove { member: id.0 });
            }
            // A deposed leader may predate the node's addition, which does not prove its removal.
            Step::Remove { .. } if self.hosts.is_superseded(index) => {}
            // A disk under the old incarnation can never be added, so it is replaced in turn.
            Step::Remove { .. } if is_disguised => self.destroy_disk(n),
            Step::Remove { .. } => {
                self.hosts[n].condition.unannounced = false;
                let add = Step::Add { requested_in: Term::ZERO, removed_at: index };
                self.replacement.set_next_step(n, add);
                self.hosts[n].gone = false;
                self.boot_soon(n);
            }
            // Require a configuration newer than the removal, because a deposed leader may still
            // list the old incarnation as a voter.
            Step::Add { removed_at, .. } if voter && index > removed_at => {
                self.replacement.finish();
                self.phases.request_goal_check();
                self.watch.see(Observation::Met { mark: Point::DiskReplaced });
            }
            // Wait for the promotion. A leader change or a replacement of all voters cancels it, so
            // after the fault phase the request is repeated until it succeeds.
            Step::Add { requested_in, .. }
                if member && requested_in == term && self.phases.in_chaos() => {}
            Step::Add { removed_at, .. } => {
                // In some runs, omit the incarnation so that the leader learns it from the node.
                let unstated = self.strict.demands(Demand::Endurance)
                    && (id.0 + incarnation).is_multiple_of(2);
                let life = if unstated { 0 } else { incarnation };
                let request = Operation::AddVoter { member: id.0, witness: false, life };
                if self.operate(Fault::TO_LEADER, &request) {
                    self.replacement.set_next_step(n, Step::Add { requested_in: term, removed_at });
                }
            }
        }
    }

    /// Schedules the operator's next visit after half an election timeout, unless one is already
    /// scheduled.
    pub(crate) fn schedule_operator(&mut self) {
        if !self.operator_scheduled {
            self.operator_scheduled = true;
            let at = self.watch.now.saturating_add(self.schedule.plan.knobs.election_ns / 2);
            self.push(at, Class::World, tie::OPERATOR, 0, Event::Operator);
        }
    }
}
