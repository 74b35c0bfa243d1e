//! Compares what a script printed with its expected output.
//!
//! The expected output describes `raft-core`, on which every line must match. Another Raft
//! implementation may send other messages and write other records, so only the output of `log`,
//! `show`, `probe` and `leaders` is compared for it.

use std::collections::BTreeSet;

use raft_cluster::script::{Action, Command, Scenario, Step};
use raft_json::Value;

use crate::{outcome::Line, world::script::EVENT};

/// A command that was started, with what the simulator printed for it.
pub struct Performed<'a> {
    pub command: &'a Command,
    pub printed: Vec<&'a str>,
    /// The reason why the command could not be performed, if it could not.
    pub failed: Option<&'a str>,
    /// Whether the test runner of `raft-core` may be able to perform it.
    pub is_unsimulated: bool,
    /// The reason why an optional command was skipped.
    pub remark: Option<&'a str>,
}

impl Performed<'_> {
    /// Returns the printed lines that mean the same on every system.
    pub fn portable(&self) -> &[&str] {
        match self.command.step {
            Step::Log { .. } | Step::Act(Action::Show { .. } | Action::Leaders) => &self.printed,
            // Rejected proposals may precede the result, and a violation may prevent it.
            Step::Act(Action::Probe(_)) => {
                let result = self.printed.last().filter(|line| line.contains('='));
                result.map_or(&[], core::slice::from_ref)
            }
            _ => &[],
        }
    }
}

/// Returns whether [`performed`] reads `line`.
pub fn is_of_command(line: &Line) -> bool {
    let fields = ["printed", "failed", "unsimulated", "remark"];
    line.ev == EVENT || fields.iter().any(|name| line.rest.contains_key(*name))
}

/// Finds the commands of `scenario` in the trace of its run.
pub fn performed<'a>(scenario: &'a Scenario, trace: &'a [Line]) -> Vec<Performed<'a>> {
    let groups = trace.chunk_by(|_, next| next.ev != EVENT);
    let of = |(command, lines): (&'a Command, &'a [Line])| {
        let field = |name| lines.iter().filter_map(move |line| line.rest.get(name));
        let printed = field("printed").filter_map(Value::as_array).flatten();
        Performed {
            command,
            printed: printed.filter_map(Value::as_str).collect(),
            failed: field("failed").find_map(Value::as_str),
            is_unsimulated: field("unsimulated").next().is_some(),
            remark: field("remark").find_map(Value::as_str),
        }
    };
    scenario.commands.iter().zip(groups).map(of).collect()
}

/// Returns the portable lines of each block.
pub fn of_blocks(scenario: &Scenario, performed: &[Performed<'_>]) -> Vec<Vec<String>> {
    let mut blocks = vec![Vec::new(); scenario.expected().count()];
    for done in performed {
        blocks[done.command.block].extend(done.portable().iter().map(|line| (*line).to_owned()));
    }
    blocks
}

/// Describes the first difference in each block between `outputs` and the expected output.
pub fn compare_all(scenario: &Scenario, outputs: &[Vec<String>]) -> Vec<String> {
    let mut differences = Vec::new();
    for ((first, expected), printed) in scenario.expected().zip(outputs) {
        let length = expected.len().max(printed.len());
        if let Some(at) = (0..length).find(|at| expected.get(*at) != printed.get(*at)) {
            let printed = printed.get(at).map(String::as_str);
            differences.push(difference(first + at, expected.get(at), printed));
        }
    }
    differences
}

/// Describes the first portable line in each block that differs from the expected output.
/// Also returns the number of lines that were compared.
pub fn compare_portable(scenario: &Scenario, performed: &[Performed<'_>]) -> (Vec<String>, usize) {
    let expected: Vec<_> = scenario.expected().collect();
    let blocks = performed.chunk_by(|done, next| done.command.block == next.command.block);
    let differences = blocks.filter_map(|block| {
        let (first, lines) = expected[block[0].command.block];
        portable_difference(block, first, lines)
    });

    (differences.collect(), performed.iter().map(|done| done.portable().len()).sum())
}

/// Describes the first portable line of `block` that differs from the `expected` lines, which start at
/// line `first` of the script.
fn portable_difference(
    block: &[Performed<'_>],
    first: usize,
    expected: &[String],
) -> Option<String> {
    let mut next = 0;
    for done in block {
        for line in done.portable() {
            let similar = || (next..expected.len()).find(|at| is_same_kind(&expected[*at], line));
            let equal = || (next..expected.len()).find(|at| expected[*at] == *line);
            // `show n1 commit` looks like the event `n1 commit=1`, so prefer an equal line.
            let found = if is_like_an_event(line) { equal().or_else(similar) } else { similar() };

            match found {
                Some(at) if expected[at] == *line => next = at + 1,
                Some(at) => return Some(difference(first + at, expected.get(at), Some(line))),
                None => return Some(difference(done.command.line, None, Some(line))),
            }
        }
    }
    None
}

/// Describes the first expected line in each block that looks portable, but was not printed there.
pub fn unprinted(scenario: &Scenario, performed: &[Performed<'_>]) -> Vec<String> {
    let looks_portable = |line: &str| {
        let mut words = line.split(' ').skip(1).peekable();
        let is_log = words.peek() == Some(&"log");
        let has_only_fields = line.contains('=') && words.all(|word| word.contains('='));
        is_log || (has_only_fields && !is_like_an_event(line))
    };

    let mut differences = Vec::new();
    for ((first, expected), printed) in scenario.expected().zip(of_blocks(scenario, performed)) {
        let printed = BTreeSet::from_iter(printed);
        let missing =
            expected.iter().position(|line| looks_portable(line) && !printed.contains(line));
        if let Some(at) = missing {
            differences.push(difference(first + at, expected.get(at), None));
        }
    }
    differences
}

fn is_like_an_event(line: &str) -> bool {
    matches!(line.split(' ').collect::<Vec<_>>()[..], [_, only] if only.starts_with("commit="))
}

/// Returns whether two lines show the same things about the same node, whatever the values.
fn is_same_kind(a: &str, b: &str) -> bool {
    fn names(line: &str) -> impl Iterator<Item = &str> {
        let words = if line.split(' ').nth(1) == Some("log") { 2 } else { usize::MAX };
        line.split(' ').take(words).filter_map(|word| word.split('=').next())
    }
    names(a).eq(names(b))
}

fn difference(line: usize, expected: Option<&String>, printed: Option<&str>) -> String {
    let quoted = |text: Option<&str>| text.map_or("nothing".to_owned(), |text| format!("`{text}`"));
    let expected = quoted(expected.map(String::as_str));
    let printed = quoted(printed);
    format!("line {line}: expected {expected}, but got {printed}")
}
