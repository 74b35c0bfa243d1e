//! The outputs through which a node asks its driver to do work.
//!
//! [The driver contract](crate#the-driver-contract) specifies how they must be executed.

use alloc::boxed::Box;

use crate::{
    error::{HaltReason, OperationFailure, ReadFailure, UnknownReason},
    log::{Entries, EntryKind, EntryRef},
    membership::configuration::Configuration,
    message::{DiskBinding, Envelope},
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

/// A piece of work or a notification for the driver, returned by [`Node::poll`](crate::Node::poll).
///
/// Each variant states whether it belongs to the *write queue*, the *apply queue* or neither, and
/// which input acknowledges it. [The driver contract](crate#the-driver-contract) defines the
/// ordering and durability rules for those queues.
///
/// The enum is exhaustive, so match it without a `_` arm, and the compiler reports each duty that
/// the driver has forgotten. The patterns [`notification!`](crate::notification) and
/// [`request_result!`](crate::request_result) cover the other variants. A release that adds a duty is a
/// breaking release. New notifications, which a driver may ignore, become variants of [`Note`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Output {
    /// Asks the driver to write a snapshot reference, log changes and hard state to disk
    /// atomically. See [`Persist`] for the steps.
    ///
    /// Write queue. Acknowledge with `Input::Persisted` once the write is durable, or report
    /// `Input::PersistFailed`. The write is never emitted again.
    Persist(Persist),
    /// Asks the driver to send a message to a peer.
    ///
    /// Unordered, with no acknowledgement. The message may be dropped, because the node retransmits
    /// as needed.
    Send(Box<Envelope>),
    /// Asks the driver to apply committed commands to the state machine.
    ///
    /// Apply queue. Acknowledge with `Input::Applied` for [`Apply::last`], or report
    /// `Input::ApplyFailed`.
    Apply(Apply),
    /// Reports that the node's role has changed, so that the driver can start or stop leader-only
    /// work.
    ///
    /// Apply queue, with no acknowledgement. The role may have changed again by the time this is
    /// executed.
    RoleChanged {
        /// The new role.
        role: Role,
        /// The term in which the node has that role.
        term: Term,
    },
    /// Reports that a read may now be served from the state machine, at `index` or any later state.
    ///
    /// Unordered, with no acknowledgement.
    ReadReady {
        /// The handle that the node returned when it accepted the read.
        ticket: ReadTicket,
        /// The lowest applied index at which the read may be served. For a local read, this is the
        /// current applied index.
        index: LogIndex,
        /// This node's current term.
        term: Term,
        /// The read's consistency mode, such as linearizable, lease-based or local.
        level: ReadLevel,
        /// For a local read, the staleness of the state machine: an upper bound on the nanoseconds
        /// since a leader confirmed that this state was current. On a follower, it leaves out the
        /// delay of the leader's message. `None` if unknown, for example before any contact with a
        /// leader. Always `Some(0)` for other read levels.
        staleness_ns: Option<u64>,
    },
    /// Reports that an accepted read has failed.
    ///
    /// Unordered, with no acknowledgement.
    ReadFailed {
        /// The handle that the node returned when it accepted the read.
        ticket: ReadTicket,
        /// The cause of the failure.
        reason: ReadFailure,
    },
    /// Reports that `count` proposals with consecutive handles (tickets) have ended without being
    /// applied on this node.
    ///
    /// Unordered, with no acknowledgement.
    Outcome {
        /// The handle that the node issued for the first of these proposals.
        first: Ticket,
        /// The number of proposals, at least 1.
        count: u64,
        /// Whether the proposals definitely had no effect or their outcome is unknown.
        outcome: Outcome,
    },
    /// Reports that a deferred proposal was appended to the log and has a new ticket.
    ///
    /// Unordered, with no acknowledgement. It is emitted before any `Apply` or `Outcome` for the
    /// new ticket, so record it before executing those.
    Admitted {
        /// The provisional handle that was issued when the proposal was queued, before it was in
        /// the log.
        deferred: Ticket,
        /// The proposal's final handle, with which a later `Apply` or `Outcome` reports its result.
        ticket: Ticket,
        /// The proposal's log index.
        index: LogIndex,
    },
    /// Reports the result of an operation, such as a configuration change, leadership transfer,
    /// bootstrap, skip or recovery.
    ///
    /// Unordered, with no acknowledgement.
    OperationEnded {
        /// The handle that the node returned when it accepted the operation.
        ticket: OperationTicket,
        /// The cause of failure or, on success, the log index of the operation's final
        /// configuration, settings or skip entry. For a transfer, this is the index of the new
        /// leader's first entry, or 0 if unknown. For a bootstrap, it is the index of the initial
        /// snapshot. Other operations without an entry report 0.
        result: Result<LogIndex, OperationFailure>,
    },
    /// Asks the driver to capture the state machine, which is exactly at `meta.index()` when this
    /// output's turn comes. The capture may be written to disk in the background.
    ///
    /// Apply queue. Acknowledge with `Input::SnapshotTaken` once the snapshot is durable, or report
    /// `Input::SnapshotFailed`. The node requests no other snapshot until then.
    TakeSnapshot {
        /// The request id, to be passed back with the result.
        id: SnapshotId,
        /// The snapshot metadata. Fill in its digest and size before storing it with the data,
        /// because boot rejects a size of [`SnapshotMeta::SIZE_UNKNOWN`].
        meta: Box<SnapshotMeta>,
    },
    /// Asks the driver to transfer a snapshot to a peer, using any transport.
    ///
    /// Unordered. Acknowledge with `Input::SnapshotSent` or `Input::SnapshotSendFailed`. The
    /// request may be repeated with the same id, in which case a transfer in progress simply
    /// continues.
    SendSnapshot(Box<SendSnapshot>),
    /// Asks the driver to replace the state machine with the snapshot that an earlier write
    /// published. A snapshot without data stands for an empty state machine.
    ///
    /// Apply queue. Acknowledge with `Input::Applied` for the snapshot's index, or report
    /// `Input::ApplyFailed` for that index to have it emitted again. Never drop this output,
    /// because the node applies nothing more until it is acknowledged.
    InstallSnapshot(Box<SnapshotMeta>),
    /// Tells the driver that the snapshot data stored under this id will not be used and can be
    /// deleted.
    ///
    /// Unordered, with no acknowledgement.
    DiscardSnapshot(StageId),
    /// Tells the driver that it may delete the log entries up to and including this index, at any
    /// time.
    ///
    /// Unordered, with no acknowledgement.
    CompactTo(LogIndex),
    /// Reports that the active configuration has changed or has become committed, so that the
    /// driver can open and close connections.
    ///
    /// Unordered, with no acknowledgement.
    ConfigChanged(Box<ConfigChanged>),
    /// Asks the driver to read entries from the durable log.
    ///
    /// Unordered. Respond with `Input::EntriesRead` or `Input::EntriesReadFailed`. An unanswered
    /// request is repeated with the same id, and the first response counts.
    ReadEntries(ReadEntries),
    /// Reports that the node was disabled or re-enabled, once that is durable.
    ///
    /// Unordered, with no acknowledgement.
    LifecycleChanged {
        /// The node's lifecycle state after the change.
        lifecycle: Lifecycle,
        /// The reason why the node is disabled, or `None` if it was re-enabled.
        reason: Option<DisableReason>,
    },
    /// Reports that the node has halted and must be restarted from disk. No message or write
    /// follows it.
    ///
    /// Unordered, with no acknowledgement.
    Halted(HaltReason),
    /// A notification that the driver may ignore. The diagnostic notes for traces are emitted only
    /// if `Options::notes` is set.
    ///
    /// Unordered, with no acknowledgement.
    Note(Box<Note>),
}

/// A pattern for each [`Output`] that only informs the driver: `RoleChanged`, `ConfigChanged`,
/// `LifecycleChanged` and `Note`.
///
/// Unlike `_`, the pattern hides no duty. Put the arms for the notifications that you use before it.
#[macro_export]
macro_rules! notification {
    () => {
        $crate::Output::RoleChanged { .. }
            | $crate::Output::ConfigChanged(_)
            | $crate::Output::LifecycleChanged { .. }
            | $crate::Output::Note(_)
    };
}

/// A pattern for each [`Output`] that only reports on a request: `Admitted`, `Outcome`, `ReadReady`,
/// `ReadFailed` and `OperationEnded`.
///
/// A driver that passes every output to [`Callers::ended`](crate::driver::Callers::ended) has nothing
/// more to do for these.
#[macro_export]
macro_rules! request_result {
    () => {
        $crate::Output::Admitted { .. }
            | $crate::Output::Outcome { .. }
            | $crate::Output::ReadReady { .. }
            | $crate::Output::ReadFailed { .. }
            | $crate::Output::OperationEnded { .. }
    };
}

/// One atomic disk write, as requested by [`Output::Persist`].
///
/// The driver performs these steps in order, and makes all or none of them durable:
///
/// 1. Publish [`Persist::snapshot`], if present.
/// 2. Truncate the log at [`Persist::truncate_from`], if present.
/// 3. Append `entries`.
/// 4. Replace the hard state with [`Persist::hard_state`], if present.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Persist {
    /// The token to pass to `Input::Persisted` or `Input::PersistFailed`.
    pub ack: PersistAck,
    /// The entries to append, after any truncation. May be empty.
    pub entries: Entries,
    pub(crate) extra: Option<Box<PersistExtra>>,
}

/// The infrequent parts of a write, boxed to keep `Output` small.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct PersistExtra {
    pub(crate) hard_state: Option<HardState>,
    pub(crate) truncate_from: Option<LogIndex>,
    pub(crate) snapshot: Option<PublishSnapshot>,
}

/// A request to transfer a snapshot to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SendSnapshot {
    /// The request id, to be passed back with the result.
    pub id: SnapshotId,
    /// The peer that needs the snapshot.
    pub to: NodeId,
    /// The incarnation of the peer's disk, or 0 if unknown.
    pub to_incarnation: Incarnation,
    /// The sender's term. The receiving driver passes it on in `Input::SnapshotReceived`.
    pub term: Term,
    /// The sender's cluster, group and recovery epoch (which identifies the latest forced recovery
    /// from a lost majority). The receiving driver passes them on, and the receiving node rejects a
    /// mismatch.
    pub origin: Origin,
    /// The sender's disk. The receiving driver passes it on, and the receiving node discards the
    /// snapshot of a wiped disk. It is `None` if the disk of the sender or of the peer has no id.
    #[cfg_attr(feature = "serde", serde(default))]
    pub from_disk: Option<DiskBinding>,
    /// The metadata of the snapshot to send, which was this node's newest when the transfer began.
    pub meta: SnapshotMeta,
}

/// The active configuration of a node, as reported by [`Output::ConfigChanged`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConfigChanged {
    /// The active configuration.
    pub configuration: Configuration,
    /// The log index of the configuration's entry.
    pub index: LogIndex,
    /// Whether the configuration is committed.
    pub committed: bool,
}

impl SendSnapshot {
    /// Builds the report for the receiving node, once the snapshot has been received completely,
    /// verified and durably stored as `stage`. `from` is the id of the sender.
    #[must_use]
    pub fn received(self, from: NodeId, stage: StageId) -> ReceivedSnapshot {
        let Self { meta, term, origin, from_disk, .. } = self;
        ReceivedSnapshot { stage, meta, from, term, origin, from_disk }
    }
}

impl Persist {
    /// Returns the snapshot to publish before changing the log, if any.
    #[must_use]
    pub fn snapshot(&self) -> Option<&PublishSnapshot> {
        self.extra.as_ref()?.snapshot.as_ref()
    }

    /// Returns the hard state that replaces the stored one, or `None` if it is unchanged.
    #[must_use]
    pub fn hard_state(&self) -> Option<&HardState> {
        self.extra.as_ref()?.hard_state.as_ref()
    }

    /// Returns the index from which, inclusive, the log must be truncated before appending, if any.
    #[must_use]
    pub fn truncate_from(&self) -> Option<LogIndex> {
        self.extra.as_ref()?.truncate_from
    }
}

/// A batch of committed entries to apply, as requested by [`Output::Apply`].
///
/// The entries are durable on this node, and directly follow the previous batch or installed
/// snapshot. Execute only those that [`Apply::commands`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Apply {
    /// All entries of the batch, including internal ones that the state machine must not execute.
    pub entries: Entries,
    /// The ticket of the first entry, if the entries were proposed on this node. The following
    /// entries have consecutive tickets, and all of these proposals have succeeded unless `skipped`
    /// is set. A batch with a ticket contains no internal entries, such as a leader's initial
    /// no-op.
    pub first_ticket: Option<Ticket>,
    /// Whether the group has decided to skip this batch, which then has a single entry.
    ///
    /// The state machine must not execute the entry, but the driver acknowledges it with
    /// `Input::Applied` as usual. A state machine that persists its applied index must also persist
    /// which recent indexes it skipped, for [`crate::Boot::with_skipped`].
    pub skipped: bool,
}

impl Apply {
    /// Splits the batch after the entry at `index`, unless all entries are on one side of that point.
    #[cfg(feature = "rsm")]
    pub(crate) fn split_after(self, index: LogIndex) -> (Self, Option<Self>) {
        let select = |is_head: bool| {
            let part = self.entries.iter().filter(|item| (item.position.index <= index) == is_head);
            let part = Entries::collect(part.map(|item| (item.position, item.entry.clone())));
            part.ok().filter(|part| !part.is_empty())
        };
        let Some((head, tail)) = select(true).zip(select(false)) else { return (self, None) };

        let first_ticket =
            self.first_ticket.map(|first| Ticket(first.0.saturating_add(head.len())));
        let tail = Self { entries: tail, first_ticket, skipped: self.skipped };
        (Self { entries: head, ..self }, Some(tail))
    }

    /// Returns the index of the last entry, to be reported with [`crate::Input::Applied`] when the
    /// batch is done.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        self.entries.last().unwrap_or_default().index
    }

    /// Iterates over the commands that the state machine must execute, each with its ticket if it
    /// was proposed on this node.
    ///
    /// Skipped commands and internal entries, such as no-ops and configurations, are left out.
    pub fn commands(&self) -> impl Iterator<Item = (Option<Ticket>, EntryRef<'_>)> {
        let entries = self.entries.iter().zip(0_u64..).filter(|_| !self.skipped);
        entries.filter(|(item, _)| item.entry.kind == EntryKind::COMMAND).map(|(entry, offset)| {
            (self.first_ticket.map(|first| Ticket(first.0.saturating_add(offset))), entry)
        })
    }
}

/// A request to read a range of entries from the durable log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ReadEntries {
    /// The request id, to be passed back with the result.
    pub id: FetchId,
    /// The index of the first entry to read.
    pub first: LogIndex,
    /// The index of the last entry to read, inclusive. The driver may return any non-empty prefix
    /// of the range.
    pub last: LogIndex,
    /// The payload size in bytes at which to stop reading. At least one entry must be returned,
    /// even if it is larger.
    pub bytes_max: u64,
    /// The reason why the node needs the entries.
    pub purpose: FetchPurpose,
}

/// The result of a proposal that ended without being applied on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Outcome {
    /// The committed log rules out the proposal's entry, so the proposal will never take effect.
    Superseded,
    /// The proposal may have taken effect, or may still do so.
    Unknown(UnknownReason),
    /// The deferred proposal was never appended, and will never take effect.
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
    fn commands_omits_internal_and_skipped_entries() {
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
            apply.commands().map(|(ticket, command)| (ticket, command.position.index.0)).collect()
        };

        assert_eq!(run(&apply), [(Some(Ticket(8)), 2), (Some(Ticket(10)), 4)]);

        apply.first_ticket = None;
        assert_eq!(run(&apply), [(None, 2), (None, 4)]);

        apply.skipped = true;
        assert_eq!(run(&apply), []);
    }
}
