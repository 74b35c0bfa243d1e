//! The time that a storage call takes, apart from its writes.

use std::{sync::Arc, time::Duration};

use raft_sim::{
    random::stream::{Purpose, Stream},
    schedule::plan::{AxisId, Plan},
    units::Ns,
};

use crate::random;

/// The way in which one call is held up.
pub(crate) enum Delay {
    None,
    /// The other tasks get this many turns, as if the thread had been preempted.
    Turns(u64),
    /// The call waits for a read of the disk, while writes continue.
    Sleep(Duration),
    /// The call waits behind the writes in flight, and shares their faults.
    Queue,
}

pub(crate) struct Delays {
    /// The longest sleep, or `None` if the plan has no slow disks.
    sleep_max_ns: Option<Ns>,
    /// Each delayed call holds a clone.
    calls: Arc<()>,
}

impl Delays {
    pub(crate) fn new(plan: &Plan) -> Self {
        let sleep_max_ns = plan.has(AxisId::DiskLatency).then_some(plan.knobs.election_ns);
        Self { sleep_max_ns, calls: Arc::default() }
    }

    /// Samples the delay of a call, which counts as pending until it drops the second value.
    pub(crate) fn begin(&self) -> (Delay, Arc<()>) {
        (self.sample(), Arc::clone(&self.calls))
    }

    /// Delays continue after the faults have healed, so the long ones must be rare.
    fn sample(&self) -> Delay {
        let Some(max_ns) = self.sleep_max_ns else { return Delay::None };
        let mut random = Stream::new(random(), Purpose::APPLICATION);
        match random.weighted(&[45, 16, 1, 2]) {
            0 => Delay::None,
            1 => Delay::Turns(random.between(1, 8)),
            2 => Delay::Sleep(Duration::from_nanos(random.log_uniform(max_ns / 100 + 1, max_ns))),
            _ => Delay::Queue,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        Arc::strong_count(&self.calls) == 1
    }
}
