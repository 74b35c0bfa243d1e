//! Carries the frames of the drivers over the simulated network.

use bytes::Bytes;
use raft_core::{NodeId, Term};

use super::{Event, World, server_of};
use crate::{
    process::MessageKind,
    schedule::MessageId,
    world::{event::Flight, net::link::Passage, queue::Class},
};

impl World<'_> {
    pub(super) fn send(&mut self, from: usize, to: NodeId, frame: Bytes) {
        let target = server_of(to.0);
        if target >= self.servers.len() {
            return;
        }

        // The contents are opaque, so the sender's state identifies a frame.
        let server = &self.servers[from];
        let (term, last) = server.node().map_or((Term::ZERO, 0), |it| (it.term, it.last.index.0));
        let (kind, boot) = (MessageKind::FRAME.0, server.starts);
        let nth = self.net.next_similar(from, [to.0, term.0, last]);
        let id =
            MessageId { from: server.id.0, to: to.0, kind, term: term.0, first: boot, last, nth };

        self.watch.digest.word(frame.len() as u64);
        let number = self.net.next_number();
        if self.net.links().is_cut(from, target) {
            return;
        }
        let fate = self.fates.message(&id, self.now());
        self.faults.count_each(fate.axes);

        let (from, to) = (from as u8, target as u8);
        let distance_ns = self.net.wide_delay(from.into(), to, frame.len() as u64, self.now());
        let Some(distance_ns) = distance_ns.filter(|_| !fate.lost) else { return };
        for delay_ns in fate.copies_ns.into_iter().take(fate.copies.into()).chain([fate.delay_ns]) {
            let message = frame.clone();
            let flight = Flight { from, to, copy: false, held: false, boot, term, number, message };
            let at = self.now().saturating_add(distance_ns).saturating_add(delay_ns);
            self.queue.push(at, Class::Network, 0, Event::Frame(flight));
        }
    }

    pub(super) fn deliver(&mut self, mut flight: Flight<Bytes>) {
        match self.net.pass(&mut flight, self.watch.now) {
            Passage::Dropped => {}
            Passage::Held(until) => self.queue.push(until, Class::Network, 0, Event::Frame(flight)),
            Passage::Open => {
                let (from, to) =
                    (self.servers[usize::from(flight.from)].id, usize::from(flight.to));
                let Some(running) = &self.servers[to].running else { return };
                running.process.host.state().frames.push((from, flight.message));
                self.run_process(to);
            }
        }
    }
}
