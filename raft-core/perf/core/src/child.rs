//! Runs measurements in a child process, so that each starts with a fresh heap and with the
//! allocator settings of a [`Heap`].
//!
//! The parent calls a `measure_` function, which starts this executable again. The child runs the
//! matching `print_` function, which writes the results to standard output as JSON.

use std::io::stdout;

use super::{
    cell::Cell,
    costs::{self, Cost},
    host::{self, Heap},
    layer,
    systems::System,
    table::Samples,
};

/// Measures each system's time per committed entry in `cell`, in a child process.
pub(crate) fn measure_replication(
    cell: Cell,
    rounds: usize,
    heap: Heap,
) -> Result<Samples, String> {
    host::run_self(&["child-replication", &cell.to_string(), "--rounds", &rounds.to_string()], heap)
}

/// Runs each system once per round in `cell`, and prints the samples. An additional first round
/// warms up, and is not printed.
pub(crate) fn print_replication(cell: Cell, rounds: usize) -> serde_json::Result<()> {
    let mut samples = Samples::default();
    for round in 0..=rounds {
        for system in System::ALL.into_iter().filter(|system| system.equivalent(cell).is_none()) {
            let faults_before = host::page_faults();
            let picos = system.run(cell);
            let faults = host::page_faults().saturating_sub(faults_before);

            if round > 0 {
                samples.push(system, picos, faults);
            }
        }
    }

    samples.fill_equivalents(cell);
    serde_json::to_writer(stdout(), &samples)
}

/// A set of benchmarks of costs other than steady-state replication.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum CostSuite {
    /// Every row of the second results table.
    All,
    /// Only the rows of the state machine layer.
    Layer,
}

/// Measures the costs in `suite`, in a child process.
pub(crate) fn measure_costs(suite: CostSuite, rounds: usize) -> Result<Vec<Cost>, String> {
    let suite = match suite {
        CostSuite::All => "all",
        CostSuite::Layer => "layer",
    };
    host::run_self(&["child-costs", suite, "--rounds", &rounds.to_string()], Heap::Kept)
}

/// Runs the benchmarks in `suite`, and prints their results.
pub(crate) fn print_costs(suite: CostSuite, rounds: usize) -> serde_json::Result<()> {
    let costs = match suite {
        CostSuite::All => costs::all(rounds),
        CostSuite::Layer => layer::all(rounds),
    };
    serde_json::to_writer(stdout(), &costs)
}
