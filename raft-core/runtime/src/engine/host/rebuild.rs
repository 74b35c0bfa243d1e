//! The leader's part in the repair of a damaged peer, which states its needs in its greeting.
//!
//! To the protocol, a damaged disk is a member that never responds again, and its successor is a new
//! member. The leader therefore removes the old incarnation, adds the new one as a learner, and
//! promotes it once it has caught up. Each step follows from the configuration and the greeting
//! alone, so any later leader continues the repair.

use std::{collections::BTreeMap, mem};

use raft_core::{
    ChangeError, ConfigAction, ConfigChange, Incarnation, Instant, LogPosition, NodeId, Role,
};

use super::{Host, peers::Lane, repair::OPTIONS};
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
    /// The position of an entry that this node appends after the peer's report. Its commit shows that
    /// the other members have a quorum, and so hold every committed entry.
    probe: Option<LogPosition>,
    probe_not_before: Instant,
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
        let (probe, probe_not_before) =
            earlier.map_or((None, Instant(0)), |it| (it.probe, it.probe_not_before));
        let peer = DamagedPeer { incarnation, damage, obstacle: None, probe, probe_not_before };
        self.damaged.peers.insert(node, peer);
    }

    /// Takes the next step in the repair of this node and, on the leader, in that of each peer.
    pub(super) fn advance_repairs(&mut self, now: Instant, network: &mut Network) {
        self.finish_repair();
        let (node, peers) = (self.group.node(), &self.peers);
        let configuration = node.configuration_in_force_ref();
        let is_connected = |peer: &NodeId| peers.greeting(*peer).is_some();
        self.damaged.peers.retain(|peer, _| is_connected(peer) || configuration.is_member(*peer));
        // A witness that leads may lack data that only the damaged disk had.
        let leads = node.role() == Role::Leader && !configuration.is_witness(node.id());
        let waiting = self.damaged.peers.keys().copied().filter(|peer| leads && is_connected(peer));
        let waiting: Vec<NodeId> = waiting.collect();
        let is_needed = !waiting.is_empty() || self.is_repairing() && !self.repair.is_stand_in;
        self.damaged.check_at = is_needed.then(|| now.plus(node.options().heartbeat_ns));
        for peer in waiting {
            self.rebuild(now, network, peer);
        }
    }

    fn rebuild(&mut self, now: Instant, network: &mut Network, node: NodeId) {
        let (leader, Some(peer)) = (self.group.node(), self.damaged.peers.get(&node)) else {
            return;
        };
        let (configuration, incarnation) = (leader.configuration_in_force_ref(), peer.incarnation);
        if configuration.is_joint() || leader.configuration_index() > leader.commit() {
            return;
        }
        let (listed, is_added) =
            (Seat::of(node, configuration), configuration.incarnation(node) == incarnation);
        let former = self.record.seats.get(&node).copied().or(listed);
        let action = match (peer.damage.stage, listed) {
            (RepairStage::Stopping, _) | (RepairStage::Rebuilding(None), None) => return,
            (RepairStage::Rebuilding(seat), Some(listed)) if is_added => {
                if listed.is_voter || !seat.is_some_and(|seat| seat.is_voter) {
                    return;
                }
                ConfigAction::Promote { node, if_ready: true }
            }
            (RepairStage::Rebuilding(Some(seat)), None) => {
                ConfigAction::AddLearner { node, incarnation, witness: seat.is_witness }
            }
            _ if !self.has_quorum_without(now, node) => return,
            (RepairStage::Rebuilding(Some(_)), Some(_)) => ConfigAction::Remove { node },
            // The peer must know its role before the configuration forgets it.
            (RepairStage::Waiting | RepairStage::Rebuilding(None), _) => {
                if let Some(connection) = self.peers.connection(node, Lane::Urgent) {
                    network.send(now, connection, &Control::Rebuild(incarnation, former).encode());
                }
                return;
            }
        };
        // The old incarnation is gone for good, so its removal cannot cost a vote or a copy. The
        // core's check would make two damaged data voters in a group with witnesses wait for each other.
        let force = matches!(action, ConfigAction::Remove { .. });
        let result = self.group.change(now, ConfigChange { expect: None, action, force });
        let obstacle = result.err().filter(|why| !matches!(why, ChangeError::NotReady(_)));
        if let Some(peer) = self.damaged.peers.get_mut(&node)
            && mem::replace(&mut peer.obstacle, obstacle.clone()) != obstacle
            && let Some(why) = obstacle
        {
            self.log(Level::Info, format!("the repair of {node} waits: {why}"));
        }
    }

    /// Returns whether the probe for `node` has just been committed. Proposes one if there is none.
    fn has_quorum_without(&mut self, now: Instant, node: NodeId) -> bool {
        let (leader, Some(peer)) = (self.group.node(), self.damaged.peers.get_mut(&node)) else {
            return false;
        };
        peer.probe.take_if(|probe| probe.term != leader.term());
        if peer.probe.take_if(|probe| probe.index <= leader.commit()).is_some() {
            // If the next step fails, further probes must not flood the log.
            peer.probe_not_before = now.plus(leader.options().election_max_ns);
            return true;
        }
        if peer.probe_not_before <= now {
            // Any new entry will do, because a busy leader defers or rejects the proposal.
            let next = LogPosition::new(leader.term(), leader.last().index.next());
            let retry_at = now.plus(leader.options().election_max_ns);
            if *peer.probe.get_or_insert(next) == next && self.group.propose_empty(now) {
                peer.probe_not_before = retry_at;
            }
        }
        false
    }
}
