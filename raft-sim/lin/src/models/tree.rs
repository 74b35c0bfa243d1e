//! A prefix tree of all the sequences that replies mention.
//!
//! A value built by appending matters only as far as some reply can distinguish it. The observed
//! values and their prefixes form a tree. Appending to a value outside the tree can never lead back
//! into it, so all such values share one catch-all state.

use crate::{
    hash::{FixedMap, FixedSet},
    space::StateId,
};

/// The root of the tree, which represents the empty sequence.
pub(super) const EMPTY: StateId = 0;
/// The catch-all state for every sequence that is not a prefix of one that a reply mentions.
pub(super) const UNOBSERVED: StateId = 1;
/// The number of nodes that have no token: the root and the catch-all state.
const RESERVED: usize = 2;

/// The pre-order positions `start..end` that a subtree occupies. Its root is at `start`.
#[derive(Clone, Copy, Debug, Default)]
struct Span {
    start: u32,
    end: u32,
}

#[derive(Debug)]
pub(super) struct Tree {
    children: FixedMap<(StateId, u64), StateId>,
    parents: Vec<StateId>,
    /// The span of each node's subtree.
    spans: Vec<Span>,
    /// For each node, the child of the root whose subtree contains it. The root and the catch-all
    /// state map to themselves.
    branches: Vec<StateId>,
    tokens: FixedSet<u64>,
    /// The last token of each node, excluding the root and the catch-all state.
    last_tokens: Vec<u64>,
}

impl Tree {
    pub(super) fn new() -> Self {
        Self {
            children: FixedMap::default(),
            parents: vec![EMPTY, EMPTY],
            spans: Vec::new(),
            branches: Vec::new(),
            tokens: FixedSet::default(),
            last_tokens: Vec::new(),
        }
    }

    /// Returns the child of `node` for `token`, creating it if necessary.
    pub(super) fn grow(&mut self, node: StateId, token: u64) -> StateId {
        *self.children.entry((node, token)).or_insert_with(|| {
            self.tokens.insert(token);
            self.last_tokens.push(token);
            self.parents.push(node);
            self.parents.len() as StateId - 1
        })
    }

    /// Adds the sequence `tokens` below `node`.
    pub(super) fn insert(&mut self, mut node: StateId, tokens: impl Iterator<Item = u64>) {
        for token in tokens {
            node = self.grow(node, token);
        }
    }

    /// Finishes construction by numbering the nodes, so that [`Tree::holds`] takes constant time.
    pub(super) fn seal(&mut self) {
        // Children have higher ids than their parents, so a backward pass computes subtree sizes
        // and a forward pass assigns positions.
        let mut sizes = vec![1; self.parents.len()];
        for (node, &parent) in self.parents.iter().enumerate().skip(RESERVED).rev() {
            sizes[parent as usize] += sizes[node];
        }

        // For each node, the offset within its span at which its next child starts.
        let mut free = vec![1; self.parents.len()];
        self.spans = vec![Span::default(); self.parents.len()];
        self.branches = vec![EMPTY, UNOBSERVED];
        self.spans[EMPTY as usize] = Span { start: 0, end: sizes[EMPTY as usize] };
        for (node, &parent) in self.parents.iter().enumerate().skip(RESERVED) {
            let parent = parent as usize;
            let start = self.spans[parent].start + free[parent];
            free[parent] += sizes[node];
            self.spans[node] = Span { start, end: start + sizes[node] };
            self.branches.push(if parent == EMPTY as usize {
                node as StateId
            } else {
                self.branches[parent]
            });
        }
    }

    /// Returns the child of `node` for `token`, or the catch-all state if there is none.
    pub(super) fn walk(&self, node: StateId, token: u64) -> StateId {
        self.children.get(&(node, token)).copied().unwrap_or(UNOBSERVED)
    }

    /// Returns whether `node` is `ancestor` or one of its descendants.
    pub(super) fn holds(&self, ancestor: StateId, node: StateId) -> bool {
        if ancestor == UNOBSERVED || node == UNOBSERVED {
            return ancestor == node;
        }
        let Span { start, end } = self.spans[ancestor as usize];
        (start..end).contains(&self.spans[node as usize].start)
    }

    /// Returns the branch of `node`, which is identified by the node for its first token.
    pub(super) fn branch(&self, node: StateId) -> StateId {
        self.branches[node as usize]
    }

    /// Returns whether `token` appears nowhere in the tree.
    pub(super) fn lacks(&self, token: u64) -> bool {
        !self.tokens.contains(&token)
    }

    /// Returns all nodes except the root and the catch-all state.
    pub(super) fn named(&self) -> impl Iterator<Item = StateId> {
        RESERVED as StateId..self.parents.len() as StateId
    }

    /// Returns the last token of `node`, which must not be the root or the catch-all state.
    pub(super) fn token(&self, node: StateId) -> u64 {
        self.last_tokens[node as usize - RESERVED]
    }

    /// Returns the parent of `node`, which must not be the root or the catch-all state.
    pub(super) fn parent(&self, node: StateId) -> StateId {
        self.parents[node as usize]
    }

    /// Returns the parent of `node`, or `None` for the root and the catch-all state.
    pub(super) fn parent_of(&self, node: StateId) -> Option<StateId> {
        (node > UNOBSERVED).then(|| self.parent(node))
    }

    /// Returns the number of nodes, including the catch-all state.
    pub(super) fn nodes(&self) -> usize {
        self.parents.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.children.len() * 48 + self.tokens.len() * 16 + self.parents.len() * 24) as u64
    }
}

#[test]
fn ancestors_hold_their_extensions_and_nothing_else() {
    let mut tree = Tree::new();
    let a = tree.grow(EMPTY, 1);
    let b = tree.grow(EMPTY, 2);
    let ab = tree.grow(a, 2);
    let aba = tree.grow(ab, 1);
    let ac = tree.grow(a, 3);
    tree.seal();

    for (ancestor, inside) in [
        (EMPTY, vec![EMPTY, a, b, ab, aba, ac]),
        (a, vec![a, ab, aba, ac]),
        (b, vec![b]),
        (ab, vec![ab, aba]),
        (ac, vec![ac]),
        (UNOBSERVED, vec![UNOBSERVED]),
    ] {
        for node in [EMPTY, UNOBSERVED, a, b, ab, aba, ac] {
            assert_eq!(tree.holds(ancestor, node), inside.contains(&node), "{ancestor} {node}");
        }
    }

    assert_eq!(
        [EMPTY, UNOBSERVED, a, b, ab, aba, ac].map(|n| tree.branch(n)),
        [0, 1, a, b, a, a, a]
    );
    assert_eq!((tree.walk(a, 2), tree.walk(b, 2)), (ab, UNOBSERVED));
}
