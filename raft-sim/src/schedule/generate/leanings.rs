//! What a harsh run leans to. Troubles that are drawn one by one seldom meet, so some runs have much of
//! one matter: members that lag, witnesses, restarts, or leaders that nobody wants.

use crate::{
    random::stream::{Purpose, Stream},
    schedule::{
        Fault, Operation,
        generate::{focus::Focus, timed::times},
        plan::{Axis, Plan},
        strike::{Moment, Oddity, Strike, Tuning},
    },
    units::Ns,
};

/// Those of one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Biases {
    /// Snapshots are frequent and little log is kept, so that who was away needs one.
    lagging: bool,
    /// Voters become witnesses, and data members again.
    witnesses: bool,
    /// Machines are on disk, and processes come and go.
    pub(super) restarts: bool,
    /// Operators take the wish to lead from members.
    unwilling: bool,
    /// Clients and drivers go to the limits of admission, with labels.
    admission: bool,
    /// One disk after the other is lost, in a group that knows them all by their incarnations.
    renewal: bool,
}

impl Biases {
    /// Those of `seed`, and what is drawn next.
    pub(super) fn of(seed: u64) -> (Self, Stream) {
        let mut s = Stream::new(seed, Purpose::LEANINGS);
        let leanings = Self {
            lagging: s.one_in(1, 3),
            witnesses: s.one_in(1, 5),
            restarts: s.one_in(1, 6),
            unwilling: s.one_in(1, 8),
            admission: s.one_in(1, 12),
            renewal: s.one_in(1, 12),
        };
        (leanings, s)
    }

    /// The axes that they need.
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

/// Moves the amounts of `plan` where its seed leans.
pub(super) fn apply_biases(plan: &mut Plan, seed: u64) {
    let (leanings, mut s) = Biases::of(seed);
    let e = plan.knobs.election_ns;
    // Operators work on in most runs, and they do so only where everybody comes back.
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

/// Draws the limits of members that no plan has a word for, and what operators do where they lean.
pub(super) fn faults(plan: &Plan, seed: u64) -> Vec<(Ns, Fault)> {
    let (leanings, _) = Biases::of(seed);
    let mut s = Stream::new(seed, Purpose::TUNING);
    let (e, nodes) = (plan.knobs.election_ns, u64::from(plan.nodes()));
    let (retained, terms) = (s.log_uniform(1, 16), s.between(1, 8) as u32);
    let few_terms = s.one_in(1, 6);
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

/// Whether an answer usually comes well within a heartbeat.
fn is_quick(plan: &Plan) -> bool {
    let way = plan.net.delay_min_ns.saturating_add(plan.net.delay_mean_ns);
    way.saturating_mul(8) < plan.knobs.heartbeat_ns
}
