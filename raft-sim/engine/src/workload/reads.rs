//! The options of a client read: consistency level, target node, minimum index and maximum
//! staleness (thesis §6.4).
//!
//! Read levels trade freshness for cost, so they are checked differently. A linearizable read is
//! checked together with all other operations. A local read is checked only against the staleness
//! that it reports and the bounds that the client requested. After a few rejections a client falls
//! back to an ordinary read, so that every operation finishes once the cluster is healthy.

use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use crate::units::Ns;

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Linearizable, with leadership confirmed by a round of heartbeats.
    #[default]
    Linearizable,
    /// Served under the leader's lease.
    Lease,
    /// Ordered by appending an entry for the read to the log.
    ThroughLog,
    /// Served from the node's local state, which may be stale.
    Local,
}

/// A read request as it is passed to a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The consistency level.
    pub level: Level,
    /// The minimum index that must be applied before the read is served.
    pub least: LogIndex,
    /// The local time at which the read fails if it has not been confirmed.
    pub deadline: Option<Ns>,
}

/// The options of one client read. The default is a linearizable read at the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReadHow {
    /// The consistency level.
    pub level: Level,
    /// Whether the read may go to any node rather than to the leader.
    pub anywhere: bool,
    /// The minimum applied index, as an offset from the newest index that the client has seen.
    /// `None` sets no minimum.
    pub ahead: Option<u32>,
    /// For a local read, the maximum staleness in nanoseconds of the node's clock, or 0 for no
    /// limit.
    pub age_max_ns: Ns,
}

/// The number of failed attempts after which a client falls back to an ordinary read.
const TRIES_MAX: u32 = 3;

impl ReadHow {
    /// Returns whether these are the default options: a linearizable read at the leader.
    #[must_use]
    pub fn is_ordinary(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the options to use after `tries` failed attempts. After three, these are the default
    /// options.
    #[must_use]
    pub fn after(self, tries: u32) -> Self {
        if tries >= TRIES_MAX {
            // Also go to the leader, because a follower accepts a read with a minimum index but
            // cannot forward it to a leader with an older protocol version.
            return Self::default();
        }
        // A future index may never be reached, so wait for it only on the first attempt.
        Self { ahead: self.ahead.map(|ahead| if tries == 0 { ahead } else { 0 }), ..self }
    }

    /// Builds the request for the node. `seen` is the newest index that the client has seen.
    #[must_use]
    pub fn wanted(self, seen: LogIndex) -> Wanted {
        let least = self.ahead.map_or(LogIndex::ZERO, |ahead| seen.plus(u64::from(ahead)));
        Wanted { level: self.level, least, deadline: None }
    }

    /// Returns whether a response with this staleness violates the read's limit. An unknown
    /// staleness violates any limit. Only local reads have one.
    #[must_use]
    pub fn is_too_old(&self, staleness: Option<Ns>) -> bool {
        self.level == Level::Local
            && self.age_max_ns > 0
            && staleness.is_none_or(|age| age > self.age_max_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_read_falls_back_to_the_default_options() {
        let how = ReadHow { level: Level::Local, anywhere: true, ahead: Some(4), age_max_ns: 7 };
        let seen = LogIndex(10);
        assert_eq!(
            how.after(0).wanted(seen),
            Wanted { level: Level::Local, least: LogIndex(14), deadline: None }
        );
        assert_eq!(
            how.after(1).wanted(seen),
            Wanted { level: Level::Local, least: seen, deadline: None }
        );
        assert!(how.after(3).is_ordinary());
    }

    #[test]
    fn a_local_read_is_too_old_unless_its_staleness_is_within_the_limit() {
        let how = ReadHow { level: Level::Local, age_max_ns: 7, ..ReadHow::default() };
        assert!(!how.is_too_old(Some(7)));
        assert!(how.is_too_old(Some(8)));
        assert!(how.is_too_old(None), "an unknown staleness violates any limit");
    }

    #[test]
    fn a_local_read_without_a_limit_is_never_too_old() {
        let how = ReadHow { level: Level::Local, ..ReadHow::default() };
        assert!(!how.is_too_old(None));
    }

    #[test]
    fn a_lease_read_ignores_the_limit() {
        let how = ReadHow { level: Level::Lease, age_max_ns: 7, ..ReadHow::default() };
        assert!(!how.is_too_old(None));
    }
}
