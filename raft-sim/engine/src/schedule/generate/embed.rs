//! The profile `driver`, for a user's driver of `raft-core`.
//!
//! The node is known to be right, so these runs aim at the code around it. They are short, take a
//! snapshot every few entries, and crash processes in the middle of their disk work.

use crate::{
    random::stream::Stream,
    schedule::{
        Fault, Operation,
        generate::{injection::Injection, timed::times},
        plan::{AxisId, Plan},
        strike::{Moment, Strike},
        swarm::{BROAD_STRATUM, ProfileId},
    },
    units::Ns,
};

/// The default of `Options::election_min_ns`, and of the range above it.
const ELECTION_NS: Ns = 150_000_000;

/// Each kind of fault, and the number of plans out of eight that have it.
const AXES: [(AxisId, u64); 14] = [
    (AxisId::Loss, 2),
    (AxisId::Duplicate, 2),
    (AxisId::Delay, 2),
    (AxisId::Hold, 1),
    (AxisId::Clog, 1),
    (AxisId::Partition, 4),
    (AxisId::Crash, 6),
    (AxisId::PowerLoss, 7),
    (AxisId::ClusterPowerLoss, 2),
    (AxisId::Pause, 2),
    (AxisId::DiskLatency, 5),
    (AxisId::Snapshots, 7),
    (AxisId::Membership, 4),
    (AxisId::StorePressure, 3),
];

/// The moments at which a process crashes, with their weights.
const MOMENTS: [(Moment, u32); 9] = [
    (Moment::Elected, 2),
    (Moment::ProposalAccepted, 6),
    (Moment::FileCreated, 6),
    (Moment::Recovering, 2),
    (Moment::VoteWritten, 2),
    (Moment::TailCut, 2),
    (Moment::SnapshotWritten, 3),
    (Moment::InstallBegun, 2),
    (Moment::ChangeWritten, 1),
];

impl Plan {
    /// Returns whether this plan belongs to the profile `driver`.
    pub(super) fn is_for_drivers(&self) -> bool {
        self.profile == ProfileId::Driver.name()
    }
}

/// Replaces the sizes and rates of a broad `plan`, and returns the kinds of fault to enable.
pub(super) fn shape(plan: &mut Plan, random: &mut Stream) -> Vec<AxisId> {
    const E: Ns = ELECTION_NS;

    plan.stratum = BROAD_STRATUM.to_owned();
    plan.voters = [1, 2, 3, 5][random.weighted(&[1, 1, 16, 2])];
    plan.chaos_ns = plan.chaos_ns / plan.knobs.election_ns * E;
    plan.heal_quorum_only = false;

    let knobs = &mut plan.knobs;
    (knobs.election_ns, knobs.election_jitter_ns, knobs.heartbeat_ns) = (E, E, E / 3);
    (knobs.pre_vote, knobs.check_quorum) = (true, true);
    knobs.append_entries = random.log_uniform(2, 24) as u32;
    knobs.persist_inflight = 4;

    plan.net.delay_min_ns = random.below(E / 50);
    plan.net.delay_mean_ns = random.log_uniform(E / 100, E / 8);
    plan.net.loss = random.chance_ppm(5_000, 100_000);
    plan.disk.latency_min_ns = E / 1_000;
    plan.disk.latency_mean_ns = random.log_uniform(E / 200, E / 15);
    // While one operation stalls, others that should have waited for it complete.
    plan.disk.stall = random.chance_ppm(5_000, 50_000);
    (plan.disk.stall_min_ns, plan.disk.stall_max_ns) = (E / 10, 2 * E);

    let timed = &mut plan.timed;
    timed.partition_gap_ns = random.log_uniform(6 * E, 20 * E);
    timed.partition_min_ns = E;
    timed.partition_mean_ns = random.log_uniform(2 * E, 8 * E);
    timed.crash_gap_ns = random.log_uniform(6 * E, 24 * E);
    timed.down_max_ns = random.log_uniform(E, 16 * E);
    timed.cluster_power_gap_ns = random.log_uniform(15 * E, 40 * E);
    timed.pause_gap_ns = random.log_uniform(8 * E, 30 * E);
    timed.pause_max_ns = 8 * E;

    plan.snapshots.every_entries = random.log_uniform(3, 20) as u32;
    plan.snapshots.keep_entries = [0, 1, 3, 6, 12][random.below(5) as usize];
    plan.operate.spares = 2;
    plan.operate.witnesses = false;
    plan.operate.change_gap_ns = random.log_uniform(4 * E, 12 * E);
    plan.replace.gap_ns = random.log_uniform(8 * E, 24 * E);
    plan.pressure.gap_ns = random.log_uniform(4 * E, 16 * E);

    let work = &mut plan.work;
    work.clients = random.between(2, 4) as u32;
    work.think_mean_ns = plan.chaos_ns / u64::from(work.ops) * u64::from(work.clients);
    work.burst = [0, 2, 4][random.weighted(&[2, 1, 1])];

    let mut axes: Vec<AxisId> = AXES
        .into_iter()
        .filter_map(|(axis, eighths)| random.one_in(eighths, 8).then_some(axis))
        .collect();
    if random.one_in(1, 2) {
        axes.push(AxisId::Replace);
    }
    if random.one_in(1, 4) {
        axes.push(AxisId::Drift);
    }
    axes
}

/// Generates the membership changes that need no special support from a driver.
pub(super) fn changes(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let nodes = u64::from(plan.nodes());
    let first_spare = u64::from(plan.voters) + 1;

    let mut faults = Vec::new();
    for at in times(plan, plan.operate.change_gap_ns, random) {
        let member = random.between(1, nodes);
        let spare = random.between(first_spare.min(nodes), nodes);
        let mut voters: Vec<u64> = (1..=nodes).collect();
        random.shuffle(&mut voters);
        voters.truncate(3);
        voters.sort_unstable();

        let what = match random.weighted(&[6, 2, 2, 2, 3, 3]) {
            0 => Operation::AddVoter { member: spare, witness: false, life: 0 },
            1 => Operation::AddLearner { member: spare, witness: false },
            2 => Operation::Promote { member },
            3 => Operation::Demote { member },
            4 => Operation::Remove { member },
            _ => Operation::ReplaceVoters { voters, explicit_leave: false },
        };
        faults.push(Injection::new(at, Fault::Operate { node: Fault::TO_LEADER, what }));
    }
    faults
}

/// Generates disk errors. A power loss follows some of them, and shows whether the driver went on.
pub(super) fn disk_errors(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let mut faults = Vec::new();
    for at in times(plan, plan.pressure.gap_ns, random) {
        let node = random.between(1, u64::from(plan.voters));
        faults.push(Injection::new(at, Fault::Operate { node, what: Operation::FailWrite }));

        let later = at.saturating_add(random.log_uniform(election_ns / 2, 4 * election_ns));
        if random.one_in(1, 2) && plan.timed.power_loss {
            let down_ns = vec![election_ns / 10];
            faults.push(Injection::new(later, Fault::PowerLoss { nodes: vec![node], down_ns }));
        }
    }
    faults
}

/// Generates the faults that wait for a moment, if `plan` belongs to this profile.
pub(super) fn triggered(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    if !plan.is_for_drivers() {
        return Vec::new();
    }

    let election_ns = plan.knobs.election_ns;
    let mut faults = Vec::new();
    let mut add = |at, moment, strike, after_outputs, for_ns| {
        let fault =
            Fault::AtMoment { moment, node: Fault::ANY_NODE, after_outputs, strike, for_ns };
        faults.push(Injection::new(at, fault));
    };

    for at in times(plan, plan.timed.crash_gap_ns / 3, random) {
        let (moment, _) = MOMENTS[random.weighted(&MOMENTS.map(|(_, weight)| weight))];
        let is_kill = random.one_in(1, 3) && plan.timed.kill || !plan.timed.power_loss;
        let changes = random.weighted(&[3, 6, 3, 2, 2, 1, 1, 1, 1]) as u64;
        let down_ns = random.log_uniform(election_ns / 100, election_ns);
        add(at, moment, if is_kill { Strike::Kill } else { Strike::PowerLoss }, changes, down_ns);

        // After a kill, the next process reads data that a power loss can still take away.
        let changes = random.below(2);
        if is_kill && plan.timed.power_loss {
            add(at, Moment::Booted, Strike::PowerLoss, changes, down_ns);
        }
    }

    // The isolated leader has a proposal that is overwritten, or that commits without its knowledge.
    for at in times(plan, plan.timed.partition_gap_ns.saturating_mul(2), random) {
        let is_sent = random.below(2);
        let for_ns = random.log_uniform(3 * election_ns, 14 * election_ns);
        add(at, Moment::ProposalAccepted, Strike::CutOff, is_sent, for_ns);
    }
    faults
}
