//! A small binary serialization format that does not need serde.
//!
//! Integers of up to 64 bits are canonical varints, and lists are prefixed with their length. The
//! records of `rsm` use this format, and so can state machines that want no further dependency.

use alloc::{collections::BTreeMap, string::String, vec::Vec};

use bytes::Bytes;

use super::machine::SessionId;
use crate::{
    base::cursor::{Cursor, CursorError, put_bytes, put_u64},
    types::{LogIndex, NodeId, Term},
};

/// A value with a deterministic binary encoding.
///
/// Decoding must return a value equal to the one encoded, and equal values must have equal
/// encodings.
///
/// # Examples
///
/// ```
/// use raft_core::{rsm::{Codec, Reader}, wire::CursorError};
///
/// #[derive(Debug, PartialEq)]
/// struct Transfer { from: String, to: String, amount: u64 }
///
/// impl Codec for Transfer {
///     fn write(&self, out: &mut Vec<u8>) {
///         self.from.write(out);
///         self.to.write(out);
///         self.amount.write(out);
///     }
///     fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
///         Ok(Self { from: from.read()?, to: from.read()?, amount: from.read()? })
///     }
/// }
///
/// let sent = Transfer { from: "Ann".into(), to: "Bob".into(), amount: 5 };
/// assert_eq!(Transfer::from_bytes(&sent.to_bytes().into()), Ok(sent));
/// ```
pub trait Codec: Sized {
    /// Appends the value's encoding to `out`. It must be at least one byte long.
    fn write(&self, out: &mut Vec<u8>);

    /// Decodes one value from the front of `from`.
    ///
    /// # Errors
    /// Returns a [`CursorError`] if the input is truncated or invalid.
    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError>;

    /// Encodes the value into a new vector.
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    /// Decodes a value written by [`Codec::to_bytes`].
    ///
    /// # Errors
    /// Returns a [`CursorError`] if the input is truncated or invalid, or has trailing bytes.
    fn from_bytes(bytes: &Bytes) -> Result<Self, CursorError> {
        Reader::new(bytes).last()
    }
}

/// A cursor for decoding [`Codec`] values from a buffer. Lengths are checked against the remaining
/// input before anything is allocated.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    cursor: Cursor<&'a Bytes>,
    copies: bool,
    /// The number of [`Reader::read`] calls that may still be nested.
    depth_left: u32,
}

/// The limit on nested [`Reader::read`] calls, which keeps a recursive type within the stack.
const DEPTH_MAX: u32 = 2_048;

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`. Decoded [`Bytes`] values share the buffer.
    #[must_use]
    pub fn new(bytes: &'a Bytes) -> Self {
        Self { cursor: Cursor::starting_at(bytes, 0), copies: false, depth_left: DEPTH_MAX }
    }

    /// Creates a reader that copies each [`Bytes`] that it returns.
    ///
    /// Use it for values that a state machine stores. A value that shared the buffer would keep a
    /// whole snapshot or network message in memory for as long as the value lives.
    ///
    /// This reader does not limit nesting, because every state that was written must be readable.
    #[must_use]
    pub fn copying(bytes: &'a Bytes) -> Self {
        Self { depth_left: u32::MAX, ..Self::copying_from(bytes, 0) }
    }

    /// Creates the reader of a command, which copies and also limits nesting.
    #[inline]
    pub(super) fn copying_from(bytes: &'a Bytes, at: usize) -> Self {
        Self { cursor: Cursor::starting_at(bytes, at), copies: true, depth_left: DEPTH_MAX }
    }

    /// Decodes the next value.
    ///
    /// # Errors
    /// Returns a [`CursorError`] if the bytes are not a valid value, or if calls of this method are
    /// nested more than 2,048 deep in a reader that was not created by [`Reader::copying`].
    #[inline]
    pub fn read<T: Codec>(&mut self) -> Result<T, CursorError> {
        let depth_left = self.depth_left;
        self.depth_left = depth_left.checked_sub(1).ok_or(CursorError::Count)?;
        let value = T::read(self);
        self.depth_left = depth_left;
        value
    }

    /// Reads one byte, such as the tag of an enum variant.
    ///
    /// # Errors
    /// Returns [`CursorError::Short`] at the end of the input.
    #[inline]
    pub fn tag(&mut self) -> Result<u8, CursorError> {
        self.cursor.u8()
    }

    /// Decodes the next value, which must end the input.
    ///
    /// # Errors
    /// Returns a [`CursorError`] if the input is truncated or invalid, or has trailing bytes.
    #[inline]
    pub fn last<T: Codec>(&mut self) -> Result<T, CursorError> {
        let value = self.read()?;
        if self.cursor.is_empty() { Ok(value) } else { Err(CursorError::Trailing) }
    }

    /// Returns the remaining input without consuming it.
    #[must_use]
    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        self.cursor.rest()
    }

    /// Takes the next `len` bytes, which share the buffer.
    pub(super) fn take(&mut self, len: usize) -> Result<Bytes, CursorError> {
        self.cursor.take(len)
    }

    /// Takes all remaining bytes. They share the buffer unless the reader is [`Reader::copying`].
    pub fn rest(&mut self) -> Bytes {
        let rest = self.cursor.take(self.cursor.left()).unwrap_or_default();
        if self.copies { Bytes::copy_from_slice(&rest) } else { rest }
    }
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Codec for $number {
            #[inline]
            fn write(&self, out: &mut Vec<u8>) {
                put_u64(out, u64::from(*self));
            }

            #[inline]
            fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
                Self::try_from(from.cursor.u64()?).map_err(|_| CursorError::Number)
            }
        }
    )*};
}

numbers!(u8, u16, u32, u64);

macro_rules! ids {
    ($($id:ident),*) => {$(
        impl Codec for $id {
            fn write(&self, out: &mut Vec<u8>) {
                put_u64(out, self.0);
            }

            fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
                from.cursor.u64().map(Self)
            }
        }
    )*};
}

ids!(SessionId, LogIndex, NodeId, Term);

impl Codec for u128 {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_le_bytes());
    }

    #[inline]
    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        from.cursor.chunk().map(Self::from_le_bytes)
    }
}

/// Uses zigzag encoding, so that small negative numbers stay short.
impl Codec for i64 {
    fn write(&self, out: &mut Vec<u8>) {
        put_u64(out, (self.cast_unsigned() << 1) ^ (self >> 63).cast_unsigned());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let word = from.cursor.u64()?;
        Ok((word >> 1).cast_signed() ^ (word & 1).cast_signed().wrapping_neg())
    }
}

impl Codec for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        from.cursor.flag()
    }
}

/// Encodes as one byte, so that the length of a list of units can be checked against the input.
impl Codec for () {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(0);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        match from.tag()? {
            0 => Ok(()),
            other => Err(CursorError::Tag(other)),
        }
    }
}

/// Shares the buffer that it is read from, unless the reader is [`Reader::copying`]. Commands and
/// snapshots are read with such a reader.
impl Codec for Bytes {
    fn write(&self, out: &mut Vec<u8>) {
        put_bytes(out, self);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let bytes = from.cursor.bytes(usize::MAX)?;
        Ok(if from.copies { Self::copy_from_slice(&bytes) } else { bytes })
    }
}

impl Codec for String {
    fn write(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.as_bytes());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let bytes = from.cursor.bytes(usize::MAX)?;
        core::str::from_utf8(&bytes).map(Self::from).map_err(|_| CursorError::Value)
    }
}

impl<T: Codec> Codec for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        if from.read()? { from.read().map(Some) } else { Ok(None) }
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        put_u64(out, self.len() as u64);
        self.iter().for_each(|item| item.write(out));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let count = from.cursor.count(1, usize::MAX)?;
        // Do not preallocate, because an item may need much more memory than its encoding.
        (0..count).map(|_| from.read()).collect()
    }
}

impl<K: Codec + Ord, V: Codec> Codec for BTreeMap<K, V> {
    fn write(&self, out: &mut Vec<u8>) {
        put_u64(out, self.len() as u64);
        for (key, value) in self {
            key.write(out);
            value.write(out);
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        let mut map = Self::new();
        for _ in 0..from.cursor.count(2, usize::MAX)? {
            let (key, value) = from.read()?;
            if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return Err(CursorError::Value);
            }
            map.insert(key, value);
        }
        Ok(map)
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        Ok((from.read()?, from.read()?))
    }
}

/// Implements `Codec` for a struct as its fields in order, or for an enum as a tag byte followed by
/// the variant's fields.
macro_rules! codec {
    (struct $name:ident { $($field:ident),* $(,)? }) => {
        impl $crate::rsm::Codec for $name {
            fn write(&self, out: &mut alloc::vec::Vec<u8>) {
                $($crate::rsm::Codec::write(&self.$field, out);)*
            }

            fn read(
                from: &mut $crate::rsm::Reader<'_>,
            ) -> Result<Self, $crate::wire::CursorError> {
                Ok(Self { $($field: from.read()?),* })
            }
        }
    };
    (enum $name:ident { $($tag:literal $variant:ident $fields:tt),* $(,)? }) => {
        impl $crate::rsm::Codec for $name {
            fn write(&self, out: &mut alloc::vec::Vec<u8>) {
                match self {
                    $(Self::$variant $fields => {
                        out.push($tag);
                        $crate::rsm::codec::codec!(@write out $fields);
                    })*
                }
            }

            fn read(
                from: &mut $crate::rsm::Reader<'_>,
            ) -> Result<Self, $crate::wire::CursorError> {
                match from.tag()? {
                    $($tag => $crate::rsm::codec::codec!(@read from $fields Self::$variant $fields),)*
                    other => Err($crate::wire::CursorError::Tag(other)),
                }
            }
        }
    };
    (@write $out:ident { $($field:ident),* }) => {
        $($crate::rsm::Codec::write($field, $out);)*
    };
    (@write $out:ident ($($field:ident),*)) => {
        $($crate::rsm::Codec::write($field, $out);)*
    };
    (@read $from:ident { $($field:ident),* } $($value:tt)*) => {{
        $(let $field = $from.read()?;)*
        Ok($($value)*)
    }};
    (@read $from:ident ($($field:ident),*) $($value:tt)*) => {{
        $(let $field = $from.read()?;)*
        Ok($($value)*)
    }};
}
pub(crate) use codec;

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    fn assert_round_trip<T: Codec + PartialEq + core::fmt::Debug>(value: T) {
        let bytes = value.to_bytes();
        assert!(!bytes.is_empty());

        for len in 0..bytes.len() {
            assert!(T::from_bytes(&Bytes::copy_from_slice(&bytes[..len])).is_err(), "{value:?}");
        }
        assert_eq!(T::from_bytes(&bytes.into()), Ok(value));
    }

    #[test]
    fn values_round_trip_and_truncated_encodings_are_rejected() {
        for number in [0, 1, -1, 63, -64, 64, i64::MIN, i64::MAX] {
            assert_round_trip(number);
        }
        assert_round_trip(u128::MAX - 5);
        assert_round_trip((SessionId(300), String::from("Grüße")));
        assert_round_trip(vec![Some(()), None, Some(())]);
        assert_round_trip(BTreeMap::from([(1_u8, Bytes::from_static(b"x")), (2, Bytes::new())]));
        assert_eq!((-1_i64).to_bytes(), [1], "small numbers are short");
    }

    #[test]
    fn non_canonical_encodings_are_rejected() {
        let read = |bytes: &'static [u8]| {
            BTreeMap::<u8, u8>::from_bytes(&Bytes::from_static(bytes)).unwrap_err()
        };

        assert_eq!(read(&[2, 2, 0, 1, 0]), CursorError::Value, "out of order");
        assert_eq!(read(&[2, 1, 0, 1, 0]), CursorError::Value, "twice");
        assert_eq!(read(&[1, 1, 0, 9]), CursorError::Trailing);
        assert_eq!(read(&[200, 1, 1, 0]), CursorError::Count, "more than there is");
        assert_eq!(u8::from_bytes(&Bytes::from_static(&[0x80, 2])), Err(CursorError::Number));
    }
}
