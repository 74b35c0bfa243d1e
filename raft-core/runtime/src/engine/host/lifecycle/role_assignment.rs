//! The steps that give a new incarnation its role, whether it joins or replaces a lost one.
//!
//! To the protocol, a lost replica is a member that never responds again, and its successor is a new
//! member. The leader therefore removes the old incarnation, adds the new one as a learner, and
//! promotes it once it has caught up. Each step follows from the configuration and the claim alone, so
//! any later leader continues.

use raft_core::{
    ChangeError, ConfigAction, ConfigChange, Configuration, Incarnation, Instant, LogPosition,
    Node, NodeId, Role,
};

use crate::engine::{SeatStep, group::Group, network::frame::Seat};

/// The request of a replica for a role.
#[derive(Clone, Copy)]
pub(in crate::engine) struct Claim {
    pub(in crate::engine) node: NodeId,
    pub(in crate::engine) incarnation: Incarnation,
    pub(in crate::engine) seat: Seat,
}

/// An entry that the leader appends after the report of a loss. Its commit shows that the other members
/// have a quorum, and so hold every committed entry.
#[derive(Clone, Copy, Default)]
pub(in crate::engine::host) struct Probe {
    position: Option<LogPosition>,
    not_before: Instant,
}

/// Prepares the steps for `claimant`, which runs as `incarnation`. Returns whether `group` can take one
/// now.
pub(in crate::engine::host) fn prepare_seat(
    now: Instant,
    group: &mut dyn Group,
    claimant: NodeId,
    incarnation: Incarnation,
) -> bool {
    let node = group.node();
    let configuration = node.configuration_in_force_ref();
    // A witness that leads may lack data that only the lost replica had.
    let leads = node.role() == Role::Leader && !configuration.is_witness(node.id());
    if !leads || node.configuration_index() > node.commit() {
        return false;
    }

    let is_joint = configuration.is_joint();
    if is_joint && configuration.incarnation(claimant) != incarnation {
        group.on_member_lost(now, claimant);
    }
    !is_joint
}

impl Seat {
    pub(in crate::engine::host) fn of(node: NodeId, configuration: &Configuration) -> Option<Self> {
        configuration.is_member(node).then(|| Self {
            is_voter: configuration.is_voter(node),
            is_witness: configuration.is_witness(node),
        })
    }
}

impl Claim {
    /// Returns whether a committed configuration of `node`, which is the claimant, satisfies the claim.
    pub(in crate::engine::host) fn is_satisfied(self, node: &Node) -> bool {
        node.configuration_index() <= node.commit()
            && self.next_step(node.configuration_in_force_ref()).is_none()
    }

    /// Returns the change that `configuration` needs next, unless it satisfies the claim.
    pub(in crate::engine) fn next_step(
        self,
        configuration: &Configuration,
    ) -> Option<ConfigAction> {
        let Self { node, incarnation, seat } = self;
        Some(match Seat::of(node, configuration) {
            None => ConfigAction::AddLearner { node, incarnation, witness: seat.is_witness },
            Some(_) if configuration.incarnation(node) != incarnation => {
                ConfigAction::Remove { node }
            }
            Some(listed) if seat.is_voter && !listed.is_voter => {
                ConfigAction::Promote { node, if_ready: true }
            }
            Some(_) => return None,
        })
    }

    /// Takes the next step on a leader for which [`prepare_seat`] has succeeded. Returns the change,
    /// if the leader has begun one.
    pub(in crate::engine::host) fn advance(
        self,
        now: Instant,
        group: &mut dyn Group,
        probe: &mut Probe,
    ) -> Result<Option<SeatStep>, ChangeError> {
        let configuration = group.node().configuration_in_force_ref();
        let Some(action) = self.next_step(configuration) else { return Ok(None) };

        let step = SeatStep::of(&action);
        let is_removal = step == SeatStep::Remove;
        if is_removal && !probe.poll(now, group) {
            return Ok(None);
        }

        // The old incarnation is gone for good, so its removal cannot cost a vote or a copy. The
        // core's check would make two lost data voters in a group with witnesses wait for each other.
        group.change(now, ConfigChange { expect: None, action, force: is_removal })?;
        Ok(Some(step))
    }
}

impl Probe {
    /// Returns whether the probe has just been committed. Proposes one if there is none.
    pub(in crate::engine::host) fn poll(&mut self, now: Instant, group: &mut dyn Group) -> bool {
        let leader = group.node();
        let retry_at = now.plus(leader.options().election_max_ns);

        if self.position.is_some_and(|probe| probe.term != leader.term()) {
            self.position = None;
        }
        if self.position.is_some_and(|probe| probe.index <= leader.commit()) {
            self.position = None;
            // If the next step fails, further probes must not flood the log.
            self.not_before = retry_at;
            return true;
        }

        if self.not_before <= now {
            // Any new entry will do, because a busy leader defers or rejects the proposal.
            let next = LogPosition::new(leader.term(), leader.last().index.next());
            let position = *self.position.get_or_insert(next);
            if position == next && group.propose_empty(now) {
                self.not_before = retry_at;
            }
        }
        false
    }
}
