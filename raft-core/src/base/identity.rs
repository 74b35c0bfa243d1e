//! Derivation of ids by hashing the data that they identify.

use crate::base::rng::mix;

/// Hashes `words` into an id. The result is never 0, because 0 means "unknown".
pub(crate) fn mint(salt: u64, words: impl IntoIterator<Item = u64>) -> u64 {
    words.into_iter().fold(salt, mix).max(1)
}

/// Converts `bytes` to hash input: the length in bytes, followed by the content as 64-bit words.
pub(crate) fn words_of(bytes: &[u8]) -> impl Iterator<Item = u64> + '_ {
    let words = bytes.chunks(8).map(|chunk| {
        chunk.iter().fold(0_u64, |word, byte| word.wrapping_shl(8) | u64::from(*byte))
    });
    core::iter::once(bytes.len() as u64).chain(words)
}
