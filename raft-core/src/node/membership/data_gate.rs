//! The data gate, which delays committing a change that removes a copy of the data.
//!
//! In a group with witnesses, an entry may be committed with only one data voter storing it.
//! Suppose that n1 and n2 are data voters, n3 is a witness, and n2 lags. If n1 dropped its data,
//! entries would be lost. A change that turns a data voter into a witness, or removes one while
//! witnesses remain, therefore commits only when every remaining quorum has a data voter that
//! stores the log up to that change.
//!
//! No later entry can commit in the meantime, so losing a disk that was to hold the data would
//! block the group forever. After a timeout, the leader therefore reverts the change or proceeds
//! without that copy. It does not wait for a voter whose snapshot needs that very commit.

use crate::{
    membership::{configuration::Configuration, guard::reverts_to_witness},
    node::Node,
    peer::{
        Peer,
        progress::{Progress, ProgressState},
    },
    role::state::RoleState,
    types::LogIndex,
};

/// How long a change that removes a copy of the data may block commits while other voters catch up,
/// in maximum election timeouts.
const GATE_TIMEOUTS: u64 = 4;

/// The number of snapshots that a peer may fail to store before the leader stops waiting for it.
const SNAPSHOT_ATTEMPTS: u32 = 3;

/// Returns whether the match index of a lagging peer should be rising. It need not while the peer
/// is probed or gets a snapshot, which may take very long, unless several snapshots have failed.
fn should_advance(progress: &Progress) -> bool {
    progress.state == ProgressState::Replicate || progress.supply.failures >= SNAPSHOT_ATTEMPTS
}

impl Node {
    /// Returns whether the leader may commit up to `reached`, which a quorum has stored, although
    /// that commits the configuration at `gate`, which removes a copy of the data.
    pub(crate) fn is_gate_open(&self, gate: LogIndex, reached: LogIndex) -> bool {
        let index = self.markers.history.newest().index;
        if index > gate {
            // The change was reverted. Commit both entries together, so that no node sees the
            // change as committed without the revert.
            return reached >= index;
        }

        // An earlier leader may have committed the change. A peer that has applied it proves so,
        // and may have dropped its data already.
        let has_applied =
            |peer: &Peer| peer.highest_applied() >= gate && peer.progress.matched >= gate;
        self.data_quorums_hold(gate)
            || self.peers.iter().any(has_applied)
            || self.may_commit_without_copies(gate)
    }

    /// Limits the leader's commit index, at a follower, to just below a gated configuration while
    /// the follower lacks committed entries.
    ///
    /// The missing entries may revert the change. Until they arrive, neither the node that is to
    /// drop its data nor the node that requested the change may treat it as committed.
    pub(crate) fn commit_before_data_gate(&self, commit: LogIndex) -> LogIndex {
        let is_affected = self.own_seat.is_witness() || self.changes.has_open();
        match self.changes.data_gate() {
            // If the limit on uncommitted configuration and settings entries is reached, holding
            // the commit index back would block all further appends.
            Some(gate) if is_affected && commit > self.verified && self.markers.room() > 0 => {
                commit.min(gate.prev())
            }
            _ => commit,
        }
    }

    /// Re-evaluates the data gate at a leader. If it has blocked commits for too long, the leader
    /// either commits without the missing copy or reverts the change.
    pub(crate) fn settle_data_gate(&mut self) {
        let Some(gate) = self.changes.data_gate() else { return };
        self.watch_copies(gate);
        self.advance_commit();

        let RoleState::Leader(leader) = &self.role else { return };
        let is_blocked = self.changes.data_gate().is_some() && !leader.transfers.is_active();
        if !is_blocked || self.now.since(leader.configuration_since) < self.gate_timeout() {
            return;
        }

        if let Some(before) = self.config_before_data_drop()
            && self.is_quorum(true, |peer| self.replied_recently(peer))
            && self
                .peers_becoming_witnesses(&before)
                .all(|peer| self.has_not_seen_commit(peer, gate))
        {
            // If the log has no room now, a later pass retries.
            let _no_room = self.append_configuration(&before);
        }
    }

    /// Records, at a leader, the progress of the data voters that lack the log up to `gate`.
    fn watch_copies(&mut self, gate: LogIndex) {
        let RoleState::Leader(_) = self.role else { return };
        let lacks_copy = |peer: &&mut Peer| peer.seat.may_lead() && peer.progress.matched < gate;
        for Peer { progress, .. } in self.peers.iter_mut().filter(lacks_copy) {
            let (matched, _) = progress.supply.matched_since;
            if matched != progress.matched || !should_advance(progress) {
                progress.supply.matched_since = (progress.matched, self.now);
            }
        }
    }

    /// Returns whether `peer` is being sent data but has acknowledged none for the gate timeout.
    /// A peer whose disk hangs still responds to heartbeats, so it never counts as unresponsive.
    fn stores_nothing(&self, peer: &Peer) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let (matched, since) = peer.progress.supply.matched_since;
        should_advance(&peer.progress)
            && peer.progress.matched == matched
            && self.now.since(since.max(leader.configuration_since)) >= self.gate_timeout()
    }

    /// Returns the previous configuration if the newest one only turned voters into witnesses.
    /// Reverting to it is safe because both have the same voters, so their quorums overlap.
    fn config_before_data_drop(&self) -> Option<Configuration> {
        let newest = self.markers.history.newest();
        let before = &self.markers.history.at(newest.index.prev()).configuration;
        reverts_to_witness(&newest.configuration, before).then(|| before.clone())
    }

    /// Iterates over the peers that are witnesses now but were not in `before`.
    fn peers_becoming_witnesses(&self, before: &Configuration) -> impl Iterator<Item = &Peer> {
        self.peers.iter().filter(|peer| peer.seat.is_witness() && !before.is_witness(peer.id))
    }

    /// Returns whether a peer that is to become a witness provably still has its data, because it
    /// recently reported an applied index below `gate` and only this leader could advance it. Peers
    /// at protocol level 0 report no applied index, so they never qualify.
    fn has_not_seen_commit(&self, peer: &Peer, gate: LogIndex) -> bool {
        self.replied_recently(peer)
            && peer.highest_applied() > LogIndex::ZERO
            && peer.highest_applied() < gate
    }

    /// Returns whether the leader may commit the gated change because all data voters that lack the
    /// log up to `gate` have been unresponsive, or have stored nothing, for the gate timeout, or
    /// can get no snapshot before the commit. Ordinary entries are also committed without such voters.
    fn may_commit_without_copies(&self, gate: LogIndex) -> bool {
        let timeout_ns = self.gate_timeout();
        let has_copy = |peer: &Peer| peer.counted_match() >= gate;
        let is_down =
            |peer: &Peer| peer.silence.is_silent() && peer.silence.has_lasted(self.now, timeout_ns);
        let gets_no_copy = |peer: &Peer| {
            is_down(peer) || self.stores_nothing(peer) || self.snapshot_awaits_commit(peer)
        };

        let is_data_voter = self.own_seat.may_lead();
        let has_own_copy = is_data_voter && self.writes.durable() >= gate;
        // A leader whose disk hangs cannot hand over before the change is committed.
        let is_own_disk_hung = self.stalls().disk;

        let mut data_voters = self.peers.iter().filter(|peer| peer.seat.may_lead());
        let any_copy = has_own_copy || data_voters.clone().any(has_copy);

        any_copy
            && (has_own_copy || !is_data_voter || is_own_disk_hung)
            && data_voters.all(|peer| has_copy(peer) || gets_no_copy(peer))
            && self.config_before_data_drop().is_none_or(|before| {
                // Do not revert if the future witness may have dropped its data already, because as
                // a data voter it could not vote until it had the data again.
                self.peers_becoming_witnesses(&before)
                    .any(|peer| is_down(peer) || peer.highest_applied() == LogIndex::ZERO)
            })
    }

    /// Returns how long a change that removes a copy of the data may block commits, in nanoseconds.
    /// It grows with the duration of this leader's election, which reflects how slow the disks are.
    fn gate_timeout(&self) -> u64 {
        let elected_in_ns = match &self.role {
            RoleState::Leader(leader) => leader.elected_in_ns,
            _ => 0,
        };
        self.options.election_max_ns.max(elected_in_ns).saturating_mul(GATE_TIMEOUTS)
    }
}
