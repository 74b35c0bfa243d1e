//! Builds the patched `raft-sim` programs of the zoo.
//!
//! Most patches share one program, in which an environment variable selects the bug. That program
//! has all such patches and all features, so that Cargo can reuse it for any selection of bugs. A
//! patch that cannot be switched gets a program of its own.

use std::{
    env::consts::EXE_SUFFIX,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    plant::{LeftOut, Patch, SWITCH_VARIABLE, Workspace, make_switchable},
    root,
};

/// The source of `raft-sim` programs that have planted bugs.
pub(super) struct Programs {
    shared: PathBuf,
    left_out: LeftOut,
    /// The copy for the patches that are left out. It is separate, so that the shared build stays
    /// valid.
    single: Workspace,
}

/// A `raft-sim` program with at most one active bug.
pub(super) struct Program {
    pub(super) path: PathBuf,
    /// The patch to activate, if the program contains several.
    switch: Option<String>,
}

impl Programs {
    /// Builds the shared program in `work`, or updates the build that is there.
    pub(super) fn build(work: &Path, patches: &[Patch]) -> Result<Self> {
        let workspace = Workspace::new(root(), work)?;
        let left_out = make_switchable(&workspace, patches)?;
        for (id, reason) in &left_out {
            eprintln!("{id} needs a build of its own: {reason}");
        }

        let single = Workspace::new(root(), &work.join("single"))?;
        Ok(Self { shared: build(&workspace)?, left_out, single })
    }

    pub(super) fn needs_own_build(&self, id: &str) -> bool {
        self.left_out.contains_key(id)
    }

    /// Returns the shared program with no active bug.
    pub(super) fn without_bug(&self) -> Program {
        Program { path: self.shared.clone(), switch: None }
    }

    /// Returns a program in which `patch` is active, and builds it if necessary.
    pub(super) fn with_bug(&self, patch: &Patch) -> Result<Program> {
        let id = &patch.id;
        if !self.needs_own_build(id) {
            return Ok(Program { path: self.shared.clone(), switch: Some(id.clone()) });
        }

        self.single.sync(&patch.apply(root())?)?;
        let built = build(&self.single).with_context(|| format!("patch `{id}`"))?;

        // The next build replaces the program, but the printed commands must keep working.
        let path = self.single.work().join(format!("raft-sim-{id}{EXE_SUFFIX}"));
        fs::copy(built, &path).with_context(|| path.display().to_string())?;
        Ok(Program { path, switch: None })
    }
}

/// Builds `raft-sim` in `workspace`, and returns the path of the program.
fn build(workspace: &Workspace) -> Result<PathBuf> {
    let mut cargo = workspace.cargo("build");
    cargo.args(["--release", "-p", "raft-sim", "--bin", "raft-sim"]);
    let status = cargo.status().context("cargo cannot be started")?;
    ensure!(status.success(), "the copy in {} does not compile", workspace.root().display());
    Ok(workspace.target().join(format!("release/raft-sim{EXE_SUFFIX}")))
}

impl Program {
    /// Returns a command that starts this program with its bug active.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.env_remove(SWITCH_VARIABLE);
        command.envs(self.switch.iter().map(|id| (SWITCH_VARIABLE, id)));
        command
    }

    /// Prefixes a shell command with the variable that activates the bug.
    pub(super) fn with_switch(&self, command: &str) -> Result<String> {
        Ok(match &self.switch {
            Some(id) => format!("{SWITCH_VARIABLE}={} {command}", shlex::try_quote(id)?),
            None => command.to_owned(),
        })
    }
}
