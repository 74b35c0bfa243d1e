//! A failure that was not seen before: confirmed, told, written, and made smaller.
//!
//! It is told before anything is written. A disk that refuses ends neither the campaign nor the story:
//! what could not be written is said, with the words that show it again.

use super::{
    Campaign, CampaignResult, Watch, finding, place,
    smaller::{self, ShrunkFinding},
    trial::{Failure, Trial},
};
use crate::{error::CliError, random::token::SeedToken, story};

/// Writes until the first refusal, and keeps that.
#[derive(Debug, Default)]
pub(super) struct FileWriter {
    error: Option<CliError>,
}

impl FileWriter {
    /// Does `write` unless one was refused before.
    pub(super) fn write(&mut self, write: impl FnOnce() -> Result<(), CliError>) {
        if self.error.is_none() {
            self.error = write().err();
        }
    }

    pub(super) const fn error(&self) -> Option<&CliError> {
        self.error.as_ref()
    }

    pub(super) fn into_error(self) -> Option<CliError> {
        self.error
    }
}

/// Where a failure comes from.
pub(super) enum Source<'a> {
    Seed(&'a Trial),
    /// A schedule of a corpus, by the words that run it again.
    Corpus(String),
}

/// Takes in the first failure of its kind.
///
/// # Errors
/// When the schedule cannot be made smaller; refused writes are told.
pub(super) fn discover(
    campaign: &Campaign,
    shrink_events: u64,
    result: &mut CampaignResult,
    failure: &Failure,
    source: &Source<'_>,
    watch: &mut dyn Watch,
) -> Result<(), CliError> {
    let recipe = &campaign.recipe;
    let (system, options) = (&recipe.system, &campaign.options);
    let (seed, again) = match source {
        Source::Seed(trial) => {
            (Some(trial.seed), format!("run --seed {} {}", trial.seed, recipe.flags()))
        }
        Source::Corpus(again) => (None, again.clone()),
    };
    let again = again + &system.disabling_flags(options);
    let token = seed
        .filter(|_| recipe.is_plain())
        .map(|seed| SeedToken { profile: recipe.profile.clone(), seed });
    let (finding, outcome) =
        finding::confirm(system, options, failure, seed, token, &campaign.findings_folder);
    watch.found(&finding);
    let (folder, saved_schedule) = (finding.folder(), finding::saved_schedule(failure));
    let mut disk = FileWriter::default();
    disk.write(|| {
        finding::write_run(&folder, system, options, &saved_schedule, outcome.as_deref())
    });
    let mut story =
        outcome.as_deref().and_then(|outcome| story::of_failure(&saved_schedule, outcome));
    // Each smaller schedule that hangs as well would cost a thread that cannot be ended.
    if shrink_events > 0 && finding.confirmed && !failure.cause.hangs() {
        let ShrunkFinding { shrunk, story: small, beside } = smaller::shrink_finding(
            system,
            options,
            failure,
            &finding,
            shrink_events,
            &mut disk,
            watch,
        )?;
        result.findings.add_shrunk(finding.fingerprint, shrunk);
        result.findings.add_beside(finding.fingerprint, beside);
        story = Some(format!("{}\n\n{}", shrunk.told(), small.unwrap_or_default()));
    }
    watch.written(&finding, &story.unwrap_or_default());
    if let Some(why) = disk.into_error() {
        place::release(&folder);
        watch.unwritten(&finding, &why, &again);
        result.findings.add_unwritten(finding.fingerprint, again);
    }
    // What hangs is not tried again.
    result.unconfirmed += u64::from(!finding.confirmed && !failure.cause.hangs());
    result.findings.add(finding);
    Ok(())
}
