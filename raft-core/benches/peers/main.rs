//! Compares raft-core with `raft` 0.7 and `noraft` 0.7, in nanoseconds per committed entry.
//!
//! Each cluster has one leader and in-memory storage that acknowledges writes immediately, and
//! every node applies every entry. Within a cell of the table the systems run in turn, so that
//! background load affects all of them equally. Each cell runs in its own child process, whose
//! allocator is told to keep freed memory, because returning it to the operating system between
//! runs costs more than consensus does. All calculations use integer arithmetic.
//!
//! ```text
//! cargo run --profile dist -p raft-peers                  print the table (under five minutes)
//! cargo run --profile dist -p raft-peers -- --write       also update docs/reference/benchmarks.md
//! cargo run --profile dist -p raft-peers -- --rounds 11   run more rounds
//! cargo run --profile dist -p raft-peers -- --only 3/16/64
//! cargo run --profile dist -p raft-peers -- --layer       only the state machine layer
//! cargo run --profile dist -p raft-peers -- --once 3/16/64 200000
//!                                                         one raft-core run, for profiling
//! cargo run --profile dist -p raft-peers -- --layer-once session
//!                                                         one run of `plain` or `session` writes,
//!                                                         or of a number of callers, for profiling
//! ```

mod arguments;
mod cell;
mod child;
mod clock;
mod codec;
mod costs;
mod floor;
mod host;
mod layer;
mod noraft;
mod ours;
mod profile;
mod raft_rs;
mod scaling;
mod systems;
mod table;

use std::{env, process::ExitCode};

use arguments::{Comparison, ROUNDS_MIN, Task};
use cell::Cell;
use child::CostSuite;
use host::Heap;
use table::Report;

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();

    match Task::parse(&words).and_then(run) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("peers: {message}");
            ExitCode::from(2)
        }
    }
}

fn run(task: Task) -> Result<(), String> {
    match task {
        Task::CompareSystems(comparison) => compare_systems(&comparison)?,
        Task::MeasureLayer => {
            let costs = child::measure_costs(CostSuite::Layer, ROUNDS_MIN)?;
            println!("{}", table::costs(&costs));
        }
        Task::ProfileReplication { cell, entries } => profile::replicate(cell, entries),
        Task::ProfileLayer { benchmark } => layer::profile_writes(&benchmark)?,
        Task::PrintReplicationSamples { cell, rounds } => {
            child::print_replication_samples(cell, rounds);
        }
        Task::PrintCosts { suite, rounds } => child::print_costs(suite, rounds),
    }
    Ok(())
}

/// Measures replication in every system, and prints the tables. Unless a single cell was selected,
/// also measures the costs other than replication.
fn compare_systems(comparison: &Comparison) -> Result<(), String> {
    let rounds = comparison.rounds;
    let mut report = Report::new(rounds);

    let cells = comparison.only.map_or_else(Cell::all, |cell| vec![cell]);
    for cell in cells {
        eprintln!("cell {cell}");
        report.add(cell, child::measure_replication(cell, rounds, Heap::Kept)?);
        if cell.has_base_size() {
            report.add_untuned(cell, child::measure_replication(cell, rounds, Heap::Untuned)?);
        }
    }

    if comparison.only.is_none() {
        eprintln!("costs beside replication");
        report.add_costs(child::measure_costs(CostSuite::All, rounds)?);
    }

    let headline = report.headline();
    let details = report.details();
    println!("{headline}\n{details}");
    if comparison.write { table::write_page(&headline) } else { Ok(()) }
}
