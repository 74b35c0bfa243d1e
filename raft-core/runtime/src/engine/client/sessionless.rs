//! Requests that need no session, because they can be repeated safely: reads, keyed writes and
//! administration.
//!
//! The core's client routes, retries and times out each request. This module only queues the requests
//! that the client has no room for, and passes each result to its caller.

use raft_core::{
    Instant, NodeId,
    client::{Action, Answer, CallId, Failure, Peers, Request, SessionlessClient, Tag},
    rsm::{Machine, Refusal, Response},
};

use super::{backlog::Backlog, context::Context, lookup::Absence, table::Table};
pub(super) use crate::engine::network::typed::{AnswerOf, RequestOf};
use crate::{
    Error, Result, boundary,
    request::call::{Effect, Reply, complete},
    util::earliest,
};

/// Requests whose callers wait for a `T`, which `convert` extracts from the final answer.
pub(super) struct Sessionless<M: Machine, T> {
    client: SessionlessClient<M>,
    convert: fn(AnswerOf<M>) -> Result<T>,
    backlog: Backlog<(RequestOf<M>, Reply<T>)>,
    in_flight: Table<CallId, InFlight<T>>,
}

struct InFlight<T> {
    effect: Effect,
    is_write: bool,
    begun_at: Instant,
    reply: Reply<T>,
}

impl<M: Machine<Command: Clone, Query: Clone>, T> Sessionless<M, T> {
    pub(super) fn new(
        peers: Peers,
        answer_ns: u64,
        nonce: u128,
        convert: fn(AnswerOf<M>) -> Result<T>,
    ) -> Self {
        let mut client = SessionlessClient::new(peers, answer_ns).with_nonce(nonce).over_streams();
        client.set_boundary(boundary::FOR_CORE);
        Self { client, convert, backlog: Backlog::default(), in_flight: Table::new() }
    }

    pub(super) fn push(&mut self, deadline: Instant, request: RequestOf<M>, reply: Reply<T>) {
        if let Err((_, reply)) = self.backlog.push(deadline, (request, reply)) {
            complete(reply, Err(Error::Overloaded));
        }
    }

    /// Returns the core's client if the request with this tag is one of these.
    pub(super) fn owner_of(&mut self, tag: Tag) -> Option<&mut SessionlessClient<M>> {
        self.in_flight.contains_key(&tag.call).then_some(&mut self.client)
    }

    pub(super) const fn client(&mut self) -> &mut SessionlessClient<M> {
        &mut self.client
    }

    pub(super) fn is_idle(&self) -> bool {
        self.backlog.is_empty() && self.in_flight.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.backlog.deadline(), self.client.deadline()])
    }

    /// Completes the requests that have ended, and passes those that are due to `send`.
    pub(super) fn turn(
        &mut self,
        context: &mut Context<'_>,
        mut send: impl FnMut(
            &mut Context<'_>,
            NodeId,
            Tag,
            RequestOf<M>,
        ) -> Result<(), raft_core::client::Never>,
    ) {
        if self.is_idle() {
            return;
        }

        context.links.postpone_retries(self.client.peers_mut(), context.route);
        loop {
            self.admit(context);
            match self.client.poll(context.now) {
                None => break,
                Some(Action::Send { to, tag, request }) => {
                    if let Err(never) = send(context, to, tag, request) {
                        self.client.answer(context.now, tag, Answer::Never(never));
                    }
                }
                Some(Action::Done { call, mut result, repeated }) => {
                    if repeated && result.as_ref().is_ok_and(is_passing_refusal) {
                        result = Err(Failure::Unknown);
                    }
                    if let Some(InFlight { effect, reply, .. }) = self.in_flight.remove(&call) {
                        let result = result.map_err(|failure| error(context, effect, failure));
                        complete(reply, result.and_then(self.convert));
                    }
                }
            }
        }

        for (_, reply) in self.backlog.take_expired(context.now) {
            complete(reply, Err(context.timed_out()));
        }
    }

    fn admit(&mut self, context: &mut Context<'_>) {
        if self.backlog.is_empty() || !context.links.ensure_connected() {
            return;
        }

        while self.client.has_room()
            && let Some((deadline, (request, reply))) = self.backlog.pop()
        {
            let effect = if request.is_read() { Effect::None } else { Effect::Possible };
            let is_write = matches!(request, Request::Write(_));
            let call = self.client.ask_through_outages(request, deadline);
            self.in_flight
                .insert(call, InFlight { effect, is_write, begun_at: context.now, reply });
        }
    }

    /// Fails the reads and writes, because their named group does not exist.
    pub(super) fn on_absence(&mut self, absence: &Absence) {
        let is_futile = |call: &InFlight<T>| {
            (call.is_write || matches!(call.effect, Effect::None))
                && absence.concerns(call.begun_at)
        };
        for call in self.in_flight.keys_where(is_futile) {
            if let Some(may_have_run) = self.client.cancel(call)
                && let Some(InFlight { is_write, reply, .. }) = self.in_flight.remove(&call)
            {
                let error = absence.error.clone();
                complete(
                    reply,
                    Err(if is_write && may_have_run { error.into_unknown() } else { error }),
                );
            }
        }
    }

    /// Fails the requests that have not been sent.
    pub(super) fn fail_backlog(&mut self, error: &Error) {
        self.backlog.take_all().for_each(|(_, reply)| complete(reply, Err(error.clone())));
    }
}

/// Returns whether `answer` refuses a command that the group might accept from an attempt that arrives later.
const fn is_passing_refusal<R, A>(answer: &Answer<R, A>) -> bool {
    matches!(
        answer,
        Answer::Written(Response::Refused(
            Refusal::TooManyKeys | Refusal::NeedsVersion { .. } | Refusal::Malformed
        ))
    )
}

fn error(context: &Context<'_>, effect: Effect, failure: Failure) -> Error {
    match (effect, failure) {
        // An inquiry about the configuration is sent as a change, but cannot take effect.
        (Effect::None, Failure::Unknown) => context.timed_out(),
        (_, failure) => context.error(failure),
    }
}
