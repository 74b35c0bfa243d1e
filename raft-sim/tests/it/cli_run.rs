//! Helpers for running the `raft-sim` binary in tests.

use std::{
    path::Path,
    process::{Command, Output},
};

use raft_json::Value;

/// Returns a command that runs the binary in `dir` without any `RAFT_SIM_` or `GITHUB_`
/// variables, so that deliberate failures are not reported to the real CI service.
pub(crate) fn program(dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-sim"));
    command.current_dir(dir);
    for (name, _) in std::env::vars_os() {
        let variable = name.to_string_lossy();
        if variable.starts_with("RAFT_SIM_") || variable.starts_with("GITHUB_") {
            command.env_remove(name);
        }
    }
    command
}

/// The exit code and output of one invocation.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl CommandOutput {
    pub(crate) fn of(output: &Output) -> Self {
        Self {
            code: output.status.code(),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    pub(crate) fn json(&self) -> Value {
        raft_json::from_str(&self.out).unwrap_or_else(|e| panic!("{e} in {self:?}"))
    }

    /// Returns the arguments of the command that stdout suggests for reproducing a finding.
    pub(crate) fn reproduction_args(&self) -> &str {
        let (_, rest) = self.out.split_once("reproduce with: ").unwrap();
        let (_program, args) = rest.lines().next().unwrap().split_once(' ').unwrap();
        args
    }
}

/// Runs the binary in `dir` with the whitespace-separated arguments in `args`.
pub(crate) fn run(dir: &Path, args: &str) -> CommandOutput {
    CommandOutput::of(&program(dir).args(args.split_whitespace()).output().unwrap())
}

/// Returns the value at the JSON pointer `path`. Panics if it is missing.
pub(crate) fn at<'a>(value: &'a Value, path: &str) -> &'a Value {
    value.pointer(path).unwrap_or_else(|| panic!("no {path} in {value:#}"))
}

/// Returns the whole number at the JSON pointer `path`. Panics if there is none.
pub(crate) fn count_at(value: &Value, path: &str) -> u64 {
    at(value, path).as_u64().unwrap_or_else(|| panic!("{path} is not a number in {value:#}"))
}
