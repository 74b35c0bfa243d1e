//! Events of a file, and pairing them into operations.
//!
//! A file is a list of "client asked" and "client was told". Pairing is strict: a client waits for
//! one answer at a time, and every answer belongs to the question that is open. Whatever breaks that
//! is named by its line, never repaired. The four kinds of events are Jepsen's.

use std::collections::BTreeMap;

use super::{
    codec::Codec,
    datum::Datum,
    meaning::{Record, Recorder},
};
use crate::{
    hash::FixedSet,
    history::{HistoryError, Operation},
    model::Model,
};

/// What an event tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The client asks.
    Invoke,
    /// It is told the result.
    Ok,
    /// It is told that nothing happened, for certain.
    Fail,
    /// It gives up: the outcome is unknown.
    Info,
}

/// One event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Line it is on, from 1.
    pub line: usize,
    /// When, on the recorder's clock.
    pub time: Option<u64>,
    /// Which client.
    pub client: u64,
    /// What it tells.
    pub kind: Kind,
    /// Name of the operation.
    pub f: String,
    /// Key, where the model has keys.
    pub key: Datum,
    /// What is asked.
    pub arg: Datum,
    /// What is answered. With [`Kind::Fail`] anything but nil is an error, which says nothing of
    /// the state.
    pub ret: Datum,
    /// Id of the operation, where the format has one.
    pub op: Option<u64>,
    /// Hint: log index.
    pub index: Option<u64>,
}

/// Operations in order of invocation.
pub(super) type History<M> = Vec<Operation<<M as Model>::Call, <M as Model>::Reply>>;

/// Where an operation stands in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lines {
    pub(super) asked: u32,
    /// 0: never.
    pub(super) answered: u32,
}

/// What a file says of its operations beside what they mean.
#[derive(Debug)]
pub(super) struct PairedEvents {
    /// For each operation, without those that had no effect for certain.
    pub(super) lines: Vec<Lines>,
    /// Operations asked for, those without effect among them.
    pub(super) asked: usize,
}

/// Pairs `events` into operations, in order of invocation. An operation without an answer, or
/// with an unknown outcome, stays open.
///
/// # Errors
/// The first line that does not fit, or [`HistoryError::Empty`].
pub fn pair<C: Codec>(
    codec: &mut C,
    events: impl IntoIterator<Item = Result<Event, HistoryError>>,
) -> Result<History<C::Model>, HistoryError> {
    let mut events = in_time(events, true);
    let mut record = Recorder::new(codec, events.size_hint().0 / 2 + 1);
    pair_all(&mut record, &mut events, &|client| format!("client {client}"))?;
    if record.history.is_empty() { Err(HistoryError::Empty) } else { Ok(record.history) }
}

/// The same events; if `strict`, up to the first whose time is earlier than that of one before it.
pub(super) fn in_time(
    events: impl IntoIterator<Item = Result<Event, HistoryError>>,
    strict: bool,
) -> impl Iterator<Item = Result<Event, HistoryError>> {
    let mut now = 0;
    events.into_iter().map(move |event| {
        let event = event?;
        if let Some(time) = event.time.filter(|_| strict) {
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

/// An open question: where its operation is, and the line that asked.
struct PendingOperation {
    position: usize,
    op: u64,
    line: usize,
    f: String,
    key: Datum,
    arg: Datum,
    gave_up: bool,
}

/// Pairs `events` into a record; `who` names a client.
///
/// # Errors
/// The first line that does not fit.
pub(super) fn pair_all(
    record: &mut dyn Record,
    events: &mut dyn Iterator<Item = Result<Event, HistoryError>>,
    who: &dyn Fn(u64) -> String,
) -> Result<PairedEvents, HistoryError> {
    let mut open: BTreeMap<u64, PendingOperation> = BTreeMap::new();
    // Most operations have two events.
    let mut lines: Vec<Lines> = Vec::with_capacity(events.size_hint().0 / 2 + 1);
    let mut without_effect: Vec<usize> = Vec::new();
    let mut ids = Ids::default();
    for (endpoint, event) in events.enumerate() {
        let event = event?;
        let Event { line, client, .. } = event;
        let endpoint = endpoint as u64;
        let wrong = |reason: String| HistoryError::Line { line, reason };
        if event.kind == Kind::Invoke {
            // A client that gave up goes on; what it asked for may still happen.
            if let Some(pending) = open.get(&client).filter(|pending| !pending.gave_up) {
                return Err(wrong(format!(
                    "{} invokes an operation while its operation from line {} is still pending; \
                     add an ok, fail or info event for that operation, or give each concurrent \
                     caller its own client id",
                    who(client),
                    pending.line
                )));
            }
            let position = lines.len();
            let op = event.op.unwrap_or(position as u64);
            record.ask(&event, op, endpoint).map_err(wrong)?;
            if event.op.is_some_and(|op| !ids.insert(op)) {
                return Err(wrong(format!(
                    "operation {op} is invoked twice; give each operation its own id"
                )));
            }
            lines.push(Lines { asked: line as u32, answered: 0 });
            let Event { f, key, arg, .. } = event;
            open.insert(
                client,
                PendingOperation { position, op, line, f, key, arg, gave_up: false },
            );
            continue;
        }

        let Some(pending) = open.get_mut(&client).filter(|pending| !pending.gave_up) else {
            return Err(wrong(format!(
                "{} receives a response but has no pending operation; add an event of type \
                 invoke before this line",
                who(client)
            )));
        };
        check_response(&event, pending, who).map_err(wrong)?;
        let position = pending.position;
        let known = record.answer(position, &event, endpoint).map_err(wrong)?;
        if known || event.kind == Kind::Info {
            lines[position].answered = line as u32;
        } else {
            without_effect.push(position);
        }
        if event.kind == Kind::Info {
            pending.gave_up = true;
        } else {
            open.remove(&client);
        }
    }
    let asked = lines.len();
    if !without_effect.is_empty() {
        let mut kept = vec![true; asked];
        without_effect.iter().for_each(|&position| kept[position] = false);
        record.retain(&kept);
        let mut kept = kept.iter();
        lines.retain(|_| kept.next().is_none_or(|kept| *kept));
    }
    Ok(PairedEvents { lines, asked })
}

/// Whether `event` belongs to the question that is open.
fn check_response(
    event: &Event,
    pending: &PendingOperation,
    who: &dyn Fn(u64) -> String,
) -> Result<(), String> {
    let Event { client, .. } = *event;
    let op = pending.op;
    // Some leave the name out where it is the same.
    if pending.f != event.f && !event.f.is_empty() {
        return Err(format!(
            "this is a response to {:?}, but {} invoked {:?} on line {}; a response must name \
             the same operation as its invocation",
            event.f,
            who(client),
            pending.f,
            pending.line
        ));
    }
    if let Some(other) = event.op.filter(|&other| other != op) {
        return Err(format!(
            "this is a response to operation {other}, but the pending operation of {} is {op}; \
             a response must have the same id as its invocation",
            who(client)
        ));
    }
    for (name, said, asked) in
        [("key", &event.key, &pending.key), ("argument", &event.arg, &pending.arg)]
    {
        if *said != Datum::Nil && said != asked {
            return Err(format!(
                "the {name} is {said}, but the invocation on line {} has {asked}; use the same \
                 {name} in both events",
                pending.line
            ));
        }
    }
    Ok(())
}

/// Ids seen. They rise in most files, and then the last one tells everything.
#[derive(Debug, Default)]
struct Ids {
    last: Option<u64>,
    rising: Vec<u64>,
    all: FixedSet<u64>,
}

impl Ids {
    /// `false` if it was there.
    fn insert(&mut self, id: u64) -> bool {
        if self.all.is_empty() {
            if self.last.is_none_or(|last| last < id) {
                self.last = Some(id);
                self.rising.push(id);
                return true;
            }
            self.all.extend(core::mem::take(&mut self.rising));
        }
        self.all.insert(id)
    }
}
