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
        generate::timed::times,
        plan::{DisablePlan, Plan, PolicyPlan, PressurePlan, UnreachablePlan},
    },
    units::Ns,
};

/// The capacity level of a store that accepts all writes.
pub(crate) const ROOMY: u8 = 2;

/// Samples how often stores are full and for how long. `e` is the election timeout.
pub(super) fn draw_pressure(s: &mut Stream, e: Ns) -> PressurePlan {
    PressurePlan {
        gap_ns: s.log_uniform(4 * e, 40 * e),
        full_mean_ns: s.log_uniform(e / 2, 10 * e),
    }
}

/// Samples how often the transport reports an unreachable peer.
pub(super) fn draw_unreachable(s: &mut Stream, e: Ns) -> UnreachablePlan {
    UnreachablePlan { gap_ns: s.log_uniform(e, 20 * e) }
}

/// Samples how often nodes are disabled and for how long.
pub(super) fn draw_disable(s: &mut Stream, e: Ns) -> DisablePlan {
    DisablePlan { gap_ns: s.log_uniform(8 * e, 60 * e), off_max_ns: s.log_uniform(2 * e, 30 * e) }
}

/// Samples the snapshot policy: the growth trigger, the limit on concurrent transfers and the rate
/// of operator requests.
pub(super) fn draw_policy(s: &mut Stream, e: Ns) -> PolicyPlan {
    PolicyPlan {
        growth: s.below(3) as u32,
        sends: s.between(1, 2) as u32,
        ask_gap_ns: s.log_uniform(2 * e, 40 * e),
    }
}

/// Generates failed writes, and periods in which one store is full or all are, as when they share a
/// device.
pub(super) fn full_stores(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let nodes = u64::from(plan.nodes());
    let mut all = Vec::new();
    for at in times(plan, plan.pressure.gap_ns, s) {
        let (one, every) = (s.between(1, nodes), s.one_in(1, 3));
        let level = s.below(u64::from(ROOMY)) as u8;
        if s.one_in(1, 4) {
            all.push((at, Fault::Operate { node: one, what: Operation::FailWrite }));
            continue;
        }
        for node in if every { 1..=nodes } else { one..=one } {
            let full = s.exponential(plan.pressure.full_mean_ns).max(1);
            let until = at.saturating_add(full).min(TIME_MAX_NS);
            all.push((at, Fault::Operate { node, what: Operation::Capacity { level } }));
            all.push((until, Fault::Operate { node, what: Operation::Capacity { level: ROOMY } }));
        }
    }
    all
}

/// Generates reports of unreachable peers. Most go to the leader, and half of them name a peer that
/// really is unreachable.
pub(super) fn reports(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let nodes = u64::from(plan.nodes());
    let mut all = Vec::new();
    for at in times(plan, plan.unreachable.gap_ns, s) {
        let (some, any, right) = (s.between(1, nodes), s.between(1, nodes), s.one_in(1, 2));
        let node = if s.one_in(1, 8) { some } else { 0 };
        let what = Operation::Unreachable { peer: if right { 0 } else { any } };
        all.push((at, Fault::Operate { node, what }));
    }
    all
}

/// Generates requests that shut a node down, or disable it and later enable it again.
pub(super) fn disabled_nodes(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let e = plan.knobs.election_ns;
    let mut all = Vec::new();
    for at in times(plan, plan.disable.gap_ns, s) {
        let node = s.between(1, u64::from(plan.nodes()));
        // In a quarter of the cases, enable the node again so soon that the first change may not be
        // durable yet.
        let (regrets, soon) = (s.one_in(1, 4), s.log_uniform(1_000, e / 10));
        let off = s.log_uniform(e / 2, plan.disable.off_max_ns);
        if s.one_in(1, 4) {
            all.push((at, Fault::Operate { node, what: Operation::Shutdown }));
            continue;
        }
        let back = at.saturating_add(if regrets { soon } else { off }).min(TIME_MAX_NS);
        all.push((at, Fault::Operate { node, what: Operation::Disable { off: true } }));
        all.push((back, Fault::Operate { node, what: Operation::Disable { off: false } }));
    }
    all
}

/// Generates snapshot requests to random nodes.
pub(super) fn snapshot_requests(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let times = times(plan, plan.policy.ask_gap_ns, s);
    let ask = |at| {
        let node = s.between(1, u64::from(plan.nodes()));
        (at, Fault::Operate { node, what: Operation::TakeSnapshot })
    };
    times.into_iter().map(ask).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::schedule::{axes::AxisChoice, plan::Axis, swarm};

    #[test]
    fn what_begins_ends() {
        let only = vec![Axis::StorePressure, Axis::Disable];
        let choice = AxisChoice { only, without: vec![] };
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
