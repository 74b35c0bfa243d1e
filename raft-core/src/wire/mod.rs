//! The binary encoding of messages and of disk records.
//!
//! Incoming bytes are validated in two stages: first the frame's length, checksum and version, and
//! then the fields of its messages. Every frame advertises the highest version that its sender can
//! decode, and two nodes use the highest version that both support, which allows rolling upgrades.
//! `docs/reference/wire.md` specifies every byte.
//!
//! # Example
//!
//! Most drivers need only [`Peers::encode`] and [`Peers::decode`].
//!
//! ```
//! use raft_core::{Envelope, Message, VoteReply, Options, types::*, wire::Peers};
//!
//! # let envelope = Envelope {
//! #     cluster: ClusterId(1), group: GroupId(1), epoch: RecoveryEpoch::default(),
//! #     from: NodeId(1), from_incarnation: Incarnation(1), from_disk: DiskId::NONE,
//! #     to: NodeId(2), to_incarnation: Incarnation(1),
//! #     term: Term(5), message: Message::VoteReply(VoteReply { granted: true }),
//! # };
//! // At node 1, for `Output::Send(envelope)`:
//! let mut peers = Peers::new(Options::default().level);
//! let mut bytes = Vec::new();
//! if let Err(error) = peers.encode(&envelope, &mut bytes) {
//!     eprintln!("not sent: {error}"); // equivalent to message loss, which is safe
//! }
//!
//! // At node 2, for every frame read from the stream:
//! let mut peers = Peers::new(Options::default().level);
//! match peers.decode(bytes.into()) {
//!     Ok(decoded) => for envelope in decoded { /* Input::Receive(Box::new(envelope)) */ },
//!     Err(error) => eprintln!("dropped: {error}"), // counted in `peers.refused()`
//! }
//! # assert_eq!(peers.versions(NodeId(1)).speak(), 1);
//! ```

mod checksum;
mod chunk;
mod decode;
mod encode;
mod entries;
mod error;
mod frame;
pub(crate) mod journal;
pub(crate) mod message;
pub(crate) mod part;
mod peers;
mod record;
mod values;
mod version;

pub use crate::base::cursor::CursorError;
pub use decode::{Decoded, Limits, decode, decode_within};
pub use encode::{Batch, EncodeError, encode};
pub use entries::{ENTRIES_MAX, decode_entries, encode_entries};
pub use error::{DecodeError, Refusal};
pub use frame::{Flags, FrameError, HEADER_BYTES, Header, MAGIC, frame_bytes};
pub use peers::{Peers, Versions};
pub use record::{RECORD_HEADER_BYTES, RecordError, decode_entry, encode_entry};
#[cfg(feature = "postcard")]
pub(crate) use record::{has_corrupt_length, put_record, validate_record};
pub use version::{NotInVersion, VERSION_MAX, VERSION_MIN};

// These items serve this project's own tests and format documents.
#[doc(hidden)]
pub use {
    encode::{Explained, explain},
    frame::reseal,
    message::MESSAGE_KINDS,
};
