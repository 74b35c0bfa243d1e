//! The progress of pending membership changes, and their effect on this node's own status.

use alloc::vec::Vec;

use crate::{
    base::lazy::{Empty, Lazy},
    types::{Instant, LogIndex, LogPosition, NodeId, OperationTicket},
};

/// The maximum number of pending changes; further ones are rejected. Several are pending only while
/// new members catch up or after leadership was lost.
const OPEN_MAX: usize = 64;

/// With this many changes pending, a repeated `AddVoter` is rejected. Together with one promotion
/// for each of the 32 possible learners, that leaves room for other changes, such as `Remove`.
const REPEATS_MAX: usize = 16;

/// The progress of a pending change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The change's final entry is at this position.
    Last(LogPosition),
    /// The change's joint configuration is at this position. The change completes with the entry
    /// that leaves it.
    Joint(LogPosition),
    /// The entry that added this node as a learner is at this position. The promotion has not been
    /// appended yet.
    Learner(NodeId, LogPosition),
}

impl Stage {
    pub(crate) const fn entry(self) -> LogPosition {
        match self {
            Self::Last(at) | Self::Joint(at) | Self::Learner(_, at) => at,
        }
    }
}

/// A change whose result has not been reported to the caller yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OpenChange {
    pub(crate) ticket: OperationTicket,
    pub(crate) stage: Stage,
    /// The time at which to report the outcome as unknown. Set when the node loses the leadership
    /// under which the change began.
    pub(crate) expires: Option<Instant>,
}

/// The membership state of this node that is not stored in configuration entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub(crate) open: Vec<OpenChange>,
    /// Whether this node knows of its removal, from a `NotMember` message or from its hard state.
    pub(crate) knows_removal: bool,
    /// Whether the active configuration denies this disk its vote: it lists a different
    /// incarnation, or none for a voter that joined later.
    pub(crate) other_incarnation: bool,
    /// Whether the latest append was addressed to this node's current incarnation. If so, the
    /// leader knows that incarnation and will send a configuration that lists it, even if the part
    /// of the log received so far lists an earlier one. Updated only while `other_incarnation` is
    /// set.
    pub(crate) addressed: bool,
    /// Whether this node became a member that must store full entries while its log still had
    /// entries without payloads, from its time as a witness.
    pub(crate) needs_data: bool,
    /// The index of the committed configuration that made this node a witness. From there on,
    /// committed entries count as applied.
    pub(crate) witness_from: Option<LogIndex>,
    /// The highest index whose payload this disk may lack, or 0 if it lacks none.
    pub(crate) stubs: LogIndex,
    /// The corrupt entry that a peer's snapshot is to replace, or 0. Unlike `stubs`, it affects neither
    /// votes nor acknowledgements, and is cleared once a snapshot or the state machine has passed it.
    pub(crate) lost: LogIndex,
    /// Whether the state machine may lack data, because this node was a witness, received a snapshot
    /// without data, or booted with its state machine behind the snapshot. Cleared when the next
    /// snapshot install is reported.
    pub(crate) needs_install: bool,
    /// The index of an uncommitted configuration that removes a copy of the data from a group with
    /// witnesses. It may commit only when enough other data voters have stored it.
    pub(crate) data_gate: Option<LogIndex>,
    /// Whether this node, which has no configuration yet, has received a leader's message addressed
    /// to the disk that it replaced.
    pub(crate) unannounced: bool,
}

impl Empty for Changes {
    const EMPTY: &'static Self = &Self {
        open: Vec::new(),
        knows_removal: false,
        other_incarnation: false,
        addressed: false,
        needs_data: false,
        witness_from: None,
        stubs: LogIndex::ZERO,
        lost: LogIndex::ZERO,
        needs_install: false,
        data_gate: None,
        unannounced: false,
    };
}

impl Changes {
    /// Creates the state at boot. `stubs` is the index of the last log entry that is stored without
    /// its payload.
    pub(crate) fn recovered(stubs: LogIndex) -> Lazy<Self> {
        let mut changes: Lazy<Self> = Lazy::default();
        changes.set(Self { stubs, ..Self::default() });
        changes
    }

    /// Returns whether no change is pending and this node's own membership needs no special
    /// handling.
    pub(crate) const fn is_idle(&self) -> bool {
        self.open.is_empty()
            && !self.knows_removal
            && !self.other_incarnation
            && !self.needs_data
            && self.witness_from.is_none()
            && self.data_gate.is_none()
            && self.lost.0 == 0
    }

    pub(crate) fn begin(&mut self, ticket: OperationTicket, stage: Stage) {
        assert!(!self.is_full(), "the caller checked for room (inv:bounded)");
        self.open.push(OpenChange { ticket, stage, expires: None });
    }

    /// Whether the promotion of `node` is already pending and no further request may wait for it.
    pub(crate) fn has_too_many_repeats(&self, node: NodeId) -> bool {
        let awaits =
            |change: &OpenChange| matches!(change.stage, Stage::Learner(id, _) if id == node);
        self.open.len() >= REPEATS_MAX && self.open.iter().any(awaits)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.open.len() >= OPEN_MAX
    }
}
