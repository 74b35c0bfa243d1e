//! A script whose commands have been read into steps.
//!
//! The whole script is read before anything runs, so that a mistake on the last line is reported as
//! early as one on the first.

use super::{
    expect::CommandFailure,
    parse::Script,
    runner,
    step::{Action, Setup, Step},
    verb::{self, Needs},
};

/// A parsed script.
#[derive(Debug)]
pub struct Scenario {
    script: Script,
    /// The arguments of the `cluster` command.
    pub setup: Setup,
    /// All commands in order.
    pub commands: Vec<Command>,
}

/// One command of a scenario.
#[derive(Clone, Debug)]
pub struct Command {
    /// The 1-based line number in the file.
    pub line: usize,
    /// The command as it was written.
    pub text: String,
    /// The comment lines between the previous command and this one, joined by spaces.
    pub caption: Option<String>,
    /// The 0-based number of the command's block.
    pub block: usize,
    /// The meaning of the command.
    pub step: Step,
    /// Whether the command is skipped on a system that cannot perform it.
    pub is_optional: bool,
    needs: Needs,
}

impl Command {
    /// Returns the action that the command passes to its runner, if it is one.
    #[must_use]
    pub const fn action(&self) -> Option<&Action> {
        match &self.step {
            Step::Act(action) => Some(action),
            _ => None,
        }
    }

    /// Returns the error message `why`, preceded by the command's line number and text.
    #[must_use]
    pub fn blame(&self, why: &str) -> String {
        self.failure(why.to_owned().into()).to_string()
    }

    pub(super) fn failure(&self, error: crate::Error) -> CommandFailure {
        CommandFailure { line: self.line, command: self.text.clone(), error }
    }

    pub(super) const fn needs_simulator(&self) -> bool {
        self.is_optional || self.needs.simulator
    }

    fn setup(&self) -> Option<&Setup> {
        let Action::Start(setup) = self.action()? else { return None };
        Some(setup)
    }
}

const CLUSTER_FIRST: &str = "the first command must be `cluster`";

impl Scenario {
    /// Parses the script `text`, which may use every word of the language.
    ///
    /// # Errors
    /// Fails if a block is malformed or a command is invalid. The message starts with the line number.
    pub fn parse(text: &str) -> Result<Self, String> {
        let script = Script::parse(text).map_err(|why| format!("line {why}"))?;
        let commands = read_commands(&script).map_err(|failure| failure.to_string())?;

        let setup = commands.iter().find_map(Command::setup).cloned();
        let setup = setup.ok_or_else(|| commands[0].blame(CLUSTER_FIRST))?;
        Ok(Self { script, setup, commands })
    }

    /// Parses the script `text` for the simulator. The first command of the result is `cluster`.
    ///
    /// # Errors
    /// Fails like [`Scenario::parse`], and if a command is [unsimulated](Self::unsimulated), names a
    /// server that does not exist, or has a value beyond the simulator's limits.
    pub fn parse_simulated(text: &str) -> Result<Self, String> {
        let scenario = Self::parse(text)?;
        if let Some(why) = scenario.unsimulated() {
            return Err(why);
        }

        let first = &scenario.commands[0];
        if first.setup().is_none() {
            return Err(first.blame(CLUSTER_FIRST));
        }
        for command in &scenario.commands {
            if let Some(why) = &command.needs.beyond_limits {
                return Err(command.blame(why));
            }
        }
        Ok(scenario)
    }

    /// Describes the first word that only the test runner can perform, with its line.
    #[must_use]
    pub fn unsimulated(&self) -> Option<String> {
        self.commands.iter().find_map(|command| {
            let feature = command.needs.test_runner.as_ref()?;
            Some(command.blame(&format!("only the test runner of raft-core supports {feature}")))
        })
    }

    /// Returns whether the script has a word that the test runner lacks.
    #[must_use]
    pub fn needs_simulator(&self) -> bool {
        self.commands.iter().any(Command::needs_simulator)
    }

    /// Returns the actions of all commands, in order.
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.commands.iter().filter_map(Command::action)
    }

    /// Returns whether the script has the command `converge`.
    #[must_use]
    pub fn converges(&self) -> bool {
        self.actions().any(|action| matches!(action, Action::Converge))
    }

    /// Returns the expected output of each block, with the line number at which it starts.
    pub fn expected(&self) -> impl Iterator<Item = (usize, &[String])> {
        self.script.blocks.iter().map(|block| (block.expected_at, block.expected.as_slice()))
    }

    /// Runs the script on the test runner, and returns the output of each block.
    ///
    /// # Errors
    /// Fails if a command fails or an invariant is violated.
    pub fn output_of_core(&self) -> Result<Vec<Vec<String>>, CommandFailure> {
        let transcript = runner::play(&self.commands);
        match transcript.failure {
            Some(failure) => Err(failure),
            None => Ok(transcript.outputs),
        }
    }

    /// Returns the text of the script with the expected output of each block replaced by `outputs`.
    #[must_use]
    pub fn with_outputs(&self, outputs: &[Vec<String>]) -> String {
        self.script.with_outputs(outputs)
    }
}

/// Reads all commands of `script`, of which there is at least one in each block.
pub(super) fn read_commands(script: &Script) -> Result<Vec<Command>, CommandFailure> {
    let mut servers = Vec::new();
    let mut commands = Vec::new();
    for (number, block) in script.blocks.iter().enumerate() {
        let mut comments = block.comments.iter().peekable();
        for (line, text) in &block.commands {
            let above = std::iter::from_fn(|| comments.next_if(|(at, _)| at < line));
            let words: Vec<&str> =
                above.flat_map(|(_, comment)| comment.split_whitespace()).collect();

            let optional = verb::after_try(text);
            let (step, needs) =
                verb::read(optional.unwrap_or(text), &servers).map_err(|error| CommandFailure {
                    line: *line,
                    command: text.clone(),
                    error: error.into(),
                })?;
            let mut command = Command {
                line: *line,
                text: text.clone(),
                caption: (!words.is_empty()).then(|| words.join(" ")),
                block: number,
                step,
                is_optional: optional.is_some(),
                needs,
            };

            if let Some(setup) = command.setup() {
                servers = setup.ids();
                // No other command can run without a cluster.
                command.is_optional = false;
            }
            commands.push(command);
        }
    }
    Ok(commands)
}
