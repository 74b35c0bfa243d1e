//! The simulated network: link states and message counters.
//!
//! When a message is sent, its identity determines whether it is dropped, delayed or duplicated.
//! Each copy then waits in the event queue until it arrives. Partitions and clogs are states of
//! directed links, which are consulted when a message is sent and when it arrives.

pub(crate) mod link;
pub mod partition;
pub(crate) mod wide;

use link::Links;
use partition::Cuts;

use crate::random::nth::Nth;

/// The simulated network between the nodes of a run.
#[derive(Debug)]
pub(crate) struct Net {
    /// The state of each directed link.
    pub(crate) links: Links,
    /// The active partitions.
    pub(crate) cuts: Cuts,
    /// Per sender, counts of similar messages since its last role change or restart. They distinguish
    /// the identities of those messages.
    pub(crate) nth: Vec<Nth>,
    /// The number of messages sent so far.
    pub(crate) sent: u64,
}

impl Net {
    pub(crate) fn new(nodes: usize) -> Self {
        Self {
            links: Links::new(nodes),
            cuts: Cuts::default(),
            nth: vec![Nth::default(); nodes],
            sent: 0,
        }
    }

    /// Heals every link, and then permanently isolates the nodes in `cut_off`.
    pub(crate) fn heal(&mut self, cut_off: &[usize]) {
        self.cuts = Cuts::default();
        self.links.clear();
        for &node in cut_off {
            self.links.isolate(node);
        }
    }
}
