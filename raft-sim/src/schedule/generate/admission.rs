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

/// Samples the admission limits. `e` is the election timeout.
pub(super) fn draw_admission(s: &mut Stream, e: Ns) -> AdmissionPlan {
    let (at_once, batch_ns) = (s.one_in(1, 3), s.log_uniform(e / 100, e));
    AdmissionPlan {
        proposals: s.log_uniform(1, 64) as u32,
        deferred: s.log_uniform(1, 16) as u32,
        deferred_bytes: s.log_uniform(64, 16 << 10),
        reads: s.log_uniform(1, 16) as u32,
        apply_queue: s.log_uniform(1, 16) as u32,
        apply_queue_bytes: s.log_uniform(32, 32 << 10),
        apply_inflight_bytes: s.log_uniform(16, 16 << 10),
        tail_entries: s.log_uniform(4, 1024) as u32,
        batch_ns: if at_once { 0 } else { batch_ns },
        batch: s.log_uniform(1, 16) as u32,
        keep: s.one_in(2, 3),
    }
}

/// Samples each operation's priority and deadline, and whether it carries a sequence number (a
/// label). This uses its own random stream, so that it does not affect the commands.
pub(super) fn draw_terms(plan: &Plan, ops: &mut [ClientOp], s: &mut Stream) {
    if plan.admission == AdmissionPlan::default() {
        return;
    }
    let e = plan.knobs.election_ns;
    for op in ops {
        let low = s.one_in(1, 2);
        let (hurried, late, within) =
            (s.one_in(1, 3), s.one_in(1, 16), s.log_uniform(e / 100, 4 * e));
        let labelled = s.one_in(1, 2);
        let write = !op.call.is_read();
        op.with = Terms {
            low: low && write,
            within_ns: hurried.then_some(if late { 0 } else { within }),
            labelled: labelled && write,
        };
    }
}

#[cfg(test)]
mod tests {
    use crate::schedule::{axes::AxisChoice, plan::Axis, swarm};

    #[test]
    fn requests_say_more_only_where_the_axis_is_on() {
        let on = AxisChoice { only: vec![Axis::Admission], without: vec![] };
        let off = AxisChoice { only: vec![], without: vec![Axis::Admission] };
        let ops = |seed, choice: &AxisChoice| {
            let plan = swarm::plan_with("default", seed, choice).unwrap();
            swarm::schedule(plan, seed, "x").ops
        };
        for seed in 0..40 {
            let (with, without) = (ops(seed, &on), ops(seed, &off));
            assert!(without.iter().all(|op| op.with.is_ordinary()));
            assert!(with.iter().all(|op| !op.call.is_read() || !(op.with.low || op.with.labelled)));
            let count = |says: fn(&crate::workload::terms::Terms) -> bool| {
                with.iter().filter(|op| says(&op.with)).count()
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
