//! The wall clocks of this host and its peers, from which a leader takes the calendar time.
//!
//! A host asks for its peers' clocks only while it leads a group that uses the calendar.

use std::collections::BTreeMap;

use raft_core::{Instant, Node, NodeId};

use super::connections::peers::{Lane, Peers};
use crate::engine::network::{Network, frame::Control};

const MILLISECOND_NS: u64 = 1_000_000;
const ASK_INTERVAL_NS: u64 = 500_000_000;
/// The age up to which a reading counts. This host's monotonic clock extends it, and may be wrong too.
const READING_NS: u64 = 3_000_000_000;
/// The time for which a host keeps asking, so that an idle group finds recent readings when it wakes.
const WANTED_NS: u64 = 60_000_000_000;

/// Returns the milliseconds since 1970 at the given time of an engine.
pub type WallClock = Box<dyn Fn(Instant) -> u64 + Send>;

pub(super) struct Clocks {
    pub(super) own: WallClock,
    /// The latest time that each peer has stated, and when that has arrived.
    readings: BTreeMap<NodeId, (Instant, u64)>,
    wanted_until: Instant,
    /// `None` while no group needs the readings.
    ask_at: Option<Instant>,
}

impl Clocks {
    /// Creates the clocks of a host whose wall clock was at `unix_ms` when its engine started.
    pub(super) fn new(unix_ms: u64) -> Self {
        Self {
            own: Box::new(move |now| unix_ms + now.0 / MILLISECOND_NS),
            readings: BTreeMap::new(),
            wanted_until: Instant(0),
            ask_at: None,
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.ask_at
    }

    pub(super) fn on_reading(&mut self, now: Instant, from: NodeId, unix_ms: u64) {
        self.readings.retain(|_, (at, _)| now.since(*at) <= READING_NS);
        self.readings.insert(from, (now, unix_ms));
    }

    /// Asks the peers for their clocks if that is due.
    pub(super) fn ask(&mut self, now: Instant, network: &mut Network, peers: &Peers) {
        if self.ask_at.is_none_or(|at| now < at) {
            return;
        }

        self.ask_at = (now < self.wanted_until).then(|| now.plus(ASK_INTERVAL_NS));
        let connections =
            peers.connected().filter_map(|(node, _)| peers.connection(node, Lane::Urgent));
        for connection in connections {
            network.send(now, connection, &Control::AskClock.encode());
        }
    }

    /// Returns the latest time that the clocks of a majority of the voters of `leader` are known to have
    /// reached.
    pub(super) fn agree(&mut self, now: Instant, leader: &Node) -> Option<u64> {
        self.wanted_until = now.plus(WANTED_NS);
        self.ask_at.get_or_insert(now);

        let own = (self.own)(now);
        let clock_of = |voter: &NodeId| {
            if *voter == leader.id() {
                return Some(own);
            }
            let (at, unix_ms) = self.readings.get(voter)?;
            let age_ns = now.since(*at);
            (age_ns <= READING_NS).then(|| unix_ms.saturating_add(age_ns / MILLISECOND_NS))
        };

        let configuration = leader.configuration_in_force_ref();
        let sides = [configuration.voters(), configuration.outgoing()];
        let sides = sides.into_iter().filter(|voters| !voters.is_empty());
        sides.map(|voters| reached_by_majority(voters.iter().map(clock_of).collect())).min()?
    }
}

/// An unknown clock is `None`, which counts as earlier than any time.
fn reached_by_majority(mut clocks: Vec<Option<u64>>) -> Option<u64> {
    clocks.sort_unstable();
    clocks[(clocks.len() - 1) / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minority_of_clocks_cannot_advance_the_time() {
        for (clocks, expected) in [
            (vec![Some(5)], Some(5)),
            (vec![Some(99), Some(5)], Some(5)),
            (vec![Some(99), Some(5), Some(6)], Some(6)),
            (vec![Some(0), Some(5), Some(6)], Some(5)),
            (vec![Some(99), None, Some(6)], Some(6)),
            (vec![Some(99), None, None], None),
            (vec![Some(99), Some(98), Some(5), Some(6)], Some(6)),
        ] {
            assert_eq!(reached_by_majority(clocks.clone()), expected, "{clocks:?}");
        }
    }
}
