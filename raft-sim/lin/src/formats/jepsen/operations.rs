//! Reads histories with one map per operation, as programs that use Porcupine save them.
//!
//! An example is `{"ClientId":0,"Input":{"Op":"put","Key":"a","Value":1},"Call":10,"Output":{},
//! "Return":20}`. Only the times define the order. As in Porcupine, an interval includes both of
//! its ends, so an operation that is called at the time of another's return overlaps it.

mod interpret;

use std::collections::BTreeMap;

use interpret::Evidence;

use super::{Parsed, etcd, extras::Extras};
use crate::{
    formats::{
        clock::{Clock, Time},
        datum::Datum,
        events::{Event, Kind},
        fields::{Fields, Name, kind_named, plain_name},
        unused::{is_query, is_zero},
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
}

/// The meaning of an operation's input and output.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) f: String,
    pub(super) key: Datum,
    pub(super) arg: Datum,
    pub(super) outcome: Kind,
    pub(super) ret: Datum,
}

/// One operation, as its invocation and its completion.
#[derive(Debug)]
struct Timed {
    client: Datum,
    times: [Time; 2],
    events: [Event; 2],
}

impl Timed {
    fn new(line: usize, client: Datum, times: [Time; 2], request: Request) -> Self {
        let Request { f, key, arg, outcome, ret } = request;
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
        Self { client, times, events: [invocation, completion] }
    }

    const fn line(&self) -> usize {
        self.events[0].line
    }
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

/// An invocation or a completion. The order of the fields is the order of the events.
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
    all: Vec<Timed>,
    clock: Clock,
    /// The first line to which each warning applies.
    warnings: BTreeMap<&'static str, usize>,
    evidence: Evidence,
    has_returns: bool,
    maintenance_requests: usize,
    pub(super) has_values: bool,
    /// The line of the first write without a value.
    pub(super) write_without_value: Option<usize>,
}

impl Operations {
    /// Reads one operation and returns its events, or `None` for a maintenance request of etcd.
    pub(super) fn add(
        &mut self,
        line: usize,
        map: Fields,
        extras: &mut Extras,
    ) -> Result<Option<&[Event; 2]>, String> {
        let mut top = entries_with_exact_times(map);
        let is_complete = top.has(RETURN) && top.has(OUTPUT);
        let interval = self.take_interval(&mut top)?;
        let client = top.take(CLIENT);
        validate_unless_map(&client)?;

        let mut leftovers = Entries::default();
        let Some(mut request) = self.take_request(line, &mut top, &mut leftovers)? else {
            self.maintenance_requests += 1;
            return Ok(None);
        };

        let is_ok = request.outcome == Kind::Ok && interval.has_returned();
        for (name, value) in leftovers.0 {
            // These entries were inside the input or the output.
            let is_data = true;
            extras.record_operation_field(line, name, &value, is_data, is_ok);
        }
        for (name, value) in top.0 {
            // The field may be a misspelling of a missing one.
            let is_data = !is_complete || is_among(&name, VALUE);
            extras.record_operation_field(line, name, &value, is_data, is_ok);
        }

        if request.outcome == Kind::Ok && !interval.has_returned() && is_zero(&request.ret) {
            request.outcome = Kind::Info;
        }
        let end = match request.outcome {
            Kind::Ok => self.reply_time(interval)?,
            _ => interval.call,
        };
        if request.outcome == Kind::Ok && request.ret == Datum::Nil && request.f == "cas" {
            self.evidence.cas_without_result.get_or_insert(line);
        }

        self.all.push(Timed::new(line, client, [interval.call, end], request));
        Ok(self.all.last().map(|timed| &timed.events))
    }

    fn warn(&mut self, line: usize, warning: &'static str) {
        self.warnings.entry(warning).or_insert(line);
    }

    fn take_interval(&mut self, top: &mut Entries) -> Result<Interval, String> {
        if !top.has(CALL) {
            return Err("the operation has no `Call`; add the time at which it was called".into());
        }
        let call = self.clock.admit(Time::parse(&top.take(CALL))?)?;

        self.has_returns |= top.has(RETURN);
        let end = match top.take(RETURN) {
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

    /// Removes the input and the output from `top`, and adds their unused entries to `leftovers`.
    /// Returns `None` for a maintenance request of etcd.
    fn take_request(
        &mut self,
        line: usize,
        top: &mut Entries,
        leftovers: &mut Entries,
    ) -> Result<Option<Request>, String> {
        let is_flat = !top.has(INPUT);
        let input = top.take(INPUT);
        let output = top.take(OUTPUT);
        validate_unless_map(&input)?;
        validate_unless_map(&output)?;

        let mut input = Entries::of(input);
        if etcd::is_request(&input) {
            output.validate()?;
            input.0.iter().try_for_each(|(_, value)| value.validate())?;
            self.warn(line, etcd::WARNING);
            return etcd::request(input, Entries::of(output));
        }

        // The fields that describe the outcome may also be next to the input.
        let mut output = envelope(output);
        let is_outcome =
            |name: &str| [ERROR, SUCCESS, FOUND, UNKNOWN].iter().any(|names| is_among(name, names));
        output.0.extend(top.0.extract_if(.., |(name, _)| is_outcome(name)));
        let stated = take_event_type(top);
        if is_flat {
            input = core::mem::take(top);
        }
        if matches!(stated, Some(Kind::Fail | Kind::Info)) {
            output = Entries::default();
        }

        let mut request = self.interpret_input(line, &mut input)?;
        self.interpret_output(line, &mut request, &mut output, is_flat)?;
        match stated {
            Some(Kind::Invoke) => {
                return Err(
                    "an invocation follows whole operations; use one form for the whole file"
                        .into(),
                );
            }
            Some(kind @ (Kind::Fail | Kind::Info)) => request.outcome = kind,
            Some(Kind::Ok) | None => {}
        }

        leftovers.0.extend(input.0.into_iter().chain(output.0));
        Ok(Some(request))
    }

    /// Adds the events to `parsed` in the order of their times.
    pub(super) fn finish(
        mut self,
        parsed: &mut Parsed,
        needs_clients: bool,
    ) -> Result<(), HistoryError> {
        self.check_ambiguities()?;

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
        for (operation, timed) in self.all.iter().enumerate() {
            for (&time, event) in timed.times.iter().zip(&timed.events) {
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
                let timed = &self.all[operation];
                let ids = ids_by_client.entry(&timed.client).or_default();
                if is_completion {
                    ids.free.push(callers[operation]);
                } else if let Some(free) = ids.free.pop() {
                    callers[operation] = free;
                } else if needs_clients && ids.count > 0 {
                    let reason = "this operation overlaps another of its client, so their order is \
                                  unknown; give each concurrent caller its own client id";
                    return Err(HistoryError::Line { line: timed.line(), reason: reason.into() });
                } else {
                    callers[operation] = parsed.clients.caller(&timed.client, ids.count);
                    ids.count += 1;
                }

                let [invocation, completion] = &timed.events;
                let event = if is_completion { completion.clone() } else { invocation.clone() };
                parsed.events.push(Event { client: callers[operation], time: Some(rank), ..event });
            }
        }
        Ok(())
    }

    /// Go writes the empty string for an absent value. Reads it as nil unless it is ever written.
    fn read_empty_text_as_nil(&mut self) {
        let empty = Datum::Text(String::new());
        let writes_empty = |Timed { events: [call, _], .. }: &Timed| match &call.arg {
            Datum::List(pair) => pair.last() == Some(&empty),
            arg => *arg == empty && !is_query(&call.f) && call.f != "delete",
        };
        if self.all.iter().any(writes_empty) {
            return;
        }

        for Timed { events: [call, reply], .. } in &mut self.all {
            let old = match &mut call.arg {
                Datum::List(pair) if call.f == "cas" => pair.first_mut(),
                arg => Some(arg),
            };
            for value in old.into_iter().chain([&mut reply.ret]) {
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

/// Removes an entry such as `"status": "fail"`, and returns the type that it names.
fn take_event_type(entries: &mut Entries) -> Option<Kind> {
    let kind_of = |value: &Datum| kind_named(value.word()?).ok();
    let at = entries.0.iter().position(|(name, value)| {
        is_among(name, "type status outcome") && kind_of(value).is_some()
    })?;
    let (_, value) = entries.0.remove(at);
    kind_of(&value)
}

/// Returns the entries of an output. A result that is given directly becomes the entry `value`.
fn envelope(output: Datum) -> Entries {
    // A map with numbers as its keys is a result, such as the balances of a bank.
    let is_field = |key: &Datum| key.word().is_some() && key.as_count().is_none();
    match &output {
        Datum::Map(entries) if entries.iter().all(|(key, _)| is_field(key)) => Entries::of(output),
        _ => Entries(vec![("value".to_owned(), output)]),
    }
}
