//! The state that affects a node's decisions, but that its stored form omits.
//!
//! A recording stores the hints after its checkpoint. Without them, a replay would diverge.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::{
    base::{cached::Cached, optional_instant::OptionalInstant},
    node::{Node, transfer::full::GivingWay},
    peer::{
        Peer,
        supply::{Standstill, StoredLog},
    },
    role::state::{Rivalry, RoleState},
    types::{Instant, LogIndex},
};

/// The hints of a node. The order of the fields is part of the format of recordings.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hints {
    giving_way: GivingWay,
    rivalry: Rivalry,
    /// The hints about each peer, in the order of the node's list of peers.
    peers: Vec<PeerHints>,
}

#[derive(Debug, Serialize, Deserialize)]
struct PeerHints {
    caught_up: bool,
    may_hold_stubs: bool,
    notify_at: OptionalInstant,
    applied_earlier: LogIndex,
    matched_since: (LogIndex, Instant),
    failed_transfer: u64,
    proof_round: u64,
    stored_log: Option<StoredLog>,
    departs_in_higher_term: bool,
    standstill: Option<Standstill>,
}

impl PeerHints {
    fn of(peer: &Peer) -> Self {
        let supply = &peer.progress.supply;
        Self {
            caught_up: peer.caught_up.0,
            may_hold_stubs: peer.may_hold_stubs.0,
            notify_at: peer.removal.notify_at.0,
            applied_earlier: supply.applied_earlier.0,
            matched_since: supply.matched_since.0,
            failed_transfer: supply.failed_transfer.0,
            proof_round: supply.proof_round.0,
            stored_log: supply.stored_log.0,
            departs_in_higher_term: peer.departs_in_higher_term(),
            standstill: peer.progress.sending.as_ref().and_then(|sending| sending.standstill.0),
        }
    }

    fn restore(self, peer: &mut Peer) {
        peer.caught_up = Cached(self.caught_up);
        peer.may_hold_stubs = Cached(self.may_hold_stubs);
        peer.removal.notify_at = Cached(self.notify_at);
        if let Some(departure) = peer.departure_mut() {
            departure.in_higher_term = Cached(self.departs_in_higher_term);
        }
        if let Some(sending) = &mut peer.progress.sending {
            sending.standstill = Cached(self.standstill);
        }

        let supply = &mut *peer.progress.supply;
        supply.applied_earlier = Cached(self.applied_earlier);
        supply.matched_since = Cached(self.matched_since);
        supply.failed_transfer = Cached(self.failed_transfer);
        supply.proof_round = Cached(self.proof_round);
        supply.stored_log = Cached(self.stored_log);
    }
}

impl Node {
    pub(crate) fn hints(&self) -> Hints {
        let rivalry = match self.role {
            RoleState::Candidate(Cached(rivalry)) => rivalry,
            _ => Rivalry::default(),
        };

        Hints {
            giving_way: self.watchdog.giving_way.0,
            rivalry,
            peers: self.peers.iter().map(PeerHints::of).collect(),
        }
    }

    /// Completes a node that was deserialized with the `hints` that it had.
    pub(crate) fn restore_hints(&mut self, hints: Hints) {
        self.watchdog.giving_way = Cached(hints.giving_way);
        self.watchdog.free_if_empty();
        if let RoleState::Candidate(rivalry) = &mut self.role {
            *rivalry = Cached(hints.rivalry);
        }

        for (peer, hints) in self.peers.iter_mut().zip(hints.peers) {
            hints.restore(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::boxed::Box;

    use super::*;
    use crate::{
        Boot, BootId, ClusterId, Configuration, GroupId, HardState, Incarnation, LogPosition,
        NodeId, Options, SnapshotMeta,
        driver::{
            MemoryLog,
            recording::{Beginning, Checkpoint, Part},
        },
        peer::supply::OutgoingSnapshot,
    };

    #[test]
    fn a_checkpoint_keeps_the_state_that_the_stored_node_omits() {
        let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new([NodeId(1), NodeId(2)]).unwrap();
        let disk = MemoryLog::new(hard_state.clone(), voters.clone());
        let settings = Options::default().settings();
        let snapshot = SnapshotMeta::empty(LogPosition::ZERO, voters.clone(), settings, 0);
        let boot = Boot::new(BootId(1), 7, hard_state, voters);
        let mut node = Node::boot(Options::default(), boot, Instant(0)).unwrap();
        let rivalry = Rivalry { is_outranked: true, window_ns: 8 };
        node.role = RoleState::Candidate(Cached(rivalry));

        let mut departure = node.departure(LogIndex(1));
        departure.in_higher_term.0 = true;

        let peer = &mut node.peers[0];
        peer.removal.departure = Some(departure);
        peer.caught_up.0 = true;
        peer.may_hold_stubs.0 = true;
        peer.removal.notify_at.0 = OptionalInstant::some(Instant(7));
        peer.progress.supply.applied_earlier.0 = LogIndex(9);
        peer.progress.supply.matched_since.0 = (LogIndex(4), Instant(6));
        peer.progress.supply.failed_transfer.0 = 3;
        peer.progress.supply.proof_round.0 = 5;
        let standstill = Some(Standstill { commit: LogIndex(1), since: Instant(2) });
        let log =
            StoredLog { index: LogIndex(3), sent: LogIndex(4), resend_at: Instant(8), standstill };
        peer.progress.supply.stored_log.0 = Some(log);
        peer.progress.sending = Some(Box::new(OutgoingSnapshot {
            number: 1,
            meta: snapshot,
            again_at: Instant(9),
            standstill: Cached(standstill),
        }));

        let beginning = Beginning::Continued;
        let checkpoint = Checkpoint { node, now: Instant(0), unix_ns: 5, beginning, disk };
        let (restored, _) = Part::open(checkpoint.encode().into()).unwrap().unwrap();

        assert_eq!(restored.node.hints().rivalry, rivalry);

        let peer = &restored.node.peers[0];
        assert!(peer.caught_up.0);
        assert!(peer.may_hold_stubs.0);
        assert_eq!(peer.removal.notify_at.0.get(), Some(Instant(7)));
        assert!(peer.departs_in_higher_term());
        assert_eq!(peer.highest_applied(), LogIndex(9));
        assert_eq!(peer.progress.supply.matched_since.0, (LogIndex(4), Instant(6)));
        assert_eq!(peer.progress.supply.failed_transfer.0, 3);
        assert_eq!(peer.progress.supply.proof_round.0, 5);
        assert_eq!(peer.progress.supply.stored_log.0, Some(log));
        assert_eq!(peer.progress.sending.as_ref().unwrap().standstill.0, standstill);
    }
}
