//! The benchmarks of the simulator and of the linearizability checker.

mod checker;
mod replies;
mod simulator;

use clap::Parser;
use perf_common::Result;

/// The benchmarks of the simulator and of the linearizability checker.
#[derive(Parser)]
enum Command {
    /// Measure the speed of the simulator with no rules, the safety rules, and all rules checked
    Simulator(simulator::Flags),
    /// Measure a `Simulation` whose generator sees the earlier replies
    Replies,
    /// Measure the checker on generated histories
    Checker {
        /// The number of operations in the longest history
        #[arg(value_parser = clap::value_parser!(u32).range(1_000..))]
        operations: u32,
    },
}

fn main() -> Result<()> {
    match Command::parse() {
        Command::Simulator(flags) => simulator::run(&flags),
        Command::Replies => {
            replies::run();
            Ok(())
        }
        Command::Checker { operations } => checker::run(operations as usize),
    }
}
