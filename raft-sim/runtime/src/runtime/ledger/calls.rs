//! Checks the result of each call of a handle against the steps of the state machines.

use raft_core::{LogIndex, NodeId, client::Never, rsm::Applying};
use raft_runtime::{Comparison, Error};

use super::{Ledger, operation};
use crate::{
    evidence::{Evidence, OperationStep},
    oracle::{About, Defect, Details, coverage::Point},
    units::{Ns, time},
};

/// The calls in a long batch, which exceed the part of a remote batch that a new leader takes.
pub(in crate::runtime) const LONG_BATCH: usize = 66;

/// The number of a call, which is unique in the run.
pub(in crate::runtime) type CallId = usize;

/// The request of a call. Commands and queries are encoded.
pub(in crate::runtime) enum Purpose<'a> {
    Write(&'a [u8]),
    Read(&'a [u8]),
    /// A read that may return an outdated answer.
    LocalRead(&'a [u8]),
    Watch(&'a [u8]),
    /// Any other call, with a phrase such as "opens a session".
    Other(&'a dyn Fn() -> String),
}

/// An encoded answer to a query.
pub(super) struct Answer {
    /// The number of steps that the state machine had taken.
    pub(super) steps: usize,
    pub(super) bytes: Vec<u8>,
}

pub(super) struct Call {
    pub(super) process: usize,
    pub(super) began: Ns,
    /// The time by which the call must complete, or `Ns::MAX` if no deadline applies (any more).
    pub(super) due: Ns,
    /// The number of steps that the call's result must reflect.
    pub(super) min_steps: usize,
    /// The step in which the call's command was applied.
    pub(super) step: Option<usize>,
    /// The error that promised the caller that the command has no effect.
    rejection: Option<String>,
    /// Each answer that a state machine has given to the call's query.
    pub(super) answers: Vec<Answer>,
    /// The answers that other generations of a named group have given.
    pub(super) foreign_answers: Vec<Vec<u8>>,
    /// The answer that a watch has returned last.
    latest: Option<Vec<u8>>,
    /// Whether every state machine panics on the command or the query.
    pub(super) is_poison: bool,
    /// Whether the write has been repeated with its idempotency key.
    pub(super) is_repeated: bool,
    is_unknown: bool,
}

impl Ledger {
    /// Records that `caller`, which runs in `process`, starts a call that must complete within `limit`.
    pub(in crate::runtime) fn begin(
        &mut self,
        process: usize,
        caller: &str,
        purpose: &Purpose<'_>,
        limit: Ns,
    ) -> CallId {
        let id = self.calls.len();
        self.note(|Self { printers, .. }| {
            let request = match purpose {
                Purpose::Write(command) => format!("writes {}", (printers.command)(command)),
                Purpose::Read(query) => format!("reads {}", (printers.query)(query)),
                Purpose::LocalRead(query) => format!("reads {} locally", (printers.query)(query)),
                Purpose::Watch(query) => format!("watches {}", (printers.query)(query)),
                Purpose::Other(phrase) => phrase(),
            };
            fact(id, OperationStep::Called { caller: caller.to_owned(), request })
        });

        let is_read = matches!(purpose, Purpose::Read(_) | Purpose::LocalRead(_));
        let is_poison = is_read && self.fails_next_read;
        if is_poison {
            self.fails_next_read = false;
        }

        self.calls.push(Call {
            process,
            began: self.now,
            due: self.now.saturating_add(limit),
            min_steps: if matches!(purpose, Purpose::LocalRead(_)) {
                0
            } else {
                self.observed_steps
            },
            step: None,
            rejection: None,
            answers: Vec::new(),
            foreign_answers: Vec::new(),
            latest: None,
            is_poison,
            is_repeated: false,
            is_unknown: false,
        });
        id
    }

    /// Returns the number of calls.
    pub(in crate::runtime) const fn calls(&self) -> u64 {
        self.calls.len() as u64
    }

    /// Returns the number of calls that ended with an unknown outcome.
    pub(in crate::runtime) fn unknown_calls(&self) -> u64 {
        self.calls.iter().filter(|call| call.is_unknown).count() as u64
    }

    /// Records that a call has completed.
    pub(in crate::runtime) fn end(&mut self, id: CallId, error: Option<&Error>) {
        if let Some(error) = error {
            self.note(|_| {
                fact(id, OperationStep::Failed { error: error.to_string(), point: point_of(error) })
            });
            if let Some(point) = point_of(error) {
                self.points.push(point);
            }
        }
        if let Some(
            error @ (Error::TimedOut(_)
            | Error::Unknown(_)
            | Error::Unreachable(_)
            | Error::SessionEnded(_)),
        ) = error
        {
            self.on_failure(|| format!("operation {id} failed: {error}").about(&[&operation(id)]));
        }

        let problem = self.lateness(id);
        self.check(Defect::CallOverdue, None, problem);

        self.end_change(id, error);
        self.calls[id].due = Ns::MAX;
        self.calls[id].is_unknown = error.is_some_and(Error::is_unknown);
    }

    /// Records that a call without a result has completed. Its success is traced, because an
    /// explanation would otherwise take the call for pending.
    pub(in crate::runtime) fn end_without_result(&mut self, id: CallId, error: Option<&Error>) {
        if error.is_none() {
            self.note(|_| success(id, None, None));
        }
        self.end(id, error);
    }

    /// Records that the caller has dropped a call, which may still take effect.
    pub(in crate::runtime) fn abandon(&mut self, id: CallId) {
        self.note(|_| fact(id, OperationStep::Dropped));
        self.calls[id].due = Ns::MAX;
        self.calls[id].is_unknown = true;
    }

    fn lateness(&self, id: CallId) -> Option<Details> {
        let late_ns = self.now.checked_sub(self.calls[id].due).filter(|late| *late > 0)?;
        let text = format!("operation {id} was still pending {} after its timeout", time(late_ns));
        Some(text.about(&[&operation(id)]))
    }

    /// Returns whether some call still has a deadline to meet.
    pub(in crate::runtime) fn has_pending_calls(&self) -> bool {
        self.calls.iter().any(|call| call.due != Ns::MAX)
    }

    /// Checks that no call is pending after its timeout.
    pub(in crate::runtime) fn check_pending(&mut self) {
        let problem = (0..self.calls.len()).find_map(|id| self.lateness(id));
        self.check(Defect::CallOverdue, None, problem);
    }

    /// Checks a command that no state machine has reached before.
    pub(super) fn on_command(&mut self, node: NodeId, id: CallId, at: &Applying) {
        let index = at.index;
        let Some(call) = self.calls.get_mut(id) else { return };
        let earlier = call.step.replace(self.steps.len());
        let rejection = call.rejection.clone();
        let defect =
            if call.is_repeated { Defect::KeyForgotten } else { Defect::WriteAppliedTwice };
        self.time.on_command(call.began, at);
        if self.begins_long_batch(id) {
            self.points.push(Point::BatchBegun);
        }
        if self.resumes_batch(id, at) {
            self.points.push(Point::BatchCut);
        }

        let twice = earlier.map(|earlier| {
            let first = self.index_after(earlier + 1);
            format!("operation {id} was applied at index {first} and again at index {index}")
                .about(&[&operation(id), &first, &index])
        });

        self.check(defect, Some(node), twice);
        let rejected = rejection.map(|reason| applied_after_failure(id, index, &reason));
        self.check(Defect::FailedWriteApplied, Some(node), rejected);

        if let Some(session) = at.session {
            let has_ended = self.sessions.entry(session).or_default().has_ended;
            let problem = has_ended.then(|| {
                let text = format!("operation {id} ran in {session} at index {index}");
                text.about(&[&operation(id), &session, &index])
            });
            self.check(Defect::EndedSessionUsed, Some(node), problem);
        }
    }

    /// Returns whether the write `id` runs in a later term than the write before it in its batch. Writes
    /// that a process starts at the same moment share a batch.
    fn resumes_batch(&self, id: CallId, at: &Applying) -> bool {
        let [.., before, call] = &self.calls[..=id] else { return false };
        let step = before.step.and_then(|step| self.steps.get(step));
        (before.process, before.began) == (call.process, call.began)
            && step.is_some_and(|step| step.context.term < at.term)
    }

    /// Returns whether the call `id` is the first of a long batch.
    fn begins_long_batch(&self, id: CallId) -> bool {
        let start = |id: usize| self.calls.get(id).map(|call| (call.process, call.began));
        start(id + LONG_BATCH - 1) == start(id) && id.checked_sub(1).and_then(start) != start(id)
    }

    /// Checks the result of a write.
    pub(in crate::runtime) fn end_write(&mut self, id: CallId, result: &Result<Vec<u8>, Error>) {
        self.end(id, result.as_ref().err());

        let step = self.calls[id].step;
        match result {
            Err(Error::Unknown(_)) => {}
            Ok(_) | Err(Error::ReplyLost) if self.is_inherited(id) => {}
            Ok(_) | Err(Error::ReplyLost) => {
                let missing = || {
                    format!("operation {id} succeeded, but no state machine applied it")
                        .about(&[&operation(id)])
                };
                self.check(Defect::WriteNotApplied, None, step.is_none().then(missing));
                if let (Some(step), Ok(reply)) = (step, result) {
                    self.observed_steps = self.observed_steps.max(step + 1);
                    self.check_reply(id, step, reply);
                }
            }
            Err(error) => {
                let reason = error.to_string();
                let index = step.map(|step| self.index_after(step + 1));
                let problem = index.map(|index| applied_after_failure(id, index, &reason));
                self.check(Defect::FailedWriteApplied, None, problem);
                self.calls[id].rejection = Some(reason);
            }
        }
    }

    /// Checks that the write `id` has returned the reply that the state machine gave in `step`.
    fn check_reply(&mut self, id: CallId, step: usize, reply: &[u8]) {
        let print = self.printers.reply;
        let index = self.index_after(step + 1);
        self.note(|_| success(id, Some(print(reply)), Some(index)));

        let actual = &self.steps[step].reply;
        let problem = (actual != reply).then(|| {
            format!(
                "operation {id} returned {}, but its reply at index {index} was {}",
                print(reply),
                print(actual)
            )
            .about(&[&operation(id), &index])
        });
        self.check(Defect::WrongResult, None, problem);
    }

    /// Adds to the trace that the call `id` returns `answer`.
    fn note_answer(&mut self, id: CallId, answer: &[u8]) {
        let print = self.printers.answer;
        self.note(|_| success(id, Some(print(answer)), None));
    }

    /// Finds the earliest state that gave `answer` to a call and is recent enough. Returns its number
    /// of steps, or the defect and its details.
    fn source_of(&self, id: CallId, answer: &[u8]) -> Result<usize, (Defect, Details)> {
        let print = self.printers.answer;

        let call = &self.calls[id];
        let sources =
            call.answers.iter().filter(|given| given.bytes == answer).map(|given| given.steps);
        if let Some(steps) = sources.clone().filter(|steps| *steps >= call.min_steps).min() {
            return Ok(steps);
        }

        let returned = format!("operation {id} returned {}", print(answer));
        let Some(newest) = sources.max() else {
            return Err((Defect::WrongResult, returned.about(&[&operation(id)])));
        };

        let old = self.index_after(newest);
        let known = self.index_after(call.min_steps);
        let details = format!("{returned} as of index {old}, but a client had seen index {known}")
            .about(&[&operation(id), &old, &known]);
        Err((Defect::StaleRead, details))
    }

    /// Checks the result of a read. If it `is_ordered`, only a local read may begin later and observe
    /// an older state.
    pub(in crate::runtime) fn end_read(
        &mut self,
        id: CallId,
        result: &Result<Vec<u8>, Error>,
        is_ordered: bool,
    ) {
        self.end(id, result.as_ref().err());
        let Ok(answer) = result else { return };
        if self.is_inherited(id) {
            return;
        } else if self.is_foreign_answer(id, answer) {
            let problem = is_ordered.then(|| {
                format!("a deleted group answered operation {id}").about(&[&operation(id)])
            });
            self.check(Defect::TwoGenerationsServe, None, problem);
            return;
        }

        self.note_answer(id, answer);
        match self.source_of(id, answer) {
            Ok(steps) => {
                if is_ordered {
                    self.observed_steps = self.observed_steps.max(steps);
                }
                self.check(Defect::StaleRead, None, None);
            }
            Err((defect, details)) => self.check(defect, None, Some(details)),
        }
    }

    /// Checks an answer of a watch, which must be no older than the previous one and differ from it.
    pub(in crate::runtime) fn on_watch_answer(&mut self, id: CallId, answer: Vec<u8>) {
        if self.is_inherited(id) {
            return;
        }

        self.note_answer(id, &answer);
        let problem = match self.source_of(id, &answer) {
            Err((_, details)) => Some(details),
            Ok(steps) => {
                self.calls[id].min_steps = steps;
                let is_repeated = self.calls[id].latest.as_ref() == Some(&answer);
                is_repeated.then(|| {
                    format!("operation {id} returned the same answer twice")
                        .about(&[&operation(id)])
                })
            }
        };

        self.calls[id].latest = Some(answer);
        self.check(Defect::WatchWrong, None, problem);
    }

    /// Returns whether the watch `id` last returned `answer`, or began in an earlier generation.
    pub(in crate::runtime) fn watch_has(&self, id: CallId, answer: &[u8]) -> bool {
        self.is_inherited(id) || self.calls[id].latest.as_deref() == Some(answer)
    }

    pub(in crate::runtime) fn is_failing_query(&self, id: CallId) -> bool {
        self.calls.get(id).is_some_and(|call| call.is_poison)
    }

    /// Checks that a comparison raises no false alarm. The replay shows any real difference.
    pub(in crate::runtime) fn check_comparison(&mut self, comparison: &Comparison) {
        if comparison.is_complete() {
            self.points.push(Point::ReplicasCompared);
        }

        let problem = || {
            format!("a comparison at index {} found a difference", comparison.index)
                .about(&[&comparison.index])
        };
        self.check(Defect::FalseStatus, None, comparison.has_difference().then(problem));
    }

    /// Checks the result of a call that the certificate of its process does not allow.
    pub(in crate::runtime) fn end_forbidden(&mut self, id: CallId, error: Option<&Error>) {
        self.end_without_result(id, error);
        let problem = || format!("operation {id} succeeded").about(&[&operation(id)]);
        self.check(Defect::ForbiddenRequestServed, None, error.is_none().then(problem));
    }

    /// Checks that a backup that ends at `index` has every write that completed before its call.
    pub(in crate::runtime) fn check_backup(&mut self, id: CallId, index: LogIndex) {
        self.note(|_| success(id, Some("a backup".to_owned()), Some(index)));
        let known = self.index_after(self.calls[id].min_steps);
        let problem = (index < known && !self.is_inherited(id)).then(|| {
            let saved = format!("operation {id} saved the log up to index {index}");
            format!("{saved}, but a client had seen index {known}").about(&[
                &operation(id),
                &index,
                &known,
            ])
        });
        self.check(Defect::BackupIncomplete, None, problem);
    }
}

const fn fact(id: CallId, step: OperationStep) -> Evidence {
    Evidence::Operation { op: id as u64, step }
}

fn success(id: CallId, result: Option<String>, index: Option<LogIndex>) -> Evidence {
    fact(id, OperationStep::Succeeded { result, index: index.map(|index| index.0) })
}

fn applied_after_failure(id: CallId, index: LogIndex, reason: &str) -> Details {
    format!("operation {id} was applied at index {index}, but its client was told: {reason}")
        .about(&[&operation(id), &index])
}

const fn point_of(error: &Error) -> Option<Point> {
    Some(match error {
        Error::Unknown(_) => Point::CallUnknown,
        Error::TimedOut(_) => Point::CallTimedOut,
        Error::Unreachable(_) => Point::CallUnreachable,
        Error::ReplyLost => Point::CallReplyLost,
        Error::SessionEnded(_) => Point::CallSessionEnded,
        Error::Refused(_) => Point::CallRefused,
        Error::Skipped => Point::CallSkipped,
        Error::Declined(_) => Point::CallDeclined,
        Error::Rejected(Never::TooLarge { .. }) => Point::CallTooLarge,
        Error::Rejected(Never::OutOfSpace) => Point::CallOutOfSpace,
        Error::Rejected(Never::Version { .. }) => Point::CallNeedsVersion,
        Error::Rejected(Never::MachineFailed(_)) => Point::CallQueryFailed,
        Error::Rejected(Never::Change(_)) => Point::CallChangeRejected,
        _ => return None,
    })
}
