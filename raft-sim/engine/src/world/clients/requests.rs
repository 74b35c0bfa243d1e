//! Requests and responses between clients and nodes, following Jepsen's process model.
//!
//! These messages are subject to network faults, but model a connection: most lost messages are
//! retransmitted and only arrive late. Unknown outcomes therefore stay the exception.

use raft_core::NodeId;
use raft_json::json;

use crate::{
    explain::evidence::{Evidence, plain},
    oracle::Observation,
    process::{Input, MessageKind},
    schedule::MessageId,
    units::Ns,
    workload::{
        kv::{Call, Command, Reply},
        reads::{ReadHow, Wanted},
        terms::Terms,
    },
    world::{
        Event, World,
        clients::{
            client::PendingOperation,
            history::{ClientResult, History, Request, RequestBody, Response},
        },
        net::wide::HEADER_BYTES,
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
/// The key domain of the random choice whether a client repeats a write whose outcome is unknown.
const CHOOSE_REPEAT: u64 = 0x12;
/// At most one in this many operations should have an unknown outcome.
const UNKNOWN_SHARE: u64 = 5;
/// One in this many reads is sent to a random node instead of the presumed leader, unless the plan
/// sets `reads_at_leader`.
const ANY_NODE_ONE_IN: u64 = 4;
/// The key domain of the random choice whether a read is sent to a random node.
const CHOOSE_ANY_NODE: u64 = 0x14;
/// The key domain of the random choice of the node that receives such a read.
const CHOOSE_TARGET: u64 = 0x15;
/// The maximum number of consecutive timeouts for which a client waits before it gives up on a
/// write.
const TIMEOUTS_MAX: u32 = 16;
/// A multiplier that spreads operation numbers over padding sizes (Knuth's multiplicative hash).
const PADDING_SPREAD: u64 = 2_654_435_761;
/// While faults last, a client repeats this many of ten writes whose outcome is unknown.
const REPEATS_IN_TEN: u64 = 3;
/// The bit that distinguishes the value of a repeated write from the values of the workload.
const REPEATED_VALUE: u64 = 1 << 63;
/// The [`Event::code`] of a response, which marks the response in the run digest.
const RESPONSE_CODE: u64 = 14;

impl World<'_> {
    /// Returns the index of the simulator's own client, which issues probe writes and the final
    /// reads.
    pub(crate) fn probe_client(&self) -> usize {
        self.clients.len() - 1
    }

    pub(super) fn timeout_of(&self, client: usize) -> Ns {
        let election = self.schedule.plan.knobs.election_ns;
        let timeout = match self.schedule.plan.work.timeout_ns {
            0 => election.saturating_mul(4),
            timeout => timeout,
        };

        if self.stage == Stage::Chaos {
            return timeout.max(1);
        }

        // The layer's clients retry by themselves, so a further retry would only add to the load.
        let timeout_min = self.session_allowance().max(1);
        if client == self.probe_client() {
            let slow = self.strict.write_ns.saturating_mul(6);
            return timeout.min(election.saturating_mul(2)).max(slow).max(timeout_min);
        }
        timeout.max(timeout_min)
    }

    /// Schedules `client` to continue after `pause`.
    pub(crate) fn wake_after(&mut self, client: usize, pause: Ns) {
        let at = self.watch.now.saturating_add(pause);
        let attempt = self.clients[client].attempt;
        let event = Event::ClientWakes { client: client as u32, attempt };
        self.push(at, Class::Client, client as u64, attempt, event);
    }

    /// Makes every scheduled client that is thinking or backing off continue immediately, with node
    /// `n` as its target.
    pub(crate) fn rush(&mut self, n: usize) {
        for client in 0..self.probe_client() {
            let state = &mut self.clients[client];
            if state.pending.as_ref().map_or(state.thinking, |pending| !pending.waiting) {
                state.hint = Some(n as u8);
                self.wake_after(client, 0);
            }
        }
    }

    /// Wakes a client, which retries its current operation or starts its next one.
    pub(crate) fn on_client_wakes(&mut self, client: usize, attempt: u64) {
        if self.manual.is_active {
            return;
        }
        let state = &mut self.clients[client];
        if state.attempt != attempt || state.pending.as_ref().is_some_and(|pending| pending.waiting)
        {
            return;
        }

        state.thinking = false;
        if state.pending.is_none() && !self.begin_operation(client) {
            return;
        }
        self.send_attempt(client);
    }

    /// Starts the next operation of `client`. Returns `false` if it has none, or may not start one.
    fn begin_operation(&mut self, client: usize) -> bool {
        let keeps_working = self.stage == Stage::Drain && self.needs_more_operations();
        let state = &mut self.clients[client];
        let (call, how, with) = if let Some(call) = state.extra.pop_front() {
            (call, ReadHow::default(), Terms::default())
        } else {
            let Some(&index) = state.ops.get(state.ops_started) else { return false };
            let late = self.stage > Stage::Chaos;
            if late && !keeps_working {
                return false;
            }
            state.ops_started += 1;
            let op = &self.schedule.ops[index as usize];
            (op.call.clone(), op.how, op.with)
        };

        self.record_call(client, call.is_read());
        self.invoke(client, call, how, with);
        true
    }

    /// Makes `call` the pending operation of `client`, and records it in the history.
    pub(crate) fn invoke(&mut self, client: usize, call: Call, how: ReadHow, with: Terms) {
        let is_probe = client == self.probe_client();
        let state = &mut self.clients[client];
        let read = call.is_read();
        let op = self.history.invoke(state.process, call.clone());
        self.watch.record_evidence(|| [Evidence::Call { op, call: call.clone(), is_probe }]);

        state.pending =
            Some(PendingOperation { op, call, waiting: false, timeouts: 0, how, with, tries: 0 });
        self.watch.note(|| format!("client {client} begins operation {op}"));
        self.watch.see(Observation::OpInvoked { op, read });
    }

    /// Starts a new attempt of the client's pending operation, and returns the node to send it to.
    fn choose_target(&mut self, client: usize) -> Option<u8> {
        let targets = &self.targets;
        let state = &mut self.clients[client];
        state.attempt += 1;
        let mut node = state.choose(targets);

        let pending = state.pending.as_ref()?;
        let how = pending.how.after(pending.tries);
        if pending.call.is_read() {
            // Send some reads to a random node, because only a client that has not followed the new
            // leader can expose stale reads at a deposed leader.
            let id = attempt_key(client, state.attempt);
            let picks_any_node = !self.schedule.plan.reads_at_leader
                && self.fates.choose(CHOOSE_ANY_NODE, id, ANY_NODE_ONE_IN) == 0;
            if how.anywhere || picks_any_node {
                // In runs with the stricter checks enabled, fall back to the previous target if the
                // random node has no leader hint.
                state.hint = self.strict.on.then_some(node);
                node = targets[self.fates.choose(CHOOSE_TARGET, id, targets.len() as u64) as usize];
            }
        }
        Some(node)
    }

    fn send_attempt(&mut self, client: usize) {
        let Some(node) = self.choose_target(client) else { return };
        let Some(request) = self.attempt_at(client, node) else { return };
        let attempt = request.attempt;
        let timeout = self.timeout_of(client);

        let to = self.hosts[usize::from(node)].id.0;
        let id = client_message(CLIENT_IDS + client as u64, to, REQUEST, attempt);
        if let Some(delay) = self.client_delay(&id, timeout) {
            let bytes = HEADER_BYTES + self.entry_bytes();
            let wide =
                self.wide.as_ref().map_or(0, |wide| wide.request(client, node.into(), bytes));
            let at = self.watch.now.saturating_add(delay).saturating_add(wide);
            self.push(at, Class::Network, id.from, attempt, Event::Request(Box::new(request)));
        }

        let at = self.watch.now.saturating_add(timeout);
        let event = Event::ClientTimeout { client: client as u32, attempt };
        self.push(at, Class::Client, client as u64, attempt, event);
    }

    /// Marks the client's current attempt as in flight, and returns its request to `node`.
    pub(super) fn attempt_at(&mut self, client: usize, node: u8) -> Option<Request> {
        let padding = self.schedule.plan.work.padding;
        let state = &mut self.clients[client];
        let pending = state.pending.as_mut()?;
        let how = pending.how.after(pending.tries);
        pending.waiting = true;
        pending.timeouts = 0;

        let op = pending.op;
        let with = pending.with.after(pending.tries);
        let body = if pending.call.is_read() {
            RequestBody::Read(pending.call.key(), how, how.wanted(state.seen))
        } else {
            // Derive the padding size from the operation number, so that no random choice is
            // needed.
            let size = if padding == 0 { 0 } else { op * PADDING_SPREAD % u64::from(padding) };
            let command = Command { op, call: pending.call.clone() };
            RequestBody::Write(command.encode(u16::try_from(size).unwrap_or(u16::MAX)))
        };
        Some(Request { client: client as u32, attempt: state.attempt, op, node, body, with })
    }

    /// Returns the delay of a client message, or `None` if the message is lost permanently.
    fn client_delay(&mut self, id: &MessageId, timeout: Ns) -> Option<Ns> {
        if self.manual.is_active {
            return Some(0);
        }

        let fate = self.fates.message(id, self.watch.now);
        if !fate.lost {
            return Some(fate.delay_ns);
        }

        self.count_axes(fate.axes);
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
        // The state machine layer runs a read as a command, so the read options do not apply to it.
        let (key, how, wanted) = match &request.body {
            RequestBody::Read(key, how, wanted) if self.layer.is_none() => (*key, *how, *wanted),
            RequestBody::Read(key, ..) => (*key, ReadHow::default(), Wanted::default()),
            RequestBody::Write(_) => (0, ReadHow::default(), Wanted::default()),
        };
        let Request { client, attempt, op, .. } = request;
        let at = self.watch.now;
        let pending = ClientRequest { client, attempt, op, key, how, least: wanted.least, at };

        let host = &self.hosts[n];
        if host.process.is_none() || self.is_abandoned(n) {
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
        let layer_read = self.layer_read_command(op, key);
        self.watch.record_evidence(|| {
            let is_read = matches!(request.body, RequestBody::Read(..));
            is_read.then(|| Evidence::ReadLevel { op, level: plain::words(&how.level) })
        });

        let input = match request.body {
            RequestBody::Read(..) if layer_read.is_some() => {
                Input::Propose(layer_read.unwrap_or_default())
            }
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
        let wide = self.wide.as_ref().map_or(0, |wide| wide.response(n, client));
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
        let state = &mut self.clients[client];
        let Some(pending) = &mut state.pending else { return };
        if pending.op != response.op || state.attempt != response.attempt || !pending.waiting {
            return;
        }

        self.watch.digest.word((response.op << 8) | RESPONSE_CODE);
        let op = pending.op;
        let local = matches!(response.result, ClientResult::Local(..));
        match response.result {
            ClientResult::Done(reply, index) | ClientResult::Local(reply, index) => {
                let read = pending.call.is_read();
                state.seen = state.seen.max(index);
                let failed = matches!(reply, Reply::Swapped { ok: false });
                digest_reply(&mut self.watch.digest, &reply, index.0);
                self.watch.note(|| format!("operation {op} returns at {index}: {reply:?}"));

                self.history.complete(op, reply, index);
                if local {
                    self.history.exclude(op);
                }
                self.watch.see(Observation::OpReturned { op, read, index });
                if failed {
                    self.watch.see(Observation::CasFailed { op });
                }

                let state = &mut self.clients[client];
                state.hint = Some(response.node);
                state.backoff_ns = 0;
                self.record_return(client, true);
                self.finish_operation(client);
            }
            ClientResult::Refused(hint) => {
                pending.waiting = false;
                pending.tries = pending.tries.saturating_add(1);
                let other = |node: &u8| *node != response.node;
                state.hint = hint.filter(other).or(state.hint.filter(other));
                self.retry(client);
            }
            ClientResult::Superseded => {
                // The write definitely had no effect, so remove it from the history and repeat it
                // as a new operation.
                let call = pending.call.clone();
                state.pending = None;
                self.watch.note(|| format!("operation {op} refused for certain"));
                self.history.exclude(op);
                self.watch.see(Observation::OpRefused { op });
                self.invoke(client, call, ReadHow::default(), Terms::default());
                self.retry(client);
            }
            ClientResult::Unknown => self.give_up(client),
        }
    }

    fn retry(&mut self, client: usize) {
        let mut timeout = self.timeout_of(client);
        if self.stage > Stage::Chaos {
            timeout = timeout.min(self.schedule.plan.knobs.election_ns);
        }
        let pause = self.clients[client].back_off(timeout);
        self.wake_after(client, pause);
    }

    /// Handles the timeout of a client's attempt. A read is retried. A write is abandoned as
    /// unknown, but gets up to [`TIMEOUTS_MAX`] timeouts while faults last and too many outcomes
    /// are unknown already.
    pub(crate) fn on_client_timeout(&mut self, client: usize, attempt: u64) {
        let state = &mut self.clients[client];
        let Some(pending) = &mut state.pending else { return };
        if state.attempt != attempt || !pending.waiting {
            return;
        }

        if pending.call.is_read() {
            // Retrying a read is safe: it has no effect, and its interval in the history only
            // grows.
            pending.waiting = false;
            pending.tries = pending.tries.saturating_add(1);
            state.hint = None;
            self.retry(client);
            return;
        }

        pending.timeouts += 1;
        let is_within_share = (self.unknown_ops + 1) * UNKNOWN_SHARE <= self.history.len();
        if is_within_share || self.stage > Stage::Chaos || pending.timeouts >= TIMEOUTS_MAX {
            self.give_up(client);
            return;
        }

        let at = self.watch.now.saturating_add(self.timeout_of(client));
        let event = Event::ClientTimeout { client: client as u32, attempt };
        self.push(at, Class::Client, client as u64, attempt, event);
    }

    /// Abandons the client's current operation with an unknown outcome. The operation stays pending
    /// in the history, and the client gets a new process id.
    pub(crate) fn give_up(&mut self, client: usize) {
        let state = &mut self.clients[client];
        let Some(pending) = state.pending.take() else { return };
        let op = pending.op;
        self.unknown_ops += 1;
        state.process = self.next_process;
        self.next_process += 1;
        state.hint = None;

        self.watch.note(|| format!("operation {op} stays unknown"));
        self.watch.see(Observation::OpUnknown { op });
        self.record_return(client, false);

        let is_probe = client == self.probe_client();
        let id = attempt_key(client, self.clients[client].attempt);
        let repeats = is_probe
            || (self.stage == Stage::Chaos
                && self.fates.choose(CHOOSE_REPEAT, id, 10) < REPEATS_IN_TEN);
        if repeats {
            let call = self.repeated(pending.call);
            self.clients[client].extra.push_front(call);
        }
        self.finish_operation(client);
    }

    /// Returns a copy of `call` with a fresh value, because each write in the history must write a
    /// unique value.
    fn repeated(&self, call: Call) -> Call {
        let token = REPEATED_VALUE | self.history.len();
        match call {
            Call::Put { key, .. } => Call::Put { key, value: token },
            Call::Append { key, .. } => Call::Append { key, value: token },
            Call::Cas { key, old, .. } => Call::Cas { key, old, new: token },
            Call::Get { .. } | Call::Delete { .. } => call,
        }
    }

    /// Completes the client's current operation and schedules its next one.
    fn finish_operation(&mut self, client: usize) {
        let is_probe = client == self.probe_client();
        let state = &mut self.clients[client];
        state.pending = None;
        self.goal_check_due = true;

        if !state.extra.is_empty() {
            let pause = if is_probe { 0 } else { state.backoff_ns };
            self.wake_after(client, pause);
            return;
        }
        self.schedule_next_operation(client);
    }

    /// Schedules the client's next scheduled operation, if any, after its think time.
    pub(crate) fn schedule_next_operation(&mut self, client: usize) {
        let state = &mut self.clients[client];
        let Some(&index) = state.ops.get(state.ops_started) else { return };
        state.thinking = true;
        let rushed = self.watch.now < self.triggers.rush_until;
        let pause = if rushed { 0 } else { self.schedule.ops[index as usize].think_ns };
        self.wake_after(client, pause);
    }

    /// Returns the host index of `node`, or `None` if no host has that id.
    pub(crate) fn host_index(&self, node: NodeId) -> Option<u8> {
        let at = usize::try_from(node.0.checked_sub(1)?).ok()?;
        (at < self.hosts.len()).then_some(at as u8)
    }
}

/// Returns whether the share of operations with an unknown outcome is too high, in which case
/// clients keep working after the faults have healed.
pub(crate) fn has_too_many_unknown(unknown_ops: u64, history: &History) -> bool {
    unknown_ops * UNKNOWN_SHARE > history.len()
}

/// Returns the key for the random choices that belong to one attempt of `client`.
const fn attempt_key(client: usize, attempt: u64) -> u64 {
    ((client as u64) << 32) | attempt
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
