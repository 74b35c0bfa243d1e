//! The diagram next to an explanation, with one column per node and time running downwards.
//!
//! Each row shows the state of every node after an event, and an arrow for the message that
//! triggered it. A reader can thus see which node was leader, which nodes were down or partitioned,
//! and who sent what to whom.

use std::collections::{BTreeMap, BTreeSet};

use raft_json::Value;

use super::{
    cluster::{Cluster, NodeNow, Role},
    obstacles::{Conditions, Timeline},
};
use crate::{outcome::Line, units::Ns};

/// The legend entries. Only those for symbols that occur are printed.
const SYMBOLS: &[(char, &str)] = &[
    ('L', "L1: leader of term 1"),
    ('?', "?: candidate"),
    ('x', "x: down"),
    ('┆', "┆: partitioned from the majority"),
];

/// The width of the timestamp and the gap after it, in characters.
pub(super) const TIME_WIDTH: usize = 14;
/// The minimum width that must remain for the sentence, in characters.
const SENTENCE_WIDTH_MIN: usize = 30;
/// The minimum width of a node's column, in characters.
const COLUMN_WIDTH_MIN: usize = 4;

/// The node diagram of one explanation.
pub(super) struct Columns {
    nodes: Vec<u64>,
    /// The width of one node's column, in characters.
    width: usize,
    /// The total width of a line including its sentence, in characters.
    pub(super) line_width: usize,
    /// The row for each selected event, by trace index.
    rows: BTreeMap<usize, Row>,
}

struct Row {
    at: Ns,
    symbols: Vec<String>,
    /// The columns of the sender and the receiver, if the event delivers a message.
    arrow: Option<(usize, usize)>,
}

impl Columns {
    /// Builds the diagram for the events at the trace indexes `positions`, for lines of `line_width`
    /// characters. Returns `None` if too little room is left for the sentences.
    pub(super) fn new(
        lines: &[Line],
        positions: &BTreeSet<usize>,
        line_width: usize,
    ) -> Option<Self> {
        let mut nodes: Vec<u64> = lines.iter().map(|line| line.n).filter(|n| *n > 0).collect();
        nodes.sort();
        nodes.dedup();

        let column = |node: u64| nodes.iter().position(|n| *n == node);
        let timeline = Timeline::of(lines);
        let mut cluster = Cluster::default();
        let mut rows = BTreeMap::new();
        for (position, line) in lines.iter().enumerate() {
            cluster.take(position, line);
            if !positions.contains(&position) {
                continue;
            }

            let conditions = Conditions(
                timeline.after_event(position, line).map(|span| span.obstacle).collect(),
            );
            let symbol =
                |n: &u64| node_symbol(&cluster.node(*n), is_partitioned(&conditions, *n, &nodes));
            let sender = line.rest.get("from").and_then(Value::as_u64).and_then(column);
            let arrow = if line.ev == "deliver" { sender.zip(column(line.n)) } else { None };
            rows.insert(
                position,
                Row { at: line.t, symbols: nodes.iter().map(symbol).collect(), arrow },
            );
        }

        let symbols = rows.values().flat_map(|row: &Row| &row.symbols);
        let width =
            symbols.map(|symbol| symbol.chars().count() + 1).fold(COLUMN_WIDTH_MIN, usize::max);
        let fits = TIME_WIDTH + nodes.len() * width + SENTENCE_WIDTH_MIN <= line_width;
        fits.then_some(Self { nodes, width, line_width, rows })
    }

    /// Returns the header row with the node names.
    pub(super) fn head(&self) -> String {
        let names: Vec<String> = self.nodes.iter().map(|node| format!("n{node}")).collect();
        self.cells(&names)
    }

    /// Returns the row for the event at trace index `position`.
    pub(super) fn row(&self, position: usize) -> String {
        self.rows.get(&position).map_or_else(|| self.gap(), |row| self.cells(&row.symbols))
    }

    /// Returns the row like [`Self::row`], with an arrow if the event delivers a message.
    pub(super) fn row_with_arrow(&self, position: usize) -> String {
        let Some(row) = self.rows.get(&position) else { return self.gap() };
        let plain = self.cells(&row.symbols);
        let Some((from, to)) = row.arrow else { return plain };

        let mut letters: Vec<char> = plain.chars().collect();
        let left = from.min(to) * self.width;
        let right = from.max(to) * self.width;
        let begin = left + row.symbols.get(from.min(to)).map_or(1, |symbol| symbol.chars().count());
        for letter in letters.iter_mut().take(right).skip(begin).filter(|c| **c == ' ') {
            *letter = '─';
        }

        let head = if to < from { begin } else { right - 1 };
        if let Some(letter) = letters.get_mut(head) {
            *letter = if to < from { '◄' } else { '►' };
        }
        letters.into_iter().collect()
    }

    /// Returns the time of the event at trace index `position`.
    pub(super) fn time(&self, position: usize) -> Option<Ns> {
        self.rows.get(&position).map(|row| row.at)
    }

    /// Returns an empty row, used where events are skipped.
    pub(super) fn gap(&self) -> String {
        self.cells(&vec![String::new(); self.nodes.len()])
    }

    fn cells(&self, symbols: &[String]) -> String {
        let width = self.width;
        symbols.iter().map(|symbol| format!("{symbol:<width$}")).collect()
    }

    /// Returns the legend for the symbols that occur.
    pub(super) fn legend(&self) -> String {
        let occurs = |symbol: char| {
            self.rows.values().flat_map(|row| &row.symbols).any(|s| s.contains(symbol))
        };
        let all = SYMBOLS.iter().filter(|(symbol, _)| occurs(*symbol)).map(|(_, words)| *words);
        all.collect::<Vec<_>>().join("   ")
    }
}

/// Returns the cell that shows the state of `node`, as listed in [`SYMBOLS`].
fn node_symbol(node: &NodeNow, is_partitioned: bool) -> String {
    if !node.up {
        return "x".to_owned();
    }

    let partition = if is_partitioned { "┆" } else { "" };
    match node.role {
        Role::Leader => format!("L{}{partition}", node.term),
        Role::Candidate | Role::PreCandidate => format!("?{partition}"),
        _ if is_partitioned => partition.to_owned(),
        _ => "│".to_owned(),
    }
}

/// Returns whether node `n` has lost a link to more than half of the other `nodes`.
fn is_partitioned(conditions: &Conditions, n: u64, nodes: &[u64]) -> bool {
    let lost = nodes.iter().filter(|peer| !conditions.connects(n, **peer)).count();
    lost * 2 > nodes.len() - 1
}
