//! The subscribers to a replica's applied commands.

use raft_core::rsm::{Format, Machine, Ran, Reader};

use crate::{
    Applied, Error, Replicated,
    request::{feed::FeedSender, mailbox::CALLS_MAX},
};

type Subscriber<F> = FeedSender<Applied<<F as Machine>::Command, <F as Machine>::Reply>>;

pub(super) struct Subscribers<F: Machine>(Vec<Subscriber<F>>);

impl<F: Format + Replicated> Subscribers<F> {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    /// Adds `subscribers`, and drops the earlier ones whose receiver is gone.
    pub(super) fn add(&mut self, subscribers: Vec<Subscriber<F>>) {
        self.0.retain(FeedSender::has_receiver);
        self.0.extend(subscribers);
    }

    pub(super) fn into_vec(self) -> Vec<Subscriber<F>> {
        self.0
    }

    /// Ends every subscription with `error`.
    pub(super) fn end(&mut self, error: &Error) {
        for subscriber in self.0.drain(..) {
            subscriber.end(error.clone());
        }
    }

    /// Passes an applied command to every subscriber.
    pub(super) fn publish(&mut self, ran: Ran<F>) {
        let Ran { term, index, session, command, reply, .. } = ran;

        // Replies need not implement `Clone`, so each subscriber decodes its own copy.
        let mut encoded = Vec::new();
        let Ok(()) = F::write_reply(&reply, &mut encoded) else { return };
        let encoded = encoded.into();

        self.0.retain(|subscriber| {
            let Ok(reply) = F::read_reply(&mut Reader::new(&encoded)) else {
                return true;
            };
            let command = command.clone();
            if subscriber.send(Applied { term, index, session, command, reply }) >= CALLS_MAX {
                subscriber.end(Error::Lagged);
                return false;
            }
            subscriber.has_receiver()
        });
    }
}
