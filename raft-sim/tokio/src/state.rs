//! The state that the tasks of a node share with the simulator.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, ready},
    thread::{self, ThreadId},
};

use raft_sim::process::{Effect, Notice, Start};
use tokio::sync::oneshot;

use crate::{
    Bytes, HardState, LogPosition, Members, Snapshot, delay::Delays, log::Log, machine::Machine,
    members::ConfigurationAt, network::Calls, process::TaskHost, writes::Writes,
};

pub(crate) struct State {
    pub(crate) hard: HardState,
    pub(crate) log: Log,
    pub(crate) writes: Writes,
    pub(crate) machine: Machine,
    pub(crate) delays: Delays,
    pub(crate) calls: Calls,
    /// The highest id of a node.
    pub(crate) nodes: u64,
    pub(crate) effects: VecDeque<Effect<TaskHost>>,
    pub(crate) notices: VecDeque<Notice>,
    /// The thread of the simulation.
    thread: ThreadId,
}

impl State {
    pub(crate) fn halt(&mut self, why: String) {
        self.effects.push_back(Effect::Halted(why));
    }

    /// Passes on the work of the state machine that no longer waits for the disk.
    pub(crate) fn release_work(&mut self) {
        while let Some(effect) = self.machine.release(self.writes.durable()) {
            self.effects.push_back(effect);
        }
    }
}

/// A handle to the [`State`] of a node. The lock exists because libraries require their storage to
/// be `Send`. It is contended only if a library uses threads, which is reported.
#[derive(Clone)]
pub(crate) struct Shared(Arc<Mutex<State>>);

impl Shared {
    /// Loads the state from the disk. Returns `None` if the initial voters are invalid.
    pub(crate) fn load(start: &Start<'_>, words: Bytes) -> Option<Self> {
        let image = start.image;
        let members = Members { voters: start.voters.to_vec(), ..Members::default() };
        let initial = ConfigurationAt {
            position: LogPosition::ZERO,
            configuration: members.into_configuration()?,
        };
        let snapshot =
            image.snapshot.as_ref().map(|stored| Snapshot(Box::new(stored.meta.clone())));
        let configuration = snapshot.as_ref().map_or(initial, Snapshot::configuration_at);

        let state = State {
            hard: HardState { term: image.hard.term, vote: image.hard.vote, words },
            log: Log::new(image, configuration.clone()),
            writes: Writes::default(),
            machine: Machine::new(snapshot, configuration),
            delays: Delays::new(start.plan),
            calls: Calls::new(start.boot),
            nodes: start.plan.nodes().into(),
            effects: VecDeque::new(),
            notices: VecDeque::new(),
            thread: thread::current().id(),
        };
        Some(Self(Arc::new(Mutex::new(state))))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the state for a call of the library, which must come from one of its tasks.
    pub(crate) fn enter(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        if state.thread != thread::current().id()
            && state.notices.back() != Some(&Notice::ThreadUsed)
        {
            state.notices.push_back(Notice::ThreadUsed);
        }
        state
    }
}

/// The end of a storage call. The work has begun, and continues if this value is dropped.
///
/// If the call fails, this future never completes, and the simulator restarts the node. Use
/// [`checked`](Self::checked) to pass the error to the library.
#[derive(Debug)]
#[must_use = "the work is not finished until this future completes"]
pub struct Completion<T>(Option<oneshot::Receiver<T>>);

impl<T> Completion<T> {
    pub(crate) fn new() -> (oneshot::Sender<T>, Self) {
        let (sender, receiver) = oneshot::channel();
        (sender, Self(Some(receiver)))
    }

    /// Waits for the end of the call, and returns its result.
    ///
    /// # Errors
    /// Fails if the call is a [`save`](crate::Storage::save) whose write has failed. The write may or may
    /// not be on the disk, so the library may repeat it, but must neither rely on it nor undo it. All
    /// later writes fail too, until the simulator restarts the node.
    pub async fn checked(self) -> io::Result<T> {
        let Some(receiver) = self.0 else { return std::future::pending().await };
        receiver.await.map_err(|_| io::Error::other("the simulated disk has failed"))
    }
}

impl<T> Future for Completion<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Some(receiver) = &mut self.0 else { return Poll::Pending };
        let result = ready!(Pin::new(receiver).poll(context));
        self.0 = None;
        // The sender is gone only if the call has failed, or the node is about to stop.
        result.map_or(Poll::Pending, Poll::Ready)
    }
}
