//! The 64-bit checksum of frames and records.
//!
//! The input is mixed eight bytes at a time into four independent lanes. Each step is invertible,
//! so corruption within one aligned eight-byte word always changes the checksum. Other corruption
//! goes undetected with a probability of about 2^-64.

const MULTIPLIER_1: u64 = 0x9e37_79b9_7f4a_7c15;
const MULTIPLIER_2: u64 = 0xd1b5_4a32_d192_ed03;
/// The input that one round consumes: one word for each of the four lanes.
const BLOCK_BYTES: usize = 32;

/// Mixes `word` into `state`. The function is a bijection in each argument when the other is fixed.
#[inline]
const fn step(state: u64, word: u64) -> u64 {
    let mixed = (state ^ word).wrapping_mul(MULTIPLIER_1);
    (mixed ^ (mixed >> 32)).wrapping_mul(MULTIPLIER_2)
}

/// Returns the checksum of two header words and of `bytes`, including their length.
pub(crate) fn checksum(head: [u64; 2], bytes: &[u8]) -> u64 {
    let [first, second] = head;
    let seed = step(step(step(0, first), second), bytes.len() as u64);
    let mut lanes = [seed, step(seed, 1), step(seed, 2), step(seed, 3)];

    let (blocks, rest) = bytes.as_chunks::<BLOCK_BYTES>();
    for block in blocks {
        absorb_block(&mut lanes, block);
    }
    if !rest.is_empty() {
        let mut last = [0_u8; BLOCK_BYTES];
        for (to, from) in last.iter_mut().zip(rest) {
            *to = *from;
        }
        absorb_block(&mut lanes, &last);
    }

    let [a, b, c, d] = lanes;
    let sum = step(step(step(a, b), c), d);
    sum ^ (sum >> 32)
}

#[inline]
fn absorb_block(lanes: &mut [u64; 4], block: &[u8; BLOCK_BYTES]) {
    let (words, _) = block.as_chunks::<8>();
    for (lane, word) in lanes.iter_mut().zip(words) {
        *lane = step(*lane, u64::from_le_bytes(*word));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn checksums_match_the_test_vectors() {
        let bytes: Vec<u8> = (0..70).collect();
        let sums = [
            checksum([0, 0], &[]),
            checksum([1, 2], &[]),
            checksum([1, 2], &[3]),
            checksum([1, 2], &bytes),
        ];
        assert_eq!(sums, VECTORS, "{sums:016x?}");
    }

    /// Test vectors computed by an independent implementation of `docs/reference/wire.md`.
    const VECTORS: [u64; 4] = [
        0x723a_0e39_8df7_9d0e,
        0xe61f_f060_0623_1760,
        0xca1a_57b0_0f74_ab4e,
        0xa903_6487_1ba4_bdbe,
    ];

    const HEAD: [u64; 2] = [5, 6];

    fn sample() -> Vec<u8> {
        (0..100_u8).map(|n| n.wrapping_mul(37)).collect()
    }

    #[test]
    fn any_corrupt_byte_is_detected() {
        let mut bytes = sample();
        let intact = checksum(HEAD, &bytes);

        for at in 0..bytes.len() {
            for xor in 1..=255 {
                bytes[at] ^= xor;
                assert_ne!(checksum(HEAD, &bytes), intact, "byte {at} xor {xor}");
                bytes[at] ^= xor;
            }
        }
    }

    #[test]
    fn any_two_flipped_bits_are_detected() {
        let bytes = sample();
        let intact = checksum(HEAD, &bytes);

        for first in 0..bytes.len() * 8 {
            for second in 0..first {
                let mut corrupt = bytes.clone();
                corrupt[first / 8] ^= 1 << (first % 8);
                corrupt[second / 8] ^= 1 << (second % 8);
                assert_ne!(checksum(HEAD, &corrupt), intact, "bits {first} and {second}");
            }
        }
    }

    #[test]
    fn swapped_words_are_detected() {
        let bytes = sample();
        let intact = checksum(HEAD, &bytes);

        for first in 0..bytes.len() / 8 {
            for second in 0..first {
                let mut corrupt = bytes.clone();
                for at in 0..8 {
                    corrupt.swap(first * 8 + at, second * 8 + at);
                }
                assert_ne!(checksum(HEAD, &corrupt), intact, "words {first} and {second}");
            }
        }
        assert_ne!(checksum([6, 5], &bytes), intact, "the words of the header");
    }

    #[test]
    fn a_different_length_is_detected() {
        let mut bytes = sample();
        let intact = checksum(HEAD, &bytes);

        for len in 0..bytes.len() {
            assert_ne!(checksum(HEAD, &bytes[..len]), intact, "truncated to {len} bytes");
        }

        bytes.push(0);
        assert_ne!(checksum(HEAD, &bytes), intact, "an appended zero differs from padding");
    }
}
