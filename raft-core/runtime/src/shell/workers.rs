//! The threads for blocking work: one for the log, one for files, one for snapshots, and a pool for state machines.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, mpsc},
    task::{Context, Poll},
    thread,
};

use tokio::sync::mpsc::{Receiver, Sender, channel};

use crate::{
    Error, Result,
    engine::{Completion, Queue, Work},
    request::blocking::Runner,
    stack::STACK_BYTES,
    util::lock,
};

/// The completions that may wait for the engine. A worker with one more waits too.
const COMPLETIONS_MAX: usize = 1_024;

/// The threads of a server. They end when this value is dropped.
pub(super) struct Workers {
    // The engine bounds the work that is in flight, and with it these queues.
    log: mpsc::Sender<Work>,
    files: mpsc::Sender<Work>,
    upkeep: mpsc::Sender<Work>,
    machine: mpsc::Sender<Work>,
    completions: Receiver<thread::Result<Completion>>,
}

impl Workers {
    /// Starts all threads now, so that a running server never depends on a new thread.
    pub(super) fn start(machine_threads: usize, runner: &Arc<Runner>) -> Result<Self> {
        let (sender, completions) = channel(COMPLETIONS_MAX);
        Ok(Self {
            log: spawn("raft-log", 1, &sender, runner)?,
            files: spawn("raft-files", 1, &sender, runner)?,
            upkeep: spawn("raft-upkeep", 1, &sender, runner)?,
            machine: spawn("raft-machine", machine_threads, &sender, runner)?,
            completions,
        })
    }

    pub(super) fn run(&self, work: Work) {
        let queue = match work.queue() {
            Queue::Log => &self.log,
            Queue::Files => &self.files,
            Queue::Upkeep => &self.upkeep,
            Queue::Machine(_) => &self.machine,
        };
        // The threads outlive their queues, so this cannot fail.
        let _ = queue.send(work);
    }

    /// Returns the result of finished work, which is an error if the work has panicked.
    pub(super) fn next(&mut self, context: &mut Context<'_>) -> Option<thread::Result<Completion>> {
        match self.completions.poll_recv(context) {
            Poll::Ready(result) => result,
            Poll::Pending => None,
        }
    }
}

/// Starts `count` threads that take their work from one queue.
fn spawn(
    name: &str,
    count: usize,
    completions: &Sender<thread::Result<Completion>>,
    runner: &Arc<Runner>,
) -> Result<mpsc::Sender<Work>> {
    let (sender, queue) = mpsc::channel::<Work>();
    let queue = Arc::new(Mutex::new(queue));

    for _ in 0..count {
        let queue = Arc::clone(&queue);
        let completions = completions.clone();
        let runner = Arc::clone(runner);
        let run = move || {
            runner.adopt_worker();
            for work in std::iter::from_fn(|| lock(&queue).recv().ok()) {
                let result = catch_unwind(AssertUnwindSafe(|| work.run()));
                if completions.blocking_send(result).is_err() {
                    return;
                }
            }
        };

        let spawned = thread::Builder::new().name(name.into()).stack_size(STACK_BYTES).spawn(run);
        spawned.map_err(|error| Error::io(format!("start the thread {name}"), error))?;
    }
    Ok(sender)
}
