//! Carries the frames of the drivers over the simulated network.

use bytes::Bytes;
use raft_core::{NodeId, Term};

use super::{Event, Phase, World, choose, server_of};
use crate::{
    embed::Activity,
    fs::choices,
    process::MessageKind,
    schedule::MessageId,
    world::{event::Flight, net::link::Passage, queue::Class},
};

/// One in this many runs damages frames.
const RUNS_PER_DAMAGE: u64 = 4;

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
                let host = running.process.host.clone();
                if let Some(copy) = self.damaged_copy(&flight) {
                    host.state().frames.push((from, copy));
                }
                host.state().frames.push((from, flight.message));
                self.run_process(to);
            }
        }
    }

    /// Returns a damaged copy that arrives just before `flight`, if there is one. Because the frame
    /// itself follows, the damage does not change the run of a driver that drops the copy.
    fn damaged_copy(&mut self, flight: &Flight<Bytes>) -> Option<Bytes> {
        let len = flight.message.len() as u64;
        if len == 0
            || self.phase != Phase::Faults
            || !self.has(Activity::DamagedFrames)
            || self.fates.choose(choose::DAMAGE, 0, RUNS_PER_DAMAGE) != 0
        {
            return None;
        }

        // The key has no serial number, so that the damage stays when shrinking removes other frames.
        let key = (len << 32) ^ (flight.term.0 << 8) ^ u64::from(flight.to);
        let mut random = choices(self.fates.choose(choose::DAMAGE, key, u64::MAX));
        if random.one_in(1, 2) {
            return None;
        }

        let mut copy = flight.message.to_vec();
        let at = random.below(len) as usize;
        if random.one_in(1, 3) {
            copy.truncate(at);
        } else {
            copy[at] ^= 1_u8 << random.below(8);
        }

        self.stats.driver.damaged_frames += 1;
        if self.stats.driver.damaged_frames == 1 {
            self.begin_event("driver", self.servers[usize::from(flight.to)].id);
            self.note(self.servers[usize::from(flight.to)].id, || {
                "from now on, some frames arrive truncated or with a flipped bit".to_owned()
            });
        }
        Some(copy.into())
    }
}
