//! A bug, described as anchored replacements in the source text.
//!
//! A diff stops applying whenever nearby lines move. An anchor is a piece of text that must occur
//! exactly once in its file, so it survives unrelated edits. If the anchor no longer matches, the
//! patch fails with an error instead of silently changing nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Component, Path},
};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::files::read;

/// The text of source files, keyed by their paths relative to the workspace root.
pub(crate) type Sources = BTreeMap<String, String>;

/// One bug, as a list of replacements.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Patch {
    /// The unique name of the patch.
    pub(crate) id: String,
    /// The name of a group of patches that can be selected together.
    pub(crate) area: String,
    /// The replacements, which are applied in order.
    pub(crate) hunks: Vec<Hunk>,
}

/// One replacement in one file.
#[derive(Clone, Debug, Hash, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Hunk {
    /// The path of the file, relative to the workspace root.
    pub(crate) file: String,
    /// The text to replace, which must occur exactly once in the file.
    pub(crate) anchor: String,
    /// The text that takes the anchor's place.
    pub(crate) replacement: String,
}

impl Patch {
    /// Returns the patched text of every file below `root` that this patch changes.
    pub(crate) fn apply(&self, root: &Path) -> Result<Sources> {
        ensure!(!self.hunks.is_empty(), "patch `{}` has no hunk", self.id);

        let mut patched = Sources::new();
        for hunk in &self.hunks {
            hunk.apply(root, &mut patched).with_context(|| format!("patch `{}`", self.id))?;
        }
        Ok(patched)
    }
}

impl Hunk {
    fn apply(&self, root: &Path, patched: &mut Sources) -> Result<()> {
        let Self { file, anchor, replacement } = self;
        let is_inside = Path::new(file).components().all(|c| matches!(c, Component::Normal(_)));
        ensure!(is_inside, "`{file}` is not a path inside the workspace");
        ensure!(!anchor.trim().is_empty(), "the anchor for `{file}` is blank");
        ensure!(anchor != replacement, "the hunk for `{file}` changes nothing");

        let text = match patched.remove(file) {
            Some(text) => text,
            None => read(&root.join(file))?,
        };
        let count = text.matches(anchor).count();
        ensure!(
            count == 1,
            "its anchor occurs {count} times in `{file}`, but must occur exactly once; update the \
             anchor to match the source. The anchor is:\n{anchor}"
        );

        patched.insert(file.clone(), text.replace(anchor, replacement));
        Ok(())
    }
}

/// Checks that `patches` have different ids and apply to the source below `root`. The error lists
/// all problems.
pub(crate) fn check(patches: &[Patch], root: &Path) -> Result<()> {
    ensure!(!patches.is_empty(), "the list is empty");

    let mut ids = BTreeSet::new();
    let mut problems = Vec::new();
    for patch in patches {
        if !ids.insert(&patch.id) {
            problems.push(format!("patch `{}`: another patch has the same id", patch.id));
        }
        if let Err(error) = patch.apply(root) {
            problems.push(format!("{error:#}"));
        }
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

/// Returns the ids of the patches that `names` select. A name selects the patches with that id or
/// area or, if there are none, the patches whose id contains it.
pub(crate) fn select(patches: &[Patch], names: &[String]) -> Result<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for name in names {
        let is_named = |patch: &&Patch| patch.id == *name || patch.area == *name;
        let mut found: Vec<&Patch> = patches.iter().filter(is_named).collect();
        if found.is_empty() {
            found.extend(patches.iter().filter(|patch| patch.id.contains(name)));
        }

        ensure!(!found.is_empty(), "`{name}` is neither an area nor a part of the id of a patch");
        ids.extend(found.into_iter().map(|patch| patch.id.clone()));
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    fn source(text: &str) -> TempDir {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("a.rs"), text).unwrap();
        root
    }

    fn patch(id: &str, file: &str, hunks: &[(&str, &str)]) -> Patch {
        let hunks = hunks.iter().map(|&(anchor, replacement)| Hunk {
            file: file.into(),
            anchor: anchor.into(),
            replacement: replacement.into(),
        });
        Patch { id: id.into(), area: file.into(), hunks: hunks.collect() }
    }

    #[test]
    fn hunks_apply_in_order() {
        let root = source("{ one(); three(); }");
        let patch = patch("p", "a.rs", &[("one();", "two();"), ("two(); three", "four")]);
        assert_eq!(patch.apply(root.path()).unwrap()["a.rs"], "{ four(); }");
    }

    #[test]
    fn every_invalid_patch_is_reported_with_the_reason() {
        let root = source("one(); two(); two();");
        let good = patch("good", "a.rs", &[("one", "zero")]);
        let cases = [
            (good.clone(), "`good`: another patch has the same id"),
            (patch("a", "a.rs", &[("none", "")]), "`a`: its anchor occurs 0 times in `a.rs`"),
            (patch("b", "a.rs", &[("two", "")]), "`b`: its anchor occurs 2 times in `a.rs`"),
            (patch("c", "a.rs", &[("one", "one")]), "`c`: the hunk for `a.rs` changes nothing"),
            (patch("d", "a.rs", &[(" ", "x")]), "`d`: the anchor for `a.rs` is blank"),
            (patch("e", "../a.rs", &[("one", "")]), "`e`: `../a.rs` is not a path inside"),
            (patch("f", "a.rs", &[]), "`f` has no hunk"),
        ];

        let mut patches = vec![good];
        check(&patches, root.path()).unwrap();
        patches.extend(cases.iter().map(|(patch, _)| patch.clone()));
        let error = check(&patches, root.path()).unwrap_err().to_string();
        for (_, reason) in cases {
            assert!(error.contains(reason), "{error}");
        }
        assert!(check(&[], root.path()).unwrap_err().to_string().contains("empty"));
    }

    #[test]
    fn an_exact_name_takes_precedence_over_a_part_of_an_id() {
        let patches = [("vote", "x"), ("vote-twice", "x"), ("commit", "y")];
        let patches = patches.map(|(id, area)| patch(id, area, &[]));
        let selected = |name: &str| select(&patches, &[name.to_owned()]).map(Vec::from_iter);

        assert_eq!(selected("vote").unwrap(), ["vote"]);
        assert_eq!(selected("vot").unwrap(), ["vote", "vote-twice"]);
        assert_eq!(selected("y").unwrap(), ["commit"]);
        assert!(selected("read").unwrap_err().to_string().contains("`read` is neither"));
    }
}
