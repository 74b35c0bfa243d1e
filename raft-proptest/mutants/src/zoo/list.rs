//! The files of the zoo: each describes one bug and how the simulator is expected to find it.

use std::{num::NonZeroU64, path::Path};

use anyhow::{Result, ensure};
use serde::Deserialize;

use crate::plant::{Hunk, Patch, files_of_type, read_toml};

/// The suffix of the name of a patch file.
const SUFFIX: &str = ".patch.toml";

/// The contents of a patch file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Bug {
    /// The name of the patch, which equals the file name without its suffix.
    pub(super) id: String,
    /// The origin of the bug, for example an issue of another project.
    #[serde(rename = "bug")]
    pub(super) origin: String,
    /// One sentence that describes the bug.
    pub(super) about: String,
    /// The rule that is expected to report the bug.
    pub(super) oracle: String,
    /// The system under test that shows the bug. The default is `core`.
    pub(super) system: Option<String>,
    /// The fault profile. The default is the system's default profile.
    pub(super) profile: Option<String>,
    /// The number of seeds within which the bug must be found.
    pub(super) seeds_max: NonZeroU64,
    #[serde(rename = "hunk")]
    hunks: Vec<Hunk>,
    /// The subdirectory of the zoo that contains the file. It is empty for most bugs.
    #[serde(skip)]
    pub(super) area: String,
}

impl Bug {
    pub(super) fn patch(&self) -> Patch {
        Patch { id: self.id.clone(), area: self.area.clone(), hunks: self.hunks.clone() }
    }
}

/// Reads the patch files in `zoo` and its subdirectories, sorted by path.
pub(super) fn read(zoo: &Path) -> Result<Vec<Bug>> {
    let mut bugs = Vec::new();
    for path in files_of_type(zoo, "toml")? {
        let bug: Bug = read_toml(&path)?;
        let name = format!("{}{SUFFIX}", bug.id);
        ensure!(path.ends_with(&name), "{}: its id requires the name {name}", path.display());

        let area = path.strip_prefix(zoo)?.parent().unwrap_or(Path::new(""));
        bugs.push(Bug { area: area.display().to_string(), ..bug });
    }
    Ok(bugs)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{plant, root, zoo::DIRECTORY};

    const GOOD: &str = r#"
id = "good"
bug = "etcd #1"
about = "nothing real"
oracle = "log-matching"
seeds_max = 10

[[hunk]]
file = "a.rs"
anchor = "one();"
replacement = "two();"
"#;

    #[test]
    fn every_zoo_patch_still_applies() {
        let bugs = read(&root().join(DIRECTORY)).unwrap();
        assert!(bugs.iter().any(|bug| bug.area == "unseen"));

        let patches: Vec<Patch> = bugs.iter().map(Bug::patch).collect();
        plant::check(&patches, root())
            .unwrap_or_else(|error| panic!("{error:#}\nrerun: cargo zoo --dry-run"));
    }

    #[test]
    fn malformed_patches_are_rejected_with_the_reason() {
        let zoo = tempfile::tempdir().unwrap();
        let read_text = |text: &str| {
            fs::write(zoo.path().join("good.patch.toml"), text).unwrap();
            read(zoo.path())
        };
        assert_eq!(read_text(GOOD).unwrap()[0].area, "");

        for (from, to, expected) in [
            ("seeds_max = 10", "seeds_max = 0", "nonzero"),
            ("bug =", "bugs =", "unknown field `bugs`"),
            ("\"good\"", "\"other\"", "requires the name other.patch.toml"),
        ] {
            let error = format!("{:#}", read_text(&GOOD.replace(from, to)).unwrap_err());
            assert!(error.contains("good.patch.toml") && error.contains(expected), "{error}");
        }
    }
}
