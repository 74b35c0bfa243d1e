//! The framing protocol for connections between nodes, and between a node and its clients or
//! operators.
//!
//! Each side first sends a [`Hello`], followed by any number of [`Frame`]s.
//! [`Server`](crate::server::Server) and [`BlockingClient`](super::BlockingClient) implement the
//! two ends. A frame is encoded as one byte for its kind, the length of its body as a little-endian
//! `u32`, and the body. New variants and fields are only ever appended, so that different releases
//! can interoperate.

use alloc::{boxed::Box, collections::BTreeMap, string::String};
use core::fmt;

use bytes::Bytes;

use super::{
    answer::{Answer, Request},
    call::Tag,
};
use crate::{Incarnation, LogIndex, NodeId, Role, StageId, Term, rsm::Machine};

/// An address book: the known network address of each node.
pub type Book = BTreeMap<NodeId, String>;

/// The bit that marks the number of a [`Frame::Operate`] as random, and so unique among all clients.
pub(crate) const RANDOM_NUMBER: u64 = 1 << 63;

/// The handshake message with which each side of a connection identifies itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Hello {
    /// The name of the sender's cluster. Close the connection if it differs from the local one.
    pub cluster: String,
    /// The sender's node id, or `None` if the sender is a client.
    pub node: Option<NodeId>,
    /// The node addresses that the sender knows.
    pub book: Book,
    /// The disk incarnation of each node that the sender knows, including its own.
    pub disks: BTreeMap<NodeId, Incarnation>,
    /// The sender's current term. It exceeds the bootstrap term once the group has had a leader.
    pub term: Term,
}

/// The error returned when the other end of a connection is not the expected node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stranger {
    /// The other end belongs to a different cluster, which has this name.
    OtherCluster(String),
    /// The other end is a different node, or a client if this is `None`.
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
    /// Checks the handshake `theirs` from the other end of a connection, and returns that node's
    /// id. It must belong to the same cluster as `self`, and must be `node`. If `node` is `None`,
    /// any node is accepted.
    ///
    /// # Errors
    /// Returns [`Stranger`] if the other end is in another cluster, is another node, or is a
    /// client. Close the connection in that case.
    pub fn meets(&self, theirs: &Self, node: Option<NodeId>) -> Result<NodeId, Stranger> {
        if theirs.cluster != self.cluster {
            return Err(Stranger::OtherCluster(theirs.cluster.clone()));
        }
        let is_expected = |found: &NodeId| node.is_none_or(|node| node == *found);
        theirs.node.filter(is_expected).ok_or(Stranger::OtherNode(theirs.node))
    }
}

/// An administrative request from an operator to one node. The node answers it immediately.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Operate {
    /// Asks for the node's status.
    Status,
    /// Starts a leadership transfer to the given node, or to any suitable node if this is `None`.
    Transfer(Option<NodeId>),
    /// Asks for a snapshot that includes the entry at this index.
    Snapshot(LogIndex),
    /// Reads part of a snapshot's data. The fields are the snapshot's file, the offset and the
    /// length in bytes.
    Piece(StageId, u64, u32),
    /// Asks which disk incarnation the server knows for the given node.
    Disk(NodeId),
}

/// A node's answer to an operator's [`Operate`] request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Operated {
    /// The node's role, its term, and a one-line status summary for humans.
    Status(Role, Term, String),
    /// The operation has started. Ask again to find out whether it has finished.
    Begun,
    /// The request was rejected, for the given reason.
    Refused(String),
    /// The snapshot is available. The fields are its file and its encoded metadata record.
    Snapshot(StageId, Bytes),
    /// The requested part of a snapshot's data.
    Piece(Bytes),
    /// The disk incarnation that the server knows for the node, or 0 if it knows none, and the
    /// server's term.
    Disk(Incarnation, Term),
}

/// A message on a connection. `C`, `Q`, `R` and `A` are the state machine's command, query, reply
/// and answer types.
///
/// The position of a variant is its kind byte on the wire, so variants must never be reordered or
/// removed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Frame<C, Q, R, A> {
    /// The handshake, which each side sends as its first frame.
    Hello(Hello),
    /// An updated address book, sent when a new node's address becomes known.
    Book(Book),
    /// Raft messages between nodes, encoded in the format of [`crate::wire`].
    Raft(Bytes),
    /// Part of a snapshot transfer between nodes, as an encoded [`crate::chunk::ChunkMessage`].
    Chunk(Bytes),
    /// A client's request, with the tag that identifies the attempt.
    Ask(Tag, Box<Request<C, Q>>),
    /// A server's answer to the client request with the same tag.
    Answer(Tag, Box<Answer<R, A>>),
    /// An operator's request, with a request number chosen by the operator.
    Operate(u64, Operate),
    /// A server's answer to the operator request with the same number.
    Operated(u64, Box<Operated>),
}

/// The [`Frame`] type for the servers and clients of state machine `M`.
pub type FrameOf<M> = Frame<
    <M as Machine>::Command,
    <M as Machine>::Query,
    <M as Machine>::Reply,
    <M as Machine>::Answer,
>;

/// The error returned when a frame cannot be encoded or decoded. After a decoding error, close the
/// connection, because the rest of the stream cannot be interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Garbage {
    /// The frame's body has this many bytes, which exceeds the local limit.
    TooLong(usize),
    /// The frame cannot be serialized, is malformed or nested too deeply, or was sent by a newer
    /// release and is not understood by this one.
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
    /// Returns whether a server may accept this frame, after the handshake, from the given sender:
    /// a node if `node` is `Some`, or a client if it is `None`.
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
mod codec {
    use alloc::vec::Vec;

    use bytes::BytesMut;
    use serde::{Serialize, de::DeserializeOwned};

    use super::{super::answer::Never, Answer, Bytes, Frame, Garbage};
    use crate::rsm::{Fired, Response, nesting};

    /// The size of a frame header: one byte for the kind and four for the length.
    const HEADER_BYTES: usize = 5;
    // The kinds that need special handling. Each is the position of a variant in `Frame`.
    const RAFT: u8 = 2;
    const CHUNK: u8 = 3;
    /// The nesting limit of a frame: that of a cached reply, plus the enums that enclose the reply.
    const DEPTH_MAX: u32 = nesting::LOGGED_DEPTH_MAX + 8;

    impl<C: Serialize, Q: Serialize, R: Serialize, A: Serialize> Frame<C, Q, R, A> {
        /// Encodes the frame with a body of at most `bytes_max` bytes.
        ///
        /// A successful response to a client's request that does not fit or cannot be serialized is
        /// replaced by a short one. For a write that is [`Response::ReplyLost`], because the write
        /// has been applied.
        ///
        /// # Errors
        /// [`Garbage::Meaningless`] if a value of the state machine cannot be serialized, and
        /// [`Garbage::TooLong`] if the body exceeds `bytes_max`.
        pub fn encode(&self, bytes_max: usize) -> Result<Vec<u8>, Garbage> {
            let error = match self.encode_exactly(bytes_max) {
                Ok(bytes) => return Ok(bytes),
                Err(error) => error,
            };
            let Self::Answer(tag, answer) = self else { return Err(error) };

            let fallback = match (&**answer, error) {
                (Answer::Written(Response::Reply(_) | Response::Replayed(_)), _) => {
                    Answer::Written(Response::ReplyLost { digest: 0 })
                }
                (&Answer::Batch { ref responses, window, is_rest_unknown }, _) => {
                    let lost = responses.iter().map(|response| response.convert(|_| None));
                    Answer::Batch { responses: lost.collect(), window, is_rest_unknown }
                }
                (Answer::Fired(Fired::Changed { index, .. }), _) => {
                    Answer::Fired(Fired::Changed { index: *index, key: None })
                }
                (Answer::Read { .. }, Garbage::Meaningless) => Answer::Never(Never::Unwritable),
                (
                    Answer::Read { .. }
                    | Answer::WatchesOver(_)
                    | Answer::Members(_)
                    | Answer::Events(_),
                    _,
                ) => Answer::Never(Never::TooLarge { max: bytes_max as u64 }),
                _ => return Err(error),
            };
            Self::Answer(*tag, fallback.into()).encode_exactly(bytes_max)
        }

        fn encode_exactly(&self, bytes_max: usize) -> Result<Vec<u8>, Garbage> {
            let (kind, body) = match self {
                Self::Raft(bytes) => (RAFT, bytes.clone()),
                Self::Chunk(bytes) => (CHUNK, bytes.clone()),
                other => {
                    let bytes = nesting::to_vec(other, DEPTH_MAX);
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
        /// Removes the first frame from the received bytes in `stream` and decodes it. Returns
        /// `None` if the frame is not complete yet.
        ///
        /// # Errors
        /// Returns [`Garbage`] if the frame cannot be decoded, or if its body is longer than
        /// `bytes_max` bytes. The length is checked as soon as the header has arrived.
        pub fn cut(stream: &mut BytesMut, bytes_max: usize) -> Result<Option<Self>, Garbage> {
            let Some(&[kind, length @ ..]) = stream.first_chunk::<HEADER_BYTES>() else {
                return Ok(None);
            };
            let length = u32::from_le_bytes(length) as usize;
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
                RAFT => Self::Raft(Bytes::copy_from_slice(frame.get(1..).unwrap_or_default())),
                CHUNK => Self::Chunk(frame.freeze().slice(1..)),
                _ => {
                    // Put the kind byte back in front of the body, which restores the postcard
                    // encoding that `encode` started from.
                    if let Some(first) = frame.first_mut() {
                        *first = kind;
                    }
                    let decoded = nesting::take_from_bytes(&frame, DEPTH_MAX);
                    let (decoded, _newer_fields) = decoded.map_err(|_| Garbage::Meaningless)?;
                    decoded
                }
            }))
        }
    }
}
