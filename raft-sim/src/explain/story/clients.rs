//! Maps the operation numbers in a trace to the client operations of the schedule.

use std::collections::BTreeMap;

use super::words;
use crate::{
    schedule::{ClientOp, Schedule},
    workload::{kv::Call, reads::Level},
};

const PROBE: &str = "the simulator's probe client";
/// The value that the probe client writes.
const PROBE_VALUE: u64 = 1 << 62;

/// An operation that a client has started.
struct Started {
    client: u64,
    /// The index among the client's scheduled operations, if known.
    position: Option<usize>,
}

/// The call of an operation, as the evidence of a trace states it.
struct StatedCall {
    call: Call,
    /// Whether the probe client made the call.
    is_probe: bool,
}

/// The progress of each client through its scheduled operations.
pub(super) struct Clients<'a> {
    planned: BTreeMap<u64, Vec<&'a ClientOp>>,
    /// The started operations, by their numbers.
    started: BTreeMap<u64, Started>,
    /// The index of each client's next scheduled operation, or `None` once that is unknown.
    next: BTreeMap<u64, Option<usize>>,
    /// The call of each operation. Only a trace with evidence has these. Counting operations goes
    /// wrong if a script or explicit steps start them.
    calls: BTreeMap<u64, StatedCall>,
    /// The node that accepted each operation, or `None` if several did and any of them may respond.
    accepted: BTreeMap<u64, Option<u64>>,
    /// The operations that the simulator issues after healing: one write, and then a read of every
    /// key.
    probes: Vec<Call>,
    /// The highest log index in any response so far.
    highest_completed: u64,
    /// The value of `highest_completed` at the start of each operation.
    completed_at_start: BTreeMap<u64, u64>,
}

impl<'a> Clients<'a> {
    pub(super) fn new(schedule: Option<&'a Schedule>) -> Self {
        let mut planned: BTreeMap<u64, Vec<&ClientOp>> = BTreeMap::new();
        for op in schedule.iter().flat_map(|schedule| &schedule.ops) {
            planned.entry(u64::from(op.client)).or_default().push(op);
        }
        planned.values_mut().for_each(|ops| ops.sort_by_key(|op| op.number));

        let keys = schedule.map_or(0, |schedule| schedule.plan.work.keys);
        let probe = Call::Put { key: keys, value: PROBE_VALUE };
        let probes = core::iter::once(probe).chain((0..=keys).map(|key| Call::Get { key }));

        Self {
            planned,
            started: BTreeMap::new(),
            next: BTreeMap::new(),
            calls: BTreeMap::new(),
            accepted: BTreeMap::new(),
            probes: probes.collect(),
            highest_completed: 0,
            completed_at_start: BTreeMap::new(),
        }
    }

    /// Records that `op` was answered at log index `index`. Returns a remark if it is a stale read,
    /// and otherwise an empty string.
    pub(super) fn complete(&mut self, op: u64, index: u64) -> String {
        self.highest_completed = self.highest_completed.max(index);

        let fresh = |op: &&ClientOp| op.call.is_read() && op.how.level != Level::Local;
        match self.completed_at_start.get(&op) {
            Some(seen) if *seen > index && self.planned(op).as_ref().is_some_and(fresh) => {
                format!(" (stale: a client had already seen index {seen})")
            }
            _ => String::new(),
        }
    }

    /// Records that node `n` accepted `op`.
    pub(super) fn accept(&mut self, op: u64, n: u64) {
        let acceptor = self.accepted.entry(op).or_insert(Some(n));
        if *acceptor != Some(n) {
            *acceptor = None;
        }
    }

    /// Returns the node that answers `op`, if that is known.
    pub(super) fn served_by(&self, op: u64) -> Option<u64> {
        self.accepted.get(&op).copied().flatten()
    }

    /// Returns the key on which `op` works, if the evidence states it.
    pub(super) fn key(&self, op: u64) -> Option<u64> {
        let (Call::Get { key }
        | Call::Put { key, .. }
        | Call::Delete { key }
        | Call::Cas { key, .. }
        | Call::Append { key, .. }) = self.calls.get(&op)?.call;
        Some(key.into())
    }

    /// Records the call that `op` makes.
    pub(super) fn identify(&mut self, op: u64, call: &Call, is_probe: bool) {
        self.calls.insert(op, StatedCall { call: call.clone(), is_probe });
    }

    pub(super) fn begin(&mut self, client: u64, op: u64) {
        let next = self.next.entry(client).or_insert(Some(0));
        self.started.insert(op, Started { client, position: *next });
        self.completed_at_start.insert(op, self.highest_completed);
        *next = next.map(|next| next + 1);
    }

    /// Records that `op` was rejected, so that its client retries the same scheduled operation
    /// under a new number.
    pub(super) fn reject(&mut self, op: u64) {
        if let Some(Started { client, position }) = self.started.get(&op) {
            self.next.insert(*client, *position);
        }
    }

    /// Records that the outcome of `op` is unknown. The client may or may not retry, so its later
    /// operations cannot be identified.
    pub(super) fn time_out(&mut self, op: u64) {
        if let Some(Started { client, .. }) = self.started.get(&op) {
            self.next.insert(*client, None);
        }
    }

    pub(super) fn planned(&self, op: u64) -> Option<&'a ClientOp> {
        let Started { client, position } = self.started.get(&op)?;
        let mut later = self.planned.get(client)?.iter().skip((*position)?).copied();
        // Explicit steps may skip operations.
        later.find(|planned| self.calls.get(&op).is_none_or(|stated| planned.call == stated.call))
    }

    /// Describes an operation, for example `client 0 writes 5 to key 1 (operation 7)`.
    pub(super) fn describe_operation(&self, op: u64) -> String {
        let Some(Started { client, position }) = self.started.get(&op) else {
            return format!("operation {op}");
        };
        if let Some(StatedCall { call, is_probe }) = self.calls.get(&op) {
            let caller = if *is_probe { PROBE.to_owned() } else { format!("client {client}") };
            return format!("{caller} {} (operation {op})", words::call(call));
        }

        let probe = position.and_then(|position| self.probes.get(position));
        match self.planned(op) {
            Some(planned) => {
                format!("client {client} {} (operation {op})", words::call(&planned.call))
            }
            None if self.planned.contains_key(client) => {
                format!("operation {op} of client {client}")
            }
            None => {
                let call = probe.map_or_else(|| "sends a request".to_owned(), words::call);
                format!("{PROBE} {call} (operation {op})")
            }
        }
    }
}
