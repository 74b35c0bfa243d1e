//! Interprets the requests that etcd's robustness tests record as operations on registers.
//!
//! Only requests for the current value of a single key have such a meaning. Any other request that
//! reads or changes keys is an error, because leaving it out could change the verdict.

use super::request::Request;
use crate::formats::{
    classify::{is_error, is_zero},
    datum::Datum,
    events::Kind,
    fields::Fields,
};

/// The warning for a file with such requests.
pub(super) const WARNING: &str =
    "etcd's keys are checked as registers; revisions and counts of deleted keys are not checked";

/// Returns whether `input` has the fields of etcd's `EtcdRequest`.
pub(super) fn is_request(input: &Fields<'_>) -> bool {
    input.has(&["type"])
        && input.has(&["range", "txn", "leasegrant", "leaserevoke", "defragment", "compact"])
}

/// Returns the meaning of a request and its response, or `None` if it involves no key.
pub(super) fn request(
    mut input: Fields<'_>,
    mut output: Fields<'_>,
) -> Result<Option<Request>, String> {
    let has_error =
        ["error", "err", "clienterror"].iter().any(|name| is_error(&output.take_or_nil(name)));
    let is_partial =
        ["persisted", "partialresponse"].iter().any(|name| !is_zero(&output.take_or_nil(name)));
    let outcome = if has_error || is_partial { Kind::Info } else { Kind::Ok };

    let (mut step, mut result) = match input.take_or_nil("type").word() {
        Some("defragment" | "compact" | "leaseGrant" | "leaseRevoke") => return Ok(None),
        Some("range") => {
            let range = Fields::of(input.take_or_nil("range"));
            return read(range, Fields::of(output.take_or_nil("range")), outcome).map(Some);
        }
        Some("txn") => {
            let mut txn = Fields::of(input.take_or_nil("txn"));
            if !is_zero(&txn.take_or_nil("conditions")) {
                return Err(unsupported("a transaction with conditions"));
            }
            let step = only(txn.take_or_nil("operationsonsuccess"));
            let result = only(Fields::of(output.take_or_nil("txn")).take_or_nil("results"));
            (
                step.ok_or_else(|| unsupported("a transaction of several steps"))?,
                result.unwrap_or_default(),
            )
        }
        _ => return Err(unsupported("a request of an unknown type")),
    };

    let (f, key, arg) = match step.take_or_nil("type").word() {
        Some("range-operation") => {
            return read(Fields::of(step.take_or_nil("range")), result, outcome).map(Some);
        }
        Some("put-operation") => {
            let mut put = Fields::of(step.take_or_nil("put"));
            if !is_zero(&put.take_or_nil("leaseid")) {
                return Err(unsupported("a put with a lease"));
            }
            ("write", put.take_or_nil("key"), value(put.take_or_nil("value")))
        }
        Some("delete-operation") => {
            // A delete that removed nothing has observed that the key was absent.
            let is_read = outcome == Kind::Ok && result.take_or_nil("deleted") == Datum::Int(0);
            (
                if is_read { "read" } else { "write" },
                Fields::of(step.take_or_nil("delete")).take_or_nil("key"),
                Datum::Nil,
            )
        }
        _ => return Err(unsupported("a step of an unknown type")),
    };
    Ok(Some(Request { f: f.to_owned(), key, arg, outcome, ret: Datum::Nil }))
}

fn read(mut range: Fields<'_>, mut result: Fields<'_>, outcome: Kind) -> Result<Request, String> {
    if !is_zero(&range.take_or_nil("end")) {
        return Err(unsupported("a read of a range of keys"));
    }
    if !is_zero(&range.take_or_nil("revision")) {
        return Err(unsupported("a read at an earlier revision"));
    }

    let key = range.take_or_nil("start");
    let found = result.take_or_nil("kvs");
    let mut ret = Datum::Nil;
    if !is_zero(&found) {
        let mut pair = only(found).unwrap_or_default();
        if pair.take_or_nil("key") != key {
            return Err("the response contains keys that the request did not ask for".into());
        }
        ret = value(pair.take_or_nil("value"));
    }
    Ok(Request { f: "read".to_owned(), key, arg: Datum::Nil, outcome, ret })
}

/// Returns the entries of the only element of `list`.
fn only(list: Datum) -> Option<Fields<'static>> {
    let Datum::List(items) = list else { return None };
    <[Datum; 1]>::try_from(items).ok().map(|[item]| Fields::of(item))
}

/// Converts a `ValueOrHash`, which holds either a short text or the hash of a long one.
fn value(value_or_hash: Datum) -> Datum {
    let mut entries = Fields::of(value_or_hash);
    match (entries.take_or_nil("hash"), entries.take_or_nil("value")) {
        (hash, _) if !is_zero(&hash) => hash,
        (_, Datum::Nil) => Datum::Text(String::new()),
        (_, text) => text,
    }
}

fn unsupported(request: &str) -> String {
    format!(
        "this is {request}, but only gets, puts and deletes of single etcd keys are supported; use \
         etcd's own validation for this history"
    )
}
