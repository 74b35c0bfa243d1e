//! The observers through which the world learns of each step of a server's replicas.

use core::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::{
    Instant, Node,
    driver::{MemoryLog, Step},
};
use raft_runtime::engine::{GroupObservers, Observer};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What an observer has recorded and the world has not taken yet.
#[derive(Default)]
struct Recorded {
    has_booted: bool,
    has_noticed_damage: bool,
    boot: Option<Box<(Node, MemoryLog)>>,
    steps: Vec<Step>,
}

/// The observer of one replica. The world and the engine each hold a clone.
#[derive(Clone, Default)]
pub(super) struct Tape(Arc<Mutex<Recorded>>);

impl Tape {
    /// Returns the node and its log as they were at the start.
    pub(super) fn take_boot(&self) -> Option<Box<(Node, MemoryLog)>> {
        lock(&self.0).boot.take()
    }

    /// Returns whether the node has stopped for damage since the last call.
    pub(super) fn take_damage(&self) -> bool {
        mem::take(&mut lock(&self.0).has_noticed_damage)
    }

    pub(super) fn take_steps(&self) -> Vec<Step> {
        mem::take(&mut lock(&self.0).steps)
    }

    /// Returns whether the engine has dropped the replica.
    pub(super) fn has_ended(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

impl Observer for Tape {
    fn observe(&mut self, _: Instant, node: &Node, log: &MemoryLog, steps: Vec<Step>) {
        let mut recorded = lock(&self.0);
        if !recorded.has_booted {
            recorded.has_booted = true;
            recorded.boot = Some(Box::new((node.clone(), log.clone())));
        }
        if recorded.steps.is_empty() {
            recorded.steps = steps;
        } else {
            recorded.steps.extend(steps);
        }
    }

    fn on_damage(&mut self) {
        let mut recorded = lock(&self.0);
        recorded.has_booted = false;
        recorded.has_noticed_damage = true;
    }

    fn needs_whole_log(&self) -> bool {
        false
    }
}

/// The tapes of the replicas that a server has just started, with the names of their groups.
#[derive(Clone, Default)]
pub(super) struct GroupTapes(Arc<Mutex<Vec<(String, Tape)>>>);

impl GroupTapes {
    pub(super) fn take(&self) -> Vec<(String, Tape)> {
        mem::take(&mut lock(&self.0))
    }

    pub(super) fn observers(&self) -> GroupObservers {
        let tapes = self.clone();
        Arc::new(move |group| {
            let tape = Tape::default();
            lock(&tapes.0).push((group.to_owned(), tape.clone()));
            Box::new(tape)
        })
    }
}
