//! Recognises the reads, unset values, acknowledgements and errors that other programs record.

use super::{datum::Datum, fields::plain_name};

/// The errors with which well-known stores and clients report that a key has no value, in lowercase
/// and without separators.
const ABSENT_KEY: [&str; 19] = [
    "errnokey",
    "nosuchkey",
    "keynotfound",
    "errkeynotfound",
    "keydoesnotexist",
    "errnotfound",
    "recordnotfound",
    "redisnil",
    "redigonilreturned",
    "memcachecachemiss",
    "etcdserverkeynotfound",
    "natskeynotfound",
    "leveldbnotfound",
    "pebblenotfound",
    "zknodedoesnotexist",
    "norowsinresultset",
    "sqlnorowsinresultset",
    "mongonodocumentsinresult",
    "notfound",
];

/// Returns whether the operation named `f` takes no argument and returns a value.
pub(super) fn is_query(f: &str) -> bool {
    matches!(f, "read" | "get" | "dequeue")
}

/// Returns whether `value` is one that a serializer writes for a field that was never set.
pub(super) fn is_zero(value: &Datum) -> bool {
    match value {
        Datum::Nil | Datum::Bool(false) | Datum::Int(0) => true,
        Datum::Text(text) => text.is_empty(),
        Datum::List(items) => items.is_empty(),
        Datum::Map(entries) => entries.is_empty(),
        _ => false,
    }
}

/// Returns whether `value` only confirms that an operation succeeded.
pub(super) fn is_acknowledgement(value: &Datum) -> bool {
    let is_word =
        |word: &str| ["ok", "success", "done"].iter().any(|known| known.eq_ignore_ascii_case(word));
    *value == Datum::Bool(true) || value.word().is_some_and(is_word)
}

/// Returns whether `value` is a word such as "ok". Unlike such a word, `true` may also be the result
/// of a read, or report an error.
pub(super) fn is_acknowledgement_text(value: &Datum) -> bool {
    value.word().is_some() && is_acknowledgement(value)
}

/// Returns whether `value`, the content of a field such as `Err`, reports an error.
pub(super) fn is_error(value: &Datum) -> bool {
    // Go prints a nil error as `<nil>`, or as `%!s(<nil>)` with the verb `%s`.
    let is_none = |word: &str| ["nil", "snil", "null", "none"].contains(&&plain_name(word)[..]);
    let is_unset = is_zero(value) || value.word().is_some_and(is_none);
    is_error_without_text(value) || !(is_unset || is_acknowledgement_text(value))
}

/// Returns whether `error` is `true`, or is `{}`, as which Go serializes `errors.New(..)`.
fn is_error_without_text(error: &Datum) -> bool {
    *error == Datum::Bool(true) || matches!(error, Datum::Map(entries) if entries.is_empty())
}

/// Returns whether `error` only reports that a key has no value.
pub(super) fn is_absence(error: &Datum) -> bool {
    error.word().is_some_and(|word| ABSENT_KEY.contains(&&plain_name(word)[..]))
}

/// Returns whether `error` may report that a key has no value, because it has no text or a text such
/// as `key "x" not found`. Such an error may also be about something else, such as a signing key.
pub(super) fn may_be_absence(error: &Datum) -> bool {
    if is_error_without_text(error) {
        return true;
    }

    let text = error.to_string();
    let plain = plain_name(&text);

    // "Not found" within a sentence needs a subject, because of errors such as "leader not found".
    let has_known_text =
        ABSENT_KEY.iter().any(|&known| known != "notfound" && plain.contains(known));
    let has_subject = plain.contains("key") || plain.contains("404");
    let is_missing = plain.contains("notfound") || plain.contains("notexist");
    let has_status = plain.contains("codenotfound")
        || text.split(':').any(|part| plain_name(part) == "notfound");
    has_known_text || (has_subject && is_missing) || has_status
}
