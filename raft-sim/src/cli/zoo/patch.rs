//! The files of the zoo: each describes one bug and how the simulator is expected to find it.

use std::path::{Component, Path, PathBuf};

use raft_patch::{Hunk, Patch};
use serde::Deserialize;

use crate::{cli::error::CliError, files, oracle::Rule, trace::document::typed};

/// The suffix of the name of a patch file.
const SUFFIX: &str = ".patch.toml";

/// The contents of a patch file.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PatchFile {
    /// The name of the patch, which equals the file name without its suffix.
    pub(super) id: String,
    /// The origin of the bug, for example an issue of another project.
    pub(super) bug: String,
    /// One sentence that describes the bug.
    pub(super) about: String,
    /// The rule that is expected to report the bug.
    pub(super) oracle: String,
    /// The name of the Raft implementation that shows the bug. The default is `core`, which is
    /// `raft-core`.
    #[serde(default = "default_system")]
    pub(super) system: String,
    /// The fault profile. The default is the system's default profile.
    pub(super) profile: Option<String>,
    /// The number of seeds within which the bug must be found.
    pub(super) seeds_max: u64,
    #[serde(rename = "hunk")]
    hunks: Vec<Hunk>,
}

fn default_system() -> String {
    "core".to_owned()
}

/// Reads the patch files of `directory` whose id contains one of `wanted`, sorted by file name. If
/// `wanted` is empty, all files are returned.
pub(super) fn load(directory: &Path, wanted: &[String]) -> Result<Vec<PatchFile>, CliError> {
    let entries = std::fs::read_dir(directory).map_err(|error| CliError::Unreadable {
        path: directory.to_path_buf(),
        why: error.to_string(),
    })?;
    let mut paths: Vec<PathBuf> = entries
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.to_string_lossy().ends_with(SUFFIX))
        .collect();
    paths.sort();

    let mut patches = Vec::new();
    for path in paths {
        let patch = parse(&path, &files::read(&path)?)?;
        if wanted.is_empty() || wanted.iter().any(|part| patch.id.contains(part.as_str())) {
            patches.push(patch);
        }
    }
    Ok(patches)
}

fn parse(path: &Path, text: &str) -> Result<PatchFile, CliError> {
    let malformed = |why: String| CliError::Malformed { path: path.to_path_buf(), why };
    let table = text.parse::<toml::Table>().map_err(|error| malformed(error.to_string()))?;
    let value = raft_json::to_value(table).map_err(|error| malformed(error.to_string()))?;
    let patch: PatchFile = typed(&value).map_err(malformed)?;

    if !path.ends_with(patch.file_name()) {
        return Err(malformed(format!(
            "the id `{}` is not the file's name; rename the patch or the file",
            patch.id
        )));
    }
    if Rule::from_id(&patch.oracle).is_none() {
        return Err(malformed(format!("no oracle is named `{}`", patch.oracle)));
    }
    if patch.hunks.is_empty() || patch.seeds_max == 0 {
        return Err(malformed(
            "a patch needs at least one hunk, and `seeds_max` must be above 0".to_owned(),
        ));
    }

    for hunk in &patch.hunks {
        let inside = Path::new(&hunk.file).components().all(|c| matches!(c, Component::Normal(_)));
        if !inside || hunk.anchor.trim().is_empty() || hunk.anchor == hunk.replacement {
            return Err(malformed(format!(
                "the hunk for `{}` needs a path inside the workspace, an anchor that is not blank, \
                 and a replacement that differs from it",
                hunk.file
            )));
        }
    }
    Ok(patch)
}

impl PatchFile {
    pub(super) fn patch(&self) -> Patch {
        Patch { id: self.id.clone(), hunks: self.hunks.clone() }
    }

    pub(super) fn file_name(&self) -> PathBuf {
        format!("{}{SUFFIX}", self.id).into()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::parse;

    const GOOD: &str = r#"
id = "two-hunks"
bug = "etcd #1"
about = "nothing real"
oracle = "log-matching"
seeds_max = 10

[[hunk]]
file = "a.rs"
anchor = '''
    one();
'''
replacement = '''
    two();
'''

[[hunk]]
file = "a.rs"
anchor = "two();\n    three"
replacement = "four"
"#;

    #[test]
    fn malformed_patches_are_rejected_with_the_reason() {
        let cases = [
            ("oracle = \"log-matching\"", "oracle = \"nobody\"", "no oracle is named `nobody`"),
            ("seeds_max = 10", "seeds_max = 0", "at least one"),
            ("file = \"a.rs\"", "file = \"../a.rs\"", "inside the workspace"),
            ("bug = \"etcd #1\"", "bugs = \"etcd #1\"", "bugs"),
        ];
        for (from, to, expected) in cases {
            let text = GOOD.replacen(from, to, 1);
            let error = parse(Path::new("two-hunks.patch.toml"), &text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }

        let error = parse(Path::new("other.patch.toml"), GOOD).unwrap_err().to_string();
        assert!(error.contains("not the file's name"), "{error}");
    }
}
