//! The state that a running driver shares with the world.

use core::task::{Context, Poll, Waker};
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft_core::{Accepted, Boot, BootError, Instant, Node, NodeId, Rejected, driver::Step};

use super::{Order, Report, Request, file::Job, request::Answer};
use crate::{
    fs::Disk,
    random::stream::{Purpose, Stream},
    schedule::strike::Moment,
    units::Ns,
    world::{TriggeredFault, Triggers},
};

/// The number of times that a process may run at one simulated instant before it counts as spinning.
const FUEL: u32 = 20_000;

/// Something that a driver has done.
pub(super) enum Deed {
    Booted {
        boot: Box<Boot>,
        now: Instant,
        node: Result<Box<Node>, BootError>,
    },
    Called(Box<Call>),
    Sent {
        to: NodeId,
        frame: Bytes,
    },
    Replied {
        request: u64,
        answer: Answer,
    },
    Started(Job),
    /// The moment of a fault other than a crash has come.
    Triggered(TriggeredFault),
    /// The driver has been given a heartbeat with this many bytes of padding.
    PaddingSent(u64),
    PaddingArrived,
    Reported(Report),
}

/// A step of the node, with the outputs that the driver has polled since.
pub(super) struct Call {
    pub(super) step: Step,
    /// `None` if the step has no input.
    pub(super) result: Option<Result<Accepted, Rejected>>,
}

/// The clock of a process, which drifts, and runs faster if its node has longer timeouts than the plan.
pub(super) struct Clock {
    /// A simulated time, and the reading of the clock at that time.
    anchor: (Ns, Instant),
    /// The clock advances by the first number while the simulated time advances by the second.
    rate: (u64, u64),
}

impl Clock {
    pub(super) const fn new(now: Ns, reading: Instant) -> Self {
        Self { anchor: (now, reading), rate: (1, 1) }
    }

    /// Makes the clock advance by `own_ns` in every `planned_ns` from `now` on, unless that is slower.
    /// It deviates from that rate by `drift_ppb`.
    pub(super) fn pace(&mut self, now: Ns, own_ns: Ns, planned_ns: Ns, drift_ppb: i64) {
        let own_ns = own_ns.max(planned_ns);
        let drift_ns = i128::from(own_ns) * i128::from(drift_ppb) / 1_000_000_000;

        self.anchor = (now, self.read(now));
        self.rate = (own_ns.saturating_add_signed(drift_ns as i64), planned_ns);
    }

    pub(super) fn read(&self, now: Ns) -> Instant {
        let (own, planned) = self.rate;
        let passed = u128::from(now.saturating_sub(self.anchor.0));
        let passed = passed * u128::from(own) / u128::from(planned);
        self.anchor.1.plus(u64::try_from(passed).unwrap_or(u64::MAX))
    }

    /// Returns the earliest simulated time at which the clock shows `reading`.
    pub(super) fn time_of(&self, reading: Instant) -> Ns {
        let (own, planned) = self.rate;
        let passed = u128::from(reading.0.saturating_sub(self.anchor.1.0));
        let passed = (passed * u128::from(planned)).div_ceil(u128::from(own));
        self.anchor.0.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX))
    }
}

/// The inputs of one kind that a process has not taken yet.
pub(super) struct Inbox<T> {
    items: VecDeque<T>,
    waiting: Vec<Waker>,
}

impl<T> Default for Inbox<T> {
    fn default() -> Self {
        Self { items: VecDeque::new(), waiting: Vec::new() }
    }
}

impl<T> Inbox<T> {
    pub(super) fn push(&mut self, item: T) {
        self.items.push_back(item);
        self.waiting.drain(..).for_each(Waker::wake);
    }

    pub(super) fn poll(&mut self, context: &Context<'_>) -> Poll<T> {
        if let Some(item) = self.items.pop_front() {
            return Poll::Ready(item);
        }
        if !self.waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            self.waiting.push(context.waker().clone());
        }
        Poll::Pending
    }
}

/// The inputs and outputs of one process.
pub(super) struct State {
    pub(super) id: NodeId,
    pub(super) now: Ns,
    pub(super) clock: Clock,
    pub(super) random: Stream,
    pub(super) frames: Inbox<(NodeId, Bytes)>,
    pub(super) requests: Inbox<Request>,
    pub(super) orders: Inbox<Order>,
    /// The sleeping tasks, by their deadline and a serial number.
    pub(super) timers: BTreeMap<(Instant, u64), Waker>,
    pub(super) timers_made: u64,
    /// Whether file operations complete immediately.
    pub(super) is_blocking: bool,

    /// The node's deadline after the latest call.
    pub(super) deadline: Option<Instant>,
    /// The time of the earliest step after which the node has not been polled to the end.
    pub(super) unpolled_since: Option<Ns>,
    /// The peer whose next heartbeat is padded.
    pub(super) pads_for: Option<NodeId>,

    /// The world's armed faults, which it lends to the process that runs.
    pub(super) triggers: Triggers,
    /// The fault for which the disk will end this process.
    pub(super) crash: Option<TriggeredFault>,
    pub(super) deeds: Vec<Deed>,
    disk: Disk,
    fuel: u32,
    has_ended: bool,
}

impl State {
    pub(super) fn new(id: NodeId, disk: Disk, clock: Clock, seed: u64) -> Self {
        Self {
            id,
            now: 0,
            clock,
            random: Stream::new(seed, Purpose::APPLICATION),
            frames: Inbox::default(),
            requests: Inbox::default(),
            orders: Inbox::default(),
            timers: BTreeMap::new(),
            timers_made: 0,
            is_blocking: false,
            deadline: None,
            unpolled_since: None,
            pads_for: None,
            triggers: Triggers::default(),
            crash: None,
            deeds: Vec::new(),
            disk,
            fuel: FUEL,
            has_ended: false,
        }
    }

    pub(super) fn reading(&self) -> Instant {
        self.clock.read(self.now)
    }

    /// Advances the time, and wakes the tasks that have slept long enough.
    pub(super) fn advance(&mut self, now: Ns) {
        self.now = now;
        self.fuel = FUEL;

        let reading = self.reading();
        while let Some(timer) = self.timers.first_entry().filter(|timer| timer.key().0 <= reading) {
            timer.remove().wake();
        }
    }

    /// Returns the simulated time at which the next task wakes up.
    pub(super) fn next_timer(&self) -> Option<Ns> {
        self.timers.keys().next().map(|(at, _)| self.clock.time_of(*at))
    }

    /// Counts one piece of work at the current instant. Returns `false` if there have been too many.
    pub(super) const fn burn(&mut self) -> bool {
        self.fuel = self.fuel.saturating_sub(1);
        !self.spins()
    }

    pub(super) const fn spins(&self) -> bool {
        self.fuel == 0
    }

    /// Returns whether the process still exists. The code of a driver runs on after a crash in a
    /// blocking file operation, and in destructors, but nothing that it does then counts.
    pub(super) fn is_alive(&self) -> bool {
        !self.has_ended && !self.disk.has_crashed()
    }

    pub(super) fn record(&mut self, deed: Deed) {
        if self.is_alive() {
            self.deeds.push(deed);
        }
    }

    /// Ends the process. Returns its requests, which would otherwise keep this state alive.
    pub(super) fn end(&mut self) -> Inbox<Request> {
        self.has_ended = true;
        core::mem::take(&mut self.requests)
    }

    /// Fires the first armed fault whose moment `occurs`.
    pub(super) fn trigger(&mut self, occurs: impl Fn(Moment) -> bool) {
        if self.crash.is_some() || !self.is_alive() {
            return;
        }
        let Some(fault) = self.triggers.take(self.id, occurs) else { return };

        if fault.is_crash() {
            self.arrange_crash(fault);
        } else {
            self.deeds.push(Deed::Triggered(fault));
        }
    }

    /// Makes the disk end the process in the middle of the file operation that `fault` selects.
    pub(super) fn arrange_crash(&mut self, fault: TriggeredFault) {
        let changes = u32::try_from(fault.after_outputs).unwrap_or(u32::MAX);
        if fault.moment == Moment::FileCreated {
            self.disk.crash_after_creation(changes);
        } else {
            self.disk.crash_after(changes);
        }
        self.crash = Some(fault);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paced_clock_reaches_a_reading_at_the_time_that_it_names() {
        let mut clock = Clock::new(5, Instant(1_000));
        clock.pace(15, 7, 3, 0);
        assert_eq!(clock.read(18), Instant(1_017));

        for reading in (1_011..1_100).map(Instant) {
            let time = clock.time_of(reading);
            assert!(clock.read(time) >= reading && clock.read(time - 1) < reading, "{reading:?}");
        }
    }

    #[test]
    fn a_slow_clock_falls_behind_and_never_reaches_the_last_reading() {
        let mut clock = Clock::new(0, Instant(0));
        clock.pace(0, 1_000, 1_000, -50_000_000);

        assert_eq!(clock.read(2_000), Instant(1_900));
        assert_eq!(clock.time_of(Instant(1_900)), 2_000);
        assert_eq!(clock.time_of(Instant(u64::MAX)), u64::MAX);
    }
}
