//! The snapshots that a peer needs and is given.

use crate::{
    base::{cached::Cached, lazy::Empty},
    snapshot::meta::SnapshotMeta,
    types::{Incarnation, Instant, LogIndex},
};

/// What a peer that needs a snapshot said and was given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct SnapshotSupply {
    /// One that is to help it must be above this; 0 for any.
    pub(crate) above: LogIndex,
    /// The newest that arrived there in this leadership and did not help; 0 for none.
    pub(crate) given: LogIndex,
    /// The newest that was sent: the log behind it is kept until the peer is level.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) from: LogIndex,
    /// The newest that was sent in this leadership, level or not.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) brought: LogIndex,
    /// The incarnation of its disk that acknowledged something before it left; 0 for none.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) held: Incarnation,
    /// The newest round it had answered then: what it says of an older one is no news of its disk.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) left_in: u64,
    /// It came back under that, and holds nothing.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) emptied: bool,
    /// How often it asked while a description was on its way.
    pub(crate) asked: u32,
    /// No other is sent before then.
    pub(crate) after: Instant,
    /// How many in a row did not help.
    pub(crate) failures: u32,
    /// Another disk that answered under its name since it was last heard; 0 for none.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) replaced_by: Incarnation,
    /// The highest applied index that the peer reported before a restart lowered it. It is not
    /// serialized, because the stored form of a node cannot gain a field.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) applied_earlier: Cached<LogIndex>,
}

impl SnapshotSupply {
    /// The peer was away and answers again at `now`. What failed meanwhile says nothing about the
    /// next try; a snapshot that did arrive is given the usual time to be of use.
    pub(crate) fn on_return(&mut self, now: Instant, retry_ns: u64) {
        let pause = if self.from == LogIndex::ZERO { 0 } else { retry_ns };
        self.after = self.after.min(now.plus(pause));
        self.failures = 0;
        self.replaced_by = Incarnation(0);
    }

    /// How often it asked, as far as that matters.
    pub(crate) fn times_asked(&self) -> u64 {
        self.asked.min(ASKED_MAX.saturating_add(1)).into()
    }
}

impl Empty for SnapshotSupply {
    const EMPTY: &'static Self = &Self {
        above: LogIndex::ZERO,
        given: LogIndex::ZERO,
        from: LogIndex::ZERO,
        brought: LogIndex::ZERO,
        held: Incarnation(0),
        left_in: 0,
        emptied: false,
        asked: 0,
        after: Instant(0),
        failures: 0,
        replaced_by: Incarnation(0),
        applied_earlier: Cached(LogIndex::ZERO),
    };
}

/// After so many questions a description counts as of no help.
pub(crate) const ASKED_MAX: u32 = 8;

/// The snapshot on its way to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct OutgoingSnapshot {
    pub(crate) number: u64,
    pub(crate) meta: SnapshotMeta,
    /// When the driver is asked once more, under the same number: outputs may be lost.
    pub(crate) again_at: Instant,
}

impl OutgoingSnapshot {
    pub(crate) const fn index(&self) -> LogIndex {
        self.meta.index()
    }
}

/// Most doublings of the pause between two tries.
const BACK_OFF_MAX: u32 = 5;

/// The pause after the `failures`-th try in a row that did not help.
pub(crate) fn pause_ns(retry_ns: u64, failures: u32) -> u64 {
    retry_ns.saturating_mul(1 << failures.min(BACK_OFF_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_doubles_the_pause_up_to_a_bound() {
        let pauses: [u64; 8] = core::array::from_fn(|n| pause_ns(3, n as u32));
        assert_eq!(pauses, [3, 6, 12, 24, 48, 96, 96, 96]);
        assert_eq!(pause_ns(u64::MAX, 4), u64::MAX);
    }
}
