//! Letting go of data: what must hold before it is decided, and what is done if it never will.
//!
//! A data voter becomes a witness, or leaves beside one, only once every quorum that would be left
//! has a data voter that holds the log up to that change. Until then nothing from the change on is
//! committed. If a disk that was to hold the data is lost meanwhile, that would be for ever.

use crate::{
    membership::{
        configuration::Configuration,
        guard::{drops_data, takes_back},
    },
    node::Node,
    peer::Peer,
    role::state::RoleState,
    types::LogIndex,
};

/// So many of the longest election timeouts a change that lets go of data may keep the group from
/// committing anything.
const PATIENCE_TIMEOUTS: u64 = 4;

impl Node {
    /// The newest configuration that lets go of data and is not decided.
    pub(crate) fn data_gate(&self) -> Option<LogIndex> {
        let (index, newest) = self.markers.history.newest();
        if index <= self.commit {
            return None;
        }
        let (at, before) = self.markers.history.at(index.prev());
        if drops_data(before, newest) {
            return Some(index);
        }
        (at > self.commit && takes_back(before, newest)).then_some(at)
    }

    /// Whether everything up to `reached`, which a quorum holds, may be committed, although that
    /// decides the configuration at `gate`. Leaders only.
    pub(crate) fn is_gate_open(&self, gate: LogIndex, reached: LogIndex) -> bool {
        let (index, _) = self.markers.history.newest();
        if index > gate {
            // It was taken back. Who hears that it is decided must hear that as well.
            return reached >= index;
        }
        // An earlier leader may have decided it, and who knows that has let go already.
        let knows = |peer: &Peer| peer.most_applied() >= gate && peer.progress.matched >= gate;
        self.data_quorums_hold(gate)
            || self.peers.iter().any(knows)
            || self.may_commit_without_copies(gate)
    }

    /// What a follower takes of a leader's commit index. While it lacks some of what is committed, that
    /// may say that the change was taken back: until then whose data it is, and who asked for the
    /// change, must not take it for decided.
    pub(crate) fn commit_before_data_gate(&self, commit: LogIndex) -> LogIndex {
        let concerned = self.own_seat.is_witness() || !self.changes.open.is_empty();
        match self.changes.data_gate {
            // Without room for markers nothing more would ever come.
            Some(gate) if concerned && commit > self.verified && self.markers.room() > 0 => {
                commit.min(gate.prev())
            }
            _ => commit,
        }
    }

    /// Takes the change back that lets go of data, or goes on all the same, if it has kept the group
    /// waiting for too long.
    pub(crate) fn settle_data_gate(&mut self) {
        let Some(gate) = self.changes.data_gate else { return };
        self.advance_commit();
        let RoleState::Leader(leader) = &self.role else { return };
        let waits = self.changes.data_gate.is_some() && leader.transfer.is_none();
        if !waits || self.now.since(leader.in_force_since) < self.gate_timeout() {
            return;
        }
        if let Some(before) = self.config_before_data_drop()
            && self.is_quorum(true, |peer| self.replied_recently(peer))
            && self
                .peers_becoming_witnesses(&before)
                .all(|peer| self.has_not_seen_commit(peer, gate))
        {
            // Without room now there will be some at a later settle.
            let _no_room = self.append_configuration(&before);
        }
    }

    /// The configuration before the newest, if a leader may go back to it. Both have the same voters,
    /// so whoever decides by the one meets whoever decides by the other.
    fn config_before_data_drop(&self) -> Option<Configuration> {
        let (index, newest) = self.markers.history.newest();
        let (_, before) = self.markers.history.at(index.prev());
        takes_back(newest, before).then(|| before.clone())
    }

    /// The others that held data in `before` and are to be witnesses.
    fn peers_becoming_witnesses(&self, before: &Configuration) -> impl Iterator<Item = &Peer> {
        self.peers.iter().filter(|peer| peer.seat.is_witness() && !before.is_witness(peer.id))
    }

    /// Whether a peer that is to let go says that it has not heard that this is decided. Nobody else
    /// will tell it: it still holds its data. Level 0 has no word for how far a machine is.
    fn has_not_seen_commit(&self, peer: &Peer, gate: LogIndex) -> bool {
        self.replied_recently(peer)
            && peer.most_applied() > LogIndex::ZERO
            && peer.most_applied() < gate
    }

    /// Whether those that hold no copy of the data up to `gate` have been silent for so long that
    /// the group goes on without theirs, as it does with every entry while they are away.
    fn may_commit_without_copies(&self, gate: LogIndex) -> bool {
        let patience = self.gate_timeout();
        let holds = |peer: &Peer| peer.counted_match() >= gate;
        let gone = |peer: &Peer| {
            peer.silence.is_silent() && self.now.since(peer.silence.since) >= patience
        };
        let own = self.own_seat.may_lead();
        let mut data = self.peers.iter().filter(|peer| peer.seat.may_lead());
        let copied = own || data.clone().any(holds);
        copied
            && (!own || self.writes.durable() >= gate)
            && data.all(|peer| holds(peer) || gone(peer))
            && self.config_before_data_drop().is_none_or(|before| {
                // Perhaps it has let go already: then it could not vote before it has data again.
                self.peers_becoming_witnesses(&before)
                    .any(|peer| gone(peer) || peer.most_applied() == LogIndex::ZERO)
            })
    }

    /// On slow disks a decision takes long, and this leader's own election did too.
    fn gate_timeout(&self) -> u64 {
        let elected_in_ns = match &self.role {
            RoleState::Leader(leader) => leader.elected_in_ns,
            _ => 0,
        };
        self.options.election_max_ns.max(elected_in_ns).saturating_mul(PATIENCE_TIMEOUTS)
    }
}
