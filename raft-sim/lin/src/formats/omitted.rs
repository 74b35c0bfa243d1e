//! Interprets reads without a result in a history that writes a zero value.
//!
//! Go's `omitempty` drops 0, `false` and empty values. A read without a result may therefore have
//! returned such a zero rather than nil, unless another read shows that the file keeps that zero.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    datum::Datum,
    events::{Event, Kind},
    unused::{is_query, is_zero},
};

/// The meaning of an omitted result that may be a zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OmittedResult {
    Nil,
    Zero,
    /// The zero if the object cannot be empty, and otherwise an unknown outcome. This allows a
    /// history in which some omitted results are nil and others are zeros.
    NilOrZero,
}

/// The operations on one object up to some event.
#[derive(Default)]
struct Object<'a> {
    /// A zero that an operation may have written, and that no read in the file shows.
    zero: Option<&'a Datum>,
    /// Whether a write has completed.
    is_written: bool,
    /// Whether an operation that removes a value has been invoked.
    may_be_emptied: bool,
}

/// A read whose omitted result may be a zero.
struct AmbiguousRead {
    /// The position of the read's completion among the events.
    position: usize,
    zero: Datum,
    may_be_nil: bool,
}

/// Gives `meaning` to each omitted result that may be a zero, and returns the line of the first.
/// `omitted` holds the ascending positions in `events` of the completions without a result.
pub(super) fn interpret(
    events: &mut [Event],
    omitted: &[usize],
    meaning: OmittedResult,
) -> Option<usize> {
    if omitted.is_empty() {
        return None;
    }

    let reads = ambiguous_reads(events, omitted);
    let first_line = events[reads.first()?.position].line;

    for AmbiguousRead { position, zero, may_be_nil } in reads {
        match meaning {
            OmittedResult::Nil => {}
            OmittedResult::NilOrZero if may_be_nil => events[position].kind = Kind::Info,
            OmittedResult::NilOrZero | OmittedResult::Zero => events[position].ret = zero,
        }
    }
    Some(first_line)
}

/// Returns the reads among `omitted` that return after a write of a zero was invoked.
fn ambiguous_reads(events: &[Event], omitted: &[usize]) -> Vec<AmbiguousRead> {
    // Some tools omit the operation name in a completion.
    let replies = events.iter().filter(|event| is_query(&event.f) || event.f.is_empty());
    let shown_zeros: BTreeSet<&Datum> =
        replies.map(|event| &event.ret).filter(|ret| is_zero(ret)).collect();

    let mut objects: BTreeMap<&Datum, Object<'_>> = BTreeMap::new();
    let mut invocations = BTreeMap::new();
    let mut reads = Vec::new();
    for (position, event) in events.iter().enumerate() {
        if event.kind == Kind::Invoke {
            let object = objects.entry(&event.key).or_default();
            match written_value(event) {
                Some(Datum::Nil) => object.may_be_emptied = true,
                Some(value) if is_zero(value) && !shown_zeros.contains(value) => {
                    object.zero = Some(value);
                }
                _ => {}
            }
            invocations.insert(event.client, (event, object.is_written));
            continue;
        }

        let Some((call, was_written)) = invocations.remove(&event.client) else { continue };
        if event.kind != Kind::Ok {
            continue;
        }

        let object = objects.entry(&call.key).or_default();
        object.is_written |= matches!(&call.f[..], "write" | "put");
        if let Some(zero) = object.zero
            && is_query(&call.f)
            && omitted.binary_search(&position).is_ok()
        {
            let may_be_nil = !was_written || object.may_be_emptied;
            reads.push(AmbiguousRead { position, zero: zero.clone(), may_be_nil });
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
