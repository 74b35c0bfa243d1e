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

/// Returns a sentence for each of the `chosen` actions, and summaries of the gaps between them. If `end`
/// is given, also summarizes the gap up to that time.
pub(super) fn compose(actions: &[Action], chosen: &[usize], end: Option<Ns>) -> Vec<Sentence> {
    let mut sentences = Vec::new();
    let mut next_unwritten = 0;
    let mut committed = 0;

    for &at in chosen {
        let action = &actions[at];
        sentences.extend(gap(actions, next_unwritten..at, committed, action.at));
        sentences.push(Sentence {
            at: Some(action.at),
            text: with_subject(action),
            events: vec![action.position],
            faulty: action.flaw.is_some(),
        });

        committed = committed.max(highest_commit(&actions[next_unwritten..=at]));
        next_unwritten = at + 1;
    }

    if let Some(end) = end {
        sentences.extend(gap(actions, next_unwritten..actions.len(), committed, end));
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
        add(text, &with_diagram(sentence, &rows, columns.line_width));
        previous_event = sentence.events.last().copied();
    }
    add(text, &format!("\n{:TIME_WIDTH$}{}", "", columns.legend()));
}

fn with_time(sentence: &Sentence) -> String {
    time_column(sentence.at) + &sentence.text
}

fn time_column(at: Option<Ns>) -> String {
    let time = at.map_or("…".to_owned(), words::instant);
    format!("{time:>width$}  ", width = TIME_WIDTH - 2)
}

/// The rows of the diagram next to one sentence.
struct DiagramRows {
    first: String,
    continuation: String,
}

impl DiagramRows {
    /// `previous_event` is the trace index of the last event of the preceding sentence.
    fn of(sentence: &Sentence, previous_event: Option<usize>, columns: &Columns) -> Self {
        let Some(&event) = sentence.events.last() else {
            return Self { first: columns.gap(), continuation: columns.gap() };
        };

        // Draw the message arrow only next to the first sentence of its event.
        let has_arrow = previous_event != Some(event) && columns.time(event) == sentence.at;
        let first = if has_arrow { columns.row_with_arrow(event) } else { columns.row(event) };
        Self { first, continuation: columns.row(event) }
    }
}

/// Formats one action with its time.
pub(super) fn sentence(action: &Action) -> String {
    time_column(Some(action.at)) + &with_subject(action)
}

/// Returns the sentence in which its node does `action`.
pub(super) fn with_subject(action: &Action) -> String {
    let Action { node, text, .. } = action;
    if !action.has_node() {
        text.clone()
    } else if action.led {
        format!("leader n{node} {text}")
    } else {
        format!("n{node} {text}")
    }
}

/// Formats `sentence` with the diagram between its time and its text, and wraps the text to
/// `line_width` characters.
fn with_diagram(sentence: &Sentence, rows: &DiagramRows, line_width: usize) -> String {
    let DiagramRows { first, continuation } = rows;
    let (time, words) = (time_column(sentence.at), &sentence.text);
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

/// Summarizes the commits and elections between two sentences, if the gap is long and has any. The
/// earlier actions have committed the entries up to `committed`.
fn gap(actions: &[Action], between: Range<usize>, committed: u64, until: Ns) -> Option<Sentence> {
    let from = between.start;
    let left_out = actions.get(between).filter(|actions| !actions.is_empty())?;
    let since = from.checked_sub(1).and_then(|at| actions.get(at)).map_or(0, |action| action.at);
    let took = until.saturating_sub(since);
    if took < GAP_MIN || from == 0 {
        return None;
    }

    let count = |kind: Kind| left_out.iter().filter(|action| action.kind == kind).count();
    let wins = count(Kind::Win);
    let committed = highest_commit(left_out).saturating_sub(committed);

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
