//! The calls of a handle that involve the types of the state machine.

use std::{mem, sync::Arc};

use bytes::BytesMut;
use raft_core::{
    Instant, NodeId, ReadLevel, ReadRequest,
    client::{self, Answer, Tag},
    rsm::Response,
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::{
    agreements::{Agreements, NotSent},
    context::Context,
    links::Links,
    lookup::Absence,
    rejection::Rejection,
    sessionless::{AnswerOf, RequestOf, Sessionless},
    writer::{Writer, reply_of},
};
use crate::{
    Error, Replicated, Result,
    engine::{
        loopback::Loopback,
        network::{Failure, typed},
    },
    request::{
        call::Reply, feed::FeedSender, mailbox::Mailbox, messages::Request, writes::WriteQueue,
    },
    schema::Interface,
    util::{earliest, lock},
};

/// The most requests, including retries, that wait for a named replica while it is being loaded.
const LOADING_REQUESTS_MAX: usize = 256;

/// A server's response to a request that has named another interface than the server's.
pub(super) struct StatedInterface {
    pub(super) node: NodeId,
    pub(super) tag: Tag,
    pub(super) interface: Interface,
}

/// The methods of [`TypedCalls`] without the state machine's types.
pub(super) trait Calls: Send {
    /// Takes new requests and the local server's responses, and sends what is due.
    fn turn(&mut self, context: &mut Context<'_>);

    fn deadline(&self) -> Option<Instant>;

    /// Returns whether responses of the local server wait for the next turn.
    fn has_local_answers(&self) -> bool;

    /// Returns whether requests wait for the local replica.
    fn has_local_requests(&self) -> bool;

    /// Returns whether lease reads wait for a later time.
    fn needs_fresh_time(&self) -> bool;

    /// Handles an encoded response. Returns whether it shows that its sender is the leader.
    fn on_answer(
        &mut self,
        now: Instant,
        from: Option<NodeId>,
        frame: BytesMut,
    ) -> Result<bool, Failure>;

    /// Repeats a request on the terms that its server's interface allows.
    fn on_interface(&mut self, stated: StatedInterface);

    fn on_not_sent(&mut self, now: Instant, tag: Tag);

    fn on_hung_up(&mut self, now: Instant, node: NodeId);

    fn on_servers_changed(&mut self, servers: &[NodeId]);

    /// Directs requests to `leader`, which is the recognized leader or the first connected server.
    fn on_leader(&mut self, leader: NodeId);

    fn has_watches(&self) -> bool;

    /// Fails the calls that have not been sent.
    fn fail_backlog(&mut self, error: &Error);

    /// Fails the calls that cannot have had an effect, because their named group does not exist.
    fn on_absence(&mut self, absence: &Absence);

    /// Accepts no more calls. Returns whether the accepted ones have completed.
    fn drain(&mut self, context: &mut Context<'_>) -> bool;

    fn close_sessions(&mut self);

    fn has_sessions(&self) -> bool;
}

pub(super) struct TypedCalls<M: Replicated> {
    mailbox: Arc<Mailbox<Request<M>>>,
    /// An empty buffer that is exchanged with the mailbox's.
    inbox: Vec<Request<M>>,
    loopback: Loopback<M>,
    /// The server at the other end of the loopback, if the handle has a replica.
    replica: Option<NodeId>,
    /// An empty buffer that is exchanged with the loopback's.
    answers: Vec<(Tag, AnswerOf<M>)>,
    agreements: Agreements,
    rejection: Rejection,
    /// The interfaces that have arrived since the last turn.
    stated: Vec<StatedInterface>,
    writer: Writer<M>,
    keyed_writes: Sessionless<M, M::Reply>,
    reads: Sessionless<M, M::Answer>,
    /// The reads that the local server serves itself, if there is one.
    local_reads: Option<Sessionless<M, M::Answer>>,
    /// The lease reads that were taken from the mailbox at `lease_reads_at`. That time may have been
    /// read before their calls began, so the local server must not check its lease against it.
    lease_reads: Vec<(Instant, RequestOf<M>, Reply<M::Answer>)>,
    lease_reads_at: Instant,
}

fn read_result<R, A>(answer: Answer<R, A>) -> Result<A> {
    match answer {
        Answer::Read { answer, .. } => Ok(answer),
        _ => Err(Error::Declined("the server sent a reply of the wrong kind".into())),
    }
}

fn keyed_result<R, A>(answer: Answer<R, A>) -> Result<R> {
    match answer {
        Answer::Written(Response::Refused(refusal)) => Err(Error::of_refusal(refusal)),
        Answer::Written(response) => reply_of(response),
        _ => Err(Error::unexpected_reply()),
    }
}

impl<M: Replicated> TypedCalls<M> {
    pub(super) fn new(
        (mailbox, writes): (Arc<Mailbox<Request<M>>>, Arc<WriteQueue<M>>),
        loopback: Loopback<M>,
        replica: Option<NodeId>,
        links: &Links,
        session_ttl_ns: u64,
        mut random: ChaCha8Rng,
    ) -> Self {
        let mut new_reads =
            |peers| Sessionless::new(peers, links.answer_ns(), random.random(), read_result);
        let reads = new_reads(links.peers(None));
        let local_reads = replica.map(|node| new_reads(links.only(node)));
        let keyed_writes =
            Sessionless::new(links.peers(None), links.answer_ns(), random.random(), keyed_result);

        Self {
            mailbox,
            inbox: Vec::new(),
            loopback,
            replica,
            answers: Vec::new(),
            agreements: Agreements::new::<M>(),
            rejection: Rejection::default(),
            stated: Vec::new(),
            writer: Writer::new(writes, session_ttl_ns, random),
            keyed_writes,
            reads,
            local_reads,
            lease_reads: Vec::new(),
            lease_reads_at: Instant(0),
        }
    }

    fn on_request(&mut self, context: &Context<'_>, request: Request<M>) {
        match request {
            Request::Read { query, level, timeout, reply } => {
                let request =
                    client::Request::Read(ReadRequest { level, ..ReadRequest::default() }, query);
                let deadline = context.deadline(timeout);
                match (level, &mut self.local_reads) {
                    (ReadLevel::Local, Some(local)) => local.push(deadline, request, reply),
                    (ReadLevel::Lease, _) if context.links.local().is_some() => {
                        self.lease_reads_at = context.now;
                        self.lease_reads.push((deadline, request, reply));
                    }
                    _ => self.reads.push(deadline, request, reply),
                }
            }
            Request::Keyed { write, timeout, reply } => {
                let request = client::Request::Write(*write);
                self.keyed_writes.push(context.deadline(timeout), request, reply);
            }
            Request::OpenSession { key, open, timeout } => {
                self.writer.open(key, open, context.deadline(timeout))
            }
            Request::CloseSession { key } => self.writer.close(key),
            Request::Watch { key, query, answers } => {
                self.writer.watches.insert(key, query, answers)
            }
            Request::Next { key } => self.writer.watches.want(context.now, key),
            Request::Unwatch { key } => self.writer.unwatch(context.now, key),
            Request::Subscribe(subscriber) if self.replica.is_some() => {
                // A replica that has not started does not empty this queue.
                let mut queues = lock(&self.loopback);
                queues.subscribers.retain(FeedSender::has_receiver);
                queues.subscribers.push(subscriber);
            }
            Request::Subscribe(_) => {}
        }
    }

    fn all_reads(&mut self) -> impl Iterator<Item = &mut Sessionless<M, M::Answer>> {
        [&mut self.reads].into_iter().chain(&mut self.local_reads)
    }

    /// Returns the client that has sent the request with `tag`, unless that is a session's.
    fn sender_of(&mut self, tag: Tag) -> Option<&mut client::SessionlessClient<M>> {
        let mut reads = [&mut self.reads].into_iter().chain(&mut self.local_reads);
        reads.find_map(|reads| reads.owner_of(tag)).or_else(|| self.keyed_writes.owner_of(tag))
    }

    fn answer(&mut self, now: Instant, tag: Tag, answer: AnswerOf<M>) {
        self.rejection.update(&answer);
        match self.sender_of(tag) {
            Some(sender) => sender.answer(now, tag, answer),
            None => self.writer.on_answer(now, tag, answer),
        }
    }

    /// Handles the local server's responses, and the interfaces that servers have stated.
    fn take_responses(&mut self, context: &Context<'_>) {
        let mut answers = mem::take(&mut self.answers);
        mem::swap(&mut answers, &mut lock(&self.loopback).answers);
        for (tag, answer) in answers.drain(..) {
            self.answer(context.now, tag, answer);
        }
        self.answers = answers;

        for StatedInterface { node, tag, interface } in mem::take(&mut self.stated) {
            self.agreements.learn(context, node, &interface);
            self.answer(context.now, tag, Answer::Busy);
        }
    }

    /// Queues the lease reads that have waited for the clock, and the handle's new requests.
    fn take_requests(&mut self, context: &Context<'_>) {
        if self.lease_reads_at < context.now {
            for (deadline, request, reply) in self.lease_reads.drain(..) {
                self.reads.push(deadline, request, reply);
            }
        }

        let mut inbox = mem::take(&mut self.inbox);
        self.mailbox.take(&mut inbox);
        for request in inbox.drain(..) {
            self.on_request(context, request);
        }
        self.inbox = inbox;
    }
}

impl<M: Replicated> Calls for TypedCalls<M> {
    fn turn(&mut self, context: &mut Context<'_>) {
        self.take_responses(context);
        context.rejection = self.rejection;
        self.take_requests(context);

        let mut queues = lock(&self.loopback);
        if mem::take(&mut queues.has_busy_notice)
            && let Some(replica) = self.replica
        {
            context.links.on_server_busy(context.now, replica, context.route);
        }

        let mut send =
            |context: &mut Context<'_>, to, tag, request: RequestOf<M>| -> Result<(), NotSent> {
                // A host declines the requests for a replica that it is still loading.
                let is_full = !queues.is_served && queues.requests.len() >= LOADING_REQUESTS_MAX;
                if self.replica != Some(to) || is_full && context.route.is_some() {
                    return self.agreements.send::<M>(context, to, tag, &request);
                }

                let request = match request {
                    client::Request::Read(read, _) if read.level == ReadLevel::Local => request,
                    client::Request::Read(..) | client::Request::Watch(..) => {
                        Agreements::pass_query::<M>(context, tag, &request)?
                    }
                    // The log encodes and decodes a command anyway.
                    _ => request,
                };
                queues.requests.push((tag, request));
                Ok(())
            };

        self.writer.turn(context, &mut send);
        let mut send =
            |context: &mut Context<'_>, to, tag, request| match send(context, to, tag, request) {
                Err(NotSent::Never(never)) => Err(never),
                _ => Ok(()), // Only a batch can have too many commands.
            };
        self.keyed_writes.turn(context, &mut send);
        self.reads.turn(context, &mut send);
        if let Some(reads) = &mut self.local_reads {
            reads.turn(context, &mut send);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        earliest([
            self.writer.deadline(),
            self.keyed_writes.deadline(),
            self.reads.deadline(),
            self.local_reads.as_ref().and_then(Sessionless::deadline),
            self.needs_fresh_time().then(|| self.lease_reads_at.plus(1)),
        ])
    }

    fn needs_fresh_time(&self) -> bool {
        !self.lease_reads.is_empty()
    }

    fn has_local_answers(&self) -> bool {
        lock(&self.loopback).has_responses()
    }

    fn has_local_requests(&self) -> bool {
        let queues = lock(&self.loopback);
        !queues.requests.is_empty() || !queues.subscribers.is_empty()
    }

    fn on_answer(
        &mut self,
        now: Instant,
        from: Option<NodeId>,
        frame: BytesMut,
    ) -> Result<bool, Failure> {
        let decoded = typed::decode_answer::<M>(frame, self.agreements.encoding(from));
        let (tag, answer) = decoded.ok_or_else(|| {
            Failure::garbage("a response cannot be decoded; check the release of the server")
        })?;

        let is_from_leader = matches!(answer, Answer::Written(_) | Answer::Batch { .. });
        self.answer(now, tag, answer);
        Ok(is_from_leader)
    }

    fn on_interface(&mut self, stated: StatedInterface) {
        self.stated.push(stated);
    }

    fn on_not_sent(&mut self, now: Instant, tag: Tag) {
        match self.sender_of(tag) {
            Some(sender) => sender.unreachable(now, tag),
            None => self.writer.on_not_sent(now, tag),
        }
    }

    fn on_hung_up(&mut self, now: Instant, node: NodeId) {
        self.all_reads().for_each(|reads| reads.client().hung_up(now, node));
        self.keyed_writes.client().hung_up(now, node);
        self.writer.for_each_session(|session| session.hung_up(now, node));
    }

    fn on_servers_changed(&mut self, servers: &[NodeId]) {
        self.reads.client().peers_mut().members(servers);
        self.keyed_writes.client().peers_mut().members(servers);
        self.writer.for_each_session(|session| session.peers_mut().members(servers));
    }

    fn on_leader(&mut self, leader: NodeId) {
        self.reads.client().peers_mut().success(leader);
        self.keyed_writes.client().peers_mut().success(leader);
        self.writer.for_each_session(|session| session.peers_mut().success(leader));
    }

    fn has_watches(&self) -> bool {
        !self.writer.watches.is_empty()
    }

    fn fail_backlog(&mut self, error: &Error) {
        self.writer.fail_backlog(error);
        self.keyed_writes.fail_backlog(error);
        self.all_reads().for_each(|reads| reads.fail_backlog(error));
    }

    fn on_absence(&mut self, absence: &Absence) {
        self.writer.on_absence(absence);
        self.reads.on_absence(absence);
        self.keyed_writes.on_absence(absence);
    }

    fn drain(&mut self, context: &mut Context<'_>) -> bool {
        for request in self.mailbox.close() {
            self.on_request(context, request);
        }
        self.writer.close_queue(context);

        !self.writer.has_writes()
            && self.keyed_writes.is_idle()
            && self.lease_reads.is_empty()
            && self.all_reads().all(|reads| reads.is_idle())
    }

    fn close_sessions(&mut self) {
        self.writer.close_all();
    }

    fn has_sessions(&self) -> bool {
        self.writer.has_sessions()
    }
}

impl<M: Replicated> Drop for TypedCalls<M> {
    fn drop(&mut self) {
        self.mailbox.close();
    }
}
