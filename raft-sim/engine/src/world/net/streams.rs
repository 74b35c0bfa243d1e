//! Links that behave like TCP connections, for a system that declares
//! [`ordered_links`](crate::process::Liberties::ordered_links).
//!
//! A message waits for the earlier messages of its link, and arrives at most once. A message can
//! still be lost, as it is when a connection breaks and the sender opens another one.

use crate::{units::Ns, world::event::Flight};

#[derive(Clone, Copy, Debug, Default)]
struct Stream {
    /// The time before which no further message arrives.
    busy_until: Ns,
    /// The lowest sequence number that can still arrive.
    next: u64,
}

/// The connection on each directed link.
#[derive(Debug)]
pub(crate) struct Streams {
    nodes: usize,
    /// The delay after which a sender gives up a connection, so that later messages need not wait.
    timeout: Ns,
    table: Vec<Stream>,
}

impl Streams {
    pub(crate) fn new(nodes: usize, timeout: Ns) -> Self {
        Self { nodes, timeout, table: vec![Stream::default(); nodes * nodes] }
    }

    fn of<M>(&mut self, flight: &Flight<M>) -> &mut Stream {
        &mut self.table[usize::from(flight.from) * self.nodes + usize::from(flight.to)]
    }

    /// Returns when `flight` arrives, if it is sent at `now` and would arrive at `alone` on an empty
    /// link.
    pub(crate) fn arrival<M>(&mut self, flight: &Flight<M>, now: Ns, alone: Ns) -> Ns {
        let is_given_up = alone - now > self.timeout;
        let stream = self.of(flight);

        let at = alone.max(stream.busy_until);
        if !is_given_up {
            stream.busy_until = at;
        }
        at
    }

    /// Records that `flight` arrives. Returns `false` if its connection cannot deliver it, because it
    /// is a duplicate, a later message has arrived, or a restart has ended the connection.
    pub(crate) fn deliver<M>(&mut self, flight: &Flight<M>) -> bool {
        let stream = self.of(flight);
        if flight.copy || flight.number < stream.next {
            return false;
        }

        stream.next = flight.number + 1;
        true
    }

    /// Ends all connections of `node`, which starts after `sent` messages of the run.
    pub(crate) fn restart(&mut self, node: usize, sent: u64) {
        for other in 0..self.nodes {
            for link in [node * self.nodes + other, other * self.nodes + node] {
                self.table[link] = Stream { busy_until: 0, next: sent };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::Term;

    use super::*;

    fn flight(from: u8, to: u8, number: u64) -> Flight<()> {
        Flight { from, to, copy: false, held: false, boot: 1, term: Term(1), number, message: () }
    }

    #[test]
    fn a_message_waits_for_earlier_ones_unless_their_connection_is_given_up() {
        let mut streams = Streams::new(2, 100);
        assert_eq!(streams.arrival(&flight(0, 1, 0), 0, 50), 50);
        assert_eq!(streams.arrival(&flight(0, 1, 1), 1, 10), 50);
        assert_eq!(streams.arrival(&flight(1, 0, 2), 1, 10), 10);

        assert_eq!(streams.arrival(&flight(0, 1, 3), 60, 900), 900);
        assert_eq!(streams.arrival(&flight(0, 1, 4), 61, 70), 70);
        assert!(streams.deliver(&flight(0, 1, 4)));
        assert!(!streams.deliver(&flight(0, 1, 3)));
    }

    #[test]
    fn a_restart_ends_the_connections_in_both_directions() {
        let mut streams = Streams::new(3, 100);
        streams.restart(1, 3);

        assert!(!streams.deliver(&flight(0, 1, 0)));
        assert!(!streams.deliver(&flight(1, 0, 1)));
        assert!(streams.deliver(&flight(0, 2, 2)));
        assert!(streams.deliver(&flight(0, 1, 3)));
    }
}
