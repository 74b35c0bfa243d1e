//! The work of a group that runs outside the engine: calls into the state machine, and operations on
//! snapshot files.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::{
    LogIndex, LogPosition, SnapshotMeta,
    client::protocol::{Book, Operated},
    driver::{FileReport, FileWork, SnapshotFile},
    rsm::{ComparisonId, DatabaseError, EventQueue, Format, HostFailure, Job, MachineHalf, Report},
    server::{Fact, FileTask, MachineTask},
};

use super::{
    Requester,
    comparison::{Digested, ReloadCheck},
    purges::{StateCopy, Verdicts},
    snapshot_builder::{Base, Source},
    state_checks::{FinalState, check_loaded, check_types},
};
use crate::{
    Error, Result,
    boundary::{Panic, contain},
    engine::Decision,
    error::loading_panicked,
    schema::Schema,
    store::{Lifetime, Snapshots},
};

/// The number of commands that a new leader reports again, from its time as a follower.
const COMMANDS_REPORTED_AGAIN: usize = 1_024;

pub(super) enum Task<F: Format> {
    Core(MachineTask<F>),
    /// Begins the snapshot that the job requests, in a second state machine if there is a base for one.
    Snapshot(Job<F>, Option<Box<Base>>),
    /// Starts to report the commands after this position.
    ReportCommands(LogPosition),
    /// Begins to check the digest that the previous task has computed for this comparison.
    CheckReload(ComparisonId),
    /// Describes the state with which the next start is compared.
    RecordState,
    /// Encodes the state, on which commands are then tried.
    CopyState,
    /// Asks for the size of the state, which is quick.
    Measure,
}

impl<F: Format> Task<F> {
    /// Returns whether this task may read or replace the whole state.
    pub(super) fn is_upkeep(&self) -> bool {
        match self {
            Self::Core(MachineTask::Run(job)) => job.comparison().is_some(),
            Self::ReportCommands(_) | Self::Measure => false,
            _ => true,
        }
    }
}

/// A state machine, with the files from which it loads snapshots.
pub(super) struct MachineWorker<F: Format> {
    pub(super) machine: MachineHalf<F>,
    files: Snapshots,
    schema: Arc<Schema>,
    /// The state before the restart, until the state machine has reached its entry.
    expected: Option<FinalState>,
    applied_at_start: LogIndex,
    /// The application version whose recorded types have been checked.
    checked_version: Option<u32>,
    /// Set if the state is known to be wrong. The record of the earlier state is then kept.
    failure: Option<Error>,
}

/// The result of a group's work.
pub(super) enum Done<F: Format> {
    Machine(Result<Progress<F>>),
    Digest(Digested),
    Tried(Verdicts),
    File {
        fact: Option<Fact<F, Requester>>,
        response: Option<(Requester, u64, Operated)>,
        warning: Option<Decision>,
    },
}

pub(super) struct Progress<F: Format> {
    pub(super) events: EventQueue<F>,
    pub(super) report: Option<Report>,
    /// The snapshots that have begun.
    pub(super) snapshots: Vec<Source>,
    pub(super) addresses: Arc<Book>,
    /// The result of [`Task::CheckReload`].
    pub(super) reload_check: Option<(ComparisonId, ReloadCheck)>,
    /// The result of [`Task::RecordState`].
    pub(super) recorded_state: Option<FinalState>,
    /// The result of [`Task::CopyState`].
    pub(super) state_copy: Option<StateCopy>,
    /// The result of [`Task::Measure`], which is `u64::MAX` for a state of unknown size.
    pub(super) state_bytes: Option<u64>,
}

const fn database_error(failure: HostFailure) -> Error {
    Error::Database(DatabaseError::Failed(failure))
}

impl<F: Format> MachineWorker<F> {
    pub(super) fn new(mut machine: MachineHalf<F>, files: Snapshots, schema: Arc<Schema>) -> Self {
        machine.describe_state(schema.state_description());
        Self {
            applied_at_start: machine.applied(),
            machine,
            files,
            schema,
            expected: None,
            checked_version: None,
            failure: None,
        }
    }

    pub(super) fn expect(&mut self, state: Option<FinalState>) {
        self.expected = state;
    }

    pub(super) fn run(&mut self, tasks: Vec<Task<F>>) -> Result<Progress<F>> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }

        let progress =
            self.run_tasks(tasks).inspect_err(|error| self.failure = Some(error.clone()));
        // Results that were computed after a failure of the database may be wrong.
        self.machine.database_failure().map_or(progress, |failure| Err(database_error(failure)))
    }

    fn run_tasks(&mut self, tasks: Vec<Task<F>>) -> Result<Progress<F>> {
        let mut snapshots = Vec::new();
        let mut reload_check = None;
        let mut recorded_state = None;
        let mut state_copy = None;
        let mut state_bytes = None;
        for task in tasks {
            match task {
                Task::Snapshot(job, base) if self.expected.is_none() => {
                    match self.machine.draft(job) {
                        Ok(draft) => {
                            snapshots.push(Source::of(draft, base, &self.machine, &self.files));
                        }
                        Err(job) => self.run_job(job),
                    }
                }
                Task::Core(MachineTask::Run(job)) | Task::Snapshot(job, _) => {
                    match &self.expected {
                        Some(expected) => self.replay(job, expected.index)?,
                        None => self.run_job(job),
                    }
                }
                Task::Core(MachineTask::Install(meta, file)) => self.install(&meta, file)?,
                Task::ReportCommands(log_end) => {
                    self.machine.report_commands(COMMANDS_REPORTED_AGAIN, log_end);
                }
                Task::RecordState => recorded_state = self.final_state(),
                Task::CopyState => state_copy = Some(StateCopy::of(self.machine.machine())),
                Task::Measure => {
                    let hint = contain(|| self.machine.machine().size_hint());
                    let hint = hint.ok().flatten().unwrap_or(u64::MAX);
                    state_bytes = Some(hint.saturating_add(self.machine.recorded_bytes()));
                }
                Task::CheckReload(id) => {
                    reload_check = Some((id, ReloadCheck::begin(&mut self.machine)?));
                }
            }
        }

        if self.machine.recorded_types().is_some()
            && self.checked_version != Some(self.machine.version())
        {
            check_types(&self.machine, &self.schema)?;
            self.checked_version = Some(self.machine.version());
        }

        Ok(Progress {
            events: self.machine.take_events(),
            report: self.machine.report(),
            snapshots,
            addresses: Arc::clone(self.machine.addresses()),
            reload_check,
            recorded_state,
            state_copy,
            state_bytes,
        })
    }

    fn run_job(&mut self, job: Job<F>) {
        let result = contain(|| self.machine.run(job));
        recover(&mut self.machine, result);
    }

    /// Runs `job`, and pauses at `final_index` to compare the state with the one before the restart.
    fn replay(&mut self, job: Job<F>, final_index: LogIndex) -> Result<()> {
        self.compare_if_due()?; // A snapshot may end at that index.
        if job.skipped().is_some() {
            // The earlier state may include the effect of the skipped entry.
            self.expected = None;
        }
        // The state at the start needs no check, so it can serve local reads without a majority.
        let is_unchanged =
            self.machine.applied() == self.applied_at_start && job.output().is_none();
        if self.expected.is_none() || is_unchanged {
            self.run_job(job);
            return Ok(());
        }

        // A query would return a wrong state, and a snapshot would make it permanent.
        let (head, tail) = job.split_after(final_index);
        let result = contain(|| self.machine.run_unverified(head));
        recover(&mut self.machine, result);
        self.compare_if_due()?;

        if let Some(tail) = tail {
            self.run_job(tail);
        }
        Ok(())
    }

    fn compare_if_due(&mut self) -> Result<()> {
        match self.expected.take_if(|state| state.index <= self.machine.applied()) {
            Some(expected) => expected.check(&self.machine),
            None => Ok(()),
        }
    }

    fn install(&mut self, meta: &SnapshotMeta, file: Option<SnapshotFile>) -> Result<()> {
        match contain(|| self.files.install(&mut self.machine, meta, file)) {
            Ok(installed) => installed?,
            Err(panic) if self.machine.applied() < meta.index() => {
                return Err(loading_panicked(&panic));
            }
            // An install also runs the jobs that waited for it, and one of those may panic.
            Err(panic) => recover(&mut self.machine, Err(panic)),
        }
        check_loaded(&self.machine, &self.schema)
    }

    /// Returns the state with which the next start is compared, unless that is still the earlier one.
    pub(super) fn final_state(&self) -> Option<FinalState> {
        if self.expected.is_some() || self.failure.is_some() {
            None
        } else {
            FinalState::of(&self.machine)
        }
    }
}

/// Lets `machine` clean up if a job has panicked. That runs the queued jobs, each of which may panic in
/// turn.
fn recover<F: Format>(machine: &mut MachineHalf<F>, mut result: Result<(), Panic>) {
    while let Err(Panic(message)) = result {
        result = contain(|| machine.on_panic(&message));
    }
}

pub(super) fn run_file_task<F: Format>(
    files: &mut Snapshots,
    task: FileTask<F, Requester>,
) -> Done<F> {
    let mut fact = None;
    let mut response = None;
    let mut warning = None;

    match task {
        FileTask::Save(file, mut save) => {
            let saved = write_snapshot(files, file, &mut save.image, F::IS_ON_DISK);
            if let Some(failure) = save.image.failure() {
                return Done::Machine(Err(database_error(failure)));
            }

            fact =
                Some(if saved.is_ok() { Fact::Saved(file, save) } else { Fact::NotSaved(save.id) });
            warning = saved.err();
        }
        FileTask::Transfer(work) => {
            let (report, failure) = transfer(files, work);
            fact = report.map(Fact::File);
            warning = failure;
        }
        FileTask::Piece { to: (caller, number), file, offset, len } => {
            let reply = match files.read_piece(file, offset, len) {
                Ok(piece) => Operated::Piece(piece),
                Err(error) => Operated::Refused(error.to_string()),
            };
            response = Some((caller, number, reply));
        }
        FileTask::Remove(name) => {
            let failure = files.remove(&name).err();
            warning = failure.map(|error| Decision::SnapshotNotRemoved { error: error.into() });
        }
    }

    Done::File { fact, response, warning }
}

/// Writes a snapshot or the export of a database. Returns the warning if that fails.
fn write_snapshot(
    files: &Snapshots,
    file: SnapshotFile,
    image: &mut dyn Iterator<Item = Bytes>,
    is_export: bool,
) -> Result<(), Decision> {
    // The export of a database only feeds transfers, which verify its digest.
    let lifetime = if is_export { Lifetime::UntilRestart } else { Lifetime::Durable };
    match contain(|| files.write(file, image, lifetime)) {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(Decision::SnapshotNotWritten { is_export, error: error.into() }),
        Err(panic) => Err(Decision::SnapshotPanicked { is_export, panic: panic.to_string() }),
    }
}

/// Does the work of a snapshot transfer. Returns its report, and the warning if it has failed.
fn transfer(files: &mut Snapshots, work: FileWork) -> (Option<FileReport>, Option<Decision>) {
    match files.transfer(&work) {
        Ok(bytes) => (work.report(Some(bytes)), None),
        Err(error) => {
            (work.report(None), Some(Decision::SnapshotTransferFailed { error: error.into() }))
        }
    }
}
