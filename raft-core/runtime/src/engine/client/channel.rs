//! The calls of one handle and its clones, which all address the same group.

use std::time::Duration;

use bytes::BytesMut;
use raft_core::{
    Instant, NodeId,
    client::{Request, protocol::Frame},
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::{
    backlog::Backlog,
    calls::{Calls, StatedInterface},
    context::Context,
    links::{Links, Sender},
    operator::Operator,
    rejection::Rejection,
};
use crate::{
    Error,
    engine::{
        Settings,
        network::{
            Failure, Incoming, Network,
            frame::{self, Control, kind},
            routed::Route,
        },
    },
    request::{
        call::{Reply, Timeout, complete},
        messages::{EngineRequest, OperationReply},
    },
    schema::Interface,
    store::backup_label,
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

/// The client state for one group: its pending calls, administrative requests and timers. All
/// channels of an engine share the same [`Links`].
pub(super) struct Channel {
    pub(super) calls: Box<dyn Calls>,
    pub(super) operator: Operator,
    /// The address of a named group.
    route: Option<Route>,
    sleepers: Backlog<Reply<Instant>>,
    leader: Option<NodeId>,
    /// When to check the connections next, while there are watches.
    ping_at: Option<Instant>,
    call_timeout: Duration,
    /// The nonce of the latest shared session. It starts at a random number.
    nonce: u128,
    phase: Phase,
}

impl Channel {
    /// Creates a channel. `new_calls` receives the time to live of its sessions in nanoseconds.
    pub(super) fn new(
        settings: &Settings,
        links: &Links,
        route: Option<Route>,
        new_calls: impl FnOnce(&Links, u64, ChaCha8Rng) -> Box<dyn Calls>,
        mut random: ChaCha8Rng,
    ) -> Self {
        Self {
            operator: Operator::new(links, random.random(), random.random()),
            nonce: random.random(),
            calls: new_calls(links, nanos(settings.session_ttl), random),
            route,
            sleepers: Backlog::default(),
            leader: None,
            ping_at: None,
            call_timeout: settings.call_timeout,
            phase: Phase::Running,
        }
    }

    fn context<'a>(
        &self,
        now: Instant,
        links: &'a mut Links,
        network: &'a mut Network,
    ) -> Context<'a> {
        let Self { route, leader, call_timeout, .. } = *self;
        Context { now, links, network, route, call_timeout, leader, rejection: Rejection::NoLeader }
    }

    /// Handles a request that needs no replica.
    pub(super) fn on_request(
        &mut self,
        now: Instant,
        links: &mut Links,
        network: &mut Network,
        request: EngineRequest,
    ) {
        let mut context = self.context(now, links, network);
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
            EngineRequest::AwaitEvents(after, reply) => {
                // The server must respond before the client takes it for dead.
                let request =
                    Request::AwaitEvents { after, wait_ns: context.links.answer_ns() / 2 };
                self.operator.ask(context.deadline(Timeout::Default), request, reply);
            }
            EngineRequest::Nonce(reply) => {
                self.nonce = self.nonce.wrapping_add(1);
                complete(reply, Ok(self.nonce));
            }
            EngineRequest::Operate(timeout, node, operation, reply) => {
                let deadline = context.deadline(timeout);
                self.operator.operate(&mut context, node, deadline, operation, reply);
            }
            EngineRequest::Lead(reply) => complete(reply, Err(Error::NotAServer)),
            EngineRequest::Metrics(reply) => complete(reply, Err(Error::NotAServer)),
            EngineRequest::IsRevoked(.., reply) => complete(reply, Err(Error::NotAServer)),
            EngineRequest::ClusterId(reply) => complete(reply, Ok(context.links.cluster_id())),
            EngineRequest::Seeds(reply) => complete(reply, Ok(context.links.seeds())),
            EngineRequest::Probe(address, reply) => {
                context.links.probe(now, context.network, address, reply);
            }
            EngineRequest::BackupLabel(reply) => {
                let group = context.route.map(|route| route.group);
                let label = context.links.cluster_id().map_or(0, |id| backup_label(id, group));
                complete(reply, Ok(label));
            }
            EngineRequest::Shutdown => self.shut_down(now),
        }
    }

    pub(super) const fn shut_down(&mut self, now: Instant) {
        if self.is_running() {
            self.phase = Phase::Draining(now.plus(DRAIN_NS));
        }
    }

    /// Sends what is due. Returns whether a shutdown has advanced, which needs another call.
    pub(super) fn send(&mut self, now: Instant, links: &mut Links, network: &mut Network) -> bool {
        let mut context = self.context(now, links, network);
        self.calls.turn(&mut context);

        // `calls` has stored its latest rejection in the context, to explain its timeouts. The
        // operator tracks no rejections, so its timeouts would otherwise report that unrelated cause.
        context.rejection = Rejection::NoLeader;
        self.operator.turn(&mut context);
        advance_shutdown(&mut self.phase, self.calls.as_mut(), &mut context)
    }

    /// Fails the calls that have not been sent, if no server can ever be reached.
    pub(super) fn fail_if_unreachable(&mut self, links: &Links) {
        let needs_permanent = true;
        if let Some(error) = links.failure_of_seeds(needs_permanent) {
            self.calls.fail_backlog(&error);
            self.operator.queues().for_each(|queue| queue.fail_backlog(&error));
        }
    }

    pub(super) fn run_timers(&mut self, now: Instant, links: &Links, network: &mut Network) {
        for reply in self.sleepers.take_expired(now) {
            complete(reply, Ok(now));
        }

        if self.ping_at.is_some_and(|at| at <= now) {
            self.ping_at = None;
            links.ping(now, network);
        }
        if self.calls.has_watches() {
            self.ping_at.get_or_insert(now.plus(network.timeout_ns()));
        }
    }

    /// Does all work that is due at `now`: sends requests, advances a shutdown, fails the calls that
    /// can never be sent, and runs the timers.
    pub(super) fn turn(&mut self, now: Instant, links: &mut Links, network: &mut Network) {
        loop {
            let has_shutdown_advanced = self.send(now, links, network);
            if !has_shutdown_advanced {
                break;
            }
        }
        self.fail_if_unreachable(links);
        self.run_timers(now, links, network);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let phase = match self.phase {
            Phase::Draining(until) | Phase::Closing(until) => Some(until),
            Phase::Running | Phase::Stopped => None,
        };
        let timers = earliest([self.sleepers.deadline(), self.ping_at, phase]);
        earliest([self.calls.deadline(), self.operator.deadline(), timers])
    }

    pub(super) const fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running)
    }

    pub(super) const fn has_stopped(&self) -> bool {
        matches!(self.phase, Phase::Stopped)
    }

    pub(super) fn on_not_sent(&mut self, now: Instant, links: &Links, sender: Sender) {
        match sender {
            Sender::Call(tag) => match self.operator.owner_of(tag) {
                Some(client) => client.unreachable(now, tag),
                None => self.calls.on_not_sent(now, tag),
            },
            Sender::Operation(number) => {
                self.operator.on_not_sent(links, number);
            }
        }
    }

    pub(super) fn on_hung_up(&mut self, now: Instant, node: NodeId) {
        if self.leader == Some(node) {
            self.leader = None;
        }
        self.operator.on_hung_up(now, node);
        self.calls.on_hung_up(now, node);
    }

    pub(super) fn on_servers_changed(&mut self, servers: &[NodeId]) {
        self.operator.queues().for_each(|queue| queue.client().peers_mut().members(servers));
        self.calls.on_servers_changed(servers);
    }

    /// Sends the next requests to `node`.
    pub(super) fn prefer(&mut self, node: NodeId) {
        self.operator.queues().for_each(|queue| queue.client().peers_mut().success(node));
        self.calls.on_leader(node);
    }

    /// Follows the leader that the replica on the server `local` has recognized, without waiting for
    /// any timeout.
    pub(super) fn on_local_leader(
        &mut self,
        now: Instant,
        local: Option<NodeId>,
        old: Option<NodeId>,
        new: NodeId,
    ) {
        // The old leader may have crashed or be partitioned while its connection still looks open.
        // Reporting a hang-up retries the requests in flight to it now, rather than at their timeout.
        // The local server is exempt, because its responses cross no network and cannot be lost.
        if let Some(old) = old.filter(|old| *old != new && Some(*old) != local) {
            self.calls.on_hung_up(now, old);
        }
        self.leader = Some(new);
        self.prefer(new);
    }

    pub(super) fn on_response(
        &mut self,
        now: Instant,
        from: Option<NodeId>,
        incoming: Incoming,
    ) -> Result<(), Failure> {
        match incoming {
            Incoming::Frame(frame) => return self.on_frame(now, from, frame),
            Incoming::Control(Control::Reply(number, reply)) => {
                self.operator.on_reply(number, OperationReply::Command(reply));
            }
            Incoming::Control(Control::Interface(tag, interface)) => {
                let interface = Interface::decode(&interface);
                let (node, interface) = from.zip(interface).ok_or_else(|| {
                    Failure::garbage("the description of the server's types is malformed")
                })?;
                self.calls.on_interface(StatedInterface { node, tag, interface });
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
        let admin_client = tag.and_then(|tag| self.operator.owner_of(tag));

        // Only `calls` knows the types that are needed to decode the response to an application's call.
        let is_application_response = tag.is_some() && admin_client.is_none();
        if is_application_response {
            let is_from_leader = self.calls.on_answer(now, from, frame)?;
            if is_from_leader {
                self.leader = from.or(self.leader);
            }
            return Ok(());
        }

        match (frame::decode_untyped(frame), admin_client) {
            // The response to an administrative request to the group.
            (Some(Frame::Answer(tag, answer)), Some(client)) => client.answer(now, tag, *answer),
            // The result of an operation on one particular server.
            (Some(Frame::Operated(number, reply)), _) => {
                self.operator.on_reply(number, OperationReply::Core(*reply))
            }
            _ => return Err(Failure::garbage("the server sent a frame that is not a response")),
        }
        Ok(())
    }
}

/// Moves a shutdown to its next phase if it can. Returns whether it has.
fn advance_shutdown(phase: &mut Phase, calls: &mut dyn Calls, context: &mut Context<'_>) -> bool {
    *phase = match *phase {
        Phase::Draining(until) => {
            let is_drained = calls.drain(context);
            if !is_drained && context.now < until {
                return false;
            }
            calls.close_sessions();
            Phase::Closing(context.now.plus(DRAIN_NS))
        }
        Phase::Closing(until) if !calls.has_sessions() || until <= context.now => Phase::Stopped,
        _ => return false,
    };
    true
}
