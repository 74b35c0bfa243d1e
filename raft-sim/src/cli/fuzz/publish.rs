//! Where a campaign is told besides the terminal: a JUnit file, and GitHub Actions if that runs us.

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
    report::{account::Account, github, junit},
};

/// Who is told.
#[derive(Debug)]
pub(in crate::cli) struct CiReporter<'a> {
    junit: Option<&'a Path>,
    /// The log is read for commands.
    github: bool,
    /// The file for the summary of the step.
    summary: Option<PathBuf>,
}

impl<'a> CiReporter<'a> {
    /// `junit` is the file that was asked for; the environment says the rest.
    pub(in crate::cli) fn new(junit: Option<&'a Path>) -> Self {
        let github = env::var_os("GITHUB_ACTIONS").is_some_and(|value| value == "true");
        let summary = env::var_os("GITHUB_STEP_SUMMARY").filter(|name| github && !name.is_empty());
        Self { junit, github, summary: summary.map(PathBuf::from) }
    }

    /// `text` as it may be printed here.
    pub(in crate::cli) fn escape(&self, text: &str) -> String {
        if self.github { github::harmless(text) } else { text.to_owned() }
    }

    /// Tells what `account` says; `text` is the same for people. With `json` stdout is taken.
    pub(in crate::cli) fn write_reports(
        &self,
        account: &Account<'_>,
        text: &str,
        json: bool,
        output_errors: &mut OutputErrors,
    ) {
        if let Some(path) = self.junit {
            let xml = junit::of(account).map_err(|why| CliError::Internal(why.to_string()));
            let written = xml.and_then(|xml| files::write(path, xml.as_bytes()));
            output_errors.record(written.map_err(|error| error.for_flag("--junit")));
        }
        if self.github {
            let annotations = github::annotations(account);
            if json || annotations.is_empty() {
                if !annotations.is_empty() {
                    print::note(&annotations);
                }
            } else {
                output_errors.record(print::result(&annotations));
            }
        }
        if let Some(path) = &self.summary {
            // Other steps and commands write into the same file.
            let page = github::summary(account, text);
            let file = OpenOptions::new().create(true).append(true).open(path);
            let written = file.and_then(|mut file| file.write_all(page.as_bytes()));
            output_errors.record(written.map_err(|error| CliError::Unwritable {
                path: path.clone(),
                why: error.to_string(),
            }));
        }
    }
}

/// What could not be written or printed. None of it hides a finding.
#[derive(Debug, Default)]
pub(in crate::cli) struct OutputErrors {
    first: Option<Exit>,
}

impl OutputErrors {
    /// Tells what went wrong, if anything did.
    pub(in crate::cli) fn record(&mut self, done: Result<(), CliError>) {
        if let Err(error) = done {
            print::note(&format!("raft-sim: {error}"));
            self.first.get_or_insert(error.exit());
        }
    }

    /// Whether anything did.
    pub(in crate::cli) const fn any(&self) -> bool {
        self.first.is_some()
    }

    /// The exit code of a command that came to `exit`: a finding's stays.
    pub(in crate::cli) fn exit(&self, exit: Exit) -> Exit {
        match self.first {
            Some(error_exit) if exit != Exit::Violation => exit.worse(error_exit),
            _ => exit,
        }
    }
}
