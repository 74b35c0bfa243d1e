//! Reporting of applied commands on the leader, for applications with external side effects.
//!
//! A leader may crash before reporting a command that its followers have already applied. Each
//! follower therefore keeps its latest commands, and reports them if it becomes leader. A node
//! reports each command at most once per boot.

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;

use super::{calls::Calls, codec::Reader, format::Format, machine::SessionId, write::Record};
use crate::{LogIndex, LogPosition, Term};

/// An applied command, as reported on the leader by `Event::Ran`.
#[non_exhaustive]
pub struct Ran<M: Format> {
    /// The term in which the reporting node is leader.
    pub term: Term,
    /// The [`Applying::index`](super::Applying::index) of the command. It is the same on every node, so
    /// use it to deduplicate side effects.
    pub index: LogIndex,
    /// The session that submitted the command, if any.
    pub session: Option<SessionId>,
    /// The command that was applied.
    pub command: M::Command,
    /// The command's result.
    pub reply: M::Reply,
}

struct AppliedCommand {
    index: LogIndex,
    session: Option<SessionId>,
    payload: Bytes,
    reply: Bytes,
}

/// The commands that this node has applied but not yet reported.
pub(super) struct UnreportedCommands {
    commands: VecDeque<AppliedCommand>,
    /// The maximum number of commands kept while this node is not the leader.
    capacity: usize,
    /// The end of the log when reporting was enabled. Entries up to there are not reported, unless
    /// a later leader has replaced them.
    log_end_at_start: LogPosition,
}

impl UnreportedCommands {
    pub(super) const fn new(capacity: usize, log_end_at_start: LogPosition) -> Self {
        Self { commands: VecDeque::new(), capacity, log_end_at_start }
    }

    /// Records an applied command and its reply for reporting. A command whose reply cannot be
    /// encoded is dropped.
    pub(super) fn keep<M: Format>(
        &mut self,
        at: LogPosition,
        calls: &Calls,
        payload: &Bytes,
        reply: &M::Reply,
        is_leader: bool,
    ) {
        let mut bytes = Vec::new();
        let predates_start =
            at.index <= self.log_end_at_start.index && at.term <= self.log_end_at_start.term;
        if predates_start || M::write_reply(reply, &mut bytes).is_err() {
            return;
        }

        self.commands.push_back(AppliedCommand {
            index: calls.latest_index(),
            session: calls.latest_session(),
            // A slice would keep a whole network message alive.
            payload: Bytes::copy_from_slice(payload),
            reply: bytes.into(),
        });
        if !is_leader && self.commands.len() > self.capacity {
            self.commands.pop_front();
        }
    }

    /// Removes and decodes the next command to report as leader of `term`.
    pub(super) fn next<M: Format>(&mut self, term: Term) -> Option<Ran<M>> {
        loop {
            let AppliedCommand { index, session, payload, reply } = self.commands.pop_front()?;
            let Some(command) = Record::read(&payload).ok().and_then(Record::into_command) else {
                continue;
            };

            if let Ok(command) = command.decode::<M>(M::VERSION)
                && let Ok(reply) = M::read_reply(&mut Reader::new(&reply))
            {
                return Some(Ran { term, index, session, command, reply });
            }
        }
    }
}
