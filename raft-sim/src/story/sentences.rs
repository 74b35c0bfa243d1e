//! Formats the selected actions as sentences, summarizes the gaps between them, and appends the
//! violated invariant.

use core::ops::Range;

use super::{
    actions::{Action, Kind},
    choose::Failure,
    columns::Columns,
    rules, words,
};
use crate::{oracle::Rule, system::HANGS, units::Ns};

/// The minimum duration of a gap that gets a summary line, in nanoseconds.
const GAP_MIN: Ns = 1_000_000_000;
/// The summary of a gap in which nothing notable happened.
const IDLE: &str = "no relevant events";

/// Appends `line` and a newline to `text`.
pub(super) fn add(text: &mut String, line: &str) {
    text.push_str(line);
    text.push('\n');
}

/// Appends the violated invariant, its source and the failure message.
pub(super) fn write_rule(text: &mut String, failure: &Failure) {
    let Some(oracle) = failure.oracle else {
        // Skip the node name at the start of the message.
        let message = failure.reason.split_once(' ').map_or("", |(_, message)| message);
        let hangs = HANGS.strip_prefix("it ").is_some_and(|hangs| message.starts_with(hangs));
        let what = if hangs { "hangs" } else { "panicked" };
        add(text, &format!("\nBROKEN: the system {what} in event {}.", failure.event));
        add(text, &format!("  Seen:  {}", failure.reason));
        return;
    };
    let id = Rule::broken_by(oracle, &failure.reason);
    let rule = rules::describe(id);
    add(text, &format!("\nBROKEN: {}.", rule.broken));
    let source = format!("{}\n({}; {})", rule.words, id.id(), rule.source);
    let seen = words::evidence(&failure.reason);
    for (name, words) in [("Rule:", &source), ("Seen:", &seen)] {
        add(text, &format!("  {name}  {}", words.replace('\n', "\n         ")));
    }
}

/// Appends the `chosen` actions in order, merging consecutive identical ones. If `end` is given,
/// also summarizes the gap up to that time, using its text if nothing notable happened.
pub(super) fn write_actions(
    text: &mut String,
    actions: &[Action],
    chosen: &[usize],
    end: Option<(Ns, String)>,
    columns: Option<&Columns>,
) {
    let mut next_unwritten = 0;
    let mut last_event = None;
    if let Some(columns) = columns {
        add(text, format!("{:13}{}", "", columns.head()).trim_end());
    }
    let chosen: Vec<(usize, &Action)> =
        chosen.iter().filter_map(|at| Some((*at, actions.get(*at)?))).collect();
    let alike = |(_, one): &(usize, &Action), (_, next): &(usize, &Action)| {
        one.text == next.text && (one.node > 0) == (next.node > 0) && !next.led
    };
    for group in chosen.chunk_by(alike) {
        let (Some((first, action)), Some((last, closing))) = (group.first(), group.last()) else {
            break;
        };
        let mut nodes: Vec<u64> = group.iter().map(|(_, action)| action.node).collect();
        nodes.sort();
        nodes.dedup();
        write_gap(text, actions, next_unwritten..*first, (action.at, IDLE), columns);
        // Draw the message arrow only next to the first sentence of its event.
        let new = last_event.replace(action.place) != Some(action.place);
        let new = new && group.len() == 1 && action.node > 0;
        // For merged events, show the state after the last one.
        let place = closing.place;
        let rows = columns.map(|c| (c.row(place, new), c.row(place, false)));
        add(text, &with_columns(rows, &sentence(action, &nodes), columns));
        next_unwritten = last + 1;
    }
    if let Some((end, idle)) = end {
        write_gap(text, actions, next_unwritten..actions.len(), (end, &idle), columns);
    }
    if let Some(columns) = columns {
        add(text, &format!("\n{:13}{}", "", columns.legend()));
    }
}

pub(super) fn sentence(action: &Action, nodes: &[u64]) -> String {
    let sentence = match nodes {
        [_] if action.node == 0 => action.text.clone(),
        _ if action.node == 0 => format!("{}, {} times", action.text, nodes.len()),
        [_] if action.led => format!("leader n{} {}", action.node, action.text),
        [_] => format!("n{} {}", action.node, action.text),
        several => format!("{} {}", words::nodes(several), plural(&action.text)),
    };
    format!("{:>11}  {sentence}", words::time(action.at))
}

/// The phrases, other than the leading verb, that change when a sentence has several nodes as its
/// subject.
const PLURALS: &[(&str, &str)] = &[
    ("its log", "their logs"),
    ("its disk", "their disks"),
    ("its state machine", "their state machines"),
    ("its commit index", "their commit index"),
    ("its vote", "their votes"),
    ("and steps down", "and step down"),
    ("and now has", "and now have"),
];

/// Converts a predicate that starts with a verb to its plural form.
fn plural(text: &str) -> String {
    let (verb, rest) = text.split_once(' ').unwrap_or((text, ""));
    let verb = match verb {
        "has" => "have",
        "had" => "had",
        other => other.strip_suffix('s').unwrap_or(other),
    };
    let mut rest = rest.to_owned();
    for (one, several) in PLURALS {
        rest = rest.replace(one, several);
    }
    format!("{verb} {rest}").trim_end().to_owned()
}

/// Inserts the diagram between a sentence's timestamp and its text, and wraps the text. `rows`
/// holds the diagram row for the first line and the one for continuation lines.
fn with_columns(
    rows: Option<(String, String)>,
    sentence: &str,
    columns: Option<&Columns>,
) -> String {
    let Some(((first, next), columns)) = rows.zip(columns) else { return sentence.to_owned() };
    let (time, words) = sentence.split_at(sentence.char_indices().nth(13).map_or(0, |(at, _)| at));
    let head = 13 + first.chars().count();
    let (mut text, mut line) = (format!("{time}{first}"), head);
    for word in words.split_inclusive(' ') {
        let length = word.trim_end().chars().count();
        if line > head && line + length > columns.line {
            text.truncate(text.trim_end().len());
            text.push_str(&format!("\n{:13}{next}  ", ""));
            line = head + 2;
        }
        text.push_str(word);
        line += word.chars().count();
    }
    text
}

/// Appends a summary of the actions omitted between two sentences, if the gap is long enough.
fn write_gap(
    text: &mut String,
    actions: &[Action],
    between: Range<usize>,
    (until, idle): (Ns, &str),
    columns: Option<&Columns>,
) {
    let from = between.start;
    let Some(left_out) = actions.get(between).filter(|actions| !actions.is_empty()) else { return };
    let since = from.checked_sub(1).and_then(|at| actions.get(at)).map_or(0, |action| action.at);
    let took = until.saturating_sub(since);
    if took < GAP_MIN || from == 0 {
        return;
    }
    let count = |kind: Kind| left_out.iter().filter(|action| action.kind == kind).count();
    let wins = count(Kind::Win);
    let committed: u64 = {
        let ends =
            left_out.iter().filter(|action| action.kind == Kind::Commit).map(|d| d.entries.1);
        let before = actions.get(..from).unwrap_or_default().iter();
        let before =
            before.filter(|action| action.kind == Kind::Commit).map(|action| action.entries.1);
        ends.max().unwrap_or(0).saturating_sub(before.max().unwrap_or(0))
    };
    let mut parts = Vec::new();
    if committed > 0 {
        let entries = if committed == 1 { "entry is" } else { "entries are" };
        parts.push(format!("{committed} more {entries} committed"));
    }
    match (count(Kind::Campaign), wins) {
        (0, _) => {}
        (campaigns, 0) => {
            let times =
                if campaigns == 1 { "once".to_owned() } else { format!("{campaigns} times") };
            parts.push(format!("nodes campaign {times}, with no winner yet"));
        }
        (_, 1) => parts.push("one more election is won".to_owned()),
        (_, wins) => parts.push(format!("{wins} more elections are won")),
    }
    if parts.is_empty() {
        parts.push(idle.to_owned());
    }
    let (took, parts) = (words::time(took), parts.join("; "));
    let rows = columns.map(|columns| (columns.gap(), columns.gap()));
    add(
        text,
        &with_columns(rows, &format!("          …  during the next {took}, {parts}"), columns),
    );
}

#[cfg(test)]
mod tests {
    use super::plural;

    #[test]
    fn what_one_does_several_do() {
        for (one, several) in [
            ("truncates entry 25 from its log", "truncate entry 25 from their logs"),
            (
                "sees term 2 and steps down as leader of term 1",
                "see term 2 and step down as leader of term 1",
            ),
            ("has committed entry 2 of term 1", "have committed entry 2 of term 1"),
        ] {
            assert_eq!(plural(one), several);
        }
    }
}
