//! The client side of an engine, which carries out the calls of its handles.
//!
//! A server's own handle is a client like any other, except that it reaches the local server
//! without a connection.

mod asks;
mod backlog;
mod calls;
mod context;
mod links;
mod operator;
mod sessions;
mod watches;
mod writer;

use std::{sync::Arc, time::Duration};

use bytes::BytesMut;
use raft_core::{
    Instant, NodeId,
    client::protocol::{Book, Frame},
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use self::{
    backlog::Backlog,
    calls::{Calls, TypedCalls},
    context::Context,
    links::{LinkEvent, Links, Sender},
    operator::Operator,
};
use super::{
    ConnectionId, Settings,
    loopback::Loopback,
    network::{
        Closed, Failure, Incoming, Network,
        frame::{self, Control, Greeting, kind},
    },
};
use crate::{
    Error, Replicated,
    handle::{
        call::{Reply, complete},
        mailbox::Mailbox,
        request::{EngineRequest, OperationReply, Request},
    },
    util::{earliest, nanos},
};

/// The time that pending calls get to complete at a shutdown, and sessions to close after that.
const DRAIN_NS: u64 = 1_000_000_000;

#[derive(Clone, Copy)]
enum Phase {
    Running,
    /// Pending calls may complete until this time.
    Draining(Instant),
    /// Sessions may close until this time.
    Closing(Instant),
    Stopped,
}

pub(super) struct Client {
    links: Links,
    calls: Box<dyn Calls>,
    operator: Operator,
    sleepers: Backlog<Reply<Instant>>,
    leader: Option<NodeId>,
    /// When to check the connections next, while there are watches.
    ping_at: Option<Instant>,
    call_timeout: Duration,
    phase: Phase,
}

impl Client {
    pub(super) fn new<M: Replicated>(
        settings: &Settings,
        local: Option<NodeId>,
        (mailbox, loopback): (Arc<Mailbox<Request<M>>>, Loopback<M>),
        mut random: ChaCha8Rng,
    ) -> Self {
        let links = Links::new(settings, local);
        Self {
            operator: Operator::new(&links, random.random(), random.random()),
            calls: Box::new(TypedCalls::new(
                mailbox,
                loopback,
                &links,
                (nanos(settings.session_ttl), random),
            )),
            links,
            sleepers: Backlog::default(),
            leader: None,
            ping_at: None,
            call_timeout: settings.call_timeout,
            phase: Phase::Running,
        }
    }

    /// Handles a request that needs no host.
    pub(super) fn on_request(
        &mut self,
        now: Instant,
        network: &mut Network,
        request: EngineRequest,
    ) {
        let Self { links, leader, call_timeout, .. } = self;
        let mut context =
            Context { now, links, network, call_timeout: *call_timeout, leader: *leader };
        match request {
            EngineRequest::Deadline(timeout, reply) => {
                complete(reply, Ok(context.deadline(timeout)))
            }
            EngineRequest::Sleep(timeout, reply) => {
                self.sleepers.make_room(|reply| !reply.is_canceled());
                if let Err(reply) = self.sleepers.push(context.deadline(timeout), reply) {
                    complete(reply, Err(Error::Overloaded));
                }
            }
            EngineRequest::Servers(timeout, fails_early, reply) => {
                self.operator.list_servers(context.deadline(timeout), fails_early, reply);
            }
            EngineRequest::Ask(timeout, request, reply) => {
                self.operator.ask(context.deadline(timeout), request, reply)
            }
            EngineRequest::Operate(timeout, node, operation, reply) => {
                let deadline = context.deadline(timeout);
                self.operator.operate(&mut context, (node, deadline), operation, reply);
            }
            EngineRequest::Lead(reply) => complete(reply, Err(Error::NotAServer)),
            EngineRequest::Shutdown => {
                if let Phase::Running = self.phase {
                    self.phase = Phase::Draining(now.plus(DRAIN_NS));
                }
            }
        }
    }

    pub(super) fn turn(&mut self, now: Instant, network: &mut Network) {
        loop {
            while let Some(event) = self.links.pop_event() {
                self.on_link_event(now, event);
            }
            let Self { links, leader, call_timeout, calls, .. } = self;
            let mut context =
                Context { now, links, network, call_timeout: *call_timeout, leader: *leader };
            calls.turn(&mut context);
            self.operator.turn(&mut context);
            let is_stopping = advance_shutdown(&mut self.phase, calls.as_mut(), &mut context);
            if !is_stopping && !self.links.has_events() {
                break;
            }
        }
        if let Some(error) = self.links.failure_of_seeds(true) {
            self.calls.fail_backlog(&error);
            self.operator.asks.fail_backlog(&error);
        }
        self.links.run_search(now, network);
        self.sleepers.take_expired(now).into_iter().for_each(|reply| complete(reply, Ok(now)));
        if self.ping_at.take_if(|at| *at <= now).is_some() {
            self.links.ping(now, network);
        }
        if self.calls.has_watches() {
            self.ping_at.get_or_insert(now.plus(network.timeout_ns()));
        }
    }

    fn on_link_event(&mut self, now: Instant, event: LinkEvent) {
        match event {
            LinkEvent::NotSent(Sender::Call(tag)) => match self.operator.asks.owner_of(tag) {
                Some(client) => client.unreachable(now, tag),
                None => self.calls.on_not_sent(now, tag),
            },
            LinkEvent::NotSent(Sender::Operation(number) | Sender::Command(number)) => {
                self.operator.on_not_sent(&self.links, number);
            }
            LinkEvent::Unsupported(number) => {
                self.operator.on_reply(number, OperationReply::Unsupported)
            }
            LinkEvent::HungUp(node) => {
                self.leader.take_if(|leader| *leader == node);
                self.operator.on_hung_up(now, node);
                self.calls.on_hung_up(now, node);
            }
            LinkEvent::ServersChanged => {
                let servers = self.links.servers();
                self.operator.asks.client().peers_mut().members(&servers);
                self.calls.on_servers_changed(&servers);
            }
            LinkEvent::FirstConnected(node) => {
                self.operator.asks.client().peers_mut().success(node);
                self.calls.on_leader(node);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let phase = match self.phase {
            Phase::Draining(until) | Phase::Closing(until) => Some(until),
            Phase::Running | Phase::Stopped => None,
        };
        let timers = earliest([self.sleepers.deadline(), self.ping_at, phase]);
        earliest([self.calls.deadline(), self.operator.deadline(), self.links.deadline(), timers])
    }

    pub(super) const fn has_stopped(&self) -> bool {
        matches!(self.phase, Phase::Stopped)
    }

    pub(super) fn has_local_answers(&self) -> bool {
        self.calls.has_local_answers()
    }

    pub(super) fn needs_fresh_time(&self) -> bool {
        self.calls.needs_fresh_time()
    }

    pub(super) fn take_local_requests(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.links.local_requests)
    }

    /// Returns the latest address book from a remote server, once.
    pub(super) const fn take_heard(&mut self) -> Option<Book> {
        self.links.heard.take()
    }

    /// Contacts a seed address soon.
    pub(super) const fn search(&mut self) {
        self.links.search();
    }

    pub(super) fn on_local_greeting(&mut self, greeting: &Greeting) {
        self.links.adopt(greeting);
    }

    /// Follows the leader that the local server has recognized, without waiting for any timeout.
    pub(super) fn on_local_leader(&mut self, now: Instant, (old, new): (Option<NodeId>, NodeId)) {
        if let Some(old) = old.filter(|old| *old != new && Some(*old) != self.links.local()) {
            self.calls.on_hung_up(now, old);
        }
        self.leader = Some(new);
        self.operator.asks.client().peers_mut().success(new);
        self.calls.on_leader(new);
    }

    pub(super) fn on_local_response(&mut self, now: Instant, frame: &[u8]) {
        let incoming = match frame::split(frame) {
            (Some(kind::CONTROL), body) => Control::decode(body).map(Incoming::Control),
            _ => Some(Incoming::Frame(frame.into())),
        };
        incoming.into_iter().for_each(|incoming| _ = self.on_response(now, None, incoming));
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
        let result = match incoming {
            Incoming::Handshake(greeting) => {
                self.links.on_handshake(now, network, connection, &greeting)
            }
            incoming => self.on_response(now, self.links.node(connection), incoming),
        };
        if let Err(failure) = result {
            network.close(connection, failure);
        }
    }

    fn on_response(
        &mut self,
        now: Instant,
        from: Option<NodeId>,
        incoming: Incoming,
    ) -> Result<(), Failure> {
        match incoming {
            Incoming::Frame(frame) => return self.on_frame(now, from, frame),
            Incoming::Control(Control::Greeting(greeting)) => {
                return self.links.on_greeting(&greeting);
            }
            Incoming::Control(Control::Reply(number, reply)) => {
                self.operator.on_reply(number, OperationReply::Command(reply));
            }
            _ => {}
        }
        Ok(())
    }

    fn on_frame(
        &mut self,
        now: Instant,
        from: Option<NodeId>,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        let tag = frame::tag(&frame, kind::ANSWER);
        let operator = tag.map(|tag| self.operator.asks.owner_of(tag));
        if let Some(None) = operator {
            if self.calls.on_answer(now, frame)? {
                self.leader = from.or(self.leader);
            }
            return Ok(());
        }
        match (frame::decode_untyped(frame), operator.flatten()) {
            (Some(Frame::Answer(tag, answer)), Some(client)) => client.answer(now, tag, *answer),
            (Some(Frame::Operated(number, reply)), _) => {
                self.operator.on_reply(number, OperationReply::Core(*reply))
            }
            _ => return Err(Failure::garbage("the server sent a frame that is not a response")),
        }
        Ok(())
    }

    pub(super) fn on_closed(&mut self, now: Instant, closed: Closed) {
        self.links.on_closed(now, closed);
    }
}

/// Moves a shutdown to its next phase if it can. Returns whether it has.
fn advance_shutdown(phase: &mut Phase, calls: &mut dyn Calls, context: &mut Context<'_>) -> bool {
    *phase = match *phase {
        Phase::Draining(until) if calls.drain(context) || until <= context.now => {
            calls.close_sessions();
            Phase::Closing(context.now.plus(DRAIN_NS))
        }
        Phase::Closing(until) if !calls.has_sessions() || until <= context.now => Phase::Stopped,
        _ => return false,
    };
    true
}
