//! Sends a session's commands within its window, and reports their results.

use super::{Purpose, SessionClient, State, ends_session};
use crate::{
    Instant,
    client::{
        answer::{AnswerOf, Request},
        call::{CALLS_MAX, CallId, Failure},
        session_action::SessionEnd,
        writes::AbandonedWrite,
    },
    rsm::{Machine, SessionId, Write},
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
        if matches!(self.state, State::Closing(_) | State::Ended(_)) {
            self.complete(caller, Err(Failure::SessionOver));
        } else if self.writes.queued() >= CALLS_MAX {
            self.complete(caller, Err(Failure::QueueFull));
        } else {
            self.writes.push(caller, command, deadline);
        }
    }

    /// Numbers the queued commands and sends them in submission order, up to the session's limit on
    /// unacknowledged writes.
    pub(super) fn send_writes(&mut self, session: SessionId) {
        // The transport may drop one write every time, for example because of its size.
        while let Some((serial, call)) = self.writes.blocker()
            && self.calls.retries(call) >= BLOCKER_RETRIES_MAX
        {
            self.drop_write(serial, call);
        }

        while self.calls.has_room()
            && let Some((serial, command)) = self.writes.next_command()
        {
            let acknowledged = self.writes.acknowledged();
            let write = Write::InSession { session, serial, acknowledged, command };
            let call = self.start_internal(Purpose::Write { serial }, Request::Write(write), None);
            self.writes.on_sent(serial, call);
        }
    }

    /// Holds back a command that was rejected because the group reduced its window. The command
    /// keeps its serial number, and is resent when enough earlier replies have arrived.
    pub(super) fn hold(&mut self, call: CallId, highest: u64) {
        if let Some(Purpose::Write { serial }) = self.purposes.get(&call)
            && let Some(Request::Write(write)) = self.calls.withdraw(call)
            && let Write::InSession { acknowledged, command, .. } = write
        {
            self.writes.set_window(highest.saturating_sub(acknowledged));
            self.writes.hold(*serial, command);
            self.purposes.remove(&call);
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
            if is_unsent
                && let Some(serial) = serial
                && let Some(call) = call
            {
                self.drop_write(serial, call);
            }
        }
    }

    /// Stops retrying a write that has no caller, and frees its slot in the window.
    fn drop_write(&mut self, serial: u64, call: CallId) {
        self.calls.cancel(call);
        self.purposes.remove(&call);
        self.writes.complete(serial);
    }

    fn may_be_applied(&self, write: &AbandonedWrite<K>) -> bool {
        // Once a command was sent, its outcome is unknown, because even a server that rejected it
        // may have received a duplicate later.
        write.was_held || write.call.is_some_and(|call| self.calls.was_sent(call))
    }

    /// Reports `definite` to the caller, or `Unknown` if the write may have reached a server.
    pub(super) fn fail(&mut self, write: AbandonedWrite<K>, definite: Failure) {
        let failure = if self.may_be_applied(&write) { Failure::Unknown } else { definite };
        self.complete(write.caller, Err(failure));
    }
}
