//! Recognises the reads, unset values, acknowledgements and errors that other programs record.

use super::{
    datum::Datum,
    fields::{is_among, plain_name},
};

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

/// The words by which any other error may report that a key has no value.
const MAYBE_ABSENT: [&str; 5] = ["notexist", "doesntexist", "nokey", "missing", "absent"];

/// The words by which an error shows that a request or its reply did not arrive.
const INTERRUPTED: [&str; 7] =
    ["timeout", "timedout", "deadline", "cancel", "connection", "unavailable", "leader"];

/// Returns whether the operation named `f` takes no argument and returns a value.
pub(super) fn is_query(f: &str) -> bool {
    matches!(f, "read" | "get" | "dequeue")
}

/// Returns whether the operation named `f` replaces a value with its argument, which may be nil.
pub(super) fn is_write(f: &str) -> bool {
    matches!(f, "write" | "put")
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
    *value == Datum::Bool(true) || is_acknowledgement_text(value)
}

/// Returns whether `value` is a word such as "ok". Unlike such a word, `true` may also be the result
/// of a read, or report an error.
pub(super) fn is_acknowledgement_text(value: &Datum) -> bool {
    value.word().is_some_and(|word| is_among(word, &["ok", "success", "done"]))
}

/// Returns whether `value`, the content of a field such as `Err` or `status`, reports an error.
pub(super) fn is_error(value: &Datum) -> bool {
    // Go prints a nil error as `<nil>`, or as `%!s(<nil>)` with the verb `%s`.
    let is_none = |word: &str| is_among(word, &["nil", "snil", "null", "none"]);

    match value {
        // Go serializes `errors.New(..)` as `{}`.
        Datum::Map(_) => true,
        // HTTP reports success with these codes.
        Datum::Int(200..300) => false,
        _ => {
            !(is_zero(value) || is_acknowledgement_text(value) || value.word().is_some_and(is_none))
        }
    }
}

/// Returns whether `error` only reports that a key has no value.
pub(super) fn is_absence(error: &Datum) -> bool {
    *error == Datum::Int(404) || error.word().is_some_and(|word| is_among(word, &ABSENT_KEY))
}

/// Returns whether `error` can only report that a request for `key` or its reply did not arrive.
/// For example, `key "leader" not found` may also report an absent key.
pub(super) fn is_interruption(error: &Datum, key: &Datum) -> bool {
    let text = error.to_string();
    let plain_error: Vec<u8> = plain_name(&text).collect();
    let plain_key: Vec<u8> = plain_name(&key.to_string()).collect();
    let has = |plain: &[u8], word: &str| memchr::memmem::find(plain, word.as_bytes()).is_some();

    let may_be_absence = ABSENT_KEY.iter().chain(&MAYBE_ABSENT).any(|word| has(&plain_error, word))
        || text.split(|c: char| !c.is_ascii_alphanumeric()).any(|word| word == "404");
    // An error may quote the key, so a word in the key shows nothing.
    !may_be_absence
        && INTERRUPTED.iter().any(|word| has(&plain_error, word) && !has(&plain_key, word))
}
