//! The leader's part in the repair of a damaged peer, which states its needs in its greeting.
//! `seats.rs` has the steps.

use std::collections::BTreeMap;

use raft_core::{ChangeError, Incarnation, Instant, NodeId, Role};

use super::{
    Host,
    peers::Lane,
    repair::OPTIONS,
    seats::{Claim, Probe, can_seat},
};
use crate::engine::{
    Level,
    network::{
        Network,
        frame::{Control, Damage, Greeting, RepairStage, Seat},
    },
};

/// The maximum length of a peer's description of its damage, in characters.
const DESCRIPTION_CHARS_MAX: usize = 1_000;
/// The most peers whose role a host remembers.
const SEATS_MAX: usize = 64;

/// The peers whose latest greeting has reported damage.
#[derive(Default)]
pub(super) struct DamagedPeers {
    peers: BTreeMap<NodeId, DamagedPeer>,
    /// When to check again whether a repair, of a peer or of this node, can take its next step.
    pub(super) check_at: Option<Instant>,
}

struct DamagedPeer {
    incarnation: Incarnation,
    damage: Damage,
    /// The latest reason why the leader could not take the next step.
    obstacle: Option<ChangeError>,
    probe: Probe,
}

impl DamagedPeers {
    pub(super) fn descriptions(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.peers.iter().map(|(node, peer)| (*node, peer.damage.description.as_str()))
    }
}

impl Host {
    /// Records the damage that the greeting of `node` reports, and logs it if it is new.
    pub(super) fn note_damage(&mut self, node: NodeId, greeting: &Greeting) {
        let earlier = self.damaged.peers.remove(&node);
        let Some(mut damage) = greeting.extension.as_ref().and_then(|it| it.damage.clone()) else {
            self.record.seats.remove(&node);
            if earlier.is_some() {
                self.log(Level::Info, format!("{node} is no longer damaged"));
            }
            return;
        };
        let text = damage.description.chars().filter(|it| !it.is_control());
        damage.description = text.take(DESCRIPTION_CHARS_MAX).collect();
        if earlier.as_ref().is_none_or(|it| it.damage.description != damage.description) {
            let description = &damage.description;
            let line =
                format!("the vote of {node} no longer counts, because {description}. {OPTIONS}");
            self.log(Level::Warn, line);
        }
        let incarnation = greeting.hello.disks.get(&node).copied().unwrap_or_default();
        if let RepairStage::Rebuilding(Some(seat)) = damage.stage
            && self.record.seats.len() < SEATS_MAX
        {
            self.record.seats.insert(node, seat);
        }
        let earlier = earlier.filter(|earlier| earlier.incarnation == incarnation);
        let probe = earlier.map(|earlier| earlier.probe).unwrap_or_default();
        let peer = DamagedPeer { incarnation, damage, obstacle: None, probe };
        self.damaged.peers.insert(node, peer);
    }

    /// Takes the next step in the repair of this node and, on the leader, in that of each peer.
    pub(super) fn advance_repairs(&mut self, now: Instant, network: &mut Network) {
        self.finish_repair();
        let (node, peers) = (self.group.node(), &self.peers);
        let configuration = node.configuration_in_force_ref();
        let is_connected = |peer: &NodeId| peers.greeting(*peer).is_some();
        self.damaged.peers.retain(|peer, _| is_connected(peer) || configuration.is_member(*peer));
        let leads = node.role() == Role::Leader;
        let waiting = self.damaged.peers.keys().copied().filter(|peer| leads && is_connected(peer));
        let waiting: Vec<NodeId> = waiting.collect();
        let is_needed = !waiting.is_empty() || self.is_repairing() && !self.repair.is_stand_in;
        self.damaged.check_at = is_needed.then(|| now.plus(node.options().heartbeat_ns));
        for peer in waiting {
            self.rebuild(now, network, peer);
        }
    }

    fn rebuild(&mut self, now: Instant, network: &mut Network, node: NodeId) {
        let leader = self.group.node();
        let Some(peer) = self.damaged.peers.get_mut(&node).filter(|_| can_seat(leader)) else {
            return;
        };
        let incarnation = peer.incarnation;
        let configuration = leader.configuration_in_force_ref();
        let listed = Seat::of(node, configuration);
        let is_added = listed.is_some() && configuration.incarnation(node) == incarnation;

        let result = match peer.damage.stage {
            RepairStage::Rebuilding(Some(seat)) => {
                Claim { node, incarnation, seat }.advance(now, self.group.as_mut(), &mut peer.probe)
            }
            RepairStage::Stopping => return,
            RepairStage::Rebuilding(None) if listed.is_none() || is_added => return,
            // The peer must know its role before the configuration forgets it.
            RepairStage::Waiting | RepairStage::Rebuilding(None) => {
                let former = self.record.seats.get(&node).copied().or(listed);
                if peer.probe.has_passed(now, self.group.as_mut())
                    && let Some(connection) = self.peers.connection(node, Lane::Urgent)
                {
                    network.send(now, connection, &Control::Rebuild(incarnation, former).encode());
                }
                return;
            }
        };

        let obstacle = result.err().filter(|why| !matches!(why, ChangeError::NotReady(_)));
        if let Some(why) = obstacle.filter(|why| peer.obstacle.as_ref() != Some(why)) {
            let line = format!("the repair of {node} waits: {why}");
            peer.obstacle = Some(why);
            self.log(Level::Info, line);
        }
    }
}
