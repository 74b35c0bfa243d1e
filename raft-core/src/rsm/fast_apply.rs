//! The fast path for consecutive commands that share their timestamp and their session.

use core::iter::Peekable;

use super::{
    error::Stop,
    format::Format,
    limits::Limits,
    machine::{Applying, SessionId},
    sessions::Session,
    state::{State, owner},
    write::{EncodedCommand, SessionCommand, plain_command, session_command},
};
use crate::{
    log::{Entry, EntryKind, EntryRef},
    types::LogIndex,
};

impl<M: Format> State<M> {
    /// Applies the first of `entries` and those that follow it in the same session and at the same
    /// time. The session is looked up and renewed only once. Returns whether any entry was applied.
    ///
    /// This covers only valid new commands, while no session or timer is due and no watch is
    /// registered. Any other entry needs [`apply`](Self::apply), which is equivalent but slower. At
    /// most that entry's session has been renewed then, which `apply` would also do.
    #[inline]
    pub(super) fn apply_fast<'a>(
        &mut self,
        entries: &mut Peekable<impl Iterator<Item = EntryRef<'a>>>,
        mut on_reply: impl FnMut(LogIndex, M::Reply),
    ) -> Result<bool, Stop> {
        let Some(first) = entries.peek().filter(|entry| follows(self.index, entry)) else {
            return Ok(false);
        };
        let start = first.position.index;
        let clock = self.clock.max(first.entry.stamp);
        if self.effects.watched || self.has_expired_session(clock) {
            return Ok(false);
        }

        let mut at = Applying { now_ns: clock, version: self.version, ..Applying::default() };
        let syntax = self.syntax_at(self.version);
        let mut session = None;
        if let Some(SessionCommand { session: id, acknowledged, .. }) =
            session_command(&first.entry.payload)
            && let Ok(renewed) = self.sessions.renew(id, acknowledged, start, clock)
        {
            at.session = owner(self.rules.as_ref(), id, renewed);
            session = Some((id, renewed));
        }

        while let Some(&entry) = entries.peek()
            && follows(self.index, &entry)
            && entry.entry.stamp <= clock
            && self.machine.replicated_deadline_ns().is_none_or(|deadline| clock < deadline)
            && let Some(write) = admit(
                entry.entry,
                session.as_ref().map(|(id, session)| (*id, &**session)),
                &self.limits,
            )
            && let Ok(command) = write.command.decode::<M>(at.version)
        {
            let index = entry.position.index;
            at.entry = index;
            at.term = entry.position.term;
            self.calls.begin(&mut at);
            let reply = self.machine.try_apply(&at, command);
            self.clock = clock;
            let reply = reply.map_err(|failure| Stop::Host { index, failure })?;

            if let Some((_, Session { replies, .. })) = &mut session {
                let bytes_max = self.limits.replies_bytes_max;
                replies.acknowledge(write.acknowledged);
                replies.insert_reply::<M>(
                    write.serial,
                    &reply,
                    syntax,
                    bytes_max,
                    &mut self.encoder,
                );
            }

            self.timer.deadline = self.machine.replicated_deadline_ns();
            self.calendar.follow(&self.machine);
            self.index = index;
            entries.next();
            on_reply(index, reply);
        }
        self.collect_events(&mut at);
        Ok(self.index >= start)
    }
}

#[inline]
fn follows(applied: LogIndex, entry: &EntryRef<'_>) -> bool {
    entry.position.index == applied.next() && entry.entry.kind == EntryKind::COMMAND
}

/// A command that may run. Its numbers are 0 if it has no session.
struct NewWrite<'a> {
    serial: u64,
    acknowledged: u64,
    command: EncodedCommand<'a>,
}

/// Returns the write in `entry` if it is a new one of `session`, or if neither has a session.
#[inline(always)]
fn admit<'a>(
    entry: &'a Entry,
    session: Option<(SessionId, &Session)>,
    limits: &Limits,
) -> Option<NewWrite<'a>> {
    let Some((id, session)) = session else {
        return Some(NewWrite {
            serial: 0,
            acknowledged: 0,
            command: plain_command(&entry.payload)?,
        });
    };

    let SessionCommand { session: owner, serial, acknowledged, command } =
        session_command(&entry.payload)?;
    if owner != id || session.is_foreign(acknowledged) {
        return None;
    }
    if session.replies.contains(serial) {
        return None;
    }

    session.admit(serial, acknowledged, limits).ok()?;
    Some(NewWrite { serial, acknowledged, command })
}
