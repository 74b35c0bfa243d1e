//! Translates the settings of a plan into `raft-core` options.
//!
//! A plan is independent of any Raft implementation. This module is the only place that maps its
//! settings to the options of `raft-core`.

use raft_core::Options;

use crate::schedule::{
    plan::{AdmissionPlan, Plan, PolicyPlan},
    strike::{LogBytes, Tuning},
};

/// Returns the node options that correspond to `plan`. `command_bytes_max` is the size of the
/// largest command that will be proposed.
#[must_use]
pub fn options(plan: &Plan, command_bytes_max: u64) -> Options {
    let Plan { knobs, snapshots, admission, policy, conditions, .. } = plan;
    let mut options = Options::default();
    options.notes = true;

    options.election_min_ns = knobs.election_ns;
    options.election_max_ns = knobs.election_ns.saturating_add(knobs.election_jitter_ns);
    options.heartbeat_ns = knobs.heartbeat_ns;
    options.pre_vote = knobs.pre_vote;
    options.check_quorum = knobs.check_quorum;
    options.check_quorum_ns = options.election_max_ns;

    options.inflight_messages_max = knobs.inflight_messages;
    options.inflight_bytes_max = knobs.inflight_bytes;
    options.append_entries_max = u64::from(knobs.append_entries);
    options.append_bytes_max = knobs.append_bytes;
    options.persist_inflight_max = knobs.persist_inflight;
    options.apply_inflight_entries_max = u64::from(knobs.apply_inflight);

    // The largest command must fit, or its client would retry forever.
    options.entry_bytes_max = command_bytes_max;
    options.tail_bytes_max = knobs.tail_bytes.max(command_bytes_max);
    options.tail_entries_max = options.tail_entries_max.max(options.append_entries_max);

    options.commit_notice_ns = knobs.heartbeat_ns / 8;
    options.pending_after_loss_ns = knobs.election_ns.saturating_mul(8);
    options.transfer_timeout_ns = options.election_max_ns;
    options.request_timeout_ns = options.election_max_ns;
    options.snapshot_retry_ns = options.election_max_ns;
    options.lease = knobs.lease && knobs.check_quorum;
    options.clock_error_ppm = knobs.clock_error();

    options.snapshot_entries = u64::from(snapshots.every_entries);
    options.snapshot_keep_entries = u64::from(snapshots.keep_entries);
    options.retained_entries_max = plan.retained_entries();

    if *admission != AdmissionPlan::default() {
        limit_admission(&mut options, admission);
    }
    if *policy != PolicyPlan::default() {
        options.snapshot_growth = policy.growth;
        options.snapshot_sends_max = policy.sends.max(1);
    }
    options.witness_after_data_copy = conditions.after_copy;
    if conditions.ready_lag > 0 {
        options.ready_lag_max = u64::from(conditions.ready_lag);
    }
    options
}

/// Applies one member's own byte limits for its log.
pub fn limit_log(options: &mut Options, limits: LogBytes) {
    options.snapshot_keep_bytes = limits.keep;
    options.retained_bytes_max = limits.retained;
    options.snapshot_growth = options.snapshot_growth.max(limits.growth);
}

/// Applies one member's option overrides. Fields of `tuning` that are zero are ignored.
pub fn tune(options: &mut Options, tuning: Tuning) {
    let overrides = [
        (&mut options.retained_entries_max, tuning.retained_entries),
        (&mut options.lagging_entries, tuning.lagging_entries),
        (&mut options.ready_lag_max, tuning.ready_lag),
    ];
    for (option, value) in overrides.into_iter().filter(|(_, value)| *value > 0) {
        *option = value;
    }

    if tuning.impatient {
        options.request_timeout_ns = (options.heartbeat_ns / 4 * 3).max(1);
    }
    if tuning.term_runs > 0 {
        options.term_runs_max = tuning.term_runs;
    }
}

/// Replaces the default admission limits with those of the plan.
fn limit_admission(options: &mut Options, admission: &AdmissionPlan) {
    options.proposals_max = u64::from(admission.proposals).max(1);
    options.deferred_max = admission.deferred.max(1);
    options.deferred_bytes_max = admission.deferred_bytes.max(1);
    options.reads_max = admission.reads.max(1);
    options.apply_queue_entries_max = u64::from(admission.apply_queue).max(1);
    options.apply_queue_bytes_max = admission.apply_queue_bytes.max(1);
    options.apply_inflight_bytes_max = admission.apply_inflight_bytes.max(1);
    options.tail_entries_max = u64::from(admission.tail_entries).max(options.append_entries_max);
    options.batch_delay_ns = admission.batch_ns;
    options.batch_max = admission.batch.max(1);
    options.buffer_while_candidate = admission.keep;
}
