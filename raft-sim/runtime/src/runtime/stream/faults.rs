//! The faults of hosts, links and connections.

use super::{ACCEPTOR, DIALER, HostId, Link, Net, Packet, Phase, Side, Transmission};

impl Net {
    /// Sets the quality of all links that have none of their own.
    pub(crate) const fn set_link(&mut self, link: Link) {
        self.link = link;
    }

    /// Sets or removes the quality of the link in one direction.
    pub(crate) fn set_link_between(&mut self, from: HostId, to: HostId, link: Option<Link>) {
        match link {
            Some(link) => self.links.insert((from, to), link),
            None => self.links.remove(&(from, to)),
        };
    }

    /// Holds back all packets in one direction.
    pub(crate) fn block(&mut self, from: HostId, to: HostId) {
        self.blocked.insert((from, to));
    }

    pub(crate) fn unblock(&mut self, now: u64, from: HostId, to: HostId) {
        self.now = now;
        if self.blocked.remove(&(from, to)) {
            self.release(|sender, receiver| sender == from && receiver == to);
        }
    }

    /// Unblocks all links.
    pub(crate) fn heal(&mut self, now: u64) {
        self.now = now;
        self.blocked.clear();
        self.release(|_, _| true);
    }

    /// Stops `host` from reading and writing, so that the buffers of its peers fill up.
    pub(crate) fn pause(&mut self, host: HostId) {
        self.host(host).is_paused = true;
    }

    pub(crate) fn resume(&mut self, now: u64, host: HostId) {
        self.now = now;
        self.host(host).is_paused = false;
        self.release(|from, to| from == host || to == host);
    }

    /// Ends the process of `host`. Its operating system closes or resets each connection.
    pub(crate) fn kill(&mut self, now: u64, host: HostId) {
        for side in self.end_process(now, host) {
            if self.random.one_in(1, 2) {
                self.close(side, Some(Packet::End));
            } else {
                self.lose_in_flight(side);
                self.close(side, Some(Packet::Reset));
            }
        }
        self.resume(now, host);
    }

    /// Cuts the power of `host`. Its peers notice nothing until it is back and resets their packets.
    pub(crate) fn unplug(&mut self, now: u64, host: HostId) {
        for side in self.end_process(now, host) {
            self.lose_in_flight(side);
            self.close(side, None);
        }
        self.host(host).is_unplugged = true;
    }

    /// Resets both ends of the connections between two hosts.
    pub(crate) fn reset(&mut self, now: u64, a: HostId, b: HostId) {
        self.now = now;
        for side in self.sides_where(|from, to| [(a, b), (b, a)].contains(&(from, to))) {
            self.lose_in_flight(side);
            self.send(side, Packet::Reset);
        }
    }

    /// Resets only `a`'s end of its connections with `b`, which notices when it next sends.
    pub(crate) fn half_open(&mut self, now: u64, a: HostId, b: HostId) {
        self.now = now;
        for side in self.sides_where(|from, to| from == b && to == a) {
            self.lose_in_flight(side);
            self.send(side, Packet::Reset);
        }
    }

    /// Loses all further packets of the existing connections between two hosts, as a firewall does
    /// that has forgotten them.
    pub(crate) fn silence(&mut self, a: HostId, b: HostId) {
        for side in self.sides_where(|from, to| from == a && to == b) {
            if let Some(connection) = self.connections.get_mut(side.connection) {
                connection.is_silent = true;
            }
        }
    }

    /// Returns the dialer and the acceptor of each [silenced](Self::silence) connection that the
    /// dialer keeps open, although it began to send in vain before `time`.
    pub(crate) fn kept_dead_connections(
        &self,
        time: u64,
    ) -> impl Iterator<Item = (HostId, HostId)> {
        self.connections.numbers().filter_map(move |number| {
            let connection = self.connections.get(number)?;
            let [dialer, acceptor] = &connection.ends;
            let is_kept = dialer.phase == Phase::Open && connection.unanswered_since? < time;
            is_kept.then_some((dialer.host, acceptor.host))
        })
    }

    pub(super) fn plug_in(&mut self, host: HostId) {
        if self.host(host).is_unplugged {
            self.host(host).is_unplugged = false;
            self.release(|_, to| to == host);
        }
    }

    /// Returns the ends that the process of `host` leaves behind.
    fn end_process(&mut self, now: u64, host: HostId) -> Vec<Side> {
        self.now = now;
        let state = self.host(host);
        state.is_listening = false;
        state.is_paused = false;
        self.events.retain(|(to, _)| *to != host);

        let own = self.sides.iter().filter(|((owner, _), _)| *owner == host);
        own.map(|(_, side)| *side).collect()
    }

    fn lose_in_flight(&mut self, side: Side) {
        if let Some(end) = self.end(side) {
            end.pipe.clear();
        }
    }

    /// Returns the sides whose sender and receiver match.
    fn sides_where(&self, matches: impl Fn(HostId, HostId) -> bool) -> Vec<Side> {
        self.connections
            .numbers()
            .flat_map(|connection| [DIALER, ACCEPTOR].map(|end| Side { connection, end }))
            .filter(|side| self.route(*side).is_some_and(|(from, to)| matches(from, to)))
            .collect()
    }

    /// Retransmits the packets that were held back on the matching routes.
    fn release(&mut self, matches: impl Fn(HostId, HostId) -> bool) {
        for side in self.sides_where(matches) {
            let (min, max) = self.link_of(side).latency_ns;
            let at = self.now + self.random.between(min, max.max(min));
            self.schedule(side, at);
            if self.end(side).is_some_and(|end| end.phase == Phase::Open) {
                self.transmit(side, Transmission::Normal);
            }
        }
    }
}
