//! A streaming digest of snapshot data.
//!
//! Input is hashed eight bytes at a time, and a partial word is carried over to the next call, so
//! the result does not depend on how the data is split. The digest detects accidental corruption.
//! It is not cryptographic, because an attacker who can forge a snapshot can also forge its
//! metadata.

use crate::base::rng::mix;

/// An incremental, non-cryptographic 64-bit digest of snapshot data. The result does not depend on
/// how the data is split into pieces.
///
/// Chunked transfers verify snapshots with this digest, so a driver that uses them must compute
/// snapshot digests with this type.
///
/// # Examples
///
/// ```
/// use raft_core::chunk::SnapshotDigest;
///
/// let mut digest = SnapshotDigest::new();
/// digest.update(b"hello, ");
/// digest.update(b"world");
/// assert_eq!(digest.finish(), SnapshotDigest::of(b"hello, world"));
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotDigest {
    state: u64,
    /// The bytes of the incomplete word, in little-endian order.
    open: u64,
    len: u64,
}

impl SnapshotDigest {
    /// Creates a digest of no data.
    #[must_use]
    pub const fn new() -> Self {
        Self { state: 0, open: 0, len: 0 }
    }

    /// Returns the digest of `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> u64 {
        let mut digest = Self::new();
        digest.update(bytes);
        digest.finish()
    }

    /// Returns the checksum of one chunk, which covers both its `bytes` and its `offset` in the
    /// snapshot.
    #[must_use]
    pub fn of_chunk(offset: u64, bytes: &[u8]) -> u64 {
        mix(offset, Self::of(bytes))
    }

    /// Returns the number of bytes hashed so far.
    #[must_use]
    pub const fn len_bytes(&self) -> u64 {
        self.len
    }

    /// Adds `bytes` to the digest.
    pub fn update(&mut self, mut bytes: &[u8]) {
        // Complete the word that the previous call began.
        while self.len & 7 != 0 {
            let Some((first, rest)) = bytes.split_first() else { return };
            self.push(*first);
            bytes = rest;
        }

        while let Some((word, rest)) = bytes.split_first_chunk::<8>() {
            self.state = mix(self.state, u64::from_le_bytes(*word));
            self.len = self.len.saturating_add(8);
            bytes = rest;
        }
        for byte in bytes {
            self.push(*byte);
        }
    }

    fn push(&mut self, byte: u8) {
        let at = self.len & 7;
        self.open |= u64::from(byte) << (at << 3);
        self.len = self.len.saturating_add(1);
        if at == 7 {
            self.state = mix(self.state, core::mem::take(&mut self.open));
        }
    }

    /// Returns the digest of all bytes added so far. The result is never 0 or `u64::MAX`, which
    /// snapshot metadata reserves for snapshots without data.
    #[must_use]
    pub fn finish(&self) -> u64 {
        // 0 means an empty snapshot, and `u64::MAX` means that the data was omitted.
        mix(mix(self.state, self.open), self.len).clamp(1, u64::MAX - 1)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn golden_vectors() {
        assert_eq!(SnapshotDigest::of(b""), 0xa706_dd2f_4d19_7e6f);
        assert_eq!(SnapshotDigest::of(b"a"), 0xe771_7b60_f037_c42a);
        assert_eq!(SnapshotDigest::of(b"sixteen bytes!!!"), 0xc5cd_229b_7619_6a4c);
    }

    #[test]
    fn the_digest_does_not_depend_on_the_split() {
        let bytes: Vec<u8> = (0..41_u8).collect();
        let whole = SnapshotDigest::of(&bytes);
        for first in 0..=bytes.len() {
            for second in first..=bytes.len() {
                let mut digest = SnapshotDigest::new();
                digest.update(&bytes[..first]);
                digest.update(&bytes[first..second]);
                digest.update(&bytes[second..]);
                assert_eq!(digest.finish(), whole, "split at {first} and {second}");
                assert_eq!(digest.len_bytes(), 41, "split at {first} and {second}");
            }
        }
    }

    #[test]
    fn the_digest_depends_on_every_bit() {
        let bytes: Vec<u8> = (0..41_u8).collect();
        let whole = SnapshotDigest::of(&bytes);
        for at in 0..bytes.len() * 8 {
            let mut corrupt = bytes.clone();
            corrupt[at / 8] ^= 1 << (at % 8);
            assert_ne!(SnapshotDigest::of(&corrupt), whole, "bit {at}");
        }
    }

    #[test]
    fn the_digest_depends_on_the_length() {
        let bytes: Vec<u8> = (0..41_u8).collect();
        let whole = SnapshotDigest::of(&bytes);
        for len in 0..bytes.len() {
            assert_ne!(SnapshotDigest::of(&bytes[..len]), whole, "truncated to {len} bytes");
        }
        assert_ne!(SnapshotDigest::of(&[0]), SnapshotDigest::of(&[0, 0]));
    }

    #[test]
    fn the_checksum_of_a_chunk_depends_on_its_offset() {
        assert_ne!(SnapshotDigest::of_chunk(0, b"x"), SnapshotDigest::of_chunk(1, b"x"));
    }
}
