//! The server side of the client protocol: passes client requests to a replica and routes the
//! answers back to the callers.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    string::String,
    vec::Vec,
};

use super::{
    answer::{Answer, AnswerOf, Never, Request, RequestOf},
    batches::Batches,
};
use crate::{
    Change, ConfigAction, ConfigChange, DeferredRefusal, Instant, LogIndex, Node, NodeId,
    OperationFailure, Options, Outcome, Output, ReadError, ReadFailure, ReadRequest, Role, Term,
    driver::{AnyTicket, Callers, End},
    rsm::{
        Event, EventPage, Format, Machine, PageRequest, ProposedBatch, ProtocolHalf, Refusal,
        Replica, Response, WatchId, Write,
    },
};

/// The most characters of a failed query's description that reach its caller.
const FAILURE_CHARS_MAX: usize = 500;

/// The state of a request after its submission.
enum Submitted<M: Machine> {
    /// The replica reports the result later, under this ticket.
    Pending(AnyTicket, Expectation),
    Batch(ProposedBatch),
    Answered(AnswerOf<M>),
}

/// The caller to notify when a watch fires.
struct Watcher<C> {
    caller: C,
    /// The log index since which the watch has been registered.
    since: LogIndex,
}

/// The kind of result that a caller is waiting for.
#[derive(Clone, PartialEq, Eq)]
enum Expectation {
    /// A single answer, which needs no special handling.
    Plain,
    /// The answer to a query, followed later by a notification from this watch.
    Watch(WatchId),
    /// The answer to a read on the leader with a deadline that the client chose. Missing that
    /// deadline does not suggest that the node has lost leadership.
    ResponseByDeadline,
    /// The rejection of a session's write, once the log has made it final.
    Rejection(Box<Never>),
    /// The confirmation that the configuration at this index, which needs no change, is current.
    Unchanged(LogIndex),
}

impl Expectation {
    fn of(how: &ReadRequest, node: &Node) -> Self {
        if how.deadline.is_some() && is_leader(node) {
            Self::ResponseByDeadline
        } else {
            Self::Plain
        }
    }
}

/// The request handler of a server. It submits client requests to a replica and matches the
/// replica's events to the callers that wait for them.
///
/// `C` is any value that identifies where to send an answer, such as a connection and a request
/// number, or a channel. A handler is valid for one boot of the replica.
///
/// Pass each client request to [`RequestHandler::ask`], and each event from the replica to
/// [`RequestHandler::pass`], which returns the events that the driver must still handle. Then call
/// [`RequestHandler::poll`] and send out the answers.
pub struct RequestHandler<M: Machine, C> {
    callers: Callers<(C, Expectation)>,
    batches: Batches<C, M::Reply>,
    /// The armed watches. One whose request was retried may also be in `arming`.
    watchers: BTreeMap<WatchId, Watcher<C>>,
    /// For each watch that has not been cancelled, the number of pending requests to arm it.
    arming: BTreeMap<WatchId, u32>,
    answers: VecDeque<(C, AnswerOf<M>)>,
    is_out_of_space: bool,
}

impl<M: Format, C: Clone> RequestHandler<M, C> {
    /// Creates a handler with no pending requests. Create a new one each time the replica boots.
    #[must_use]
    pub fn new(options: &Options) -> Self {
        Self {
            callers: Callers::new(options),
            batches: Batches::new(),
            watchers: BTreeMap::new(),
            arming: BTreeMap::new(),
            answers: VecDeque::new(),
            is_out_of_space: false,
        }
    }

    /// Sets whether this server is out of storage space.
    ///
    /// While it is, a leader rejects each command with [`Never::OutOfSpace`] unless
    /// [`Machine::command_frees_space`] is true for it. Reads and all other requests continue. A
    /// rejection within a session still appends an entry of at most 40 bytes, so that no duplicate
    /// of the command can run later.
    pub const fn set_out_of_space(&mut self, is_out_of_space: bool) {
        self.is_out_of_space = is_out_of_space;
    }

    /// Rejects `write` with `never`. Within a session, the leader first appends an entry, so that no
    /// duplicate of the command can run later. If an earlier attempt has run, its reply is the answer.
    pub(crate) fn reject_write(
        &mut self,
        now: Instant,
        replica: &mut ProtocolHalf<M>,
        caller: C,
        write: &Write<M::Command>,
        never: Never,
    ) {
        self.track(caller, reject(now, replica, write, Answer::Never(never)));
    }

    /// Submits a client request to `replica`. The answer for `caller` becomes available from
    /// [`Self::poll`], possibly immediately. Each request is answered once, and a registered watch
    /// is answered again when it fires.
    pub fn ask(
        &mut self,
        now: Instant,
        replica: &mut Replica<M>,
        caller: C,
        request: Request<M::Command, M::Query>,
    ) {
        self.ask_half(now, replica.protocol_mut(), caller, request);
    }

    /// Submits a client request like [`Self::ask`], but to a replica whose state machine runs on
    /// another thread (see [`Replica::split`]).
    ///
    /// Give [`Self::pass`] every output of the protocol half, wrapped in [`Event::Output`], and
    /// every event of the state machine half.
    pub fn ask_half(
        &mut self,
        now: Instant,
        replica: &mut ProtocolHalf<M>,
        caller: C,
        request: Request<M::Command, M::Query>,
    ) {
        let submitted = self.submit(now, replica, request);
        self.track(caller, submitted);
    }

    #[inline]
    fn track(&mut self, caller: C, submitted: Submitted<M>) {
        match submitted {
            Submitted::Answered(answer) => self.answers.push_back((caller, answer)),
            Submitted::Batch(proposed) if proposed.count == 0 => {
                self.answers.push_back((caller, Answer::Unknown));
            }
            Submitted::Batch(proposed) => self.batches.push(caller, proposed),
            Submitted::Pending(ticket, expectation) => {
                if let Err(error) = self.callers.wait(ticket, (caller, expectation)) {
                    let (caller, expectation) = error.caller;
                    self.end_arming(&expectation);
                    self.answers.push_back((caller, Answer::Unknown));
                }
            }
        }
    }

    #[inline]
    fn submit(
        &mut self,
        now: Instant,
        replica: &mut ProtocolHalf<M>,
        request: RequestOf<M>,
    ) -> Submitted<M> {
        let answer = match request {
            Request::Write(write) => return self.submit_write(now, replica, &write),
            Request::Read(how, query) => return submit_read(now, replica, how, query),
            Request::Watch(watch, query) => return self.submit_watch(now, replica, watch, query),
            Request::Change(change) => return submit_change(now, replica, *change),
            Request::Unwatch(watch) => self.unwatch(replica, watch),
            // Only the leader holds watches, and another node may not know that a member was
            // removed.
            Request::CheckWatches(_) | Request::Members if !is_leader(replica.node()) => {
                not_leader(replica.node())
            }
            Request::CheckWatches(watches) => Answer::WatchesOver(self.unarmed(watches)),
            Request::Members => Answer::Members(members(replica.node())),
            Request::Events { after, bytes_max } => {
                let cluster = replica.node().origin().cluster;
                let request = PageRequest { after: after.map(|after| *after), bytes_max, cluster };
                match replica.read_events(now, request) {
                    Ok(ticket) => return Submitted::Pending(ticket.into(), Expectation::Plain),
                    Err(error) => Answer::of_read_error(error, replica.node().term()),
                }
            }
            Request::AwaitEvents { .. } => Answer::Events(Box::new(Ok(EventPage::default()))),
        };
        Submitted::Answered(answer)
    }

    #[inline]
    fn submit_write(
        &self,
        now: Instant,
        replica: &mut ProtocolHalf<M>,
        write: &Write<M::Command>,
    ) -> Submitted<M> {
        let term = replica.node().term();
        if self.is_out_of_space && is_leader(replica.node()) && needs_space(replica, write) {
            // During a transfer, send the client to the next leader, which may have space.
            let answer = match replica.node().refusal() {
                Some(error) => Answer::of_write_error(error.into(), term),
                None => Answer::Never(Never::OutOfSpace),
            };
            return reject(now, replica, write, answer);
        }

        if let Write::Batch { session, serial, acknowledged, ref commands } = *write {
            return match replica.write_batch(now, session, serial, acknowledged, commands) {
                Ok(proposed) => Submitted::Batch(proposed),
                Err(error) => Submitted::Answered(Answer::of_write_error(error, term)),
            };
        }

        match replica.write(now, write) {
            Ok(ticket) => Submitted::Pending(ticket.into(), Expectation::Plain),
            Err(error) => reject(now, replica, write, Answer::of_write_error(error, term)),
        }
    }

    fn submit_watch(
        &mut self,
        now: Instant,
        replica: &mut ProtocolHalf<M>,
        watch: WatchId,
        query: M::Query,
    ) -> Submitted<M> {
        let term = replica.node().term();
        match replica.watch_again(now, watch, query) {
            Ok(ticket) => {
                let pending = self.arming.entry(watch).or_default();
                *pending = pending.saturating_add(1);
                Submitted::Pending(ticket.into(), Expectation::Watch(watch))
            }
            Err(error) => Submitted::Answered(read_rejection(replica.node(), error, term)),
        }
    }

    fn unwatch(&mut self, replica: &mut ProtocolHalf<M>, watch: WatchId) -> AnswerOf<M> {
        let was_armed = self.watchers.remove(&watch).is_some();
        let was_arming = self.arming.remove(&watch).is_some();
        if was_armed || was_arming {
            replica.cancel_watch(watch);
        }

        if was_armed || is_leader(replica.node()) {
            Answer::Unwatched { was_armed }
        } else {
            not_leader(replica.node())
        }
    }

    /// Records that a request has ended. Returns its watch, unless that was cancelled meanwhile.
    fn end_arming(&mut self, expectation: &Expectation) -> Option<WatchId> {
        let Expectation::Watch(watch) = expectation else { return None };
        let pending = self.arming.remove(watch)?;
        if pending > 1 {
            self.arming.insert(*watch, pending.saturating_sub(1));
        }
        Some(*watch)
    }

    /// Returns those of `watches` that have not been registered continuously since their query was
    /// answered.
    fn unarmed(&self, watches: Vec<(WatchId, LogIndex)>) -> Vec<WatchId> {
        let mut unarmed = Vec::new();
        for (watch, answered_at) in watches {
            if self.watchers.get(&watch).is_none_or(|watcher| watcher.since > answered_at) {
                unarmed.push(watch);
            }
        }
        unarmed
    }

    /// Processes an event from the replica, and queues the answers for any requests that it
    /// completes.
    ///
    /// Returns the event if the driver still has to handle it. That is the case for every
    /// [`Event::Output`], for events that are not answers, and for the results of requests that
    /// were not submitted through this handler.
    #[inline]
    pub fn pass(&mut self, event: Event<M>) -> Option<Event<M>> {
        let Event::Written { ticket, index, response } = event else {
            return self.pass_other(event);
        };
        let response = self.batches.on_written(ticket, response, &mut self.answers)?;
        let Some((caller, expectation)) = self.callers.take(ticket) else {
            return Some(Event::Written { ticket, index, response });
        };

        let answer = match (expectation, response) {
            (Expectation::Rejection(never), Response::Refused(Refusal::NeedsVersion { .. })) => {
                Answer::Never(*never)
            }
            (_, response) => Answer::Written(response),
        };
        self.answers.push_back((caller, answer));
        None
    }

    fn pass_other(&mut self, event: Event<M>) -> Option<Event<M>> {
        match event {
            Event::Answered { ticket, index, level, staleness_ns, answer } => {
                let Some((caller, expectation)) = self.callers.take(ticket) else {
                    return Some(Event::Answered { ticket, index, level, staleness_ns, answer });
                };

                if let Some(watch) = self.end_arming(&expectation) {
                    // If the watch is still registered from an earlier attempt, it has had no gap,
                    // so keep its original index.
                    let since = self.watchers.get(&watch).map_or(index, |watcher| watcher.since);
                    self.watchers.insert(watch, Watcher { caller: caller.clone(), since });
                }
                self.answers.push_back((caller, Answer::Read { answer, index }));
            }
            Event::Page { ticket, page } => match self.callers.take(ticket) {
                Some((caller, _)) => self.answers.push_back((caller, Answer::Events(page))),
                None => return Some(Event::Page { ticket, page }),
            },
            Event::NotArmed { ticket, why } => match self.callers.take(ticket) {
                Some((caller, expectation)) => {
                    self.end_arming(&expectation);
                    self.answers.push_back((caller, Answer::NotArmed(why)));
                }
                None => return Some(Event::NotArmed { ticket, why }),
            },
            Event::QueryFailed { ticket, failure } => match self.callers.take(ticket) {
                Some((caller, expectation)) => {
                    // The state machine has cancelled the watch, also if an earlier attempt had
                    // registered it.
                    if let Some(watch) = self.end_arming(&expectation) {
                        self.watchers.remove(&watch);
                    }
                    let never = Never::MachineFailed(shorten(failure.0));
                    self.answers.push_back((caller, Answer::Never(never)));
                }
                None => return Some(Event::QueryFailed { ticket, failure }),
            },
            Event::Fired { watch, fired } => match self.watchers.remove(&watch) {
                Some(watcher) => self.answers.push_back((watcher.caller, Answer::Fired(fired))),
                None => return Some(Event::Fired { watch, fired }),
            },
            Event::Output(output) => {
                self.on_output(&output);
                return Some(Event::Output(output));
            }
            other => return Some(other),
        }
        None
    }

    /// Queues the answers for the requests that `output` ends.
    pub(crate) fn on_output(&mut self, output: &Output) {
        match *output {
            Output::Outcome { first, count, outcome } => {
                let answer = || answer_for(End::NotApplied(outcome), &Expectation::Plain);
                self.batches.on_ended(first, count, answer, &mut self.answers);
            }
            Output::Halted(_) => self.batches.end_all(&mut self.answers),
            _ => {}
        }

        for ((caller, expectation), end) in self.callers.ended(output) {
            self.end_arming(&expectation);
            self.answers.push_back((caller, answer_for(end, &expectation)));
        }
    }

    /// Returns the next answer to send and the caller to send it to, or `None` if no answer is
    /// ready.
    pub fn poll(&mut self) -> Option<(C, AnswerOf<M>)> {
        self.answers.pop_front()
    }

    /// Queues a final answer for every pending request. Call this when a replica is shut down or
    /// dropped without having halted.
    pub fn end(&mut self) {
        self.batches.end_all(&mut self.answers);
        for ((caller, expectation), end) in self.callers.end_all() {
            self.answers.push_back((caller, answer_for(end, &expectation)));
        }
    }
}

fn submit_read<M: Format>(
    now: Instant,
    replica: &mut ProtocolHalf<M>,
    how: ReadRequest,
    query: M::Query,
) -> Submitted<M> {
    // A read beyond the leader's log could wait forever, and the client would consider the leader
    // unresponsive.
    if is_leader(replica.node()) && how.min_index > replica.node().last().index {
        return Submitted::Answered(Answer::Busy);
    }

    let term = replica.node().term();
    match replica.read(now, how, query, None) {
        Ok(ticket) => Submitted::Pending(ticket.into(), Expectation::of(&how, replica.node())),
        Err(error) => Submitted::Answered(read_rejection(replica.node(), error, term)),
    }
}

fn read_rejection<R, A>(node: &Node, error: ReadError, term: Term) -> Answer<R, A> {
    match error {
        // Redirect the client to the leader, which is further ahead than this node.
        ReadError::IndexTooFarAhead { .. } if !is_leader(node) => not_leader(node),
        error => Answer::of_read_error(error, term),
    }
}

/// Submits a membership change.
///
/// A deposed leader may find a change needless that its successor has undone, so a quorum must confirm
/// that result. A conditional `LeaveJoint` is exempt, because clients use it to ask for the
/// configuration, which they need even while no state machine runs.
fn submit_change<M: Format>(
    now: Instant,
    replica: &mut ProtocolHalf<M>,
    change: ConfigChange,
) -> Submitted<M> {
    let is_inquiry = change.action == ConfigAction::LeaveJoint && change.expect.is_some();

    match replica.change(now, change) {
        Ok(Change::Begun(ticket)) => Submitted::Pending(ticket.into(), Expectation::Plain),
        Ok(Change::Unchanged(index)) if is_inquiry => {
            Submitted::Answered(Answer::Changed { index, already: true })
        }
        Ok(Change::Unchanged(index)) => match replica.confirm_leadership(now) {
            Ok(ticket) => Submitted::Pending(ticket.into(), Expectation::Unchanged(index)),
            Err(_) => Submitted::Answered(Answer::Busy),
        },
        Err(error) => Submitted::Answered(Answer::of_change_error(error, replica.node().term())),
    }
}

/// Handles a write that the replica did not accept, for which `answer` gives the reason.
///
/// A duplicate of a session's write may be accepted at another time, for example after the version
/// is raised. So before such a write is rejected for good, a tombstone occupies its serial.
fn reject<M: Format>(
    now: Instant,
    replica: &mut ProtocolHalf<M>,
    write: &Write<M::Command>,
    answer: AnswerOf<M>,
) -> Submitted<M> {
    let Write::InSession { session, serial, acknowledged, .. } = *write else {
        return Submitted::Answered(answer);
    };
    let Answer::Never(never) = answer else { return Submitted::Answered(answer) };

    match replica.write_tombstone(now, session, serial, acknowledged) {
        Ok(ticket) => Submitted::Pending(ticket.into(), Expectation::Rejection(never.into())),
        Err(error) => Submitted::Answered(Answer::of_write_error(error, replica.node().term())),
    }
}

/// Truncates the description of a failure, so that its response fits into any frame.
fn shorten(mut description: String) -> String {
    if let Some((end, _)) = description.char_indices().nth(FAILURE_CHARS_MAX) {
        description.truncate(end);
    }
    description
}

/// Returns whether `write` has a command that frees no space. A batch counts as such a write, because
/// its client then sends each command alone.
fn needs_space<M: Format>(replica: &ProtocolHalf<M>, write: &Write<M::Command>) -> bool {
    match write.command() {
        Some(command) => replica.boundary.call(|| M::command_frees_space(command)) != Some(true),
        None => matches!(write, Write::Batch { .. }),
    }
}

fn is_leader(node: &Node) -> bool {
    node.role() == Role::Leader && node.halted().is_none()
}

fn not_leader<R, A>(node: &Node) -> Answer<R, A> {
    Answer::NotLeader(node.leader_hint().map(|leader| (leader, node.term())))
}

/// Returns the members of the current configuration, with this node first and the rest ordered by
/// id.
fn members(node: &Node) -> Vec<NodeId> {
    let mut members = node.configuration_in_force_ref().members();
    members.sort_by_key(|id| (*id != node.id(), *id));
    members
}

/// Returns the answer for a request that ended without a result from the local state machine.
fn answer_for<R, A>(end: End, expectation: &Expectation) -> Answer<R, A> {
    if let (End::Readable { .. }, &Expectation::Unchanged(index)) = (&end, expectation) {
        return Answer::Changed { index, already: true };
    }

    match end {
        End::Unreadable(ReadFailure::DeadlinePassed)
            if *expectation == Expectation::ResponseByDeadline =>
        {
            Answer::Busy
        }
        End::Unreadable(ReadFailure::Halted) => Answer::OutOfService,
        End::Done(index) => Answer::Changed { index, already: false },
        End::Failed(OperationFailure::Superseded) => Answer::NotLeader(None),
        End::Skipped => Answer::Written(Response::Skipped),
        End::NotApplied(Outcome::Superseded)
        | End::NotApplied(Outcome::Refused(
            DeferredRefusal::ElectionLost | DeferredRefusal::NotLeader,
        ))
        | End::Unreadable(_) => Answer::NotLeader(None),
        End::NotApplied(Outcome::Refused(DeferredRefusal::DeadlinePassed)) => Answer::Busy,
        End::NotApplied(Outcome::Refused(
            DeferredRefusal::Halted | DeferredRefusal::ApplyHalted,
        )) => Answer::OutOfService,
        _ => Answer::Unknown,
    }
}
