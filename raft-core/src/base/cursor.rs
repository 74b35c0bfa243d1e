//! Encoding and decoding of the primitives shared by all binary formats of this crate.
//!
//! Integers are little-endian base-128 varints, and only the shortest encoding is valid. A list is
//! a count followed by the items. The decoder checks each count against the remaining input, so a
//! corrupt count cannot cause a large allocation.

use alloc::vec::Vec;
use core::{borrow::Borrow, fmt};

use bytes::Bytes;

/// The error returned when a byte string cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum CursorError {
    /// The input ends in the middle of a value.
    Short,
    /// An integer is encoded with more bytes than necessary, or overflows its type.
    Number,
    /// A count exceeds its limit, or the remaining input is too short for that many items.
    Count,
    /// A tag or flag byte has a value that this version does not know.
    Tag(u8),
    /// Each field was decoded, but the combination of values is invalid.
    Value,
    /// There are unexpected bytes after the last field.
    Trailing,
}

impl fmt::Display for CursorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Short => f.write_str("the input ends in the middle of a value"),
            Self::Number => {
                f.write_str("a number has an overlong encoding or does not fit its type")
            }
            Self::Count => f.write_str("a count exceeds its limit or the length of the input"),
            Self::Tag(tag) => write!(f, "tag {tag} is unknown to this version"),
            Self::Value => f.write_str("the decoded fields contradict each other"),
            Self::Trailing => f.write_str("unexpected bytes follow the last field"),
        }
    }
}

impl core::error::Error for CursorError {}

/// Appends `value` to `out` as a varint.
#[inline]
pub(crate) fn put_u64(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        // The value is masked to 7 bits, so the conversion cannot fail.
        out.push(u8::try_from(value & 0x7f).unwrap_or(0) | 0x80);
        value >>= 7;
    }
    out.push(u8::try_from(value & 0x7f).unwrap_or(0));
}

/// Appends `bytes` to `out`, prefixed with their length.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_u64(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// A decoder that consumes values from the front of an owned or borrowed buffer. A failed call
/// consumes nothing.
#[derive(Clone, Debug)]
pub(crate) struct Cursor<B = Bytes> {
    bytes: B,
    at: usize,
    end: usize,
}

impl<B: Borrow<Bytes>> Cursor<B> {
    pub(crate) fn new(bytes: B) -> Self {
        Self::starting_at(bytes, 0)
    }

    /// Creates a cursor that starts at offset `at` of `bytes`.
    pub(crate) fn starting_at(bytes: B, at: usize) -> Self {
        let end = bytes.borrow().len();
        Self { bytes, at, end }
    }

    /// Restricts reading to the next `len` bytes. Returns the previous end offset, which the caller
    /// passes to [`Cursor::widen`] afterwards.
    pub(crate) const fn narrow(&mut self, len: usize) -> Result<usize, CursorError> {
        if len > self.left() {
            return Err(CursorError::Short);
        }

        let outer = self.end;
        self.end = self.at.saturating_add(len);
        Ok(outer)
    }

    /// Lifts the restriction set by [`Cursor::narrow`], skipping any unread bytes of the restricted
    /// range.
    pub(crate) const fn widen(&mut self, outer: usize) {
        self.at = self.end;
        self.end = outer;
    }

    /// Returns the current offset in the buffer.
    pub(crate) const fn at(&self) -> usize {
        self.at
    }

    /// Returns the total length of the buffer, including the bytes already consumed.
    pub(crate) fn whole(&self) -> usize {
        self.bytes.borrow().len()
    }

    /// Skips `len` bytes, or all remaining bytes if there are fewer.
    pub(crate) fn skip(&mut self, len: usize) {
        self.at = self.at.saturating_add(len).min(self.end);
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.at >= self.end
    }

    pub(crate) const fn left(&self) -> usize {
        self.end.saturating_sub(self.at)
    }

    /// Returns the unread bytes.
    #[inline]
    pub(crate) fn rest(&self) -> &[u8] {
        self.bytes.borrow().get(self.at..self.end).unwrap_or(&[])
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Result<u8, CursorError> {
        let first = self.rest().first().copied().ok_or(CursorError::Short)?;
        self.at = self.at.saturating_add(1);
        Ok(first)
    }

    pub(crate) fn flag(&mut self) -> Result<bool, CursorError> {
        match self.rest().first() {
            None => Err(CursorError::Short),
            Some(0 | 1) => self.u8().map(|byte| byte == 1),
            Some(other) => Err(CursorError::Tag(*other)),
        }
    }

    /// Reads a fixed-width little-endian `u32`. Encoders use this form for a length that they fill
    /// in after writing the content.
    pub(crate) fn u32_fixed(&mut self) -> Result<u32, CursorError> {
        let bytes = self.rest().first_chunk().copied().ok_or(CursorError::Short)?;
        self.at = self.at.saturating_add(4);
        Ok(u32::from_le_bytes(bytes))
    }

    #[inline]
    pub(crate) fn u64(&mut self) -> Result<u64, CursorError> {
        match self.rest().first().copied() {
            Some(byte) if byte < 0x80 => {
                self.at = self.at.saturating_add(1);
                Ok(u64::from(byte))
            }
            _ => self.long_u64(),
        }
    }

    fn long_u64(&mut self) -> Result<u64, CursorError> {
        let mut value = 0_u64;
        let mut shift = 0_u32;
        for (at, byte) in self.rest().iter().enumerate() {
            let low = u64::from(byte & 0x7f);
            if (shift == 63 && low > 1) || shift > 63 {
                return Err(CursorError::Number);
            }

            value |= low.checked_shl(shift).unwrap_or(0);
            if byte & 0x80 == 0 {
                if *byte == 0 && at > 0 {
                    return Err(CursorError::Number);
                }
                self.at = self.at.saturating_add(at).saturating_add(1);
                return Ok(value);
            }
            shift = shift.saturating_add(7);
        }
        Err(if shift > 63 { CursorError::Number } else { CursorError::Short })
    }

    /// Reads an item count. Fails if it exceeds `max`, or if the remaining input cannot hold that
    /// many items of `item_bytes` bytes each.
    pub(crate) fn count(&mut self, item_bytes: usize, max: usize) -> Result<usize, CursorError> {
        let start = self.at;
        let count = usize::try_from(self.u64()?).ok().filter(|count| *count <= max);
        let needed = count.and_then(|count| count.checked_mul(item_bytes));
        match (count, needed) {
            (Some(count), Some(needed)) if needed <= self.left() => Ok(count),
            _ => {
                self.at = start;
                Err(CursorError::Count)
            }
        }
    }

    /// Reads the next `N` bytes into an array.
    #[cfg(feature = "rsm")]
    #[inline]
    pub(crate) fn chunk<const N: usize>(&mut self) -> Result<[u8; N], CursorError> {
        let chunk = *self.rest().first_chunk().ok_or(CursorError::Short)?;
        self.at = self.at.saturating_add(N);
        Ok(chunk)
    }

    /// Reads the next `len` bytes without copying them.
    pub(crate) fn take(&mut self, len: usize) -> Result<Bytes, CursorError> {
        let end = self.at.saturating_add(len);
        if len > self.left() {
            return Err(CursorError::Short);
        }

        let taken = self.bytes.borrow().slice(self.at..end);
        self.at = end;
        Ok(taken)
    }

    /// Reads a length-prefixed byte string of at most `max` bytes.
    pub(crate) fn bytes(&mut self, max: usize) -> Result<Bytes, CursorError> {
        let len = self.count(1, max)?;
        self.take(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<u64, CursorError> {
        let mut cursor = Cursor::new(Bytes::copy_from_slice(bytes));
        let value = cursor.u64()?;
        assert!(cursor.is_empty());
        Ok(value)
    }

    #[test]
    fn only_the_shortest_varint_is_accepted() {
        for value in [0, 1, 127, 128, 300, u64::from(u32::MAX), u64::MAX - 1, u64::MAX] {
            let mut out = Vec::new();
            put_u64(&mut out, value);
            assert_eq!(read(&out), Ok(value));
        }

        assert_eq!(read(&[0x80, 0x00]), Err(CursorError::Number));
        assert_eq!(read(&[0x80]), Err(CursorError::Short));
        assert_eq!(read(&[]), Err(CursorError::Short));
        let too_big = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02];
        assert_eq!(read(&too_big), Err(CursorError::Number));
        assert_eq!(read(&[0x80; 11]), Err(CursorError::Number));
    }

    #[test]
    fn a_count_must_fit_the_remaining_input() {
        let mut cursor = Cursor::new(Bytes::from_static(&[3, 1, 2]));
        assert_eq!(cursor.clone().count(1, 9), Err(CursorError::Count));
        assert_eq!(cursor.clone().count(0, 2), Err(CursorError::Count));
        assert_eq!(cursor.count(0, 3), Ok(3));
        assert_eq!(cursor.left(), 2);
        assert_eq!(cursor.bytes(9), Ok(Bytes::from_static(&[2])));
    }

    #[test]
    fn a_flag_is_one_of_two_bytes() {
        let read = |byte| Cursor::new(Bytes::copy_from_slice(&[byte])).flag();
        assert_eq!((read(0), read(1)), (Ok(false), Ok(true)));
        for byte in 2..=u8::MAX {
            assert_eq!(read(byte), Err(CursorError::Tag(byte)));
        }
    }

    #[test]
    fn a_narrowed_range_stays_within_the_outer_range() {
        let mut cursor = Cursor::new(Bytes::from_static(&[1, 2, 3, 4]));
        assert_eq!(cursor.narrow(5), Err(CursorError::Short));

        let outer = cursor.narrow(3).unwrap();
        assert_eq!((cursor.narrow(4), cursor.left()), (Err(CursorError::Short), 3));
        cursor.skip(9);
        assert_eq!((cursor.at(), cursor.left()), (3, 0), "skipping ends with the part");

        cursor.widen(outer);
        assert_eq!((cursor.u8(), cursor.u8()), (Ok(4), Err(CursorError::Short)));
    }
}
