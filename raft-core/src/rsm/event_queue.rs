//! The queue of events that the driver has not polled yet.

use alloc::{boxed::Box, collections::VecDeque};

use super::{event::Event, format::Format, response::Response};
use crate::{LogIndex, Ticket};

/// A queue of events, optimized for `Event::Written`.
///
/// Nearly all events report a completed write, which needs a fraction of the size of the largest
/// `Event` variant. Those are stored compactly and all others are boxed, because moving full-size
/// events through the queue would cost more than executing the command.
pub struct EventQueue<M: Format>(VecDeque<QueuedEvent<M>>);

enum QueuedEvent<M: Format> {
    Written(Ticket, LogIndex, Response<M::Reply>),
    Other(Box<Event<M>>),
}

impl<M: Format> EventQueue<M> {
    pub(super) const fn new() -> Self {
        Self(VecDeque::new())
    }

    #[inline]
    pub(super) fn push_written(
        &mut self,
        ticket: Ticket,
        index: LogIndex,
        response: Response<M::Reply>,
    ) {
        self.0.push_back(QueuedEvent::Written(ticket, index, response));
    }

    pub(super) fn push_back(&mut self, event: Event<M>) {
        self.0.push_back(QueuedEvent::Other(Box::new(event)));
    }

    pub(super) fn reserve(&mut self, events: usize) {
        self.0.reserve(events);
    }
}

impl<M: Format> Iterator for EventQueue<M> {
    type Item = Event<M>;

    #[inline]
    fn next(&mut self) -> Option<Event<M>> {
        Some(match self.0.pop_front()? {
            QueuedEvent::Written(ticket, index, response) => {
                Event::Written { ticket, index, response }
            }
            QueuedEvent::Other(event) => *event,
        })
    }
}
