//! Handles a failure with a new fingerprint: confirms it, reports it, writes its files and shrinks
//! it.
//!
//! The failure is reported before anything is written. A write error does not stop the fuzz
//! campaign or suppress the explanation. It is reported together with a command that reproduces the
//! failure without files.

use super::{
    Campaign, CampaignResult, Watch, finding, place,
    smaller::{self, ShrunkFinding},
    trial::{Failure, Trial},
};
use crate::{
    error::CliError, files, random::token::SeedToken, story, trace::document::write_schedule,
};

/// A guard that performs writes until one fails, and then keeps that error.
#[derive(Debug, Default)]
pub(super) struct FileWriter {
    error: Option<CliError>,
}

impl FileWriter {
    /// Calls `write` unless an earlier write has failed.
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

/// The origin of a failing run.
pub(super) enum Source<'a> {
    Seed(&'a Trial),
    /// A corpus schedule, with the command-line arguments that replay it.
    Corpus(String),
}

impl Source<'_> {
    const fn seed(&self) -> Option<u64> {
        match self {
            Self::Seed(trial) => Some(trial.seed),
            Self::Corpus(_) => None,
        }
    }

    /// Returns the command-line arguments that repeat the run without the files of its finding.
    fn rerun_args(&self, campaign: &Campaign) -> String {
        let recipe = &campaign.recipe;
        let args = match self {
            Self::Seed(trial) => format!("run --seed {} {}", trial.seed, recipe.flags()),
            Self::Corpus(replay) => {
                let (flag, value) = recipe.system.flag();
                format!("{replay} {flag} {}", finding::quoted(value))
            }
        };
        args + &recipe.system.disabling_flags(&campaign.options)
    }
}

/// Processes the first failure with a given fingerprint and adds it to `result` as a finding.
///
/// # Errors
/// Fails if shrinking fails. Write errors are reported to `watch` instead.
pub(super) fn discover(
    campaign: &Campaign,
    shrink_events: u64,
    result: &mut CampaignResult,
    failure: &Failure,
    source: &Source<'_>,
    watch: &mut dyn Watch,
) -> Result<(), CliError> {
    let recipe = &campaign.recipe;
    let system = &recipe.system;
    let options = &campaign.options;
    let seed = source.seed();
    let rerun_args = source.rerun_args(campaign);
    let token = match seed {
        Some(seed) if recipe.is_plain() => {
            Some(SeedToken { profile: recipe.profile.clone(), seed })
        }
        _ => None,
    };

    let (finding, outcome) =
        finding::confirm(system, options, failure, seed, token, &campaign.findings_folder);
    let fingerprint = finding.fingerprint;
    result.findings.add(finding.clone());
    if result.findings.earlier_with_same_cause(fingerprint).is_none() {
        watch.found(&finding);
    }

    let directory = finding.folder();
    let saved_schedule = finding::saved_schedule(failure);
    let mut writer = FileWriter::default();
    writer.write(|| {
        finding::write_run(&directory, system, options, &saved_schedule, outcome.as_deref())
    });
    let drawn = write_schedule(&saved_schedule);
    writer.write(|| files::write(&directory.join("drawn.json"), drawn.as_bytes()));

    let mut story =
        outcome.as_deref().and_then(|outcome| story::of_failure(&saved_schedule, outcome));
    // Do not shrink a hang, because each candidate that also hangs would leak a thread.
    if shrink_events > 0 && finding.confirmed && !failure.cause.hangs() {
        let ShrunkFinding { shrunk, story: shrunk_story, related } = smaller::shrink_finding(
            system,
            options,
            failure,
            &finding,
            shrink_events,
            &mut writer,
            watch,
        )?;
        result.findings.add_shrunk(finding.fingerprint, shrunk);
        result.findings.add_beside(finding.fingerprint, related);
        story = Some(format!("{}\n\n{}", shrunk.told(), shrunk_story.unwrap_or_default()));
    }

    match result.findings.earlier_with_same_cause(fingerprint) {
        Some(earlier) => watch.repeated(&finding, earlier),
        None => watch.written(&finding, &story.unwrap_or_default()),
    }

    if let Some(why) = writer.into_error() {
        place::release(&directory);
        watch.unwritten(&finding, &why, &rerun_args);
        result.findings.add_unwritten(finding.fingerprint, rerun_args);
    }

    if finding.is_unreproduced() {
        result.unconfirmed += 1;
    }
    Ok(())
}
