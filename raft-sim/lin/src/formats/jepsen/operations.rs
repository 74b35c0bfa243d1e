//! Reads histories with one map per operation, as programs that use Porcupine save them.
//!
//! An example is `{"ClientId":0,"Input":{"Op":"put","Key":"a","Value":1},"Call":10,"Output":{},
//! "Return":20}`. Only the times define the order. As in Porcupine, an interval includes both of
//! its ends, so an operation that is called at the time of another's return overlaps it.

mod interpret;

use std::collections::{BTreeMap, BTreeSet};

use interpret::Evidence;

use super::{Parsed, etcd, extras::Extras};
use crate::{
    formats::{
        classify::{is_query, is_zero},
        clock::{Clock, Time},
        datum::Datum,
        events::{Event, Kind},
        fields::{Fields, Name, kind_named, plain_name},
    },
    history::HistoryError,
};

/// The accepted names of each field, in lowercase and without separators.
const CALL: &str = "call calltime start starttime begin invoke invoked invoketime";
const RETURN: &str = "return returntime end endtime finish returned completed completetime";
const CLIENT: &str = "clientid client process thread";
const INPUT: &str = "input request";
const OUTPUT: &str = "output response result ret";
const OPERATION: &str = "f op operation optype type kind method";
const VALUE: &str = "value val arg";
const RESULT: &str = "value val result";
const ERROR: &str = "error err";
const SUCCESS: &str = "ok success succeeded swapped";
const FOUND: &str = "found exists";
const UNKNOWN: &str = "unknown timeout timedout";

fn is_among(name: &str, names: &str) -> bool {
    let name = plain_name(name);
    names.split(' ').any(|known| known == name)
}

/// Returns whether `map` is a whole operation rather than one event.
pub(in crate::formats) fn is_operation(map: &Fields) -> bool {
    !map.is_invocation() && map.other.iter().any(|(name, _)| is_among(name, CALL))
}

/// Returns whether `map` has an input or the name of an operation.
pub(super) fn names_operation(map: &Fields) -> bool {
    let is_named = |name: &str| is_among(name, INPUT) || is_among(name, OPERATION);
    map.has(Name::F) || map.has(Name::Op) || map.other.iter().any(|(name, _)| is_named(name))
}

/// Returns whether `map` gives its output or its result as null, rather than omitting it.
fn has_null_result(map: &Fields) -> bool {
    let is_result = |name: &str| is_among(name, OUTPUT) || is_among(name, RESULT);
    [Name::Value, Name::Ret].into_iter().any(|name| map.get(name) == Some(&Datum::Nil))
        || map.other.iter().any(|(name, value)| *value == Datum::Nil && is_result(name))
}

/// The entries of a map that have not been used yet.
#[derive(Debug, Default)]
pub(super) struct Entries(Vec<(String, Datum)>);

impl Entries {
    /// Returns the entries of `value`, or none if it is not a map.
    pub(super) fn of(value: Datum) -> Self {
        let Datum::Map(entries) = value else { return Self::default() };
        let name = |key: &Datum| key.word().map_or_else(|| key.to_string(), str::to_owned);
        Self(entries.into_iter().map(|(key, value)| (name(&key), value)).collect())
    }

    pub(super) fn has(&self, names: &str) -> bool {
        self.0.iter().any(|(name, _)| is_among(name, names))
    }

    /// Removes and returns the entry with the first of `names` that occurs, or else returns nil.
    pub(super) fn take(&mut self, names: &str) -> Datum {
        let position = |wanted| self.0.iter().position(|(name, _)| is_among(name, wanted));
        names.split(' ').find_map(position).map_or(Datum::Nil, |at| self.0.remove(at).1)
    }

    /// Removes and returns the entries that describe an outcome, such as `error`.
    fn take_outcome_fields(&mut self) -> Self {
        let is_outcome =
            |name: &str| [ERROR, SUCCESS, FOUND, UNKNOWN].iter().any(|names| is_among(name, names));
        Self(self.0.extract_if(.., |(name, _)| is_outcome(name)).collect())
    }

    /// Removes an entry such as `"status": "fail"`, and returns the type that it names.
    fn take_event_type(&mut self) -> Option<Kind> {
        let kind_of = |value: &Datum| kind_named(value.word()?).ok();
        let at = self.0.iter().position(|(name, value)| {
            is_among(name, "type status outcome") && kind_of(value).is_some()
        })?;
        let (_, value) = self.0.remove(at);
        kind_of(&value)
    }

    fn append(&mut self, other: Self) {
        self.0.extend(other);
    }

    fn validate(&self) -> Result<(), String> {
        self.0.iter().try_for_each(|(_, value)| value.validate())
    }
}

impl IntoIterator for Entries {
    type Item = (String, Datum);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// A field that an output lacks, perhaps because Go's `omitempty` dropped its zero value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Omitted {
    /// The result of a read that does not report an absent key.
    ReadResult,
    /// The success flag of a write whose result does not show success either.
    WriteFlag,
    /// The success flag of a write of `true` with the result `true`, unless that result is the flag.
    WriteFlagUnlessResult,
}

/// The meaning of an operation's input and output.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) f: String,
    pub(super) key: Datum,
    pub(super) arg: Datum,
    pub(super) outcome: Kind,
    pub(super) ret: Datum,
    pub(super) omitted: Option<Omitted>,
}

#[derive(Debug)]
struct TimedEvent {
    time: Time,
    event: Event,
}

/// One operation, as its invocation and its completion.
#[derive(Debug)]
pub(super) struct Operation {
    client: Datum,
    /// The field `Id` of the input, which may be a request id or a key. Nil if there is none.
    pub(super) id: Datum,
    /// Whether the map has the type `ok`, rather than only an output without an error.
    is_declared_ok: bool,
    omitted: Option<Omitted>,
    invocation: TimedEvent,
    completion: TimedEvent,
}

impl Operation {
    fn new(line: usize, client: Datum, call: Time, end: Time, request: Request) -> Self {
        let Request { f, key, arg, outcome, ret, omitted } = request;
        let ret = if outcome == Kind::Ok { ret } else { Datum::Nil };
        let event = |kind, key, arg, ret| Event {
            line,
            time: None,
            client: 0,
            kind,
            f: f.clone(),
            key,
            arg,
            ret,
            op: None,
            index: None,
        };

        let invocation = event(Kind::Invoke, key, arg, Datum::Nil);
        let completion = event(outcome, Datum::Nil, Datum::Nil, ret);
        Self {
            client,
            id: Datum::Nil,
            is_declared_ok: false,
            omitted,
            invocation: TimedEvent { time: call, event: invocation },
            completion: TimedEvent { time: end, event: completion },
        }
    }

    const fn line(&self) -> usize {
        self.invocation.event.line
    }

    /// Returns whether `value` is the argument of a write, or the new value of a compare-and-set.
    fn writes(&self, value: &Datum) -> bool {
        let call = &self.invocation.event;
        match &call.arg {
            Datum::List(pair) if pair.last() == Some(value) => true,
            arg => arg == value && !is_query(&call.f) && call.f != "delete",
        }
    }

    pub(super) fn events(&self) -> impl Iterator<Item = &Event> {
        [&self.invocation.event, &self.completion.event].into_iter()
    }
}

/// The parts of an operation's map that are not in its [`Request`].
#[derive(Default)]
struct Remainder {
    /// The unused entries of the input.
    input: Entries,
    /// The unused entries of the output.
    output: Entries,
    /// Whether the map has the type `ok`.
    is_declared_ok: bool,
}

/// The times of an operation, as its map gives them.
#[derive(Clone, Copy)]
struct Interval {
    call: Time,
    end: Option<Time>,
    /// Whether `end` is the largest integer, which stands for infinity.
    is_endless: bool,
}

impl Interval {
    const fn has_returned(self) -> bool {
        self.end.is_some() && !self.is_endless
    }
}

/// An invocation or a completion. The events of a history are sorted by these fields, in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Endpoint {
    time: Time,
    /// Replies come last among equal times. Any other completion directly follows its invocation,
    /// which frees its client.
    is_reply: bool,
    operation: usize,
    is_completion: bool,
}

/// The operations of a file, in the order of its lines.
#[derive(Debug, Default)]
pub(super) struct Operations {
    all: Vec<Operation>,
    clock: Clock,
    /// The first line to which each warning applies.
    warnings: BTreeMap<&'static str, usize>,
    evidence: Evidence,
    has_returns: bool,
    /// The spelling of the field `Id`, if an input has it and the user has not asked to ignore it.
    id_name: Option<String>,
    maintenance_requests: usize,
    pub(super) has_values: bool,
    /// The line of the first write without a value.
    pub(super) write_without_value: Option<usize>,
}

impl Operations {
    /// Reads and returns one operation, or returns `None` for a maintenance request of etcd.
    pub(super) fn add(
        &mut self,
        line: usize,
        map: Fields,
        extras: &mut Extras,
    ) -> Result<Option<&Operation>, String> {
        let is_null = has_null_result(&map);
        let mut outer = entries_with_exact_times(map);
        let is_flat = !outer.has(INPUT);
        let is_complete = outer.has(RETURN) && outer.has(OUTPUT);
        let interval = self.take_interval(&mut outer)?;
        let client = outer.take(CLIENT);
        validate_unless_map(&client)?;

        let mut remainder = Remainder::default();
        let Some(mut request) = self.take_request(line, &mut outer, &mut remainder)? else {
            self.maintenance_requests += 1;
            return Ok(None);
        };

        if is_null && is_query(&request.f) {
            request.omitted = None;
        }

        let Remainder { input, output, is_declared_ok } = remainder;
        let is_ok = request.outcome == Kind::Ok && interval.has_returned();
        let id = if extras.is_ignored("id") { Datum::Nil } else { self.record_id(&input) };
        if is_ok && is_query(&request.f) {
            self.evidence.record_zeros(line, &output, extras);
            if is_flat {
                self.evidence.record_zeros(line, &input, extras);
            }
        }

        // Leftovers of the input and the output are always data. An outer field may be data if the
        // operation is incomplete, because its name may be a misspelling of the missing field.
        record_unused(extras, line, input, is_ok, |_| true);
        record_unused(extras, line, output, is_ok, |_| true);
        record_unused(extras, line, outer, is_ok, |name| !is_complete || is_among(name, VALUE));

        let end = self.resolve_outcome(&mut request, interval)?;
        let operation = Operation::new(line, client, interval.call, end, request);
        self.all.push(Operation { id, is_declared_ok, ..operation });
        Ok(self.all.last())
    }

    /// Returns the value of the field `Id` of `input`, or else nil, and records its spelling.
    fn record_id(&mut self, input: &Entries) -> Datum {
        let Some((name, id)) = input.0.iter().find(|(name, _)| is_among(name, "id")) else {
            return Datum::Nil;
        };
        self.id_name.get_or_insert_with(|| name.clone());
        id.clone()
    }

    /// Returns the name of the field `Id` and its values in the order of the invocations, if the
    /// field may be a key because its values vary and repeat.
    fn id_as_possible_key(&self) -> Option<(String, Vec<Datum>)> {
        let name = self.id_name.clone()?;

        // A program that gives request ids only to writes leaves the field zero in all reads.
        let is_zero_unset = self
            .all
            .iter()
            .all(|operation| !is_zero(&operation.id) || is_query(&operation.invocation.event.f));
        let ids = self.all.iter().map(|operation| &operation.id);
        let varies = ids.clone().any(|id| *id != self.all[0].id);
        let mut seen = BTreeSet::new();
        let repeats = ids.filter(|id| !(is_zero_unset && is_zero(id))).any(|id| !seen.insert(id));
        if !varies || !repeats {
            return None;
        }

        let calls = self.sorted_endpoints().into_iter().filter(|endpoint| !endpoint.is_completion);
        Some((name, calls.map(|call| self.all[call.operation].id.clone()).collect()))
    }

    /// Decides the final outcome of `request`, and returns the time of its completion.
    fn resolve_outcome(
        &mut self,
        request: &mut Request,
        interval: Interval,
    ) -> Result<Time, String> {
        // `Ok` only means that the output shows no error, which is also true of an output that was
        // never filled in. Without a return or a result, the operation may or may not have taken effect.
        if request.outcome == Kind::Ok && !interval.has_returned() && is_zero(&request.ret) {
            request.outcome = Kind::Info;
        }
        if request.outcome == Kind::Ok { self.reply_time(interval) } else { Ok(interval.call) }
    }

    fn warn(&mut self, line: usize, warning: &'static str) {
        self.warnings.entry(warning).or_insert(line);
    }

    fn take_interval(&mut self, outer: &mut Entries) -> Result<Interval, String> {
        if !outer.has(CALL) {
            return Err("the operation has no `Call`; add the time at which it was called".into());
        }
        let call = self.clock.admit(Time::parse(&outer.take(CALL))?)?;

        self.has_returns |= outer.has(RETURN);
        let end = match outer.take(RETURN) {
            Datum::Nil => None,
            end => Some(Time::parse(&end)?),
        };

        // Programs write 0, -1 or the largest integer for an operation that never returned.
        let end = end.filter(|end| end.scaled > 0 || end.scaled >= call.scaled);
        let is_endless = end.is_some_and(|end| end >= Time::whole(i64::MAX) && !end.is_date);
        Ok(Interval { call, end, is_endless })
    }

    /// Returns the time of completion of an operation that has a reply.
    fn reply_time(&mut self, interval: Interval) -> Result<Time, String> {
        let end = interval.end.ok_or(
            "the operation has a result but no `Return`; add the time at which it returned",
        )?;
        if interval.is_endless {
            return Ok(Time { scaled: i128::MAX, ..end });
        }
        if self.clock.admit(end)? < interval.call {
            return Err("the operation returns before it is called; correct its times".into());
        }
        Ok(end)
    }

    /// Removes the input and the output from `outer`, and puts their unused entries in `remainder`.
    /// Returns `None` for a maintenance request of etcd.
    fn take_request(
        &mut self,
        line: usize,
        outer: &mut Entries,
        remainder: &mut Remainder,
    ) -> Result<Option<Request>, String> {
        let is_flat = !outer.has(INPUT);
        let input = outer.take(INPUT);
        let output = outer.take(OUTPUT);
        validate_unless_map(&input)?;
        validate_unless_map(&output)?;

        let input = Entries::of(input);
        if etcd::is_request(&input) {
            output.validate()?;
            input.validate()?;
            self.warn(line, etcd::WARNING);
            return etcd::request(input, Entries::of(output));
        }

        // The fields that describe the outcome may also be next to the input.
        let mut output = envelope(output);
        output.append(outer.take_outcome_fields());
        let explicit_type = outer.take_event_type();
        let mut input = if is_flat { core::mem::take(outer) } else { input };

        let request = self.interpret(line, &mut input, &mut output, explicit_type, is_flat)?;
        let is_declared_ok = explicit_type == Some(Kind::Ok);
        *remainder = Remainder { input, output, is_declared_ok };
        Ok(Some(request))
    }

    /// Builds a request from the entries that it removes from `input` and `output`. An
    /// `explicit_type` of `Fail` or `Info` is the outcome, and the output is then discarded.
    fn interpret(
        &mut self,
        line: usize,
        input: &mut Entries,
        output: &mut Entries,
        explicit_type: Option<Kind>,
        is_flat: bool,
    ) -> Result<Request, String> {
        if matches!(explicit_type, Some(Kind::Fail | Kind::Info)) {
            *output = Entries::default();
        }

        let mut request = self.interpret_input(line, input)?;
        self.interpret_output(line, &mut request, output, is_flat)?;
        match explicit_type {
            Some(Kind::Invoke) => {
                return Err(
                    "an invocation follows whole operations; use one form for the whole file"
                        .into(),
                );
            }
            Some(kind @ (Kind::Fail | Kind::Info)) => request.outcome = kind,
            Some(Kind::Ok) | None => {}
        }
        Ok(request)
    }

    /// Adds the events to `parsed` in the order of their times.
    pub(super) fn finish(
        mut self,
        parsed: &mut Parsed,
        needs_clients: bool,
    ) -> Result<(), HistoryError> {
        self.check_ambiguities()?;
        let missing_flag = self.resolve_missing_flags()?;
        let missing_write_flag = self.resolve_missing_write_flags();
        parsed.unclear_outcome =
            missing_flag.or(missing_write_flag).or(self.evidence.unclear_absence.take());
        parsed.possible_keys.extend(self.id_as_possible_key());

        if let [first, _, ..] = &self.all[..]
            && first.client != Datum::Nil
            && self.all.iter().all(|other| other.client == first.client)
        {
            let warning = "all operations have the same client; if other clients have their own \
                           files, concatenate them and check the result";
            self.warn(first.line(), warning);
        }
        let warnings = self.warnings.iter().map(|(text, line)| format!("line {line}: {text}"));
        parsed.unused.warnings.extend(warnings);
        parsed.unused.count(self.maintenance_requests, "maintenance request");

        self.read_empty_text_as_nil();
        self.emit_events(parsed, needs_clients)
    }

    fn sorted_endpoints(&self) -> Vec<Endpoint> {
        let mut endpoints = Vec::with_capacity(2 * self.all.len());
        for (operation, Operation { invocation, completion, .. }) in self.all.iter().enumerate() {
            for &TimedEvent { time, ref event } in [invocation, completion] {
                let is_reply = event.kind == Kind::Ok;
                let is_completion = event.kind != Kind::Invoke;
                endpoints.push(Endpoint { time, is_reply, operation, is_completion });
            }
        }
        endpoints.sort_unstable();
        endpoints
    }

    /// Adds the events to `parsed`, with distinct client ids for overlapping operations.
    fn emit_events(&self, parsed: &mut Parsed, needs_clients: bool) -> Result<(), HistoryError> {
        let endpoints = self.sorted_endpoints();
        let mut ids_by_client: BTreeMap<&Datum, CallerIds> = BTreeMap::new();
        let mut callers = vec![0; self.all.len()];

        for (rank, tied) in (0..).zip(endpoints.chunk_by(|a, b| a.time == b.time)) {
            for &Endpoint { operation, is_completion, .. } in tied {
                let current = &self.all[operation];
                let ids = ids_by_client.entry(&current.client).or_default();
                if is_completion {
                    ids.free.push(callers[operation]);
                } else if let Some(free) = ids.free.pop() {
                    callers[operation] = free;
                } else if needs_clients && ids.count > 0 {
                    let reason = "this operation overlaps another of its client, so their order is \
                                  unknown; give each concurrent caller its own client id";
                    return Err(HistoryError::Line { line: current.line(), reason: reason.into() });
                } else {
                    callers[operation] = parsed.clients.caller(&current.client, ids.count);
                    ids.count += 1;
                }

                let timed = if is_completion { &current.completion } else { &current.invocation };
                let event = timed.event.clone();
                if event.kind == Kind::Ok && current.omitted == Some(Omitted::ReadResult) {
                    parsed.omitted_results.push(parsed.events.len());
                }
                parsed.events.push(Event { client: callers[operation], time: Some(rank), ..event });
            }
        }
        Ok(())
    }

    /// Go writes the empty string for an absent value. Reads it as nil unless it is ever written.
    fn read_empty_text_as_nil(&mut self) {
        let empty = Datum::Text(String::new());
        if self.all.iter().any(|operation| operation.writes(&empty)) {
            return;
        }

        for Operation { invocation, completion, .. } in &mut self.all {
            let call = &mut invocation.event;
            let old = match &mut call.arg {
                Datum::List(pair) if call.f == "cas" => pair.first_mut(),
                arg => Some(arg),
            };
            for value in old.into_iter().chain([&mut completion.event.ret]) {
                if *value == empty {
                    *value = Datum::Nil;
                }
            }
        }
    }
}

/// The ids under which one client appears. It needs several if its operations overlap.
#[derive(Debug, Default)]
struct CallerIds {
    count: usize,
    free: Vec<u64>,
}

/// Records `entries` as unused fields. `is_data` receives the name of an entry, and returns whether
/// the entry may be an argument or a result.
fn record_unused(
    extras: &mut Extras,
    line: usize,
    entries: Entries,
    is_ok: bool,
    is_data: impl Fn(&str) -> bool,
) {
    for (name, value) in entries {
        let is_data = is_data(&name);
        extras.record_operation_field(line, name, &value, is_data, is_ok);
    }
}

/// Returns the entries of `map`, with all digits of its decimal times.
fn entries_with_exact_times(mut map: Fields) -> Entries {
    let mut entries = map.take_rest();
    for (name, value) in &mut entries {
        if (is_among(name, CALL) || is_among(name, RETURN))
            && let Some(exact) = map.exact(name)
        {
            *value = exact;
        }
    }
    Entries(entries)
}

/// Fails if `value` itself is invalid. The entries of a map are validated only if they are used.
fn validate_unless_map(value: &Datum) -> Result<(), String> {
    if value.as_atom().is_some() { value.validate() } else { Ok(()) }
}

/// Returns the entries of an output. A result that is given directly becomes the entry `value`.
fn envelope(output: Datum) -> Entries {
    // A map with numbers as its keys is a result, such as the balances of a bank.
    let is_field = |key: &Datum| key.word().is_some() && key.as_count().is_none();
    match &output {
        Datum::Nil => Entries::default(),
        Datum::Map(entries) if entries.iter().all(|(key, _)| is_field(key)) => Entries::of(output),
        _ => Entries(vec![("value".to_owned(), output)]),
    }
}
