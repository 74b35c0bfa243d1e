//! Validation of plans and schedules.
//!
//! A schedule may have been edited by hand. Its ranges and references are validated once here, so
//! that the simulator can index by node and client without further checks.

use core::fmt::Display;
use std::collections::BTreeSet;

use raft_core::Options;

use crate::{
    schedule::{Exception, Fault, Schedule, plan::Plan},
    units::Ns,
};

/// The error returned when a field of a plan or schedule is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impossible {
    /// The path of the field, such as `faults[3].fault.node`.
    pub field: String,
    /// The reason why the value is invalid.
    pub message: String,
}

impl Display for Impossible {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}: {}", self.field, self.message)
    }
}

impl core::error::Error for Impossible {}

/// The largest time that a file may contain, in nanoseconds (about 36 years). The sum of a few such
/// times cannot overflow.
pub const TIME_MAX_NS: Ns = 1 << 60;
/// The shortest election timeout of a plan, in nanoseconds.
pub(crate) const ELECTION_MIN_NS: Ns = 1_000;
/// The maximum number of initial voters.
pub const VOTERS_MAX: u32 = 9;
/// The maximum number of clients.
pub const CLIENTS_MAX: u32 = 1024;
/// The maximum number of keys.
pub const KEYS_MAX: u32 = 1 << 20;
/// The maximum clock drift in parts per billion, which allows clocks between 0.5 and 1.5 times real
/// speed.
pub const DRIFT_MAX_PPB: i64 = 500_000_000;
/// The maximum assumed clock error in parts per million. A larger error would reduce every lease to
/// zero.
pub(crate) const CLOCK_ERROR_MAX_PPM: u64 = 499_999;

/// The longest election timeout, which leaves room for deadlines of many election timeouts.
const ELECTION_MAX_NS: Ns = TIME_MAX_NS >> 16;
/// The maximum number of duplicates of one message.
const DUPLICATES_MAX: u64 = 3;

type CheckResult = Result<(), Impossible>;

/// The path of a field in a list element. It is formatted only if the field is invalid.
#[derive(Clone, Copy)]
struct ElementField {
    list: &'static str,
    at: usize,
    name: &'static str,
}

impl Display for ElementField {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}[{}].{}", self.list, self.at, self.name)
    }
}

fn ensure(is_valid: bool, field: impl Display, message: impl FnOnce() -> String) -> CheckResult {
    if is_valid { Ok(()) } else { Err(Impossible { field: field.to_string(), message: message() }) }
}

fn in_range(value: u64, low: u64, high: u64, field: impl Display) -> CheckResult {
    ensure((low..=high).contains(&value), field, || {
        format!("{value} is out of range; use a value from {low} to {high}")
    })
}

fn time(value: Ns, field: impl Display) -> CheckResult {
    in_range(value, 0, TIME_MAX_NS, field)
}

/// A numeric field of a plan with its permitted range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Limit {
    /// The path of the field.
    pub field: &'static str,
    /// The current value.
    pub(crate) value: u64,
    /// The minimum permitted value.
    pub low: u64,
    /// The maximum permitted value.
    pub high: u64,
}

impl Limit {
    /// Returns whether the value is within its range.
    pub const fn holds(&self) -> bool {
        self.low <= self.value && self.value <= self.high
    }
}

impl Plan {
    /// Checks that every number in the plan is within its permitted range.
    ///
    /// # Errors
    /// Returns the first field that is out of range.
    pub fn check(&self) -> CheckResult {
        for Limit { field, value, low, high } in self.limits() {
            in_range(value, low, high, field)?;
        }
        for node in &self.versions.old {
            in_range(*node, 1, 2 * u64::from(VOTERS_MAX), "versions.old")?;
        }
        self.regions.check()
    }

    /// Returns every numeric field that has a fixed permitted range.
    #[doc(hidden)]
    pub fn limits(&self) -> Vec<Limit> {
        let knobs = &self.knobs;
        let mut limits = Vec::with_capacity(70);
        let mut add = |value, low, high, field| limits.push(Limit { field, value, low, high });

        add(u64::from(self.voters), 1, u64::from(VOTERS_MAX), "voters");
        add(u64::from(self.operate.spares), 0, u64::from(VOTERS_MAX), "operate.spares");
        add(self.events_max, 1, u64::MAX, "events_max");
        add(knobs.election_ns, ELECTION_MIN_NS, ELECTION_MAX_NS, "knobs.election_ns");
        add(knobs.election_jitter_ns, 0, ELECTION_MAX_NS, "knobs.election_jitter_ns");
        add(knobs.heartbeat_ns, 1, knobs.election_ns, "knobs.heartbeat_ns");
        add(u64::from(knobs.clock_error_ppm), 0, CLOCK_ERROR_MAX_PPM, "knobs.clock_error_ppm");
        for (value, field) in [
            (u64::from(knobs.inflight_messages), "knobs.inflight_messages"),
            (knobs.inflight_bytes, "knobs.inflight_bytes"),
            (u64::from(knobs.append_entries), "knobs.append_entries"),
            (knobs.append_bytes, "knobs.append_bytes"),
            (u64::from(knobs.persist_inflight), "knobs.persist_inflight"),
            (u64::from(knobs.apply_inflight), "knobs.apply_inflight"),
            (knobs.tail_bytes, "knobs.tail_bytes"),
        ] {
            add(value, 1, 1 << 40, field);
        }

        add(u64::from(self.net.duplicate_max), 0, DUPLICATES_MAX, "net.duplicate_max");
        add(self.disk.slow_node, 0, u64::from(self.voters), "disk.slow_node");
        add(u64::from(self.disk.slow_factor), 0, 1_000_000, "disk.slow_factor");
        for (value, field) in self.durations() {
            add(value, 0, TIME_MAX_NS, field);
        }

        let term_min = if self.founding.index > 0 { 1 } else { 0 };
        add(self.founding.index, 0, 1_000, "founding.index");
        add(self.founding.term, term_min, 1_000, "founding.term");
        add(u64::from(self.timed.drift_ppb), 0, DRIFT_MAX_PPB.unsigned_abs(), "timed.drift_ppb");

        add(u64::from(self.work.clients), 1, u64::from(CLIENTS_MAX), "work.clients");
        add(u64::from(self.work.keys), 1, u64::from(KEYS_MAX), "work.keys");
        add(u64::from(self.work.ops), 0, 1_000_000, "work.ops");
        add(u64::from(self.work.padding), 0, 65_535, "work.padding");
        add(self.work.timeout_ns, 1, TIME_MAX_NS, "work.timeout_ns");
        limits
    }

    /// Returns the value and the path of each field that may be any time up to [`TIME_MAX_NS`].
    fn durations(&self) -> impl IntoIterator<Item = (Ns, &'static str)> {
        [
            (self.chaos_ns, "chaos_ns"),
            (self.net.delay_min_ns, "net.delay_min_ns"),
            (self.net.delay_mean_ns, "net.delay_mean_ns"),
            (self.net.tail_min_ns, "net.tail_min_ns"),
            (self.net.tail_max_ns, "net.tail_max_ns"),
            (self.net.duplicate_late_ns, "net.duplicate_late_ns"),
            (self.net.hold_max_ns, "net.hold_max_ns"),
            (self.disk.latency_min_ns, "disk.latency_min_ns"),
            (self.disk.latency_mean_ns, "disk.latency_mean_ns"),
            (self.disk.stall_min_ns, "disk.stall_min_ns"),
            (self.disk.stall_max_ns, "disk.stall_max_ns"),
            (self.disk.apply_mean_ns, "disk.apply_mean_ns"),
            (self.timed.clog_gap_ns, "timed.clog_gap_ns"),
            (self.timed.clog_mean_ns, "timed.clog_mean_ns"),
            (self.timed.partition_gap_ns, "timed.partition_gap_ns"),
            (self.timed.partition_min_ns, "timed.partition_min_ns"),
            (self.timed.partition_mean_ns, "timed.partition_mean_ns"),
            (self.timed.crash_gap_ns, "timed.crash_gap_ns"),
            (self.timed.down_max_ns, "timed.down_max_ns"),
            (self.timed.cluster_power_gap_ns, "timed.cluster_power_gap_ns"),
            (self.timed.pause_gap_ns, "timed.pause_gap_ns"),
            (self.timed.pause_max_ns, "timed.pause_max_ns"),
            (self.versions.gap_ns, "versions.gap_ns"),
            (self.poison.gap_ns, "poison.gap_ns"),
            (self.replace.gap_ns, "replace.gap_ns"),
            (self.recovery.gap_ns, "recovery.gap_ns"),
            (self.admission.batch_ns, "admission.batch_ns"),
            (self.pressure.gap_ns, "pressure.gap_ns"),
            (self.pressure.full_mean_ns, "pressure.full_mean_ns"),
            (self.unreachable.gap_ns, "unreachable.gap_ns"),
            (self.disable.gap_ns, "disable.gap_ns"),
            (self.disable.off_max_ns, "disable.off_max_ns"),
            (self.policy.ask_gap_ns, "policy.ask_gap_ns"),
            (self.conditions.gap_ns, "conditions.gap_ns"),
            (self.founding.late_max_ns, "founding.late_max_ns"),
            (self.work.think_mean_ns, "work.think_mean_ns"),
        ]
    }
}

impl Schedule {
    /// Checks that the schedule can be run: values are in range, the clients and the targets of
    /// faults exist, and ids are unique.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> CheckResult {
        self.plan
            .check()
            .map_err(|error| Impossible { field: format!("plan.{}", error.field), ..error })?;
        self.script()?;
        time(self.heal_at_ns, "heal_at_ns")?;
        let nodes = u64::from(self.plan.nodes());
        self.check_healed_nodes(nodes)?;
        self.check_drift(nodes)?;
        self.check_ops()?;
        self.check_faults(nodes)?;
        self.check_exceptions()
    }

    fn check_healed_nodes(&self, nodes: u64) -> CheckResult {
        ensure(!self.core.is_empty(), "core", || {
            "the list of nodes to heal is empty; name at least one node".to_owned()
        })?;
        for node in &self.core {
            in_range(*node, 1, nodes, "core")?;
        }

        let ascending = self.core.is_sorted_by(|a, b| a < b);
        ensure(ascending, "core", || {
            format!(
                "the nodes to heal are {:?}; list them in ascending order without duplicates",
                self.core
            )
        })
    }

    fn check_drift(&self, nodes: u64) -> CheckResult {
        let voters = u64::from(self.plan.voters);
        let entries = self.drift_ppb.len() as u64;
        // Nodes that join later may also have a drift rate.
        ensure((voters..=nodes).contains(&entries), "drift_ppb", || {
            format!(
                "the list has {entries} entries, but the plan has {voters} voters and {nodes} \
                 nodes in total; give one entry per voter, and optionally one per spare node"
            )
        })?;

        for ppb in &self.drift_ppb {
            ensure(ppb.unsigned_abs() <= DRIFT_MAX_PPB.unsigned_abs(), "drift_ppb", || {
                format!(
                    "{ppb} is out of range; use a value from -{DRIFT_MAX_PPB} to {DRIFT_MAX_PPB}"
                )
            })?;
        }
        Ok(())
    }

    fn check_ops(&self) -> CheckResult {
        let mut seen = BTreeSet::new();
        for (at, op) in self.ops.iter().enumerate() {
            let field = |name| ElementField { list: "ops", at, name };
            let clients = self.plan.work.clients;
            ensure(op.client < clients, field("client"), || {
                format!(
                    "client {} does not exist; use a number below {clients}, or raise \
                     plan.work.clients",
                    op.client
                )
            })?;

            ensure(seen.insert((op.client, op.number)), field("number"), || {
                format!(
                    "client {} has two operations with number {}; give each its own number",
                    op.client, op.number
                )
            })?;
            time(op.think_ns, field("think_ns"))?;
            time(op.with.within_ns.unwrap_or(0), field("with.within_ns"))?;
            in_range(u64::from(op.call.key()), 0, u64::from(KEYS_MAX) - 1, field("call.key"))?;
        }
        Ok(())
    }

    fn check_faults(&self, nodes: u64) -> CheckResult {
        let mut seen = BTreeSet::new();
        for (at, timed) in self.faults.iter().enumerate() {
            let field = |name| ElementField { list: "faults", at, name };
            ensure(seen.insert(timed.id), field("id"), || {
                format!("two faults have the id {}; give each its own id", timed.id)
            })?;
            time(timed.at_ns, field("at_ns"))?;

            let is_unlike_leader = matches!(timed.fault, Fault::Unlike { node: Fault::LEADER, .. });
            ensure(!is_unlike_leader, field("fault.node"), || {
                "`unlike` configures a node before any leader is elected; give a node id".to_owned()
            })?;

            // Any node can be the leader, so check the fault as if node 1 were.
            let aimed = timed.fault.aimed_at(Some(1));
            check_fault(aimed.as_ref().unwrap_or(&timed.fault), at, nodes)?;
        }
        Ok(())
    }

    fn check_exceptions(&self) -> CheckResult {
        for (at, exception) in self.exceptions.iter().enumerate() {
            let field = |name| ElementField { list: "exceptions", at, name };
            let node = |id, name| in_range(id, 1, self.plan.nodes().into(), field(name));

            match exception {
                Exception::Message { delay_ns, copies_ns, .. } => {
                    in_range(copies_ns.len() as u64, 0, DUPLICATES_MAX, field("copies_ns"))?;
                    for copy in delay_ns.iter().chain(copies_ns) {
                        time(*copy, field("delay_ns"))?;
                    }
                }
                Exception::Disk { latency_ns, .. } => time(*latency_ns, field("latency_ns"))?,
                Exception::Timeout { node: id, .. }
                | Exception::Tick { node: id, .. }
                | Exception::Request { node: id, .. } => node(*id, "node")?,
                Exception::Deliver { from, to, .. } => {
                    node(*from, "from")?;
                    node(*to, "to")?;
                }
                Exception::Write { node: id, done_ns, .. } => {
                    node(*id, "node")?;
                    time(*done_ns, field("done_ns"))?;
                }
                Exception::PowerLoss { .. }
                | Exception::Redraw { .. }
                | Exception::Manual {}
                | Exception::Record
                | Exception::Unknown(_) => {}
            }
            time(exception.step_time().unwrap_or(0), field("at_ns"))?;
        }
        Ok(())
    }
}

/// Checks the node ids and the times in the fault at position `at` of a schedule.
fn check_fault(fault: &Fault, at: usize, node_count: u64) -> CheckResult {
    let field = |name| ElementField { list: "faults", at, name };
    let check_node = |id: &u64, name| in_range(*id, 1, node_count, field(name));
    let check_optional_node = |id: &u64| in_range(*id, 0, node_count, field("fault.node"));
    let check_time = |ns: &Ns, name| time(*ns, field(name));

    match fault {
        Fault::Cut { links, for_ns, .. } => {
            for (from, to) in links {
                check_node(from, "fault.links")?;
                check_node(to, "fault.links")?;
            }
            check_time(for_ns, "fault.for_ns")
        }
        Fault::Clog { from, to, for_ns, .. } => {
            check_node(from, "fault.from")?;
            check_node(to, "fault.to")?;
            check_time(for_ns, "fault.for_ns")
        }
        Fault::Kill { node, down_ns, again_after_ns } => {
            check_node(node, "fault.node")?;
            check_time(down_ns, "fault.down_ns")?;
            check_time(again_after_ns, "fault.again_after_ns")
        }
        Fault::PowerLoss { nodes, down_ns } => {
            nodes.iter().try_for_each(|node| check_node(node, "fault.nodes"))?;
            ensure(nodes.len() == down_ns.len(), field("fault.down_ns"), || {
                format!(
                    "the list has {} durations, but `nodes` has {} entries; give one duration per \
                     node",
                    down_ns.len(),
                    nodes.len()
                )
            })?;
            down_ns.iter().try_for_each(|ns| check_time(ns, "fault.down_ns"))
        }
        Fault::Operate { node, .. } | Fault::Upkeep { node, .. } => check_optional_node(node),
        Fault::Pause { node, for_ns } | Fault::Hang { node, for_ns, .. } => {
            check_node(node, "fault.node")?;
            check_time(for_ns, "fault.for_ns")
        }
        Fault::Relevel { node, level, down_ns, .. } => {
            check_node(node, "fault.node")?;
            in_range(u64::from(*level), 0, u64::from(Options::LEVEL_MAX), field("fault.level"))?;
            check_time(down_ns, "fault.down_ns")
        }
        Fault::LoseDisk { node }
        | Fault::WipeRemoved { node }
        | Fault::BreakMachine { node, .. }
        | Fault::Unlike { node, .. } => check_node(node, "fault.node"),
        Fault::LoseMajority { nodes, plan_after_ns, back_after_ns, .. } => {
            nodes.iter().try_for_each(|node| check_node(node, "fault.nodes"))?;
            check_time(plan_after_ns, "fault.plan_after_ns")?;
            check_time(back_after_ns, "fault.back_after_ns")
        }
        Fault::AtMoment { node, for_ns, .. } | Fault::Incident { node, for_ns, .. } => {
            check_optional_node(node)?;
            check_time(for_ns, "fault.for_ns")
        }
        Fault::SlowDisks { write_ns } => check_time(write_ns, "fault.write_ns"),
        Fault::Poison {} | Fault::Chunks { .. } | Fault::Strict { .. } | Fault::Unknown(_) => {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{DiskOpId, TimedFault, axes::AxisFilter, plan::AxisId, swarm};

    fn schedule() -> Schedule {
        let plan = swarm::plan("smoke", 2).unwrap();
        swarm::schedule(plan, 2, "x")
    }

    #[test]
    fn generated_schedules_are_valid() {
        assert_generated_schedules_are_valid(40);
    }

    #[test]
    #[ignore = "slow; .ci/nightly/campaigns runs it"]
    fn many_generated_schedules_are_valid() {
        assert_generated_schedules_are_valid(300);
    }

    fn assert_generated_schedules_are_valid(seeds: u64) {
        for profile in ["smoke", "default"] {
            for seed in 0..seeds {
                let schedule = swarm::schedule(swarm::plan(profile, seed).unwrap(), seed, "x");
                assert_eq!(schedule.check(), Ok(()), "{profile} {seed}");
            }
        }
    }

    #[test]
    fn the_most_extreme_plan_still_makes_a_schedule() {
        // These seeds have opposite bits, so each extreme occurs once.
        assert_extreme_plans_are_valid([0b00001, 0b11110]);
    }

    #[test]
    #[ignore = "slow; .ci/nightly/campaigns runs it"]
    fn every_combination_of_extremes_makes_a_schedule() {
        assert_extreme_plans_are_valid(0..40);
    }

    fn assert_extreme_plans_are_valid(seeds: impl IntoIterator<Item = u64>) {
        for seed in seeds {
            let choice = AxisFilter { only: AxisId::OF_NODES.to_vec(), without: Vec::new() };
            let mut plan = swarm::plan_with("smoke", seed, &choice).unwrap();
            // Each bit of the seed selects an extreme for one duration, so all combinations occur.
            let pick = |bit: u64| if (seed >> bit) & 1 == 0 { 1 } else { TIME_MAX_NS };
            plan.chaos_ns = if seed % 3 == 0 { TIME_MAX_NS } else { plan.chaos_ns };
            plan.timed.clog_gap_ns = TIME_MAX_NS >> 12;
            plan.timed.clog_mean_ns = pick(0);
            plan.timed.partition_gap_ns = TIME_MAX_NS >> 12;
            plan.timed.partition_min_ns = pick(1);
            plan.timed.partition_mean_ns = pick(2);
            plan.timed.crash_gap_ns = TIME_MAX_NS >> 12;
            plan.timed.down_max_ns = pick(3);
            plan.timed.pause_gap_ns = TIME_MAX_NS >> 12;
            plan.timed.pause_max_ns = pick(4);
            plan.timed.cluster_power_gap_ns = TIME_MAX_NS >> 12;
            plan.timed.drift_ppb = 500_000_000;
            plan.work.think_mean_ns = TIME_MAX_NS;
            plan.work.burst = 64;

            assert_eq!(plan.check(), Ok(()));
            assert_eq!(swarm::schedule(plan, seed, "x").check(), Ok(()), "seed {seed}");
        }
    }

    /// A function that makes one field of a schedule invalid.
    type Invalidate = fn(&mut Schedule);

    #[test]
    fn each_impossible_field_is_named() {
        let cases: &[(&str, Invalidate)] = &[
            ("plan.voters", |schedule| schedule.plan.voters = 10),
            ("plan.knobs.heartbeat_ns", |schedule| schedule.plan.knobs.heartbeat_ns = 0),
            ("plan.net.duplicate_max", |schedule| schedule.plan.net.duplicate_max = 4),
            ("core", |schedule| schedule.core.clear()),
            ("core", |schedule| schedule.core = vec![2, 1]),
            ("core", |schedule| schedule.core = vec![0]),
            ("drift_ppb", |schedule| schedule.drift_ppb.push(0)),
            ("drift_ppb", |schedule| schedule.drift_ppb[0] = i64::MIN),
            ("ops[3].client", |schedule| schedule.ops[3].client = 1000),
            ("ops[1].number", |schedule| schedule.ops[1] = schedule.ops[0].clone()),
            ("ops[0].think_ns", |schedule| schedule.ops[0].think_ns = u64::MAX),
            ("faults[0].at_ns", |schedule| schedule.faults[0].at_ns = u64::MAX),
            ("faults[1].id", |schedule| schedule.faults[1].id = schedule.faults[0].id),
            ("faults[0].fault.node", |schedule| {
                schedule.faults[0].fault = Fault::Pause { node: 77, for_ns: 1 };
            }),
            ("plan.versions.old", |schedule| schedule.plan.versions.old = vec![99]),
            ("faults[0].fault.level", |schedule| {
                let level = Options::LEVEL_MAX + 1;
                schedule.faults[0].fault =
                    Fault::Relevel { node: 1, level, down_ns: 1, hostile: false };
            }),
            ("faults[0].fault.down_ns", |schedule| {
                schedule.faults[0].fault = Fault::PowerLoss { nodes: vec![1], down_ns: vec![] };
            }),
            ("exceptions[0].latency_ns", |schedule| {
                let id = DiskOpId { node: 1, boot: 1, kind: 1, first: 1, last: 1, nth: 0 };
                schedule.exceptions = vec![Exception::Disk { id, latency_ns: u64::MAX }];
            }),
        ];
        let pause = TimedFault { id: 1, at_ns: 0, fault: Fault::Pause { node: 1, for_ns: 1 } };

        for (field, invalidate) in cases {
            let mut invalid = schedule();
            invalid.faults = vec![pause.clone(), TimedFault { id: 2, ..pause.clone() }];
            assert_eq!(invalid.check(), Ok(()));
            invalidate(&mut invalid);
            assert_eq!(&invalid.check().unwrap_err().field, field);
        }
    }
}
