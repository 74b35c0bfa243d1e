//! Returns the leadership of each group to the voter that is to have it, which spreads the leaders.
//!
//! A replica decides whether it is that voter after it has been opened, and after an operator has stated the
//! preferred hosts. It then asks the leader for a transfer. It does not ask again once it has led, so it
//! undoes neither an operator's transfer, nor the handover of a slow or full host.

use raft_core::{ClusterId, Input, NodeId, Options, Role, TransferRequest};

use super::{Io, entrance::Entrance, member::Member, registrar::Mode, rounds::Rounds};
use crate::engine::{
    Decision, host::monitoring::replica_health::is_starting_behind, network::routed::GroupSignal,
};

/// The most requests for the leadership. A leader may decline them all, and one of 0.2.0 ignores them.
const REQUESTS_MAX: u32 = 4;

pub(super) enum Ambition {
    /// The replica decides once it could lead.
    Undecided,
    /// The replica asks for the leadership, and keeps its group awake.
    Asking(Rounds),
    None,
}

impl Member {
    pub(super) const fn asks_for_leadership(&self) -> bool {
        matches!(self.ambition, Ambition::Asking(_))
    }

    /// Returns the one of `voters` that is to lead. Among the preferred ones, if there are any, that is the
    /// host that the application has listed first, or else the one that the group's id selects.
    pub(super) fn intended_leader(&self, mut voters: Vec<NodeId>, io: &Io<'_>) -> Option<NodeId> {
        let first = io.shared.registrar.read(|catalogue| {
            let preferred = &catalogue.preference().hosts;
            if voters.iter().any(|voter| preferred.contains(voter)) {
                voters.retain(|voter| preferred.contains(voter));
            }

            match &self.config.members {
                Some(members) => members.first().copied(),
                None => catalogue.row(self.id)?.placement.as_ref()?.first,
            }
        });

        let by_id = self.id.0.checked_rem(voters.len() as u64).map(|nth| voters[nth as usize]);
        first.filter(|first| voters.contains(first)).or(by_id)
    }

    /// Returns the leader, if this replica is a sound voter that has caught up with it.
    fn leader_to_relieve(&self, io: &Io<'_>) -> Option<NodeId> {
        let node = self.replica.node();
        let is_fit = matches!(self.entrance, Entrance::Done)
            && io.shared.registrar.mode == Mode::Current
            && node.configuration_in_force_ref().is_voter(node.id())
            && node.options().can_lead
            && node.options().priority == Options::default().priority
            && !is_starting_behind(node)
            && !(self.is_faulty() || self.is_retiring || io.disk.is_low());
        node.leader_hint().filter(|_| is_fit)
    }

    /// Takes the next step towards the leadership, at the end of a turn.
    pub(super) fn advance_ambition(&mut self, io: &mut Io<'_>) {
        let node = self.replica.node();
        if matches!(self.ambition, Ambition::None) || node.role() == Role::Leader {
            self.ambition = Ambition::None;
            return;
        }

        let leader = self.leader_to_relieve(io);
        if matches!(self.ambition, Ambition::Undecided) && leader.is_some() {
            let configuration = node.configuration_in_force_ref();
            let mut voters = configuration.voters().to_vec();
            voters.retain(|voter| !configuration.is_witness(*voter));

            let is_intended = self.intended_leader(voters, io) == Some(node.id());
            self.ambition =
                if is_intended { Ambition::Asking(Rounds::default()) } else { Ambition::None };
        }

        let is_awake = self.is_awake();
        let Ambition::Asking(rounds) = &mut self.ambition else { return };
        if !is_awake {
            io.shared.wakes.add(self.id);
        } else if rounds.begin(io.now, &io.shared.options) {
            if rounds.count() > REQUESTS_MAX {
                self.ambition = Ambition::None;
            } else if let Some(leader) = leader {
                io.signal(leader, self.id, GroupSignal::Handover(node.origin().cluster));
                io.outbox.decide_in(&self.config.name, Decision::LeadershipRequested { leader });
            }
        }
    }

    /// Handles the request for the leadership from the replica of `cluster` on the host `to`.
    pub(super) fn on_handover(&mut self, to: NodeId, cluster: ClusterId, io: &mut Io<'_>) {
        let node = self.replica.node();
        if node.role() == Role::Leader && node.origin().cluster == cluster {
            self.on_activity(io);
            // The other replica repeats its request if the node rejects the transfer.
            let request = TransferRequest { to: Some(to), replace: false };
            if self.replica.step(io.now, Input::TransferLeader(request)) {
                io.outbox.decide_in(&self.config.name, Decision::LeadershipReturned { to });
            }
        }
    }
}
