//! Locates the first difference between two runs of a script.

use raft_json::Value;

use super::{
    run::{Observation, Transcript},
    script::Script,
    value::{Encoded, shortened},
};

/// A part of an [`Observation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Reply,
    Events,
    /// The answer to the query at this position in the script.
    Answer(usize),
    Deadline,
    State,
}

impl Part {
    pub(super) fn of(self, observation: &Observation) -> Option<&Encoded> {
        match self {
            Self::Reply => observation.reply.as_ref(),
            Self::Events => observation.events.as_ref(),
            Self::Answer(query) => observation.answers.get(query)?.as_ref(),
            Self::Deadline => observation.deadline.as_ref(),
            Self::State => observation.state.as_ref(),
        }
    }

    pub(super) fn name(self, script: &Script) -> String {
        match self {
            Self::Reply => "reply".to_owned(),
            Self::Events => "list of events".to_owned(),
            Self::Answer(at) => format!("answer to {}", shortened(&script.queries[at].json)),
            Self::Deadline => "deadline".to_owned(),
            Self::State => "state".to_owned(),
        }
    }

    pub(super) fn plural_name(self, script: &Script) -> String {
        match self {
            Self::Reply => "replies".to_owned(),
            Self::Events => "events".to_owned(),
            Self::Answer(at) => format!("answers to {}", shortened(&script.queries[at].json)),
            Self::Deadline => "deadlines".to_owned(),
            Self::State => "states".to_owned(),
        }
    }
}

/// Returns the first part that both observations have and that differs.
pub(super) fn part(a: &Observation, b: &Observation) -> Option<Part> {
    let answers = (0..a.answers.len()).map(Part::Answer);
    let mut parts =
        [Part::State, Part::Reply, Part::Events].into_iter().chain(answers).chain([Part::Deadline]);
    parts.find(|part| part.of(a).zip(part.of(b)).is_some_and(|(a, b)| a.digest != b.digest))
}

/// Returns the number of steps after which the runs first differ, and the part that differs.
pub(super) fn first(a: &Transcript, b: &Transcript) -> Option<(usize, Part)> {
    let mut pairs = a.observations.iter().zip(&b.observations).enumerate();
    pairs.find_map(|(steps, (a, b))| Some((steps, part(a, b)?)))
}

/// Returns whether `whole` is `part`, apart from additional fields.
pub(super) fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => part
            .iter()
            .all(|(name, part)| whole.get(name).is_some_and(|field| contains(field, part))),
        (Value::Array(whole), Value::Array(part)) => {
            whole.len() == part.len()
                && whole.iter().zip(part).all(|(item, part)| contains(item, part))
        }
        _ => whole == part,
    }
}

/// Returns whether two values are equal apart from the order of their elements.
pub(super) fn is_same_in_any_order(a: &Value, b: &Value) -> bool {
    sorted(a) == sorted(b)
}

fn sorted(value: &Value) -> String {
    let (open, mut parts): (_, Vec<_>) = match value {
        Value::Array(items) => ('[', items.iter().map(sorted).collect()),
        Value::Object(fields) => (
            '{',
            fields.iter().map(|(name, field)| format!("{name:?}:{}", sorted(field))).collect(),
        ),
        leaf => return leaf.to_string(),
    };
    parts.sort();
    format!("{open}{})", parts.join(","))
}

/// Returns the path to the innermost value that contains the first difference, as a JSON pointer.
pub(super) fn pointer(a: &Value, b: &Value) -> String {
    let child = match (a, b) {
        (Value::Object(a), Value::Object(b))
            if a.len() == b.len() && a.keys().all(|name| b.contains_key(name)) =>
        {
            let field = a.iter().find(|(name, a)| **a != b[*name]);
            field.map(|(name, a)| (name.replace('~', "~0").replace('/', "~1"), a, &b[name]))
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            let item = left.iter().zip(right).enumerate().find(|(_, (a, b))| a != b);
            let is_reordered = |(_, (left, right)): &(usize, (&Value, &Value))| {
                is_same_in_any_order(a, b) && !is_same_in_any_order(left, right)
            };
            item.filter(|item| !is_reordered(item)).map(|(at, (a, b))| (at.to_string(), a, b))
        }
        _ => None,
    };
    child.map(|(name, a, b)| format!("/{name}{}", pointer(a, b))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use raft_json::json;

    use super::pointer;

    #[test]
    fn the_pointer_ends_at_a_changed_leaf_or_a_reordered_list() {
        assert_eq!(pointer(&json!({"a": 1, "b": [1, 2]}), &json!({"a": 1, "b": [1, 3]})), "/b/1");
        assert_eq!(pointer(&json!({"b": [1, 2]}), &json!({"b": [2, 1]})), "/b");
        assert_eq!(pointer(&json!([{"x": 1, "y": 2}]), &json!([{"y": 3, "x": 1}])), "/0/y");
        assert_eq!(pointer(&json!(1), &json!(2)), "");
    }
}
