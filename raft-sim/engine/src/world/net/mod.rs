//! The simulated network: link states and message counters.
//!
//! When a message is sent, its identity determines whether it is dropped, delayed or duplicated.
//! Each copy then waits in the event queue until it arrives. Partitions and clogs are states of
//! directed links, which are consulted when a message is sent and when it arrives.

pub(crate) mod link;
pub mod partition;
pub(crate) mod streams;
pub(crate) mod wide;

use link::{Links, Passage};
use partition::{Cuts, all_links_of};
use wide::{HEADER_BYTES, WideArea};

use crate::{random::nth::Nth, schedule::regions::Regions, units::Ns, world::event::Flight};

/// The simulated network between the nodes of a run.
#[derive(Debug)]
pub(crate) struct Net {
    /// The state of each directed link.
    links: Links,
    /// The active partitions.
    cuts: Cuts,
    /// Per sender, counts of similar messages since its last role change or restart. They distinguish
    /// the identities of those messages.
    nth: Vec<Nth>,
    /// The number of messages sent so far.
    sent: u64,
    /// The links between regions, if the schedule has regions.
    wide: Option<Box<WideArea>>,
}

impl Net {
    pub(crate) fn new(nodes: usize, regions: Regions) -> Self {
        Self {
            links: Links::new(nodes),
            cuts: Cuts::default(),
            nth: vec![Nth::default(); nodes],
            sent: 0,
            wide: WideArea::new(regions, nodes),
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

    /// Limits the delays between regions to what a healed cluster can work with.
    pub(crate) fn heal_regions(&mut self, election_ns: Ns) {
        if let Some(wide) = &mut self.wide {
            wide.heal(election_ns);
        }
    }

    /// Returns the state of each directed link.
    pub(crate) const fn links(&self) -> &Links {
        &self.links
    }

    /// Returns the number of messages sent so far, which is the sequence number of the next one.
    pub(crate) const fn sent(&self) -> u64 {
        self.sent
    }

    /// Counts a message as sent, and returns its sequence number.
    pub(crate) const fn next_number(&mut self) -> u64 {
        self.sent += 1;
        self.sent - 1
    }

    /// Counts a message of `sender`, and returns the number that distinguishes it from the earlier
    /// messages with the same `identity`.
    pub(crate) fn next_similar(&mut self, sender: usize, identity: [u64; 3]) -> u64 {
        self.nth[sender].next(identity)
    }

    /// Restarts the counts of [`Net::next_similar`], because `sender` has booted or changed its role.
    pub(crate) fn forget_similar(&mut self, sender: usize) {
        self.nth[sender].clear();
    }

    /// Cuts the directed links in `pairs`. Returns the number to pass to [`Net::end_partition`].
    pub(crate) fn partition(&mut self, pairs: Vec<(u8, u8)>, drops_in_flight: bool) -> u32 {
        let drop_below = if drops_in_flight { self.sent } else { 0 };
        self.cuts.begin(&mut self.links, pairs, drop_below)
    }

    /// Heals partition `number`. Does nothing if it has already been healed.
    pub(crate) fn end_partition(&mut self, number: u32) {
        self.cuts.end(&mut self.links, number);
    }

    /// Drops all in-flight messages that `sender` has sent.
    pub(crate) fn drop_sent_by(&mut self, sender: usize) {
        let mut pairs = all_links_of(sender, self.nth.len());
        pairs.retain(|(from, _)| usize::from(*from) == sender);
        let number = self.partition(pairs, true);
        self.end_partition(number);
    }

    /// Clogs a link until time `until`. The link holds up to `capacity` messages and drops the rest.
    pub(crate) fn clog(&mut self, from: usize, to: usize, until: Ns, capacity: u32) {
        self.links.clog(from, to, until, capacity);
    }

    /// Ends the clog of every link.
    pub(crate) fn unclog(&mut self) {
        self.links.unclog();
    }

    /// Decides what happens to `flight`, which reaches the end of its link at `now`.
    pub(crate) fn pass<M>(&mut self, flight: &mut Flight<M>, now: Ns) -> Passage {
        let passage =
            self.links.pass(flight.from.into(), flight.to.into(), flight.number, flight.held, now);
        flight.held = matches!(passage, Passage::Held(_));
        passage
    }

    pub(crate) const fn has_regions(&self) -> bool {
        self.wide.is_some()
    }

    /// Returns the delay that regions add to `bytes` of payload from node `from` to node `to`, or
    /// `None` if the link drops the message.
    pub(crate) fn wide_delay(&mut self, from: usize, to: u8, bytes: u64, now: Ns) -> Option<Ns> {
        let Some(wide) = &mut self.wide else { return Some(0) };
        wide.send(from, to.into(), bytes.saturating_add(HEADER_BYTES), now)
    }

    /// Returns the delay that regions add to a request with `bytes` of payload.
    pub(crate) fn request_delay(&self, client: usize, node: usize, bytes: u64) -> Ns {
        self.wide.as_ref().map_or(0, |wide| wide.request(client, node, HEADER_BYTES + bytes))
    }

    /// Returns the delay that regions add to a response.
    pub(crate) fn response_delay(&self, node: usize, client: usize) -> Ns {
        self.wide.as_ref().map_or(0, |wide| wide.response(node, client))
    }
}
