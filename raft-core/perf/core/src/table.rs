//! Turns samples into tables of minimum, median and maximum times, ratios between systems, and
//! verdicts against the targets.
//!
//! Each ratio compares two runs from the same round, so that a temporary slowdown of the machine
//! affects both. A target counts as met ("shown") or "missed" only if all rounds agree. If the
//! results fall on both sides of it, the verdict is "not shown".

use std::{fmt::Write, fs, path::Path};

use super::{
    cell::{Cell, ENTRIES},
    costs::Cost,
    host,
    systems::System,
};

/// A ratio of 1. Ratios are integers in ten-thousandths.
const RATIO_ONE: u64 = 10_000;

/// The measurements of one child process, for each system in order of rounds.
#[derive(Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Samples {
    /// The time per entry, in picoseconds.
    picos: [Vec<u64>; System::ALL.len()],
    /// The number of page faults per run.
    faults: [Vec<u64>; System::ALL.len()],
}

impl Samples {
    pub(crate) fn push(&mut self, system: System, picos: u64, faults: u64) {
        self.picos[system as usize].push(picos);
        self.faults[system as usize].push(faults);
    }

    /// Fills in each system that was not measured in this cell with the samples of the equivalent
    /// system that was.
    pub(crate) fn fill_equivalents(&mut self, cell: Cell) {
        for system in System::ALL {
            if let Some(equivalent) = system.equivalent(cell) {
                self.picos[system as usize] = self.picos[equivalent as usize].clone();
                self.faults[system as usize] = self.faults[equivalent as usize].clone();
            }
        }
    }

    fn spread(&self, system: System) -> Spread {
        Spread::of(self.picos[system as usize].clone())
    }

    /// Returns the spread of the per-round ratios of the time of `ours` to the time of `theirs`, in
    /// ten-thousandths.
    fn ratio(&self, ours: System, theirs: System) -> Spread {
        let pairs = self.picos[ours as usize].iter().zip(&self.picos[theirs as usize]);
        Spread::of(pairs.map(|(ours, theirs)| ours * RATIO_ONE / (*theirs).max(1)).collect())
    }
}

/// The minimum, median and maximum of a set of samples.
#[derive(Clone, Copy)]
struct Spread {
    min: u64,
    median: u64,
    max: u64,
}

impl Spread {
    fn of(mut values: Vec<u64>) -> Self {
        values.sort_unstable();
        let at = |rank: usize| values.get(rank).copied().unwrap_or(0);
        Self { min: at(0), median: at(values.len() / 2), max: at(values.len().max(1) - 1) }
    }

    fn verdict(self, target: u64) -> &'static str {
        if self.max <= target {
            "shown"
        } else if self.min > target {
            "**missed**"
        } else {
            "not shown"
        }
    }

    fn show(self, number: fn(u64) -> String) -> String {
        format!("{} / {} / {}", number(self.min), number(self.median), number(self.max))
    }
}

/// Formats picoseconds as nanoseconds, with one decimal place below 100 ns, or as milliseconds from
/// 1 ms upwards.
fn nanoseconds(picos: u64) -> String {
    match picos {
        0..100_000 => format!("{}.{}", picos / 1_000, picos % 1_000 / 100),
        100_000..1_000_000_000 => format!("{}", picos / 1_000),
        _ => format!("{}.{:02} ms", picos / 1_000_000_000, picos % 1_000_000_000 / 10_000_000),
    }
}

/// Formats a ratio given in ten-thousandths with three decimal places.
fn ratio(parts: u64) -> String {
    let thousandths = (parts + 5) / 10;
    format!("{}.{:03}", thousandths / 1_000, thousandths % 1_000)
}

/// Returns the performance goal for one workload: raft-core's run time divided by that of the
/// `raft` crate without batching, in ten-thousandths.
fn target(cell: Cell) -> u64 {
    let base = match cell.per_round {
        1 => 1_800,
        64 => 450,
        _ => 700,
    };
    if cell.has_base_size() && !cell.pipelined() { base } else { base * 3 / 2 }
}

/// The results of a complete benchmark run, from which all tables are rendered.
pub(crate) struct Report {
    rounds: usize,
    cells: Vec<(Cell, Samples)>,
    untuned: Vec<(Cell, Samples)>,
    costs: Vec<Cost>,
}

impl Report {
    pub(crate) fn new(rounds: usize) -> Self {
        Self { rounds, cells: Vec::new(), untuned: Vec::new(), costs: Vec::new() }
    }

    pub(crate) fn add(&mut self, cell: Cell, samples: Samples) {
        self.cells.push((cell, samples));
    }

    pub(crate) fn add_untuned(&mut self, cell: Cell, samples: Samples) {
        self.untuned.push((cell, samples));
    }

    pub(crate) fn add_costs(&mut self, costs: Vec<Cost>) {
        self.costs = costs;
    }

    /// Renders the summary: a description of the host, and the median times for 16-byte payloads.
    pub(crate) fn headline(&self) -> String {
        let mut out = String::new();
        let text = &mut out;
        let _ = writeln!(
            text,
            "{}.\n\nThe figures are nanoseconds of processor time per committed entry for the whole \
             cluster. Each is the median of {} rounds of {ENTRIES} entries.\n",
            host::describe(),
            self.rounds
        );

        let shown =
            [System::OursBounded, System::Noraft, System::RaftRsSingle, System::RaftRsBatched];
        let names = shown.map(System::name).join(" | ");
        let _ = writeln!(text, "| nodes | payload | batch size | {names} |");
        let _ = writeln!(text, "|---|---|---|{}", "---|".repeat(shown.len()));

        for (cell, samples) in self.cells.iter().filter(|(cell, _)| cell.bytes == 16) {
            text.push_str(&row_name(*cell));
            for system in shown {
                let _ = write!(text, " {} |", nanoseconds(samples.spread(system).median));
            }
            text.push('\n');
        }
        out
    }

    /// Renders the detailed tables: spreads, ratios, results with the default allocator, and costs
    /// other than replication.
    pub(crate) fn details(&self) -> String {
        let mut out = String::new();
        let text = &mut out;
        let _ = writeln!(
            text,
            "Each cell gives the minimum, median and maximum of the rounds. The allocator keeps its \
             heap between rounds. *Encoded* systems serialize every message and commit a quarter of \
             the entries. *Floor* exchanges the same messages without any protocol, and *floor with \
             lanes* adds the writes and applies. For a batch size of 1, both columns of raft 0.7 show \
             the same measurement.\n"
        );
        times(text, &self.cells);

        let _ = writeln!(
            text,
            "\nThe next table divides the time of raft-core (log bounded) by that of each peer in the \
             same round. A goal counts as *shown* only if every round meets it.\n"
        );
        ratios(text, &self.cells);

        if !self.untuned.is_empty() {
            let _ = writeln!(
                text,
                "\nThe next table uses the allocator's default settings ({}).\n",
                faults(&self.cells, &self.untuned)
            );
            times(text, &self.untuned);
        }

        if !self.costs.is_empty() {
            text.push('\n');
            text.push_str(&costs(&self.costs));
        }
        out
    }
}

/// Renders the table of costs other than replication.
pub(crate) fn costs(costs: &[Cost]) -> String {
    let mut text = String::from("| other costs in ns | min / median / max | goal | |\n");
    text.push_str("|---|---|---|---|\n");
    for cost in costs {
        let spread = Spread::of(cost.picos.clone());
        let goal = cost.goal.map_or(String::new(), nanoseconds);
        let verdict = cost.goal.map_or("", |goal| spread.verdict(goal));
        let shown = spread.show(nanoseconds);
        let _ = writeln!(text, "| {} | {shown} | {goal} | {verdict} |", cost.name);
    }
    text
}

fn row_name(cell: Cell) -> String {
    format!("| {} | {} B | {} |", cell.nodes, cell.bytes, cell.mode())
}

fn times(text: &mut String, cells: &[(Cell, Samples)]) {
    let names: Vec<&str> = System::ALL.into_iter().map(System::name).collect();
    let _ = writeln!(text, "| nodes | payload | batch size | {} |", names.join(" | "));
    let _ = writeln!(text, "|---|---|---|{}", "---|".repeat(names.len()));

    for (cell, samples) in cells {
        text.push_str(&row_name(*cell));
        for system in System::ALL {
            let _ = write!(text, " {} |", samples.spread(system).show(nanoseconds));
        }
        text.push('\n');
    }
}

fn ratios(text: &mut String, cells: &[(Cell, Samples)]) {
    text.push_str(
        "| nodes | payload | batch size | to raft, one at a time | goal | | to raft, batched | \
         ahead | to noraft | ahead |\n|---|---|---|---|---|---|---|---|---|---|\n",
    );

    for (cell, samples) in cells {
        let to = |theirs| samples.ratio(System::OursBounded, theirs);
        let single = to(System::RaftRsSingle);
        let goal = target(*cell);
        let _ = write!(
            text,
            "{} {} | {} | {} |",
            row_name(*cell),
            single.show(ratio),
            ratio(goal),
            single.verdict(goal)
        );

        for theirs in [System::RaftRsBatched, System::Noraft] {
            let spread = to(theirs);
            // To count as ahead, the ratio must be strictly below 1.
            let _ = write!(text, " {} | {} |", spread.show(ratio), spread.verdict(RATIO_ONE - 1));
        }
        text.push('\n');
    }
}

/// Describes the median page faults per run with and without allocator tuning, for the system that
/// frees the most memory. This confirms that the tuning took effect.
fn faults(kept: &[(Cell, Samples)], untuned: &[(Cell, Samples)]) -> String {
    let probe = System::RaftRsSingle;
    let median = |cells: &[(Cell, Samples)]| {
        let all = cells.iter().filter(|(cell, _)| cell.has_base_size());
        let all = all.flat_map(|(_, samples)| samples.faults[probe as usize].clone());
        Spread::of(all.collect()).median
    };

    let untuned = median(untuned);
    let kept = median(kept);
    format!("{untuned} page faults a run of \"{}\" instead of {kept}", probe.name())
}

const BEGIN: &str =
    "<!-- peers: written by `cargo run --profile dist -p perf-core -- --write` -->\n";
const END: &str = "<!-- peers: end -->\n";

/// Replaces the table between the markers in docs/reference/benchmarks.md with `headline`.
pub(crate) fn write_page(headline: &str) -> Result<(), String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/benchmarks.md");
    let page = fs::read_to_string(&path)
        .map_err(|error| format!("docs/reference/benchmarks.md: {error}"))?;

    let no_markers = "docs/reference/benchmarks.md has no markers for the table";
    let (before, rest) = page.split_once(BEGIN).ok_or(no_markers)?;
    let (_, after) = rest.split_once(END).ok_or(no_markers)?;

    let page = format!("{before}{BEGIN}\n{}\n\n{END}{after}", headline.trim_end());
    fs::write(&path, page).map_err(|error| format!("docs/reference/benchmarks.md: {error}"))
}
