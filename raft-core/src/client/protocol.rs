//! What goes over a connection: between nodes, and between a node and clients or operators.
//!
//! Each side begins with a [`Hello`]. Then come [`Frame`]s; what they mean is known to a
//! [`Server`](crate::driver::Server) and a [`BlockingClient`](super::BlockingClient). Their bytes are a
//! byte that says what it is, the length of the rest, the rest. Lists that grow do so at their end, so
//! releases understand each other.

use alloc::{boxed::Box, collections::BTreeMap, string::String};
use core::fmt;

use bytes::Bytes;

use super::{
    answer::{Answer, Request},
    light::Tag,
};
use crate::{Incarnation, LogIndex, NodeId, Role, StageId, Term, rsm::Machine};

/// Where nodes can be reached, as far as somebody knows.
pub type Book = BTreeMap<NodeId, String>;

/// The bit that marks the number of a [`Frame::Operate`] as random, and so unique among all clients.
pub(crate) const RANDOM_NUMBER: u64 = 1 << 63;

/// Who is there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Hello {
    /// The name of the cluster: hang up on others.
    pub cluster: String,
    /// The node; a client is none.
    pub node: Option<NodeId>,
    /// Whom it knows.
    pub book: Book,
    /// Which disks it knows, its own among them.
    pub disks: BTreeMap<NodeId, Incarnation>,
    /// Its term: above that of the founding once anybody led.
    pub term: Term,
}

/// Somebody else than was called.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stranger {
    /// He belongs to the cluster of this name.
    OtherCluster(String),
    /// He is this node, or a client.
    OtherNode(Option<NodeId>),
}

impl fmt::Display for Stranger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherCluster(name) => write!(
                f,
                "the peer belongs to another cluster, {name:?}; check its address and the \
                 cluster name"
            ),
            Self::OtherNode(Some(node)) => write!(
                f,
                "the peer at this address is {node}, not the expected node; check the address"
            ),
            Self::OtherNode(None) => {
                f.write_str("the peer is a client, not a server; check the address")
            }
        }
    }
}

impl core::error::Error for Stranger {}

impl Hello {
    /// Whether who answers is this node, or any node if `node` is `None`, of the own cluster. Returns
    /// which.
    ///
    /// # Errors
    /// [`Stranger`]: hang up.
    pub fn meets(&self, theirs: &Self, node: Option<NodeId>) -> Result<NodeId, Stranger> {
        if theirs.cluster != self.cluster {
            return Err(Stranger::OtherCluster(theirs.cluster.clone()));
        }
        let is_right = |there: &NodeId| node.is_none_or(|node| node == *there);
        theirs.node.filter(is_right).ok_or(Stranger::OtherNode(theirs.node))
    }
}

/// What an operator asks a node for. He is answered at once.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Operate {
    /// How it is.
    Status,
    /// Begin to hand the lead over, to somebody or to a certain node.
    Transfer(Option<NodeId>),
    /// A snapshot that holds this entry.
    Snapshot(LogIndex),
    /// A piece of that snapshot: its file, where it begins, its length.
    Piece(StageId, u64, u32),
    /// Which disk it knows of this node.
    Disk(NodeId),
}

/// What the operator is told.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Operated {
    /// The node's role, its term, and everything worth seeing in a line.
    Status(Role, Term, String),
    /// It has begun; ask again to see the end.
    Begun,
    /// It is not done, and why.
    Refused(String),
    /// The snapshot is there: its file, and its description as a record.
    Snapshot(StageId, Bytes),
    /// A piece of it.
    Piece(Bytes),
    /// The disk's number, or 0, and the server's term.
    Disk(Incarnation, Term),
}

/// What is said. The place in this list is the frame's kind, for ever.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Frame<C, Q, R, A> {
    /// The first frame of each side.
    Hello(Hello),
    /// Somebody new can be reached.
    Book(Book),
    /// Messages of nodes, in the format of [`crate::wire`].
    Raft(Bytes),
    /// A piece of a snapshot on its way to another node, as a [`crate::chunk::ChunkMessage`].
    Chunk(Bytes),
    /// A client asks.
    Ask(Tag, Box<Request<C, Q>>),
    /// A server answers.
    Answer(Tag, Box<Answer<R, A>>),
    /// An operator asks, under a number of his own.
    Operate(u64, Operate),
    /// A server answers.
    Operated(u64, Box<Operated>),
}

/// The frames of a machine's servers and clients.
pub type FrameOf<M> = Frame<
    <M as Machine>::Command,
    <M as Machine>::Query,
    <M as Machine>::Reply,
    <M as Machine>::Answer,
>;

/// Why bytes are no frame. Close the connection: what follows cannot be understood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Garbage {
    /// It is longer than this side takes.
    TooLong(usize),
    /// It means nothing, or only to a newer release.
    Meaningless,
}

impl fmt::Display for Garbage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong(length) => {
                write!(f, "a frame of {length} bytes exceeds the frame size limit")
            }
            Self::Meaningless => f.write_str(
                "the frame is malformed, is nested too deeply, or comes from a newer release",
            ),
        }
    }
}

impl core::error::Error for Garbage {}

impl<C, Q, R, A> Frame<C, Q, R, A> {
    /// Whether this is said to a server by a node, or by a client.
    #[must_use]
    pub const fn is_said_by(&self, node: Option<NodeId>) -> bool {
        match self {
            Self::Book(_) | Self::Raft(_) | Self::Chunk(_) => node.is_some(),
            Self::Ask(..) | Self::Operate(..) => node.is_none(),
            Self::Hello(_) | Self::Answer(..) | Self::Operated(..) => false,
        }
    }
}

#[cfg(feature = "postcard")]
mod bytes_of_frames {
    use alloc::vec::Vec;

    use bytes::BytesMut;
    use serde::{Serialize, de::DeserializeOwned};

    use super::{super::answer::Never, Answer, Bytes, Frame, Garbage};
    use crate::rsm::{Fired, Response, nesting};

    /// Kind and length.
    const HEADER_BYTES: usize = 5;
    const HELLO: u8 = 0;
    /// The nesting limit of a frame: that of a cached reply, plus the enums that enclose the reply.
    const DEPTH_MAX: u32 = nesting::LOGGED_DEPTH_MAX + 8;

    impl<C: Serialize, Q: Serialize, R: Serialize, A: Serialize> Frame<C, Q, R, A> {
        /// Encodes the frame with a body of at most `bytes_max` bytes.
        ///
        /// A response that does not fit or cannot be serialized is replaced by a short one. For a
        /// write that is [`Response::ReplyLost`], because the write has been applied.
        ///
        /// # Errors
        /// [`Garbage::Meaningless`] if a type of the machine's cannot be written, and
        /// [`Garbage::TooLong`].
        pub fn encode(&self, bytes_max: usize) -> Result<Vec<u8>, Garbage> {
            self.encode_exactly(bytes_max).or_else(|error| {
                let Self::Answer(tag, answer) = self else { return Err(error) };
                let short = match (&**answer, error) {
                    (Answer::Written(Response::Reply(_) | Response::Replayed(_)), _) => {
                        Answer::Written(Response::ReplyLost { digest: 0 })
                    }
                    (Answer::Fired(Fired::Changed { index, .. }), _) => {
                        Answer::Fired(Fired::Changed { index: *index, key: None })
                    }
                    (Answer::Read { .. }, Garbage::Meaningless) => Answer::Never(Never::Unwritable),
                    (Answer::Read { .. } | Answer::WatchesOver(_) | Answer::Members(_), _) => {
                        Answer::Never(Never::TooLarge { max: bytes_max as u64 })
                    }
                    _ => return Err(error),
                };
                Self::Answer(*tag, short.into()).encode_exactly(bytes_max)
            })
        }

        fn encode_exactly(&self, bytes_max: usize) -> Result<Vec<u8>, Garbage> {
            let (kind, body) = match self {
                Self::Raft(bytes) => (2, bytes.clone()),
                Self::Chunk(bytes) => (3, bytes.clone()),
                other => {
                    let bytes = nesting::to_allocvec(other, DEPTH_MAX);
                    let bytes = bytes.map_err(|_| Garbage::Meaningless)?;
                    let kind = *bytes.first().ok_or(Garbage::Meaningless)?;
                    (kind, Bytes::from(bytes).slice(1..))
                }
            };
            match u32::try_from(body.len()) {
                Ok(length) if body.len() <= bytes_max => {
                    Ok([&[kind][..], &length.to_le_bytes(), &body].concat())
                }
                _ => Err(Garbage::TooLong(body.len())),
            }
        }
    }

    impl<C, Q, R, A> Frame<C, Q, R, A>
    where
        C: DeserializeOwned,
        Q: DeserializeOwned,
        R: DeserializeOwned,
        A: DeserializeOwned,
    {
        /// Cuts the first frame off what has come; `None` if it is not whole yet.
        ///
        /// # Errors
        /// [`Garbage`], as soon as it is seen.
        pub fn cut(stream: &mut BytesMut, bytes_max: usize) -> Result<Option<Self>, Garbage> {
            let Some([kind, length @ ..]) = stream.first_chunk::<HEADER_BYTES>() else {
                return Ok(None);
            };
            let (kind, length) = (*kind, u32::from_le_bytes(*length) as usize);
            if length > bytes_max {
                return Err(Garbage::TooLong(length));
            }
            let end = HEADER_BYTES.saturating_add(length);
            if stream.len() < end {
                return Ok(None);
            }
            let mut frame = stream.split_to(end).split_off(HEADER_BYTES - 1);
            Ok(Some(match kind {
                // A slice would keep the stream's whole buffer alive while an entry is in the log.
                2 => Self::Raft(Bytes::copy_from_slice(frame.get(1..).unwrap_or_default())),
                3 => Self::Chunk(frame.freeze().slice(1..)),
                _ => {
                    // Together again with its kind it is what `encode` began with.
                    frame.iter_mut().take(1).for_each(|first| *first = kind);
                    if kind == HELLO {
                        frame.extend_from_slice(&[0, 0]); // what older releases do not say
                    }
                    nesting::take_from_bytes(&frame, DEPTH_MAX).map_err(|_| Garbage::Meaningless)?.0
                }
            }))
        }
    }
}
