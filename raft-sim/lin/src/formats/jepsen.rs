//! Converts maps into events, whether the maps come from EDN or from JSON.
//!
//! A map is either one event with Jepsen's field names, or a whole operation with the times of its
//! call and its return. The first map that is not from the nemesis decides which.

mod etcd;
mod extras;
mod missing;
mod operations;
mod request;

use extras::Extras;
use missing::MissingValues;
use operations::Operations;

use super::{
    ReadOptions,
    classify::{is_absence, is_query, is_write},
    clock::{Clock, Time},
    datum::Datum,
    edn::Maps,
    events::{Event, Kind},
    fields::{Clients, Fields, is_steps},
    limits::Meter,
    unused::Unused,
};
use crate::{Level, history::HistoryError};

/// The names of the fields that events and whole operations share. The first that occurs counts.
const CLIENT: &[&str] = &["process", "clientid", "client", "thread"];
const FOUND: &[&str] = &["found", "exists"];

/// The names of the timestamp of an event.
const TIME: &[&str] = &["time", "timestamp", "ts", "t", "timems", "timeus", "timens"];
/// The names of the fields with which an event may contradict its type `ok`.
const OUTCOME: &[&str] = &["error", "err", "exception", "status", "outcome"];

/// The events of a file, and what else its parser found.
#[derive(Debug, Default)]
pub(super) struct Parsed {
    pub(super) events: Vec<Event>,
    pub(super) clients: Clients,
    pub(super) unused: Unused,
    /// Whether the file marks its values as `[key value]` pairs.
    pub(super) is_keyed: bool,
}

/// Returns whether `map` is an event or an operation, rather than unrelated data.
pub(super) fn is_of_history(map: &Fields<'_>) -> bool {
    if operations::is_operation(map) && request::is_named(map) {
        return true;
    }
    map.kind_in("type").is_some_and(|kind| kind == Kind::Invoke || map.has(&["f"]))
}

/// Converts the `maps` of a file into events for a check at `level`.
pub(super) fn parse(
    maps: Maps<'_>,
    mut meter: Meter<'_>,
    read: &ReadOptions,
    level: Level,
) -> Result<Parsed, HistoryError> {
    let mut context =
        Context { read, extras: Extras::default(), missing: MissingValues::default() };
    let mut form = None;
    let mut nemesis_events = 0;

    for map in maps {
        let (line, mut map) = map?;
        let at_line = |reason| HistoryError::Line { line, reason };
        if map.get(&["process"]).is_some_and(is_nemesis) {
            nemesis_events += 1;
            if let (Some(kind), Ok(Some(f))) = (map.kind_in("type"), map.take_operation()) {
                check_nemesis(kind, &f).map_err(at_line)?;
            }
            continue;
        }

        context.remove_ignored(&mut map);
        let added = match form.get_or_insert_with(|| Form::of(&map)) {
            Form::Events(events) => events.add(line, map, &mut context),
            Form::Operations(operations) => operations.add(line, map, &mut context),
        };
        for event in added.map_err(at_line)? {
            validate(event).map_err(at_line)?;
            meter.charge_event(event)?;
        }
        meter.charge(context.extras.take_new_bytes())?;
    }

    let mut unused = Unused::default();
    unused.count(nemesis_events, "nemesis event");
    context.extras.report(&mut unused)?;

    let parsed = match form {
        Some(Form::Events(events)) => events.finish(unused),
        Some(Form::Operations(operations)) => operations.finish(unused, read, level)?,
        None => Parsed { unused, ..Parsed::default() },
    };
    context.missing.check(&parsed.events, read)?;
    Ok(parsed)
}

/// The options, and the records about a file that both of its forms need.
struct Context<'a> {
    read: &'a ReadOptions,
    extras: Extras,
    missing: MissingValues,
}

impl Context<'_> {
    /// Removes the fields that the user asked to ignore.
    fn remove_ignored(&mut self, map: &mut Fields<'_>) {
        self.extras.record_harmless(map.split_off(&self.read.ignored_fields));
    }
}

/// The maps of a file that have been read so far.
enum Form {
    Events(Events),
    Operations(Operations),
}

impl Form {
    fn of(first: &Fields<'_>) -> Self {
        if operations::is_operation(first) {
            Self::Operations(Operations::default())
        } else {
            Self::Events(Events::default())
        }
    }
}

/// The events of a file that has one map per event.
#[derive(Default)]
struct Events {
    parsed: Parsed,
    clock: Clock,
    /// The timestamps that are not non-negative integers, by the position of their event.
    exact_times: Vec<(usize, Time)>,
    last_index: Option<u64>,
}

impl Events {
    /// Reads the map that starts on `line`, and returns its event.
    fn add(
        &mut self,
        line: usize,
        mut map: Fields<'_>,
        context: &mut Context<'_>,
    ) -> Result<&[Event], String> {
        let mut kind = map.take_kind()?;
        let mut value = map.take(&["value"]);
        let f = match map.take_operation()? {
            Some(f) => f,
            // Elle omits the operation name, so recognize transactions by their value.
            None if kind != Kind::Invoke => String::new(),
            None if value.as_ref().is_some_and(is_steps) => "txn".to_owned(),
            None => return Err("the event has no `f`; add the name of the operation".into()),
        };

        // Jepsen has no type for a compare-and-set that found another value, so `--convert` marks
        // such an event.
        if kind == Kind::Fail && f == "cas" && map.get(&["swapped"]) == Some(&Datum::Bool(false)) {
            kind = Kind::Ok;
            value = map.take(&["swapped"]);
        }

        let may_be_read = kind == Kind::Ok && (is_query(&f) || f.is_empty());
        if may_be_read && value.as_ref().is_none_or(|value| *value == Datum::Nil) {
            let is_absent = take_absence(&mut map, &mut context.extras);
            if !is_absent && value.is_none() {
                context.missing.record_read(line);
            }
        } else if kind == Kind::Invoke && value.is_none() {
            context.missing.record_call(line, &f);
        }

        let process = map.take(CLIENT).unwrap_or_default();
        process.validate()?;
        let client = self.parsed.clients.number(process);
        self.parsed.is_keyed |= map.has_pair();
        self.take_index(&mut map)?;
        let time = if context.read.ignores("time") { None } else { self.take_time(&mut map)? };

        // `value` holds the argument in an invocation and the result in a completion.
        let (arg, ret) = match kind {
            Kind::Invoke => (value.unwrap_or_default(), Datum::Nil),
            Kind::Ok => (Datum::Nil, value.unwrap_or_default()),
            Kind::Info if is_write(&f) => (Datum::Nil, value.unwrap_or_default()),
            Kind::Fail | Kind::Info => (Datum::Nil, Datum::Nil),
        };
        let key = map.take_or_nil("key");
        let event = Event { line, time, client, kind, f, key, arg, ret, op: None, index: None };

        match kind {
            Kind::Invoke => context.extras.record_call(line, map),
            Kind::Ok => context.extras.record_reply(&event, map),
            Kind::Fail | Kind::Info => context.extras.record_harmless(map),
        }
        Ok(core::slice::from_ref(self.parsed.events.push_mut(event)))
    }

    /// Removes the event's index from `map`, and checks that the indexes increase.
    fn take_index(&mut self, map: &mut Fields<'_>) -> Result<(), String> {
        let Some(index) = map.get(&["index"]).and_then(Datum::as_count) else { return Ok(()) };
        if let Some(last) = self.last_index
            && index <= last
        {
            return Err(format!(
                "index {index} comes after index {last}; sort the events by :index"
            ));
        }

        self.last_index = Some(index);
        map.take(&["index"]);
        Ok(())
    }

    /// Removes the timestamp of the next event from `map`, and returns it if it is a count.
    fn take_time(&mut self, map: &mut Fields<'_>) -> Result<Option<u64>, String> {
        let Some(time) = map.take(TIME).filter(|time| *time != Datum::Nil) else { return Ok(None) };
        let time = Time::parse(&time)
            .and_then(|time| self.clock.admit(time))
            .map_err(|reason| format!("{reason}, or pass --ignore-field time"))?;

        if time.as_count().is_none() {
            self.exact_times.push((self.parsed.events.len(), time));
        }
        Ok(time.as_count())
    }

    fn finish(mut self, unused: Unused) -> Parsed {
        if !self.exact_times.is_empty() {
            rank_times(&mut self.parsed.events, &self.exact_times);
        }
        Parsed { unused, ..self.parsed }
    }
}

/// Removes the fields of `map` which report that the key was absent. Returns whether there are any.
fn take_absence(map: &mut Fields<'_>, extras: &mut Extras) -> bool {
    let mut is_absent = false;
    if map.get(FOUND) == Some(&Datum::Bool(false)) {
        is_absent = true;
        extras.record_harmless(map.split_off(FOUND));
    }
    if map.get(OUTCOME).is_some_and(is_absence) {
        is_absent = true;
        extras.record_harmless(map.split_off(OUTCOME));
    }
    is_absent
}

/// Fails if a part of `event` that the check uses holds an invalid value.
fn validate(event: &Event) -> Result<(), String> {
    // The argument of a read is ignored, unless it is a list that may hold a key.
    if !matches!(&event.f[..], "read" | "get") || event.arg.as_atom().is_none() {
        event.arg.validate()?;
    }
    event.key.validate()?;
    event.ret.validate()
}

/// Returns whether `process` is the nemesis, Jepsen's fault injector.
pub(super) fn is_nemesis(process: &Datum) -> bool {
    process.word().is_some_and(|word| word.eq_ignore_ascii_case("nemesis"))
}

/// Checks that an event of the nemesis can be ignored.
pub(super) fn check_nemesis(kind: Kind, f: &str) -> Result<(), String> {
    if kind == Kind::Ok && (is_query(f) || matches!(f, "write" | "put" | "cas" | "txn")) {
        return Err(format!(
            "the nemesis completes a {f}, but only the operations of clients are checked; give \
             this process a number"
        ));
    }
    Ok(())
}

/// Replaces each timestamp by its rank, which is an integer and keeps the order.
fn rank_times(events: &mut [Event], exact: &[(usize, Time)]) {
    let whole = events
        .iter()
        .enumerate()
        .filter_map(|(at, event)| Some((at, Time::parse(&Datum::Int(event.time?.into())).ok()?)));
    let mut all: Vec<(usize, Time)> = whole.chain(exact.iter().copied()).collect();
    all.sort_by_key(|&(_, time)| time);

    for (rank, tied) in (0..).zip(all.chunk_by(|(_, a), (_, b)| a == b)) {
        for &(at, _) in tied {
            events[at].time = Some(rank);
        }
    }
}
