//! An untimed run of raft-core alone, for a profiler or an instruction counter.

use super::{
    cell::{self, Cell, Machine},
    ours,
};

/// The number of payloads that [`replicate`] generates and commits at a time.
const BATCH_ENTRIES: usize = 20_480;

/// Commits and applies `entries` entries with the workload of `cell`.
///
/// Payloads are generated in fixed-size batches, so that a long run has the same allocation pattern
/// as a short one.
pub(crate) fn replicate(cell: Cell, entries: usize) {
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
