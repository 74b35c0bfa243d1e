//! Arguments as typed: one definition gives the parser, `--help` and the environment variables.
//!
//! The same flag is spelled the same in every command, because it is one struct.
//! Every flag can also be given as `RAFT_SIM_` and its name in capitals.

use std::path::PathBuf;

use clap::{
    Arg, ArgMatches, Args, CommandFactory, Parser, Subcommand,
    builder::{FalseyValueParser, Resettable},
};

mod check;
mod export;
mod fuzz;
mod import;
mod merge;
mod replay;

pub use check::CheckArgs;
pub use export::ExportArgs;
pub use fuzz::{FuzzArgs, FuzzMore};
pub use import::ImportArgs;
pub use merge::MergeArgs;
pub use replay::{ReplayArgs, ReplayMore};

/// Runs clusters of a Raft under faults from seeds, checks invariants after every event and
/// linearizability of what clients saw.
#[derive(Debug, Parser)]
#[command(name = "raft-sim", version, about, max_term_width = 100, arg_required_else_help = true)]
pub struct Arguments {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// One run, told as a story.
    Run(RunArgs),
    /// Many seeds; failures are deduplicated, confirmed and written as schedule, trace and story.
    Fuzz(FuzzArgs),
    /// Re-run schedules or traces and compare, event by event.
    Replay(ReplayArgs),
    /// Make a failing run as small as it can be.
    Shrink(ShrinkArgs),
    /// Tell how a run came to break a rule, in sentences.
    Explain(ExplainArgs),
    /// Where two runs part.
    Diff(DiffArgs),
    /// Draw a run as a page to step through.
    View(ViewArgs),
    /// Write a run for other tools.
    Export(ExportArgs),
    /// Join the recordings of servers into one trace.
    Import(ImportArgs),
    /// Join the reports of a campaign that ran in parts.
    Merge(MergeArgs),
    /// Check histories for linearizability.
    Check(CheckArgs),
    /// Determinism and environment.
    Doctor(DoctorArgs),
    /// Show that each oracle catches the bug planted for it.
    Selftest(SelftestArgs),
    /// Events per second with oracles none, safety and all.
    Bench(BenchArgs),
    /// Apply bug patches to a copy of the tree, build it, and fuzz until each is found.
    Zoo(ZooArgs),
    /// Digests of seeds, one a line; `doctor --fresh` reads them from a process of its own.
    #[command(hide = true)]
    Digest(DigestArgs),
}

/// What is tested, and under which plans.
#[derive(Clone, Debug, Args)]
pub struct PlanArgs {
    /// System under test; the first one if not given.
    #[arg(long, env = "RAFT_SIM_SYSTEM", value_name = "NAME")]
    pub system: Option<String>,
    /// Profile of the plans; if not given, `harsh` for the core and `default` for other systems.
    #[arg(long, env = "RAFT_SIM_PROFILE", value_name = "NAME")]
    pub profile: Option<String>,
    /// Set one field of every plan, such as axis.loss=0.1 or knobs.pre_vote=false.
    #[arg(long = "set", env = "RAFT_SIM_SET", value_name = "FIELD=VALUE", value_delimiter = ',')]
    pub settings: Vec<String>,
    /// Exactly these fault axes are on.
    #[arg(long, env = "RAFT_SIM_ONLY", value_name = "AXIS", value_delimiter = ',')]
    pub only: Vec<String>,
    /// These fault axes are off.
    #[arg(long, env = "RAFT_SIM_WITHOUT", value_name = "AXIS", value_delimiter = ',')]
    pub without: Vec<String>,
    /// These oracles are off.
    #[arg(long, env = "RAFT_SIM_WITHOUT_ORACLE", value_name = "ID", value_delimiter = ',')]
    pub without_oracle: Vec<String>,
}

/// Which seeds.
#[derive(Clone, Debug, Args)]
pub struct SeedArgs {
    /// First seed: decimal, 0x hex, a seed token, a 40-digit git hash, or `random`.
    #[arg(long, env = "RAFT_SIM_SEED", value_name = "SEED", conflicts_with = "seeds")]
    pub seed: Option<String>,
    /// Seeds from A up to, not including, B.
    #[arg(long, env = "RAFT_SIM_SEEDS", value_name = "A..B", conflicts_with = "runs")]
    pub seeds: Option<String>,
    /// How many seeds; 1000 if neither this nor a time or range is given.
    #[arg(long, env = "RAFT_SIM_RUNS", value_name = "N")]
    pub runs: Option<u64>,
    /// Stop after this long, such as 90s, 10m or 2h.
    #[arg(long, env = "RAFT_SIM_TIME", value_name = "DURATION")]
    pub time: Option<String>,
}

/// How results are told.
#[derive(Clone, Debug, Args)]
pub struct OutputArgs {
    /// Print the report as JSON on stdout; everything for people goes to stderr.
    #[arg(long, env = "RAFT_SIM_JSON", value_parser = FalseyValueParser::new())]
    pub json: bool,
    /// No progress and no summary; failures are still told.
    #[arg(long, short, env = "RAFT_SIM_QUIET", value_parser = FalseyValueParser::new())]
    pub quiet: bool,
}

/// `run`.
#[derive(Clone, Debug, Args)]
pub struct RunArgs {
    /// Seed: decimal, 0x hex, a seed token, a 40-digit git hash, or `random`.
    #[arg(long, env = "RAFT_SIM_SEED", value_name = "SEED")]
    pub seed: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Print every event of the trace.
    #[arg(long, short, env = "RAFT_SIM_VERBOSE", value_parser = FalseyValueParser::new())]
    pub verbose: bool,
    /// Write schedule.json, trace.jsonl, history.jsonl and story.txt into this folder.
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "DIR")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}

/// Which run.
#[derive(Clone, Debug, Args)]
#[group(required = true)]
pub struct SubjectArgs {
    /// A schedule, a trace, or the folder of a finding.
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// The run of this seed instead of a file.
    #[arg(long, env = "RAFT_SIM_SEED", value_name = "SEED", conflicts_with = "file")]
    pub seed: Option<String>,
}

/// `shrink`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct ShrinkArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub subject: SubjectArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Events that may be run to make a failing schedule smaller.
    #[arg(long, env = "RAFT_SIM_SHRINK_EVENTS", value_name = "N", default_value_t = 100_000_000)]
    pub shrink_events: u64,
    /// Worker threads; all cores if not given. Results do not depend on it.
    #[arg(long, short, env = "RAFT_SIM_JOBS", value_name = "N")]
    pub jobs: Option<usize>,
    /// Write schedule, trace, history and story into this folder; shrunk/ID if not given.
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "DIR")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}

/// `explain`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct ExplainArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub subject: SubjectArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Tell more than what matters for the failure.
    #[arg(long, short, env = "RAFT_SIM_VERBOSE", value_parser = FalseyValueParser::new())]
    pub verbose: bool,
}

/// `view`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct ViewArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub subject: SubjectArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Write the page into this file; view.html beside the run's file if not given.
    #[arg(long, env = "RAFT_SIM_HTML", value_name = "FILE")]
    pub html: Option<PathBuf>,
}

/// `diff`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct DiffArgs {
    /// Two schedules or traces; or one, to be run on the system it names and on that of --system.
    #[arg(required = true, num_args = 1..=2, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// System for the second run; the one the file names if not given.
    #[arg(long, env = "RAFT_SIM_SYSTEM", value_name = "NAME")]
    pub system: Option<String>,
    /// These oracles are off.
    #[arg(long, env = "RAFT_SIM_WITHOUT_ORACLE", value_name = "ID", value_delimiter = ',')]
    pub without_oracle: Vec<String>,
}

/// `doctor`.
#[derive(Clone, Debug, Args)]
pub struct DoctorArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Compare with a process of its own as well: catches address and hash-seed leaks.
    #[arg(long, env = "RAFT_SIM_FRESH", value_parser = FalseyValueParser::new())]
    pub fresh: bool,
    /// How many seeds.
    #[arg(long, env = "RAFT_SIM_RUNS", value_name = "N", default_value_t = 20)]
    pub runs: u64,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}

/// `selftest`.
#[derive(Clone, Debug, Args)]
pub struct SelftestArgs {
    /// Only bugs whose name contains this.
    #[arg(value_name = "BUG")]
    pub bugs: Vec<String>,
    /// Give up on a bug after this many seeds.
    #[arg(long, env = "RAFT_SIM_RUNS", value_name = "N", default_value_t = 2_000)]
    pub runs: u64,
    /// Profile of the plans.
    #[arg(long, env = "RAFT_SIM_PROFILE", value_name = "NAME", default_value = "default")]
    pub profile: String,
    /// Worker threads; all cores if not given.
    #[arg(long, short, env = "RAFT_SIM_JOBS", value_name = "N")]
    pub jobs: Option<usize>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}

/// `bench`.
#[derive(Clone, Debug, Args)]
pub struct BenchArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// How many seeds, from 0.
    #[arg(long, env = "RAFT_SIM_RUNS", value_name = "N", default_value_t = 200)]
    pub runs: u64,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}

/// `zoo`.
#[derive(Clone, Debug, Args)]
pub struct ZooArgs {
    /// Only patches whose id contains this.
    #[arg(value_name = "PATCH")]
    pub patches: Vec<String>,
    /// The workspace to copy.
    #[arg(long, env = "RAFT_SIM_TREE", value_name = "DIR", default_value = ".")]
    pub tree: PathBuf,
    /// Folder of the patches; the tree's own if not given.
    #[arg(long, env = "RAFT_SIM_ZOO", value_name = "DIR")]
    pub zoo: Option<PathBuf>,
    /// Folder for copy, build and logs, kept between calls.
    #[arg(long, env = "RAFT_SIM_WORK", value_name = "DIR")]
    pub work: Option<PathBuf>,
    /// Apply the patches and stop: shows that every anchor still matches.
    #[arg(long, env = "RAFT_SIM_DRY_RUN", value_parser = FalseyValueParser::new())]
    pub dry_run: bool,
    /// Worker threads of each campaign; all cores if not given.
    #[arg(long, short, env = "RAFT_SIM_JOBS", value_name = "N")]
    pub jobs: Option<usize>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}

/// `digest`.
#[derive(Clone, Debug, Args)]
pub struct DigestArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// How many seeds, from 0.
    #[arg(long, default_value_t = 20)]
    pub runs: u64,
}

/// The whole command line: [`Arguments`] and the flags beside it.
#[must_use]
pub fn command() -> clap::Command {
    let command = Arguments::command().mut_subcommand("fuzz", augmented::<FuzzMore>);
    let command = command.mut_subcommand("replay", augmented::<ReplayMore>);
    command.mut_subcommands(|command| {
        if !takes_system(&command) {
            return command;
        }
        let program = Arg::new(PROGRAM).long("command").env("RAFT_SIM_COMMAND");
        let help = "Test the process that this command line starts, whatever it is written in";
        command.arg(program.value_name("COMMAND").conflicts_with("system").help(help))
    })
}

/// Where `--command` stands among the matches.
const PROGRAM: &str = "program";

fn takes_system(command: &clap::Command) -> bool {
    command.get_arguments().any(|argument| argument.get_id() == "system")
}

/// The same where `system` is meant unless another is named.
pub(super) fn command_on(system: &'static str) -> clap::Command {
    command().mut_subcommands(|command| match takes_system(&command) {
        true => command.mut_arg("system", |argument| argument.default_value(system)),
        false => command,
    })
}

/// The value of `--command`.
pub(super) fn command_line(matches: &ArgMatches) -> Option<String> {
    matches.subcommand()?.1.try_get_one::<String>(PROGRAM).ok().flatten().cloned()
}

fn augmented<T: Args>(command: clap::Command) -> clap::Command {
    // What is written above the further flags is for programs.
    let (about, long) = (command.get_about().cloned(), command.get_long_about().cloned());
    T::augment_args(command).about(Resettable::from(about)).long_about(Resettable::from(long))
}

/// The flags `T` of the subcommand that was called.
///
/// # Errors
/// When a value cannot be read; clap words it.
pub fn more<T: Args>(matches: &ArgMatches) -> Result<T, clap::Error> {
    matches
        .subcommand()
        .map_or_else(|| T::from_arg_matches(matches), |(_, m)| T::from_arg_matches(m))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::Arguments;

    #[test]
    fn the_definition_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn every_flag_is_an_environment_variable_of_its_name() {
        for command in Arguments::command().get_subcommands().filter(|c| !c.is_hide_set()) {
            for flag in command.get_arguments().filter(|a| a.get_long().is_some()) {
                let long = flag.get_long().unwrap();
                if ["help", "version"].contains(&long) {
                    continue;
                }
                let expected = format!("RAFT_SIM_{}", long.replace('-', "_").to_uppercase());
                let env = flag.get_env().map(|env| env.to_string_lossy().into_owned());
                assert_eq!(
                    env.as_deref(),
                    Some(expected.as_str()),
                    "{} --{long}",
                    command.get_name()
                );
            }
        }
    }
}
