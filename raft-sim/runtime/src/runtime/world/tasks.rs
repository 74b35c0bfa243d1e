//! A deterministic executor for the code that uses a process's handle.

use core::{
    cell::RefCell,
    pin::Pin,
    sync::atomic::{AtomicBool, Ordering},
    task::{Context, Waker},
};
use std::{rc::Rc, sync::Arc, task::Wake};

/// Why a task runs, which determines who waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    /// The task may run forever.
    Background,
    /// The task makes calls that the current phase waits for.
    Calls,
    /// The task repeats calls until they succeed, which needs only a majority of the voters.
    Progress,
    /// The task waits until a watch has the latest answer.
    Watch,
    /// The task repairs the cluster. The operator runs one such task at a time.
    Repair,
}

struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct Task<'a> {
    duty: Duty,
    is_woken: Arc<Flag>,
    future: Pin<Box<dyn Future<Output = ()> + 'a>>,
}

/// The tasks of one process. Clones share them, so that a task can spawn another.
#[derive(Clone, Default)]
pub(super) struct Tasks<'a>(Rc<RefCell<Vec<Task<'a>>>>);

impl<'a> Tasks<'a> {
    pub(super) fn spawn(&self, duty: Duty, future: impl Future<Output = ()> + 'a) {
        let is_woken = Arc::new(Flag(AtomicBool::new(true)));
        self.0.borrow_mut().push(Task { duty, is_woken, future: Box::pin(future) });
    }

    pub(super) fn has(&self, duty: Duty) -> bool {
        self.0.borrow().iter().any(|task| task.duty == duty)
    }

    /// Polls the tasks that were woken, in the order of their creation. Returns whether there were
    /// any.
    pub(super) fn run(&self) -> bool {
        if !self.0.borrow().iter().any(|task| task.is_woken.0.load(Ordering::Relaxed)) {
            return false;
        }

        let mut tasks = self.0.take();
        tasks.retain_mut(|Task { is_woken, future, .. }| {
            let was_woken = is_woken.0.swap(false, Ordering::Relaxed);
            if !was_woken {
                return true;
            }

            let waker = Waker::from(Arc::clone(is_woken));
            future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
        });

        self.0.borrow_mut().splice(0..0, tasks);
        true
    }

    /// Cancels all tasks. They may hold clones of this value, so dropping it is not enough.
    pub(super) fn cancel(&self) {
        drop(self.0.take());
    }
}
