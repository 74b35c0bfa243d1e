//! Turning the core's one-shot watches into a sequence of distinct answers.
//!
//! A query is evaluated again only when its reader asks for the next answer, so a slow reader causes
//! no backlog.

use std::collections::BTreeSet;

use raft_core::{
    Instant,
    client::Answer,
    rsm::{NotArmed, serde_format::named_value_digest},
};

use super::lookup::Absence;
use super::{sessionless::AnswerOf, table::Table};
use crate::{Error, Replicated, Result, boundary::contain, request::feed::FeedSender};

/// The maximum number of evaluations in flight, which leaves a session room for its writes.
const IN_FLIGHT_MAX: usize = 512;

/// The place where a watch is requested or armed.
pub(super) struct Registration {
    /// The slot of the session.
    pub(super) slot: usize,
    /// The number that the session has given the watch.
    pub(super) number: u64,
}

struct Watch<M: Replicated> {
    query: M::Query,
    answers: FeedSender<Result<M::Answer>>,
    /// The digest of the latest answer that the reader was given.
    latest: Option<u64>,
    /// Whether the reader waits for another answer.
    is_wanted: bool,
    /// When the reader has last asked for an answer.
    wanted_at: Instant,
    registration: Option<Registration>,
}

pub(super) struct Watches<M: Replicated> {
    watches: Table<u64, Watch<M>>,
    /// The watches whose query must be evaluated.
    due: BTreeSet<u64>,
    /// The earliest time for the next evaluation, after one has failed.
    retry_at: Option<Instant>,
    /// The number of evaluations in flight.
    in_flight: usize,
}

impl<M: Replicated> Watches<M> {
    pub(super) const fn new() -> Self {
        Self { watches: Table::new(), due: BTreeSet::new(), retry_at: None, in_flight: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    pub(super) fn insert(
        &mut self,
        key: u64,
        query: M::Query,
        answers: FeedSender<Result<M::Answer>>,
    ) {
        self.watches.insert(
            key,
            Watch {
                query,
                answers,
                latest: None,
                is_wanted: false,
                wanted_at: Instant(0),
                registration: None,
            },
        );
    }

    /// Removes a watch, and returns its registration.
    pub(super) fn remove(&mut self, key: u64) -> Option<Registration> {
        self.due.remove(&key);
        self.watches.remove(&key)?.registration
    }

    pub(super) fn want(&mut self, now: Instant, key: u64) {
        if let Some(watch) = self.watches.get_mut(&key) {
            watch.is_wanted = true;
            watch.wanted_at = now;
            if watch.registration.is_none() {
                self.due.insert(key);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Allows evaluations again if the pause after a failure is over.
    pub(super) fn expire_pause(&mut self, now: Instant) {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
        }
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty() && self.retry_at.is_none() && self.in_flight < IN_FLIGHT_MAX
    }

    /// Starts the evaluations that are due. `register` sends one, and returns its registration.
    pub(super) fn start(&mut self, mut register: impl FnMut(u64, M::Query) -> Registration) {
        while self.has_due()
            && let Some(key) = self.due.pop_first()
            && let Some(watch) = self.watches.get_mut(&key)
        {
            match contain(|| watch.query.clone()) {
                Ok(query) => {
                    watch.registration = Some(register(key, query));
                    self.in_flight += 1;
                }
                Err(panic) => {
                    watch.is_wanted = false;
                    watch.answers.send(Err(Error::Rejected(panic.into())));
                }
            }
        }
    }

    /// Handles the result of an evaluation. If it has failed, returns the watch's number in its
    /// session, and retries at `retry_at` unless the reader must know.
    pub(super) fn on_result(
        &mut self,
        key: u64,
        result: Result<AnswerOf<M>>,
        retry_at: Instant,
    ) -> Option<u64> {
        self.in_flight -= 1;
        let watch = self.watches.get_mut(&key)?;

        let error = match result {
            Ok(Answer::Read { answer, .. }) => {
                let digest = contain(|| named_value_digest(&answer).ok()).ok().flatten();
                if digest.is_none() || digest != watch.latest {
                    watch.latest = digest;
                    watch.is_wanted = false;
                    watch.answers.send(Ok(answer));
                }
                return None;
            }
            Ok(Answer::NotArmed(reason @ NotArmed::TooMany)) => Some(Error::Watch(reason)),
            Err(error @ Error::Rejected(_)) => Some(error),
            _ => None,
        };

        if let Some(error) = error {
            watch.is_wanted = false;
            watch.answers.send(Err(error));
        } else {
            self.due.insert(key);
            self.retry_at = Some(retry_at);
        }
        watch.registration.take().map(|registration| registration.number)
    }

    /// Records that the answer of a watch may have changed.
    pub(super) fn on_fired(&mut self, key: u64) {
        if let Some(watch) = self.watches.get_mut(&key) {
            watch.registration = None;
            if watch.is_wanted {
                self.due.insert(key);
            }
        }
    }

    pub(super) fn on_absence(&mut self, absence: &Absence) {
        self.due.retain(|key| match self.watches.get_mut(key) {
            Some(watch) if absence.concerns(watch.wanted_at) => {
                watch.is_wanted = false;
                watch.answers.send(Err(absence.error.clone()));
                false
            }
            _ => true,
        });
    }

    /// Reports `error` to the readers that wait for an evaluation to start.
    pub(super) fn fail_due(&mut self, error: &Error) {
        while let Some(watch) = self.due.pop_first().and_then(|key| self.watches.get_mut(&key)) {
            watch.is_wanted = false;
            watch.answers.send(Err(error.clone()));
        }
    }
}
