//! What clients saw, as a Jepsen test of registers writes it: one EDN map an event.
//!
//! Values are `[key value]`, which `jepsen.independent` takes apart. Registers know reads, writes and
//! compare-and-sets; a key here holds a list. So of each list its last value is told, and what appends
//! to it writes. Whatever has an order has one in this form too.

use std::collections::{BTreeMap, BTreeSet};

use super::Refused;
use crate::{
    lin::history::Operation,
    outcome::{Line, RunOutcome, Verdict},
    story::cluster::notes,
    units::Ns,
    workload::kv::{Call, Reply},
};

/// The history of `outcome`.
pub(super) fn edn(outcome: &RunOutcome) -> Result<String, Refused> {
    let history = &outcome.history;
    if history.is_empty() {
        let why = match outcome.verdict {
            Verdict::Panic { .. } => "the run ended in a panic, which discarded it",
            _ => "no client sent a request",
        };
        return Err(Refused(format!("there is no client history because {why}")));
    }
    let mut ends: Vec<(u64, &Operation, &str)> = Vec::with_capacity(history.len() * 2);
    for operation in history {
        ends.push((operation.invoked, operation, "invoke"));
        // Nobody knows what became of it: so it is open to the end.
        let (at, kind) = match (operation.returned, &operation.reply) {
            (None, _) => (u64::MAX, "info"),
            (Some(at), Some(Reply::Swapped { ok: false })) => (at, "fail"),
            (Some(at), _) => (at, "ok"),
        };
        ends.push((at, operation, kind));
    }
    ends.sort_by_key(|(at, operation, _)| (*at, operation.op));
    let (times, last) = times(&outcome.trace);
    let mut processes = Processes::of(history);
    let mut text = String::new();
    for (index, (_, operation, kind)) in ends.into_iter().enumerate() {
        let begins = kind == "invoke";
        let process = if begins { processes.begin(operation) } else { processes.end(operation) };
        let time = times.get(&(operation.op, begins)).copied().unwrap_or(last);
        let (f, value) = function_and_value(operation, kind == "ok");
        text.push_str(&format!(
            "{{:process {process}, :type :{kind}, :f :{f}, :value [{} {value}], :time {time}, \
             :index {index}}}\n",
            operation.call.key()
        ));
    }
    Ok(text)
}

/// Name and value of an operation; with what it saw if it was `answered`.
fn function_and_value(operation: &Operation, answered: bool) -> (&'static str, String) {
    match (&operation.call, &operation.reply) {
        (Call::Get { .. }, Some(Reply::Value { value: Some(list) })) if answered => {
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

/// Readers expect 64 bits with a sign, unless they are told.
fn number(value: Option<u64>) -> String {
    match value {
        None => "nil".to_owned(),
        Some(value) if i64::try_from(value).is_err() => format!("{value}N"),
        Some(value) => value.to_string(),
    }
}

/// When each operation began (`true`) and ended (`false`), and when the run did.
fn times(lines: &[Line]) -> (BTreeMap<(u64, bool), Ns>, Ns) {
    let mut times = BTreeMap::new();
    for line in lines {
        for note in notes(line) {
            let (op, begins) = match note.split(' ').collect::<Vec<_>>()[..] {
                ["client", _, "begins", "operation", op] => (op, true),
                ["operation", op, "returns", ..] => (op, false),
                _ => continue,
            };
            if let Ok(op) = op.parse() {
                times.insert((op, begins), line.t);
            }
        }
    }
    (times, lines.last().map_or(0, |line| line.t))
}

/// A process of Jepsen's has one operation at a time, and none after one of unknown outcome: a client
/// that goes on does so as another process.
struct Processes {
    clients: u64,
    busy: BTreeSet<u64>,
    of: BTreeMap<u64, u64>,
}

impl Processes {
    fn of(history: &[Operation]) -> Self {
        let clients = history.iter().map(|operation| operation.client + 1).max().unwrap_or(1);
        Self { clients, busy: BTreeSet::new(), of: BTreeMap::new() }
    }

    fn begin(&mut self, operation: &Operation) -> u64 {
        let mut process = operation.client;
        while !self.busy.insert(process) {
            process += self.clients;
        }
        self.of.insert(operation.op, process);
        process
    }

    fn end(&mut self, operation: &Operation) -> u64 {
        let process = self.of.get(&operation.op).copied().unwrap_or(operation.client);
        self.busy.remove(&process);
        process
    }
}
