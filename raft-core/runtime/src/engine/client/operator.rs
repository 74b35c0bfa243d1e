//! The administrative requests of a client, which do not depend on the state machine.

use std::collections::BTreeMap;

use raft_core::{
    Instant, NodeId,
    client::{
        Answer, Request,
        protocol::{Book, Operated},
    },
};

use super::{
    asks::Asks,
    backlog::Backlog,
    context::Context,
    links::{Links, Sender},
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
    fn abandon(self, why: &str) {
        let why = format!("{} {why}", self.node);
        let error = match self.effect {
            Effect::Possible => Error::Unknown(why),
            Effect::None => Error::TimedOut(why),
        };
        complete(self.reply, Err(error));
    }
}

pub(super) struct Operator {
    pub(super) asks: Asks<Stateless, Answer<(), ()>>,
    operations: BTreeMap<u64, PendingOperation>,
    last_number: u64,
    /// The callers that wait for the first connection, and whether each gives up early.
    connecting: Backlog<(bool, Reply<Book>)>,
}

impl Operator {
    pub(super) fn new(links: &Links, nonce: u128, number: u64) -> Self {
        Self {
            asks: Asks::new(links.peers(None), links.answer_ns(), nonce, Ok),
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
        self.asks.push(deadline, request, reply);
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
        (node, deadline): (NodeId, Instant),
        operation: Operation,
        reply: Reply<OperationReply>,
    ) {
        if self.operations.len() >= OPERATIONS_MAX {
            return complete(reply, Err(Error::Overloaded));
        }
        self.last_number += 1;
        let (number, effect) = (self.last_number, operation.effect());
        let (sender, frame) = match operation {
            Operation::Core(what) => {
                let frame = UntypedFrame::Operate(number, what).encode(usize::MAX);
                (Sender::Operation(number), frame.unwrap_or_default())
            }
            Operation::Command(command) => {
                (Sender::Command(number), Control::Command(number, command).encode())
            }
        };
        self.operations.insert(number, PendingOperation { node, deadline, effect, reply });
        context.send_frame(node, sender, frame);
    }

    pub(super) fn on_reply(&mut self, number: u64, reply: OperationReply) {
        let result = match reply {
            OperationReply::Core(Operated::Refused(why))
            | OperationReply::Command(CommandReply::Declined(why)) => Err(Error::Declined(why)),
            reply => Ok(reply),
        };
        self.finish(number, |_| result);
    }

    pub(super) fn on_not_sent(&mut self, links: &Links, number: u64) {
        self.finish(number, |node| Err(Error::Unreachable(links.why_unreachable(node))));
    }

    fn finish(&mut self, number: u64, result: impl FnOnce(NodeId) -> Result<OperationReply>) {
        if let Some(operation) = self.operations.remove(&number) {
            complete(operation.reply, result(operation.node));
        }
    }

    pub(super) fn on_hung_up(&mut self, now: Instant, node: NodeId) {
        self.asks.client().hung_up(now, node);
        self.abandon(
            |operation| operation.node == node,
            "did not respond before the connection ended",
        );
    }

    fn abandon(&mut self, is_lost: impl Fn(&PendingOperation) -> bool, why: &str) {
        let lost: Vec<u64> = self
            .operations
            .iter()
            .filter(|(_, it)| is_lost(it))
            .map(|(number, _)| *number)
            .collect();
        lost.iter()
            .filter_map(|number| self.operations.remove(number))
            .for_each(|it| it.abandon(why));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let operations = self.operations.values().map(|operation| operation.deadline).min();
        earliest([self.asks.deadline(), self.connecting.deadline(), operations])
    }

    pub(super) fn turn(&mut self, context: &mut Context<'_>) {
        self.asks.turn(context, |context, to, tag, request| context.send(to, tag, request));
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
