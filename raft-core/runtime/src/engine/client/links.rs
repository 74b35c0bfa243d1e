//! A client's connections to the servers, and its knowledge of their addresses.
//!
//! A client starts with seed addresses, and learns the others from the servers' greetings. Whenever
//! a server cannot be reached or a request finds no leader, the client also dials some other address,
//! in case its knowledge is outdated.

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
};

use raft_core::{
    ClusterId, Instant, LogIndex, NodeId, Term,
    client::{
        Peers, Tag,
        protocol::{Book, Hello, Stranger},
    },
};

use crate::{
    Error,
    engine::{
        ConnectionId, Identity, Settings,
        network::{
            Closed, Failure, FailureKind, Network, Owner, Watchdog,
            frame::{Control, Extension, Greeting, HEADER_BYTES, LinkLimits},
            routed::Route,
        },
    },
    util::nanos,
};

/// The maximum number of frames that wait for one dial.
const WAITING_MAX: usize = 4_096;
/// The maximum number of servers that a client remembers.
const SERVERS_MAX: usize = 256;
const SPARE_ADDRESSES_MAX: usize = 16;
/// The attempts that a request needs if it is redirected to the leader once.
const USUAL_ATTEMPTS: u32 = 2;
/// How often a failed server may be tried within one link timeout.
const RETRIES_PER_TIMEOUT: u64 = 30;
/// The rate of searches while a server is connected and each seed has been tried.
const SEARCHES_PER_TIMEOUT: u64 = 3;
/// The rate of searches at other times.
const URGENT_SEARCHES_PER_TIMEOUT: u64 = 12;
/// An id that no server has. It stands in for the servers until one has been reached.
const NO_SERVER: NodeId = NodeId(0);

/// Identifies the request in a frame, so that its sender can be told if the frame was not sent.
#[derive(Clone, Copy)]
pub(super) enum Sender {
    Call(Tag),
    Operation(u64),
    /// An operation that a server which predates the runtime would not understand.
    Command(u64),
}

/// The source of a request.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    /// The address of the request's group, if that is a named one.
    pub(super) route: Option<Route>,
    pub(super) sender: Sender,
}

pub(super) enum LinkEvent {
    /// The request was not sent, for example because the server is unreachable or a queue is full.
    NotSent(Origin),
    /// The command with this number was not sent, because the server is too old.
    Unsupported(u64),
    /// The connection to this server has broken, and the requests on it may be lost.
    HungUp(NodeId),
    /// The set of known servers has changed.
    ServersChanged,
    /// This server is the only one that is connected, so requests should go there first.
    FirstConnected(NodeId),
}

/// The other end of a connection.
enum Target {
    Server(NodeId),
    /// The address that a search has dialed. Only the handshake reveals its server.
    Search(String),
}

struct Seed {
    address: String,
    /// The reason why the latest search at this address has failed.
    failure: Option<Failure>,
}

#[derive(Default)]
enum State {
    #[default]
    Closed,
    Dialing(ConnectionId, Vec<(Origin, Vec<u8>)>),
    Open {
        connection: ConnectionId,
        is_extended: bool,
    },
}

#[derive(Default)]
struct Link {
    advertised: String,
    /// The seed address at which the server was found, which may be a route through a proxy.
    route: Option<String>,
    state: State,
    /// The number of failed dials since `route` was last set, which selects between the two addresses.
    attempt: usize,
    dial_not_before: Instant,
    failure: Option<String>,
    /// The size limit of the server's requests at its latest handshake.
    frame_bytes_max: Option<usize>,
    states_limits: bool,
    /// The latest other server whose address book had this one.
    listed_by: Option<NodeId>,
    /// Whether the server has left the address book. It is forgotten once its connection has ended.
    is_unlisted: bool,
}

impl Link {
    const fn connection(&self) -> Option<ConnectionId> {
        match self.state {
            State::Open { connection, .. } => Some(connection),
            State::Closed | State::Dialing(..) => None,
        }
    }

    const fn is_obsolete(&self) -> bool {
        self.is_unlisted && matches!(self.state, State::Closed)
    }
}

/// Further addresses that only searches use, with the most recently inserted one first.
///
/// A server can have several, because an address book does not show which one is newer.
#[derive(Default)]
struct SpareAddresses(VecDeque<String>);

impl SpareAddresses {
    fn insert(&mut self, address: String) {
        self.0.retain(|other| *other != address);
        self.0.push_front(address);
        self.0.truncate(SPARE_ADDRESSES_MAX);
    }

    fn iter(&self) -> impl Iterator<Item = &String> {
        self.0.iter()
    }
}

pub(super) struct Links {
    greeting: Greeting,
    /// The server in this process, which needs no connection.
    local: Option<NodeId>,
    pub(super) local_requests: Vec<Vec<u8>>,
    links: BTreeMap<NodeId, Link>,
    /// The addresses that a book has replaced or omitted. They may still be right, because books are not
    /// ordered by moves, and a repair removes a member for a moment.
    former: SpareAddresses,
    /// The differing addresses from servers with an outdated configuration, such as a new disk, and
    /// from the peers of the local server.
    unconfirmed: SpareAddresses,
    connections: BTreeMap<ConnectionId, Target>,
    /// The index of the newest configuration whose address book has been adopted.
    book_index: LogIndex,
    /// The server that first reported that configuration.
    book_source: Option<NodeId>,
    /// The term of that server at the time.
    book_term: Term,
    /// The latest address book from a remote server, until the local server has read it.
    pub(super) remote_book: Option<Book>,
    seeds: Vec<Seed>,
    is_searching: bool,
    searches: usize,
    /// The end of the pause after the latest search. The callers that still wait then ask again.
    pause_until: Option<Instant>,
    last_failure: Option<String>,
    timeout_ns: u64,
    /// This process's own limit, which applies to the servers that state none.
    frame_bytes_max: usize,
    /// The servers that are busy but advancing, and until when that is assumed. An entry with the
    /// number of a channel applies only to that channel.
    busy: BTreeMap<(Option<u64>, NodeId), Instant>,
    events: VecDeque<LinkEvent>,
}

impl Links {
    pub(super) fn new(settings: &Settings, local: Option<NodeId>) -> Self {
        let hello = Hello { cluster: settings.cluster.clone(), ..Hello::default() };
        let timeout_ns = nanos(settings.link_timeout);
        let limits = LinkLimits { frame_bytes_max: settings.frame_bytes_max, timeout_ns };
        let extension =
            Extension { limits: Some(limits), handle_of: local, ..Extension::default() };
        let new_seed = |address: &String| Seed { address: address.clone(), failure: None };

        Self {
            greeting: Greeting { hello, extension: Some(extension) },
            local,
            local_requests: Vec::new(),
            links: BTreeMap::new(),
            former: SpareAddresses::default(),
            unconfirmed: SpareAddresses::default(),
            connections: BTreeMap::new(),
            book_index: LogIndex::ZERO,
            book_source: None,
            book_term: Term::ZERO,
            remote_book: None,
            seeds: settings.seeds.iter().map(new_seed).collect(),
            is_searching: false,
            searches: 0,
            pause_until: None,
            last_failure: None,
            timeout_ns,
            frame_bytes_max: settings.frame_bytes_max as usize,
            busy: BTreeMap::new(),
            events: VecDeque::new(),
        }
    }

    pub(super) const fn local(&self) -> Option<NodeId> {
        self.local
    }

    pub(super) fn cluster_id(&self) -> Option<ClusterId> {
        self.greeting.cluster_id()
    }

    pub(super) fn node(&self, connection: ConnectionId) -> Option<NodeId> {
        match self.connections.get(&connection)? {
            Target::Server(node) => Some(*node),
            Target::Search(_) => None,
        }
    }

    /// Returns the open connection with `node`, if there is one.
    pub(super) fn connection(&self, node: NodeId) -> Option<ConnectionId> {
        self.links.get(&node)?.connection()
    }

    pub(super) fn servers(&self) -> Vec<NodeId> {
        self.links.keys().copied().collect()
    }

    pub(super) fn book(&self) -> Book {
        self.links.iter().map(|(node, link)| (*node, link.advertised.clone())).collect()
    }

    /// The time after which a request is sent to another server.
    pub(super) const fn answer_ns(&self) -> u64 {
        self.timeout_ns / 2
    }

    /// The time before a server that has failed, or is not the leader, is tried again.
    pub(super) const fn backoff_ns(&self) -> u64 {
        self.timeout_ns / RETRIES_PER_TIMEOUT
    }

    /// Returns the core's view of the known servers, in which `first` is tried first.
    pub(super) fn peers(&self, first: Option<NodeId>) -> Peers {
        let mut peers = self.only(first.or(self.local).unwrap_or(NO_SERVER));
        peers.members(&self.servers());

        let open = self.links.iter().find(|(_, link)| matches!(link.state, State::Open { .. }));
        if let Some((open, _)) = open
            && first.is_none()
            && self.local.is_none()
        {
            peers.success(*open);
        }
        peers
    }

    /// Returns the size limit of a request to `node`. While `node` is not connected, this
    /// is the highest limit that it is likely to have.
    pub(super) fn frame_bytes_max(&self, node: NodeId) -> usize {
        if self.local == Some(node) {
            return self.frame_bytes_max;
        }

        let stated = self.links.get(&node).filter(|link| link.connection().is_some());
        stated.and_then(|link| link.frame_bytes_max).unwrap_or_else(|| {
            let known = self.links.values().filter_map(|link| link.frame_bytes_max);
            known.fold(self.frame_bytes_max, usize::max)
        })
    }

    /// Returns whether `node` is local, or is connected and runs a release that states its limits.
    pub(super) fn states_limits(&self, node: NodeId) -> bool {
        let link = self.links.get(&node).filter(|link| link.connection().is_some());
        self.local == Some(node) || link.is_some_and(|link| link.states_limits)
    }

    /// Returns whether new writes should wait for the connection to `leader`, or for any connection
    /// if the leader is unknown.
    pub(super) fn is_congested(&self, network: &Network, leader: Option<NodeId>) -> bool {
        let links =
            self.links.iter().filter(|(node, _)| leader.is_none_or(|leader| leader == **node));
        links.filter_map(|(_, link)| link.connection()).any(|id| network.is_congested(id))
    }

    /// Records that the requests or responses on `connection` advance through a queue.
    pub(super) fn on_busy(&mut self, now: Instant, connection: ConnectionId) {
        if let Some(node) = self.node(connection) {
            self.on_server_busy(now, node, None);
        }
    }

    /// Records that `node` is working on the requests with this route, or on all requests.
    pub(super) fn on_server_busy(&mut self, now: Instant, node: NodeId, route: Option<Route>) {
        let channel = route.map(|route| route.channel);
        self.busy.insert((channel, node), now.plus(self.answer_ns()));
    }

    /// Keeps the client that uses `peers` and `route` from retrying its requests to busy servers.
    pub(super) fn postpone_retries(&self, peers: &mut Peers, route: Option<Route>) {
        let of_channel =
            |channel| self.busy.range((channel, NodeId(0))..=(channel, NodeId(u64::MAX)));
        let own = of_channel(route.map(|route| route.channel));

        for (&(_, node), &until) in of_channel(None).chain(own) {
            let for_all = self.busy.get(&(None, node));
            peers.busy(node, for_all.map_or(until, |for_all| until.max(*for_all)));
        }
    }

    /// Returns a view that consists of `node` alone.
    pub(super) fn only(&self, node: NodeId) -> Peers {
        Peers::new([node], self.backoff_ns()).expect("the list has one server")
    }

    /// Returns whether a request could be sent to some server now. If not, starts a search for one.
    pub(super) fn ensure_connected(&mut self) -> bool {
        let is_connected = self.is_connected();
        self.is_searching |= !is_connected;
        is_connected
    }

    pub(super) fn is_connected(&self) -> bool {
        self.local.is_some()
            || self.links.values().any(|link| matches!(link.state, State::Open { .. }))
    }

    /// Adds the new addresses in `book` to the searches. A server without a configuration does not
    /// list its peers in its own book, although they may be its only way to the cluster.
    pub(super) fn add_unconfirmed(&mut self, book: &Book) {
        for (node, address) in book.iter().take(SPARE_ADDRESSES_MAX) {
            let seeds = self.seeds.iter().map(|seed| &seed.address);
            let advertised = self.links.get(node).map(|link| &link.advertised);
            let is_known = seeds
                .chain(advertised)
                .chain(self.unconfirmed.iter())
                .any(|known| known == address);

            if !is_known {
                self.unconfirmed.insert(address.clone());
            }
        }
    }

    /// Dials a seed or a known address soon, to learn the current address book.
    pub(super) const fn search(&mut self) {
        self.is_searching = true;
    }

    /// Returns an error if no server has ever been reached and every seed has failed. With
    /// `needs_permanent`, only failures that a retry cannot fix count.
    pub(super) fn failure_of_seeds(&self, needs_permanent: bool) -> Option<Error> {
        if self.is_connected() || !self.links.is_empty() {
            return None;
        }

        let mut reasons = Vec::new();
        for Seed { address, failure } in &self.seeds {
            let failure = failure.as_ref()?;
            if needs_permanent && !failure.is_permanent() {
                return None;
            }
            reasons.push(format!("{address}: {failure}"));
        }

        let reasons = reasons.join("; ");
        Some(Error::Unreachable(format!("no server responds ({reasons})")))
    }

    /// Returns the most likely reason why calls time out.
    pub(super) fn diagnosis(&self) -> String {
        let is_alone = self.book_index == LogIndex::ZERO && self.links.keys().eq(&self.local);
        match &self.last_failure {
            Some(failure) if is_alone || !self.is_connected() => format!("no server responds ({failure})"),
            _ if self.reaches_majority() => {
                "most servers are reachable, but no leader responded, for example because their \
                 state machines have stopped or none reaches a majority; `Admin::status` has the cause"
                    .into()
            }
            _ => "no leader responded; check that a majority of the servers is running".into(),
        }
    }

    fn reaches_majority(&self) -> bool {
        let servers = self.book();
        2 * servers.keys().filter(|node| self.reaches(**node)).count() > servers.len()
    }

    /// Returns whether `node` is this process's server, or is connected.
    pub(super) fn reaches(&self, node: NodeId) -> bool {
        self.local() == Some(node) || self.connection(node).is_some()
    }

    /// Returns the reason why a request to `node` was not sent.
    pub(super) fn unreachable_reason(&self, node: NodeId) -> String {
        match self.links.get(&node) {
            None => format!("the address of {node} is unknown"),
            Some(Link { failure: Some(failure), .. }) => {
                format!("{node} is unreachable ({failure})")
            }
            Some(_) => format!("too many requests wait for {node}"),
        }
    }

    pub(super) fn send(
        &mut self,
        now: Instant,
        network: &mut Network,
        to: NodeId,
        origin: Origin,
        frame: Vec<u8>,
    ) {
        if self.local == Some(to) {
            self.local_requests.push(frame);
            return;
        }

        // The known servers may all be reachable and yet outside the cluster.
        self.is_searching |=
            matches!(origin.sender, Sender::Call(tag) if tag.attempt > USUAL_ATTEMPTS);
        let Some(link) = self.links.get_mut(&to) else {
            self.is_searching = true;
            self.events.push_back(LinkEvent::NotSent(origin));
            return;
        };

        match (&mut link.state, origin.sender) {
            (State::Open { is_extended: false, .. }, Sender::Command(number)) => {
                self.events.push_back(LinkEvent::Unsupported(number));
            }
            (State::Open { connection, .. }, _) if network.send(now, *connection, &frame) => {}
            (State::Dialing(_, waiting), _) if waiting.len() < WAITING_MAX => {
                waiting.push((origin, frame))
            }
            (State::Closed, _) if link.dial_not_before <= now => {
                let address = match &link.route {
                    Some(route) if link.attempt.is_multiple_of(2) => route.clone(),
                    _ => link.advertised.clone(),
                };
                let connection = network.dial(now, Owner::Client, address, Some(to));
                link.state = State::Dialing(connection, vec![(origin, frame)]);
                self.connections.insert(connection, Target::Server(to));
            }
            _ => self.events.push_back(LinkEvent::NotSent(origin)),
        }
    }

    /// Makes each open connection prove that it works, because notifications may be due on it. Skips
    /// the servers that predate the runtime.
    pub(super) fn ping(&self, now: Instant, network: &mut Network) {
        for link in self.links.values() {
            if let State::Open { connection, is_extended: true } = link.state {
                network.send(now, connection, &Control::Ping.encode());
            }
        }
    }

    pub(super) fn pop_event(&mut self) -> Option<LinkEvent> {
        self.events.pop_front()
    }

    pub(super) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.pause_until
    }

    /// Dials the next address if a search is due.
    pub(super) fn run_search(&mut self, now: Instant, network: &mut Network) {
        self.busy.retain(|_, until| now < *until);
        if self.pause_until.is_some_and(|until| now < until) {
            return;
        }
        self.pause_until = None;
        if !self.is_searching {
            return;
        }
        self.is_searching = false;

        let mut addresses: Vec<&String> = self.seeds.iter().map(|seed| &seed.address).collect();
        // The local server keeps its handle's address book current once it is a member.
        if self.local.is_none() {
            addresses.extend(self.links.values().map(|link| &link.advertised));
            addresses.extend(self.former.iter());
        }
        addresses.extend(self.unconfirmed.iter());
        if addresses.is_empty() {
            return;
        }
        let address = addresses[self.searches % addresses.len()].clone();

        self.searches += 1;
        let is_first_round = self.searches < self.seeds.len();
        let pause_ns = if is_first_round || !self.is_connected() {
            self.timeout_ns / URGENT_SEARCHES_PER_TIMEOUT
        } else {
            self.timeout_ns / SEARCHES_PER_TIMEOUT
        };
        self.pause_until = Some(now.plus(pause_ns.max(1)));

        let connection = network.dial(now, Owner::Client, address.clone(), None);
        self.connections.insert(connection, Target::Search(address));
    }

    pub(super) fn on_connected(
        &self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
    ) {
        network.greet(now, connection, &self.greeting);
    }

    pub(super) fn on_handshake(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        theirs: &Greeting,
    ) -> Result<(), Failure> {
        let (expected, route) = match self.connections.get(&connection) {
            Some(Target::Server(node)) => (Some(*node), None),
            Some(Target::Search(address)) => (None, Some(address.clone())),
            None => return Ok(()),
        };

        let foreign = |stranger: Stranger| Failure::new(FailureKind::Foreign, stranger);
        let node = self.greeting.hello.meets(&theirs.hello, expected).map_err(foreign)?;
        let identity = network.identity(connection);
        if identity != Some(Identity::Unverified) && identity != Some(Identity::Node(node)) {
            let reason = format!("its certificate is not that of {node}");
            return Err(Failure::new(FailureKind::Unauthenticated, reason));
        }

        self.on_greeting(theirs)?;
        self.last_failure = None;
        if !self.is_connected() {
            self.events.push_back(LinkEvent::FirstConnected(node));
        }

        if let Some(route) = route
            && self.seeds.iter().any(|seed| seed.address == route)
            && let Some(link) = self.link_to_open(node)
        {
            link.route = Some(route);
            link.attempt = 0;
        }
        self.open_link(now, network, connection, node, theirs)
    }

    /// Returns the link to `node` if it needs a connection.
    fn link_to_open(&mut self, node: NodeId) -> Option<&mut Link> {
        if self.local == Some(node) {
            return None;
        }
        self.links.get_mut(&node).filter(|link| link.connection().is_none())
    }

    /// Makes `connection` the link to `node`, and sends the requests that have waited for it.
    fn open_link(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        node: NodeId,
        theirs: &Greeting,
    ) -> Result<(), Failure> {
        let stated = theirs.limits().map(|limits| limits.frame_bytes_max as usize);
        let frame_bytes_max = stated.unwrap_or(self.frame_bytes_max);
        let is_extended = theirs.extension.is_some();

        let Some(link) = self.link_to_open(node) else {
            self.connections.remove(&connection);
            return Err(Failure::new(FailureKind::Ended, "only the address book was needed"));
        };
        link.failure = None;
        link.frame_bytes_max = Some(frame_bytes_max);
        link.states_limits = stated.is_some();
        let previous = mem::replace(&mut link.state, State::Open { connection, is_extended });

        let acknowledges = stated.is_some();
        network.watch(connection, Watchdog { expects_replies: true, acknowledges, pings: false });
        self.connections.insert(connection, Target::Server(node));

        let State::Dialing(dialed, waiting) = previous else { return Ok(()) };
        if dialed != connection {
            self.connections.remove(&dialed);
            network.close(dialed, Failure::new(FailureKind::Ended, "another dial was faster"));
        }
        for (origin, frame) in waiting {
            // The next attempt of an oversized request fails with this server's limit.
            if Route::split(&frame).1.len() > HEADER_BYTES + frame_bytes_max {
                self.events.push_back(LinkEvent::NotSent(origin));
            } else {
                self.send(now, network, node, origin, frame);
            }
        }

        Ok(())
    }

    /// Handles the greeting of a remote server, or a later update of it.
    pub(super) fn on_greeting(&mut self, theirs: &Greeting) -> Result<(), Failure> {
        self.greeting.check_same_cluster(theirs)?;
        self.remote_book = self.local.map(|_| theirs.hello.book.clone());
        self.adopt(theirs);
        Ok(())
    }

    /// Adopts the cluster id and the addresses in a server's greeting.
    pub(super) fn adopt(&mut self, theirs: &Greeting) {
        let own = self.greeting.extension.get_or_insert_default();
        if own.cluster == ClusterId(0) {
            own.cluster = theirs.cluster_id().unwrap_or_default();
        }

        let servers_before = self.servers();
        let hello = &theirs.hello;
        let index = match &theirs.extension {
            Some(extension) => extension.configuration_index,
            None => self.book_index,
        };
        self.unlist_missing(&hello.book, hello.node, index);

        // An uncommitted configuration can be truncated, after which an older one is the newest.
        let may_be_truncated = self.book_source == hello.node || self.book_term < hello.term;
        if index > self.book_index || index < self.book_index && may_be_truncated {
            self.book_index = index;
            self.book_source = hello.node;
            self.book_term = hello.term;
        }

        self.adopt_addresses(&hello.book, hello.node, index);
        if !self.links.keys().eq(&servers_before) {
            self.events.push_back(LinkEvent::ServersChanged);
        }
    }

    /// Withdraws the servers that `sender` omits from its `book` for the configuration at `index`.
    fn unlist_missing(&mut self, book: &Book, sender: Option<NodeId>, index: LogIndex) {
        // A book also has the non-members that are connected to its sender, so books of the same
        // configuration can differ. Only the server that has listed a node can then withdraw it.
        for (_, link) in self.links.iter_mut().filter(|(node, _)| !book.contains_key(node)) {
            link.is_unlisted |=
                index > self.book_index || index == self.book_index && link.listed_by == sender;
            if link.is_unlisted {
                self.former.insert(link.advertised.clone());
            }
        }
        self.links.retain(|_, link| !link.is_obsolete());
    }

    /// Records the addresses that `sender` has in its `book` for the configuration at `index`.
    fn adopt_addresses(&mut self, book: &Book, sender: Option<NodeId>, index: LogIndex) {
        // A server with an outdated configuration is trusted only about itself.
        let is_current = index == self.book_index;
        for (node, address) in book {
            if !is_current && sender != Some(*node) {
                if self.links.get(node).is_none_or(|link| link.advertised != *address) {
                    self.unconfirmed.insert(address.clone());
                }
            } else if self.links.len() < SERVERS_MAX || self.links.contains_key(node) {
                let link = self.links.entry(*node).or_default();
                let earlier = mem::replace(&mut link.advertised, address.clone());
                if !earlier.is_empty() && earlier != *address {
                    self.former.insert(earlier);
                }
                if sender != Some(*node) {
                    link.listed_by = sender;
                    link.is_unlisted = false;
                }
            }
        }
    }

    pub(super) fn on_closed(&mut self, now: Instant, closed: Closed) {
        let Closed { connection, address, failure, .. } = closed;
        let Some(target) = self.connections.remove(&connection) else { return };
        let description = format!("{address}: {failure}");
        self.last_failure = Some(description.clone());

        let Target::Server(node) = target else {
            self.on_search_failed(&address, failure);
            return;
        };
        let Some(link) = self.links.get_mut(&node) else {
            self.on_search_failed(&address, failure);
            return;
        };

        link.failure = Some(description);
        match mem::take(&mut link.state) {
            State::Dialing(_, waiting) => {
                link.attempt = link.attempt.wrapping_add(1);
                link.dial_not_before = now.plus(self.timeout_ns / RETRIES_PER_TIMEOUT);
                self.is_searching = true;
                self.events
                    .extend(waiting.into_iter().map(|(origin, _)| LinkEvent::NotSent(origin)));
            }
            _ => self.events.push_back(LinkEvent::HungUp(node)),
        }

        if link.is_obsolete() {
            self.links.remove(&node);
            self.events.push_back(LinkEvent::ServersChanged);
        }
    }

    fn on_search_failed(&mut self, address: &str, failure: Failure) {
        if let Some(seed) = self.seeds.iter_mut().find(|seed| seed.address == address) {
            seed.failure = Some(failure);
        }

        // Try each seed once without delay.
        if self.searches < self.seeds.len() {
            self.pause_until = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adopts the greeting of `sender`, and returns the servers that are known afterwards.
    fn adopt(links: &mut Links, sender: u64, term: u64, index: u64, book: &[u64]) -> Vec<u64> {
        let book = book.iter().map(|id| (NodeId(*id), id.to_string())).collect();
        let hello =
            Hello { node: Some(NodeId(sender)), term: Term(term), book, ..Hello::default() };
        let extension = Extension { configuration_index: LogIndex(index), ..Extension::default() };
        links.adopt(&Greeting { hello, extension: Some(extension) });
        links.servers().iter().map(|node| node.0).collect()
    }

    #[test]
    fn the_address_of_a_removed_member_is_kept_for_searches() {
        let links = &mut Links::new(&Settings::default(), None);
        adopt(links, 1, 1, 1, &[1, 2, 3]);
        assert_eq!(adopt(links, 1, 1, 2, &[1, 3]), [1, 3]);
        assert!(links.former.iter().eq(["2"]));
    }

    #[test]
    fn an_outdated_address_does_not_displace_the_current_one() {
        let links = &mut Links::new(&Settings::default(), None);
        let book_with = |address: &str| Book::from([(NodeId(4), address.to_owned())]);

        links.adopt_addresses(&book_with("current"), Some(NodeId(1)), LogIndex::ZERO);
        links.adopt_addresses(&book_with("outdated"), Some(NodeId(2)), LogIndex::ZERO);
        links.unlist_missing(&Book::new(), Some(NodeId(2)), LogIndex::ZERO);
        assert!(links.former.iter().eq(["outdated", "current"]));

        // Both senders now have an outdated configuration.
        links.book_index = LogIndex(2);
        links.adopt_addresses(&book_with("current"), Some(NodeId(1)), LogIndex(1));
        links.adopt_addresses(&book_with("outdated"), Some(NodeId(2)), LogIndex(1));
        assert!(links.unconfirmed.iter().eq(["outdated", "current"]));
    }

    #[test]
    fn the_addresses_from_a_blank_server_are_kept_for_searches() {
        let links = &mut Links::new(&Settings::default(), None);
        adopt(links, 1, 1, 1, &[1, 2]);
        assert_eq!(adopt(links, 2, 0, 0, &[1, 2, 3]), [1, 2]);
        assert!(links.unconfirmed.iter().eq(["3"]));
    }

    #[test]
    fn a_member_is_known_again_after_its_removal_was_truncated() {
        for (sender, term) in [(2, 2), (1, 1)] {
            let links = &mut Links::new(&Settings::default(), None);
            assert_eq!(adopt(links, 1, 1, 1, &[1, 2, 3]), [1, 2, 3]);
            assert_eq!(adopt(links, 1, 1, 9, &[1, 2]), [1, 2]);
            assert_eq!(adopt(links, 2, 1, 1, &[1, 2, 3]), [1, 2], "this server only lags");
            assert_eq!(adopt(links, sender, term, 1, &[1, 2, 3]), [1, 2, 3]);
        }
    }
}
