//! A simulated network of ordered byte streams, which behaves like TCP.
//!
//! [`Net::act`] takes the actions of an engine, and [`Net::poll`] returns the events that they
//! cause later. Times are nanoseconds of simulated time.

mod faults;
mod pipe;
#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque},
    io::ErrorKind,
};

use bytes::Bytes;
use raft_runtime::engine::{Access, Action, ConnectionId, Event, Identity};

use self::pipe::{Packet, Pipe};
use crate::{
    random::stream::{Purpose, Stream},
    schedule::regions::Route,
};

/// Identifies a server or a client.
pub(crate) type HostId = u64;

/// The quality of the path from one host to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    /// The minimum and the maximum delay in one direction.
    pub(crate) latency_ns: (u64, u64),
    /// The bandwidth of each connection, if it is limited.
    pub(crate) bytes_per_second: Option<u64>,
    /// The bytes that a connection takes from the sender before the receiver has read them.
    pub(crate) buffer_bytes: usize,
    /// One in this many writes is split at a random byte. Zero disables splitting.
    pub(crate) split_one_in: u64,
}

impl Default for Link {
    fn default() -> Self {
        Self {
            latency_ns: (100_000, 500_000),
            bytes_per_second: None,
            buffer_bytes: 256 << 10,
            split_one_in: 0,
        }
    }
}

#[derive(Debug, Default)]
struct Host {
    address: Option<String>,
    identity: Option<Identity>,
    is_listening: bool,
    is_unplugged: bool,
    is_paused: bool,
}

/// Identifies one end of a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Side {
    connection: u64,
    /// [`DIALER`] or [`ACCEPTOR`].
    end: usize,
}

impl Side {
    const fn peer(self) -> Self {
        Self { end: 1 - self.end, ..self }
    }
}

const DIALER: usize = 0;
const ACCEPTOR: usize = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Opening,
    Open,
    Closed,
}

#[derive(Debug)]
struct End {
    host: HostId,
    id: ConnectionId,
    phase: Phase,
    /// Whether the engine has stopped reading.
    is_paused: bool,
    /// The data that this end has sent.
    pipe: Pipe,
}

#[derive(Debug)]
struct Connection {
    ends: [End; 2],
    /// Whether all packets are lost from now on.
    is_silent: bool,
    /// When the dialer first sent something after the connection had become silent.
    unanswered_since: Option<u64>,
}

impl Connection {
    /// Accepts `bytes` that `end` sends at time `now`.
    fn queue(&mut self, now: u64, end: usize, bytes: Bytes) {
        if self.is_silent && end == DIALER {
            self.unanswered_since.get_or_insert(now);
        }
        self.ends[end].pipe.unsent.push_back(bytes);
    }
}

/// The connections by their numbers, which are never reused. A packet needs many lookups, and
/// this is much faster than a tree.
#[derive(Default)]
struct Connections(Vec<Option<Box<Connection>>>);

impl Connections {
    const fn next_number(&self) -> u64 {
        self.0.len() as u64
    }

    fn push(&mut self, connection: Connection) {
        self.0.push(Some(Box::new(connection)));
    }

    fn get(&self, number: u64) -> Option<&Connection> {
        self.0.get(number as usize)?.as_deref()
    }

    fn get_mut(&mut self, number: u64) -> Option<&mut Connection> {
        self.0.get_mut(number as usize)?.as_deref_mut()
    }

    fn remove(&mut self, number: u64) {
        self.0[number as usize] = None;
    }

    fn numbers(&self) -> impl Iterator<Item = u64> {
        (0..).zip(&self.0).filter(|(_, slot)| slot.is_some()).map(|(number, _)| number)
    }
}

/// The reason why unsent bytes move into a connection's buffer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transmission {
    /// The buffer takes as many bytes as it has room for, and the sender is notified.
    Normal,
    /// The sender is closing, so the buffer takes all bytes and the sender is not notified.
    Flush,
}

/// The hosts and their connections.
pub(crate) struct Net {
    random: Stream,
    link: Link,
    links: BTreeMap<(HostId, HostId), Link>,
    /// The latency and bandwidth that regions add to the links.
    pub(crate) regions: BTreeMap<(HostId, HostId), Route>,
    blocked: BTreeSet<(HostId, HostId)>,
    hosts: BTreeMap<HostId, Host>,
    connections: Connections,
    /// The ends that are not closed, by the ids that their engines use.
    sides: BTreeMap<(HostId, ConnectionId), Side>,
    /// When the first packet of a side's pipe arrives.
    arrivals: BinaryHeap<Reverse<(u64, Side)>>,
    events: VecDeque<(HostId, Event)>,
    /// The latest time that a caller has passed.
    now: u64,
    bytes_sent: u64,
}

impl Net {
    /// Creates a network without hosts, whose random choices derive from `word`.
    pub(crate) fn new(word: u64, link: Link) -> Self {
        Self {
            random: Stream::new(word, Purpose::STREAMS),
            link,
            links: BTreeMap::new(),
            regions: BTreeMap::new(),
            blocked: BTreeSet::new(),
            hosts: BTreeMap::new(),
            connections: Connections::default(),
            sides: BTreeMap::new(),
            arrivals: BinaryHeap::new(),
            events: VecDeque::new(),
            now: 0,
            bytes_sent: 0,
        }
    }

    fn host(&mut self, host: HostId) -> &mut Host {
        self.hosts.entry(host).or_default()
    }

    /// Lets `host` accept connections at `address`, which it takes from any other host. Dials to
    /// its previous address get no reply.
    pub(crate) fn listen(&mut self, host: HostId, address: &str) {
        for other in self.hosts.values_mut() {
            if other.address.as_deref() == Some(address) {
                other.address = None;
            }
        }

        let state = self.host(host);
        state.address = Some(address.into());
        state.is_listening = true;
        self.plug_in(host);
    }

    /// Sets the identity that the transport proves to the peers of `host`. A client may then not
    /// administer the cluster.
    pub(crate) fn authenticate(&mut self, host: HostId, identity: Identity) {
        self.host(host).identity = Some(identity);
    }

    /// Returns the number of bytes that all hosts have sent.
    pub(crate) const fn bytes_sent(&self) -> u64 {
        self.bytes_sent
    }

    /// Carries out a dial, a send, a pause or a close, and returns any other action.
    pub(crate) fn act(&mut self, now: u64, host: HostId, action: Action) -> Option<Action> {
        self.now = now;
        match action {
            Action::Dial { connection, address, .. } => self.dial(host, connection, address),
            Action::Send { connection, bytes } => {
                let side = *self.sides.get(&(host, connection))?;
                self.bytes_sent += bytes.len() as u64;
                self.connections.get_mut(side.connection)?.queue(now, side.end, bytes);
                self.transmit(side, Transmission::Normal);
            }
            Action::Pause { connection, is_paused } => {
                let side = *self.sides.get(&(host, connection))?;
                self.set_paused(side, is_paused);
            }
            Action::Close { connection, flush } => {
                let side = *self.sides.get(&(host, connection))?;
                if flush {
                    self.transmit(side, Transmission::Flush);
                }
                self.close(side, Some(Packet::End));
            }
            other => return Some(other),
        }
        None
    }

    /// Returns when to poll again. The time may have passed already.
    pub(crate) fn deadline(&self) -> Option<u64> {
        if !self.events.is_empty() {
            return Some(self.now);
        }
        self.arrivals.peek().map(|Reverse((at, _))| self.now.max(*at))
    }

    /// Returns the next event that is due, and the host whose engine must receive it.
    pub(crate) fn poll(&mut self, now: u64) -> Option<(HostId, Event)> {
        self.now = now;
        while self.events.is_empty() {
            let Reverse((at, side)) = *self.arrivals.peek()?;
            if at > now {
                return None;
            }
            self.arrivals.pop();
            self.arrive(side);
        }
        self.events.pop_front()
    }

    /// Returns the next event if it only reports that bytes have left their sender.
    pub(crate) fn poll_sent(&mut self) -> Option<(HostId, Event)> {
        match self.events.front() {
            Some((_, Event::Sent { .. })) => self.events.pop_front(),
            _ => None,
        }
    }

    /// Returns the host that has sent the bytes which `host` receives in `event`.
    pub(crate) fn sender(&self, host: HostId, event: &Event) -> Option<HostId> {
        let Event::Received { connection, .. } = event else { return None };
        Some(self.route(*self.sides.get(&(host, *connection))?)?.1)
    }

    fn end(&mut self, side: Side) -> Option<&mut End> {
        Some(&mut self.connections.get_mut(side.connection)?.ends[side.end])
    }

    /// Returns the host of `side` and the host at the other end.
    fn route(&self, side: Side) -> Option<(HostId, HostId)> {
        let ends = &self.connections.get(side.connection)?.ends;
        Some((ends[side.end].host, ends[side.peer().end].host))
    }

    fn link_of(&self, side: Side) -> Link {
        if self.links.is_empty() && self.regions.is_empty() {
            return self.link;
        }
        let Some(hosts) = self.route(side) else { return self.link };

        let link = *self.links.get(&hosts).unwrap_or(&self.link);
        let regional = self.regions.get(&hosts).copied().unwrap_or_default();
        let limit = Some(regional.bytes_per_second).filter(|limit| *limit > 0);
        let (min_ns, max_ns) = link.latency_ns;
        Link {
            latency_ns: (min_ns + regional.latency_ns, max_ns + regional.latency_ns),
            bytes_per_second: link.bytes_per_second.into_iter().chain(limit).min(),
            ..link
        }
    }

    fn dial(&mut self, from: HostId, id: ConnectionId, address: String) {
        self.plug_in(from);
        let owner = self.hosts.iter().find(|(_, host)| host.address.as_ref() == Some(&address));
        let Some((&to, _)) = owner else { return };

        let number = self.connections.next_number();
        let end = |host, id| End {
            host,
            id,
            phase: Phase::Opening,
            is_paused: false,
            pipe: Pipe::default(),
        };
        let ends = [end(from, id), end(to, ConnectionId::Accepted(number))];
        self.connections.push(Connection { ends, is_silent: false, unanswered_since: None });

        let side = Side { connection: number, end: DIALER };
        self.sides.insert((from, id), side);
        self.send(side, Packet::Open(address));
    }

    fn send(&mut self, side: Side, packet: Packet) {
        let link = self.link_of(side);
        if let Some(connection) = self.connections.get_mut(side.connection) {
            connection.ends[side.end].pipe.push(self.now, packet, &link, &mut self.random);
            self.schedule(side, self.now);
        }
    }

    /// Moves unsent bytes into the buffer.
    fn transmit(&mut self, side: Side, transmission: Transmission) {
        if self.end(side).is_none_or(|end| end.pipe.unsent.is_empty()) {
            return;
        }

        let mut link = self.link_of(side);
        if transmission == Transmission::Flush {
            link.buffer_bytes = usize::MAX;
        }
        let Some(connection) = self.connections.get_mut(side.connection) else { return };
        let end = &mut connection.ends[side.end];
        if self.hosts.get(&end.host).is_some_and(|host| host.is_paused) {
            return;
        }

        let bytes = end.pipe.fill(self.now, &link, &mut self.random);
        if bytes > 0 && transmission == Transmission::Normal {
            self.events.push_back((end.host, Event::Sent { connection: end.id, bytes }));
        }
        self.schedule(side, self.now);
    }

    fn schedule(&mut self, side: Side, earliest: u64) {
        if let Some(at) = self.end(side).and_then(|end| end.pipe.schedule()) {
            self.arrivals.push(Reverse((at.max(earliest), side)));
        }
    }

    /// Holds back the packets for `side`, or releases them.
    fn set_paused(&mut self, side: Side, is_paused: bool) {
        let Some(end) = self.end(side).filter(|end| end.is_paused != is_paused) else { return };
        end.is_paused = is_paused;
        if !is_paused {
            self.schedule(side.peer(), self.now);
        }
    }

    /// Closes one end, which sends `last` after the data that is in flight.
    fn close(&mut self, side: Side, last: Option<Packet>) {
        self.set_paused(side, false);
        let Some(connection) = self.connections.get_mut(side.connection) else { return };
        let end = &mut connection.ends[side.end];
        if end.phase != Phase::Closed {
            end.phase = Phase::Closed;
            self.sides.remove(&(end.host, end.id));
        }
        end.pipe.unsent.clear();

        let other = connection.ends[side.peer().end].phase;
        if other == Phase::Closed || (side.end == DIALER && other == Phase::Opening) {
            self.connections.remove(side.connection);
        } else if let Some(packet) = last {
            self.send(side, packet);
        }
    }

    /// Delivers the first packet that `side` has sent, unless a fault holds it back or the receiver
    /// has stopped reading.
    fn arrive(&mut self, side: Side) -> Option<()> {
        let (from, to) = self.route(side)?;
        let is_held = self.blocked.contains(&(from, to))
            || self.hosts.get(&to).is_some_and(|host| host.is_paused || host.is_unplugged);

        let connection = self.connections.get_mut(side.connection)?;
        let is_unread = connection.ends[side.peer().end].is_paused;
        let pipe = &mut connection.ends[side.end].pipe;
        pipe.is_scheduled = false;
        if is_held || is_unread || connection.is_silent {
            return None;
        }

        if let Some(packet) = pipe.pop(self.now) {
            self.receive(side.peer(), from, packet);
        }
        self.transmit(side, Transmission::Normal);
        self.schedule(side, self.now);
        Some(())
    }

    fn receive(&mut self, side: Side, from: HostId, packet: Packet) -> Option<()> {
        let identity = self.host(from).identity.unwrap_or(Identity::Unverified);
        let &mut End { host, id: connection, phase, .. } = self.end(side)?;

        let event = match packet {
            Packet::Open(address) => {
                let listener = self.host(host);
                if listener.address != Some(address) {
                    return None;
                }
                if !listener.is_listening || phase == Phase::Closed {
                    self.close(side, Some(Packet::Reset));
                    return None;
                }

                self.end(side)?.phase = Phase::Open;
                self.sides.insert((host, connection), side);
                self.send(side, Packet::Accept);

                let from = self.host(from).address.clone().unwrap_or(format!("host-{from}"));
                let accepted = Event::Accepted { connection, identity, from };
                if identity == Identity::Client {
                    self.events.push_back((host, accepted));
                    Event::Restricted { connection, access: Access::Client }
                } else {
                    accepted
                }
            }
            _ if phase == Phase::Closed => {
                self.send(side, Packet::Reset);
                return None;
            }
            _ if phase == Phase::Opening && side.end == ACCEPTOR => return None,
            Packet::Accept => {
                self.end(side)?.phase = Phase::Open;
                Event::Connected { connection, identity }
            }
            Packet::Data(bytes) => Event::Received { connection, bytes },
            Packet::End | Packet::Reset => {
                self.close(side, None);
                let error = match (packet, phase) {
                    (_, Phase::Opening) => Some(ErrorKind::ConnectionRefused.into()),
                    (Packet::Reset, _) => Some(ErrorKind::ConnectionReset.into()),
                    _ => None,
                };
                Event::Closed { connection, error }
            }
        };

        self.events.push_back((host, event));
        Some(())
    }
}
