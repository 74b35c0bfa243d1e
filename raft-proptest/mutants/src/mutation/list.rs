//! The list of mutants: the text that each one replaces, and the rule that it breaks.

use std::path::Path;

use anyhow::{Result, ensure};
use serde::Deserialize;

use crate::plant::{self, Hunk, Patch, files_of_type, is_switchable, read_toml};

/// A deliberate bug in one place of `raft-core`, for mutation testing.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Mutant {
    /// The name of the mutant, which is unique in the list.
    pub(crate) id: String,
    /// The part of the protocol that the mutant belongs to, for example `election`.
    pub(crate) area: String,
    /// The path of the changed file, relative to the workspace root.
    pub(crate) file: String,
    /// The text to replace, which must occur exactly once in the file, inside a function body.
    pub(crate) anchor: String,
    pub(crate) replacement: String,
    /// One sentence that describes the mistake.
    pub(crate) breaks: String,
    /// The reason why no test of the core can detect the mutant, if it is expected to survive.
    pub(crate) survives: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListFile {
    mutant: Vec<Mutant>,
}

impl Mutant {
    pub(crate) fn patch(&self) -> Patch {
        let Self { id, area, file, anchor, replacement, .. } = self.clone();
        Patch { id, area, hunks: vec![Hunk { file, anchor, replacement }] }
    }
}

/// Reads one file, or every `.toml` file in a directory in the order of their names.
pub(super) fn read(path: &Path) -> Result<Vec<Mutant>> {
    let mut mutants = Vec::new();
    for file in files_of_type(path, "toml")? {
        mutants.extend(read_toml::<ListFile>(&file)?.mutant);
    }
    ensure!(!mutants.is_empty(), "{} contains no mutants", path.display());
    Ok(mutants)
}

/// Checks that every mutant is fully described and applies to the sources below `root`.
pub(super) fn check(mutants: &[Mutant], root: &Path) -> Result<()> {
    plant::check(&Vec::from_iter(mutants.iter().map(Mutant::patch)), root)?;

    for mutant @ Mutant { id, area, breaks, .. } in mutants {
        let is_described = breaks.ends_with('.') && !area.is_empty();
        ensure!(is_described, "mutant {id} needs an area, and a sentence on what breaks");
        ensure!(is_switchable(&mutant.patch(), root)?, "mutant {id} is not inside a function body");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::root;

    fn shipped() -> Vec<Mutant> {
        read(&root().join("raft-core/testdata/mutants")).unwrap()
    }

    #[test]
    fn every_anchor_of_the_list_occurs_once_inside_one_function() {
        check(&shipped(), root()).unwrap_or_else(|error| panic!("{error:#}"));
    }

    #[test]
    fn an_invalid_mutant_is_rejected_with_the_reason() {
        let good = || shipped().remove(0);
        let outside = Mutant { file: "Cargo.toml".into(), anchor: "resolver".into(), ..good() };
        for (mutant, reason) in [
            (Mutant { anchor: "no such text".into(), ..good() }, "occurs 0 times"),
            (Mutant { breaks: String::new(), ..good() }, "a sentence"),
            (outside, "not inside a function body"),
        ] {
            let error = check(&[mutant], root()).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
