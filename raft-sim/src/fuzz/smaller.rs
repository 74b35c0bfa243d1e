//! Shrinks the schedule of a new finding during a fuzz campaign.

use std::path::PathBuf;

use super::{
    Watch,
    discover::FileWriter,
    finding::{self, Finding},
    fingerprint::Fingerprint,
    kin,
    shrink::{Keeper, Limits, SameFailure, Shrunk},
    trial::Failure,
    watched,
};
use crate::{
    error::CliError, files, outcome::RunOptions, schedule::Schedule, story, system::System,
    trace::document::write_schedule,
};

/// The result of shrinking a finding.
pub(super) struct ShrunkFinding {
    /// The shrinking statistics.
    pub(super) shrunk: Shrunk,
    /// The explanation of the shrunk run.
    pub(super) story: Option<String>,
    /// The fingerprints of related failures, such as those of small variations of the shrunk schedule.
    pub(super) related: Vec<Fingerprint>,
}

/// Shrinks the schedule of `finding` and rewrites its files. The result is returned even if nothing
/// can be written.
///
/// # Errors
/// Write errors are recorded in `writer` rather than returned.
pub(super) fn shrink_finding(
    system: &System,
    options: &RunOptions,
    failure: &Failure,
    finding: &Finding,
    events: u64,
    writer: &mut FileWriter,
    watch: &mut dyn Watch,
) -> Result<ShrunkFinding, CliError> {
    let directory = finding.folder();
    let target = SameFailure::new(
        system,
        options,
        failure.cause.clone(),
        failure.fingerprint,
        failure.event,
    );
    let mut keeper = ScheduleWriter { file: finding.schedule_file.clone(), writer, watch };
    // Use one thread, because the others are running the next seeds.
    let limits = Limits { jobs: 1, events };
    let (schedule, shrunk) = target.shrink(failure.schedule.clone(), limits, &mut keeper)?;

    let outcome = watched::traced(system, &schedule, options);
    keeper
        .writer
        .write(|| finding::write_run(&directory, system, options, &schedule, outcome.as_deref()));

    let story = outcome.and_then(|outcome| story::of_failure(&schedule, &outcome));
    let related =
        kin::related_fingerprints(system, options, &schedule, failure, &mut || keeper.stop());
    Ok(ShrunkFinding { shrunk, story, related })
}

struct ScheduleWriter<'a> {
    file: PathBuf,
    writer: &'a mut FileWriter,
    watch: &'a mut dyn Watch,
}

impl Keeper for ScheduleWriter<'_> {
    fn keep(&mut self, best: &Schedule) -> Result<(), CliError> {
        self.writer.write(|| files::write(&self.file, write_schedule(best).as_bytes()));
        Ok(())
    }

    fn stop(&mut self) -> bool {
        self.watch.stop().is_some()
    }

    fn progress(&mut self, so_far: &Shrunk) {
        self.watch.shrinking(so_far);
    }
}
