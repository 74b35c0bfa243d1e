//! How far changes of membership are, and what they make of this node.

use alloc::vec::Vec;

use crate::{
    base::lazy::{Empty, Lazy},
    types::{Instant, LogIndex, LogPosition, NodeId, OperationTicket},
};

/// Changes open at once; one more is refused. More than one is open only while joiners catch up and
/// after lost leaderships.
const OPEN_MAX: usize = 64;

/// With this many changes pending, a repeated `AddVoter` is rejected. Together with one promotion
/// for each of the 32 possible learners, that leaves room for other changes, such as `Remove`.
const REPEATS_MAX: usize = 16;

/// How far a change is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) enum Stage {
    /// Its last entry stands here.
    Last(LogPosition),
    /// Its joint configuration stands here; it ends with the one that leaves it.
    Joint(LogPosition),
    /// The configuration that holds the learner stands here; its promotion is still to come.
    Learner(NodeId, LogPosition),
}

impl Stage {
    pub(crate) const fn entry(self) -> LogPosition {
        match self {
            Self::Last(at) | Self::Joint(at) | Self::Learner(_, at) => at,
        }
    }
}

/// A change somebody waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct OpenChange {
    pub(crate) ticket: OperationTicket,
    pub(crate) stage: Stage,
    /// The leadership it began in is over: when to give up.
    pub(crate) expires: Option<Instant>,
}

/// What this node knows of changes beyond the log's markers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Changes {
    pub(crate) open: Vec<OpenChange>,
    /// A member told that it is none any more.
    pub(crate) told_removed: bool,
    /// The configuration in force pins another incarnation of this node's disk.
    #[cfg_attr(feature = "serde", serde(rename = "other_life"))]
    pub(crate) other_incarnation: bool,
    /// The newest append named this incarnation of the disk: its leader knows it, though a log that
    /// is still being read may pin an earlier one, and can send what names this incarnation too.
    pub(crate) addressed: bool,
    /// This node was made a data member while its disk held stubs.
    #[cfg_attr(feature = "serde", serde(rename = "tainted"))]
    pub(crate) needs_data: bool,
    /// A witness by the committed configuration of this index: what is committed from there on
    /// counts as applied.
    pub(crate) witness_from: Option<LogIndex>,
    /// The highest index whose data this disk may lack; 0 for none.
    pub(crate) stubs: LogIndex,
    /// What counts as applied was passed over by a witness, or by a snapshot without data: until the next
    /// install is reported the machine has none of it.
    #[cfg_attr(feature = "serde", serde(default, rename = "passed_over"))]
    pub(crate) needs_install: bool,
    /// An uncommitted configuration that makes a data voter a witness: it commits only when enough
    /// of the others hold it.
    pub(crate) data_gate: Option<LogIndex>,
    /// This empty disk heard a leader speak to the disk that it took the place of.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) unannounced: bool,
}

impl Empty for Changes {
    const EMPTY: &'static Self = &Self {
        open: Vec::new(),
        told_removed: false,
        other_incarnation: false,
        addressed: false,
        needs_data: false,
        witness_from: None,
        stubs: LogIndex::ZERO,
        needs_install: false,
        data_gate: None,
        unannounced: false,
    };
}

impl Changes {
    /// At boot, from a log whose last stub is at `stubs`.
    pub(crate) fn recovered(stubs: LogIndex) -> Lazy<Self> {
        let mut changes: Lazy<Self> = Lazy::default();
        changes.set(Self { stubs, ..Self::default() });
        changes
    }

    /// Whether no change is open, and this node's place in the configuration is an ordinary one.
    pub(crate) const fn is_idle(&self) -> bool {
        self.open.is_empty()
            && !self.told_removed
            && !self.other_incarnation
            && !self.needs_data
            && self.witness_from.is_none()
            && self.data_gate.is_none()
    }

    pub(crate) fn begin(&mut self, ticket: OperationTicket, stage: Stage) {
        assert!(!self.is_full(), "judged before (inv:bounded)");
        self.open.push(OpenChange { ticket, stage, expires: None });
    }

    /// Whether the promotion of `node` is already pending and no further request may wait for it.
    pub(crate) fn has_too_many_repeats(&self, node: NodeId) -> bool {
        let awaits = |open: &OpenChange| matches!(open.stage, Stage::Learner(of, _) if of == node);
        self.open.len() >= REPEATS_MAX && self.open.iter().any(awaits)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.open.len() >= OPEN_MAX
    }

    /// Everything that decides what happens next; tickets aside.
    pub(crate) fn fold(&self, was_member: bool, now: Instant, mut word: impl FnMut(u64)) {
        for open in &self.open {
            let (kind, node) = match open.stage {
                Stage::Last(_) => (0, 0),
                Stage::Joint(_) => (1, 0),
                Stage::Learner(node, _) => (2, node.0),
            };
            word(kind);
            word(node);
            word(open.stage.entry().term.0);
            word(open.stage.entry().index.0);
            word(open.expires.map_or(u64::MAX, |at| at.since(now)));
        }
        let flags = [
            was_member,
            self.told_removed,
            self.other_incarnation,
            self.addressed,
            self.needs_data,
        ];
        flags.into_iter().for_each(|flag| word(u64::from(flag)));
        word(u64::from(self.unannounced) | u64::from(self.needs_install) << 1);
        word(self.stubs.0);
        word(self.witness_from.map_or(0, |at| at.0));
        word(self.data_gate.map_or(0, |at| at.0));
    }
}
