//! Repeats the measurements for each system, and prints their medians as Markdown tables.

use std::{fmt::Display, num::NonZeroUsize, time::Duration};

use perf_common::median_by;
use raft_kv::commands::Trouble;

use super::{
    cluster::{Cluster, Operation, System},
    load::{Load, Measurement, measure_failover},
    usage::COST_NAMES,
};

const CALLERS: [usize; 3] = [1, 16, 256];
/// The numbers of callers that also appear in the table of costs.
const CALLERS_WITH_COSTS: [usize; 2] = [1, 256];
/// The number of failovers, each in a new cluster. Many are needed because timeouts are random.
const FAILOVERS: usize = 15;

pub(crate) struct Column<'a> {
    pub(crate) title: &'a str,
    pub(crate) system: System<'a>,
}

pub(crate) struct Row {
    load: Load,
    /// For each column, the round with the median rate.
    medians: Vec<Measurement>,
}

impl Row {
    async fn measure(
        clusters: &[Cluster],
        load: Load,
        rounds: NonZeroUsize,
    ) -> Result<Self, Trouble> {
        // The clusters are measured in turn. An idle one uses almost no resources.
        let mut by_cluster: Vec<Vec<Measurement>> = clusters.iter().map(|_| Vec::new()).collect();
        for _ in 0..rounds.get() {
            for (cluster, measurements) in clusters.iter().zip(&mut by_cluster) {
                measurements.push(load.measure(cluster).await?);
            }
        }

        let medians = by_cluster.into_iter().map(|rounds| median_by(rounds, |round| round.rate));
        Ok(Self { load, medians: medians.collect() })
    }

    fn title(&self) -> String {
        let requests = match self.load.operation {
            Operation::Write => "writes",
            Operation::Read => "linearizable reads",
        };
        format!("{requests}, callers: {}", self.load.callers)
    }
}

/// Prints the table of throughput and latency, and returns its rows for [`print_costs`].
pub(crate) async fn compare_rates(
    columns: &[Column<'_>],
    rounds: NonZeroUsize,
    duration: Duration,
) -> Result<Vec<Row>, Trouble> {
    print_header("a second (p50 / p99 in ms)", columns);

    let mut rows = Vec::new();
    for operation in [Operation::Write, Operation::Read] {
        let mut clusters = Vec::new();
        for column in columns {
            clusters.push(Cluster::start(column.system, &[])?);
        }

        for callers in CALLERS {
            let load = Load { operation, callers, duration };
            let row = Row::measure(&clusters, load, rounds).await?;
            print_row(&row.title(), row.medians.iter().map(rate_cell));
            rows.push(row);
        }
    }
    Ok(rows)
}

fn rate_cell(measurement: &Measurement) -> String {
    let Measurement { rate, p50_ms, p99_ms, .. } = measurement;
    format!("{rate:.0} ({p50_ms:.1} / {p99_ms:.1})")
}

pub(crate) fn print_costs(columns: &[Column<'_>], rows: &[Row]) -> Result<(), Trouble> {
    println!();
    let processors = std::thread::available_parallelism()?;
    print_header(&format!("what it took, of {processors} processors"), columns);

    for row in rows.iter().filter(|row| CALLERS_WITH_COSTS.contains(&row.load.callers)) {
        for (index, name) in COST_NAMES.iter().enumerate() {
            let cells = row.medians.iter().map(|median| &median.costs[index]);
            print_row(&format!("{}: {name}", row.title()), cells);
        }
    }
    Ok(())
}

pub(crate) async fn compare_failovers(columns: &[Column<'_>]) -> Result<(), Trouble> {
    println!();
    print_header("without a leader", columns);
    failover_row(columns, "each one's timeouts", &[]).await?;

    // etcd counts time in heartbeats. With an interval of 100 ms it would wait for 400 to 900 ms.
    let etcd_flags = ["--election-timeout", "500", "--heartbeat-interval", "10"];
    failover_row(columns, "timeouts of 500 to 1,000 ms", &etcd_flags).await
}

async fn failover_row(
    columns: &[Column<'_>],
    label: &str,
    etcd_flags: &[&str],
) -> Result<(), Trouble> {
    let mut medians = Vec::new();
    for column in columns {
        let mut times = Vec::new();
        for _ in 0..FAILOVERS {
            let mut cluster = Cluster::start(column.system, etcd_flags)?;
            times.push(measure_failover(&mut cluster).await?);
        }

        medians.push(format!("{} ms", median_by(times, Duration::as_secs_f64).as_millis()));
    }

    let title = format!("until the next write after a kill, {label} (median of {FAILOVERS})");
    print_row(&title, medians);
    Ok(())
}

fn print_header(title: &str, columns: &[Column<'_>]) {
    print_row(title, columns.iter().map(|column| column.title));
    println!("|---|{}", "--:|".repeat(columns.len()));
}

fn print_row<T: Display>(title: &str, cells: impl IntoIterator<Item = T>) {
    let cells: Vec<String> = cells.into_iter().map(|cell| cell.to_string()).collect();
    println!("| {title} | {} |", cells.join(" | "));
}
