//! The public modules of `raft-core` import in one direction, so they form no cycle.

use super::tree::Tree;

/// The modules from lowest to highest. Each may import only those before it.
pub(crate) const ORDER: [&str; 5] = ["wire", "driver", "rsm", "client", "server"];

/// Reports each line on which one of the modules in [`ORDER`] names a higher one.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in tree.with_extension("rs") {
        let module = path.strip_prefix("raft-core/src/").and_then(|rest| rest.split('/').next());
        let Some(rank) = ORDER.iter().position(|name| Some(*name) == module) else { continue };

        for (at, line) in text.lines().enumerate() {
            let code = line.split("//").next().unwrap_or(line);
            for higher in ORDER[rank + 1..].iter().filter(|higher| names_module(code, higher)) {
                problems.push(format!("{path}:{}: `{}` imports `{higher}`", at + 1, ORDER[rank]));
            }
        }
    }
    problems
}

/// Whether `code` contains a path with the segment `module`.
fn names_module(code: &str, module: &str) -> bool {
    let mut paths = code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
    paths.any(|path| path.contains("::") && path.split("::").any(|segment| segment == module))
}

#[test]
fn an_import_of_a_higher_module_is_reported() {
    let problems_in = |path: &str, text: &str| check(&Tree::of(&[(path, text)])).len();
    assert_eq!(problems_in("raft-core/src/wire/a.rs", "use crate::{\n    driver::Journal,\n};"), 1);
    assert_eq!(
        problems_in("raft-core/src/driver/a.rs", "use crate::{client::Peers, rsm::Event};"),
        2
    );
    assert_eq!(problems_in("raft-core/src/driver/a.rs", "pub use crate::server::Server;"), 1);
    assert_eq!(
        problems_in("raft-core/src/rsm/a.rs", "use crate::driver::Step; // client::Peers"),
        0
    );
}
