//! A copy of the workspace that can be patched and built without touching the original.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{Error, Sources, patch::read};

/// The paths outside the workspace members that a build or a test may read.
const SHARED_PATHS: &[&str] =
    &["Cargo.toml", "Cargo.lock", "README.md", "docs", "rust-toolchain.toml", ".cargo"];

/// The directories that hold no source.
const IGNORED_DIRECTORIES: &[&str] = &["target", ".git", "findings"];

/// A copy of a Cargo workspace, with its own build directory.
#[derive(Clone, Debug)]
pub struct Workspace {
    source: PathBuf,
    copy: PathBuf,
    target: PathBuf,
}

impl Workspace {
    /// Describes a copy of `source` inside the directory `work`, which must be an absolute path.
    pub fn new(source: &Path, work: &Path) -> Self {
        Self { source: source.to_owned(), copy: work.join("tree"), target: work.join("target") }
    }

    /// Returns the root of the original workspace.
    pub fn source(&self) -> &Path {
        &self.source
    }

    /// Returns the root of the copy.
    pub fn root(&self) -> &Path {
        &self.copy
    }

    /// Returns the directory in which Cargo builds the copy.
    pub fn target(&self) -> &Path {
        &self.target
    }

    /// Makes the copy equal to the original's members and shared files, except for the files in
    /// `patched`.
    ///
    /// Unchanged files keep their modification time, so Cargo does not compile them again.
    ///
    /// # Errors
    /// Fails if the original is not a workspace, or if a file cannot be read or written.
    pub fn sync(&self, patched: &Sources) -> Result<(), Error> {
        let mut wanted = BTreeSet::new();
        for path in self.members()?.iter().map(String::as_str).chain(SHARED_PATHS.iter().copied()) {
            list_files(&self.source, Path::new(path), &mut wanted)?;
        }
        wanted.extend(patched.keys().map(PathBuf::from));

        let mut present = BTreeSet::new();
        list_files(&self.copy, Path::new(""), &mut present)?;
        for path in present.difference(&wanted).map(|path| self.copy.join(path)) {
            fs::remove_file(&path).map_err(Error::at(&path))?;
        }

        for path in &wanted {
            let from = self.source.join(path);
            let to = self.copy.join(path);
            let content = match patched.iter().find(|(file, _)| Path::new(file) == path) {
                Some((_, text)) => text.clone().into_bytes(),
                None => fs::read(&from).map_err(Error::at(&from))?,
            };

            if !fs::read(&to).is_ok_and(|old| old == content) {
                let directory = to.parent().unwrap_or(&self.copy);
                fs::create_dir_all(directory).map_err(Error::at(directory))?;
                fs::write(&to, content).map_err(Error::at(&to))?;
            }
        }
        Ok(())
    }

    /// Returns a command that runs `cargo SUBCOMMAND` in the copy, without debug information.
    pub fn cargo(&self, subcommand: &str) -> Command {
        let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command
            .current_dir(&self.copy)
            .args([subcommand, "--locked"])
            .env("CARGO_TARGET_DIR", &self.target)
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .env("CARGO_PROFILE_RELEASE_DEBUG", "false")
            // A planted bug often leaves unused variables and unreachable code behind.
            .env("RUSTFLAGS", "-Awarnings");
        command
    }

    fn members(&self) -> Result<Vec<String>, Error> {
        let manifest = read(&self.source, "Cargo.toml")?.parse::<toml::Table>().ok();
        let members = manifest.and_then(|mut table| {
            table.remove("workspace")?.get("members")?.clone().try_into().ok()
        });
        members.ok_or_else(|| Error::NoWorkspace { manifest: self.source.join("Cargo.toml") })
    }
}

/// Adds the files at or below `base/path` to `found`, as paths relative to `base`. Skips
/// `IGNORED_DIRECTORIES`.
fn list_files(base: &Path, path: &Path, found: &mut BTreeSet<PathBuf>) -> Result<(), Error> {
    let full = base.join(path);
    if full.is_file() {
        found.insert(path.to_owned());
    } else if full.is_dir() && !IGNORED_DIRECTORIES.iter().any(|name| path.ends_with(name)) {
        for entry in fs::read_dir(&full).map_err(Error::at(&full))? {
            list_files(base, &path.join(entry.map_err(Error::at(&full))?.file_name()), found)?;
        }
    }
    Ok(())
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
        let workspace = Workspace::new(&source, &top.path().join("work"));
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
        let error = Workspace::new(top.path(), top.path()).sync(&Sources::new()).unwrap_err();
        assert!(matches!(error, Error::NoWorkspace { .. }), "{error}");
    }
}
