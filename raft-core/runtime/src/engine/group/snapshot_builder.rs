//! Builds the snapshots of a serde state while its state machine keeps applying commands.
//!
//! Such a state has no cheap copy, so commands would wait while it is encoded. That is acceptable only
//! for a small state. For any other, the upkeep thread does what a restart would do: it loads the
//! previous snapshot into a second state machine, and applies the entries since.
//!
//! ```text
//! small state:  encode on the state machine's thread ──► check ──► write
//! otherwise:    load ──► read ◄──► apply ──► encode ───────┘
//! ```
//!
//! The job of each [`Stage`] owns all the data and returns the next one, so a shutdown waits for one job.

use std::{
    ops::ControlFlow,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use raft_core::{
    Entries, GroupId, Instant, LogIndex, SnapshotId,
    driver::StoredSnapshot,
    rsm::{Draft, Format, FormatError, Job, MachineHalf, Save},
};

use super::GroupOutput;
use crate::{
    Replicated,
    boundary::{self, contain},
    engine::{Queue, Work},
    store::{Snapshots, Storage},
    util::lock,
};

/// The size of the previous snapshot and the commands since, up to which a state counts as small.
const SMALL_BYTES: u64 = 4 << 20;
/// That size after a quick check. It exceeds the log at which a snapshot is due, so that the commands of a
/// small state are not applied twice.
const SMALL_BYTES_IF_QUICK: u64 = 32 << 20;
/// The duration up to which a check is quick. It reads the state three times, and encoding does so once.
const QUICK_CHECK_NS: u64 = 300_000_000;

/// Decides how each snapshot is built, and starts its stages.
pub(super) struct SnapshotBuilder {
    /// The captured state before the first command. Without it, there can be no second state machine.
    pub(super) initial: Option<Bytes>,
    /// The lowest index of a snapshot from which the log can be replayed.
    replayable_from: LogIndex,
    small_bytes: u64,
    check_began_at: Instant,
}

/// The data from which a second state machine starts.
pub(super) struct Base {
    initial: Bytes,
    snapshot: StoredSnapshot,
}

/// A second state machine that is catching up with the entry of `draft`.
pub(super) struct Replay<F: Format> {
    draft: Draft,
    machine: MachineHalf<F>,
    base: LogIndex,
}

/// A draft, and where its state comes from.
pub(super) enum Source {
    Replay(Draft, Box<Base>, Snapshots),
    Encoded(Draft, Result<Vec<u8>, FormatError>),
}

/// The work that a snapshot needs next.
pub(super) enum Stage<F: Format> {
    Source(Source),
    Read(Replay<F>),
    /// Contains the next entries, or the reason why they could not be read.
    Apply(Replay<F>, Result<Entries, String>),
    Ended(Ending<F>),
}

pub(super) enum Ending<F: Format> {
    Finished(Box<Save<F>>),
    Unwritable(SnapshotId, FormatError),
    NotReplayed { id: SnapshotId, base: LogIndex, reason: String },
}

impl SnapshotBuilder {
    pub(super) const fn new() -> Self {
        Self {
            initial: None,
            replayable_from: LogIndex::ZERO,
            small_bytes: SMALL_BYTES,
            check_began_at: Instant(0),
        }
    }

    /// Records that the group has skipped the entry at `index`, which a replay would apply.
    pub(super) fn on_skipped(&mut self, index: LogIndex) {
        self.replayable_from = self.replayable_from.max(index);
    }

    /// Returns the base for the snapshot that follows `newest` and `log_bytes` of commands, or `None` if
    /// the replica's own state machine is to be encoded.
    pub(super) fn base(
        &self,
        newest: Option<&StoredSnapshot>,
        log_bytes: u64,
    ) -> Option<Box<Base>> {
        let (initial, newest) = self.initial.as_ref().zip(newest)?;
        if newest.meta.lacks_data() || newest.meta.index() < self.replayable_from {
            return None;
        }

        let state_bytes = newest.meta.size_bytes.max(initial.len() as u64);
        if state_bytes.saturating_add(log_bytes) < self.small_bytes {
            return None;
        }
        Some(Box::new(Base { initial: initial.clone(), snapshot: newest.clone() }))
    }

    /// Returns the output that runs `stage`, or how the snapshot has ended.
    pub(super) fn start<F: Format + Replicated + Send>(
        &mut self,
        now: Instant,
        group: GroupId,
        stage: Stage<F>,
    ) -> ControlFlow<Ending<F>, GroupOutput> {
        let work = match stage {
            Stage::Source(Source::Replay(draft, base, files)) => {
                work::<F>(Queue::Upkeep, group, move || load(draft, *base, files))
            }
            Stage::Read(replay) => {
                let on_log = move |storage: Arc<Mutex<Storage>>| {
                    work(Queue::Log, group, move || replay.read(group, &mut lock(&storage)))
                };
                return ControlFlow::Continue(GroupOutput::RunOnLog(Box::new(on_log)));
            }
            Stage::Apply(replay, entries) => {
                work(Queue::Upkeep, group, move || replay.apply(entries))
            }
            Stage::Source(Source::Encoded(draft, state)) => {
                self.check_began_at = now;
                work::<F>(Queue::Upkeep, group, move || Stage::Ended(check(draft, state)))
            }
            Stage::Ended(ending) => {
                self.on_ended(now, &ending);
                return ControlFlow::Break(ending);
            }
        };
        ControlFlow::Continue(GroupOutput::Run(work))
    }

    fn on_ended<F: Format>(&mut self, now: Instant, ending: &Ending<F>) {
        match ending {
            Ending::Finished(_) => {
                let is_quick = now.since(self.check_began_at) <= QUICK_CHECK_NS;
                self.small_bytes = if is_quick { SMALL_BYTES_IF_QUICK } else { 0 };
            }
            Ending::NotReplayed { base, .. } => {
                self.replayable_from = self.replayable_from.max(base.next());
            }
            Ending::Unwritable(..) => {}
        }
    }
}

fn work<F: Format + Replicated + Send>(
    queue: Queue,
    group: GroupId,
    job: impl FnOnce() -> Stage<F> + Send + 'static,
) -> Work {
    Work::new(queue, Some(group), false, job)
}

impl Source {
    /// Chooses the source of `draft`. This runs on the thread of `machine`, which is at its entry.
    pub(super) fn of<F: Format>(
        draft: Draft,
        base: Option<Box<Base>>,
        machine: &MachineHalf<F>,
        files: &Snapshots,
    ) -> Self {
        // A second state machine would lack the fields that serde skips, which `apply` may read.
        let is_whole = || contain(F::partial_structs).is_ok_and(|names| names.is_empty());

        match base {
            // An export replaces a corrupt snapshot at the same index.
            Some(base) if base.snapshot.meta.index() < draft.index() && is_whole() => {
                Self::Replay(draft, base, files.reopen())
            }
            _ => Self::encode(draft, machine),
        }
    }

    fn encode<F: Format>(draft: Draft, machine: &MachineHalf<F>) -> Self {
        let state = contain(|| draft.encode(machine)).unwrap_or(Err(FormatError::Unsupported));
        Self::Encoded(draft, state)
    }
}

fn load<F: Format>(draft: Draft, base: Base, mut files: Snapshots) -> Stage<F> {
    let Base { initial, snapshot } = base;
    let loaded = contain(|| {
        let mut machine =
            draft.begin_copy(initial, &snapshot.meta).map_err(|error| error.to_string())?;
        machine.set_boundary(boundary::FOR_CORE);
        if snapshot.meta.size_bytes > 0 {
            let installed = files.install(&mut machine, &snapshot.meta, snapshot.file());
            installed.map_err(|error| error.to_string())?;
        }
        Ok(machine)
    });

    let base = snapshot.meta.index();
    match loaded.unwrap_or_else(|panic| Err(format!("it panicked: {panic}"))) {
        Ok(machine) => Stage::Read(Replay { draft, machine, base }),
        Err(reason) => Stage::Ended(Ending::NotReplayed { id: draft.id(), base, reason }),
    }
}

impl<F: Format> Replay<F> {
    fn read(self, group: GroupId, storage: &mut Storage) -> Stage<F> {
        let entries = storage.read_from(group, self.machine.applied().next());
        Stage::Apply(self, entries.map_err(|error| error.to_string()))
    }

    fn apply(mut self, entries: Result<Entries, String>) -> Stage<F> {
        let applied = entries.and_then(|entries| self.apply_entries(entries));
        let Self { draft, machine, base } = self;

        let next = match applied {
            Ok(()) if machine.applied() < draft.index() => {
                return Stage::Read(Self { draft, machine, base });
            }
            Ok(()) => Stage::Source(Source::encode(draft, &machine)),
            Err(reason) => Stage::Ended(Ending::NotReplayed { id: draft.id(), base, reason }),
        };
        let _ = contain(|| drop(machine));
        next
    }

    fn apply_entries(&mut self, entries: Entries) -> Result<(), String> {
        let next = self.machine.applied().next();
        let is_next = entries.first() == Some(next);
        let job: Option<Job<F>> = self.draft.replay(entries).filter(|_| is_next);
        let job = job.ok_or_else(|| format!("the log no longer has entry {next}"))?;

        let applied = contain(|| {
            self.machine.run(job);
            drop(self.machine.take_events());
        });
        applied.map_err(|panic| format!("it panicked: {panic}"))?;
        self.machine.stopped().map_or(Ok(()), |stop| Err(stop.to_string()))
    }
}

fn check<F: Format>(draft: Draft, state: Result<Vec<u8>, FormatError>) -> Ending<F> {
    let id = draft.id();
    let checked = contain(|| Ok(Ending::Finished(Box::new(draft.finish::<F>(state?)?))));

    let checked = checked.unwrap_or(Err(FormatError::Unsupported));
    checked.unwrap_or_else(|error| Ending::Unwritable(id, error))
}
