//! Turns a fuzzer's bytes into a sequence of decisions.
//!
//! Bytes are consumed from the front, and an exhausted source yields zeros. Generated numbers are
//! biased towards small values, values near a given base and the ends of the range, so that a
//! fuzzer reaches the interesting cases with one or two bytes. The same bytes always yield the same
//! decisions.

/// A byte slice that is consumed to make pseudorandom decisions.
#[derive(Clone, Debug)]
pub struct Source<'a> {
    rest: &'a [u8],
}

impl<'a> Source<'a> {
    /// Creates a source that reads from `bytes`.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns whether all bytes have been consumed. An empty source yields only zeros.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Consumes one byte, or returns 0 if the source is empty.
    pub fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.rest.split_first() else { return 0 };
        self.rest = rest;
        *first
    }

    /// Returns the next byte modulo `count`, or 0 if `count` is 0.
    pub fn below(&mut self, count: usize) -> usize {
        usize::from(self.byte()).checked_rem(count).unwrap_or(0)
    }

    /// Returns `true` for about one in `count` byte values. `count` must be at least 2 for the
    /// result ever to be `true`.
    pub fn rarely(&mut self, count: u8) -> bool {
        self.byte() % count.max(1) == 1
    }

    /// Returns `true` for half of all byte values.
    pub fn flag(&mut self) -> bool {
        self.byte() & 1 == 1
    }

    /// Picks one element of the slice `choices`, or returns `None` if the slice is empty.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> Option<T> {
        choices.get(self.below(choices.len())).copied()
    }

    /// Consumes eight bytes and returns them as a big-endian `u64`.
    pub fn word(&mut self) -> u64 {
        (0..8).fold(0, |word, _| (word << 8) | u64::from(self.byte()))
    }

    /// Generates a `u64`, biased towards small values, values near `u64::MAX` and powers of two.
    pub fn number(&mut self) -> u64 {
        match self.byte() {
            byte @ 0..=199 => u64::from(byte % 16),
            200..=219 => u64::from(self.byte()),
            220..=229 => u64::MAX - u64::from(self.byte() % 4),
            230..=239 => 1_u64.checked_shl(u32::from(self.byte() % 64)).unwrap_or(0),
            _ => self.word(),
        }
    }

    /// Generates a number that is usually equal or close to `base`, and occasionally arbitrary.
    pub fn near(&mut self, base: u64) -> u64 {
        match self.byte() {
            0..=159 => base,
            160..=189 => base.saturating_add(1),
            190..=209 => base.saturating_sub(1),
            210..=229 => base.saturating_sub(u64::from(self.byte() % 8)),
            230..=239 => base.saturating_add(u64::from(self.byte() % 8)),
            _ => self.number(),
        }
    }
}
