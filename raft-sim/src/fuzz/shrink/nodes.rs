//! The shrinking pass that removes a node and renumbers the nodes with higher ids.

use super::Search;
use crate::{error::CliError, schedule::Schedule};

pub(super) fn remove(search: &mut Search<'_>) -> Result<(), CliError> {
    /// The number of run keys tried per removal. Renumbering changes the random decisions, so
    /// several tries may be needed before the node that the faults target becomes leader again.
    const KEYS: usize = 10;

    let keys = if search.best.is_manual() { 1 } else { KEYS };
    while let nodes @ 2.. = search.best.plan.nodes() as usize {
        let fewer = |best: &Schedule, at: usize| {
            // Try every node, from the highest id down, before changing the run key.
            let removed = (nodes - at % nodes) as u64;
            let key_number = (at / nodes) as u64;
            let mut smaller = best.without_node(removed)?;
            smaller.key.k0 ^= key_number;
            Some(smaller)
        };
        if search.try_candidates(nodes * keys, &fewer)?.is_none() {
            break;
        }
    }
    Ok(())
}
