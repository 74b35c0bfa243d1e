//! Biases of a `harsh` run.
//!
//! Independently sampled faults rarely coincide. Some runs therefore emphasize a theme, such as
//! lagging members, witnesses, restarts, or members with the lowest election priority.

use crate::{
    random::stream::{Purpose, Stream},
    schedule::{
        Fault, Operation,
        generate::{focus::Focus, theme::Theme, timed::times},
        plan::{Axis, Plan},
        strike::{Moment, Oddity, Strike, Tuning},
    },
    units::Ns,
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
    unwilling: bool,
    /// Clients and drivers reach the limits on accepted requests, and attach sequence numbers
    /// (labels) to entries.
    admission: bool,
    /// Disks are lost one after another, in a group that records the incarnation of every member.
    renewal: bool,
}

impl Biases {
    /// Samples the biases of `seed`. Also returns the stream for related samples.
    pub(super) fn of(stratum: &str, seed: u64) -> (Self, Stream) {
        let mut s = Stream::new(seed, Purpose::LEANINGS);
        let mut leanings = Self {
            lagging: s.one_in(1, 3),
            witnesses: s.one_in(1, 5),
            restarts: s.one_in(1, 6),
            unwilling: s.one_in(1, 8),
            admission: s.one_in(1, 12),
            renewal: s.one_in(1, 12),
        };

        match Theme::of(stratum) {
            Some(Theme::Snapshots) => {
                leanings.lagging = true;
                leanings.restarts |= s.one_in(1, 4);
            }
            Some(Theme::Outages) => leanings.lagging = true,
            Some(Theme::Disks) => leanings.renewal = true,
            Some(Theme::Witnesses) => leanings.witnesses = true,
            Some(Theme::Growth) => {
                leanings.lagging = false;
                leanings.restarts = true;
            }
            _ => {}
        }
        (leanings, s)
    }

    /// Returns the kinds of fault that must be enabled for these biases to have an effect.
    pub(super) fn axes(self) -> impl Iterator<Item = Axis> {
        let needs = [
            (self.lagging, Axis::Snapshots),
            (self.lagging, Axis::Partition),
            (self.witnesses, Axis::ConditionalChanges),
            (self.restarts, Axis::Crash),
            (self.unwilling, Axis::Leadership),
            (self.admission, Axis::Admission),
            (self.renewal, Axis::Founding),
            (self.renewal, Axis::Replace),
        ];
        needs.into_iter().filter_map(|(leans, axis)| leans.then_some(axis))
    }
}

/// Adjusts the rates in `plan` according to the biases of `seed`.
pub(super) fn apply_biases(plan: &mut Plan, seed: u64) {
    let (leanings, mut s) = Biases::of(&plan.stratum, seed);
    let e = plan.knobs.election_ns;
    // Heal all nodes more often, because operator requests after healing require that.
    plan.heal_quorum_only &= s.one_in(1, 2);
    if leanings.lagging {
        plan.snapshots.every_entries = s.log_uniform(3, 24) as u32;
        plan.snapshots.keep_entries = s.between(1, 3) as u32;
    }
    if leanings.restarts {
        plan.timed.crash_gap_ns = s.log_uniform(3 * e, 12 * e);
    }
    if leanings.renewal {
        plan.replace.gap_ns = s.log_uniform(4 * e, 16 * e);
    }
    plan.conditions.witnesses |= leanings.witnesses;
}

/// Generates the per-node option overrides, and the operator requests that the run's biases call
/// for.
pub(super) fn faults(plan: &Plan, seed: u64) -> Vec<(Ns, Fault)> {
    let (leanings, _) = Biases::of(&plan.stratum, seed);
    let mut s = Stream::new(seed, Purpose::TUNING);
    let (e, nodes) = (plan.knobs.election_ns, u64::from(plan.nodes()));
    let (retained, terms) = (s.log_uniform(1, 16), s.between(1, 8) as u32);
    let few_terms = s.one_in(plan.emphasis(&[Theme::Elections, Theme::Limits]), 6);
    let lagging = leanings.lagging || plan.focus(seed) == Some(Focus::Sickness);
    let tuning = Tuning {
        retained_entries: if lagging { retained } else { 0 },
        lagging_entries: s.log_uniform(2, 64),
        ready_lag: if s.one_in(1, 2) { s.log_uniform(8, 64) } else { 0 },
        term_runs: if few_terms && plan.has(Axis::Snapshots) { terms } else { 0 },
        impatient: s.one_in(1, 8) && is_quick(plan),
        labels_all: true,
    };
    let tuned = |node| (0, Fault::Unlike { node, how: Oddity::Tuned(tuning) });
    let mut all: Vec<_> = (1..=nodes).map(tuned).collect();
    let witnesses = leanings.witnesses && plan.has(Axis::ConditionalChanges);
    for at in times(plan, if witnesses { s.log_uniform(3 * e, 20 * e) } else { 0 }, &mut s) {
        let member = s.between(1, nodes);
        let what = match s.weighted(&[4, 1, 2]) {
            0 => Operation::ToWitness { member },
            1 => Operation::Demote { member },
            _ => Operation::AddVoter { member, witness: false, life: 0 },
        };
        if s.one_in(1, 3) {
            let (moment, strike, for_ns) =
                (Moment::ChangeWritten, Strike::Kill, s.log_uniform(e, 20 * e));
            all.push((at, Fault::AtMoment { moment, node: 0, after_outputs: 64, strike, for_ns }));
        }
        all.push((at.saturating_add(1), Fault::Operate { node: 0, what }));
    }
    let unwilling = leanings.unwilling && plan.has(Axis::Leadership);
    for at in times(plan, if unwilling { s.log_uniform(5 * e, 40 * e) } else { 0 }, &mut s) {
        let what = Operation::Eligibility { priority: 0, can_lead: true };
        all.push((at, Fault::Operate { node: s.between(1, nodes), what }));
    }
    all
}

/// Returns whether a typical round trip is much shorter than the heartbeat interval.
fn is_quick(plan: &Plan) -> bool {
    let way = plan.net.delay_min_ns.saturating_add(plan.net.delay_mean_ns);
    way.saturating_mul(8) < plan.knobs.heartbeat_ns
}
