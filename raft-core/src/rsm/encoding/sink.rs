//! The destinations of an encoder's bytes.

use alloc::vec::Vec;

use crate::base::rng::mix;

/// Receives encoded bytes in pieces.
pub(super) trait Sink {
    fn put(&mut self, bytes: &[u8]);

    #[inline]
    fn put_byte(&mut self, byte: u8) {
        self.put(&[byte]);
    }

    /// Returns whether `bytes` more are too many, so that the encoder may give up.
    #[inline]
    fn lacks_room_for(&self, _bytes: usize) -> bool {
        false
    }
}

/// Counts the bytes, and lets the encoder give up beyond `bytes_max`.
pub(super) struct Counter {
    pub(super) bytes: usize,
    pub(super) bytes_max: usize,
}

impl Sink for Counter {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.bytes = self.bytes.saturating_add(bytes.len());
    }

    #[inline]
    fn lacks_room_for(&self, bytes: usize) -> bool {
        self.bytes.saturating_add(bytes) > self.bytes_max
    }
}

impl Sink for Vec<u8> {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    #[inline]
    fn put_byte(&mut self, byte: u8) {
        self.push(byte);
    }
}

/// Compares the bytes with an earlier encoding, without storing them. Their order does not matter,
/// because a decoded hash table has another order.
pub(super) struct Matcher<'a> {
    /// The part of the earlier encoding that has not been matched in order.
    expected: &'a [u8],
    /// The checksum of the bytes from the first difference on, if there has been one.
    differing: Option<u64>,
}

impl<'a> Matcher<'a> {
    pub(super) const fn new(expected: &'a [u8]) -> Self {
        Self { expected, differing: None }
    }

    #[cold]
    fn put_differing(&mut self, bytes: &[u8]) {
        self.differing = Some(add_bytes(self.differing.unwrap_or_default(), bytes));
    }

    #[inline]
    pub(super) fn has_matched(&self) -> bool {
        self.differing.unwrap_or_default() == add_bytes(0, self.expected)
    }
}

impl Sink for Matcher<'_> {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        if self.differing.is_none()
            && let Some(rest) = self.expected.strip_prefix(bytes)
        {
            self.expected = rest;
        } else {
            self.put_differing(bytes);
        }
    }
}

fn add_bytes(sum: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(sum, |sum, byte| sum.wrapping_add(mix(0, (*byte).into())))
}
