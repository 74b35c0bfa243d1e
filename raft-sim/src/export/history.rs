//! Exports the client history in the EDN format of a Jepsen register test, with one map per
//! invocation or completion.
//!
//! Each value is a `[key value]` pair with the tag of a Clojure `MapEntry`. In a plain vector,
//! `jepsen.independent` would find no key, and would pass the history without checking it.
//!
//! A register supports read, write and compare-and-set, whereas a key in the simulator holds a
//! list. The export therefore reports the last element of a list, and treats an append as a write.
//! A linearizable history remains linearizable in this form.

use std::collections::{BTreeMap, BTreeSet};

use super::Refused;
use crate::{
    explain::evidence::{self, Evidence, OperationStep},
    lin::{formats::edn::PAIR_TAG, history::Operation},
    outcome::{Line, RunOutcome, Verdict},
    units::Ns,
    workload::kv::{Call, Reply},
};

/// Returns the history of `outcome` as EDN. Fails if the history is empty.
pub(super) fn edn(outcome: &RunOutcome) -> Result<String, Refused> {
    let history = &outcome.history;
    if history.is_empty() {
        let why = match outcome.verdict {
            Verdict::Panic { .. } => "the run ended in a panic, which discarded it",
            _ => "no client sent a request",
        };
        return Err(Refused(format!("there is no client history because {why}")));
    }

    let mut events = Vec::with_capacity(history.len() * 2);
    for operation in history {
        events.push(Event::invocation(operation));
        events.push(Event::completion(operation));
    }
    events.sort_by_key(|event| (event.at, event.operation.op));

    let times = Times::of(&outcome.trace);
    let last = outcome.trace.last().map_or(0, |line| line.t);
    let mut processes = Processes::of(history);
    let mut text = String::new();
    for (index, Event { operation, kind, .. }) in events.into_iter().enumerate() {
        let begins = kind == "invoke";
        let process = if begins { processes.begin(operation) } else { processes.end(operation) };
        let known_times = if begins { &times.begun } else { &times.returned };
        let time = known_times.get(&operation.op).copied().unwrap_or(last);
        let (f, value) = function_and_value(operation, kind == "ok");
        text.push_str(&format!(
            "{{:process {process}, :type :{kind}, :f :{f}, :value {PAIR_TAG}[{} {value}], \
             :time {time}, :index {index}}}\n",
            operation.call.key()
        ));
    }
    Ok(text)
}

/// The invocation or the completion of an operation.
struct Event<'a> {
    /// The position in the order of all events.
    at: u64,
    operation: &'a Operation,
    /// Jepsen's `:type`.
    kind: &'static str,
}

impl<'a> Event<'a> {
    fn invocation(operation: &'a Operation) -> Self {
        Self { at: operation.invoked, operation, kind: "invoke" }
    }

    fn completion(operation: &'a Operation) -> Self {
        let Some(at) = operation.returned else {
            // The outcome is unknown, so the operation stays pending until the end.
            return Self { at: u64::MAX, operation, kind: "info" };
        };

        let has_failed = matches!(operation.reply, Some(Reply::Swapped { ok: false }));
        Self { at, operation, kind: if has_failed { "fail" } else { "ok" } }
    }
}

/// Returns the `:f` name and the value of an operation. A read includes its result only if
/// `has_result` is set.
fn function_and_value(operation: &Operation, has_result: bool) -> (&'static str, String) {
    match (&operation.call, &operation.reply) {
        (Call::Get { .. }, Some(Reply::Value { value: Some(list) })) if has_result => {
            ("read", number(list.last().copied()))
        }
        (Call::Get { .. }, _) => ("read", number(None)),
        (Call::Put { value, .. } | Call::Append { value, .. }, _) => {
            ("write", number(Some(*value)))
        }
        (Call::Delete { .. }, _) => ("write", number(None)),
        (Call::Cas { old, new, .. }, _) => {
            ("cas", format!("[{} {}]", number(*old), number(Some(*new))))
        }
    }
}

/// Formats an optional value. EDN integers beyond the signed 64-bit range need the `N` suffix.
fn number(value: Option<u64>) -> String {
    match value {
        None => "nil".to_owned(),
        Some(value) if i64::try_from(value).is_err() => format!("{value}N"),
        Some(value) => value.to_string(),
    }
}

/// The simulated times of the client operations, by operation number.
#[derive(Default)]
struct Times {
    begun: BTreeMap<u64, Ns>,
    returned: BTreeMap<u64, Ns>,
}

impl Times {
    fn of(lines: &[Line]) -> Self {
        let mut times = Self::default();
        for line in lines {
            for fact in evidence::of_kind(&line.rest, "operation") {
                match fact {
                    Evidence::Operation { op, step: OperationStep::Begun { .. } } => {
                        times.begun.insert(op, line.t);
                    }
                    Evidence::Operation { op, step: OperationStep::Returned { .. } } => {
                        times.returned.insert(op, line.t);
                    }
                    _ => {}
                }
            }
        }
        times
    }
}

/// The assignment of operations to Jepsen processes. A process has one operation at a time and is
/// never reused after an unknown outcome, so such a client continues as a new process.
struct Processes {
    clients: u64,
    busy: BTreeSet<u64>,
    by_operation: BTreeMap<u64, u64>,
}

impl Processes {
    fn of(history: &[Operation]) -> Self {
        let clients = history.iter().map(|operation| operation.client + 1).max().unwrap_or(1);
        Self { clients, busy: BTreeSet::new(), by_operation: BTreeMap::new() }
    }

    fn begin(&mut self, operation: &Operation) -> u64 {
        let mut process = operation.client;
        while !self.busy.insert(process) {
            process += self.clients;
        }
        self.by_operation.insert(operation.op, process);
        process
    }

    fn end(&mut self, operation: &Operation) -> u64 {
        let process = self.by_operation.get(&operation.op).copied().unwrap_or(operation.client);
        self.busy.remove(&process);
        process
    }
}
