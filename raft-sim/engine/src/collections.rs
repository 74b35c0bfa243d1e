//! Hash maps and sets with a fixed hasher, for lookups only.
//!
//! A per-process hash seed would make runs differ between processes. These aliases always hash the
//! same way, and the `iter_over_hash_type` lint prevents code from depending on their iteration
//! order.

use core::hash::{BuildHasherDefault, Hasher};

/// A deterministic multiply-and-rotate hasher. It does not resist hash flooding, because the
/// simulator's keys are trusted.
#[derive(Clone, Copy, Debug, Default)]
pub struct FixedHash(u64);

impl FixedHash {
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

    #[inline]
    fn mix(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(5) ^ word).wrapping_mul(Self::MULTIPLIER);
    }
}

impl Hasher for FixedHash {
    #[inline]
    fn finish(&self) -> u64 {
        // hashbrown uses both the top bits (control byte) and the low bits (bucket). Fold the
        // well-mixed high half into the low half.
        self.0 ^ (self.0 >> 32)
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        // Read whole words in place, because a variable-length copy would cost a function call per
        // word.
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.mix(u64::from_le_bytes(*word) ^ (8 << 56));
        }
        if !rest.is_empty() {
            let word = rest.iter().rev().fold(0, |word, byte| (word << 8) | u64::from(*byte));
            self.mix(word ^ ((rest.len() as u64) << 56));
        }
    }

    #[inline]
    fn write_u8(&mut self, n: u8) {
        self.mix(u64::from(n));
    }

    #[inline]
    fn write_u32(&mut self, n: u32) {
        self.mix(u64::from(n));
    }

    #[inline]
    fn write_u64(&mut self, n: u64) {
        self.mix(n);
    }

    #[inline]
    fn write_usize(&mut self, n: usize) {
        self.mix(n as u64);
    }
}

/// The `BuildHasher` for [`FixedHash`].
pub type FixedHasher = BuildHasherDefault<FixedHash>;
/// A hash map with a deterministic hasher. Use it for lookups only and do not iterate over it.
pub type FixedMap<K, V> = hashbrown::HashMap<K, V, FixedHasher>;
/// A hash set with a deterministic hasher. Use it for lookups only and do not iterate over it.
pub type FixedSet<K> = hashbrown::HashSet<K, FixedHasher>;
