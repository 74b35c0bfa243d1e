//! Generates operator requests that change the membership or the leadership.
//!
//! Requests are generated without knowing the state of the cluster at that time. Many are therefore
//! rejected, which is worth testing too. The weights favour changes that keep the group viable: for
//! example, adding a spare is more likely than removing a voter.

use crate::{
    random::stream::Stream,
    schedule::{
        Expectation, Fault, Operation,
        generate::{injection::Injection, timed::times},
        plan::{ConditionPlan, FoundingPlan, Plan},
    },
    units::Ns,
};

/// Generates changes of membership and settings.
pub(super) fn changes(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let requests = changes_of(plan, plan.operate.change_gap_ns, plan.operate.witnesses, random);
    let node = Fault::TO_LEADER;
    requests
        .into_iter()
        .map(|Change { at, what }| Injection::new(at, Fault::Operate { node, what }))
        .collect()
}

/// Samples the rate and options of conditional changes. `election_ns` is the election timeout.
pub(super) fn sample_conditions(random: &mut Stream, election_ns: Ns) -> ConditionPlan {
    ConditionPlan {
        gap_ns: random.log_uniform(4 * election_ns, 40 * election_ns),
        witnesses: random.one_in(2, 3),
        after_copy: random.one_in(2, 3),
        ready_lag: random.log_uniform(1, 256) as u32,
    }
}

/// Samples the position after which a bootstrapped group's log starts, and the maximum delay before
/// a node is bootstrapped.
pub(super) fn sample_founding(random: &mut Stream, election_ns: Ns) -> FoundingPlan {
    FoundingPlan {
        index: random.between(1, 5),
        term: random.between(1, 5),
        late_max_ns: random.log_uniform(election_ns / 10, 10 * election_ns),
    }
}

/// Generates membership changes that have a precondition or are forced.
pub(super) fn conditional(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let ConditionPlan { gap_ns, witnesses, .. } = plan.conditions;

    let mut faults = Vec::new();
    for Change { at, what: change } in changes_of(plan, gap_ns, witnesses, random) {
        let expect = match random.weighted(&[20, 30, 30, 10, 10]) {
            0 => Expectation::Nothing,
            1 => Expectation::Index,
            2 => Expectation::Voters,
            3 => Expectation::OtherIndex,
            _ => Expectation::OtherVoters,
        };
        let what =
            Operation::Conditional { expect, force: random.one_in(1, 3), what: Box::new(change) };
        faults.push(Injection::new(at, Fault::Operate { node: Fault::TO_LEADER, what }));
    }
    faults
}

/// A change of membership or settings, and the time at which an operator requests it.
struct Change {
    at: Ns,
    what: Operation,
}

fn changes_of(plan: &Plan, gap_ns: Ns, witnesses: bool, random: &mut Stream) -> Vec<Change> {
    let nodes = u64::from(plan.nodes());
    let mut requests = Vec::new();
    for at in times(plan, gap_ns, random) {
        let member = random.between(1, nodes);
        let spare = random.between(u64::from(plan.voters).min(nodes - 1) + 1, nodes);
        let witness = random.one_in(1, 4) && witnesses;
        let kind = random.weighted(&[12, 26, 10, 8, 14, 4, 12, 6, 4, 4]);
        let mut voters: Vec<u64> = (1..=nodes).collect();
        random.shuffle(&mut voters);
        let voter_count = random.between(1, nodes.min(5)) as usize;
        let explicit_leave = random.one_in(1, 3);
        let percent = random.between(60, 200) as u32;
        let lease = random.one_in(1, 2);

        let what = match kind {
            0 => Operation::AddLearner { member: spare, witness },
            1 => Operation::AddVoter { member: spare, witness, life: 0 },
            2 => Operation::Promote { member },
            3 => Operation::Demote { member },
            4 => Operation::Remove { member },
            5 if witnesses => Operation::ToWitness { member },
            6 | 5 => {
                voters.truncate(voter_count);
                voters.sort();
                Operation::ReplaceVoters { voters, explicit_leave }
            }
            7 => Operation::LeaveJoint,
            8 => Operation::Refresh,
            _ => Operation::Settings { election_percent: percent, lease },
        };
        requests.push(Change { at, what });
    }
    requests
}

/// Generates leadership requests, such as transfers, campaigns and step-downs.
pub(super) fn leadership(plan: &Plan, random: &mut Stream) -> Vec<Injection> {
    let nodes = u64::from(plan.nodes());
    let mut requests = Vec::new();
    for at in times(plan, plan.operate.lead_gap_ns, random) {
        let target = random.between(1, nodes);
        let to = if random.one_in(1, 3) { Operation::ANY_TARGET } else { target };
        let replace = random.one_in(1, 3);
        let priority = random.between(0, 10) as u8;
        let can_lead = random.one_in(3, 4);
        let ahead = random.weighted(&[70, 15, 15]) as u64;
        let on = random.one_in(3, 4);

        let (node, what) = match random.weighted(&[40, 8, 20, 12, 8, 12, 8]) {
            0 => (Fault::TO_LEADER, Operation::Transfer { to, replace }),
            1 => (Fault::TO_LEADER, Operation::CancelTransfer),
            // Double the value to skip 1, which would mean the next term just as 0 does.
            2 => (target, Operation::Campaign { ahead: ahead * 2 }),
            3 => (Fault::TO_LEADER, Operation::StepDown),
            4 => (target, Operation::ForgetLeader),
            5 => (target, Operation::Eligibility { priority, can_lead }),
            _ => (Fault::TO_LEADER, Operation::Lease { on }),
        };

        let cancel_at = at.saturating_add(random.between(1, plan.knobs.election_ns / 2));
        let is_cancelled = random.one_in(1, 4) && matches!(what, Operation::Transfer { .. });
        requests.push(Injection::new(at, Fault::Operate { node, what }));
        if is_cancelled {
            // A transfer finishes quickly, so a cancellation must follow closely to find it in
            // progress.
            let cancel = Fault::Operate { node: Fault::TO_LEADER, what: Operation::CancelTransfer };
            requests.push(Injection::new(cancel_at, cancel));
        }
    }
    requests
}
