//! Passes the requests of clients to the replica, and collects their responses.

use super::{Halted, Server, Todo, metrics::increment};
use crate::{
    Instant,
    client::{
        Answer, Never, Request, Tag,
        protocol::{Frame, FrameOf},
    },
    rsm::{Event, Format, Machine, Report, Write},
};

type AnswerOf<M> = Answer<<M as Machine>::Reply, <M as Machine>::Answer>;

impl<M: Format, C: Clone> Server<M, C> {
    pub(super) fn on_client_frame(&mut self, now: Instant, from: C, frame: FrameOf<M>) {
        match frame {
            Frame::Ask(tag, request) => self.ask(now, from, tag, *request),
            Frame::Operate(number, request) => {
                let todo = self.operate(now, from, number, request);
                self.todo.push_back(todo);
            }
            _ => increment(&mut self.counters.unreadable),
        }
    }

    /// Handles a request that is not wrapped in a frame.
    #[doc(hidden)]
    #[inline]
    pub fn ask(
        &mut self,
        now: Instant,
        from: C,
        tag: Tag,
        mut request: Request<M::Command, M::Query>,
    ) {
        // The metric does not depend on how clients gather their commands.
        let count = match &request {
            Request::Write(Write::Batch { commands, .. }) => commands.len(),
            _ => 1,
        };
        self.counters.requests = self.counters.requests.saturating_add(count as u64);

        // A client's instants are of its own clock. The client enforces the deadline itself.
        if let Request::Read(how, _) = &mut request {
            how.deadline = None;
        }
        if let Request::Change(change) = &request
            && let Some(answer) = self.duplicates.on_change(tag.call, change)
        {
            self.todo.push_back(Todo::Answer(from, Frame::Answer(tag, answer.into())));
            return;
        }

        self.handler.ask_half(now, &mut self.replica, (from, tag), request);
    }

    /// Rejects `write` with `never`, unless an earlier attempt of it has been executed.
    #[doc(hidden)]
    pub fn reject_write(
        &mut self,
        now: Instant,
        from: C,
        tag: Tag,
        write: &Write<M::Command>,
        never: Never,
    ) {
        increment(&mut self.counters.requests);
        self.handler.reject_write(now, &mut self.replica, (from, tag), write, never);
    }

    /// Handles the events and the progress report of the state machine.
    #[doc(hidden)]
    pub fn take_progress(
        &mut self,
        now: Instant,
        events: impl IntoIterator<Item = Event<M>>,
        report: Option<Report>,
    ) -> Result<(), Halted> {
        if let Some(report) = report {
            self.replica.report(now, report);
        }

        let applied = self.node().applied();
        if let Some(meta) = self.loading.take_if(|meta| meta.index() <= applied) {
            let _reported_above = self.journal.installed(&meta);
        }

        for event in events {
            if let Some(event) = self.handler.pass(event) {
                self.on_event(now, event)?;
            }
        }
        self.take_replacement_snapshot(now);
        Ok(())
    }

    /// Returns a response that is ready, which [`Server::poll`] would otherwise wrap in a frame.
    #[doc(hidden)]
    #[inline]
    pub fn poll_answer(&mut self) -> Option<((C, Tag), AnswerOf<M>)> {
        let response = self.handler.poll();
        if let Some(((_, tag), answer)) = &response {
            self.duplicates.on_answer(tag.call, answer);
        }
        response
    }
}
