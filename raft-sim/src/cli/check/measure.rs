//! `check --measure`, which benchmarks the checker on generated histories and prints a table.
//!
//! The cost should grow linearly with the number of operations. The histories are linearizable by
//! construction, so a "not linearizable" verdict is reported as an internal error.

use std::{fs, path::Path};

use raft_json::{Value, json};

use crate::{
    cli::{args::CheckArgs, error::CliError, exit::Exit, print, progress::Stopwatch},
    lin::{
        Budget, Verdict, check, check_model,
        generate::{Calls, Shape, linearizable},
        history::Operation,
        models::kv::Kv,
    },
};

const BEGIN: &str = "<!-- measured: written by `raft-sim check --measure N --write FILE` -->\n";
const END: &str = "<!-- end of measured -->\n";
const TABLE_HEADER: &str = "| operations | clients | writes | written values | unknown outcomes | \
                    history size | time with log indexes | time without log indexes | \
                    decided by | search memory |\n| ---: | ---: | --- | --- | --- | ---: | ---: | \
                    ---: | --- | ---: |\n";

struct Row {
    shape: Shape,
    history_mib: u64,
    witness_ms: u64,
    without_ms: u64,
    decided_by: String,
    is_undecided: bool,
    counted_mib: u64,
}

/// Measures every history shape with at most `max_operations` operations.
///
/// # Errors
/// Fails if the output cannot be written, or if the document given with `--write` lacks the table
/// markers.
pub(super) fn run(
    args: &CheckArgs,
    max_operations: u64,
    budget: &Budget,
    time_ms: u64,
) -> Result<Exit, CliError> {
    let mut rows = Vec::new();
    let mut exit = Exit::Clean;
    for shape in shapes(max_operations) {
        let row = measure(shape, budget, time_ms)?;
        if row.is_undecided {
            exit = Exit::Inconclusive;
        }
        if !args.output.quiet {
            print::note(line(&row).trim_end());
        }
        rows.push(row);
    }
    if rows.is_empty() {
        return Ok(Exit::Vacuous);
    }

    let table: String = TABLE_HEADER.to_owned() + &rows.iter().map(line).collect::<String>();
    match &args.write {
        Some(path) => insert_table(path, &table)?,
        None if args.output.json => {
            let rows: Vec<Value> = rows.iter().map(to_json).collect();
            print::result(&format!("{:#}", json!({ "rows": rows })))?;
        }
        None => print::result(table.trim_end())?,
    }
    Ok(exit)
}

/// Replaces the text between the markers in the document at `path` with `table`.
fn insert_table(path: &Path, table: &str) -> Result<(), CliError> {
    let text = fs::read_to_string(path)
        .map_err(|error| CliError::Unreadable { path: path.to_owned(), why: error.to_string() })?;

    if let Some((before, rest)) = text.split_once("<!-- measured: written by ")
        && let Some((_, after)) = rest.split_once(END)
    {
        return super::write_file(path, &format!("{before}{BEGIN}\n{table}\n{END}{after}"));
    }

    let why = format!(
        "cannot find where to insert the table: add the marker lines {:?} and {:?}",
        BEGIN.trim_end(),
        END.trim_end()
    );
    Err(CliError::Malformed { path: path.to_owned(), why })
}

/// Returns the history shapes with at most `max_operations` operations, from smallest to largest.
fn shapes(max_operations: u64) -> Vec<Shape> {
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
    shapes.retain(|shape| shape.operations as u64 <= max_operations);
    shapes
}

fn measure(shape: Shape, budget: &Budget, time_ms: u64) -> Result<Row, CliError> {
    let mut history = linearizable(1, &shape);
    let internal = |why: &str| CliError::Internal(format!("{why}, on {shape:?}"));

    let watch = Stopwatch::start();
    let report = check(&history, budget).map_err(|error| internal(&error.to_string()))?;
    let witness_ms = watch.millis();
    if !matches!(report.verdict, Verdict::Ok { .. }) {
        return Err(internal("the checker rejected a valid linearization order"));
    }

    for operation in &mut history {
        operation.index = None;
    }
    let watch = Stopwatch::start();
    let mut stop = || watch.millis() >= time_ms;
    let report = check_model(&Kv, &history, budget, &mut stop)
        .map_err(|error| internal(&error.to_string()))?;
    let without_ms = watch.millis();

    let is_undecided = matches!(report.verdict, Verdict::Unknown { .. });
    let decided_by = match report.verdict {
        Verdict::Ok { how } => how.name().to_owned(),
        Verdict::Illegal(_) => {
            return Err(internal("the checker reported a violation in a linearizable history"));
        }
        Verdict::Unknown { exhausted, .. } => format!("**unknown**: {exhausted}"),
    };

    // Add 8 heap bytes per operation for a read's one-element result list.
    let history_mib = ((history.len() * (size_of::<Operation>() + 8)) >> 20) as u64;
    let counted_mib = report.bytes >> 20;
    Ok(Row { shape, history_mib, witness_ms, without_ms, decided_by, is_undecided, counted_mib })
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

fn line(row: &Row) -> String {
    let Row { shape, history_mib, witness_ms, without_ms, decided_by, counted_mib, .. } = row;
    format!(
        "| {} | {} | {} | {} | {} | {history_mib} MiB | {witness_ms} ms | {without_ms} ms | \
         {decided_by} | {counted_mib} MiB |\n",
        shape.operations,
        shape.clients,
        calls_name(shape.calls),
        values_name(shape.values),
        unknown_name(shape.unknown_one_in),
    )
}

fn to_json(row: &Row) -> Value {
    json!({
        "operations": row.shape.operations,
        "clients": row.shape.clients,
        "calls": calls_name(row.shape.calls),
        "values": row.shape.values,
        "unknown_one_in": row.shape.unknown_one_in,
        "history_mib": row.history_mib,
        "witness_ms": row.witness_ms,
        "without_ms": row.without_ms,
        "by": row.decided_by,
        "counted_mib": row.counted_mib,
    })
}
