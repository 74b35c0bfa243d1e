//! The encoding of snapshot transfer messages.
//!
//! These messages travel without an envelope. Each is encoded as a record, like those on disk, with
//! a length and a checksum in front.
//!
//! A transfer that names its sender's disk needs format 2, which 0.2.0 rejects. The node therefore
//! names no disk to a peer that has responded without one.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    part::{Fields, Part, choice, fields},
    record::{CHUNK, CHUNK_FORMAT, FORMAT, RecordError, get_record, put_record_in},
};
use crate::{
    base::cursor::{Cursor, CursorError, put_bytes},
    message::DiskBinding,
    snapshot::chunk::{ChunkMessage, ChunkRefusal, StreamId},
};

/// The sender's disk is not part of this encoding, because it follows the message.
impl Part for StreamId {
    fn put(&self, out: &mut Vec<u8>) {
        self.leader.put(out);
        self.term.put(out);
        self.position.put(out);
        self.origin.put(out);
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        Ok(Self {
            leader: Part::get(cursor)?,
            term: Part::get(cursor)?,
            position: Part::get(cursor)?,
            origin: Part::get(cursor)?,
            from_disk: None,
        })
    }
}

choice!(ChunkRefusal {
    0 => Overloaded {},
    1 => StaleTerm {},
    2 => TooLarge {},
    3 => Broken {},
    4 => Unknown {},
});
choice!(ChunkMessage {
    0 => Offer { stream, meta },
    1 => Data { stream, offset, checksum, bytes },
    2 => Cancel { stream },
    3 => Want { stream, session, offset },
    4 => Done { stream },
    5 => Refuse { stream, why },
});

/// Decodes chunk data without copying, because it makes up almost all of its record.
impl Part for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self);
    }

    fn get(cursor: &mut Cursor) -> Result<Self, CursorError> {
        cursor.bytes(usize::MAX)
    }
}

struct Chunk {
    message: ChunkMessage,
    from_disk: Option<DiskBinding>,
}

fields!(Chunk {
    message;
    from_disk since 2 or None;
});

impl ChunkMessage {
    /// Encodes the message as a checksummed record.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let chunk = Chunk { message: self.clone(), from_disk: self.stream().from_disk };
        let format = if chunk.is_lossless(FORMAT) { FORMAT } else { CHUNK_FORMAT };
        let mut out = Vec::new();
        put_record_in(format, CHUNK, &mut out, |out| chunk.put(format, out));
        out.into()
    }

    /// Decodes a message written by [`ChunkMessage::encode`]. Chunk data shares the memory of
    /// `bytes`.
    ///
    /// # Errors
    /// Returns a [`RecordError`] if the record is truncated, corrupt or malformed. Treat the
    /// message as lost.
    pub fn decode(bytes: Bytes) -> Result<Self, RecordError> {
        let Chunk { mut message, from_disk } = get_record(CHUNK, "ChunkMessage", bytes)?;
        message.stream_mut().from_disk = from_disk;
        Ok(message)
    }
}
