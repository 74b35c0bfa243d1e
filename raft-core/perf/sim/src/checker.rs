//! Measures the checker on generated histories.
//!
//! The cost should grow linearly with the number of operations. The histories are linearizable by
//! construction, so a "not linearizable" verdict is reported as an error.

use std::time::{Duration, Instant};

use perf_common::Result;
use raft_sim::lin::{
    Budget, Verdict, check, check_model,
    generate::{Calls, Shape, linearizable},
    history::Operation,
    models::kv::Kv,
};

/// The time after which the search in one history is given up.
const TIMEOUT: Duration = Duration::from_secs(10);
const TABLE_HEADER: &str = "| operations | clients | writes | written values | unknown outcomes | \
                    history size | time with log indexes | time without log indexes | \
                    decided by | search memory |\n| ---: | ---: | --- | --- | --- | ---: | ---: | \
                    ---: | --- | ---: |";

/// Measures every history shape with at most `max_operations` operations.
pub(crate) fn run(max_operations: usize) -> Result<()> {
    println!("{TABLE_HEADER}");
    for shape in shapes(max_operations) {
        println!("{}", measure(shape).map_err(|error| format!("{error}, on {shape:?}"))?);
    }
    Ok(())
}

/// Returns the history shapes with at most `max_operations` operations, from smallest to largest.
fn shapes(max_operations: usize) -> Vec<Shape> {
    let mut shapes = Vec::new();
    for operations in [1_000, 10_000, 100_000, 1_000_000] {
        for clients in [5, 10, 20] {
            for calls in [Calls::Register, Calls::CasRegister] {
                for values in [None, Some(5), Some(100)] {
                    for unknown_one_in in [None, Some(100)] {
                        shapes.push(Shape {
                            operations,
                            clients,
                            keys: 1,
                            calls,
                            values,
                            unknown_one_in,
                        });
                    }
                }
            }
        }
    }
    shapes.retain(|shape| shape.operations <= max_operations);
    shapes
}

/// Returns one row of the table.
fn measure(shape: Shape) -> Result<String> {
    let mut history = linearizable(1, &shape);
    let budget = &Budget::default();

    let began = Instant::now();
    let report = check(&history, budget)?;
    let witness_ms = began.elapsed().as_millis();
    if !matches!(report.verdict, Verdict::Ok { .. }) {
        return Err("the checker rejected a valid linearization order".into());
    }

    for operation in &mut history {
        operation.index = None;
    }
    let began = Instant::now();
    let report = check_model(&Kv, &history, budget, &mut || began.elapsed() >= TIMEOUT)?;
    let without_ms = began.elapsed().as_millis();

    let decided_by = match report.verdict {
        Verdict::Ok { how } => how.name().to_owned(),
        Verdict::Illegal(_) => {
            return Err("the checker reported a violation in a linearizable history".into());
        }
        Verdict::Unknown { exhausted, .. } => format!("**unknown**: {exhausted}"),
    };

    // Add 8 heap bytes per operation for a read's one-element result list.
    let history_mib = (history.len() * (size_of::<Operation>() + 8)) >> 20;
    let counted_mib = report.bytes >> 20;
    Ok(format!(
        "| {} | {} | {} | {} | {} | {history_mib} MiB | {witness_ms} ms | {without_ms} ms | \
         {decided_by} | {counted_mib} MiB |",
        shape.operations,
        shape.clients,
        calls_name(shape.calls),
        values_name(shape.values),
        unknown_name(shape.unknown_one_in),
    ))
}

const fn calls_name(calls: Calls) -> &'static str {
    match calls {
        Calls::Register => "put",
        Calls::CasRegister => "put, cas",
        Calls::Append => "put, append",
        Calls::All => "all",
    }
}

fn values_name(values: Option<u64>) -> String {
    values.map_or_else(|| "unique".to_owned(), |values| format!("of {values}"))
}

fn unknown_name(one_in: Option<u64>) -> String {
    one_in.map_or_else(|| "none".to_owned(), |n| format!("1 in {n}"))
}
