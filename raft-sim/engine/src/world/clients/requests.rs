//! Requests and responses between clients and nodes, following Jepsen's process model.
//!
//! These messages are subject to network faults, but model a connection: most lost messages are
//! retransmitted and only arrive late. Unknown outcomes therefore stay the exception.

use raft_json::json;

use crate::{
    evidence::{Evidence, OperationStep, plain},
    oracle::Observation,
    process::{Input, MessageKind},
    schedule::MessageId,
    units::Ns,
    workload::{
        kv::{Call, Reply},
        reads::{ReadHow, Wanted},
        terms::Terms,
    },
    world::{
        Event, World,
        clients::{
            client::PendingOperation,
            history::{ClientResult, Request, RequestBody, Response},
            pool::AfterTimeout,
        },
        node::host::ClientRequest,
        phases::Stage,
        queue::Class,
    },
};

/// The offset of client ids in message ids, which is far above any node id.
pub(crate) const CLIENT_IDS: u64 = 1 << 32;
/// The message kind of client requests in message ids.
const REQUEST: MessageKind = MessageKind(200);
/// The message kind of client responses in message ids.
const RESPONSE: MessageKind = MessageKind(201);
/// One in this many dropped client messages is lost permanently. The others are retransmitted.
const LOST_ONE_IN: u64 = 8;
/// The key domain of the random choice whether a dropped client message is lost permanently.
const CHOOSE_LOST: u64 = 0x11;
/// The [`Event::code`] of a response, which marks the response in the run digest.
const RESPONSE_CODE: u64 = 14;

impl World<'_> {
    pub(super) fn timeout_of(&self, client: usize) -> Ns {
        let election = self.schedule.plan.knobs.election_ns;
        let timeout = match self.schedule.plan.work.timeout_ns {
            0 => election.saturating_mul(4),
            timeout => timeout,
        };

        if self.phases.in_chaos() {
            return timeout.max(1);
        }

        if client == self.clients.probe() {
            let slow = self.strict.write_ns.saturating_mul(6);
            return timeout.min(election.saturating_mul(2)).max(slow).max(1);
        }
        timeout.max(1)
    }

    /// Schedules `client` to continue after `pause`.
    pub(crate) fn wake_after(&mut self, client: usize, pause: Ns) {
        let at = self.watch.now.saturating_add(pause);
        let attempt = self.clients.attempt(client);
        let event = Event::ClientWakes { client: client as u32, attempt };
        self.push(at, Class::Client, client as u64, attempt, event);
    }

    /// Wakes a client, which retries its current operation or starts its next one.
    pub(crate) fn on_client_wakes(&mut self, client: usize, attempt: u64) {
        if self.manual.is_active() || !self.clients.wake(client, attempt) {
            return;
        }

        if self.clients.pending(client).is_none() && !self.begin_operation(client) {
            return;
        }
        self.send_attempt(client);
    }

    /// Starts the next operation of `client`. Returns `false` if it has none, or may not start one.
    fn begin_operation(&mut self, client: usize) -> bool {
        let keeps_working =
            self.phases.stage() == Stage::Drain && self.drain.needs_more_operations(&self.history);
        let follows_schedule = self.phases.in_chaos() || keeps_working;
        let Some((call, how, with)) =
            self.clients.next_operation(client, &self.schedule.ops, follows_schedule)
        else {
            return false;
        };

        if self.phases.in_chaos()
            && let Some(timeline) = &mut self.timeline
        {
            timeline.record_call(client, self.clients.count(), call.is_read(), self.watch.now);
        }
        self.invoke(client, call, how, with);
        true
    }

    /// Makes `call` the pending operation of `client`, and records it in the history.
    pub(crate) fn invoke(&mut self, client: usize, call: Call, how: ReadHow, with: Terms) {
        let is_probe = client == self.clients.probe();
        let read = call.is_read();
        let op = self.clients.invoke(client, call.clone(), how, with, &mut self.history);

        self.watch.record_evidence(|| [Evidence::Call { op, call, is_probe }]);
        self.watch.note(|| Evidence::Operation {
            op,
            step: OperationStep::Begun { client: client as u64 },
        });
        self.watch.see(Observation::OpInvoked { op, read });
    }

    fn send_attempt(&mut self, client: usize) {
        let plan = &self.schedule.plan;
        let Some(node) = self.clients.choose_target(client, &self.fates, plan, &self.strict) else {
            return;
        };
        let Some(request) = self.clients.attempt_at(client, node, plan.work.padding) else {
            return;
        };
        let attempt = request.attempt;
        let timeout = self.timeout_of(client);

        let to = self.hosts[usize::from(node)].id.0;
        let id = client_message(CLIENT_IDS + client as u64, to, REQUEST, attempt);
        if let Some(delay) = self.client_delay(&id, timeout) {
            let wide = self.net.request_delay(client, node.into(), self.entry_bytes());
            let at = self.watch.now.saturating_add(delay).saturating_add(wide);
            self.push(at, Class::Network, id.from, attempt, Event::Request(Box::new(request)));
        }

        self.schedule_timeout(client, timeout);
    }

    /// Makes the current attempt of `client` time out after `timeout`.
    pub(super) fn schedule_timeout(&mut self, client: usize, timeout: Ns) {
        let at = self.watch.now.saturating_add(timeout);
        let attempt = self.clients.attempt(client);
        let event = Event::ClientTimeout { client: client as u32, attempt };
        self.push(at, Class::Client, client as u64, attempt, event);
    }

    /// Returns the delay of a client message, or `None` if the message is lost permanently.
    fn client_delay(&mut self, id: &MessageId, timeout: Ns) -> Option<Ns> {
        if self.manual.is_active() {
            return Some(0);
        }

        let fate = self.fates.message(id, self.watch.now);
        if !fate.lost {
            return Some(fate.delay_ns);
        }

        self.faults.count_each(fate.axes);
        let key = (id.from << 32) ^ (id.to << 20) ^ id.nth;
        if self.fates.choose(CHOOSE_LOST, key, LOST_ONE_IN) == 0 {
            return None;
        }

        let retransmission_ns = timeout / 8;
        Some(fate.delay_ns.saturating_add(retransmission_ns))
    }

    /// Delivers a client request to its node. Returns whether a running process received it.
    pub(crate) fn on_request(&mut self, request: Request) -> bool {
        let n = usize::from(request.node);
        let (key, how, wanted) = match &request.body {
            RequestBody::Read(key, how, wanted) => (*key, *how, *wanted),
            RequestBody::Write(_) => (0, ReadHow::default(), Wanted::default()),
        };
        let Request { client, attempt, op, .. } = request;
        let at = self.watch.now;
        let pending = ClientRequest { client, attempt, op, key, how, least: wanted.least, at };

        let host = &self.hosts[n];
        if host.process.is_none() || self.recovery.is_abandoned(n) {
            // The node is unavailable, so the connection is refused and the request definitely had
            // no effect.
            self.respond(n, pending, ClientResult::Refused(None));
            return false;
        }

        self.begin("request", n);
        self.watch.digest.word(request.op);
        self.watch.field("op", || json!(request.op));

        let with = request.with;
        let now = self.hosts[n].clock.local(self.watch.now);
        let deadline = with.deadline(now);
        self.watch.record_evidence(|| {
            let is_read = matches!(request.body, RequestBody::Read(..));
            is_read.then(|| Evidence::ReadLevel { op, level: plain::words(&how.level) })
        });

        let input = match request.body {
            RequestBody::Read(..) if how.is_ordinary() && deadline.is_none() => Input::Read,
            RequestBody::Read(..) => Input::ReadWith(Wanted { deadline, ..wanted }),
            RequestBody::Write(payload) => {
                self.watch.digest.bytes(&payload);
                if with.is_ordinary() {
                    Input::Propose(payload)
                } else {
                    Input::ProposeWith(payload, with.offered(now))
                }
            }
        };

        let rejected = self.step(n, input, Some(pending));
        // A rejected request changes nothing, so it is worth replaying only if it violates a rule.
        if !rejected || self.watch.violation.is_some() {
            self.record_request(n, client, op, how, with);
        }
        true
    }

    /// Sends the result of a request from node `n` to its client.
    pub(crate) fn respond(&mut self, n: usize, request: ClientRequest, result: ClientResult) {
        let client = request.client as usize;
        let timeout = self.timeout_of(client);
        let from = self.hosts[n].id.0;
        let id = client_message(from, CLIENT_IDS + client as u64, RESPONSE, request.attempt);
        let Some(delay) = self.client_delay(&id, timeout) else { return };
        let wide = self.net.response_delay(n, client);
        let at = self.watch.now.saturating_add(delay).saturating_add(wide);

        let ClientRequest { client, attempt, op, .. } = request;
        self.watch.record_evidence(|| match result {
            ClientResult::Done(..) | ClientResult::Local(..) => {
                Some(Evidence::Answer { n: from, op })
            }
            ClientResult::Superseded => Some(Evidence::Superseded { n: from, op }),
            ClientResult::Refused(_) | ClientResult::Unknown => None,
        });

        let response = Response { client, attempt, op, node: n as u8, result };
        self.push(at, Class::Network, id.to, attempt, Event::Response(Box::new(response)));
    }

    /// Delivers a response to its client, which ignores the response unless it is for the current
    /// attempt.
    pub(crate) fn on_response(&mut self, response: Response) {
        let client = response.client as usize;
        let op = response.op;
        if !self.clients.awaits(&response) {
            return;
        }

        self.watch.digest.word((op << 8) | RESPONSE_CODE);
        let local = matches!(response.result, ClientResult::Local(..));
        match response.result {
            ClientResult::Done(reply, index) | ClientResult::Local(reply, index) => {
                let read = self.history.is_read(op);
                let failed = matches!(reply, Reply::Swapped { ok: false });
                digest_reply(&mut self.watch.digest, &reply, index.0);
                self.watch.note(|| Evidence::Operation {
                    op,
                    step: OperationStep::Returned { index: index.0, reply: reply.clone() },
                });

                self.history.complete(op, reply, index);
                if local {
                    self.history.exclude(op);
                }
                self.watch.see(Observation::OpReturned { op, read, index });
                if failed {
                    self.watch.see(Observation::CasFailed { op });
                }

                self.clients.on_result(client, response.node, index);
                self.record_return(client, true);
                self.finish_operation(client);
            }
            ClientResult::Refused(hint) => {
                self.clients.on_rejection(client, response.node, hint);
                self.retry(client);
            }
            ClientResult::Superseded => {
                // The write definitely had no effect, so remove it from the history and repeat it
                // as a new operation.
                let Some(call) = self.withdraw(client) else { return };
                self.invoke(client, call, ReadHow::default(), Terms::default());
                self.retry(client);
            }
            ClientResult::Unknown => self.give_up(client),
        }
    }

    /// Ends the operation of `client`, which definitely had no effect, and removes it from the history.
    /// Returns its request, if the client had an operation.
    pub(crate) fn withdraw(&mut self, client: usize) -> Option<Call> {
        let PendingOperation { op, call, .. } = self.clients.withdraw(client)?;
        self.watch.note(|| Evidence::Operation { op, step: OperationStep::Rejected });
        self.history.exclude(op);
        self.watch.see(Observation::OpRefused { op });
        Some(call)
    }

    fn retry(&mut self, client: usize) {
        let mut timeout = self.timeout_of(client);
        if !self.phases.in_chaos() {
            timeout = timeout.min(self.schedule.plan.knobs.election_ns);
        }
        let pause = self.clients.back_off(client, timeout);
        self.wake_after(client, pause);
    }

    /// Handles the timeout of a client's attempt. A read is retried. A write is abandoned as
    /// unknown, but gets several timeouts while faults last and too many outcomes
    /// are unknown already.
    pub(crate) fn on_client_timeout(&mut self, client: usize, attempt: u64) {
        let extends_writes = self.phases.in_chaos() && !self.history.allows_another_unknown();
        match self.clients.time_out(client, attempt, extends_writes) {
            Some(AfterTimeout::Retry) => self.retry(client),
            Some(AfterTimeout::GiveUp) => self.give_up(client),
            Some(AfterTimeout::Wait) => self.schedule_timeout(client, self.timeout_of(client)),
            None => {}
        }
    }

    /// Abandons the client's current operation with an unknown outcome. The operation stays pending
    /// in the history, and the client gets a new process id.
    pub(crate) fn give_up(&mut self, client: usize) {
        let in_chaos = self.phases.in_chaos();
        let Some(op) = self.clients.abandon(client, &mut self.history, &self.fates, in_chaos)
        else {
            return;
        };

        self.watch.note(|| Evidence::Operation { op, step: OperationStep::Abandoned });
        self.watch.see(Observation::OpUnknown { op });
        self.record_return(client, false);
        self.finish_operation(client);
    }

    /// Completes the client's current operation and schedules its next one.
    fn finish_operation(&mut self, client: usize) {
        self.phases.request_goal_check();
        match self.clients.finish_operation(client) {
            Some(pause) => self.wake_after(client, pause),
            None => self.schedule_next_operation(client),
        }
    }

    /// Schedules the client's next scheduled operation, if any, after its think time.
    pub(crate) fn schedule_next_operation(&mut self, client: usize) {
        if let Some(pause) = self.clients.think(client, &self.schedule.ops, self.watch.now) {
            self.wake_after(client, pause);
        }
    }
}

fn client_message(from: u64, to: u64, kind: MessageKind, attempt: u64) -> MessageId {
    MessageId { from, to, kind: kind.0, term: 0, first: 0, last: 0, nth: attempt }
}

fn digest_reply(digest: &mut crate::digest::Digest, reply: &Reply, index: u64) {
    digest.word(index);
    match reply {
        Reply::Value { value } => {
            for token in value.iter().flatten() {
                digest.word(*token);
            }
        }
        Reply::Done => {}
        Reply::Swapped { ok } => digest.word(u64::from(*ok)),
    }
}
