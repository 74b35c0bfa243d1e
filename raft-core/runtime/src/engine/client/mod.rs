//! The client side of an engine, which carries out the calls of its handles.
//!
//! A server's own handle is a client like any other, except that it reaches the local server
//! without a connection.

mod agreements;
mod backlog;
mod batches;
mod calls;
mod channel;
mod context;
mod links;
mod lookup;
mod named;
mod operator;
mod pacer;
mod rejection;
mod search;
mod sessionless;
mod sessions;
mod table;
mod watches;
mod writer;

use std::{mem, sync::Arc};

use bytes::BytesMut;
use raft_core::{Instant, NodeId, client::protocol::Book};
use rand_chacha::ChaCha8Rng;

pub(crate) use self::named::NewChannel;
pub(super) use self::named::{ReplicaNews, ReplicaRequest};
use self::{
    calls::TypedCalls,
    channel::Channel,
    links::{LinkEvent, Links, Origin},
    named::Named,
};
use super::{
    ConnectionId, Settings,
    host::Finding,
    loopback::Loopback,
    network::{
        Closed, Failure, Incoming, Network,
        frame::{self, Control, Greeting, kind},
        routed::Route,
    },
};
use crate::{
    Error, Replicated,
    request::{link::Link, messages::EngineRequest},
    util::earliest,
};

pub(super) struct Client {
    links: Links,
    /// The channel of the handle that was created with the engine.
    main: Channel,
    named: Named,
    /// Whether anything has happened since the last turn that may concern `main` or the search.
    needs_turn: bool,
    /// The earliest timer at the end of the last turn.
    deadline: Option<Instant>,
}

impl Client {
    pub(super) fn new<M: Replicated>(
        settings: &Settings,
        link: &Link<M>,
        loopback: Loopback<M>,
        random: ChaCha8Rng,
    ) -> Self {
        let local = link.server.as_ref().map(|(id, _)| *id);
        let links = Links::new(settings, local);
        let queues = (Arc::clone(&link.mailbox), Arc::clone(&link.writes));
        let mut for_groups = random.clone();
        for_groups.set_stream(1);

        let new_calls = |links: &Links, ttl_ns, random| {
            Box::new(TypedCalls::new(queues, loopback, local, links, ttl_ns, random)) as _
        };
        let main = Channel::new(settings, &links, None, new_calls, random);
        Self {
            links,
            main,
            named: Named::new(settings, for_groups),
            needs_turn: true,
            deadline: None,
        }
    }

    /// Makes the next turn look for work, for example because a handle may have new calls.
    pub(super) const fn request_turn(&mut self) {
        self.needs_turn = true;
    }

    /// Handles a request that needs no host.
    pub(super) fn on_request(
        &mut self,
        now: Instant,
        network: &mut Network,
        request: EngineRequest,
    ) {
        self.needs_turn = true;
        if matches!(request, EngineRequest::Shutdown) {
            self.named.touch_busy(|_| {});
        }
        self.main.on_request(now, &mut self.links, network, request);
    }

    /// Does the work that is due. Most turns of a server concern only its host, and then there is none.
    pub(super) fn turn(&mut self, now: Instant, network: &mut Network) {
        let has_work = mem::take(&mut self.needs_turn)
            || self.deadline.is_some_and(|at| at <= now)
            || self.links.has_events()
            || self.has_ready_channels()
            || self.has_local_answers();
        if !has_work {
            debug_assert_eq!(self.deadline, self.earliest_timer(), "a change needs a turn");
            return;
        }

        loop {
            while let Some(event) = self.links.pop_event() {
                self.on_link_event(now, event);
            }
            let is_stopping = self.main.send(now, &mut self.links, network);
            self.named.turn(now, &mut self.links, network, !self.main.is_running());
            if !is_stopping && !self.links.has_events() {
                break;
            }
        }

        self.main.fail_if_unreachable(&self.links);
        if self.named.is_busy() {
            self.links.ensure_connected();
        }
        self.links.run_search(now, network);
        self.main.run_timers(now, &self.links, network);
        self.deadline = self.earliest_timer();
    }

    fn on_link_event(&mut self, now: Instant, event: LinkEvent) {
        match event {
            LinkEvent::NotSent(Origin { route, sender }) => {
                let channel = match route {
                    Some(route) => self.named.touch(route.channel),
                    None => Some(&mut self.main),
                };
                if let Some(channel) = channel {
                    channel.on_not_sent(now, &self.links, sender);
                }
            }
            LinkEvent::HungUp(node) => {
                self.main.on_hung_up(now, node);
                self.named.touch_busy(|channel| channel.on_hung_up(now, node));
            }
            LinkEvent::ServersChanged => {
                self.main.on_servers_changed(&self.links.servers());
                self.named.on_servers_changed();
            }
            LinkEvent::FirstConnected(node) => {
                self.main.prefer(node);
                self.named.touch_busy(|channel| channel.prefer(node));
            }
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    fn earliest_timer(&self) -> Option<Instant> {
        earliest([self.main.deadline(), self.named.deadline(), self.links.deadline()])
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.main.has_stopped() && !self.named.is_busy()
    }

    pub(super) fn has_local_answers(&self) -> bool {
        self.main.calls.has_local_answers()
    }

    pub(super) fn needs_fresh_time(&self) -> bool {
        self.main.calls.needs_fresh_time() || self.named.needs_fresh_time()
    }

    /// Reports the engine's outcome to the handles of named groups.
    pub(super) fn end_named(&self, outcome: &Error) {
        self.named.end_all(outcome);
    }

    pub(super) fn take_decision(&mut self) -> Option<super::Decided> {
        self.links.decisions.take()
    }

    pub(super) fn take_local_requests(&mut self) -> Vec<Vec<u8>> {
        mem::take(&mut self.links.local_requests)
    }

    /// Returns the latest address book from a remote server, once.
    pub(super) const fn take_remote_book(&mut self) -> Option<Book> {
        self.links.remote_book.take()
    }

    /// Returns the result of a search at an address, once.
    pub(super) const fn take_finding(&mut self) -> Option<(String, Finding)> {
        self.links.finding.take()
    }

    /// Looks for the cluster on behalf of the local server, which has met `peers`.
    pub(super) fn search(&mut self, peers: &Book) {
        self.needs_turn = true;
        self.links.search_for_local_server(peers);
    }

    pub(super) fn on_local_greeting(&mut self, greeting: &Greeting) {
        self.needs_turn = true;
        self.links.adopt(greeting);
    }

    /// Follows the leader that the local server has recognized, without waiting for any timeout.
    pub(super) fn on_local_leader(&mut self, now: Instant, old: Option<NodeId>, new: NodeId) {
        self.needs_turn = true;
        self.main.on_local_leader(now, self.links.local(), old, new);
    }

    pub(super) fn on_local_response(&mut self, now: Instant, frame: &[u8]) {
        self.needs_turn = true;
        let Some(response) = as_response(frame.into()) else { return };
        let is_routed = frame.first() == Some(&kind::ROUTED);
        let from = if is_routed { self.links.local() } else { None };

        // There is no connection to close after a failure.
        let _ = self.on_response(now, from, response);
    }

    pub(super) fn on_connected(
        &self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
    ) {
        self.links.on_connected(now, network, connection);
    }

    pub(super) fn on_incoming(
        &mut self,
        now: Instant,
        network: &mut Network,
        connection: ConnectionId,
        incoming: Incoming,
    ) {
        self.needs_turn = true;
        let result = match incoming {
            Incoming::Handshake(greeting) => {
                self.links.on_handshake(now, network, connection, &greeting)
            }
            Incoming::Control(Control::Busy) => {
                self.on_busy(now, connection);
                return;
            }
            incoming => self.on_response(now, self.links.node(connection), incoming),
        };
        if let Err(failure) = result {
            network.close(connection, failure);
        }
    }

    /// Records that the requests or responses on `connection` advance through a queue.
    pub(super) fn on_busy(&mut self, now: Instant, connection: ConnectionId) {
        self.needs_turn = true;
        self.links.on_busy(now, connection);
    }

    /// Lets the writes continue that were held back because a connection had too much to send.
    pub(super) fn on_decongested(&mut self) {
        self.needs_turn = true;
        self.named.touch_busy(|_| {});
    }

    fn on_response(
        &mut self,
        now: Instant,
        from: Option<NodeId>,
        mut incoming: Incoming,
    ) -> Result<(), Failure> {
        if let Incoming::Frame(frame) = &mut incoming
            && let Some(route) = Route::take(frame)
        {
            return self.on_routed_response(now, from, route, frame.split());
        }

        match incoming {
            Incoming::Control(Control::Greeting(greeting)) => self.links.on_greeting(&greeting),
            incoming => self.main.on_response(now, from, incoming),
        }
    }

    pub(super) fn on_closed(&mut self, now: Instant, closed: Closed) {
        self.needs_turn = true;
        self.links.on_closed(now, closed);
        if !self.links.is_connected() {
            self.named.touch_busy(|_| {}); // The last seed may have failed.
        }
    }
}

/// Decodes a frame that has not come directly from a connection.
fn as_response(frame: BytesMut) -> Option<Incoming> {
    match frame::split(&frame) {
        (Some(kind::CONTROL), body) => Control::decode(body).map(Incoming::Control),
        _ => Some(Incoming::Frame(frame)),
    }
}
