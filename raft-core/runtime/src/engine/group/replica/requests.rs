//! Passes the requests of callers to the server, and delivers its responses.

use raft_core::{
    ConfigAction, Instant, Node, ReadLevel, Role, Stall,
    client::{
        Answer, Never, Request, Tag,
        protocol::{Frame, FrameOf},
    },
    rsm::{BATCH_COMMANDS_MAX, Format, Limits, Response, Syntax, Write},
};

use super::Replica;
use crate::{
    Replicated,
    engine::{
        Decision,
        group::{Caller, GroupOutput, Requester},
        network::{
            batch,
            frame::Control,
            typed::{self, AnswerOf, Delivery, RequestOf, Stamp},
        },
    },
    util::lock,
};

/// The capacity that the buffer for local responses keeps after a large one.
const SCRATCH_BYTES_MAX: usize = 1 << 10;
/// The commands that a replica takes from a remote batch until it has seen the size of a reply.
pub(super) const FIRST_BATCH_COMMANDS: usize = 16;

impl<F: Format + Replicated + Send> Replica<F> {
    /// Handles the body of an encoded request.
    pub(super) fn on_ask(&mut self, now: Instant, caller: Caller, tag: Tag, body: &[u8]) {
        let (content, stamp) = Stamp::split(body);
        if stamp.is_some_and(|stamp| stamp.interface != self.interface.id) {
            let response = Control::Interface(tag, self.interface.encode(self.frame_bytes_max));
            self.outputs.push_back(GroupOutput::Response(caller, response.encode()));
            return;
        }

        let from = Requester { caller, encoding: stamp.map(|stamp| stamp.encoding) };
        match typed::decode_request::<F>(content, from.encoding.unwrap_or(Syntax::Postcard)) {
            // Without a stamp, the commands have no lengths. The client then sends each one alone.
            Ok(Request::Write(Write::Batch { .. })) if stamp.is_none() => {
                self.reject_unreadable(from, tag, Never::Unreadable);
            }
            Ok(mut request) => {
                if let Request::Write(Write::Batch { commands, .. }) = &mut request {
                    commands.truncate(self.batch_commands_max);
                }
                self.ask_or_wait(now, from, tag, request);
            }
            Err(never) => self.reject_unreadable(from, tag, typed::blame(never, content, stamp)),
        }
    }

    #[inline]
    pub(super) fn ask(
        &mut self,
        now: Instant,
        from: Requester,
        tag: Tag,
        mut request: RequestOf<F>,
    ) {
        let node = self.server.node();
        let is_redundant = self.retries.on_request(now, node, from.caller, tag, &request);
        if is_redundant {
            return;
        }
        if self.comparer.alarm().distrusts_own_state(node) && needs_state(&request) {
            self.refuse(now, from, tag, request);
            return;
        }

        // Without a lease, for example because leases are off, a quorum confirms the read instead.
        // It also does so if the group's settings trust the clocks more than this server's configuration.
        if let Request::Read(read, _) = &mut request
            && read.level == ReadLevel::Lease
            && (node.lease().is_err()
                || node.settings().clock_error_ppm < self.checks.clock_error_ppm_min)
        {
            read.level = ReadLevel::Linearizable;
        }

        // The core rejects a minimum that an election may outlast, and the default is such a minimum.
        if let Request::Write(Write::SetLimits(limits)) = &mut request
            && limits.ttl_min_ns == Limits::default().ttl_min_ns
        {
            let election_ns = node.options().election_max_ns;
            limits.ttl_min_ns = limits.ttl_min_ns.max(election_ns.saturating_add(1));
        }

        if let Request::Events { bytes_max, .. } = &mut request {
            *bytes_max = (*bytes_max).min(self.frame_bytes_max as u64 / 2);
        }

        if let Request::Change(change) = &mut request
            && change.action == ConfigAction::LeaveJoint
        {
            change.force |= self.lost_voters.permit_leaving(node);
        }

        if matches!(request, Request::Write(Write::Keyed(..))) && node.role() == Role::Leader {
            self.decide(Decision::KeyedWriteTaken);
        }

        if self.is_out_of_space {
            self.ask_without_space(now, from, tag, request);
        } else {
            self.server.ask(now, from, tag, request);
        }
    }

    /// Responds to a request that needs the agreed state, which this replica does not have.
    #[cold]
    fn refuse(&mut self, now: Instant, from: Requester, tag: Tag, request: RequestOf<F>) {
        let answer = match (request, self.refusal(from)) {
            (Request::Write(write), Answer::Never(never)) => {
                self.server.reject_write(now, from, tag, &write, never);
                return;
            }
            // The client then evaluates its watches again, and learns the reason.
            (Request::CheckWatches(watches), Answer::Never(_)) => {
                Answer::WatchesOver(watches.into_iter().map(|(watch, _)| watch).collect())
            }
            (_, answer) => answer,
        };
        self.queue_response(from, Frame::Answer(tag, answer.into()));
    }

    /// Returns the response of a replica without the agreed state. It sends the client to another
    /// server whenever one could serve it.
    fn refusal(&self, to: Requester) -> AnswerOf<F> {
        let node = self.server.node();
        let is_local_read = to.caller == Caller::Handle && to.encoding.is_none();
        match node.role() {
            _ if is_local_read => Answer::Never(Never::Diverged),
            Role::Leader if self.comparer.alarm().is_split() => Answer::Never(Never::Diverged),
            Role::Leader => Answer::OutOfService,
            _ => not_leader(node),
        }
    }

    /// Replaces a result of the distrusted state, for a request that was accepted before the finding.
    #[cold]
    fn withhold(&self, to: Requester, answer: AnswerOf<F>) -> AnswerOf<F> {
        match answer {
            Answer::Read { .. } | Answer::Events(_) => self.refusal(to),
            Answer::Written(Response::Reply(_) | Response::Replayed(_)) => {
                if self.comparer.alarm().is_split() {
                    Answer::Written(Response::ReplyLost { digest: 0 })
                } else {
                    Answer::Unknown // The retry gets the reply of the next leader.
                }
            }
            Answer::Batch { responses, window, is_rest_unknown }
                if self.comparer.alarm().is_split() =>
            {
                let responses =
                    responses.iter().map(|response| response.convert(|_| None)).collect();
                Answer::Batch { responses, window, is_rest_unknown }
            }
            Answer::Batch { .. } => Answer::Unknown,
            answer => answer,
        }
    }

    pub(super) fn notice_at(&self) -> Option<Instant> {
        if self.tasks.is_busy() { self.retries.notice_at() } else { None }
    }

    /// Keeps the callers of slow queries from having other servers evaluate them too.
    pub(super) fn notify_waiting_callers(&mut self, now: Instant) {
        if self.notice_at().is_none_or(|at| now < at) {
            return;
        }

        let callers = self.retries.take_waiting_callers(now);
        if matches!(self.server.node().stall(), Some(Stall::Disk | Stall::Machine)) {
            return;
        }
        for caller in callers {
            if caller == Caller::Handle {
                lock(&self.loopback).has_busy_notice = true;
            } else {
                self.outputs.push_back(GroupOutput::Response(caller, Control::Busy.encode()));
            }
        }
    }

    /// Responds to a request that this server's code does not know. Closing the connection instead
    /// would make the client repeat the request, and would interrupt its other calls each time.
    fn reject_unreadable(&mut self, to: Requester, tag: Tag, never: Never) {
        let node = self.server.node();
        let answer = match node.role() {
            Role::Leader => Answer::Never(never),
            _ => not_leader(node),
        };
        self.queue_response(to, Frame::Answer(tag, answer.into()));
    }

    pub(super) fn queue_response(&mut self, to: Requester, frame: FrameOf<F>) {
        if let Some((caller, bytes)) = self.respond(to, frame) {
            self.outputs.push_back(GroupOutput::Response(caller, bytes));
        }
    }

    /// Sends a response to the local handle, or returns its encoding for any other caller.
    pub(super) fn respond(
        &mut self,
        to: Requester,
        frame: FrameOf<F>,
    ) -> Option<(Caller, Vec<u8>)> {
        let encoded = match frame {
            Frame::Answer(tag, answer) => self.answer(to, tag, *answer),
            frame => frame.encode(self.frame_bytes_max).ok(),
        };
        Some((to.caller, encoded?))
    }

    #[inline]
    pub(super) fn answer(
        &mut self,
        to: Requester,
        tag: Tag,
        mut answer: AnswerOf<F>,
    ) -> Option<Vec<u8>> {
        let Requester { caller, encoding } = to;
        let frame_bytes_max = self.frame_bytes_max;
        let responses = match &answer {
            Answer::Written(response) => std::slice::from_ref(response),
            Answer::Batch { responses, .. } => responses,
            _ => &[][..],
        };
        let commands = responses.len();
        if responses.iter().any(|response| matches!(response, Response::Reply(_))) {
            self.comparer.on_command_applied();
        }
        if self.comparer.alarm().distrusts_own_state(self.server.node()) {
            answer = self.withhold(to, answer);
        }
        if self.checks.has_listener {
            self.decide_on_answer(&answer);
        }
        let tag = self.retries.on_answer(caller, tag, &answer);
        let delivery = Delivery { encoding: encoding.unwrap_or(Syntax::Postcard), frame_bytes_max };

        if caller == Caller::Handle {
            // Otherwise a call would succeed or fail depending on which server leads.
            if encoding.is_some() {
                delivery.pass_answer::<F>(tag, &mut answer, &mut self.scratch);
                self.scratch.clear();
                self.scratch.shrink_to(SCRATCH_BYTES_MAX);
            }
            self.answers.push((tag, answer));
            return None;
        }

        // A client of 0.2.0 could not decode this reason, and would retry until its timeout.
        if let Answer::Never(never @ Never::Diverged) = answer {
            let older = Never::MachineFailed(never.to_string());
            return Some(typed::encode_rejection(tag, older, never));
        }

        let is_batch = matches!(answer, Answer::Batch { .. });
        let frame = delivery.encode_answer::<F>(tag, answer)?;
        if is_batch {
            let fitting = batch::bytes_max(frame_bytes_max / 2) * commands / frame.len();
            self.batch_commands_max = fitting.clamp(1, BATCH_COMMANDS_MAX);
        }
        Some(frame)
    }

    #[cold]
    fn decide_on_answer(&mut self, answer: &AnswerOf<F>) {
        match answer {
            Answer::Written(Response::Replayed(_)) => self.decide(Decision::ReplyRepeated),
            Answer::Events(page)
                if let Ok(page) = &**page
                    && let Some((last, _)) = page.events.last() =>
            {
                self.decide(Decision::EventsSent { count: page.events.len(), last: *last });
            }
            _ => {}
        }
    }

    pub(super) fn deliver_answers(&mut self) {
        if !self.answers.is_empty() {
            lock(&self.loopback).answers.append(&mut self.answers);
        }
    }
}

/// Returns whether the response to `request` depends on the state. Sessions and administration do not,
/// so they outlast a divergence.
const fn needs_state<C, Q>(request: &Request<C, Q>) -> bool {
    matches!(
        request,
        Request::Read(..)
            | Request::Watch(..)
            | Request::CheckWatches(_)
            | Request::Events { .. }
            | Request::Write(
                Write::Run(_) | Write::InSession { .. } | Write::Batch { .. } | Write::Keyed(..)
            )
    )
}

fn not_leader<R, A>(node: &Node) -> Answer<R, A> {
    Answer::NotLeader(node.leader_hint().map(|leader| (leader, node.term())))
}
