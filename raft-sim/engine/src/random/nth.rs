//! Occurrence counters that give similar messages or disk operations distinct identities.
//!
//! Injected outcomes depend on what a message or operation contains, not on its position in the
//! run. Two with the same contents are distinguished by a counter that resets when the node
//! restarts. The counter for messages also resets when the node changes role.

use crate::collections::FixedMap;

/// A counter of how often each identity has occurred.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nth {
    /// The key is a tuple because a tuple is hashed word by word, whereas an array is hashed as
    /// bytes.
    seen: FixedMap<(u64, u64, u64), u64>,
}

impl Nth {
    /// Returns how often `identity` has occurred before, and counts this occurrence.
    pub(crate) fn next(&mut self, [a, b, c]: [u64; 3]) -> u64 {
        let count = self.seen.entry((a, b, c)).or_insert(0);
        let nth = *count;
        *count += 1;
        nth
    }

    /// Resets all counts.
    pub(crate) fn clear(&mut self) {
        self.seen.clear();
    }
}
