//! An in-memory copy of the repository's files, either read from disk or constructed by a test.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// A map from `/`-separated repository paths to file contents. The contents are `None` if they are
/// not UTF-8.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tree {
    files: BTreeMap<String, Option<String>>,
}

/// The hidden directories that belong to the repository. Others, such as those of git or editors,
/// are skipped.
const HIDDEN_KEPT: [&str; 3] = [".ci", ".cargo", ".github"];

/// Returns the workspace root directory.
fn workspace_root() -> PathBuf {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_dir.parent().expect("raft-sim is inside the workspace").to_path_buf()
}

impl Tree {
    /// Reads the repository in which this test was compiled, skipping the paths listed in
    /// `.gitignore` and every `target` directory.
    pub(crate) fn read() -> Self {
        let root = workspace_root();
        let ignored: Vec<String> = fs::read_to_string(root.join(".gitignore"))
            .unwrap_or_default()
            .lines()
            .map(|line| line.trim().trim_matches('/').to_owned())
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .collect();

        let mut tree = Self::default();
        let mut unvisited = vec![(root, String::new())];
        while let Some((directory, prefix)) = unvisited.pop() {
            let entries = fs::read_dir(&directory)
                .unwrap_or_else(|error| panic!("cannot list {}: {error}", directory.display()));
            for entry in entries {
                let entry = entry.expect("a directory entry is readable");
                let name = entry.file_name().into_string().expect("file names are UTF-8");
                let path = format!("{prefix}{name}");
                if ignored.contains(&path) || name == "target" {
                    continue;
                }

                let kind = entry.file_type().expect("a file's type is known");
                if kind.is_dir() {
                    if !name.starts_with('.') || HIDDEN_KEPT.contains(&name.as_str()) {
                        unvisited.push((entry.path(), format!("{path}/")));
                    }
                } else if entry.path().is_file() {
                    let bytes = fs::read(entry.path())
                        .unwrap_or_else(|error| panic!("cannot read {path}: {error}"));
                    tree.files.insert(path, String::from_utf8(bytes).ok());
                }
            }
        }

        assert!(tree.exists("Cargo.toml"), "the repository's root was not found");
        tree
    }

    /// Builds a tree from the given paths and contents.
    pub(crate) fn of(files: &[(&str, &str)]) -> Self {
        let files = files.iter().map(|(path, text)| ((*path).to_owned(), Some((*text).to_owned())));
        Self { files: files.collect() }
    }

    /// Returns whether `path` is a file, or a directory that contains a file.
    pub(crate) fn exists(&self, path: &str) -> bool {
        let directory = format!("{}/", path.trim_end_matches('/'));
        self.files.contains_key(path) || self.files.keys().any(|file| file.starts_with(&directory))
    }

    /// Returns the text of `path`, or an empty string if it is missing so that the checks report
    /// the missing content.
    pub(crate) fn text(&self, path: &str) -> &str {
        self.files.get(path).and_then(|text| text.as_deref()).unwrap_or("")
    }

    /// Returns the path and text of every text file, sorted by path.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.iter().filter_map(|(path, text)| Some((path.as_str(), text.as_deref()?)))
    }

    /// Returns the path and text of every text file with the given extension.
    pub(crate) fn with_extension(&self, extension: &str) -> impl Iterator<Item = (&str, &str)> {
        let end = format!(".{extension}");
        self.texts().filter(move |(path, _)| path.ends_with(&end))
    }
}

#[test]
fn a_tree_finds_files_and_directories() {
    let tree = Tree::of(&[("a/b.rs", "x"), ("c.md", "y")]);
    assert!(tree.exists("a/b.rs") && tree.exists("a") && tree.exists("a/"));
    assert!(!tree.exists("a/b") && !tree.exists("d"));
    assert_eq!(tree.text("c.md"), "y");
    assert_eq!(tree.text("gone"), "");
    assert_eq!(tree.with_extension("rs").count(), 1);
}
