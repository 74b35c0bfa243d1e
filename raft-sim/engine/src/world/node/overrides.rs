//! The limits, timeouts, stores and state machines in which one member differs from the others.

use crate::{
    process::{BootRefused, Input, Told, erased::Running},
    schedule::{
        Fault, Operation, Schedule,
        driver::ROOMY,
        plan::Plan,
        strike::{LogBytes, Oddity, Tuning},
    },
    units::Ns,
    world::World,
};

/// The storage overhead of an entry in addition to its payload, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 32;
/// The capacity level of a store that accepts no writes.
const FULL: u8 = 0;

/// The settings in which one member differs from the plan. They do not change during a run.
#[derive(Debug, Default)]
pub(crate) struct NodeOverrides {
    /// The plan with which the node boots, if it differs from the run's plan.
    plan: Option<Box<Plan>>,
    /// Whether the node's state machine survives restarts.
    pub(crate) durable_machine: bool,
    /// Whether the node's store ignores requests to compact the log.
    pub(crate) keeps_all: bool,
    /// The log size in bytes above which the store is full, if it has a limit.
    store_bytes: Option<u64>,
    /// Whether the first attempt to install each snapshot fails.
    pub(crate) fails_installs: bool,
    /// Whether the driver omits the label of the last entry at boot.
    pub(crate) no_label: bool,
    /// Whether the driver omits the log's control entries at boot.
    pub(crate) no_marks: bool,
    /// The options that are tuned for this node only.
    pub(crate) tuning: Tuning,
    /// Whether the node restarts with a new disk after a disk loss, before the operator has removed
    /// its old incarnation.
    pub(crate) restarts_unannounced: bool,
    /// Whether the node restarts under its old incarnation after a disk loss.
    pub(crate) keeps_incarnation: bool,
    /// The node's own limits on the size of its log in bytes, if any.
    pub(crate) log_bytes: Option<LogBytes>,
}

impl NodeOverrides {
    /// Collects the overrides that `schedule` specifies for node `id`.
    pub(crate) fn of(schedule: &Schedule, id: u64, operable: bool) -> Self {
        let mut overrides = Self::default();
        for timed in &schedule.faults {
            let Fault::Unlike { node, how } = &timed.fault else { continue };
            if *node != id || !operable {
                continue;
            }

            match how {
                Oddity::Smaller { by } => {
                    let plan =
                        overrides.plan.get_or_insert_with(|| Box::new(schedule.plan.clone()));
                    shrink_limits(plan, (*by).max(1));
                }
                Oddity::Timeouts { percent } => {
                    let plan =
                        overrides.plan.get_or_insert_with(|| Box::new(schedule.plan.clone()));
                    let knobs = &mut plan.knobs;
                    let scale = |ns: Ns| (ns / 100).saturating_mul(u64::from(*percent)).max(1);
                    knobs.election_ns = scale(knobs.election_ns);
                    knobs.election_jitter_ns = scale(knobs.election_jitter_ns);
                    knobs.heartbeat_ns = scale(knobs.heartbeat_ns);
                }
                Oddity::LogBytes(limits) => overrides.log_bytes = Some(*limits),
                Oddity::DurableMachine => overrides.durable_machine = true,
                Oddity::KeepsAll => overrides.keeps_all = true,
                Oddity::SmallStore { bytes } => overrides.store_bytes = Some((*bytes).max(1)),
                Oddity::TellsNoLabel => overrides.no_label = true,
                Oddity::ForgetsMarks => overrides.no_marks = true,
                Oddity::Tuned(tuning) => overrides.tuning = *tuning,
                Oddity::FailsInstalls => overrides.fails_installs = true,
                Oddity::ComesUnannounced => overrides.restarts_unannounced = true,
                Oddity::KeepsIncarnation => overrides.keeps_incarnation = true,
            }
        }
        overrides
    }

    /// Returns the plan with which the node boots: its own if it has one, and otherwise `shared`.
    pub(crate) fn plan<'a>(&'a self, shared: &'a Plan) -> &'a Plan {
        self.plan.as_deref().unwrap_or(shared)
    }
}

fn shrink_limits(plan: &mut Plan, divisor: u32) {
    let knobs = &mut plan.knobs;
    for count in [
        &mut knobs.inflight_messages,
        &mut knobs.append_entries,
        &mut knobs.persist_inflight,
        &mut knobs.apply_inflight,
    ] {
        *count = (*count / divisor).max(1);
    }

    for bytes in [&mut knobs.inflight_bytes, &mut knobs.append_bytes, &mut knobs.tail_bytes] {
        *bytes = (*bytes / u64::from(divisor)).max(64);
    }
}

impl World<'_> {
    /// Boots a process from the current disk contents of node `n`. If the driver omits the log's
    /// control entries and the boot fails, retries with them.
    pub(crate) fn process_from_disk(&self, n: usize) -> Result<Running, BootRefused> {
        let start = self.start_of(n);
        let host = &self.hosts[n];
        let overrides = &host.overrides;
        let machine = (host.machine.applied(), &host.skipped[..]);
        let has_disk_ids = self.hosts.iter().any(|host| host.overrides.keeps_incarnation);
        let driver_state = Told {
            machine: overrides.durable_machine.then_some(machine),
            // An unsafe recovery needs the last entry's label (the number attached by its
            // proposer), so it is never withheld in that case.
            no_label: overrides.no_label && !self.recovery.is_planned(),
            no_marks: overrides.no_marks,
            words: host.disk.encoded_hard.as_ref(),
            emptied: host.condition.emptied,
            has_disk_ids,
            log_bytes: overrides.log_bytes,
            tuning: overrides.tuning,
            group: overrides.plan.is_some().then_some(&self.schedule.plan),
        };

        let booted = self.boot_process(&start, &driver_state);
        if !driver_state.no_marks || booted.is_ok() {
            return booted;
        }
        self.boot_process(&start, &Told { no_marks: false, ..driver_state })
    }

    /// Measures the log of node `n`, and reports to the node when its store becomes full or has
    /// space again.
    pub(crate) fn measure_store(&mut self, n: usize) {
        let host = &self.hosts[n];
        let Some(limit) = host.overrides.store_bytes else { return };
        if host.process.is_none() {
            return;
        }

        let bytes: usize = host
            .disk
            .image
            .entries
            .iter()
            .map(|entry| entry.payload.len() + ENTRY_OVERHEAD_BYTES)
            .sum();
        let level = if bytes as u64 > limit { FULL } else { ROOMY };
        if level != host.capacity {
            self.hosts[n].capacity = level;
            self.step(n, Input::Operate(Operation::Capacity { level }), None);
        }
    }
}
