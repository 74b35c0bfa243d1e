//! The position and the trace of the run on this thread, which outlive a panic of the run and which
//! other threads can read.

use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc::SyncSender};

use crate::{outcome::Line, units::Ns};

/// The current position of a run, shared so that a panic can be attributed to an event and another
/// thread can detect a hang.
#[derive(Debug, Default)]
pub struct Place {
    event: AtomicU64,
    now: AtomicU64,
    node: AtomicU64,
    /// Whether the run is still handling events. The final checks that follow are allowed to take
    /// longer.
    is_running: AtomicBool,
    /// The trace so far. Runs without a trace do not take this lock for each event.
    trace: Mutex<Lines>,
    /// The reader that takes the complete lines, which are then not kept.
    stream: OnceLock<SyncSender<Line>>,
}

/// The lines of a trace. They are stored outside the run, so that they survive a panic and can be
/// read while a step hangs.
#[derive(Debug, Default)]
pub(super) struct Lines {
    complete: Vec<Line>,
    /// The line of the current event, which is not complete yet.
    pub(super) current: Option<Line>,
}

impl Place {
    /// Discards the position and the trace of the previous run, and marks a new run as running.
    pub(super) fn begin_run(&self) {
        self.set(0, 0, 0);
        drop(self.take_trace());
        self.is_running.store(true, Ordering::Relaxed);
    }

    /// Records that the run has handled its last event.
    pub(super) fn end_run(&self) {
        self.is_running.store(false, Ordering::Relaxed);
    }

    pub(super) fn set(&self, event: u64, now: Ns, node: u64) {
        self.event.store(event, Ordering::Relaxed);
        self.now.store(now, Ordering::Relaxed);
        self.node.store(node, Ordering::Relaxed);
    }

    /// Returns the current event number, simulated time and node id. The id is 0 if the event has
    /// no node.
    pub(crate) fn get(&self) -> (u64, Ns, u64) {
        let get = |field: &AtomicU64| field.load(Ordering::Relaxed);
        (get(&self.event), get(&self.now), get(&self.node))
    }

    /// Returns the current event number, simulated time and node id, or `None` if no run is
    /// handling events.
    pub fn busy(&self) -> Option<(u64, Ns, u64)> {
        self.is_running.load(Ordering::Relaxed).then(|| self.get())
    }

    /// Sends the lines of all later runs on this thread to `reader`. Only the first call has an effect.
    pub fn stream_to(&self, reader: SyncSender<Line>) {
        self.stream.get_or_init(|| reader);
    }

    /// Adds the `line` of a finished event to the trace.
    pub(super) fn complete(&self, line: Line) {
        match self.stream.get() {
            // The reader may have seen enough.
            Some(reader) => drop(reader.send(line)),
            None => self.lines().complete.push(line),
        }
    }

    pub(super) fn lines(&self) -> MutexGuard<'_, Lines> {
        self.trace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes and returns the trace so far. The last line may belong to an event that did not
    /// finish.
    pub(crate) fn take_trace(&self) -> Vec<Line> {
        let Lines { mut complete, current } = core::mem::take(&mut *self.lines());
        if let Some(line) = current {
            complete.push(line);
        }
        complete
    }
}

thread_local! {
    static PLACE: Arc<Place> = Arc::default();
}

/// Returns a shared handle to the position of the current and later runs on this thread.
pub fn place() -> Arc<Place> {
    PLACE.with(Arc::clone)
}
