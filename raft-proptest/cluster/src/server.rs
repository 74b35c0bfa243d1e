//! One server of a test cluster: a node, its disk, its state machine and its clock.

use std::{
    collections::VecDeque,
    ops::{Deref, DerefMut},
};

use raft_core::{
    Apply, BootError, BootState, Configuration, HaltReason, Input, Instant, Node, Options, Output,
    ReadEntries, SnapshotId, SnapshotMeta, SnapshotTaken,
};

use crate::{
    Error,
    disk::{Contents, Disk, hard_state},
    history::History,
    invariants::Requests,
    machine::{Image, Machine},
};

const MILLION: i128 = 1_000_000;

/// The size that a server reports for a snapshot of its [`Machine`].
const MACHINE_SNAPSHOT_BYTES: u64 = 16;

/// The size that a server without a state machine reports for a snapshot.
const PLACEHOLDER_SNAPSHOT_BYTES: u64 = 64;

/// A server's clock. It reads `true time * rate_ppm / 1_000_000 + offset_ns`.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// How far the clock is ahead. A negative value means that it is behind.
    pub offset_ns: i128,
    /// The clock's speed, in millionths of true time.
    pub rate_ppm: u64,
}

impl Clock {
    /// A clock that shows true time.
    pub const EXACT: Self = Self { offset_ns: 0, rate_ppm: 1_000_000 };

    /// Returns the clock's reading at the true time `now`.
    #[must_use]
    pub fn read(self, now: Instant) -> Instant {
        clamp(i128::from(now.0) * i128::from(self.rate_ppm) / MILLION + self.offset_ns)
    }

    /// Returns the first true time at which the clock reads at least `reading`.
    #[must_use]
    pub fn true_time(self, reading: Instant) -> Instant {
        let rate = i128::from(self.rate_ppm.max(1));
        clamp(((i128::from(reading.0) - self.offset_ns) * MILLION + rate - 1) / rate)
    }

    /// Changes the offset so that the clock shows `reading` at the true time `now`.
    pub fn set(&mut self, now: Instant, reading: Instant) {
        let unshifted = Self { offset_ns: 0, ..*self }.read(now);
        self.offset_ns = i128::from(reading.0) - i128::from(unshifted.0);
    }
}

fn clamp(nanos: i128) -> Instant {
    Instant(u64::try_from(nanos.max(0)).unwrap_or(u64::MAX))
}

/// One server. It dereferences to its [`History`], so a test can write `server.applies`.
#[derive(Clone, Debug)]
pub struct Server {
    /// The node id.
    pub id: u64,
    /// The node of the latest boot. It stays readable after a crash.
    pub node: Node,
    /// Whether the server is running.
    pub up: bool,
    /// The reason in the `Halted` output of this boot, once the node has emitted one.
    pub halted: Option<HaltReason>,
    /// The options for the next boot.
    pub options: Options,
    /// The configuration that the first disk was created with.
    pub initial: Configuration,
    /// Whether the disk was created without a configuration, so that `initial` does not apply.
    pub blank: bool,
    /// The id of the next boot.
    pub next_boot: u64,
    /// The server's clock.
    pub clock: Clock,
    /// The server's disk.
    pub disk: Disk,
    /// The state machine. It is unused unless the disk stores [`Contents::Everything`].
    pub machine: Machine,
    /// The state machine fails when it applies this command.
    pub poison: Option<&'static str>,
    /// The apply queue: outputs that the state machine has not executed yet.
    pub lane: VecDeque<Output>,
    /// Snapshots that are captured but not yet durable.
    pub takes: VecDeque<(SnapshotId, Image)>,
    /// Requests to read entries from the disk, oldest first. They stay until the test removes them.
    pub fetches: Vec<ReadEntries>,
    /// Writes complete only when the test completes them.
    pub slow_disk: bool,
    /// The state machine executes its queue only when the test asks it to.
    pub slow_apply: bool,
    /// Reads from the disk complete only when the test completes them.
    pub slow_reads: bool,
    /// Captured snapshots become durable only when the test finishes them.
    pub slow_takes: bool,
    /// The test may give the node further inputs before it has polled all outputs.
    pub late_polls: bool,
    /// The server's outputs, if the cluster records them.
    pub history: History,
    pub(crate) requests: Requests,
}

impl Deref for Server {
    type Target = History;

    fn deref(&self) -> &History {
        &self.history
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut History {
        &mut self.history
    }
}

impl Server {
    /// Creates a server that has not booted yet.
    ///
    /// # Errors
    /// Fails only if the core cannot boot from an empty disk with the default options.
    pub fn new(disk: Disk, initial: Configuration, options: Options) -> Result<Self, Error> {
        // A placeholder node with an empty disk fills the field until the first boot, which may
        // fail.
        let blank = Disk::empty(hard_state(1)).boot(1, &Configuration::default());
        let node = Node::boot(Options::default(), blank, Instant(0))
            .map_err(|error| format!("a node cannot boot from an empty disk: {error}"))?;

        let id = disk.hard.node.0;
        Ok(Self {
            id,
            requests: Requests::new(&node),
            node,
            up: false,
            halted: None,
            options,
            blank: initial.is_blank(),
            initial,
            next_boot: id.saturating_mul(1_000),
            clock: Clock::EXACT,
            disk,
            machine: Machine::default(),
            poison: None,
            lane: VecDeque::new(),
            takes: VecDeque::new(),
            fetches: Vec::new(),
            slow_disk: false,
            slow_apply: false,
            slow_reads: false,
            slow_takes: false,
            late_polls: false,
            history: History::default(),
        })
    }

    /// Simulates a power loss that the first `kept` pending writes survive. Returns the number of
    /// lost writes.
    ///
    /// # Errors
    /// Fails if a surviving write does not fit the disk's contents.
    pub fn crash(&mut self, kept: usize) -> Result<usize, Error> {
        self.up = false;
        self.lane.clear();
        self.takes.clear();
        self.disk.crash(kept)
    }

    /// Boots a node from the disk at the true time `now`, and drops all unfinished work except
    /// `fetches`. `change` may edit the disk's summary first, for example to simulate a faulty driver.
    ///
    /// # Errors
    /// Returns the node's error if it rejects the summary or the options.
    pub fn boot(
        &mut self,
        now: Instant,
        change: impl FnOnce(&mut BootState),
    ) -> Result<(), BootError> {
        self.lane.clear();
        self.takes.clear();
        self.disk.pending.clear();
        self.disk.stages.clear();

        let initial = if self.blank { Configuration::default() } else { self.initial.clone() };
        let mut boot = self.disk.boot(self.next_boot, &initial);
        self.next_boot = self.next_boot.saturating_add(1);
        change(boot.tamper());

        self.node = Node::boot(self.options.clone(), boot, self.clock.read(now))?;
        self.machine =
            self.disk.snapshot.as_ref().map_or_else(Machine::default, |image| image.machine);
        self.requests = Requests::new(&self.node);
        self.up = true;
        self.halted = None;
        Ok(())
    }

    /// Returns the true time at which a running node needs its next tick.
    #[must_use]
    pub fn due(&self) -> Option<Instant> {
        if !self.up {
            return None;
        }
        self.node.deadline().map(|deadline| self.clock.true_time(deadline))
    }

    pub(crate) fn has_machine(&self) -> bool {
        self.disk.contents == Contents::Everything
    }

    /// Executes the oldest output of the apply queue. Returns the input that reports the result to
    /// the node, or `None` if the queue is empty or the output only captured a snapshot.
    ///
    /// # Errors
    /// Fails if the output does not continue from the state machine's applied index.
    pub fn execute_next(&mut self) -> Result<Option<Input>, Error> {
        match self.lane.pop_front() {
            Some(Output::Apply(apply)) => self.apply(&apply).map(Some),
            Some(Output::TakeSnapshot { id, meta }) => self.capture(id, *meta),
            Some(Output::InstallSnapshot(meta)) => {
                if self.has_machine() {
                    self.install(&meta)?;
                }
                Ok(Some(Input::Applied(meta.index())))
            }
            Some(other) => Err(format!("{other:?} does not belong in the apply queue").into()),
            None => Ok(None),
        }
    }

    /// Executes the whole apply queue and returns only the last report.
    ///
    /// # Errors
    /// Fails like [`Server::execute_next`].
    pub fn execute_all(&mut self) -> Result<Option<Input>, Error> {
        let mut last = None;
        while !self.lane.is_empty() {
            last = self.execute_next()?.or(last);
        }
        Ok(last)
    }

    fn apply(&mut self, apply: &Apply) -> Result<Input, Error> {
        if self.has_machine() {
            for at in apply.entries.iter() {
                if apply.skipped {
                    self.machine.skip(at.position)?;
                } else if self.poison.is_some_and(|text| text.as_bytes() == at.entry.payload) {
                    return Ok(Input::ApplyFailed(at.position.index));
                } else {
                    self.machine.apply(at.position, at.entry)?;
                }
            }
        }

        let last = apply
            .entries
            .last()
            .ok_or_else(|| "the node emitted an Apply with no entries".to_owned())?;
        Ok(Input::Applied(last.index))
    }

    pub(crate) fn capture(
        &mut self,
        id: SnapshotId,
        mut meta: SnapshotMeta,
    ) -> Result<Option<Input>, Error> {
        let index = meta.index().0;
        let machine = self.machine;
        if !self.has_machine() {
            meta.digest = index;
            meta.size_bytes = PLACEHOLDER_SNAPSHOT_BYTES;
            self.takes.push_back((id, Image::without_data(meta)));
            return Ok(None);
        }

        if self.node.apply_halted().is_some() {
            // The state machine failed before it reached the snapshot's index.
            return Ok(Some(Input::SnapshotFailed(id)));
        }
        if machine.applied != index {
            return Err(Error::broken(
                "snapshot-agrees",
                format!(
                    "n{} takes a snapshot at index {index}, but its state machine \
                     is at index {}",
                    self.id, machine.applied
                ),
            ));
        }

        meta.digest = machine.hash;
        meta.size_bytes = MACHINE_SNAPSHOT_BYTES;
        self.takes.push_back((id, Image { meta, machine }));
        Ok(None)
    }

    fn install(&mut self, meta: &SnapshotMeta) -> Result<(), Error> {
        let id = self.id;
        let index = meta.index().0;
        let applied = self.machine.applied;

        let fail = |why| format!("n{id} installs the snapshot at index {index}, but {why}");
        let image = self.disk.image(meta).ok_or_else(|| fail("it is not on disk".to_owned()))?;
        if applied >= index {
            return Err(fail(format!("its state machine is already at index {applied}")).into());
        }

        self.machine = image.machine;
        Ok(())
    }

    /// Makes the oldest captured snapshot durable and returns the input that reports it.
    pub fn finish_take(&mut self) -> Option<Input> {
        let (id, image) = self.takes.pop_front()?;
        let taken =
            SnapshotTaken { id, digest: image.meta.digest, size_bytes: image.meta.size_bytes };
        self.disk.keep(image);
        Some(Input::SnapshotTaken(taken))
    }

    /// Reads the requested entries from the disk and returns the input that reports them.
    #[must_use]
    pub fn read_entries(&self, request: ReadEntries) -> Input {
        let entries = self.disk.read(request.first, request.last, request.bytes_max);
        Input::EntriesRead { id: request.id, entries }
    }
}
