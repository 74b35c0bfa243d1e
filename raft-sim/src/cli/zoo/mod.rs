//! The `zoo` command: plants known bugs in a copy of the core and fuzzes until each is found.
//!
//! The naive system shows that each oracle can fire. The zoo shows that the simulator finds
//! realistic bugs in the code that we ship.

mod build;
mod patch;

use std::{
    ops::Range,
    path::{Path, PathBuf},
    process::Stdio,
};

use build::{Builder, Program};
use patch::PatchFile;
use raft_json::{Value, json};
use raft_patch::Workspace;

use crate::{
    cli::{
        args::ZooArgs,
        error::CliError,
        exit::Exit,
        interrupt::Interrupt,
        print,
        progress::{Stopwatch, seconds},
        resolve,
    },
    files,
    report::json::decimal,
};

/// The number of seeds in the first batch. Each further batch doubles the total.
const FIRST_SEEDS: u64 = 64;

/// The result of fuzzing with one patch.
struct Outcome {
    patch: PatchFile,
    killed: Option<Finding>,
    seeds: u64,
    wall_ms: u64,
}

/// The first violation that a patch caused.
struct Finding {
    oracle: String,
    seed: u64,
    reason: String,
    command: String,
}

/// Runs the command.
///
/// # Errors
/// Fails if an argument is invalid, a patch does not apply or compile, or a file cannot be written.
pub(super) fn run(args: &ZooArgs) -> Result<Exit, CliError> {
    let jobs = resolve::jobs(args.jobs)?;
    if !args.tree.join("raft-sim/Cargo.toml").is_file() {
        return Err(CliError::BadValue {
            what: "--tree".into(),
            given: args.tree.display().to_string(),
            expected: "a checkout of raft-sim's source, which is copied, changed and built".into(),
        });
    }

    let zoo = args.zoo.clone().unwrap_or_else(|| args.tree.join("raft-sim/zoo"));
    let work = args.work.clone().unwrap_or_else(|| args.tree.join("target/zoo"));
    let patches = patch::load(&zoo, &args.patches)?;
    let names = Vec::from_iter(patches.iter().map(|patch| patch.id.as_str()));
    let has_unmatched = resolve::report_unmatched(&args.patches, &names);

    let interrupt = Interrupt::listen();
    files::prepare(&work)?;
    let work = absolute(&work)?;

    // All anchors are checked first, so that an outdated patch is reported before the long build.
    for file in &patches {
        let malformed = |why| CliError::Malformed { path: file.file_name(), why };
        file.patch().apply(&args.tree).map_err(|error| malformed(error.to_string()))?;
    }

    let quiet = args.output.quiet;
    if args.dry_run {
        if !quiet {
            print::result(&format!("{} patches apply", patches.len()))?;
        }
        return Ok(if patches.is_empty() || has_unmatched { Exit::Vacuous } else { Exit::Clean });
    }

    let mut builder = Builder::new(Workspace::new(&args.tree, &work), &patches);
    let mut all = Vec::new();
    for patch in patches {
        if let Some(exit) = interrupt.exit() {
            return Ok(exit);
        }
        if !quiet {
            print::note(&format!("{}: {}", patch.id, patch.about));
        }
        let out = work.join("out").join(&patch.id);
        let outcome = find_bug(&builder.program(&patch)?, patch, &out, jobs, &interrupt)?;
        if !quiet && !args.output.json {
            print::result(&describe(&outcome))?;
        }
        all.push(outcome);
    }

    if let Some(exit) = interrupt.exit() {
        return Ok(exit);
    }
    report(args, &all, has_unmatched)
}

/// Prints the summary of `all` outcomes and returns the exit code. `has_unmatched` is whether an
/// argument has selected no patch.
fn report(args: &ZooArgs, all: &[Outcome], has_unmatched: bool) -> Result<Exit, CliError> {
    let survived = all.iter().filter(|outcome| outcome.killed.is_none()).count();
    let exit = if all.is_empty() {
        Exit::Vacuous
    } else if survived > 0 {
        Exit::Violation
    } else if has_unmatched {
        Exit::Vacuous
    } else {
        Exit::Clean
    };

    if args.output.json {
        let value = json!({
            "patches": all.iter().map(to_json).collect::<Vec<_>>(),
            "survived": survived,
            "exit": exit.to_json(),
        });
        print::result(&format!("{value:#}"))?;
    } else if !args.output.quiet {
        print::result(&format!("{} patches, {survived} survived", all.len()))?;
    }
    Ok(exit)
}

fn absolute(path: &Path) -> Result<PathBuf, CliError> {
    std::path::absolute(path)
        .map_err(|error| CliError::Unreadable { path: path.to_path_buf(), why: error.to_string() })
}

fn find_bug(
    program: &Program,
    patch: PatchFile,
    out: &Path,
    jobs: usize,
    interrupt: &Interrupt,
) -> Result<Outcome, CliError> {
    let watch = Stopwatch::start();
    let mut seeds = 0;
    let mut killed = None;
    while killed.is_none() && seeds < patch.seeds_max && !interrupt.raised() {
        let end = (seeds * 2).max(FIRST_SEEDS).min(patch.seeds_max);
        killed = fuzz(program, out, &patch, seeds..end, jobs)?;
        seeds = end;
    }
    Ok(Outcome { patch, killed, seeds, wall_ms: watch.millis() })
}

/// Fuzzes `seeds` with the patched program, and returns the first finding.
fn fuzz(
    program: &Program,
    out: &Path,
    patch: &PatchFile,
    seeds: Range<u64>,
    jobs: usize,
) -> Result<Option<Finding>, CliError> {
    let Range { start, end } = seeds;
    let failed = |why: String| CliError::Internal(format!("the patched program: {why}"));
    let output = program
        .fuzz_command()
        .args(["--seeds", &format!("{start}..{end}"), "--jobs", &jobs.to_string()])
        .args(["--system", &patch.system])
        .args(patch.profile.iter().flat_map(|profile| ["--profile", profile]))
        .args(["--fail-fast", "--json", "--quiet", "--no-vacuity-gate", "--shrink-events", "0"])
        .arg("--out")
        .arg(out)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| failed(error.to_string()))?;

    let exited_with = |exit: Exit| output.status.code() == Some(i32::from(exit.code()));
    if exited_with(Exit::Clean) || exited_with(Exit::Inconclusive) {
        return Ok(None);
    }
    // A bug also counts as found if it makes the run nondeterministic or breaks its replay.
    if ![Exit::Violation, Exit::Nondeterminism, Exit::Internal].into_iter().any(exited_with) {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(failed(format!("it exited with {:?}: {stderr}", output.status.code())));
    }

    let report: Value = raft_json::from_slice(&output.stdout)
        .map_err(|error| failed(format!("its report cannot be read: {error}")))?;
    let Some(finding) = report.pointer("/findings/0") else {
        if let Some(finding) = first_divergence(&report, &program.shell_command()) {
            return Ok(Some(finding));
        }

        let why = report.get("first_internal").and_then(Value::as_str).unwrap_or("no finding");
        return Err(failed(format!("it exited with {:?}: {why}", output.status.code())));
    };

    let text = |field: &str| finding[field].as_str().unwrap_or_default().to_owned();
    Ok(Some(Finding {
        oracle: text("rule"),
        seed: finding.pointer("/seeds/0").and_then(Value::as_u64).unwrap_or(start),
        reason: text("reason"),
        command: program.with_switch(&text("command")),
    }))
}

/// Returns the first seed in `report` whose two runs differed. `program` is the shell command that
/// starts the patched program.
fn first_divergence(report: &Value, program: &str) -> Option<Finding> {
    let seed = report.pointer("/determinism/divergences/0/seed")?.as_u64()?;
    let system = report.pointer("/versions/system")?.as_str()?;
    let profile = report.pointer("/plan/profile")?.as_str()?;

    // `fuzz` always runs its first seed twice.
    let flags = format!("--system {system} --profile {profile} --seed {seed} --runs 1");
    Some(Finding {
        oracle: "nondeterminism".to_owned(),
        seed,
        reason: "two runs of the same schedule differed".to_owned(),
        command: format!("{program} fuzz {flags}"),
    })
}

fn describe(outcome: &Outcome) -> String {
    let Outcome { patch, killed, seeds, wall_ms } = outcome;
    match killed {
        None => format!(
            "SURVIVED {} ({}): not found in {seeds} seeds, {} s",
            patch.id,
            patch.bug,
            seconds(*wall_ms)
        ),
        Some(killed) => {
            let note = if killed.oracle == patch.oracle {
                String::new()
            } else {
                format!(" (expected {})", patch.oracle)
            };
            format!(
                "killed {} ({}) by {}{note} in seed {}, {} s\n  {}\n  {}",
                patch.id,
                patch.bug,
                killed.oracle,
                killed.seed,
                seconds(*wall_ms),
                killed.reason,
                killed.command
            )
        }
    }
}

fn to_json(outcome: &Outcome) -> Value {
    let killed = outcome.killed.as_ref().map(|killed| {
        json!({
            "oracle": killed.oracle,
            "seed": killed.seed,
            "reason": killed.reason,
            "command": killed.command,
        })
    });
    json!({
        "id": outcome.patch.id,
        "bug": outcome.patch.bug,
        "about": outcome.patch.about,
        "expected": outcome.patch.oracle,
        "seeds": outcome.seeds,
        "seeds_max": outcome.patch.seeds_max,
        "wall_s": decimal(&seconds(outcome.wall_ms)),
        "killed": killed,
    })
}

#[cfg(test)]
mod tests {
    use raft_json::json;

    use super::first_divergence;

    #[test]
    fn nondeterminism_alone_reveals_a_bug() {
        let mut report = json!({
            "versions": { "system": "core" },
            "plan": { "profile": "smoke" },
            "determinism": { "divergences": [{ "seed": 7 }] },
        });
        let finding = first_divergence(&report, "sim").unwrap();
        assert_eq!(finding.command, "sim fuzz --system core --profile smoke --seed 7 --runs 1");

        report["determinism"]["divergences"] = json!([]);
        assert!(first_divergence(&report, "sim").is_none());
    }
}
