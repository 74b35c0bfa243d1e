//! The `scenarios` command, which runs every shipped scenario on one system.

use std::path::PathBuf;

use clap::Args;

use super::script::{self, Comparison, LoadedScript};
use crate::{
    cli::{error::CliError, exit::Exit, print, resolve, run::exit_of},
    files,
    fuzz::{finding, recipe::Setting, scripted, watched},
    outcome::{RunOptions, Verdict},
    script::output,
    story::{self, words::printable},
    system::System,
};

macro_rules! shipped {
    ($($name:literal),+ $(,)?) => {
        &[$(($name, include_str!(concat!("../../scenarios/", $name, ".txt")))),+]
    };
}

/// The name and the text of each scenario.
const SHIPPED: &[(&str, &str)] = shipped![
    "figure7",
    "figure8",
    "stale-read",
    "disruptive-server",
    "membership-change",
    "cloudflare-2020",
    "omni-paxos-quorum-loss",
    "omni-paxos-constrained-election",
    "omni-paxos-chained",
    "etcd-7331-read-at-a-new-leader",
    "etcd-14370-sole-voter-before-sync",
    "etcd-1203-commit-beyond-the-match",
    "etcd-2461-vote-reset",
    "etcd-9586-leader-never-forgotten",
    "hashicorp-113-truncation-by-an-old-append",
    "hashicorp-503-hung-disk",
    "openraft-2080-heartbeats-block-a-quorum",
    "openraft-1796-pre-vote-deadlock",
    "openraft-898-wiped-follower",
];

/// Arguments of `raft-sim scenarios`.
#[derive(Clone, Debug, Args)]
pub struct ScenariosArgs {
    /// Raft implementation to test (default: the first system built into this program).
    #[arg(long, env = "RAFT_SIM_SYSTEM", value_name = "NAME")]
    system: Option<String>,
    /// Seed of the random choices, such as election timeouts (default: 0).
    #[arg(long, env = "RAFT_SIM_SEED", value_name = "SEED")]
    seed: Option<String>,
    /// Override an argument of every `cluster` command, such as pre-vote=off. May be repeated.
    #[arg(long = "set", env = "RAFT_SIM_SET", value_name = "NAME=VALUE", value_delimiter = ',')]
    settings: Vec<String>,
    /// Do not check these rules (comma-separated rule IDs, such as election-safety).
    #[arg(long, env = "RAFT_SIM_WITHOUT_ORACLE", value_name = "ID", value_delimiter = ',')]
    without_oracle: Vec<String>,
    /// Write each script and the files of its run to a directory below this one.
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "DIR")]
    out: Option<PathBuf>,
}

/// The result of one scenario.
struct Row {
    /// `None` if the system lacks something that the scenario needs.
    exit: Option<Exit>,
    details: String,
}

impl Row {
    const fn result(&self) -> &'static str {
        match self.exit {
            None => "unsupported",
            Some(Exit::Clean) => "passed",
            Some(Exit::Violation) => "FAILED",
            Some(_) => "inconclusive",
        }
    }
}

/// Executes the `scenarios` command.
///
/// # Errors
/// Fails if an argument is invalid, the system runs no scripts, or the output cannot be written.
pub(super) fn run(systems: &[System], args: &ScenariosArgs) -> Result<Exit, CliError> {
    let system = resolve::system(systems, args.system.as_deref())?;
    let overrides = script::overrides(args.seed.as_deref(), &args.settings)?;
    let without = resolve::rules(&args.without_oracle)?;
    let options = RunOptions { without, trace: true, materialise: true, ..RunOptions::default() };

    check_arguments(&overrides, &system)?;

    let width = SHIPPED.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    print::result(&format!("{:width$}  result on {}", "scenario", printable(system.name)))?;

    let mut exits = Vec::new();
    for (name, text) in SHIPPED {
        let out = args.out.as_ref().map(|out| out.join(name));
        let row = play(text, &overrides, &system, &options, out)?;
        let line = format!("{name:width$}  {:12}  {}", row.result(), row.details);
        print::result(&printable(line.trim_end()))?;
        if let Some(exit) = row.exit {
            exits.push(exit);
        }
    }

    let passed = exits.iter().filter(|exit| **exit == Exit::Clean).count();
    print::result(&format!("\n{passed} of the {} supported scenarios passed.", exits.len()))?;
    if passed < exits.len() && args.out.is_none() {
        print::note("Pass --out DIR, and read DIR/SCENARIO/story.txt to see what happened.");
    }
    Ok(exits.into_iter().fold(Exit::Clean, Exit::worse))
}

/// Fails if a mistake in the arguments would pass as a list of unsupported scenarios.
fn check_arguments(overrides: &[Setting], system: &System) -> Result<(), CliError> {
    for (position, (name, text)) in SHIPPED.iter().enumerate() {
        let Err(why) = LoadedScript::new(text, overrides, system) else { continue };

        // Every system that runs scripts at all supports the first scenario.
        if position == 0 || LoadedScript::new(text, &[], system).is_ok() {
            return Err(CliError::Malformed { path: name.into(), why });
        }
    }
    Ok(())
}

fn play(
    text: &str,
    overrides: &[Setting],
    system: &System,
    options: &RunOptions,
    out: Option<PathBuf>,
) -> Result<Row, CliError> {
    let script = match LoadedScript::new(text, overrides, system) {
        Ok(script) => script,
        Err(details) => return Ok(Row { exit: None, details }),
    };

    let outcome = watched::execute(system, &script.run.schedule, options).outcome;
    let performed = output::performed(&script.run.scenario, &outcome.trace);
    let comparison = Comparison::of_run(system, &script, &outcome.verdict, &performed, None)?;

    if let Some(out) = out {
        let schedule = outcome.materialised.as_ref().unwrap_or(&script.run.schedule);
        finding::write_run(&out, system, options, schedule, Some(&outcome))?;
        comparison.add_to_story(&out)?;
        let text = scripted::with_settings(text, overrides).map_err(CliError::Internal)?;
        files::write(&out.join("script.txt"), text.as_bytes())?;
    }

    let remark = || performed.iter().find_map(|done| Some(done.command.blame(done.remark?)));
    let exit = comparison.exit(exit_of(&outcome.verdict));
    let details = match (&outcome.verdict, comparison.differences.first()) {
        (verdict, Some(difference)) if exit != exit_of(verdict) => difference.clone(),
        (Verdict::Clean, _) => remark().unwrap_or_default(),
        (verdict, _) => story::verdict(verdict).lines().next().unwrap_or_default().to_owned(),
    };
    Ok(Row { exit: Some(exit), details })
}
