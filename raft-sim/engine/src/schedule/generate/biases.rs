//! Biases of a `harsh` run.
//!
//! Independently sampled faults rarely coincide. Some runs therefore emphasize a theme, such as
//! lagging members, witnesses, restarts, or members with the lowest election priority.

use crate::{
    random::stream::{Purpose, Stream},
    schedule::{
        Fault, Operation,
        generate::{
            focus::Focus, harsh::override_node, injection::Injection, theme::Theme, timed::times,
        },
        plan::{AxisId, Plan},
        strike::{Moment, Oddity, Strike, Tuning},
    },
};

/// The biases of one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Biases {
    /// Snapshots are frequent and few entries are retained, so a member that was offline needs a
    /// snapshot.
    lagging: bool,
    /// Voters are often converted to witnesses and back to full members.
    witnesses: bool,
    /// State machines are durable, and processes restart often.
    pub(super) restarts: bool,
    /// Operators set the election priority of members to zero.
    zero_priorities: bool,
    /// Clients and drivers reach the limits on accepted requests, and attach sequence numbers
    /// (labels) to entries.
    admission: bool,
    /// Disks are lost one after another, in a group that records the incarnation of every member.
    disk_replacements: bool,
}

impl Biases {
    /// Returns the biases of the run of `seed`.
    pub(super) fn of(stratum: &str, seed: u64) -> Self {
        Self::sample(stratum, &mut Stream::new(seed, Purpose::LEANINGS))
    }

    fn sample(stratum: &str, random: &mut Stream) -> Self {
        let mut biases = Self {
            lagging: random.one_in(1, 3),
            witnesses: random.one_in(1, 5),
            restarts: random.one_in(1, 6),
            zero_priorities: random.one_in(1, 8),
            admission: random.one_in(1, 12),
            disk_replacements: random.one_in(1, 12),
        };

        match Theme::of(stratum) {
            Some(Theme::Snapshots) => {
                biases.lagging = true;
                biases.restarts |= random.one_in(1, 4);
            }
            Some(Theme::Outages) => biases.lagging = true,
            Some(Theme::Disks) => biases.disk_replacements = true,
            Some(Theme::Witnesses) => biases.witnesses = true,
            Some(Theme::Growth) => {
                biases.lagging = false;
                biases.restarts = true;
            }
            _ => {}
        }
        biases
    }

    /// Returns the kinds of fault that must be enabled for these biases to have an effect.
    pub(super) fn axes(self) -> impl Iterator<Item = AxisId> {
        let needs = [
            (self.lagging, AxisId::Snapshots),
            (self.lagging, AxisId::Partition),
            (self.witnesses, AxisId::ConditionalChanges),
            (self.restarts, AxisId::Crash),
            (self.zero_priorities, AxisId::Leadership),
            (self.admission, AxisId::Admission),
            (self.disk_replacements, AxisId::Founding),
            (self.disk_replacements, AxisId::Replace),
        ];
        needs.into_iter().filter_map(|(is_biased, axis)| is_biased.then_some(axis))
    }
}

/// Adjusts the rates in `plan` according to the biases of `seed`.
pub(super) fn apply_biases(plan: &mut Plan, seed: u64) {
    // Repeat the samples of `Biases::of`, because the rates follow them in the same stream.
    let mut random = Stream::new(seed, Purpose::LEANINGS);
    let biases = Biases::sample(&plan.stratum, &mut random);
    let election_ns = plan.knobs.election_ns;

    // Heal all nodes more often, because operator requests after healing require that.
    plan.heal_quorum_only &= random.one_in(1, 2);
    if biases.lagging {
        plan.snapshots.every_entries = random.log_uniform(3, 24) as u32;
        plan.snapshots.keep_entries = random.between(1, 3) as u32;
    }
    if biases.restarts {
        plan.timed.crash_gap_ns = random.log_uniform(3 * election_ns, 12 * election_ns);
    }
    if biases.disk_replacements {
        plan.replace.gap_ns = random.log_uniform(4 * election_ns, 16 * election_ns);
    }
    plan.conditions.witnesses |= biases.witnesses;
}

/// Generates the per-node option overrides, and the operator requests that the run's biases call
/// for.
pub(super) fn faults(plan: &Plan, seed: u64) -> Vec<Injection> {
    let biases = Biases::of(&plan.stratum, seed);
    let mut random = Stream::new(seed, Purpose::TUNING);

    let how = Oddity::Tuned(sample_tuning(plan, biases, seed, &mut random));
    let nodes = 1..=u64::from(plan.nodes());
    let mut faults: Vec<_> = nodes.map(|node| override_node(node, how)).collect();

    if biases.witnesses && plan.has(AxisId::ConditionalChanges) {
        faults.extend(witness_changes(plan, &mut random));
    }
    if biases.zero_priorities && plan.has(AxisId::Leadership) {
        faults.extend(priority_changes(plan, &mut random));
    }
    faults
}

fn sample_tuning(plan: &Plan, biases: Biases, seed: u64, random: &mut Stream) -> Tuning {
    let retained = random.log_uniform(1, 16);
    let terms = random.between(1, 8) as u32;
    let few_terms = random.one_in(plan.emphasis(&[Theme::Elections, Theme::Limits]), 6);
    let lagging = biases.lagging || plan.focus(seed) == Some(Focus::UnhealthyMember);

    Tuning {
        retained_entries: if lagging { retained } else { 0 },
        lagging_entries: random.log_uniform(2, 64),
        ready_lag: if random.one_in(1, 2) { random.log_uniform(8, 64) } else { 0 },
        term_runs: if few_terms && plan.has(AxisId::Snapshots) { terms } else { 0 },
        impatient: random.one_in(1, 8) && is_quick(plan),
        labels_all: true,
    }
}

/// Generates requests that turn voters into witnesses and back. Some are interrupted by a crash.
fn witness_changes(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let gap_ns = random.log_uniform(3 * election_ns, 20 * election_ns);

    let mut faults = Vec::new();
    for at in times(plan, gap_ns, random) {
        let member = random.between(1, plan.nodes().into());
        let what = match random.weighted(&[4, 1, 2]) {
            0 => Operation::ToWitness { member },
            1 => Operation::Demote { member },
            _ => Operation::AddVoter { member, witness: false, life: 0 },
        };

        if random.one_in(1, 3) {
            let crash = Fault::AtMoment {
                moment: Moment::ChangeWritten,
                node: Fault::ANY_NODE,
                after_outputs: Fault::AFTER_STEP,
                strike: Strike::Kill,
                for_ns: random.log_uniform(election_ns, 20 * election_ns),
            };
            faults.push(Injection::new(at, crash));
        }
        let request = Fault::Operate { node: Fault::TO_LEADER, what };
        faults.push(Injection::new(at.saturating_add(1), request));
    }
    faults
}

/// Generates requests that give a node the lowest election priority.
fn priority_changes(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let election_ns = plan.knobs.election_ns;
    let gap_ns = random.log_uniform(5 * election_ns, 40 * election_ns);

    let mut faults = Vec::new();
    for at in times(plan, gap_ns, random) {
        let what = Operation::Eligibility { priority: 0, can_lead: true };
        let node = random.between(1, plan.nodes().into());
        faults.push(Injection::new(at, Fault::Operate { node, what }));
    }
    faults
}

/// Returns whether a typical round trip is much shorter than the heartbeat interval.
fn is_quick(plan: &Plan) -> bool {
    let one_way_ns = plan.net.delay_min_ns.saturating_add(plan.net.delay_mean_ns);
    one_way_ns.saturating_mul(8) < plan.knobs.heartbeat_ns
}
