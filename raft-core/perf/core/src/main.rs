//! Compares raft-core with `raft` 0.7 and `noraft` 0.7, in nanoseconds per committed entry.
//!
//! Each cluster has one leader and in-memory storage that acknowledges writes immediately, and
//! every node applies every entry. Within a cell of the table the systems run in turn, so that
//! background load affects all of them equally. Each cell runs in its own child process, whose
//! allocator is told to keep freed memory, because returning it to the operating system between
//! runs costs more than consensus does. All calculations use integer arithmetic.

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
mod raft_rs;
mod scaling;
mod systems;
mod table;

use std::error::Error;

use cell::Cell;
use child::CostSuite;
use clap::{Parser, Subcommand, builder::RangedU64ValueParser};
use host::Heap;
use table::Report;

/// The minimum number of rounds for meaningful results.
const ROUNDS_MIN: usize = 5;

/// Compares raft-core with raft 0.7 and noraft 0.7, in nanoseconds per committed entry.
#[derive(Parser)]
struct Arguments {
    /// Also update the table in the manual
    #[arg(long, conflicts_with = "only")]
    write: bool,
    /// The number of measured runs of each system in each cell
    #[arg(long, global = true, default_value_t = ROUNDS_MIN)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::from(ROUNDS_MIN as u64..))]
    rounds: usize,
    /// Measure only this cell of the table, such as 3/16/64
    #[arg(long, value_name = "NODES/BYTES/PER_ROUND")]
    only: Option<Cell>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Measure only the state machine layer
    Layer,
    /// Run one benchmark of the state machine layer untimed, for a profiler
    LayerOnce {
        /// `plain`, `session`, or a number of callers
        benchmark: String,
    },
    #[command(hide = true)]
    ChildReplication { cell: Cell },
    #[command(hide = true)]
    ChildCosts { suite: CostSuite },
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Arguments::parse();
    let rounds = arguments.rounds;
    match &arguments.command {
        None => compare_systems(&arguments)?,
        Some(Command::Layer) => {
            println!("{}", table::costs(&child::measure_costs(CostSuite::Layer, rounds)?));
        }
        Some(Command::LayerOnce { benchmark }) => layer::profile_writes(benchmark)?,
        Some(Command::ChildReplication { cell }) => child::print_replication(*cell, rounds)?,
        Some(Command::ChildCosts { suite }) => child::print_costs(*suite, rounds)?,
    }
    Ok(())
}

/// Measures replication in every system, and prints the tables. Unless a single cell was selected,
/// also measures the costs other than replication.
fn compare_systems(arguments: &Arguments) -> Result<(), String> {
    let rounds = arguments.rounds;
    let mut report = Report::new(rounds);

    let cells = arguments.only.map_or_else(Cell::all, |cell| vec![cell]);
    for cell in cells {
        eprintln!("cell {cell}");
        report.add(cell, child::measure_replication(cell, rounds, Heap::Kept)?);
        if cell.has_base_size() {
            report.add_untuned(cell, child::measure_replication(cell, rounds, Heap::Untuned)?);
        }
    }

    if arguments.only.is_none() {
        eprintln!("costs beside replication");
        report.add_costs(child::measure_costs(CostSuite::All, rounds)?);
    }

    let headline = report.headline();
    let details = report.details();
    println!("{headline}\n{details}");
    if arguments.write { table::write_page(&headline) } else { Ok(()) }
}
