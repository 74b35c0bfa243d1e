//! Locates the first difference between two runs of a script.

use serde_json::Value;

use super::{
    input::Encoded,
    instance::{Observation, Transcript},
};

/// A part of an [`Observation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Reply,
    /// The answer to the query at this position in the script.
    Answer(usize),
    State,
}

impl Part {
    pub(super) fn of(self, observation: &Observation) -> Option<&Encoded> {
        match self {
            Self::Reply => observation.reply.as_ref(),
            Self::Answer(query) => observation.answers.get(query),
            Self::State => observation.state.as_ref(),
        }
    }
}

/// Returns the number of steps after which the runs first differ, and the part that differs.
pub(super) fn first(a: &Transcript, b: &Transcript) -> Option<(usize, Part)> {
    a.observations.iter().zip(&b.observations).enumerate().find_map(|(steps, (a, b))| {
        let answers = (0..a.answers.len()).map(Part::Answer);
        let mut parts = [Part::State, Part::Reply].into_iter().chain(answers);
        let differs =
            |part: &Part| part.of(a).zip(part.of(b)).is_some_and(|(a, b)| a.postcard != b.postcard);
        Some((steps, parts.find(differs)?))
    })
}

/// Returns whether two values are equal apart from the order of their elements.
pub(super) fn is_same_in_any_order(a: &Value, b: &Value) -> bool {
    sorted(a) == sorted(b)
}

fn sorted(value: &Value) -> String {
    let (open, mut parts): (_, Vec<_>) = match value {
        Value::Array(items) => ('[', items.iter().map(sorted).collect()),
        Value::Object(fields) => {
            ('{', fields.iter().map(|(name, it)| format!("{name:?}:{}", sorted(it))).collect())
        }
        leaf => return leaf.to_string(),
    };
    parts.sort();
    format!("{open}{})", parts.join(","))
}

/// Returns the path to the innermost value that contains the first difference, as a JSON pointer.
pub(super) fn pointer(a: &Value, b: &Value) -> String {
    // `Value`'s own equality ignores the order of fields.
    let differ = |a: &Value, b: &Value| *a.to_string() != *b.to_string();
    let child = match (a, b) {
        (Value::Object(a), Value::Object(b)) if a.keys().eq(b.keys()) => {
            let mut fields = a.iter().zip(b.values());
            let field = fields.find(|((_, a), b)| differ(a, b));
            field.map(|((name, a), b)| (name.replace('~', "~0").replace('/', "~1"), a, b))
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            let item = left.iter().zip(right).enumerate().find(|(_, (a, b))| differ(a, b));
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
    use serde_json::json;

    use super::pointer;

    #[test]
    fn the_pointer_ends_at_a_changed_leaf_or_a_reordered_collection() {
        assert_eq!(pointer(&json!({"a": 1, "b": [1, 2]}), &json!({"a": 1, "b": [1, 3]})), "/b/1");
        assert_eq!(pointer(&json!({"b": [1, 2]}), &json!({"b": [2, 1]})), "/b");
        assert_eq!(pointer(&json!([{"x": 1, "y": 2}]), &json!([{"y": 2, "x": 1}])), "/0");
        assert_eq!(pointer(&json!(1), &json!(2)), "");
    }
}
