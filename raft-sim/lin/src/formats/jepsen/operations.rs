//! Reads histories with one map per operation, as programs that use Porcupine save them.
//!
//! An example is `{"ClientId":0,"Input":{"Op":"put","Key":"a","Value":1},"Call":10,"Output":{},
//! "Return":20}`. Only the times define the order. As in Porcupine, an interval includes both of
//! its ends, so an operation that is called at the time of another's return overlaps it.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    CLIENT, Context, Parsed, etcd,
    missing::written_value,
    request::{self, Flags, INPUT, OUTPUT, Parts, Request, assumed_success, is_conditional},
};
use crate::{
    Level,
    formats::{
        ReadOptions,
        classify::{is_query, is_zero},
        clock::{Clock, Time},
        datum::Datum,
        events::{Event, Kind},
        fields::Fields,
        unused::Unused,
    },
    history::HistoryError,
};

/// The names of the two times. The first that occurs counts.
const CALL: &[&str] = &["call", "calltime", "start", "starttime"];
const RETURN: &[&str] = &["return", "returntime", "end", "endtime"];

/// Returns whether `map` is a whole operation rather than one event.
pub(super) fn is_operation(map: &Fields<'_>) -> bool {
    map.has(CALL) && map.kind_in("type") != Some(Kind::Invoke)
}

#[derive(Debug)]
struct Operation {
    client: Datum,
    flags: Flags,
    call: Time,
    /// The time of the reply, if the operation has one.
    end: Time,
    /// The invocation and the completion.
    events: [Event; 2],
}

impl Operation {
    const fn completion(&self) -> &Event {
        &self.events[1]
    }

    fn error(&self, reason: impl Into<String>) -> HistoryError {
        HistoryError::Line { line: self.completion().line, reason: reason.into() }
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

/// The ids under which one client appears. It needs several if its operations overlap.
#[derive(Debug, Default)]
struct CallerIds {
    count: usize,
    free: Vec<u64>,
}

/// The operations of a file, in the order of its lines.
#[derive(Debug, Default)]
pub(super) struct Operations {
    all: Vec<Operation>,
    clock: Clock,
    has_returns: bool,
    /// The line of the first request of etcd.
    etcd_line: Option<usize>,
    maintenance_requests: usize,
}

impl Operations {
    /// Reads one operation and returns its events. A maintenance request of etcd has none.
    pub(super) fn add(
        &mut self,
        line: usize,
        mut outer: Fields<'_>,
        context: &mut Context<'_>,
    ) -> Result<&[Event], String> {
        let (call, end) = self.take_interval(&mut outer)?;
        let client = outer.take(CLIENT).unwrap_or_default();
        let input = outer.take(INPUT);
        let output = outer.take(OUTPUT);
        // The fields of a map are validated only if they are used.
        let parts = [Some(&client), input.as_ref(), output.as_ref()].into_iter().flatten();
        parts.filter(|part| part.as_atom().is_some()).try_for_each(Datum::validate)?;

        // Programs write the largest integer for an operation that never returned.
        let has_returned = end.is_some_and(|end| end.is_date || end < Time::whole(i64::MAX));
        let (request, flags) = match input.map(Fields::of) {
            Some(input) if etcd::is_request(&input) => {
                self.etcd_line.get_or_insert(line);
                context.extras.record_call(line, outer);
                let output = Fields::of(output.unwrap_or_default());
                let Some(mut request) = etcd::request(input, output)? else {
                    self.maintenance_requests += 1;
                    return Ok(&[]);
                };
                if !has_returned && is_zero(&request.ret) {
                    request.outcome = Kind::Info;
                }
                (request, Flags::default())
            }
            input => {
                request::interpret(Parts { line, outer, input, output, has_returned }, context)?
            }
        };

        let end = match end {
            _ if request.outcome != Kind::Ok => call,
            None => {
                let reason = "the operation has a result but no `Return`; add the time at which it \
                              returned";
                return Err(reason.into());
            }
            Some(end) if !has_returned => Time { scaled: i128::MAX, ..end },
            Some(end) if self.clock.admit(end)? < call => {
                return Err("the operation returns before it is called; correct its times".into());
            }
            Some(end) => end,
        };
        let events = events_of(line, request);
        Ok(&self.all.push_mut(Operation { client, flags, call, end, events }).events)
    }

    /// Removes and returns the time of the call, and that of the return if there is one.
    fn take_interval(&mut self, outer: &mut Fields<'_>) -> Result<(Time, Option<Time>), String> {
        let call = outer.take(CALL);
        let call =
            call.ok_or("the operation has no `Call`; add the time at which it was called")?;
        let call = self.clock.admit(Time::parse(&call)?)?;

        self.has_returns |= outer.has(RETURN);
        let end = match outer.take(RETURN).unwrap_or_default() {
            Datum::Nil => None,
            end => Some(Time::parse(&end)?),
        };

        // Programs write 0, -1 or Go's zero date for an operation that never returned.
        Ok((call, end.filter(|end| end.scaled > 0 || end.scaled >= call.scaled)))
    }

    /// Returns the events in the order of their times.
    pub(super) fn finish(
        mut self,
        mut unused: Unused,
        read: &ReadOptions,
        level: Level,
    ) -> Result<Parsed, HistoryError> {
        if !self.has_returns
            && let Some(first) = self.all.first()
        {
            let reason = "no operation has a `Return`; add the times at which they returned";
            return Err(first.error(reason));
        }
        self.check_false_flags()?;
        self.resolve_unconfirmed_writes(read)?;
        self.clear_unused_results();
        self.read_empty_text_as_nil();

        if let [first, _, ..] = &self.all[..]
            && first.client != Datum::Nil
            && self.all.iter().all(|other| other.client == first.client)
        {
            let warning = "all operations have the same client; if other clients have their own \
                           files, concatenate them and check the result";
            unused.warnings.push(first.error(warning).to_string());
        }
        if let Some(line) = self.etcd_line {
            unused.warnings.push(format!("line {line}: {}", etcd::WARNING));
        }
        unused.count(self.maintenance_requests, "maintenance request");

        let mut parsed = Parsed { unused, ..Parsed::default() };
        self.emit_events(&mut parsed, level)?;
        Ok(parsed)
    }

    /// Fails if a read or a plain write has a false success flag, unless only the conditional
    /// operations use that field.
    fn check_false_flags(&self) -> Result<(), HistoryError> {
        let with_flag = |flag| self.all.iter().find(|it| it.flags.success == Some(flag));
        let Some(denied) = with_flag(false) else { return Ok(()) };
        let has_conditions = self.all.iter().any(|it| is_conditional(&it.completion().f));
        if has_conditions && with_flag(true).is_none() {
            return Ok(());
        }

        Err(denied.error(
            "it is unclear whether this unsuccessful operation may have taken effect; add \
             \"type\": \"fail\" if it had none or \"type\": \"info\" if it may have, or pass \
             --ignore-field Ok if the flag is unused",
        ))
    }

    /// Applies the user's assumption to each write that lacks the success flag of other writes.
    fn resolve_unconfirmed_writes(&mut self, read: &ReadOptions) -> Result<(), HistoryError> {
        let flagged = self.all.iter().filter(|operation| operation.flags.success == Some(true));
        let names = flagged.map(|operation| &operation.completion().f).filter(|f| !is_query(f));
        let names: BTreeSet<String> = names.cloned().collect();
        // The flag of a delete may only mean that the key existed, so other writes need none.
        let all_need_flags = names.iter().any(|name| name != "delete");

        for operation in self.all.iter_mut().filter(|operation| operation.flags.is_unconfirmed) {
            let f = &operation.completion().f;
            let needs_flag = all_need_flags || names.contains(f);
            if needs_flag && !assumed_success(f, read).map_err(|reason| operation.error(reason))? {
                let [_, completion] = &mut operation.events;
                completion.kind = Kind::Info;
                completion.ret = Datum::Nil;
            }
        }
        Ok(())
    }

    /// Removes the zero results of deletes if other writes have them too, as in a shared struct.
    fn clear_unused_results(&mut self) {
        let is_delete = |operation: &Operation| operation.completion().f == "delete";
        if !self.all.iter().any(|other| other.flags.has_zero_result && !is_delete(other)) {
            return;
        }

        for operation in self.all.iter_mut().filter(|operation| operation.flags.has_zero_result) {
            if is_delete(operation) {
                operation.events[1].ret = Datum::Nil;
            }
        }
    }

    /// Go writes the empty string for an absent value. Reads it as nil unless it is ever written.
    fn read_empty_text_as_nil(&mut self) {
        let empty = Datum::Text(String::new());
        if self.all.iter().any(|operation| written_value(&operation.events[0]) == Some(&empty)) {
            return;
        }

        for Operation { events: [call, completion], .. } in &mut self.all {
            let old = match &mut call.arg {
                Datum::List(pair) if call.f == "cas" => pair.first_mut(),
                arg => Some(arg),
            };
            for value in old.into_iter().chain([&mut completion.ret]) {
                if *value == empty {
                    *value = Datum::Nil;
                }
            }
        }
    }

    fn sorted_endpoints(&self) -> Vec<Endpoint> {
        let mut endpoints = Vec::with_capacity(2 * self.all.len());
        for (operation, Operation { call, end, events, .. }) in self.all.iter().enumerate() {
            for event in events {
                let is_reply = event.kind == Kind::Ok;
                let is_completion = event.kind != Kind::Invoke;
                let time = if is_reply { *end } else { *call };
                endpoints.push(Endpoint { time, is_reply, operation, is_completion });
            }
        }
        endpoints.sort_unstable();
        endpoints
    }

    /// Adds the events to `parsed`, with distinct client ids for overlapping operations.
    fn emit_events(&self, parsed: &mut Parsed, level: Level) -> Result<(), HistoryError> {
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
                } else if level != Level::Linearizable && ids.count > 0 {
                    return Err(current.error(
                        "this operation overlaps another of its client, so their order is unknown; \
                         give each concurrent caller its own client id",
                    ));
                } else {
                    callers[operation] = parsed.clients.caller(&current.client, ids.count);
                    ids.count += 1;
                }

                let event = current.events[usize::from(is_completion)].clone();
                parsed.events.push(Event { client: callers[operation], time: Some(rank), ..event });
            }
        }
        Ok(())
    }
}

/// Returns the invocation and the completion of `request`, as yet without a client and times.
fn events_of(line: usize, request: Request) -> [Event; 2] {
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
    [event(Kind::Invoke, key, arg, Datum::Nil), event(outcome, Datum::Nil, Datum::Nil, ret)]
}
