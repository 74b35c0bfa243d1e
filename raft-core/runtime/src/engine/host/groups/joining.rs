//! How a replica claims its role in an existing group. It repeats its request until it has the role,
//! and the leader takes the next step of `lifecycle/role_assignment.rs` for each request.

use raft_core::{Incarnation, Instant, NodeId, Role};

use super::{
    Io,
    entrance::Entrance,
    member::Member,
    registrar::{Mode, Registrar},
};
use crate::engine::{
    Decision,
    catalogue::Change,
    host::lifecycle::role_assignment::{Claim, Probe, prepare_seat},
    network::{frame::Seat, routed::GroupSignal},
};

/// The pause after a request is one heartbeat interval for each request so far, up to this number.
const PAUSE_HEARTBEATS_MAX: u64 = 20;

pub(super) struct Joining {
    pub(super) seat: Seat,
    requests: u64,
    pub(super) ask_at: Instant,
    /// Whether a member has reported the removal of this replica.
    is_removed: bool,
}

impl Joining {
    pub(super) const fn new(seat: Seat) -> Self {
        Self { seat, requests: 0, ask_at: Instant(0), is_removed: false }
    }
}

impl Member {
    /// Returns the role that the replica is waiting for.
    pub(super) fn claimed_seat(&self) -> Option<Seat> {
        self.entrance.joining().map(|joining| joining.seat)
    }

    pub(super) fn advance_joining(&mut self, io: &mut Io<'_>) {
        let (Entrance::Joining(joining) | Entrance::Admitted(_, Some(joining))) =
            &mut self.entrance
        else {
            return;
        };
        let node = self.replica.node();
        let incarnation = self.replica.incarnation();
        let seat = joining.seat;

        if (Claim { node: node.id(), incarnation, seat }).is_satisfied(node) {
            self.entrance = Entrance::Done;
            self.must_check_row = true;
            return;
        } else if io.now < joining.ask_at {
            return;
        }

        joining.requests += 1;
        let pause = PAUSE_HEARTBEATS_MAX.min(joining.requests);
        joining.ask_at = io.now.plus(node.options().heartbeat_ns.saturating_mul(pause));
        if joining.requests == PAUSE_HEARTBEATS_MAX {
            io.outbox.decide_in(&self.config.name, Decision::ReplicaLacksRole);
        }

        if joining.is_removed || self.learners.was_removed(node, node.id(), incarnation) {
            self.withdraw_claim(io);
            return;
        }

        let request = match seat {
            Seat::VOTER => GroupSignal::Join(incarnation),
            seat => GroupSignal::Claim(incarnation, seat),
        };
        if !io.is_member_of_hosts() {
            return;
        }

        let cluster = node.origin().cluster;
        let listed_at = self.learners.listed_at(node.id(), incarnation);
        for (to, _) in io.peers.connected() {
            // The leader may have missed both the addition of this replica and its removal.
            if let Some(index) = listed_at {
                io.signal(to, self.id, GroupSignal::Listed { incarnation, cluster, index });
            }
            io.signal(to, self.id, request.clone());
        }
    }

    /// Handles a member's report that the group has removed the replica with this `incarnation`.
    pub(super) fn on_removed(&mut self, incarnation: Incarnation) {
        if let Entrance::Joining(joining) | Entrance::Admitted(_, Some(joining)) =
            &mut self.entrance
        {
            joining.is_removed |= incarnation == self.replica.incarnation();
        }
    }

    /// Takes the next step to end the claim of this removed replica. The row goes first, because a
    /// replica that no longer joins would settle the claim there, and so count as a member.
    fn withdraw_claim(&mut self, io: &mut Io<'_>) {
        let me = io.hosts.id();
        let incarnation = self.replica.incarnation();
        let registrar = &mut io.shared.registrar;
        if registrar.mode != Mode::Current {
            return;
        }

        let claim =
            registrar.read(|catalogue| catalogue.row(self.id)?.holder(me, incarnation)?.claim);
        if claim.is_some() {
            registrar.submit(self.id, Change::Withdraw(incarnation));
            return;
        }

        self.entrance = match self.entrance {
            Entrance::Admitted(cluster, _) => Entrance::Admitted(cluster, None),
            _ => Entrance::Done,
        };
        self.must_check_row = true;
        io.outbox.decide_in(&self.config.name, Decision::ReplicaRemovedEarly);
    }

    /// Handles the request of the replica with this `incarnation` on the host `node`.
    pub(super) fn on_claim(
        &mut self,
        node: NodeId,
        incarnation: Incarnation,
        seat: Seat,
        io: &mut Io<'_>,
    ) {
        self.state_schema(node, io);
        let leader = self.replica.node();
        // Incarnations grow, so a delayed request of a lost replica cannot remove its successor.
        let is_outdated = incarnation < leader.configuration_in_force_ref().incarnation(node);
        let is_wanted = self.wants(node, incarnation, &io.shared.registrar);
        let was_removed = self.learners.was_removed(leader, node, incarnation);
        if was_removed {
            io.signal(node, self.id, GroupSignal::Removed(incarnation));
        }

        if is_outdated || was_removed || !is_wanted {
            io.outbox.decide_in(&self.config.name, Decision::ClaimIgnored { peer: node });
            return;
        } else if leader.role() != Role::Leader {
            return;
        }
        self.on_activity(io);

        let now = self.replica.clock(io.now);
        if !prepare_seat(now, self.replica.group.as_mut(), node, incarnation) {
            return;
        }

        let (claimant, probe) = self.probes.entry(node).or_default();
        if *claimant != incarnation {
            *claimant = incarnation;
            *probe = Probe::default();
        }

        // The claimant's next request repeats a step that has failed.
        let claim = Claim { node, incarnation, seat };
        if let Ok(Some(step)) = claim.advance(now, self.replica.group.as_mut(), probe) {
            io.outbox.decide_in(&self.config.name, Decision::SeatChanged { peer: node, step });
        }
    }

    /// Returns whether the catalogue allows a role for the replica with this `incarnation` on `host`.
    ///
    /// A replica enters its row before it claims anything. A claim that the row does not know has thus
    /// overtaken the catalogue, and is repeated, or it was meant for a deleted group of the same name.
    fn wants(&self, host: NodeId, incarnation: Incarnation, registrar: &Registrar) -> bool {
        let configuration = self.replica.node().configuration_in_force_ref();
        let is_member = configuration.incarnation(host) == incarnation;

        registrar.read(|catalogue| {
            let holder = catalogue.row(self.id).and_then(|row| row.holders.get(&host));
            if holder.is_some_and(|holder| !holder.is_wanted()) {
                return false;
            }

            let is_in_row = holder.is_some_and(|holder| holder.may_be(incarnation));
            match registrar.mode {
                Mode::Unknown | Mode::Stale => is_member,
                Mode::Current => is_member || is_in_row || !catalogue.is_complete(),
            }
        })
    }
}
