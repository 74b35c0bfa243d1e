//! Interprets reads without a result in a history that writes a zero value.
//!
//! Go's `omitempty` drops 0, `false` and empty values. A read without a result may therefore have
//! returned such a zero rather than nil, unless another read shows that the file keeps that zero.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    classify::{is_query, is_zero},
    datum::Datum,
    events::{Event, Kind},
};
use crate::Level;

/// The meaning of an omitted result that may be a zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OmittedResult {
    Nil,
    /// The last zero that was written to the object.
    Zero,
    /// One possible result for each read, selected by a number below [`OmittedZeros::combinations`].
    Combination(usize),
    /// An unknown outcome if the read has several possible results. This covers all combinations
    /// in one check, but also allows results that cannot have been omitted.
    Unknown,
}

/// A summary of the reads whose omitted results may be zeros.
#[derive(Clone, Copy, Debug)]
pub(super) struct OmittedZeros {
    /// The line of the first such read.
    pub(super) line: usize,
    /// The number of ways to choose a possible result for each read, up to `usize::MAX`.
    pub(super) combinations: usize,
}

/// The operations on one object up to some event.
#[derive(Default)]
struct Object<'a> {
    /// The distinct zeros that operations may have written, and that no read in the file shows.
    /// The zero that was written last is at the end.
    zeros: Vec<&'a Datum>,
    /// Whether a write has completed.
    is_written: bool,
    /// Whether an operation that removes a value has been invoked.
    may_be_emptied: bool,
}

impl<'a> Object<'a> {
    /// Records the value that the invocation `call` may store.
    fn record_call(&mut self, call: &'a Event, shown_zeros: &BTreeSet<&Datum>) {
        match written_value(call) {
            Some(Datum::Nil) => self.may_be_emptied = true,
            Some(value) if is_zero(value) && !shown_zeros.contains(value) => {
                self.zeros.retain(|zero| *zero != value);
                self.zeros.push(value);
            }
            _ => {}
        }
    }
}

/// A read whose omitted result may be a zero.
struct AmbiguousRead {
    /// The position of the read's completion among the events.
    position: usize,
    /// The possible results: nil if the object may be empty, followed by at least one zero.
    results: Vec<Datum>,
}

/// Gives `meaning` to each omitted result that may be a zero at `level`, and summarizes those reads.
/// `omitted` holds the ascending positions in `events` of the completions without a result.
pub(super) fn interpret(
    events: &mut [Event],
    omitted: &[usize],
    meaning: OmittedResult,
    level: Level,
) -> Option<OmittedZeros> {
    if omitted.is_empty() {
        return None;
    }

    let reads = ambiguous_reads(events, omitted, level);
    let line = events[reads.first()?.position].line;

    let mut combinations = 1_usize;
    for AmbiguousRead { position, mut results } in reads {
        let count = results.len();
        let reply = &mut events[position];
        match meaning {
            OmittedResult::Nil => {}
            OmittedResult::Unknown if count > 1 => {
                // A plain read has no effect, so it can be dropped. The weaker levels need this,
                // because they reject a client that continues after an unknown outcome.
                reply.kind = if reply.f == "dequeue" { Kind::Info } else { Kind::Fail };
            }
            OmittedResult::Unknown | OmittedResult::Zero => {
                reply.ret = results.swap_remove(count - 1)
            }
            OmittedResult::Combination(number) => {
                // Each read uses one digit of `number`, in base `count`.
                reply.ret = results.swap_remove(number / combinations % count);
            }
        }
        combinations = combinations.saturating_mul(count);
    }
    Some(OmittedZeros { line, combinations })
}

/// Returns the reads among `omitted` that may observe a write of a zero at `level`.
fn ambiguous_reads(events: &[Event], omitted: &[usize], level: Level) -> Vec<AmbiguousRead> {
    // Some tools omit the operation name in a completion.
    let replies = events.iter().filter(|event| is_query(&event.f) || event.f.is_empty());
    let shown_zeros: BTreeSet<&Datum> =
        replies.map(|event| &event.ret).filter(|ret| is_zero(ret)).collect();

    let mut objects: BTreeMap<&Datum, Object<'_>> = BTreeMap::new();

    // The weaker levels ignore real time, so a read may observe a later write, or no write at all.
    let ignores_time = level != Level::Linearizable;
    if ignores_time {
        for call in events.iter().filter(|event| event.kind == Kind::Invoke) {
            objects.entry(&call.key).or_default().record_call(call, &shown_zeros);
        }
    }

    let mut invocations = BTreeMap::new();
    let mut reads = Vec::new();
    for (position, event) in events.iter().enumerate() {
        if event.kind == Kind::Invoke {
            let object = objects.entry(&event.key).or_default();
            object.record_call(event, &shown_zeros);
            invocations.insert(event.client, (event, object.is_written));
            continue;
        }

        let Some((call, was_written)) = invocations.remove(&event.client) else { continue };
        if event.kind != Kind::Ok {
            continue;
        }

        let object = objects.entry(&call.key).or_default();
        object.is_written |= matches!(&call.f[..], "write" | "put");
        if !object.zeros.is_empty() && is_query(&call.f) && omitted.binary_search(&position).is_ok()
        {
            let may_be_nil = ignores_time || !was_written || object.may_be_emptied;
            let nil = may_be_nil.then_some(Datum::Nil);
            let results = nil.into_iter().chain(object.zeros.iter().copied().cloned()).collect();
            reads.push(AmbiguousRead { position, results });
        }
    }
    reads
}

/// Returns the value that the invocation `call` may store, which is nil if it removes a value.
fn written_value(call: &Event) -> Option<&Datum> {
    match (&call.f[..], &call.arg) {
        ("write" | "put" | "enqueue", value) => Some(value),
        ("cas", Datum::List(pair)) => pair.last(),
        ("cas", arg) => arg.get("new"),
        ("delete" | "dequeue", _) => Some(&Datum::Nil),
        _ => None,
    }
}
