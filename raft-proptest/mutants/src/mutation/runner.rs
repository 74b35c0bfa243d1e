//! Builds the test programs of the patched copy, and runs them against one mutant at a time.
//!
//! The programs are started directly instead of through Cargo. A failed build therefore cannot be
//! mistaken for a failed test, and a test that hangs can be killed.

use std::{
    io::Read,
    num::NonZeroU32,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::mpsc,
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use serde_json::Value;

use super::state::Outcome;
use crate::plant::{SWITCH_VARIABLE, Workspace};

/// The address space of a test program in KiB. The limit stops a mutant that allocates forever.
const MEMORY_KIB: u64 = 6 << 20;

/// The test programs of the patched copy.
pub(crate) struct Runner<'a> {
    workspace: &'a Workspace,
    scripts: PathBuf,
    units: PathBuf,
    /// The time after which a test program is killed.
    limit: Duration,
    /// Tests whose names contain one of these words are skipped.
    skip: &'a [String],
}

/// The result of running one test program.
struct Run {
    failed: Vec<String>,
    /// The test that was running when the program crashed or was killed.
    stuck: Option<String>,
    crashed: bool,
    passed: bool,
}

impl<'a> Runner<'a> {
    pub(crate) fn build(
        workspace: &'a Workspace,
        jobs: NonZeroU32,
        limit: Duration,
        skip: &'a [String],
    ) -> Result<Self> {
        let output = workspace
            .cargo("test")
            .args(["--no-run", "-p", "raft-core", "--lib", "--test", "script"])
            .args(["--message-format=json-render-diagnostics", "-j", &jobs.to_string()])
            .env("CARGO_PROFILE_DEV_OPT_LEVEL", "0")
            .output()
            .context("cargo cannot be started")?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            bail!("the patched copy does not compile:\n{stderr}");
        }

        let stdout = String::from_utf8_lossy(&output.stdout);
        let program = |kind: &str| {
            let found = stdout.lines().find_map(|line| {
                let message: Value = serde_json::from_str(line).ok()?;
                if message["target"]["kind"][0] != kind {
                    return None;
                }
                message["executable"].as_str().map(PathBuf::from)
            });
            found.with_context(|| format!("cargo built no test program of the kind `{kind}`"))
        };
        Ok(Self { workspace, scripts: program("test")?, units: program("lib")?, limit, skip })
    }

    /// Runs the tests with `mutant` active, and returns the outcome and the tests that failed.
    pub(crate) fn test(&self, mutant: Option<&str>) -> Result<(Outcome, Vec<String>)> {
        let steps = [
            (&self.scripts, Outcome::KilledByScripts, ""),
            (&self.units, Outcome::KilledByUnitTests, "unit "),
        ];

        for (program, killed, prefix) in steps {
            let run = self.run(program, mutant)?;
            let mut failed: Vec<String> =
                run.failed.into_iter().map(|name| format!("{prefix}{name}")).collect();

            if run.crashed {
                let outcome = if failed.is_empty() { Outcome::Hangs } else { killed };
                if let Some(name) = run.stuck {
                    failed.push(format!("{prefix}{name}"));
                }
                return Ok((outcome, failed));
            }
            if !run.passed && failed.is_empty() {
                bail!("{} failed and named no test", program.display());
            }
            if !failed.is_empty() {
                return Ok((killed, failed));
            }
        }

        Ok((Outcome::Survived, Vec::new()))
    }

    /// Runs the tests of `program` on one thread, so that a test that hangs can be identified.
    fn run(&self, program: &Path, mutant: Option<&str>) -> Result<Run> {
        let limited = format!("ulimit -v {MEMORY_KIB}; exec \"$0\" \"$@\"");
        let child = Command::new("sh")
            .current_dir(self.workspace.root().join("raft-core"))
            .args(["-c", &limited])
            .arg(program)
            .args(["--test-threads=1", "--color=never"])
            .args(self.skip.iter().flat_map(|word| ["--skip", word]))
            .env_remove(SWITCH_VARIABLE)
            .envs(mutant.map(|id| (SWITCH_VARIABLE, id)))
            .env("RUST_BACKTRACE", "0")
            .env_remove("UPDATE_EXPECT")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .with_context(|| program.display().to_string())?;

        let (text, status) = self.wait_with_timeout(child)?;
        let mut run = parse(&text);
        run.passed = status == Some(0);
        // A test program exits with 0 if all tests pass, and with 101 if some fail.
        run.crashed = !matches!(status, Some(0 | 101));
        Ok(run)
    }

    /// Returns the output of `child`, and its exit code if it exited within the time limit.
    fn wait_with_timeout(&self, mut child: Child) -> Result<(String, Option<i32>)> {
        let mut output = child.stdout.take().context("no output to read")?;
        let (sender, finished) = mpsc::channel();
        thread::scope(|scope| {
            let reader = scope.spawn(move || {
                let mut bytes = Vec::new();
                // The output that was read before an error is still useful.
                let _ = output.read_to_end(&mut bytes);
                let _ = sender.send(());
                bytes
            });

            let in_time = finished.recv_timeout(self.limit).is_ok();
            if !in_time {
                child.kill().context("cannot kill a test")?;
            }

            let status = child.wait().context("cannot wait for a test")?;
            let bytes = reader.join().map_err(|_| anyhow!("cannot read a test's output"))?;
            let text = String::from_utf8_lossy(&bytes).into_owned();
            let exit_code = if in_time { status.code() } else { None };
            Ok((text, exit_code))
        })
    }
}

/// Parses lines of the form `test NAME ... ok`. The last line has no result if the test hung.
fn parse(text: &str) -> Run {
    let mut run = Run { failed: Vec::new(), stuck: None, crashed: false, passed: false };
    for line in text.lines().filter_map(|line| line.strip_prefix("test ")) {
        let Some((name, result)) = line.split_once(" ...") else { continue };
        let name = name.trim().to_owned();
        match result.trim() {
            "FAILED" => run.failed.push(name),
            "" => run.stuck = Some(name),
            _ => {}
        }
    }
    run
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_and_the_test_that_did_not_end_are_named() {
        let run = parse(
            "\nrunning 4 tests\ntest a/b      ... ok\ntest c::d ... FAILED\ntest result: FAILED\n\
             test e ... ",
        );
        assert_eq!(run.failed, ["c::d"]);
        assert_eq!(run.stuck.as_deref(), Some("e"));
        assert!(parse("test a ... ok\n").failed.is_empty());
    }
}
