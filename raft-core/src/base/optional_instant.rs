//! An `Option<Instant>` that takes 8 bytes instead of 16.

use crate::types::Instant;

/// An `Option<Instant>` packed into one word. It is serialized as an `Option<Instant>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OptionalInstant(Instant);

impl OptionalInstant {
    /// No instant, represented by a time that no clock reaches.
    pub(crate) const NONE: Self = Self(Instant(u64::MAX));

    pub(crate) const fn some(at: Instant) -> Self {
        Self(at)
    }

    pub(crate) fn get(self) -> Option<Instant> {
        (self != Self::NONE).then_some(self.0)
    }
}

impl Default for OptionalInstant {
    fn default() -> Self {
        Self::NONE
    }
}
