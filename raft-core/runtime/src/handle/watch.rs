//! Watches, which report the answer to a query whenever it changes.

use std::fmt;

use raft_core::rsm::Machine;

use super::{
    Call, Handle, Replicated,
    feed::{Feed, feed},
    request::Request,
};
use crate::Result;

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
        let ((sender, answers), key) = (feed(), self.0.port.new_key());
        self.0.mailbox.push_release(Request::Watch { key, query, answers: sender });
        Watch { handle: self.clone(), key, answers }
    }
}

impl<M: Replicated> Watch<M> {
    /// Returns the current answer on the first call. Each later call waits until the answer differs
    /// from the previous one. No change is lost if the call is dropped or times out.
    #[expect(clippy::should_implement_trait, reason = "this is the async form of the method")]
    pub fn next(&mut self) -> Call<M::Answer> {
        let (handle, key, answers) = (self.handle.clone(), self.key, self.answers.clone());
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
        self.handle.0.mailbox.push_release(Request::Unwatch { key: self.key });
    }
}

impl<M: Machine> fmt::Debug for Watch<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}
