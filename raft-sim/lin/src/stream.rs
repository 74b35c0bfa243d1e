//! Checks a history incrementally, while it is being recorded.
//!
//! Once a prefix of a history is not linearizable, no extension of it is, so a violation can be
//! reported during a run. After each return, [`Stream`] keeps the set of all search states that
//! could explain the history so far. If that set becomes empty, the history is not linearizable.
//!
//! A reply is processed only when every operation invoked before it has completed or been
//! abandoned. Knowing those outcomes prunes the choices early and avoids backtracking.
//!
//! The algorithm is a breadth-first form of just-in-time linearization (Lowe 2017). It shares no
//! code with the main search, and tests compare the two.

mod frontier;

use core::fmt;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use frontier::Frontier;

use super::{
    Budget, Exhausted,
    history::{Endpoint, Operation, sorted_endpoints},
    model::Model,
};

/// The verdict of a streaming check so far.
///
/// `Illegal` is final. `Unknown` never returns to `Ok`, but becomes `Illegal` if another key has a
/// violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The history is linearizable up to the last reply that was processed.
    Ok {
        /// The number of replies processed so far.
        taken_up: u64,
    },
    /// The history is not linearizable, whatever happens later.
    Illegal {
        /// The affected key, in its `Debug` representation.
        key: String,
        /// The id of the operation whose reply cannot be explained.
        op: u64,
    },
    /// The budget for one key ran out, so that key is no longer checked.
    Unknown {
        /// The undecided key, in its `Debug` representation.
        key: String,
        /// The limit that was reached.
        exhausted: Exhausted,
    },
}

/// The reason why a [`Stream`] rejected an event. A rejected event leaves the stream unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamError {
    /// The client already has a pending operation. This includes an abandoned one, after which the
    /// client must continue under a new id.
    StillOpen {
        /// The id of the client.
        client: u64,
        /// The id of the client's pending operation.
        op: u64,
    },
    /// An outcome was reported for a client that is not waiting for one.
    NothingOpen {
        /// The id of the client.
        client: u64,
    },
    /// The reply is of a kind that the operation's call can never produce.
    ForeignReply {
        /// The id of the operation.
        op: u64,
    },
    /// An operation with the same id was already invoked.
    DuplicateOperation {
        /// The duplicated id.
        op: u64,
    },
}

impl fmt::Display for StreamError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StillOpen { client, op } => write!(
                f,
                "operation {op} of client {client} is still pending; after an unknown outcome, \
                 continue with a new client id"
            ),
            Self::NothingOpen { client } => {
                write!(
                    f,
                    "client {client} receives a response but has no pending operation; call \
                     `invoked` first"
                )
            }
            Self::ForeignReply { op } => {
                write!(
                    f,
                    "the reply of operation {op} is of the wrong kind for its call; record the \
                     reply that the model defines for this call"
                )
            }
            Self::DuplicateOperation { op } => {
                write!(f, "operation {op} appears twice; give each operation its own id")
            }
        }
    }
}

impl std::error::Error for StreamError {}

/// The outcome of an operation, as far as it is known.
#[derive(Clone, Debug)]
enum Outcome<R> {
    Pending,
    Replied(R),
    /// The client abandoned the operation, which may take effect at any later time or never.
    Abandoned,
    /// The operation definitely had no effect.
    Failed,
}

#[derive(Clone, Debug)]
struct Entry<M: Model> {
    op: u64,
    call: M::Call,
    outcome: Outcome<M::Reply>,
}

/// A client whose last operation has not returned.
#[derive(Debug)]
struct BusyClient {
    /// The key of the operation in `Stream::entries`.
    entry: u64,
    op: u64,
    gave_up: bool,
}

/// An event that waits to be processed, with the number of its entry.
#[derive(Clone, Copy, Debug)]
enum Event {
    Invoked(u64),
    Returned(u64),
}

/// An incremental linearizability checker, which consumes invocations and replies in the order in
/// which they happen.
///
/// # Examples
///
/// ```
/// use raft_lin::Budget;
/// use raft_lin::models::counter::{Call, Counter, Reply};
/// use raft_lin::stream::{Progress, Stream};
///
/// let mut stream = Stream::new(Counter, Budget::default());
///
/// // Client 1 adds 5 (operation 0).
/// stream.invoked(1, 0, Call::Add { key: 0, by: 5 }).unwrap();
/// let progress = stream.returned(1, Reply::Done).unwrap();
/// assert!(matches!(progress, Progress::Ok { .. }));
///
/// // Client 2 then reads a stale value (operation 1).
/// stream.invoked(2, 1, Call::Read { key: 0 }).unwrap();
/// let progress = stream.returned(2, Reply::Sum(0)).unwrap();
/// assert!(matches!(progress, Progress::Illegal { op: 1, .. }));
/// ```
#[derive(Debug)]
pub struct Stream<M: Model> {
    model: M,
    budget: Budget,
    /// The operations that still have an unprocessed event, by entry number.
    entries: BTreeMap<u64, Entry<M>>,
    /// The ids of all operations that were ever invoked.
    ids: BTreeSet<u64>,
    next_entry: u64,
    clients: BTreeMap<u64, BusyClient>,
    events: VecDeque<Event>,
    keys: BTreeMap<M::Key, Frontier<M>>,
    taken_up: u64,
    /// The first key that exceeded the budget. The other keys are still checked.
    exhausted: Option<(String, Exhausted)>,
    /// The key and operation of the violation, which takes precedence over `exhausted`.
    illegal: Option<(String, u64)>,
}

impl<M: Model> Stream<M> {
    /// Creates a checker with an empty history. `budget` applies to each key, and limits the total
    /// number of search states visited and the memory for those that are retained.
    #[must_use]
    pub const fn new(model: M, budget: Budget) -> Self {
        Self {
            model,
            budget,
            entries: BTreeMap::new(),
            ids: BTreeSet::new(),
            next_entry: 0,
            clients: BTreeMap::new(),
            events: VecDeque::new(),
            keys: BTreeMap::new(),
            taken_up: 0,
            exhausted: None,
            illegal: None,
        }
    }

    /// Records that `client` invoked `call` as the operation with id `op`.
    ///
    /// # Errors
    /// Returns an error if the client has a pending or abandoned operation, or if `op` was already
    /// used.
    pub fn invoked(&mut self, client: u64, op: u64, call: M::Call) -> Result<(), StreamError> {
        if let Some(&BusyClient { op, .. }) = self.clients.get(&client) {
            return Err(StreamError::StillOpen { client, op });
        }
        if !self.ids.insert(op) {
            return Err(StreamError::DuplicateOperation { op });
        }

        let number = self.next_entry;
        self.next_entry += 1;
        self.clients.insert(client, BusyClient { entry: number, op, gave_up: false });
        self.entries.insert(number, Entry { op, call, outcome: Outcome::Pending });
        self.events.push_back(Event::Invoked(number));
        Ok(())
    }

    /// Records that `client` received `reply` to its pending operation, and returns the verdict so
    /// far.
    ///
    /// # Errors
    /// Returns an error if the client is not waiting for a reply, or if its call can never produce
    /// this kind of reply.
    pub fn returned(&mut self, client: u64, reply: M::Reply) -> Result<Progress, StreamError> {
        let number = self.pending_entry(client)?;
        if let Some(entry) = self.entries.get_mut(&number) {
            if !self.model.fits(&entry.call, &reply) {
                return Err(StreamError::ForeignReply { op: entry.op });
            }
            entry.outcome = Outcome::Replied(reply);
        }

        self.clients.remove(&client);
        self.events.push_back(Event::Returned(number));
        Ok(self.process_events())
    }

    /// Records that `client` abandoned its pending operation, for example after a timeout, and
    /// returns the verdict so far.
    ///
    /// The operation may take effect at any later time, or never. The client must use a new id for
    /// further operations.
    ///
    /// # Errors
    /// Returns an error if the client is not waiting for a reply.
    pub fn gave_up(&mut self, client: u64) -> Result<Progress, StreamError> {
        let number = self.pending_entry(client)?;
        self.set_outcome(number, Outcome::Abandoned);
        if let Some(busy) = self.clients.get_mut(&client) {
            busy.gave_up = true;
        }
        Ok(self.process_events())
    }

    /// Records that the pending operation of `client` had no effect and never will, and returns the
    /// verdict so far.
    ///
    /// # Errors
    /// Returns an error if the client is not waiting for a reply.
    pub fn failed(&mut self, client: u64) -> Result<Progress, StreamError> {
        let number = self.pending_entry(client)?;
        self.set_outcome(number, Outcome::Failed);
        self.clients.remove(&client);
        Ok(self.process_events())
    }

    /// Ends the history and returns the final verdict. Operations that are still pending get an
    /// unknown outcome.
    pub fn finish(mut self) -> Progress {
        for entry in
            self.entries.values_mut().filter(|entry| matches!(entry.outcome, Outcome::Pending))
        {
            entry.outcome = Outcome::Abandoned;
        }
        self.process_events()
    }

    /// Returns the verdict so far.
    #[must_use]
    pub fn progress(&self) -> Progress {
        match (&self.illegal, &self.exhausted) {
            (Some((key, op)), _) => Progress::Illegal { key: key.clone(), op: *op },
            (None, Some((key, exhausted))) => {
                Progress::Unknown { key: key.clone(), exhausted: *exhausted }
            }
            (None, None) => Progress::Ok { taken_up: self.taken_up },
        }
    }

    fn pending_entry(&self, client: u64) -> Result<u64, StreamError> {
        match self.clients.get(&client) {
            Some(busy) if !busy.gave_up => Ok(busy.entry),
            _ => Err(StreamError::NothingOpen { client }),
        }
    }

    fn set_outcome(&mut self, number: u64, outcome: Outcome<M::Reply>) {
        if let Some(entry) = self.entries.get_mut(&number) {
            entry.outcome = outcome;
        }
    }

    /// Processes queued events until it finds a violation or reaches the invocation of an operation
    /// whose outcome is not yet known.
    fn process_events(&mut self) -> Progress {
        while self.illegal.is_none() {
            let Some(&event) = self.events.front() else { break };
            let (Event::Invoked(number) | Event::Returned(number)) = event;
            let Some(entry) = self.entries.get(&number) else { break };
            let key = self.model.key(&entry.call);
            let frontier = self
                .keys
                .entry(key.clone())
                .or_insert_with(|| Frontier::new(self.model.initial_of(&key)));

            match (event, &entry.outcome) {
                // All later events must wait for this operation's outcome.
                (_, Outcome::Pending) => break,
                (Event::Invoked(_), Outcome::Replied(reply)) => {
                    frontier.invoke(&self.model, number, entry.call.clone(), Some(reply.clone()));
                }
                (Event::Invoked(_), Outcome::Abandoned) => {
                    frontier.invoke(&self.model, number, entry.call.clone(), None);
                    self.entries.remove(&number);
                }
                (Event::Invoked(_), Outcome::Failed) => {
                    self.entries.remove(&number);
                }
                (Event::Returned(_), _) => {
                    let op = entry.op;
                    match frontier.take_return(&self.model, number, &self.budget) {
                        Ok(true) => self.taken_up += 1,
                        Ok(false) => self.illegal = Some((format!("{key:?}"), op)),
                        Err(exhausted) => {
                            self.exhausted.get_or_insert_with(|| (format!("{key:?}"), exhausted));
                        }
                    }
                    self.entries.remove(&number);
                }
            }
            self.events.pop_front();
        }
        self.progress()
    }
}

/// Checks a complete `history` by feeding it to a [`Stream`] one event at a time.
///
/// # Errors
/// Returns an error if the stream rejects an event, for example because of a duplicate operation
/// id.
pub fn replay<M: Model>(
    model: M,
    history: &[Operation<M::Call, M::Reply>],
    budget: &Budget,
) -> Result<Progress, StreamError> {
    let mut stream = Stream::new(model, *budget);

    // Give each operation its own client id, so that the history's use of client ids cannot cause
    // errors.
    for Endpoint { is_return, position, .. } in sorted_endpoints(history.iter()) {
        let operation = &history[position];
        let client = position as u64;
        match (&operation.reply, is_return) {
            (Some(reply), true) => {
                stream.returned(client, reply.clone())?;
            }
            (reply, _) => {
                stream.invoked(client, operation.op, operation.call.clone())?;
                if reply.is_none() {
                    stream.gave_up(client)?;
                }
            }
        }
    }
    Ok(stream.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::models::kv::{Call, Kv, Reply};

    #[test]
    fn a_stale_read_is_reported_before_the_history_ends() {
        let mut stream = Stream::new(Kv, Budget::default());
        let put = |value| Call::Put { key: 0, value };
        let seen = |value| Reply::Value { value: Some(vec![value]) };

        stream.invoked(1, 0, put(1)).unwrap();
        assert_eq!(stream.returned(1, Reply::Done), Ok(Progress::Ok { taken_up: 1 }));

        stream.invoked(1, 1, put(2)).unwrap();
        stream.invoked(2, 2, Call::Get { key: 0 }).unwrap();
        assert_eq!(stream.returned(1, Reply::Done), Ok(Progress::Ok { taken_up: 1 }), "waits");
        assert_eq!(stream.returned(2, seen(1)), Ok(Progress::Ok { taken_up: 3 }));

        stream.invoked(2, 3, Call::Get { key: 0 }).unwrap();
        let illegal = Progress::Illegal { key: "0".into(), op: 3 };
        assert_eq!(stream.returned(2, seen(1)), Ok(illegal.clone()));

        // The verdict is final, whatever events follow.
        stream.invoked(2, 4, put(1)).unwrap();
        assert_eq!(stream.returned(2, Reply::Done), Ok(illegal.clone()));
        assert_eq!(stream.finish(), illegal);
    }

    #[test]
    fn an_abandoned_write_may_be_read_but_a_failed_one_may_not() {
        for failed in [false, true] {
            let mut stream = Stream::new(Kv, Budget::default());
            stream.invoked(1, 0, Call::Put { key: 0, value: 7 }).unwrap();
            if failed { stream.failed(1) } else { stream.gave_up(1) }.unwrap();
            stream.invoked(2, 1, Call::Get { key: 0 }).unwrap();
            let value = Some(vec![7]);
            let progress = stream.returned(2, Reply::Value { value }).unwrap();
            assert_eq!(matches!(progress, Progress::Illegal { .. }), failed, "{progress:?}");
        }
    }

    #[test]
    fn invalid_events_are_rejected_without_effect() {
        let mut stream = Stream::new(Kv, Budget::default());
        let get = Call::Get { key: 0 };
        assert_eq!(stream.returned(1, Reply::Done), Err(StreamError::NothingOpen { client: 1 }));

        stream.invoked(1, 0, get.clone()).unwrap();
        let open = Err(StreamError::StillOpen { client: 1, op: 0 });
        assert_eq!(stream.invoked(1, 1, get.clone()), open);
        let twice = Err(StreamError::DuplicateOperation { op: 0 });
        assert_eq!(stream.invoked(2, 0, get.clone()), twice);
        let foreign = Err(StreamError::ForeignReply { op: 0 });
        assert_eq!(stream.returned(1, Reply::Done), foreign);

        stream.gave_up(1).unwrap();
        assert_eq!(stream.invoked(1, 1, get), Err(StreamError::StillOpen { client: 1, op: 0 }));
    }

    #[test]
    fn an_exhausted_budget_gives_an_unknown_verdict() {
        let tiny = Budget { configurations: 3, memory_bytes: 1 << 20 };
        let mut stream = Stream::new(Kv, tiny);
        for client in 0..6 {
            stream.invoked(client, client, Call::Append { key: 0, value: client }).unwrap();
        }
        for client in 0..6 {
            stream.returned(client, Reply::Done).unwrap();
        }

        let exhausted = Exhausted::Configurations;
        assert_eq!(stream.finish(), Progress::Unknown { key: "0".into(), exhausted });
    }
}
