//! Generates upgrades and downgrades of the protocol level.
//!
//! Operators upgrade or downgrade either a single node or the whole cluster, one node at a time.
//! Whether a downgrade is allowed depends on the logs at that time, so the simulator decides this
//! during the run. A few downgrades are marked to proceed regardless.

use raft_core::Options;

use crate::{
    random::stream::Stream,
    schedule::{
        Fault,
        generate::{
            injection::Injection,
            timed::{last_fault_ns, times},
        },
        plan::Plan,
    },
};

/// The kinds of rollout, as indexes into their weights. The fourth kind downgrades one node.
const ALL_UP: usize = 0;
const ALL_DOWN: usize = 1;
const ONE_UP: usize = 2;

/// Generates the upgrades and downgrades of nodes' protocol versions, with their times.
pub(super) fn levels(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let mut faults = Vec::new();
    for at in times(plan, plan.versions.gap_ns, random) {
        let rollout = random.weighted(&[5, 2, 5, 4]);
        let hostile = random.one_in(1, 3) && plan.versions.hostile;
        let is_upgrade = matches!(rollout, ALL_UP | ONE_UP);
        let level = if is_upgrade { Options::LEVEL_MAX } else { Options::LEVEL_MAX - 1 };

        let mut nodes: Vec<u64> = (1..=u64::from(plan.nodes())).collect();
        random.shuffle(&mut nodes);
        if !matches!(rollout, ALL_UP | ALL_DOWN) {
            nodes.truncate(1);
        }

        let mut at = at;
        for node in nodes {
            // Restart the nodes in turn, usually slowly enough for the cluster to catch up.
            let down_ns = random.log_uniform(election_ns / 20, 2 * election_ns);
            let pause = random.log_uniform(election_ns / 10, 5 * election_ns);
            if at >= last_fault_ns(plan) {
                break;
            }
            faults.push(Injection::new(at, Fault::Relevel { node, level, down_ns, hostile }));
            at = at.saturating_add(down_ns).saturating_add(pause);
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        random::stream::Purpose,
        schedule::{axes::AxisFilter, plan::AxisId, swarm},
    };

    #[test]
    fn levels_rise_and_fall_and_only_some_plans_are_hostile() {
        let choice = AxisFilter { only: vec![AxisId::MixedVersions], without: vec![] };
        let mut up = 0;
        let mut down = 0;
        let mut hostile = 0;
        for seed in 0..200 {
            let plan = swarm::plan_with("default", seed, &choice).unwrap();
            let faults = levels(&plan, &mut Stream::new(seed, Purpose::VERSIONS));
            for Injection { at_ns, fault } in faults {
                let Fault::Relevel { node, level, hostile: is_hostile, .. } = fault else {
                    panic!("{fault:?}")
                };
                assert!(at_ns < plan.chaos_ns);
                assert!((1..=u64::from(plan.nodes())).contains(&node));
                assert!(plan.versions.hostile || !is_hostile);

                up += u32::from(level == Options::LEVEL_MAX);
                down += u32::from(level < Options::LEVEL_MAX);
                hostile += u32::from(is_hostile && level < Options::LEVEL_MAX);
            }
        }

        assert!(up > 1_000 && down > up / 3 && hostile > 50, "{up} {down} {hostile}");
    }

    #[test]
    fn a_plan_without_the_axis_has_none() {
        for seed in 0..200 {
            let plan = swarm::plan("default", seed).unwrap();
            let faults = levels(&plan, &mut Stream::new(seed, Purpose::VERSIONS));
            assert!(faults.is_empty() || plan.has(AxisId::MixedVersions), "seed {seed}");
        }
    }
}
