//! Breadth-first search, which reaches every state by a shortest sequence of steps.

use serde::Serialize;

use super::{
    Bounds, Merge, Violation,
    script::Script,
    visited::Visited,
    world::{State, Step, World},
};

/// The number of states that [`Search::advance`] expands at most.
const BATCH: usize = 256;

/// An upper estimate of the number of new states that one batch finds.
const BATCH_FINDS: usize = 64 * BATCH;

/// How much a search has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Size {
    /// The distinct states found.
    pub states: u64,
    /// The states that were found but not expanded yet.
    pub queued: u64,
    /// The steps taken, including those that led to a known state.
    pub transitions: u64,
    /// The distinct states of single servers.
    pub(crate) server_states: u64,
    /// Every execution of at most this many steps has been checked.
    pub depth: u64,
    /// An estimate of the memory that the search needs to continue.
    pub memory_bytes: u64,
}

/// The result of a finished search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// No execution within the bounds breaks a rule.
    Complete,
    Violation(Counterexample),
}

/// An execution that breaks a rule. No execution with fewer steps breaks any rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Counterexample {
    #[serde(flatten)]
    pub violation: Violation,
    /// A sentence for each step.
    pub steps: Vec<String>,
    /// The execution as a scenario script.
    pub script: String,
}

/// A search in progress.
#[derive(Debug)]
pub struct Search {
    pub(super) world: World,
    visited: Visited,
    /// The offset of the next state to expand.
    cursor: usize,
    /// The offset of the first state that is deeper than `depth`.
    depth_end: usize,
    depth: u64,
    expanded: u64,
    transitions: u64,
}

impl Search {
    /// Starts a search. Fails if the nodes cannot boot.
    pub fn new(bounds: Bounds, merge: Merge) -> Result<Self, String> {
        let (world, first) = World::new(bounds, merge)?;
        let mut visited = Visited::default();
        let mut bytes = Vec::new();
        first.encode(bounds.nodes, &mut bytes);
        visited.insert(&bytes, 0);

        let depth_end = visited.end();
        Ok(Self { world, visited, cursor: 0, depth_end, depth: 0, expanded: 0, transitions: 0 })
    }

    pub fn size(&self) -> Size {
        let World { servers, safety, .. } = &self.world;
        let states = self.visited.len() as u64;
        let memory = self.visited.bytes_with(BATCH_FINDS) + servers.bytes() + safety.bytes();
        Size {
            states,
            queued: states - self.expanded,
            transitions: self.transitions,
            server_states: servers.len() as u64,
            depth: self.depth,
            memory_bytes: memory as u64,
        }
    }

    /// Expands a few states, so that the caller can show progress or stop. Returns the result once
    /// the search has finished.
    pub fn advance(&mut self) -> Option<End> {
        let nodes = self.world.bounds.nodes;
        // These buffers are reused for every state of the batch.
        let mut state = State::default();
        let mut next = State::default();
        let mut steps = Vec::new();
        let mut bytes = Vec::new();

        for _ in 0..BATCH {
            if self.cursor == self.visited.end() {
                return Some(End::Complete);
            }
            if self.cursor == self.depth_end {
                self.depth += 1;
                self.depth_end = self.visited.end();
            }

            let stored = self.visited.get(self.cursor);
            let end = stored.end;
            state.decode(nodes, stored.state);
            self.world.steps(&state, &mut steps);
            for &step in &steps {
                self.transitions += 1;
                if let Err(violation) = self.world.apply(&state, step, &mut next) {
                    return Some(End::Violation(self.counterexample(step, violation)));
                }
                next.encode(nodes, &mut bytes);
                self.visited.insert(&bytes, self.cursor);
            }

            self.cursor = end;
            self.expanded += 1;
        }
        None
    }

    /// Returns the state at the cursor.
    #[cfg(test)]
    pub(super) fn next_state(&self) -> State {
        let mut state = State::default();
        state.decode(self.world.bounds.nodes, self.visited.get(self.cursor).state);
        state
    }

    /// Writes the execution that reaches the state at the cursor and then takes the step `last`.
    pub(super) fn counterexample(&mut self, last: Step, violation: Violation) -> Counterexample {
        let parent = |offset: &usize| (*offset > 0).then(|| self.visited.get(*offset).parent);
        let mut path: Vec<usize> = std::iter::successors(Some(self.cursor), parent).collect();
        path.reverse();

        let mut script = Script::new(self.world.bounds, &violation);
        let mut state = State::default();
        for (at, offset) in path.iter().enumerate() {
            state.decode(self.world.bounds.nodes, self.visited.get(*offset).state);
            let step = path.get(at + 1).map_or(last, |next| self.step_to(&state, *next));
            script.add(&mut self.world.servers, &state, step);
        }
        Counterexample { violation, steps: script.captions, script: script.text }
    }

    /// Finds the step from `state` to its successor at `offset` again, because steps are not stored.
    fn step_to(&mut self, state: &State, offset: usize) -> Step {
        let mut steps = Vec::new();
        self.world.steps(state, &mut steps);

        let mut next = State::default();
        let mut bytes = Vec::new();
        let leads_there = |step: &Step| {
            let is_safe = self.world.apply(state, *step, &mut next).is_ok();
            next.encode(self.world.bounds.nodes, &mut bytes);
            is_safe && bytes == self.visited.get(offset).state
        };
        steps.into_iter().find(leads_there).expect("the search has taken this step before")
    }
}
