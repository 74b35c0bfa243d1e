//! Checks that, within `raft-core`, only the `node` module depends on `Node`.

use super::tree::Tree;

/// Reports `impl Node` blocks and imports of `Node` or its module outside `raft-core/src/node/`.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut complaints = Vec::new();
    for (path, text) in tree.with_extension("rs") {
        let Some(inside) = path.strip_prefix("raft-core/src/") else { continue };
        if inside.starts_with("node/") || inside == "lib.rs" {
            continue;
        }
        let code = text.split("#[cfg(test)]").next().unwrap_or(text);
        for (at, line) in code.lines().enumerate() {
            let line = line.split("//").next().unwrap_or(line);
            if ["impl Node ", "crate::Node", "crate::node", " node::"]
                .iter()
                .any(|w| line.contains(w))
            {
                complaints.push(format!("{path}:{}: knows the node", at + 1));
            }
        }
    }
    complaints
}

#[test]
fn whoever_knows_the_node_is_seen() {
    let check = |path: &str, text: &str| check(&Tree::of(&[(path, text)])).len();
    assert_eq!(check("raft-core/src/log/mod.rs", "use crate::Node;\nimpl Node {"), 2);
    assert_eq!(check("raft-core/src/log/mod.rs", "use crate::{\n    node::Node,\n};"), 1);
    assert_eq!(check("raft-core/src/log/mod.rs", "/// See [`crate::Node`].\nstruct NodeId;"), 0);
    assert_eq!(check("raft-core/src/node/mod.rs", "impl Node {"), 0);
}
