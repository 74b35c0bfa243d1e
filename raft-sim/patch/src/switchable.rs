//! Puts many patches into one copy of `raft-core` and `raft-runtime`, each behind a run-time switch.
//!
//! The compiler guides the process. An error inside the branch of a patch excludes that patch,
//! and an error about a `const` function that calls a patched function removes that `const`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use serde_json::Value;

use crate::{
    Error, Patch, Sources, Workspace,
    patch::read,
    weave::{Outline, Woven},
};

/// The environment variable that holds the id of the active patch. Without it, no patch is active.
pub const SWITCH_VARIABLE: &str = "RAFT_PATCH";

/// The packages whose patches can be switched, and the directories of their sources.
const PACKAGES: [(&str, &str); 2] =
    [("raft-core", "raft-core/src/"), ("raft-runtime", "raft-core/runtime/src/")];

/// The compiler's code for a call to a non-`const` function in a `const` function.
const NON_CONST_CALL: &str = "E0015";

/// Returns whether `patch` changes nothing but function bodies in `raft-core` and `raft-runtime`.
///
/// # Errors
/// Fails if the patch does not apply to the source below `root`.
pub fn is_switchable(patch: &Patch, root: &Path) -> Result<bool, Error> {
    for (file, patched) in patch.apply(root)? {
        let original = read(root, &file)?;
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
/// Returns the ids of the patches that the copy contains. A patch is left out if it is not
/// [switchable](is_switchable), or if it does not compile next to the original function.
///
/// # Errors
/// Fails if a patch does not apply, or if the copy has a compile error that no patch explains.
pub fn make_switchable(
    workspace: &Workspace,
    patches: &[Patch],
) -> Result<BTreeSet<String>, Error> {
    let mut weaver = Weaver::default();
    for (number, patch) in patches.iter().enumerate() {
        if is_switchable(patch, workspace.source())? {
            weaver.patched.insert(number, patch.apply(workspace.source())?);
        }
    }

    let packages = weaver.packages();
    let roots: Vec<String> = packages.iter().map(|(_, path)| format!("{path}lib.rs")).collect();

    // The loop ends because each round excludes a patch, removes a `const`, adds a file, or returns.
    loop {
        let woven = weaver.weave(workspace.source(), &roots)?;
        let mut sources: Sources =
            woven.iter().map(|(file, woven)| (file.clone(), woven.text.clone())).collect();
        for root in &roots {
            sources.entry(root.clone()).or_default().push_str(&switch(patches));
        }
        workspace.sync(&sources)?;

        let mut check = workspace.cargo("check");
        check.args(packages.iter().flat_map(|(name, _)| ["-p", name]));
        check.args(["--lib", "--message-format=json"]);
        let output = check.output().map_err(Error::at("cargo"))?;
        if output.status.success() {
            return Ok(weaver.patched.keys().map(|number| patches[*number].id.clone()).collect());
        }

        let errors = compile_errors(&String::from_utf8_lossy(&output.stdout));
        let mut made_progress = false;
        for error in &errors {
            made_progress |= weaver.avoid(error, &woven);
        }
        if !made_progress {
            let mut text: String = errors.into_iter().map(|error| error.text).collect();
            text.push_str(&String::from_utf8_lossy(&output.stderr));
            return Err(Error::Build { output: text });
        }
    }
}

/// Returns the source of the function that the branches of all patches call.
fn switch(patches: &[Patch]) -> String {
    let ids: Vec<&str> = patches.iter().map(|patch| patch.id.as_str()).collect();
    format!(
        "
fn patch_is_active(number: usize) -> bool {{
    extern crate std;
    const IDS: &[&str] = &{ids:?};
    static ACTIVE: std::sync::LazyLock<Option<usize>> = std::sync::LazyLock::new(|| {{
        let active = std::env::var({SWITCH_VARIABLE:?}).ok()?;
        Some(IDS.iter().position(|id| *id == active).expect(\"{SWITCH_VARIABLE} names a patch\"))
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

    fn weave(&self, root: &Path, libraries: &[String]) -> Result<BTreeMap<String, Woven>, Error> {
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
            let original = read(root, file)?;
            woven.insert(file.to_owned(), Outline::new(&original).weave(&versions, &non_const));
        }
        Ok(woven)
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
            (Some(patch), _) => self.patched.remove(&patch).is_some(),
            (None, Some(function)) if is_about_const => {
                self.non_const.entry(error.file.clone()).or_default().insert(function)
            }
            // The error is in the original body, for example because each branch returns a
            // different `impl Trait`. The patches of that function cannot be switched.
            (None, Some(function)) => {
                let count = self.patched.len();
                self.patched.retain(|patch, _| !file.has_branch(function, *patch));
                self.patched.len() < count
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
    use crate::Hunk;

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
            hunks: vec![Hunk {
                file: "raft-core/src/inner.rs".into(),
                anchor: anchor.into(),
                replacement: replacement.into(),
            }],
        });

        let workspace = Workspace::new(&source, &top.path().join("work"));
        let included = make_switchable(&workspace, &patches).unwrap();
        assert_eq!(included, BTreeSet::from(["two".to_owned(), "three".to_owned()]));

        let run = |patch: Option<&str>| {
            let mut command = workspace.cargo("run");
            command.envs(patch.map(|id| (SWITCH_VARIABLE, id)));
            String::from_utf8(command.output().unwrap().stdout).unwrap()
        };
        assert_eq!([run(None), run(Some("two")), run(Some("three"))], ["11", "12", "13"]);
    }
}
