//! Checks that the parts from which `raft-core` builds its `Node` do not depend on `Node`.

use super::tree::Tree;

/// The pieces of source text that show a dependency on `Node`.
const MARKERS: [&str; 4] = ["impl Node ", "crate::Node", "crate::node", " node::"];

/// Reports each line that contains one of the `MARKERS`, except in `raft-core/src/node/`, in
/// `lib.rs` and after a file's first `#[cfg(test)]`. An import such as `use crate::{Node, Term}`
/// contains no marker.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in tree.with_extension("rs") {
        let Some(inside) = path.strip_prefix("raft-core/src/") else { continue };
        if inside.starts_with("node/") || inside == "lib.rs" {
            continue;
        }

        let code = text.split("#[cfg(test)]").next().unwrap_or(text);
        for (at, line) in code.lines().enumerate() {
            let line = line.split("//").next().unwrap_or(line);
            if MARKERS.iter().any(|marker| line.contains(marker)) {
                problems.push(format!("{path}:{}: depends on `Node`", at + 1));
            }
        }
    }
    problems
}

#[test]
fn a_dependency_on_the_node_is_reported() {
    let problems_in = |path: &str, text: &str| check(&Tree::of(&[(path, text)])).len();
    assert_eq!(problems_in("raft-core/src/log/mod.rs", "use crate::Node;\nimpl Node {"), 2);
    assert_eq!(problems_in("raft-core/src/log/mod.rs", "use crate::{\n    node::Node,\n};"), 1);
    assert_eq!(
        problems_in("raft-core/src/log/mod.rs", "/// See [`crate::Node`].\nstruct NodeId;"),
        0
    );
    assert_eq!(problems_in("raft-core/src/node/mod.rs", "impl Node {"), 0);
}
