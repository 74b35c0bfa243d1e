//! The simulator's view of the application that the runtime replicates.

use raft_core::rsm::{Format, Machine};
use raft_runtime::Replicated;

use crate::schedule::ClientOp;

pub(crate) type CommandOf<A> = <<A as Application>::Machine as Machine>::Command;
pub(crate) type ReplyOf<A> = <<A as Application>::Machine as Machine>::Reply;
pub(crate) type QueryOf<A> = <<A as Application>::Machine as Machine>::Query;
pub(crate) type AnswerOf<A> = <<A as Application>::Machine as Machine>::Answer;

/// A state machine, and the requests that clients send to it.
///
/// A `word` is a random number that depends only on the run key and on the client and number of the
/// operation, so that shrinking a schedule does not change the remaining requests.
#[doc(hidden)]
pub trait Application: Sized + 'static {
    type Machine: Format + Replicated + Send;
    /// The code that the nodes in `plan.versions.old` run until they are upgraded.
    type OldMachine: Format<
            Command = CommandOf<Self>,
            Reply = ReplyOf<Self>,
            Query = QueryOf<Self>,
            Answer = AnswerOf<Self>,
        > + Send
        + 'static;

    /// Returns a state machine in its initial state.
    fn machine(&self) -> Self::Machine;

    /// Returns a state machine of the previous version in its initial state.
    fn old_machine(&self) -> Self::OldMachine;

    /// Returns the command for a write of the schedule.
    fn command(&self, op: &ClientOp, word: u64) -> CommandOf<Self>;

    /// Records that a write has returned `reply` to its client.
    fn on_reply(&self, _reply: &ReplyOf<Self>) {}

    /// Returns the query for a read or a watch, or `None` if the application has no queries.
    fn query(&self, op: &ClientOp, word: u64) -> Option<QueryOf<Self>>;

    /// Checks a state that the log has produced.
    fn invariant(&self, _machine: &Self::Machine) -> Result<(), String> {
        Ok(())
    }
}
