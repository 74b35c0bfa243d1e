//! The simulator's message type for `raft-core`: an envelope and, in mixed-version runs, its
//! encoded frame.
//!
//! In most runs, the envelope is delivered directly. In a mixed-version run, it is encoded as a
//! driver would encode it for its receiver. Fields that an older version lacks are then really
//! lost, and a message that this version cannot represent is not sent.

use bytes::Bytes;
use raft_core::{Entry, Envelope, HardState, LogPosition, SnapshotMeta, wire};

use super::describe::{fold, label_of};
use crate::{digest::Digest, process::MessageLabel};

/// How a message is encoded in a mixed-version run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wording {
    /// The wire version that the sender chose for this receiver.
    pub version: u8,
    /// Whether that version can represent the message. If not, the message is not sent.
    pub sayable: bool,
}

/// A `raft-core` message in transit: the envelope and its optional encoded form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Letter {
    /// The message as the sender emitted it.
    pub envelope: Envelope,
    /// The encoded frame, or `None` if the envelope is delivered directly.
    pub said: Option<Box<Said>>,
}

/// The frame that is transmitted in place of an envelope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    version: u8,
    /// `None` if the wire version cannot represent the message.
    frame: Option<Bytes>,
}

impl Said {
    /// Encodes `envelope` in the version that `peers` selects for its receiver.
    fn of(envelope: &Envelope, peers: &mut wire::Peers) -> Box<Self> {
        let mut version = peers.versions(envelope.to).speak();
        let mut bytes = Vec::with_capacity(256);
        let frame = match peers.encode(envelope, &mut bytes) {
            Ok(()) => {
                // The fifth byte of the frame is the version actually used, which is older if the
                // peer has been silent for long.
                version = bytes.get(4).copied().unwrap_or(version);
                Some(Bytes::from(bytes))
            }
            Err(wire::EncodeError::NotInVersion(_)) => None,
            // The simulator's messages are far below the frame size limit, so no other error is
            // expected.
            Err(error) => panic!("cannot encode a message of the core: {error}"),
        };
        Box::new(Self { version, frame })
    }
}

impl Letter {
    /// Wraps `envelope` for sending, and encodes it if `peers` is given.
    #[inline]
    pub(super) fn new(envelope: Envelope, peers: Option<&mut wire::Peers>) -> Self {
        Self { said: peers.map(|peers| Said::of(&envelope, peers)), envelope }
    }

    /// Returns the envelope as the receiver sees it, decoding the frame if there is one. Returns
    /// `None` if the receiver rejects the frame.
    #[inline]
    pub(super) fn read(self, peers: Option<&mut wire::Peers>) -> Option<Envelope> {
        match (self.said, peers) {
            (Some(said), Some(peers)) => Some(peers.decode(said.frame?).ok()?.envelope),
            _ => Some(self.envelope),
        }
    }

    pub(super) fn label(&self) -> MessageLabel {
        label_of(&self.envelope)
    }

    /// Returns the wire version of the frame, or `None` if the message has no frame.
    pub(super) fn wording(&self) -> Option<Wording> {
        let Said { version, frame } = self.said.as_deref()?;
        Some(Wording { version: *version, sayable: frame.is_some() })
    }

    /// Adds the transmitted bytes and the envelope to `digest`.
    pub(super) fn digest(&self, digest: &mut Digest) {
        if let Some(Said { version, frame }) = self.said.as_deref() {
            digest.word(u64::from(*version));
            digest.bytes(frame.as_deref().unwrap_or_default());
        }
        fold(&self.envelope, digest);
    }
}

/// Encodes and decodes a hard state, as a store would.
///
/// # Errors
/// Returns a message if the record cannot be decoded.
pub(super) fn round_trip_hard_state(hard: &HardState) -> Result<HardState, String> {
    HardState::decode(hard.encode()).map_err(|error| format!("hard state: {error}"))
}

/// Encodes and decodes snapshot metadata, as a store would.
///
/// # Errors
/// Returns a message if the record cannot be decoded.
pub(super) fn round_trip_snapshot_meta(meta: &SnapshotMeta) -> Result<SnapshotMeta, String> {
    SnapshotMeta::decode(meta.encode()).map_err(|error| format!("snapshot: {error}"))
}

/// Encodes and decodes an entry, as a store would.
///
/// # Errors
/// Returns a message if the record cannot be decoded.
pub(super) fn round_trip_entry(
    position: LogPosition,
    entry: &Entry,
) -> Result<(LogPosition, Entry), String> {
    let mut out = Vec::new();
    wire::encode_entry(position, entry, &mut out);
    wire::decode_entry(&mut Bytes::from(out)).map_err(|error| format!("entry: {error}"))
}

#[cfg(test)]
mod tests {
    use raft_core::{
        AppendReply, AppendResult, BootId, ClusterId, DiskId, GroupId, Incarnation, LogIndex,
        Message, NodeId, ReadIndex, RecoveryEpoch, RoundId, Term,
    };

    use super::*;

    fn envelope(message: Message) -> Envelope {
        Envelope {
            cluster: ClusterId(1),
            group: GroupId(1),
            epoch: RecoveryEpoch::default(),
            from: NodeId(1),
            from_incarnation: Incarnation(1),
            from_disk: DiskId::NONE,
            to: NodeId(2),
            to_incarnation: Incarnation(1),
            term: Term(3),
            message,
        }
    }

    fn promise() -> Message {
        let result = AppendResult::Matched { matched: LogIndex(4) };
        Message::AppendReply(AppendReply { round: 7, result, promise_ns: 99, applied: LogIndex(3) })
    }

    fn promised(envelope: &Envelope) -> u64 {
        match &envelope.message {
            Message::AppendReply(reply) => reply.promise_ns,
            other => panic!("{other:?}"),
        }
    }

    /// Encodes the result of `promise` as a node of version 1 does for a receiver of `version`.
    fn promise_for(version: u8) -> Letter {
        let mut sender = wire::Peers::new(1);
        sender.learn(NodeId(2), version);
        Letter::new(envelope(promise()), Some(&mut sender))
    }

    #[test]
    fn fields_that_an_older_version_lacks_are_lost_in_transit() {
        let letter = promise_for(0);
        assert_eq!(letter.wording(), Some(Wording { version: 0, sayable: true }));
        assert_eq!(promised(&letter.envelope), 99, "the sender's envelope is unchanged");

        let received = letter.read(Some(&mut wire::Peers::new(0))).unwrap();
        assert_eq!(promised(&received), 0);
    }

    #[test]
    fn no_field_is_lost_between_nodes_of_the_newest_version() {
        let received = promise_for(1).read(Some(&mut wire::Peers::new(1))).unwrap();
        assert_eq!(promised(&received), 99);
    }

    #[test]
    fn an_older_node_rejects_a_frame_of_a_newer_version() {
        assert!(promise_for(1).read(Some(&mut wire::Peers::new(0))).is_none());
    }

    #[test]
    fn a_message_that_is_not_encoded_keeps_its_fields() {
        assert_eq!(promised(&Letter::new(envelope(promise()), None).envelope), 99);
    }

    #[test]
    fn a_message_that_a_version_cannot_represent_is_not_sent() {
        let request = ReadIndex { context: RoundId { boot: BootId(1), number: 1 } };
        let mut peers = wire::Peers::new(1);
        peers.learn(NodeId(2), 0);

        let letter = Letter::new(envelope(Message::ReadIndex(request)), Some(&mut peers));
        assert_eq!(letter.wording(), Some(Wording { version: 0, sayable: false }));
    }
}
