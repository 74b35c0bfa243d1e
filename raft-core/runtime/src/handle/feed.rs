//! The durable feed of the events that a state machine emits.

use std::{
    collections::VecDeque,
    fmt,
    marker::PhantomData,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use raft_core::{
    client::{Answer, Request},
    rsm::{Applying, EventId, EventPage, Plain, Position, Syntax, serde_format::Role},
};

use super::Handle;
use crate::{
    Call, DiskMachine, Error, Message, OnDisk, Replicated, Result,
    request::{
        call::{Effect, Timeout},
        messages::EngineRequest,
        port::Port,
    },
    util::lock,
};

/// A state machine that emits events, which [`Handle::feed`] reads.
pub trait Emits {
    /// The type of the events. They are stored in CBOR, so later code must be able to decode earlier events.
    type Event: Message;

    /// Adds `event` to the group's feed. Call this from `apply`, a tick or the end of a session. Like the
    /// state, the events must be the same on every replica.
    ///
    /// The feed keeps the latest 16 MiB, where each event counts 160 bytes more than its encoding.
    fn emit(at: &Applying, event: &Self::Event) {
        let mut bytes = Vec::new();
        if Syntax::Cbor.write(Role::Result, event, &mut bytes).is_err() {
            bytes.clear(); // The readers then learn that they miss an event.
        }
        at.emit_encoded(bytes.into_boxed_slice().into());
    }
}

impl<M: DiskMachine + Emits> Emits for OnDisk<M> {
    type Event = M::Event;
}

impl<M: Emits> Emits for Plain<M> {
    type Event = M::Event;
}

/// A reader of the events of type `E`, which returns each event once and in order.
///
/// It survives changes of leader and outages of any length. It holds nothing in the cluster, so a slow
/// reader delays no other.
pub struct Feed<E> {
    port: Port,
    cursor: Arc<Mutex<Cursor>>,
    events: PhantomData<fn() -> E>,
}

struct Cursor {
    /// The id of the event that was returned last.
    after: EventId,
    /// The events after it that have arrived.
    fetched: VecDeque<(Position, Bytes)>,
}

impl<M: Replicated + Emits> Handle<M> {
    /// Reads the events that follow the id or the position `after`. Pass `EventId::default()` to start with
    /// the group's first event, or the result of [`Handle::feed_end`] to get only new ones.
    #[must_use]
    pub fn feed(&self, after: impl Into<EventId>) -> Feed<M::Event> {
        let cursor = Cursor { after: after.into(), fetched: VecDeque::new() };
        Feed { port: self.0.port.clone(), cursor: Arc::new(cursor.into()), events: PhantomData }
    }

    /// Returns the id that follows the events of all writes that have completed before the call.
    pub fn feed_end(&self) -> Call<EventId> {
        let port = self.0.port.clone();
        Call::steps(|timeout| async move { Ok(read(&port, timeout, None).await?.after) })
    }
}

impl<E: Message> Feed<E> {
    /// Waits for the next event, and returns it with its id. No event is lost if the call is dropped, times
    /// out or fails. The call has no timeout by default.
    ///
    /// Fails with [`Error::Gap`] if the next event has been compacted or the reader's position is of another
    /// cluster, and with [`Error::UnreadableEvent`] if that event cannot be delivered.
    #[expect(clippy::should_implement_trait, reason = "this is the async form of the method")]
    pub fn next(&mut self) -> Call<(EventId, E)> {
        let (port, cursor) = (self.port.clone(), Arc::clone(&self.cursor));
        self.port.wait_for(async move {
            loop {
                let next = lock(&cursor).pop();
                match next {
                    Some(result) => return result,
                    None => fetch(&port, &cursor).await?,
                }
            }
        })
    }
}

impl Cursor {
    fn pop<E: Message>(&mut self) -> Option<Result<(EventId, E)>> {
        let (position, bytes) = self.fetched.front()?;
        let id = self.after.at(*position);
        let Ok(event) = Syntax::Cbor.read(Role::Result, bytes) else {
            return Some(Err(Error::UnreadableEvent(id)));
        };

        self.fetched.pop_front();
        self.after = id;
        Some(Ok((id, event)))
    }
}

/// Adds the next page to `cursor`, or waits a while for an event.
async fn fetch(port: &Port, cursor: &Mutex<Cursor>) -> Result<()> {
    let asked = lock(cursor).after;
    let EventPage { after, events } = match read(port, Timeout::Default, Some(asked)).await {
        Err(Error::TimedOut(_)) => return Ok(()),
        result => result?,
    };

    let is_empty = events.is_empty();
    {
        // Another call may have returned events meanwhile.
        let mut cursor = lock(cursor);
        if cursor.after == asked {
            *cursor = Cursor { after, fetched: events.into() };
        }
    }
    if !is_empty {
        return Ok(());
    }

    let wait = |reply| EngineRequest::AwaitEvents(after.position, reply);
    match port.submit(Effect::None, wait).await {
        Ok(_) | Err(Error::TimedOut(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn read(port: &Port, timeout: Timeout, after: Option<EventId>) -> Result<EventPage> {
    let request = Request::Events { after: after.map(Box::new), bytes_max: u64::MAX };
    match port.ask(timeout, request).await? {
        Answer::Events(page) => page.map_err(Error::Gap),
        _ => Err(Error::unexpected_reply()),
    }
}

impl<E> fmt::Debug for Feed<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feed").field("after", &lock(&self.cursor).after).finish_non_exhaustive()
    }
}
