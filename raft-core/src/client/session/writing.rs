//! Sends a session's commands within its window, and reports their results.

use alloc::vec::Vec;

use super::{Purpose, SessionClient, State, ends_session, lacks_session};
use crate::{
    Instant,
    client::{
        answer::{Answer, AnswerOf, Request},
        call::{CALLS_MAX, CallId, Failure, Tag},
        commands::Commands,
        session_action::SessionEnd,
        sessionless::Withdrawn,
        writes::{AbandonedWrite, History, NextWrite},
    },
    rsm::{Machine, Refusal, Response, SessionId},
};

/// The number of retries after which a write without a caller may no longer block the window.
const BLOCKER_RETRIES_MAX: u32 = 2;

impl<M: Machine, K> SessionClient<M, K>
where
    M::Command: Clone,
    M::Query: Clone,
{
    /// Submits a command for exactly-once execution. The result is reported as
    /// [`SessionAction::Done`], by `deadline` at the latest. If the result is [`Failure::Unknown`],
    /// the command may still be executed after that.
    ///
    /// [`SessionAction::Done`]: crate::client::SessionAction::Done
    pub fn write(&mut self, caller: K, command: M::Command, deadline: Option<Instant>) {
        self.queue(caller, Commands::One(command), deadline);
    }

    /// Submits `commands` like [`SessionClient::write`], but with one request, one retry timer and one
    /// answer for all of them. An empty batch has no result.
    ///
    /// A batch is not atomic, and the client cuts it into parts if necessary. For example, a command that
    /// the leader rejects becomes a part of its own, so that the others still run. For each cut,
    /// `split(caller, n)` must leave the first `n` commands to `caller`, and return the caller of the
    /// others. Pass the same `split` for all batches.
    ///
    /// Each part has one [`SessionAction::Done`]. Its result is an [`Answer::Batch`] with a response for
    /// each command of the part, an [`Answer::Written`] for a single command, or the failure of all.
    ///
    /// [`SessionAction::Done`]: crate::client::SessionAction::Done
    pub fn write_batch(
        &mut self,
        caller: K,
        commands: Vec<M::Command>,
        deadline: Option<Instant>,
        split: fn(&mut K, usize) -> K,
    ) {
        self.writes.set_split_caller(split);
        if let Some(commands) = Commands::new(commands) {
            self.queue(caller, commands, deadline);
        }
    }

    fn queue(&mut self, caller: K, commands: Commands<M::Command>, deadline: Option<Instant>) {
        if matches!(self.state, State::Closing(_) | State::Ended(_)) {
            self.complete(caller, Err(Failure::SessionOver));
        } else if self.writes.queued() >= CALLS_MAX {
            self.complete(caller, Err(Failure::QueueFull));
        } else {
            self.writes.push(caller, commands, deadline);
        }
    }

    /// Reports that the batch which [`SessionClient::poll`] has just returned with `tag` was not sent,
    /// because the transport or the server takes at most `commands_max` of its commands in one request.
    pub fn batch_too_large(&mut self, tag: Tag, commands_max: usize) {
        if let Some((serial, mut batch)) = self.withdraw(tag.call) {
            batch.transmissions = batch.transmissions.saturating_sub(1);
            self.send_later(serial, batch, commands_max);
        }
    }

    /// Sets whether the transport has too much to send. Meanwhile, the client sends no further writes,
    /// but still retries those in flight.
    #[doc(hidden)]
    pub const fn set_congested(&mut self, is_congested: bool) {
        self.is_congested = is_congested;
    }

    /// Sets the most commands in a new request. Each request is a copy, so a part that turns out to be
    /// [too large](SessionClient::batch_too_large) has been copied in vain.
    #[doc(hidden)]
    pub fn set_part_max(&mut self, commands: usize) {
        self.writes.set_part_max(commands);
    }

    /// Returns whether a write waits for the session, for room in its window, or for the transport.
    #[doc(hidden)]
    #[must_use]
    pub fn has_unsent_writes(&self) -> bool {
        self.writes.has_unsent()
    }

    /// Numbers the queued commands and sends them in submission order, up to the session's limit on
    /// unacknowledged writes.
    pub(super) fn send_writes(&mut self, session: SessionId) {
        // The transport may drop one write every time, for example because of its size.
        while let Some((serial, call)) = self.writes.blocker()
            && self.calls.retries(call) >= BLOCKER_RETRIES_MAX
        {
            self.drop_write(serial, Some(call));
        }

        while !self.is_congested
            && self.calls.has_room()
            && let Some(NextWrite { serial, commands, may_have_run, may_be_large }) =
                self.writes.next_write()
        {
            let write = commands.into_write(session, serial, self.writes.acknowledged());
            let call = self.start_internal(Purpose::Write { serial }, Request::Write(write), None);
            self.writes.on_sent(serial, call);
            if may_have_run {
                self.calls.mark_repeated(call);
            }
            // The next poll continues, unless this write has congested the transport.
            if may_be_large {
                return;
            }
        }
    }

    /// Holds back a command that was rejected because the group reduced its window. The command
    /// keeps its serial number, and is resent when enough earlier replies have arrived.
    pub(super) fn hold(&mut self, call: CallId, highest: u64) {
        if let Some((serial, write)) = self.withdraw(call)
            && let Some(acknowledged) = self.send_later(serial, write, 1)
        {
            self.writes.set_window(highest.saturating_sub(acknowledged));
        }
    }

    /// Ends `call` if it carries a write, and returns the first serial and the request of that write.
    fn withdraw(&mut self, call: CallId) -> Option<(u64, Withdrawn<M>)> {
        let &Purpose::Write { serial } = self.purposes.get(&call)? else { return None };
        let write = self.calls.withdraw(call)?;
        self.purposes.remove(&call);
        Some((serial, write))
    }

    /// Arranges for the write at `serial` to be sent again, in parts of at most `part_max` commands.
    /// Returns the serial that its request has acknowledged.
    fn send_later(&mut self, serial: u64, write: Withdrawn<M>, part_max: usize) -> Option<u64> {
        let history = History { was_sent: write.transmissions > 0, may_have_run: write.repeated };
        let (commands, acknowledged) = Commands::of(write.request)?;
        self.writes.hold(serial, commands, part_max, history);
        Some(acknowledged)
    }

    /// Reports the responses to the first commands of a batch, and sends the others again.
    pub(super) fn on_batch_done(
        &mut self,
        serial: u64,
        mut batch: Withdrawn<M>,
        result: Result<AnswerOf<M>, Failure>,
    ) {
        let Ok(Answer::Batch { mut responses, window, is_rest_unknown }) = result else {
            // The rejection may concern only one command, so each command gets a result of its own.
            batch.repeated |= result.is_ok();
            self.send_later(serial, batch, 1);
            return;
        };
        self.writes.set_window(window);

        let received = responses.len();
        let is_final = |response: &&Response<M::Reply>| {
            !lacks_session(response)
                && !matches!(response, Response::Refused(Refusal::WindowExceeded { .. }))
        };
        let done = responses.iter().take_while(is_final).count();
        let has_ended = responses.get(done).is_some_and(lacks_session);
        responses.truncate(done);

        // The server has taken `received` commands, so it is likely to take as many again.
        batch.repeated |= is_rest_unknown || done < received;
        self.send_later(serial, batch, received);
        self.writes.cut(serial, done);

        if done > 0
            && let Some(caller) = self.writes.complete(serial)
        {
            self.complete(caller, Ok(Answer::Batch { responses, window, is_rest_unknown: false }));
        }
        if has_ended {
            self.end(SessionEnd::Expired);
        }
    }

    /// Reports the final result of a command to its caller, and advances the sequence number up to
    /// which all of the session's replies have arrived.
    pub(super) fn on_write_done(&mut self, serial: u64, result: Result<AnswerOf<M>, Failure>) {
        let has_ended = ends_session(&result);
        let result = match result {
            // This copy arrived after the session had ended. An earlier copy may have been
            // executed, even if it was only a duplicate made by the network.
            Ok(_) if has_ended => Err(Failure::Unknown),
            other => other,
        };

        if let Some(caller) = self.writes.complete(serial) {
            self.complete(caller, result);
        }
        if has_ended {
            self.end(SessionEnd::Expired);
        }
    }

    /// Reports a failure for every write whose deadline has passed. Commands that may have reached a
    /// server stay pending.
    pub(super) fn expire_writes(&mut self, now: Instant) {
        while let Some(write) = self.writes.pop_expired(now) {
            // A command that never left, for example because it is too large for the transport,
            // cannot be applied. It must not occupy the window forever.
            let is_unsent = !self.may_be_applied(&write);
            let AbandonedWrite { serial, call, .. } = write;
            self.fail(write, Failure::TimedOut);
            if is_unsent && let Some(serial) = serial {
                self.drop_write(serial, call);
            }
        }
    }

    /// Stops retrying a write that has no caller, and frees its room in the window.
    fn drop_write(&mut self, serial: u64, call: Option<CallId>) {
        if let Some(call) = call {
            self.calls.cancel(call);
            self.purposes.remove(&call);
        }
        self.writes.complete(serial);
    }

    fn may_be_applied(&self, write: &AbandonedWrite<K>) -> bool {
        // Once a command was sent, its outcome is unknown, because even a server that rejected it
        // may have received a duplicate later.
        write.was_sent || write.call.is_some_and(|call| self.calls.was_sent(call))
    }

    /// Reports `definite` to the caller, or `Unknown` if the write may have reached a server.
    pub(super) fn fail(&mut self, write: AbandonedWrite<K>, definite: Failure) {
        let failure = if self.may_be_applied(&write) { Failure::Unknown } else { definite };
        self.complete(write.caller, Err(failure));
    }
}
