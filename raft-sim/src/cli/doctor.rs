//! The `doctor` command, which checks that seeds are reproducible on this host and with this build.
//!
//! Each seed must produce the same digest twice in one process. With `--fresh` it must also do so
//! in a new process, which has different addresses and hash seeds.

use std::{process::Command, thread};

use raft_json::json;

use crate::{
    cli::{
        args::{DigestArgs, DoctorArgs, PlanArgs},
        error::CliError,
        exit::Exit,
        print, resolve,
    },
    fuzz::{divergence, guard, recipe::Recipe},
    oracle::Rule,
    outcome::{RunOptions, Verdict},
    random::{
        prf::{Prf, RunKey},
        token::GENERATOR,
    },
    schedule::Schedule,
    system::System,
};

/// Test vectors for the keyed hash, which no release may change.
const VECTORS: &[(&[u64], u64)] = &[
    (&[], 0xabac_0158_050f_c4dc),
    (&[0], 0x5cb9_6f6b_a2a4_fcfc),
    (&[1, 2], 0x6c63_0018_434b_d4cc),
];

/// The advice shown when a system that runs as a child process is nondeterministic.
const NONDETERMINISM_HINT: &str = "\nThe external process responded differently to identical requests. Its responses must \
     depend only on the requests received since `boot`. Look for use of the system clock, \
     randomness that is not derived from `seed`, hash map iteration, or races between threads.";

/// Runs the `doctor` command.
///
/// # Errors
/// Fails if an argument is invalid, the fresh process cannot be run, or stdout cannot be written.
pub(super) fn run(systems: &[System], args: &DoctorArgs) -> Result<Exit, CliError> {
    let recipe = resolve::recipe(systems, &args.plan, None, 0)?;
    let options = run_options(&args.plan)?;
    let vectors_ok = VECTORS.iter().all(|&(words, expected)| hash(words) == Some(expected));
    let differing = find_differences(&recipe, &options, args)?;

    let exit = if !vectors_ok {
        Exit::Internal
    } else if !differing.is_empty() {
        Exit::Nondeterminism
    } else if args.runs == 0 {
        Exit::Vacuous
    } else {
        Exit::Clean
    };

    let cores = thread::available_parallelism().map_or(1, usize::from);
    let build = if cfg!(debug_assertions) { "debug" } else { "release" };
    if !args.output.quiet {
        let mut text = format!(
            "raft-sim {} (generator rs{GENERATOR}), {} {}\n\
             {}-{}, {build} build, {cores} cores\n\
             hash function: {}\n\
             determinism: ran {} seeds twice in this process{}: {}",
            env!("CARGO_PKG_VERSION"),
            recipe.system.name,
            recipe.system.version,
            std::env::consts::ARCH,
            std::env::consts::OS,
            if vectors_ok { "matches its test vectors" } else { "DOES NOT MATCH ITS TEST VECTORS" },
            args.runs,
            if args.fresh { " and once in a new process" } else { "" },
            if differing.is_empty() { "all digests agree" } else { "DIGESTS DIFFER" },
        );
        for line in &differing {
            text.push_str(&format!("\n  {line}"));
        }
        let (system_flag, _) = recipe.system.flag();
        if !differing.is_empty() && system_flag == "--command" {
            text.push_str(NONDETERMINISM_HINT);
        }
        print::human(&text, args.output.json)?;
    }

    if args.output.json {
        let value = json!({
            "simulator": env!("CARGO_PKG_VERSION"),
            "generator": GENERATOR,
            "system": recipe.system.name,
            "system_version": recipe.system.version,
            "arch": std::env::consts::ARCH,
            "os": std::env::consts::OS,
            "build": build,
            "cores": cores,
            "golden_vectors": vectors_ok,
            "seeds": args.runs,
            "fresh": args.fresh,
            "differing": differing,
            "exit": exit.to_json(),
        });
        print::result(&format!("{value:#}"))?;
    }
    Ok(exit)
}

/// Repeats the run of each seed, and describes every repetition that differs.
fn find_differences(
    recipe: &Recipe,
    options: &RunOptions,
    args: &DoctorArgs,
) -> Result<Vec<String>, CliError> {
    let mut digests = Vec::new();
    let mut differences = Vec::new();
    for seed in 0..args.runs {
        let (digest, divergence) = run_twice(recipe, options, seed)?;
        digests.push(digest);
        if let Some(divergence) = divergence {
            differences.push(format!("seed {seed}, same process: {divergence}"));
        }
    }

    if args.fresh {
        let child_digests = digests_from_child(recipe, args)?;
        for (at, ours) in digests.iter().enumerate() {
            let theirs = child_digests.get(at).map_or("nothing", String::as_str);
            if ours != theirs {
                differences.push(format!(
                    "seed, digest and event count are `{theirs}` in a new process, but `{ours}` \
                     in this process"
                ));
            }
        }
    }
    Ok(differences)
}

/// Prints one digest line per seed, for [`run`] in the parent process to compare.
///
/// # Errors
/// Fails if an argument is invalid or stdout cannot be written.
pub(super) fn digests(systems: &[System], args: &DigestArgs) -> Result<Exit, CliError> {
    let recipe = resolve::recipe(systems, &args.plan, None, 0)?;
    let options = run_options(&args.plan)?;
    for seed in 0..args.runs {
        print::result(&digest_line(&recipe, &options, seed)?)?;
    }
    Ok(Exit::Clean)
}

fn run_options(args: &PlanArgs) -> Result<RunOptions, CliError> {
    Ok(RunOptions { without: resolve::rules(&args.without_oracle)?, ..RunOptions::default() })
}

fn hash(words: &[u64]) -> Option<u64> {
    let prf = Prf::new(RunKey { k0: 0x0706_0504_0302_0100, k1: 0x0f0e_0d0c_0b0a_0908 });
    match *words {
        [] => Some(prf.hash([])),
        [a] => Some(prf.hash([a])),
        [a, b] => Some(prf.hash([a, b])),
        _ => None,
    }
}

fn digest_line(recipe: &Recipe, options: &RunOptions, seed: u64) -> Result<String, CliError> {
    let schedule = recipe.schedule(seed).map_err(|error| resolve::refused(&error))?;
    Ok(match guard::run(&recipe.system, &schedule, options) {
        Ok(outcome) => format!("{seed} {:016x} {}", outcome.digest, outcome.stats.events),
        Err(crash) => format!("{seed} panic {}:{}", crash.file.display(), crash.line),
    })
}

/// Runs `seed` twice. Returns the first digest line and, if the runs differ, where they diverge.
fn run_twice(
    recipe: &Recipe,
    options: &RunOptions,
    seed: u64,
) -> Result<(String, Option<String>), CliError> {
    let first = digest_line(recipe, options, seed)?;
    let second = digest_line(recipe, options, seed)?;
    let schedule = recipe.schedule(seed).map_err(|error| resolve::refused(&error))?;
    if first == second {
        return Ok((first, impurity(&recipe.system, &schedule, options)));
    }

    let left = guard::run(&recipe.system, &schedule, options);
    let right = guard::run(&recipe.system, &schedule, options);
    let divergence = divergence::locate(&recipe.system, &schedule, options, &left, &right);
    Ok((first, Some(divergence.to_string())))
}

/// Runs each node twice side by side, which also shows differences that a digest omits.
fn impurity(system: &System, schedule: &Schedule, options: &RunOptions) -> Option<String> {
    let options = RunOptions { shadow_one_in: 1, ..options.clone() };
    match guard::run(system, schedule, &options).ok()?.verdict {
        Verdict::Violation(violation) if violation.rule == Rule::Pure => Some(violation.reason),
        _ => None,
    }
}

fn digests_from_child(recipe: &Recipe, args: &DoctorArgs) -> Result<Vec<String>, CliError> {
    let failed =
        |why: String| CliError::Internal(format!("the child process for --fresh failed: {why}"));
    let program = std::env::current_exe().map_err(|error| failed(error.to_string()))?;

    let mut command = Command::new(program);
    command.args(["digest", "--runs", &args.runs.to_string()]);
    let (flag, system) = recipe.system.flag();
    command.args([flag, system, "--profile", &recipe.profile]);
    let repeated = [
        ("--set", &args.plan.settings),
        ("--only", &args.plan.only),
        ("--without", &args.plan.without),
        ("--without-oracle", &args.plan.without_oracle),
    ];
    for (flag, values) in repeated {
        for value in values {
            command.args([flag, value]);
        }
    }

    let output = command.output().map_err(|error| failed(error.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::{VECTORS, hash};

    #[test]
    fn the_hash_matches_its_test_vectors() {
        for &(words, expected) in VECTORS {
            assert_eq!(hash(words), Some(expected));
        }
    }
}
