//! The threads for blocking work: one for the log, one for files, one for snapshots, and a pool for state machines.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, mpsc},
    task::{Context, Poll},
    thread,
    time::Duration,
};

use tokio::{
    sync::mpsc::{Receiver, Sender, UnboundedSender, channel, unbounded_channel},
    time::sleep,
};

use crate::{
    Error, Result,
    engine::{Completion, Queue, VirtualTime, Work},
    request::blocking::Runner,
    stack::STACK_BYTES,
    util::lock,
};

/// The completions that may wait for the engine. A worker with one more waits too.
const COMPLETIONS_MAX: usize = 1_024;
/// The time that each work takes in virtual time.
const VIRTUAL_WORK_TIME: Duration = Duration::from_millis(1);

/// The work of one queue that has not started.
enum Inbox {
    Threads(mpsc::Sender<Work>),
    /// The inbox of the task that replaces the threads in virtual time.
    Task(UnboundedSender<Work>),
}

/// The threads of a server. They end when this value is dropped.
pub(super) struct Workers {
    // The engine bounds the work that is in flight, and with it these queues.
    log: Inbox,
    files: Inbox,
    upkeep: Inbox,
    machine: Inbox,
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
        match queue {
            Inbox::Threads(inbox) => drop(inbox.send(work)),
            Inbox::Task(inbox) => drop(inbox.send(work)),
        }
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
) -> Result<Inbox> {
    if let Some(time) = VirtualTime::current() {
        return Ok(spawn_task(&time, completions.clone()));
    }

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
    Ok(Inbox::Threads(sender))
}

/// Starts a task that runs the work of one queue in virtual time.
fn spawn_task(time: &VirtualTime, completions: Sender<thread::Result<Completion>>) -> Inbox {
    let (sender, mut queue) = unbounded_channel::<Work>();
    time.executor().spawn(async move {
        while let Some(work) = queue.recv().await {
            sleep(VIRTUAL_WORK_TIME).await;
            let result = catch_unwind(AssertUnwindSafe(|| work.run()));
            if completions.send(result).await.is_err() {
                return;
            }
        }
    });
    Inbox::Task(sender)
}
