//! Watches, which report the answer to a query whenever it changes.

use std::fmt;

use raft_core::rsm::Machine;

use super::Handle;
use crate::{
    Call, Replicated, Result,
    request::{
        feed::{Feed, feed},
        messages::Request,
    },
};

/// The successive answers to one query.
///
/// A watch survives changes of leader and outages of any length. It reports the latest answer, so
/// several changes may appear as one.
pub struct Watch<M: Machine> {
    handle: Handle<M>,
    key: u64,
    answers: Feed<Result<M::Answer>>,
}

impl<M: Replicated> Handle<M> {
    /// Watches the answer to `query`. Implement [`Machine::scope`] so that only relevant commands
    /// cause the query to be evaluated again.
    #[must_use]
    pub fn watch(&self, query: M::Query) -> Watch<M> {
        let (sender, answers) = feed();
        let key = self.0.port.new_key();
        self.0.mailbox.push_release(Request::Watch { key, query, answers: sender });
        Watch { handle: self.clone(), key, answers }
    }

    /// Waits until the answer to `query` satisfies `condition`, and returns that answer. The first
    /// answer that is tested reflects every write that completed before the call.
    ///
    /// The call has no timeout by default. Like a [`Watch`], it may miss a state that is soon undone.
    pub fn read_when(
        &self,
        query: M::Query,
        mut condition: impl FnMut(&M::Answer) -> bool + Send + 'static,
    ) -> Call<M::Answer> {
        let handle = self.clone();
        self.0.port.wait_for(async move {
            let mut watch = handle.watch(query);
            loop {
                let answer = watch.next().await?;
                if condition(&answer) {
                    return Ok(answer);
                }
            }
        })
    }
}

impl<M: Replicated> Watch<M> {
    /// Returns the current answer on the first call. Each later call waits until the answer differs
    /// from the previous one. Wait for one call to end before you start the next.
    ///
    /// No change is lost if the call is dropped or times out. The next call then returns the answer
    /// that has arrived in the meantime, even if there is already a newer one.
    #[expect(clippy::should_implement_trait, reason = "this is the async form of the method")]
    pub fn next(&mut self) -> Call<M::Answer> {
        let handle = self.handle.clone();
        let key = self.key;
        let answers = self.answers.clone();

        self.handle.0.port.wait_for(async move {
            if answers.is_empty() {
                handle.0.mailbox.push(Request::Next { key })?;
            }
            answers.next().await?
        })
    }
}

impl<M: Machine> Drop for Watch<M> {
    fn drop(&mut self) {
        let mailbox = &self.handle.0.mailbox;
        let registration = mailbox.withdraw_excess(
            |request| matches!(request, Request::Watch { key, .. } if *key == self.key),
        );
        if registration.is_none() {
            mailbox.push_release(Request::Unwatch { key: self.key });
        }
    }
}

impl<M: Machine> fmt::Debug for Watch<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::{
        Handle,
        replicated::Stateless,
        request::{
            feed::feed,
            link::Link,
            mailbox::{CALLS_MAX, Mailbox},
            port::Port,
        },
    };

    #[test]
    fn dropped_watches_and_subscriptions_do_not_pile_up_at_a_stalled_engine() {
        let (_running, stopped) = feed();
        let port = Port::owning(Arc::new(Mailbox::new(Arc::default())), stopped);
        let handle = Handle::<Stateless>::new(Link::new(&Arc::default(), port, None));

        for _ in 0..CALLS_MAX {
            drop(handle.watch(()));
            drop(handle.applied());
        }

        // The excess is the last subscription, and the release of the last watch within the limit.
        assert!(handle.0.mailbox.close().len() <= CALLS_MAX + 2);
    }
}
