//! The export of the database, in the snapshot format of `Kv`: the limits, the number of items, and
//! each key with its item.

use std::io::Read;

use bytes::{Buf, Bytes};
use raft_core::{
    rsm::{Codec, Reader},
    wire::CursorError,
};
use redb::ReadableTableMetadata;

use super::{
    file::File,
    tables::{ITEMS, META, limits_in, unseal},
};
use crate::DiskResult;

const PIECE_BYTES: usize = 256 << 10;

/// Exports the latest commit of `file`.
pub(super) fn export(
    file: &File,
) -> DiskResult<impl Iterator<Item = DiskResult<Vec<u8>>> + Send + use<>> {
    let guard = file.guard();
    let (head, mut records) = guard.run(|| {
        let transaction = file.begin_read()?;
        let items = transaction.open_table(ITEMS)?;
        let head = (limits_in(&transaction.open_table(META)?)?, items.len()?).to_bytes();
        Ok((head, items.range_owned(..)?))
    })?;

    let mut next_piece = move || {
        let mut piece = Vec::with_capacity(2 * PIECE_BYTES);
        while piece.len() < PIECE_BYTES
            && let Some((key, sealed)) = records.next().transpose()?
        {
            Bytes::copy_from_slice(key.value()).write(&mut piece);
            piece.extend_from_slice(unseal(key.value(), sealed.value())?);
        }
        DiskResult::Ok((!piece.is_empty()).then_some(piece))
    };
    let pieces = std::iter::from_fn(move || guard.run(&mut next_piece).transpose());
    Ok(std::iter::once(Ok(head)).chain(pieces))
}

/// Decodes values from a stream.
pub(super) struct Decoder<'a> {
    source: &'a mut dyn Read,
    buffer: Bytes,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(source: &'a mut dyn Read) -> Self {
        Self { source, buffer: Bytes::new() }
    }

    pub(super) fn read<T: Codec>(&mut self) -> DiskResult<T> {
        loop {
            let mut from = Reader::new(&self.buffer);
            match from.read() {
                Ok(value) => {
                    self.buffer.advance(self.buffer.len() - from.as_slice().len());
                    return Ok(value);
                }
                Err(CursorError::Short | CursorError::Count) if self.fill()? => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Checks that the stream has ended.
    pub(super) fn finish(&mut self) -> DiskResult<()> {
        self.fill()?;
        if self.buffer.is_empty() { Ok(()) } else { Err(CursorError::Trailing.into()) }
    }

    /// Extends the buffer, and returns `false` at the end of the stream. Doubling the buffer keeps
    /// the repeated decoding of a long value linear in its length.
    fn fill(&mut self) -> DiskResult<bool> {
        let mut buffer = self.buffer.to_vec();
        let wanted = buffer.len().max(PIECE_BYTES) as u64;
        let count = (&mut self.source).take(wanted).read_to_end(&mut buffer)?;
        self.buffer = buffer.into();
        Ok(count > 0)
    }
}
