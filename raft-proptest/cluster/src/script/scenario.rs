//! A script as data, for a runner other than this package's own.
//!
//! The simulator runs scripts on any Raft implementation. It reads the whole script before it runs
//! anything, so that a mistake on the last line is reported as early as one on the first.

use raft_core::{Configuration, Options};

use super::{
    extension::{self, Extension, Fields},
    file::ScriptFile,
    parse::{Args, list, node, number},
    step::{self, Servers, Step},
    verb::{
        self,
        cluster::{auto, default_options, set_field},
    },
    words::read_configuration,
};

/// A parsed script, all of whose commands the simulator supports.
#[derive(Debug)]
pub struct Scenario {
    file: ScriptFile,
    /// The arguments of the `cluster` command.
    pub setup: Setup,
    /// All commands in order, starting with `cluster`.
    pub commands: Vec<Command>,
}

/// The cluster that a scenario starts with.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Setup {
    /// The number of initial voters, whose ids start at 1.
    pub voters: u64,
    /// The number of all servers. Those after the voters are learners, or know no group yet.
    pub nodes: u64,
    /// Whether writes complete without a `sync` command.
    pub auto_disk: bool,
    /// The options of every node.
    pub options: Options,
    /// The names of the options that the script sets, such as `pre-vote`.
    pub named_options: Vec<String>,
    /// The initial members.
    pub configuration: Configuration,
    /// The seed of all random choices, if the script has one.
    pub seed: Option<u64>,
    /// The fields of the simulator's plan that the script sets, such as `net.loss`.
    pub plan: Fields,
}

impl Setup {
    /// Returns whether the initial members include no learner and no witness.
    #[must_use]
    pub fn has_only_voters(&self) -> bool {
        let parts = self.configuration.parts();
        parts.learners.is_empty() && parts.witnesses.is_empty()
    }

    const fn needs_simulator(&self) -> bool {
        self.seed.is_some() || !self.plan.is_empty()
    }
}

/// One command of a scenario.
#[derive(Clone, Debug)]
#[non_exhaustive]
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
    /// The rest of its meaning.
    pub extension: Option<Extension>,
    /// Whether the command is skipped on a system that cannot perform it.
    pub is_optional: bool,
}

impl Command {
    /// Returns whether a runner can perform this command from its step alone.
    fn is_plain(&self) -> bool {
        if self.is_optional {
            return false;
        }

        match &self.extension {
            None => true,
            Some(Extension::Drive { speeds, .. }) => {
                ![speeds.slow_apply, speeds.slow_fetch, speeds.slow_snapshot].contains(&Some(true))
            }
            Some(_) => false,
        }
    }

    /// Returns the error message `why`, preceded by the command's line number and text.
    #[must_use]
    pub fn blame(&self, why: &str) -> String {
        blame(self.line, &self.text, why)
    }
}

pub(super) fn blame(line: usize, command: &str, why: &str) -> String {
    format!("line {line}: `{command}`: {why}")
}

impl Scenario {
    /// Parses the script `text`, for a runner that knows only [`Step`]s.
    ///
    /// # Errors
    /// Fails like [`Scenario::parse_extended`], and if the script needs more than steps and plain voters.
    pub fn parse(text: &str) -> Result<Self, String> {
        let scenario = Self::parse_extended(text)?;
        let setup = &scenario.setup;

        let has_plain_start = setup.has_only_voters() && !setup.needs_simulator();
        match scenario.commands.iter().find(|command| !has_plain_start || !command.is_plain()) {
            Some(command) => Err(command.blame("this needs `Scenario::parse_extended`")),
            None => Ok(scenario),
        }
    }

    /// Parses the script `text`, for a runner that also knows [`Extension`]s.
    ///
    /// # Errors
    /// Fails if a block is malformed, or if a command is invalid, names a server that does not exist, or
    /// is not supported by the simulator. The message starts with the line number.
    pub fn parse_extended(text: &str) -> Result<Self, String> {
        let file = ScriptFile::parse(text)?;
        if let Some(why) = file.unsimulated() {
            return Err(why);
        }

        let mut setup = None;
        let mut commands = Vec::new();
        for (number, block) in file.0.blocks.iter().enumerate() {
            let mut comments = block.comments.iter().peekable();
            for (line, text) in &block.commands {
                let above = std::iter::from_fn(|| comments.next_if(|(at, _)| at < line));
                let words: Vec<&str> =
                    above.flat_map(|(_, comment)| comment.split_whitespace()).collect();

                let optional = verb::after_try(text);
                let meaning = read(optional.unwrap_or(text), &mut setup);
                let (step, extension) = meaning.map_err(|why| blame(*line, text, &why))?;
                commands.push(Command {
                    line: *line,
                    text: text.clone(),
                    caption: (!words.is_empty()).then(|| words.join(" ")),
                    block: number,
                    is_optional: optional.is_some() && !matches!(step, Step::Start),
                    step,
                    extension,
                });
            }
        }

        let setup = setup.ok_or("line 1: the script has no `cluster` command")?;
        Ok(Self { file, setup, commands })
    }

    /// Returns whether the script has a word that this package's own runner lacks.
    #[must_use]
    pub fn needs_simulator(&self) -> bool {
        self.setup.needs_simulator()
            || self.commands.iter().any(|command| command.is_optional)
            || self.extensions().any(Extension::needs_simulator)
    }

    /// Returns the extensions of all commands, in order.
    pub fn extensions(&self) -> impl Iterator<Item = &Extension> {
        self.commands.iter().filter_map(|command| command.extension.as_ref())
    }

    /// Returns the expected output of each block, with the line number at which it starts.
    pub fn expected(&self) -> impl Iterator<Item = (usize, &[String])> {
        self.file.expected()
    }

    /// Runs the script on this package's cluster of `raft-core` nodes, and returns the output of
    /// each block.
    ///
    /// # Errors
    /// Fails if a command fails or an invariant is violated.
    pub fn output_of_core(&self) -> Result<Vec<Vec<String>>, String> {
        self.file.output_of_core()
    }

    /// Returns the text of the script with the expected output of each block replaced by `outputs`.
    #[must_use]
    pub fn with_outputs(&self, outputs: &[Vec<String>]) -> String {
        self.file.with_outputs(outputs)
    }
}

type Meaning = (Step, Option<Extension>);

/// Reads one command. The first command must be `cluster`, which fills in `setup`.
fn read(command: &str, setup: &mut Option<Setup>) -> Result<Meaning, String> {
    let (name, mut args) = Args::of(command);
    let verb = verb::find(name)?;

    let meaning = match (name, &*setup) {
        ("cluster", None) => {
            let (cluster, speeds) = read_cluster(&mut args)?;
            *setup = Some(cluster);
            (Step::Start, speeds)
        }
        ("cluster", Some(_)) => return Err("use `cluster` only once".to_owned()),
        (_, None) => return Err("the first command must be `cluster`".to_owned()),
        ("drive", Some(setup)) => read_drive(&mut args, setup)?,
        (_, Some(setup)) => match extension::read_command(name, &mut args, Servers(setup.nodes))? {
            Some(extension) => (Step::Nothing, Some(extension)),
            None => {
                let step = step::read(name, &mut args, setup)?;
                (step, extension::read_arguments(name, &mut args, setup)?)
            }
        },
    };

    args.finish().map_err(|why| verb.with_usage(&why))?;
    Ok(meaning)
}

fn read_drive(args: &mut Args<'_>, setup: &Setup) -> Result<Meaning, String> {
    let nodes = Servers(setup.nodes).list(args.word("a node or all")?)?;
    let speeds = extension::read_speeds(args, nodes.clone())?;
    let auto_disk = args.optional("disk", auto)?;
    Ok((auto_disk.map_or(Step::Nothing, |auto_disk| Step::Drive { nodes, auto_disk }), speeds))
}

fn read_cluster(args: &mut Args<'_>) -> Result<(Setup, Option<Extension>), String> {
    let configuration = read_configuration(args.value("nodes").ok_or("nodes= is missing")?)?;
    let blank = args.get("blank", Vec::new(), list(node))?;
    let mut setup = Setup {
        voters: configuration.voters().len() as u64,
        nodes: (configuration.members().len() + blank.len()) as u64,
        auto_disk: args.get("disk", false, auto)?,
        options: default_options(),
        named_options: Vec::new(),
        configuration,
        seed: None,
        plan: Fields::new(),
    };
    let speeds = extension::read_speeds(args, (1..=setup.nodes).collect())?;

    for (key, text) in args.rest() {
        if key == "seed" {
            setup.seed = Some(number(text)?);
        } else if key.contains('.') || key == "drift_ppb" {
            setup.plan.push((key.to_owned(), text.to_owned()));
        } else {
            set_field(&mut setup.options, key, text)?;
            setup.named_options.push(key.replace('_', "-"));
        }
    }

    setup.options.validate().map_err(|why| why.to_string())?;
    Ok((setup, speeds))
}
