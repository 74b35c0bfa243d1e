//! A precedence graph of operations, which yields either a topological order or a cycle.
//!
//! Replies and real-time order force some operations to precede others. If these constraints are
//! acyclic, any order that satisfies them is a candidate to replay against the model. A cycle
//! proves that no valid order exists. Real-time order alone would need a quadratic number of edges,
//! so it is routed through a chain of auxiliary time nodes, which needs only a linear number.
//!
//! The topological sort follows Kahn 1962. Applying such graphs to histories is due to Adya, as in
//! Elle (Alvaro and Kingsbury 2020).

use std::collections::VecDeque;

use super::history::Operation;

/// The predecessor of a node that has none yet.
const NO_NODE: u32 = u32::MAX;

/// The invocation or the return of the operation with the node `node`, ordered by time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Endpoint {
    time: u64,
    is_return: bool,
    node: u32,
}

/// A directed graph of ordering constraints. Nodes and edges can be added but not removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Graph {
    nodes: u32,
    edges: Vec<(u32, u32)>,
}

impl Graph {
    /// Creates a graph with `nodes` nodes, numbered from 0, and no edges.
    pub(crate) const fn new(nodes: u32) -> Self {
        Self { nodes, edges: Vec::new() }
    }

    /// Adds a node and returns its number.
    pub(crate) const fn node(&mut self) -> u32 {
        self.nodes += 1;
        self.nodes - 1
    }

    /// Adds the constraint that `before` precedes `after`. An edge from a node to itself is a
    /// cycle.
    pub(crate) fn edge(&mut self, before: u32, after: u32) {
        self.edges.push((before, after));
    }

    /// Returns the estimated memory use in bytes.
    pub(crate) const fn bytes(&self) -> u64 {
        self.edges.len() as u64 * 16 + self.nodes as u64 * 16
    }

    /// Adds real-time constraints for the operations in `part`: each one that returned precedes all
    /// that were invoked later.
    ///
    /// `node` maps an index in `part` to that operation's node, or to `None` to skip it. This
    /// method also adds auxiliary nodes to the graph.
    pub(crate) fn real_time<C, R>(
        &mut self,
        part: &[&Operation<C, R>],
        node: impl Fn(usize) -> Option<u32>,
    ) {
        let mut endpoints: Vec<Endpoint> = Vec::with_capacity(part.len() * 2);
        for (position, operation) in part.iter().enumerate() {
            if let Some(node) = node(position) {
                endpoints.push(Endpoint { time: operation.invoked, is_return: false, node });
                if let Some(time) = operation.returned {
                    endpoints.push(Endpoint { time, is_return: true, node });
                }
            }
        }
        endpoints.sort();

        // Each auxiliary time node comes after all operations that have returned by that time.
        let mut time_node = None;
        let mut returned = Vec::new();
        for Endpoint { is_return, node, .. } in endpoints {
            if is_return {
                returned.push(node);
                continue;
            }
            if !returned.is_empty() {
                let next = self.node();
                for before in returned.drain(..).chain(time_node) {
                    self.edge(before, next);
                }
                time_node = Some(next);
            }
            if let Some(time_node) = time_node {
                self.edge(time_node, node);
            }
        }
    }

    /// Returns all nodes in topological order.
    ///
    /// # Errors
    /// If the graph has a cycle, returns the nodes of one cycle, each with an edge to the next.
    pub(crate) fn order(&self) -> Result<Vec<u32>, Vec<u32>> {
        let count = self.nodes as usize;

        // The successors of node `n` are `targets[starts[n]..starts[n + 1]]`.
        let mut starts = vec![0_u32; count + 1];
        let mut in_degree = vec![0_u32; count];
        for &(before, after) in &self.edges {
            starts[before as usize + 1] += 1;
            in_degree[after as usize] += 1;
        }
        for node in 0..count {
            starts[node + 1] += starts[node];
        }
        let mut targets = vec![0_u32; self.edges.len()];
        let mut next_slot = starts.clone();
        for &(before, after) in &self.edges {
            targets[next_slot[before as usize] as usize] = after;
            next_slot[before as usize] += 1;
        }
        let successors = |node: u32| {
            &targets[starts[node as usize] as usize..starts[node as usize + 1] as usize]
        };

        let mut order: Vec<u32> =
            (0..self.nodes).filter(|&at| in_degree[at as usize] == 0).collect();
        let mut next = 0;
        while let Some(&node) = order.get(next) {
            next += 1;
            for &after in successors(node) {
                in_degree[after as usize] -= 1;
                if in_degree[after as usize] == 0 {
                    order.push(after);
                }
            }
        }

        if order.len() == count {
            return Ok(order);
        }
        Err(find_cycle(count, &in_degree, &successors))
    }
}

/// Finds a short cycle among the nodes that the topological sort could not place.
fn find_cycle<'a>(
    count: usize,
    in_degree: &[u32],
    successors: &impl Fn(u32) -> &'a [u32],
) -> Vec<u32> {
    const STARTS_MAX: usize = 32;

    let mut predecessor = vec![NO_NODE; count];
    for node in (0..count as u32).filter(|&node| in_degree[node as usize] > 0) {
        for &after in successors(node) {
            predecessor[after as usize] = node;
        }
    }

    // Every unplaced node has an unplaced predecessor, so walking backwards must reach a cycle.
    let mut seen = vec![false; count];
    let mut node = (0..count as u32).find(|&node| in_degree[node as usize] > 0).unwrap_or_default();
    while !seen[node as usize] {
        seen[node as usize] = true;
        node = predecessor[node as usize];
    }

    let mut best = vec![node];
    let mut at = predecessor[node as usize];
    while at != node {
        best.push(at);
        at = predecessor[at as usize];
    }
    best.reverse();

    // A breadth-first search from some of the cycle's nodes often finds a much shorter cycle.
    for start in best.clone().into_iter().take(STARTS_MAX) {
        if let Some(cycle) = shortest_cycle_through(start, in_degree, successors)
            && cycle.len() < best.len()
        {
            best = cycle;
        }
    }
    best
}

/// Returns the shortest cycle of unplaced nodes that begins at `start`.
fn shortest_cycle_through<'a>(
    start: u32,
    in_degree: &[u32],
    successors: &impl Fn(u32) -> &'a [u32],
) -> Option<Vec<u32>> {
    let mut parent = vec![NO_NODE; in_degree.len()];
    let mut queue = VecDeque::from([start]);

    while let Some(node) = queue.pop_front() {
        for &after in successors(node) {
            if after == start {
                let mut cycle = vec![node];
                let mut at = node;
                while at != start {
                    at = parent[at as usize];
                    cycle.push(at);
                }
                cycle.reverse();
                return Some(cycle);
            }

            if in_degree[after as usize] > 0 && parent[after as usize] == NO_NODE {
                parent[after as usize] = node;
                queue.push_back(after);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_order_and_cycle_follows_the_edges() {
        let mut dice = crate::generate::Dice::new(3);
        let mut ordered = 0;
        let mut cyclic = 0;

        for _ in 0..2_000 {
            let nodes = 2 + dice.below(9) as u32;
            let mut graph = Graph::new(nodes);
            for _ in 0..dice.below(14) {
                let mut node = || dice.below(u64::from(nodes)) as u32;
                graph.edge(node(), node());
            }
            match graph.order() {
                Ok(order) => {
                    let place = |node| order.iter().position(|&at| at == node).unwrap();
                    assert!(graph.edges.iter().all(|&(a, b)| place(a) < place(b)));
                    ordered += 1;
                }
                Err(cycle) => {
                    let next = cycle.iter().cycle().skip(1);
                    for (&before, &after) in cycle.iter().zip(next) {
                        assert!(graph.edges.contains(&(before, after)), "{graph:?} {cycle:?}");
                    }
                    cyclic += 1;
                }
            }
        }

        assert!(ordered > 400 && cyclic > 400, "{ordered} {cyclic}");
    }
}
