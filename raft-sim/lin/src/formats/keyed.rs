//! Many objects in one history: values that are `[key value]`.
//!
//! `jepsen.independent` runs one test on many keys at once and puts the key into every value. The
//! file does not say so, and a register may hold lists as well. A question cannot know its answer,
//! so `[key nil]` in one is proof, and so is a compare-and-set with one part too many.

use std::collections::BTreeMap;

use super::{
    datum::Datum,
    events::{Event, Kind},
    fields::is_steps,
};
use crate::history::HistoryError;

/// Whether values are `[key value]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keyed {
    /// They cannot be.
    No,
    /// They may be, or they are lists.
    Maybe,
    /// They are.
    Yes,
}

/// How much a question tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Proof {
    None,
    /// Unless something else speaks against it.
    Likely,
    /// It means nothing otherwise.
    Certain,
}

/// Judges `events`, which have one entry for argument and result.
///
/// # Errors
/// When one event proves that they are, and another that they are not.
pub(super) fn judge(events: &[Event]) -> Result<Keyed, HistoryError> {
    let mut open: BTreeMap<u64, &Datum> = BTreeMap::new();
    let (mut proof, mut by, mut against) = (Proof::None, None, None);
    for event in events {
        let fits = match event.kind {
            Kind::Invoke => {
                let is_pair = event.key == Datum::Nil && is_pair(&event.f, &event.arg);
                if is_pair {
                    open.insert(event.client, &event.arg);
                }
                is_pair
            }
            // An answer has the key of its question, or leaves the value out.
            Kind::Ok => event.ret == Datum::Nil || same_key(&event.ret, open.get(&event.client)),
            Kind::Fail | Kind::Info => true,
        };
        if !fits {
            against.get_or_insert(event);
        } else if event.kind == Kind::Invoke {
            let more = proves(&event.f, &event.arg);
            if more > proof {
                (proof, by) = (more, Some(event));
            }
        }
    }
    match (proof, by, against) {
        (Proof::Certain, Some(by), Some(against)) => Err(HistoryError::Line {
            line: against.line,
            reason: format!(
                "this value is not a [key value] pair, but {} on line {} is; pass --whole if \
                 such pairs are plain values",
                by.arg, by.line
            ),
        }),
        (_, _, Some(_)) => Ok(Keyed::No),
        (Proof::None, ..) if events.is_empty() => Ok(Keyed::No),
        (Proof::None, ..) => Ok(Keyed::Maybe),
        _ => Ok(Keyed::Yes),
    }
}

/// Takes the key out of every value.
///
/// # Errors
/// The first value that is no `[key value]`.
pub(super) fn split(events: &mut [Event]) -> Result<(), HistoryError> {
    for event in events {
        let value = match event.kind {
            Kind::Invoke => &mut event.arg,
            Kind::Ok if event.ret != Datum::Nil => &mut event.ret,
            Kind::Ok | Kind::Fail | Kind::Info => continue,
        };
        let Some((key, rest)) = pair(&event.f, value) else {
            let reason =
                format!("{value} is not a [key value] pair; omit --keyed if it is a plain value");
            return Err(HistoryError::Line { line: event.line, reason });
        };
        if event.f == "txn" || is_steps(&rest) {
            // A transaction names keys of its own: those of one object are not those of another.
            *value = within(&key, rest);
        } else {
            (event.key, *value) = (key, rest);
        }
    }
    Ok(())
}

/// The steps of `txn` on keys `[key name]`.
fn within(key: &Datum, mut txn: Datum) -> Datum {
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

/// Whether `value` can be key and value.
fn is_pair(f: &str, value: &Datum) -> bool {
    let Datum::List(parts) = value else { return false };
    match &parts[..] {
        [_, Datum::List(pair)] if f == "cas" => pair.len() == 2,
        [_, _] => f != "cas" && !is_steps(value),
        [_, _, _] => f == "cas",
        _ => false,
    }
}

/// Key and value.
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

fn same_key(answer: &Datum, question: Option<&&Datum>) -> bool {
    match (answer, question) {
        (Datum::List(answer), Some(Datum::List(question))) => {
            answer.len() >= 2 && answer.first() == question.first()
        }
        _ => false,
    }
}

/// What a question that is a pair proves.
fn proves(f: &str, value: &Datum) -> Proof {
    let Datum::List(parts) = value else { return Proof::None };
    match (f, &parts[..]) {
        ("cas", [_, _, _]) => Proof::Certain,
        // Lists may be compared and set too.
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

    fn judged(said: &[&str]) -> Result<Keyed, String> {
        let text: String = said
            .iter()
            .enumerate()
            .map(|(client, said)| {
                let (f, value) = said.split_once(' ').unwrap();
                format!("{{:process {client} :type :invoke :f :{f} :value {value}}}\n")
            })
            .collect();
        let events: Result<Vec<Event>, _> = edn::events(&text).into_iter().collect();
        judge(&events.unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_question_that_holds_a_key_is_proof() {
        for proof in ["read [0 nil]", "acquire [:a nil]", "cas [0 [3 4]]", "cas [\"k\" 3 4]"] {
            assert_eq!(judged(&["write [0 3]", proof]), Ok(Keyed::Yes), "{proof}");
        }
        assert_eq!(judged(&["txn [5 [[:append 1 2] [:r 1 nil]]]"]), Ok(Keyed::Yes));
    }

    #[test]
    fn lists_may_be_values() {
        assert_eq!(judged(&["write [0 3]", "write [1 3]"]), Ok(Keyed::Maybe));
        assert_eq!(judged(&["cas [[0 1] [0 2]]"]), Ok(Keyed::Maybe));
        assert_eq!(judged(&["write [0 3]", "read nil"]), Ok(Keyed::No));
        assert_eq!(judged(&["write [0 3]", "write 3"]), Ok(Keyed::No));
        assert_eq!(judged(&["txn [[:append 1 2] [:r 1 nil]]"]), Ok(Keyed::No));
        assert_eq!(judged(&["txn [[:r 1 nil]]"]), Ok(Keyed::No));
    }

    #[test]
    fn a_value_that_fits_neither_way_is_named() {
        let error = judged(&["read [0 nil]", "write 3"]).unwrap_err();
        assert!(
            error.starts_with(
                "line 2: this value is not a [key value] pair, but [0 nil] on line 1 is"
            ),
            "{error}"
        );
        assert_eq!(judged(&["write [0 nil]", "read nil"]), Ok(Keyed::No));
    }
}
