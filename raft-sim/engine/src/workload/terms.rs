//! The admission options of a client request: deadline, priority and label.
//!
//! A rejected request has no effect, so the client may retry it. After a few rejections the client
//! drops these options, so that every operation finishes once the cluster is healthy.

use serde::{Deserialize, Serialize};

use crate::units::Ns;

/// The admission options of a client request, unrelated to Raft terms. The default sets none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Terms {
    /// Whether a write has low priority.
    pub low: bool,
    /// The time within which a write must be appended or a read confirmed, in nanoseconds from its
    /// arrival by the node's clock. `Some(0)` means that the deadline has already passed.
    pub within_ns: Option<Ns>,
    /// Whether a write asks for a label on its log entry: a sequence number that is one higher than
    /// that of the previous entry.
    pub labelled: bool,
}

/// The admission options of a write as they are passed to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offered {
    /// Whether the write has low priority.
    pub low: bool,
    /// The local time at which the write is rejected if it has not been appended.
    pub deadline: Option<Ns>,
    /// Whether the write asks for a label on its log entry: a sequence number that is one higher than
    /// that of the last entry in the log.
    pub labelled: bool,
}

/// The number of failed attempts after which a client drops its admission options.
const TRIES_MAX: u32 = 3;

impl Terms {
    /// Returns whether no option is set.
    #[must_use]
    pub fn is_ordinary(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the options to use after `tries` failed attempts. After three, no option is set.
    #[must_use]
    pub fn after(self, tries: u32) -> Self {
        if tries >= TRIES_MAX { Self::default() } else { self }
    }

    /// Returns the absolute deadline for a request that arrives at local time `now`.
    #[must_use]
    pub fn deadline(self, now: Ns) -> Option<Ns> {
        self.within_ns.map(|within| now.saturating_add(within))
    }

    /// Returns the options to pass to a node for a write that arrives at local time `now`.
    #[must_use]
    pub fn offered(self, now: Ns) -> Offered {
        Offered { low: self.low, deadline: self.deadline(now), labelled: self.labelled }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_request_falls_back_to_the_default_options() {
        let terms = Terms { low: true, within_ns: Some(7), labelled: true };
        assert_eq!(terms.after(2), terms);
        assert!(terms.after(3).is_ordinary());
        assert_eq!(terms.offered(10).deadline, Some(17));
        assert_eq!(Terms::default().deadline(10), None);
    }
}
