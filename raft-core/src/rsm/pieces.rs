//! Reading of snapshot data as a stream, with its checksum verified at the end.

use alloc::vec::Vec;
use core::fmt;

use bytes::{Buf, Bytes};

use super::{
    codec::{Codec, Reader},
    encoding::Syntax,
    format::FormatError,
};
use crate::{snapshot::chunk::SnapshotDigest, wire::CursorError};

/// The size of the checksum that ends snapshot data.
pub(super) const SUM_BYTES: usize = 8;

/// A serialized state that arrives in pieces, as passed to
/// [`Format::restore_from_pieces`](super::Format::restore_from_pieces).
///
/// The pieces may be cut anywhere. The checksum comes last, so earlier bytes may turn out to be
/// corrupt. To test a state machine, create this type from a whole state with `From<Bytes>`.
pub struct Pieces<'a> {
    /// The bytes that have arrived and are not consumed yet.
    buffer: Bytes,
    source: Source<'a>,
    /// Whether the state was given to [`Machine::from_older`](super::Machine::from_older), which
    /// has read it.
    pub(super) is_converted: bool,
    /// The syntax of a serde state, if an image has stated it.
    pub(super) syntax: Option<Syntax>,
}

enum Source<'a> {
    Open {
        pieces: &'a mut dyn Iterator<Item = Bytes>,
        /// The number of bytes that are still expected before the checksum.
        bytes_left: u64,
        digest: SnapshotDigest,
    },
    Verified,
    Corrupt,
}

impl Source<'_> {
    /// Returns the next piece. The last piece is returned only if the checksum matches.
    fn next(&mut self) -> Result<Option<Bytes>, FormatError> {
        let Self::Open { pieces, bytes_left, digest } = self else {
            return if matches!(self, Self::Verified) {
                Ok(None)
            } else {
                Err(FormatError::Corrupt)
            };
        };
        let Some(mut rest) = pieces.next() else {
            *self = Self::Corrupt;
            return Err(FormatError::Corrupt);
        };

        let piece =
            rest.split_to(rest.len().min(usize::try_from(*bytes_left).unwrap_or(usize::MAX)));
        digest.update(&piece);
        *bytes_left = bytes_left.saturating_sub(piece.len() as u64);

        if *bytes_left == 0 {
            let sum = rest.into_iter().chain(pieces.flatten());
            if !sum.eq(digest.finish().to_le_bytes()) {
                *self = Self::Corrupt;
                return Err(FormatError::Corrupt);
            }
            *self = Self::Verified;
        }
        Ok(Some(piece))
    }

    fn bytes_left(&self) -> usize {
        let Self::Open { bytes_left, .. } = self else { return 0 };
        usize::try_from(*bytes_left).unwrap_or(usize::MAX)
    }
}

impl<'a> Pieces<'a> {
    /// Reads snapshot data of `size_bytes` bytes, including its checksum, from `pieces`.
    pub(super) fn of_image(pieces: &'a mut dyn Iterator<Item = Bytes>, size_bytes: u64) -> Self {
        let source = match size_bytes.checked_sub(SUM_BYTES as u64) {
            Some(bytes_left) => Source::Open { pieces, bytes_left, digest: SnapshotDigest::new() },
            None => Source::Corrupt,
        };
        Self { buffer: Bytes::new(), source, is_converted: false, syntax: None }
    }

    /// Returns the next piece, which is never empty, or `None` at the end of the state.
    ///
    /// # Errors
    /// Returns [`FormatError::Corrupt`] if the data is truncated or its checksum is wrong.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, FormatError> {
        while self.buffer.is_empty() {
            let Some(piece) = self.source.next()? else { return Ok(None) };
            self.buffer = piece;
        }
        Ok(Some(core::mem::take(&mut self.buffer)))
    }

    /// Decodes the next value, which may span pieces. Its [`Bytes`] are copies. The value's encoding
    /// must determine its length, so [`Codec::read`] must not call [`Reader::rest`].
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the data is corrupt or is not a valid value.
    pub fn read<T: Codec>(&mut self) -> Result<T, FormatError> {
        loop {
            let is_verified = matches!(self.source, Source::Verified);
            // Corrupt bytes could describe any depth, so nesting is limited until they are verified.
            let mut from = if is_verified {
                Reader::copying(&self.buffer)
            } else {
                Reader::copying_from(&self.buffer, 0)
            };

            match from.read() {
                Ok(value) => {
                    let len = self.buffer.len().saturating_sub(from.as_slice().len());
                    self.buffer.advance(len);
                    return Ok(value);
                }
                // Doubling keeps the repeated decoding of a long value linear in its length.
                Err(CursorError::Short | CursorError::Count) if !is_verified => {
                    self.fill(self.buffer.len().saturating_mul(2).max(1))?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns all remaining bytes in one buffer, after the checksum has been verified.
    ///
    /// # Errors
    /// Returns [`FormatError::Corrupt`] if the data is truncated or its checksum is wrong.
    pub fn rest(&mut self) -> Result<Bytes, FormatError> {
        self.fill(usize::MAX)?;
        Ok(core::mem::take(&mut self.buffer))
    }

    /// Discards the remaining bytes, and returns whether all of the data was intact.
    pub(super) fn drain_and_verify(&mut self) -> bool {
        while let Ok(Some(_)) = self.source.next() {}
        matches!(self.source, Source::Verified)
    }

    /// Extends the buffer to at least `len` bytes, or to the end of the data.
    fn fill(&mut self, len: usize) -> Result<(), FormatError> {
        if self.buffer.is_empty() {
            self.buffer = self.next_piece()?.unwrap_or_default();
        }
        if self.buffer.len() >= len || matches!(self.source, Source::Verified) {
            return Ok(());
        }

        let mut joined = Vec::new();
        let expected = len.min(self.buffer.len().saturating_add(self.source.bytes_left()));
        // If the size is absurd, the data ends early and is reported as corrupt.
        let _too_large = joined.try_reserve_exact(expected);
        joined.extend_from_slice(&self.buffer);

        while joined.len() < len
            && let Some(piece) = self.source.next()?
        {
            joined.extend_from_slice(&piece);
        }
        self.buffer = joined.into();
        Ok(())
    }
}

impl From<Bytes> for Pieces<'_> {
    fn from(state: Bytes) -> Self {
        Self { buffer: state, source: Source::Verified, is_converted: false, syntax: None }
    }
}

impl fmt::Debug for Pieces<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Pieces({} bytes left)",
            self.buffer.len().saturating_add(self.source.bytes_left())
        )
    }
}
