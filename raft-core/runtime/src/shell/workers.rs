//! The threads for blocking work: one for the log, one for files, one for snapshots, and a pool for state machines.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, mpsc},
    task::{Context, Poll},
    thread,
    time::{Duration, Instant},
};

use tokio::{
    sync::mpsc::{Receiver, Sender, UnboundedSender, channel, unbounded_channel},
    time::sleep,
};

use super::seat::{Offer, Seat};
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

/// Passes the results of work to the engine. A result is an error if its work has panicked.
pub(super) type Completions = Sender<thread::Result<Completion>>;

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
    /// The engine's own thread, which takes the place of `machine` for quick jobs.
    seat: Option<Arc<Seat>>,
    sender: Completions,
    completions: Receiver<thread::Result<Completion>>,
}

impl Workers {
    /// Starts all threads now, so that a running server never depends on a new thread.
    pub(super) fn start(
        machine_threads: usize,
        runner: &Arc<Runner>,
        seat: Option<Arc<Seat>>,
    ) -> Result<Self> {
        let (sender, completions) = channel(COMPLETIONS_MAX);
        let spawn = |name, count| spawn(name, count, &sender, runner, seat.as_ref());
        Ok(Self {
            log: spawn("raft-log", 1)?,
            files: spawn("raft-files", 1)?,
            upkeep: spawn("raft-upkeep", 1)?,
            machine: spawn("raft-machine", machine_threads)?,
            seat,
            sender,
            completions,
        })
    }

    /// Returns whether the engine's own thread waits to run work, for which the engine's task must yield.
    pub(super) fn needs_thread(&self) -> bool {
        self.seat.as_deref().is_some_and(Seat::has_offer)
    }

    pub(super) fn run(&self, work: Work) {
        if let (Some(seat), Inbox::Threads(workers)) = (&self.seat, &self.machine)
            && work.is_usually_quick()
        {
            let (completions, workers) = (self.sender.clone(), workers.clone());
            return seat.offer(Offer { work, completions, workers });
        }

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
    completions: &Completions,
    runner: &Arc<Runner>,
    seat: Option<&Arc<Seat>>,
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
        let seat = seat.cloned();
        let run = move || {
            runner.adopt_worker();
            for work in std::iter::from_fn(|| lock(&queue).recv().ok()) {
                if completions.blocking_send(run_timed(work, seat.as_deref())).is_err() {
                    return;
                }
            }
        };

        let spawned = thread::Builder::new().name(name.into()).stack_size(STACK_BYTES).spawn(run);
        spawned.map_err(|error| Error::io(format!("start the thread {name}"), error))?;
    }
    Ok(Inbox::Threads(sender))
}

/// Runs `work`, and reports to `seat` whether it was as quick as expected.
pub(super) fn run_timed(work: Work, seat: Option<&Seat>) -> thread::Result<Completion> {
    let queue = work.queue();
    let timing = seat.filter(|_| work.is_usually_quick()).map(|seat| (seat, Instant::now()));
    let result = catch_unwind(AssertUnwindSafe(|| work.run()));

    if let Some((seat, start)) = timing {
        seat.on_job_done(queue, start.elapsed());
    }
    result
}

/// Starts a task that runs the work of one queue in virtual time.
fn spawn_task(time: &VirtualTime, completions: Completions) -> Inbox {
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
