//! Converts maps into events, whether the maps come from EDN or from JSON.
//!
//! A map is either one event with Jepsen's field names, or a whole operation with the times of its
//! call and its return. The first map that is not from the nemesis decides which.

mod etcd;
mod extras;
mod operations;

use extras::Extras;
use operations::Operations;
pub(super) use operations::is_operation;

use super::{
    classify::is_query,
    clock::{Clock, Time},
    datum::Datum,
    events::{Event, Kind},
    fields::{Clients, Fields, Name, is_steps},
    limits::{Meter, heap_bytes},
    unused::Unused,
};
use crate::history::HistoryError;

/// The events of a file, and what else its parser found.
#[derive(Debug, Default)]
pub(super) struct Parsed {
    pub(super) events: Vec<Event>,
    pub(super) clients: Clients,
    pub(super) unused: Unused,
    /// Whether the file marks its values as `[key value]` pairs.
    pub(super) is_keyed: bool,
    /// The unknown fields that might be keys, each with its value in every invocation.
    pub(super) possible_keys: Vec<(String, Vec<Datum>)>,
    /// The error to return instead of a pass, if an unclear outcome was read as unknown.
    pub(super) unclear_outcome: Option<HistoryError>,
    /// The positions in `events` of the replies that may belong to a read, and have neither a result
    /// nor a report of an absent key.
    pub(super) omitted_results: Vec<usize>,
}

/// A reader for the maps of one file.
pub(super) struct JepsenReader<'a> {
    pub(super) meter: Meter<'a>,
    parsed: Parsed,
    extras: Extras,
    clock: Clock,
    /// The timestamps that are not non-negative integers, by the position of their event.
    exact_times: Vec<(usize, Time)>,
    operations: Option<Operations>,
    last_index: Option<u64>,
    nemesis_events: usize,
    /// Whether the verdict depends on which client performed an operation.
    needs_clients: bool,
    has_values: bool,
    /// The line of the first write without a `value` field.
    write_without_value: Option<usize>,
}

/// Returns whether `map` is an event or an operation, rather than unrelated data.
pub(super) fn is_of_history(mut map: Fields) -> bool {
    if is_operation(&map) && operations::names_operation(&map) {
        return true;
    }
    map.take_kind().is_ok_and(|kind| kind == Kind::Invoke || map.has(Name::F))
}

/// Runs the parser `read` without limits. An error is the last element of the result.
pub(super) fn events_of(
    read: impl FnOnce(&mut JepsenReader<'_>) -> Result<(), HistoryError>,
) -> Vec<Result<Event, HistoryError>> {
    let mut reader = JepsenReader::new(Meter::unlimited(), &[], false);
    let error = read(&mut reader).and_then(|()| reader.complete()).err();
    reader.parsed.events.into_iter().map(Ok).chain(error.map(Err)).collect()
}

impl<'a> JepsenReader<'a> {
    /// Creates a reader that ignores the fields named in `ignored`.
    pub(super) fn new(meter: Meter<'a>, ignored: &[String], needs_clients: bool) -> Self {
        Self {
            meter,
            parsed: Parsed::default(),
            extras: Extras::new(ignored, needs_clients),
            clock: Clock::default(),
            exact_times: Vec::new(),
            operations: None,
            last_index: None,
            nemesis_events: 0,
            needs_clients,
            has_values: false,
            write_without_value: None,
        }
    }

    /// Reads the map that starts on `line`.
    pub(super) fn add(&mut self, line: usize, mut map: Fields) -> Result<(), HistoryError> {
        let at_line = |reason| HistoryError::Line { line, reason };
        map.check().map_err(at_line)?;
        self.meter.charge(self.extras.take_new_bytes())?;

        if map.get(Name::Process).is_some_and(is_nemesis) {
            self.nemesis_events += 1;
            if let Ok(kind) = map.take_kind()
                && let Ok(Some(f)) = map.take_operation()
            {
                check_nemesis(kind, &f).map_err(at_line)?;
            }
            return Ok(());
        }

        map.validate(&[Name::Process]).map_err(at_line)?;
        if self.parsed.events.is_empty() && self.operations.is_none() && is_operation(&map) {
            self.operations = Some(Operations::default());
        }
        if let Some(operations) = &mut self.operations {
            let added = operations.add(line, map, &mut self.extras).map_err(at_line)?;
            let Some(operation) = added else { return Ok(()) };
            self.meter.charge(heap_bytes(&operation.id))?;
            for event in operation.events() {
                validate(event).map_err(at_line)?;
                self.meter.charge_event(event)?;
            }
            return Ok(());
        }

        self.parsed.is_keyed |= map.has_pair;
        let event = self.event(line, map).map_err(at_line)?;
        validate(&event).map_err(at_line)?;
        self.meter.charge_event(&event)?;
        self.parsed.events.push(event);
        Ok(())
    }

    /// Removes the event's index from `map`, and checks that the indexes increase.
    fn take_index(&mut self, map: &mut Fields) -> Result<(), String> {
        let Some(index) = map.get(Name::Index).and_then(Datum::as_count) else { return Ok(()) };
        if let Some(last) = self.last_index
            && index <= last
        {
            return Err(format!(
                "index {index} comes after index {last}; sort the events by :index"
            ));
        }

        self.last_index = Some(index);
        map.take(Name::Index);
        Ok(())
    }

    fn event(&mut self, line: usize, mut map: Fields) -> Result<Event, String> {
        let mut kind = map.take_kind()?;
        let f = map.take_operation()?;
        self.take_index(&mut map)?;
        let has_value = map.has(Name::Value);
        let has_process = map.has(Name::Process);
        let key = map.take(Name::Key);
        let mut value = map.take(Name::Value);

        let f = match f {
            Some(f) => f,
            // Elle omits the operation name, so recognize transactions by their value.
            None if kind != Kind::Invoke => String::new(),
            None if is_steps(&value) => "txn".to_owned(),
            None => {
                return Err(map.missing_field_error(
                    "the event has no :f",
                    "f",
                    "add the name of the operation",
                ));
            }
        };
        if kind == Kind::Invoke && !has_value && map.has(Name::Arg) {
            return Err(
                "the event has both :process and :arg; Jepsen's format expects the argument in \
                 :value"
                    .into(),
            );
        }

        self.has_values |= has_value;
        if kind == Kind::Invoke && !has_value && matches!(&f[..], "write" | "put") {
            self.write_without_value.get_or_insert(line);
        }
        let may_be_read = is_query(&f) || f.is_empty();
        if kind == Kind::Ok && may_be_read && !has_value && !extras::reports_absence(&map) {
            self.parsed.omitted_results.push(self.parsed.events.len());
        }

        // Jepsen has no type for a compare-and-set that found another value, so `--convert` marks
        // such an event.
        if kind == Kind::Fail && f == "cas" && map.take_other("swapped", &Datum::Bool(false)) {
            kind = Kind::Ok;
            value = Datum::Bool(false);
        }

        let client = self.parsed.clients.number(map.take(Name::Process));
        // In these formats, `value` holds the argument in an invocation and the result in a
        // completion.
        let (arg, ret) = match kind {
            Kind::Invoke => (value, Datum::Nil),
            Kind::Ok => (Datum::Nil, value),
            Kind::Fail | Kind::Info => (Datum::Nil, Datum::Nil),
        };
        let mut event =
            Event { line, time: None, client, kind, f, key, arg, ret, op: None, index: None };

        let time = match map.take(Name::Time) {
            _ if self.extras.is_ignored("time") => None,
            Datum::Nil => None,
            time => Some(Time::parse(&map.exact("time").unwrap_or(time))?),
        };
        let time = self.extras.record_event_fields(&event, map, time, has_process);
        if let Some(time) = time {
            event.time = self.clock.admit(time)?.as_count();
            if event.time.is_none() {
                self.exact_times.push((self.parsed.events.len(), time));
            }
        }
        Ok(event)
    }

    /// Returns the events, unless ignoring a part of the file could change the verdict.
    pub(super) fn finish(mut self) -> Result<Parsed, HistoryError> {
        self.complete()?;
        Ok(self.parsed)
    }

    fn complete(&mut self) -> Result<(), HistoryError> {
        let parsed = &mut self.parsed;
        parsed.unused.count(self.nemesis_events, "nemesis event");
        self.extras.report(&mut parsed.unused)?;
        parsed.possible_keys = self.extras.take_possible_keys();

        if let Some(operations) = &self.operations {
            self.has_values = operations.has_values;
            self.write_without_value = operations.write_without_value;
        }
        if let Some(line) = self.write_without_value {
            let reason = "this write has no field `value`";
            if !self.has_values {
                let reason = format!("{reason}, and neither has any other event; add the values");
                return Err(HistoryError::Line { line, reason });
            }
            parsed.unused.warnings.push(format!("line {line}: {reason}, so it writes nil"));
        }

        if !self.exact_times.is_empty() {
            rank_times(&mut parsed.events, &self.exact_times);
        }
        match self.operations.take() {
            Some(operations) => operations.finish(parsed, self.needs_clients),
            None => Ok(()),
        }
    }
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
