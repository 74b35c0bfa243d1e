//! Formats the selected actions as sentences, and summarizes the gaps between them.

use core::ops::Range;

use super::{
    Sentence,
    actions::{Action, Kind},
    columns::{Columns, TIME_WIDTH},
    words,
};
use crate::units::Ns;

/// The minimum duration of a gap that gets a summary line, in nanoseconds.
const GAP_MIN: Ns = 1_000_000_000;

/// Appends `line` and a newline to `text`.
pub(super) fn add(text: &mut String, line: &str) {
    text.push_str(line);
    text.push('\n');
}

/// Appends a labelled part of a conclusion, unless its `content` is empty.
pub(super) fn add_part(text: &mut String, label: &str, content: &str) {
    if !content.is_empty() {
        add(text, &format!("  {label:<6} {}", content.replace('\n', "\n         ")));
    }
}

/// Returns the sentences for the `chosen` actions, merging consecutive ones in which several
/// non-leaders do the same at the same time. If `end` is given, also summarizes the gap up to that
/// time.
pub(super) fn compose(actions: &[Action], chosen: &[usize], end: Option<Ns>) -> Vec<Sentence> {
    let alike = |a: &usize, b: &usize| {
        let a = &actions[*a];
        let b = &actions[*b];
        // A sentence has only one time.
        let is_simultaneous = words::time(a.at) == words::time(b.at);
        is_simultaneous && a.text == b.text && a.node != b.node && !a.led && !b.led
    };

    let mut sentences = Vec::new();
    let mut next_unwritten = 0;
    for group in chosen.chunk_by(alike) {
        let action = &actions[group[0]];
        let last = group[group.len() - 1];
        let mut nodes: Vec<u64> = group.iter().map(|at| actions[*at].node).collect();
        nodes.sort();
        nodes.dedup();
        let mut events: Vec<usize> = group.iter().map(|at| actions[*at].position).collect();
        events.dedup();

        if let Some(summary) = gap(actions, next_unwritten..group[0], action.at) {
            sentences.push(summary);
        }
        sentences.push(Sentence {
            at: Some(actions[last].at),
            text: with_subject(action, &nodes),
            events,
            faulty: action.flaw.is_some(),
        });
        next_unwritten = last + 1;
    }

    if let Some(end) = end
        && let Some(summary) = gap(actions, next_unwritten..actions.len(), end)
    {
        sentences.push(summary);
    }
    sentences
}

/// Appends `sentences`, next to the diagram if there is one.
pub(super) fn write(text: &mut String, sentences: &[Sentence], columns: Option<&Columns>) {
    let Some(columns) = columns else {
        for sentence in sentences {
            add(text, &with_time(sentence));
        }
        return;
    };

    add(text, format!("{:TIME_WIDTH$}{}", "", columns.head()).trim_end());
    let mut previous_event = None;
    for sentence in sentences {
        let rows = DiagramRows::of(sentence, previous_event, columns);
        add(text, &with_diagram(&with_time(sentence), &rows, columns.line_width));
        previous_event = sentence.events.last().copied();
    }
    add(text, &format!("\n{:TIME_WIDTH$}{}", "", columns.legend()));
}

fn with_time(sentence: &Sentence) -> String {
    let time = sentence.at.map_or("…".to_owned(), words::time);
    format!("{time:>11}  {}", sentence.text)
}

/// The rows of the diagram next to one sentence.
struct DiagramRows {
    first: String,
    continuation: String,
}

impl DiagramRows {
    /// `previous_event` is the trace index of the last event of the preceding sentence.
    fn of(sentence: &Sentence, previous_event: Option<usize>, columns: &Columns) -> Self {
        // For merged events, show the state after the last one.
        let Some(&event) = sentence.events.last() else {
            return Self { first: columns.gap(), continuation: columns.gap() };
        };

        // Draw the message arrow only next to the first sentence of its event.
        let has_arrow = previous_event != Some(event)
            && columns.time(event) == sentence.at
            && sentence.events.len() == 1;
        let first = if has_arrow { columns.row_with_arrow(event) } else { columns.row(event) };
        Self { first, continuation: columns.row(event) }
    }
}

/// Formats one action with its time.
pub(super) fn sentence(action: &Action) -> String {
    format!("{:>11}  {}", words::time(action.at), with_subject(action, &[action.node]))
}

/// Returns the sentence in which `nodes` do `action`.
pub(super) fn with_subject(action: &Action, nodes: &[u64]) -> String {
    match nodes {
        _ if !action.has_node() => action.text.clone(),
        [_] if action.led => format!("leader n{} {}", action.node, action.text),
        [_] => format!("n{} {}", action.node, action.text),
        several => format!("{} {}", words::nodes(several), plural(&action.text)),
    }
}

/// The phrases, other than the leading verb, that change when a sentence has several nodes as its
/// subject.
const PLURALS: &[(&str, &str)] = &[
    ("its log", "their logs"),
    ("its disk", "their disks"),
    ("its state machine", "their state machines"),
    ("its commit index", "their commit index"),
    ("its vote", "their votes"),
    ("its state (", "their state ("),
    ("its hard state", "their hard state"),
    ("its driver", "their drivers"),
    ("able itself", "able themselves"),
    ("it considers", "they consider"),
    ("it has", "they have"),
    ("and rejects", "and reject"),
    ("it received", "they received"),
    ("and now has", "and now have"),
];

/// Converts a predicate that starts with a verb to its plural form.
fn plural(text: &str) -> String {
    let (verb, rest) = text.split_once(' ').unwrap_or((text, ""));
    let verb = match verb {
        "has" => "have",
        "had" => "had",
        "is" => "are",
        "goes" => "go",
        "finishes" => "finish",
        other => other.strip_suffix('s').unwrap_or(other),
    };

    let mut rest = rest.to_owned();
    for (singular, plural) in PLURALS {
        rest = rest.replace(singular, plural);
    }
    format!("{verb} {rest}").trim_end().to_owned()
}

/// Inserts the diagram between a sentence's timestamp and its text, and wraps the text to
/// `line_width` characters.
fn with_diagram(sentence: &str, rows: &DiagramRows, line_width: usize) -> String {
    let DiagramRows { first, continuation } = rows;
    let text_start = sentence.char_indices().nth(TIME_WIDTH).map_or(0, |(at, _)| at);
    let (time, words) = sentence.split_at(text_start);
    let head = TIME_WIDTH + first.chars().count();

    let mut text = format!("{time}{first}");
    let mut line = head;
    for word in words.split_inclusive(' ') {
        let length = word.trim_end().chars().count();
        if line > head && line + length > line_width {
            text.truncate(text.trim_end().len());
            text.push_str(&format!("\n{:TIME_WIDTH$}{continuation}  ", ""));
            line = head + 2;
        }
        text.push_str(word);
        line += word.chars().count();
    }
    text
}

/// Summarizes the commits and elections between two sentences, if the gap is long and has any.
fn gap(actions: &[Action], between: Range<usize>, until: Ns) -> Option<Sentence> {
    let from = between.start;
    let left_out = actions.get(between).filter(|actions| !actions.is_empty())?;
    let since = from.checked_sub(1).and_then(|at| actions.get(at)).map_or(0, |action| action.at);
    let took = until.saturating_sub(since);
    if took < GAP_MIN || from == 0 {
        return None;
    }

    let count = |kind: Kind| left_out.iter().filter(|action| action.kind == kind).count();
    let wins = count(Kind::Win);
    let committed = highest_commit(left_out).saturating_sub(highest_commit(&actions[..from]));

    let mut parts = Vec::new();
    if committed > 0 {
        let entries = if committed == 1 { "entry is" } else { "entries are" };
        parts.push(format!("{committed} more {entries} committed"));
    }
    match wins {
        0 if count(Kind::Campaign) > 0 => parts.push("nodes campaign without a winner".to_owned()),
        0 => {}
        1 => parts.push("one more election is won".to_owned()),
        wins => parts.push(format!("{wins} more elections are won")),
    }
    if parts.is_empty() {
        return None;
    }

    let text = format!("during the next {}, {}", words::time(took), parts.join("; "));
    Some(Sentence { at: None, text, events: Vec::new(), faulty: false })
}

/// Returns the highest index that `actions` commit, or 0 if they commit nothing.
fn highest_commit(actions: &[Action]) -> u64 {
    let commits = actions.iter().filter(|action| action.kind == Kind::Commit);
    let committed = commits.filter_map(|action| action.entries.as_ref());
    committed.map(|entries| *entries.end()).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::plural;

    #[test]
    fn predicates_are_made_plural() {
        for (singular, expected) in [
            ("truncates entry 25 from its log", "truncate entry 25 from their logs"),
            ("is asked to step down", "are asked to step down"),
            ("has committed entry 2 of term 1", "have committed entry 2 of term 1"),
        ] {
            assert_eq!(plural(singular), expected);
        }
    }
}
