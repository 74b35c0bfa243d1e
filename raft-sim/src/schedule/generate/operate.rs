//! Generates operator requests that change the membership or the leadership.
//!
//! Requests are generated without knowing the state of the cluster at that time. Many are therefore
//! rejected, which is worth testing too. The weights favour changes that keep the group viable: for
//! example, adding a spare is more likely than removing a voter.

use crate::{
    random::stream::Stream,
    schedule::{
        Expectation, Fault, Operation,
        generate::timed::times,
        plan::{ConditionPlan, FoundingPlan, Plan},
    },
    units::Ns,
};

/// Generates changes of membership and settings.
pub(super) fn changes(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let asked = changes_of(plan, plan.operate.change_gap_ns, plan.operate.witnesses, s);
    asked.into_iter().map(|(at, what)| (at, Fault::Operate { node: 0, what })).collect()
}

/// Samples the rate and options of conditional changes. `e` is the election timeout.
pub(super) fn draw_conditions(s: &mut Stream, e: Ns) -> ConditionPlan {
    ConditionPlan {
        gap_ns: s.log_uniform(4 * e, 40 * e),
        witnesses: s.one_in(2, 3),
        after_copy: s.one_in(2, 3),
        ready_lag: s.log_uniform(1, 256) as u32,
    }
}

/// Samples the position at which a bootstrapped group's log starts, and the maximum delay before a
/// node is bootstrapped.
pub(super) fn draw_founding(s: &mut Stream, e: Ns) -> FoundingPlan {
    FoundingPlan {
        index: s.between(1, 5),
        term: s.between(1, 5),
        late_max_ns: s.log_uniform(e / 10, 10 * e),
    }
}

/// Generates membership changes that have a precondition or are forced.
pub(super) fn conditional(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let ConditionPlan { gap_ns, witnesses, .. } = plan.conditions;
    let asked = changes_of(plan, gap_ns, witnesses, s);
    let condition = |(at, what)| {
        let expect = match s.weighted(&[20, 30, 30, 10, 10]) {
            0 => Expectation::Nothing,
            1 => Expectation::Index,
            2 => Expectation::Voters,
            3 => Expectation::OtherIndex,
            _ => Expectation::OtherVoters,
        };
        let what = Operation::Conditional { expect, force: s.one_in(1, 3), what: Box::new(what) };
        (at, Fault::Operate { node: 0, what })
    };
    asked.into_iter().map(condition).collect()
}

fn changes_of(plan: &Plan, gap_ns: Ns, witnesses: bool, s: &mut Stream) -> Vec<(Ns, Operation)> {
    let nodes = u64::from(plan.nodes());
    let mut all = Vec::new();
    for at in times(plan, gap_ns, s) {
        let member = s.between(1, nodes);
        let spare = s.between(u64::from(plan.voters).min(nodes - 1) + 1, nodes);
        let witness = s.one_in(1, 4) && witnesses;
        let kind = s.weighted(&[12, 26, 10, 8, 14, 4, 12, 6, 4, 4]);
        let mut voters: Vec<u64> = (1..=nodes).collect();
        s.shuffle(&mut voters);
        let keep = s.between(1, nodes.min(5)) as usize;
        let explicit_leave = s.one_in(1, 3);
        let percent = s.between(60, 200) as u32;
        let lease = s.one_in(1, 2);
        let what = match kind {
            0 => Operation::AddLearner { member: spare, witness },
            1 => Operation::AddVoter { member: spare, witness, life: 0 },
            2 => Operation::Promote { member },
            3 => Operation::Demote { member },
            4 => Operation::Remove { member },
            5 if witnesses => Operation::ToWitness { member },
            6 | 5 => {
                voters.truncate(keep);
                voters.sort();
                Operation::ReplaceVoters { voters, explicit_leave }
            }
            7 => Operation::LeaveJoint,
            8 => Operation::Refresh,
            _ => Operation::Settings { election_percent: percent, lease },
        };
        all.push((at, what));
    }
    all
}

/// Generates leadership requests, such as transfers, campaigns and step-downs.
pub(super) fn leadership(plan: &Plan, s: &mut Stream) -> Vec<(Ns, Fault)> {
    let nodes = u64::from(plan.nodes());
    let mut all = Vec::new();
    for at in times(plan, plan.operate.lead_gap_ns, s) {
        let other = s.between(1, nodes);
        let best = s.one_in(1, 3);
        let replace = s.one_in(1, 3);
        let priority = s.between(0, 10) as u8;
        let can_lead = s.one_in(3, 4);
        let (ahead, on) = (s.weighted(&[70, 15, 15]) as u64, s.one_in(3, 4));
        let (node, what) = match s.weighted(&[40, 8, 20, 12, 8, 12, 8]) {
            0 => (0, Operation::Transfer { to: if best { 0 } else { other }, replace }),
            1 => (0, Operation::CancelTransfer),
            // Double the value to skip 1, which would mean the next term just as 0 does.
            2 => (other, Operation::Campaign { ahead: ahead * 2 }),
            3 => (0, Operation::StepDown),
            4 => (other, Operation::ForgetLeader),
            5 => (other, Operation::Eligibility { priority, can_lead }),
            _ => (0, Operation::Lease { on }),
        };
        let soon = at.saturating_add(s.between(1, plan.knobs.election_ns / 2));
        let regrets = s.one_in(1, 4) && matches!(what, Operation::Transfer { .. });
        all.push((at, Fault::Operate { node, what }));
        if regrets {
            // A transfer finishes quickly, so a cancellation must follow closely to find it in
            // progress.
            all.push((soon, Fault::Operate { node: 0, what: Operation::CancelTransfer }));
        }
    }
    all
}
