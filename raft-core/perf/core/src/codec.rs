//! Serialization for the "encoded" benchmarks, which measure the cost when nodes share no memory.
//!
//! Every message is encoded into its own buffer, as if read from a socket, and then decoded again.
//! raft-core uses the wire format of docs/reference/wire.md, which includes a checksum. The `raft`
//! crate uses its protobuf encoding, which does not.

use bytes::Bytes;
use protobuf::Message as _;
use raft::prelude::Message;
use raft_core::{Envelope, wire};

use super::ours::Link;

/// A link that encodes each raft-core message as one frame and decodes it again.
pub(crate) struct Frames;

impl Link for Frames {
    fn carry(&mut self, envelope: Box<Envelope>) -> Box<Envelope> {
        let mut frame = Vec::new();
        wire::encode(&envelope, wire::VERSION_MAX, &mut frame)
            .expect("the newest version encodes every message");
        drop(envelope);
        let decoded = wire::decode(frame.into()).expect("an encoded message can be decoded");
        assert!(decoded.rest.is_empty(), "a frame holds one message");
        Box::new(decoded.envelope)
    }
}

/// Encodes a message of the `raft` crate as protobuf and decodes it again. The decoded payloads are
/// slices of the encoded buffer.
pub(crate) fn protobuf(message: Message) -> Message {
    let frame = Bytes::from(message.write_to_bytes().expect("no required field is missing"));
    drop(message);
    Message::parse_from_carllerche_bytes(&frame).expect("an encoded message can be decoded")
}
