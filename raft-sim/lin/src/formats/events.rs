//! The events of a history file, and their pairing into operations.
//!
//! A file is a sequence of invocation and completion events, with the four event types that Jepsen
//! uses. Pairing is strict. Each client has at most one pending operation, and a completion must
//! match it. Any violation of these rules is reported with its line number.

use std::collections::BTreeMap;

use super::{
    codec::{Codec, start_of},
    datum::Datum,
    decoded::{Record, Recorder},
};
use crate::{
    hash::FixedSet,
    history::{HistoryError, Operation},
    model::Model,
};

/// The type of an event, as in Jepsen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The client invokes an operation.
    Invoke,
    /// The operation succeeded, and the client received its result.
    Ok,
    /// The operation definitely had no effect.
    Fail,
    /// The outcome is unknown, for example after a timeout.
    Info,
}

/// One invocation or completion in a history file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Event {
    /// The line number of the event, starting at 1.
    pub(super) line: usize,
    /// The timestamp on the recorder's clock, or its rank among the file's timestamps. `None` if no
    /// timestamp was read.
    pub(super) time: Option<u64>,
    /// The id of the client.
    pub(super) client: u64,
    /// Whether this is an invocation or one of the three kinds of completion.
    pub(super) kind: Kind,
    /// The name of the operation, such as `read`.
    pub(super) f: String,
    /// The key, or nil if the event names none.
    pub(super) key: Datum,
    /// The argument of the operation.
    pub(super) arg: Datum,
    /// The result of the operation. For [`Kind::Fail`], any value other than nil denotes an error,
    /// which reveals nothing about the state.
    pub(super) ret: Datum,
    /// The id of the operation, if the format has ids.
    pub(super) op: Option<u64>,
    /// The log index that the system reported for the operation, used as a hint for the order.
    pub(super) index: Option<u64>,
}

/// The operations of a history, in order of invocation.
pub(super) type History<M> = Vec<Operation<<M as Model>::Call, <M as Model>::Reply>>;

/// The line numbers of an operation's invocation and completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lines {
    pub(super) invocation: u32,
    /// The line of the completion, or [`Lines::NO_COMPLETION`].
    pub(super) completion: u32,
}

impl Lines {
    /// The value of `completion` if the file has none. Line numbers start at 1.
    pub(super) const NO_COMPLETION: u32 = 0;
}

/// The source locations and the count of the operations in a file.
#[derive(Debug)]
pub(super) struct PairedEvents {
    /// The line numbers of each operation, excluding those that definitely had no effect.
    pub(super) lines: Vec<Lines>,
    /// The number of operations invoked, including those that had no effect.
    pub(super) invocations: usize,
    /// The operations that were dropped because they failed.
    pub(super) failures: Vec<Failure>,
}

/// An operation that definitely had no effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    /// The position of the operation among all that were invoked.
    pub(super) operation: usize,
    /// The position of its completion among the events.
    pub(super) event: usize,
}

/// Pairs `events` into operations, in order of invocation. An operation with no completion, or with
/// an `info` completion, has an unknown outcome. A failed operation is dropped, unless the codec
/// reads its failure as a reply.
///
/// # Errors
/// Returns the first line that is invalid, cannot be paired or goes back in time, or
/// [`HistoryError::Empty`] if no operation remains.
pub(super) fn pair<C: Codec>(
    codec: &mut C,
    events: impl IntoIterator<Item = Result<Event, HistoryError>>,
) -> Result<History<C::Model>, HistoryError> {
    let mut events = check_time_order(events, true);
    let mut record = Recorder::new(codec, events.size_hint().0 / 2 + 1);
    pair_all(&mut record, &mut events, &|client| format!("client {client}"))?;
    if record.history.is_empty() { Err(HistoryError::Empty) } else { Ok(record.history) }
}

/// Passes `events` through. If `strict` is set, an event with an earlier timestamp than its
/// predecessors becomes an error.
pub(super) fn check_time_order(
    events: impl IntoIterator<Item = Result<Event, HistoryError>>,
    strict: bool,
) -> impl Iterator<Item = Result<Event, HistoryError>> {
    let mut now = 0;
    events.into_iter().map(move |event| {
        let event = event?;
        if strict && let Some(time) = event.time {
            if time < now {
                let reason =
                    format!("time goes backwards, from {now} to {time}; sort the events by time");
                return Err(HistoryError::Line { line: event.line, reason });
            }
            now = time;
        }
        Ok(event)
    })
}

/// A client's pending invocation, with its index in the history and its line number.
struct PendingOperation {
    position: usize,
    op: u64,
    line: usize,
    f: String,
    key: Datum,
    arg: Datum,
    gave_up: bool,
}

/// Pairs `events` into operations and adds them to `record`. `client_name` formats a client for
/// error messages.
///
/// # Errors
/// Returns the first line that is invalid or cannot be paired.
pub(super) fn pair_all(
    record: &mut dyn Record,
    events: &mut dyn Iterator<Item = Result<Event, HistoryError>>,
    client_name: &dyn Fn(u64) -> String,
) -> Result<PairedEvents, HistoryError> {
    // Most operations have two events, so reserve half as many.
    let lines = Vec::with_capacity(events.size_hint().0 / 2 + 1);
    let mut pairing = Pairing {
        record,
        client_name,
        pending: BTreeMap::new(),
        lines,
        failures: Vec::new(),
        ids: Ids::default(),
    };

    for (time, event) in (0..).zip(events) {
        let event = event?;
        let line = event.line;
        let result = match event.kind {
            Kind::Invoke => pairing.invoke(event, time),
            Kind::Ok | Kind::Fail | Kind::Info => pairing.complete(&event, time),
        };
        result.map_err(|reason| HistoryError::Line { line, reason })?;
    }
    Ok(pairing.finish())
}

/// The state of [`pair_all`]. The position of an event in the file serves as its time.
struct Pairing<'a> {
    record: &'a mut dyn Record,
    client_name: &'a dyn Fn(u64) -> String,
    /// The last operation of each client, until it completes with a known outcome.
    pending: BTreeMap<u64, PendingOperation>,
    lines: Vec<Lines>,
    failures: Vec<Failure>,
    ids: Ids,
}

impl Pairing<'_> {
    fn invoke(&mut self, event: Event, time: u64) -> Result<(), String> {
        // After an unknown outcome, the client may invoke again while the earlier operation can
        // still take effect.
        if let Some(pending) = self.pending.get(&event.client)
            && !pending.gave_up
        {
            return Err(format!(
                "{} invokes an operation while its operation from line {} is still pending; \
                 add an ok, fail or info event for that operation, or give each concurrent \
                 caller its own client id",
                (self.client_name)(event.client),
                pending.line
            ));
        }

        let position = self.lines.len();
        let op = event.op.unwrap_or(position as u64);
        self.record.invoke(&event, op, time)?;
        if event.op.is_some() && !self.ids.insert(op) {
            return Err(format!("operation {op} is invoked twice; give each operation its own id"));
        }

        let Event { line, client, f, key, arg, .. } = event;
        let pending = PendingOperation { position, op, line, f, key, arg, gave_up: false };
        self.lines.push(Lines { invocation: line as u32, completion: Lines::NO_COMPLETION });
        self.pending.insert(client, pending);
        Ok(())
    }

    fn complete(&mut self, event: &Event, time: u64) -> Result<(), String> {
        let client = event.client;
        let Some(pending) = self.pending.get_mut(&client).filter(|pending| !pending.gave_up) else {
            return Err(format!(
                "{} receives a response but has no pending operation; add an event of type \
                 invoke before this line",
                (self.client_name)(client)
            ));
        };
        check_response(event, pending, self.client_name)?;

        let position = pending.position;
        let has_reply = self.record.complete(position, event, time)?;
        if has_reply || event.kind == Kind::Info {
            self.lines[position].completion = event.line as u32;
        } else {
            self.failures.push(Failure { operation: position, event: time as usize });
        }

        if event.kind == Kind::Info {
            pending.gave_up = true;
        } else {
            self.pending.remove(&client);
        }
        Ok(())
    }

    /// Removes the failed operations from the history.
    fn finish(self) -> PairedEvents {
        let Self { record, mut lines, failures, .. } = self;
        let invocations = lines.len();

        if !failures.is_empty() {
            let mut kept = vec![true; invocations];
            for failure in &failures {
                kept[failure.operation] = false;
            }
            record.retain(&kept);
            let mut kept = kept.iter();
            lines.retain(|_| kept.next().is_none_or(|kept| *kept));
        }
        PairedEvents { lines, invocations, failures }
    }
}

/// Checks that the completion `event` matches the `pending` invocation.
fn check_response(
    event: &Event,
    pending: &PendingOperation,
    client_name: &dyn Fn(u64) -> String,
) -> Result<(), String> {
    let Event { client, .. } = *event;
    let op = pending.op;

    // Some tools omit the operation name in a completion.
    if pending.f != event.f && !event.f.is_empty() {
        return Err(format!(
            "this is a response to {:?}, but {} invoked {:?} on line {}; a response must name \
             the same operation as its invocation",
            event.f,
            client_name(client),
            pending.f,
            pending.line
        ));
    }

    if let Some(other) = event.op.filter(|&other| other != op) {
        return Err(format!(
            "this is a response to operation {other}, but the pending operation of {} is {op}; \
             a response must have the same id as its invocation",
            client_name(client)
        ));
    }

    for (name, completed, invoked) in
        [("key", &event.key, &pending.key), ("argument", &event.arg, &pending.arg)]
    {
        if *completed != Datum::Nil && completed != invoked {
            return Err(format!(
                "the {name} is {}, but the invocation on line {} has {}; use the same \
                 {name} in both events",
                start_of(completed),
                pending.line,
                start_of(invoked)
            ));
        }
    }
    Ok(())
}

/// A set of operation ids, optimized for the common case in which they are ascending.
#[derive(Debug, Default)]
struct Ids {
    /// The ids while they are ascending. The first exception moves them to `all`.
    ascending: Vec<u64>,
    all: FixedSet<u64>,
}

impl Ids {
    /// Inserts `id`. Returns `false` if it was already present.
    fn insert(&mut self, id: u64) -> bool {
        if self.all.is_empty() {
            if self.ascending.last().is_none_or(|&last| last < id) {
                self.ascending.push(id);
                return true;
            }
            self.all.extend(core::mem::take(&mut self.ascending));
        }
        self.all.insert(id)
    }
}
