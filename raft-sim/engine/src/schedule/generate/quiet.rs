//! The quiet defaults: a healthy cluster in one data centre, with a steady workload.
//!
//! Hand-written schedules omit these values, so changing one changes what such a file means.

use super::ops;
use crate::{
    random::stream::{Purpose, Stream},
    schedule::{
        ClientOp,
        plan::{DiskPlan, Knobs, NetPlan, Plan, WorkPlan},
    },
    units::Ns,
    workload::reads::Level,
};

const US: Ns = 1_000;
const MS: Ns = 1_000_000;
/// The default minimum election timeout.
pub const ELECTION_NS: Ns = 150 * MS;
/// The default duration of a run before it is healed.
pub(crate) const DURATION_NS: Ns = 10_000 * MS;
/// The largest number of operations that is chosen by default, which bounds memory.
const LASTING_OPS_MAX: u64 = 200_000;

/// Returns the plan without any faults, for the minimum election timeout `election_ns`.
pub fn plan(election_ns: Ns) -> Plan {
    Plan {
        profile: "quiet".to_owned(),
        voters: 3,
        stratum: "calm".to_owned(),
        axes: Vec::new(),
        chaos_ns: DURATION_NS,
        events_max: 10_000_000,
        heal_quorum_only: false,
        chaos_from_start: false,
        knobs: Knobs {
            election_ns,
            election_jitter_ns: election_ns,
            heartbeat_ns: election_ns / 3,
            pre_vote: true,
            check_quorum: true,
            inflight_messages: 64,
            inflight_bytes: 1 << 20,
            append_entries: 64,
            append_bytes: 64 << 10,
            persist_inflight: 4,
            apply_inflight: 64,
            tail_bytes: 1 << 20,
            lease: false,
            clock_error_ppm: 0,
        },
        net: NetPlan { delay_min_ns: 200 * US, delay_mean_ns: 50 * US, ..NetPlan::default() },
        disk: DiskPlan { latency_min_ns: MS, latency_mean_ns: 200 * US, ..DiskPlan::default() },
        timed: Default::default(),
        work: WorkPlan {
            clients: 3,
            keys: 4,
            ops: 0,
            think_mean_ns: 100 * MS,
            burst: 0,
            timeout_ns: election_ns.saturating_mul(4).max(1_000 * MS),
            padding: 0,
        },
        snapshots: Default::default(),
        operate: Default::default(),
        versions: Default::default(),
        poison: Default::default(),
        replace: Default::default(),
        recovery: Default::default(),
        admission: Default::default(),
        pressure: Default::default(),
        unreachable: Default::default(),
        disable: Default::default(),
        policy: Default::default(),
        conditions: Default::default(),
        founding: Default::default(),
        regions: Default::default(),
        until_heal: false,
        reads_at_leader: false,
    }
}

/// Returns a number of operations that keeps the clients of `plan` busy until it heals, with a margin
/// for short pauses, but at most `LASTING_OPS_MAX`.
pub fn lasting_ops(plan: &Plan) -> u32 {
    let round_trip = plan.net.delay_min_ns.saturating_mul(2);
    let each = plan.work.think_mean_ns.saturating_add(round_trip).max(100 * US);
    let per_client = (plan.chaos_ns / each).saturating_mul(5) / 4 + 40;
    per_client.saturating_mul(plan.work.clients.into()).min(LASTING_OPS_MAX) as u32
}

/// Generates the operations of `plan`. Reads use the lease if the plan enables leases, and are
/// linearizable otherwise.
pub fn workload(plan: &Plan, seed: u64) -> Vec<ClientOp> {
    let mut ops = ops::sample_ops(plan, &mut Stream::new(seed, Purpose::WORKLOAD));
    for op in ops.iter_mut().filter(|op| plan.knobs.lease && op.call.is_read()) {
        op.how.level = Level::Lease;
    }
    ops
}
