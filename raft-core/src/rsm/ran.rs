//! Commands that ran, for a host that acts on them: told by whoever leads.
//!
//! A leader may fail before its host has heard of a command, when the others have run it already. So
//! each node keeps the newest ones, and tells them should it come to lead. What it told once it never
//! tells again in one boot.

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;

use super::{
    codec::Reader,
    format::Format,
    machine::SessionId,
    write::{Record, Write},
};
use crate::{LogIndex, LogPosition, Term};

/// A command that ran, told where the group is led.
#[non_exhaustive]
pub struct Ran<M: Format> {
    /// The term in which this node leads.
    pub term: Term,
    /// The command's entry: unique for ever, so act once on each.
    pub index: LogIndex,
    /// The session that wrote it, if one did.
    pub session: Option<SessionId>,
    /// The command.
    pub command: M::Command,
    /// What its proposer is told.
    pub reply: M::Reply,
}

struct AppliedCommand {
    index: LogIndex,
    payload: Bytes,
    reply: Bytes,
}

/// Commands that this node has run and not told.
pub(super) struct UnreportedCommands {
    commands: VecDeque<AppliedCommand>,
    /// Most that are kept while another node leads.
    capacity: usize,
    /// The log went so far when this began: what is in it was told, or is told by nobody. What a later
    /// leader put in the place of it is new.
    log_end_at_start: LogPosition,
}

impl UnreportedCommands {
    pub(super) const fn new(capacity: usize, log_end_at_start: LogPosition) -> Self {
        Self { commands: VecDeque::new(), capacity, log_end_at_start }
    }

    /// An entry's command ran, and this is its reply. One whose reply cannot be written is not told.
    pub(super) fn keep<M: Format>(
        &mut self,
        at: LogPosition,
        payload: &Bytes,
        reply: &M::Reply,
        leads: bool,
    ) {
        let mut bytes = Vec::new();
        let old = at.index <= self.log_end_at_start.index && at.term <= self.log_end_at_start.term;
        if old || M::write_reply(reply, &mut bytes).is_err() {
            return;
        }
        self.commands.push_back(AppliedCommand {
            index: at.index,
            // A slice would keep a whole network message alive.
            payload: Bytes::copy_from_slice(payload),
            reply: bytes.into(),
        });
        if !leads && self.commands.len() > self.capacity {
            self.commands.pop_front();
        }
    }

    /// The next one to tell in this term.
    pub(super) fn next<M: Format>(&mut self, term: Term) -> Option<Ran<M>> {
        loop {
            let AppliedCommand { index, payload, reply } = self.commands.pop_front()?;
            let (session, mut command) = match Record::read(&payload) {
                Ok(Record::Write(Write::Run(command))) => (None, command),
                Ok(Record::Write(Write::InSession { session, command, .. })) => {
                    (Some(session), command)
                }
                _ => continue,
            };
            if let Ok(command) = M::read_command(&mut command.from)
                && let Ok(reply) = M::read_reply(&mut Reader::new(&reply))
            {
                return Some(Ran { term, index, session, command, reply });
            }
        }
    }
}
