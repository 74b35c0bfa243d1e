//! Witnesses, which are members that vote and acknowledge entries but store no commands.
//!
//! A witness provides a third vote without a third copy of the data. It never starts an election
//! and applies nothing. Its log cannot restore lost data, so a voter that is becoming a witness
//! keeps its data until that change is [committed](super::data_gate).

use crate::{
    error::ReadFailure,
    input::Changed,
    membership::gaps::DataState,
    node::Node,
    peer::{Content, Peer},
    types::{LogIndex, Role},
};

impl Node {
    /// How much of the group's data this node holds.
    pub(crate) fn data_state(&self) -> DataState {
        self.gaps.state(self.snapshots.newest())
    }

    /// Returns whether this disk may lack a payload that no snapshot with data covers.
    pub(crate) fn lacks_data(&self) -> bool {
        matches!(self.data_state(), DataState::Witness | DataState::Missing)
    }

    /// Returns the index of the last stub if a snapshot with data covers it, and otherwise 0.
    /// Entries up to that index may remain in the log, but cannot be sent to peers.
    pub(crate) fn filled_stubs(&self) -> LogIndex {
        if self.lacks_data() { LogIndex::ZERO } else { self.gaps.last_stub() }
    }

    /// The highest index whose data is missing on this disk, or 0 if no data is missing.
    pub(crate) fn unfilled_stubs(&self) -> LogIndex {
        if self.lacks_data() { self.gaps.last_stub() } else { LogIndex::ZERO }
    }

    /// Returns whether this node must hold the data but still depends on entries that it stored
    /// without payloads, as a witness. It then requests a full snapshot, and acknowledges nothing
    /// as a data member until it has one.
    pub(crate) fn wants_data(&self) -> bool {
        self.gaps.needs_data() && self.lacks_data()
    }

    /// Returns the index that a snapshot must exceed to cover the stubs of this former witness.
    pub(crate) fn data_needed_above(&self) -> LogIndex {
        let needed = self.gaps.last_stub().max(self.machine.emitted());
        needed.max(self.snapshots.newest_index().next()).prev()
    }

    /// Recomputes whether each peer is sent full entries, entries without payloads or nothing, and
    /// whether a committed configuration makes this node a witness (a voter that stores no
    /// commands).
    pub(crate) fn update_contents(&mut self) {
        self.update_peer_contents();
        self.update_own_witness_state();
        self.advance_witness();
    }

    fn update_peer_contents(&mut self) {
        let index = self.markers.history.newest().index;
        let is_committed = index <= self.commit;
        // Only the newest configuration can be uncommitted, because a leader appends a second one
        // only to revert a `ToWitness` change. A peer that was a witness in the previous
        // configuration is therefore a committed witness.
        let previous = self.markers.history.at(index.prev()).configuration.clone();

        for peer in self.peers.iter_mut().filter(|peer| peer.seat.is_member()) {
            peer.content = if !peer.seat.is_witness() {
                Content::Full
            } else if is_committed || previous.is_witness(peer.id) {
                Content::Stubs
            } else if previous.is_member(peer.id) {
                // Keep sending data, because the change that makes this peer a witness may be
                // reverted.
                Content::FullUptoStubs
            } else {
                Content::Nothing
            };
        }
    }

    fn update_own_witness_state(&mut self) {
        let committed = self.markers.history.at(self.commit);
        let since = committed.index;
        // A leader that is becoming a witness keeps its data while it catches up the other voters.
        let is_not_leader = self.role() != Role::Leader;
        let is_committed_witness =
            self.own_seat.is_witness() && committed.configuration.is_witness(self.hard.node);
        // A removed witness is never sent data, so it must take a requested snapshot as a witness.
        let is_removed = self.gaps.witness_from().is_some() && !self.own_seat.is_member();
        let is_witness = is_not_leader
            && (is_committed_witness || (is_removed && self.snapshots.is_requested()));

        if is_witness {
            self.gaps.become_witness(since);
        } else if let Some(gaps) = self.gaps.allocated() {
            gaps.end_witness();
            self.gaps.free_if_empty();
        }

        if is_witness && let Some(reads) = self.requests.reads.allocated() {
            // The state machine receives no more entries, so waiting reads can never complete.
            reads.fail_waiting(ReadFailure::ApplyHalted);
        }
    }

    /// Returns whether this witness has received a snapshot with data. A leader sends one only if
    /// it has made the node a data member, so the state machine resumes from that snapshot and will
    /// reach that configuration.
    pub(crate) fn received_data_snapshot(&self) -> bool {
        let newest = self.snapshots.newest().filter(|meta| !meta.lacks_data());
        newest.is_some_and(|meta| meta.configuration.is_witness(self.hard.node))
            && !self.lacks_data()
    }

    /// Advances a witness's applied index to cover everything that is committed and durable,
    /// without emitting `Apply`.
    pub(crate) fn advance_witness(&mut self) {
        let Some(from) = self.gaps.witness_from() else { return };
        if self.received_data_snapshot() {
            return;
        }
        let ready = self.commit.min(self.writes.durable());
        if ready <= self.machine.applied() || ready < from || self.apply_is_held() {
            return;
        }

        let first = self.machine.emitted().next().max(self.log.tail().first());
        let cached = self.log.tail().slice(first, ready, u64::MAX, u64::MAX).unwrap_or_default();
        for run in cached.runs() {
            self.note_emitted(run);
        }

        self.machine.skip_to(ready);
        self.snapshots.install_overtaken(ready);

        self.gaps.on_unexecuted(ready);
        self.changed(Changed::APPLIED);
    }

    /// Returns the highest index that may be sent to witnesses: the highest that one data voter has
    /// stored durably, or two if `witness_after_data_copy` is set and two exist.
    ///
    /// If a witness got ahead of every data disk and the leader then crashed, the witness would
    /// forever deny its vote to every node that can lead. A leader that is being removed does not
    /// count as a copy, because its disk leaves with it.
    pub(crate) fn witness_limit(&self) -> LogIndex {
        self.witness_limit_among(|_| true)
    }

    /// Like [`Node::witness_limit`], but treats only the peers that `can_store` data as data voters.
    pub(crate) fn witness_limit_among(&self, can_store: impl Fn(&Peer) -> bool) -> LogIndex {
        // A copy counts only if its holder could campaign with it. For example, a learner that lacks
        // the entry that promotes it stays a learner if this leader loses that entry in a crash.
        let electable_copy = |peer: &Peer| {
            let copy = peer.counted_match();
            let known = &self.markers.history.at(copy).configuration;
            if known.seat(peer.id).may_lead() { copy } else { LogIndex::ZERO }
        };
        let data_voters = self.peers.iter().filter(|peer| peer.seat.may_lead() && can_store(peer));
        let data = data_voters.map(electable_copy);
        let own = self.own_seat.may_lead().then(|| self.writes.durable());

        let mut highest = None;
        let mut second = None;
        for copy in data.chain(own) {
            second = second.max(highest.min(Some(copy)));
            highest = highest.max(Some(copy));
        }

        let limit = if self.options.witness_after_data_copy { second.or(highest) } else { highest };
        // Without any known data voter, fall back to this node's own durable index.
        limit.unwrap_or_else(|| self.writes.durable())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        membership::configuration::Configuration,
        options::Options,
        snapshot::meta::SnapshotMeta,
        storage::{Boot, HardState},
        types::{BootId, ClusterId, GroupId, Incarnation, Instant, LogPosition, NodeId, Term},
    };

    #[test]
    fn data_is_missing_unless_a_snapshot_covers_the_newest_stub() {
        let mut hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        hard.term = Term(2);
        let voters = Configuration::new((1..=3).map(NodeId)).unwrap();
        let options = Options::default();
        let at = LogPosition::new(Term(2), LogIndex(4));
        let meta = SnapshotMeta::empty(at, voters.clone(), options.settings(), 0);
        let boot = Boot::from_log::<crate::Entry>(BootId(1), 1, hard, voters, Some(meta), []);
        let mut node = Node::boot(options, boot, Instant(0)).unwrap();

        node.gaps.stub_appended(LogIndex(4));
        assert!(!node.lacks_data(), "the snapshot covers the stub");
        node.gaps.stub_appended(LogIndex(5));
        assert!(node.lacks_data());
        node.gaps.stub_appended(LogIndex(3));
        assert!(node.lacks_data(), "the highest stub counts");
    }
}
