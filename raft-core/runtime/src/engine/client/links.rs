//! A client's connections to the servers.
//!
//! A client starts with seed addresses, and learns the servers and their addresses from greetings.
//! If that knowledge fails, it asks its [`Search`] for another address to dial.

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

use super::search::Search;
use crate::{
    Error,
    engine::{
        ConnectionId, Identity, Settings,
        decision::Decisions,
        host::Finding,
        network::{
            Closed, Failure, FailureKind, Network, Owner, Watchdog,
            frame::{Control, Extension, Greeting, HEADER_BYTES},
            routed::Route,
        },
        spare_addresses::SPARE_ADDRESSES_MAX,
    },
    request::{
        call::{Reply, complete},
        status::Probed,
    },
};

/// The maximum number of frames that wait for one dial.
const WAITING_MAX: usize = 4_096;
/// The maximum number of servers that a client remembers.
const SERVERS_MAX: usize = 256;
/// The attempts that a request needs if it is redirected to the leader once.
const USUAL_ATTEMPTS: u32 = 2;
/// How often a failed server may be tried within one link timeout.
const RETRIES_PER_TIMEOUT: u64 = 30;
/// An id that no server has. It stands in for the servers until one has been reached.
const NO_SERVER: NodeId = NodeId(0);

/// Identifies the request in a frame, so that its sender can be told if the frame was not sent.
#[derive(Clone, Copy)]
pub(super) enum Sender {
    Call(Tag),
    Operation(u64),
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
    /// An address that is dialed only to report what runs there.
    Probe(Reply<Probed>),
}

#[derive(Default)]
enum State {
    #[default]
    Closed,
    Dialing(ConnectionId, Vec<(Origin, Vec<u8>)>),
    Open(ConnectionId),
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
    /// The latest other server whose address book had this one.
    listed_by: Option<NodeId>,
    /// Whether the server has left the address book. It is forgotten once its connection has ended.
    is_unlisted: bool,
}

impl Link {
    const fn connection(&self) -> Option<ConnectionId> {
        match self.state {
            State::Open(connection) => Some(connection),
            State::Closed | State::Dialing(..) => None,
        }
    }

    const fn is_obsolete(&self) -> bool {
        self.is_unlisted && matches!(self.state, State::Closed)
    }
}

pub(super) struct Links {
    greeting: Greeting,
    /// The server in this process, which needs no connection.
    local: Option<NodeId>,
    pub(super) local_requests: Vec<Vec<u8>>,
    pub(super) decisions: Decisions,
    links: BTreeMap<NodeId, Link>,
    connections: BTreeMap<ConnectionId, Target>,
    /// The index of the newest configuration whose address book has been adopted.
    book_index: LogIndex,
    /// The server that first reported that configuration.
    book_source: Option<NodeId>,
    /// The term of that server at the time.
    book_term: Term,
    /// The latest address book from a remote server, until the local server has read it.
    pub(super) remote_book: Option<Book>,
    search: Search,
    /// The result of a search at an address, until the local server has read it.
    pub(super) finding: Option<(String, Finding)>,
    /// Whether the local server has asked for the next search, because it cannot find the cluster.
    is_local_server_lost: bool,
    last_failure: Option<String>,
    timeout_ns: u64,
    /// This process's own limit, which applies until a server has stated its limit.
    frame_bytes_max: usize,
    /// The servers that are busy but advancing, and until when that is assumed. An entry with the
    /// number of a channel applies only to that channel.
    busy: BTreeMap<(Option<u64>, NodeId), Instant>,
    events: VecDeque<LinkEvent>,
}

impl Links {
    pub(super) fn new(settings: &Settings, local: Option<NodeId>) -> Self {
        let hello = Hello { cluster: settings.cluster.clone(), ..Hello::default() };
        let limits = settings.link_limits();
        let extension = Extension { limits, handle_of: local, ..Extension::default() };

        Self {
            greeting: Greeting { hello, extension },
            local,
            local_requests: Vec::new(),
            decisions: Decisions::new(settings.keeps_decisions),
            links: BTreeMap::new(),
            connections: BTreeMap::new(),
            book_index: LogIndex::ZERO,
            book_source: None,
            book_term: Term::ZERO,
            remote_book: None,
            search: Search::new(settings),
            finding: None,
            is_local_server_lost: false,
            last_failure: None,
            timeout_ns: limits.timeout_ns,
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
            Target::Search(_) | Target::Probe(_) => None,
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

        let open = self.links.iter().find(|(_, link)| matches!(link.state, State::Open(_)));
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
        if !is_connected {
            self.search.request();
        }
        is_connected
    }

    pub(super) fn is_connected(&self) -> bool {
        self.local.is_some() || self.links.values().any(|link| matches!(link.state, State::Open(_)))
    }

    /// Requests a search that includes the `peers` of the local server. A server without a
    /// configuration does not list them in its own book, although they may be its only way to the
    /// cluster.
    pub(super) fn search_for_local_server(&mut self, peers: &Book) {
        for (node, address) in peers.iter().take(SPARE_ADDRESSES_MAX) {
            let is_known = self.is_advertised(*node, address)
                || self.search.is_seed(address)
                || self.search.is_unconfirmed(address);
            if !is_known {
                self.search.add_unconfirmed(*node, address.clone());
            }
        }

        self.is_local_server_lost = true;
        self.search.request();
    }

    fn is_advertised(&self, node: NodeId, address: &str) -> bool {
        self.links.get(&node).is_some_and(|link| link.advertised == address)
    }

    /// Returns an error if no server has ever been reached and every seed has failed. With
    /// `needs_permanent`, only failures that a retry cannot fix count.
    pub(super) fn failure_of_seeds(&self, needs_permanent: bool) -> Option<Error> {
        if self.is_connected() || !self.links.is_empty() {
            return None;
        }
        self.search.failure_of_seeds(needs_permanent)
    }

    /// Returns the most likely reason why calls time out.
    pub(super) fn diagnosis(&self) -> String {
        let is_alone = self.book_index == LogIndex::ZERO && self.links.keys().eq(&self.local);
        let down = self.links.iter().filter(|(node, _)| !self.reaches(**node));
        let down: Vec<_> = down.filter_map(|(_, link)| link.failure.as_deref()).collect();
        let reasons = down.join("; ");

        match &self.last_failure {
            Some(failure) if is_alone || !self.is_connected() => {
                format!("no server responds ({})", if down.is_empty() { failure } else { &reasons })
            }
            _ if !down.is_empty() && 2 * down.len() >= self.links.len() => format!(
                "no leader responded, and {} of {} servers are unreachable ({reasons}); a majority \
                 must be running",
                down.len(),
                self.links.len()
            ),
            _ => "no leader responded; the status of the servers has the cause".into(),
        }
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
        if matches!(origin.sender, Sender::Call(tag) if tag.attempt > USUAL_ATTEMPTS) {
            self.search.request();
        }
        let Some(link) = self.links.get_mut(&to) else {
            self.search.request();
            self.events.push_back(LinkEvent::NotSent(origin));
            return;
        };

        match &mut link.state {
            State::Open(connection) if network.send(now, *connection, &frame) => {}
            State::Dialing(_, waiting) if waiting.len() < WAITING_MAX => {
                waiting.push((origin, frame))
            }
            State::Closed if link.dial_not_before <= now => {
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

    /// Makes each open connection prove that it works, because notifications may be due on it.
    pub(super) fn ping(&self, now: Instant, network: &mut Network) {
        for connection in self.links.values().filter_map(Link::connection) {
            network.send(now, connection, &Control::Ping.encode());
        }
    }

    pub(super) fn pop_event(&mut self) -> Option<LinkEvent> {
        self.events.pop_front()
    }

    pub(super) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.search.deadline()
    }

    /// Dials the next address if a search is due.
    pub(super) fn run_search(&mut self, now: Instant, network: &mut Network) {
        self.busy.retain(|_, until| now < *until);
        let Some(address) = self.next_search_address(now) else { return };

        let connection = network.dial(now, Owner::Client, address.clone(), None);
        self.connections.insert(connection, Target::Search(address));
    }

    pub(super) fn seeds(&self) -> Vec<String> {
        self.search.seeds()
    }

    pub(super) fn probe(
        &mut self,
        now: Instant,
        network: &mut Network,
        address: String,
        reply: Reply<Probed>,
    ) {
        let connection = network.dial(now, Owner::Client, address, None);
        self.connections.insert(connection, Target::Probe(reply));
    }

    /// Completes a probe, and returns the reason to close its connection.
    fn finish_probe(&mut self, connection: ConnectionId, theirs: &Greeting) -> Failure {
        let met = self.greeting.hello.meets(&theirs.hello, None);
        let probed = match (met, self.greeting.check_same_cluster(theirs)) {
            (Err(stranger), _) => Probed::Absent(stranger.to_string()),
            (_, Err(failure)) => Probed::Absent(failure.to_string()),
            (Ok(id), Ok(())) => {
                // So far, the client has reached only servers that belong to no cluster.
                if self.is_connected()
                    && self.cluster_id().is_none()
                    && theirs.cluster_id().is_some()
                {
                    self.adopt(theirs);
                }

                let advertised = theirs.hello.book.get(&id).cloned();
                let replaced =
                    theirs.extension.replaced.iter().map(|replaced| replaced.cluster).collect();
                Probed::Server { id, advertised, cluster: theirs.cluster_id(), replaced }
            }
        };

        if let Some(Target::Probe(reply)) = self.connections.remove(&connection) {
            complete(reply, Ok(probed));
        }
        Failure::new(FailureKind::Ended, "only the greeting was needed")
    }

    fn next_search_address(&mut self, now: Instant) -> Option<String> {
        if !self.search.take_due(now) {
            return None;
        }
        let is_local_server_lost = mem::take(&mut self.is_local_server_lost);

        // A local server dials the members itself. While it is in touch with them, it also keeps
        // this client's addresses current.
        let mut known = Vec::new();
        if self.local.is_none() {
            known.extend(self.links.values().map(|link| link.advertised.clone()));
        }
        if self.local.is_none() || is_local_server_lost {
            known.extend(self.search.former().cloned());
        }

        self.search.next_address(now, &known, self.is_connected())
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
            Some(Target::Probe(_)) => return Err(self.finish_probe(connection, theirs)),
            None => return Ok(()),
        };

        let foreign = |stranger: Stranger| Failure::new(FailureKind::Foreign, stranger);
        let node = self.greeting.hello.meets(&theirs.hello, expected).map_err(foreign)?;
        let identity = network.identity(connection);
        if identity != Some(Identity::Unverified) && identity != Some(Identity::Node(node)) {
            let reason = format!("its certificate is not that of {node}");
            return Err(Failure::new(FailureKind::Unauthenticated, reason));
        }

        if let Some(address) = &route {
            self.finding = Some((address.clone(), Ok((node, theirs.cluster_id()))));
        }
        self.on_greeting(theirs)?;
        self.last_failure = None;
        if !self.is_connected() {
            self.events.push_back(LinkEvent::FirstConnected(node));
        }

        if let Some(route) = route
            && self.search.is_seed(&route)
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
        let frame_bytes_max = theirs.extension.limits.frame_bytes_max as usize;
        let Some(link) = self.link_to_open(node) else {
            self.connections.remove(&connection);
            return Err(Failure::new(FailureKind::Ended, "only the address book was needed"));
        };
        link.failure = None;
        link.frame_bytes_max = Some(frame_bytes_max);
        let previous = mem::replace(&mut link.state, State::Open(connection));

        let watchdog = Watchdog { expects_replies: true, acknowledges: true, pings: false };
        network.watch(connection, watchdog);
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
        if self.cluster_id().is_none() {
            self.greeting.extension.cluster = theirs.extension.cluster;
        }

        let servers_before = self.servers();
        let hello = &theirs.hello;
        let index = theirs.extension.configuration_index;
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
        }
        self.remove_obsolete_links();
    }

    /// Forgets the unlisted servers that have no connection. Only searches still use their addresses.
    fn remove_obsolete_links(&mut self) {
        for (node, link) in self.links.iter().filter(|(_, link)| link.is_obsolete()) {
            self.search.add_former(*node, link.advertised.clone());
        }
        self.links.retain(|_, link| !link.is_obsolete());
    }

    /// Records the addresses that `sender` has in its `book` for the configuration at `index`.
    fn adopt_addresses(&mut self, book: &Book, sender: Option<NodeId>, index: LogIndex) {
        // A server with an outdated configuration is trusted only about itself.
        let is_current = index == self.book_index;
        for (node, address) in book {
            if !is_current && sender != Some(*node) {
                if !self.is_advertised(*node, address) {
                    self.search.add_unconfirmed(*node, address.clone());
                }
            } else if self.links.len() < SERVERS_MAX || self.links.contains_key(node) {
                let link = self.links.entry(*node).or_default();
                let earlier = mem::replace(&mut link.advertised, address.clone());
                if !earlier.is_empty() && earlier != *address {
                    self.search.add_former(*node, earlier);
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
        if let Target::Probe(reply) = target {
            let probed = match failure.kind {
                // A server with TLS looks like garbage to a client without it.
                FailureKind::Unauthenticated | FailureKind::Excess | FailureKind::Garbage => {
                    Probed::Denied
                }
                _ => Probed::Absent,
            };
            complete(reply, Ok(probed(failure.to_string())));
            return;
        }

        let description = format!("{address}: {failure}");
        self.last_failure = Some(description.clone());

        let Target::Server(node) = target else {
            self.finding.get_or_insert_with(|| (address.clone(), Err(failure.to_string())));
            self.search.on_failed(&address, failure);
            return;
        };
        let Some(link) = self.links.get_mut(&node) else {
            self.search.on_failed(&address, failure);
            return;
        };

        link.failure = Some(description);
        match mem::take(&mut link.state) {
            State::Dialing(_, waiting) => {
                link.attempt = link.attempt.wrapping_add(1);
                link.dial_not_before = now.plus(self.timeout_ns / RETRIES_PER_TIMEOUT);
                self.search.request();
                self.events
                    .extend(waiting.into_iter().map(|(origin, _)| LinkEvent::NotSent(origin)));
            }
            _ => self.events.push_back(LinkEvent::HungUp(node)),
        }

        if link.is_obsolete() {
            self.remove_obsolete_links();
            self.events.push_back(LinkEvent::ServersChanged);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Adopts the greeting of `sender`, and returns the servers that are known afterwards.
    fn adopt(links: &mut Links, sender: u64, term: u64, index: u64, book: &[u64]) -> Vec<u64> {
        let book = book.iter().map(|id| (NodeId(*id), id.to_string())).collect();
        let hello =
            Hello { node: Some(NodeId(sender)), term: Term(term), book, ..Hello::default() };
        let extension = Extension { configuration_index: LogIndex(index), ..Extension::default() };
        links.adopt(&Greeting { hello, extension });
        links.servers().iter().map(|node| node.0).collect()
    }

    fn book_with(address: &str) -> Book {
        Book::from([(NodeId(4), address.to_owned())])
    }

    /// Returns the addresses that a long series of searches dials, each of which `request` starts.
    fn searched(links: &mut Links, request: impl Fn(&mut Links)) -> Vec<String> {
        let mut addresses = BTreeSet::new();
        for _ in 0..100 {
            request(links);
            let now = links.deadline().unwrap_or_default();
            addresses.extend(links.next_search_address(now));
        }
        addresses.into_iter().collect()
    }

    fn request_for_call(links: &mut Links) {
        links.search.request();
    }

    #[test]
    fn the_address_of_a_removed_member_is_kept_for_searches() {
        let links = &mut Links::new(&Settings::default(), None);
        adopt(links, 1, 1, 1, &[1, 2, 3]);

        assert_eq!(adopt(links, 1, 1, 2, &[1, 3]), [1, 3]);
        assert_eq!(searched(links, request_for_call), ["1", "2", "3"]);
    }

    #[test]
    fn the_address_of_an_unlisted_server_is_kept_when_its_connection_ends() {
        let links = &mut Links::new(&Settings::default(), None);
        let connection = ConnectionId::Dialed(7);
        adopt(links, 1, 1, 1, &[1, 4]);
        links.links.get_mut(&NodeId(4)).unwrap().state = State::Open(connection);
        links.connections.insert(connection, Target::Server(NodeId(4)));

        assert_eq!(adopt(links, 1, 1, 2, &[1]), [1, 4]);
        links.adopt_addresses(&book_with("moved"), Some(NodeId(4)), LogIndex(1));

        let failure = Failure::of_io(None);
        let closed = Closed {
            connection,
            owner: Owner::Client,
            address: "4".into(),
            failure,
            was_open: true,
        };
        links.on_closed(Instant::default(), closed);

        assert_eq!(links.servers(), [NodeId(1)]);
        assert_eq!(searched(links, request_for_call), ["1", "4", "moved"]);
    }

    #[test]
    fn an_outdated_address_does_not_displace_the_current_one() {
        let links = &mut Links::new(&Settings::default(), None);
        links.adopt_addresses(&book_with("current"), Some(NodeId(1)), LogIndex::ZERO);
        links.adopt_addresses(&book_with("outdated"), Some(NodeId(2)), LogIndex::ZERO);
        links.unlist_missing(&Book::new(), Some(NodeId(2)), LogIndex::ZERO);

        assert_eq!(links.servers(), []);
        assert_eq!(searched(links, request_for_call), ["current", "outdated"]);
    }

    #[test]
    fn the_addresses_from_all_outdated_configurations_are_kept_for_searches() {
        let links = &mut Links::new(&Settings::default(), None);
        adopt(links, 1, 1, 2, &[1]);
        links.adopt_addresses(&book_with("current"), Some(NodeId(2)), LogIndex(1));
        links.adopt_addresses(&book_with("outdated"), Some(NodeId(3)), LogIndex(1));

        assert_eq!(searched(links, request_for_call), ["1", "current", "outdated"]);
    }

    #[test]
    fn a_server_searches_former_addresses_only_while_it_is_lost() {
        let links = &mut Links::new(&Settings::default(), Some(NodeId(9)));
        let request_for_server = |links: &mut Links| links.search_for_local_server(&Book::new());
        links.adopt_addresses(&book_with("current"), Some(NodeId(1)), LogIndex::ZERO);
        links.adopt_addresses(&book_with("outdated"), Some(NodeId(2)), LogIndex::ZERO);

        assert_eq!(searched(links, request_for_server), ["current"]);
        assert!(searched(links, request_for_call).is_empty());
    }

    #[test]
    fn the_addresses_from_a_blank_server_are_kept_for_searches() {
        let links = &mut Links::new(&Settings::default(), None);
        adopt(links, 1, 1, 1, &[1, 2]);

        assert_eq!(adopt(links, 2, 0, 0, &[1, 2, 3]), [1, 2]);
        assert_eq!(searched(links, request_for_call), ["1", "2", "3"]);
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
