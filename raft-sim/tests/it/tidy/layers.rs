//! Checks that the parts from which `raft-core` builds its `Node` do not depend on `Node`.

use super::{
    core_order,
    order::{imports, without_tests},
    tree::Tree,
};

/// Reports each file of such a part that imports or extends `Node`, apart from its tests.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in tree.with_extension("rs") {
        let Some(inside) = path.strip_prefix("raft-core/src/") else { continue };
        let module = inside.split(['/', '.']).next().unwrap_or(inside);
        let is_above = module == "lib" || core_order::ORDER.contains(&module);
        if module == "node" || is_above || inside.ends_with("tests.rs") {
            continue;
        }

        let imports_node = imports(text).iter().any(|name| ["Node", "node"].contains(name));
        if imports_node || without_tests(text).contains("impl Node ") {
            problems.push(format!("{path}: depends on `Node`"));
        }
    }
    problems
}

#[test]
fn a_dependency_on_the_node_is_reported() {
    let problems_in = |path: &str, text: &str| check(&Tree::of(&[(path, text)])).len();
    assert_eq!(problems_in("raft-core/src/log/mod.rs", "impl Node {"), 1);
    assert_eq!(problems_in("raft-core/src/log/mod.rs", "use crate::{Node, Term};"), 1);
    assert_eq!(problems_in("raft-core/src/log/mod.rs", "use crate::{\n    node::Node,\n};"), 1);
    assert_eq!(
        problems_in("raft-core/src/log/mod.rs", "/// See [`crate::Node`].\nstruct NodeId;"),
        0
    );
    assert_eq!(problems_in("raft-core/src/node/mod.rs", "impl Node {"), 0);
    assert_eq!(problems_in("raft-core/src/driver/mod.rs", "use crate::Node;"), 0);
}
