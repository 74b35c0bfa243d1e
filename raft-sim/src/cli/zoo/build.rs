//! Builds the patched `raft-sim` programs of the zoo.
//!
//! Most patches share one build, in which an environment variable selects the bug. A patch that
//! changes more than function bodies in `raft-core` and `raft-runtime` gets a build of its own.

use std::{collections::BTreeSet, env::consts::EXE_SUFFIX, fs, path::PathBuf, process::Command};

use raft_patch::{Patch, SWITCH_VARIABLE, Workspace, make_switchable};

use super::patch::PatchFile;
use crate::{cli::error::CliError, fuzz::finding::quoted};

/// Builds `raft-sim` executables with deliberate bugs patched in, on demand and in a copy of the
/// workspace.
pub(super) struct Builder {
    workspace: Workspace,
    patches: Vec<Patch>,
    /// The Cargo features of the systems that the patches need, separated by commas.
    features: String,
    /// The ids of the patches in the shared program, once that program has been built.
    switchable: Option<BTreeSet<String>>,
}

/// A `raft-sim` program with one bug.
pub(super) struct Program {
    path: PathBuf,
    /// The patch to activate, if the program contains several.
    switch: Option<String>,
    /// The list of findings that occur without any patch, and therefore prove nothing.
    known: Option<PathBuf>,
}

impl Builder {
    pub(super) fn new(workspace: Workspace, files: &[PatchFile]) -> Self {
        let is_needed = |system: &&str| files.iter().any(|file| file.system == *system);
        let features: Vec<&str> = ["layer", "runtime"].into_iter().filter(is_needed).collect();
        Self {
            workspace,
            patches: files.iter().map(PatchFile::patch).collect(),
            features: features.join(","),
            switchable: None,
        }
    }

    /// Returns a program that has the bug described by `file`.
    pub(super) fn program(&mut self, file: &PatchFile) -> Result<Program, CliError> {
        const SHARED: &str = "all-patches";

        if self.switchable.is_none() {
            let ids =
                make_switchable(&self.workspace, &self.patches).map_err(|e| self.error(&e))?;
            if !ids.is_empty() {
                self.build(SHARED)?;
            }
            self.switchable = Some(ids);
        }

        let known = Some(self.workspace.source().join("known.toml")).filter(|path| path.is_file());
        if self.switchable.as_ref().is_some_and(|ids| ids.contains(&file.id)) {
            return Ok(Program { path: self.path(SHARED), switch: Some(file.id.clone()), known });
        }

        let patched = file.patch().apply(self.workspace.source());
        patched.and_then(|sources| self.workspace.sync(&sources)).map_err(|e| self.error(&e))?;
        self.build(&file.id)?;
        Ok(Program { path: self.path(&file.id), switch: None, known })
    }

    /// Builds the copy and keeps its program under `name`, so that the next build leaves it intact.
    fn build(&self, name: &str) -> Result<(), CliError> {
        let output = (self.workspace.cargo("build"))
            .args(["--release", "-p", "raft-sim", "--bin", "raft-sim"])
            .args(["--no-default-features", "-F", &self.features])
            .output()
            .map_err(|error| CliError::Internal(format!("cargo cannot be started: {error}")))?;
        if !output.status.success() {
            let output = String::from_utf8_lossy(&output.stderr).into_owned();
            return Err(self.error(&raft_patch::Error::Build { output }));
        }

        let built = self.workspace.target().join(format!("release/raft-sim{EXE_SUFFIX}"));
        let path = self.path(name);
        match fs::copy(built, &path) {
            Ok(_) => Ok(()),
            Err(error) => Err(CliError::Unwritable { path, why: error.to_string() }),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.workspace.target().join(format!("raft-sim-{name}{EXE_SUFFIX}"))
    }

    fn error(&self, error: &raft_patch::Error) -> CliError {
        CliError::Malformed { path: self.workspace.root().to_owned(), why: error.to_string() }
    }
}

impl Program {
    /// Returns a command that runs `fuzz` with the bug active.
    pub(super) fn fuzz_command(&self) -> Command {
        let mut command = Command::new(&self.path);
        if let Some(id) = &self.switch {
            command.env(SWITCH_VARIABLE, id);
        }
        command.arg("fuzz");
        if let Some(known) = &self.known {
            command.arg("--known").arg(known);
        }
        command
    }

    /// Returns the shell command that starts this program with the bug active.
    pub(super) fn shell_command(&self) -> String {
        self.with_switch(&quoted(&self.path.to_string_lossy()))
    }

    /// Prefixes a shell command with the variable that activates the bug.
    pub(super) fn with_switch(&self, command: &str) -> String {
        match self.switch.as_deref().and_then(|id| shlex::try_quote(id).ok()) {
            Some(id) => format!("{SWITCH_VARIABLE}={id} {command}"),
            None => command.to_owned(),
        }
    }
}
