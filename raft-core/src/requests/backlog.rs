//! Accounting of committed payload bytes that have not been emitted for applying.

use alloc::collections::VecDeque;

use crate::{base::lazy::Empty, types::LogIndex};

/// The payload bytes of cached entries that are committed but not yet emitted for applying.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Backlog {
    /// The counted ranges, each as its last index and its bytes. A range is released as a whole.
    counted: VecDeque<(LogIndex, u64)>,
    bytes: u64,
}

/// The maximum number of separate ranges. Further bytes are merged into the newest.
const RANGES_MAX: usize = 64;

impl Empty for Backlog {
    const EMPTY: &'static Self = &Self { counted: VecDeque::new(), bytes: 0 };
}

impl Backlog {
    /// Returns the payload bytes of all counted ranges.
    #[inline(always)]
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    #[inline(always)]
    pub(crate) fn is_empty(&self) -> bool {
        self.counted.is_empty()
    }

    /// Releases the ranges that end at or below `emitted`, the last index emitted for applying.
    pub(crate) fn release_upto(&mut self, emitted: LogIndex) {
        while let Some((upto, bytes)) = self.counted.front().copied() {
            if upto > emitted {
                break;
            }
            self.bytes = self.bytes.saturating_sub(bytes);
            self.counted.pop_front();
        }
    }

    /// Returns the last index counted so far, or `emitted` if nothing is counted.
    pub(crate) fn upto(&self, emitted: LogIndex) -> LogIndex {
        self.counted.back().map_or(emitted, |(upto, _)| *upto)
    }

    /// Counts `bytes` more, for the entries up to index `upto`.
    pub(crate) fn charge(&mut self, upto: LogIndex, bytes: u64) {
        self.bytes = self.bytes.saturating_add(bytes);

        if self.counted.len() >= RANGES_MAX
            && let Some((last, last_bytes)) = self.counted.back_mut()
        {
            *last = upto;
            *last_bytes = last_bytes.saturating_add(bytes);
        } else {
            self.counted.push_back((upto, bytes));
        }
    }
}
