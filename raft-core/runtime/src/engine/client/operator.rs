//! The administrative requests of a client, which do not depend on the state machine.

use std::collections::BTreeMap;

use raft_core::{
    Instant, NodeId,
    client::{
        Answer, Request, SessionlessClient, Tag,
        protocol::{Book, Operated},
    },
};

use super::{
    backlog::Backlog,
    context::Context,
    links::{Links, Sender},
    sessionless::Sessionless,
};
use crate::{
    Error, Result,
    engine::network::frame::{Control, UntypedFrame},
    replicated::Stateless,
    request::{
        call::{Effect, Reply, complete},
        command::CommandReply,
        messages::{Operation, OperationReply},
    },
    util::earliest,
};

/// The maximum number of requests to single servers that may be pending.
const OPERATIONS_MAX: usize = 1_024;
/// The bit by which a server recognizes a request number as unique among all clients.
const RANDOM_NUMBER: u64 = 1 << 63;

struct PendingOperation {
    node: NodeId,
    deadline: Instant,
    effect: Effect,
    reply: Reply<OperationReply>,
}

impl PendingOperation {
    /// Fails an operation that was sent and has not been answered.
    fn abandon(self, reason: &str) {
        let reason = format!("{} {reason}", self.node);
        let error = match self.effect {
            Effect::Possible => Error::Unknown(reason),
            Effect::None => Error::TimedOut(reason),
        };
        complete(self.reply, Err(error));
    }
}

type Requests = Sessionless<Stateless, Answer<(), ()>>;

pub(super) struct Operator {
    requests: Requests,
    /// The waits for events, which would otherwise take the room of urgent requests such as renewals.
    waits: Requests,
    operations: BTreeMap<u64, PendingOperation>,
    last_number: u64,
    /// The callers that wait for the first connection, and whether each gives up early.
    connecting: Backlog<(bool, Reply<Book>)>,
}

impl Operator {
    pub(super) fn new(links: &Links, nonce: u128, number: u64) -> Self {
        let requests = |nonce| Sessionless::new(links.peers(None), links.answer_ns(), nonce, Ok);
        Self {
            requests: requests(nonce),
            waits: requests(!nonce),
            operations: BTreeMap::new(),
            last_number: RANDOM_NUMBER | number >> 2,
            connecting: Backlog::default(),
        }
    }

    pub(super) fn ask(
        &mut self,
        deadline: Instant,
        request: Request<(), ()>,
        reply: Reply<Answer<(), ()>>,
    ) {
        let is_wait = matches!(request, Request::AwaitEvents { .. });
        let queue = if is_wait { &mut self.waits } else { &mut self.requests };
        queue.push(deadline, request, reply);
    }

    pub(super) fn queues(&mut self) -> impl Iterator<Item = &mut Requests> {
        [&mut self.requests, &mut self.waits].into_iter()
    }

    /// Returns the core's client if the request with this tag is the operator's.
    pub(super) fn owner_of(&mut self, tag: Tag) -> Option<&mut SessionlessClient<Stateless>> {
        self.queues().find_map(|queue| queue.owner_of(tag))
    }

    pub(super) fn list_servers(
        &mut self,
        deadline: Instant,
        fails_early: bool,
        reply: Reply<Book>,
    ) {
        if let Err((_, reply)) = self.connecting.push(deadline, (fails_early, reply)) {
            complete(reply, Err(Error::Overloaded));
        }
    }

    pub(super) fn operate(
        &mut self,
        context: &mut Context<'_>,
        node: NodeId,
        deadline: Instant,
        operation: Operation,
        reply: Reply<OperationReply>,
    ) {
        if self.operations.len() >= OPERATIONS_MAX {
            complete(reply, Err(Error::Overloaded));
            return;
        }

        self.last_number += 1;
        let number = self.last_number;
        let effect = operation.effect();
        let frame = match operation {
            Operation::Core(operation) => {
                UntypedFrame::Operate(number, operation).encode(usize::MAX).unwrap_or_default()
            }
            Operation::Command(command) => Control::Command(number, command).encode(),
        };

        self.operations.insert(number, PendingOperation { node, deadline, effect, reply });
        context.send_frame(node, Sender::Operation(number), frame);
    }

    pub(super) fn on_reply(&mut self, number: u64, reply: OperationReply) {
        let result = match reply {
            OperationReply::Core(Operated::Refused(reason))
            | OperationReply::Command(CommandReply::Declined(reason)) => {
                Err(Error::Declined(reason))
            }
            reply => Ok(reply),
        };
        self.finish(number, |_| result);
    }

    pub(super) fn on_not_sent(&mut self, links: &Links, number: u64) {
        self.finish(number, |node| Err(Error::Unreachable(links.unreachable_reason(node))));
    }

    fn finish(&mut self, number: u64, result: impl FnOnce(NodeId) -> Result<OperationReply>) {
        if let Some(operation) = self.operations.remove(&number) {
            complete(operation.reply, result(operation.node));
        }
    }

    pub(super) fn on_hung_up(&mut self, now: Instant, node: NodeId) {
        self.queues().for_each(|queue| queue.client().hung_up(now, node));
        self.abandon(
            |operation| operation.node == node,
            "did not respond before the connection ended",
        );
    }

    fn abandon(&mut self, is_lost: impl Fn(&PendingOperation) -> bool, reason: &str) {
        let lost = self.operations.iter().filter(|(_, operation)| is_lost(operation));
        let lost: Vec<u64> = lost.map(|(number, _)| *number).collect();

        for number in lost {
            if let Some(operation) = self.operations.remove(&number) {
                operation.abandon(reason);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let operations = self.operations.values().map(|operation| operation.deadline).min();
        earliest([
            self.requests.deadline(),
            self.waits.deadline(),
            self.connecting.deadline(),
            operations,
        ])
    }

    pub(super) fn turn(&mut self, context: &mut Context<'_>) {
        for queue in self.queues() {
            queue.turn(context, |context, to, tag, request| context.send(to, tag, request));
        }
        self.abandon(|operation| operation.deadline <= context.now, "did not respond in time");
        if self.connecting.is_empty() {
            return;
        }

        let is_connected = context.links.ensure_connected();
        for _ in 0..self.connecting.len() {
            let Some((deadline, (fails_early, reply))) = self.connecting.pop() else { break };
            if is_connected {
                complete(reply, Ok(context.links.book()));
            } else if let Some(error) = context.links.failure_of_seeds(!fails_early) {
                complete(reply, Err(error));
            } else {
                self.list_servers(deadline, fails_early, reply);
            }
        }

        for (_, reply) in self.connecting.take_expired(context.now) {
            complete(reply, Err(Error::Unreachable(context.links.diagnosis())));
        }
    }
}
