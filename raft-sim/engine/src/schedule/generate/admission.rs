//! Generates the `admission` axis: a node's request limits, and the priority, deadline and label of
//! each request.
//!
//! The limits are small enough for a few clients to reach, because otherwise they would go
//! untested. Some requests arrive with a deadline that has already passed.

use crate::{
    random::stream::Stream,
    schedule::{
        ClientOp,
        plan::{AdmissionPlan, Plan},
    },
    units::Ns,
    workload::terms::Terms,
};

/// Samples the admission limits. `election_ns` is the election timeout.
pub(super) fn sample_admission(random: &mut Stream, election_ns: Ns) -> AdmissionPlan {
    let is_unbatched = random.one_in(1, 3);
    let batch_ns = random.log_uniform(election_ns / 100, election_ns);

    AdmissionPlan {
        proposals: random.log_uniform(1, 64) as u32,
        deferred: random.log_uniform(1, 16) as u32,
        deferred_bytes: random.log_uniform(64, 16 << 10),
        reads: random.log_uniform(1, 16) as u32,
        apply_queue: random.log_uniform(1, 16) as u32,
        apply_queue_bytes: random.log_uniform(32, 32 << 10),
        apply_inflight_bytes: random.log_uniform(16, 16 << 10),
        tail_entries: random.log_uniform(4, 1024) as u32,
        batch_ns: if is_unbatched { 0 } else { batch_ns },
        batch: random.log_uniform(1, 16) as u32,
        keep: random.one_in(2, 3),
    }
}

/// Samples each operation's priority and deadline, and whether it carries a sequence number (a
/// label). This uses its own random stream, so that it does not affect the commands.
pub(super) fn sample_terms(plan: &Plan, ops: &mut [ClientOp], random: &mut Stream) {
    if plan.admission == AdmissionPlan::default() {
        return;
    }

    let election_ns = plan.knobs.election_ns;
    for op in ops {
        let low = random.one_in(1, 2);
        let has_deadline = random.one_in(1, 3);
        let is_expired = random.one_in(1, 16);
        let within_ns = random.log_uniform(election_ns / 100, 4 * election_ns);
        let labelled = random.one_in(1, 2);

        let is_write = !op.call.is_read();
        op.with = Terms {
            low: low && is_write,
            within_ns: has_deadline.then_some(if is_expired { 0 } else { within_ns }),
            labelled: labelled && is_write,
        };
    }
}

#[cfg(test)]
mod tests {
    use crate::schedule::{axes::AxisFilter, plan::AxisId, swarm};

    #[test]
    fn requests_have_priorities_and_deadlines_only_if_the_axis_is_on() {
        let on = AxisFilter { only: vec![AxisId::Admission], without: vec![] };
        let off = AxisFilter { only: vec![], without: vec![AxisId::Admission] };
        let ops = |seed, choice: &AxisFilter| {
            let plan = swarm::plan_with("default", seed, choice).unwrap();
            swarm::schedule(plan, seed, "x").ops
        };

        for seed in 0..40 {
            let with = ops(seed, &on);
            let without = ops(seed, &off);
            assert!(without.iter().all(|op| op.with.is_ordinary()));
            assert!(with.iter().all(|op| !op.call.is_read() || !(op.with.low || op.with.labelled)));

            let count = |has_property: fn(&crate::workload::terms::Terms) -> bool| {
                with.iter().filter(|op| has_property(&op.with)).count()
            };
            let counts = [
                count(|with| with.low),
                count(|with| with.within_ns == Some(0)),
                count(|with| with.within_ns > Some(0)),
                count(|with| with.labelled),
            ];
            assert!(counts.iter().all(|n| *n > 0), "seed {seed}: {counts:?}");
        }
    }
}
