//! Generates timed faults: their start times, targets and durations.
//!
//! Each axis uses its own random stream, so disabling one does not move the faults of another.
//! Crashes keep a majority of the nodes running unless the plan allows quorum loss, because
//! progress can only be expected while a quorum is up.

use crate::{
    random::stream::{Purpose, Stream},
    schedule::{
        Fault, TimedFault,
        check::TIME_MAX_NS,
        generate::{
            driver, episodes, harsh, operate,
            partition::{Shape, draw_shape, isolate},
            runtime, upgrade,
        },
        plan::Plan,
    },
    units::Ns,
};

/// The maximum number of faults of each kind in one run. It bounds the size of a schedule, and is
/// far above what any profile generates.
const FAULTS_MAX: usize = 1 << 17;

/// Generates all timed faults, sorted by time and numbered from 1.
pub(crate) fn draw_faults(plan: &Plan, seed: u64) -> Vec<TimedFault> {
    let mut all: Vec<(Ns, Fault)> = Vec::new();
    all.extend(partitions(plan, &mut Stream::new(seed, Purpose::PARTITION)));
    all.extend(crashes(plan, &mut Stream::new(seed, Purpose::CRASH)));
    all.extend(cluster_power(plan, &mut Stream::new(seed, Purpose::CLUSTER_POWER)));
    all.extend(clogs(plan, &mut Stream::new(seed, Purpose::CLOG)));
    all.extend(pauses(plan, &mut Stream::new(seed, Purpose::PAUSE)));
    all.extend(operate::changes(plan, &mut Stream::new(seed, Purpose::CHANGE)));
    all.extend(operate::leadership(plan, &mut Stream::new(seed, Purpose::LEADERSHIP)));
    all.extend(upgrade::levels(plan, &mut Stream::new(seed, Purpose::VERSIONS)));
    let poison = times(plan, plan.poison.gap_ns, &mut Stream::new(seed, Purpose::POISON));
    all.extend(poison.into_iter().map(|at| (at, Fault::Poison {})));
    all.extend(lost_disks(plan, &mut Stream::new(seed, Purpose::REPLACE)));
    all.extend(lost_majority(plan, &mut Stream::new(seed, Purpose::RECOVERY)));
    all.extend(driver::full_stores(plan, &mut Stream::new(seed, Purpose::PRESSURE)));
    all.extend(driver::reports(plan, &mut Stream::new(seed, Purpose::UNREACHABLE)));
    all.extend(driver::disabled_nodes(plan, &mut Stream::new(seed, Purpose::DISABLE)));
    all.extend(driver::snapshot_requests(plan, &mut Stream::new(seed, Purpose::POLICY)));
    all.extend(operate::conditional(plan, &mut Stream::new(seed, Purpose::CONDITIONS)));
    all.extend(harsh::faults(plan, seed));
    all.extend(runtime::faults(plan, seed));
    all.extend(episodes::faults(plan, seed));
    all.sort_by_key(|(at_ns, _)| *at_ns);
    (1..).zip(all).map(|(id, (at_ns, fault))| TimedFault { id, at_ns, fault }).collect()
}

/// Chooses the nodes to heal, in ascending order: either all nodes or a random minimal quorum.
pub(crate) fn draw_core(plan: &Plan, s: &mut Stream) -> Vec<u64> {
    let mut nodes: Vec<u64> = (1..=u64::from(plan.voters)).collect();
    s.shuffle(&mut nodes);
    if plan.heal_quorum_only {
        nodes.truncate(nodes.len() / 2 + 1);
    } else {
        nodes.extend(u64::from(plan.voters) + 1..=u64::from(plan.nodes()));
    }
    nodes.sort();
    nodes
}

/// Samples the clock drift of each node, in parts per billion.
pub(crate) fn draw_drift(plan: &Plan, s: &mut Stream) -> Vec<i64> {
    let bound = u64::from(plan.timed.drift_ppb);
    (0..plan.fault_targets())
        .map(|_| s.between(0, 2 * bound).cast_signed() - bound.cast_signed())
        .collect()
}

/// Samples the times of a Poisson process with mean interval `gap_ns` within the fault phase.
/// Returns none if `gap_ns` is 0.
pub(super) fn times(plan: &Plan, gap_ns: Ns, s: &mut Stream) -> Vec<Ns> {
    let mut at = Vec::new();
    if gap_ns == 0 {
        return at;
    }
    let mut now = first_fault_ns(plan);
    while at.len() < FAULTS_MAX {
        now = now.saturating_add(s.exponential(gap_ns).max(1));
        if now >= last_fault_ns(plan) {
            break;
        }
        at.push(now);
    }
    at
}

/// Returns the earliest fault time: either 0, or late enough for a first leader to be elected.
fn first_fault_ns(plan: &Plan) -> Ns {
    if plan.chaos_from_start { 0 } else { 3 * plan.knobs.election_ns }
}

/// Returns the latest fault time. A fault that started later would be healed before it had any
/// effect.
pub(super) fn last_fault_ns(plan: &Plan) -> Ns {
    plan.chaos_ns.saturating_sub(plan.knobs.election_ns)
}

fn partitions(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let mut faults = Vec::new();
    let t = &plan.timed;
    let n = u64::from(plan.fault_targets());
    // Measure each interval from the end of the previous partition, so that partitions rarely
    // overlap.
    let mut ended = 0;
    for at_ns in times(plan, t.partition_gap_ns, s) {
        let at_ns = at_ns.saturating_add(ended);
        let for_ns = t.partition_min_ns.saturating_add(s.exponential(t.partition_mean_ns));
        let for_ns = for_ns.clamp(1, TIME_MAX_NS);
        let drop_inflight = t.partition_drops && s.one_in(1, 2);
        let Some(shape) = draw_shape(n, s) else { continue };
        if at_ns >= last_fault_ns(plan) {
            break;
        }
        ended = ended.saturating_add(for_ns);
        match shape {
            Shape::Cut(shape, links) => {
                let shape = shape.to_owned();
                faults.push((at_ns, Fault::Cut { shape, links, for_ns, drop_inflight }));
            }
            Shape::Swizzle(nodes) => {
                faults.extend(swizzle(&nodes, n, at_ns, for_ns, drop_inflight, s));
            }
        }
    }
    faults
}

/// Isolates `nodes` one after another, and reconnects each at its own random time.
fn swizzle(
    nodes: &[u64],
    n: u64,
    at_ns: Ns,
    for_ns: Ns,
    drop_inflight: bool,
    s: &mut Stream,
) -> Vec<(Ns, Fault)> {
    let step = for_ns / (2 * nodes.len() as u64);
    let mut cuts = Vec::new();
    for (i, node) in (0..).zip(nodes) {
        let begins = at_ns.saturating_add(i * step);
        // Each cut has a non-zero duration and ends within the overall period.
        let for_ns = s.between(step.max(1), (for_ns - i * step).max(step).max(1));
        let links = isolate(*node, n);
        cuts.push((
            begins,
            Fault::Cut { shape: "swizzle".to_owned(), links, for_ns, drop_inflight },
        ));
    }
    cuts
}

/// The time until which each node is down, used to limit concurrent crashes.
struct Budget {
    until: Vec<Ns>,
    most_down: usize,
}

impl Budget {
    fn new(plan: &Plan) -> Self {
        let n = plan.fault_targets() as usize;
        let minority = (n - 1) / 2;
        let most_down = if plan.timed.quorum_loss { n } else { minority };
        Self { until: vec![0; n], most_down }
    }

    fn down(&self, at: Ns) -> usize {
        self.until.iter().filter(|until| **until >= at).count()
    }

    fn may_crash(&self, count: usize, at: Ns) -> bool {
        self.down(at) + count <= self.most_down
    }

    /// Chooses a random node that is running at time `at`.
    fn pick(&self, at: Ns, s: &mut Stream) -> Option<u64> {
        let up: Vec<u64> = (1..)
            .zip(&self.until)
            .filter(|(_, until)| **until < at)
            .map(|(node, _)| node)
            .collect();
        let which = s.below(up.len() as u64) as usize;
        up.get(which).copied()
    }

    fn take(&mut self, node: u64, until: Ns) {
        if let Some(slot) = self.until.get_mut((node as usize).wrapping_sub(1)) {
            *slot = (*slot).max(until);
        }
    }
}

/// The kinds of crashes, in the same order as their weights.
const CRASH_KINDS: [&str; 5] = ["kill", "power-loss", "during-recovery", "rolling", "all"];

fn crashes(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let mut faults = Vec::new();
    let mut budget = Budget::new(plan);
    let t = &plan.timed;
    let n = u64::from(plan.fault_targets());
    let weights = [if t.kill { 45 } else { 0 }, if t.power_loss { 35 } else { 0 }, 10, 5, 5];
    for at in times(plan, t.crash_gap_ns, s) {
        let kind = CRASH_KINDS[s.weighted(&weights)];
        // If the plan allows both kills and power losses, the compound kinds use either with equal
        // probability.
        let power = t.power_loss && (!t.kill || s.one_in(1, 2));
        let down_ns = draw_down(plan, s);
        let again_ns = s.log_uniform(plan.knobs.election_ns / 100, plan.knobs.election_ns);
        let node = budget.pick(at, s);
        let again_down_ns = draw_down(plan, s);
        let downs: Vec<Ns> = (0..n).map(|_| draw_down(plan, s)).collect();
        match (kind, node) {
            ("all", _) if budget.may_crash(n as usize, at) => {
                let nodes: Vec<u64> = (1..=n).collect();
                for (node, down_ns) in nodes.iter().zip(&downs) {
                    budget.take(*node, at.saturating_add(*down_ns));
                    if !power {
                        faults.push((at, kill(*node, *down_ns, 0)));
                    }
                }
                if power {
                    faults.push((at, Fault::PowerLoss { nodes, down_ns: downs }));
                }
            }
            ("rolling", _) if budget.may_crash(1, at) && budget.down(at) == 0 => {
                // Restart the nodes in turn. Each is back for one election timeout before the next
                // goes down.
                let mut at = at;
                for node in 1..=n {
                    let down_ns = down_ns.min(5 * plan.knobs.election_ns);
                    if at >= last_fault_ns(plan) {
                        break;
                    }
                    faults.push((at, one(power, node, down_ns, 0)));
                    budget.take(node, at.saturating_add(down_ns));
                    at = at.saturating_add(down_ns).saturating_add(plan.knobs.election_ns);
                }
            }
            ("during-recovery", Some(node)) if budget.may_crash(1, at) => {
                let back = at.saturating_add(down_ns).saturating_add(again_ns);
                faults.push((at, one(power, node, down_ns, if power { 0 } else { again_ns })));
                if power {
                    faults.push((back, one(true, node, again_down_ns, 0)));
                }
                budget.take(node, back.saturating_add(again_down_ns.max(down_ns)));
            }
            ("kill" | "power-loss", Some(node)) if budget.may_crash(1, at) => {
                faults.push((at, one(kind == "power-loss", node, down_ns, 0)));
                budget.take(node, at.saturating_add(down_ns));
            }
            _ => {}
        }
    }
    faults
}

fn one(power: bool, node: u64, down_ns: Ns, again_after_ns: Ns) -> Fault {
    if power {
        Fault::PowerLoss { nodes: vec![node], down_ns: vec![down_ns] }
    } else {
        kill(node, down_ns, again_after_ns)
    }
}

fn kill(node: u64, down_ns: Ns, again_after_ns: Ns) -> Fault {
    Fault::Kill { node, down_ns, again_after_ns }
}

/// Samples a downtime: 0 in 30% of cases, and otherwise log-uniform from a tenth of an election
/// timeout up to the plan's maximum.
fn draw_down(plan: &Plan, s: &mut Stream) -> Ns {
    let at_once = s.one_in(30, 100);
    let down = s.log_uniform(plan.knobs.election_ns / 10, plan.timed.down_max_ns);
    if at_once { 0 } else { down }
}

fn cluster_power(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let e = plan.knobs.election_ns;
    let n = u64::from(plan.fault_targets());
    let nodes: Vec<u64> = (1..=n).collect();
    times(plan, plan.timed.cluster_power_gap_ns, s)
        .into_iter()
        .map(|at| {
            // Power returns to all nodes together, and their processes start within two election
            // timeouts.
            let back = s.log_uniform(e / 10, 5 * e);
            let down_ns = nodes.iter().map(|_| back + s.below(2 * e)).collect();
            (at, Fault::PowerLoss { nodes: nodes.clone(), down_ns })
        })
        .collect()
}

fn clogs(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let n = u64::from(plan.fault_targets());
    let links = n * (n - 1);
    if links == 0 || plan.timed.clog_gap_ns == 0 {
        return Vec::new();
    }
    // The plan's interval is per link. Divide it by the number of links, but keep it at one
    // election timeout or more.
    let gap_ns = (plan.timed.clog_gap_ns / links).max(plan.knobs.election_ns);
    times(plan, gap_ns, s)
        .into_iter()
        .map(|at| {
            let from = s.between(1, n);
            let to = 1 + (from + s.below(n - 1)) % n;
            let for_ns = s.exponential(plan.timed.clog_mean_ns).clamp(1, TIME_MAX_NS);
            (at, Fault::Clog { from, to, for_ns, capacity: plan.timed.clog_capacity })
        })
        .collect()
}

fn lost_disks(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let times = times(plan, plan.replace.gap_ns, s);
    let lose = |at| (at, Fault::LoseDisk { node: s.between(1, u64::from(plan.fault_targets())) });
    times.into_iter().map(lose).collect()
}

fn lost_majority(plan: &Plan, s: &mut Stream) -> Option<(Ns, Fault)> {
    let at = *times(plan, plan.recovery.gap_ns, s).first()?;
    let e = plan.knobs.election_ns;
    let voters = u64::from(plan.voters);
    let mut nodes: Vec<u64> = (1..=voters).collect();
    s.shuffle(&mut nodes);
    // Lose at least enough nodes to break the quorum, but leave at least one survivor.
    let fewest = voters.div_ceil(2);
    let lost = s.between(fewest, (voters - 1).max(fewest));
    nodes.truncate(lost as usize);
    nodes.sort();
    let alive = s.one_in(1, 2);
    let plan_after_ns = s.log_uniform(e / 2, 12 * e);
    let back_after_ns = s.log_uniform(e / 10, 12 * e);
    let back_after_ns = if s.one_in(1, 4) { 0 } else { back_after_ns };
    (voters > 1).then_some((at, Fault::LoseMajority { nodes, alive, plan_after_ns, back_after_ns }))
}

fn pauses(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let n = u64::from(plan.fault_targets());
    times(plan, plan.timed.pause_gap_ns, s)
        .into_iter()
        .map(|at| {
            let node = s.between(1, n);
            let for_ns = s.log_uniform(plan.knobs.election_ns / 2, plan.timed.pause_max_ns);
            (at, Fault::Pause { node, for_ns })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use raft_core::Options;

    use super::*;
    use crate::schedule::{
        plan::Axis,
        swarm::{plan, schedule},
    };

    #[test]
    fn faults_follow_the_axes() {
        for seed in 0..300 {
            let schedule = schedule(plan("default", seed).unwrap(), seed, "x");
            let plan = &schedule.plan;
            let n = u64::from(plan.voters);
            assert!(schedule.faults.is_sorted_by_key(|fault| fault.at_ns));
            let ids: BTreeSet<u64> = schedule.faults.iter().map(|fault| fault.id).collect();
            assert_eq!(ids.len(), schedule.faults.len());
            for fault in &schedule.faults {
                assert!(fault.at_ns < schedule.heal_at_ns + 100 * plan.knobs.election_ns);
                match &fault.fault {
                    Fault::Cut { for_ns, .. } => {
                        assert!(plan.has(Axis::Partition) && n > 1 && *for_ns > 0);
                    }
                    Fault::Clog { from, to, .. } => {
                        assert!(
                            plan.has(Axis::Clog) && from != to && *from <= n && *to <= n && *to > 0
                        );
                    }
                    Fault::Kill { node, .. } => {
                        assert!(plan.has(Axis::Crash) && (1..=n).contains(node))
                    }
                    Fault::PowerLoss { nodes, down_ns } => {
                        assert!(plan.has(Axis::PowerLoss) || plan.has(Axis::ClusterPowerLoss));
                        assert_eq!(nodes.len(), down_ns.len());
                    }
                    Fault::Pause { .. } => assert!(plan.has(Axis::Pause)),
                    Fault::Operate { node, what } => {
                        assert!(plan.has(what.axis()) && *node <= u64::from(plan.nodes()));
                    }
                    Fault::Relevel { node, level, hostile, .. } => {
                        assert!(plan.has(Axis::MixedVersions) && *level <= Options::LEVEL_MAX);
                        assert!((1..=u64::from(plan.nodes())).contains(node));
                        assert!(plan.versions.hostile || !hostile);
                    }
                    Fault::Poison {} => assert!(plan.has(Axis::Poison)),
                    Fault::LoseDisk { node } => {
                        assert!(plan.has(Axis::Replace) && (1..=n).contains(node));
                    }
                    Fault::LoseMajority { nodes, .. } => {
                        let lost = nodes.len() as u64;
                        assert!(plan.has(Axis::Recovery) && 2 * lost >= n && lost < n);
                    }
                    _ => panic!("drawn"),
                }
            }
            assert_eq!(schedule.drift_ppb.len(), n as usize);
            let bound = i64::from(plan.timed.drift_ppb);
            assert!(schedule.drift_ppb.iter().all(|ppb| ppb.abs() <= bound));
            let quorum = n as usize / 2 + 1;
            assert_eq!(
                schedule.core.len(),
                if plan.heal_quorum_only { quorum } else { plan.nodes() as usize }
            );
        }
    }

    #[test]
    fn a_majority_stays_up_unless_allowed() {
        let mut looked = 0;
        for seed in 0..400 {
            let schedule = schedule(plan("default", seed).unwrap(), seed, "x");
            let plan = &schedule.plan;
            if plan.timed.quorum_loss || plan.has(Axis::ClusterPowerLoss) {
                continue;
            }
            looked += 1;
            let mut spans: Vec<(u64, Ns, Ns)> = Vec::new();
            for fault in &schedule.faults {
                match &fault.fault {
                    Fault::Kill { node, down_ns, .. } => {
                        spans.push((*node, fault.at_ns, fault.at_ns + down_ns));
                    }
                    Fault::PowerLoss { nodes, down_ns } => {
                        spans.extend(
                            nodes
                                .iter()
                                .zip(down_ns)
                                .map(|(node, down)| (*node, fault.at_ns, fault.at_ns + down)),
                        );
                    }
                    _ => {}
                }
            }
            for (_, at, _) in &spans {
                let down: BTreeSet<u64> = spans
                    .iter()
                    .filter(|(_, from, to)| from <= at && at <= to)
                    .map(|(node, ..)| *node)
                    .collect();
                assert!(down.len() <= (plan.voters as usize - 1) / 2, "seed {seed}: {down:?}");
            }
        }
        assert!(looked > 50);
    }

    #[test]
    fn switching_an_axis_off_leaves_the_others_times() {
        for seed in 0..100 {
            let full = plan("default", seed).unwrap();
            let mut less = full.clone();
            less.without(&[Axis::Partition]);
            let others = |plan: Plan| -> Vec<(Ns, Fault)> {
                draw_faults(&plan, seed)
                    .into_iter()
                    .filter(|fault| !matches!(fault.fault, Fault::Cut { .. }))
                    .map(|fault| (fault.at_ns, fault.fault))
                    .collect()
            };
            assert_eq!(others(full), others(less));
        }
    }
}
