//! Decides whether the results of deletes, which the models have no place for, could be wrong.
//!
//! A delete may return whether the key existed, a count, or the removed value. Such a result can
//! only add a violation. It adds none if the key certainly had a matching value, because its last
//! change and the delete overlapped no other change.

use std::collections::BTreeMap;

use super::{
    classify::{is_acknowledgement, is_query, is_zero},
    codec::format_value,
    datum::Datum,
    events::{Event, Kind},
};
use crate::history::HistoryError;

/// The name under which `--ignore-field` ignores the results of deletes.
pub(super) const RESULT_FIELD: &str = "delete-result";

/// The changes of one key up to some event.
#[derive(Default)]
struct Changes<'a> {
    /// The number of changes that may still take effect.
    pending: usize,
    /// Whether two changes have overlapped since `pending` was last 0.
    have_overlapped: bool,
    /// The value of the key when `pending` was last 0, if it is certain.
    value: Option<&'a Datum>,
}

/// Returns an error for the first result of a delete that may contradict the rest of `events`.
pub(super) fn first_unverifiable_result(events: &[Event]) -> Option<HistoryError> {
    if !events.iter().any(has_result) {
        return None;
    }

    let mut keys: BTreeMap<&Datum, Changes<'_>> = BTreeMap::new();
    let mut invocations = BTreeMap::new();
    for event in events.iter().filter(|event| !is_query(&event.f)) {
        if event.kind == Kind::Invoke {
            let changes = keys.entry(&event.key).or_default();
            changes.have_overlapped = changes.pending > 0;
            changes.pending += 1;
            invocations.insert(event.client, event);
            continue;
        }

        let Some(call) = invocations.remove(&event.client) else { continue };
        let changes = keys.entry(&call.key).or_default();
        let is_alone = !changes.have_overlapped;
        let matches_result = |value: &Datum| match &event.ret {
            result if result == value => true,
            Datum::Bool(true) | Datum::Int(1) => *value != Datum::Nil,
            result => is_zero(result) && *value == Datum::Nil,
        };
        let is_echo = event.ret == call.arg;
        let is_verified = is_alone && changes.value.is_some_and(matches_result);
        if has_result(event) && !is_echo && !is_verified {
            let reason = format!(
                "this delete returns {}, which the model cannot check; the rest of the history is \
                 valid, so pass --ignore-field {RESULT_FIELD} if such results do not matter",
                format_value(&event.ret)
            );
            return Some(HistoryError::Line { line: event.line, reason });
        }

        // A change with an unknown outcome stays pending forever.
        if event.kind != Kind::Info {
            changes.pending -= 1;
        }
        changes.value = match (event.kind, &call.f[..]) {
            (Kind::Fail, _) => changes.value,
            (Kind::Ok, "write" | "put") if is_alone => Some(&call.arg),
            (Kind::Ok, "delete") if is_alone => Some(&Datum::Nil),
            _ => None,
        };
    }
    None
}

/// Returns whether `event` completes a delete with more than a word such as "ok".
fn has_result(event: &Event) -> bool {
    let is_plain =
        |ret: &Datum| *ret == Datum::Nil || (ret.word().is_some() && is_acknowledgement(ret));
    event.kind == Kind::Ok && event.f == "delete" && !is_plain(&event.ret)
}
