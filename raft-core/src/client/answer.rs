//! What clients and servers say to each other.

use alloc::{boxed::Box, vec::Vec};
use core::fmt;

use crate::{
    ChangeError, ConfigAction, ConfigChange, Incarnation, LogIndex, NodeId, ProposeError,
    ReadError, ReadRequest, Readiness, Term,
    rsm::{Fired, NotArmed, Response, WatchId, Write, WriteError},
};

/// What a server is asked. Send it in any format; serde's traits come with the feature `serde`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Request<C, Q> {
    /// Change something.
    Write(Write<C>),
    /// Ask the machine, as fresh as this says.
    Read(ReadRequest, Q),
    /// Ask the machine, and be told once when the answer may have changed. Answered twice: by `Read`,
    /// then by `Fired`.
    Watch(WatchId, Q),
    /// Take a watch back.
    Unwatch(WatchId),
    /// Change the group's members or settings.
    Change(Box<ConfigChange>),
    /// Ask which of these watches are armed no longer, each with the index of its answer. So a client
    /// finds out that an event was lost.
    CheckWatches(Vec<(WatchId, LogIndex)>),
    /// Ask who the group's members are.
    Members,
}

/// What a server answers. From `NotLeader` to `Never` it says that nothing happened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Answer<R, A> {
    /// The write reached the machine.
    Written(Response<R>),
    /// The machine's answer.
    Read {
        /// What it said.
        answer: A,
        /// The entry that it had reached: give it as `min_index`, and no later read is older.
        index: LogIndex,
    },
    /// What was watched may have changed, or the watch is over.
    Fired(Fired),
    /// The watch is taken back.
    Unwatched {
        /// Whether it was armed until now.
        was_armed: bool,
    },
    /// The watch cannot be armed, and the question was not answered.
    NotArmed(NotArmed),
    /// The members or settings are as wanted.
    Changed {
        /// Where the log says so.
        index: LogIndex,
        /// Whether they were before it was asked.
        already: bool,
    },
    /// It does not lead. Perhaps it knows who does, in which term.
    NotLeader(Option<(NodeId, Term)>),
    /// It has too much to do; ask again soon.
    Busy,
    /// It is out of service; ask another.
    OutOfService,
    /// No server will ever take this.
    Never(Never),
    /// The write may have taken effect, or may still.
    Unknown,
    /// Of the watches asked about, these are armed no longer.
    WatchesOver(Vec<WatchId>),
    /// The members in force, the leader first: for [`Peers::members`](super::Peers::members).
    Members(Vec<NodeId>),
}

/// Why no server takes a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Never {
    /// The command is larger than this.
    TooLarge {
        /// Bytes.
        max: u64,
    },
    /// It cannot be written in the machine's format.
    Unwritable,
    /// The group works at an older version of the application.
    Version {
        /// What is needed.
        needs: u32,
        /// What there is.
        version: u32,
    },
    /// The limits contradict each other.
    Limits,
    /// The group cannot be changed so.
    Change(Box<ChangeError>),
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
                 its size, its nesting depth and its serde attributes",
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
        }
    }
}

impl core::error::Error for Never {}

impl<C, Q> Request<C, Q> {
    /// Lets a node join the group: it listens first, and votes when it has caught up. It may be asked
    /// any number of times. `incarnation` is that of its disk.
    #[must_use]
    pub fn join(node: NodeId, incarnation: Incarnation) -> Self {
        let action = ConfigAction::AddVoter { node, incarnation, witness: false };
        Self::Change(Box::new(ConfigChange { expect: None, action, force: false }))
    }

    /// Whether it changes nothing, however often it is asked.
    pub(super) const fn is_read(&self) -> bool {
        !matches!(self, Self::Write(_) | Self::Change(_))
    }
}

impl<R, A> Answer<R, A> {
    /// Whether it is the end of a request rather than a reason to ask again.
    pub(super) const fn is_final(&self) -> bool {
        match self {
            Self::NotArmed(why) => !matches!(why, NotArmed::NotLeading),
            Self::Written(_)
            | Self::Read { .. }
            | Self::Fired(_)
            | Self::Unwatched { .. }
            | Self::Changed { .. }
            | Self::WatchesOver(_)
            | Self::Members(_) => true,
            _ => false,
        }
    }

    /// A refusal by a node whose term is `term`.
    #[must_use]
    pub fn of_write_error(error: WriteError, term: Term) -> Self {
        match error {
            WriteError::Node(error) => Self::of_propose_error(error, term),
            WriteError::Format(_) => Self::Never(Never::Unwritable),
            WriteError::Version { needs, version } => {
                Self::Never(Never::Version { needs, version })
            }
            WriteError::VersionUnknown { .. } => Self::Busy,
            WriteError::Limits(_) => Self::Never(Never::Limits),
        }
    }

    fn of_propose_error(error: ProposeError, term: Term) -> Self {
        match error {
            ProposeError::NotLeader { hint } => Self::NotLeader(hint.map(|id| (id, term))),
            ProposeError::ElectionInProgress { .. } => Self::NotLeader(None),
            // It leads the next term, if all goes well.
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

    /// A refusal of a read by a node whose term is `term`.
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
            // The index is the caller's, who may have made it up: nothing is wrong with the server.
            | ReadError::IndexTooFarAhead { .. } => Self::Busy,
            ReadError::NoData
            | ReadError::NotInGroup
            | ReadError::Disabled { .. }
            | ReadError::Quarantined
            | ReadError::ApplyHalted { .. }
            | ReadError::Halted => Self::OutOfService,
        }
    }

    /// A refusal of a change by a node whose term is `term`.
    #[must_use]
    pub fn of_change_error(error: ChangeError, term: Term) -> Self {
        match error {
            ChangeError::NotLeader { hint } => Self::NotLeader(hint.map(|id| (id, term))),
            ChangeError::ElectionInProgress { .. } => Self::NotLeader(None),
            ChangeError::Transferring { to } => Self::NotLeader(Some(to).zip(term.next())),
            ChangeError::NotInGroup | ChangeError::OutOfService | ChangeError::Halted => {
                Self::OutOfService
            }
            // It never gets ready under this incarnation.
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
