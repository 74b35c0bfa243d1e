//! Checks that each module of the simulator and of the runtime imports only lower-level modules.

use super::tree::Tree;

/// The layers of a package's modules, from lowest to highest. Modules in the same layer must not
/// import each other.
type Order = &'static [&'static [&'static str]];

const PACKAGES: [(&str, Order); 3] = [
    ("raft-sim/engine/src/", ENGINE),
    ("raft-sim/src/", FRONT_DOOR),
    ("raft-core/runtime/src/", RUNTIME),
];

const RUNTIME: Order = &[
    &["boundary", "replicated", "util"],
    &["schema"],
    &["store"],
    &["error"],
    &["log", "on_disk", "request", "stack"],
    &["engine"],
    &["group_machine", "handle", "recorder", "transport"],
    &["maintenance"],
    &["console"],
    &["config"],
    &["shell"],
    &["lib"],
];

const ENGINE: Order = &[
    &["collections", "digest", "escape", "exit", "subject", "units"],
    &["error", "plain", "point"],
    &["files", "random"],
    &["workload"],
    &["schedule"],
    &["fault"],
    &["process"],
    &["evidence", "host"],
    &["explain", "fs", "oracle"],
    &["outcome", "rules"],
    &["world"],
    &["system", "tape"],
    &["naive"],
    &["guard", "pipe", "script", "trace"],
    &["embed", "recording", "replay"],
    &["layer"],
    &["adapter", "systems"],
    &["lib"],
];

const FRONT_DOOR: Order = &[
    &["explain", "systems"],
    &["story"],
    &["fuzz"],
    &["report"],
    &["check", "export", "measure"],
    &["cli", "embed", "simulation"],
    &["lib", "main"],
];

/// The modules of the simulator that share a directory by subject, but have a layer of their own.
const NESTED: [&str; 8] = [
    "adapter/host/",
    "adapter/pipe/",
    "adapter/process/",
    "explain/rules.rs",
    "explain/story/",
    "systems/layer/",
    "systems/naive/",
    "world/fault/",
];

/// Returns the module whose layer applies to the file at `path`, relative to its package's sources.
fn module_of(path: &str) -> &str {
    let is_nested = NESTED.iter().any(|directory| path.starts_with(directory));
    let depth = if is_nested { 1 } else { 0 };
    path.split(['/', '.']).nth(depth).unwrap_or(path)
}

fn layer_of(order: Order, module: &str) -> Option<usize> {
    order.iter().position(|line| line.contains(&module))
}

/// Returns the module from which `lib`, the text of a package's root, re-exports the item `name`.
fn origin<'a>(lib: &'a str, name: &str) -> Option<&'a str> {
    let mut exports = lib.split("pub use ").skip(1).filter_map(|rest| rest.split(';').next());
    let has_name = |export: &&str| export.split(is_separator).any(|word| word == name);
    exports.find(has_name).map(first_name)
}

fn is_separator(c: char) -> bool {
    !c.is_ascii_alphanumeric() && c != '_'
}

/// Returns the part of `text` before its inline module of tests.
pub(crate) fn without_tests(text: &str) -> &str {
    let opens_module = |at: &usize| {
        let item = text[*at..].lines().nth(1).unwrap_or("");
        item.contains("mod ") && item.ends_with('{')
    };
    let start = text.match_indices("#[cfg(test)]").map(|(at, _)| at).find(opens_module);
    &text[..start.unwrap_or(text.len())]
}

/// Returns the top-level modules and items that `text` imports, ignoring comments, tests and
/// `pub use` re-exports.
pub(crate) fn imports(text: &str) -> Vec<&str> {
    let code = without_tests(text);
    let mut found = Vec::new();
    for (at, _) in code.match_indices("crate::") {
        let line = code[..at].rsplit('\n').next().unwrap_or("");
        if line.trim_start().starts_with("//") || line.trim_start().starts_with("pub use") {
            continue;
        }

        let rest = &code[at + "crate::".len()..];
        match rest.strip_prefix('{') {
            Some(list) => found.extend(first_names(list)),
            None => found.push(first_name(rest)),
        }
    }

    found.retain(|name| !name.is_empty());
    found
}

/// Returns the first name of each path in an import list. `list` starts after the opening brace.
fn first_names(list: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut depth = 0_u32;
    let mut start = 0;
    for (end, c) in list.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            ',' | '}' if depth == 0 => {
                names.push(first_name(list[start..end].trim()));
                start = end + 1;
                if c == '}' {
                    break;
                }
            }
            _ => {}
        }
    }
    names
}

fn first_name(path: &str) -> &str {
    path.split(is_separator).next().unwrap_or(path)
}

/// Reports imports from the same or a higher layer, and modules that have no layer.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    PACKAGES.into_iter().flat_map(|(root, order)| check_package(tree, root, order)).collect()
}

fn check_package(tree: &Tree, root: &str, order: Order) -> Vec<String> {
    let lib = tree.text(&format!("{root}lib.rs"));

    let mut problems = Vec::new();
    for (path, text) in tree.with_extension("rs") {
        let Some(inside) = path.strip_prefix(root) else { continue };
        if inside.ends_with("tests.rs") || inside.ends_with("testkit.rs") {
            continue;
        }
        let own = module_of(inside);
        let Some(own_layer) = layer_of(order, own) else {
            problems.push(format!("{path}: {own} has no place in the order"));
            continue;
        };

        for name in imports(text) {
            let is_module = layer_of(order, name).is_some();
            let module = if is_module { name } else { origin(lib, name).unwrap_or(name) };
            if module != own && layer_of(order, module).is_some_and(|other| other >= own_layer) {
                problems.push(format!("{path}: {own} uses {module}, which is not below it"));
            }
        }
    }
    problems
}

#[test]
fn an_import_through_the_root_of_a_package_counts_for_its_origin() {
    let lib =
        ("raft-core/runtime/src/lib.rs", "pub use handle::{Admin, Handle};\npub use error::Error;");
    let problems_in =
        |text| check(&Tree::of(&[lib, ("raft-core/runtime/src/engine/a.rs", text)])).len();
    assert_eq!(problems_in("use crate::{Error, request::call};"), 0);
    assert_eq!(problems_in("use crate::{Error, Handle};"), 1);
}

#[test]
fn only_an_inline_module_of_tests_ends_the_imports() {
    assert_eq!(imports("#[cfg(test)]\nmod tests;\nuse crate::world;"), ["world"]);
    assert!(imports("#[cfg(test)]\nmod tests {\nuse crate::world;").is_empty());
}

#[test]
fn an_import_of_a_higher_layer_is_reported() {
    let problems_in = |path: &str, text: &str| check(&Tree::of(&[(path, text)])).len();
    assert_eq!(
        problems_in(
            "raft-sim/engine/src/world/a.rs",
            "use crate::{\n fault::A,\n oracle::{B, C}\n};"
        ),
        0
    );
    assert_eq!(
        problems_in(
            "raft-sim/engine/src/world/a.rs",
            "use crate::{fault::A, trace::{B, C}, replay};"
        ),
        2
    );
    assert_eq!(
        problems_in("raft-sim/engine/src/world/fault/mod.rs", "fn f() { crate::world::run() }"),
        1
    );
    assert_eq!(
        problems_in(
            "raft-sim/engine/src/world/fault/mod.rs",
            "// crate::world\npub use crate::world;"
        ),
        0
    );
    assert_eq!(problems_in("raft-sim/src/fuzz/a.rs", "use crate::{cli, story, world};"), 1);
    assert_eq!(problems_in("raft-sim/src/new.rs", ""), 1);
}
