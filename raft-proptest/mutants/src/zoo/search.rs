//! Fuzzes a patched program until it finds its bug.

use std::{fmt, num::NonZeroUsize, ops::Range, path::Path, process::Stdio};

use anyhow::{Context, Result, bail};
use serde::Serialize;
use serde_json::Value;

use super::{list::Bug, program::Program};
use crate::root;

/// The number of seeds in the first batch. Each further batch doubles the total.
const FIRST_SEEDS: u64 = 64;

/// The exit codes of `raft-sim` for clean and for inconclusive runs.
const EXITS_NOT_FOUND: [i32; 2] = [0, 3];
/// The exit codes of `raft-sim` for a violation, nondeterminism and an internal error. A bug also
/// counts as found if it makes the run nondeterministic or breaks its replay.
const EXITS_FOUND: [i32; 3] = [1, 5, 6];

/// The search for one bug.
pub(super) struct Search<'a> {
    pub(super) bug: &'a Bug,
    pub(super) program: &'a Program,
    /// The directory for the files of the finding.
    pub(super) out: &'a Path,
    pub(super) jobs: Option<NonZeroUsize>,
}

/// The result of a [`Search`].
#[derive(Serialize)]
pub(super) struct Outcome {
    id: String,
    /// The rule that was expected to report the bug.
    expected: String,
    seeds: u64,
    wall_ms: u128,
    pub(super) killed: Option<Finding>,
}

/// The first violation that a patch caused.
#[derive(Serialize)]
pub(super) struct Finding {
    oracle: String,
    seed: u64,
    reason: String,
    command: String,
}

impl Search<'_> {
    #[allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "it is only printed")]
    pub(super) fn run(&self) -> Result<Outcome> {
        let began = std::time::Instant::now();
        let seeds_max = self.bug.seeds_max.get();
        let mut seeds = 0;
        let mut killed = None;
        while killed.is_none() && seeds < seeds_max {
            let end = (seeds * 2).max(FIRST_SEEDS).min(seeds_max);
            killed = self.fuzz(seeds..end)?;
            seeds = end;
        }

        let Bug { id, oracle, .. } = self.bug;
        let wall_ms = began.elapsed().as_millis();
        Ok(Outcome { id: id.clone(), expected: oracle.clone(), seeds, wall_ms, killed })
    }

    /// Fuzzes `seeds`, and returns the first finding.
    fn fuzz(&self, seeds: Range<u64>) -> Result<Option<Finding>> {
        let mut command = self.program.command();
        command
            .args(["fuzz", "--seeds", &format!("{}..{}", seeds.start, seeds.end)])
            .args(["--system", self.bug.system.as_deref().unwrap_or("core")])
            .args(self.bug.profile.iter().flat_map(|profile| ["--profile", profile]))
            .args(self.jobs.map(|jobs| format!("--jobs={jobs}")))
            .args(["--fail-fast", "--json", "--quiet", "--no-vacuity-gate", "--shrink-events", "0"])
            .arg("--out")
            .arg(self.out);
        // The findings that occur without any patch prove nothing.
        command.arg("--known").arg(root().join("known.toml"));
        let output = command.stdin(Stdio::null()).output().context("cannot start raft-sim")?;

        match output.status.code() {
            Some(code) if EXITS_NOT_FOUND.contains(&code) => return Ok(None),
            Some(code) if EXITS_FOUND.contains(&code) => {}
            _ => bail!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr)),
        }

        let report: Value =
            serde_json::from_slice(&output.stdout).context("the report cannot be read")?;
        let path = self.program.path.to_string_lossy();
        let program = shlex::try_quote(&path)?;
        let Some(finding) =
            first_violation(&report).or_else(|| first_divergence(&report, &program))
        else {
            bail!("{} without a finding: {}", output.status, report["first_internal"]);
        };
        Ok(Some(Finding { command: self.program.with_switch(&finding.command)?, ..finding }))
    }
}

fn first_violation(report: &Value) -> Option<Finding> {
    let finding = report.pointer("/findings/0")?;
    let text = |field: &str| finding[field].as_str().unwrap_or_default().to_owned();
    Some(Finding {
        oracle: text("rule"),
        seed: finding.pointer("/seeds/0")?.as_u64()?,
        reason: text("reason"),
        command: text("command"),
    })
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

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, expected, seeds, wall_ms, killed } = self;
        let Some(Finding { oracle, seed, reason, command }) = killed else {
            return write!(f, "SURVIVED {id}: not found in {seeds} seeds, {wall_ms} ms");
        };

        write!(f, "killed {id} by {oracle}")?;
        if oracle != expected {
            write!(f, " (expected {expected})")?;
        }
        write!(f, " in seed {seed}, {wall_ms} ms\n  {reason}\n  {command}")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
