//! Outputs: work the node asks for.
//!
//! Three kinds of work. The *write queue* (`Persist`) takes effect in the order handed out,
//! each all or nothing. The *apply queue* (`Apply`, `RoleChanged`) is executed in order, one at a time.
//! Everything else has no order, may run in parallel, late, or never. Between lanes there is no
//! order either: whatever must come first was acknowledged before the output appeared.

use alloc::boxed::Box;

use crate::{
    error::{HaltReason, OperationFailure, ReadFailure, UnknownReason},
    log::{Entries, EntryKind, EntryRef},
    membership::configuration::Configuration,
    message::Envelope,
    note::Note,
    requests::{proposal::DeferredRefusal, read::ReadLevel},
    snapshot::{PublishSnapshot, ReceivedSnapshot, SnapshotId, meta::SnapshotMeta},
    storage::{
        DisableReason, HardState,
        fetch::{FetchId, FetchPurpose},
        write_queue::PersistAck,
    },
    types::{
        Incarnation, Lifecycle, LogIndex, NodeId, OperationTicket, Origin, ReadTicket, Role,
        StageId, Term, Ticket,
    },
};

/// One piece of work.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Output {
    /// Write queue. Make durable as one: cut the log, append, replace the hard state; then
    /// `Persisted(ack)`.
    Persist(Persist),
    /// Hand to the network. May be lost.
    Send(Box<Envelope>),
    /// Apply queue. Apply to the machine in order; then `Applied(last index)`.
    Apply(Apply),
    /// Apply queue. The node now has this role in this term.
    RoleChanged {
        /// Role.
        role: Role,
        /// Term.
        term: Term,
    },
    /// The read may be evaluated on any state at or above `index`.
    ReadReady {
        /// The read.
        ticket: ReadTicket,
        /// Lowest index that may answer it; of a local read, what is applied here now.
        index: LogIndex,
        /// This node's term now.
        term: Term,
        /// How it was confirmed.
        level: ReadLevel,
        /// Of a local read: the age of the state, in nanoseconds since this node heard of a moment at
        /// which nothing was committed that its machine lacks by now. `None` if that is not known, as
        /// before a leader was heard. 0 of all others.
        staleness_ns: Option<u64>,
    },
    /// The read ends without an answer.
    ReadFailed {
        /// The read.
        ticket: ReadTicket,
        /// Why.
        reason: ReadFailure,
    },
    /// `count` proposals from `first` on end without being applied here.
    Outcome {
        /// First ticket.
        first: Ticket,
        /// How many, at least 1.
        count: u64,
        /// How they end.
        outcome: Outcome,
    },
    /// A deferred proposal was appended: from now on it has this ticket. Comes before any end of
    /// it.
    Admitted {
        /// What `propose` gave.
        deferred: Ticket,
        /// What `Apply` or `Outcome` will name.
        ticket: Ticket,
        /// Where it stands in the log.
        index: LogIndex,
    },
    /// A change or transfer has ended.
    OperationEnded {
        /// Which.
        ticket: OperationTicket,
        /// Its index (of the final configuration, the settings, the skip; for a transfer the
        /// new leader's opening entry, or 0), or why not.
        result: Result<LogIndex, OperationFailure>,
    },
    /// Apply queue. Capture the machine as it stands, which is exactly at `meta.index()`; write it in
    /// the background, make it durable, then `SnapshotTaken`.
    TakeSnapshot {
        /// Comes back with the result.
        id: SnapshotId,
        /// What it stands for. Fill in digest and size before it is written beside the data: boot
        /// refuses it as it is ([`SnapshotMeta::SIZE_UNKNOWN`]).
        meta: Box<SnapshotMeta>,
    },
    /// Send the snapshot `meta` to a peer, by whatever transport; then `SnapshotSent` or
    /// `SnapshotSendFailed`.
    SendSnapshot(Box<SendSnapshot>),
    /// Apply queue. Replace the machine by the snapshot that was published; then `Applied` of its
    /// index.
    InstallSnapshot(Box<SnapshotMeta>),
    /// The staged snapshot is not wanted; throw it away.
    DiscardSnapshot(StageId),
    /// Nothing at or below this index is needed any more; drop it from the log when convenient.
    CompactTo(LogIndex),
    /// Another configuration is in force, or the one in force became committed.
    ConfigChanged(Box<ConfigChanged>),
    /// Read entries of the durable log; then `EntriesRead` or `EntriesReadFailed`.
    ReadEntries(ReadEntries),
    /// This node is out of service, or back in it, and that is durable. Told once a change.
    LifecycleChanged {
        /// Whether it takes part.
        lifecycle: Lifecycle,
        /// Why not.
        reason: Option<DisableReason>,
    },
    /// Fail-stop: this boot is over. Nothing is sent or persisted after it.
    Halted(HaltReason),
    /// A reason, for traces; only with `Options::notes`.
    Note(Box<Note>),
}

/// A write of the write queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Persist {
    /// Comes back in `Persisted`.
    pub ack: PersistAck,
    /// Entries to append after the cut.
    pub entries: Entries,
    pub(crate) extra: Option<Box<PersistExtra>>,
}

/// The rarer parts of a write; boxed so that the common output stays small.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct PersistExtra {
    pub(crate) hard_state: Option<HardState>,
    pub(crate) truncate_from: Option<LogIndex>,
    pub(crate) snapshot: Option<PublishSnapshot>,
}

/// A snapshot to be sent to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SendSnapshot {
    /// Comes back with the result.
    pub id: SnapshotId,
    /// To whom.
    pub to: NodeId,
    /// The life of its disk, as far as known.
    pub to_incarnation: Incarnation,
    /// The term it is sent in; the receiver reports it with `SnapshotReceived`.
    pub term: Term,
    /// Who sends it, likewise: of another cluster, group or epoch it is refused.
    pub origin: Origin,
    /// Which snapshot: the newest this node has.
    pub meta: SnapshotMeta,
}

/// What is in force now.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConfigChanged {
    /// The configuration.
    pub configuration: Configuration,
    /// The index of its entry.
    pub index: LogIndex,
    /// Whether it is committed.
    pub committed: bool,
}

impl SendSnapshot {
    /// What the receiver reports once the data is staged there at `stage`: whole, checked and
    /// durable. `from` is the sender.
    #[must_use]
    pub fn received(self, from: NodeId, stage: StageId) -> ReceivedSnapshot {
        let Self { meta, term, origin, .. } = self;
        ReceivedSnapshot { stage, meta, from, term, origin }
    }
}

impl Persist {
    /// The snapshot to publish with this write: before the log's part of it.
    #[must_use]
    pub fn snapshot(&self) -> Option<&PublishSnapshot> {
        self.extra.as_ref()?.snapshot.as_ref()
    }

    /// The new hard state, if it changed.
    #[must_use]
    pub fn hard_state(&self) -> Option<&HardState> {
        self.extra.as_ref()?.hard_state.as_ref()
    }

    /// Remove this index and everything after it before appending.
    #[must_use]
    pub fn truncate_from(&self) -> Option<LogIndex> {
        self.extra.as_ref()?.truncate_from
    }
}

/// Committed and durable entries, contiguous from the last handed out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Apply {
    /// The entries.
    pub entries: Entries,
    /// Ticket of the first entry if these were proposed here; the others count up from it. Their
    /// proposals end here, as successes. A term's opening no-op comes alone and without a ticket.
    pub first_ticket: Option<Ticket>,
    /// The group has agreed to pass over this one entry: the machine does not see it, and a
    /// proposal that ends here ends as skipped. `Applied` is reported as ever; a machine that keeps
    /// its own `applied` on disk must also keep which of the newest indexes it skipped, for
    /// [`crate::Boot::skipped`].
    pub skipped: bool,
}

impl Apply {
    /// Index of its last entry: what [`crate::Input::Applied`] reports when all of it is done.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        self.entries.last().unwrap_or_default().index
    }

    /// What the machine runs: the commands, each with its ticket if it was proposed here. The log
    /// also holds entries of the core's own (no-ops, configurations, settings, reads); those, and a
    /// command that is skipped, are not for the machine.
    pub fn commands(&self) -> impl Iterator<Item = (Option<Ticket>, EntryRef<'_>)> {
        let entries = self.entries.iter().zip(0_u64..).filter(|_| !self.skipped);
        entries.filter(|(e, _)| e.entry.kind == EntryKind::COMMAND).map(|(entry, offset)| {
            (self.first_ticket.map(|first| Ticket(first.0.saturating_add(offset))), entry)
        })
    }
}

/// A request for entries of the durable log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ReadEntries {
    /// Comes back with the entries.
    pub id: FetchId,
    /// First index.
    pub first: LogIndex,
    /// Last index; a shorter non-empty prefix is enough.
    pub last: LogIndex,
    /// Stop after this many payload bytes; one entry always.
    pub bytes_max: u64,
    /// What for.
    pub purpose: FetchPurpose,
}

/// How a proposal ends that was not applied here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Outcome {
    /// Another entry was committed at its index: it has no effect, ever.
    Superseded,
    /// It may have taken effect or may still.
    Unknown(UnknownReason),
    /// It was never appended and never will be.
    Refused(DeferredRefusal),
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::{log::Entry, types::LogPosition};

    #[test]
    fn outputs_stay_small() {
        assert!(size_of::<Output>() <= 64, "{}", size_of::<Output>());
    }

    #[test]
    fn a_machine_runs_commands_and_nothing_else() {
        let kinds =
            [EntryKind::NOOP, EntryKind::COMMAND, EntryKind::CONFIGURATION, EntryKind::COMMAND];
        let entry = |(kind, index)| {
            let payload = bytes::Bytes::from_static(b"x");
            (
                LogPosition::new(Term(1), LogIndex(index)),
                Entry { kind, payload, ..Entry::default() },
            )
        };
        let entries = Entries::collect(kinds.into_iter().zip(1..).map(entry)).unwrap();
        let mut apply = Apply { entries, first_ticket: Some(Ticket(7)), skipped: false };
        let run = |apply: &Apply| -> Vec<_> {
            apply.commands().map(|(ticket, e)| (ticket, e.position.index.0)).collect()
        };
        assert_eq!(run(&apply), [(Some(Ticket(8)), 2), (Some(Ticket(10)), 4)]);
        apply.first_ticket = None;
        assert_eq!(run(&apply), [(None, 2), (None, 4)]);
        apply.skipped = true;
        assert_eq!(run(&apply), []);
    }
}
