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
            driver, embed, episodes, harsh,
            injection::Injection,
            operate,
            partition::{Shape, isolate, sample_shape},
            runtime, upgrade,
        },
        plan::Plan,
    },
    units::Ns,
};

/// The maximum number of start times that [`times`] samples. It bounds the size of a schedule, and
/// is far above what any profile generates.
const FAULTS_MAX: usize = 1 << 17;

/// Generates all timed faults, sorted by time and numbered from 1.
pub(crate) fn sample_faults(plan: &Plan, seed: u64) -> Vec<TimedFault> {
    let mut faults: Vec<Injection> = Vec::new();
    faults.extend(partitions(plan, &mut Stream::new(seed, Purpose::PARTITION)));
    faults.extend(crashes(plan, &mut Stream::new(seed, Purpose::CRASH)));
    faults.extend(cluster_power(plan, &mut Stream::new(seed, Purpose::CLUSTER_POWER)));
    faults.extend(clogs(plan, &mut Stream::new(seed, Purpose::CLOG)));
    faults.extend(pauses(plan, &mut Stream::new(seed, Purpose::PAUSE)));
    let changes = if plan.is_for_drivers() { embed::changes } else { operate::changes };
    faults.extend(changes(plan, &mut Stream::new(seed, Purpose::CHANGE)));
    faults.extend(operate::leadership(plan, &mut Stream::new(seed, Purpose::LEADERSHIP)));
    faults.extend(upgrade::levels(plan, &mut Stream::new(seed, Purpose::VERSIONS)));
    let poison = times(plan, plan.poison.gap_ns, &mut Stream::new(seed, Purpose::POISON));
    faults.extend(poison.into_iter().map(|at| Injection::new(at, Fault::Poison {})));
    faults.extend(lost_disks(plan, &mut Stream::new(seed, Purpose::REPLACE)));
    faults.extend(lost_majority(plan, &mut Stream::new(seed, Purpose::RECOVERY)));
    let disk_faults = if plan.is_for_drivers() { embed::disk_errors } else { driver::full_stores };
    faults.extend(disk_faults(plan, &mut Stream::new(seed, Purpose::PRESSURE)));
    faults.extend(driver::unreachable_reports(plan, &mut Stream::new(seed, Purpose::UNREACHABLE)));
    faults.extend(driver::disabled_nodes(plan, &mut Stream::new(seed, Purpose::DISABLE)));
    faults.extend(driver::snapshot_requests(plan, &mut Stream::new(seed, Purpose::POLICY)));
    faults.extend(operate::conditional(plan, &mut Stream::new(seed, Purpose::CONDITIONS)));
    faults.extend(harsh::faults(plan, seed));
    faults.extend(runtime::faults(plan, seed));
    faults.extend(episodes::faults(plan, seed));
    faults.extend(embed::triggered(plan, &mut Stream::new(seed, Purpose::DRIVER_MOMENTS)));

    faults.sort_by_key(|injection| injection.at_ns);
    (1..)
        .zip(faults)
        .map(|(id, Injection { at_ns, fault })| TimedFault { id, at_ns, fault })
        .collect()
}

/// Chooses the nodes to heal, in ascending order: either all nodes or a random minimal quorum.
pub(crate) fn sample_healed_nodes(plan: &Plan, random: &mut Stream) -> Vec<u64> {
    let mut nodes: Vec<u64> = (1..=u64::from(plan.voters)).collect();
    random.shuffle(&mut nodes);
    if plan.heal_quorum_only {
        nodes.truncate(nodes.len() / 2 + 1);
    } else {
        nodes.extend(u64::from(plan.voters) + 1..=u64::from(plan.nodes()));
    }
    nodes.sort();
    nodes
}

/// Samples the clock drift of each node that faults may target, in parts per billion.
pub(crate) fn sample_drift(plan: &Plan, random: &mut Stream) -> Vec<i64> {
    let bound = u64::from(plan.timed.drift_ppb);
    (0..plan.fault_targets())
        .map(|_| random.between(0, 2 * bound).cast_signed() - bound.cast_signed())
        .collect()
}

/// Samples the times of a Poisson process with mean interval `gap_ns` within the fault phase.
/// Returns none if `gap_ns` is 0.
pub(super) fn times(plan: &Plan, gap_ns: Ns, random: &mut Stream) -> Vec<Ns> {
    let mut times = Vec::new();
    if gap_ns == 0 {
        return times;
    }

    let mut now = first_fault_ns(plan);
    while times.len() < FAULTS_MAX {
        now = now.saturating_add(random.exponential(gap_ns).max(1));
        if now >= last_fault_ns(plan) {
            break;
        }
        times.push(now);
    }
    times
}

/// Returns the earliest fault time: either 0, or late enough for a first leader to be elected.
fn first_fault_ns(plan: &Plan) -> Ns {
    if plan.chaos_from_start { 0 } else { 3 * plan.knobs.election_ns }
}

/// Returns the exclusive limit on sampled start times: one election timeout before the fault phase ends.
pub(super) fn last_fault_ns(plan: &Plan) -> Ns {
    plan.chaos_ns.saturating_sub(plan.knobs.election_ns)
}

fn partitions(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let mut faults = Vec::new();
    let rates = &plan.timed;
    let node_count = u64::from(plan.fault_targets());

    // Measure each interval from the end of the previous partition, so that partitions rarely
    // overlap.
    let mut offset_ns = 0;
    for at_ns in times(plan, rates.partition_gap_ns, random) {
        let at_ns = at_ns.saturating_add(offset_ns);
        let for_ns =
            rates.partition_min_ns.saturating_add(random.exponential(rates.partition_mean_ns));
        let for_ns = for_ns.clamp(1, TIME_MAX_NS);
        let drop_inflight = rates.partition_drops && random.one_in(1, 2);
        let Some(shape) = sample_shape(node_count, random) else { continue };
        if at_ns >= last_fault_ns(plan) {
            break;
        }

        offset_ns = offset_ns.saturating_add(for_ns);
        match shape {
            Shape::Cut(shape, links) => {
                let shape = shape.to_owned();
                let partition = Fault::Cut { shape, links, for_ns, drop_inflight };
                faults.push(Injection::new(at_ns, partition));
            }
            Shape::Swizzle(nodes) => {
                faults.extend(swizzle(&nodes, node_count, at_ns, for_ns, drop_inflight, random));
            }
        }
    }
    faults
}

/// Isolates `nodes` one after another, and reconnects each at its own random time.
fn swizzle(
    nodes: &[u64],
    node_count: u64,
    at_ns: Ns,
    for_ns: Ns,
    drop_inflight: bool,
    random: &mut Stream,
) -> Vec<Injection> {
    let step = for_ns / (2 * nodes.len() as u64);
    let mut faults = Vec::new();
    for (i, node) in (0..).zip(nodes) {
        let starts_at = at_ns.saturating_add(i * step);
        // Each partition has a non-zero duration and ends within the overall period.
        let for_ns = random.between(step.max(1), (for_ns - i * step).max(step).max(1));
        let links = isolate(*node, node_count);
        let partition = Fault::Cut { shape: "swizzle".to_owned(), links, for_ns, drop_inflight };
        faults.push(Injection::new(starts_at, partition));
    }
    faults
}

/// The time until which each node is down, used to limit concurrent crashes.
struct CrashBudget {
    until: Vec<Ns>,
    down_max: usize,
}

impl CrashBudget {
    fn new(plan: &Plan) -> Self {
        let node_count = plan.fault_targets() as usize;
        let minority = (node_count - 1) / 2;
        let down_max = if plan.timed.quorum_loss { node_count } else { minority };
        Self { until: vec![0; node_count], down_max }
    }

    fn down(&self, at: Ns) -> usize {
        self.until.iter().filter(|until| **until >= at).count()
    }

    fn may_crash(&self, count: usize, at: Ns) -> bool {
        self.down(at) + count <= self.down_max
    }

    /// Chooses a random node that is running at time `at`.
    fn pick(&self, at: Ns, random: &mut Stream) -> Option<u64> {
        let up: Vec<u64> = (1..)
            .zip(&self.until)
            .filter(|(_, until)| **until < at)
            .map(|(node, _)| node)
            .collect();
        let nth = random.below(up.len() as u64) as usize;
        up.get(nth).copied()
    }

    fn mark_down(&mut self, node: u64, until: Ns) {
        if let Some(slot) = self.until.get_mut((node as usize).wrapping_sub(1)) {
            *slot = (*slot).max(until);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CrashKind {
    Kill,
    PowerLoss,
    DuringRecovery,
    Rolling,
    WholeCluster,
}

impl CrashKind {
    fn sample(plan: &Plan, random: &mut Stream) -> Self {
        let kill = if plan.timed.kill { 45 } else { 0 };
        let power_loss = if plan.timed.power_loss { 35 } else { 0 };
        let kinds =
            [Self::Kill, Self::PowerLoss, Self::DuringRecovery, Self::Rolling, Self::WholeCluster];
        kinds[random.weighted(&[kill, power_loss, 10, 5, 5])]
    }
}

fn crashes(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let mut budget = CrashBudget::new(plan);
    let rates = &plan.timed;
    let node_count = u64::from(plan.fault_targets());

    let mut faults = Vec::new();
    for at in times(plan, rates.crash_gap_ns, random) {
        let kind = CrashKind::sample(plan, random);
        // If the plan allows both kills and power losses, the compound kinds use either with equal
        // probability.
        let is_power_loss = rates.power_loss && (!rates.kill || random.one_in(1, 2));
        let crash: fn(u64, Ns) -> Fault = if is_power_loss { power_loss } else { kill };

        // Every kind takes all of these samples, whether or not it uses them.
        let down_ns = sample_downtime(plan, random);
        let again_ns = random.log_uniform(plan.knobs.election_ns / 100, plan.knobs.election_ns);
        let node = budget.pick(at, random);
        let again_down_ns = sample_downtime(plan, random);
        let downs: Vec<Ns> = (0..node_count).map(|_| sample_downtime(plan, random)).collect();

        match (kind, node) {
            (CrashKind::WholeCluster, _) if budget.may_crash(node_count as usize, at) => {
                let nodes: Vec<u64> = (1..=node_count).collect();
                for (node, down_ns) in nodes.iter().zip(&downs) {
                    budget.mark_down(*node, at.saturating_add(*down_ns));
                    if !is_power_loss {
                        faults.push(Injection::new(at, kill(*node, *down_ns)));
                    }
                }
                if is_power_loss {
                    faults.push(Injection::new(at, Fault::PowerLoss { nodes, down_ns: downs }));
                }
            }
            (CrashKind::Rolling, _) if budget.may_crash(1, at) && budget.down(at) == 0 => {
                // Restart the nodes in turn. Each is back for one election timeout before the next
                // goes down.
                let mut at = at;
                for node in 1..=node_count {
                    let down_ns = down_ns.min(5 * plan.knobs.election_ns);
                    if at >= last_fault_ns(plan) {
                        break;
                    }
                    faults.push(Injection::new(at, crash(node, down_ns)));
                    budget.mark_down(node, at.saturating_add(down_ns));
                    at = at.saturating_add(down_ns).saturating_add(plan.knobs.election_ns);
                }
            }
            (CrashKind::DuringRecovery, Some(node)) if budget.may_crash(1, at) => {
                let again_at = at.saturating_add(down_ns).saturating_add(again_ns);
                if is_power_loss {
                    faults.push(Injection::new(at, power_loss(node, down_ns)));
                    faults.push(Injection::new(again_at, power_loss(node, again_down_ns)));
                } else {
                    let double_kill = Fault::Kill { node, down_ns, again_after_ns: again_ns };
                    faults.push(Injection::new(at, double_kill));
                }
                budget.mark_down(node, again_at.saturating_add(again_down_ns.max(down_ns)));
            }
            (CrashKind::Kill | CrashKind::PowerLoss, Some(node)) if budget.may_crash(1, at) => {
                let fault = if kind == CrashKind::PowerLoss {
                    power_loss(node, down_ns)
                } else {
                    kill(node, down_ns)
                };
                faults.push(Injection::new(at, fault));
                budget.mark_down(node, at.saturating_add(down_ns));
            }
            _ => {}
        }
    }
    faults
}

fn power_loss(node: u64, down_ns: Ns) -> Fault {
    Fault::PowerLoss { nodes: vec![node], down_ns: vec![down_ns] }
}

fn kill(node: u64, down_ns: Ns) -> Fault {
    Fault::Kill { node, down_ns, again_after_ns: 0 }
}

/// Samples a downtime: 0 in 30% of cases, and otherwise log-uniform from a tenth of an election
/// timeout up to the plan's maximum.
fn sample_downtime(plan: &Plan, random: &mut Stream) -> Ns {
    let is_instant = random.one_in(30, 100);
    let down = random.log_uniform(plan.knobs.election_ns / 10, plan.timed.down_max_ns);
    if is_instant { 0 } else { down }
}

fn cluster_power(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let node_count = u64::from(plan.fault_targets());
    let nodes: Vec<u64> = (1..=node_count).collect();

    let mut faults = Vec::new();
    for at in times(plan, plan.timed.cluster_power_gap_ns, random) {
        // Power returns to all nodes together, and their processes start within two election
        // timeouts.
        let outage_ns = random.log_uniform(election_ns / 10, 5 * election_ns);
        let down_ns = nodes.iter().map(|_| outage_ns + random.below(2 * election_ns)).collect();
        faults.push(Injection::new(at, Fault::PowerLoss { nodes: nodes.clone(), down_ns }));
    }
    faults
}

fn clogs(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let node_count = u64::from(plan.fault_targets());
    let links = node_count * (node_count - 1);
    if links == 0 || plan.timed.clog_gap_ns == 0 {
        return Vec::new();
    }

    // The plan's interval is per link. Divide it by the number of links, but keep it at one
    // election timeout or more.
    let gap_ns = (plan.timed.clog_gap_ns / links).max(plan.knobs.election_ns);

    let mut faults = Vec::new();
    for at in times(plan, gap_ns, random) {
        let from = random.between(1, node_count);
        let to = 1 + (from + random.below(node_count - 1)) % node_count;
        let for_ns = random.exponential(plan.timed.clog_mean_ns).clamp(1, TIME_MAX_NS);
        let capacity = plan.timed.clog_capacity;
        faults.push(Injection::new(at, Fault::Clog { from, to, for_ns, capacity }));
    }
    faults
}

fn lost_disks(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let mut faults = Vec::new();
    for at in times(plan, plan.replace.gap_ns, random) {
        let node = random.between(1, u64::from(plan.fault_targets()));
        faults.push(Injection::new(at, Fault::LoseDisk { node }));
    }
    faults
}

fn lost_majority(plan: &Plan, random: &mut Stream) -> Option<Injection> {
    let at = *times(plan, plan.recovery.gap_ns, random).first()?;
    let election_ns = plan.knobs.election_ns;
    let voters = u64::from(plan.voters);

    let mut nodes: Vec<u64> = (1..=voters).collect();
    random.shuffle(&mut nodes);
    // Lose at least enough nodes to break the quorum, but leave at least one survivor.
    let fewest = voters.div_ceil(2);
    let lost = random.between(fewest, (voters - 1).max(fewest));
    nodes.truncate(lost as usize);
    nodes.sort();

    let alive = random.one_in(1, 2);
    let plan_after_ns = random.log_uniform(election_ns / 2, 12 * election_ns);
    let back_after_ns = random.log_uniform(election_ns / 10, 12 * election_ns);
    let back_after_ns = if random.one_in(1, 4) { 0 } else { back_after_ns };
    let fault = Fault::LoseMajority { nodes, alive, plan_after_ns, back_after_ns };
    (voters > 1).then_some(Injection::new(at, fault))
}

fn pauses(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let node_count = u64::from(plan.fault_targets());

    let mut faults = Vec::new();
    for at in times(plan, plan.timed.pause_gap_ns, random) {
        let node = random.between(1, node_count);
        let for_ns = random.log_uniform(plan.knobs.election_ns / 2, plan.timed.pause_max_ns);
        faults.push(Injection::new(at, Fault::Pause { node, for_ns }));
    }
    faults
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use raft_core::Options;

    use super::*;
    use crate::schedule::{
        plan::AxisId,
        swarm::{plan, schedule},
    };

    #[test]
    fn faults_follow_the_axes() {
        for seed in 0..300 {
            let schedule = schedule(plan("default", seed).unwrap(), seed, "x");
            let plan = &schedule.plan;
            let node_count = u64::from(plan.voters);
            assert!(schedule.faults.is_sorted_by_key(|fault| fault.at_ns));
            let ids: BTreeSet<u64> = schedule.faults.iter().map(|fault| fault.id).collect();
            assert_eq!(ids.len(), schedule.faults.len());

            for fault in &schedule.faults {
                assert!(fault.at_ns < schedule.heal_at_ns + 100 * plan.knobs.election_ns);
                match &fault.fault {
                    Fault::Cut { for_ns, .. } => {
                        assert!(plan.has(AxisId::Partition) && node_count > 1 && *for_ns > 0);
                    }
                    Fault::Clog { from, to, .. } => {
                        assert!(plan.has(AxisId::Clog) && from != to);
                        assert!(*from <= node_count && (1..=node_count).contains(to));
                    }
                    Fault::Kill { node, .. } => {
                        assert!(plan.has(AxisId::Crash) && (1..=node_count).contains(node))
                    }
                    Fault::PowerLoss { nodes, down_ns } => {
                        assert!(plan.has(AxisId::PowerLoss) || plan.has(AxisId::ClusterPowerLoss));
                        assert_eq!(nodes.len(), down_ns.len());
                    }
                    Fault::Pause { .. } => assert!(plan.has(AxisId::Pause)),
                    Fault::Operate { node, what } => {
                        assert!(plan.has(what.axis()) && *node <= u64::from(plan.nodes()));
                    }
                    Fault::Relevel { node, level, hostile, .. } => {
                        assert!(plan.has(AxisId::MixedVersions) && *level <= Options::LEVEL_MAX);
                        assert!((1..=u64::from(plan.nodes())).contains(node));
                        assert!(plan.versions.hostile || !hostile);
                    }
                    Fault::Poison {} => assert!(plan.has(AxisId::Poison)),
                    Fault::LoseDisk { node } => {
                        assert!(plan.has(AxisId::Replace) && (1..=node_count).contains(node));
                    }
                    Fault::LoseMajority { nodes, .. } => {
                        let lost = nodes.len() as u64;
                        assert!(
                            plan.has(AxisId::Recovery)
                                && 2 * lost >= node_count
                                && lost < node_count
                        );
                    }
                    other => panic!("unexpected fault {other:?}"),
                }
            }

            assert_eq!(schedule.drift_ppb.len(), node_count as usize);
            let bound = i64::from(plan.timed.drift_ppb);
            assert!(schedule.drift_ppb.iter().all(|ppb| ppb.abs() <= bound));
            let quorum = node_count as usize / 2 + 1;
            assert_eq!(
                schedule.core.len(),
                if plan.heal_quorum_only { quorum } else { plan.nodes() as usize }
            );
        }
    }

    #[test]
    fn a_majority_stays_up_unless_allowed() {
        let mut checked = 0;
        for seed in 0..400 {
            let schedule = schedule(plan("default", seed).unwrap(), seed, "x");
            let plan = &schedule.plan;
            if plan.timed.quorum_loss || plan.has(AxisId::ClusterPowerLoss) {
                continue;
            }
            checked += 1;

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
        assert!(checked > 50);
    }

    #[test]
    fn switching_an_axis_off_leaves_the_others_times() {
        for seed in 0..100 {
            let full = plan("default", seed).unwrap();
            let mut reduced = full.clone();
            reduced.without(&[AxisId::Partition]);
            let others = |plan: Plan| -> Vec<(Ns, Fault)> {
                sample_faults(&plan, seed)
                    .into_iter()
                    .filter(|fault| !matches!(fault.fault, Fault::Cut { .. }))
                    .map(|fault| (fault.at_ns, fault.fault))
                    .collect()
            };
            assert_eq!(others(full), others(reduced));
        }
    }
}
