//! Evaluates queries, and fires the watches on their results.

use alloc::boxed::Box;

use super::{Call, MachineHalf};
use crate::{
    LogIndex, Output, ReadFailure, ReadLevel, ReadTicket, Term,
    rsm::{
        event::Event,
        format::Format,
        job::{Question, ReadyQuery, WatchRequest},
        machine::HostFailure,
        watch::{Fired, NotArmed, Scope, WatchId},
    },
};

impl<M: Format> MachineHalf<M> {
    pub(super) fn answer(&mut self, ready: ReadyQuery<M>) {
        let ReadyQuery { ticket, term, level, staleness_ns, query, watch } = ready;
        self.queries_done = self.queries_done.saturating_add(1);
        let query = match query {
            Question::Query(query) => query,
            Question::Events(request) => {
                let page = Box::new(self.state.feed.page(*request));
                return self.events.push_back(Event::Page { ticket, page });
            }
        };
        self.active_call = Some(Call::Answer(ticket, watch.map(WatchRequest::id)));

        let armed = match watch {
            Some(watch) => self.arm(watch, M::scope(&query), term, level),
            None => Ok(()),
        };
        let event = match armed {
            Err(why) => Event::NotArmed { ticket, why },
            Ok(()) => match self.state.machine.try_query(query) {
                Ok(answer) => {
                    Event::Answered { ticket, index: self.state.index, level, staleness_ns, answer }
                }
                Err(failure) => {
                    self.active_call = None;
                    self.fail_query(ticket, watch.map(WatchRequest::id), failure);
                    return;
                }
            },
        };

        self.active_call = None;
        self.events.push_back(event);
    }

    /// Ends a read without evaluating its query.
    pub(super) fn reject_read(&mut self, ticket: ReadTicket, reason: ReadFailure) {
        self.queries_done = self.queries_done.saturating_add(1);
        self.events.push_back(Event::Output(Output::ReadFailed { ticket, reason }));
    }

    #[cold]
    pub(super) fn fail_query(
        &mut self,
        ticket: ReadTicket,
        watch: Option<WatchId>,
        failure: HostFailure,
    ) {
        if let Some(watch) = watch {
            self.watches.cancel(watch);
        }
        let reason = ReadFailure::Panicked;
        self.events.push_back(Event::QueryFailed { ticket, failure });
        self.events.push_back(Event::Output(Output::ReadFailed { ticket, reason }));
    }

    /// Registers a watch at the same index at which its query is evaluated, so that no change is
    /// missed.
    fn arm(
        &mut self,
        request: WatchRequest,
        scope: Scope,
        term: Term,
        level: ReadLevel,
    ) -> Result<(), NotArmed> {
        let watch = request.id();
        if !matches!(level, ReadLevel::Linearizable | ReadLevel::ThroughLog) {
            return Err(NotArmed::NeedsStrongRead);
        }
        if self.leader_term != Some(term) {
            return Err(NotArmed::NotLeading);
        }
        let session = self.state.sessions.get(watch.session);
        if session.is_none_or(|session| session.is_foreign(watch.number)) {
            return Err(NotArmed::NeedsSession);
        }

        if let WatchRequest::Replace(watch) = request {
            self.watches.cancel(watch);
        }
        self.watches.arm(watch, scope)?;
        self.state.effects.watched = true;
        Ok(())
    }

    /// Cancels a watch, so that it does not fire. Returns whether it was registered.
    pub fn cancel_watch(&mut self, watch: WatchId) -> bool {
        self.watches.cancel(watch)
    }

    /// Emits the watch and session events caused by the entry at `index`. They precede the response
    /// to the entry's proposer.
    pub(super) fn notify_watchers(&mut self, index: LogIndex) {
        let touched = self.state.effects.touched.take();
        let ended = core::mem::take(&mut self.state.effects.ended);

        for (session, why) in ended {
            for watch in self.watches.take_session(session) {
                let fired = Fired::SessionEnded(why);
                self.events.push_back(Event::Fired { watch, fired });
            }
            if self.leader_term.is_some() {
                self.events.push_back(Event::SessionEnded { session, index, why });
            }
        }

        for (watch, fired) in self.watches.take_fired(touched, index) {
            self.events.push_back(Event::Fired { watch, fired });
        }
        self.state.effects.watched = !self.watches.is_empty();
    }
}
