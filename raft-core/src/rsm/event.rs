//! The events that a replica emits.

use alloc::boxed::Box;
use core::fmt;

use bytes::Bytes;

use super::{
    error::Stop,
    format::{Format, FormatError},
    image::Image,
    machine::{HostFailure, SessionId},
    ran::Ran,
    response::Response,
    watch::{Ended, Fired, NotArmed, WatchId},
};
use crate::{
    LogIndex, Output, ReadLevel, ReadTicket, SnapshotId, SnapshotMeta, SnapshotTaken, Ticket,
};

/// A result or a piece of work, returned by `Replica::poll`.
#[non_exhaustive]
pub enum Event<M: Format> {
    /// An output of the Raft node, which the driver handles as it would for a bare node. The
    /// replica handles `Apply`, `TakeSnapshot` and `InstallSnapshot` itself, so those never appear
    /// here.
    Output(Output),
    /// A write proposed on this node was committed and applied.
    Written {
        /// The request handle that `propose` or `write` returned for this write.
        ticket: Ticket,
        /// The log index of the write.
        index: LogIndex,
        /// The result of the write.
        response: Response<M::Reply>,
    },
    /// A read has been evaluated.
    Answered {
        /// The request handle that `read` or `watch` returned for this read.
        ticket: ReadTicket,
        /// The applied index at which the query was evaluated.
        index: LogIndex,
        /// The read's consistency mode, such as linearizable, lease-based or local.
        level: ReadLevel,
        /// For a local read, the staleness of the state machine in nanoseconds, or `None` if
        /// unknown.
        staleness_ns: Option<u64>,
        /// The result of the query.
        answer: M::Answer,
    },
    /// A watch could not be registered, so its query was not evaluated.
    NotArmed {
        /// The request handle that `watch` returned for this watch.
        ticket: ReadTicket,
        /// The reason for the failure.
        why: NotArmed,
    },
    /// A watch has fired and is no longer registered. Notify its client, preserving the order
    /// relative to read results.
    Fired {
        /// The watch that fired.
        watch: WatchId,
        /// The reason why it fired.
        fired: Fired,
    },
    /// A command has been applied. Emitted only on the leader, and only after
    /// [`Replica::tell_commands`](super::Replica::tell_commands) was called.
    Ran(Box<Ran<M>>),
    /// A session has ended. Emitted only on the leader, so around a leader change it may be
    /// reported twice or not at all.
    SessionEnded {
        /// The session that ended.
        session: SessionId,
        /// The log index at which it ended.
        index: LogIndex,
        /// The reason why it ended.
        why: Ended,
    },
    /// Write this snapshot durably, on any thread. Then report the result as for
    /// `Output::TakeSnapshot`.
    Save(Box<Save<M>>),
    /// The state could not be serialized, so no snapshot was taken and the log keeps growing. The
    /// node retries later.
    Unwritable(FormatError),
    /// A received snapshot must replace the state machine. Read its data and pass it to `install`;
    /// nothing is applied until then.
    Load(Box<SnapshotMeta>),
    /// The state machine has stopped applying entries. Emitted once per stop.
    Stopped(Stop),
    /// A query has returned an error or has panicked. `Output::ReadFailed` follows for its ticket.
    #[non_exhaustive]
    QueryFailed {
        /// The request handle that `read` or `watch` returned for this read.
        ticket: ReadTicket,
        /// The error, or the message of the panic if it is known.
        failure: HostFailure,
    },
    /// The command at this index cannot be decoded, and had no effect. An earlier release has
    /// appended it without a check, and could not decode it either.
    NeverReadable(LogIndex),
    /// The database of a state machine on disk has finished a job.
    #[doc(hidden)]
    Database(super::DatabaseEvent),
    /// The state machine has reached the entry of the comparison that the replica expected.
    #[doc(hidden)]
    Digest(Box<super::PendingDigest<M>>),
    /// A read of the feed has been evaluated.
    #[doc(hidden)]
    Page { ticket: ReadTicket, page: Box<Result<super::EventPage, super::Gap>> },
}

/// A snapshot that the driver must write.
pub struct Save<M: Format> {
    /// The request id, to be passed back with the result.
    pub id: SnapshotId,
    /// The snapshot metadata, without the digest and size, which are known once `image` has been
    /// written.
    pub meta: SnapshotMeta,
    /// The snapshot data.
    pub image: Image<M>,
}

impl<M: Format> Save<M> {
    /// Serializes the snapshot in memory. Returns the data, the completed metadata, and the report
    /// to pass to the node once the data is durable.
    #[must_use]
    pub fn finish(self) -> (Bytes, SnapshotMeta, SnapshotTaken) {
        let image = self.image.into_bytes();
        let taken = SnapshotTaken::of(self.id, &image);
        let SnapshotTaken { digest, size_bytes, .. } = taken;
        (image, SnapshotMeta { digest, size_bytes, ..self.meta }, taken)
    }
}

impl<M: Format> fmt::Debug for Event<M>
where
    M::Reply: fmt::Debug,
    M::Answer: fmt::Debug,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Output(output) => output.fmt(f),
            Self::Written { ticket, index, response } => {
                write!(f, "Written({ticket} at {index}: {response:?})")
            }
            Self::Answered { ticket, index, answer, .. } => {
                write!(f, "Answered({ticket} at {index}: {answer:?})")
            }
            Self::NotArmed { ticket, why } => write!(f, "NotArmed({ticket}: {why:?})"),
            Self::Fired { watch, fired } => write!(f, "Fired({watch:?}: {fired:?})"),
            Self::Ran(ran) => write!(f, "Ran({} in {})", ran.index, ran.term),
            Self::SessionEnded { session, index, why } => {
                write!(f, "SessionEnded({session} at {index}: {why:?})")
            }
            Self::Save(save) => write!(f, "Save({})", save.meta.index()),
            Self::Unwritable(error) => write!(f, "Unwritable({error:?})"),
            Self::Load(meta) => write!(f, "Load({})", meta.index()),
            Self::QueryFailed { ticket, failure } => write!(f, "QueryFailed({ticket}: {failure})"),
            Self::NeverReadable(index) => write!(f, "NeverReadable({index})"),
            Self::Database(event) => event.fmt(f),
            Self::Digest(digest) => write!(f, "Digest({})", digest.point.index),
            Self::Page { ticket, page } => write!(f, "Page({ticket}: {page:?})"),
            Self::Stopped(stop) => write!(f, "Stopped({stop:?})"),
        }
    }
}
