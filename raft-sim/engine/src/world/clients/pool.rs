//! The state of all clients, and the decisions that a client makes by itself.
//!
//! The world carries their messages and runs their timers. A client is identified by its index.

use raft_core::LogIndex;

use crate::{
    fault::fates::Fates,
    oracle::Strictness,
    schedule::{ClientOp, Schedule, plan::Plan},
    units::Ns,
    workload::{
        kv::{Call, Command},
        reads::ReadHow,
        terms::Terms,
    },
    world::clients::{
        client::{Client, PendingOperation},
        history::{History, Request, RequestBody, Response},
    },
};

/// The key domain of the random choice whether a client repeats a write whose outcome is unknown.
const CHOOSE_REPEAT: u64 = 0x12;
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
/// The key domain of the random choice of the first node that a client tries.
const CHOOSE_FIRST_TARGET: u64 = 0x13;

/// The reaction of a client to the timeout of its attempt.
#[derive(Clone, Copy, Debug)]
pub(super) enum AfterTimeout {
    Retry,
    /// The client abandons its write with an unknown outcome.
    GiveUp,
    /// The client waits for another timeout.
    Wait,
}

/// The schedule's clients, followed by the simulator's own.
#[derive(Debug)]
pub(crate) struct Clients {
    all: Vec<Client>,
    /// The host indexes of the nodes to which clients send requests.
    targets: Vec<u8>,
    /// The next unused number under which a client appears in the history.
    next_process: u64,
    /// The time until which clients skip their think time.
    rush_until: Ns,
}

impl Clients {
    /// Creates the schedule's clients with their operations, plus one client for the simulator's probes
    /// and final reads.
    pub(crate) fn new(schedule: &Schedule, nodes: usize) -> Self {
        let count = schedule.ops.iter().map(|op| op.client as usize + 1).max().unwrap_or(0);
        let mut ops = vec![Vec::new(); count + 1];
        for (index, op) in schedule.ops.iter().enumerate() {
            ops[op.client as usize].push(index as u32);
        }
        for indexes in &mut ops {
            indexes.sort_by_key(|index| schedule.ops[*index as usize].number);
        }

        let all: Vec<_> =
            ops.into_iter().zip(0..).map(|(ops, process)| Client::new(ops, process)).collect();
        Self {
            next_process: all.len() as u64,
            all,
            targets: (0..nodes as u8).collect(),
            rush_until: 0,
        }
    }

    /// Adds a client without scheduled operations, and returns its index.
    pub(crate) fn add(&mut self) -> usize {
        let client = self.probe();
        self.all.insert(client, Client::new(Vec::new(), self.next_process));
        self.next_process += 1;
        client
    }

    /// Returns the number of clients, including the simulator's own.
    pub(crate) const fn count(&self) -> usize {
        self.all.len()
    }

    /// Returns the index of the simulator's own client, which issues probe writes and the final
    /// reads.
    pub(crate) const fn probe(&self) -> usize {
        self.all.len() - 1
    }

    /// Returns the number of the latest attempt of `client`.
    pub(crate) fn attempt(&self, client: usize) -> u64 {
        self.all[client].attempt
    }

    /// Returns the operation that `client` is executing.
    pub(crate) fn pending(&self, client: usize) -> Option<&PendingOperation> {
        self.all[client].pending.as_ref()
    }

    /// Returns the operations that all clients are executing.
    pub(crate) fn all_pending(&self) -> impl Iterator<Item = &PendingOperation> {
        self.all.iter().filter_map(|client| client.pending.as_ref())
    }

    pub(crate) fn has_pending_write(&self) -> bool {
        self.all_pending().any(|pending| !pending.call.is_read())
    }

    /// Returns whether `client` has started its last scheduled operation.
    pub(crate) fn has_started_all(&self, client: usize) -> bool {
        self.all[client].ops_started >= self.all[client].ops.len()
    }

    pub(crate) fn have_all_finished(&self) -> bool {
        self.all.iter().all(Client::finished)
    }

    pub(crate) fn has_probe_finished(&self) -> bool {
        self.all[self.probe()].finished()
    }

    /// Gives the simulator's own client a further operation.
    pub(crate) fn add_probe(&mut self, call: Call) {
        let probe = self.probe();
        self.all[probe].extra.push_back(call);
    }

    /// Makes the clients send their requests only to the hosts with these indexes.
    pub(crate) fn restrict_targets(&mut self, hosts: impl Iterator<Item = usize>) {
        self.targets = hosts.map(|n| n as u8).collect();
    }

    /// Chooses the node at which the round-robin order of `client` starts.
    pub(crate) fn choose_first_target(&mut self, client: usize, fates: &Fates) {
        self.all[client].turn = fates.choose(CHOOSE_FIRST_TARGET, client as u64, 1 << 16);
    }

    /// Makes the clients skip their think time until `until`. Returns the scheduled clients that are
    /// thinking or backing off, which must continue immediately with node `n` as their target.
    pub(crate) fn rush(&mut self, n: usize, until: Ns) -> Vec<usize> {
        self.rush_until = until;

        let mut resting = Vec::new();
        for client in 0..self.probe() {
            let state = &mut self.all[client];
            if state.pending.as_ref().map_or(state.thinking, |pending| !pending.waiting) {
                state.hint = Some(n as u8);
                resting.push(client);
            }
        }
        resting
    }

    /// Starts the think time before the next scheduled operation of `client`, if there is one, and
    /// returns its length.
    pub(super) fn think(&mut self, client: usize, ops: &[ClientOp], now: Ns) -> Option<Ns> {
        let state = &mut self.all[client];
        let index = *state.ops.get(state.ops_started)?;
        state.thinking = true;
        Some(if now < self.rush_until { 0 } else { ops[index as usize].think_ns })
    }

    /// Ends the pause that `client` began after `attempt`. Returns `false` if the client has already
    /// continued.
    pub(super) fn wake(&mut self, client: usize, attempt: u64) -> bool {
        let state = &mut self.all[client];
        if state.attempt != attempt || state.pending.as_ref().is_some_and(|pending| pending.waiting)
        {
            return false;
        }

        state.thinking = false;
        true
    }

    /// Takes the next operation of `client`: one that was added during the run or, if the client
    /// still `follows_schedule`, one of `ops`.
    pub(super) fn next_operation(
        &mut self,
        client: usize,
        ops: &[ClientOp],
        follows_schedule: bool,
    ) -> Option<(Call, ReadHow, Terms)> {
        let state = &mut self.all[client];
        if let Some(call) = state.extra.pop_front() {
            return Some((call, ReadHow::default(), Terms::default()));
        }
        if !follows_schedule {
            return None;
        }

        let op = &ops[*state.ops.get(state.ops_started)? as usize];
        state.ops_started += 1;
        Some((op.call.clone(), op.how, op.with))
    }

    /// Makes `client` continue after its operation `number`, and returns that operation. Does nothing
    /// if `ops` has no such operation.
    pub(super) fn skip_to<'a>(
        &mut self,
        client: usize,
        number: u32,
        ops: &'a [ClientOp],
    ) -> Option<&'a ClientOp> {
        let state = self.all.get_mut(client)?;
        let at =
            state.ops.binary_search_by_key(&number, |index| ops[*index as usize].number).ok()?;
        state.ops_started = at + 1;
        Some(&ops[state.ops[at] as usize])
    }

    /// Makes `call` the pending operation of `client`, and returns its number in `history`.
    pub(super) fn invoke(
        &mut self,
        client: usize,
        call: Call,
        how: ReadHow,
        with: Terms,
        history: &mut History,
    ) -> u64 {
        let state = &mut self.all[client];
        let op = history.invoke(state.process, call.clone());
        state.pending =
            Some(PendingOperation { op, call, waiting: false, timeouts: 0, how, with, tries: 0 });
        op
    }

    /// Starts a new attempt of the client's pending operation, and returns the node to send it to.
    pub(super) fn choose_target(
        &mut self,
        client: usize,
        fates: &Fates,
        plan: &Plan,
        strict: &Strictness,
    ) -> Option<u8> {
        let targets = &self.targets;
        let state = &mut self.all[client];
        state.attempt += 1;
        let mut node = state.choose(targets);

        let pending = state.pending.as_ref()?;
        let how = pending.how.after(pending.tries);
        if pending.call.is_read() {
            // Send some reads to a random node, because only a client that has not followed the new
            // leader can expose stale reads at a deposed leader.
            let id = attempt_key(client, state.attempt);
            let picks_any_node =
                !plan.reads_at_leader && fates.choose(CHOOSE_ANY_NODE, id, ANY_NODE_ONE_IN) == 0;
            if how.anywhere || picks_any_node {
                // In runs with the stricter checks enabled, fall back to the previous target if the
                // random node has no leader hint.
                state.hint = strict.on.then_some(node);
                node = targets[fates.choose(CHOOSE_TARGET, id, targets.len() as u64) as usize];
            }
        }
        Some(node)
    }

    /// Marks the client's current attempt as in flight, and returns its request to `node`.
    pub(super) fn attempt_at(&mut self, client: usize, node: u8, padding: u32) -> Option<Request> {
        let state = &mut self.all[client];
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

    /// Starts a new attempt of the client's pending operation, and returns its request to `node`.
    pub(super) fn next_attempt_at(
        &mut self,
        client: usize,
        node: u8,
        padding: u32,
    ) -> Option<Request> {
        self.all[client].attempt += 1;
        self.attempt_at(client, node, padding)
    }

    /// Marks the client's current attempt as in flight, with a request that a script has built.
    pub(crate) fn await_response(&mut self, client: usize) {
        if let Some(pending) = &mut self.all[client].pending {
            pending.waiting = true;
        }
    }

    /// Returns whether `response` belongs to the attempt that its client has in flight.
    pub(super) fn awaits(&self, response: &Response) -> bool {
        let state = &self.all[response.client as usize];
        state.attempt == response.attempt
            && state
                .pending
                .as_ref()
                .is_some_and(|pending| pending.op == response.op && pending.waiting)
    }

    /// Records that `node` has returned a result to `client` as of log index `index`.
    pub(super) fn on_result(&mut self, client: usize, node: u8, index: LogIndex) {
        let state = &mut self.all[client];
        state.seen = state.seen.max(index);
        state.hint = Some(node);
        state.backoff_ns = 0;
    }

    /// Records that `node` has rejected the attempt of `client`, and has named `leader`.
    pub(super) fn on_rejection(&mut self, client: usize, node: u8, leader: Option<u8>) {
        let state = &mut self.all[client];
        let Some(pending) = &mut state.pending else { return };
        pending.waiting = false;
        pending.tries = pending.tries.saturating_add(1);

        let is_other = |hint: &u8| *hint != node;
        state.hint = leader.filter(is_other).or(state.hint.filter(is_other));
    }

    /// Returns the pause before the next attempt of `client`, which grows up to half of `timeout`.
    pub(super) fn back_off(&mut self, client: usize, timeout: Ns) -> Ns {
        self.all[client].back_off(timeout)
    }

    /// Returns the reaction of `client` to the timeout of `attempt`, unless that attempt has ended. If
    /// `extends_writes` is set, a write gets up to [`TIMEOUTS_MAX`] timeouts.
    pub(super) fn time_out(
        &mut self,
        client: usize,
        attempt: u64,
        extends_writes: bool,
    ) -> Option<AfterTimeout> {
        let state = &mut self.all[client];
        let pending = state.pending.as_mut()?;
        if state.attempt != attempt || !pending.waiting {
            return None;
        }

        if pending.call.is_read() {
            // Retrying a read is safe: it has no effect, and its interval in the history only
            // grows.
            pending.waiting = false;
            pending.tries = pending.tries.saturating_add(1);
            state.hint = None;
            return Some(AfterTimeout::Retry);
        }

        pending.timeouts += 1;
        let waits = extends_writes && pending.timeouts < TIMEOUTS_MAX;
        Some(if waits { AfterTimeout::Wait } else { AfterTimeout::GiveUp })
    }

    /// Removes and returns the pending operation of `client`, which had no effect.
    pub(super) fn withdraw(&mut self, client: usize) -> Option<PendingOperation> {
        self.all[client].pending.take()
    }

    /// Abandons the pending operation of `client` with an unknown outcome, and returns its number. The
    /// client gets a new process id, and may repeat the request as its next operation.
    pub(super) fn abandon(
        &mut self,
        client: usize,
        history: &mut History,
        fates: &Fates,
        in_chaos: bool,
    ) -> Option<u64> {
        let is_probe = client == self.probe();
        let state = &mut self.all[client];
        let pending = state.pending.take()?;
        history.count_unknown();
        state.process = self.next_process;
        self.next_process += 1;
        state.hint = None;

        let id = attempt_key(client, state.attempt);
        if is_probe || (in_chaos && fates.choose(CHOOSE_REPEAT, id, 10) < REPEATS_IN_TEN) {
            state.extra.push_front(repeated(pending.call, history));
        }
        Some(pending.op)
    }

    /// Drops the operations that `client` has decided to repeat.
    pub(crate) fn cancel_repeats(&mut self, client: usize) {
        self.all[client].extra.clear();
    }

    /// Ends the current operation of `client`. Returns the pause before its next operation, if that
    /// operation was added during the run.
    pub(super) fn finish_operation(&mut self, client: usize) -> Option<Ns> {
        let is_probe = client == self.probe();
        let state = &mut self.all[client];
        state.pending = None;
        if state.extra.is_empty() {
            return None;
        }
        Some(if is_probe { 0 } else { state.backoff_ns })
    }

    /// Informs `client` of an unsafe recovery, after which the log ends at `last`.
    pub(crate) fn begin_epoch(&mut self, client: usize, last: LogIndex) {
        let state = &mut self.all[client];
        state.seen = state.seen.min(last);
        state.hint = None;
    }
}

/// Returns a copy of `call` with a fresh value, because each write in the history must write a
/// unique value.
fn repeated(call: Call, history: &History) -> Call {
    let token = REPEATED_VALUE | history.len();
    match call {
        Call::Put { key, .. } => Call::Put { key, value: token },
        Call::Append { key, .. } => Call::Append { key, value: token },
        Call::Cas { key, old, .. } => Call::Cas { key, old, new: token },
        Call::Get { .. } | Call::Delete { .. } => call,
    }
}

/// Returns the key for the random choices that belong to one attempt of `client`.
const fn attempt_key(client: usize, attempt: u64) -> u64 {
    ((client as u64) << 32) | attempt
}
