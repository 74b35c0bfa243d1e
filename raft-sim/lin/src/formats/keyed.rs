//! Detects and unpacks histories whose values are `[key value]` pairs.
//!
//! `jepsen.independent` runs one test on many keys at once and wraps every value in such a pair.
//! The file does not declare this, and a register can also hold ordinary lists, so it has to be
//! inferred. The invocation of a read cannot contain its result, so `[key nil]` there is proof of
//! pairs. So is a compare-and-set with three elements instead of two.

use std::collections::BTreeMap;

use super::{
    codec::start_of,
    datum::Datum,
    events::{Event, Kind},
    fields::is_steps,
};
use crate::history::HistoryError;

/// Whether the values of a history are `[key value]` pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keyed {
    /// The values are not pairs.
    No,
    /// The values could be either pairs or ordinary lists.
    Maybe,
    /// The values are pairs.
    Yes,
}

/// How strongly one invocation indicates that values are `[key value]` pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Proof {
    None,
    /// The values are pairs unless another event contradicts this.
    Likely,
    /// The invocation has no other valid interpretation.
    Certain,
}

/// Determines whether the values in `events` are `[key value]` pairs. The events must come from a
/// format that uses one field for both argument and result.
///
/// # Errors
/// Returns an error if one event proves that the values are pairs and another proves that they are
/// not.
pub(super) fn detect(events: &[Event]) -> Result<Keyed, HistoryError> {
    let mut pending: BTreeMap<u64, &Datum> = BTreeMap::new();
    let mut proof = Proof::None;
    let mut example = None;
    let mut counterexample = None;

    for event in events {
        let fits = match event.kind {
            Kind::Invoke => {
                let has_pair = event.key == Datum::Nil && is_pair(&event.f, &event.arg);
                if has_pair {
                    pending.insert(event.client, &event.arg);
                }
                has_pair
            }
            // A reply must repeat the key of its invocation, or omit the value.
            Kind::Ok => !has_key(event) || same_key(&event.ret, pending.get(&event.client)),
            Kind::Fail | Kind::Info => true,
        };

        if !fits {
            counterexample.get_or_insert(event);
        } else if event.kind == Kind::Invoke {
            let strength = proves(&event.f, &event.arg);
            if strength > proof {
                proof = strength;
                example = Some(event);
            }
        }
    }

    match (proof, example, counterexample) {
        (Proof::Certain, Some(example), Some(counterexample)) => Err(HistoryError::Line {
            line: counterexample.line,
            reason: format!(
                "this value is not a [key value] pair, but {} on line {} is; pass --whole if \
                 such pairs are plain values",
                start_of(&example.arg),
                example.line
            ),
        }),
        (_, _, Some(_)) => Ok(Keyed::No),
        (Proof::None, ..) if events.is_empty() => Ok(Keyed::No),
        (Proof::None, ..) => Ok(Keyed::Maybe),
        _ => Ok(Keyed::Yes),
    }
}

/// Splits every `[key value]` pair in `events` into the event's key and value. In a transaction, the
/// key becomes a part of each step's key instead.
///
/// # Errors
/// Returns an error for the first value that is not such a pair.
pub(super) fn split(events: &mut [Event]) -> Result<(), HistoryError> {
    for event in events {
        let value = match event.kind {
            Kind::Invoke => &mut event.arg,
            Kind::Ok if has_key(event) => &mut event.ret,
            Kind::Ok | Kind::Fail | Kind::Info => continue,
        };
        let Some((key, rest)) = pair(&event.f, value) else {
            let reason = format!(
                "{} is not a [key value] pair; omit --keyed if it is a plain value",
                start_of(value)
            );
            return Err(HistoryError::Line { line: event.line, reason });
        };

        if event.f == "txn" || is_steps(&rest) {
            // A transaction has its own keys. Qualify them with the outer key, because equal names
            // under different outer keys refer to different objects.
            *value = qualify_keys(&key, rest);
        } else {
            event.key = key;
            *value = rest;
        }
    }
    Ok(())
}

/// Returns whether the result of `event` must be a pair. A result may also be omitted, or only say
/// whether a compare-and-set succeeded.
fn has_key(event: &Event) -> bool {
    event.ret != Datum::Nil && !(event.f == "cas" && matches!(event.ret, Datum::Bool(_)))
}

/// Returns `txn` with the key `name` of each step replaced by `[key name]`.
fn qualify_keys(key: &Datum, mut txn: Datum) -> Datum {
    if let Datum::List(steps) = &mut txn {
        for step in steps {
            if let Datum::List(parts) = step
                && let Some(name) = parts.get_mut(1)
            {
                *name = Datum::List(vec![key.clone(), name.clone()]);
            }
        }
    }
    txn
}

/// Returns whether `value` has the shape of a `[key value]` pair for the operation named `f`.
fn is_pair(f: &str, value: &Datum) -> bool {
    let Datum::List(parts) = value else { return false };
    match &parts[..] {
        [_, Datum::List(pair)] if f == "cas" => pair.len() == 2,
        [_, _] => f != "cas" && !is_steps(value),
        [_, _, _] => f == "cas",
        _ => false,
    }
}

/// Splits `value` into key and value, or returns `None` if it is not a pair.
fn pair(f: &str, value: &Datum) -> Option<(Datum, Datum)> {
    match value {
        Datum::List(parts) if is_pair(f, value) => {
            let rest = match &parts[1..] {
                [rest] => rest.clone(),
                from_to => Datum::List(from_to.to_vec()),
            };
            Some((parts[0].clone(), rest))
        }
        _ => None,
    }
}

fn same_key(result: &Datum, argument: Option<&&Datum>) -> bool {
    match (result, argument) {
        (Datum::List(result), Some(Datum::List(argument))) => {
            result.len() >= 2 && result.first() == argument.first()
        }
        _ => false,
    }
}

/// Returns how strongly an invocation with a pair-shaped `value` indicates that the history uses
/// pairs.
fn proves(f: &str, value: &Datum) -> Proof {
    let Datum::List(parts) = value else { return Proof::None };
    match (f, &parts[..]) {
        ("cas", [_, _, _]) => Proof::Certain,
        // This could also be an ordinary compare-and-set of list values.
        ("cas", [Datum::List(_), _]) => Proof::None,
        ("cas", _) => Proof::Likely,
        ("read" | "get" | "dequeue" | "acquire" | "release", [_, Datum::Nil]) => Proof::Certain,
        (_, [_, Datum::Nil]) => Proof::Likely,
        ("txn", [_, steps]) if is_steps(steps) => Proof::Certain,
        _ => Proof::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::edn;

    fn detected(calls: &[&str]) -> Result<Keyed, String> {
        let text: String = calls
            .iter()
            .enumerate()
            .map(|(client, call)| {
                let (f, value) = call.split_once(' ').unwrap();
                format!("{{:process {client} :type :invoke :f :{f} :value {value}}}\n")
            })
            .collect();
        let events: Result<Vec<Event>, _> = edn::events(&text).into_iter().collect();
        detect(&events.unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn an_invocation_with_a_key_proves_pairs() {
        for proof in ["read [0 nil]", "acquire [:a nil]", "cas [0 [3 4]]", "cas [\"k\" 3 4]"] {
            assert_eq!(detected(&["write [0 3]", proof]), Ok(Keyed::Yes), "{proof}");
        }
        assert_eq!(detected(&["txn [5 [[:append 1 2] [:r 1 nil]]]"]), Ok(Keyed::Yes));
    }

    #[test]
    fn lists_may_be_values() {
        assert_eq!(detected(&["write [0 3]", "write [1 3]"]), Ok(Keyed::Maybe));
        assert_eq!(detected(&["cas [[0 1] [0 2]]"]), Ok(Keyed::Maybe));
        assert_eq!(detected(&["write [0 3]", "read nil"]), Ok(Keyed::No));
        assert_eq!(detected(&["write [0 3]", "write 3"]), Ok(Keyed::No));
        assert_eq!(detected(&["txn [[:append 1 2] [:r 1 nil]]"]), Ok(Keyed::No));
        assert_eq!(detected(&["txn [[:r 1 nil]]"]), Ok(Keyed::No));
    }

    #[test]
    fn a_value_that_fits_neither_way_is_named() {
        let error = detected(&["read [0 nil]", "write 3"]).unwrap_err();
        assert!(
            error.starts_with(
                "line 2: this value is not a [key value] pair, but [0 nil] on line 1 is"
            ),
            "{error}"
        );
        assert_eq!(detected(&["write [0 nil]", "read nil"]), Ok(Keyed::No));
    }
}
