//! Parses the command line into a [`Task`]. The comment at the top of `main.rs` shows the usage.

use super::{
    cell::Cell,
    child::{ALL_COSTS_FLAG, CostSuite, LAYER_COSTS_FLAG, REPLICATION_FLAG},
};

/// The minimum number of rounds for meaningful results.
pub(crate) const ROUNDS_MIN: usize = 5;

/// The work that one invocation of the program does.
pub(crate) enum Task {
    /// Compare the systems and print the tables. This is the default.
    CompareSystems(Comparison),
    /// Print the table of the state machine layer's costs.
    MeasureLayer,
    /// Commit `entries` entries with raft-core, for a profiler.
    ProfileReplication { cell: Cell, entries: usize },
    /// Perform the writes of one benchmark of the state machine layer, for a profiler.
    ProfileLayer { benchmark: String },
    /// As a child process, measure replication in `cell` for the parent.
    PrintReplicationSamples { cell: Cell, rounds: usize },
    /// As a child process, measure the costs in `suite` for the parent.
    PrintCosts { suite: CostSuite, rounds: usize },
}

/// The options of [`Task::CompareSystems`].
pub(crate) struct Comparison {
    /// Whether to update the table in `docs/reference/benchmarks.md`.
    pub(crate) write: bool,
    /// The number of measured runs of each system in each cell.
    pub(crate) rounds: usize,
    /// The only cell to measure, or `None` for the whole table.
    pub(crate) only: Option<Cell>,
}

impl Task {
    /// Parses the arguments that follow the program's name.
    pub(crate) fn parse(words: &[&str]) -> Result<Self, String> {
        Ok(match *words {
            ["--layer"] => Self::MeasureLayer,
            ["--layer-once", benchmark] => Self::ProfileLayer { benchmark: benchmark.into() },
            ["--once", cell, entries] => Self::ProfileReplication {
                cell: parse_cell(cell)?,
                entries: parse_count("entries", entries)?,
            },
            [REPLICATION_FLAG, cell, rounds] => Self::PrintReplicationSamples {
                cell: parse_cell(cell)?,
                rounds: parse_count("rounds", rounds)?,
            },
            [ALL_COSTS_FLAG, rounds] => {
                Self::PrintCosts { suite: CostSuite::All, rounds: parse_count("rounds", rounds)? }
            }
            [LAYER_COSTS_FLAG, rounds] => {
                Self::PrintCosts { suite: CostSuite::Layer, rounds: parse_count("rounds", rounds)? }
            }
            _ => Self::CompareSystems(parse_comparison(words)?),
        })
    }
}

/// Parses the options of the default task, which may appear in any order.
fn parse_comparison(words: &[&str]) -> Result<Comparison, String> {
    let mut comparison = Comparison { write: false, rounds: ROUNDS_MIN, only: None };

    let mut words = words.iter().copied();
    while let Some(flag) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{flag} requires a value"));
        match flag {
            "--write" => comparison.write = true,
            "--rounds" => comparison.rounds = parse_count("rounds", value()?)?.max(ROUNDS_MIN),
            "--only" => comparison.only = Some(parse_cell(value()?)?),
            _ => return Err(format!("unexpected argument {flag:?}; see the usage in main.rs")),
        }
    }

    if comparison.write && comparison.only.is_some() {
        return Err("--write updates the whole table, so it cannot be combined with --only".into());
    }
    Ok(comparison)
}

fn parse_cell(text: &str) -> Result<Cell, String> {
    Cell::parse(text).ok_or_else(|| {
        format!("invalid cell {text:?}: expected nodes/bytes/per_round, for example 3/16/64")
    })
}

fn parse_count(unit: &str, text: &str) -> Result<usize, String> {
    text.parse().map_err(|_| format!("invalid number of {unit} {text:?}: expected a whole number"))
}
