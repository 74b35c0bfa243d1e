//! Adding an empty replica to an existing group, possibly in place of one whose data is lost.
//!
//! The replica repeats its request until it is a voter. For each request, the leader takes the next
//! step: it removes an earlier incarnation, adds the new one as a learner, or promotes it. The step
//! follows from the configuration alone, so any later leader continues.

use raft_core::{ConfigAction, ConfigChange, Incarnation, Input, Instant, NodeId, Role};

use super::{Io, creation::Entrance, member::Member};
use crate::engine::{Level, network::routed::GroupSignal};

/// The pause after a request is one heartbeat interval for each earlier request, up to this number.
const PAUSE_HEARTBEATS_MAX: u64 = 20;

#[derive(Default)]
pub(super) struct Joining {
    requests: u64,
    pub(super) ask_at: Instant,
}

impl Member {
    pub(super) fn advance_joining(&mut self, io: &mut Io<'_>) {
        let Entrance::Joining(joining) = &mut self.entrance else { return };
        let (node, incarnation) = (self.group.node(), self.group.incarnation());
        let (me, configuration) = (node.id(), node.configuration_in_force_ref());
        // While the node catches up, it passes configurations in which a lost replica had its id.
        let is_voter = configuration.is_voter(me) && configuration.incarnation(me) == incarnation;
        if is_voter && node.configuration_index() <= node.commit() {
            self.entrance = Entrance::Done;
            return;
        } else if io.now < joining.ask_at {
            return;
        }
        let pause = PAUSE_HEARTBEATS_MAX.min(joining.requests + 1);
        joining.ask_at = io.now.plus(node.options().heartbeat_ns.saturating_mul(pause));
        joining.requests += 1;
        // A host that only claims the id of another must not take its place in any group.
        if io.hosts.configuration_in_force_ref().incarnation(me) == io.incarnation {
            for (to, _) in io.peers.connected() {
                io.signal(to, self.id, GroupSignal::Join(incarnation));
            }
        }
        if joining.requests == PAUSE_HEARTBEATS_MAX {
            let line = "this replica is not a voter yet; check that the group exists and has a \
                        leader, and that this host is in the cluster of hosts";
            io.log(Level::Warn, &self.config.name, line);
        }
    }

    /// Handles the request of the replica with this `incarnation` on the host `node`.
    pub(super) fn on_join(&mut self, node: NodeId, incarnation: Incarnation, io: &mut Io<'_>) {
        let leader = self.group.node();
        let configuration = leader.configuration_in_force_ref();
        let listed = configuration.is_member(node).then(|| configuration.incarnation(node));
        let action = match listed {
            _ if leader.role() != Role::Leader => return,
            None => ConfigAction::AddLearner { node, incarnation, witness: false },
            // Incarnations grow, so a delayed request of a lost replica cannot remove its successor.
            Some(listed) if listed < incarnation => ConfigAction::Remove { node },
            Some(listed) if listed > incarnation || configuration.is_voter(node) => return,
            Some(_) => ConfigAction::Promote { node, if_ready: true },
        };
        self.on_activity(io);
        let change = ConfigChange { expect: None, action, force: false };
        self.step(io.now, Input::ChangeConfig(change.into()));
    }
}
