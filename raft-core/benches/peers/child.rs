//! Runs measurements in a child process, so that each starts with a fresh heap and with the
//! allocator settings of a [`Heap`].
//!
//! The parent calls a `measure_` function, which starts this executable again. The child runs the
//! matching `print_` function, which writes the results to standard output as lines of
//! tab-separated fields. The parent ignores all other lines.

use super::{
    cell::Cell,
    costs::{self, Cost},
    host::{self, Heap},
    layer,
    systems::System,
    table::Samples,
};

/// The flag that makes a child run [`print_replication_samples`].
pub(crate) const REPLICATION_FLAG: &str = "--child";
/// The flag that makes a child run [`print_costs`] for [`CostSuite::All`].
pub(crate) const ALL_COSTS_FLAG: &str = "--child-costs";
/// The flag that makes a child run [`print_costs`] for [`CostSuite::Layer`].
pub(crate) const LAYER_COSTS_FLAG: &str = "--child-layer";

/// Measures each system's time per committed entry in `cell`, in a child process.
pub(crate) fn measure_replication(
    cell: Cell,
    rounds: usize,
    heap: Heap,
) -> Result<Samples, String> {
    let output = host::run_self(&[REPLICATION_FLAG, &cell.to_string(), &rounds.to_string()], heap)?;

    let mut samples = Samples::default();
    for line in output.lines().filter(|line| line.starts_with("sample\t")) {
        let sample = Sample::parse(line)
            .ok_or_else(|| format!("the child process printed an invalid sample: {line:?}"))?;
        samples.push(sample.system, sample.picos, sample.faults);
    }

    samples.fill_equivalents(cell);
    if !samples.is_complete() {
        return Err(format!(
            "the child process for cell {cell} did not print {rounds} samples for every system"
        ));
    }
    Ok(samples)
}

/// Runs each system once per round in `cell`, and prints a [`Sample`] for each run. An additional
/// first round warms up, and is not printed.
pub(crate) fn print_replication_samples(cell: Cell, rounds: usize) {
    for round in 0..=rounds {
        for system in System::ALL.into_iter().filter(|system| system.equivalent(cell).is_none()) {
            let faults_before = host::page_faults();
            let picos = system.run(cell);
            let faults = host::page_faults().saturating_sub(faults_before);

            if round > 0 {
                println!("{}", Sample { system, picos, faults }.to_line());
            }
        }
    }
}

/// The result of one run of one system.
struct Sample {
    system: System,
    /// The time per committed entry, in picoseconds.
    picos: u64,
    /// The number of page faults during the run.
    faults: u64,
}

impl Sample {
    fn to_line(&self) -> String {
        format!("sample\t{}\t{}\t{}", self.system.name(), self.picos, self.faults)
    }

    fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split('\t').collect();
        let ["sample", system, picos, faults] = fields[..] else { return None };

        Some(Self {
            system: System::named(system)?,
            picos: picos.parse().ok()?,
            faults: faults.parse().ok()?,
        })
    }
}

/// A set of benchmarks of costs other than steady-state replication.
#[derive(Clone, Copy)]
pub(crate) enum CostSuite {
    /// Every row of the second results table.
    All,
    /// Only the rows of the state machine layer.
    Layer,
}

/// Measures the costs in `suite`, in a child process.
pub(crate) fn measure_costs(suite: CostSuite, rounds: usize) -> Result<Vec<Cost>, String> {
    let flag = match suite {
        CostSuite::All => ALL_COSTS_FLAG,
        CostSuite::Layer => LAYER_COSTS_FLAG,
    };

    let output = host::run_self(&[flag, &rounds.to_string()], Heap::Kept)?;
    Ok(output.lines().filter_map(parse_cost).collect())
}

/// Runs the benchmarks in `suite`, and prints one line for each.
pub(crate) fn print_costs(suite: CostSuite, rounds: usize) {
    let costs = match suite {
        CostSuite::All => costs::all(rounds),
        CostSuite::Layer => layer::all(rounds),
    };

    for cost in &costs {
        println!("{}", cost_to_line(cost));
    }
}

/// Formats the name, the goal (`-` if there is none) and the space-separated times of `cost`.
fn cost_to_line(cost: &Cost) -> String {
    let goal = cost.goal.map_or(String::from("-"), |goal| goal.to_string());
    let picos: Vec<String> = cost.picos.iter().map(u64::to_string).collect();
    format!("cost\t{}\t{goal}\t{}", cost.name, picos.join(" "))
}

/// Parses a line that [`cost_to_line`] wrote, or returns `None` for any other line.
fn parse_cost(line: &str) -> Option<Cost> {
    let fields: Vec<&str> = line.split('\t').collect();
    let ["cost", name, goal, picos] = fields[..] else { return None };

    let picos = picos.split(' ').map(str::parse).collect::<Result<_, _>>().ok()?;
    Some(Cost { name: name.into(), picos, goal: goal.parse().ok() })
}
