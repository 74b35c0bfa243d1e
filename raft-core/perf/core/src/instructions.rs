//! An untimed run of raft-core alone, for a profiler or an instruction counter.

#[expect(dead_code, reason = "the program `peers` uses more of it")]
mod cell;
#[expect(dead_code, reason = "the program `peers` uses more of it")]
mod ours;

use std::{env, error::Error};

use cell::{Cell, Machine};

/// The number of payloads that [`replicate`] generates and commits at a time.
const BATCH_ENTRIES: usize = 20_480;

// An argument parser would take longer to compile than the rest of this program.
fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [cell, entries] = &arguments[..] else {
        return Err("usage: instructions NODES/BYTES/PER_ROUND ENTRIES".into());
    };
    replicate(cell.parse()?, entries.parse()?);
    Ok(())
}

/// Commits and applies `entries` entries with the workload of `cell`.
///
/// Payloads are generated in fixed-size batches, so that a long run has the same allocation pattern
/// as a short one.
fn replicate(cell: Cell, entries: usize) {
    let mut cluster = ours::Cluster::elected(cell.nodes, ours::LOG_BOUND, ours::Shared);
    let mut expected = Machine::default();

    for start in (0..entries).step_by(BATCH_ENTRIES) {
        let payloads = cell::payloads(BATCH_ENTRIES.min(entries - start), cell.bytes);
        payloads.iter().for_each(|payload| expected.apply(payload));
        cluster.run(payloads, cell.per_round, cell.window);
    }

    assert_eq!(
        cluster.machines(),
        vec![expected; cell.nodes],
        "a node did not apply exactly the proposed payloads in order"
    );
}
