//! The clock, the tasks, the network and the clients of one process.

use core::{
    fmt,
    future::poll_fn,
    pin::pin,
    task::{Context, Poll, Waker},
};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::{Incarnation, Instant, NodeId};

use super::{
    Request, process,
    state::{Deed, State},
};
use crate::fs::Mount;

/// Everything outside one process of a driver: time, tasks, the network, files and clients.
///
/// The simulator passes a new `Host` to the driver at each start. Clones belong to the same process.
#[derive(Clone)]
pub struct Host(Arc<Shared>);

struct Shared {
    incarnation: Incarnation,
    initial_voters: Vec<NodeId>,
    mount: Mount,
    state: Mutex<State>,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Host").field(&self.id()).finish()
    }
}

impl Host {
    pub(super) fn new(
        incarnation: Incarnation,
        initial_voters: Vec<NodeId>,
        mount: Mount,
        state: State,
    ) -> Self {
        Self(Arc::new(Shared { incarnation, initial_voters, mount, state: Mutex::new(state) }))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the directory, whose operations complete immediately.
    #[doc(hidden)]
    #[must_use]
    pub fn mount(&self) -> &Mount {
        &self.0.mount
    }

    /// Returns the id of the node that this process must run.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.state().id
    }

    /// Returns the incarnation that the operator has chosen for this node's disk: 1 for the first
    /// disk, and a new number after each wipe. A driver may choose a random one instead.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.0.incarnation
    }

    /// Returns the voters with which the group starts, if this node is one of them. The list is empty
    /// if the node must wait to be added, because it is new or replaces a wiped disk.
    ///
    /// If the node belongs to no group yet, pass the voters to `Node::bootstrap`, each with incarnation 1,
    /// or make them the initial configuration of its disk.
    #[must_use]
    pub fn initial_voters(&self) -> Vec<NodeId> {
        self.0.initial_voters.clone()
    }

    /// Reads the monotonic clock, whose origin differs for each process.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.state().reading()
    }

    /// Waits until [`Host::now`] has reached `at`.
    pub async fn sleep_until(&self, at: Instant) {
        let timer = Timer::new(self, at);
        poll_fn(|context| timer.poll(context)).await;
    }

    /// Returns a random number. The sequence differs for each process, and depends only on the seed.
    #[must_use]
    pub fn random(&self) -> u64 {
        self.state().random.word()
    }

    /// Starts a task, which ends with the process at the latest.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        process::spawn(Box::pin(task));
    }

    /// Sends `frame` to the node `to`. The frame may be lost, delayed, duplicated, overtaken,
    /// truncated, or have a bit flipped.
    pub fn send(&self, to: NodeId, frame: impl Into<Bytes>) {
        let frame = frame.into();
        self.state().record(Deed::Sent { to, frame });
    }

    /// Waits for a frame, and returns it with its sender. Dropping the future loses no frame.
    pub async fn receive(&self) -> (NodeId, Bytes) {
        poll_fn(|context| self.state().frames.poll(context)).await
    }

    /// Waits for a request of a client or of the operator. Dropping the future loses no request.
    pub async fn request(&self) -> Request {
        poll_fn(|context| self.state().requests.poll(context)).await
    }

    /// Runs `future`, whose file operations complete immediately. A synchronous driver calls this for
    /// each file operation. The process can still crash in the middle of any of them.
    ///
    /// # Panics
    /// Panics if `future` waits for anything else, such as a timer.
    #[track_caller]
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let was_blocking = core::mem::replace(&mut self.state().is_blocking, true);
        let polled = pin!(future).poll(&mut Context::from_waker(Waker::noop()));
        self.state().is_blocking = was_blocking;

        match polled {
            Poll::Ready(value) => value,
            Poll::Pending => panic!("`Host::block_on` can only wait for file operations"),
        }
    }
}

/// A deadline, which is forgotten when this value is dropped.
struct Timer<'a> {
    host: &'a Host,
    key: (Instant, u64),
}

impl<'a> Timer<'a> {
    fn new(host: &'a Host, at: Instant) -> Self {
        let mut state = host.state();
        state.timers_made += 1;
        Self { host, key: (at, state.timers_made) }
    }

    fn poll(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.host.state();
        if state.reading() < self.key.0 {
            state.timers.insert(self.key, context.waker().clone());
            return Poll::Pending;
        }

        // A loop over deadlines in the past would never return to the simulator.
        if state.burn() && state.is_alive() { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.host.state().timers.remove(&self.key);
    }
}
