//! A copy of the workspace that can be patched and built without touching the original.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use serde::Deserialize;

use super::{
    files::{files_below, read_toml, write},
    patch::Sources,
};

/// The paths outside the workspace members that a build or a test may read.
const SHARED_PATHS: &[&str] =
    &["Cargo.toml", "Cargo.lock", "README.md", "docs", "rust-toolchain.toml", ".cargo"];

#[derive(Deserialize)]
struct Manifest {
    workspace: Members,
}

#[derive(Deserialize)]
struct Members {
    members: Vec<String>,
}

/// A copy of a Cargo workspace, with its own build directory.
pub(crate) struct Workspace {
    source: PathBuf,
    work: PathBuf,
}

impl Workspace {
    /// Describes a copy of `source` inside the directory `work`.
    pub(crate) fn new(source: &Path, work: &Path) -> Result<Self> {
        Ok(Self { source: source.to_owned(), work: std::path::absolute(work)? })
    }

    /// Returns the root of the original workspace.
    pub(super) fn source(&self) -> &Path {
        &self.source
    }

    /// Returns the directory that contains the copy and its build.
    pub(crate) fn work(&self) -> &Path {
        &self.work
    }

    /// Returns the root of the copy.
    pub(crate) fn root(&self) -> PathBuf {
        self.work.join("tree")
    }

    /// Returns the directory in which Cargo builds the copy.
    pub(crate) fn target(&self) -> PathBuf {
        self.work.join("target")
    }

    /// Makes the copy equal to the original's members and shared files, except for the files in
    /// `patched`.
    ///
    /// Unchanged files keep their modification time, so Cargo does not compile them again.
    pub(crate) fn sync(&self, patched: &Sources) -> Result<()> {
        let manifest: Manifest = read_toml(&self.source.join("Cargo.toml"))?;
        let members = manifest.workspace.members.iter().map(String::as_str);
        let mut wanted: BTreeSet<PathBuf> = patched.keys().map(PathBuf::from).collect();
        for path in members.chain(SHARED_PATHS.iter().copied()) {
            for file in files_below(&self.source.join(path))? {
                wanted.insert(file.strip_prefix(&self.source)?.to_owned());
            }
        }

        let copy = self.root();
        for file in files_below(&copy)? {
            if !wanted.contains(file.strip_prefix(&copy)?) {
                fs::remove_file(&file).with_context(|| file.display().to_string())?;
            }
        }

        for path in &wanted {
            let from = self.source.join(path);
            let to = copy.join(path);
            let content = match patched.iter().find(|(file, _)| Path::new(file) == path) {
                Some((_, text)) => text.clone().into_bytes(),
                None => fs::read(&from).with_context(|| from.display().to_string())?,
            };

            if !fs::read(&to).is_ok_and(|old| old == content) {
                write(&to, &content)?;
            }
        }
        Ok(())
    }

    /// Returns a command that runs `cargo SUBCOMMAND` in the copy, without debug information.
    pub(crate) fn cargo(&self, subcommand: &str) -> Command {
        let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command
            .current_dir(self.root())
            .args([subcommand, "--locked"])
            .env("CARGO_TARGET_DIR", self.target())
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .env("CARGO_PROFILE_RELEASE_DEBUG", "false")
            // A planted bug often leaves unused variables and unreachable code behind.
            .env("CARGO_BUILD_WARNINGS", "allow");
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_follows_the_source_and_unchanged_files_are_not_written() {
        let top = tempfile::tempdir().unwrap();
        let source = top.path().join("source");
        for (path, text) in [
            ("Cargo.toml", "[workspace]\nmembers = [\"x\"]\n"),
            ("x/a.rs", "a"),
            ("x/b.rs", "b"),
            ("x/target/huge", "build output"),
            ("elsewhere/c.rs", "not a member"),
        ] {
            fs::create_dir_all(source.join(path).parent().unwrap()).unwrap();
            fs::write(source.join(path), text).unwrap();
        }
        let workspace = Workspace::new(&source, &top.path().join("work")).unwrap();
        let copy = |path: &str| workspace.root().join(path);
        let modified = || fs::metadata(copy("x/a.rs")).unwrap().modified().unwrap();

        workspace.sync(&Sources::from([("x/b.rs".into(), "patched".into())])).unwrap();
        assert_eq!(fs::read_to_string(copy("x/b.rs")).unwrap(), "patched");
        assert!(!copy("x/target").exists() && !copy("elsewhere").exists());

        let before = modified();
        fs::write(copy("x/stray.rs"), "").unwrap();
        workspace.sync(&Sources::new()).unwrap();
        assert_eq!(fs::read_to_string(copy("x/b.rs")).unwrap(), "b");
        assert!(!copy("x/stray.rs").exists());
        assert_eq!(modified(), before);
    }

    #[test]
    fn a_directory_that_is_no_workspace_is_rejected() {
        let top = tempfile::tempdir().unwrap();
        fs::write(top.path().join("Cargo.toml"), "[package]\nname = \"x\"\n").unwrap();
        let workspace = Workspace::new(top.path(), top.path()).unwrap();
        let error = format!("{:#}", workspace.sync(&Sources::new()).unwrap_err());
        assert!(error.contains("Cargo.toml") && error.contains("`workspace`"), "{error}");
    }
}
