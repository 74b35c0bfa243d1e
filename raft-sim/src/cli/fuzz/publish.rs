//! Publishes the result of a fuzz campaign to a JUnit file and, when running there, to GitHub
//! Actions.

use std::{
    env,
    fs::OpenOptions,
    io::Write,
    path::{Path, PathBuf},
};

use crate::{
    cli::print,
    error::CliError,
    exit::Exit,
    files,
    report::{Report, github, junit},
};

/// The destinations for a result in addition to the terminal.
#[derive(Debug)]
pub(in crate::cli) struct CiReporter<'a> {
    junit: Option<&'a Path>,
    /// Whether the process runs in GitHub Actions, which interprets workflow commands in its
    /// output.
    github: bool,
    /// The file that receives the GitHub step summary.
    summary: Option<PathBuf>,
}

impl<'a> CiReporter<'a> {
    /// Creates the destinations from the requested JUnit path and the environment variables of
    /// GitHub Actions.
    pub(in crate::cli) fn new(junit: Option<&'a Path>) -> Self {
        let github = env::var_os("GITHUB_ACTIONS").is_some_and(|value| value == "true");
        let summary = env::var_os("GITHUB_STEP_SUMMARY").filter(|name| github && !name.is_empty());
        Self { junit, github, summary: summary.map(PathBuf::from) }
    }

    /// Publishes `report` to all destinations. `text` is its human-readable form. If `json` is
    /// set, annotations go to stderr, because stdout carries the report.
    pub(in crate::cli) fn write_reports(
        &self,
        report: &Report,
        text: &str,
        json: bool,
        output_errors: &mut OutputErrors,
    ) {
        if let Some(path) = self.junit {
            let xml = junit::of(report).map_err(|why| CliError::Internal(why.to_string()));
            let written = xml.and_then(|xml| files::write(path, xml.as_bytes()));
            output_errors.record(written.map_err(|error| error.for_flag("--junit")));
        }

        if self.github {
            let annotations = github::annotations(report);
            if !annotations.is_empty() {
                output_errors.record(print::workflow_commands(&annotations, json));
            }
        }

        if let Some(path) = &self.summary {
            // Append, because other commands of the step write to the same file.
            let file = OpenOptions::new().create(true).append(true).open(path);
            let written = file.and_then(|mut file| {
                let page = github::summary_after(report, text, file.metadata()?.len());
                file.write_all(page.as_bytes())
            });
            output_errors.record(written.map_err(|error| CliError::Unwritable {
                path: path.clone(),
                why: error.to_string(),
            }));
        }
    }
}

/// A record of output errors, which are reported without aborting the command so that they cannot
/// hide a finding.
#[derive(Debug, Default)]
pub(in crate::cli) struct OutputErrors {
    first: Option<Exit>,
}

impl OutputErrors {
    /// Prints the error in `result`, if any, and remembers the exit code of the first error.
    pub(in crate::cli) fn record(&mut self, result: Result<(), CliError>) {
        if let Err(error) = result {
            print::note(&format!("raft-sim: {error}"));
            self.first.get_or_insert(error.exit());
        }
    }

    /// Returns whether any output error has occurred.
    pub(in crate::cli) const fn any(&self) -> bool {
        self.first.is_some()
    }

    /// Combines the command's own result `exit` with any output error. A violation keeps its exit
    /// code.
    pub(in crate::cli) fn exit(&self, exit: Exit) -> Exit {
        match self.first {
            Some(error_exit) if exit != Exit::Violation => exit.worse(error_exit),
            _ => exit,
        }
    }
}
