//! The server's side: requests of clients go to a replica, and the answers back to whoever asked.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

use super::answer::{Answer, Never, Request};
use crate::{
    Change, DeferredRefusal, Instant, LogIndex, Node, NodeId, OperationFailure, Options, Outcome,
    ReadError, ReadFailure, ReadRequest, Role, Term,
    driver::{AnyTicket, Callers, End},
    rsm::{Event, Format, Machine, ProtocolHalf, Refusal, Replica, Response, WatchId, Write},
};

type AnswerOf<M> = Answer<<M as Machine>::Reply, <M as Machine>::Answer>;

/// What somebody waits for.
#[derive(Clone, PartialEq, Eq)]
enum Expectation {
    /// An answer, however long it takes.
    Plain,
    /// An answer and an event.
    Watch(WatchId),
    /// An answer of the leader by a time of his own choice: if there is none, that says nothing of the
    /// leader.
    ResponseByDeadline,
    /// The rejection of a session's write, once the log has made it final.
    Rejection(Never),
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

/// Who waits for which answer of a replica, in one boot. `C` is whatever names a client's request: a
/// connection and a number, a channel.
///
/// Give it each request by [`Desk::ask`] and each event by [`Desk::pass`]; what comes back is for the
/// driver. Then send the answers.
pub struct Desk<M: Machine, C> {
    callers: Callers<(C, Expectation)>,
    /// Of each armed watch: who is to be told, and since which index.
    watchers: BTreeMap<WatchId, (C, LogIndex)>,
    /// For each watch that has not been cancelled, the number of pending requests to arm it.
    arming: BTreeMap<WatchId, u32>,
    answers: VecDeque<(C, AnswerOf<M>)>,
}

impl<M: Format, C: Clone> Desk<M, C> {
    /// Nobody waits yet. Make a new one for each boot of the replica.
    #[must_use]
    pub fn new(options: &Options) -> Self {
        Self {
            callers: Callers::new(options),
            watchers: BTreeMap::new(),
            arming: BTreeMap::new(),
            answers: VecDeque::new(),
        }
    }

    /// Passes a request on. The caller is answered once, perhaps at once.
    pub fn ask(
        &mut self,
        now: Instant,
        replica: &mut Replica<M>,
        caller: C,
        request: Request<M::Command, M::Query>,
    ) {
        self.ask_half(now, replica.protocol_mut(), caller, request);
    }

    /// The same for a replica whose machine works on another thread ([`Replica::split`]). Pass what
    /// the protocol's half hands out as [`Event::Output`], and all events of the machine's.
    pub fn ask_half(
        &mut self,
        now: Instant,
        replica: &mut ProtocolHalf<M>,
        caller: C,
        request: Request<M::Command, M::Query>,
    ) {
        let term = replica.node().term();
        let cannot_read = |replica: &ProtocolHalf<M>, error| match error {
            // The leader is less behind.
            ReadError::IndexTooFarAhead { .. } if !is_leader(replica.node()) => {
                Err(not_leader(replica.node()))
            }
            error => Err(Answer::of_read_error(error, term)),
        };
        let result = match request {
            Request::Write(write) => match replica.write(now, &write) {
                Ok(ticket) => Ok((AnyTicket::from(ticket), Expectation::Plain)),
                Err(error) => reject(now, replica, &write, Answer::of_write_error(error, term)),
            },
            // It could wait for ever, and the client would take the leader for silent.
            Request::Read(how, _)
                if is_leader(replica.node()) && how.min_index > replica.node().last().index =>
            {
                Err(Answer::Busy)
            }
            Request::Read(how, query) => match replica.read(now, how, query, None) {
                Ok(ticket) => Ok((ticket.into(), Expectation::of(&how, replica.node()))),
                Err(error) => cannot_read(replica, error),
            },
            Request::Watch(watch, query) => match replica.watch_again(now, watch, query) {
                Ok(ticket) => {
                    let pending = self.arming.entry(watch).or_default();
                    *pending = pending.saturating_add(1);
                    Ok((ticket.into(), Expectation::Watch(watch)))
                }
                Err(error) => cannot_read(replica, error),
            },
            Request::Unwatch(watch) => {
                let was_armed = self.unwatch(replica, watch);
                if was_armed || is_leader(replica.node()) {
                    Err(Answer::Unwatched { was_armed })
                } else {
                    Err(not_leader(replica.node()))
                }
            }
            Request::Change(change) => match replica.change(now, *change) {
                Ok(Change::Begun(ticket)) => Ok((ticket.into(), Expectation::Plain)),
                Ok(Change::Unchanged(index)) => Err(Answer::Changed { index, already: true }),
                Err(error) => Err(Answer::of_change_error(error, term)),
            },
            // Others keep no watches, and may have missed who left.
            Request::CheckWatches(_) | Request::Members if !is_leader(replica.node()) => {
                Err(not_leader(replica.node()))
            }
            Request::CheckWatches(watches) => Err(Answer::WatchesOver(self.unarmed(watches))),
            Request::Members => Err(Answer::Members(members(replica.node()))),
        };
        let answer = match result {
            Ok((ticket, expectation)) => match self.callers.wait(ticket, (caller, expectation)) {
                Ok(()) => return,
                Err(away) => {
                    self.end_arming(&away.caller.1);
                    (away.caller.0, Answer::Unknown)
                }
            },
            Err(answer) => (caller, answer),
        };
        self.answers.push_back(answer);
    }

    fn unwatch(&mut self, replica: &mut ProtocolHalf<M>, watch: WatchId) -> bool {
        let was_armed = self.watchers.remove(&watch).is_some();
        if self.arming.remove(&watch).is_some() || was_armed {
            replica.cancel_watch(watch);
        }
        was_armed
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

    /// Those that are not armed since their answer without a gap.
    fn unarmed(&self, watches: Vec<(WatchId, LogIndex)>) -> Vec<WatchId> {
        let is_over = |(id, answered): &(WatchId, LogIndex)| {
            self.watchers.get(id).is_none_or(|(_, since)| since > answered)
        };
        let over = watches.into_iter().filter(is_over);
        over.map(|(id, _)| id).collect()
    }

    /// Takes the answers out of an event. What it gives back is for the driver, also the ends of
    /// requests that were not made here.
    pub fn pass(&mut self, event: Event<M>) -> Option<Event<M>> {
        match event {
            Event::Written { ticket, index, response } => match self.callers.take(ticket) {
                Some((caller, expectation)) => {
                    let answer = match (expectation, response) {
                        (
                            Expectation::Rejection(never),
                            Response::Refused(Refusal::NeedsVersion { .. }),
                        ) => Answer::Never(never),
                        (_, response) => Answer::Written(response),
                    };
                    self.answers.push_back((caller, answer));
                }
                None => return Some(Event::Written { ticket, index, response }),
            },
            Event::Answered { ticket, index, level, staleness_ns, answer } => {
                let Some((caller, expectation)) = self.callers.take(ticket) else {
                    return Some(Event::Answered { ticket, index, level, staleness_ns, answer });
                };
                if let Some(watch) = self.end_arming(&expectation) {
                    // Asked again while it is armed, it goes on without a gap.
                    let since = self.watchers.get(&watch).map_or(index, |(_, since)| *since);
                    self.watchers.insert(watch, (caller.clone(), since));
                }
                self.answers.push_back((caller, Answer::Read { answer, index }));
            }
            Event::NotArmed { ticket, why } => match self.callers.take(ticket) {
                Some((caller, expectation)) => {
                    self.end_arming(&expectation);
                    self.answers.push_back((caller, Answer::NotArmed(why)));
                }
                None => return Some(Event::NotArmed { ticket, why }),
            },
            Event::Fired { watch, fired } => match self.watchers.remove(&watch) {
                Some((caller, _)) => self.answers.push_back((caller, Answer::Fired(fired))),
                None => return Some(Event::Fired { watch, fired }),
            },
            Event::Output(output) => {
                for ((caller, expectation), end) in self.callers.ended(&output) {
                    self.end_arming(&expectation);
                    self.answers.push_back((caller, answer(end, &expectation)));
                }
                return Some(Event::Output(output));
            }
            other => return Some(other),
        }
        None
    }

    /// The next answer, and who is to have it.
    pub fn poll(&mut self) -> Option<(C, AnswerOf<M>)> {
        self.answers.pop_front()
    }

    /// Everybody who still waits when a replica ends without having halted.
    pub fn end(&mut self) {
        for ((caller, expectation), end) in self.callers.end_all() {
            self.answers.push_back((caller, answer(end, &expectation)));
        }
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
) -> Result<(AnyTicket, Expectation), AnswerOf<M>> {
    match (write, answer) {
        (Write::InSession { session, serial, acknowledged, .. }, Answer::Never(never)) => {
            match replica.write_tombstone(now, *session, (*serial, *acknowledged)) {
                Ok(ticket) => Ok((ticket.into(), Expectation::Rejection(never))),
                Err(error) => Err(Answer::of_write_error(error, replica.node().term())),
            }
        }
        (_, answer) => Err(answer),
    }
}

fn is_leader(node: &Node) -> bool {
    node.role() == Role::Leader && node.halted().is_none()
}

fn not_leader<R, A>(node: &Node) -> Answer<R, A> {
    Answer::NotLeader(node.leader_hint().map(|leader| (leader, node.term())))
}

/// All members, this one first.
fn members(node: &Node) -> Vec<NodeId> {
    let mut members = node.configuration_in_force_ref().members();
    members.sort_by_key(|id| (*id != node.id(), *id));
    members
}

/// How a request ended that never reached the machine here.
fn answer<R, A>(end: End, expectation: &Expectation) -> Answer<R, A> {
    match end {
        End::Unreadable(ReadFailure::DeadlinePassed)
            if *expectation == Expectation::ResponseByDeadline =>
        {
            Answer::Busy
        }
        // The query is at fault, so the client must keep sending its other requests here.
        End::Unreadable(ReadFailure::Panicked) => Answer::Busy,
        End::Unreadable(ReadFailure::Halted) => Answer::OutOfService,
        End::Done(index) => Answer::Changed { index, already: false },
        End::Failed(OperationFailure::Superseded) => Answer::NotLeader(None),
        End::Skipped => Answer::Written(Response::Skipped),
        End::NotApplied(Outcome::Superseded)
        | End::NotApplied(Outcome::Refused(
            DeferredRefusal::ElectionLost | DeferredRefusal::NotLeader,
        ))
        | End::Unreadable(_) => Answer::NotLeader(None::<(_, Term)>),
        End::NotApplied(Outcome::Refused(DeferredRefusal::DeadlinePassed)) => Answer::Busy,
        End::NotApplied(Outcome::Refused(
            DeferredRefusal::Halted | DeferredRefusal::ApplyHalted,
        )) => Answer::OutOfService,
        _ => Answer::Unknown,
    }
}
