//! Generates the events that a driver reports to its node: a full store, an unreachable peer, and
//! operator requests to disable the node or take a snapshot.
//!
//! A full store or a disabled node always recovers, usually after a while but sometimes
//! immediately. The immediate case tests the window before the first state change is durable, where
//! bugs are likely.

use crate::{
    random::stream::Stream,
    schedule::{
        Fault, Operation,
        check::TIME_MAX_NS,
        generate::{injection::Injection, timed::times},
        plan::{DisablePlan, Plan, PolicyPlan, PressurePlan, UnreachablePlan},
    },
    units::Ns,
};

/// The capacity level of a store that accepts all writes.
pub const ROOMY: u8 = 2;

/// Samples how often stores are full and for how long. `election_ns` is the election timeout.
pub(super) fn sample_pressure(random: &mut Stream, election_ns: Ns) -> PressurePlan {
    PressurePlan {
        gap_ns: random.log_uniform(4 * election_ns, 40 * election_ns),
        full_mean_ns: random.log_uniform(election_ns / 2, 10 * election_ns),
    }
}

/// Samples how often the transport reports an unreachable peer.
pub(super) fn sample_unreachable(random: &mut Stream, election_ns: Ns) -> UnreachablePlan {
    UnreachablePlan { gap_ns: random.log_uniform(election_ns, 20 * election_ns) }
}

/// Samples how often nodes are disabled and for how long.
pub(super) fn sample_disable(random: &mut Stream, election_ns: Ns) -> DisablePlan {
    DisablePlan {
        gap_ns: random.log_uniform(8 * election_ns, 60 * election_ns),
        off_max_ns: random.log_uniform(2 * election_ns, 30 * election_ns),
    }
}

/// Samples the snapshot policy: the growth trigger, the limit on concurrent transfers and the rate
/// of operator requests.
pub(super) fn sample_policy(random: &mut Stream, election_ns: Ns) -> PolicyPlan {
    PolicyPlan {
        growth: random.below(3) as u32,
        sends: random.between(1, 2) as u32,
        ask_gap_ns: random.log_uniform(2 * election_ns, 40 * election_ns),
    }
}

/// Returns the operation `what` on `node` at time `at`.
fn request(at: Ns, node: u64, what: Operation) -> Injection {
    Injection::new(at, Fault::Operate { node, what })
}

/// Generates failed writes, and periods in which one store is full or all are, as when they share a
/// device.
pub(super) fn full_stores(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let nodes = u64::from(plan.nodes());
    let mut faults = Vec::new();
    for at in times(plan, plan.pressure.gap_ns, random) {
        let target = random.between(1, nodes);
        let hits_all = random.one_in(1, 3);
        let level = random.below(u64::from(ROOMY)) as u8;
        if random.one_in(1, 4) {
            faults.push(request(at, target, Operation::FailWrite));
            continue;
        }

        for node in if hits_all { 1..=nodes } else { target..=target } {
            let full_ns = random.exponential(plan.pressure.full_mean_ns).max(1);
            let until = at.saturating_add(full_ns).min(TIME_MAX_NS);
            faults.push(request(at, node, Operation::Capacity { level }));
            faults.push(request(until, node, Operation::Capacity { level: ROOMY }));
        }
    }
    faults
}

/// Generates reports of unreachable peers. Most go to the leader, and half of them name a peer that
/// really is unreachable.
pub(super) fn unreachable_reports(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let nodes = u64::from(plan.nodes());
    let mut faults = Vec::new();
    for at in times(plan, plan.unreachable.gap_ns, random) {
        let random_node = random.between(1, nodes);
        let random_peer = random.between(1, nodes);
        let is_true = random.one_in(1, 2);

        let node = if random.one_in(1, 8) { random_node } else { Fault::TO_LEADER };
        let what = Operation::Unreachable { peer: if is_true { 0 } else { random_peer } };
        faults.push(request(at, node, what));
    }
    faults
}

/// Generates requests that shut a node down, or disable it and later enable it again.
pub(super) fn disabled_nodes(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let mut faults = Vec::new();
    for at in times(plan, plan.disable.gap_ns, random) {
        let node = random.between(1, u64::from(plan.nodes()));
        // In a quarter of the cases, enable the node again so soon that the first change may not be
        // durable yet.
        let is_brief = random.one_in(1, 4);
        let brief_ns = random.log_uniform(1_000, election_ns / 10);
        let long_ns = random.log_uniform(election_ns / 2, plan.disable.off_max_ns);
        if random.one_in(1, 4) {
            faults.push(request(at, node, Operation::Shutdown));
            continue;
        }

        let enabled_at =
            at.saturating_add(if is_brief { brief_ns } else { long_ns }).min(TIME_MAX_NS);
        faults.push(request(at, node, Operation::Disable { off: true }));
        faults.push(request(enabled_at, node, Operation::Disable { off: false }));
    }
    faults
}

/// Generates snapshot requests to random nodes.
pub(super) fn snapshot_requests(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let mut faults = Vec::new();
    for at in times(plan, plan.policy.ask_gap_ns, random) {
        let node = random.between(1, u64::from(plan.nodes()));
        faults.push(request(at, node, Operation::TakeSnapshot));
    }
    faults
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::schedule::{axes::AxisFilter, plan::AxisId, swarm};

    #[test]
    fn every_full_store_and_disabled_node_recovers() {
        let only = vec![AxisId::StorePressure, AxisId::Disable];
        let choice = AxisFilter { only, without: vec![] };

        for seed in 0..100 {
            let plan = swarm::plan_with("default", seed, &choice).unwrap();
            let mut open: BTreeMap<(u64, bool), i64> = BTreeMap::new();
            for timed in swarm::schedule(plan, seed, "x").faults {
                let Fault::Operate { node, what } = timed.fault else { continue };
                let (store, begins) = match what {
                    Operation::FailWrite | Operation::Shutdown => continue,
                    Operation::Capacity { level } => (true, level < ROOMY),
                    Operation::Disable { off } => (false, off),
                    other => panic!("{other:?}"),
                };
                *open.entry((node, store)).or_default() += if begins { 1 } else { -1 };
            }

            assert!(open.values().all(|open| *open == 0), "seed {seed}: {open:?}");
        }
    }
}
