//! Registers a session's watches at the leader, cancels them, and fires those that may be lost.

use alloc::vec::Vec;

use super::{Purpose, QueuedWatch, SessionClient, State};
use crate::{
    Instant, NodeId, ReadRequest,
    client::{
        answer::{Answer, AnswerOf, Request},
        call::{CALLS_MAX, CallId, Failure, Repeat},
        session_action::SessionAction,
    },
    rsm::{Fired, Machine, SessionId, WatchId},
};

/// The maximum number of pending `Unwatch` requests, which leaves room for the callers' requests.
const UNWATCH_CALLS_MAX: usize = 64;
/// The maximum number of queued cancellations. A server holds no more watches than this.
const CANCELLED_MAX: usize = 65_536;

impl<M: Machine, K> SessionClient<M, K>
where
    M::Command: Clone,
    M::Query: Clone,
{
    /// Submits a query and registers a one-shot watch on its result. Returns the number of the
    /// watch.
    ///
    /// After the answer has been reported, [`SessionAction::Fired`] is reported once with this
    /// number when the result may have changed. If the query fails, the watch never fires.
    pub fn watch(&mut self, caller: K, query: M::Query, deadline: Instant) -> u64
    where
        K: Clone,
    {
        let number = self.watches.next_number();
        let owner = caller.clone();
        let queued = QueuedWatch { number, caller, owner, deadline, query };

        match self.state {
            State::Live(session) => self.send_watch(session, queued),
            _ if self.queued_watches.len() >= CALLS_MAX => {
                self.complete(queued.caller, Err(Failure::QueueFull));
            }
            State::Idle { .. } | State::Opening(_) => self.queued_watches.push(queued),
            State::Closing(_) | State::Ended(_) => {
                self.complete(queued.caller, Err(Failure::SessionOver))
            }
        }
        number
    }

    /// Fails the watches whose deadline has passed before the session has opened.
    pub(super) fn expire_queued_watches(&mut self, now: Instant) {
        while let Some(at) = self.queued_watches.iter().position(|queued| queued.deadline <= now) {
            let caller = self.queued_watches.remove(at).caller;
            self.complete(caller, Err(Failure::TimedOut));
        }
    }

    pub(super) fn send_watch(&mut self, session: SessionId, queued: QueuedWatch<M, K>) {
        let QueuedWatch { number, caller, owner, deadline, query } = queued;
        let request = Request::Watch(WatchId { session, number }, query);
        let call = self.calls.ask(request, Repeat::Safe, Some(deadline));
        self.purposes.insert(call, Purpose::Watch { number, caller: Some(caller) });
        self.watches.insert(number, owner, call);
    }

    pub(super) fn on_watch_done(
        &mut self,
        call: CallId,
        number: u64,
        caller: Option<K>,
        result: Result<AnswerOf<M>, Failure>,
    ) {
        let since = match &result {
            Ok(Answer::Read { index, .. }) if self.watches.contains(number) => Some(*index),
            _ => None,
        };
        let was_sent = !matches!(result, Err(Failure::QueueFull));
        if let Some(caller) = caller {
            self.complete(caller, result);
        }

        let Some(since) = since else {
            // The watch was cancelled or has failed, but the leader may have armed it.
            self.watches.remove(number);
            if was_sent {
                self.cancel_at_leader(number);
            }
            return;
        };

        let at = self.calls.answered_by();
        if let Some((watch, fired)) = self.watches.on_armed(call, at, since) {
            self.actions.push_back(SessionAction::Fired { watch, fired });
        }
        self.end_watches();
    }

    /// Cancels the watch with the given number, so that it does not fire after this call. Its query
    /// is still answered if it is pending.
    pub fn unwatch(&mut self, _now: Instant, number: u64) {
        if let Some(at) = self.queued_watches.iter().position(|queued| queued.number == number) {
            // The caller still expects an answer to the query, so send it as a plain read.
            let QueuedWatch { caller, deadline, query, .. } = self.queued_watches.remove(at);
            self.read(caller, ReadRequest::default(), query, deadline);
        } else {
            self.cancel_watch(number);
        }
    }

    pub(super) fn cancel_watch(&mut self, number: u64) {
        // An `Unwatch` could overtake the request that registers the watch, so a watch that is not
        // armed yet is cancelled when that request ends.
        if self.watches.is_armed(number) {
            self.cancel_at_leader(number);
        }

        // Remove the watch even while the session is closing, because the end of the session fires
        // all remaining watches.
        self.watches.remove(number);
    }

    fn cancel_at_leader(&mut self, number: u64) {
        if matches!(self.state, State::Live(_)) && self.cancelled.len() < CANCELLED_MAX {
            self.cancelled.push_back(number);
        }
    }

    pub(super) fn send_cancellations(&mut self, now: Instant, session: SessionId) {
        while self.unwatch_calls < UNWATCH_CALLS_MAX
            && let Some(number) = self.cancelled.pop_front()
        {
            // If this request is lost, the server eventually fires the watch and the client ignores
            // the notification.
            let request = Request::Unwatch(WatchId { session, number });
            self.start_internal(Purpose::Unwatch, request, Some(now.plus(self.ttl_ns)));
            self.unwatch_calls = self.unwatch_calls.saturating_add(1);
        }
    }

    pub(super) fn leader_changed(&mut self, is_lost: &dyn Fn(NodeId) -> bool) {
        for watch in self.watches.take_lost(is_lost) {
            // The server may still lead, for example if only the connection broke.
            self.cancel_at_leader(watch);
            self.actions.push_back(SessionAction::Fired { watch, fired: Fired::LeaderChanged });
        }
    }

    /// Asks the leader which watches are no longer registered, because a notification can be lost
    /// even if no connection breaks.
    pub(super) fn check_watches(&mut self, session: SessionId) {
        if self.is_checking {
            return;
        }

        let watches = self.watches.next_to_check().into_iter();
        let watches: Vec<_> =
            watches.map(|(number, since)| (WatchId { session, number }, since)).collect();
        if !watches.is_empty() {
            self.start_internal(Purpose::CheckWatches, Request::CheckWatches(watches), None);
            self.is_checking = true;
        }
    }

    /// Fires watches that the server no longer has and whose notifications never arrived.
    pub(super) fn on_check_done(&mut self, result: Result<AnswerOf<M>, Failure>) {
        self.is_checking = false;
        let Ok(Answer::WatchesOver(lost)) = result else { return };

        for WatchId { number: watch, .. } in lost {
            if self.watches.remove(watch) {
                self.actions.push_back(SessionAction::Fired { watch, fired: Fired::LeaderChanged });
            }
        }

        if let Some(session) = self.session()
            && self.watches.is_mid_round()
        {
            self.check_watches(session);
        }
    }

    /// Fires all registered watches if the session has ended, because no server can be relied on to
    /// do so.
    pub(super) fn end_watches(&mut self) {
        let State::Ended(ended) = self.state else { return };
        for watch in self.watches.take_lost(&|_| true) {
            let fired = Fired::SessionEnded(ended);
            self.actions.push_back(SessionAction::Fired { watch, fired });
        }
    }
}
