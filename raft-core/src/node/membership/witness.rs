//! Witnesses: members that vote and acknowledge, and keep no data.
//!
//! A witness makes a third vote cheap. It never leads and applies nothing. Its copy cannot bring
//! data back, so who is to become one keeps its data until that is [decided](super::data_gate).

use crate::{
    error::ReadFailure,
    input::Changed,
    node::Node,
    peer::{Content, Peer},
    snapshot::meta::SnapshotMeta,
    types::{LogIndex, LogPosition, Role},
};

/// How much of the group's data a node holds. A witness stores stubs instead of entries, so a
/// current or former witness can count an index as applied without having its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataState {
    /// The disk and the state machine hold everything that counts as applied.
    Complete,
    /// The disk holds the data, but the state machine is empty until a snapshot is installed.
    AwaitingInstall,
    /// The disk lacks data, as intended: the committed configuration makes this node a witness.
    Witness,
    /// The disk lacks data although this node is not a witness. Only a snapshot can supply it.
    Missing,
}

impl Node {
    /// How much of the group's data this node holds.
    pub(crate) fn data_state(&self) -> DataState {
        let newest = self.snapshots.newest.as_deref();
        let supplied = newest.filter(|meta| !meta.lacks_data());
        if self.changes.stubs > supplied.map_or(LogIndex::ZERO, SnapshotMeta::index) {
            if self.changes.witness_from.is_some() {
                DataState::Witness
            } else {
                DataState::Missing
            }
        } else if self.changes.needs_install || newest.is_some_and(SnapshotMeta::lacks_data) {
            DataState::AwaitingInstall
        } else {
            DataState::Complete
        }
    }

    /// Whether data of some index may be missing on this disk.
    pub(crate) fn lacks_data(&self) -> bool {
        matches!(self.data_state(), DataState::Witness | DataState::Missing)
    }

    /// The last stub that a snapshot has brought the data of. The log may keep it, but has nothing to give.
    pub(crate) fn filled_stubs(&self) -> LogIndex {
        if self.lacks_data() { LogIndex::ZERO } else { self.changes.stubs }
    }

    /// The highest index whose data is missing on this disk, or 0 if no data is missing.
    pub(crate) fn unfilled_stubs(&self) -> LogIndex {
        if self.lacks_data() { self.changes.stubs } else { LogIndex::ZERO }
    }

    /// Whether this node is to hold data and stands on stubs: it asks for a full snapshot, and does
    /// not acknowledge before it has one.
    pub(crate) fn wants_data(&self) -> bool {
        self.changes.needs_data && self.lacks_data()
    }

    /// What a snapshot must be above to be of use to this node: all that is committed, or less on a disk
    /// that is to hold data and lacks some.
    #[must_use]
    pub fn snapshot_above(&self) -> LogIndex {
        if !self.wants_data() {
            return self.commit;
        }
        // The last stub needs its data, and what follows it is there.
        let least = self.changes.stubs.max(self.machine.handed);
        least.max(self.snapshots.newest_index().next()).prev()
    }

    /// Whether a snapshot of what is committed here already brings the data that this disk wants.
    pub(crate) fn fills_stubs(&self, at: LogPosition) -> bool {
        self.wants_data()
            && at.index > self.snapshot_above()
            && self.snapshots.incoming().is_none_or(|incoming| at.index > incoming)
            && self.log.matches(at)
            && self.writes.carries(at.index)
    }

    /// A stub stands at `index` of the log.
    pub(crate) fn stub_appended(&mut self, index: LogIndex) {
        self.changes.stubs = self.changes.stubs.max(index);
    }

    /// What each witness among the peers is to be sent, and whether this node is one for good.
    pub(crate) fn update_contents(&mut self) {
        let (index, _) = self.markers.history.newest();
        let decided = index <= self.commit;
        // Only the newest configuration of a log can be undecided: no leader appends one before
        // that, but to take back whose data is let go of. So of who was a witness before it that is
        // committed, known here or not.
        let sure = self.markers.history.at(index.prev()).1.clone();
        for peer in self.peers.iter_mut().filter(|peer| peer.seat.is_member()) {
            peer.content = if !peer.seat.is_witness() {
                Content::Full
            } else if decided || sure.is_witness(peer.id) {
                Content::Stubs
            } else if sure.is_member(peer.id) {
                // It may have to stay what it is.
                Content::FullUptoStubs
            } else {
                Content::Nothing
            };
        }
        let (since, committed) = self.markers.history.at(self.commit);
        // A leader keeps its data while it brings others level with it.
        let follows = self.role() != Role::Leader;
        let is_one = follows && self.own_seat.is_witness() && committed.is_witness(self.hard.node);
        self.changes.witness_from =
            is_one.then(|| self.changes.witness_from.map_or(since, |from| from.min(since)));
        self.changes.tidy();
        if is_one && let Some(reads) = self.requests.reads.made() {
            // From here on the machine is handed nothing.
            reads.fail_waiting(ReadFailure::ApplyHalted);
        }
        self.advance_witness();
    }

    /// Only a leader that wants this node to hold data sends some to a witness. Its machine goes on from
    /// there, and it will come to the configuration that says so.
    pub(crate) fn received_data_snapshot(&self) -> bool {
        let newest = self.snapshots.newest.as_ref().filter(|meta| !meta.lacks_data());
        newest.is_some_and(|meta| meta.configuration.is_witness(self.hard.node))
            && !self.lacks_data()
    }

    /// A witness has nothing to apply: what is committed and durable is done.
    pub(crate) fn advance_witness(&mut self) {
        let Some(from) = self.changes.witness_from else { return };
        if self.received_data_snapshot() {
            return;
        }
        let ready = self.commit.min(self.writes.durable());
        if ready <= self.machine.applied || ready < from || self.apply_is_held() {
            return;
        }
        let first = self.machine.handed.next().max(self.log.tail().first());
        let seen = self.log.tail().slice(first, ready, u64::MAX, u64::MAX).unwrap_or_default();
        for run in seen.runs() {
            self.note_emitted(run);
        }
        self.machine.applying.clear();
        self.machine.applying_bytes = 0;
        self.machine.fetch.clear();
        self.machine.fetched = None;
        self.machine.handed = self.machine.handed.max(ready);
        self.machine.applied = ready;
        self.snapshots.install_overtaken(ready);
        // The machine has not seen it: from here on this disk stands for no data.
        self.changes.stubs = self.changes.stubs.max(ready);
        self.changes.needs_install = true;
        // Nor does it matter where the machine failed that it had.
        self.machine.failed.clear();
        self.changed(Changed::APPLIED);
    }

    /// Highest index that may be sent to witnesses now: what some data voter holds durably, or two if
    /// the settings want that and there are two. A witness further than every data disk would refuse
    /// its vote to all who can lead, for ever, once this leader's memory is gone. So a leader that is
    /// voted out does not count: its disk goes with it.
    pub(crate) fn witness_limit(&self) -> LogIndex {
        // A copy counts only if its holder could campaign with it. For example, a learner that lacks
        // the entry that promotes it stays a learner if this leader loses that entry in a crash.
        let electable_copy = |peer: &Peer| {
            let copy = peer.counted_match();
            let (_, known) = self.markers.history.at(copy);
            if known.seat(peer.id).may_lead() { copy } else { LogIndex::ZERO }
        };
        let data = self.peers.iter().filter(|peer| peer.seat.may_lead()).map(electable_copy);
        let own = self.own_seat.may_lead().then(|| self.writes.durable());
        let (mut most, mut second) = (None, None);
        for copy in data.chain(own) {
            second = second.max(most.min(Some(copy)));
            most = most.max(Some(copy));
        }
        let wanted = if self.options.witness_after_data_copy { second.or(most) } else { most };
        // With no other data voter there is nothing else to wait for.
        wanted.unwrap_or_else(|| self.writes.durable())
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
    fn data_is_lacking_from_the_newest_stub_down_to_a_snapshot_that_has_it() {
        let mut hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        hard.term = Term(2);
        let voters = Configuration::new((1..=3).map(NodeId)).unwrap();
        let options = Options::default();
        let at = LogPosition::new(Term(2), LogIndex(4));
        let meta = SnapshotMeta::empty(at, voters.clone(), options.settings(), 0);
        let boot = Boot::new(BootId(1), 1, hard, voters).with_snapshot(meta);
        let mut sut = Node::boot(options, boot, Instant(0)).unwrap();
        sut.stub_appended(LogIndex(4));
        assert!(!sut.lacks_data(), "the snapshot has it");
        sut.stub_appended(LogIndex(5));
        assert!(sut.lacks_data());
        sut.stub_appended(LogIndex(3));
        assert!(sut.lacks_data(), "the newest counts");
    }
}
