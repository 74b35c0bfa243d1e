//! Arguments as typed: one definition gives the parser, `--help` and the environment variables.
//!
//! Groups of flags that several commands share are structs of their own, such as `PlanArgs`.
//! Every flag of a visible command can also be given as `RAFT_SIM_` and its name in capitals.

use std::{ffi::OsString, path::PathBuf};

use clap::{
    Arg, ArgMatches, Args, CommandFactory, Parser, Subcommand, builder::FalseyValueParser,
    error::ErrorKind,
};

#[cfg(feature = "check")]
mod check;
#[cfg(feature = "lab")]
mod explore;
#[cfg(feature = "lab")]
mod export;
mod fuzz;
mod import;
mod merge;
mod replay;

#[cfg(feature = "check")]
pub use check::CheckArgs;
#[cfg(feature = "lab")]
pub use explore::ExploreArgs;
#[cfg(feature = "lab")]
pub use export::ExportArgs;
pub use fuzz::FuzzArgs;
pub use import::ImportArgs;
pub use merge::MergeArgs;
pub use replay::ReplayArgs;

/// A deterministic fault simulator for Raft. It runs simulated clusters under network, disk and
/// process faults generated from a seed, and checks safety, liveness and linearizability.
#[derive(Debug, Parser)]
#[command(name = "raft-sim", version, about, arg_required_else_help = true)]
pub struct Arguments {
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands of `raft-sim`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Simulate one seed or scenario script, and print its key events and its result.
    Run(RunArgs),
    /// Simulate many seeds, and save a shrunk reproducer for each distinct failure.
    Fuzz(FuzzArgs),
    /// Visit every state of a small cluster of raft-core nodes, and write a shortest violation as a
    /// script.
    #[cfg(feature = "lab")]
    Explore(ExploreArgs),
    /// Rerun saved schedules (the inputs of a run) or traces (its events), and report the result.
    Replay(ReplayArgs),
    /// Minimize a failing run by removing faults, client operations and nodes.
    Shrink(ShrinkArgs),
    /// Print the events that led to a failure, and the rule that was violated.
    Explain(ExplainArgs),
    /// Show the first event at which two runs differ.
    Diff(DiffArgs),
    /// Write an interactive HTML timeline of a run.
    View(ViewArgs),
    /// Convert a run to the format of another tool, or to a regression test.
    #[cfg(feature = "lab")]
    Export(ExportArgs),
    /// Combine recordings from real servers into one trace and check the safety rules on it, or turn
    /// a trace of the Quint model into a scenario script.
    Import(ImportArgs),
    /// Combine the reports of several `fuzz --shard` jobs into one.
    Merge(MergeArgs),
    /// Check histories of client operations for linearizability.
    #[cfg(feature = "check")]
    Check(CheckArgs),
    /// Measure downtime, latency, availability and messages over many seeds while parameters vary,
    /// and write CSV files and SVG plots.
    #[cfg(feature = "lab")]
    Measure(super::measure::MeasureArgs),
    /// Run the classic scenarios and the known incidents on a system, and print a table of results.
    Scenarios(super::scenarios::ScenariosArgs),
    /// Verify that runs are deterministic on this host, and print version information.
    Doctor(DoctorArgs),
    /// Verify that the simulator detects the bugs planted in its built-in naive Raft.
    Selftest(SelftestArgs),
    /// Print the digest of each seed's run, one per line. `doctor --fresh` runs this command in a
    /// child process.
    #[command(hide = true)]
    Digest(DigestArgs),
}

/// The commands that need a Cargo feature, and that feature.
const OPTIONAL_COMMANDS: [(&str, &str); 4] =
    [("check", "check"), ("explore", "lab"), ("export", "lab"), ("measure", "lab")];

/// Flags that select the system under test and the faults to inject.
#[derive(Clone, Debug, Args)]
pub struct PlanArgs {
    /// Raft implementation to test (default: the system named in the input file, or else the first
    /// system built into this program).
    #[arg(long, env = "RAFT_SIM_SYSTEM", value_name = "NAME")]
    pub system: Option<String>,
    /// Fault profile, which determines the length of runs and the mix of faults: smoke, calm,
    /// default, harsh, deep, soak, runtime, corruption, groups, groups-corruption, mixed,
    /// mixed-harsh, mixed-runtime or driver (default: `mixed-harsh` for raft-core, `mixed-runtime`
    /// for the runtime, `driver` for your own driver, `mixed` for other systems).
    #[arg(long, env = "RAFT_SIM_PROFILE", value_name = "NAME")]
    pub profile: Option<String>,
    /// Override a parameter that is otherwise generated from the seed, such as voters=5,
    /// axis.loss=0.1 or knobs.pre_vote=false. May be repeated.
    #[arg(long = "set", env = "RAFT_SIM_SET", value_name = "FIELD=VALUE", value_delimiter = ',')]
    pub settings: Vec<String>,
    /// Enable exactly these kinds of fault (comma-separated, such as loss,crash).
    #[arg(long, env = "RAFT_SIM_ONLY", value_name = "AXIS", value_delimiter = ',')]
    pub only: Vec<String>,
    /// Disable these kinds of fault (comma-separated, such as loss,crash).
    #[arg(long, env = "RAFT_SIM_WITHOUT", value_name = "AXIS", value_delimiter = ',')]
    pub without: Vec<String>,
    /// Do not check these rules (comma-separated rule IDs, such as election-safety).
    #[arg(long, env = "RAFT_SIM_WITHOUT_ORACLE", value_name = "ID", value_delimiter = ',')]
    pub without_oracle: Vec<String>,
}

/// Flags that select the seeds to run.
#[derive(Clone, Debug, Args)]
pub struct SeedArgs {
    /// First seed to run (default: 0): a decimal or 0x hex number, a token such as
    /// rs1:default:00c0ffee, a 40-digit git hash, or `random`.
    #[arg(long, env = "RAFT_SIM_SEED", value_name = "SEED", conflicts_with = "seeds")]
    pub seed: Option<String>,
    /// Run the seeds from A (inclusive) to B (exclusive).
    #[arg(long, env = "RAFT_SIM_SEEDS", value_name = "A..B", conflicts_with = "runs")]
    pub seeds: Option<String>,
    /// Number of seeds to run (default: 1000, or no limit if --time is given).
    #[arg(long, env = "RAFT_SIM_RUNS", value_name = "N")]
    pub runs: Option<u64>,
    /// Stop after this much wall-clock time, such as 90s, 10m or 2h.
    #[arg(long, env = "RAFT_SIM_TIME", value_name = "DURATION")]
    pub time: Option<String>,
}

/// Flags that control how results are printed.
#[derive(Clone, Debug, Args)]
pub struct OutputArgs {
    /// Print the report as JSON on stdout. Human-readable output goes to stderr.
    #[arg(long, env = "RAFT_SIM_JSON", value_parser = FalseyValueParser::new())]
    pub json: bool,
    /// Print failures only, without progress or a summary.
    #[arg(long, short, env = "RAFT_SIM_QUIET", value_parser = FalseyValueParser::new())]
    pub quiet: bool,
}

/// Arguments of `raft-sim run`.
#[derive(Clone, Debug, Args)]
pub struct RunArgs {
    /// Seed to run (default: 0): a decimal or 0x hex number, a token such as rs1:default:00c0ffee,
    /// a 40-digit git hash, or `random`.
    #[arg(long, env = "RAFT_SIM_SEED", value_name = "SEED")]
    pub seed: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Print every event of the trace.
    #[arg(long, short, env = "RAFT_SIM_VERBOSE", value_parser = FalseyValueParser::new())]
    pub verbose: bool,
    /// Write schedule.json, trace.jsonl, history.jsonl and story.txt to this directory.
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "DIR")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
    /// Run this scenario script and compare its output with the expected output. --seed varies its
    /// random choices, and --set overrides an argument of its `cluster` command.
    #[arg(value_name = "SCRIPT", conflicts_with_all = ["profile", "only", "without"])]
    pub script: Option<PathBuf>,
    /// Replace the expected output in SCRIPT with the output of raft-core.
    #[arg(long, env = "RAFT_SIM_BLESS", requires = "script", conflicts_with_all = ["seed", "settings"],
          value_parser = FalseyValueParser::new())]
    pub bless: bool,
}

/// Arguments that select one run, either from a file or from a seed.
#[derive(Clone, Debug, Args)]
#[group(required = true)]
pub struct SubjectArgs {
    /// A schedule file, a trace file, or the directory of a finding.
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Generate the run from this seed instead of reading a file.
    #[arg(long, env = "RAFT_SIM_SEED", value_name = "SEED", conflicts_with = "file")]
    pub seed: Option<String>,
}

/// Arguments of `raft-sim shrink`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct ShrinkArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub subject: SubjectArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Maximum number of simulated events to spend on shrinking.
    #[arg(long, env = "RAFT_SIM_SHRINK_EVENTS", value_name = "N", default_value_t = 100_000_000)]
    pub shrink_events: u64,
    /// Number of worker threads (default: one per CPU core). The results do not depend on this
    /// number.
    #[arg(long, short, env = "RAFT_SIM_JOBS", value_name = "N")]
    pub jobs: Option<usize>,
    /// Write the shrunk schedule, its trace, history and explanation to this directory (default:
    /// shrunk/ID, where ID identifies the failure).
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "DIR")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}

/// Arguments of `raft-sim explain`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct ExplainArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub subject: SubjectArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Also print events that are less relevant to the failure.
    #[arg(long, short, env = "RAFT_SIM_VERBOSE", value_parser = FalseyValueParser::new())]
    pub verbose: bool,
}

/// Arguments of `raft-sim view`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct ViewArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub subject: SubjectArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Write the page to this file (default: view.html in the directory of the input file).
    #[arg(long, env = "RAFT_SIM_HTML", value_name = "FILE")]
    pub html: Option<PathBuf>,
}

/// Arguments of `raft-sim diff`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct DiffArgs {
    /// Two schedule or trace files to compare. With a single file, the run on the system named in
    /// the file is compared with the run on --system.
    #[arg(required = true, num_args = 1..=2, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Raft implementation for the second run (default: the system named in the file).
    #[arg(long, env = "RAFT_SIM_SYSTEM", value_name = "NAME")]
    pub system: Option<String>,
    /// Do not check these rules (comma-separated rule IDs, such as election-safety).
    #[arg(long, env = "RAFT_SIM_WITHOUT_ORACLE", value_name = "ID", value_delimiter = ',')]
    pub without_oracle: Vec<String>,
}

/// Arguments of `raft-sim doctor`.
#[derive(Clone, Debug, Args)]
pub struct DoctorArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Also repeat the runs in a new process. This detects behavior that depends on memory
    /// addresses or on random hash seeds.
    #[arg(long, env = "RAFT_SIM_FRESH", value_parser = FalseyValueParser::new())]
    pub fresh: bool,
    /// Number of seeds to run.
    #[arg(long, env = "RAFT_SIM_RUNS", value_name = "N", default_value_t = 20)]
    pub runs: u64,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}

/// Arguments of `raft-sim selftest`.
#[derive(Clone, Debug, Args)]
pub struct SelftestArgs {
    /// Test only the bugs whose name contains this text.
    #[arg(value_name = "BUG")]
    pub bugs: Vec<String>,
    /// Maximum number of seeds to try for each bug.
    #[arg(long, env = "RAFT_SIM_RUNS", value_name = "N", default_value_t = 2_000)]
    pub runs: u64,
    /// Fault profile, which determines the length of runs and the mix of faults.
    #[arg(long, env = "RAFT_SIM_PROFILE", value_name = "NAME", default_value = "default")]
    pub profile: String,
    /// Number of worker threads (default: one per CPU core).
    #[arg(long, short, env = "RAFT_SIM_JOBS", value_name = "N")]
    pub jobs: Option<usize>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}

/// Arguments of the hidden command `raft-sim digest`.
#[derive(Clone, Debug, Args)]
pub struct DigestArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Number of seeds to run, starting at 0.
    #[arg(long, default_value_t = 20)]
    pub runs: u64,
}

/// Returns the whole command line: [`Arguments`], and `--command` for each command that takes a
/// system.
#[must_use]
pub fn command() -> clap::Command {
    let left_out = left_out_commands().map(|(name, feature)| placeholder(name, feature));
    let command = Arguments::command().subcommands(left_out);

    command.mut_subcommands(|command| {
        if !takes_system(&command) {
            return command;
        }

        let program = Arg::new(PROGRAM).long("command").env("RAFT_SIM_COMMAND");
        let help =
            "Test an external Raft implementation: start this command and exchange JSON lines \
             with it over stdin and stdout";
        command.arg(program.value_name("COMMAND").conflicts_with("system").help(help))
    })
}

/// Returns the [`OPTIONAL_COMMANDS`] that this build lacks.
fn left_out_commands() -> impl Iterator<Item = (&'static str, &'static str)> {
    OPTIONAL_COMMANDS.into_iter().filter(|(name, _)| !Command::has_subcommand(name))
}

/// Returns a command that accepts any arguments, so that [`check_built`] can report the real cause.
fn placeholder(name: &'static str, feature: &str) -> clap::Command {
    let anything = Arg::new("arguments").num_args(0..).allow_hyphen_values(true).hide(true);
    clap::Command::new(name)
        .about(format!("Not in this build; needs the Cargo feature `{feature}`"))
        .arg(anything.trailing_var_arg(true).value_parser(clap::value_parser!(OsString)))
}

/// Fails if this build lacks the command that `matches` selects.
pub(super) fn check_built(matches: &ArgMatches) -> Result<(), clap::Error> {
    let selected = left_out_commands().find(|(name, _)| matches.subcommand_name() == Some(*name));
    let Some((name, feature)) = selected else { return Ok(()) };

    let message = format!(
        "this build has no command `{name}`; rebuild with the feature `{feature}` of raft-sim"
    );
    Err(clap::Error::raw(ErrorKind::InvalidSubcommand, message))
}

/// The id of the argument `--command`.
const PROGRAM: &str = "program";

fn takes_system(command: &clap::Command) -> bool {
    command.get_arguments().any(|argument| argument.get_id() == "system")
}

/// Returns the [`command`] line with `system` as the default value of `--system`.
pub(super) fn command_with_default_system(system: &'static str) -> clap::Command {
    command().mut_subcommands(|command| {
        if takes_system(&command) {
            command.mut_arg("system", |argument| argument.default_value(system))
        } else {
            command
        }
    })
}

/// Returns the value of `--command`.
pub(super) fn command_line(matches: &ArgMatches) -> Option<String> {
    matches.subcommand()?.1.try_get_one::<String>(PROGRAM).ok().flatten().cloned()
}

#[cfg(test)]
mod tests {
    use super::{command, placeholder};

    #[test]
    fn the_definition_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn a_command_that_is_left_out_accepts_any_arguments_and_names_its_feature() {
        let command = placeholder("measure", "lab");
        assert!(command.get_about().unwrap().to_string().contains("feature `lab`"));
        for line in ["measure", "measure --runs 5 -q file", "measure file --out=x"] {
            command.clone().try_get_matches_from(line.split(' ')).unwrap();
        }
    }

    #[test]
    fn every_flag_is_an_environment_variable_of_its_name() {
        for command in command().get_subcommands().filter(|c| !c.is_hide_set()) {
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
