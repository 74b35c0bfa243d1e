//! Puts many patches into one copy of `raft-core` and `raft-runtime`, each behind a run-time switch.
//!
//! The compiler guides the process. An error inside the branch of a patch excludes that patch,
//! and an error about a `const` function that calls a patched function removes that `const`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    files::{files_of_type, hash, read, write},
    patch::{Patch, Sources},
    weave::{Outline, Woven},
    workspace::Workspace,
};

/// The environment variable that holds the id of the active patch. Without it, no patch is active.
pub(crate) const SWITCH_VARIABLE: &str = "RAFT_PATCH";

/// The packages whose patches can be switched, and the directories of their sources.
const PACKAGES: [(&str, &str); 2] =
    [("raft-core", "raft-core/src/"), ("raft-runtime", "raft-core/runtime/src/")];

/// The compiler's code for a call to a non-`const` function in a `const` function.
const NON_CONST_CALL: &str = "E0015";

/// The reason why the copy lacks a patch, by the id of the patch.
pub(crate) type LeftOut = BTreeMap<String, String>;

/// The changed files of a copy that compiles.
#[derive(Serialize, Deserialize)]
struct Switchable {
    /// The hash of the patches and of the original sources.
    inputs: u64,
    sources: Sources,
    left_out: LeftOut,
}

/// Returns whether `patch` changes nothing but function bodies in `raft-core` and `raft-runtime`.
pub(crate) fn is_switchable(patch: &Patch, root: &Path) -> Result<bool> {
    for (file, patched) in patch.apply(root)? {
        let original = read(&root.join(&file))?;
        if !PACKAGES.iter().any(|(_, sources)| file.starts_with(sources))
            || !Outline::new(&original).differs_only_in_bodies(&Outline::new(&patched))
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Writes a copy of the source into `workspace` in which [`SWITCH_VARIABLE`] activates a patch.
///
/// A patch is left out if it is not [switchable](is_switchable), or if it does not compile next to
/// the original function.
///
/// The search for a copy that compiles rewrites files, after which Cargo builds everything again.
/// Its result is therefore kept until a patch or a source file of [`PACKAGES`] changes.
pub(crate) fn make_switchable(workspace: &Workspace, patches: &[Patch]) -> Result<LeftOut> {
    let mut originals = Vec::new();
    for (_, sources) in PACKAGES {
        for file in files_of_type(&workspace.source().join(sources), "rs")? {
            originals.push((read(&file)?, file));
        }
    }
    let inputs = hash((patches, originals));

    let cache = workspace.work().join("switchable.json");
    let cached = read(&cache).ok().and_then(|text| serde_json::from_str::<Switchable>(&text).ok());
    if let Some(cached) = cached.filter(|cached| cached.inputs == inputs) {
        workspace.sync(&cached.sources)?;
        return Ok(cached.left_out);
    }

    eprintln!("weaving {} patches into {}", patches.len(), workspace.root().display());
    let (sources, left_out) = weave_until_it_compiles(workspace, patches)?;
    let switchable = Switchable { inputs, sources, left_out };
    write(&cache, &serde_json::to_vec(&switchable)?)?;
    Ok(switchable.left_out)
}

fn weave_until_it_compiles(workspace: &Workspace, patches: &[Patch]) -> Result<(Sources, LeftOut)> {
    let mut weaver = Weaver::default();
    for (number, patch) in patches.iter().enumerate() {
        if is_switchable(patch, workspace.source())? {
            weaver.patched.insert(number, patch.apply(workspace.source())?);
        } else {
            weaver.leave_out(number, "it changes more than function bodies");
        }
    }

    let packages = weaver.packages();
    let roots: Vec<String> = packages.iter().map(|(_, path)| format!("{path}lib.rs")).collect();

    // The loop ends because each round excludes a patch, removes a `const`, adds a file, or returns.
    loop {
        let woven = weaver.weave(workspace.source(), &roots)?;
        let mut sources: Sources =
            woven.iter().map(|(file, woven)| (file.clone(), woven.text.clone())).collect();
        let id = |number: &usize| patches[*number].id.clone();
        let included: Vec<_> = weaver.patched.keys().map(|number| (id(number), *number)).collect();
        for root in &roots {
            sources.entry(root.clone()).or_default().push_str(&switch(&included));
        }
        workspace.sync(&sources)?;

        let mut check = workspace.cargo("check");
        check.args(packages.iter().flat_map(|(name, _)| ["-p", name]));
        check.args(["--lib", "--message-format=json"]);
        let output = check.output().context("cargo cannot be started")?;
        if output.status.success() {
            let reasons = weaver.left_out.into_iter();
            return Ok((sources, reasons.map(|(number, reason)| (id(&number), reason)).collect()));
        }

        let errors = compile_errors(&String::from_utf8_lossy(&output.stdout));
        let mut made_progress = false;
        for error in &errors {
            made_progress |= weaver.avoid(error, &woven);
        }
        if !made_progress {
            let mut text: String = errors.into_iter().map(|error| error.text).collect();
            text.push_str(&String::from_utf8_lossy(&output.stderr));
            bail!("the patched copy does not compile:\n{text}");
        }
    }
}

/// Returns the source of the function that the branches of all patches call, given the id and the
/// number of each patch.
fn switch(patches: &[(String, usize)]) -> String {
    format!(
        "
fn patch_is_active(number: usize) -> bool {{
    extern crate std;
    const PATCHES: &[(&str, usize)] = &{patches:?};
    static ACTIVE: std::sync::LazyLock<Option<usize>> = std::sync::LazyLock::new(|| {{
        let active = std::env::var({SWITCH_VARIABLE:?}).ok()?;
        let found = PATCHES.iter().find(|patch| patch.0 == active);
        Some(found.expect(\"{SWITCH_VARIABLE} names a patch that this program contains\").1)
    }});
    *ACTIVE == Some(number)
}}
"
    )
}

/// The current decisions about what goes into the copy.
#[derive(Default)]
struct Weaver {
    /// The patched files of each included patch, by the number of the patch.
    patched: BTreeMap<usize, Sources>,
    /// The reason why each other patch is not included, by the number of the patch.
    left_out: BTreeMap<usize, String>,
    /// For each file, the positions of the functions that must not be `const`.
    non_const: BTreeMap<String, BTreeSet<usize>>,
}

impl Weaver {
    /// Returns the packages that need the switch: `raft-core`, and any other that a patch changes.
    fn packages(&self) -> Vec<(&'static str, &'static str)> {
        let files = || self.patched.values().flat_map(Sources::keys);
        let [core, others @ ..] = PACKAGES;
        let changed =
            others.into_iter().filter(|(_, path)| files().any(|file| file.starts_with(path)));
        [core].into_iter().chain(changed).collect()
    }

    fn weave(&self, root: &Path, libraries: &[String]) -> Result<BTreeMap<String, Woven>> {
        let changed = self.patched.values().flat_map(Sources::keys).chain(self.non_const.keys());
        let files: BTreeSet<&str> = changed.chain(libraries).map(String::as_str).collect();

        let mut woven = BTreeMap::new();
        for file in files {
            let versions: Vec<_> = self
                .patched
                .iter()
                .filter_map(|(number, sources)| Some((*number, Outline::new(sources.get(file)?))))
                .collect();
            let non_const = self.non_const.get(file).cloned().unwrap_or_default();
            let original = read(&root.join(file))?;
            woven.insert(file.to_owned(), Outline::new(&original).weave(&versions, &non_const));
        }
        Ok(woven)
    }

    /// Excludes a patch, and returns whether it was included.
    fn leave_out(&mut self, number: usize, reason: &str) -> bool {
        self.left_out.entry(number).or_insert_with(|| reason.to_owned());
        self.patched.remove(&number).is_some()
    }

    /// Changes the decisions so that `error` goes away, and returns whether anything changed.
    fn avoid(&mut self, error: &CompileError, woven: &BTreeMap<String, Woven>) -> bool {
        let is_about_const = error.code == NON_CONST_CALL;
        let Some(file) = woven.get(&error.file) else {
            if !is_about_const {
                return false;
            }

            // The next round weaves this file too, and can then locate the function.
            let previous = self.non_const.insert(error.file.clone(), BTreeSet::new());
            return previous.is_none();
        };

        let origin = file.origin(error.line);
        match (origin.patch, origin.function) {
            (Some(patch), _) => self.leave_out(patch, &error.text),
            (None, Some(function)) if is_about_const => {
                self.non_const.entry(error.file.clone()).or_default().insert(function)
            }
            // The error is in the original body, for example because each branch returns a
            // different `impl Trait`. The patches of that function cannot be switched.
            (None, Some(function)) => {
                let included = self.patched.keys().copied();
                let culprits = Vec::from_iter(included.filter(|n| file.has_branch(function, *n)));
                for patch in &culprits {
                    self.leave_out(*patch, &error.text);
                }
                !culprits.is_empty()
            }
            (None, None) => false,
        }
    }
}

/// An error of the compiler, with its primary location.
#[derive(Debug, PartialEq, Eq)]
struct CompileError {
    code: String,
    text: String,
    /// The path relative to the workspace root.
    file: String,
    /// The line, counted from 1.
    line: usize,
}

/// Extracts the errors that have a location from the output of `cargo check --message-format=json`.
fn compile_errors(output: &str) -> Vec<CompileError> {
    let parse = |line: &str| {
        let record: Value = serde_json::from_str(line).ok()?;
        let message = record.get("message").filter(|message| message["level"] == "error")?;
        let span = message["spans"].as_array()?.iter().find(|span| span["is_primary"] == true)?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Some(CompileError {
            code: text(&message["code"]["code"]),
            text: text(&message["rendered"]),
            file: text(&span["file_name"]).replace('\\', "/"),
            line: usize::try_from(span["line_start"].as_u64()?).ok()?,
        })
    };
    output.lines().filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::plant::Hunk;

    #[test]
    fn one_build_runs_each_patch_and_leaves_out_those_that_cannot_be_switched() {
        let top = tempfile::tempdir().unwrap();
        let source = top.path().join("source");
        fs::create_dir_all(source.join("raft-core/src")).unwrap();
        let package = "[package]\nname = \"raft-core\"\nversion = \"0.1.0\"\n";
        let library = "mod inner;\npub const fn value() -> u8 {\n    inner::one() + 10\n}\n";
        for (file, text) in [
            ("Cargo.toml", "[workspace]\nresolver = \"3\"\nmembers = [\"raft-core\"]\n"),
            (
                "Cargo.lock",
                &format!("version = 4\n{}", package.replace("[package]", "[[package]]")),
            ),
            ("raft-core/Cargo.toml", &format!("{package}edition = \"2024\"\n")),
            ("raft-core/src/lib.rs", library),
            ("raft-core/src/inner.rs", "pub const fn one() -> u8 {\n    1\n}\n"),
            ("raft-core/src/main.rs", "fn main() { print!(\"{}\", raft_core::value()); }\n"),
        ] {
            fs::write(source.join(file), text).unwrap();
        }

        let patches = [
            ("two", "    1", "    2"),
            ("wrong-type", "    1", "    true"),
            ("signature", "pub const", "pub"),
            ("three", "    1", "    3"),
        ]
        .map(|(id, anchor, replacement)| Patch {
            id: id.into(),
            area: "all".into(),
            hunks: vec![Hunk {
                file: "raft-core/src/inner.rs".into(),
                anchor: anchor.into(),
                replacement: replacement.into(),
            }],
        });

        let workspace = Workspace::new(&source, &top.path().join("work")).unwrap();
        let left_out = make_switchable(&workspace, &patches).unwrap();
        assert_eq!(Vec::from_iter(left_out.keys()), ["signature", "wrong-type"]);
        assert!(left_out["wrong-type"].contains("mismatched types"), "{left_out:?}");

        let run = |patch: Option<&str>| {
            let mut command = workspace.cargo("run");
            command.envs(patch.map(|id| (SWITCH_VARIABLE, id)));
            String::from_utf8(command.output().unwrap().stdout).unwrap()
        };
        assert_eq!([run(None), run(Some("two")), run(Some("three"))], ["11", "12", "13"]);

        // Cargo reuses the build only if no file is written again.
        let library_copy = workspace.root().join("raft-core/src/lib.rs");
        let modified = || fs::metadata(&library_copy).unwrap().modified().unwrap();
        let before = modified();
        assert_eq!(make_switchable(&workspace, &patches).unwrap(), left_out);
        assert_eq!(modified(), before);

        fs::write(source.join("raft-core/src/lib.rs"), library.replace("10", "20")).unwrap();
        make_switchable(&workspace, &patches).unwrap();
        assert_eq!(run(Some("two")), "22");
    }
}
