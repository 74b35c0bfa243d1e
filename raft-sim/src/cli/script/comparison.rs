//! Chooses how much of a script's output can be compared, and blesses it.

use std::path::Path;

use raft_cluster::script::{Action, Command, CommandFailure, Scenario};

use super::LoadedScript;
use crate::{
    cli::{error::CliError, exit::Exit},
    files,
    fuzz::guard,
    outcome::Verdict,
    script::output::{self, Performed},
    system::System,
};

/// The result of comparing a run with the expected output of its script.
#[derive(Default)]
pub(in crate::cli) struct Comparison {
    pub(in crate::cli) differences: Vec<String>,
    /// The reason why the test runner could not perform a command that only prints.
    pub(in crate::cli) failed: Option<String>,
    /// The lines that were printed but have no expected counterpart, each with its command.
    pub(super) uncompared: Vec<String>,
    /// A phrase that states what was compared.
    pub(super) summary: String,
}

impl Comparison {
    /// Compares a simulated run, or writes its output to the file `bless`.
    pub(in crate::cli) fn of_run(
        system: &System,
        script: &LoadedScript,
        verdict: &Verdict,
        performed: &[Performed<'_>],
        bless: Option<&Path>,
    ) -> Result<Self, CliError> {
        let scenario = &script.run.scenario;
        let is_clean = *verdict == Verdict::Clean;
        if is_clean && system.is_core() && script.fits_test_runner {
            return Self::of_both_runners(script, performed, bless);
        }

        let mut comparison = if is_clean && script.has_portable_output {
            Self::of_all(&script.file, &output::of_blocks(scenario, performed), bless)?
        } else if bless.is_some() {
            Self::with_summary("the run failed, so the script was not changed")
        } else {
            let (mut differences, compared) = output::compare_portable(scenario, performed);
            if is_clean && differences.is_empty() {
                differences = output::unprinted(scenario, performed);
            }

            let expected: usize = scenario.expected().map(|(_, lines)| lines.len()).sum();
            let summary = format!(
                "compared {compared} lines of `log` and `show`; the script expects {expected} lines \
                 in all"
            );
            Self { differences, summary, ..Self::default() }
        };

        for done in performed.iter().filter(|done| done.portable().is_empty()) {
            let lines = done.printed.iter().chain(&done.remark);
            comparison.uncompared.extend(lines.map(|line| done.command.blame(line)));
        }
        Ok(comparison)
    }

    /// Compares the output of the test runner of `raft-core`. `is_mistake` tells whether an error is the
    /// fault of the script, and not of the system.
    pub(super) fn of_test_runner(
        file: &Scenario,
        bless: Option<&Path>,
        is_mistake: impl Fn(&CommandFailure) -> bool,
    ) -> Result<Self, CliError> {
        let incomplete = Self::with_summary("the output is incomplete");
        match guard::catch(|| file.output_of_core()) {
            Ok(Ok(outputs)) => Self::of_all(file, &outputs, bless),
            Ok(Err(why)) if is_mistake(&why) => {
                Ok(Self { failed: Some(why.to_string()), ..incomplete })
            }
            Ok(Err(why)) => Ok(Self { differences: vec![why.to_string()], ..incomplete }),
            Err(panic) => Ok(Self { differences: vec![panic], ..incomplete }),
        }
    }

    /// Returns the exit code, which is `otherwise` if the comparison has found nothing.
    pub(in crate::cli) const fn exit(&self, otherwise: Exit) -> Exit {
        if !self.differences.is_empty() {
            Exit::Violation
        } else if self.failed.is_some() {
            Exit::Inconclusive
        } else {
            otherwise
        }
    }

    /// Describes the first problem that the comparison has found, if any.
    pub(super) fn failure(&self) -> Option<String> {
        match self.differences.first() {
            Some(difference) => Some(format!("OUTPUT DIFFERS: {difference}")),
            None => self.failed.as_ref().map(|why| format!("NOT PERFORMED: {why}")),
        }
    }

    /// Adds the differences to the explanation in the directory `out`, which knows only the rules.
    pub(in crate::cli) fn add_to_story(&self, out: &Path) -> Result<(), CliError> {
        if self.differences.is_empty() {
            return Ok(());
        }

        let path = out.join("story.txt");
        let mut story = files::read(&path)? + "\n";
        story.extend(
            self.differences.iter().map(|difference| format!("OUTPUT DIFFERS: {difference}\n")),
        );
        files::write(&path, story.as_bytes())
    }

    fn of_both_runners(
        script: &LoadedScript,
        performed: &[Performed<'_>],
        bless: Option<&Path>,
    ) -> Result<Self, CliError> {
        let scenario = &script.run.scenario;
        let is_mistake = |why: &CommandFailure| {
            scenario.commands.iter().any(|command| failed_to_print(command, why))
        };
        let whole = Self::of_test_runner(&script.file, bless, is_mistake)?;

        // That output came from a second run, so check that the simulated run agrees with it.
        let (differences, _) = output::compare_portable(scenario, performed);
        if bless.is_some() || whole.exit(Exit::Clean) != Exit::Clean || differences.is_empty() {
            return Ok(whole);
        }
        let summary = "the run under the oracles took another course than the test runner";
        Ok(Self { differences, ..Self::with_summary(summary) })
    }

    fn of_all(
        file: &Scenario,
        outputs: &[Vec<String>],
        bless: Option<&Path>,
    ) -> Result<Self, CliError> {
        if let Some(path) = bless {
            files::write(path, file.with_outputs(outputs).as_bytes())?;
            return Ok(Self::with_summary(
                "the output was written to the script, so please review it",
            ));
        }

        let differences = output::compare_all(file, outputs);
        let summary = if differences.is_empty() {
            "the output is as expected"
        } else {
            "to accept the output of raft-core, pass --bless"
        };
        Ok(Self { differences, ..Self::with_summary(summary) })
    }

    fn with_summary(summary: &str) -> Self {
        Self { summary: summary.to_owned(), ..Self::default() }
    }
}

/// Returns whether the error `why` is that of `command`, and the command only prints. Such an error
/// is a mistake in the script, such as a misspelt field.
fn failed_to_print(command: &Command, why: &CommandFailure) -> bool {
    matches!(command.action(), Some(Action::Show { .. } | Action::Details(_)))
        && (why.line, &why.command) == (command.line, &command.text)
}
