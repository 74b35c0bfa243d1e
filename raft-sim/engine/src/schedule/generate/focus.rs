//! Runs of the `harsh` profile that focus on one scenario and have few other faults.
//!
//! With half of all fault axes enabled, no leader or condition lasts long. Bugs that need a long
//! outage, a steady load or a specific sequence of steps appear only in a run that is otherwise
//! quiet.

use crate::{
    random::stream::Stream,
    schedule::{
        ClientOp, Fault, Operation,
        generate::{
            injection::Injection, partition::isolate, swarm::BROAD_STRATUM, theme::Theme,
            timed::times,
        },
        plan::{AxisId, Plan},
        strike::{Hanging, Moment, Strike},
    },
    units::Ns,
};

/// The scenario on which a run focuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Focus {
    /// Several long faults hit one member together: it is partitioned, it hangs, and its state
    /// machine fails.
    UnhealthyMember,
    /// Many clients send large low-priority writes without pausing.
    BulkWrites,
    /// An operator replaces voters without waiting for any step to finish.
    HastyReplacement,
    /// Leaders are partitioned during changes of a member's role, and clients rush to the next
    /// leader.
    Succession,
}

impl Focus {
    /// Samples the focus of a `harsh` run, if it has one. Of the broad plans, only `swarm` can have
    /// a focus. `random` must be a new stream for `Purpose::FOCUS`, so that all callers agree.
    pub(super) fn sample(stratum: &str, random: &mut Stream) -> Option<Self> {
        if let Some(theme) = Theme::of(stratum) {
            let focus = match theme {
                Theme::Snapshots if random.one_in(1, 2) => Self::UnhealthyMember,
                Theme::Membership if random.one_in(1, 3) => Self::HastyReplacement,
                Theme::Witnesses if random.one_in(1, 3) => Self::Succession,
                Theme::Limits if random.one_in(1, 16) => Self::BulkWrites,
                Theme::Outages if random.one_in(1, 2) => Self::UnhealthyMember,
                _ => return None,
            };
            return Some(focus);
        }

        let all =
            [Self::UnhealthyMember, Self::BulkWrites, Self::HastyReplacement, Self::Succession];
        // The last weight is that of a run without a focus.
        let focus = *all.get(random.weighted(&[4, 1, 3, 2, 54]))?;
        (stratum == BROAD_STRATUM).then_some(focus)
    }

    /// Drops most of the fault kinds in `axes` at random, and adds those that this scenario needs.
    pub(super) fn narrow(self, axes: &mut Vec<AxisId>, random: &mut Stream) {
        axes.retain(|axis| random.one_in(1, 5) && !axis.excludes(AxisId::Membership));
        axes.extend(match self {
            Self::UnhealthyMember => {
                &[AxisId::Snapshots, AxisId::SnapshotPolicy, AxisId::Membership, AxisId::Partition]
                    [..]
            }
            Self::BulkWrites => &[AxisId::Admission, AxisId::Delay],
            Self::HastyReplacement => &[AxisId::Membership, AxisId::Leadership, AxisId::Delay],
            Self::Succession => {
                &[AxisId::ConditionalChanges, AxisId::Leadership, AxisId::Partition, AxisId::Delay]
            }
        });
    }

    /// Adjusts the sizes and rates in `plan` for this scenario.
    pub(super) fn shape(self, plan: &mut Plan, random: &mut Stream) {
        let work = &mut plan.work;
        match self {
            Self::BulkWrites => {
                work.clients = 8;
                work.think_mean_ns = 1;
                work.burst = 0;
                work.padding = 8 << 10;

                let admission = &mut plan.admission;
                admission.proposals = 64;
                admission.deferred = 64;
                admission.apply_queue = 64;
                admission.deferred_bytes = random.log_uniform(32 << 10, 128 << 10);
                admission.apply_queue_bytes = 1 << 20;
                admission.batch_ns = 0;
                return;
            }
            Self::UnhealthyMember => {
                plan.snapshots.every_entries = random.log_uniform(3, 24) as u32;
                plan.snapshots.keep_entries = random.between(1, 3) as u32;
            }
            Self::HastyReplacement => {
                plan.knobs.append_entries = random.between(1, 2) as u32;
                plan.knobs.inflight_messages = 1;
                // Use few voters so that every vote matters, and enough spares that one is always
                // available.
                plan.voters = random.between(2, 3) as u32;
                plan.operate.spares = 3;
            }
            Self::Succession => {
                work.clients = 8;
                plan.conditions.witnesses = true;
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
    pub(super) fn faults(self, plan: &Plan, random: &mut Stream) -> Vec<Injection> {
        let episode: Episode = match self {
            Self::UnhealthyMember if plan.has(AxisId::Snapshots) => unhealthy_member,
            Self::HastyReplacement if plan.has(AxisId::Membership) => replacement,
            Self::Succession if plan.has(AxisId::ConditionalChanges) => leader_handover,
            _ => return Vec::new(),
        };

        let election_ns = plan.knobs.election_ns;
        let gap_ns = random.log_uniform(8 * election_ns, 40 * election_ns);
        let mut faults = Vec::new();
        for at in times(plan, gap_ns, random) {
            faults.extend(episode(plan, at, random));
        }

        faults.retain(|injection: &Injection| match &injection.fault {
            Fault::Cut { .. } => plan.has(AxisId::Partition),
            Fault::Operate { what, .. } if what.axis() == AxisId::Membership => {
                plan.members_change()
            }
            Fault::Operate { what, .. } => plan.has(what.axis()),
            _ => true,
        });
        faults
    }

    /// Makes every write low-priority in the bulk scenario.
    pub(super) fn set_terms(self, plan: &Plan, ops: &mut [ClientOp]) {
        if self == Self::BulkWrites && plan.has(AxisId::Admission) {
            ops.iter_mut().for_each(|op| op.with.low = !op.call.is_read());
        }
    }
}

/// A function that generates one episode of a scenario, starting at a given time.
type Episode = fn(&Plan, Ns, &mut Stream) -> Vec<Injection>;

fn operator_request(at: Ns, what: Operation) -> Injection {
    Injection::new(at, Fault::Operate { node: Fault::TO_LEADER, what })
}

/// Generates an episode in which one member is partitioned and misses entries. Its disk or state
/// machine may also hang until after the partition heals. If the member is a spare, it is first
/// added as a learner.
fn unhealthy_member(plan: &Plan, at: Ns, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let nodes = u64::from(plan.nodes());
    let node = random.between(1, nodes);
    let partition_at = at + random.between(0, 2 * election_ns);
    let away_ns = random.log_uniform(2 * election_ns, 16 * election_ns);

    let shape = "isolate-one".to_owned();
    let links = isolate(node, nodes);
    let partition = Fault::Cut { shape, links, for_ns: away_ns, drop_inflight: false };
    let mut faults = vec![Injection::new(partition_at, partition)];
    if node > u64::from(plan.voters) {
        faults.push(operator_request(at, Operation::AddLearner { member: node, witness: false }));
    }

    let for_ns = away_ns + random.log_uniform(4 * election_ns, 80 * election_ns);
    match random.weighted(&[2, 1, 2]) {
        0 => {
            let hang_at = partition_at + random.below(away_ns);
            faults.push(Injection::new(hang_at, Fault::Hang { node, what: Hanging::Disk, for_ns }));
        }
        1 => {
            faults.push(Injection::new(at, Fault::Hang { node, what: Hanging::Machine, for_ns }));
            faults.push(Injection::new(at, Fault::BreakMachine { node, skipped: false }));
        }
        _ => {}
    }
    faults
}

/// Generates an episode that adds a spare, promotes it, transfers leadership and removes a voter.
/// Each step follows soon after the previous one, regardless of its result.
fn replacement(plan: &Plan, mut at: Ns, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let nodes = u64::from(plan.nodes());
    let member = random.between(u64::from(plan.voters).min(nodes - 1) + 1, nodes);
    let steps = [
        Operation::AddLearner { member, witness: false },
        Operation::PromoteNow { member },
        Operation::Transfer { to: Operation::ANY_TARGET, replace: false },
        Operation::Remove { member: random.between(1, u64::from(plan.voters)) },
    ];

    let mut faults = Vec::new();
    for step in steps {
        at += random.log_uniform(election_ns / 2, 4 * election_ns);
        faults.push(operator_request(at, step));
    }
    faults
}

/// Generates an episode that turns a voter into a witness, a learner or a full voter. The leader is
/// partitioned before it can announce the commit, the affected member is asked to campaign, and
/// clients rush to the next leader.
fn leader_handover(plan: &Plan, at: Ns, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let member = random.between(1, u64::from(plan.voters));
    let what = match random.weighted(&[3, 1, 1]) {
        0 => Operation::ToWitness { member },
        1 => Operation::Demote { member },
        _ => Operation::AddVoter { member, witness: false, life: 0 },
    };

    let one_way_ns = plan.net.delay_min_ns + plan.net.delay_mean_ns + plan.disk.latency_mean_ns;
    let partition_at = at + random.between(one_way_ns, 3 * one_way_ns);
    let partition = Fault::Cut {
        shape: "isolate-leader".to_owned(),
        links: Vec::new(),
        for_ns: random.log_uniform(election_ns, 3 * election_ns),
        drop_inflight: random.one_in(1, 2),
    };
    let rush = Fault::AtMoment {
        moment: Moment::Elected,
        node: Fault::ANY_NODE,
        after_outputs: 0,
        strike: Strike::Rush,
        for_ns: random.log_uniform(election_ns / 4, 2 * election_ns),
    };
    let campaign_at = partition_at + random.between(election_ns, election_ns + election_ns / 4);
    let campaign = Fault::Operate { node: member, what: Operation::Campaign { ahead: 0 } };

    vec![
        operator_request(at, what),
        Injection::new(partition_at, partition),
        Injection::new(partition_at, rush),
        Injection::new(campaign_at, campaign),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{axes::AxisFilter, swarm};

    /// Returns the seeds whose `harsh` plan has a focus.
    fn focused_seeds() -> impl Iterator<Item = u64> {
        (0..2_000).filter(|&seed| swarm::plan("harsh", seed).unwrap().focus(seed).is_some())
    }

    #[test]
    fn each_focus_occurs_with_few_axes() {
        let mut axis_counts = [const { Vec::new() }; 4];
        for seed in focused_seeds() {
            let plan = swarm::plan("harsh", seed).unwrap();
            let focus = plan.focus(seed).unwrap();
            axis_counts[focus as usize].push(plan.axes.len());
        }

        for counts in axis_counts {
            assert!(counts.len() > 10);
            assert!(counts.iter().sum::<usize>() < 8 * counts.len());
        }
    }

    #[test]
    fn a_focused_schedule_stays_valid_without_an_axis() {
        assert_valid_without_an_axis(focused_seeds().take(30));
    }

    #[test]
    #[ignore = "slow; .ci/nightly/campaigns runs it"]
    fn many_focused_schedules_stay_valid_without_an_axis() {
        assert_valid_without_an_axis(focused_seeds());
    }

    fn assert_valid_without_an_axis(seeds: impl Iterator<Item = u64>) {
        for seed in seeds {
            for axis in [AxisId::Membership, AxisId::Snapshots, AxisId::Admission, AxisId::Delay] {
                let choice = AxisFilter { only: Vec::new(), without: vec![axis] };
                let plan = swarm::plan_with("harsh", seed, &choice).unwrap();
                assert_eq!(swarm::schedule(plan, seed, "core").check(), Ok(()), "seed {seed}");
            }
        }
    }

    #[test]
    fn a_focus_omits_the_faults_of_disabled_axes() {
        for seed in focused_seeds() {
            let choice = AxisFilter { only: vec![AxisId::Snapshots], without: Vec::new() };
            let plan = swarm::plan_with("harsh", seed, &choice).unwrap();
            for timed in swarm::schedule(plan, seed, "core").faults {
                assert!(!matches!(timed.fault, Fault::Cut { .. } | Fault::Operate { .. }));
            }
        }
    }

    #[test]
    fn the_default_profile_has_no_focus() {
        for seed in focused_seeds() {
            assert_eq!(swarm::plan("default", seed).unwrap().focus(seed), None);
        }
    }
}
