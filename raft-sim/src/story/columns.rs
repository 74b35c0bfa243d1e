//! Beside the sentences: nodes as columns, time downwards.
//!
//! A row shows every node as it is after the event of its sentence, and the message that set the
//! event off as an arrow. So a reader sees at a glance who led, who was down or cut off, and who heard
//! whom.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::cluster::Cluster;
use crate::{
    outcome::Line,
    schedule::{Fault, Schedule},
    units::Ns,
};

/// What the signs mean. Only those that occur are explained.
const SYMBOLS: &[(char, &str)] = &[
    ('L', "L1: leader of term 1"),
    ('?', "?: candidate"),
    ('x', "x: down"),
    ('┆', "┆: partitioned from the majority"),
];

/// Letters of a time and the gap behind it.
const TIME: usize = 13;
/// A sentence needs as many letters of a line.
const SENTENCE: usize = 30;

/// The columns of a story.
pub(super) struct Columns {
    nodes: Vec<u64>,
    /// Letters of a column.
    width: usize,
    /// Letters of a line, with its sentence.
    pub(super) line: usize,
    /// By the place of an event: a sign for each node, and who heard whom.
    rows: BTreeMap<usize, Row>,
}

struct Row {
    symbols: Vec<String>,
    /// Columns of sender and receiver.
    arrow: Option<(usize, usize)>,
}

impl Columns {
    /// Of the events at `places`, in lines of `line` letters; none if no sentence has room beside them.
    pub(super) fn new(
        schedule: &Schedule,
        lines: &[Line],
        places: &[usize],
        line: usize,
    ) -> Option<Self> {
        let mut nodes: Vec<u64> = lines.iter().map(|line| line.n).filter(|n| *n > 0).collect();
        nodes.sort();
        nodes.dedup();
        let column = |node: u64| nodes.iter().position(|n| *n == node);
        let (mut cluster, mut partitions) = (Cluster::default(), Partitions::default());
        let mut rows = BTreeMap::new();
        for (place, line) in lines.iter().enumerate() {
            cluster.take(place, line);
            partitions.take(line, &cluster, schedule);
            if !places.contains(&place) {
                continue;
            }
            let symbol = |node: &u64| {
                let now = cluster.node(*node);
                let cut = if partitions.has(*node, nodes.len()) { "┆" } else { "" };
                match now.role.as_str() {
                    _ if !now.up => "x".to_owned(),
                    "Leader" => format!("L{}{cut}", now.term),
                    "Candidate" | "PreCandidate" => format!("?{cut}"),
                    _ if cut.is_empty() => "│".to_owned(),
                    _ => cut.to_owned(),
                }
            };
            let from =
                line.rest.get("from").and_then(Value::as_u64).filter(|_| line.ev == "deliver");
            let arrow = from.and_then(column).zip(column(line.n));
            rows.insert(place, Row { symbols: nodes.iter().map(symbol).collect(), arrow });
        }
        let symbols = rows.values().flat_map(|row: &Row| &row.symbols);
        let width = symbols.map(|symbol| symbol.chars().count() + 1).max().unwrap_or(0).max(4);
        let room = line.checked_sub(TIME + nodes.len() * width);
        room.filter(|room| *room >= SENTENCE)?;
        Some(Self { nodes, width, line, rows })
    }

    /// The names of the nodes above their columns.
    pub(super) fn head(&self) -> String {
        let names: Vec<String> = self.nodes.iter().map(|node| format!("n{node}")).collect();
        self.cells(&names)
    }

    /// The row of the event at `place`; with its message if `heard`.
    pub(super) fn row(&self, place: usize, with_arrow: bool) -> String {
        let Some(row) = self.rows.get(&place) else { return self.gap() };
        let plain = self.cells(&row.symbols);
        let Some((from, to)) = row.arrow.filter(|_| with_arrow) else { return plain };
        let mut letters: Vec<char> = plain.chars().collect();
        let (left, right) = (from.min(to) * self.width, from.max(to) * self.width);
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

    /// A row where time passes.
    pub(super) fn gap(&self) -> String {
        self.cells(&vec![String::new(); self.nodes.len()])
    }

    fn cells(&self, symbols: &[String]) -> String {
        let width = self.width;
        symbols.iter().map(|symbol| format!("{symbol:<width$}")).collect()
    }

    /// What its signs mean.
    pub(super) fn legend(&self) -> String {
        let occurs = |symbol: char| {
            self.rows.values().flat_map(|row| &row.symbols).any(|s| s.contains(symbol))
        };
        let all = SYMBOLS.iter().filter(|(symbol, _)| occurs(*symbol)).map(|(_, words)| *words);
        all.collect::<Vec<_>>().join("   ")
    }
}

/// Links that are cut, with when they carry again.
#[derive(Default)]
struct Partitions(Vec<(u64, u64, Ns)>);

impl Partitions {
    fn take(&mut self, line: &Line, cluster: &Cluster, schedule: &Schedule) {
        self.0.retain(|(.., until)| *until > line.t);
        if line.t >= schedule.heal_at_ns {
            self.0.clear();
        }
        let fault = line.rest.get("fault").and_then(|fault| Fault::deserialize(fault).ok());
        let Some(Fault::Cut { links, for_ns, .. }) = fault else { return };
        let until = line.t.saturating_add(for_ns);
        if links.is_empty() {
            let leader = cluster.nodes.iter().find(|(_, node)| node.role == "Leader");
            self.0.extend(leader.map(|(node, _)| (*node, *node, until)));
        }
        self.0.extend(links.iter().map(|(from, to)| (*from, *to, until)));
    }

    /// Whether `node` cannot talk with most of the others.
    fn has(&self, node: u64, nodes: usize) -> bool {
        let others = self.0.iter().filter_map(|(from, to, _)| match node {
            // Who led when it was cut off stands for all its links.
            _ if from == to => (*from == node).then_some(0),
            _ if *from == node => Some(*to),
            _ => (*to == node).then_some(*from),
        });
        let others: BTreeSet<u64> = others.collect();
        others.contains(&0) || others.len() * 2 > nodes - 1
    }
}
