//! The shrinking pass that resets optional features of the plan to their defaults.

use super::Search;
use crate::{
    error::CliError,
    schedule::{Schedule, plan::Plan},
};

/// The simplifications to try, each of which disables one feature.
const SIMPLIFICATIONS: &[fn(&mut Plan)] = &[
    |plan| plan.axes.clear(),
    |plan| plan.snapshots = Default::default(),
    |plan| plan.policy = Default::default(),
    |plan| plan.versions = Default::default(),
    |plan| plan.admission = Default::default(),
    |plan| plan.conditions = Default::default(),
    |plan| plan.founding = Default::default(),
    |plan| plan.work.padding = 0,
    |plan| plan.disk.slow_node = 0,
    |plan| plan.disk.reorder = false,
    |plan| plan.knobs.lease = false,
];

pub(super) fn simplify(search: &mut Search<'_>) -> Result<(), CliError> {
    search.try_each(SIMPLIFICATIONS.len(), &|best, at| {
        let mut smaller = best.clone();
        SIMPLIFICATIONS[at](&mut smaller.plan);
        Some(smaller)
    })?;
    search.try_candidates(1, &|best, _| {
        Some(Schedule { drift_ppb: vec![0; best.drift_ppb.len()], ..best.clone() })
    })?;

    // Without Pre-Vote an election takes half as many steps. Timers that fire by themselves would
    // start more elections instead.
    if search.best.is_manual() {
        search.try_candidates(1, &|best, _| {
            let mut smaller = best.clone();
            smaller.plan.knobs.pre_vote = false;
            Some(smaller)
        })?;
    }

    let plan = &search.best.plan;
    if plan.until_heal || plan.reads_at_leader || !plan.regions.nodes.is_empty() {
        search.try_candidates(1, &|best, _| {
            let mut smaller = best.clone();
            smaller.plan.regions = Default::default();
            smaller.plan.until_heal = false;
            smaller.plan.reads_at_leader = false;
            Some(smaller)
        })?;
    }

    // Drop unused clients and keys. Every key is read after healing, so unused keys lengthen the
    // run.
    search.try_candidates(1, &|best, _| {
        let mut smaller = best.clone();
        let clients = smaller.ops.iter().map(|op| op.client);
        let keys = smaller.ops.iter().map(|op| op.call.key());
        smaller.plan.work.clients = clients.max().unwrap_or(0) + 1;
        smaller.plan.work.keys = keys.max().unwrap_or(0) + 1;
        Some(smaller)
    })?;
    Ok(())
}
