//! Finds the first event and field in which two traces differ.
//!
//! Only the first difference is informative, because everything after it differs too. If two lines
//! differ only in their digests, the difference is in observable state that the lines do not print.

use core::fmt;

use raft_json::Value;
use serde::{Deserialize, Serialize};

use crate::{evidence, outcome::Line, trace::record::Trace};

/// The first difference between two traces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Divergence {
    /// The event number, starting at 0.
    pub event: u64,
    /// The simulated time of the event in the left trace, or in the right trace if the left has
    /// ended.
    pub t: u64,
    /// The node of the event, or 0 for none.
    pub node: u64,
    /// The kind of event.
    #[serde(rename = "kind")]
    pub ev: String,
    /// The path of the first differing field, such as `t`, `n`, `ev` or `view.term`.
    ///
    /// Three values are special: `d` if only the digests differ, `end` if one trace ends here, and
    /// `verdict` if only the footers differ.
    pub field: String,
    /// The value in the left trace, or an empty string if it has none.
    pub left: String,
    /// The value in the right trace, or an empty string if it has none.
    pub right: String,
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { event, t, node, ev, field, left, right } = self;
        let or_absent = |text: &str| if text.is_empty() { "absent" } else { text }.to_owned();
        write!(f, "event {event} ({ev} at node {node}, {t} ns): ")?;
        if field == "d" {
            write!(f, "the state digest is {left} in the first run and {right} in the second")
        } else if field == "end" {
            let (ended, other) =
                if left.is_empty() { ("first", "second") } else { ("second", "first") };
            write!(f, "the {ended} run has ended, but the {other} continues")
        } else {
            let left = or_absent(left);
            let right = or_absent(right);
            write!(f, "field {field} is {left} in the first run and {right} in the second")
        }
    }
}

/// Returns the first difference between two traces, or `None` if their events, verdicts and digests
/// are equal.
#[must_use]
pub fn first_divergence(left: &Trace, right: &Trace) -> Option<Divergence> {
    lines_divergence(&left.lines, &right.lines).or_else(|| {
        let same = (&left.footer.verdict, &left.footer.digest)
            == (&right.footer.verdict, &right.footer.digest);
        (!same).then(|| Divergence {
            event: left.footer.events.min(right.footer.events),
            t: left.lines.last().map_or(0, |line| line.t),
            node: 0,
            ev: "end".to_owned(),
            field: "verdict".to_owned(),
            left: format!("{} {}", left.footer.verdict, left.footer.digest),
            right: format!("{} {}", right.footer.verdict, right.footer.digest),
        })
    })
}

/// Returns the first difference between two sequences of trace lines, or `None` if they are equal.
#[must_use]
pub fn lines_divergence(left: &[Line], right: &[Line]) -> Option<Divergence> {
    let at = left.iter().zip(right).take_while(|(a, b)| is_same(a, b)).count();
    let end = |left: &str, right: &str| FieldDifference {
        field: "end".to_owned(),
        left: left.to_owned(),
        right: right.to_owned(),
    };
    let (line, difference) = match (left.get(at), right.get(at)) {
        (None, None) => return None,
        (Some(only), None) => (only, end("more events", "")),
        (None, Some(only)) => (only, end("", "more events")),
        (Some(a), Some(b)) => (a, field_divergence(a, b)),
    };

    let FieldDifference { field, left, right } = difference;
    Some(Divergence {
        event: line.i,
        t: line.t,
        node: line.n,
        ev: line.ev.clone(),
        field,
        left,
        right,
    })
}

/// Returns the fields of `line` that are compared. Evidence is left out, because older traces have
/// none and its wording may change.
fn fields(line: &Line) -> impl Iterator<Item = (&String, &Value)> {
    line.rest.iter().filter(|(name, _)| *name != evidence::FIELD)
}

pub(crate) fn is_same(a: &Line, b: &Line) -> bool {
    (a.i, a.t, a.n, &a.ev, &a.d) == (b.i, b.t, b.n, &b.ev, &b.d)
        && fields(a).count() == fields(b).count()
        && fields(a).all(|(name, value)| b.rest.get(name) == Some(value))
}

/// The path of a field and its two values, as in a [`Divergence`].
struct FieldDifference {
    field: String,
    left: String,
    right: String,
}

fn field_divergence(a: &Line, b: &Line) -> FieldDifference {
    let plain = [
        ("i", a.i.to_string(), b.i.to_string()),
        ("t", a.t.to_string(), b.t.to_string()),
        ("n", a.n.to_string(), b.n.to_string()),
        ("ev", a.ev.clone(), b.ev.clone()),
    ];
    for (name, left, right) in plain {
        if left != right {
            return FieldDifference { field: name.to_owned(), left, right };
        }
    }

    let [a_rest, b_rest] = [a, b].map(|line| {
        Value::Object(fields(line).map(|(name, value)| (name.clone(), value.clone())).collect())
    });
    value_divergence(String::new(), Some(&a_rest), Some(&b_rest)).unwrap_or_else(|| {
        FieldDifference { field: "d".to_owned(), left: a.d.clone(), right: b.d.clone() }
    })
}

/// Returns the first differing leaf at or below `path`, in the field order of `a`.
fn value_divergence(path: String, a: Option<&Value>, b: Option<&Value>) -> Option<FieldDifference> {
    if a == b {
        return None;
    }

    let under =
        |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    let text = |value: Option<&Value>| value.map_or_else(String::new, Value::to_string);

    match (a, b) {
        (Some(Value::Object(left)), Some(Value::Object(right))) => {
            let added = right.keys().filter(|name| !left.contains_key(*name));
            let mut names = left.keys().chain(added);
            names.find_map(|name| value_divergence(under(name), left.get(name), right.get(name)))
        }
        (Some(Value::Array(left)), Some(Value::Array(right))) => {
            let mut indexes = 0..left.len().max(right.len());
            indexes
                .find_map(|i| value_divergence(format!("{path}[{i}]"), left.get(i), right.get(i)))
        }
        _ => Some(FieldDifference { field: path, left: text(a), right: text(b) }),
    }
}

#[cfg(test)]
mod tests {
    use raft_json::json;

    use super::*;

    fn line(i: u64, rest: &Value, d: u64) -> Line {
        let mut rest = rest.as_object().unwrap().clone();
        rest.shift_remove("d");
        Line { i, t: 10 * i, n: 1, ev: "deliver".to_owned(), rest, d: format!("{d:016x}") }
    }

    #[test]
    fn the_first_differing_field_is_named() {
        let base =
            vec![line(0, &json!({"term": 1}), 1), line(1, &json!({"view": {"log": [1, 2]}}), 2)];
        assert_eq!(lines_divergence(&base, &base), None);

        let describe = |change: &dyn Fn(&mut Vec<Line>)| {
            let mut other = base.clone();
            change(&mut other);
            lines_divergence(&base, &other).unwrap().to_string()
        };

        assert_eq!(
            describe(&|lines| lines[0].t = 1),
            "event 0 (deliver at node 1, 0 ns): field t is 0 in the first run and 1 in the second"
        );
        assert_eq!(
            describe(&|lines| {
                lines[1].rest.insert("view".to_owned(), json!({"log": [1, 3]}));
            }),
            "event 1 (deliver at node 1, 10 ns): field view.log[1] is 2 in the first run and 3 \
             in the second"
        );
        assert_eq!(
            describe(&|lines| {
                lines[1].rest.insert("x".to_owned(), json!(5));
            }),
            "event 1 (deliver at node 1, 10 ns): field x is absent in the first run and 5 in the \
             second"
        );
        assert_eq!(
            describe(&|lines| lines[1].d = "00".to_owned()),
            "event 1 (deliver at node 1, 10 ns): the state digest is 0000000000000002 in the \
             first run and 00 in the second"
        );
        assert_eq!(
            describe(&|lines| drop(lines.pop())),
            "event 1 (deliver at node 1, 10 ns): the second run has ended, but the first continues"
        );
    }
}
