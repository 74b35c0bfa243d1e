//! The optional checks that a schedule enables, and the time allowances that follow from it.

use crate::{
    schedule::{
        Fault, Operation, Schedule,
        strike::{Demand, Oddity},
    },
    units::Ns,
};

/// How strictly a run is checked.
#[derive(Clone, Copy, Debug, Default)]
#[doc(hidden)]
pub struct Strictness {
    /// Whether the schedule contains [`Fault::Strict`].
    pub(crate) on: bool,
    /// The enabled optional checks, as a bit set indexed by `Demand`.
    demands: u32,
    /// The minimum latency of every disk write, in nanoseconds.
    pub(crate) write_ns: Ns,
    /// The longest election timeout that the schedule can give any node, in nanoseconds.
    pub(crate) longest_election: Ns,
    /// The longest delay that regions add to a message that waits behind a full window of appends.
    pub link_ns: Ns,
    /// The longest latency of a link between regions after healing.
    pub healed_link_ns: Ns,
}

impl Strictness {
    /// Extracts the strictness settings from `schedule`.
    pub fn of(schedule: &Schedule) -> Self {
        let percent = longest_timeout_percent(schedule, Ns::MAX);
        let longest_election = schedule.plan.knobs.election_ns.saturating_mul(percent) / 100;
        let mut strict = Self { longest_election, ..Self::default() };

        let knobs = &schedule.plan.knobs;
        let window = knobs.inflight_bytes.saturating_add(knobs.append_bytes);
        for route in schedule.plan.regions.routes() {
            let link_ns = route.latency_ns.saturating_add(route.transmission_ns(window));
            strict.link_ns = strict.link_ns.max(link_ns);
            strict.healed_link_ns =
                strict.healed_link_ns.max(route.healed(knobs.election_ns).latency_ns);
        }

        for timed in &schedule.faults {
            match &timed.fault {
                Fault::SlowDisks { write_ns } => strict.write_ns = strict.write_ns.max(*write_ns),
                Fault::Strict { also } => {
                    strict.on = true;
                    for demand in also {
                        strict.demands |= bit(*demand);
                    }
                }
                _ => {}
            }
        }
        strict
    }

    /// Returns whether the optional check `demand` is enabled in this run.
    pub(crate) const fn demands(&self, demand: Demand) -> bool {
        (self.demands & bit(demand)) != 0
    }

    /// The longest election timeout plus one slow write and one round trip between regions: the
    /// unit in which the deadlines for health and for requests are measured.
    pub(crate) const fn round(&self) -> Ns {
        self.longest_election.saturating_add(self.write_ns).saturating_add(2 * self.healed_link_ns)
    }
}

/// Returns the bit of `demand` in a set of optional checks.
const fn bit(demand: Demand) -> u32 {
    1 << (demand as u32)
}

/// Returns the longest election timeout that the schedule can have given any node up to time
/// `until`, as a percentage of the plan's timeout.
pub(super) fn longest_timeout_percent(schedule: &Schedule, until: Ns) -> u64 {
    let requested = |operation: &Operation| match operation {
        Operation::Settings { election_percent, .. } => u64::from(*election_percent),
        _ => 100,
    };

    let given = schedule.faults.iter().filter(|timed| timed.at_ns <= until);
    let percent = given.map(|timed| match &timed.fault {
        Fault::Operate { what: Operation::Conditional { what, .. }, .. } => requested(what),
        Fault::Operate { what, .. } | Fault::Upkeep { what, .. } => requested(what),
        Fault::Unlike { how: Oddity::Timeouts { percent }, .. } => u64::from(*percent),
        _ => 100,
    });
    percent.max().unwrap_or(100).max(100)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{TimedFault, swarm};

    #[test]
    fn a_second_strict_fault_keeps_the_checks_of_the_first() {
        let mut schedule = swarm::schedule(swarm::plan("calm", 1).unwrap(), 1, "core");
        let strict = |id, also| TimedFault { id, at_ns: 0, fault: Fault::Strict { also } };
        schedule.faults = vec![strict(1, vec![Demand::ConfirmedReads]), strict(2, Vec::new())];

        assert!(Strictness::of(&schedule).demands(Demand::ConfirmedReads));
    }
}
