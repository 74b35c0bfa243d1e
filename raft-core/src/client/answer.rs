//! The requests that clients send to servers, and the answers that they get back.

use alloc::{
    boxed::Box,
    string::{String, ToString},
    vec::Vec,
};
use core::fmt;

use crate::{
    ChangeError, ConfigAction, ConfigChange, ConfigExpect, Incarnation, LogIndex, NodeId,
    ProposeError, ReadError, ReadRequest, Readiness, Term,
    rsm::{
        EventId, EventPage, Fired, Gap, Machine, NotArmed, Position, Refusal, Response, WatchId,
        Write, WriteError,
    },
};

pub(super) type RequestOf<M> = Request<<M as Machine>::Command, <M as Machine>::Query>;
pub(super) type AnswerOf<M> = Answer<<M as Machine>::Reply, <M as Machine>::Answer>;

/// A request from a client to a server. `C` and `Q` are the state machine's command and query
/// types.
///
/// It can be sent in any serialization format. The `serde` feature provides `Serialize` and
/// `Deserialize`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Request<C, Q> {
    /// A write to the replicated state.
    Write(Write<C>),
    /// A query to the state machine, with the consistency that the `ReadRequest` specifies.
    Read(ReadRequest, Q),
    /// A query that also registers a one-shot watch on its result. The server answers twice: with
    /// `Read` first, and with `Fired` when the result may have changed.
    Watch(WatchId, Q),
    /// Cancels a watch.
    Unwatch(WatchId),
    /// Changes the group's membership or settings.
    Change(Box<ConfigChange>),
    /// Asks which of the listed watches are no longer registered, so that a client can detect a
    /// lost notification. Each watch is paired with the log index at which its query was answered.
    CheckWatches(Vec<(WatchId, LogIndex)>),
    /// Asks for the list of the group's members.
    Members,
    /// Asks for the next events in the feed of a group of `raft-runtime`.
    #[doc(hidden)]
    Events {
        /// `None` asks only for the end of the feed.
        after: Option<Box<EventId>>,
        bytes_max: u64,
    },
    /// Asks for an empty page, which a server may delay for up to `wait_ns` while it has no event `after`
    /// the position.
    #[doc(hidden)]
    AwaitEvents { after: Position, wait_ns: u64 },
}

/// A server's answer to a [`Request`]. `R` and `A` are the state machine's reply and query answer
/// types.
///
/// `NotLeader`, `Busy`, `OutOfService` and `Never` guarantee that this attempt had no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Answer<R, A> {
    /// The write was committed and processed, with this response.
    Written(Response<R>),
    /// The result of a query.
    Read {
        /// The state machine's answer.
        answer: A,
        /// The state machine's applied index when it answered. Pass it as `min_index` in later
        /// reads to ensure that they do not see older state.
        index: LogIndex,
    },
    /// A watch fired, because the watched state may have changed or because the watch has ended.
    Fired(Fired),
    /// The watch was cancelled.
    Unwatched {
        /// Whether the watch was still registered when the request arrived.
        was_armed: bool,
    },
    /// The watch could not be registered, and its query was not answered.
    NotArmed(NotArmed),
    /// The group now has the requested membership or settings.
    Changed {
        /// The index of the log entry that established them.
        index: LogIndex,
        /// Whether they were already in effect before this request.
        already: bool,
    },
    /// The server is not the leader. Contains the leader and its term, if the server knows them.
    NotLeader(Option<(NodeId, Term)>),
    /// The server is overloaded or temporarily unable to serve the request. Retry after a short
    /// delay.
    Busy,
    /// The server cannot serve requests, for example because it has halted or is not a member. Try
    /// another server.
    OutOfService,
    /// The request is permanently rejected, so retrying it on any server is pointless.
    Never(Never),
    /// The outcome is unknown: the write may have taken effect, or may still do so.
    Unknown,
    /// The answer to `CheckWatches`: those of the listed watches that are no longer registered.
    WatchesOver(Vec<WatchId>),
    /// The members of the current configuration, with the leader first. Pass them to
    /// [`Peers::members`](super::Peers::members).
    Members(Vec<NodeId>),
    /// The first commands of a [`Write::Batch`] were committed and processed. Send any others again,
    /// with the same serials.
    Batch {
        /// The response to each of those commands, in order. There is at least one.
        responses: Vec<Response<R>>,
        /// The group's current [`Limits::window`](crate::rsm::Limits::window).
        window: u64,
        /// Whether this attempt may have had an effect on the other commands, or may still have one.
        is_rest_unknown: bool,
    },
    /// A page of the feed.
    #[doc(hidden)]
    Events(Box<Result<EventPage, Gap>>),
}

/// The reason why a request is permanently rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Never {
    /// The encoded request exceeds the size limit. This is also reported when the answer is too large
    /// for a frame.
    TooLarge {
        /// The size limit, in bytes.
        max: u64,
    },
    /// The request, or the result of a query, cannot be encoded or sent.
    Unwritable,
    /// The command requires a higher application version than the group's.
    Version {
        /// The application version that the command requires.
        needs: u32,
        /// The group's current application version.
        version: u32,
    },
    /// The requested limits are inconsistent with each other.
    Limits,
    /// The requested membership or settings change is invalid.
    Change(Box<ChangeError>),
    /// The leader is out of storage space, and the command does not free any. The command may be
    /// submitted again as a new request once there is space.
    OutOfSpace,
    /// The leader cannot decode the command or query, for example because it runs older code. This is
    /// also reported when the client cannot decode the result of a query.
    Unreadable,
    /// The request is administrative, and the caller is not authorized for administration.
    Forbidden,
    /// The state machine's code has returned an error for the query, or has panicked while it
    /// examined, encoded or decoded the request. Contains a description.
    MachineFailed(String),
    /// The client's types would misread the server's, or the reverse. Contains the difference.
    Incompatible(String),
    /// The leader has the client's types, and yet cannot decode the command.
    Malformed,
    /// A comparison has found that the server's state is not that of a majority of the replicas. The
    /// request may be submitted again once an operator has repaired that.
    Diverged,
    /// The request needs a later release than some member of the group may run.
    OlderRelease,
}

impl fmt::Display for Never {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { max } => write!(
                f,
                "the request, or the result of the query, is larger than {max} bytes; split \
                 it into smaller requests"
            ),
            Self::Unwritable => f.write_str(
                "the request, or the result of the query, cannot be encoded or sent; check \
                 its size, its nesting depth and its serde attributes. For example, a field must \
                 have its default whenever `skip_serializing_if` omits it",
            ),
            Self::Version { needs, version } => {
                write!(
                    f,
                    "the request needs application version {needs}, but the cluster runs \
                     version {version}; upgrade all nodes and call `raise_version`"
                )
            }
            Self::Limits => f.write_str("the session limits are invalid; see `Limits::check`"),
            Self::Change(error) => error.fmt(f),
            Self::OutOfSpace => f.write_str(
                "the leader is out of disk space and accepts only commands that free space; \
                 delete data or enlarge the disk, then submit the command again. If this command \
                 deletes data, make `command_frees_space` return `true` for it",
            ),
            Self::Unreadable => f.write_str(
                "the leader cannot decode the request, or the client cannot decode the result; \
                 check that both run the same state machine and have been upgraded, and check the \
                 serde attributes. If the encoding is postcard, `serde_json::Value`, `tag` and \
                 `untagged` need `Encoding::Cbor` instead",
            ),
            Self::Forbidden => f.write_str(
                "this certificate may not administer the cluster; use one that was issued for \
                 administration, such as admin.pem",
            ),
            Self::MachineFailed(why) => {
                write!(f, "the state machine could not handle the request: {why}")
            }
            Self::Diverged => f.write_str(
                "the replicas differ, and no majority shares the state of this server, so its \
                 results could be wrong; `Admin::compare` shows the replicas that differ, and \
                 docs/operate/divergence.md describes the repair",
            ),
            Self::OlderRelease => WriteError::OlderRelease.fmt(f),
            Self::Malformed => Refusal::Malformed.fmt(f),
            Self::Incompatible(difference) => write!(
                f,
                "the client and the server have incompatible types: {difference}; check that both \
                 use the same state machine"
            ),
        }
    }
}

impl core::error::Error for Never {}

impl<C, Q> Request<C, Q> {
    /// Creates a request to add `node` to the group. The node joins as a learner and becomes a
    /// voter when it has caught up. `incarnation` identifies the node's disk. The request is
    /// idempotent.
    #[must_use]
    pub fn join(node: NodeId, incarnation: Incarnation) -> Self {
        let action = ConfigAction::AddVoter { node, incarnation, witness: false };
        Self::Change(Box::new(ConfigChange { expect: None, action, force: false }))
    }

    /// Converts the commands or the query, if the request has one.
    #[doc(hidden)]
    pub fn try_map<D, P, E>(
        self,
        command: impl FnMut(C) -> Result<D, E>,
        query: impl FnOnce(Q) -> Result<P, E>,
    ) -> Result<Request<D, P>, E> {
        Ok(match self {
            Self::Write(write) => Request::Write(write.try_map(command)?),
            Self::Read(how, old) => Request::Read(how, query(old)?),
            Self::Watch(watch, old) => Request::Watch(watch, query(old)?),
            Self::Unwatch(watch) => Request::Unwatch(watch),
            Self::Change(change) => Request::Change(change),
            Self::CheckWatches(watches) => Request::CheckWatches(watches),
            Self::Members => Request::Members,
            Self::Events { after, bytes_max } => Request::Events { after, bytes_max },
            Self::AwaitEvents { after, wait_ns } => Request::AwaitEvents { after, wait_ns },
        })
    }

    /// Returns whether the request leaves the replicated state unchanged, which makes it always
    /// safe to retry.
    #[must_use]
    pub fn is_read(&self) -> bool {
        match self {
            Self::Write(_) => false,
            // This precondition never holds, so the leader changes nothing and only responds.
            Self::Change(change) => change.expect == Some(ConfigExpect::Voters(Vec::new())),
            _ => true,
        }
    }
}

impl<R, A> Answer<R, A> {
    /// Returns whether this answer completes a request successfully or with a result for the
    /// caller, as opposed to an error that the retry logic handles.
    pub(super) const fn is_final(&self) -> bool {
        match self {
            Self::NotArmed(why) => !matches!(why, NotArmed::NotLeading),
            Self::Written(_)
            | Self::Batch { .. }
            | Self::Read { .. }
            | Self::Fired(_)
            | Self::Unwatched { .. }
            | Self::Changed { .. }
            | Self::WatchesOver(_)
            | Self::Events(_)
            | Self::Members(_) => true,
            _ => false,
        }
    }

    /// Converts the error for a rejected write into the answer for the client. `term` is the
    /// rejecting node's current term.
    #[must_use]
    pub fn of_write_error(error: WriteError, term: Term) -> Self {
        match error {
            WriteError::Node(error) => Self::of_propose_error(error, term),
            WriteError::Format(_) => Self::Never(Never::Unwritable),
            WriteError::Version { needs, version } => {
                Self::Never(Never::Version { needs, version })
            }
            WriteError::VersionUnknown { .. } => Self::Busy,
            WriteError::Panicked => Self::Never(Never::MachineFailed(error.to_string())),
            WriteError::Limits(_) => Self::Never(Never::Limits),
            WriteError::OlderRelease => Self::Never(Never::OlderRelease),
        }
    }

    fn of_propose_error(error: ProposeError, term: Term) -> Self {
        match error {
            ProposeError::NotLeader { hint } => Self::NotLeader(hint.map(|id| (id, term))),
            ProposeError::ElectionInProgress { .. } => Self::NotLeader(None),
            // If the transfer succeeds, its target is the leader of the next term.
            ProposeError::Transferring { to } => Self::NotLeader(to.zip(term.next())),
            ProposeError::TooLarge { max } => Self::Never(Never::TooLarge { max }),
            ProposeError::ApplyQueueFull { .. }
            | ProposeError::QueueFull { .. }
            | ProposeError::CommitStalled
            | ProposeError::DiskHangs
            | ProposeError::MachineHangs
            | ProposeError::DeadlinePassed => Self::Busy,
            ProposeError::NotInGroup
            | ProposeError::Disabled { .. }
            | ProposeError::Quarantined
            | ProposeError::ApplyHalted { .. }
            | ProposeError::Halted => Self::OutOfService,
        }
    }

    /// Converts the error for a rejected read into the answer for the client. `term` is the
    /// rejecting node's current term.
    #[must_use]
    pub fn of_read_error(error: ReadError, term: Term) -> Self {
        match error {
            ReadError::NotLeader { hint } => Self::NotLeader(hint.map(|id| (id, term))),
            ReadError::ElectionInProgress { .. } => Self::NotLeader(None),
            ReadError::Transferring { to } => Self::NotLeader(to.zip(term.next())),
            ReadError::QueueFull
            | ReadError::ApplyQueueFull { .. }
            | ReadError::CommitStalled
            | ReadError::LeaseUnavailable(_)
            | ReadError::DeadlinePassed
            // The client supplied the index and it may be bogus, so this does not mean that the
            // server is out of service.
            | ReadError::IndexTooFarAhead { .. } => Self::Busy,
            ReadError::NoData
            | ReadError::NotInGroup
            | ReadError::Disabled { .. }
            | ReadError::Quarantined
            | ReadError::ApplyHalted { .. }
            | ReadError::Halted => Self::OutOfService,
        }
    }

    /// Converts the error for a rejected configuration change into the answer for the client.
    /// `term` is the rejecting node's current term.
    #[must_use]
    pub fn of_change_error(error: ChangeError, term: Term) -> Self {
        match error {
            ChangeError::NotLeader { hint } => Self::NotLeader(hint.map(|id| (id, term))),
            ChangeError::ElectionInProgress { .. } => Self::NotLeader(None),
            ChangeError::Transferring { to } => Self::NotLeader(Some(to).zip(term.next())),
            ChangeError::NotInGroup | ChangeError::OutOfService | ChangeError::Halted => {
                Self::OutOfService
            }
            // The node's disk was wiped, so it will never be ready under this incarnation.
            ChangeError::NotReady(Readiness::Emptied) => {
                Self::Never(Never::Change(Box::new(error)))
            }
            ChangeError::NoQuorumInTerm
            | ChangeError::ChangeInProgress { .. }
            | ChangeError::NotReady(_)
            | ChangeError::CommitStalled => Self::Busy,
            other => Self::Never(Never::Change(Box::new(other))),
        }
    }
}
