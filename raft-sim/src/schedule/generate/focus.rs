//! Runs of the `harsh` profile that focus on one scenario and have few other faults.
//!
//! With half of all fault axes enabled, no leader or condition lasts long. Bugs that need a long
//! outage, a steady load or a specific sequence of steps appear only in a run that is otherwise
//! quiet.

use crate::{
    random::stream::{Purpose, Stream},
    schedule::{
        ClientOp, Fault, Operation,
        generate::{partition::isolate, swarm::BROAD_STRATUM, theme::Theme, timed::times},
        plan::{Axis, Plan},
        strike::{Hanging, Moment, Strike},
    },
    units::Ns,
};

/// The scenario on which a run focuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Focus {
    /// Several long faults hit one member together: it is partitioned, it hangs, and its state
    /// machine fails.
    Sickness,
    /// Many clients send large low-priority writes without pausing.
    Bulk,
    /// An operator replaces voters without waiting for any step to finish.
    Haste,
    /// Leaders are partitioned during changes of a member's role, and clients rush to the next
    /// leader.
    Succession,
}

impl Focus {
    /// Samples the focus of a `harsh` run. Returns it with the stream to use for related samples,
    /// or `None` if the run has no focus. Of the broad plans, only `swarm` can have one.
    pub(super) fn of(stratum: &str, seed: u64) -> Option<(Self, Stream)> {
        let mut s = Stream::new(seed, Purpose::FOCUS);
        if let Some(theme) = Theme::of(stratum) {
            let focus = match theme {
                Theme::Snapshots if s.one_in(1, 2) => Self::Sickness,
                Theme::Membership if s.one_in(1, 3) => Self::Haste,
                Theme::Witnesses if s.one_in(1, 3) => Self::Succession,
                Theme::Limits if s.one_in(1, 16) => Self::Bulk,
                Theme::Outages if s.one_in(1, 2) => Self::Sickness,
                _ => return None,
            };
            return Some((focus, s));
        }

        let all = [Self::Sickness, Self::Bulk, Self::Haste, Self::Succession];
        let focus = *all.get(s.weighted(&[4, 1, 3, 2, 54]))?;
        (stratum == BROAD_STRATUM).then_some((focus, s))
    }

    /// Drops most of the fault kinds in `axes` at random, and adds those that this scenario needs.
    pub(super) fn narrow(self, axes: &mut Vec<Axis>, s: &mut Stream) {
        axes.retain(|axis| s.one_in(1, 5) && !axis.excludes(Axis::Membership));
        axes.extend(match self {
            Self::Sickness => {
                &[Axis::Snapshots, Axis::SnapshotPolicy, Axis::Membership, Axis::Partition][..]
            }
            Self::Bulk => &[Axis::Admission, Axis::Delay],
            Self::Haste => &[Axis::Membership, Axis::Leadership, Axis::Delay],
            Self::Succession => {
                &[Axis::ConditionalChanges, Axis::Leadership, Axis::Partition, Axis::Delay]
            }
        });
    }

    /// Adjusts the sizes and rates in `plan` for this scenario.
    pub(super) fn shape(self, plan: &mut Plan, s: &mut Stream) {
        let work = &mut plan.work;
        match self {
            Self::Bulk => {
                (work.clients, work.think_mean_ns, work.burst) = (8, 1, 0);
                work.padding = 8 << 10;
                let admission = &mut plan.admission;
                (admission.proposals, admission.deferred, admission.apply_queue) = (64, 64, 64);
                admission.deferred_bytes = s.log_uniform(32 << 10, 128 << 10);
                admission.apply_queue_bytes = 1 << 20;
                admission.batch_ns = 0;
                return;
            }
            Self::Sickness => {
                plan.snapshots.every_entries = s.log_uniform(3, 24) as u32;
                plan.snapshots.keep_entries = s.between(1, 3) as u32;
            }
            Self::Haste => {
                plan.knobs.append_entries = s.between(1, 2) as u32;
                plan.knobs.inflight_messages = 1;
                // Use few voters so that every vote matters, and enough spares that one is always
                // available.
                (plan.voters, plan.operate.spares) = (s.between(2, 3) as u32, 3);
            }
            Self::Succession => {
                (work.clients, plan.conditions.witnesses) = (8, true);
                plan.voters = plan.voters.clamp(3, 5);
            }
        }
        plan.disk.slow_node = plan.disk.slow_node.min(plan.voters.into());
        // Spread the client operations over the whole fault phase, and make unrelated operator
        // requests and partitions rare.
        work.think_mean_ns = plan.chaos_ns / u64::from(work.ops.max(1)) * u64::from(work.clients);
        work.burst = 0;
        plan.operate.change_gap_ns *= 8;
        plan.operate.lead_gap_ns *= 8;
        plan.conditions.gap_ns *= 8;
        plan.timed.partition_gap_ns *= 8;
    }

    /// Generates the faults of this scenario, omitting those of a kind that `plan` disables.
    pub(super) fn faults(self, plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
        let (axis, episode): (_, Episode) = match self {
            Self::Sickness => (Axis::Snapshots, sick_member),
            Self::Haste => (Axis::Membership, replacement),
            Self::Succession => (Axis::ConditionalChanges, leader_handover),
            Self::Bulk => return Vec::new(),
        };
        let e = plan.knobs.election_ns;
        let gap = if plan.has(axis) { s.log_uniform(8 * e, 40 * e) } else { 0 };
        let mut all: Vec<_> =
            times(plan, gap, s).into_iter().flat_map(|at| episode(plan, at, s)).collect();
        all.retain(|(_, fault)| match fault {
            Fault::Cut { .. } => plan.has(Axis::Partition),
            Fault::Operate { what, .. } if what.axis() == Axis::Membership => plan.members_change(),
            Fault::Operate { what, .. } => plan.has(what.axis()),
            _ => true,
        });
        all
    }

    /// Makes every write low-priority in the bulk scenario.
    pub(super) fn set_terms(self, plan: &Plan, ops: &mut [ClientOp]) {
        if self == Self::Bulk && plan.has(Axis::Admission) {
            ops.iter_mut().for_each(|op| op.with.low = !op.call.is_read());
        }
    }
}

/// A function that generates one episode of a scenario, starting at a given time.
type Episode = fn(&Plan, Ns, &mut Stream) -> Vec<(Ns, Fault)>;

fn operator_request(at: Ns, what: Operation) -> (Ns, Fault) {
    (at, Fault::Operate { node: 0, what })
}

/// Generates an episode in which one member is partitioned and misses entries. Its disk or state
/// machine may also hang until after the partition heals. If the member is a spare, it is first
/// added as a learner.
fn sick_member(plan: &Plan, at: Ns, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let (e, nodes) = (plan.knobs.election_ns, u64::from(plan.nodes()));
    let node = s.between(1, nodes);
    let (cut_at, away) = (at + s.between(0, 2 * e), s.log_uniform(2 * e, 16 * e));
    let (shape, links) = ("isolate-one".to_owned(), isolate(node, nodes));
    let mut all = vec![(cut_at, Fault::Cut { shape, links, for_ns: away, drop_inflight: false })];
    if node > u64::from(plan.voters) {
        all.push(operator_request(at, Operation::AddLearner { member: node, witness: false }));
    }
    let for_ns = away + s.log_uniform(4 * e, 80 * e);
    match s.weighted(&[2, 1, 2]) {
        0 => all.push((cut_at + s.below(away), Fault::Hang { node, what: Hanging::Disk, for_ns })),
        1 => {
            all.push((at, Fault::Hang { node, what: Hanging::Machine, for_ns }));
            all.push((at, Fault::BreakMachine { node, skipped: false }));
        }
        _ => {}
    }
    all
}

/// Generates an episode that adds a spare, promotes it, transfers leadership and removes a voter.
/// Each step follows soon after the previous one, regardless of its result.
fn replacement(plan: &Plan, mut at: Ns, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let (e, nodes) = (plan.knobs.election_ns, u64::from(plan.nodes()));
    let member = s.between(u64::from(plan.voters).min(nodes - 1) + 1, nodes);
    let steps = [
        Operation::AddLearner { member, witness: false },
        Operation::PromoteNow { member },
        Operation::Transfer { to: 0, replace: false },
        Operation::Remove { member: s.between(1, u64::from(plan.voters)) },
    ];
    let later = |what| {
        at += s.log_uniform(e / 2, 4 * e);
        operator_request(at, what)
    };
    steps.into_iter().map(later).collect()
}

/// Generates an episode that turns a voter into a witness, a learner or a full voter. The leader is
/// partitioned before it can announce the commit, the affected member is asked to campaign, and
/// clients rush to the next leader.
fn leader_handover(plan: &Plan, at: Ns, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let (e, member) = (plan.knobs.election_ns, s.between(1, u64::from(plan.voters)));
    let what = match s.weighted(&[3, 1, 1]) {
        0 => Operation::ToWitness { member },
        1 => Operation::Demote { member },
        _ => Operation::AddVoter { member, witness: false, life: 0 },
    };
    let way = plan.net.delay_min_ns + plan.net.delay_mean_ns + plan.disk.latency_mean_ns;
    let (cut_at, for_ns) = (at + s.between(way, 3 * way), s.log_uniform(e, 3 * e));
    let (shape, links) = ("isolate-leader".to_owned(), Vec::new());
    let cut = Fault::Cut { shape, links, for_ns, drop_inflight: s.one_in(1, 2) };
    let stand = Fault::Operate { node: member, what: Operation::Campaign { ahead: 0 } };
    let (moment, strike, for_ns) = (Moment::Elected, Strike::Rush, s.log_uniform(e / 4, 2 * e));
    vec![
        operator_request(at, what),
        (cut_at, cut),
        (cut_at, Fault::AtMoment { moment, node: 0, after_outputs: 0, strike, for_ns }),
        (cut_at + s.between(e, e + e / 4), stand),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{axes::AxisChoice, swarm};

    #[test]
    fn each_matter_comes_up_in_runs_with_few_axes_whatever_is_switched_off() {
        let mut axes = [const { Vec::new() }; 4];
        for seed in 0..2_000 {
            let plan = swarm::plan("harsh", seed).unwrap();
            let Some(focus) = plan.focus(seed) else { continue };
            axes[focus as usize].push(plan.axes.len());
            for axis in [Axis::Membership, Axis::Snapshots, Axis::Admission, Axis::Delay] {
                let choice = AxisChoice { only: Vec::new(), without: vec![axis] };
                let plan = swarm::plan_with("harsh", seed, &choice).unwrap();
                assert_eq!(swarm::schedule(plan, seed, "core").check(), Ok(()), "seed {seed}");
            }
            let choice = AxisChoice { only: vec![Axis::Snapshots], without: Vec::new() };
            let plan = swarm::plan_with("harsh", seed, &choice).unwrap();
            for timed in swarm::schedule(plan, seed, "core").faults {
                assert!(!matches!(timed.fault, Fault::Cut { .. } | Fault::Operate { .. }));
            }
            assert_eq!(swarm::plan("default", seed).unwrap().focus(seed), None);
        }
        for counts in axes {
            assert!(counts.len() > 10 && counts.iter().sum::<usize>() < 8 * counts.len());
        }
    }
}
