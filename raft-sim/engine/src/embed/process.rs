//! One process of a driver, whose tasks run in an order that depends only on the seed.

use core::{
    cell::RefCell,
    pin::Pin,
    task::{Context, Poll, Waker},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::Wake,
};

use super::{Host, tap::Recorder};
use crate::{
    guard::{self, CaughtPanic},
    random::stream::{Purpose, Stream},
};

/// The future of a driver. When it completes, the process exits.
pub type MainTask<'a> = Pin<Box<dyn Future<Output = Result<(), String>> + 'a>>;

type Task = Pin<Box<dyn Future<Output = ()>>>;

const MAIN: u64 = 0;

thread_local! {
    /// The new tasks of the process that is running. `Host` cannot hold them, because it is `Send`.
    static SPAWNED: RefCell<Vec<Task>> = const { RefCell::new(Vec::new()) };
}

pub(super) fn spawn(task: Task) {
    SPAWNED.with_borrow_mut(|tasks| tasks.push(task));
}

/// The numbers of the tasks that can make progress.
#[derive(Default)]
struct Ready(Mutex<BTreeSet<u64>>);

impl Ready {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks `task` as ready, and returns a waker that does so again.
    fn admit(self: &Arc<Self>, task: u64) -> Waker {
        self.lock().insert(task);
        Waker::from(Arc::new(TaskWaker { ready: self.clone(), task }))
    }

    fn take_any(&self, random: &mut Stream) -> Option<u64> {
        let mut ready = self.lock();
        if ready.len() < 2 {
            return ready.pop_first();
        }
        let task = *ready.iter().nth(random.below(ready.len() as u64) as usize)?;
        ready.take(&task)
    }
}

struct TaskWaker {
    ready: Arc<Ready>,
    task: u64,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.ready.lock().insert(self.task);
    }
}

/// The way in which a process has ended by itself.
pub(super) enum Exit {
    Returned(Result<(), String>),
    Panicked(CaughtPanic),
    /// The process keeps running without waiting for anything.
    Spins,
}

pub(super) struct Process<'a> {
    pub(super) host: Host,
    tap: Rc<Recorder>,
    main: (MainTask<'a>, Waker),
    tasks: BTreeMap<u64, (Task, Waker)>,
    spawned: u64,
    ready: Arc<Ready>,
    order: Stream,
}

impl<'a> Process<'a> {
    pub(super) fn new(host: Host, tap: Recorder, main: MainTask<'a>, seed: u64) -> Self {
        let ready = Arc::<Ready>::default();
        Self {
            host,
            tap: Rc::new(tap),
            main: (main, ready.admit(MAIN)),
            tasks: BTreeMap::new(),
            spawned: 0,
            ready,
            order: Stream::new(seed, Purpose::STREAMS),
        }
    }

    /// Runs the tasks until all of them wait, or until the process has ended.
    pub(super) fn run(&mut self) -> Option<Exit> {
        raft_core::tap::replace(Some(self.tap.clone()));
        let mut exit = None;
        let panic = guard::first_panic(|| exit = self.poll_ready_tasks());
        raft_core::tap::replace(None);

        drop(SPAWNED.take());
        panic.map(Exit::Panicked).or(exit)
    }

    fn poll_ready_tasks(&mut self) -> Option<Exit> {
        while let Some(number) = self.ready.take_any(&mut self.order) {
            if !self.host.state().is_alive() {
                return None;
            } else if !self.host.state().burn() {
                break;
            }

            if number == MAIN {
                let (main, waker) = &mut self.main;
                if let Poll::Ready(result) = main.as_mut().poll(&mut Context::from_waker(waker)) {
                    return Some(Exit::Returned(result));
                }
            } else if let Some((task, waker)) = self.tasks.get_mut(&number)
                && task.as_mut().poll(&mut Context::from_waker(waker)).is_ready()
            {
                self.tasks.remove(&number);
            }

            for task in SPAWNED.take() {
                self.spawned += 1;
                self.tasks.insert(self.spawned, (task, self.ready.admit(self.spawned)));
            }
        }
        self.host.state().spins().then_some(Exit::Spins)
    }
}

impl Drop for Process<'_> {
    fn drop(&mut self) {
        let requests = self.host.state().end();
        drop(requests);

        // A destructor may spawn a task, which must not run in another process.
        self.main.0 = Box::pin(core::future::pending());
        self.tasks.clear();
        drop(SPAWNED.take());
    }
}
