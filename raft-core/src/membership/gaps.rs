//! The data that a node lacks, because it is or was a witness or because entries are corrupt.

use crate::{base::lazy::Empty, snapshot::meta::SnapshotMeta, types::LogIndex};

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

/// The gaps in a node's copy of the data. Most nodes never have any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DataGaps {
    /// Whether this node became a member that must store full entries while its log still had
    /// entries without payloads, from its time as a witness.
    needs_data: bool,
    /// The index of the committed configuration that made this node a witness. From there on,
    /// committed entries count as applied.
    witness_from: Option<LogIndex>,
    /// The highest index whose payload this disk may lack, or 0 if it lacks none.
    stubs: LogIndex,
    /// The corrupt entry that a peer's snapshot is to replace, or 0. Unlike `stubs`, it affects neither
    /// votes nor acknowledgements, and is cleared once a snapshot or the state machine has passed it.
    lost: LogIndex,
    /// Whether the state machine may lack data, because this node was a witness, received a snapshot
    /// without data, or booted with its state machine behind the snapshot. Cleared when the next
    /// snapshot install is reported.
    needs_install: bool,
}

impl Empty for DataGaps {
    const EMPTY: &'static Self = &Self::recovered(LogIndex::ZERO);
}

impl DataGaps {
    /// Creates the state at boot. `stubs` is the index of the last log entry that is stored without
    /// its payload.
    pub(crate) const fn recovered(stubs: LogIndex) -> Self {
        Self {
            needs_data: false,
            witness_from: None,
            stubs,
            lost: LogIndex::ZERO,
            needs_install: false,
        }
    }

    /// Returns whether this node is no witness and waits for no data.
    pub(crate) const fn is_idle(&self) -> bool {
        !self.needs_data && self.witness_from.is_none() && self.lost.0 == 0
    }

    /// Returns how much of the group's data this node holds, given its `newest` snapshot.
    pub(crate) fn state(&self, newest: Option<&SnapshotMeta>) -> DataState {
        let with_data = newest.filter(|meta| !meta.lacks_data());
        if self.stubs > with_data.map_or(LogIndex::ZERO, SnapshotMeta::index) {
            if self.witness_from.is_some() { DataState::Witness } else { DataState::Missing }
        } else if self.needs_install || newest.is_some_and(SnapshotMeta::lacks_data) {
            DataState::AwaitingInstall
        } else {
            DataState::Complete
        }
    }

    /// Returns the highest index whose payload this disk may lack, or 0 if it lacks none.
    #[inline(always)]
    pub(crate) const fn last_stub(&self) -> LogIndex {
        self.stubs
    }

    /// Records that the log entry at `index` holds a digest in place of its payload.
    pub(crate) fn stub_appended(&mut self, index: LogIndex) {
        self.stubs = self.stubs.max(index);
    }

    /// Forgets the stubs at or above `from`, which have been removed from the log.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) {
        self.stubs = self.stubs.min(from.prev());
    }

    /// Returns whether this node became a data member while its log still had stubs.
    pub(crate) const fn needs_data(&self) -> bool {
        self.needs_data
    }

    /// Records whether this node `holds_data` in a new configuration, and whether that requires it to
    /// replace its stubs.
    pub(crate) const fn on_seat_changed(&mut self, holds_data: bool, must_replace_stubs: bool) {
        self.needs_data = holds_data && (self.needs_data || must_replace_stubs);
    }

    /// Returns the index from which committed entries count as applied, if this node is a witness.
    pub(crate) const fn witness_from(&self) -> Option<LogIndex> {
        self.witness_from
    }

    /// Records that the committed configuration at `index` makes this node a witness.
    pub(crate) fn become_witness(&mut self, index: LogIndex) {
        self.witness_from = Some(self.witness_from.map_or(index, |from| from.min(index)));
    }

    pub(crate) const fn end_witness(&mut self) {
        self.witness_from = None;
    }

    /// Records that a witness counts the entries up to `index` as applied. Its state machine has not
    /// executed them, so they count as missing data.
    pub(crate) fn on_unexecuted(&mut self, index: LogIndex) {
        assert!(
            self.witness_from.is_some(),
            "only a witness passes entries without executing them"
        );
        self.stub_appended(index);
        self.needs_install = true;
    }

    /// Returns whether the state machine may lack data until a snapshot is installed.
    pub(crate) const fn needs_install(&self) -> bool {
        self.needs_install
    }

    pub(crate) const fn await_install(&mut self) {
        self.needs_install = true;
    }

    pub(crate) const fn on_installed(&mut self) {
        self.needs_install = false;
    }

    /// Records that the entry at `index` is corrupt, and that a peer's snapshot is to replace it.
    pub(crate) const fn on_entry_lost(&mut self, index: LogIndex) {
        self.lost = index;
    }

    /// Returns the corrupt entry, if it is above the index up to which the data is `available`.
    pub(crate) fn lost_above(&self, available: LogIndex) -> Option<LogIndex> {
        (self.lost > available).then_some(self.lost)
    }

    /// Forgets the corrupt entry once the data is `available` up to its index.
    pub(crate) fn forget_lost_upto(&mut self, available: LogIndex) {
        if self.lost <= available {
            self.lost = LogIndex::ZERO;
        }
    }
}
