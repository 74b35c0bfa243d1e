//! The state of each directed network link: open, cut by a partition, or clogged (holding messages
//! back).
//!
//! The links are stored in a dense table with one record per ordered pair of nodes.

use crate::units::Ns;

#[derive(Clone, Copy, Debug, Default)]
struct Link {
    /// The number of active partitions that cut this link. Partitions can overlap.
    cut: u16,
    /// In-flight messages with a sequence number below this are dropped on arrival.
    drop_below: u64,
    clogged_until: Ns,
    /// The number of messages that the link can hold while it is clogged.
    capacity: u32,
    /// The number of messages that the link is holding.
    held: u32,
}

/// The result of a message reaching the end of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Passage {
    /// The message is delivered.
    Open,
    /// The link is clogged and holds the message until the given time.
    Held(Ns),
    /// The message is dropped.
    Dropped,
}

/// The state of all directed links between the nodes.
#[derive(Debug)]
pub(crate) struct Links {
    nodes: usize,
    table: Vec<Link>,
}

impl Links {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { nodes, table: vec![Link::default(); nodes * nodes] }
    }

    /// Ends the clog of every link.
    pub(crate) fn unclog(&mut self) {
        self.table.iter_mut().for_each(|link| link.clogged_until = 0);
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.table[from * self.nodes + to]
    }

    /// Returns whether a partition prevents `from` from sending to `to`.
    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.table[from * self.nodes + to].cut > 0
    }

    /// Returns whether the link from `from` to `to` is neither cut nor clogged at `now`.
    pub(crate) fn carries(&self, from: usize, to: usize, now: Ns) -> bool {
        let link = &self.table[from * self.nodes + to];
        link.cut == 0 && link.clogged_until <= now
    }

    /// Returns the time at which the latest clog of the link from `from` to `to` ends.
    pub(crate) fn clogged_until(&self, from: usize, to: usize) -> Ns {
        self.table[from * self.nodes + to].clogged_until
    }

    /// Cuts the link. In-flight messages with a sequence number below `drop_below` are dropped too.
    pub(crate) fn cut(&mut self, from: usize, to: usize, drop_below: u64) {
        let link = self.link(from, to);
        link.cut = link.cut.saturating_add(1);
        link.drop_below = link.drop_below.max(drop_below);
    }

    /// Removes one of the cuts on the link.
    pub(crate) fn join(&mut self, from: usize, to: usize) {
        let link = self.link(from, to);
        link.cut = link.cut.saturating_sub(1);
    }

    /// Clogs the link until time `until`. It holds up to `capacity` messages and drops the rest.
    pub(crate) fn clog(&mut self, from: usize, to: usize, until: Ns, capacity: u32) {
        let link = self.link(from, to);
        link.clogged_until = link.clogged_until.max(until);
        link.capacity = capacity;
    }

    /// Decides what happens to message `number`, which arrives at `now`. `held` is set if a clog
    /// has already held this message.
    pub(crate) fn pass(
        &mut self,
        from: usize,
        to: usize,
        number: u64,
        held: bool,
        now: Ns,
    ) -> Passage {
        let link = self.link(from, to);
        let is_dropped = number < link.drop_below;
        if is_dropped || link.clogged_until <= now {
            if held {
                link.held = link.held.saturating_sub(1);
            }
            return if is_dropped { Passage::Dropped } else { Passage::Open };
        }

        if !held {
            if link.held >= link.capacity {
                return Passage::Dropped;
            }
            link.held += 1;
        }
        Passage::Held(link.clogged_until)
    }

    /// Ends all partitions and clogs. In-flight messages that a partition has dropped stay dropped.
    pub(crate) fn clear(&mut self) {
        for link in &mut self.table {
            link.cut = 0;
            link.clogged_until = 0;
        }
    }

    /// Permanently cuts all links of `node`, and drops the messages in flight on them.
    pub(crate) fn isolate(&mut self, node: usize) {
        for other in 0..self.nodes {
            self.cut(node, other, u64::MAX);
            self.cut(other, node, u64::MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clog_holds_messages_up_to_its_capacity_until_it_ends() {
        let mut links = Links::new(2);
        links.clog(0, 1, 100, 2);
        assert_eq!(links.pass(0, 1, 0, false, 10), Passage::Held(100));
        assert_eq!(links.pass(0, 1, 1, false, 11), Passage::Held(100));
        assert_eq!(links.pass(0, 1, 2, false, 12), Passage::Dropped);
        assert_eq!(links.pass(1, 0, 3, false, 12), Passage::Open);

        assert_eq!(links.pass(0, 1, 0, true, 100), Passage::Open);
        assert_eq!(links.pass(0, 1, 1, true, 100), Passage::Open);

        links.clog(0, 1, 200, 1);
        assert_eq!(links.pass(0, 1, 4, false, 150), Passage::Held(200));
    }

    #[test]
    fn a_partition_drops_in_flight_messages_only_on_request() {
        let mut links = Links::new(2);
        links.cut(0, 1, 0);
        assert!(links.is_cut(0, 1) && !links.is_cut(1, 0));
        assert_eq!(links.pass(0, 1, 7, false, 1), Passage::Open);

        links.cut(0, 1, 8);
        assert_eq!(links.pass(0, 1, 7, false, 1), Passage::Dropped);
        assert_eq!(links.pass(0, 1, 8, false, 1), Passage::Open);

        links.join(0, 1);
        assert!(links.is_cut(0, 1), "two cuts overlap");
        links.join(0, 1);
        assert!(!links.is_cut(0, 1));
    }
}
