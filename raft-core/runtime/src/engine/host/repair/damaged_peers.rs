//! The leader's part in the repair of a damaged peer, which states its needs in its greeting.
//! `lifecycle/role_assignment.rs` has the steps.

use std::collections::BTreeMap;

use raft_core::{
    ChangeError, ConfigAction, ConfigChange, Incarnation, Instant, LogIndex, Node, NodeId, Role,
};

use crate::engine::{
    Decision,
    group::Group,
    host::{
        connections::peers::Peers,
        lifecycle::{
            host_record::HostRecord,
            role_assignment::{Claim, Probe, prepare_seat},
        },
        outbox::Outbox,
        services::Services,
    },
    network::{
        frame::{Control, Damage, Greeting, RepairStage, Roles, Seat},
        removal::Removal,
    },
};

/// The maximum length of a peer's description of its damage, in characters.
const DESCRIPTION_CHARS_MAX: usize = 1_000;
/// A connection with a process that has ended is closed within this many link timeouts.
const DEAD_CONNECTION_TIMEOUTS: u64 = 2;

/// The peers whose latest greeting has reported damage.
#[derive(Default)]
pub(in crate::engine::host) struct DamagedPeers {
    peers: BTreeMap<NodeId, DamagedPeer>,
    /// When to check again whether a repair, of a peer or of this node, can take its next step.
    check_at: Option<Instant>,
}

struct DamagedPeer {
    incarnation: Incarnation,
    damage: Damage,
    /// The index of the configuration in which the peer was granted the role that it claims.
    granted_at: LogIndex,
    /// Whether the peer asks the leader for a role despite earlier removals.
    may_enter: bool,
    first_disk: Incarnation,
    /// The latest reason why the leader could not take the next step.
    obstacle: Option<ChangeError>,
    probe: Probe,
    /// When the leader first saw that the member with this peer's id has a newer disk.
    superseded_at: Option<Instant>,
}

impl DamagedPeer {
    /// Returns whether this peer has lost the id `node` to the holder that `removal` names.
    fn is_replaced(&self, node: NodeId, removal: &Removal) -> bool {
        let is_removed = removal.ends_claim(node, self.incarnation, self.granted_at);
        let has_successor = is_removed && removal.has_other_holder(self.first_disk);
        !self.may_enter && (has_successor || removal.has_replaced(self.first_disk))
    }

    /// Returns the roles that `leader` knows for this peer, whose id is `node`. A removed server has
    /// none while another server has its id.
    fn roles(&self, node: NodeId, leader: &Node, record: &HostRecord) -> Roles {
        let configuration = leader.configuration_in_force_ref();
        let index = leader.configuration_index();

        let removal = record.removal_with_holder(node, configuration.incarnation(node));
        if removal.is_some_and(|removal| self.is_replaced(node, removal)) {
            return Roles { index, ..Roles::default() };
        }

        let listed = Seat::of(node, configuration);
        let former = record.seat_of(node, self.first_disk).or(listed);
        let holder = removal.map(|removal| removal.extension.holder).unwrap_or_default();
        Roles { former, listed, index, first_disk: holder.first_disk }
    }

    /// Returns whether the report may be the last greeting of a disk that `listed` has replaced.
    ///
    /// Incarnations grow with the time. A clock can go back, however, so the report of an older disk
    /// counts again once its connection has lasted too long to be dead.
    fn may_be_outdated(&mut self, now: Instant, listed: Incarnation, timeout_ns: u64) -> bool {
        if listed <= self.incarnation {
            self.superseded_at = None;
            return false;
        }

        let superseded_at = self.superseded_at.get_or_insert(now);
        now < superseded_at.plus(timeout_ns.saturating_mul(DEAD_CONNECTION_TIMEOUTS))
    }
}

/// Returns whether `own` can expect to have heard of every removal that its configuration shows.
fn knows_removals(own: &Node) -> bool {
    own.leader_hint().is_some() && own.configuration_index() <= own.commit()
}

impl DamagedPeers {
    pub(in crate::engine::host) fn descriptions(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.peers.iter().map(|(node, peer)| (*node, peer.damage.description.as_str()))
    }

    pub(in crate::engine::host) const fn deadline(&self) -> Option<Instant> {
        self.check_at
    }

    /// Records the damage that the greeting of `node` reports, and logs it if it is new.
    pub(in crate::engine::host) fn on_greeting(
        &mut self,
        node: NodeId,
        greeting: &Greeting,
        outbox: &mut Outbox,
    ) {
        let earlier = self.peers.remove(&node);
        let extension = &greeting.extension;
        let Some(mut damage) = extension.damage.clone() else {
            if earlier.is_some() {
                outbox.decide(Decision::PeerRepaired { peer: node });
            }
            return;
        };

        let text = damage.description.chars().filter(|c| !c.is_control());
        damage.description = text.take(DESCRIPTION_CHARS_MAX).collect();
        if earlier.as_ref().is_none_or(|peer| peer.damage.description != damage.description) {
            outbox.decide(Decision::PeerDamaged {
                peer: node,
                description: damage.description.clone(),
            });
        }

        let incarnation = greeting.hello.disks.get(&node).copied().unwrap_or_default();
        let earlier = earlier.filter(|earlier| earlier.incarnation == incarnation);
        let probe = earlier.map(|earlier| earlier.probe).unwrap_or_default();
        let peer = DamagedPeer {
            incarnation,
            damage,
            granted_at: extension.granted_at,
            may_enter: extension.may_enter,
            first_disk: extension.first_disk,
            obstacle: None,
            probe,
            superseded_at: None,
        };
        self.peers.insert(node, peer);
    }

    /// Takes the next step in the repair of each peer, and returns the notices to send. `is_rebuilding`
    /// is set while this node's own repair needs regular checks.
    pub(in crate::engine::host) fn advance(
        &mut self,
        main: &mut dyn Group,
        record: &HostRecord,
        is_rebuilding: bool,
        services: &mut Services<'_>,
    ) -> Vec<(NodeId, Control)> {
        let mut notices = self.forgotten_seats(main.node(), record);
        for (peer, _) in &notices {
            services.outbox.decide(Decision::RoleForgotten { peer: *peer });
        }

        // A notice may be waiting for this node to catch up.
        let has_claim = |peer: &NodeId| record.seats.contains_key(peer);
        let is_waiting = !knows_removals(main.node()) && self.peers.keys().any(has_claim);
        let must_repeat = is_rebuilding || is_waiting;

        for peer in self.begin_check(services.now, main.node(), services.peers, must_repeat) {
            if let Some(notice) = self.advance_peer(main, peer, record, services) {
                notices.push((peer, notice));
            }
        }
        notices
    }

    /// Forgets the peers that have left, and returns those whose repair `own` must advance as the
    /// leader.
    fn begin_check(
        &mut self,
        now: Instant,
        own: &Node,
        peers: &Peers,
        must_repeat: bool,
    ) -> Vec<NodeId> {
        let configuration = own.configuration_in_force_ref();
        let is_connected = |peer: &NodeId| peers.greeting(*peer).is_some();
        self.peers.retain(|peer, _| is_connected(peer) || configuration.is_member(*peer));

        let leads = own.role() == Role::Leader;
        let waiting = self.peers.keys().copied().filter(|peer| leads && is_connected(peer));
        let waiting: Vec<NodeId> = waiting.collect();

        let is_needed = !waiting.is_empty() || must_repeat;
        self.check_at = is_needed.then(|| now.plus(own.options().heartbeat_ns));
        waiting
    }

    /// Returns the notices for the peers that have lost the record of their role after their removal
    /// for a repair. Any member may send them, because the leader may never have learned that role.
    fn forgotten_seats(&self, own: &Node, record: &HostRecord) -> Vec<(NodeId, Control)> {
        let notice = |(node, peer): (&NodeId, &DamagedPeer)| {
            let seat = record.seat_of(*node, peer.first_disk)?;
            let has_forgotten = match peer.damage.stage {
                // Only the leader can tell such a peer whether it was removed before it started.
                _ if peer.may_enter => false,
                RepairStage::Rebuilding(None) => {
                    knows_removals(own) && !own.configuration_in_force_ref().is_member(*node)
                }
                RepairStage::Rebuilding(Some(claimed)) => claimed.precedes(seat),
                RepairStage::Stopping | RepairStage::Waiting => false,
            };
            let index = own.configuration_index();
            let roles = Roles { former: Some(seat), index, ..Roles::default() };
            has_forgotten.then_some((*node, Control::Rebuild(peer.incarnation, roles)))
        };
        self.peers.iter().filter_map(notice).collect()
    }

    /// Takes the next step in the repair of `node`. Returns the notice that it needs, if any.
    fn advance_peer(
        &mut self,
        group: &mut dyn Group,
        node: NodeId,
        record: &HostRecord,
        services: &mut Services<'_>,
    ) -> Option<Control> {
        let now = services.now;
        let peer = self.peers.get_mut(&node)?;
        let incarnation = peer.incarnation;

        let listed_disk = group.node().configuration_in_force_ref().incarnation(node);
        if peer.may_be_outdated(now, listed_disk, services.network.timeout_ns()) {
            return None;
        }
        if !prepare_seat(now, group, node, incarnation) {
            return None;
        }

        let roles = peer.roles(node, group.node(), record);

        // Another server may have taken the id since a removal has ended this repair.
        let is_removed = record.ends_claim(node, incarnation, peer.granted_at);
        let was_listed = record.removals.iter().any(|removal| removal.names(node, incarnation));
        let has_successor = is_removed && (was_listed || listed_disk > incarnation);
        let has_predecessor =
            roles.listed.is_some() && listed_disk != incarnation && !has_successor;

        let result = match peer.damage.stage {
            RepairStage::Stopping => return None,
            RepairStage::Rebuilding(Some(seat)) if !peer.may_enter => {
                if is_removed {
                    return None;
                }
                let step = Claim { node, incarnation, seat }.advance(now, group, &mut peer.probe);
                if let Ok(Some(step)) = step {
                    services.outbox.decide(Decision::SeatChanged { peer: node, step });
                }
                step.map(drop)
            }
            RepairStage::Rebuilding(None) if !peer.may_enter && !has_predecessor => return None,
            // A role that is granted now would count as older than the latest removal.
            _ if record.ends_claim(node, incarnation, roles.index) => {
                let action = ConfigAction::Refresh;
                group.change(now, ConfigChange { expect: None, action, force: false })
            }
            // The peer must know its role before the configuration forgets it.
            RepairStage::Waiting | RepairStage::Rebuilding(_) => {
                let has_quorum = peer.probe.poll(now, group);
                if has_quorum {
                    services.outbox.decide(Decision::RebuildAllowed { peer: node });
                }
                return has_quorum.then_some(Control::Rebuild(incarnation, roles));
            }
        };

        let obstacle = result.err().filter(|error| !matches!(error, ChangeError::NotReady(_)));
        if let Some(error) = obstacle.filter(|error| peer.obstacle.as_ref() != Some(error)) {
            services.outbox.decide(Decision::RepairDelayed { peer: node, error: error.clone() });
            peer.obstacle = Some(error);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_of_an_older_disk_counts_only_after_a_dead_connection_would_have_closed() {
        let stage = RepairStage::Rebuilding(Some(Seat::VOTER));
        let mut peer = DamagedPeer {
            incarnation: Incarnation(5),
            damage: Damage { description: String::new(), stage },
            granted_at: LogIndex::ZERO,
            may_enter: false,
            first_disk: Incarnation(5),
            obstacle: None,
            probe: Probe::default(),
            superseded_at: None,
        };

        assert!(!peer.may_be_outdated(Instant(0), Incarnation(4), 10));
        assert!(!peer.may_be_outdated(Instant(0), Incarnation(5), 10));
        assert!(peer.may_be_outdated(Instant(100), Incarnation(6), 10));
        assert!(peer.may_be_outdated(Instant(119), Incarnation(6), 10));
        assert!(!peer.may_be_outdated(Instant(120), Incarnation(6), 10));
    }
}
